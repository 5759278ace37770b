//! OMA LwM2M 1.0 to 1.2: object definitions and payload formats (docs/lwm2m-objects.md). The messages are transported
//! over CoAP (docs/lwm2m.md).
//!
//! In reading order: [`ResourcePath`] and [`Value`] are the data model. An [`ObjectDefinition`] gives the name, type
//! and unit of each resource, and [`Resources`] holds all definitions. [`decode()`] and [`encode()`] convert payloads,
//! with one module for each [`Format`]. [`Registration`] holds a device's registration. [`objects`] converts device
//! values into management objects, and [`firmware`] tracks an update.

mod path;
mod value;

mod data_type;
mod definition;
mod definition_xml;
mod resources;
pub mod stored_definitions;

mod decode;
mod encode;
mod format;

mod cbor;
mod lwm2m_cbor;
mod plain;
mod senml;
pub mod tlv;

mod registration;

pub mod firmware;
pub mod objects;

pub use data_type::DataType;
pub use decode::{Decoded, decode};
pub use definition::{ObjectDefinition, ResourceDefinition};
pub use definition_xml::DefinitionError;
pub use encode::{encode, encode_paths};
pub use format::{CodecError, Format};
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
/// [`PayloadError`]. An individual value that cannot be parsed is skipped; [`decode()`] reports it.
pub fn read(
    format: Option<u32>,
    path: &ResourcePath,
    payload: &[u8],
    resources: &Resources,
) -> Result<Vec<Entry>, PayloadError> {
    match decode(format, "", path, payload, resources) {
        Ok(decoded) => Ok(decoded.entries),
        Err(CodecError::Malformed(format, _)) => Err(PayloadError::Malformed(format.name())),
        Err(CodecError::TooLong) => Err(PayloadError::TooLong),
        Err(CodecError::Unsupported(_) | CodecError::Unsuitable(..)) => {
            Err(PayloadError::Format(format.unwrap_or(0)))
        }
    }
}

#[cfg(test)]
mod tests;
