//! Collects and checks the readings of a batch while its content is parsed.

use super::{Reading, Value, Zone, place::ErrorLocation, reading::BINARY, time::MeasurementTime};
use banyan_model::{Refusal, StatusCode, Timestamp, readings::MeasuredSpan};
use std::{borrow::Cow, collections::HashSet, sync::Arc};

/// Maximum number of readings in a batch.
pub const READINGS_MAX: usize = 10_000;

/// Maximum length of a name or unit, in bytes.
pub(super) const NAME_MAX: usize = 256;

/// How far a device clock may be ahead of the server clock, in milliseconds.
pub(super) const AHEAD_MAX: i64 = 86_400_000;

/// How far readings may be in the future if their sender says that they are, in milliseconds.
pub const FORECAST_MAX_MS: i64 = 366 * 86_400_000;

/// The context in which a batch arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Arrival {
    /// Arrival time on the server clock.
    pub at: Timestamp,
    /// Time for readings that have none, if the sender specified one outside the content.
    pub time: Option<Timestamp>,
    /// Time zone for local times that specify none.
    pub zone: Option<Zone>,
}

/// Accumulates readings during parsing.
#[derive(Clone)]
pub(super) struct Builder {
    /// Readings with an absolute time.
    pub(super) dated: Vec<Reading>,
    /// The remaining readings, whose times are relative to a reference that is not known yet.
    pub(super) undated: Vec<Reading>,
    /// True if the undated readings have local times without a zone, rather than offsets from the arrival time.
    pub(super) is_local: bool,
    pub(super) names: HashSet<Arc<str>>,
    pub(super) now: Timestamp,
    /// How far a new reading may be in the future, in milliseconds.
    pub(super) ahead_ms: i64,
    /// True if a timestamp beyond `ahead_ms` is no error.
    pub(super) accepts_future: bool,
    /// `None` when parsing stored content.
    pub(super) arrival: Option<Arrival>,
    /// True if the units of binary values start with [`BINARY`].
    pub(super) marks_binary: bool,
}

/// Reason to stop parsing.
pub(super) enum StopReason {
    /// The content is not a batch of readings.
    NoReadings,
    Refused(Refusal),
}

impl From<Refusal> for StopReason {
    fn from(refusal: Refusal) -> StopReason {
        StopReason::Refused(refusal)
    }
}

/// Describes how far ahead of the server clock a reading may be.
pub(super) fn ahead_limit(ahead_ms: i64) -> String {
    if ahead_ms == AHEAD_MAX { "a day".to_owned() } else { format!("{} hours", ahead_ms / 3_600_000) }
}

pub(super) const NO_ZONE: &str =
    "has no time zone; add one, as in 12:00:00+01:00, or set a default with ?zone=+01:00";

impl Builder {
    pub(super) fn new(now: Timestamp, arrival: Option<Arrival>) -> Builder {
        Builder {
            dated: Vec::new(),
            undated: Vec::new(),
            is_local: false,
            names: HashSet::new(),
            now,
            ahead_ms: AHEAD_MAX,
            accepts_future: false,
            arrival,
            marks_binary: false,
        }
    }

    /// Returns the unit of a binary value.
    pub(super) fn binary_unit(&self, unit: Option<Arc<str>>) -> Option<Arc<str>> {
        if self.marks_binary {
            Some([BINARY, unit.as_deref().unwrap_or_default()].concat().into())
        } else {
            unit
        }
    }

    /// Returns true if a time is plausible for a measurement.
    pub(super) fn is_past(&self, time: MeasurementTime) -> bool {
        match time {
            MeasurementTime::At(time) => time.0 <= self.now.0.saturating_add(AHEAD_MAX),
            MeasurementTime::AfterArrival(_) => false,
            MeasurementTime::Local(_) => true,
        }
    }

    pub(super) fn is_too_new(&self, time: Timestamp) -> bool {
        time.0 > self.now.0.saturating_add(self.ahead_ms)
    }

    /// Returns the reason for rejecting a time that [is too new](Builder::is_too_new).
    pub(super) fn too_new(&self) -> String {
        format!(
            "more than {} ahead of the server clock; send prices or forecasts over HTTP with enough time, as in ?ahead=7d",
            ahead_limit(self.ahead_ms)
        )
    }

    pub(super) fn len(&self) -> usize {
        self.dated.len() + self.undated.len()
    }

    pub(super) fn clear(&mut self) {
        self.dated.clear();
        self.undated.clear();
    }

    /// Interns a name or unit, which may be given in two parts. Returns `None` if it is empty.
    pub(super) fn name(
        &mut self,
        place: &ErrorLocation<'_>,
        parts: [&str; 2],
    ) -> Result<Option<Arc<str>>, Refusal> {
        // Check before concatenating, because one long prefix can be shared by thousands of names.
        if parts[0].len() + parts[1].len() > NAME_MAX {
            return Err(place.reject(format_args!("name or unit is longer than {NAME_MAX} bytes")));
        }
        let joined: Cow<'_, str> = match parts {
            [text, ""] | ["", text] => text.into(),
            parts => parts.concat().into(),
        };
        let text = joined.trim();
        if text.is_empty() {
            return Ok(None);
        }
        if let Some(name) = self.names.get(text) {
            return Ok(Some(Arc::clone(name)));
        }
        let name = Arc::from(text);
        self.names.insert(Arc::clone(&name));
        Ok(Some(name))
    }

    /// Adds a reading. `place` is the location of its time, for error messages.
    pub(super) fn add(
        &mut self,
        place: &ErrorLocation<'_>,
        time: MeasurementTime,
        name: Option<Arc<str>>,
        value: Value,
        unit: Option<Arc<str>>,
    ) -> Result<(), Refusal> {
        if self.len() == READINGS_MAX {
            let refusal = place.reject(format_args!("more than {READINGS_MAX} readings in one batch"));
            return Err(Refusal { status: StatusCode::PayloadTooLarge, ..refusal });
        }
        let is_local = matches!(time, MeasurementTime::Local(_));
        if self.len() == 0 {
            self.is_local = is_local;
        } else if self.is_local != is_local {
            return Err(place.reject("cannot mix times with and without a time zone"));
        }
        let time = match (time, self.arrival.and_then(|arrival| arrival.zone)) {
            (MeasurementTime::Local(clock), Some(zone)) => MeasurementTime::At(zone.time(clock)),
            _ => time,
        };
        if self.arrival.is_some() {
            self.check(place, time)?;
        }
        let (readings, time) = match time {
            MeasurementTime::At(time) => (&mut self.dated, time),
            MeasurementTime::AfterArrival(count) | MeasurementTime::Local(count) => {
                (&mut self.undated, Timestamp(count))
            }
        };
        readings.push(Reading { time, name, value, unit });
        Ok(())
    }

    /// Rejects times that would put a new reading at the wrong position in the series.
    fn check(&self, place: &ErrorLocation<'_>, time: MeasurementTime) -> Result<(), Refusal> {
        match time {
            MeasurementTime::At(time) if self.is_too_new(time) && !self.accepts_future => {
                Err(place.reject(self.too_new()))
            }
            MeasurementTime::AfterArrival(delay) if delay > self.ahead_ms && !self.accepts_future => {
                Err(place.reject(self.too_new()))
            }
            // A single local time without a zone is replaced by the arrival time. Several different ones would become
            // indistinguishable.
            MeasurementTime::Local(clock)
                if self.undated.first().is_some_and(|first| first.time.0 != clock) =>
            {
                Err(place.reject(NO_ZONE))
            }
            _ => Ok(()),
        }
    }

    /// Treats the readings after a time as if they had no timestamp.
    pub(super) fn undate_after(&mut self, latest: Timestamp) {
        let later = self.dated.extract_if(.., |reading| reading.time > latest);
        self.undated.extend(later.map(|reading| Reading { time: Timestamp(0), ..reading }));
    }

    /// Returns true if a reading's offset from the arrival time is too far ahead.
    pub(super) fn has_far_offsets(&self) -> bool {
        !self.is_local && self.undated.iter().any(|reading| reading.time.0 > AHEAD_MAX)
    }

    /// Gives the arrival time to those readings.
    pub(super) fn clear_far_offsets(&mut self) {
        for reading in self.undated.iter_mut().filter(|reading| reading.time.0 > AHEAD_MAX) {
            reading.time = Timestamp(0);
        }
    }

    /// Returns the start of a span that ends at `last`, if it is computed from the offsets as they are written.
    pub(super) fn start_as_written(&self, last: Timestamp) -> Option<Timestamp> {
        let offsets = || self.undated.iter().map(|reading| reading.time.0);
        let length = offsets().max()?.saturating_sub(offsets().min()?);
        let oldest = Timestamp(last.0.saturating_sub(length));
        self.dated.iter().map(|reading| reading.time).chain([oldest]).min()
    }

    /// Returns the span of a new batch, or `None` if every reading has the arrival time.
    pub(super) fn span(self, arrival: Arrival) -> Result<Option<MeasuredSpan>, Refusal> {
        let newest = |readings: &[Reading]| readings.iter().map(|reading| reading.time.0).max();
        let is_relative = !self.is_local && self.undated.iter().any(|reading| reading.time.0 != 0);
        let last = match (newest(&self.dated), newest(&self.undated)) {
            (None, None) => return Ok(None),
            (None, Some(_)) if arrival.time.is_none() && !is_relative => return Ok(None),
            (Some(_), Some(_)) if arrival.time.is_some() => {
                return Err(Refusal::attribute(
                    "time",
                    "cannot be used when only some readings have their own time",
                ));
            }
            (Some(dated), None) => dated,
            (None, Some(_)) if self.is_local => arrival.time.unwrap_or(arrival.at).0,
            (None, Some(delay)) => arrival.time.unwrap_or(arrival.at).0 + delay,
            // Measurement precedes arrival, so the undated readings are the newest. This lets `readings` recover their
            // reference time from the span.
            (Some(dated), Some(delay)) => dated.max(arrival.at.0 + delay),
        };
        let readings = self.readings(Timestamp(last));
        Ok(readings.first().map(|oldest| MeasuredSpan { first: oldest.time, last: Timestamp(last) }))
    }

    /// Returns the readings, all set to `time`.
    pub(super) fn readings_at(self, time: Timestamp) -> Vec<Reading> {
        let readings = self.dated.into_iter().chain(self.undated);
        readings.map(|reading| Reading { time, ..reading }).collect()
    }

    /// Returns the readings, oldest first. `last` is the time of the newest.
    pub(super) fn readings(self, last: Timestamp) -> Vec<Reading> {
        let Builder { dated: mut readings, mut undated, .. } = self;
        let newest = undated.iter().map(|reading| reading.time.0).max().unwrap_or_default();
        for reading in &mut undated {
            reading.time = Timestamp(reading.time.0.saturating_sub(newest).saturating_add(last.0));
        }
        readings.append(&mut undated);
        readings.sort_by_key(|reading| reading.time);
        readings
    }
}
