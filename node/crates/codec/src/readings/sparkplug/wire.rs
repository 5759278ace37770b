//! The wire format of Protocol Buffers.

use crate::readings::place::ErrorLocation;
use banyan_model::Refusal;

/// The bytes are truncated or do not have the expected structure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Malformed;

impl From<Malformed> for Refusal {
    fn from(Malformed: Malformed) -> Refusal {
        ErrorLocation::Top.reject("not a valid Sparkplug B payload")
    }
}

/// The value of a field.
#[derive(Clone, Copy)]
pub(super) enum Field<'a> {
    Varint(u64),
    Fixed64([u8; 8]),
    /// A string, bytes or a nested message.
    Bytes(&'a [u8]),
    Fixed32([u8; 4]),
}

/// The bytes that have not been read yet.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    /// Reads the number and the value of the next field. Returns `None` at the end of the message.
    pub(super) fn field(&mut self) -> Result<Option<(u64, Field<'a>)>, Malformed> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let tag = self.varint()?;
        let field = match tag & 7 {
            _ if tag >> 3 == 0 => return Err(Malformed),
            0 => Field::Varint(self.varint()?),
            1 => Field::Fixed64(self.array()?),
            2 => Field::Bytes(self.bytes()?),
            5 => Field::Fixed32(self.array()?),
            _ => return Err(Malformed),
        };
        Ok(Some((tag >> 3, field)))
    }

    /// Skips to the next field with this number, which must be a string or a message, and reads it.
    pub(super) fn repeated(&mut self, wanted: u64) -> Result<Option<&'a [u8]>, Malformed> {
        while let Some((number, field)) = self.field()? {
            match field {
                _ if number != wanted => {}
                Field::Bytes(bytes) => return Ok(Some(bytes)),
                _ => return Err(Malformed),
            }
        }
        Ok(None)
    }

    pub(super) fn varint(&mut self) -> Result<u64, Malformed> {
        let mut value = 0;
        for (at, byte) in self.0.iter().take(10).enumerate() {
            value |= u64::from(byte & 0x7f) << (7 * at);
            if byte & 0x80 == 0 {
                self.0 = &self.0[at + 1..];
                return Ok(value);
            }
        }
        Err(Malformed)
    }

    /// Reads a length and that many bytes.
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let length = usize::try_from(self.varint()?).map_err(|_| Malformed)?;
        self.0.split_off(..length).ok_or(Malformed)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (array, rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        self.0 = rest;
        Ok(*array)
    }
}

pub(super) fn write_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Writes the length and the bytes.
pub(super) fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    write_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
