//! The unencrypted messages of a DTLS handshake that are read before OpenSSL gets them (RFC 6347 4.1, 4.2.1).

use bytes::BufMut;

const RECORD_HEADER: usize = 13;
const HANDSHAKE_HEADER: usize = 12;
const HANDSHAKE: u8 = 22;
const APPLICATION_DATA: u8 = 23;
const CLIENT_HELLO: u8 = 1;
const HELLO_VERIFY_REQUEST: u8 = 3;
const CLIENT_KEY_EXCHANGE: u8 = 16;
/// Old clients ignore a HelloVerifyRequest with the version of DTLS 1.0, although the RFC recommends it.
const DTLS_1_2: [u8; 2] = [0xfe, 0xfd];
/// The version and the random number of a ClientHello.
const RANDOM_END: usize = 34;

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

impl<'a> Record<'a> {
    pub(super) fn is_application_data(self) -> bool {
        self.header[0] == APPLICATION_DATA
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
        let (length, rest) = self.message(CLIENT_KEY_EXCHANGE)?.split_first_chunk()?;
        rest.get(..usize::from(u16::from_be_bytes(*length)))
    }

    pub(super) fn client_hello(self) -> Option<ClientHello<'a>> {
        let message = self.message(CLIENT_HELLO)?;
        let (before, rest) =
            message.split_at_checked(RANDOM_END + 1 + usize::from(*message.get(RANDOM_END)?))?;
        let (length, rest) = rest.split_first()?;
        let (cookie, after) = rest.split_at_checked(usize::from(*length))?;
        Some(ClientHello { record: self, before, cookie, after })
    }

    fn is_encrypted(self) -> bool {
        self.header[3..5] != [0, 0]
    }

    /// Returns the body of a handshake message of this type, if the record begins with all of it.
    fn message(self, message_type: u8) -> Option<&'a [u8]> {
        let (header, rest) = self.body.split_first_chunk::<HANDSHAKE_HEADER>()?;
        let is_whole = header[1..4] == header[9..12] && header[6..9] == [0; 3];
        let is_meant = self.header[0] == HANDSHAKE && !self.is_encrypted() && header[0] == message_type;
        let length = u32::from_be_bytes([0, header[1], header[2], header[3]]) as usize;
        rest.get(..length).filter(|_| is_whole && is_meant)
    }
}

/// A ClientHello, in three parts.
pub(super) struct ClientHello<'a> {
    record: Record<'a>,
    before: &'a [u8],
    pub(super) cookie: &'a [u8],
    after: &'a [u8],
}

impl ClientHello<'_> {
    /// Returns what tells this handshake from others of the same client.
    pub(super) fn random(&self) -> &[u8] {
        &self.before[..RANDOM_END]
    }

    /// Returns the first ClientHello, which was answered without state. OpenSSL must see it to expect this one.
    pub(super) fn without_cookie(&self) -> Vec<u8> {
        // A sequence that the client does not reach in its handshake, but within the window against replays.
        let sequence = self.record.sequence() + 32;
        let version = [self.record.header[1], self.record.header[2]];
        first_message(version, sequence, CLIENT_HELLO, &[self.before, &[0], self.after].concat())
    }
}

/// Returns the answer to a ClientHello without the right cookie. It is shorter than any of them.
pub(super) fn hello_verify_request(cookie: [u8; 12]) -> Vec<u8> {
    first_message(DTLS_1_2, 0, HELLO_VERIFY_REQUEST, &[&DTLS_1_2[..], &[12], &cookie].concat())
}

fn first_message(version: [u8; 2], sequence: u64, message_type: u8, body: &[u8]) -> Vec<u8> {
    let length = body.len() as u64;
    let mut record = vec![HANDSHAKE, version[0], version[1], 0, 0];
    record.put_uint(sequence, 6);
    record.put_uint(HANDSHAKE_HEADER as u64 + length, 2);
    record.put_u8(message_type);
    record.put_uint(length, 3);
    // Its number, and the offset of its only fragment.
    record.put_bytes(0, 5);
    record.put_uint(length, 3);
    record.put_slice(body);
    record
}
