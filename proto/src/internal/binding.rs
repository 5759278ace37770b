//! The log entry of a command that stores references (docs/decisions/0132).

use crate::{
    convert::{ConversionError, whole},
    v1::{self, command::Operation},
};
use banyan_model::{
    Timestamp,
    internal::binding::{Binding, BoundTarget},
};
use bytes::Bytes;
use prost::Message;

/// The first bytes of the entry.
const TAG: &[u8] = &[0xc2, 0x52];

/// Adds the targets of its references to an encoded command. A command without targets is returned unchanged.
pub fn with_targets(command: Bytes, targets: Vec<BoundTarget>) -> Bytes {
    if targets.is_empty() {
        return command;
    }
    let encode = |BoundTarget { path, binding }| v1::ReferenceTarget {
        path: Some(path.into()),
        created_ms: binding.created.0,
        creator: binding.creator,
        is_exact: binding.is_exact,
    };
    let bound = v1::BoundCommand { command, targets: targets.into_iter().map(encode).collect() };
    v1::Command { operation: Some(Operation::Bound(bound)), ..v1::Command::default() }.encode_to_vec().into()
}

/// Reverses [`with_targets`].
///
/// # Errors
/// [`ConversionError`] if this release does not know the entry. The replica must then stop at it.
pub fn split_targets(bytes: Bytes) -> Result<(Bytes, Vec<BoundTarget>), ConversionError> {
    if !bytes.starts_with(TAG) {
        return Ok((bytes, Vec::new()));
    }
    let Some(Operation::Bound(bound)) = whole::<v1::Command>("command", bytes)?.operation else {
        return Err(ConversionError::Missing("bound"));
    };
    let decode = |v1::ReferenceTarget { path, created_ms, creator, is_exact }| {
        let binding = Binding { created: Timestamp(created_ms), creator, is_exact };
        Ok(BoundTarget { path: path.ok_or(ConversionError::Missing("path"))?.into(), binding })
    };
    Ok((bound.command, bound.targets.into_iter().map(decode).collect::<Result<_, ConversionError>>()?))
}
