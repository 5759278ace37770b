//! Parses times and durations in query parameters.

use super::{
    TimeZone,
    time::{self, MeasurementTime},
};
use crate::lexical;
use banyan_model::{Timestamp, time::XsdDuration};

const UNITS: [(&str, u64); 6] =
    [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000), ("w", 7 * 86_400_000)];

/// Parses a duration: `15m`, `1h`, `7d`, or an xsd:duration such as `PT1H` or `P1M`.
pub fn duration(text: &str) -> Option<XsdDuration> {
    if text.starts_with('P') {
        return lexical::duration(text);
    }
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let (_, unit) = UNITS.into_iter().find(|(name, _)| *name == unit)?;
    let millis = number.parse::<u64>().ok()?.checked_mul(unit)?;
    Some(XsdDuration { negative: false, months: 0, millis })
}

/// Parses a point in time: a timestamp, a date, or a duration before `now`, such as `7d`. The default zone is UTC.
pub fn point_in_time(text: &str, now: Timestamp) -> Option<Timestamp> {
    point_in_time_in(text, now, TimeZone::UTC)
}

/// Like [`point_in_time`], with this default zone. Both also accept `now` and `now-6h`.
pub fn point_in_time_in(text: &str, now: Timestamp, zone: TimeZone) -> Option<Timestamp> {
    if text == "now" {
        return Some(now);
    }
    if let Some(span) = duration(text.strip_prefix("now-").unwrap_or(text)) {
        return now.checked_add(XsdDuration { negative: true, ..span });
    }
    match time::read(text).ok()? {
        MeasurementTime::At(time) => Some(time),
        MeasurementTime::Local(clock) => Some(zone.earliest(clock)),
        // In a reading, a time in 1970 comes from an unset clock. In a query, it is a common way to select everything.
        MeasurementTime::AfterArrival(_) if text.ends_with('Z') => Timestamp::parse(text),
        MeasurementTime::AfterArrival(_) => {
            Timestamp::parse(&format!("{text}T00:00:00Z")).map(|midnight| zone.earliest(midnight.0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_in_time_is_a_timestamp_a_date_or_a_duration_ago() {
        let now = Timestamp::parse("2026-12-23T12:00:00Z").unwrap();
        for (text, expected) in [
            ("2026-12-01T00:00:00+01:00", Some("2026-11-30T23:00:00Z")),
            ("2026-12-01", Some("2026-12-01T00:00:00Z")),
            ("2026-12-01 12:30", Some("2026-12-01T12:30:00Z")),
            ("1798027200", Some("2026-12-23T12:00:00Z")),
            ("7d", Some("2026-12-16T12:00:00Z")),
            ("now", Some("2026-12-23T12:00:00Z")),
            ("now-6h", Some("2026-12-23T06:00:00Z")),
            ("90m", Some("2026-12-23T10:30:00Z")),
            ("P1M", Some("2026-11-23T12:00:00Z")),
            ("99999999999999999999d", None),
            ("1970-01-01T00:00:00Z", Some("1970-01-01T00:00:00Z")),
            ("1970-01-01", Some("1970-01-01T00:00:00Z")),
            ("7", None),
            ("d", None),
            ("yesterday", None),
            ("", None),
        ] {
            assert_eq!(point_in_time(text, now).map(|at| at.to_string()).as_deref(), expected, "{text}");
        }
    }
}
