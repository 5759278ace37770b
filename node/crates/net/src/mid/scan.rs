//! Finds the PSK identities in the unencrypted part of a client's handshake: in `pre_shared_key` of the ClientHello in
//! TLS 1.3 (RFC 8446 4.2.11), in the ClientKeyExchange in TLS 1.2 (RFC 4279 2, RFC 5489 2; the identity comes first in
//! both).
//!
//! The scan does not validate. It stops at a malformed message and reports no identity; OpenSSL then reads the same
//! bytes and rejects them with the proper alert.
//!
//! Invariants: no input causes a panic, however it is split. A handshake yields identities at most twice (a TLS 1.3
//! ClientHello and a TLS 1.2 ClientKeyExchange), and at most [`IDENTITIES_MAX`] each time.

use banyan_model::security::IDENTITY_OCTETS_MAX;

/// Maximum number of identities in a ClientHello. With more, none is looked up and the handshake fails.
pub(super) const IDENTITIES_MAX: usize = 8;

const RECORD_HEADER: usize = 5;
const RECORD_BYTES_MAX: usize = 1 << 14;
const CHANGE_CIPHER_SPEC: u8 = 20;
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const CLIENT_HELLO: u8 = 1;
const CLIENT_KEY_EXCHANGE: u8 = 16;
const PRE_SHARED_KEY: u16 = 41;
const SUPPORTED_VERSIONS: u16 = 43;
const TLS_1_3: [u8; 2] = [3, 4];

/// The identities of one message in the peer's order, excluding empty and oversized ones. Never empty.
pub(super) type PskIdentities = Vec<Vec<u8>>;

/// Parser state for the client's byte stream.
#[derive(Debug, Default)]
pub(super) struct HandshakeScanner {
    header: Vec<u8>,
    kind: u8,
    /// Remaining bytes of the current record.
    left: usize,
    /// The incomplete handshake message.
    message: Vec<u8>,
    hellos: u8,
    ended: bool,
}

impl HandshakeScanner {
    /// Scans more bytes, and returns the identities of the messages that they complete.
    pub(super) fn read(&mut self, mut bytes: &[u8]) -> Vec<PskIdentities> {
        let mut identities = Vec::new();
        while !self.ended && !bytes.is_empty() {
            let length = if self.left == 0 { RECORD_HEADER - self.header.len() } else { self.left };
            let part;
            (part, bytes) = bytes.split_at(length.min(bytes.len()));
            if self.left == 0 {
                self.header.extend_from_slice(part);
                self.begin_record();
            } else {
                self.left -= part.len();
                if self.kind == HANDSHAKE {
                    self.message.extend_from_slice(part);
                    self.messages(&mut identities);
                }
            }
        }
        identities
    }

    fn begin_record(&mut self) {
        let &[kind, major, _, high, low] = self.header.as_slice() else { return };
        self.header.clear();
        self.kind = kind;
        self.left = usize::from(u16::from_be_bytes([high, low]));
        let plain = matches!(kind, CHANGE_CIPHER_SPEC | ALERT | HANDSHAKE);
        self.ended = !plain || major != 3 || self.left == 0 || self.left > RECORD_BYTES_MAX;
    }

    fn messages(&mut self, identities: &mut Vec<PskIdentities>) {
        while !self.ended
            && let Some(&[kind, high, middle, low]) = self.message.first_chunk()
        {
            let end = 4 + u32::from_be_bytes([0, high, middle, low]) as usize;
            let Some(body) = self.message.get(4..end) else { return };
            match kind {
                // A second ClientHello responds to a HelloRetryRequest and repeats the identities of the first.
                CLIENT_HELLO if self.hellos < 2 => {
                    self.hellos += 1;
                    if self.hellos == 1 {
                        identities.extend(hello(body));
                    }
                }
                CLIENT_KEY_EXCHANGE => {
                    identities.extend(key_exchange(body));
                    self.ended = true;
                }
                _ => self.ended = true,
            }
            self.message.drain(..end);
        }
    }
}

fn key_exchange(body: &[u8]) -> Option<PskIdentities> {
    usable(vec![Reader(body).list16()?])
}

/// Returns the identities in a ClientHello; none unless it offers TLS 1.3.
fn hello(body: &[u8]) -> Option<PskIdentities> {
    let mut hello = Reader(body);
    let _version = hello.take(2)?;
    let _random = hello.take(32)?;
    let _session = hello.list8()?;
    let _suites = hello.list16()?;
    let _compressions = hello.list8()?;
    let mut extensions = Reader(hello.list16()?);
    let mut offers_1_3 = false;
    let mut identities = None;
    while !extensions.0.is_empty() {
        let kind = extensions.u16()?;
        let content = extensions.list16()?;
        match kind {
            SUPPORTED_VERSIONS => {
                offers_1_3 = Reader(content).list8()?.chunks(2).any(|version| version == TLS_1_3);
            }
            PRE_SHARED_KEY => identities = Some(offered(Reader(content).list16()?)?),
            _ => {}
        }
    }
    offers_1_3.then(|| usable(identities?))?
}

fn offered(list: &[u8]) -> Option<Vec<&[u8]>> {
    let mut list = Reader(list);
    let mut identities = Vec::new();
    while !list.0.is_empty() {
        identities.push(list.list16()?);
        let _ticket_age = list.take(4)?;
        if identities.len() > IDENTITIES_MAX {
            return None;
        }
    }
    Some(identities)
}

fn usable(identities: Vec<&[u8]>) -> Option<PskIdentities> {
    let fits = |identity: &&[u8]| (1..=IDENTITY_OCTETS_MAX).contains(&identity.len());
    let identities: PskIdentities = identities.into_iter().filter(fits).map(<[u8]>::to_vec).collect();
    (!identities.is_empty()).then_some(identities)
}

/// A bounds-checked reader for a byte slice.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, bytes: usize) -> Option<&'a [u8]> {
        let (part, rest) = self.0.split_at_checked(bytes)?;
        self.0 = rest;
        Some(part)
    }

    fn u16(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes(self.take(2)?.try_into().ok()?))
    }

    fn list8(&mut self) -> Option<&'a [u8]> {
        let bytes = self.take(1)?[0];
        self.take(bytes.into())
    }

    fn list16(&mut self) -> Option<&'a [u8]> {
        let bytes = self.u16()?;
        self.take(bytes.into())
    }
}

#[cfg(test)]
mod tests;
