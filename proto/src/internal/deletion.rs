//! The log entry that continues a large deletion.

use crate::{
    convert::{ConversionError, whole},
    v1::{self, command::Operation},
};
use bytes::Bytes;
use prost::Message;

/// The first bytes of the entry.
const TAG: &[u8] = &[0xc2, 0x57];

/// Encodes a step for the log.
pub fn step_to_bytes(step: v1::DeletionStep) -> Bytes {
    v1::Command { operation: Some(Operation::Deletion(step)), ..v1::Command::default() }
        .encode_to_vec()
        .into()
}

/// Decodes a log entry if it is a step of a deletion.
///
/// # Errors
/// [`ConversionError`] if this release does not know the entry. The replica must then stop at it.
pub fn step_from_bytes(bytes: &Bytes) -> Result<Option<v1::DeletionStep>, ConversionError> {
    if !bytes.starts_with(TAG) {
        return Ok(None);
    }
    match whole::<v1::Command>("command", bytes.clone())?.operation {
        Some(Operation::Deletion(step)) => Ok(Some(step)),
        _ => Err(ConversionError::Missing("deletion")),
    }
}
