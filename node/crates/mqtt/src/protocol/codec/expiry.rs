//! Accepts a Message Expiry Interval of 0, which MQTT 5 allows (3.3.2.3.3) and `rmqtt-codec` rejects as malformed.
//!
//! The interval is changed to 1 before the packet is decoded. The value is not used afterwards. A packet that cannot be
//! parsed here is left unchanged, so that the decoder reports the error.

const CONNECT: u8 = 1;
const PUBLISH: u8 = 3;
/// The QoS bits in the first byte of a PUBLISH.
const QOS: u8 = 0b0110;
/// The will flag of a CONNECT.
const HAS_WILL: u8 = 0b0100;

const PAYLOAD_FORMAT: u8 = 0x01;
const MESSAGE_EXPIRY: u8 = 0x02;
const CONTENT_TYPE: u8 = 0x03;
const RESPONSE_TOPIC: u8 = 0x08;
const CORRELATION_DATA: u8 = 0x09;
const WILL_DELAY: u8 = 0x18;
const TOPIC_ALIAS: u8 = 0x23;
const USER_PROPERTY: u8 = 0x26;

/// Replaces an interval of 0 in a complete PUBLISH, or in the will of a complete CONNECT.
pub(super) fn replace_zero(packet: &mut [u8]) {
    if let Some([0, 0, 0, last @ 0]) = find_interval(packet).and_then(|at| packet.get_mut(at..at + 4)) {
        *last = 1;
    }
}

/// Returns the offset of the interval's value, if the packet has one.
fn find_interval(packet: &[u8]) -> Option<usize> {
    let mut reader = Reader { packet, offset: 0 };
    reader.skip_to_message_properties()?;
    let length = reader.variable_integer()?;
    let end = reader.offset + length;
    while reader.offset < end {
        match reader.byte()? {
            MESSAGE_EXPIRY => return Some(reader.offset),
            PAYLOAD_FORMAT => reader.offset += 1,
            TOPIC_ALIAS => reader.offset += 2,
            WILL_DELAY => reader.offset += 4,
            CONTENT_TYPE | RESPONSE_TOPIC | CORRELATION_DATA => reader.skip_string()?,
            USER_PROPERTY => {
                reader.skip_string()?;
                reader.skip_string()?;
            }
            _ => return None,
        }
    }
    None
}

/// An offset in a packet. Its methods return `None` when they read past the end.
struct Reader<'a> {
    packet: &'a [u8],
    offset: usize,
}

impl Reader<'_> {
    /// Moves from the start of the packet to the properties of its message, if it has a message.
    fn skip_to_message_properties(&mut self) -> Option<()> {
        let first = self.byte()?;
        let _remaining_length = self.variable_integer()?;
        match first >> 4 {
            PUBLISH => {
                self.skip_string()?;
                let packet_id_length = if first & QOS == 0 { 0 } else { 2 };
                self.offset += packet_id_length;
                Some(())
            }
            CONNECT => {
                // The protocol name and version, the flags, and the keep-alive.
                self.skip_string()?;
                self.offset += 1;
                let flags = self.byte()?;
                self.offset += 2;
                // The properties of the connection, and the client ID.
                let length = self.variable_integer()?;
                self.offset += length;
                self.skip_string()?;
                (flags & HAS_WILL != 0).then_some(())
            }
            _ => None,
        }
    }

    fn byte(&mut self) -> Option<u8> {
        let byte = *self.packet.get(self.offset)?;
        self.offset += 1;
        Some(byte)
    }

    fn variable_integer(&mut self) -> Option<usize> {
        let mut value = 0;
        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }

    fn skip_string(&mut self) -> Option<()> {
        let length = u16::from_be_bytes([self.byte()?, self.byte()?]);
        self.offset += usize::from(length);
        Some(())
    }
}
