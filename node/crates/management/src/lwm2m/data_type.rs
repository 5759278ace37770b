//! The data types of resources (LwM2M 1.1 Core, appendix C).

use super::{Kind, Value};

/// Floats below this magnitude represent every integer.
const EXACT_INTEGER_END: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
/// Maximum number of characters of an invalid value that a message shows.
const EXCERPT_MAX: usize = 48;

/// The type in a resource's definition. It is finer than [`Kind`], which selects the variant of [`Value`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
#[non_exhaustive]
pub enum DataType {
    String,
    Integer,
    Unsigned,
    Float,
    Boolean,
    Opaque,
    Time,
    ObjectLink,
    CoreLink,
}

impl DataType {
    pub(super) const ALL: [DataType; 9] = [
        DataType::String,
        DataType::Integer,
        DataType::Unsigned,
        DataType::Float,
        DataType::Boolean,
        DataType::Opaque,
        DataType::Time,
        DataType::ObjectLink,
        DataType::CoreLink,
    ];

    /// Returns the name that object definitions use.
    pub fn name(self) -> &'static str {
        match self {
            DataType::String => "String",
            DataType::Integer => "Integer",
            DataType::Unsigned => "Unsigned Integer",
            DataType::Float => "Float",
            DataType::Boolean => "Boolean",
            DataType::Opaque => "Opaque",
            DataType::Time => "Time",
            DataType::ObjectLink => "Objlnk",
            DataType::CoreLink => "Corelnk",
        }
    }

    pub(super) fn named(name: &str) -> Option<DataType> {
        DataType::ALL.into_iter().find(|data_type| data_type.name().eq_ignore_ascii_case(name))
    }

    pub(super) fn kind(self) -> Kind {
        match self {
            DataType::String | DataType::CoreLink => Kind::Text,
            DataType::Integer | DataType::Unsigned | DataType::Time => Kind::Integer,
            DataType::Float => Kind::Float,
            DataType::Boolean => Kind::Boolean,
            DataType::Opaque => Kind::Opaque,
            DataType::ObjectLink => Kind::Link,
        }
    }

    /// Parses a value in the notation of [`Value`]'s `Display`. A time may also be in RFC 3339 format.
    pub(super) fn parse(self, text: &str) -> Result<Value, String> {
        let signed = || whole_number(text)?.try_into().ok().map(Value::Integer);
        let by_kind = || Value::parse(text, Some(self.kind()));
        let (value, expected) = match self {
            DataType::String | DataType::CoreLink => return Ok(Value::Text(text.to_owned())),
            DataType::Integer => (signed(), "a whole number that fits in 64 bits"),
            DataType::Unsigned => (
                whole_number(text).filter(|number| u64::try_from(*number).is_ok()).map(Value::integer),
                "a whole number from 0 to 18446744073709551615",
            ),
            DataType::Time => (
                signed().or_else(|| unix_time(text).filter(|time| matches!(time, Value::Integer(_)))),
                "whole seconds since 1970, or a time such as 2026-01-31T12:00:00Z",
            ),
            DataType::Float => (by_kind(), "a finite number such as 21.5"),
            DataType::Boolean => (by_kind(), "true, false, 1 or 0"),
            DataType::Opaque => (by_kind(), "pairs of hexadecimal digits"),
            DataType::ObjectLink => (by_kind(), "object and instance ids such as 3303:0"),
        };
        value.ok_or_else(|| format!("{} is not a valid {}; expected {expected}", excerpt(text), self.name()))
    }

    /// Converts a value to this type if nothing is lost. Otherwise the value keeps the type that its sender gave it,
    /// because a device may implement another version of the object.
    pub(super) fn convert(self, value: Value) -> Value {
        match (self.kind(), &value) {
            (Kind::Opaque, _)
            | (_, Value::Opaque(_))
            | (Kind::Integer, Value::Integer(_))
            | (Kind::Float, Value::Float(_))
            | (Kind::Text, Value::Text(_)) => value,
            (Kind::Float, Value::Integer(number)) if (*number as f64).abs() >= EXACT_INTEGER_END => value,
            (Kind::Integer, Value::Float(number)) if number.abs() >= EXACT_INTEGER_END => value,
            _ => self.parse(&value.to_string()).unwrap_or(value),
        }
    }
}

/// Parses an integer, which may be written like a float: `5.0`, `12e4`.
fn whole_number(text: &str) -> Option<i128> {
    let is_whole = |number: &f64| number.fract() == 0.0 && number.abs() < EXACT_INTEGER_END;
    let text = text.trim();
    text.parse().ok().or_else(|| text.parse().ok().filter(is_whole).map(|number| number as i128))
}

/// Converts an RFC 3339 time to seconds since 1970.
pub(super) fn unix_time(text: &str) -> Option<Value> {
    let time: jiff::Timestamp = text.trim().parse().ok()?;
    Some(match time.subsec_nanosecond() {
        0 => Value::Integer(time.as_second()),
        nanoseconds => Value::Float(time.as_second() as f64 + f64::from(nanoseconds) / 1e9),
    })
}

/// Quotes the start of untrusted text for a message.
pub(super) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_MAX) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}
