//! Collects and checks the readings of a batch while its content is parsed.

use super::{Reading, Value, Zone, place::Place, reading::BINARY, time::MeasurementTime};
use banyan_model::{Refusal, StatusCode, Timestamp, readings::MeasuredSpan};
use std::{borrow::Cow, collections::HashSet, sync::Arc};

/// Maximum number of readings in a batch.
pub const READINGS_MAX: usize = 10_000;

/// Longest name or unit, in octets.
pub(super) const NAME_MAX: usize = 256;

/// Time that a clock may be ahead of ours, in milliseconds.
pub(super) const AHEAD_MAX: i64 = 86_400_000;

/// The arrival of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Arrival {
    /// Time by our clock.
    pub at: Timestamp,
    /// Time of the readings that have none of their own, if the sender says it beside the content.
    pub time: Option<Timestamp>,
    /// Zone of clocks that name none.
    pub zone: Option<Zone>,
}

/// Readings while their content is read.
pub(super) struct Builder {
    /// Readings whose time the content names.
    pub(super) dated: Vec<Reading>,
    /// The others. Their times count from a point that is still unknown.
    pub(super) undated: Vec<Reading>,
    /// True if that point is the zone of a clock, not the arrival.
    pub(super) is_local: bool,
    pub(super) names: HashSet<Arc<str>>,
    /// Time after which no reading can be measured.
    pub(super) time_max: Timestamp,
    /// `None` for content that is stored already.
    pub(super) arrival: Option<Arrival>,
    /// True if the units of binary values start with [`BINARY`].
    pub(super) marks_binary: bool,
}

/// Reason to stop reading.
pub(super) enum Stop {
    /// The content has another purpose.
    NoReadings,
    Refused(Refusal),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Stop {
        Stop::Refused(refusal)
    }
}

pub(super) const TOO_NEW: &str = "more than a day ahead of the clock of this server";

pub(super) const NO_ZONE: &str = "names no zone; write it as 12:00:00+01:00, or for all: ?zone=+01:00";

impl Builder {
    pub(super) fn new(now: Timestamp, arrival: Option<Arrival>) -> Builder {
        Builder {
            dated: Vec::new(),
            undated: Vec::new(),
            is_local: false,
            names: HashSet::new(),
            time_max: Timestamp(now.0.saturating_add(AHEAD_MAX)),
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

    /// Returns true if a time can be that of a measurement.
    pub(super) fn is_past(&self, time: MeasurementTime) -> bool {
        match time {
            MeasurementTime::At(time) => time <= self.time_max,
            MeasurementTime::AfterArrival(_) => false,
            MeasurementTime::Local(_) => true,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.dated.len() + self.undated.len()
    }

    pub(super) fn clear(&mut self) {
        self.dated.clear();
        self.undated.clear();
    }

    /// Returns the shared copy of a name or unit, which may come in two parts; `None` for an empty one.
    pub(super) fn name(&mut self, place: &Place<'_>, parts: [&str; 2]) -> Result<Option<Arc<str>>, Refusal> {
        // A first part can belong to thousands of names.
        if parts[0].len() + parts[1].len() > NAME_MAX {
            return Err(place.refuse(format_args!("a name or unit with more than {NAME_MAX} octets")));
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

    /// Adds a reading. `place` is that of its time.
    pub(super) fn add(
        &mut self,
        place: &Place<'_>,
        time: MeasurementTime,
        name: Option<Arc<str>>,
        value: Value,
        unit: Option<Arc<str>>,
    ) -> Result<(), Refusal> {
        if self.len() == READINGS_MAX {
            let refusal = place.refuse(format_args!("more than {READINGS_MAX} readings in one batch"));
            return Err(Refusal { status: StatusCode::PayloadTooLarge, ..refusal });
        }
        let is_local = matches!(time, MeasurementTime::Local(_));
        if self.len() == 0 {
            self.is_local = is_local;
        } else if self.is_local != is_local {
            return Err(place.refuse("some of the times have a zone, others have none"));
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

    /// Refuses times that would put a new reading into a wrong place.
    fn check(&self, place: &Place<'_>, time: MeasurementTime) -> Result<(), Refusal> {
        match time {
            MeasurementTime::At(time) if time > self.time_max => Err(place.refuse(TOO_NEW)),
            MeasurementTime::AfterArrival(delay) if delay > AHEAD_MAX => Err(place.refuse(TOO_NEW)),
            // One clock without a zone counts as the arrival. Several times of it would be told apart no more.
            MeasurementTime::Local(clock)
                if self.undated.first().is_some_and(|first| first.time.0 != clock) =>
            {
                Err(place.refuse(NO_ZONE))
            }
            _ => Ok(()),
        }
    }

    /// Returns the span of a new batch, unless all its readings have the time of the arrival.
    pub(super) fn span(self, arrival: Arrival) -> Result<Option<MeasuredSpan>, Refusal> {
        let newest = |readings: &[Reading]| readings.iter().map(|reading| reading.time.0).max();
        let is_relative = !self.is_local && self.undated.iter().any(|reading| reading.time.0 != 0);
        let last = match (newest(&self.dated), newest(&self.undated)) {
            (None, None) => return Ok(None),
            (None, Some(_)) if arrival.time.is_none() && !is_relative => return Ok(None),
            (Some(_), Some(_)) if arrival.time.is_some() => {
                return Err(Refusal::attribute("time", "some of the readings have a time of their own"));
            }
            (Some(dated), None) => dated,
            (None, Some(_)) if self.is_local => arrival.time.unwrap_or(arrival.at).0,
            (None, Some(delay)) => arrival.time.unwrap_or(arrival.at).0 + delay,
            // What arrived was measured before: so the readings without a time are the newest, and `readings` finds
            // the arrival again.
            (Some(dated), Some(delay)) => dated.max(arrival.at.0 + delay),
        };
        let readings = self.readings(Timestamp(last));
        Ok(readings.first().map(|oldest| MeasuredSpan { first: oldest.time, last: Timestamp(last) }))
    }

    /// Returns the readings with the same time for all.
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
