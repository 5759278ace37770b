//! The differences between Banyan and Mosquitto that do not fail the test.

use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Accepted {
    OverlapCopies,
    SubtreeOrder,
    SharedQos,
    NoSubscribers,
    DeliveryBeforeRelease,
    SessionExpiryLimit,
    SharedRedelivery,
    SharedMember,
    RetainedOrder,
    PacketIdentifier,
    PropertyOrder,
    Diagnostics,
    RepeatedRelease,
    ServerAlias,
    ServerLimits,
    TakeoverWill,
    WillAtSessionEnd,
    ReceiveMaximum,
    SharedRetained,
    MissedViolation,
    ClosingReason,
}

/// The reason why a difference is accepted.
#[derive(Clone, Copy)]
pub(crate) enum Reason {
    /// Banyan differs on purpose, and docs/mqtt.md says so with this phrase.
    Deliberate(&'static str),
    /// The standard leaves the choice to the server.
    Choice,
    /// Mosquitto 2.0 departs from the standard. It is given equivalent input, and Banyan must follow the standard.
    MosquittoFault,
}

pub(crate) const TABLE: [(Accepted, Reason, &str); 21] = {
    use Accepted::*;
    use Reason::{Choice, Deliberate, MosquittoFault};
    [
        (
            OverlapCopies,
            Deliberate("overlapping subscriptions"),
            "Banyan sends one copy, not one per subscription",
        ),
        (SubtreeOrder, Deliberate("across subtrees"), "Banyan orders messages only within a subtree"),
        (SharedQos, Deliberate("at most QoS 1"), "Banyan grants a shared subscription at most QoS 1"),
        (NoSubscribers, Deliberate("0x10"), "Banyan acknowledges with 0x00 even without subscribers"),
        (DeliveryBeforeRelease, Deliberate("before PUBREL"), "Banyan forwards a QoS 2 message before PUBREL"),
        (
            SessionExpiryLimit,
            Deliberate("mqtt.session_days_max"),
            "Banyan limits the session expiry, by default to seven days",
        ),
        (
            SharedRedelivery,
            Deliberate("go to another member"),
            "Banyan passes the unacknowledged messages of a lost member to another",
        ),
        (SharedMember, Choice, "another member of a shared subscription receives the message"),
        (RetainedOrder, Choice, "retained messages arrive in another order"),
        (PacketIdentifier, Choice, "a new message has another packet identifier"),
        (PropertyOrder, Choice, "properties of different types are in another order"),
        (Diagnostics, Choice, "an acknowledgement has a reason string or user properties"),
        (RepeatedRelease, Choice, "a repeated PUBREL gets 0x92 instead of 0x00"),
        (ServerAlias, Choice, "the server uses a topic alias"),
        (ServerLimits, Choice, "CONNACK announces limits of the server"),
        (TakeoverWill, MosquittoFault, "Mosquitto discards the will in some takeovers"),
        (WillAtSessionEnd, MosquittoFault, "Mosquitto does not publish a delayed will when the session ends"),
        (ReceiveMaximum, MosquittoFault, "Mosquitto exceeds a full window, so its client applies the limit"),
        (SharedRetained, MosquittoFault, "Mosquitto sends retained messages to a shared subscription"),
        (MissedViolation, MosquittoFault, "Mosquitto mishandles an invalid packet"),
        (ClosingReason, MosquittoFault, "Mosquitto closes a connection without the standard's reason code"),
    ]
};

/// The number of times that each accepted difference occurred.
#[derive(Default)]
pub(crate) struct Counts(BTreeMap<Accepted, u64>);

impl Counts {
    pub(crate) fn note(&mut self, difference: Accepted) {
        *self.0.entry(difference).or_default() += 1;
    }

    pub(crate) fn add(&mut self, other: &Counts) {
        for (difference, count) in &other.0 {
            *self.0.entry(*difference).or_default() += count;
        }
    }

    pub(crate) fn of(&self, difference: Accepted) -> u64 {
        self.0.get(&difference).copied().unwrap_or_default()
    }
}
