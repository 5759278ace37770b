//! One reading.

use super::Number;
use banyan_model::Timestamp;
use std::sync::Arc;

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

/// Value of a reading.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Value {
    Number(Number),
    /// Never empty.
    Text(Box<str>),
    Bool(bool),
}

/// Unit prefix that marks a reading's text as base64url binary data (`vd` in SenML). The released public types have no
/// field for this, and no real unit starts with whitespace.
pub(super) const BINARY: &str = " ";
