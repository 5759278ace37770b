//! Reads the data types of MQTT from the body of a packet (1.5).

use super::{Fault, frame, string};
use std::num::NonZeroU16;

/// The unread part of a complete packet.
pub(super) struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader(bytes)
    }

    pub(super) fn rest(&self) -> &'a [u8] {
        self.0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks that no bytes follow the last field.
    pub(super) fn finish(&self) -> Result<(), Fault> {
        if self.is_empty() {
            Ok(())
        } else {
            Err(Fault::malformed("the packet has bytes after its last field"))
        }
    }

    pub(super) fn take(&mut self, length: usize) -> Result<&'a [u8], Fault> {
        self.0.split_off(..length).ok_or_else(truncated)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let (array, rest) = self.0.split_first_chunk().ok_or_else(truncated)?;
        self.0 = rest;
        Ok(*array)
    }

    pub(super) fn u8(&mut self) -> Result<u8, Fault> {
        self.array().map(u8::from_be_bytes)
    }

    pub(super) fn u16(&mut self) -> Result<u16, Fault> {
        self.array().map(u16::from_be_bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32, Fault> {
        self.array().map(u32::from_be_bytes)
    }

    /// Reads a Variable Byte Integer.
    pub(super) fn integer(&mut self) -> Result<usize, Fault> {
        let (value, length) = frame::read_integer(self.0)?.ok_or_else(truncated)?;
        frame::check_minimal(value, length)?;
        self.0 = &self.0[length..];
        Ok(value)
    }

    pub(super) fn packet_id(&mut self) -> Result<NonZeroU16, Fault> {
        NonZeroU16::new(self.u16()?).ok_or_else(|| Fault::protocol("the packet ID is 0"))
    }

    /// Reads Binary Data.
    pub(super) fn binary(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.u16()?;
        self.take(length.into())
    }

    /// Reads a UTF-8 Encoded String. `what` names it in the error.
    pub(super) fn string(&mut self, what: &str) -> Result<&'a str, Fault> {
        match str::from_utf8(self.binary()?) {
            Ok(text) if string::is_valid(text) => Ok(text),
            Ok(_) => Err(Fault::malformed(format!("{what} contains a control character or a noncharacter"))),
            Err(_) => Err(Fault::malformed(format!("{what} is not valid UTF-8"))),
        }
    }

    /// Reads a topic name, which may be empty.
    pub(super) fn topic_or_empty(&mut self, what: &str) -> Result<&'a str, Fault> {
        let topic = self.string(what)?;
        if topic.as_bytes().contains(&b'+') || topic.as_bytes().contains(&b'#') {
            return Err(Fault::protocol(format!("{what} contains a wildcard: {topic:.100}")));
        }
        Ok(topic)
    }

    /// Reads a topic name (4.7).
    pub(super) fn topic(&mut self, what: &str) -> Result<&'a str, Fault> {
        match self.topic_or_empty(what)? {
            "" => Err(Fault::protocol(format!("{what} is empty"))),
            topic => Ok(topic),
        }
    }

    /// Reads a topic filter (4.7).
    pub(super) fn filter(&mut self) -> Result<&'a str, Fault> {
        let filter = self.string("a topic filter")?;
        if filter.is_empty() {
            return Err(Fault::malformed("a topic filter is empty"));
        }
        let inner = filter.strip_suffix("/#").unwrap_or(filter);
        if filter != "#" && inner.split('/').any(|level| level != "+" && level.contains(['+', '#'])) {
            return Err(Fault::malformed(format!("a topic filter has a misplaced wildcard: {filter:.100}")));
        }
        Ok(filter)
    }
}

fn truncated() -> Fault {
    Fault::malformed("the packet ends within a field")
}
