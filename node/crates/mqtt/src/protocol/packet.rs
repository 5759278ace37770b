//! The packets that a client sends, and the messages that it receives.

use super::{Connect, QoS, Subscription};
use bytes::Bytes;
use std::{
    num::{NonZeroU16, NonZeroU32},
    time::Duration,
};

/// A valid packet from a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Packet {
    /// CONNECT, which is always the first packet and never a later one.
    Connect(Box<Connect>),
    /// PUBLISH, with its packet ID unless the QoS is 0.
    Publish(Publication, Option<NonZeroU16>),
    /// PUBACK.
    PubAck(NonZeroU16),
    /// PUBREC.
    PubRec {
        /// The packet ID.
        id: NonZeroU16,
        /// True if the reason code is an error, which completes the exchange without a PUBREL.
        is_rejected: bool,
    },
    /// PUBREL.
    PubRel(NonZeroU16),
    /// PUBCOMP.
    PubComp(NonZeroU16),
    /// SUBSCRIBE.
    Subscribe {
        /// The packet ID.
        id: NonZeroU16,
        /// At least one subscription.
        subscriptions: Vec<Subscription>,
    },
    /// UNSUBSCRIBE.
    Unsubscribe {
        /// The packet ID.
        id: NonZeroU16,
        /// At least one topic filter.
        filters: Vec<String>,
    },
    /// PINGREQ.
    PingRequest,
    /// DISCONNECT.
    Disconnect {
        /// True unless the reason is a normal disconnection.
        wants_will: bool,
        /// A new session expiry interval, at most the server's maximum.
        session_expiry: Option<Duration>,
    },
}

/// A message that a client has published, or its will.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Publication {
    /// The topic, which is not empty and has no wildcards. An alias is already resolved.
    pub topic: String,
    /// The payload. In a PUBLISH it shares the input buffer, so copy it to keep it for long.
    pub payload: Bytes,
    /// The QoS.
    pub qos: QoS,
    /// The retain flag.
    pub is_retained: bool,
    /// The Message Expiry Interval, which may be 0.
    pub expiry_seconds: Option<u32>,
    /// A decoded copy of the Content Type in `properties`.
    pub content_type: Option<String>,
    /// The encoded properties that a server forwards, in the order received and without a length prefix: Payload Format
    /// Indicator, Content Type, Response Topic, Correlation Data and User Properties.
    pub properties: Bytes,
}

/// A message for a client. MQTT 3 carries only the topic, the payload, the packet ID and the flags.
#[derive(Clone, Copy, Debug)]
pub struct Outgoing<'a> {
    /// The topic. The caller guarantees that its characters are valid.
    pub topic: &'a str,
    /// The payload.
    pub payload: &'a [u8],
    /// The QoS.
    pub qos: QoS,
    /// The packet ID, which is required with QoS 1 and 2, and ignored with QoS 0.
    pub id: Option<NonZeroU16>,
    /// The retain flag.
    pub is_retained: bool,
    /// The DUP flag, which is ignored with QoS 0.
    pub is_duplicate: bool,
    /// The remaining Message Expiry Interval.
    pub expiry_seconds: Option<u32>,
    /// [`Publication::properties`].
    pub properties: &'a [u8],
    /// The media type of a value from another protocol. It is omitted if it is not a valid MQTT string, or if there are
    /// `properties`.
    pub content_type: Option<&'a str>,
    /// The identifiers of the matching subscriptions.
    pub subscription_ids: &'a [NonZeroU32],
}
