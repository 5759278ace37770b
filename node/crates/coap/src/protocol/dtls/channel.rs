//! The record layer of a session: with exported keys, or inside OpenSSL for the CBC suites.

use super::{
    cipher::RecordKeys,
    datagrams::Datagrams,
    hello::{ALERT, APPLICATION_DATA, CLIENT_HELLO, HANDSHAKE, Record},
};
use bytes::Bytes;
use openssl::ssl::{ErrorCode, SslStream};
use std::mem;

/// Maximum size of an outgoing message, which determines the size of OpenSSL's write buffer.
pub(super) const MESSAGE_BYTES_MAX: u16 = 2_048;
/// Maximum length of a record's plaintext.
const RECORD_BYTES_MAX: usize = 16 << 10;
/// The most that encryption may add to the content: the padding and the MAC.
const OVERHEAD_MAX: usize = 256 + 64;
/// The IV, the MAC and one block of padding.
const CBC_BYTES_MIN: usize = 16 + 32 + 16;
const WARNING: u8 = 1;
const CLOSE_NOTIFY: u8 = 0;
const NO_RENEGOTIATION: u8 = 100;

pub(super) struct Channel {
    protection: Protection,
    /// The limit for the content of records, if the handshake has negotiated one.
    pub(super) fragment_bytes_max: Option<usize>,
    /// The datagrams to send.
    pub(super) output: Vec<Vec<u8>>,
}

enum Protection {
    Exported(Exported),
    OpenSsl(Box<SslStream<Datagrams>>),
}

struct Exported {
    keys: RecordKeys,
    window: Window,
    next_sent: u64,
    /// No record is sent with this sequence number or a higher one.
    send_limit: u64,
    /// The last flight of the handshake, until the peer has shown that it has arrived.
    final_flight: Box<[Vec<u8>]>,
}

/// What a record means for a session.
pub(super) enum Content {
    /// The session cannot decrypt it.
    Foreign,
    /// It belongs to the session, but is a replay or has no message.
    Ignored,
    Message(Bytes),
    /// The session has ended, for this reason.
    End(String),
}

/// The sequence numbers that have been received (RFC 6347 4.1.2.6).
#[derive(Default)]
struct Window {
    highest: u64,
    /// Bit `n` stands for the sequence number `highest - n`.
    seen: u64,
}

impl Window {
    /// Returns false if a sequence number was received before, or is too old to tell.
    fn add(&mut self, sequence: u64) -> bool {
        let shifted = |bits: u64, by: u64| if by < u64::BITS.into() { bits << by } else { 0 };
        if sequence > self.highest {
            self.seen = shifted(self.seen, sequence - self.highest);
            self.highest = sequence;
        }
        let bit = shifted(1, self.highest - sequence);
        let is_new = bit & !self.seen != 0;
        self.seen |= bit;
        is_new
    }
}

impl Channel {
    /// Continues a completed handshake, whose final flight becomes the output.
    pub(super) fn after_handshake(mut stream: SslStream<Datagrams>) -> Channel {
        let output = mem::take(&mut stream.get_mut().output);
        let Datagrams { fragment_bytes_max, next_encrypted, .. } = *stream.get_ref();
        let Some(keys) = RecordKeys::export(stream.ssl()) else {
            return Channel { protection: Protection::OpenSsl(Box::new(stream)), fragment_bytes_max, output };
        };
        let exported =
            Exported { final_flight: output.clone().into(), ..Exported::new(keys, next_encrypted) };
        Channel { protection: Protection::Exported(exported), fragment_bytes_max, output }
    }

    /// Continues a session of another process.
    pub(super) fn with_keys(keys: RecordKeys, next_sent: u64, fragment_bytes_max: Option<usize>) -> Channel {
        Channel {
            protection: Protection::Exported(Exported::new(keys, next_sent)),
            fragment_bytes_max,
            output: Vec::new(),
        }
    }

    /// Returns the keys and the next sequence number to send, unless OpenSSL has them.
    pub(super) fn exported(&self) -> Option<(&RecordKeys, u64)> {
        let Protection::Exported(exported) = &self.protection else { return None };
        Some((&exported.keys, exported.next_sent))
    }

    /// Drops all output from this sequence number on, as a network might.
    pub(super) fn limit_sending(&mut self, limit: u64) {
        if let Protection::Exported(exported) = &mut self.protection {
            exported.send_limit = limit;
        }
    }

    /// Reads a record, whose bytes are also given as a whole.
    pub(super) fn read(&mut self, record: Record<'_>, bytes: &Bytes) -> Content {
        let longest = self.fragment_bytes_max.unwrap_or(RECORD_BYTES_MAX) + OVERHEAD_MAX;
        // An invalid record must be dropped (RFC 6347 4.1.2.7), but OpenSSL 3.0 ends the session if a record is too short. If a record
        // is too long or has another version, it drops only the header and reads the body as further records.
        let Some(length) = record.ciphertext().map(<[u8]>::len).filter(|length| *length <= longest) else {
            return Content::Foreign;
        };
        match &mut self.protection {
            Protection::Exported(exported) => exported.read(record, &mut self.output),
            Protection::OpenSsl(_) if length < CBC_BYTES_MIN => Content::Foreign,
            Protection::OpenSsl(stream) => {
                stream.get_mut().input = Some(bytes.clone());
                let mut buffer = vec![0; length];
                let result = stream.ssl_read(&mut buffer);
                self.output.append(&mut stream.get_mut().output);
                match result {
                    Ok(length) => Content::Message(Bytes::copy_from_slice(&buffer[..length])),
                    Err(error) if error.code() == ErrorCode::WANT_READ => Content::Foreign,
                    Err(error) => Content::End(error.to_string()),
                }
            }
        }
    }

    /// Adds a message to the output.
    pub(super) fn write(&mut self, message: &[u8]) -> Result<(), String> {
        let limit = self.fragment_bytes_max.unwrap_or(usize::MAX).min(MESSAGE_BYTES_MAX.into());
        if message.len() > limit {
            return Err(format!("a message of {} bytes exceeds the record size of {limit}", message.len()));
        }
        match &mut self.protection {
            Protection::Exported(exported) => self.output.extend(exported.seal(APPLICATION_DATA, message)),
            Protection::OpenSsl(stream) => {
                stream.ssl_write(message).map_err(|error| error.to_string())?;
                self.output.append(&mut stream.get_mut().output);
            }
        }
        Ok(())
    }

    /// Adds a close_notify to the output.
    pub(super) fn shut_down(&mut self) {
        match &mut self.protection {
            Protection::Exported(exported) => {
                self.output.extend(exported.seal(ALERT, &[WARNING, CLOSE_NOTIFY]))
            }
            Protection::OpenSsl(stream) => {
                if stream.shutdown().is_ok() {
                    self.output.append(&mut stream.get_mut().output);
                }
            }
        }
    }
}

impl Exported {
    fn new(keys: RecordKeys, next_sent: u64) -> Exported {
        Exported {
            keys,
            window: Window::default(),
            next_sent,
            send_limit: u64::MAX,
            final_flight: Box::default(),
        }
    }

    fn read(&mut self, record: Record<'_>, output: &mut Vec<Vec<u8>>) -> Content {
        let Some(content) = self.keys.open(record) else { return Content::Foreign };
        let is_new = self.window.add(record.sequence());
        match (record.content_type(), &content[..]) {
            (HANDSHAKE, [CLIENT_HELLO, ..]) if is_new => {
                output.extend(self.seal(ALERT, &[WARNING, NO_RENEGOTIATION]))
            }
            // Some clients retransmit their Finished with its first sequence number.
            (HANDSHAKE, _) => output.extend(self.final_flight.iter().cloned()),
            _ if !is_new => {}
            (APPLICATION_DATA, [_, ..]) => {
                self.final_flight = Box::default();
                return Content::Message(content.into());
            }
            (ALERT, [level, alert]) if *level != WARNING || *alert == CLOSE_NOTIFY => {
                return Content::End(format!("the peer sent the alert {alert}"));
            }
            _ => {}
        }
        Content::Ignored
    }

    fn seal(&mut self, content_type: u8, content: &[u8]) -> Option<Vec<u8>> {
        let sequence = Some(self.next_sent).filter(|next| *next < self.send_limit)?;
        self.next_sent += 1;
        self.keys.seal(content_type, sequence, content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn a_window_accepts_each_recent_sequence_number_once(numbers in prop::collection::vec(0..200_u64, 0..300)) {
            let mut window = Window::default();
            let mut seen = BTreeSet::new();
            for number in numbers {
                let is_recent = seen.last().is_none_or(|highest| number + 64 > *highest);
                prop_assert_eq!(window.add(number), seen.insert(number) && is_recent);
            }
        }
    }
}
