//! Describes packets for a trace.
//!
//! A description never has a password, a will's payload or the value of a property. The payload of a PUBLISH is separate from
//! the text, so that the [`Tap`] decides whether it is shown.

use super::{
    Connect, Fault, Packet, QoS, Version,
    frame::{self, Header},
    properties,
    reader::Reader,
};
use banyan_proto::v1::TraceDirection;
use std::num::NonZeroU16;

/// Receives the packets of a connection.
pub(crate) trait Tap: Send + Sync {
    /// Returns false once no one reads the packets.
    fn is_active(&self) -> bool;

    fn record(&self, direction: TraceDirection, description: Description<'_>);
}

pub(crate) struct Description<'a> {
    pub(crate) text: String,
    /// The topic and the payload of a PUBLISH.
    pub(crate) message: Option<(&'a str, &'a [u8])>,
}

impl From<String> for Description<'_> {
    fn from(text: String) -> Self {
        Description { text, message: None }
    }
}

impl Version {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Version::V3_1 => "3.1",
            Version::V3_1_1 => "3.1.1",
            Version::V5 => "5",
        }
    }
}

pub(crate) fn connect(connect: &Connect) -> Description<'static> {
    let login = match (&connect.user, connect.password.as_ref().filter(|password| !password.is_empty())) {
        (Some(user), Some(_)) => format!(" user={user:?} password=***"),
        (None, Some(_)) => " password=***".to_owned(),
        // Without a password, the user name may be a token.
        (Some(_), None) => " user=***".to_owned(),
        (None, None) => String::new(),
    };
    let will =
        connect.will.as_ref().map(|will| format!(" will={:?}", will.message.topic)).unwrap_or_default();
    let text = format!(
        "CONNECT version={} clean={} keep-alive={} session-expiry={}{login}{will}",
        connect.version.name(),
        connect.is_clean,
        connect.keep_alive.unwrap_or_default().as_secs(),
        connect.session_expiry.as_secs(),
    );
    text.into()
}

pub(super) fn received(packet: &Packet) -> Description<'_> {
    let text = match packet {
        Packet::Connect(packet) => return connect(packet),
        Packet::Publish(message, id) => {
            let flags = (message.qos, message.is_retained, false);
            return publish(&message.topic, &message.payload, *id, flags);
        }
        Packet::PubAck(id) => format!("PUBACK id={id}"),
        Packet::PubRec { id, is_rejected } => format!("PUBREC id={id}{}", flag(*is_rejected, " rejected")),
        Packet::PubRel(id) => format!("PUBREL id={id}"),
        Packet::PubComp(id) => format!("PUBCOMP id={id}"),
        Packet::Subscribe { id, subscriptions } => {
            let filters = subscriptions.iter().map(|one| format!(" {:?} qos={}", one.filter, one.qos as u8));
            format!("SUBSCRIBE id={id}{}", filters.collect::<String>())
        }
        Packet::Unsubscribe { id, filters } => format!("UNSUBSCRIBE id={id} {filters:?}"),
        Packet::PingRequest => "PINGREQ".to_owned(),
        Packet::Disconnect { wants_will, .. } => format!("DISCONNECT{}", flag(*wants_will, " with will")),
    };
    text.into()
}

/// Describes a packet that the server has encoded.
pub(super) fn sent(packet: &[u8], is_v5: bool) -> Description<'_> {
    read_sent(packet, is_v5).unwrap_or_else(|fault| format!("invalid packet: {fault}").into())
}

fn read_sent(packet: &[u8], is_v5: bool) -> Result<Description<'_>, Fault> {
    let header = Header::read(packet)?.ok_or_else(|| Fault::malformed("the header is incomplete"))?;
    let mut body = Reader::new(&packet[header.length..]);
    let with_code = |name: &str, body: &mut Reader<'_>| {
        let code = if body.is_empty() { 0 } else { body.u8()? };
        Ok::<_, Fault>(format!("{name} code={code:#04x}{}", reason(body, is_v5)?))
    };
    let text = match frame::packet_type(header.first) {
        frame::PUBLISH => {
            let qos = QoS::from_number(u32::from(header.first >> 1 & 0b11));
            let topic = body.string("the topic")?;
            let id = (qos != QoS::AtMostOnce).then(|| body.packet_id()).transpose()?;
            let length = if is_v5 { body.integer()? } else { 0 };
            body.take(length)?;
            let flags = (qos, header.first & frame::RETAIN != 0, header.first & frame::DUP != 0);
            return Ok(publish(topic, body.rest(), id, flags));
        }
        frame::CONNACK => with_code(&format!("CONNACK session-present={}", body.u8()? != 0), &mut body)?,
        frame::DISCONNECT => with_code("DISCONNECT", &mut body)?,
        frame::PINGRESP => "PINGRESP".to_owned(),
        kind @ (frame::SUBACK | frame::UNSUBACK) => {
            let name = if kind == frame::SUBACK { "SUBACK" } else { "UNSUBACK" };
            let id = body.packet_id()?;
            let explanation = reason(&mut body, is_v5)?;
            let codes: String = body.rest().iter().map(|code| format!(" code={code:#04x}")).collect();
            format!("{name} id={id}{codes}{explanation}")
        }
        kind => {
            let name = match kind {
                frame::PUBACK => "PUBACK",
                frame::PUBREC => "PUBREC",
                frame::PUBREL => "PUBREL",
                _ => "PUBCOMP",
            };
            with_code(&format!("{name} id={}", body.packet_id()?), &mut body)?
        }
    };
    Ok(text.into())
}

/// Reads a list of properties, and describes its reason string, which the server sends alone.
fn reason(body: &mut Reader<'_>, is_v5: bool) -> Result<String, Fault> {
    let length = if is_v5 && !body.is_empty() { body.integer()? } else { 0 };
    match body.take(length)?.split_first() {
        Some((&properties::REASON_STRING, rest)) => {
            Ok(format!(" reason={:?}", Reader::new(rest).string("the reason")?))
        }
        _ => Ok(String::new()),
    }
}

fn publish<'a>(
    topic: &'a str,
    payload: &'a [u8],
    id: Option<NonZeroU16>,
    (qos, is_retained, is_duplicate): (QoS, bool, bool),
) -> Description<'a> {
    let id = id.map(|id| format!(" id={id}")).unwrap_or_default();
    let flags = [flag(is_retained, " retained"), flag(is_duplicate, " duplicate")].concat();
    let text = format!("PUBLISH {topic:?} qos={}{id}{flags} bytes={}", qos as u8, payload.len());
    Description { text, message: Some((topic, payload)) }
}

fn flag(is_set: bool, name: &str) -> &str {
    if is_set { name } else { "" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sent_packets_are_described_in_both_versions() {
        for (packet, is_v5, expected) in [
            (&b"\x20\x02\x00\x04"[..], false, "CONNACK session-present=false code=0x04"),
            (
                b"\x20\x08\x00\x86\x05\x1f\x00\x02no",
                true,
                "CONNACK session-present=false code=0x86 reason=\"no\"",
            ),
            (b"\x20\x06\x01\x00\x03\x21\x00\x64", true, "CONNACK session-present=true code=0x00"),
            (b"\x3b\x06\x00\x01t\x00\x07x", false, "PUBLISH \"t\" qos=1 id=7 retained duplicate bytes=1"),
            (b"\x30\x08\x00\x01t\x02\x01\x01xy", true, "PUBLISH \"t\" qos=0 bytes=2"),
            (b"\x40\x02\x00\x07", true, "PUBACK id=7 code=0x00"),
            (b"\x50\x03\x00\x07\x87", true, "PUBREC id=7 code=0x87"),
            (b"\x62\x02\x00\x07", false, "PUBREL id=7 code=0x00"),
            (b"\x90\x04\x00\x01\x01\x80", false, "SUBACK id=1 code=0x01 code=0x80"),
            (b"\xb0\x04\x00\x01\x00\x11", true, "UNSUBACK id=1 code=0x11"),
            (b"\xe0\x01\x98", true, "DISCONNECT code=0x98"),
        ] {
            assert_eq!(sent(packet, is_v5).text, expected);
        }
    }
}
