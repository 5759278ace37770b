//! The headers of records, and the unencrypted messages of a handshake that are read before OpenSSL gets them (RFC 6347 4.1, 4.2.1).

use bytes::BufMut;

const RECORD_HEADER: usize = 13;
const HANDSHAKE_HEADER: usize = 12;
const CHANGE_CIPHER_SPEC: u8 = 20;
pub(super) const ALERT: u8 = 21;
pub(super) const HANDSHAKE: u8 = 22;
pub(super) const APPLICATION_DATA: u8 = 23;
pub(super) const CLIENT_HELLO: u8 = 1;
const SERVER_HELLO: u8 = 2;
const HELLO_VERIFY_REQUEST: u8 = 3;
const CLIENT_KEY_EXCHANGE: u8 = 16;
/// Old clients ignore a HelloVerifyRequest with version DTLS 1.0, although the RFC recommends that version.
const DTLS_1_2: [u8; 2] = [0xfe, 0xfd];
const SESSION_EPOCH: [u8; 2] = [0, 1];
/// The version and the random number of a ClientHello.
const RANDOM_END: usize = 34;
/// The extension with which a client requests short records (RFC 6066 4).
const MAX_FRAGMENT_LENGTH: u16 = 1;
/// Maximum number of HelloVerifyRequests in one handshake. A client gets another one if its address or its edge
/// changes.
const COOKIES_MAX: u16 = 8;
/// The end of a ClientHello: one cipher suite, no compression and no extensions.
const SHORTEST_OFFER: [u8; 6] = [0, 2, 0xc0, 0xa8, 1, 0];

/// One record of a datagram.
#[derive(Clone, Copy)]
pub(super) struct Record<'a> {
    header: &'a [u8; RECORD_HEADER],
    body: &'a [u8],
}

/// Returns the complete records of a datagram.
pub(super) fn records(mut datagram: &[u8]) -> impl Iterator<Item = Record<'_>> {
    std::iter::from_fn(move || {
        let (header, rest) = datagram.split_first_chunk::<RECORD_HEADER>()?;
        let (body, rest) =
            rest.split_at_checked(usize::from(u16::from_be_bytes([header[11], header[12]])))?;
        datagram = rest;
        Some(Record { header, body })
    })
}

/// Returns the header of an encrypted record, unless its sequence number or its length is too large.
pub(super) fn session_header(content_type: u8, sequence: u64, length: usize) -> Option<[u8; RECORD_HEADER]> {
    let sequence = sequence.to_be_bytes();
    let sequence = sequence.strip_prefix(&[0, 0])?;
    let length = u16::try_from(length).ok()?.to_be_bytes();
    [&[content_type][..], &DTLS_1_2, &SESSION_EPOCH, sequence, &length].concat().try_into().ok()
}

/// Adds an offset to the sequence numbers of the unencrypted records in a datagram. Nothing authenticates these numbers.
pub(super) fn renumber(datagram: &[u8], offset: u64) -> Vec<u8> {
    let mut renumbered = Vec::with_capacity(datagram.len());
    for record in records(datagram) {
        renumbered.put_slice(&record.header[..5]);
        renumbered.put_uint(record.sequence() + if record.is_encrypted() { 0 } else { offset }, 6);
        renumbered.put_slice(&record.header[11..]);
        renumbered.put_slice(record.body);
    }
    renumbered
}

/// Returns a fatal access_denied alert that takes the place of an unencrypted record.
pub(super) fn access_denied(replaced: Record<'_>) -> Vec<u8> {
    [&[ALERT], &replaced.header[1..11], &[0, 2, 2, 49]].concat()
}

impl<'a> Record<'a> {
    /// Returns the length of the record with its header.
    pub(super) fn size(self) -> usize {
        RECORD_HEADER + self.body.len()
    }

    /// Returns the body, if the record has the version and the epoch of an established session.
    pub(super) fn ciphertext(self) -> Option<&'a [u8]> {
        (self.header[1..3] == DTLS_1_2 && self.header[3..5] == SESSION_EPOCH).then_some(self.body)
    }

    pub(super) fn content_type(self) -> u8 {
        self.header[0]
    }

    pub(super) fn is_application_data(self) -> bool {
        self.header[0] == APPLICATION_DATA
    }

    pub(super) fn is_change_cipher_spec(self) -> bool {
        self.header[0] == CHANGE_CIPHER_SPEC
    }

    /// Returns true for the encrypted message that ends a handshake.
    pub(super) fn is_finished(self) -> bool {
        self.header[0] == HANDSHAKE && self.is_encrypted()
    }

    pub(super) fn sequence(self) -> u64 {
        self.header[5..11].iter().fold(0, |sum, octet| sum << 8 | u64::from(*octet))
    }

    /// Returns the identity in a ClientKeyExchange.
    pub(super) fn identity(self) -> Option<&'a [u8]> {
        let (length, rest) = self.first_fragment(CLIENT_KEY_EXCHANGE)?.1.split_first_chunk()?;
        rest.get(..usize::from(u16::from_be_bytes(*length)))
    }

    /// Returns the start of a ClientHello. The first fragment is enough if it includes the cookie, so nothing is
    /// reassembled for an unverified source.
    pub(super) fn client_hello(self) -> Option<ClientHello<'a>> {
        let (number, message) = self.first_fragment(CLIENT_HELLO)?;
        let (before, rest) = split_after_session_id(message)?;
        let (length, rest) = rest.split_first()?;
        let cookie = rest.get(..usize::from(*length))?;
        (number <= COOKIES_MAX).then_some(ClientHello { record: self, number, before, cookie })
    }

    /// Returns the limit for the content of records, if this is a ServerHello that grants one.
    pub(super) fn fragment_bytes_max(self) -> Option<usize> {
        let (_, rest) = split_after_session_id(self.first_fragment(SERVER_HELLO)?.1)?;
        // The cipher suite, the compression method and the length of all extensions come first.
        let mut extensions = rest.get(5..)?;
        loop {
            let (header, rest) = extensions.split_first_chunk::<4>()?;
            let (value, rest) =
                rest.split_at_checked(usize::from(u16::from_be_bytes([header[2], header[3]])))?;
            if let (MAX_FRAGMENT_LENGTH, [code @ 1..=4]) = (u16::from_be_bytes([header[0], header[1]]), value)
            {
                return Some(256 << *code);
            }
            extensions = rest;
        }
    }

    fn is_encrypted(self) -> bool {
        self.header[3..5] != [0, 0]
    }

    /// Returns the `message_seq` and the first fragment of a handshake message of this type, if the record starts with
    /// that fragment.
    fn first_fragment(self, message_type: u8) -> Option<(u16, &'a [u8])> {
        let (header, rest) = self.body.split_first_chunk::<HANDSHAKE_HEADER>()?;
        let is_first = header[6..9] == [0; 3];
        let is_meant = self.header[0] == HANDSHAKE && !self.is_encrypted() && header[0] == message_type;
        let length = u32::from_be_bytes([0, header[9], header[10], header[11]]) as usize;
        let fragment = rest.get(..length).filter(|_| is_first && is_meant)?;
        Some((u16::from_be_bytes([header[4], header[5]]), fragment))
    }
}

fn split_after_session_id(hello: &[u8]) -> Option<(&[u8], &[u8])> {
    hello.split_at_checked(RANDOM_END + 1 + usize::from(*hello.get(RANDOM_END)?))
}

/// A ClientHello up to its cookie.
pub(super) struct ClientHello<'a> {
    record: Record<'a>,
    /// The `message_seq`, which is the number of HelloVerifyRequests that the client has processed.
    number: u16,
    before: &'a [u8],
    pub(super) cookie: &'a [u8],
}

/// The part of a handshake that was handled statelessly.
pub(super) struct Prelude {
    /// Placeholders for the earlier ClientHellos. OpenSSL must see them to expect the message number of the current
    /// one.
    pub(super) hellos: Vec<Vec<u8>>,
    /// The offset that gives the ServerHello the sequence number of the ClientHello (RFC 6347 4.2.1). With a lower number the
    /// client would drop it as a replay of a HelloVerifyRequest.
    pub(super) sequence_offset: u64,
}

impl ClientHello<'_> {
    /// Returns the bytes that distinguish this handshake from others of the same client.
    pub(super) fn random(&self) -> &[u8] {
        &self.before[DTLS_1_2.len()..RANDOM_END]
    }

    /// Returns the ID of the session that the client wants to resume; empty if there is none.
    pub(super) fn session_id(&self) -> &[u8] {
        &self.before[RANDOM_END + 1..]
    }

    pub(super) fn prelude(&self) -> Prelude {
        let version = [self.record.header[1], self.record.header[2]];
        let body = [self.before, &[0], &SHORTEST_OFFER].concat();
        let hello = |number: u16| {
            // A sequence number that the client does not reach in its handshake, but that is within the anti-replay
            // window.
            let sequence = self.record.sequence() + 32 + u64::from(number);
            whole_message(version, sequence, CLIENT_HELLO, number, &body)
        };
        Prelude {
            hellos: (0..self.number).map(hello).collect(),
            sequence_offset: self.record.sequence().saturating_sub(self.number.into()),
        }
    }

    /// Returns the HelloVerifyRequest for a ClientHello without the right cookie. It is always shorter than the
    /// ClientHello, and echoes its record sequence number and `message_seq`, so that the client accepts it even after
    /// an earlier HelloVerifyRequest (RFC 6347 4.2.1).
    pub(super) fn verify_request(&self, cookie: [u8; 12]) -> Vec<u8> {
        let body = [&DTLS_1_2[..], &[12], &cookie].concat();
        whole_message(DTLS_1_2, self.record.sequence(), HELLO_VERIFY_REQUEST, self.number, &body)
    }
}

fn whole_message(version: [u8; 2], sequence: u64, message_type: u8, number: u16, body: &[u8]) -> Vec<u8> {
    let length = body.len() as u64;
    let mut record = vec![HANDSHAKE, version[0], version[1], 0, 0];
    record.put_uint(sequence, 6);
    record.put_uint(HANDSHAKE_HEADER as u64 + length, 2);
    record.put_u8(message_type);
    record.put_uint(length, 3);
    record.put_u16(number);
    // The offset of its only fragment.
    record.put_bytes(0, 3);
    record.put_uint(length, 3);
    record.put_slice(body);
    record
}
