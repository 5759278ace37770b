//! Splits a byte stream into packets. An oversized message is skipped: everything but its topic and id is discarded as
//! it arrives. Closing the connection instead would make the client resend the message.

use super::{Receipt, fault::Fault};
use bytes::{Buf, BytesMut};
use std::num::NonZeroU16;

/// The packet type of a PUBLISH, in the upper half of the first byte.
const PUBLISH: u8 = 3;
/// Maximum size of the Remaining Length field.
const LENGTH_BYTES_MAX: usize = 4;

/// Finds the packets of one connection.
#[derive(Debug)]
pub(super) struct Frames {
    packet_bytes_max: usize,
    skipping: Option<Skipped>,
}

/// The next item in the buffer.
#[derive(Debug)]
pub(super) enum Frame {
    /// A whole packet, which is still in the buffer, with its length.
    Whole(usize),
    /// A message that was too large.
    Skipped { topic: String, receipt: Receipt },
}

/// A message that is being skipped.
#[derive(Debug)]
struct Skipped {
    is_acknowledged: bool,
    has_release: bool,
    /// The length-prefixed topic and the packet id.
    head: BytesMut,
    octets_left: usize,
}

impl Frames {
    pub(super) fn new(packet_bytes_max: usize) -> Frames {
        Frames { packet_bytes_max, skipping: None }
    }

    /// Looks for the next packet; `None` if its end has not arrived.
    pub(super) fn next(&mut self, bytes: &mut BytesMut) -> Result<Option<Frame>, Fault> {
        if self.skipping.is_none() {
            let Some(Header { first, length, body_length }) = header(bytes)? else { return Ok(None) };
            let packet_length = length + body_length;
            if packet_length <= self.packet_bytes_max {
                return Ok((bytes.len() >= packet_length).then_some(Frame::Whole(packet_length)));
            }
            if first >> 4 != PUBLISH {
                return Err(Fault::too_large(packet_length, self.packet_bytes_max));
            }
            bytes.advance(length);
            self.skipping = Some(Skipped {
                is_acknowledged: first & 0b0110 != 0,
                has_release: first & 0b0100 != 0,
                head: BytesMut::new(),
                octets_left: body_length,
            });
        }
        match self.skipping.take_if(|skipped| skipped.skip(bytes)) {
            Some(skipped) => skipped.frame().map(Some),
            None => Ok(None),
        }
    }

    /// Returns the number of bytes missing from the packet at the start of a buffer, if known.
    pub(super) fn missing(&self, bytes: &[u8]) -> Option<usize> {
        let header = header(bytes).ok()??;
        let whole = header.length + header.body_length;
        (self.skipping.is_none() && whole <= self.packet_bytes_max).then(|| whole.saturating_sub(bytes.len()))
    }
}

/// The fixed header of a packet.
struct Header {
    first: u8,
    /// Length of this header.
    length: usize,
    /// The Remaining Length.
    body_length: usize,
}

fn header(bytes: &[u8]) -> Result<Option<Header>, Fault> {
    let Some((first, rest)) = bytes.split_first() else { return Ok(None) };
    let mut body_length = 0;
    for (position, byte) in rest.iter().take(LENGTH_BYTES_MAX).enumerate() {
        body_length |= usize::from(byte & 0x7f) << (7 * position);
        if byte & 0x80 == 0 {
            return Ok(Some(Header { first: *first, length: position + 2, body_length }));
        }
    }
    if rest.len() < LENGTH_BYTES_MAX { Ok(None) } else { Err(Fault::malformed("the length of a packet")) }
}

impl Skipped {
    /// Consumes bytes of the message, and returns true at its end.
    fn skip(&mut self, bytes: &mut BytesMut) -> bool {
        loop {
            let missing = self.head_length() - self.head.len();
            let head = bytes.split_to(missing.min(bytes.len()).min(self.octets_left));
            if head.is_empty() {
                break;
            }
            self.octets_left -= head.len();
            self.head.extend_from_slice(&head);
        }
        let rest = self.octets_left.min(bytes.len());
        bytes.advance(rest);
        self.octets_left -= rest;
        self.octets_left == 0
    }

    fn head_length(&self) -> usize {
        let id_length = if self.is_acknowledged { 2 } else { 0 };
        match *self.head {
            [high, low, ..] => 2 + usize::from(u16::from_be_bytes([high, low])) + id_length,
            _ => 2,
        }
    }

    fn frame(mut self) -> Result<Frame, Fault> {
        if self.head.len() < self.head_length() {
            return Err(Fault::malformed("a message"));
        }
        let mut id = None;
        if self.is_acknowledged {
            let bytes = self.head.split_off(self.head.len() - 2);
            id = NonZeroU16::new(u16::from_be_bytes([bytes[0], bytes[1]]));
        }
        let topic = String::from_utf8_lossy(&self.head[2..]).into_owned();
        Ok(Frame::Skipped { topic, receipt: Receipt { id, has_release: self.has_release } })
    }
}
