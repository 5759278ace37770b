//! Parses times in the formats that devices and spreadsheets produce.
//!
//! Device clocks are often unreliable: they count from 1970 until they are synchronized, and local times may lack a
//! zone.

use super::number::{CommaMeaning, NumberText};
use banyan_model::Timestamp;

/// Lowercase names of members or columns that hold the time.
const NAMES: [&str; 5] = ["time", "ts", "timestamp", "datetime", "received_at"];

const HOUR: i64 = 3_600_000;

/// Smaller numbers are not treated as Unix timestamps (the threshold is in 1978, as in RFC 8428 4.5.3).
pub(super) const SECONDS_MIN: f64 = 268_435_456.0;

/// Time of a reading, as far as the content specifies it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum MeasurementTime {
    At(Timestamp),
    /// Offset from the arrival time in milliseconds, usually 0 or negative.
    AfterArrival(i64),
    /// A local time without a zone, in milliseconds since 1970 as if it were UTC.
    Local(i64),
}

pub(super) const ON_ARRIVAL: MeasurementTime = MeasurementTime::AfterArrival(0);

/// A UTC offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Zone {
    /// Milliseconds by which local time is ahead of UTC.
    ahead: i64,
}

impl Zone {
    /// Reads `+01:00` or `Z`.
    pub fn parse(text: &str) -> Option<Zone> {
        let zone = normal_zone(text.trim()).filter(|zone| !zone.is_empty())?;
        let midnight = Timestamp::parse(&format!("2000-01-01T00:00:00{zone}"))?;
        Some(Zone { ahead: NEW_YEAR_2000 - midnight.0 })
    }

    pub(super) fn ahead_by(millis: i64) -> Zone {
        Zone { ahead: millis }
    }

    pub(super) fn time(self, local: i64) -> Timestamp {
        Timestamp(local - self.ahead)
    }
}

/// 2000-01-01T00:00:00Z.
pub(super) const NEW_YEAR_2000: i64 = 946_684_800_000;

/// Returns true if a member or column with this name holds the time.
pub(super) fn is_name(name: &str) -> bool {
    NAMES.iter().any(|known| name.eq_ignore_ascii_case(known))
}

/// Returns false if a message need not be parsed for timestamps, which is much cheaper to find out.
pub fn may_have_times(media_type: &str, bytes: &[u8]) -> bool {
    if media_type != "application/json" {
        // Content of other media types is almost always a single value.
        return media_type.contains("json") || media_type.contains("csv");
    }
    let is_time = |name: &[u8]| {
        NAMES.iter().chain(&["t", "bt"]).any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
    };
    // An escape sequence can hide a name. Without any, every name is the text between two quotes.
    bytes.contains(&b'\\') || bytes.split(|byte| *byte == b'"').skip(1).step_by(2).any(is_time)
}

/// Reads a time: `2026-12-23T12:00:00Z`, `23.12.2026 12:00`, seconds or milliseconds since 1970.
pub(super) fn read(text: &str) -> Result<MeasurementTime, String> {
    if let [b'0'..=b'9', _, _, _, b'-', .., b'Z'] = text.as_bytes()
        && let Some(at) = Timestamp::parse(text)
    {
        return Ok(if is_unset(at) { ON_ARRIVAL } else { MeasurementTime::At(at) });
    }
    let text = text.trim();
    if let NumberText::Number(number) = NumberText::read(text, CommaMeaning::Decimal) {
        return Ok(since_1970(number.to_f64()));
    }
    if is_clock(text) {
        return Ok(ON_ARRIVAL);
    }
    let (date, rest) = text.split_at(text.find(['T', 't', ' ']).unwrap_or(text.len()));
    let date = normal_date(date)?.ok_or_else(|| invalid_time(text))?;
    let (clock, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-', 'U', 'G']).unwrap_or(rest.len()));
    let clock = normal_clock(clock.trim_start_matches(['T', 't']).trim());
    let zone = normal_zone(zone.trim()).ok_or_else(|| invalid_time(text))?;
    let at = Timestamp::parse(&format!("{date}T{clock}{zone}")).ok_or_else(|| invalid_time(text))?;
    Ok(match zone.is_empty() {
        _ if is_unset(at) => ON_ARRIVAL,
        true => MeasurementTime::Local(at.0),
        false => MeasurementTime::At(at),
    })
}

/// Interprets a Unix timestamp as seconds, milliseconds, microseconds or nanoseconds, whichever gives a plausible year.
pub(super) fn since_1970(number: f64) -> MeasurementTime {
    let millis = match number.abs() {
        1e17.. => number / 1e6,
        1e14.. => number / 1e3,
        1e11.. => number,
        SECONDS_MIN.. => number * 1e3,
        _ => return ON_ARRIVAL,
    };
    MeasurementTime::At(from_millis(millis))
}

/// Converts milliseconds to a timestamp, clamped to the supported range.
pub(super) fn from_millis(millis: f64) -> Timestamp {
    // The cast saturates.
    Timestamp(millis.round() as i64).clamp(Timestamp::FIRST, Timestamp::LAST)
}

/// Returns true for times from a clock that has not been set.
pub(super) fn is_unset(at: Timestamp) -> bool {
    (0..365 * 24 * HOUR).contains(&at.0)
}

fn invalid_time(text: &str) -> String {
    let text: String = text.chars().take(40).collect();
    format!("invalid time {text:?}; expected a time such as 2026-12-23T12:00:00Z or 1766448000")
}

/// Returns true for `12:00` and `12:00:00`.
fn is_clock(text: &str) -> bool {
    text.contains(':') && text.split(':').all(|part| matches!(part.len(), 1..=2) && is_digits(part))
}

/// Normalizes `YYYY-MM-DD`, `YYYY/MM/DD` or `DD.MM.YYYY` to `YYYY-MM-DD`. Fails if the order of day and month is
/// ambiguous, and returns `None` for anything else.
fn normal_date(text: &str) -> Result<Option<String>, String> {
    let parts: Vec<&str> = text.split(['-', '/', '.']).collect();
    let [first, second, third] = parts[..] else { return Ok(None) };
    if !parts.iter().all(|part| is_digits(part)) {
        return Ok(None);
    }
    Ok(match (first.len(), third.len()) {
        (4, 1..=2) => Some(format!("{first}-{second:0>2}-{third:0>2}")),
        (1..=2, 4) if text.contains('.') => Some(format!("{third}-{second:0>2}-{first:0>2}")),
        (1..=2, 4) => {
            return Err(format!(
                "ambiguous date {text}: it could start with the day or the month; use YYYY-MM-DD, such as {third}-12-31"
            ));
        }
        _ => None,
    })
}

/// Normalizes a time of day that may lack seconds or a leading zero to `hh:mm:ss`, keeping any fraction.
fn normal_clock(text: &str) -> String {
    let text = text.replace(',', ".");
    match text.split(':').collect::<Vec<_>>()[..] {
        [""] => "00:00:00".to_owned(),
        [hour, minute] => format!("{hour:0>2}:{minute}:00"),
        [hour, minute, second] => format!("{hour:0>2}:{minute}:{second}"),
        _ => text,
    }
}

/// Normalizes a zone to the xsd:dateTime form. Returns `None` if it is invalid. An empty zone stays empty.
fn normal_zone(text: &str) -> Option<String> {
    let is_utc = ["z", "utc", "gmt"].iter().any(|name| text.eq_ignore_ascii_case(name));
    match text.as_bytes() {
        [] => Some(String::new()),
        _ if is_utc => Some("Z".to_owned()),
        [b'+' | b'-', _, _] => Some(format!("{text}:00")),
        [b'+' | b'-', _, _, b'0'..=b'9', b'0'..=b'9'] if text.is_ascii() => {
            Some(format!("{}:{}", &text[..3], &text[3..]))
        }
        [b'+' | b'-', ..] => Some(text.to_owned()),
        _ => None,
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_devices_and_spreadsheets_write_them() {
        let noon = Timestamp::parse("2026-12-23T12:00:00Z").unwrap();
        for text in [
            "2026-12-23T12:00:00Z",
            "2026-12-23T12:00:00.000000+00:00",
            "2026-12-23 13:00:00+01:00",
            "2026-12-23 13:00 +0100",
            "2026-12-23T10:00-02",
            "2026/12/23 12:00 UTC",
            "23.12.2026 12:00:00 GMT",
            "1798027200",
            "1798027200.000",
            "1798027200000",
            "1798027200000000",
            "1798027200000000000",
        ] {
            assert_eq!(read(text), Ok(MeasurementTime::At(noon)), "{text}");
        }
        for text in ["2026-12-23T12:00:00", "2026-12-23 12:00", "23.12.2026 12:00", "23.12.2026 12:00:00,0"] {
            assert_eq!(read(text), Ok(MeasurementTime::Local(noon.0)), "{text}");
        }
        let morning = Timestamp::parse("2026-01-02T09:05:00Z").unwrap();
        assert_eq!(read("2.1.2026 9:05"), Ok(MeasurementTime::Local(morning.0)));
        assert_eq!(read("2026-01-02"), Ok(MeasurementTime::Local(morning.0 - 9 * HOUR - 5 * 60_000)));
    }

    #[test]
    fn an_unset_clock_falls_back_to_the_arrival_time() {
        for text in
            ["1970-01-01T00:00:07", "1970-01-02T00:00:00Z", "35", "0", "-5", "86400000", "17:00", "9:05:30"]
        {
            assert_eq!(read(text), Ok(ON_ARRIVAL), "{text}");
        }
        let before = Timestamp::parse("1965-07-01T00:00:00Z").unwrap();
        assert_eq!(read("1965-07-01T00:00:00Z"), Ok(MeasurementTime::At(before)));
    }

    #[test]
    fn an_invalid_time_is_rejected_with_the_cause() {
        for (text, cause) in [
            ("yesterday", "invalid time"),
            ("", "invalid time"),
            ("2026-13-01T00:00:00Z", "invalid time"),
            ("2026-12-23T12:00:00+1", "invalid time"),
            ("2026-12-23T12:00:00 Uhr", "invalid time"),
            ("é026-12-23", "invalid time"),
            ("2026-12-23T12:00:00+é1", "invalid time"),
            ("12/11/2026 12:00", "the day or the month"),
        ] {
            let reason = read(text).unwrap_err();
            assert!(reason.contains(cause), "{text}: {reason}");
        }
    }

    #[test]
    fn zones_are_utc_offsets() {
        for (text, hours) in [("+01:00", Some(1)), ("Z", Some(0)), ("-0230", None), ("Europe/Berlin", None)] {
            let local = Zone::parse(text).map(|zone| zone.time(0).0 / HOUR);
            match hours {
                Some(hours) => assert_eq!(local, Some(-hours), "{text}"),
                None if text.starts_with('-') => assert_eq!(Zone::parse(text).unwrap().time(0).0, 9_000_000),
                None => assert_eq!(Zone::parse(text), None),
            }
        }
    }
}
