//! Durations and times in searches and campaigns.

use banyan_codec::readings;
use banyan_model::Timestamp;

/// Parses a duration such as `24h` into milliseconds.
///
/// # Errors
/// The text is not such a duration.
pub fn duration_ms(text: &str) -> Result<u64, String> {
    let duration = readings::duration(text).filter(|duration| duration.months == 0 && !duration.negative);
    duration
        .map(|duration| duration.millis)
        .ok_or_else(|| "expected a duration such as 30m, 24h or 7d".to_owned())
}

/// Parses a time, a date or a duration before `now`.
///
/// # Errors
/// The text is none of these.
pub fn point_ms(text: &str, now: Timestamp) -> Result<i64, String> {
    let time = readings::point_in_time(text, now).map(|time| time.0);
    time.ok_or_else(|| {
        "expected a duration such as 1d, a date, or a time such as 2026-03-01T12:00:00Z".to_owned()
    })
}

/// Parses a window such as `01:00-05:00` into minutes after midnight.
///
/// # Errors
/// The text is not such a window.
pub fn window(text: &str) -> Result<(u32, u32), String> {
    let minutes = |time: &str| {
        let (hours, minutes) = time.trim().split_once(':')?;
        let (hours, minutes): (u32, u32) = (hours.parse().ok()?, minutes.parse().ok()?);
        (hours < 24 && minutes < 60).then_some(hours * 60 + minutes)
    };
    let times =
        text.split_once(['-', '\u{2013}']).and_then(|(from, to)| Some((minutes(from)?, minutes(to)?)));
    times.ok_or_else(|| format!("{text:?} is not a time range such as 01:00-05:00"))
}
