//! OMA LwM2M 1.0 and 1.1: payload formats and their meaning. The messages are transported over CoAP (docs/lwm2m.md).
//!
//! In reading order: [`ResourcePath`] and [`Value`] are the data model, and [`Resources`] defines the type of each
//! resource. `tlv` and `senml` are the payload formats, which [`read`] chooses between. [`Registration`] holds a
//! device's registration. [`objects`] converts device values into management objects, and [`firmware`] tracks an
//! update.

mod path;
mod resources;
mod value;

mod senml;
pub mod tlv;

mod registration;

pub mod firmware;
pub mod objects;

pub use path::ResourcePath;
pub use registration::{Registration, RegistrationError};
pub use resources::{Container, Resources, TableError};
pub use value::{Entry, Kind, Value};

/// The Content-Format of TLV.
pub const TLV: u32 = 11_542;
/// Maximum number of values in one payload.
const ENTRIES_MAX: usize = 10_000;

/// Error from parsing a payload.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PayloadError {
    /// The Content-Format is not supported.
    #[error("Content-Format {0} is not supported")]
    Format(u32),
    /// The payload is not valid in its format.
    #[error("the payload is not valid {0}")]
    Malformed(&'static str),
    /// The payload has too many values.
    #[error("the payload has more than {ENTRIES_MAX} values")]
    TooLong,
}

/// Reads the values at or below `path`. A payload without a format is text.
///
/// # Errors
/// [`PayloadError`]. An individual value that cannot be parsed is skipped.
pub fn read(
    format: Option<u32>,
    path: &ResourcePath,
    payload: &[u8],
    resources: &Resources,
) -> Result<Vec<Entry>, PayloadError> {
    let single = |value| Ok(vec![Entry::new(path.clone(), value)]);
    let mut entries = match format.unwrap_or(0) {
        0 if path.ids().len() >= 3 => single(Value::Text(String::from_utf8_lossy(payload).into_owned())),
        42 if path.ids().len() >= 3 => single(Value::Opaque(payload.to_vec())),
        // Devices that implement the drafts use the shorter numbers.
        TLV | 1_542 => tlv::read(path, payload, resources),
        110 | 11_543 | 1_543 | 50 => senml::read_json(path, payload),
        112 => senml::read_cbor(path, payload),
        other => Err(PayloadError::Format(other)),
    }?;
    for entry in &mut entries {
        if let Some(value) = resources.kind(&entry.path).and_then(|kind| entry.value.converted(kind)) {
            entry.value = value;
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests;
