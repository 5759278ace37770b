//! MQTT 3.1, 3.1.1 and 5: a connection as a state machine without I/O.
//!
//! [`Connection`] consumes bytes, returns the client's requests as [`Event`]s, and encodes the responses. The caller
//! reads and writes the socket, stores messages and supplies the time.
//!
//! [`TopicRules`] map topics to containers and back, [`log_in`] authenticates clients as the HTTP binding does, and
//! [`value::store`] converts a message to a request. `tests/it/protocol.rs` covers what real clients send and how they
//! react to responses. For example, a rejected message never closes the connection, because the client would resend it
//! after every reconnect.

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

/// The quality of service (delivery guarantee) of a message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum QoS {
    /// 0
    AtMostOnce,
    /// 1
    AtLeastOnce,
    /// 2, with four packets. A message may still be duplicated after a broken connection.
    ExactlyOnce,
}

/// A message that a client has published.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The topic as sent. If it is invalid, [`TopicRules::place`] rejects it.
    pub topic: String,
    /// The value.
    pub payload: Bytes,
    /// The media type, which MQTT 5 clients can specify.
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

/// A client's subscription to a topic filter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscription {
    /// The topic filter as sent. [`TopicRules::filter`] parses it.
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

/// A message for a client.
#[derive(Clone, Debug)]
pub struct Delivery<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The value.
    pub payload: Bytes,
    /// The media type, which only MQTT 5 carries.
    pub media_type: Option<&'a str>,
    /// The QoS.
    pub qos: QoS,
    /// The retain flag.
    pub is_retained: bool,
    /// True if an earlier connection of the client may have received the message.
    pub is_again: bool,
    /// [`Subscription::identifier`].
    pub subscription: Option<NonZeroU32>,
}

/// The response to an accepted CONNECT.
#[derive(Clone, Copy, Debug, Default)]
pub struct Acceptance<'a> {
    /// The assigned client id, if the client sent none.
    pub client_id: Option<&'a str>,
    /// True if all subscriptions of the previous connection were restored. The client then does not resubscribe.
    pub is_session_present: bool,
    /// The session expiry interval.
    pub session_expiry: Duration,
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
    /// The message is too large, or there are too many resources.
    Quota,
    /// Shared subscriptions are not supported.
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
        let cause = match status {
            StatusCode::PermissionDenied | StatusCode::Forbidden | StatusCode::NotFound => {
                RefusalCause::Right
            }
            StatusCode::PayloadTooLarge => RefusalCause::Quota,
            // A message always has content, so an error about the content means that it exceeds the SCL's size limit or
            // maxByteSize.
            StatusCode::BadRequest if info.starts_with("content: ") => RefusalCause::Quota,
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
