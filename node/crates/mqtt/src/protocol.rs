//! The packets of MQTT 3.1, 3.1.1 and 5, as a server reads and writes them.
//!
//! [`Wire`] turns bytes into validated [`Packet`]s and encodes the responses. It performs no I/O and has no session state:
//! the caller reads and writes the socket, tracks packet IDs and supplies the time. [`authenticate`] identifies clients as the
//! HTTP binding does.
//!
//! A packet that violates the standard of its version is a [`Fault`], which closes the connection. Only the reserved flags of
//! MQTT 3.1 and the DUP flag of a QoS 0 message are ignored, as Mosquitto 2.0.11 ignores them. Section numbers in this module
//! refer to MQTT 5 unless they name another version.

mod aliases;
mod code;
mod connect;
mod decode;
pub(crate) mod describe;
mod encode;
mod fault;
mod frame;
mod identify;
mod limits;
mod packet;
mod properties;
mod reader;
pub mod string;
mod wire;

pub use code::DisconnectReason;
pub use connect::{Accept, Connect, LastWill, LoginRefusal, SESSION_EXPIRY_MAX, Version};
pub(crate) use describe::{Description, Tap};
pub use fault::Fault;
pub use identify::{Authentication, Client, authenticate};
pub use limits::Limits;
pub use packet::{Outgoing, Packet, Publication};
pub use wire::Wire;

pub use banyan_edge_core::config::TopicRulesError;

use banyan_model::{Refusal, StatusCode, internal::Reason};
use std::num::NonZeroU32;

/// The quality of service (delivery guarantee) of a message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum QoS {
    /// 0
    AtMostOnce = 0,
    /// 1
    AtLeastOnce = 1,
    /// 2, with four packets.
    ExactlyOnce = 2,
}

impl QoS {
    /// Returns the QoS with this number, or QoS 2 for a larger number.
    pub fn from_number(number: u32) -> QoS {
        match number {
            0 => QoS::AtMostOnce,
            1 => QoS::AtLeastOnce,
            _ => QoS::ExactlyOnce,
        }
    }
}

/// A client's subscription to a topic filter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscription {
    /// The topic filter as sent. Its wildcards are in valid positions.
    pub filter: String,
    /// The QoS of delivered messages.
    pub qos: QoS,
    /// The No Local option: messages published on this connection are not delivered back.
    pub leaves_out_own: bool,
    /// The Retain As Published option: new messages keep the retain flag with which they were published.
    pub keeps_retain_flag: bool,
    /// The Retain Handling option.
    pub retained: RetainedWanted,
    /// The subscription identifier, which is sent with each message.
    pub identifier: Option<NonZeroU32>,
}

/// When retained messages are sent for a subscription.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetainedWanted {
    /// Each time that the client subscribes.
    Always,
    /// Unless the client has the subscription already.
    IfNew,
    /// Not at all.
    Never,
}

/// The rejection of a message. It is always reported to the operator, and to the client only in MQTT 5.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageRefusal {
    /// The category, which maps to an MQTT 5 reason code.
    pub cause: RefusalCause,
    /// The reason.
    pub why: String,
}

/// Categories of reasons for rejecting a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalCause {
    /// The topic can never be accepted.
    Topic,
    /// The client lacks write permission.
    Right,
    /// The message is too large, a quota is reached, or the disks are full.
    Quota,
    /// Shared subscriptions are not available until an upgrade is finished.
    Shared,
    /// Anything else.
    Other,
}

impl MessageRefusal {
    /// Creates a rejection with its reason.
    pub fn new(cause: RefusalCause, why: impl Into<String>) -> MessageRefusal {
        MessageRefusal { cause, why: why.into() }
    }
}

impl From<Refusal> for MessageRefusal {
    fn from(Refusal { status, info, .. }: Refusal) -> MessageRefusal {
        let is_above_limit = matches!(
            Reason::of(status, &info),
            Some(
                Reason::ContentAboveLimit
                    | Reason::ContentAboveMaxByteSize
                    | Reason::QuotaReached
                    | Reason::StorageQuota
                    | Reason::DiskFull
            )
        );
        let cause = match status {
            _ if is_above_limit => RefusalCause::Quota,
            StatusCode::PermissionDenied | StatusCode::Forbidden | StatusCode::NotFound => {
                RefusalCause::Right
            }
            StatusCode::PayloadTooLarge => RefusalCause::Quota,
            _ => RefusalCause::Other,
        };
        MessageRefusal { cause, why: info }
    }
}

/// The result for one filter of a SUBSCRIBE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SubscriptionAnswer {
    /// The subscription is granted with this QoS.
    Granted(QoS),
    /// The subscription is rejected.
    Refused(RefusalCause),
}

/// The reason why the server closes a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Closing {
    /// The server is shutting down. The client can connect to another one.
    Stop,
    /// The same client has another connection.
    Replaced,
    /// The keep-alive or packet timeout has expired.
    Silence,
    /// The client's credential is no longer valid, or its application was deleted.
    Revoked,
}
