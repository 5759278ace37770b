//! Adds the first value, the sum and a counter's increase to the summaries of readings.

use super::{
    Interval, Number, Reading, Summarizer, Summary, Value, decimal::Decimal, footprint::Footprint,
    reading::Quantity, usage::Consumed,
};
use banyan_model::Timestamp;
use std::collections::BTreeMap;

/// A column that a query can add to its summaries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Column {
    /// The oldest value.
    First,
    /// The sum of the numeric values.
    Sum,
    /// The growth of a counter, with the number of its resets.
    Increase,
    /// The difference between a counter's values at both ends of the interval, and whether it is estimated.
    Consumption,
}

/// A summary with the values of all additional columns.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Totals {
    /// The ordinary columns.
    pub summary: Summary,
    /// The oldest value.
    pub first: Value,
    /// `None` if no value is numeric, as is `increase`.
    pub sum: Option<Number>,
    /// The growth since the last value before the interval, or since the first value if there is no earlier one.
    pub increase: Option<Number>,
    /// Number of values that are lower than the value before them. They add nothing to the increase.
    pub resets: u64,
    pub(super) consumed: Option<Consumed>,
}

/// Aggregates readings that are sorted by time, oldest first.
pub struct Totalizer {
    summarizer: Summarizer,
    /// The totals of the current interval.
    groups: BTreeMap<Quantity, Group>,
    /// The newest number of each quantity, with its time.
    previous: BTreeMap<Quantity, (Timestamp, Decimal)>,
}

struct Group {
    first: Value,
    sum: Option<Decimal>,
    increase: Option<Decimal>,
    resets: u64,
}

impl Column {
    /// Parses the name of a column.
    pub fn parse(name: &str) -> Option<Column> {
        [Column::First, Column::Sum, Column::Increase, Column::Consumption]
            .into_iter()
            .find(|column| column.names()[0] == name)
    }

    /// Returns the names of the fields that the column adds.
    pub(super) fn names(self) -> &'static [&'static str] {
        match self {
            Column::First => &["first"],
            Column::Sum => &["sum"],
            Column::Increase => &["increase", "resets"],
            Column::Consumption => &["consumption", "estimated"],
        }
    }
}

/// Returns the columns `consumption` and `estimated`.
pub fn consumption_of(totals: &Totals) -> Option<(&Number, bool)> {
    totals.consumed.as_ref().map(|consumed| (&consumed.amount, consumed.is_estimated))
}

/// Returns a row with only the ordinary columns, `consumption` and `estimated`.
pub fn totals_of(summary: Summary, consumption: Option<(Number, bool)>) -> Totals {
    let consumed = consumption.map(|(amount, is_estimated)| Consumed { amount, is_estimated });
    Totals { first: summary.last.clone(), summary, sum: None, increase: None, resets: 0, consumed }
}

impl Totals {
    /// Returns the row of an interval within a gap. Its count is 0, so `first` and `last` are not written.
    pub(super) fn without_readings(
        time: Timestamp,
        (name, unit): Quantity,
        consumed: Option<Consumed>,
    ) -> Totals {
        let last = Value::Bool(false);
        let summary = Summary { time, name, unit, min: None, max: None, mean: None, last, count: 0 };
        Totals { consumed, ..totals_of(summary, None) }
    }
}

impl Footprint for Totalizer {
    fn footprint(&self) -> usize {
        // A group holds about as much as its summary, and the nodes of a map are half empty.
        2 * (self.summarizer.footprint() + self.previous.len() * size_of::<(Quantity, Timestamp, Decimal)>())
    }
}

impl Totalizer {
    /// Creates an empty totalizer.
    pub fn new(interval: Interval) -> Totalizer {
        Totalizer {
            summarizer: Summarizer::new(interval),
            groups: BTreeMap::new(),
            previous: BTreeMap::new(),
        }
    }

    /// Notes a reading from before the first interval, in any order. The newest one is the base of the first increase.
    pub fn precede(&mut self, reading: Reading) {
        let Some(number) = &reading.value.number() else { return };
        let own = (reading.time, Decimal::of(number));
        let known = self.previous.entry((reading.name, reading.unit)).or_insert(own);
        if known.0 <= own.0 {
            *known = own;
        }
    }

    /// Adds a reading. If the reading starts a new interval, returns the totals of the previous one, sorted by name.
    pub fn add(&mut self, reading: Reading) -> Vec<Totals> {
        let Reading { time, name, value, unit } = reading.clone();
        let summaries = self.summarizer.add(reading);
        let complete = self.complete(summaries);
        let quantity = (name, unit);
        let new_group = || Group { first: value.clone(), sum: None, increase: None, resets: 0 };
        let group = self.groups.entry(quantity.clone()).or_insert_with(new_group);
        if let Some(number) = &value.number() {
            let number = Decimal::of(number);
            let previous =
                self.previous.insert(quantity, (time, number)).map_or(number, |(_, previous)| previous);
            let growth = number.growth_from(previous);
            group.resets += u64::from(growth.is_none());
            group.increase =
                Some(group.increase.unwrap_or(Decimal::ZERO).plus(growth.unwrap_or(Decimal::ZERO)));
            group.sum = Some(group.sum.unwrap_or(Decimal::ZERO).plus(number));
        }
        complete
    }

    /// Closes the current interval and returns its totals, sorted by name.
    pub fn end(&mut self) -> Vec<Totals> {
        let summaries = self.summarizer.end();
        self.complete(summaries)
    }

    /// Like [`Totalizer::end`], and forgets the counters, so that the readings of another container can follow.
    pub fn end_container(&mut self) -> Vec<Totals> {
        self.previous.clear();
        self.end()
    }

    fn complete(&mut self, summaries: Vec<Summary>) -> Vec<Totals> {
        let totals = |summary: Summary| {
            let Group { first, sum, increase, resets } =
                self.groups.remove(&(summary.name.clone(), summary.unit.clone()))?;
            Some(Totals {
                summary,
                first,
                sum: sum.and_then(Decimal::to_number),
                increase: increase.and_then(Decimal::to_number),
                resets,
                consumed: None,
            })
        };
        summaries.into_iter().filter_map(totals).collect()
    }
}
