//! The plain text format (LwM2M 1.1 Core 7.4.1).

use super::{DataType, Value, data_type::excerpt, encode::Scalar};
use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD},
};

pub(super) fn read(bytes: &[u8], data_type: Option<DataType>) -> Result<Value, String> {
    match (std::str::from_utf8(bytes), data_type) {
        (Ok(text), None) => Ok(Value::Text(text.to_owned())),
        (Err(_), None) => Ok(Value::Opaque(bytes.to_vec())),
        (Ok(text), Some(DataType::Opaque)) => base64(text),
        // Some devices send the terminator of a C string.
        (Ok(text), Some(data_type)) => data_type.parse(text.trim_end_matches('\0')),
        (Err(error), Some(_)) => Err(format!("the text is not valid UTF-8 at byte {}", error.valid_up_to())),
    }
}

/// Decodes either alphabet, with or without padding: the formats differ in both, and devices confuse them.
pub(super) fn base64(text: &str) -> Result<Value, String> {
    let digits = text.trim().trim_end_matches('=');
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(digits).or_else(|_| BASE64_STANDARD_NO_PAD.decode(digits));
    bytes.map(Value::Opaque).map_err(|_| format!("{} is not valid Base64", excerpt(text)))
}

pub(super) fn write(value: Scalar<'_>) -> String {
    match value {
        Scalar::Integer(number) | Scalar::Time(number) => number.to_string(),
        Scalar::Unsigned(number) => number.to_string(),
        Scalar::Float(number) => number.to_string(),
        Scalar::Boolean(value) => u8::from(value).to_string(),
        Scalar::Text(text) => text.to_owned(),
        Scalar::Opaque(bytes) => BASE64_STANDARD.encode(bytes),
        Scalar::Link(object, instance) => format!("{object}:{instance}"),
    }
}
