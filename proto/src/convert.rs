//! Converts between model types and generated types, field by field. No other module does so.
//!
//! To the wire: `v1::X::from(&x)`. From the wire: `X::try_from(v1_x)`, which reports errors as [`ConversionError`]. Messages
//! that are stored or sent as separate bytes have a pair of functions here (`record_to_bytes`, `record_from_bytes`,
//! ...); the decoding half takes `Bytes`, and contents in the result are slices of it, not copies.
//!
//! Type, attribute and field names are sent as text and decoded to the `&'static str` in the model's tables. An unknown
//! name is a [`ConversionError`], so a log entry or record from a later release stops the replica instead of losing an
//! attribute.
//!
//! Invariant: the numbers and names here are persisted and never reused. `golden/` holds their encodings.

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

/// An error in converting from the wire format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConversionError {
    /// The bytes are not valid protobuf, or belong to another message type.
    #[error("failed to decode the message")]
    Undecodable(#[from] prost::DecodeError),
    /// A required field is missing, or holds a variant that this release does not know.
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
    #[error("{0}: value out of range")]
    Limit(&'static str),
}

impl ConversionError {
    fn unknown(what: &'static str, value: impl ToString) -> ConversionError {
        ConversionError::Unknown { what, value: value.to_string() }
    }
}

/// Encodes a stored record.
pub fn record_to_bytes(record: &Record) -> Bytes {
    encode::record(record).unwrap_or_else(|| v1::Record::from(record).encode_to_vec().into())
}

/// Decodes a stored record.
///
/// # Errors
/// [`ConversionError`] if this release cannot decode the record. The replica must then stop.
pub fn record_from_bytes(bytes: Bytes) -> Result<Record, ConversionError> {
    v1::Record::decode(bytes)?.try_into()
}

/// Decodes a message and fails if any field would be lost. Decoding drops unknown fields, which makes the re-encoded
/// message shorter. The check works only for messages that Banyan wrote, because it also rejects non-minimal encodings.
///
/// # Errors
/// [`ConversionError`]; `what` is the name of the message.
pub fn whole<M: Message + Default>(what: &'static str, bytes: Bytes) -> Result<M, ConversionError> {
    let octets = bytes.len();
    let message = M::decode(bytes)?;
    if message.encoded_len() == octets { Ok(message) } else { Err(ConversionError::Newer(what)) }
}

/// Encodes a command for the log.
pub fn command_to_bytes(command: &Command) -> Bytes {
    encode::command(command).unwrap_or_else(|| v1::Command::from(command).encode_to_vec().into())
}

/// Like [`command_to_bytes`], but without copying the strings.
pub fn command_into_bytes(command: Command) -> Bytes {
    encode::command(&command).unwrap_or_else(|| v1::Command::from(command).encode_to_vec().into())
}

/// Decodes a command from the log.
///
/// # Errors
/// [`ConversionError`] if this release does not know the command. The replica must then stop at this entry.
pub fn command_from_bytes(bytes: Bytes) -> Result<Command, ConversionError> {
    match decode::command(&bytes) {
        Some(command) => Ok(command),
        None => whole::<v1::Command>("command", bytes)?.try_into(),
    }
}

/// Content of an entry in a shard's log.
#[derive(Debug, Clone, PartialEq)]
#[allow(clippy::large_enum_variant)] // Nearly all entries are commands.
pub enum Entry {
    /// Changes the tree.
    Command(Command),
    /// Moves slots to another shard, without changing the tree.
    Part(v1::Part),
}

/// Decodes a log entry.
///
/// # Errors
/// [`ConversionError`] if this release does not know the entry. The replica must then stop at it.
pub fn entry_from_bytes(bytes: Bytes) -> Result<Entry, ConversionError> {
    match whole::<v1::Command>("command", bytes)? {
        v1::Command { operation: Some(v1::command::Operation::Part(part)), .. } => Ok(Entry::Part(part)),
        command => command.try_into().map(Entry::Command),
    }
}

/// The first bytes of a split or merge step. Every other command starts with its request ID.
const PART: &[u8] = &[0xb2, 0x09];

/// True if a log entry is a split or merge step. Does not decode the entry.
pub fn is_part(entry: &[u8]) -> bool {
    entry.starts_with(PART)
}

/// Encodes a split or merge step as a log entry.
pub fn part_to_bytes(part: v1::Part) -> Bytes {
    let operation = Some(v1::command::Operation::Part(part));
    v1::Command { operation, ..v1::Command::default() }.encode_to_vec().into()
}

/// The first bytes of a batch of the MQTT broker.
const BROKER: &[u8] = &[0x82, 0x32];

/// Encodes a batch of the MQTT broker as a log entry.
pub fn broker_entry_to_bytes(entry: v1::BrokerEntry) -> Bytes {
    let operation = Some(v1::command::Operation::Broker(entry));
    v1::Command { operation, ..v1::Command::default() }.encode_to_vec().into()
}

/// Decodes a log entry if it is a batch of the MQTT broker.
///
/// # Errors
/// [`ConversionError`] if this release does not know the entry. The replica must then stop at it.
pub fn broker_entry_from_bytes(bytes: &Bytes) -> Result<Option<v1::BrokerEntry>, ConversionError> {
    if !bytes.starts_with(BROKER) {
        return Ok(None);
    }
    match whole::<v1::Command>("command", bytes.clone())?.operation {
        Some(v1::command::Operation::Broker(entry)) => Ok(Some(entry)),
        _ => Err(ConversionError::Missing("broker")),
    }
}

/// The first bytes of an entry of the device registry.
const REGISTRY: &[u8] = &[0xc2, 0x3e];

/// Encodes an entry of the device registry for the log.
pub fn registry_entry_to_bytes(entry: v1::RegistryEntry) -> Bytes {
    let operation = Some(v1::command::Operation::Registry(Box::new(entry)));
    v1::Command { operation, ..v1::Command::default() }.encode_to_vec().into()
}

/// Decodes a log entry if it belongs to the device registry.
///
/// # Errors
/// [`ConversionError`] if this release does not know the entry. The replica must then stop at it.
pub fn registry_entry_from_bytes(bytes: &Bytes) -> Result<Option<Box<v1::RegistryEntry>>, ConversionError> {
    if !bytes.starts_with(REGISTRY) {
        return Ok(None);
    }
    match whole::<v1::Command>("command", bytes.clone())?.operation {
        Some(v1::command::Operation::Registry(entry)) => Ok(Some(entry)),
        _ => Err(ConversionError::Missing("registry")),
    }
}

/// The first bytes of a step of a restore.
const RESTORE: &[u8] = &[0xe2, 0x44];

/// Encodes a step of a restore for the log.
pub fn restore_entry_to_bytes(entry: v1::RestoreEntry) -> Bytes {
    let operation = Some(v1::command::Operation::Restore(Box::new(entry)));
    v1::Command { operation, ..v1::Command::default() }.encode_to_vec().into()
}

/// Decodes a log entry if it is a step of a restore.
///
/// # Errors
/// [`ConversionError`] if this release does not know the entry. The replica must then stop at it.
pub fn restore_entry_from_bytes(bytes: &Bytes) -> Result<Option<Box<v1::RestoreEntry>>, ConversionError> {
    if !bytes.starts_with(RESTORE) {
        return Ok(None);
    }
    match whole::<v1::Command>("command", bytes.clone())?.operation {
        Some(v1::command::Operation::Restore(entry)) => Ok(Some(entry)),
        _ => Err(ConversionError::Missing("restore")),
    }
}

/// Encodes a request to a shard leader.
pub fn request_to_bytes(request: &RequestPrimitive) -> Bytes {
    encode::request(request).unwrap_or_else(|| v1::RequestPrimitive::from(request).encode_to_vec().into())
}

/// Like [`request_to_bytes`], but without copying the strings.
pub fn request_into_bytes(request: RequestPrimitive) -> Bytes {
    encode::request(&request).unwrap_or_else(|| v1::RequestPrimitive::from(request).encode_to_vec().into())
}

/// Decodes a request and checks its nesting limits. Every request passes through here before it enters the log. The
/// limits ensure that a stored message, which nests the request's elements more deeply, can still be decoded.
///
/// # Errors
/// [`ConversionError`]; the caller must reject the submission.
pub fn request_from_bytes(bytes: Bytes) -> Result<RequestPrimitive, ConversionError> {
    match decode::request(&bytes) {
        Some(request) => Ok(request),
        None => v1::RequestPrimitive::decode(bytes)?.try_into(),
    }
}

/// Encodes a response. The bytes are stored in the reply table and forwarded without decoding.
pub fn response_to_bytes(response: &ResponsePrimitive) -> Bytes {
    encode::response(response).unwrap_or_else(|| v1::ResponsePrimitive::from(response).encode_to_vec().into())
}

/// Like [`response_to_bytes`], but without copying the strings.
pub fn response_into_bytes(response: ResponsePrimitive) -> Bytes {
    encode::response(&response)
        .unwrap_or_else(|| v1::ResponsePrimitive::from(response).encode_to_vec().into())
}

/// Decodes a response.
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

/// Unwraps a required message field.
fn required<T>(what: &'static str, field: Option<T>) -> Result<T, ConversionError> {
    field.ok_or(ConversionError::Missing(what))
}

#[cfg(test)]
mod tests;
