//! Estimates the memory that readings and their aggregates use, so that a server can charge it to a budget.

use super::{FleetRows, Number, Reading, Summary, Totals, Value};
use std::sync::Arc;

/// A value whose memory depends on what clients have stored.
pub trait Footprint {
    /// Returns the approximate size in bytes, including the heap.
    fn footprint(&self) -> usize;
}

impl Footprint for Reading {
    fn footprint(&self) -> usize {
        size_of::<Reading>() + quantity_bytes(&self.name, &self.unit) + value_bytes(&self.value)
    }
}

impl Footprint for Summary {
    fn footprint(&self) -> usize {
        size_of::<Summary>() + quantity_bytes(&self.name, &self.unit) + value_bytes(&self.last)
    }
}

impl Footprint for Totals {
    fn footprint(&self) -> usize {
        size_of::<Totals>() - size_of::<Summary>() + self.summary.footprint() + value_bytes(&self.first)
    }
}

impl<T: Footprint> Footprint for [T] {
    fn footprint(&self) -> usize {
        self.iter().map(T::footprint).sum()
    }
}

impl Footprint for FleetRows {
    fn footprint(&self) -> usize {
        let rows = match self {
            FleetRows::Readings { readings, .. } | FleetRows::Arrived { readings, .. } => {
                readings.footprint()
            }
            FleetRows::Totals { totals, .. } => totals.footprint(),
            FleetRows::Combined(combined) => size_of_val(&combined[..]),
            FleetRows::Gauges { container, gauges } => {
                // The line of each gauge repeats the container.
                let each = size_of::<[Number; 2]>() + container.len();
                gauges.iter().map(|(reading, _)| reading.footprint() + each).sum()
            }
            FleetRows::Aggregated(bytes) => bytes.len(),
            _ => 0,
        };
        size_of::<FleetRows>() + rows
    }
}

pub(super) fn quantity_bytes(name: &Option<Arc<str>>, unit: &Option<Arc<str>>) -> usize {
    name.as_deref().map_or(0, str::len) + unit.as_deref().map_or(0, str::len)
}

pub(super) fn value_bytes(value: &Value) -> usize {
    match value {
        Value::Number(number) => number.as_str().len(),
        Value::Text(text) => text.len(),
        Value::Bool(_) => 0,
    }
}
