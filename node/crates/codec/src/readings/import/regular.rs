//! Imports a [regular](crate::readings::regular) table without the search for its layout, with the same result.

use super::{Context, periods::PERIODS_MIN, points::Repeats, timeline, words};
use crate::readings::{Reading, regular::Regular};
use banyan_model::Refusal;

/// Returns false, and imports nothing, unless the content is a regular table that leaves nothing to interpret.
pub(super) fn read(bytes: &[u8], context: &mut Context<'_>) -> Result<bool, Refusal> {
    let options = context.options;
    let is_allowed = !options.describes_table() && options.encoding.is_none();
    let Some(table) = is_allowed.then(|| Regular::read(bytes)).flatten() else { return Ok(false) };
    // The general importer decides which early years are plausible.
    let is_valid = |end: &Reading| end.time.0 > 0 && timeline::check(end.time, context).is_ok();
    let ends = [table.readings.first(), table.readings.last()];
    if !(table.is_list() || is_unambiguous(&table)) || !ends.into_iter().flatten().all(is_valid) {
        return Ok(false);
    }
    for (property, value) in [("format", "CSV"), ("separator", ","), ("header", "line 1"), ("time", "time")] {
        context.understood(property, value);
    }
    if !table.is_list() {
        context.columns = table.columns().map(str::to_owned).collect();
    }
    let points = &mut context.points;
    points.repeats = Repeats::Keep;
    points.reserve(table.readings.len());
    let mut previous = None;
    for Reading { time, name, value, unit } in table.readings {
        let (series, unit_id) = match &previous {
            Some((known_name, known_unit, ids)) if (known_name, known_unit) == (&name, &unit) => *ids,
            _ => {
                let text = name.as_deref().unwrap_or_default();
                let ids =
                    (points.series_id(text, text)?, points.unit_id(unit.as_deref().unwrap_or_default())?);
                previous = Some((name, unit, ids));
                ids
            }
        };
        points.add(0, time, series, value, unit_id)?;
    }
    Ok(true)
}

/// Returns true if each column is one series, and no value can be repeated or be a time.
fn is_unambiguous(table: &Regular<'_>) -> bool {
    let names: Vec<&str> = table.columns().take(PERIODS_MIN).collect();
    let is_series = |(index, name): (usize, &&str)| {
        !name.contains(':') && !words::is_time(name) && !names[..index].contains(name)
    };
    !table.has_equal_times && names.len() < PERIODS_MIN && names.iter().enumerate().all(is_series)
}
