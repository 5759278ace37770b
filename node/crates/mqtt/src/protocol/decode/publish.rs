//! Decodes a PUBLISH (3.3).

use super::properties;
use crate::protocol::{
    Fault, Packet, Publication, QoS,
    aliases::Aliases,
    connect::Dialect,
    frame::{self, Header},
    properties::{Owner, Properties},
    reader::Reader,
};
use bytes::{Buf, Bytes, BytesMut};

/// Decodes and removes the complete PUBLISH at the start of `input`, without copying its payload.
///
/// A retransmission is recognized by its packet ID, not by the DUP flag.
pub(super) fn publish(
    header: Header,
    input: &mut BytesMut,
    dialect: &Dialect,
    aliases: &mut Aliases,
) -> Result<Packet, Fault> {
    let qos = qos((header.first >> 1) & 0b11)?;
    if qos == QoS::AtMostOnce
        && header.first & 0b1000 != 0
        && dialect.version != crate::protocol::Version::V3_1
    {
        return Err(Fault::malformed("a PUBLISH with QoS 0 has the DUP flag"));
    }
    let mut body = Reader::new(&input[header.length..header.packet_length()]);
    let topic = body.topic_or_empty("the topic")?;
    let id = if qos == QoS::AtMostOnce { None } else { Some(body.packet_id()?) };
    let properties = properties(&mut body, dialect, Owner::Publish)?;
    let topic = match properties.topic_alias {
        Some(alias) => aliases.resolve(alias, topic)?,
        None if topic.is_empty() => return Err(Fault::protocol("the topic is empty")),
        None => topic,
    };
    let mut publication = without_payload(topic, qos, header.first & frame::RETAIN != 0, properties);
    let payload_length = body.rest().len();
    input.advance(header.packet_length() - payload_length);
    publication.payload = input.split_to(payload_length).freeze();
    Ok(Packet::Publish(publication, id))
}

/// Returns the QoS of a message or a will.
pub(super) fn qos(bits: u8) -> Result<QoS, Fault> {
    if bits > 2 { Err(Fault::malformed("a message has QoS 3")) } else { Ok(QoS::from_number(bits.into())) }
}

pub(super) fn without_payload(
    topic: &str,
    qos: QoS,
    is_retained: bool,
    properties: Properties<'_>,
) -> Publication {
    Publication {
        topic: topic.to_owned(),
        payload: Bytes::new(),
        qos,
        is_retained,
        expiry_seconds: properties.message_expiry_seconds,
        content_type: properties.content_type.map(str::to_owned),
        properties: properties.forwarded.into(),
    }
}
