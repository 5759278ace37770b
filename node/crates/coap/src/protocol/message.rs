//! Messages and their datagram encoding (RFC 7252 3).

use bytes::{Buf, BufMut, Bytes};
use std::fmt;

const VERSION: u8 = 1;
const TOKEN_BYTES_MAX: usize = 8;
const PAYLOAD_MARKER: u8 = 0xff;
/// An option can be as short as one byte, but takes 40 bytes in memory.
const OPTIONS_MAX: usize = 128;

/// The type of a message. Over TCP it has no meaning.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub enum Kind {
    #[default]
    Confirmable,
    NonConfirmable,
    Acknowledgement,
    Reset,
}

/// A method or the code of a response: three bits of class and five of detail.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Code(pub u8);

/// Returns the name of a request's method.
pub fn method_name(code: Code) -> Option<&'static str> {
    ["GET", "POST", "PUT", "DELETE", "FETCH", "PATCH", "iPATCH"]
        .get(usize::from(code.0).checked_sub(1)?)
        .copied()
}

#[allow(missing_docs)]
impl Code {
    pub const EMPTY: Code = Code(0);
    pub const GET: Code = Code(1);
    pub const POST: Code = Code(2);
    pub const PUT: Code = Code(3);
    pub const DELETE: Code = Code(4);
    pub const FETCH: Code = Code(5);
    pub const IPATCH: Code = Code(7);
    pub const CREATED: Code = Code::new(2, 1);
    pub const DELETED: Code = Code::new(2, 2);
    pub const VALID: Code = Code::new(2, 3);
    pub const CHANGED: Code = Code::new(2, 4);
    pub const CONTENT: Code = Code::new(2, 5);
    pub const CONTINUE: Code = Code::new(2, 31);
    pub const BAD_REQUEST: Code = Code::new(4, 0);
    pub const UNAUTHORIZED: Code = Code::new(4, 1);
    pub const BAD_OPTION: Code = Code::new(4, 2);
    pub const FORBIDDEN: Code = Code::new(4, 3);
    pub const NOT_FOUND: Code = Code::new(4, 4);
    pub const METHOD_NOT_ALLOWED: Code = Code::new(4, 5);
    pub const NOT_ACCEPTABLE: Code = Code::new(4, 6);
    pub const INCOMPLETE: Code = Code::new(4, 8);
    pub const PRECONDITION_FAILED: Code = Code::new(4, 12);
    pub const TOO_LARGE: Code = Code::new(4, 13);
    pub const UNSUPPORTED_FORMAT: Code = Code::new(4, 15);
    pub const TOO_MANY_REQUESTS: Code = Code::new(4, 29);
    pub const INTERNAL_SERVER_ERROR: Code = Code::new(5, 0);
    pub const SERVICE_UNAVAILABLE: Code = Code::new(5, 3);
    pub const GATEWAY_TIMEOUT: Code = Code::new(5, 4);
    pub const PROXYING_NOT_SUPPORTED: Code = Code::new(5, 5);
    pub const HOP_LIMIT_REACHED: Code = Code::new(5, 8);

    pub const fn new(class: u8, detail: u8) -> Code {
        Code(class << 5 | detail)
    }

    pub const fn class(self) -> u8 {
        self.0 >> 5
    }

    pub const fn detail(self) -> u8 {
        self.0 & 31
    }

    pub const fn is_success(self) -> bool {
        self.class() == 2
    }

    /// Returns true for the methods of RFC 7252 and RFC 8132.
    pub(super) const fn is_method(self) -> bool {
        matches!(self.0, 1..=7)
    }

    pub(super) const fn is_response(self) -> bool {
        matches!(self.class(), 2 | 4 | 5)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:02}", self.class(), self.detail())
    }
}

impl fmt::Debug for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A request, a response or an empty message.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Message {
    /// The message type.
    pub kind: Kind,
    /// The message id.
    pub id: u16,
    /// The method or response code.
    pub code: Code,
    /// At most eight bytes.
    pub token: Bytes,
    /// Sorted by option number.
    options: Vec<(u16, Bytes)>,
    /// The payload.
    pub payload: Bytes,
}

/// The error for bytes that are not a valid message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("not a valid CoAP message")]
pub struct FormatError {
    /// The id of a confirmable message with a valid header. Such a message is rejected with a Reset.
    pub confirmable_id: Option<u16>,
}

impl Message {
    /// Returns a confirmable message with nothing but a code.
    pub fn new(code: Code) -> Message {
        Message { code, ..Message::default() }
    }

    /// Returns an error response with a human-readable payload.
    pub fn diagnostic(code: Code, why: impl Into<String>) -> Message {
        Message { payload: why.into().into(), ..Message::new(code) }
    }

    pub(super) fn empty(kind: Kind, id: u16) -> Message {
        Message { kind, id, ..Message::default() }
    }

    /// Adds an option after existing options with the same number. The value must be shorter than 64 KiB.
    pub fn add(&mut self, number: u16, value: impl Into<Bytes>) {
        let position = self.options.partition_point(|(other, _)| *other <= number);
        self.options.insert(position, (number, value.into()));
    }

    /// Sets an integer option.
    pub fn set_number(&mut self, number: u16, value: u32) {
        self.remove(number);
        self.add(number, value.to_be_bytes()[value.leading_zeros() as usize / 8..].to_vec());
    }

    /// Removes all options with this number.
    pub fn remove(&mut self, number: u16) {
        self.options.retain(|(other, _)| *other != number);
    }

    /// Returns all options.
    pub fn options(&self) -> impl Iterator<Item = (u16, &Bytes)> {
        self.options.iter().map(|(number, value)| (*number, value))
    }

    /// Returns the values of an option.
    pub fn values(&self, number: u16) -> impl Iterator<Item = &Bytes> {
        self.options().filter(move |(other, _)| *other == number).map(|(_, value)| value)
    }

    /// Returns the first value of an option.
    pub fn value(&self, number: u16) -> Option<&Bytes> {
        self.values(number).next()
    }

    /// Returns the values of an option as strings, with invalid UTF-8 replaced.
    pub fn texts(&self, number: u16) -> Vec<String> {
        self.values(number).map(|value| String::from_utf8_lossy(value).into_owned()).collect()
    }

    /// Returns an integer option, or `None` if it is missing or too long.
    pub fn number(&self, number: u16) -> Option<u32> {
        let value = self.value(number).filter(|value| value.len() <= 4)?;
        Some(value.iter().fold(0, |sum, octet| sum << 8 | u32::from(*octet)))
    }

    /// Reads a datagram.
    ///
    /// # Errors
    /// [`FormatError`].
    pub fn from_datagram(mut datagram: Bytes) -> Result<Message, FormatError> {
        if datagram.len() < 4 || datagram[0] >> 6 != VERSION {
            return Err(FormatError { confirmable_id: None });
        }
        let first = datagram.get_u8();
        let kinds = [Kind::Confirmable, Kind::NonConfirmable, Kind::Acknowledgement, Kind::Reset];
        let kind = kinds[usize::from(first >> 4 & 3)];
        let code = Code(datagram.get_u8());
        let id = datagram.get_u16();
        let is_sound = code != Code::EMPTY || datagram.is_empty();
        let message = Message::after_header(code, usize::from(first & 15), datagram).filter(|_| is_sound);
        let error = FormatError { confirmable_id: (kind == Kind::Confirmable).then_some(id) };
        message.map(|message| Message { kind, id, ..message }).ok_or(error)
    }

    /// Encodes the message as a datagram.
    pub fn to_datagram(&self) -> Bytes {
        let mut datagram = Vec::with_capacity(128 + self.payload.len());
        datagram.put_u8(VERSION << 6 | (self.kind as u8) << 4 | self.token_length());
        datagram.put_u8(self.code.0);
        datagram.put_u16(self.id);
        datagram.put_slice(&self.token);
        self.write_after_token(&mut datagram);
        datagram.into()
    }

    pub(super) fn token_length(&self) -> u8 {
        u8::try_from(self.token.len()).expect("a token has at most eight bytes")
    }

    /// Reads token, options and payload.
    pub(super) fn after_header(code: Code, token_length: usize, mut rest: Bytes) -> Option<Message> {
        if token_length > TOKEN_BYTES_MAX.min(rest.len()) {
            return None;
        }
        let mut message = Message { token: rest.split_to(token_length), ..Message::new(code) };
        let mut number = 0_u16;
        while let Ok(first) = rest.try_get_u8() {
            if first == PAYLOAD_MARKER {
                return (!rest.is_empty()).then_some(Message { payload: rest, ..message });
            }
            number = number.checked_add(read_extended(first >> 4, &mut rest)?)?;
            let length = usize::from(read_extended(first & 15, &mut rest)?);
            if length > rest.len() || message.options.len() == OPTIONS_MAX {
                return None;
            }
            message.options.push((number, rest.split_to(length)));
        }
        Some(message)
    }

    /// Writes options and payload.
    pub(super) fn write_after_token(&self, out: &mut Vec<u8>) {
        let mut previous = 0;
        for (number, value) in self.options() {
            let first = out.len();
            out.put_u8(0);
            let delta = write_extended(number - previous, out);
            let length = write_extended(u16::try_from(value.len()).expect("an option is short"), out);
            out[first] = delta << 4 | length;
            out.put_slice(value);
            previous = number;
        }
        if !self.payload.is_empty() {
            out.put_u8(PAYLOAD_MARKER);
            out.put_slice(&self.payload);
        }
    }
}

fn read_extended(nibble: u8, rest: &mut Bytes) -> Option<u16> {
    match nibble {
        ..13 => Some(nibble.into()),
        13 => Some(u16::from(rest.try_get_u8().ok()?) + 13),
        14 => rest.try_get_u16().ok()?.checked_add(269),
        _ => None,
    }
}

/// Writes the extension bytes of a number that does not fit in a nibble, and returns the nibble.
fn write_extended(number: u16, out: &mut Vec<u8>) -> u8 {
    match number {
        ..13 => number.to_be_bytes()[1],
        13..269 => {
            out.put_u8((number - 13).to_be_bytes()[1]);
            13
        }
        _ => {
            out.put_u16(number - 269);
            14
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::option;
    use proptest::prelude::*;

    fn read(hex: &str) -> Result<Message, FormatError> {
        Message::from_datagram(
            data_encoding::HEXLOWER.decode(hex.replace(' ', "").as_bytes()).unwrap().into(),
        )
    }

    #[test]
    fn a_recorded_registration_is_read() {
        let hex =
            "4402d9d6d6d94aef b27264 1128 396c776d326d3d312e31 0665703d776b31 03623d55 056c743d3630 ff3c2f3e";
        let message = read(hex).unwrap();
        assert_eq!((message.kind, message.code, message.id), (Kind::Confirmable, Code::POST, 0xd9d6));
        assert_eq!(message.texts(option::URI_PATH), ["rd"]);
        assert_eq!(message.texts(option::URI_QUERY), ["lwm2m=1.1", "ep=wk1", "b=U", "lt=60"]);
        assert_eq!((message.number(option::CONTENT_FORMAT), &message.payload[..]), (Some(40), &b"</>"[..]));
    }

    #[test]
    fn a_malformed_message_gets_a_reset_only_if_confirmable() {
        for (hex, confirmable_id) in [
            ("400100", None),
            ("00010007", None),
            ("80010007", None),
            ("49010007 000000000000000000", Some(7)),
            ("42010007 00", Some(7)),
            ("40010007 ff", Some(7)),
            ("40010007 b56d32", Some(7)),
            ("40010007 f0", Some(7)),
            ("40010007 e0ffff", Some(7)),
            ("40000007 b16d", Some(7)),
            ("50010007 ff", None),
        ] {
            assert_eq!(read(hex), Err(FormatError { confirmable_id }), "{hex}");
        }
    }

    proptest! {
        #[test]
        fn a_message_survives_a_round_trip(
            token in prop::collection::vec(any::<u8>(), 0..=8),
            options in prop::collection::vec((any::<u16>(), prop::collection::vec(any::<u8>(), 0..400)), 0..6),
            payload in prop::collection::vec(any::<u8>(), 0..400),
        ) {
            let mut message = Message { token: token.into(), payload: payload.into(), ..Message::new(Code::PUT) };
            options.into_iter().for_each(|(number, value)| message.add(number, value));
            prop_assert_eq!(&Message::from_datagram(message.to_datagram()).unwrap(), &message);
            let mut stream = message.to_frame().into();
            prop_assert_eq!(Message::from_stream(&mut stream, 1 << 16), Ok(Some(message)));
        }
    }
}
