//! Chooses the columns of a table that have the time of measurement.

use super::{
    Options,
    grid::{Grid, Row},
    layout::Layout,
    listed, periods, quoted,
    stamp::{self, Date, Stamp},
    words,
};
use crate::readings::{place::ErrorLocation, table::IN_UTC, time};
use banyan_model::Refusal;
use std::borrow::Cow;

/// Number of rows from which the roles of the columns are decided.
const SAMPLE_ROWS: usize = 200;

/// Columns whose cells, joined by spaces, form a timestamp.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct TimeColumns {
    pub(super) columns: Vec<usize>,
    /// True if a number is a Unix time or a date such as `20260105`.
    pub(super) allows_numbers: bool,
}

/// The time columns of a table.
pub(super) struct Times {
    pub(super) start: TimeColumns,
    /// The ends of the intervals that `start` begins.
    pub(super) end: Option<TimeColumns>,
}

impl TimeColumns {
    pub(super) fn text<'g>(&self, row: Row<'g>) -> Cow<'g, str> {
        match self.columns[..] {
            [column] => row.cell(column).into(),
            _ => self.columns.iter().map(|column| row.cell(*column)).collect::<Vec<_>>().join(" ").into(),
        }
    }

    pub(super) fn stamp(&self, row: Row<'_>, options: &Options) -> Option<Stamp> {
        if self.columns.iter().any(|column| row.cell(*column).is_empty()) {
            return None;
        }
        parse(&self.text(row), self.allows_numbers, options)
    }

    pub(super) fn is_time(&self, row: Row<'_>, options: &Options) -> bool {
        self.stamp(row, options).is_some()
    }
}

/// Parses a timestamp with the pattern in the options, or else in any known form.
pub(super) fn parse(text: &str, allows_numbers: bool, options: &Options) -> Option<Stamp> {
    let whole = |text: &str| match &options.time_format {
        Some(pattern) => Stamp::parse_with(pattern, text),
        None if allows_numbers => {
            Stamp::parse(text).or_else(|| Stamp::parse_number(text)).or_else(|| Stamp::parse_parts(text))
        }
        None => Stamp::parse(text),
    };
    whole(text).or_else(|| {
        let (date, hour) = text.rsplit_once(' ').filter(|_| allows_numbers)?;
        whole(date)?.with_hour(hour)
    })
}

/// Returns true for the names that all releases accept for the time column.
pub(super) fn is_standard_name(name: &str) -> bool {
    time::is_name(name.strip_suffix(IN_UTC).unwrap_or(name))
}

/// A column of timestamps, with the timestamps of the sample rows.
struct Candidate<'n> {
    columns: TimeColumns,
    name: &'n str,
    stamps: Vec<Option<Stamp>>,
}

/// Chooses the time columns. `found` are those by which the rows were recognized.
pub(super) fn choose(
    grid: &Grid,
    layout: &Layout,
    found: TimeColumns,
    options: &Options,
) -> Result<Times, Refusal> {
    let step = layout.rows.len().div_ceil(SAMPLE_ROWS).max(1);
    let sample: Vec<Row<'_>> = layout.rows.iter().step_by(step).map(|index| grid.row(*index)).collect();
    let is_mostly = |matches: &dyn Fn(Row<'_>) -> bool| {
        sample.iter().filter(|row| matches(**row)).count() * 2 > sample.len()
    };
    let name = |column: usize| layout.names.get(column).map_or("", String::as_str);
    let clocks: Vec<usize> = (0..layout.names.len())
        .filter(|column| is_mostly(&|row| stamp::is_clock(row.cell(*column))))
        .collect();
    let zone = layout.names.iter().position(|name| words::is_zone(name));
    let candidate = |mut columns: TimeColumns| {
        let first = columns.columns[0];
        let is_date = sample
            .iter()
            .filter_map(|row| columns.stamp(*row, options))
            .all(|stamp| stamp.clock.unwrap_or(0) == 0);
        // A column such as `Sunrise` also has times of day, but one for each date.
        let repeats = is_date
            && layout
                .rows
                .windows(2)
                .any(|pair| columns.text(grid.row(pair[0])) == columns.text(grid.row(pair[1])));
        let is_adjacent = |column: &&usize| {
            let is_unnamed = layout.header.is_none() || name(**column).is_empty();
            column.abs_diff(first) == 1 && (is_unnamed || repeats) || words::is_time(name(**column))
        };
        let clocks = || clocks.iter().filter(is_adjacent).filter(|column| !columns.columns.contains(column));
        let clock = clocks().find(|column| **column > first).or_else(|| clocks().next_back()).copied();
        columns.columns.extend(clock.filter(|_| is_date));
        add_qualifiers(&mut columns, zone, grid, layout, options);
        let stamps = sample.iter().map(|row| columns.stamp(*row, options)).collect();
        Candidate { columns, name: name(first), stamps }
    };
    let others = (0..layout.names.len()).filter(|column| !found.columns.contains(column)).map(|column| {
        let columns = (column..column + found.columns.len()).collect();
        TimeColumns { columns, allows_numbers: words::is_numeric_time(name(column)) }
    });
    let others: Vec<TimeColumns> =
        others.filter(|columns| is_mostly(&|row| columns.is_time(row, options))).collect();
    let chosen = Some(found.columns[0]).filter(|_| !options.time_columns.is_empty());
    let found = TimeColumns {
        allows_numbers: found.allows_numbers || words::is_numeric_time(name(found.columns[0])),
        ..found
    };
    let mut candidates: Vec<Candidate<'_>> = others.into_iter().chain([found]).map(candidate).collect();
    candidates.sort_by_key(|candidate| candidate.columns.columns[0]);

    let start = match chosen {
        Some(column) => candidates.iter().find(|candidate| candidate.columns.columns[0] == column),
        None => best(&candidates),
    };
    let start = start.ok_or_else(|| {
        ErrorLocation::Top.reject(format_args!(
            "several columns have times: {}; choose one, as in {}",
            listed(candidates.iter().map(|candidate| candidate.name)),
            options.spelled("time-column", candidates[0].name),
        ))
    })?;
    if start.stamps.iter().flatten().all(|stamp| stamp.clock.unwrap_or(0) == 0) {
        periods::check_absent(layout.names.iter().map(String::as_str), options)?;
    }
    let is_clock = |column: &usize| {
        !start.columns.columns.contains(column)
            && (words::is_time_of_day(name(*column))
                || clocks.contains(column) && column.abs_diff(start.columns.columns[0]) == 1)
            && is_mostly(&|row| row.cell(*column).starts_with(|c: char| c.is_ascii_digit()))
    };
    let is_date = start.stamps.iter().flatten().all(|stamp| stamp.clock.is_none());
    if let Some(clock) = (0..layout.names.len())
        .find(is_clock)
        .filter(|_| is_date && chosen.is_none() && options.period_ms.is_none())
    {
        let date = options.spelled("time-column", start.name);
        return Err(ErrorLocation::Top.reject(format_args!(
            "{} may have the time of day. If it does, add {date} and {}. If not, add only {date}. If it counts from 1, add {}",
            quoted(name(clock)),
            options.spelled("time-column", name(clock)),
            options.spelled("period", "1h"),
        )));
    }
    let is_other = |other: &&Candidate<'_>| other.columns != start.columns;
    let end = candidates
        .iter()
        .filter(is_other)
        .find(|other| words::is_end(other.name))
        .map(|end| end.columns.clone());
    let end_clock =
        clocks.iter().find(|column| words::is_end(name(**column)) && !start.columns.columns.contains(column));
    let end_clock = end_clock.map(|column| TimeColumns { columns: vec![*column], allows_numbers: false });
    Ok(Times { start: start.columns.clone(), end: end.or(end_clock) })
}

/// Adds the next column if it has `AM` or `PM` in every row, and the column `zone` if it has a known zone in every row.
fn add_qualifiers(
    time: &mut TimeColumns,
    zone: Option<usize>,
    grid: &Grid,
    layout: &Layout,
    options: &Options,
) {
    let next = time.columns.iter().max().map(|last| last + 1);
    let qualifiers = [(next, stamp::is_half_day as fn(&str) -> bool), (zone, stamp::is_zone)];
    for (column, is_qualifier) in qualifiers {
        let Some(column) = column.filter(|column| !time.columns.contains(column)) else { continue };
        let joined = TimeColumns { columns: [&time.columns[..], &[column]].concat(), ..*time };
        let mut rows = layout.rows.iter().map(|index| grid.row(*index));
        if rows.all(|row| is_qualifier(row.cell(column)) && joined.is_time(row, options)) {
            *time = joined;
        }
    }
}

/// Narrows the candidates until one is left, or all that are left have the same times.
fn best<'c, 'n>(candidates: &'c [Candidate<'n>]) -> Option<&'c Candidate<'n>> {
    let criteria: [fn(&Candidate<'_>) -> bool; 6] = [
        |candidate| {
            is_standard_name(candidate.name)
                && candidate.stamps.iter().flatten().any(|stamp| stamp.clock.is_some())
        },
        |candidate| candidate.stamps.iter().any(|stamp| *stamp != candidate.stamps[0]),
        |candidate| !words::is_end(candidate.name),
        |candidate| candidate.stamps.iter().flatten().any(|stamp| stamp.clock.unwrap_or(0) != 0),
        |candidate| words::is_start(candidate.name) || candidate.name == "_time",
        |candidate| {
            candidate.stamps.iter().flatten().any(|stamp| stamp.offset.is_some())
                || stamp::offset_in_name(candidate.name).is_some()
        },
    ];
    let mut left: Vec<&Candidate<'_>> = candidates.iter().collect();
    for criterion in criteria {
        if left.iter().any(|candidate| criterion(candidate)) {
            left.retain(|candidate| criterion(candidate));
        }
    }
    let instant = |stamp: &Option<Stamp>| match (*stamp)? {
        Stamp { date: Date::Known(day), clock, offset } => {
            Some((day * stamp::DAY + clock.unwrap_or(0) - offset.unwrap_or(0)) / 1_000)
        }
        Stamp { date: Date::Numbers { .. }, .. } => None,
    };
    let first = *left.first()?;
    let is_same = |other: &&Candidate<'_>| {
        other
            .stamps
            .iter()
            .zip(&first.stamps)
            .all(|(one, two)| one == two || instant(one).is_some() && instant(one) == instant(two))
    };
    let is_standard = is_standard_name(first.name) && left[1..].iter().all(|other| other.name != first.name);
    (left.iter().all(is_same) || is_standard).then_some(first)
}
