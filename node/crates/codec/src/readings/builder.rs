//! Collects and checks the readings of a batch while its content is parsed.

use super::{Reading, Value, Zone, place::ErrorLocation, reading::BINARY, time::MeasurementTime};
use banyan_model::{Refusal, StatusCode, Timestamp, readings::MeasuredSpan};
use std::{borrow::Cow, collections::HashSet, sync::Arc};

/// Maximum number of readings in a batch.
pub const READINGS_MAX: usize = 10_000;

/// Maximum length of a name or unit, in bytes.
pub(super) const NAME_MAX: usize = 256;

/// Maximum length of the name of an InfluxDB series, which includes its tags.
pub(super) const LONG_NAME_MAX: usize = 4_096;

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

/// Which members of a JSON message are times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimeRules {
    /// A nested time applies to the whole message, as in all stored content without other rules.
    Released,
    /// A nested time applies only to its own object, and a small `t` outside SenML is a value.
    Own,
    /// No member is a time.
    None,
}

/// Accumulates readings during parsing.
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
    /// Maximum length of a name that a table repeats in each row.
    pub(super) row_name_max: usize,
    pub(super) time_rules: TimeRules,
    /// True if [`TimeRules::Released`] would give other readings.
    pub(super) needs_time_rules: bool,
    /// If set, readings of stored content with other names may be skipped.
    pub(super) selected_names: Option<Arc<[String]>>,
    /// The time of the last added reading, and the number of skipped ones.
    pub(super) last_time: Option<MeasurementTime>,
    pub(super) skipped: usize,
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

fn joined(parts: [&str; 2]) -> Cow<'_, str> {
    match parts {
        [text, ""] | ["", text] => text.into(),
        parts => parts.concat().into(),
    }
}

fn span_of(times: impl Iterator<Item = Timestamp> + Clone) -> Option<MeasuredSpan> {
    Some(MeasuredSpan { first: times.clone().min()?, last: times.max()? })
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
            row_name_max: NAME_MAX,
            time_rules: TimeRules::Released,
            needs_time_rules: false,
            selected_names: None,
            last_time: None,
            skipped: 0,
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
        self.dated.len() + self.undated.len() + self.skipped
    }

    pub(super) fn clear(&mut self) {
        self.dated.clear();
        self.undated.clear();
        (self.last_time, self.skipped) = (None, 0);
    }

    /// Counts a reading instead of adding it, and returns true, if its name is not selected and it cannot affect the others.
    /// It could by being invalid, or by having a new time, from which relative times may count.
    pub(super) fn skip(&mut self, time: MeasurementTime, parts: [&str; 2]) -> bool {
        let Some(selected) = &self.selected_names else { return false };
        let is_skipped = self.last_time == Some(time)
            && self.len() < READINGS_MAX
            && parts[0].len() + parts[1].len() <= NAME_MAX
            && {
                let name = joined(parts);
                !selected.iter().any(|own| own == name.trim())
            };
        self.skipped += usize::from(is_skipped);
        is_skipped
    }

    /// Interns a name or unit, which may be given in two parts. Returns `None` if it is empty.
    pub(super) fn name(
        &mut self,
        place: &ErrorLocation<'_>,
        parts: [&str; 2],
    ) -> Result<Option<Arc<str>>, Refusal> {
        self.name_up_to(NAME_MAX, place, parts)
    }

    /// Like [`Builder::name`], with another limit.
    pub(super) fn name_up_to(
        &mut self,
        length_max: usize,
        place: &ErrorLocation<'_>,
        parts: [&str; 2],
    ) -> Result<Option<Arc<str>>, Refusal> {
        // Check before concatenating, because one long prefix can be shared by thousands of names.
        if parts[0].len() + parts[1].len() > length_max {
            return Err(place.reject(format_args!("name or unit is longer than {length_max} bytes")));
        }
        let joined = joined(parts);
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
        self.last_time = Some(time);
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

    /// Returns the time of each reading if the undated ones count from `origin`.
    fn times(&self, origin: Timestamp) -> impl Iterator<Item = Timestamp> + Clone {
        let undated = self.undated.iter().map(move |reading| {
            if self.is_local { origin } else { Timestamp(origin.0.saturating_add(reading.time.0)) }
        });
        self.dated.iter().map(|reading| reading.time).chain(undated)
    }

    /// Like [`Builder::times`], but a time after `latest` comes from a wrong clock and is replaced by `origin`.
    fn plausible_times(
        &self,
        origin: Timestamp,
        latest: Timestamp,
    ) -> impl Iterator<Item = Timestamp> + Clone {
        self.times(origin).map(move |time| if time > latest { origin } else { time })
    }

    /// Returns the span of a new batch, or `None` if every reading has the arrival time. Also returns the
    /// [origin](super::origin) if the span does not determine it.
    pub(super) fn span(
        &self,
        arrival: Arrival,
    ) -> Result<(Option<MeasuredSpan>, Option<Timestamp>), Refusal> {
        if arrival.time.is_some() && !self.dated.is_empty() && !self.undated.is_empty() {
            return Err(Refusal::attribute(
                "time",
                "cannot be used when only some readings have their own time",
            ));
        }
        let origin = arrival.time.unwrap_or(arrival.at);
        let latest = Timestamp(if self.accepts_future {
            origin.max(arrival.at).0.saturating_add(AHEAD_MAX)
        } else {
            i64::MAX
        });
        let has_times = |span: &MeasuredSpan| {
            *span != MeasuredSpan::at(origin)
                || arrival.time.is_some()
                || self.dated.iter().any(|reading| reading.time <= latest)
        };
        let Some(span) = span_of(self.plausible_times(origin, latest)).filter(has_times) else {
            return Ok((None, None));
        };
        let newest_undated = self.times(origin).skip(self.dated.len()).max();
        let needs_origin = newest_undated.is_some_and(|time| time != span.last)
            || self.times(origin).any(|time| time > latest);
        Ok((Some(span), needs_origin.then_some(origin)))
    }

    /// Dates all readings from a stored origin, unless that contradicts the stored span.
    pub(super) fn date_from(&mut self, origin: Timestamp, span: MeasuredSpan) {
        let latest = span.last.max(Timestamp(origin.0.saturating_add(AHEAD_MAX)));
        let times: Vec<Timestamp> = self.plausible_times(origin, latest).collect();
        if span_of(times.iter().copied()) == Some(span) {
            self.dated.append(&mut self.undated);
            self.dated.iter_mut().zip(times).for_each(|(reading, time)| reading.time = time);
        }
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
