//! The values of resources.

use super::ResourcePath;
use data_encoding::HEXLOWER_PERMISSIVE;
use std::fmt;

/// The type of a resource. A time is an integer Unix time in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Kind {
    Integer,
    Float,
    Boolean,
    Text,
    Opaque,
    Link,
}

/// The value of a resource. An unsigned integer above `i64::MAX` is its decimal `Text`.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs)]
pub enum Value {
    Integer(i64),
    Float(f64),
    Boolean(bool),
    Text(String),
    Opaque(Vec<u8>),
    /// An object and its instance.
    Link(u16, u16),
}

/// A value that a device has reported.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    /// The resource's path.
    pub path: ResourcePath,
    /// The value.
    pub value: Value,
    /// The SenML time in seconds: Unix time, or relative to now if it is below 2^28.
    pub time: Option<f64>,
    /// The unit, if the device reports one.
    pub unit: Option<String>,
}

impl Entry {
    /// Returns an entry without a time or a unit.
    pub fn new(path: ResourcePath, value: Value) -> Entry {
        Entry { path, value, time: None, unit: None }
    }
}

impl Value {
    /// Returns an integer with all its digits.
    pub(super) fn integer(number: i128) -> Value {
        i64::try_from(number).map_or_else(|_| Value::Text(number.to_string()), Value::Integer)
    }

    /// Parses a value from user input or from the plain text format. Without `kind`, the type is inferred from the
    /// text.
    pub fn parse(text: &str, kind: Option<Kind>) -> Option<Value> {
        let trimmed = text.trim();
        let float = || trimmed.parse().ok().filter(|number: &f64| number.is_finite());
        match kind {
            Some(Kind::Integer) => {
                trimmed.parse().ok().or_else(|| float()?.to_string().parse().ok()).map(Value::Integer)
            }
            Some(Kind::Float) => float().map(Value::Float),
            Some(Kind::Boolean) => match trimmed {
                "1" | "true" => Some(Value::Boolean(true)),
                "0" | "false" => Some(Value::Boolean(false)),
                _ => None,
            },
            Some(Kind::Text) => Some(Value::Text(text.to_owned())),
            Some(Kind::Opaque) => HEXLOWER_PERMISSIVE.decode(trimmed.as_bytes()).ok().map(Value::Opaque),
            Some(Kind::Link) => {
                let (object, instance) = trimmed.split_once(':')?;
                Some(Value::Link(object.parse().ok()?, instance.parse().ok()?))
            }
            None => {
                let number =
                    || trimmed.parse().ok().map(Value::Integer).or_else(|| float().map(Value::Float));
                let boolean = || trimmed.parse().ok().map(Value::Boolean);
                number().or_else(boolean).or_else(|| Some(Value::Text(text.to_owned())))
            }
        }
    }
}

/// Converts a 32-bit float via its shortest decimal form, so that 21.1 does not become 21.100000381469727. A whole
/// number stays exact, because counters and times are also sent as floats.
pub(super) fn widen(number: f32) -> f64 {
    let exact = f64::from(number);
    if exact.fract() == 0.0 { exact } else { number.to_string().parse().unwrap_or(exact) }
}

impl fmt::Display for Value {
    /// Formats the value so that [`Value::parse`] can parse it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Integer(number) => write!(f, "{number}"),
            Value::Float(number) => write!(f, "{number}"),
            Value::Boolean(value) => write!(f, "{value}"),
            Value::Text(text) => f.write_str(text),
            Value::Opaque(bytes) => f.write_str(&HEXLOWER_PERMISSIVE.encode(bytes)),
            Value::Link(object, instance) => write!(f, "{object}:{instance}"),
        }
    }
}
