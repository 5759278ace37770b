//! MQTT 3.1, 3.1.1 and 5: a connection as a machine without a socket.
//!
//! [`Connection`] takes octets, and returns what the client wants as [`Event`]s. Their answers become octets again. Who
//! drives it reads and writes the socket, stores messages and keeps the time.
//!
//! [`TopicRules`] decide where the values of a topic go and under which topic they come back, [`log_in`] identifies clients as
//! the HTTP binding does, and [`value::store`] makes a request of a message. What real clients send, and what they make of an answer, is tested in
//! `tests/it/protocol.rs`: a refused message, for example, never ends its connection, because the client would send it first
//! thing after each reconnect.

mod codec;
mod connect;
mod connection;
mod fault;
mod filter;
mod frame;
mod identify;
mod limits;
mod string;
mod topic;
pub mod value;
mod window;

pub use connect::{Login, LoginRefusal, SESSION_EXPIRY_MAX, Will};
pub use connection::{Closing, Connection, End, Event};
pub use fault::Fault;
pub use filter::TopicFilter;
pub use identify::{Client, authenticate, log_in};
pub use limits::Limits;
pub use topic::{Place, TopicRule, TopicRules};

pub use banyan_edge_core::config::TopicRulesError;

use banyan_model::{Refusal, StatusCode};
use bytes::Bytes;
use std::{
    num::{NonZeroU16, NonZeroU32},
    time::Duration,
};

/// Promise for a message, as the standard names it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum QoS {
    /// 0
    AtMostOnce,
    /// 1
    AtLeastOnce,
    /// 2, with four packets. A message may still come twice after a broken connection.
    ExactlyOnce,
}

/// A message of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// As sent. It may be invalid; [`TopicRules::place`] refuses it then.
    pub topic: String,
    /// The value.
    pub payload: Bytes,
    /// Its media type, which clients of version 5 may name.
    pub media_type: Option<String>,
    /// True if the client wants the message to be kept for later subscribers.
    pub is_retained: bool,
}

/// Identifies a message in its acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Receipt {
    /// `None`: the client wants no acknowledgement (QoS 0).
    id: Option<NonZeroU16>,
    /// True for QoS 2, with its four packets.
    has_release: bool,
}

/// Wish of a client to get the messages of some topics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscription {
    /// The topics, with wildcards, as sent. [`TopicRules::filter`] reads them.
    pub filter: String,
    /// The promise for each message.
    pub qos: QoS,
    /// True if messages of this connection do not come back.
    pub leaves_out_own: bool,
    /// True if messages that were published with the retain flag have it also when they are new.
    pub keeps_retain_flag: bool,
    /// Condition under which the retained messages come first.
    pub retained: RetainedWanted,
    /// Number that comes with each message.
    pub identifier: Option<NonZeroU32>,
}

/// When a subscription begins with the retained messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetainedWanted {
    /// Each time that the client subscribes.
    Always,
    /// Unless the client has the subscription already.
    IfNew,
    /// Not at all.
    Never,
}

/// A message for a client.
#[derive(Clone, Debug)]
pub struct Delivery<'a> {
    /// Its topic.
    pub topic: &'a str,
    /// The value.
    pub payload: Bytes,
    /// Its media type, which only version 5 has.
    pub media_type: Option<&'a str>,
    /// Its promise.
    pub qos: QoS,
    /// The retain flag.
    pub is_retained: bool,
    /// True if an earlier connection of the client may have got it.
    pub is_again: bool,
    /// [`Subscription::identifier`].
    pub subscription: Option<NonZeroU32>,
}

/// The answer to a client that is let in.
#[derive(Clone, Copy, Debug, Default)]
pub struct Acceptance<'a> {
    /// The id that it left to the server.
    pub client_id: Option<&'a str>,
    /// True if all subscriptions of its last connection are still there: it will not subscribe again.
    pub is_session_present: bool,
    /// Time for which its session is kept.
    pub session_expiry: Duration,
}

/// Refusal of a message. The client gets it in version 5, the operator always.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageRefusal {
    /// The kind of reason, which has a code in version 5.
    pub cause: RefusalCause,
    /// The reason.
    pub why: String,
}

/// Kinds of reasons for which a message is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalCause {
    /// The topic can never be accepted.
    Topic,
    /// The client may not write there.
    Right,
    /// The message is too large, or there are too many resources.
    Quota,
    /// It is a shared subscription.
    Shared,
    /// Anything else.
    Other,
}

impl MessageRefusal {
    /// Creates a refusal with its reason.
    pub fn new(cause: RefusalCause, why: impl Into<String>) -> MessageRefusal {
        MessageRefusal { cause, why: why.into() }
    }
}

impl From<Refusal> for MessageRefusal {
    fn from(Refusal { status, info, .. }: Refusal) -> MessageRefusal {
        let cause = match status {
            StatusCode::PermissionDenied | StatusCode::Forbidden | StatusCode::NotFound => {
                RefusalCause::Right
            }
            StatusCode::PayloadTooLarge => RefusalCause::Quota,
            // A message always has content, so only its size can be wrong: the limit of the SCL, or maxByteSize.
            StatusCode::BadRequest if info.starts_with("content: ") => RefusalCause::Quota,
            _ => RefusalCause::Other,
        };
        MessageRefusal { cause, why: info }
    }
}

/// Answer to one filter of a SUBSCRIBE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SubscriptionAnswer {
    /// Its messages come, with this promise.
    Granted(QoS),
    /// It is not possible.
    Refused(RefusalCause),
}
