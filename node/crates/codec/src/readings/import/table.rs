//! Imports a table: each column other than the time is a series, or one series for each value of the name columns.

use super::{
    Context, Outcome, annotated,
    grid::{Grid, Row},
    layout::{self, Layout},
    listed,
    numbers::{self, DecimalSign, Evidence, Kind, Locale},
    points::{Repeats, SeriesId},
    quoted, sources,
    stamp::{self, Date, Stamp},
    summaries,
    time_columns::{self, Times},
    timeline, words,
};
use crate::readings::{TimeZone, Value, number::CommaMeaning, place::ErrorLocation, table as stored};
use banyan_model::Refusal;
use std::collections::{BTreeSet, HashMap, HashSet};

/// Names of a value column that add nothing to the name of a series.
const VALUE_NAMES: [&str; 3] = ["value", "_value", "state"];

/// A column of values.
struct Column {
    index: usize,
    name: String,
    kind: Kind,
    /// The column that has the units of these values.
    units: Option<usize>,
}

struct Table<'g> {
    grid: &'g Grid,
    layout: Layout,
    times: Times,
    name_columns: Vec<usize>,
    /// True for a table that any release reads as it is. Its columns keep their meaning.
    is_standard: bool,
    /// True if the columns are among `time`, `name`, `value` and `unit`.
    is_list: bool,
    /// True for the response to a query with `every`.
    is_summary: bool,
}

/// Returns true for a single line that has a timestamp and numbers.
pub(super) fn is_row(line: &str) -> bool {
    let Some(separator) = ['\t', ';', ','].into_iter().find(|separator| line.contains(*separator)) else {
        return false;
    };
    let mut cells = line.split(separator);
    cells.next().and_then(Stamp::parse).is_some() && cells.all(|cell| numbers::is_number(cell.trim()))
}

/// Returns true for a file that has only a header.
pub(super) fn is_header(text: &str) -> bool {
    let cells = || text.split(['\t', ';', ',']).map(|cell| cell.trim().trim_matches('"'));
    let starts_with_time = || {
        cells().next().is_some_and(time_columns::is_standard_name)
            && !text.contains(|c: char| c.is_ascii_digit())
    };
    (text.ends_with('\n') || starts_with_time())
        && cells().count() > 1
        && cells().any(|cell| words::is_numeric_time(cell) || words::is_start(cell))
}

/// Imports the table in a text. If there is none, that is an error only if `is_required`.
pub(super) fn read(text: &str, is_required: bool, context: &mut Context<'_>) -> Result<Outcome, Refusal> {
    let options = context.options;
    let Some((grid, found)) = layout::split(text, options) else {
        return if is_required { Err(layout::no_table(text, options)) } else { Ok(Outcome::Unrecognized) };
    };
    if annotated::is_annotated(&grid) {
        return annotated::read(&grid, context).map(|()| Outcome::Imported);
    }
    // The lines of a log also start with a time.
    let is_log = |row: Row<'_>| {
        let is_word = |cell: &str| {
            !numbers::is_number(cell) && !numbers::is_missing(cell, true) && !stamp::is_half_day(cell)
        };
        // A separator in a cell shows that the spaces are only part of a time with an unknown spelling.
        row.cells()
            .enumerate()
            .any(|(column, cell)| is_word(cell) && (column > 1 || cell.contains([';', ',', '|', '\t'])))
    };
    let has_named_time = found.columns.len() > 2 || !options.time_columns.is_empty();
    if grid.separator == b' ' && !has_named_time && is_log(grid.row(grid.len() - 1)) {
        return if is_required { Err(layout::no_table(text, options)) } else { Ok(Outcome::Unrecognized) };
    }
    let layout = Layout::find(&grid, &found, context)?;
    let times = time_columns::choose(&grid, &layout, found, options)?;
    let mut table = Table::new(&grid, layout, times, context)?;
    table.skip_total(context);
    table.read(context).map(|()| Outcome::Imported)
}

impl<'g> Table<'g> {
    fn new(
        grid: &'g Grid,
        layout: Layout,
        times: Times,
        context: &mut Context<'_>,
    ) -> Result<Table<'g>, Refusal> {
        let names = &layout.names;
        let name = |column: usize| names.get(column).map_or("", String::as_str);
        let position = |wanted: &String| {
            words::position(names, wanted).ok_or_else(|| {
                Refusal::attribute(
                    "name-column",
                    format_args!("no column {} among {}", quoted(wanted), listed(names)),
                )
            })
        };
        let mut name_columns =
            context.options.name_columns.iter().map(position).collect::<Result<Vec<_>, _>>()?;
        let others = || (0..names.len()).filter(|column| !times.start.columns.contains(column)).map(name);
        let is_list = others().any(|name| name == "value")
            && others().all(|name| matches!(name, "name" | "value" | "unit" | ""));
        let is_summary = summaries::has_columns(others());
        if (is_list || is_summary) && name_columns.is_empty() {
            name_columns.extend(names.iter().position(|name| name == "name"));
        }
        let is_standard = matches!(times.start.columns[..], [column] if time_columns::is_standard_name(name(column)))
            && layout
                .header
                .is_some_and(|header| header == 0 || header == 1 && grid.row(0).cell(0).starts_with("sep="));

        context.understood("format", "CSV");
        context.understood(
            "separator",
            match grid.separator {
                b'\t' => "tab".to_owned(),
                b' ' => "space".to_owned(),
                separator => char::from(separator).to_string(),
            },
        );
        context.understood(
            "header",
            layout.header.map_or("none".to_owned(), |header| format!("line {}", grid.row(header).line)),
        );
        context.understood(
            "time",
            times.start.columns.iter().map(|column| name(*column)).collect::<Vec<_>>().join(" + "),
        );
        Ok(Table { grid, layout, times, name_columns, is_standard, is_list, is_summary })
    }

    fn rows(&self) -> impl Iterator<Item = Row<'g>> + Clone {
        self.layout.rows.iter().map(|index| self.grid.row(*index))
    }

    fn name(&self, column: usize) -> &str {
        self.layout.names.get(column).map_or("", String::as_str)
    }

    /// Returns true for the four columns of Banyan's own exports, whose cells each have their own type.
    fn is_export(&self) -> bool {
        self.is_list
            && self.is_standard
            && ["name", "unit"].iter().all(|name| self.layout.names.iter().any(|own| own == name))
    }

    /// Returns true for an export with `format=excel`.
    fn is_excel(&self) -> bool {
        (self.is_summary || self.is_export()) && self.name(0).ends_with(stored::IN_UTC)
    }

    /// Removes a last row whose interval reaches from the start of the first row to the end of the one before it.
    fn skip_total(&mut self, context: &mut Context<'_>) {
        let (Times { start, end: Some(end) }, [first, .., previous, last]) =
            (&self.times, &self.layout.rows[..])
        else {
            return;
        };
        let [first, previous, last] = [first, previous, last].map(|index| self.grid.row(*index));
        let is_total = start.text(last) == start.text(first) && end.text(last) == end.text(previous);
        if is_total && end.text(last) != end.text(first) {
            context.report.note(format!("skipped line {}, which is the total of the other rows", last.line));
            self.layout.rows.pop();
        }
    }

    fn read(&self, context: &mut Context<'_>) -> Result<(), Refusal> {
        let options = context.options;
        let mut stamps: Vec<Option<Stamp>> =
            self.rows().map(|row| self.times.start.stamp(row, options)).collect();
        // The timeline recognizes intervals by their different ends, which a single one does not have.
        let has_end = |(row, stamp): (Row<'_>, &Option<Stamp>)| {
            stamp.is_some_and(|stamp| stamp.has_end(&self.times.start.text(row), options.zone))
        };
        if self.rows().zip(&stamps).all(has_end) {
            stamps.iter_mut().flatten().for_each(|stamp| stamp.offset = None);
        }
        let columns = self.columns(&stamps, context)?;
        let mut labels: HashMap<String, usize> = HashMap::new();
        let mut label_number = |row| {
            let count = labels.len();
            *labels.entry(self.label(row)).or_insert(count)
        };
        let label_numbers: Vec<usize> = self.rows().map(&mut label_number).collect();
        let time_name = self.name(self.times.start.columns[0]);
        let named_zone =
            self.times.start.columns.iter().find_map(|column| stamp::offset_in_name(self.name(*column)));
        let zone = named_zone.map(TimeZone::fixed).or(options.zone);
        let times = timeline::resolve(time_name, &stamps, |row| label_numbers[row], zone, context);
        if self.is_export() {
            context.points.repeats = Repeats::Keep;
        }

        if !self.is_list && !self.is_summary {
            context.columns = columns.iter().map(|column| column.name.clone()).collect();
        }
        let has_numbers = columns.iter().any(|column| column.kind.is_numeric);
        let is_source = |column: &&Column| words::is_source(&column.name, column.kind.is_numeric);
        for column in columns.iter().filter(is_source).filter(|_| has_numbers && self.name_columns.is_empty())
        {
            let rows = self
                .rows()
                .zip(&times)
                .filter_map(|(row, time)| Some((row.cell(column.index), (*time).ok()?)));
            sources::check(&column.name, rows, options)?;
        }

        let mut series: HashMap<(usize, usize), SeriesId> = HashMap::new();
        let mut noted = HashSet::new();
        for ((row, time), label_number) in self.rows().zip(times).zip(label_numbers) {
            let line = ErrorLocation::Line(row.line);
            for column in columns.iter().take_while(|column| column.index < row.width) {
                let value = self
                    .value(row, column)
                    .map_err(|reason| ErrorLocation::Member(&line, &column.name).reject(reason))?;
                let Some((value, unit)) = value else { continue };
                let time = time.map_err(|problem| {
                    ErrorLocation::Member(&line, time_name)
                        .reject(problem.explain(&self.times.start.text(row), options))
                })?;
                if let (Value::Text(text), true) =
                    (&value, column.kind.is_numeric && self.name_columns.is_empty())
                    && noted.insert(column.index)
                {
                    let (name, text) = (quoted(&column.name), quoted(text));
                    context.report.note(format!(
                        "{name} has text among its numbers, such as {text} in line {}; it is stored as text",
                        row.line
                    ));
                }
                let id = match series.get(&(label_number, column.index)) {
                    Some(id) => *id,
                    None => context.points.series_id(&self.series_name(row, column), &column.name)?,
                };
                series.insert((label_number, column.index), id);
                let unit = context.points.unit_id(unit)?;
                context.points.add(row.line, time, id, value, unit)?;
            }
        }
        Ok(())
    }

    /// Returns the columns of values, and checks that every row fits them.
    fn columns(&self, stamps: &[Option<Stamp>], context: &mut Context<'_>) -> Result<Vec<Column>, Refusal> {
        let names = &self.layout.names;
        let mut evidence: Vec<Evidence<'_>> = names.iter().map(|_| Evidence::default()).collect();
        let mut indexes: Vec<usize> =
            (0..names.len()).filter(|column| !self.times.start.columns.contains(column)).collect();
        indexes.retain(|column| !self.name_columns.contains(column));
        for row in self.rows() {
            indexes
                .iter()
                .take_while(|column| **column < row.width)
                .for_each(|column| evidence[*column].add(row.line, row.cell(*column)));
        }
        self.check_rows(&evidence)?;
        let ends = self.times.end.iter().flat_map(|end| &end.columns).filter(|_| !self.is_standard);
        // pandas and R number the rows in a first column without a name.
        let skipped: BTreeSet<usize> = ends
            .copied()
            .chain(names[0].is_empty().then_some(0))
            .filter(|column| indexes.contains(column))
            .collect();
        for column in skipped.iter().filter(|column| !evidence[**column].is_empty()) {
            context.report.note(match self.name(*column) {
                "" => "skipped the first column, which has no name".to_owned(),
                name => format!(
                    "skipped {}; each reading has the time at which its interval starts",
                    quoted(name)
                ),
            });
        }
        indexes.retain(|column| !skipped.contains(column) && !names[*column].is_empty());

        let mut signs = indexes.iter().filter_map(|column| evidence[*column].sign());
        let locale = Locale {
            sign: signs.next().filter(|first| signs.all(|sign| sign == *first)),
            separator: self.grid.separator,
            has_dotted_dates: stamps
                .iter()
                .flatten()
                .any(|stamp| matches!(stamp.date, Date::Numbers { has_dots: true, .. })),
        };
        let mut columns: Vec<Column> = Vec::new();
        let mut counts: HashMap<&str, usize> = HashMap::new();
        let mut units_first = None;
        for index in indexes {
            let name = self.name(index);
            if self.is_summary && name == "unit" {
                continue;
            }
            let is_unit =
                if self.is_standard { self.is_list && name == "unit" } else { words::is_unit(name) };
            let values = columns.iter_mut().rfind(|column| column.kind.is_numeric || self.is_list);
            match values {
                Some(values) if is_unit && values.units.is_none() => values.units = Some(index),
                None if is_unit && self.is_list => units_first = Some(index),
                _ => {
                    let kind = match evidence[index].kind(name, locale, context.options) {
                        _ if self.is_export() => {
                            Kind { sign: DecimalSign::Point, is_numeric: false, is_code: false }
                        }
                        kind => kind.map_err(|(line, reason)| {
                            ErrorLocation::Member(&ErrorLocation::Line(line), name).reject(reason)
                        })?,
                    };
                    if kind.is_numeric && kind.sign == DecimalSign::Comma {
                        context.understood("decimal", "comma");
                    }
                    let count = counts.entry(name).and_modify(|count| *count += 1).or_insert(1);
                    let name = if *count == 1 { name.to_owned() } else { format!("{name} ({count})") };
                    let has_shared_unit = self.is_summary && summaries::has_unit(&name);
                    let shared_units = names.iter().position(|name| has_shared_unit && name == "unit");
                    columns.push(Column { index, name, kind, units: units_first.take().or(shared_units) });
                }
            }
        }
        if columns.is_empty() {
            return Err(ErrorLocation::Top
                .reject(format_args!("found no column with values among {}", listed(names))));
        }
        Ok(columns)
    }

    /// Rejects rows that were cut off, joined by a stray quote, or have more cells than the header has names.
    fn check_rows(&self, evidence: &[Evidence<'_>]) -> Result<(), Refusal> {
        let names = &self.layout.names;
        let named_width = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        let numeric_width = evidence.iter().rposition(Evidence::is_numeric).map_or(0, |last| last + 1);
        // Some exports omit empty remarks at the end of a row, or name a column that no row has. A single short row may
        // have been cut off.
        let width_min = if self.layout.rows.len() > 1 { numeric_width } else { named_width };
        let separator = char::from(self.grid.separator);
        for row in self.rows() {
            let line = ErrorLocation::Line(row.line);
            if row.width < width_min && row.filled_width() > self.times.start.columns.len() {
                return Err(
                    line.reject(format_args!("{} fields, but the header has {named_width}", row.width))
                );
            }
            let is_unnamed =
                |column: &usize| self.name(*column).is_empty() && !self.times.start.columns.contains(column);
            if let Some(column) =
                (1..row.width).filter(is_unnamed).find(|column| !row.cell(*column).is_empty())
            {
                return Err(line.reject(format_args!("field {} has no name in the header", column + 1)));
            }
            let is_row = |line: &str| {
                line.contains(separator)
                    && line.split(separator).any(|cell| Stamp::parse(cell.trim_matches('"')).is_some())
            };
            if !self.is_export() && row.cells().any(|cell| cell.lines().skip(1).any(is_row)) {
                return Err(line.reject("a quote is not closed, so a cell contains the following rows"));
            }
        }
        Ok(())
    }

    fn value<'r>(&'r self, row: Row<'r>, column: &Column) -> Result<Option<(Value, &'r str)>, String> {
        let unit = match column.units {
            Some(units) => stored::label(row.raw(units), self.is_excel()).trim(),
            None => self.layout.units.get(column.index).map_or("", String::as_str),
        };
        if self.is_export() {
            let comma =
                if self.grid.separator == b';' { CommaMeaning::Decimal } else { CommaMeaning::Unclear };
            return Ok(
                stored::value(row.raw(column.index), comma, self.is_excel())?.map(|value| (value, unit))
            );
        }
        let value = column.kind.value(row.cell(column.index), row.raw(column.index))?;
        Ok(value.map(|(value, own_unit)| (value, if own_unit.is_empty() { unit } else { own_unit })))
    }

    /// Returns the cells of the name columns, joined by dots.
    fn label(&self, row: Row<'_>) -> String {
        let cell = |column: &usize| {
            let cell = stored::label(row.raw(*column), self.is_excel()).trim();
            let code = cell.strip_prefix("=\"").and_then(|formula| formula.strip_suffix('"'));
            code.filter(|_| !self.is_export()).unwrap_or(cell)
        };
        self.name_columns.iter().map(cell).collect::<Vec<_>>().join(".")
    }

    fn series_name(&self, row: Row<'_>, column: &Column) -> String {
        let label = self.label(row);
        let is_value = VALUE_NAMES.iter().any(|name| name.eq_ignore_ascii_case(&column.name));
        match label.is_empty() {
            _ if self.is_list => label,
            true => column.name.clone(),
            false if is_value => label,
            false => format!("{label}.{}", column.name),
        }
    }
}
