//! Combines the summaries of many containers into one row per interval and quantity.

use super::{
    Interval, Number, Reading, Samples,
    decimal::Decimal,
    fleet_totals::{Amounts, PartialRow},
    footprint::{Footprint, quantity_bytes},
    reading::{Quantity, is_same},
    usage::Consumed,
};
use banyan_model::Timestamp;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

/// How the containers' values of a column are combined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Combination {
    Sum,
    Mean,
    Min,
    Max,
}

/// The columns that a [`Combination`] applies to.
pub(super) const COLUMNS: [&str; 7] = ["min", "max", "mean", "last", "first", "sum", "increase"];

/// The combined summaries of one interval and quantity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Combined {
    pub(super) time: Timestamp,
    pub(super) quantity: Quantity,
    /// In the order of [`COLUMNS`]; `None` after an overflow.
    pub(super) values: [Option<Number>; COLUMNS.len()],
    pub(super) count: u64,
    pub(super) resets: u64,
    pub(super) containers: u64,
    pub(super) consumed: Option<Consumed>,
}

/// Takes the readings of one container after another, each sorted by time. Readings that are not numbers are ignored.
pub struct Combiner {
    combination: Combination,
    interval: Interval,
    series: Vec<Series>,
    indexes: HashMap<Quantity, usize>,
    /// The indexes of the series that the current container has, and the one that was used last.
    open: Vec<usize>,
    recent: usize,
    rows: usize,
    /// The size of all names and units, in bytes.
    name_bytes: usize,
}

struct Series {
    quantity: Quantity,
    /// The rows in the order of their creation, and their indexes by time.
    rows: Vec<Row>,
    indexes: BTreeMap<Timestamp, usize>,
    /// The index after the row that was used last. Most containers have the same intervals, so the next one is there.
    next: usize,
    /// The current container's newest value, and its summary of the current interval.
    previous: Option<Decimal>,
    current: Option<OwnSummary>,
}

struct OwnSummary {
    start: Timestamp,
    min: Decimal,
    max: Decimal,
    first: Decimal,
    last: Decimal,
    sum: Decimal,
    increase: Decimal,
    count: u64,
    resets: u64,
}

struct Row {
    time: Timestamp,
    values: [Decimal; COLUMNS.len()],
    count: u64,
    resets: u64,
    containers: u64,
}

impl Combination {
    /// Parses the name of a combination.
    pub fn parse(name: &str) -> Option<Combination> {
        Some(match name {
            "sum" => Combination::Sum,
            "mean" => Combination::Mean,
            "min" => Combination::Min,
            "max" => Combination::Max,
            _ => return None,
        })
    }

    #[inline]
    pub(super) fn add(self, total: Decimal, value: Decimal) -> Decimal {
        match self {
            Combination::Sum | Combination::Mean => total.plus(value),
            Combination::Min if value.compare(total).is_lt() => value,
            Combination::Max if value.compare(total).is_gt() => value,
            Combination::Min | Combination::Max => total,
        }
    }

    /// Returns the number by which the total of this many containers is divided.
    pub(super) fn divisor(self, containers: u64) -> u64 {
        if self == Combination::Mean { containers } else { 1 }
    }
}

impl Combined {
    /// Returns the row of an interval in which no container has a reading.
    pub(super) fn without_readings(
        time: Timestamp,
        quantity: Quantity,
        consumed: Option<Consumed>,
    ) -> Combined {
        Combined { time, quantity, values: Default::default(), count: 0, resets: 0, containers: 0, consumed }
    }
}

impl Combiner {
    /// Creates an empty combiner.
    pub fn new(combination: Combination, interval: Interval) -> Combiner {
        Combiner {
            combination,
            interval,
            series: Vec::new(),
            indexes: HashMap::new(),
            open: Vec::new(),
            recent: 0,
            rows: 0,
            name_bytes: 0,
        }
    }

    /// Returns the number of rows so far.
    pub fn row_count(&self) -> usize {
        self.rows
    }

    /// Sets the base of the current container's first increase of a quantity.
    pub fn precede(&mut self, reading: &Reading) {
        let Some(number) = &reading.value.number() else { return };
        let index = self.open(&reading.name, &reading.unit);
        self.series[index].previous = Some(Decimal::of(number));
    }

    /// Adds the next reading of the current container.
    pub fn add(&mut self, reading: &Reading) {
        let Some(number) = &reading.value.number() else { return };
        let index = self.open(&reading.name, &reading.unit);
        let start = self.interval.begin(reading.time);
        self.rows += self.series[index].add(self.combination, start, [Decimal::of(number)].into_iter());
    }

    /// Adds the next readings of the current container.
    pub fn add_samples(&mut self, samples: &Samples) {
        for ((name, unit), samples) in samples.series.iter().filter(|(_, samples)| !samples.is_empty()) {
            let index = self.open(name, unit);
            let mut rest = &samples[..];
            while let Some(first) = rest.first() {
                let start = self.interval.begin(first.time);
                let values = self.interval.take(start, &mut rest).iter().map(|sample| sample.value());
                self.rows += self.series[index].add(self.combination, start, values);
            }
        }
    }

    /// Ends the current container.
    pub fn end_container(&mut self) {
        for index in self.open.drain(..) {
            self.rows += self.series[index].close_interval(self.combination);
            self.series[index].previous = None;
        }
    }

    /// Returns the rows, sorted by time and name.
    pub fn finish(mut self) -> Vec<Combined> {
        self.end_container();
        let mut combined = Vec::with_capacity(self.rows);
        for Series { quantity, rows, .. } in self.series {
            for Row { time, values, count, resets, containers } in rows {
                let divisor = self.combination.divisor(containers);
                let values = values.map(|value| value.divided_by(divisor).to_number());
                combined.push(Combined {
                    time,
                    quantity: quantity.clone(),
                    values,
                    count,
                    resets,
                    containers,
                    consumed: None,
                });
            }
        }
        combined.sort_by(|one, other| (one.time, &one.quantity).cmp(&(other.time, &other.quantity)));
        combined
    }

    /// Adds the rows of other containers.
    pub(super) fn add_rows(&mut self, (name, unit): &Quantity, rows: Vec<PartialRow>) {
        for PartialRow { time, amounts: Amounts(values), count, resets, containers, .. } in rows {
            let index = self.index_of(name, unit);
            self.rows +=
                self.series[index].add_row(self.combination, Row { time, values, count, resets, containers });
        }
    }

    /// Returns the rows of the containers that have ended.
    pub(super) fn into_rows(self) -> impl Iterator<Item = (Quantity, Vec<PartialRow>)> {
        let partial = |Row { time, values, count, resets, containers }| PartialRow {
            time,
            amounts: Amounts(values),
            count,
            resets,
            containers,
            is_estimated: false,
        };
        self.series
            .into_iter()
            .map(move |series| (series.quantity, series.rows.into_iter().map(partial).collect()))
    }

    /// Returns the index of a quantity's series, and notes that the current container has it.
    fn open(&mut self, name: &Option<Arc<str>>, unit: &Option<Arc<str>>) -> usize {
        let index = self.index_of(name, unit);
        if self.series[index].previous.is_none() {
            self.open.push(index);
        }
        index
    }

    fn index_of(&mut self, name: &Option<Arc<str>>, unit: &Option<Arc<str>>) -> usize {
        if self
            .series
            .get(self.recent)
            .is_none_or(|series| !is_same(&series.quantity.0, name) || !is_same(&series.quantity.1, unit))
        {
            self.recent = *self.indexes.entry((name.clone(), unit.clone())).or_insert_with_key(|quantity| {
                self.name_bytes += quantity_bytes(name, unit);
                self.series.push(Series {
                    quantity: quantity.clone(),
                    rows: Vec::new(),
                    indexes: BTreeMap::new(),
                    next: 0,
                    previous: None,
                    current: None,
                });
                self.series.len() - 1
            });
        }
        self.recent
    }
}

impl Footprint for Combiner {
    fn footprint(&self) -> usize {
        // The nodes of an index are half empty, and a vector starts with room for four rows.
        let row = size_of::<Row>() + 2 * size_of::<(Timestamp, usize)>();
        self.rows * row + self.series.len() * (size_of::<Series>() + 4 * row) + self.name_bytes
    }
}

impl Series {
    /// Adds values of the interval from `start` to the current container's summary. Returns the number of new rows.
    #[inline]
    fn add(
        &mut self,
        combination: Combination,
        start: Timestamp,
        values: impl Iterator<Item = Decimal>,
    ) -> usize {
        let is_later = self.current.as_ref().is_some_and(|own| own.start != start);
        let new_rows = if is_later { self.close_interval(combination) } else { 0 };
        for value in values {
            let growth = value.growth_from(self.previous.replace(value).unwrap_or(value));
            let own = self.current.get_or_insert(OwnSummary {
                start,
                min: value,
                max: value,
                first: value,
                last: value,
                sum: Decimal::ZERO,
                increase: Decimal::ZERO,
                count: 0,
                resets: 0,
            });
            own.min = Combination::Min.add(own.min, value);
            own.max = Combination::Max.add(own.max, value);
            own.last = value;
            own.sum = own.sum.plus(value);
            own.count += 1;
            match growth {
                Some(growth) => own.increase = own.increase.plus(growth),
                None => own.resets += 1,
            }
        }
        new_rows
    }

    /// Adds the current container's summary to its row. Returns the number of new rows.
    fn close_interval(&mut self, combination: Combination) -> usize {
        let Some(OwnSummary { start, min, max, first, last, sum, increase, count, resets }) =
            self.current.take()
        else {
            return 0;
        };
        let values = [min, max, sum.divided_by(count), last, first, sum, increase];
        self.add_row(combination, Row { time: start, values, count, resets, containers: 1 })
    }

    /// Adds a row to the one with the same time. Returns the number of new rows.
    #[inline]
    fn add_row(&mut self, combination: Combination, added: Row) -> usize {
        let index = match self.rows.get(self.next) {
            Some(row) if row.time == added.time => self.next,
            _ => *self.indexes.entry(added.time).or_insert(self.rows.len()),
        };
        self.next = index + 1;
        let Some(row) = self.rows.get_mut(index) else {
            self.rows.push(added);
            return 1;
        };
        for (total, value) in row.values.iter_mut().zip(added.values) {
            *total = combination.add(*total, value);
        }
        row.count += added.count;
        row.resets += added.resets;
        row.containers += added.containers;
        0
    }
}
