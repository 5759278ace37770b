//! Converts between model types and generated ones, field by field; no other module does.
//!
//! To the wire: `v1::X::from(&x)`. From the wire: `X::try_from(v1_x)`, which reports errors as [`ConversionError`]. Messages
//! that are stored or sent as separate bytes have a pair of functions here (`record_to_bytes`, `record_from_bytes`,
//! ...); the decoding half takes `Bytes`, and contents in the result are slices of it, not copies.
//!
//! Names of types, attributes and fields are sent as text and come back as the `&'static str` of the tables. A name
//! that the tables lack is [`ConversionError`]: a log entry or record of a later release stops the replica instead of losing
//! an attribute.
//!
//! Invariants: numbers and names here are persisted and never reused; `golden/` has their bytes.

pub use crate::renamed::convert::*;

mod announce;
mod command;
mod decode;
mod deferred;
mod delivery;
mod device;
mod encode;
mod fields;
mod names;
mod onem2m;
mod outbox;
mod placement;
mod primitive;
mod readings;
mod record;
mod security;
mod status;
mod value;

use crate::v1;
use banyan_model::{Command, Path, RequestPrimitive, ResponsePrimitive, Trace, record::Record};
use bytes::Bytes;
use prost::Message;

pub use deferred::{policies, policies_to_wire};
pub use delivery::{outcome, outcome_of_http};
pub use outbox::{media, media_to_wire};
pub use primitive::{
    ELEMENT_DEPTH_MAX, discover, discover_to_wire, discovered, discovered_to_wire, members, members_to_wire,
    method,
};
pub use security::{key_ref, node_id};
pub use status::{number, status};

/// Failure to convert from the wire.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConversionError {
    /// The bytes are not protobuf, or another message.
    #[error("failed to decode the message")]
    Undecodable(#[from] prost::DecodeError),
    /// A required field is missing, or has an alternative that this release does not know.
    #[error("{0}: missing or unknown")]
    Missing(&'static str),
    /// This release does not know the name or number.
    #[error("{what}: unknown value {value:?}")]
    Unknown {
        /// The field.
        what: &'static str,
        /// The unknown value.
        value: String,
    },
    /// The message has a field that this release does not know and would lose.
    #[error("{0}: holds a field that this release does not know")]
    Newer(&'static str),
    /// A value exceeds its limits.
    #[error("{0}: out of limits")]
    Limit(&'static str),
}

impl ConversionError {
    fn unknown(what: &'static str, value: impl ToString) -> ConversionError {
        ConversionError::Unknown { what, value: value.to_string() }
    }
}

/// Returns the bytes of a stored record.
pub fn record_to_bytes(record: &Record) -> Bytes {
    encode::record(record).unwrap_or_else(|| v1::Record::from(record).encode_to_vec().into())
}

/// Reads a stored record.
///
/// # Errors
/// [`ConversionError`] if this release cannot read it; then the replica must stop.
pub fn record_from_bytes(bytes: Bytes) -> Result<Record, ConversionError> {
    v1::Record::decode(bytes)?.try_into()
}

/// Reads a message of which nothing may be lost. Unknown fields are dropped by decoding, so the message is shorter when
/// it is encoded again. This works only for messages that a Banyan release wrote: an encoding with more octets than
/// necessary is refused, too.
///
/// # Errors
/// [`ConversionError`]; `what` is the name of the message.
pub fn whole<M: Message + Default>(what: &'static str, bytes: Bytes) -> Result<M, ConversionError> {
    let octets = bytes.len();
    let message = M::decode(bytes)?;
    if message.encoded_len() == octets { Ok(message) } else { Err(ConversionError::Newer(what)) }
}

/// Returns the bytes of a log entry's command.
pub fn command_to_bytes(command: &Command) -> Bytes {
    encode::command(command).unwrap_or_else(|| v1::Command::from(command).encode_to_vec().into())
}

/// Like [`command_to_bytes`], without a copy of the texts.
pub fn command_into_bytes(command: Command) -> Bytes {
    encode::command(&command).unwrap_or_else(|| v1::Command::from(command).encode_to_vec().into())
}

/// Reads a log entry's command.
///
/// # Errors
/// [`ConversionError`] if this release does not know it; then the replica must stop at this entry.
pub fn command_from_bytes(bytes: Bytes) -> Result<Command, ConversionError> {
    match decode::command(&bytes) {
        Some(command) => Ok(command),
        None => whole::<v1::Command>("command", bytes)?.try_into(),
    }
}

/// Content of an entry in a shard's log.
#[derive(Debug, Clone, PartialEq)]
#[allow(clippy::large_enum_variant)] // Nearly all are commands.
pub enum Entry {
    /// Changes the tree.
    Command(Command),
    /// Moves slots to another shard, which does not concern the tree.
    Part(v1::Part),
}

/// Reads a log entry.
///
/// # Errors
/// [`ConversionError`] if this release does not know it; then the replica must stop at this entry.
pub fn entry_from_bytes(bytes: Bytes) -> Result<Entry, ConversionError> {
    match whole::<v1::Command>("command", bytes)? {
        v1::Command { operation: Some(v1::command::Operation::Part(part)), .. } => Ok(Entry::Part(part)),
        command => command.try_into().map(Entry::Command),
    }
}

/// First octets of a step that moves slots to another shard; any other command begins with its request id.
const PART: &[u8] = &[0xb2, 0x09];

/// True if a log entry is a step that moves slots to another shard, without decoding it.
pub fn is_part(entry: &[u8]) -> bool {
    entry.starts_with(PART)
}

/// Returns the log entry for a step that moves slots to another shard.
pub fn part_to_bytes(part: v1::Part) -> Bytes {
    let operation = Some(v1::command::Operation::Part(part));
    v1::Command { operation, ..v1::Command::default() }.encode_to_vec().into()
}

/// Returns the bytes of a request to the shard's leader.
pub fn request_to_bytes(request: &RequestPrimitive) -> Bytes {
    encode::request(request).unwrap_or_else(|| v1::RequestPrimitive::from(request).encode_to_vec().into())
}

/// Like [`request_to_bytes`], without a copy of the texts.
pub fn request_into_bytes(request: RequestPrimitive) -> Bytes {
    encode::request(&request).unwrap_or_else(|| v1::RequestPrimitive::from(request).encode_to_vec().into())
}

/// Reads a request. Everything that gets into the log passes through here, so limits are checked here: a stored message
/// nests the request's elements deeper and must still be decodable.
///
/// # Errors
/// [`ConversionError`]; refuse the submission.
pub fn request_from_bytes(bytes: Bytes) -> Result<RequestPrimitive, ConversionError> {
    match decode::request(&bytes) {
        Some(request) => Ok(request),
        None => v1::RequestPrimitive::decode(bytes)?.try_into(),
    }
}

/// Returns the bytes of an answer, as they are stored in the reply table and passed on without decoding.
pub fn response_to_bytes(response: &ResponsePrimitive) -> Bytes {
    encode::response(response).unwrap_or_else(|| v1::ResponsePrimitive::from(response).encode_to_vec().into())
}

/// Like [`response_to_bytes`], without a copy of the texts.
pub fn response_into_bytes(response: ResponsePrimitive) -> Bytes {
    encode::response(&response)
        .unwrap_or_else(|| v1::ResponsePrimitive::from(response).encode_to_vec().into())
}

/// Reads an answer.
///
/// # Errors
/// [`ConversionError`].
pub fn response_from_bytes(bytes: Bytes) -> Result<ResponsePrimitive, ConversionError> {
    match decode::response(&bytes) {
        Some(response) => Ok(response),
        None => v1::ResponsePrimitive::decode(bytes)?.try_into(),
    }
}

impl From<Path> for v1::Path {
    fn from(path: Path) -> v1::Path {
        v1::Path { segments: path.into_segments() }
    }
}

impl From<&Path> for v1::Path {
    fn from(path: &Path) -> v1::Path {
        v1::Path { segments: path.segments().to_vec() }
    }
}

impl From<v1::Path> for Path {
    fn from(path: v1::Path) -> Path {
        Path::from_segments(path.segments)
    }
}

/// Returns the bytes of a trace; empty if there is none.
fn traced(trace: Option<Trace>) -> Bytes {
    trace.map_or_else(Bytes::new, |trace| Bytes::copy_from_slice(&trace.to_bytes()))
}

/// Returns a message field that must be there.
fn required<T>(what: &'static str, field: Option<T>) -> Result<T, ConversionError> {
    field.ok_or(ConversionError::Missing(what))
}

#[cfg(test)]
mod tests;
