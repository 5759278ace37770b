//! Missing-data detection of a timeSeries (docs/standard/onem2m/procedures.md 4; docs/decisions/0106).
//!
//! The expected times are the `dgt` of the first instance plus multiples of the period. The record holds the next one, and
//! an instance that meets it advances it, so a healthy series needs no timer entry in the log. All times are milliseconds.

use super::{extra, types::number};
use crate::{Refusal, Representation, StatusCode, Timestamp, Value, readings::MeasuredSpan, reason::Reason};
use std::ops::RangeInclusive;

/// True if missing data is detected.
pub const DETECTS: &str = "mdd";
/// The interval between two expected times.
pub const PERIOD: &str = "pei";
/// The largest difference between an expected time and the `dgt` that meets it.
pub const TOLERANCE: &str = "peid";
/// The time after an expected time at which its instance is missing.
pub const GRACE: &str = "mdt";
/// The number of missing times that are listed.
pub const MISSING_MAX: &str = "mdn";
/// The last missing times.
pub const MISSING: &str = "mdlt";
/// The number of those.
pub const MISSING_COUNT: &str = "mdc";
/// The next expected time.
pub(super) const EXPECTED: &str = "expected";
/// The later expected times that an instance has already met, as sorted ranges `first last`.
pub(super) const EARLY: &str = "early";

/// The event type of missing data.
pub const EVENT: u32 = 8;
/// In a subscription: the number of missing times in a window from which each one is notified.
pub const THRESHOLD: &str = "missingThreshold";
/// In a subscription: the length of that window.
pub const WINDOW_LENGTH: &str = "missingWindowLength";
/// In a subscription: the missing times in its current window. In the view of an event: those that it reports.
pub const WINDOW: &str = "missingWindow";

/// The limit and the default of [`MISSING_MAX`], and the limit of [`THRESHOLD`].
pub const LISTED_MAX: usize = 1_000;
/// The shortest period. A silent device costs one log entry in each period.
const PERIOD_MIN: i64 = 1_000;
/// The limit of the period and of the grace time, about ten years. It keeps all sums far from an overflow.
const DURATION_MAX: i64 = 3_650 * 86_400_000;
const EARLY_RANGES_MAX: usize = 1_000;
const SETTINGS: [&str; 4] = [PERIOD, TOLERANCE, GRACE, MISSING_MAX];

/// The state of the detection.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Detection {
    period: i64,
    tolerance: i64,
    grace: i64,
    listed_max: usize,
    /// `None` until the first instance arrives.
    expected: Option<i64>,
    early: Vec<RangeInclusive<i64>>,
}

/// Returns true for a timeSeries.
pub fn is_series(resource: &Representation) -> bool {
    resource.long(extra::TYPE) == Some(number::TIME_SERIES.into())
}

/// Makes a timeSeriesInstance of an instance from another protocol, and returns its time. `span` has the times of its readings.
pub(crate) fn adopt(
    instance: &mut Representation,
    span: Option<MeasuredSpan>,
) -> Result<MeasuredSpan, Refusal> {
    let span = span.filter(|span| *span == MeasuredSpan::at(span.first)).ok_or_else(|| {
        Reason::InvalidContent.with("a timeSeries needs exactly one timestamp in each request or message")
    })?;
    instance.set(extra::TYPE, Value::Long(number::TIME_SERIES_INSTANCE.into()));
    instance.set(crate::tree::GENERIC_ELEMENT, Value::Text("m2m:tsi".to_owned()));
    instance.set("dgt", Value::Text(span.first.basic_digits().into_iter().map(char::from).collect()));
    Ok(span)
}

/// Returns the [`TOLERANCE`] of a periodic timeSeries that has none of its own. It follows the other settings, so it is not stored.
pub(super) fn default_tolerance(series: &Representation) -> Option<i64> {
    let period = series.long(PERIOD).filter(|_| is_series(series) && series.get(TOLERANCE).is_none())?;
    Some(period.min(series.long(GRACE).unwrap_or(period)) / 2)
}

/// Returns the times in a list of them.
pub fn times(resource: &Representation, name: &str) -> Vec<i64> {
    extra::texts(resource, name).iter().filter_map(|time| time.parse().ok()).collect()
}

/// Stores the last `most` of these times, and returns their number.
pub(crate) fn set_times(
    resource: &mut Representation,
    name: &'static str,
    times: &[i64],
    most: usize,
) -> i64 {
    let kept = &times[times.len().saturating_sub(most)..];
    resource.set(name, Value::List(kept.iter().map(i64::to_string).collect()));
    i64::try_from(kept.len()).unwrap_or(i64::MAX)
}

/// Returns the time at which the next expected instance is missing.
pub(crate) fn due(resource: &Representation) -> Option<Timestamp> {
    Some(Timestamp(resource.long(EXPECTED)? + resource.long(GRACE)?))
}

/// Applies the changes of an UPDATE that the settings forbid or that restart the detection. `series` is still unchanged.
pub(crate) fn prepare(series: &mut Representation, changes: &Representation) -> Result<(), Refusal> {
    let is_switched = changes.get(DETECTS).is_some();
    let setting = SETTINGS.into_iter().find(|name| changes.get(name).is_some());
    if let Some(name) = setting.filter(|_| is_switched || extra::is_set(series, DETECTS)) {
        return Err(Refusal::attribute(
            name,
            "cannot be changed together with mdd or while it is true; set mdd to false first",
        ));
    }
    if is_switched {
        series.attributes.retain(|(name, _)| ![EXPECTED, EARLY].contains(name));
    }
    if extra::is_set(changes, DETECTS) {
        series.remove(MISSING);
        series.set(MISSING_COUNT, Value::Long(0));
    }
    Ok(())
}

/// Checks that the settings of a timeSeries agree with each other.
pub(crate) fn check(series: &Representation) -> Result<(), Refusal> {
    let [period, tolerance, grace, listed] = SETTINGS.map(|name| series.long(name));
    let is_on = extra::is_set(series, DETECTS);
    let (name, why) = match (period, tolerance, grace) {
        (Some(period), Some(tolerance), _) if tolerance > period / 2 => {
            (TOLERANCE, "must be at most half of pei")
        }
        _ if listed.is_some_and(|listed| listed.unsigned_abs() > LISTED_MAX as u64) => {
            (MISSING_MAX, "must be at most 1000")
        }
        _ if !is_on => return Ok(()),
        (None, ..) => (PERIOD, "is missing, but mdd needs it"),
        (_, _, None) => (GRACE, "is missing, but mdd needs it"),
        (Some(period), ..) if !(PERIOD_MIN..=DURATION_MAX).contains(&period) => {
            (PERIOD, "must be between 1000 ms and ten years for mdd")
        }
        (_, _, Some(grace)) if grace <= tolerance.unwrap_or(0) || grace > DURATION_MAX => {
            (GRACE, "must be greater than peid, and at most ten years")
        }
        _ => return Ok(()),
    };
    Err(Refusal::attribute(name, why))
}

impl Detection {
    /// Reads the state of a timeSeries; `None` if it detects nothing.
    pub(crate) fn of(series: &Representation) -> Option<Detection> {
        let (period, grace) =
            series.long(PERIOD).zip(series.long(GRACE)).filter(|_| extra::is_set(series, DETECTS))?;
        let range = |text: &String| {
            text.split_once(' ').and_then(|(first, last)| Some(first.parse().ok()?..=last.parse().ok()?))
        };
        Some(Detection {
            period,
            grace,
            tolerance: series.long(TOLERANCE).or(default_tolerance(series))?,
            listed_max: series.long(MISSING_MAX).and_then(|most| most.try_into().ok()).unwrap_or(LISTED_MAX),
            expected: series.long(EXPECTED),
            early: extra::texts(series, EARLY).iter().filter_map(range).collect(),
        })
    }

    /// Writes the state, and appends missing times to the list.
    pub(crate) fn store(&self, series: &mut Representation, missing: &[i64]) {
        if let Some(expected) = self.expected {
            series.set(EXPECTED, Value::Long(expected));
        }
        series.set(
            EARLY,
            Value::List(
                self.early.iter().map(|range| format!("{} {}", range.start(), range.end())).collect(),
            ),
        );
        if !missing.is_empty() {
            let count =
                set_times(series, MISSING, &[&times(series, MISSING), missing].concat(), self.listed_max);
            series.set(MISSING_COUNT, Value::Long(count));
        }
    }

    /// Passes the expected times that are due, and returns the last [`LISTED_MAX`] missing ones. The cost does not depend on
    /// the time that has passed.
    pub(crate) fn advance(&mut self, now: Timestamp) -> Vec<i64> {
        let Some(first) = self.expected.filter(|first| first + self.grace <= now.0) else {
            return Vec::new();
        };
        let last = first + (now.0 - self.grace - first) / self.period * self.period;
        let mut missing = Vec::new();
        let mut time = last;
        while time >= first && missing.len() < LISTED_MAX {
            match self.early.iter().find(|range| range.contains(&time)) {
                Some(range) => time = *range.start(),
                None => missing.push(time),
            }
            time -= self.period;
        }
        missing.reverse();
        self.expect(last + self.period);
        missing
    }

    /// Records an instance. A time that has been reported as missing stays missing.
    pub(crate) fn record(&mut self, generated: Timestamp) -> Result<(), Refusal> {
        let Some(expected) = self.expected else {
            self.expected = Some(generated.0 + self.period);
            return Ok(());
        };
        // An instance exactly between two expected times meets the earlier one, unless that has passed.
        let steps = (generated.0 - expected + (self.period - 1) / 2).div_euclid(self.period).max(0);
        let time = expected + steps * self.period;
        if (generated.0 - time).abs() > self.tolerance || self.early.iter().any(|range| range.contains(&time))
        {
            return Ok(());
        }
        self.early.insert(self.early.partition_point(|range| *range.start() < time), time..=time);
        let period = self.period;
        self.early.dedup_by(|next, range| {
            let is_adjacent = range.end() + period == *next.start();
            if is_adjacent {
                *range = *range.start()..=*next.end();
            }
            is_adjacent
        });
        self.expect(expected);
        if self.early.len() > EARLY_RANGES_MAX {
            let why = format!(
                "dgt: the series has {EARLY_RANGES_MAX} gaps that are not due yet; check the clock of the device, or set mdd to false"
            );
            return Err(Refusal::new(StatusCode::BadRequest, why));
        }
        Ok(())
    }

    /// Makes the first time from `time` on that no instance has met the expected one.
    fn expect(&mut self, time: i64) {
        let met = self.early.iter().find(|range| range.contains(&time));
        let expected = met.map_or(time, |range| range.end() + self.period);
        self.early.retain(|range| *range.start() > expected);
        self.expected = Some(expected);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn detection(grace: i64) -> Detection {
        Detection {
            period: 1_000,
            tolerance: 200,
            grace,
            listed_max: LISTED_MAX,
            expected: None,
            early: Vec::new(),
        }
    }

    #[test]
    fn a_clock_in_1970_costs_one_step() {
        let mut detection = detection(500);
        detection.record(Timestamp(0)).unwrap();
        let missing = detection.advance(Timestamp(1_800_000_000_499));
        assert_eq!((missing.len(), missing.last()), (LISTED_MAX, Some(&1_799_999_999_000)));
        assert_eq!(detection.expected, Some(1_800_000_000_000));
    }

    proptest! {
        /// The reference looks at all instances for each expected time.
        #[test]
        fn a_time_is_missing_unless_an_instance_near_it_arrived_before_it_was_due(
            grace in 201..5_000_i64,
            mut instances in prop::collection::vec((0..30_000_i64, -3..25_i64, -300..300_i64), 0..40),
        ) {
            instances.sort_unstable();
            let mut series = Representation::new(crate::ResourceType::Container);
            series.set(DETECTS, Value::Bool(true));
            for (name, value) in [(PERIOD, 1_000), (TOLERANCE, 200), (GRACE, grace)] {
                series.set(name, Value::Long(value));
            }
            for (arrival, step, error) in [(0, 0, 0)].into_iter().chain(instances.clone()).chain([(40_000, 99, 0)]) {
                let mut detection = Detection::of(&series).unwrap();
                let missing = detection.advance(Timestamp(arrival));
                detection.record(Timestamp(step * 1_000 + error)).unwrap();
                detection.store(&mut series, &missing);
            }
            let is_met = |time: i64| {
                instances.iter().any(|(arrival, step, error)| *arrival < time + grace && (step * 1_000 + error - time).abs() <= 200)
            };
            let due = (1..).map(|step| step * 1_000).take_while(|time| time + grace <= 40_000);
            prop_assert_eq!(times(&series, MISSING), due.filter(|time| !is_met(*time)).collect::<Vec<_>>());
        }
    }
}
