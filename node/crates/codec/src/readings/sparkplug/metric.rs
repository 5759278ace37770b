//! One metric as it was sent, and the conversion of its value.

use super::wire::{Field, Malformed, Reader};
use crate::readings::{Number, Value};
use banyan_model::Timestamp;
use std::{borrow::Cow, fmt};

// The field numbers of a metric.
const NAME: u64 = 1;
const ALIAS: u64 = 2;
const TIMESTAMP: u64 = 3;
const DATATYPE: u64 = 4;
const IS_NULL: u64 = 7;
const PROPERTIES: u64 = 9;
const INT_VALUE: u64 = 10;
const LONG_VALUE: u64 = 11;
const FLOAT_VALUE: u64 = 12;
const DOUBLE_VALUE: u64 = 13;
const BOOLEAN_VALUE: u64 = 14;
const STRING_VALUE: u64 = 15;
const TEMPLATE_VALUE: u64 = 18;

// The field numbers of a property set and of a property value.
const PROPERTY_KEYS: u64 = 1;
const PROPERTY_VALUES: u64 = 2;
const PROPERTY_STRING: u64 = 8;

/// The fields of a metric that affect its reading. Text that is not UTF-8 has replacement characters, because small
/// devices send units such as `°C` in legacy encodings.
#[derive(Default)]
pub(super) struct Metric<'a> {
    /// Never blank.
    pub(super) name: Option<Cow<'a, str>>,
    pub(super) alias: Option<u64>,
    pub(super) timestamp: Option<u64>,
    pub(super) datatype: Datatype,
    /// The property `engUnit`.
    pub(super) unit: Option<Cow<'a, str>>,
    /// `None` for null and for the kinds of values that have no readings.
    pub(super) value: Option<WireValue<'a>>,
}

/// The number of a datatype in the specification.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Datatype(pub(super) u8);

impl Datatype {
    pub(super) const UNKNOWN: Datatype = Datatype(0);
    const INT8: Datatype = Datatype(1);
    const INT16: Datatype = Datatype(2);
    const INT32: Datatype = Datatype(3);
    const INT64: Datatype = Datatype(4);
    const UINT8: Datatype = Datatype(5);
    const UINT16: Datatype = Datatype(6);
    const UINT32: Datatype = Datatype(7);
    const UINT64: Datatype = Datatype(8);
    const DATE_TIME: Datatype = Datatype(13);
}

/// A value before its datatype is applied.
#[derive(Clone, Copy)]
pub(super) enum WireValue<'a> {
    /// Either of the two integer fields, because implementations disagree on the field for UInt32.
    Integer(u64),
    Float(f32),
    Double(f64),
    Boolean(bool),
    Text(&'a [u8]),
    Template(&'a [u8]),
}

impl<'a> Metric<'a> {
    pub(super) fn decode(bytes: &'a [u8]) -> Result<Metric<'a>, Malformed> {
        let mut metric = Metric::default();
        let mut is_null = false;
        let mut fields = Reader(bytes);
        while let Some(field) = fields.field()? {
            match field {
                (NAME, Field::Bytes(name)) => metric.name = text(name),
                (ALIAS, Field::Varint(alias)) => metric.alias = Some(alias),
                (TIMESTAMP, Field::Varint(millis)) => metric.timestamp = Some(millis),
                (DATATYPE, Field::Varint(number)) => {
                    metric.datatype = Datatype(u8::try_from(number).unwrap_or(u8::MAX));
                }
                (IS_NULL, Field::Varint(flag)) => is_null = flag != 0,
                (PROPERTIES, Field::Bytes(properties)) => metric.unit = unit(properties)?,
                field => metric.value = WireValue::of(field).or(metric.value),
            }
        }
        metric.value = metric.value.filter(|_| !is_null);
        Ok(metric)
    }
}

impl<'a> WireValue<'a> {
    fn of(field: (u64, Field<'a>)) -> Option<WireValue<'a>> {
        Some(match field {
            (INT_VALUE | LONG_VALUE, Field::Varint(bits)) => WireValue::Integer(bits),
            (FLOAT_VALUE, Field::Fixed32(bytes)) => WireValue::Float(f32::from_le_bytes(bytes)),
            (DOUBLE_VALUE, Field::Fixed64(bytes)) => WireValue::Double(f64::from_le_bytes(bytes)),
            (BOOLEAN_VALUE, Field::Varint(flag)) => WireValue::Boolean(flag != 0),
            (STRING_VALUE, Field::Bytes(text)) => WireValue::Text(text),
            (TEMPLATE_VALUE, Field::Bytes(template)) => WireValue::Template(template),
            _ => return None,
        })
    }

    /// Returns the value of the reading. Only integers depend on the datatype, and they have no value without one.
    pub(super) fn with_datatype(self, datatype: Datatype) -> Option<Value> {
        match self {
            WireValue::Integer(bits) => integer(bits, datatype),
            // Adding 0.0 turns -0.0 into 0.0.
            WireValue::Float(number) => floating_point(number + 0.0),
            WireValue::Double(number) => floating_point(number + 0.0),
            WireValue::Boolean(flag) => Some(Value::Bool(flag)),
            WireValue::Text([]) | WireValue::Template(_) => None,
            WireValue::Text(text) => Some(Value::Text(String::from_utf8_lossy(text).into())),
        }
    }
}

fn integer(bits: u64, datatype: Datatype) -> Option<Value> {
    // The casts keep the low bits, because some implementations extend the sign to 32 or 64 bits and others do not.
    let digits = match datatype {
        Datatype::INT8 => (bits as i8).to_string(),
        Datatype::INT16 => (bits as i16).to_string(),
        Datatype::INT32 => (bits as i32).to_string(),
        Datatype::INT64 => (bits as i64).to_string(),
        Datatype::UINT8 => (bits as u8).to_string(),
        Datatype::UINT16 => (bits as u16).to_string(),
        Datatype::UINT32 => (bits as u32).to_string(),
        Datatype::UINT64 => bits.to_string(),
        Datatype::DATE_TIME => {
            let time = Timestamp(bits as i64);
            let is_valid = (Timestamp::FIRST..=Timestamp::LAST).contains(&time);
            return is_valid.then(|| Value::Text(time.to_string().into()));
        }
        _ => return None,
    };
    Number::from_json(&digits).map(Value::Number)
}

/// Returns the shortest digits that identify the number in its own width, or `None` if it is not finite.
fn floating_point(number: impl fmt::Debug) -> Option<Value> {
    // Unlike `Display`, `Debug` writes very large and very small numbers with an exponent.
    let digits = format!("{number:?}");
    Number::from_json(digits.strip_suffix(".0").unwrap_or(&digits)).map(Value::Number)
}

/// Returns the property `engUnit`. A property set is a list of keys and a parallel list of values.
fn unit(properties: &[u8]) -> Result<Option<Cow<'_, str>>, Malformed> {
    let mut keys = Reader(properties);
    let mut values = Reader(properties);
    while let Some(key) = keys.repeated(PROPERTY_KEYS)? {
        let Some(value) = values.repeated(PROPERTY_VALUES)? else { break };
        if key == b"engUnit" {
            return Ok(Reader(value).repeated(PROPERTY_STRING)?.and_then(text));
        }
    }
    Ok(None)
}

fn text(bytes: &[u8]) -> Option<Cow<'_, str>> {
    Some(String::from_utf8_lossy(bytes)).filter(|text| !text.trim().is_empty())
}
