//! Messages from and to a client.

use super::QoS;
use banyan_mqtt::protocol::Publication;
use bytes::Bytes;
use std::num::{NonZeroU16, NonZeroU32};

/// A message that a client has published.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The topic as sent. If it is invalid, [`TopicRules::place`](super::TopicRules::place) rejects it.
    pub topic: String,
    /// The value.
    pub payload: Bytes,
    /// The media type, which MQTT 5 clients can specify.
    pub media_type: Option<String>,
    /// True if the client wants the message to be kept for later subscribers.
    pub is_retained: bool,
}

impl Message {
    pub(super) fn new(Publication { topic, payload, content_type, is_retained, .. }: Publication) -> Message {
        Message { topic, payload, media_type: content_type, is_retained }
    }
}

/// Identifies a message in its acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Receipt {
    /// `None`: the client wants no acknowledgement (QoS 0).
    pub(super) id: Option<NonZeroU16>,
    /// True for QoS 2, with its four packets.
    pub(super) has_release: bool,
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
    /// [`Subscription::identifier`](super::Subscription::identifier).
    pub subscription: Option<NonZeroU32>,
}
