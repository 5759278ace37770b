//! Time zones with daylight saving time, from the IANA database that `jiff` bundles.

use super::Zone;
use banyan_model::Timestamp;
use jiff::tz::{self, AmbiguousOffset, Offset};
use std::{
    collections::HashMap,
    fmt,
    sync::{LazyLock, OnceLock},
};

/// The zones by their lowercase names. Each is loaded when it is first used.
static NAMED: LazyLock<HashMap<String, OnceLock<Option<tz::TimeZone>>>> = LazyLock::new(|| {
    tz::db().available().map(|name| (name.as_str().to_ascii_lowercase(), OnceLock::new())).collect()
});

/// A named time zone or a fixed UTC offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeZone(Rules);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rules {
    /// Milliseconds by which local time is ahead of UTC.
    Fixed(i64),
    Named(&'static tz::TimeZone),
}

/// The points in time at which a clock shows a local time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Occurrence {
    Once(Timestamp),
    /// The clock is set back, and shows the time twice.
    Twice(Timestamp, Timestamp),
    /// The clock is set forward past the time. Without that change, it would have shown the time at this point.
    Never(Timestamp),
}

impl TimeZone {
    /// Coordinated Universal Time.
    pub const UTC: TimeZone = TimeZone(Rules::Fixed(0));

    /// Parses an IANA name such as `Europe/Berlin`, in any letter case, or an offset such as `+01:00` or `Z`.
    pub fn parse(text: &str) -> Option<TimeZone> {
        if let Some(offset) = Zone::parse(text) {
            return Some(TimeZone::fixed(-offset.time(0).0));
        }
        let (name, zone) = NAMED.get_key_value(&text.trim().to_ascii_lowercase())?;
        zone.get_or_init(|| tz::db().get(name).ok()).as_ref().map(|zone| TimeZone(Rules::Named(zone)))
    }

    pub(super) fn fixed(ahead_ms: i64) -> TimeZone {
        TimeZone(Rules::Fixed(ahead_ms))
    }

    pub(super) fn is_fixed(self) -> bool {
        matches!(self.0, Rules::Fixed(_))
    }

    /// Returns the UTC offset at a point in time.
    pub fn offset_at(self, time: Timestamp) -> Zone {
        Zone::ahead_by(self.local(time) - time.0)
    }

    /// Returns the local time at a point in time, in milliseconds since 1970 as if it were UTC.
    pub(super) fn local(self, time: Timestamp) -> i64 {
        time.0
            + match self.0 {
                Rules::Fixed(ahead) => ahead,
                Rules::Named(zone) => millis(zone.to_offset(clamped(time.0))),
            }
    }

    pub(super) fn occurrence(self, local: i64) -> Occurrence {
        let zone = match self.0 {
            Rules::Fixed(ahead) => return Occurrence::Once(Timestamp(local - ahead)),
            Rules::Named(zone) => zone,
        };
        let at = |offset| Timestamp(local - millis(offset));
        match zone.to_ambiguous_timestamp(Offset::UTC.to_datetime(clamped(local))).offset() {
            AmbiguousOffset::Unambiguous { offset } => Occurrence::Once(at(offset)),
            AmbiguousOffset::Fold { before, after } => Occurrence::Twice(at(before), at(after)),
            AmbiguousOffset::Gap { before, .. } => Occurrence::Never(at(before)),
        }
    }

    /// Returns the first point in time at which a clock shows a local time, or would have shown a skipped one.
    pub(super) fn earliest(self, local: i64) -> Timestamp {
        let (Occurrence::Once(time) | Occurrence::Twice(time, _) | Occurrence::Never(time)) =
            self.occurrence(local);
        time
    }
}

/// Returns the local time at a point in time, in milliseconds since 1970 as if it were UTC.
pub fn local_millis(zone: TimeZone, time: Timestamp) -> i64 {
    zone.local(time)
}

/// Formats a time as the clock of a zone shows it, with its offset: `2026-01-01T00:00:00+01:00`.
pub fn local_time_text(zone: TimeZone, time: Timestamp) -> String {
    let ahead = zone.local(time) - time.0;
    // The offsets of local mean times have seconds, which the format lacks.
    if ahead == 0 || ahead % 60_000 != 0 {
        return time.to_string();
    }
    Timestamp(time.0 + ahead).to_string().replace('Z', &TimeZone::fixed(ahead).to_string())
}

impl fmt::Display for TimeZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Rules::Fixed(0) => f.write_str("UTC"),
            Rules::Fixed(ahead) => {
                let minutes = ahead.abs() / 60_000;
                write!(f, "{}{:02}:{:02}", if ahead < 0 { '-' } else { '+' }, minutes / 60, minutes % 60)
            }
            Rules::Named(zone) => f.write_str(zone.iana_name().unwrap_or_default()),
        }
    }
}

impl From<Zone> for TimeZone {
    fn from(offset: Zone) -> TimeZone {
        TimeZone::fixed(-offset.time(0).0)
    }
}

fn millis(offset: Offset) -> i64 {
    i64::from(offset.seconds()) * 1_000
}

fn clamped(millis: i64) -> jiff::Timestamp {
    let limit = if millis < 0 { jiff::Timestamp::MIN } else { jiff::Timestamp::MAX };
    jiff::Timestamp::from_millisecond(millis).unwrap_or(limit)
}
