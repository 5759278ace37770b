//! Finds the table in a file: its separator, its rows, and the header among the lines above them.
//!
//! The rows are found first, because they are easy to recognize: each has a timestamp in the same column.

use super::{
    Context, Options,
    grid::{Grid, Row},
    listed, numbers, quoted,
    stamp::Stamp,
    time_columns::TimeColumns,
    timeline::Problem,
    words,
};
use crate::readings::place::ErrorLocation;
use banyan_model::Refusal;
use std::collections::BTreeSet;

/// The separators, in the order in which they are preferred.
const SEPARATORS: [u8; 5] = *b"\t;|, ";
/// Number of leading rows, bytes and columns in which the table is searched.
const SAMPLE_ROWS: usize = 400;
const SAMPLE_BYTES: usize = 256 << 10;
const SAMPLE_COLUMNS: usize = 256;
/// Maximum number of columns in a table.
const COLUMNS_MAX: usize = 2_000;
/// Maximum number of lines in a header, and of rows in a table of metadata above it.
const HEADER_LINES_MAX: usize = 8;
const METADATA_ROWS_MAX: usize = 2;

/// The position of a table in a grid.
pub(super) struct Layout {
    /// The name of each column. It is empty for a column that the header does not name.
    pub(super) names: Vec<String>,
    /// The unit of each column, if a second line of the header has them in brackets.
    pub(super) units: Vec<String>,
    /// The index of the header in the grid.
    pub(super) header: Option<usize>,
    /// The indexes of the rows.
    pub(super) rows: Vec<usize>,
}

/// Returns the grid of a text, and the columns that have timestamps in the most rows.
pub(super) fn split(text: &str, options: &Options) -> Option<(Grid, TimeColumns)> {
    let sample = &text[..text.floor_char_boundary(SAMPLE_BYTES)];
    let mut best: Option<(usize, u8, TimeColumns)> = None;
    for separator in SEPARATORS.into_iter().filter(|separator| sample.as_bytes().contains(separator)) {
        // A space also separates a date from its time, so it is a separator only if nothing else is.
        if separator == b' ' && best.is_some() {
            break;
        }
        let grid = Grid::new(sample, separator, SAMPLE_ROWS);
        for columns in candidates(&grid, options) {
            let rows = grid.rows().filter(|row| separator != b' ' || !row.is_comment());
            let has_time = |row: &Row<'_>| row.width > 1 && columns.is_time(*row, options);
            let count = rows.clone().filter(has_time).count();
            // Any text has spaces, and a title may have a date.
            let is_table = separator != b' '
                || count * 2 > rows.clone().count()
                || rows.last().is_some_and(|row| has_time(&row));
            if is_table && count > best.as_ref().map_or(0, |(count, ..)| *count) {
                best = Some((count, separator, columns));
            }
        }
    }
    best.map(|(_, separator, columns)| (Grid::new(text, separator, usize::MAX), columns))
}

/// Returns the columns, or groups of columns, that could have the timestamps.
fn candidates(grid: &Grid, options: &Options) -> Vec<TimeColumns> {
    let width = grid.rows().map(|row| row.width).max().unwrap_or(0).min(SAMPLE_COLUMNS);
    let mut groups: BTreeSet<(bool, Vec<usize>)> = BTreeSet::new();
    for (index, row) in grid.rows().enumerate() {
        let names = header_cells(row);
        // R writes a name before each row, but no header cell for it.
        let shifts =
            0..=usize::from(index + 1 < grid.len() && grid.row(index + 1).filled_width() == row.width + 1);
        if options.time_columns.is_empty() {
            let is_numeric =
                |column: &usize| options.time_format.is_none() && words::is_numeric_time(names[*column]);
            let columns = (0..names.len().min(width))
                .filter(|column| !names[*column].starts_with(|c: char| c.is_ascii_digit()));
            groups.extend(columns.filter(is_numeric).map(|column| (true, vec![column])));
            groups.extend(words::date_parts(&names[..names.len().min(width)]).map(|columns| (true, columns)));
        } else if let Some(columns) =
            options.time_columns.iter().map(|name| words::position(&names, name)).collect::<Option<Vec<_>>>()
        {
            groups.extend(shifts.map(|shift| (true, columns.iter().map(|column| column + shift).collect())));
        }
    }
    if options.time_columns.is_empty() {
        groups.extend((0..width).map(|column| (false, vec![column])));
    }
    if options.time_format.is_some() {
        // The pattern may cover a date and the time of day in the next column.
        let pairs = groups.iter().filter_map(|(_, columns)| match columns[..] {
            [column] => Some((true, vec![column, column + 1])),
            _ => None,
        });
        groups.extend(pairs.collect::<Vec<_>>());
    }
    groups.into_iter().map(|(allows_numbers, columns)| TimeColumns { columns, allows_numbers }).collect()
}

/// Returns the error for a text in which no column has timestamps.
pub(super) fn no_table(text: &str, options: &Options) -> Refusal {
    let sample = &text[..text.floor_char_boundary(SAMPLE_BYTES)];
    let filled = |grid: &Grid| grid.rows().filter(|row| row.width > 1).count();
    let grids = SEPARATORS[..4].iter().rev().map(|separator| Grid::new(sample, *separator, SAMPLE_ROWS));
    let has_numbers =
        |row: Row<'_>| row.cells().filter(|cell| numbers::is_number(cell)).count() * 2 > row.width;
    let with_spaces = || {
        let grid = Grid::new(sample, b' ', SAMPLE_ROWS);
        let rows = grid.rows().filter(|row| row.width > 1 && has_numbers(*row)).count();
        (rows * 2 > grid.len()).then_some(grid)
    };
    let grid = grids.max_by_key(filled).filter(|grid| filled(grid) > 0).or_else(with_spaces);
    let Some(grid) = grid else {
        return ErrorLocation::Top.reject(
            "found no table with a time column and a value column; separate the columns with commas, semicolons or tabs. \
             To store the content without readings, send it to contentInstances",
        );
    };
    let width = grid.rows().map(Row::filled_width).max().unwrap_or(0);
    let header = (0..grid.len()).find(|index| grid.row(*index).filled_width() * 2 > width).unwrap_or(0);
    let names = header_cells(grid.row(header));
    let column = match options.time_columns.first() {
        Some(wanted) => words::position(&names, wanted),
        None => names.iter().position(|name| words::is_time(name)),
    };
    let is_header = !names.iter().any(|name| numbers::is_number(name));
    // Lines with units may follow the header.
    let mut rows = grid.rows().skip(header + usize::from(is_header));
    let row = rows.clone().find(|row| row.cells().any(numbers::is_number)).or_else(|| rows.next());
    match (column, row) {
        (_, None) => ErrorLocation::Top.reject(format_args!("the header {} has no rows below it", listed(&names))),
        (Some(column), Some(row)) => ErrorLocation::Member(&ErrorLocation::Line(row.line), if is_header { names[column] } else { "time" })
            .reject(Problem::Invalid.explain(row.cell(column), options)),
        (None, Some(_)) => ErrorLocation::Top.reject(format_args!(
            "found no time column among {}; give its name or position with {}, and its pattern if needed, as in {}",
            listed(&names),
            options.spelled("time-column", if is_header { "NAME" } else { "1" }),
            options.spelled("time-format", "%Y%m%d"),
        )),
    }
}

impl Layout {
    /// Finds the header and the rows. Lines above and below the table are skipped with a note.
    pub(super) fn find(
        grid: &Grid,
        time: &TimeColumns,
        context: &mut Context<'_>,
    ) -> Result<Layout, Refusal> {
        if let Some(row) = grid.rows().find(|row| row.width > COLUMNS_MAX) {
            return Err(ErrorLocation::Line(row.line).reject(format_args!("more than {COLUMNS_MAX} columns")));
        }
        let options = context.options;
        let mut rows: Vec<usize> =
            (0..grid.len()).filter(|index| time.is_time(grid.row(*index), options)).collect();
        let longest = rows
            .chunk_by(|one, other| one + 1 == *other)
            .rev()
            .max_by_key(|run| run.len())
            .map_or(0, |run| run[0]);
        let mut header = find_header(grid, longest, time.columns[0]);
        // A title or a table of metadata may have a date in the same column, but the real header follows it.
        let earlier = rows.partition_point(|index| *index < longest);
        let first_header = rows.first().and_then(|first| find_header(grid, *first, time.columns[0]));
        let is_same = |one: usize, other: usize| grid.row(one).cells().eq(grid.row(other).cells());
        let time_name = |header: usize| grid.row(header).cell(time.columns[0]);
        if header.is_some_and(|own| {
            earlier <= METADATA_ROWS_MAX
                && first_header.is_none_or(|first| time_name(own) != time_name(first))
        }) {
            rows.drain(..earlier);
        } else {
            header = first_header;
        }
        let (Some(&first), Some(&last)) = (rows.first(), rows.last()) else {
            return Err(ErrorLocation::Top.reject("found no complete row"));
        };
        let width = rows.iter().map(|index| grid.row(*index).filled_width()).max().unwrap_or(0);
        let mut names: Vec<String> = match header {
            Some(header) => header_cells(grid.row(header)).into_iter().map(str::to_owned).collect(),
            None => (1..=width).map(|column| format!("column {column}")).collect(),
        };
        let is_shifted = rows.iter().all(|index| grid.row(*index).width == names.len() + 1)
            && time.columns[0]
                .checked_sub(1)
                .and_then(|column| names.get(column))
                .is_some_and(|name| words::is_time(name));
        if is_shifted {
            names.insert(0, String::new());
        }

        let time_name = names.get(time.columns[0]).map_or("time", String::as_str);
        let mut units = Vec::new();
        let mut skipped = Vec::new();
        for index in
            (0..grid.len()).filter(|index| Some(*index) != header && rows.binary_search(index).is_err())
        {
            let row = grid.row(index);
            let is_above = header.is_some_and(|header| index < header);
            let is_repeated_header = header.is_some_and(|header| is_same(index, header));
            // A spreadsheet's error, such as `#REF!`, is not a comment.
            let is_comment = row.is_comment() && !row.cell(0).ends_with(['!', '?']) && row.cell(0) != "#N/A";
            let is_inside = (first..last).contains(&index) && !is_summary(row, time);
            if !is_above && !is_repeated_header && !is_comment && (is_inside || is_broken_row(row, time)) {
                let reason = Problem::Invalid.explain(&time.text(row), options);
                return Err(ErrorLocation::Member(&ErrorLocation::Line(row.line), time_name).reject(reason));
            }
            if !is_above && index < first && is_unit_row(row, time.columns[0]) {
                units = row.cells().map(|cell| cell.trim_matches(['[', ']', '(', ')']).to_owned()).collect();
            } else if !is_repeated_header && !row.cell(0).starts_with("sep=") {
                skipped.push(row);
            }
        }
        if let Some(row) = skipped.first() {
            let lines: Vec<String> = skipped.iter().take(12).map(|row| row.line.to_string()).collect();
            let more = if skipped.len() > lines.len() {
                format!(" and {} more", skipped.len() - lines.len())
            } else {
                String::new()
            };
            let example = quoted(row.cells().find(|cell| !cell.is_empty()).unwrap_or_default());
            context.report.note(format!(
                "skipped lines outside the table, such as {example}: {}{more}",
                lines.join(", ")
            ));
        }
        Ok(Layout { names, units, header, rows })
    }
}

/// Returns the header of the rows that start at `first`, if they have one.
fn find_header(grid: &Grid, first: usize, time_column: usize) -> Option<usize> {
    let data = (first < grid.len()).then(|| grid.row(first))?;
    let has_date = |index: &usize| {
        grid.row(*index).cells().take(SAMPLE_COLUMNS).any(|cell| Stamp::parse(cell).is_some())
    };
    let time_name = |index: usize| {
        let row = grid.row(index);
        let column = if row.width + 1 == data.width && data.filled_width() == data.width {
            time_column.saturating_sub(1)
        } else {
            time_column
        };
        header_cells(row).get(column).copied().unwrap_or_default()
    };
    let names =
        |index: usize| grid.row(index).cells().filter(|cell| !cell.is_empty()).collect::<BTreeSet<_>>().len();
    let is_header = |index: &usize| {
        let row = grid.row(*index);
        let has_numbers = row.cells().any(numbers::is_number);
        // A line with numbers is a row with a damaged time, unless it clearly names the time.
        let is_named = words::is_time(time_name(*index))
            && !(has_numbers && time_name(*index).contains(|c: char| c.is_ascii_digit()));
        let is_wide = row.filled_width() + 1 >= data.filled_width() && row.filled_width() > 1;
        (is_named && row.width > 1 || is_wide && !has_numbers) && !is_unit_row(row, time_column)
    };
    let lines = (first.saturating_sub(HEADER_LINES_MAX)..first).rev().take_while(|index| !has_date(index));
    let lines: Vec<usize> = lines.filter(is_header).collect();
    // A line with more names is the better header. Among equals, one that names the time wins, and then the nearest.
    let is_time = |index: usize| words::is_time(time_name(index));
    let rank = |index: &usize| (names(*index).min(data.filled_width()), is_time(*index), *index);
    let best = lines.iter().copied().max_by_key(rank)?;
    let named = lines
        .iter()
        .copied()
        .filter(|index| is_time(*index) && grid.row(*index).filled_width() >= data.filled_width());
    // Data loggers put units below the names, and call the unit of the time `TS`.
    let named: Vec<usize> = named.collect();
    match named[..] {
        [unit, name, ..] if time_name(unit) == "TS" => Some(name),
        [nearest, ..] => Some(nearest),
        [] => Some(best),
    }
}

/// Returns the cells of a header, which may be written as a comment.
fn header_cells(row: Row<'_>) -> Vec<&str> {
    let mut cells: Vec<&str> = row.cells().collect();
    if let Some(first) = cells.first_mut().filter(|first| first.len() > 1) {
        *first = first.trim_start_matches('#').trim_start();
    }
    cells
}

fn is_unit_row(row: Row<'_>, time_column: usize) -> bool {
    let mut cells = row
        .cells()
        .enumerate()
        .filter(|(column, cell)| *column != time_column && !cell.is_empty())
        .peekable();
    let is_bracketed = |cell: &str| cell.starts_with(['[', '(']) && cell.ends_with([']', ')']);
    cells.peek().is_some() && cells.all(|(_, cell)| is_bracketed(cell))
}

/// Returns true for a row with totals or other statistics of the rows above it.
fn is_summary(row: Row<'_>, time: &TimeColumns) -> bool {
    let label = row.cells().find(|cell| !cell.is_empty()).unwrap_or_default();
    words::is_total(label) && !time.text(row).starts_with(|c: char| c.is_ascii_digit())
}

/// Returns true for a line that is meant as a row, although its timestamp is invalid.
fn is_broken_row(row: Row<'_>, time: &TimeColumns) -> bool {
    let text = time.text(row);
    let is_cut = text.starts_with(|c: char| c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_digit() || "-/.: TZ+".contains(c));
    let is_label = row.cell(0).ends_with(':');
    (is_cut || row.width > 1 && row.cells().any(numbers::is_number)) && !is_label && !is_summary(row, time)
}
