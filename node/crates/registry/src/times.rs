//! Durations and times in searches.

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
