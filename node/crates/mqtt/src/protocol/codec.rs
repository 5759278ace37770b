//! Encodes and decodes the packets of both versions with `rmqtt-codec`.

mod expiry;
mod five;
mod three;

use super::{
    Acceptance, Delivery, Message, MessageRefusal, QoS, Receipt, RefusalCause, Subscription,
    SubscriptionAnswer,
    connect::{Login, LoginRefusal, Prepared, Version},
    fault::Fault,
    limits::Limits,
    string,
};
use banyan_http::identity::Secret;
use bytes::{Bytes, BytesMut};
use rmqtt_codec::{
    types::{self, Publish},
    v3, v5,
    v5::DisconnectReasonCode,
};
use std::{
    num::{NonZeroU16, NonZeroU32},
    time::Duration,
};
use tokio_util::codec::{Decoder, Encoder};

/// Maximum number of topic aliases per client.
pub(super) const ALIASES_MAX: u16 = 32;
/// Largest Remaining Length that a packet can have (MQTT 5, 1.5.5).
const REMAINING_LENGTH_MAX: usize = 268_435_455;
/// The DUP flag in the first byte of a packet.
const DUP: u8 = 0b1000;

/// A packet from a client.
#[derive(Debug)]
pub(super) enum Packet {
    Publish {
        message: Message,
        alias: Option<NonZeroU16>,
        receipt: Receipt,
    },
    /// PUBREL: the second half of QoS 2.
    Release(NonZeroU16),
    /// PUBACK or PUBCOMP: the client has acknowledged a message.
    Ack(NonZeroU16),
    /// PUBREC: the first half of a QoS 2 acknowledgement.
    Received(NonZeroU16),
    Subscribe {
        id: NonZeroU16,
        subscriptions: Vec<Subscription>,
    },
    Unsubscribe {
        id: NonZeroU16,
        filters: Vec<String>,
    },
    Ping,
    Disconnect {
        wants_will: bool,
        /// A new session expiry.
        session_expiry: Option<Duration>,
    },
}

/// A packet for a client.
#[derive(Debug)]
pub(super) enum Answer<'a> {
    Accepted {
        acceptance: &'a Acceptance<'a>,
        limits: Limits,
    },
    Refused(&'a LoginRefusal),
    /// A CONNACK for a client that exceeds a limit, with the reason.
    OverQuota(&'a str),
    Acknowledged {
        receipt: Receipt,
        refusal: Option<&'a MessageRefusal>,
    },
    /// PUBCOMP.
    Completed(NonZeroU16),
    /// A PUBLISH, with its packet id unless the QoS is 0.
    Deliver(&'a Delivery<'a>, Option<NonZeroU16>),
    /// PUBREL.
    Released(NonZeroU16),
    Subscribed {
        id: NonZeroU16,
        answers: &'a [SubscriptionAnswer],
        why: &'a str,
    },
    /// UNSUBACK, with true for each filter that was subscribed.
    Unsubscribed {
        id: NonZeroU16,
        answers: &'a [bool],
    },
    Pong,
    Closed {
        code: DisconnectReasonCode,
        why: &'a str,
    },
}

/// Reads and writes the packets of one connection.
#[derive(Debug)]
pub(super) enum Codec {
    Three {
        codec: v3::Codec,
        is_bridge: bool,
        is_version_3_1: bool,
    },
    Five {
        codec: v5::Codec,
        /// The client's maximum packet size.
        packet_bytes_max: usize,
    },
}

impl Codec {
    /// Reads the CONNECT of a new client, which is the first `length` bytes of the buffer.
    pub(super) fn connect(
        prepared: Prepared,
        bytes: &mut BytesMut,
        length: usize,
    ) -> Result<(Codec, Login), Fault> {
        let not_first = || Fault::protocol("the first packet is not a CONNECT");
        match prepared.version {
            Version::Three => {
                let mut codec = v3::Codec::new(0);
                match codec.decode(bytes)? {
                    Some((v3::Packet::Connect(connect), _)) => {
                        let login = three::login(*connect, prepared)?;
                        let Prepared { is_bridge, is_version_3_1, .. } = prepared;
                        Ok((Codec::Three { codec, is_bridge, is_version_3_1 }, login))
                    }
                    _ => Err(not_first()),
                }
            }
            Version::Five => {
                let mut codec = v5::Codec::new(0, 0);
                expiry::replace_zero(&mut bytes[..length]);
                match codec.decode(bytes)? {
                    Some((v5::Packet::Connect(connect), _)) => {
                        let packet_bytes_max = connect.max_packet_size.map(NonZeroU32::get);
                        let packet_bytes_max =
                            packet_bytes_max.and_then(|max| max.try_into().ok()).unwrap_or(usize::MAX);
                        let login = five::login(*connect, prepared)?;
                        Ok((Codec::Five { codec, packet_bytes_max }, login))
                    }
                    _ => Err(not_first()),
                }
            }
        }
    }

    /// Reads the complete packet that is the first `length` bytes of the buffer.
    pub(super) fn read(&mut self, bytes: &mut BytesMut, length: usize) -> Result<Packet, Fault> {
        let broken = || Fault::malformed("a packet");
        match self {
            Codec::Three { codec, is_bridge, is_version_3_1 } => {
                // MQTT 3.1 sets DUP on a retransmitted PUBREL, SUBSCRIBE or UNSUBSCRIBE; the decoder rejects that.
                if *is_version_3_1 && matches!(bytes[0], 0x6a | 0x8a | 0xaa) {
                    bytes[0] &= !DUP;
                }
                three::read(codec.decode(bytes)?.ok_or_else(broken)?.0, *is_bridge)
            }
            Codec::Five { codec, .. } => {
                expiry::replace_zero(&mut bytes[..length]);
                five::read(codec.decode(bytes)?.ok_or_else(broken)?.0)
            }
        }
    }

    /// Writes a packet. Returns false, and writes nothing, if the packet exceeds a limit of the client or of the protocol.
    pub(super) fn write(&mut self, response: &Answer<'_>, output: &mut BytesMut) -> bool {
        if let Answer::Deliver(delivery, id) = response
            && !is_encodable(delivery, *id)
        {
            return false;
        }
        let before = output.len();
        let (written, packet_bytes_max) = match self {
            Codec::Three { codec, .. } => match three::write(response) {
                Some(packet) => (codec.encode(packet, output), usize::MAX),
                None => return true,
            },
            Codec::Five { codec, packet_bytes_max } => {
                (codec.encode(five::write(response, *packet_bytes_max), output), *packet_bytes_max)
            }
        };
        let fits = written.is_ok() && output.len() - before <= packet_bytes_max;
        if !fits {
            output.truncate(before);
        }
        fits
    }
}

/// Returns true if a PUBLISH can carry the topic and the payload. The encoder does not check the characters of the topic,
/// and for version 3 it panics if the packet is too long.
fn is_encodable(delivery: &Delivery<'_>, id: Option<NonZeroU16>) -> bool {
    let id_length = if id.is_some() { 2 } else { 0 };
    let length = 2 + delivery.topic.len() + id_length + delivery.payload.len();
    length <= REMAINING_LENGTH_MAX && string::is_valid(delivery.topic)
}

fn password(bytes: Bytes) -> Result<Secret, Fault> {
    let text =
        String::from_utf8(bytes.into()).map_err(|_| Fault::protocol("the password is not valid UTF-8"))?;
    Ok(Secret(text))
}

fn keep_alive(seconds: u16) -> Option<Duration> {
    (seconds > 0).then(|| Duration::from_secs(seconds.into()))
}

fn publication(publish: Publish) -> Packet {
    let Publish { qos, topic, packet_id, payload, properties, retain, .. } = publish;
    let properties = properties.unwrap_or_default();
    Packet::Publish {
        message: Message {
            topic: topic.into(),
            payload,
            media_type: properties.content_type.map(String::from),
            is_retained: retain,
        },
        alias: properties.topic_alias,
        receipt: Receipt { id: packet_id, has_release: qos == types::QoS::ExactlyOnce },
    }
}

/// Returns a PUBLISH without properties.
fn to_publish(delivery: &Delivery<'_>, packet_id: Option<NonZeroU16>) -> Publish {
    Publish {
        dup: delivery.is_again && packet_id.is_some(),
        retain: delivery.is_retained,
        qos: to_qos(delivery.qos),
        topic: delivery.topic.to_owned().into(),
        packet_id,
        payload: delivery.payload.clone(),
        properties: None,
    }
}

fn from_qos(qos: types::QoS) -> QoS {
    match qos {
        types::QoS::AtMostOnce => QoS::AtMostOnce,
        types::QoS::AtLeastOnce => QoS::AtLeastOnce,
        types::QoS::ExactlyOnce => QoS::ExactlyOnce,
    }
}

fn to_qos(qos: QoS) -> types::QoS {
    match qos {
        QoS::AtMostOnce => types::QoS::AtMostOnce,
        QoS::AtLeastOnce => types::QoS::AtLeastOnce,
        QoS::ExactlyOnce => types::QoS::ExactlyOnce,
    }
}
