//! Computes the consumption per interval of one container's counters (docs/decisions/0138).
//!
//! The result for an interval does not depend on the selected period, so the readings around the period are needed too.

use super::{
    Interval, Reading,
    counter::{Counter, Plateau, RETURN_WITHIN, Step},
    decimal::Decimal,
    footprint::{Footprint, quantity_bytes},
    reading::Quantity,
    usage::{Usage, Usages},
};
use banyan_model::Timestamp;
use std::{collections::BTreeMap, mem, ops::Range};

/// Maximum number of readings that are examined before the period, and again after it.
const MARGIN_READINGS_MAX: usize = 10_000;
/// Number of changes before the period that decide whether it starts within a dropout.
const EARLIER_CHANGES: usize = RETURN_WITHIN + 3;

/// Takes the readings from the start of a period on, oldest first, and those before it on demand, newest first.
pub struct Consumption {
    series: BTreeMap<Quantity, Series>,
    table: Table,
    examined_before: usize,
    examined_after: usize,
    /// The size of the series, in bytes.
    bytes: usize,
}

/// The result would have more rows than the caller allows.
#[derive(Debug, PartialEq, Eq)]
pub struct TooManyRows;

#[derive(Default)]
struct Series {
    /// The values before the period, newest first, and the newest such reading, until the series starts.
    earlier: Vec<Plateau>,
    base: Option<Reading>,
    is_started: bool,
    counter: Counter,
    /// The end of the last step.
    decided_until: Option<Timestamp>,
    rows: Vec<Row>,
}

struct Row {
    /// The start of the interval, and the part of it that is in the period.
    time: Timestamp,
    selected: Range<Timestamp>,
    usage: Usage,
    /// The time that steps have covered.
    covered_ms: i64,
}

/// Spreads steps over the rows of their series.
struct Table {
    interval: Interval,
    period: Range<Timestamp>,
    rows_max: usize,
    row_count: usize,
    /// The steps that are not spread yet.
    steps: Vec<Step>,
}

impl Consumption {
    /// Creates a computation without readings.
    pub fn new(
        interval: Interval,
        since: Option<Timestamp>,
        until: Option<Timestamp>,
        rows_max: usize,
    ) -> Consumption {
        let period = since.unwrap_or(Timestamp(i64::MIN))..until.unwrap_or(Timestamp(i64::MAX));
        Consumption {
            series: BTreeMap::new(),
            table: Table { interval, period, rows_max, row_count: 0, steps: Vec::new() },
            examined_before: 0,
            examined_after: 0,
            bytes: 0,
        }
    }

    /// Returns true if further readings from before the period should be added before these.
    pub fn needs_earlier(&self, readings: &[Reading]) -> bool {
        let is_ready = |series: &Series| series.is_started || series.earlier.len() > EARLIER_CHANGES;
        self.examined_before < MARGIN_READINGS_MAX
            && readings.iter().any(|reading| {
                reading.value.number().is_some() && !self.series.get(&quantity(reading)).is_some_and(is_ready)
            })
    }

    /// Adds the next readings from before the period, newest first.
    pub fn add_earlier(&mut self, readings: &[Reading]) {
        for reading in readings.iter().take(MARGIN_READINGS_MAX - self.examined_before) {
            self.examined_before += 1;
            let Some(plateau) = plateau(reading) else { continue };
            let series = series(&mut self.series, &mut self.bytes, reading);
            if !series.is_started && series.earlier.len() <= EARLIER_CHANGES {
                series.base.get_or_insert_with(|| reading.clone());
                let known = series.plateau_bytes();
                plateau.append_to(&mut series.earlier);
                self.bytes += series.plateau_bytes() - known;
            }
        }
    }

    /// Adds the next readings. Returns the newest earlier reading of each quantity that occurs for the first time.
    pub fn add(&mut self, readings: &[Reading]) -> Result<Vec<Reading>, TooManyRows> {
        let mut bases = Vec::new();
        for reading in readings {
            self.examined_after += usize::from(reading.time >= self.table.period.end);
            if self.examined_after > MARGIN_READINGS_MAX {
                break;
            }
            let Some(plateau) = plateau(reading) else { continue };
            let series = series(&mut self.series, &mut self.bytes, reading);
            self.bytes -= series.plateau_bytes();
            series.is_started = true;
            bases.extend(series.base.take());
            for plateau in mem::take(&mut series.earlier).into_iter().rev().chain([plateau]) {
                series.counter.add(plateau, &mut self.table.steps);
            }
            self.bytes += series.plateau_bytes();
            self.table.spread(series)?;
        }
        Ok(bases)
    }

    /// Returns true if later readings could change the result.
    pub fn needs_later(&self) -> bool {
        let is_open = |series: &Series| series.decided_until < Some(self.table.period.end);
        self.examined_after == 0
            || self.examined_after < MARGIN_READINGS_MAX && self.series.values().any(is_open)
    }

    /// Returns the consumption of each interval that lies at least partly between two values of its counter.
    pub fn finish(&mut self) -> Result<Usages, TooManyRows> {
        let mut usages = Usages::default();
        for (quantity, mut series) in mem::take(&mut self.series) {
            series.counter.finish(&mut self.table.steps);
            self.table.spread(&mut series)?;
            for Row { time, selected, mut usage, covered_ms } in series.rows {
                usage.is_estimated |= covered_ms < selected.end.0 - selected.start.0;
                usages.insert(time, quantity.clone(), usage);
            }
        }
        Ok(usages)
    }
}

impl Footprint for Consumption {
    fn footprint(&self) -> usize {
        // Vectors and the nodes of a map are half empty.
        2 * (self.bytes + self.table.row_count * size_of::<Row>())
    }
}

impl Series {
    fn plateau_bytes(&self) -> usize {
        (self.earlier.len() + self.counter.undecided()) * size_of::<Plateau>()
    }
}

impl Table {
    fn spread(&mut self, series: &mut Series) -> Result<(), TooManyRows> {
        let mut steps = mem::take(&mut self.steps);
        for step in steps.drain(..) {
            series.decided_until = Some(step.end);
            if step.start == step.end && self.period.contains(&step.start) {
                self.row(&mut series.rows, step.start)?.usage.add(step.growth, step.is_estimated);
            }
            let growth_until =
                |time: Timestamp| step.growth.share(time.0 - step.start.0, step.end.0 - step.start.0);
            let is_idle = step.growth.compare(Decimal::ZERO).is_eq();
            let mut from = step.start.max(self.period.start);
            while from < step.end.min(self.period.end) {
                let row = self.row(&mut series.rows, from)?;
                let to = step.end.min(row.selected.end);
                let is_interpolated = (from, to) != (step.start, step.end) && !is_idle;
                row.usage
                    .add(growth_until(to).minus(growth_until(from)), step.is_estimated || is_interpolated);
                row.covered_ms += to.0 - from.0;
                from = to;
            }
        }
        self.steps = steps;
        Ok(())
    }

    /// Returns the row for a time, which must not be before the last row.
    fn row<'r>(&mut self, rows: &'r mut Vec<Row>, at: Timestamp) -> Result<&'r mut Row, TooManyRows> {
        if rows.last().is_none_or(|row| row.selected.end <= at) {
            if self.row_count == self.rows_max {
                return Err(TooManyRows);
            }
            self.row_count += 1;
            let time = self.interval.begin(at);
            let start = rows.last().map_or(time.max(self.period.start), |row| row.selected.end);
            let selected = start..self.interval.end(at).min(self.period.end);
            rows.push(Row { time, selected, usage: Usage::NOTHING, covered_ms: 0 });
        }
        let last = rows.len() - 1;
        Ok(&mut rows[last])
    }
}

fn quantity(reading: &Reading) -> Quantity {
    (reading.name.clone(), reading.unit.clone())
}

fn plateau(reading: &Reading) -> Option<Plateau> {
    Some(Plateau::new(reading.time, Decimal::of(reading.value.number().as_deref()?)))
}

fn series<'s>(
    all: &'s mut BTreeMap<Quantity, Series>,
    bytes: &mut usize,
    reading: &Reading,
) -> &'s mut Series {
    all.entry(quantity(reading)).or_insert_with(|| {
        *bytes += size_of::<(Quantity, Series)>() + quantity_bytes(&reading.name, &reading.unit);
        Series::default()
    })
}
