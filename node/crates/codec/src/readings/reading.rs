//! One reading.

use super::Number;
use banyan_model::Timestamp;
use std::{borrow::Cow, sync::Arc};

/// A measured value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reading {
    /// Time of the measurement.
    pub time: Timestamp,
    /// Name of the measured quantity, never empty.
    pub name: Option<Arc<str>>,
    /// The value.
    pub value: Value,
    /// Unit of the value, never empty.
    pub unit: Option<Arc<str>>,
}

/// The name and the unit of readings.
pub(super) type Quantity = (Option<Arc<str>>, Option<Arc<str>>);

/// Value of a reading.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Value {
    Number(Number),
    /// Never empty.
    Text(Box<str>),
    Bool(bool),
}

impl Value {
    /// Returns the number that counts in a summary. Many devices send numbers as JSON strings, such as `"21.5"`.
    #[inline]
    pub fn number(&self) -> Option<Cow<'_, Number>> {
        match self {
            Value::Number(number) => Some(Cow::Borrowed(number)),
            Value::Text(text) => Number::plain(text).map(Cow::Owned),
            Value::Bool(_) => None,
        }
    }
}

/// Returns true if two names or units are equal. Those of one batch share their memory, which is quicker to compare.
#[inline]
pub(super) fn is_same(one: &Option<Arc<str>>, other: &Option<Arc<str>>) -> bool {
    matches!((one, other), (Some(one), Some(other)) if Arc::ptr_eq(one, other)) || one == other
}

/// Unit prefix that marks a reading's text as base64url binary data (`vd` in SenML). The released public types have no
/// field for this, and no real unit starts with whitespace.
pub(super) const BINARY: &str = " ";
