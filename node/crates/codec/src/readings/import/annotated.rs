//! Imports the annotated CSV that InfluxDB 2 exports. Its series get the same names as in line protocol.

use super::{
    Context,
    grid::{Grid, Row},
    line_protocol::series_name,
    numbers,
    stamp::Stamp,
    timeline,
};
use crate::readings::{Value, place::ErrorLocation};
use banyan_model::Refusal;

/// Columns that describe the query instead of the series.
const QUERY_COLUMNS: [&str; 5] = ["", "result", "table", "_start", "_stop"];
const POINT_COLUMNS: [&str; 4] = ["_time", "_value", "_field", "_measurement"];

pub(super) fn is_annotated(grid: &Grid) -> bool {
    grid.rows().find(|row| !row.is_comment()).and_then(positions).is_some()
}

/// Returns the positions of [`POINT_COLUMNS`], if the row is a header.
fn positions(row: Row<'_>) -> Option<[usize; 4]> {
    let [time, value, field, measurement] =
        POINT_COLUMNS.map(|name| row.cells().position(|cell| cell == name));
    Some([time?, value?, field?, measurement?])
}

pub(super) fn read(grid: &Grid, context: &mut Context<'_>) -> Result<(), Refusal> {
    context.understood("format", "InfluxDB annotated CSV");
    let mut types = None;
    let mut header = None;
    for row in grid.rows() {
        let line = ErrorLocation::Line(row.line);
        if row.is_comment() {
            types = Some(row).filter(|row| row.cell(0) == "#datatype").or(types);
            continue;
        }
        if let Some(positions) = positions(row) {
            header = Some((row, positions));
            continue;
        }
        let Some((names, [time, value, field, measurement])) = header else { continue };
        if row.width != names.width {
            return Err(line.reject(format_args!("{} fields, but the header has {}", row.width, names.width)));
        }
        let text = row.cell(value);
        let declared = types.map(|types| types.cell(value));
        let value = match (declared, numbers::from_text(text)) {
            _ if text.is_empty() => continue,
            (Some("string"), _) => Value::Text(text.into()),
            (_, Some(number)) => Value::Number(number),
            _ if matches!(text, "true" | "false") => Value::Bool(text == "true"),
            _ if numbers::is_missing(text.trim_start_matches('+'), true) => continue,
            (None, _) => Value::Text(text.into()),
            (Some(declared), _) => {
                return Err(line.reject(format_args!("{} is not of type {declared}", super::quoted(text))));
            }
        };
        let options = context.options;
        let stamp = Stamp::parse(row.cell(time));
        let time =
            timeline::resolve("_time", &[stamp], |_| 0, options.zone, context)[0].map_err(|problem| {
                ErrorLocation::Member(&line, "_time").reject(problem.explain(row.cell(time), options))
            })?;
        let is_tag = |(name, value): &(&str, &str)| {
            !QUERY_COLUMNS.contains(name) && !POINT_COLUMNS.contains(name) && !value.is_empty()
        };
        let tags = names.cells().zip(row.cells()).filter(is_tag);
        let series =
            context.points.series_id(&series_name(row.cell(measurement), row.cell(field), tags), "_value")?;
        context.points.add(row.line, time, series, value, Default::default())?;
    }
    Ok(())
}
