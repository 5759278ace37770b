//! A value in a result.

use banyan_codec::readings::{self, Number};
use std::sync::Arc;

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Value {
    /// A stored number keeps its digits.
    Stored(Number),
    Computed(f64),
    Text(Arc<str>),
    Bool(bool),
}

/// A time in milliseconds, with a value for each further column.
pub(crate) type Row = (i64, Vec<Option<Value>>);

impl Value {
    pub(crate) fn of(stored: &readings::Value) -> Value {
        match stored {
            readings::Value::Number(number) => Value::Stored(number.clone()),
            readings::Value::Bool(value) => Value::Bool(*value),
            readings::Value::Text(text) => Value::Text((&**text).into()),
        }
    }

    /// Returns the number that counts in an aggregate. As in summaries, text such as `"21.5"` is one.
    pub(crate) fn number(&self) -> Option<f64> {
        match self {
            Value::Stored(number) => Some(number.to_f64()),
            Value::Computed(number) => Some(*number),
            Value::Text(text) => {
                readings::Value::Text((**text).into()).number().map(|number| number.to_f64())
            }
            Value::Bool(_) => None,
        }
    }

    /// Returns the size on the heap, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Value::Stored(number) => number.as_str().len(),
            Value::Text(text) => text.len(),
            Value::Computed(_) | Value::Bool(_) => 0,
        }
    }
}
