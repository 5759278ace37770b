//! Encodes the packets of a client and decodes those of a server, in MQTT 3.1, 3.1.1 and 5.

use std::fmt;

use crate::wire::{self, MESSAGE_EXPIRY, Property, Reader, number_of, prefixed, quoted, varint};

/// The keep-alive of every connection in seconds, which outlasts every scenario.
const KEEP_ALIVE: u16 = 600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    V31,
    V311,
    V5,
}

/// The type of a packet that a server sends. PUBACK to PUBCOMP are also sent by clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Connack = 0x20,
    Puback = 0x40,
    Pubrec = 0x50,
    Pubrel = 0x62,
    Pubcomp = 0x70,
    Suback = 0x90,
    Unsuback = 0xb0,
    Pingresp = 0xd0,
    Disconnect = 0xe0,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_uppercase())
    }
}

/// An application message.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Message {
    pub(crate) topic: String,
    pub(crate) payload: Vec<u8>,
    pub(crate) qos: u8,
    pub(crate) retain: bool,
    pub(crate) properties: Vec<Property>,
}

impl Message {
    /// Returns the Message Expiry Interval.
    pub(crate) fn expiry(&self) -> Option<u32> {
        number_of(&self.properties, MESSAGE_EXPIRY)
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} qos={}", quoted(&self.topic), quoted(&self.payload), self.qos)?;
        f.write_str(if self.retain { " retain" } else { "" })?;
        self.properties.iter().try_for_each(|property| write!(f, " {property}"))
    }
}

/// A packet from a server.
pub(crate) enum Packet {
    Publish(Publish),
    Control(Control),
}

pub(crate) struct Publish {
    pub(crate) message: Message,
    /// The packet identifier, which is 0 with QoS 0.
    pub(crate) id: u16,
    pub(crate) dup: bool,
}

/// Any packet but PUBLISH.
pub(crate) struct Control {
    pub(crate) kind: Kind,
    /// The packet identifier, or 0 if the type has none.
    pub(crate) id: u16,
    pub(crate) is_session_present: bool,
    /// The reason codes. A code that the server omits, because it is 0, is included.
    pub(crate) codes: Vec<u8>,
    pub(crate) properties: Vec<Property>,
}

impl fmt::Display for Packet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Packet::Publish(publish) => write!(f, "PUBLISH {}", publish.message),
            Packet::Control(control) => control.fmt(f),
        }
    }
}

impl fmt::Display for Control {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind)?;
        if self.id != 0 {
            write!(f, " id={}", self.id)?;
        }
        f.write_str(if self.is_session_present { " session-present" } else { "" })?;
        self.codes.iter().try_for_each(|code| write!(f, " {code:#04x}"))?;
        self.properties.iter().try_for_each(|property| write!(f, " {property}"))
    }
}

/// Returns a packet with this first byte and these fields.
pub(crate) fn frame(first: u8, fields: &[&[u8]]) -> Vec<u8> {
    let body = fields.concat();
    [vec![first], varint(body.len()), body].concat()
}

impl Version {
    /// Encodes properties, which only MQTT 5 has.
    pub(crate) fn properties(self, properties: &[Property]) -> Vec<u8> {
        if self == Version::V5 { wire::properties(properties) } else { Vec::new() }
    }

    /// Returns a CONNECT with these flags and this payload, whether they are consistent or not.
    pub(crate) fn raw_connect(self, flags: u8, properties: &[Property], payload: &[u8]) -> Vec<u8> {
        let protocol: &[u8] = match self {
            Version::V31 => b"\0\x06MQIsdp\x03",
            Version::V311 => b"\0\x04MQTT\x04",
            Version::V5 => b"\0\x04MQTT\x05",
        };
        frame(0x10, &[protocol, &[flags], &KEEP_ALIVE.to_be_bytes(), &self.properties(properties), payload])
    }

    pub(crate) fn connect(
        self,
        id: &str,
        clean: bool,
        properties: &[Property],
        will: Option<&Message>,
    ) -> Vec<u8> {
        let mut flags = u8::from(clean) << 1;
        let mut payload = prefixed(id);
        if let Some(will) = will {
            flags |= 0x04 | will.qos << 3 | u8::from(will.retain) << 5;
            payload.extend(
                [self.properties(&will.properties), prefixed(&will.topic), prefixed(&will.payload)].concat(),
            );
        }
        self.raw_connect(flags, properties, &payload)
    }

    pub(crate) fn publish(self, message: &Message, id: u16, dup: bool) -> Vec<u8> {
        let first = 0x30 | u8::from(dup) << 3 | message.qos << 1 | u8::from(message.retain);
        let id: &[u8] = if message.qos == 0 { &[] } else { &id.to_be_bytes() };
        frame(
            first,
            &[&prefixed(&message.topic), id, &self.properties(&message.properties), &message.payload],
        )
    }

    /// Returns a SUBSCRIBE for filters, each with its byte of options.
    pub(crate) fn subscribe(self, id: u16, properties: &[Property], filters: &[(String, u8)]) -> Vec<u8> {
        let filters =
            filters.iter().flat_map(|(filter, options)| [prefixed(filter), vec![*options]].concat());
        frame(0x82, &[&id.to_be_bytes(), &self.properties(properties), &filters.collect::<Vec<u8>>()])
    }

    pub(crate) fn unsubscribe(self, id: u16, filters: &[String]) -> Vec<u8> {
        let filters: Vec<u8> = filters.iter().flat_map(prefixed).collect();
        frame(0xa2, &[&id.to_be_bytes(), &self.properties(&[]), &filters])
    }

    /// Decodes the first packet of the input and returns it with its size, or `None` if the packet is incomplete.
    pub(crate) fn decode(self, input: &[u8]) -> Result<Option<(Packet, usize)>, String> {
        if input.len() < 5 && input.iter().skip(1).all(|byte| *byte >= 0x80) {
            return Ok(None);
        }
        let mut header = Reader(&input[1..]);
        let length = header.varint()? as usize;
        let Some(body) = header.0.get(..length) else { return Ok(None) };
        let size = input.len() - header.0.len() + length;
        let packet = if input[0] >> 4 == 3 {
            self.decode_publish(input[0], Reader(body)).map(Packet::Publish)
        } else {
            self.decode_control(input[0], Reader(body)).map(Packet::Control)
        };
        let packet =
            packet.map_err(|error| format!("malformed packet {}: {error}", quoted(&input[..size])))?;
        Ok(Some((packet, size)))
    }

    fn decode_publish(self, first: u8, mut body: Reader<'_>) -> Result<Publish, String> {
        let qos = first >> 1 & 3;
        let dup = first & 8 != 0;
        let topic = body.text()?;
        let id = if qos == 0 { 0 } else { body.short()? };
        if qos == 3 || qos == 0 && dup || qos > 0 && id == 0 {
            return Err("the QoS, DUP flag and packet identifier are inconsistent".to_owned());
        }
        let properties = if self == Version::V5 { body.properties()? } else { Vec::new() };
        let message = Message { topic, payload: body.0.to_vec(), qos, retain: first & 1 != 0, properties };
        Ok(Publish { message, id, dup })
    }

    fn decode_control(self, first: u8, mut body: Reader<'_>) -> Result<Control, String> {
        use Kind::{Connack, Disconnect, Pingresp, Puback, Pubcomp, Pubrec, Pubrel, Suback, Unsuback};
        let is_v5 = self == Version::V5;
        // MQTT 3.1 sets the DUP flag of a resent PUBREL.
        let first = if self == Version::V31 && first == 0x6a { 0x62 } else { first };
        let kind = [Connack, Puback, Pubrec, Pubrel, Pubcomp, Suback, Unsuback, Pingresp, Disconnect]
            .into_iter()
            .find(|kind| *kind as u8 == first && (is_v5 || *kind != Disconnect))
            .ok_or("a server must not send this type or these flags")?;
        let id = if matches!(kind, Connack | Pingresp | Disconnect) { 0 } else { body.short()? };
        let mut control =
            Control { kind, id, is_session_present: false, codes: Vec::new(), properties: Vec::new() };
        match kind {
            Connack => {
                let flags = body.byte()?;
                if flags > 1 {
                    return Err("reserved flags are set".to_owned());
                }
                control.is_session_present = flags == 1;
                control.codes.push(body.byte()?);
                // A server that does not know the client's version responds in the form of 3.1.1.
                if is_v5 && control.codes != [1] {
                    control.properties = body.properties()?;
                }
            }
            Suback | Unsuback => {
                if is_v5 {
                    control.properties = body.properties()?;
                }
                control.codes = std::mem::take(&mut body.0).to_vec();
            }
            Puback | Pubrec | Pubrel | Pubcomp | Disconnect if is_v5 => {
                control.codes.push(if body.0.is_empty() { 0 } else { body.byte()? });
                if !body.0.is_empty() {
                    control.properties = body.properties()?;
                }
            }
            _ => {}
        }
        if body.0.is_empty() { Ok(control) } else { Err("bytes follow the last field".to_owned()) }
    }
}

/// Returns a PUBACK, PUBREC, PUBREL or PUBCOMP in the short form, which is valid in all versions.
pub(crate) fn acknowledgement(kind: Kind, id: u16) -> Vec<u8> {
    frame(kind as u8, &[&id.to_be_bytes()])
}
