//! The fixed header, which splits a byte stream into packets (2.1), and the Variable Byte Integer (1.5.5).

use super::Fault;
use bytes::{BufMut, BytesMut};

// The first byte of each packet type, with the flags that the type requires.
pub(super) const CONNECT: u8 = 0x10;
pub(super) const CONNACK: u8 = 0x20;
pub(super) const PUBLISH: u8 = 0x30;
pub(super) const PUBACK: u8 = 0x40;
pub(super) const PUBREC: u8 = 0x50;
pub(super) const PUBREL: u8 = 0x62;
pub(super) const PUBCOMP: u8 = 0x70;
pub(super) const SUBSCRIBE: u8 = 0x82;
pub(super) const SUBACK: u8 = 0x90;
pub(super) const UNSUBSCRIBE: u8 = 0xa2;
pub(super) const UNSUBACK: u8 = 0xb0;
pub(super) const PINGREQ: u8 = 0xc0;
pub(super) const PINGRESP: u8 = 0xd0;
pub(super) const DISCONNECT: u8 = 0xe0;
pub(super) const AUTH: u8 = 0xf0;

// The flags of a PUBLISH. Its QoS is in the two bits between them.
pub(super) const DUP: u8 = 0b1000;
pub(super) const RETAIN: u8 = 0b0001;

/// The largest Variable Byte Integer.
pub(super) const INTEGER_MAX: usize = 268_435_455;
/// Maximum size of a Variable Byte Integer.
const INTEGER_BYTES_MAX: usize = 4;

/// The fixed header of a packet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    /// The packet type and the flags.
    pub(super) first: u8,
    /// The length of this header.
    pub(super) length: usize,
    /// The Remaining Length.
    pub(super) body_length: usize,
}

impl Header {
    /// Reads the header at the start of `bytes`. Returns `None` if it is incomplete.
    pub(super) fn read(bytes: &[u8]) -> Result<Option<Header>, Fault> {
        let Some((&first, rest)) = bytes.split_first() else { return Ok(None) };
        Ok(read_integer(rest)?.map(|(body_length, length)| Header { first, length: 1 + length, body_length }))
    }

    pub(super) fn packet_length(&self) -> usize {
        self.length + self.body_length
    }
}

/// Returns the first byte that a packet of the same type has if its flags are the required ones. For a PUBLISH, no flag is set.
pub(super) fn packet_type(first: u8) -> u8 {
    match first & 0xf0 {
        0x60 => PUBREL,
        0x80 => SUBSCRIBE,
        0xa0 => UNSUBSCRIBE,
        other => other,
    }
}

/// Returns the Variable Byte Integer at the start of `bytes` and its length, or `None` if it is incomplete.
pub(super) fn read_integer(bytes: &[u8]) -> Result<Option<(usize, usize)>, Fault> {
    let mut value = 0;
    for (position, byte) in bytes.iter().take(INTEGER_BYTES_MAX).enumerate() {
        value |= usize::from(byte & 0x7f) << (7 * position);
        if byte & 0x80 == 0 {
            return Ok(Some((value, position + 1)));
        }
    }
    if bytes.len() < INTEGER_BYTES_MAX {
        Ok(None)
    } else {
        Err(Fault::malformed("a variable byte integer has more than four bytes"))
    }
}

/// Checks that an integer which took `length` bytes has no shorter encoding. Only MQTT 5 requires this.
pub(super) fn check_minimal(value: usize, length: usize) -> Result<(), Fault> {
    if length == integer_length(value) {
        Ok(())
    } else {
        Err(Fault::malformed(format!("the variable byte integer {value} is padded to {length} bytes")))
    }
}

/// Returns the number of bytes that [`put_integer`] writes.
pub(super) fn integer_length(value: usize) -> usize {
    match value {
        0..0x80 => 1,
        0x80..0x4000 => 2,
        0x4000..0x20_0000 => 3,
        _ => INTEGER_BYTES_MAX,
    }
}

/// Writes a Variable Byte Integer, which must not exceed [`INTEGER_MAX`].
pub(super) fn put_integer(output: &mut BytesMut, mut value: usize) {
    while value >= 0x80 {
        output.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    output.put_u8(value as u8);
}
