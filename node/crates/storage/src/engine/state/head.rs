//! Heads that contain their value uncompressed.

use std::borrow::Cow;

use super::{EngineError, TRIMMED, WHOLE, trimmed};

pub(super) fn whole(value: &[u8]) -> Vec<u8> {
    [&[WHOLE], value].concat()
}

/// Returns a head that releases before 0.5.0 may be unable to read.
pub(super) fn shortest(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut head = Vec::with_capacity(1 + value.len());
    head.push(TRIMMED);
    trimmed::trim(key, value, head).unwrap_or_else(|| whole(value))
}

pub(super) fn has_value(head: &[u8]) -> bool {
    matches!(head.first(), Some(&(WHOLE | TRIMMED)))
}

pub(super) fn value<'a>(key: &[u8], head: &'a [u8]) -> Result<Cow<'a, [u8]>, EngineError> {
    match head.split_first() {
        Some((&WHOLE, value)) => Ok(value.into()),
        Some((&TRIMMED, rest)) => {
            Ok(trimmed::expand(key, rest).ok_or("a trimmed record is malformed")?.into())
        }
        _ => Err("a value has an unknown tag byte".into()),
    }
}
