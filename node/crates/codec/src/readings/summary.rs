//! Aggregates readings per interval: minimum, maximum, mean, last value and count.
//!
//! A summary holds only aggregates, so a year of values takes as much memory as an hour.

use super::{
    Number, Reading, Samples, TimeZone, Value,
    decimal::Decimal,
    footprint::{Footprint, quantity_bytes, value_bytes},
    reading::{Quantity, is_same},
    samples::Sample,
};
use banyan_model::{
    Timestamp,
    time::{XsdDuration, civil},
};
use std::{cmp::Ordering, sync::Arc};

/// Length of the aggregation intervals, which are aligned to full hours, midnight and Mondays in a time zone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Interval {
    length: Length,
    zone: TimeZone,
    /// A local time at which an interval of fixed length starts, in milliseconds. Months start as much after midnight as this
    /// is after [`MONDAY`].
    origin: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Length {
    Millis(i64),
    Months(i64),
}

/// Aggregates for the readings with one name and unit within an interval.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct Summary {
    /// Start of the interval.
    pub time: Timestamp,
    pub name: Option<Arc<str>>,
    pub unit: Option<Arc<str>>,
    /// `None` if no value is numeric, as are `max` and `mean`.
    pub min: Option<Number>,
    pub max: Option<Number>,
    pub mean: Option<Number>,
    /// The newest value.
    pub last: Value,
    /// Number of numeric readings, or of all readings if none is numeric.
    pub count: u64,
}

/// Aggregates readings that are sorted by time, in either direction.
pub struct Summarizer {
    interval: Interval,
    /// Start of the current interval.
    span: Timestamp,
    /// Sorted by name and unit.
    groups: Vec<(Quantity, Group)>,
}

struct Group {
    min: Option<(f64, Number)>,
    max: Option<(f64, Number)>,
    mean: f64,
    numbers: f64,
    last: (Timestamp, Value),
    count: u64,
}

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
const AFTER_LAST: i64 = Timestamp::LAST.0 + 1;
/// Monday, 1970-01-05.
const MONDAY: i64 = 4 * DAY;

/// Returns the intervals with a positive length, one of which starts at a local time. Both are in milliseconds.
pub fn aligned_interval(length: i64, origin: i64, zone: TimeZone) -> Interval {
    Interval { length: Length::Millis(length), zone, origin }
}

/// Makes the intervals start this many milliseconds later on the local clock than [`Interval::new`] does.
pub fn with_offset(interval: Interval, offset_ms: u32) -> Interval {
    Interval { origin: MONDAY + i64::from(offset_ms), ..interval }
}

/// Returns the arguments of [`Interval::new`], [`Interval::in_zone`] and [`with_offset`] that give an interval, if there are any.
pub fn interval_parts(interval: Interval) -> Option<(XsdDuration, TimeZone, u32)> {
    let (months, millis) = match interval.length {
        Length::Millis(millis) => (0, millis.try_into().ok()?),
        Length::Months(months) => (months.try_into().ok()?, 0),
    };
    let offset_ms = interval.origin.checked_sub(MONDAY)?.try_into().ok()?;
    Some((XsdDuration { negative: false, months, millis }, interval.zone, offset_ms))
}

/// Returns the end of the interval that contains `time`.
pub fn interval_end(interval: Interval, time: Timestamp) -> Timestamp {
    interval.end(time)
}

impl Interval {
    /// Converts a duration to an interval in UTC. Returns `None` if it is zero, negative, or mixes months with a fixed time.
    pub fn new(duration: XsdDuration) -> Option<Interval> {
        let length = match duration {
            XsdDuration { negative: false, months: 0, millis: 1.. } => {
                Length::Millis(i64::try_from(duration.millis).ok()?)
            }
            XsdDuration { negative: false, months: 1.., millis: 0 } => Length::Months(duration.months.into()),
            _ => return None,
        };
        Some(Interval { length, zone: TimeZone::UTC, origin: MONDAY })
    }

    /// Aligns the intervals to the local time of a zone. A day then has 23 or 25 hours when the clocks change.
    #[must_use]
    pub fn in_zone(self, zone: TimeZone) -> Interval {
        Interval { zone, ..self }
    }

    /// Returns the start of the interval that contains `time`.
    #[inline]
    pub fn begin(self, time: Timestamp) -> Timestamp {
        let local = self.zone.local(time);
        match self.length {
            // Short intervals keep their length, so the two passes through a repeated hour stay apart.
            Length::Millis(length) if length <= HOUR || length % HOUR != 0 => {
                let start = Timestamp(time.0 - (local - self.origin).rem_euclid(length));
                if self.zone.is_fixed() || HOUR % length == 0 {
                    start
                } else {
                    self.begin_across_change(start, time)
                }
            }
            Length::Millis(length) => self.zone.earliest(local - (local - self.origin).rem_euclid(length)),
            Length::Months(length) => {
                let offset = self.origin - MONDAY;
                let (year, month, _) = civil((local - offset).div_euclid(DAY));
                let month = (year * 12 + month - 1).div_euclid(length) * length;
                let (year, month) = (month.div_euclid(12), month.rem_euclid(12) + 1);
                let begin = Timestamp::parse(&format!("{year:04}-{month:02}-01T00:00:00Z"));
                begin.map_or(Timestamp::FIRST, |begin| self.zone.earliest(begin.0 + offset))
            }
        }
    }

    /// Returns `start`, unless the clocks change between it and `time`. The interval in progress at a change continues until
    /// the next boundary, which keeps the intervals in order.
    fn begin_across_change(self, start: Timestamp, time: Timestamp) -> Timestamp {
        let offset = |millis: i64| self.zone.local(Timestamp(millis)) - millis;
        let current = offset(time.0);
        if offset(start.0) == current {
            return start;
        }
        self.begin(Timestamp(first_failure(start.0, time.0, |millis| offset(millis) != current) - 1))
    }

    /// Returns the end of the interval that contains `time`.
    pub(super) fn end(self, time: Timestamp) -> Timestamp {
        let start = self.begin(time);
        let is_inside = |millis: i64| self.begin(Timestamp(millis)) == start;
        let length = match self.length {
            Length::Millis(length) => length,
            Length::Months(length) => length * 31 * DAY,
        };
        let usual = start.0.saturating_add(length).min(AFTER_LAST);
        if usual > time.0 && (usual == AFTER_LAST || is_inside(usual - 1) && !is_inside(usual)) {
            return Timestamp(usual);
        }
        // The month is shorter, or the clocks change. No change has exceeded a day.
        Timestamp(first_failure(time.0, usual.max(time.0) + 2 * DAY, is_inside))
    }

    /// Removes and returns the leading samples that are in the interval from `start`. None may be before that interval.
    #[inline]
    pub(super) fn take<'s>(self, start: Timestamp, samples: &mut &'s [Sample]) -> &'s [Sample] {
        let count = match self.length {
            Length::Millis(length) if self.zone.is_fixed() => {
                samples.iter().take_while(|sample| sample.time.0 - start.0 < length).count()
            }
            _ => samples.iter().take_while(|sample| self.begin(sample.time) == start).count(),
        };
        samples.split_off(..count).unwrap_or_default()
    }
}

/// Returns the point at which a condition that holds at `from` and fails at `to` stops holding.
fn first_failure(mut from: i64, mut to: i64, holds: impl Fn(i64) -> bool) -> i64 {
    while to - from > 1 {
        let middle = from.midpoint(to);
        *(if holds(middle) { &mut from } else { &mut to }) = middle;
    }
    to
}

impl Footprint for Summarizer {
    fn footprint(&self) -> usize {
        let texts = self
            .groups
            .iter()
            .map(|((name, unit), group)| quantity_bytes(name, unit) + value_bytes(&group.last.1));
        size_of_val(&self.groups[..]) + texts.sum::<usize>()
    }
}

impl Summarizer {
    /// Creates an empty summarizer.
    pub fn new(interval: Interval) -> Summarizer {
        Summarizer { interval, span: Timestamp::FIRST, groups: Vec::new() }
    }

    /// Adds a reading. If the reading starts a new interval, returns the summaries of the previous interval, sorted by
    /// name.
    pub fn add(&mut self, reading: Reading) -> Vec<Summary> {
        self.add_all(&[reading])
    }

    /// Adds readings, and returns the summaries of the intervals that they complete.
    pub fn add_all(&mut self, readings: &[Reading]) -> Vec<Summary> {
        let mut complete = Vec::new();
        let mut index = 0;
        for Reading { time, name, value, unit } in readings {
            self.enter(*time, &mut complete);
            if self.groups.get(index).is_none_or(|(own, _)| !is_same(&own.0, name) || !is_same(&own.1, unit))
            {
                index = self.group(name, unit, *time, value);
            }
            self.groups[index].1.add(*time, value);
        }
        complete
    }

    /// Like [`Summarizer::add_all`]. The samples must be newer than all readings so far.
    pub fn add_samples(&mut self, samples: &Samples) -> Vec<Summary> {
        let mut complete = Vec::new();
        let mut unread: Vec<_> =
            samples.series.iter().map(|(quantity, rest)| (quantity, &rest[..])).collect();
        while let Some(time) = unread.iter().filter_map(|(_, rest)| Some(rest.first()?.time)).min() {
            self.enter(time, &mut complete);
            for ((name, unit), rest) in &mut unread {
                let run = self.interval.take(self.span, rest);
                let Some(last) = run.last() else { continue };
                let value = Value::Number(last.number());
                let index = self.group(name, unit, last.time, &value);
                self.groups[index].1.add_run(run);
                self.groups[index].1.last = (last.time, value);
            }
        }
        complete
    }

    /// Closes the current interval unless it contains `time`.
    #[inline]
    fn enter(&mut self, time: Timestamp, complete: &mut Vec<Summary>) {
        let span = self.interval.begin(time);
        if span != self.span {
            complete.extend(self.end());
            self.span = span;
        }
    }

    /// Returns the index of a reading's group, and adds the group if it is new.
    fn group(
        &mut self,
        name: &Option<Arc<str>>,
        unit: &Option<Arc<str>>,
        time: Timestamp,
        value: &Value,
    ) -> usize {
        let found = self.groups.binary_search_by(|(own, _)| (&own.0, &own.1).cmp(&(name, unit)));
        found.unwrap_or_else(|index| {
            self.groups.insert(index, ((name.clone(), unit.clone()), Group::new(time, value)));
            index
        })
    }

    /// Closes the current interval and returns its summaries, sorted by name.
    pub fn end(&mut self) -> Vec<Summary> {
        let span = self.span;
        self.groups.drain(..).map(|((name, unit), group)| group.summary(span, name, unit)).collect()
    }
}

impl Group {
    fn new(time: Timestamp, value: &Value) -> Group {
        Group { min: None, max: None, mean: 0.0, numbers: 0.0, last: (time, value.clone()), count: 0 }
    }

    fn add(&mut self, time: Timestamp, value: &Value) {
        self.count += 1;
        if let Some(number) = value.number().as_deref() {
            let size = number.to_f64();
            self.extend_range(size, number);
            self.add_to_mean(size, 1.0);
        }
        if time >= self.last.0 {
            self.last = (time, value.clone());
        }
    }

    /// Adds samples to everything but the last value.
    fn add_run(&mut self, run: &[Sample]) {
        let Some(&first) = run.first() else { return };
        let (mut min, mut max) = (first, first);
        let mut sum = Decimal::ZERO;
        for &sample in run {
            let value = sample.value();
            if value.compare(min.value()).is_lt() {
                min = sample;
            } else if value.compare(max.value()).is_gt() {
                max = sample;
            }
            sum = sum.plus(value);
        }
        for number in [min.number(), max.number()] {
            self.extend_range(number.to_f64(), &number);
        }
        self.count += run.len() as u64;
        self.add_to_mean(sum.to_f64(), run.len() as f64);
    }

    #[inline]
    fn extend_range(&mut self, size: f64, number: &Number) {
        // Numbers with more than 15 digits may differ although they round to the same `f64`.
        let is_beyond = |extreme: &Option<(f64, Number)>, side: Ordering| {
            extreme.as_ref().is_none_or(|(rounded, digits)| match size.partial_cmp(rounded) {
                Some(Ordering::Equal) if number.as_str().len() > 15 => {
                    Decimal::of(number).compare(Decimal::of(digits)) == side
                }
                order => order == Some(side),
            })
        };
        if is_beyond(&self.min, Ordering::Less) {
            self.min = Some((size, number.clone()));
        }
        if is_beyond(&self.max, Ordering::Greater) {
            self.max = Some((size, number.clone()));
        }
    }

    /// Updates a running mean, because the sum of all numbers could overflow.
    #[inline]
    fn add_to_mean(&mut self, sum: f64, count: f64) {
        self.numbers += count;
        self.mean += sum / self.numbers - self.mean / self.numbers * count;
    }

    fn summary(self, time: Timestamp, name: Option<Arc<str>>, unit: Option<Arc<str>>) -> Summary {
        let mean = if self.numbers > 0.0 { Number::from_f64(self.mean) } else { None };
        let digits = |extreme: Option<(f64, Number)>| extreme.map(|(_, number)| number);
        Summary {
            time,
            name,
            unit,
            min: digits(self.min),
            max: digits(self.max),
            mean,
            last: self.last.1,
            count: if self.numbers > 0.0 { self.numbers as u64 } else { self.count },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::readings::query::duration;

    fn reading(time: &str, name: &str, value: &str) -> Reading {
        Reading {
            time: Timestamp::parse(time).unwrap(),
            name: Some(name.into()),
            value: Number::from_json(value).map_or(Value::Text(value.into()), Value::Number),
            unit: None,
        }
    }

    fn shown(summary: &Summary) -> String {
        let Summary { time, name, min, max, mean, last, count, .. } = summary;
        let digits = |number: &Option<Number>| number.as_ref().map_or("-".to_owned(), Number::to_string);
        let last = match last {
            Value::Number(number) => number.to_string(),
            other => format!("{other:?}"),
        };
        let name = name.as_deref().unwrap_or_default();
        format!("{time} {name} {} {} {} {last} {count}", digits(min), digits(max), digits(mean))
    }

    #[test]
    fn an_interval_has_the_same_summary_in_both_orders() {
        let mut readings = [
            reading("2026-12-23T11:59:59.999Z", "power", "9"),
            reading("2026-12-23T12:00:00Z", "power", "21.50"),
            reading("2026-12-23T12:15:00Z", "power", "21.7"),
            reading("2026-12-23T12:15:00Z", "level", "3"),
            reading("2026-12-23T12:30:00Z", "power", "21.6"),
        ];
        let expected = [
            "2026-12-23T11:00:00Z power 9 9 9 9 1",
            "2026-12-23T12:00:00Z level 3 3 3 3 1",
            "2026-12-23T12:00:00Z power 21.50 21.7 21.6 21.6 3",
        ];
        for _ in 0..2 {
            let mut summarizer = Summarizer::new(Interval::new(duration("1h").unwrap()).unwrap());
            let mut summaries: Vec<Summary> =
                readings.iter().flat_map(|reading| summarizer.add(reading.clone())).collect();
            summaries.extend(summarizer.end());
            summaries.sort_by_key(|summary| (summary.time, summary.name.clone()));
            assert_eq!(summaries.iter().map(shown).collect::<Vec<_>>(), expected);
            readings.reverse();
        }
    }

    #[test]
    fn text_readings_have_only_a_count_and_a_last_value() {
        let mut summarizer = Summarizer::new(Interval::new(duration("P1D").unwrap()).unwrap());
        summarizer.add(reading("2026-12-23T12:00:00Z", "state", "on"));
        summarizer.add(reading("2026-12-23T13:00:00Z", "state", "off"));
        let summaries: Vec<String> = summarizer.end().iter().map(shown).collect();
        assert_eq!(summaries, ["2026-12-23T00:00:00Z state - - - Text(\"off\") 2"]);
    }

    #[test]
    fn numbers_in_strings_count_as_numbers() {
        let mut summarizer = Summarizer::new(Interval::new(duration("P1D").unwrap()).unwrap());
        for text in ["21.5", "007", "22.5"] {
            let value = Value::Text(text.into());
            summarizer.add(Reading { value, ..reading("2026-12-23T12:00:00Z", "level", "0") });
        }
        assert_eq!(shown(&summarizer.end()[0]), "2026-12-23T00:00:00Z level 21.5 22.5 22 Text(\"22.5\") 2");
    }

    #[test]
    fn the_mean_of_huge_numbers_does_not_overflow() {
        let mut summarizer = Summarizer::new(Interval::new(duration("P1D").unwrap()).unwrap());
        for value in ["1.7e308", "1.7e308", "-1.7e308", "-1.7e308"] {
            summarizer.add(reading("2026-12-23T12:00:00Z", "x", value));
        }
        assert!(summarizer.end()[0].mean.as_ref().unwrap().to_f64().abs() < 1e300);
    }

    #[test]
    fn gas_days_and_months_start_at_six_on_the_local_clock() {
        let zone = TimeZone::parse("Europe/Berlin").unwrap();
        for (every, time, begin, end) in [
            ("1d", "2026-03-29T03:59:00Z", "2026-03-28T05:00:00Z", "2026-03-29T04:00:00Z"),
            ("1d", "2026-10-25T04:30:00Z", "2026-10-24T04:00:00Z", "2026-10-25T05:00:00Z"),
            ("P1M", "2026-04-01T03:59:00Z", "2026-03-01T05:00:00Z", "2026-04-01T04:00:00Z"),
        ] {
            let interval = Interval::new(duration(every).unwrap()).unwrap().in_zone(zone);
            let (interval, time) = (with_offset(interval, 6 * 3_600_000), Timestamp::parse(time).unwrap());
            assert_eq!([interval.begin(time), interval.end(time)].map(|time| time.to_string()), [begin, end]);
        }
    }

    #[test]
    fn intervals_start_at_full_hours_midnight_mondays_and_months() {
        let time = Timestamp::parse("2026-12-23T13:47:11.5Z").unwrap();
        for (text, begin) in [
            ("15m", "2026-12-23T13:45:00Z"),
            ("PT1H", "2026-12-23T13:00:00Z"),
            ("6h", "2026-12-23T12:00:00Z"),
            ("1d", "2026-12-23T00:00:00Z"),
            ("1w", "2026-12-21T00:00:00Z"),
            ("P1M", "2026-12-01T00:00:00Z"),
            ("P3M", "2026-10-01T00:00:00Z"),
            ("P1Y", "2026-01-01T00:00:00Z"),
        ] {
            let interval = Interval::new(duration(text).unwrap()).unwrap();
            assert_eq!(interval.begin(time).to_string(), begin, "{text}");
        }
        for text in ["0s", "P1M1D", "PT0S", "-P1D"] {
            assert_eq!(duration(text).and_then(Interval::new), None, "{text}");
        }
    }
}
