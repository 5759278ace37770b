//! The query of a DELETE of readings.

use super::{
    criteria::{once, pairs, refuse},
    selection::{time_in, zone},
};
use banyan_codec::readings::{Deletion, FORECAST_MAX_MS};
use banyan_model::{Refusal, Timestamp, readings::MeasuredSpan};

/// Parses the range and the names to delete. Without `until`, the range ends now.
pub(crate) fn read(query: &str, now: Timestamp) -> Result<Deletion, Refusal> {
    let zone = zone(query)?;
    let mut since = None;
    let mut until = None;
    let mut names = Vec::new();
    for pair in pairs(query) {
        let (name, value) = pair?;
        match &*name {
            "since" => once(&mut since, &name, time_in(&name, &value, now, zone)?)?,
            "until" => once(&mut until, &name, time_in(&name, &value, now, zone)?)?,
            "name" => names.push(value),
            "zone" => {}
            _ => return Err(refuse(&name, "unknown parameter; expected since, until, name or zone")),
        }
    }
    if since.is_none() && until.is_none() && names.is_empty() {
        return Err(refuse(
            "readings",
            "select the readings with since, until or name; to delete all, delete the container",
        ));
    }
    let last = until.map_or(now.0, |until| (until.0 - 1).min(now.0 + FORECAST_MAX_MS));
    let span = MeasuredSpan { first: since.unwrap_or(Timestamp::FIRST), last: Timestamp(last) };
    if span.first > span.last {
        return Err(refuse("since", "must be before until, which defaults to now"));
    }
    Ok(Deletion::new(span, names))
}
