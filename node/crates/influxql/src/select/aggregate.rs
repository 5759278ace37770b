//! Reduces the values of one window to one value.

use crate::value::Value;
use std::cmp::Ordering;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Aggregate {
    Count,
    Sum,
    Mean,
    Spread,
    Min,
    Max,
    First,
    Last,
    /// Its values are the consumption of each series in the window.
    Consumption,
}

/// The state of an aggregate, which has at least one value.
pub(super) enum Accumulator {
    Total { sum: f64, count: u64 },
    Range { min: f64, max: f64 },
    Selected { time: i64, value: Value },
}

const NAMES: [(&str, Aggregate); 9] = [
    ("count", Aggregate::Count),
    ("sum", Aggregate::Sum),
    ("mean", Aggregate::Mean),
    ("spread", Aggregate::Spread),
    ("min", Aggregate::Min),
    ("max", Aggregate::Max),
    ("first", Aggregate::First),
    ("last", Aggregate::Last),
    ("consumption", Aggregate::Consumption),
];

impl Aggregate {
    pub(super) fn parse(name: &str) -> Option<Aggregate> {
        NAMES.into_iter().find(|(known, _)| *known == name).map(|(_, aggregate)| aggregate)
    }

    pub(super) fn needs_numbers(self) -> bool {
        !matches!(self, Aggregate::Count | Aggregate::First | Aggregate::Last)
    }

    /// Returns the state after one value. `number` is that value as a number, if the aggregate needs one.
    pub(super) fn start(self, time: i64, value: &Value, number: f64) -> Accumulator {
        match self {
            Aggregate::Count | Aggregate::Sum | Aggregate::Mean | Aggregate::Consumption => {
                Accumulator::Total { sum: number, count: 1 }
            }
            Aggregate::Spread => Accumulator::Range { min: number, max: number },
            Aggregate::Min | Aggregate::Max if matches!(value, Value::Text(_)) => {
                Accumulator::Selected { time, value: Value::Computed(number) }
            }
            _ => Accumulator::Selected { time, value: value.clone() },
        }
    }

    pub(super) fn add(self, state: &mut Accumulator, time: i64, value: &Value, number: f64) {
        match state {
            Accumulator::Total { sum, count } => (*sum, *count) = (*sum + number, *count + 1),
            Accumulator::Range { min, max } => (*min, *max) = (min.min(number), max.max(number)),
            Accumulator::Selected { time: known_time, value: known } => {
                let (earlier, larger) = (time.cmp(known_time).reverse(), || compare(value, known));
                let preference = match self {
                    Aggregate::Min => larger().reverse().then(earlier),
                    Aggregate::Max => larger().then(earlier),
                    Aggregate::First => earlier.then_with(larger),
                    _ => earlier.reverse().then_with(larger),
                };
                if preference.is_gt() {
                    *state = self.start(time, value, number);
                }
            }
        }
    }

    /// Adds the state after other values. Returns false if it is that of another kind of aggregate.
    pub(super) fn merge(self, state: &mut Accumulator, other: Accumulator) -> bool {
        match (&mut *state, other) {
            (Accumulator::Total { sum, count }, Accumulator::Total { sum: more, count: further }) => {
                (*sum, *count) = (*sum + more, count.saturating_add(further));
            }
            (Accumulator::Range { min, max }, Accumulator::Range { min: lowest, max: highest }) => {
                (*min, *max) = (min.min(lowest), max.max(highest));
            }
            (Accumulator::Selected { .. }, Accumulator::Selected { time, value }) => {
                self.add(state, time, &value, value.number().unwrap_or_default());
            }
            _ => return false,
        }
        true
    }

    /// Returns the result, with the time of its point if it is one of the values.
    pub(super) fn finish(self, state: Accumulator) -> (Option<i64>, Value) {
        let number = match (self, state) {
            (_, Accumulator::Selected { time, value }) => return (Some(time), value),
            (_, Accumulator::Range { min, max }) => max - min,
            (Aggregate::Count, Accumulator::Total { count, .. }) => count as f64,
            (Aggregate::Mean, Accumulator::Total { sum, count }) => sum / count as f64,
            (_, Accumulator::Total { sum, .. }) => sum,
        };
        (None, Value::Computed(number))
    }
}

impl Accumulator {
    pub(super) fn heap_bytes(&self) -> usize {
        if let Accumulator::Selected { value, .. } = self { value.heap_bytes() } else { 0 }
    }
}

fn compare(one: &Value, other: &Value) -> Ordering {
    match (one.number().zip(other.number()), one, other) {
        (Some((one, other)), ..) => one.partial_cmp(&other).unwrap_or(Ordering::Equal),
        (_, Value::Text(one), Value::Text(other)) => one.cmp(other),
        (_, Value::Bool(one), Value::Bool(other)) => one.cmp(other),
        _ => Ordering::Equal,
    }
}
