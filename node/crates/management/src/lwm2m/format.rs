//! The content formats of LwM2M payloads.

use super::{ENTRIES_MAX, TLV};
use std::fmt;

/// A content format.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Format {
    /// One value as plain text.
    Text,
    /// One value as bytes.
    Opaque,
    /// One value in the CoRE link format.
    Link,
    /// One value in CBOR.
    Cbor,
    /// Values of one object, without their types.
    Tlv,
    /// The JSON format of LwM2M 1.0.
    Json,
    /// SenML in JSON.
    SenmlJson,
    /// SenML in CBOR.
    SenmlCbor,
    /// The nested CBOR maps of LwM2M 1.2.
    Lwm2mCbor,
}

/// Error from decoding or encoding a payload.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CodecError {
    /// The Content-Format is unknown.
    #[error("Content-Format {0} is not supported")]
    Unsupported(u32),
    /// The format cannot represent the values or their paths, for the given reason. Another format may work.
    #[error("{0} cannot be used: {1}")]
    Unsuitable(Format, String),
    /// The payload violates its format, for the given reason.
    #[error("the payload is not valid {0}: {1}")]
    Malformed(Format, String),
    /// The payload has too many values.
    #[error("the payload has more than {ENTRIES_MAX} values")]
    TooLong,
}

impl Format {
    /// Returns the format with this Content-Format number. Devices that implement the drafts use 1541 to 1544.
    pub fn of(number: u32) -> Option<Format> {
        Some(match number {
            0 | 1_541 => Format::Text,
            40 => Format::Link,
            42 | 1_544 => Format::Opaque,
            60 => Format::Cbor,
            110 => Format::SenmlJson,
            112 => Format::SenmlCbor,
            TLV | 1_542 => Format::Tlv,
            11_543 | 1_543 | 50 => Format::Json,
            11_544 => Format::Lwm2mCbor,
            _ => return None,
        })
    }

    /// Returns the registered Content-Format number.
    pub fn number(self) -> u32 {
        match self {
            Format::Text => 0,
            Format::Link => 40,
            Format::Opaque => 42,
            Format::Cbor => 60,
            Format::SenmlJson => 110,
            Format::SenmlCbor => 112,
            Format::Tlv => TLV,
            Format::Json => 11_543,
            Format::Lwm2mCbor => 11_544,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Format::Text => "plain text",
            Format::Link => "the link format",
            Format::Opaque => "the opaque format",
            Format::Cbor => "CBOR",
            Format::SenmlJson => "SenML in JSON",
            Format::SenmlCbor => "SenML in CBOR",
            Format::Tlv => "TLV",
            Format::Json => "LwM2M JSON",
            Format::Lwm2mCbor => "LwM2M CBOR",
        }
    }

    pub(super) fn malformed(self, cause: impl fmt::Display) -> CodecError {
        CodecError::Malformed(self, cause.to_string())
    }

    pub(super) fn unsuitable(self, cause: impl fmt::Display) -> CodecError {
        CodecError::Unsuitable(self, cause.to_string())
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
