//! Parses CSV with a header and a `time` column, as spreadsheets and other tools export it. Every other column is a
//! quantity, unless the columns are the ones that [`super::Writer`] writes: name, value and unit.

use super::{
    Value,
    builder::{Builder, StopReason},
    excel,
    number::{CommaMeaning, NumberText},
    place::ErrorLocation,
    time::{self, MeasurementTime, ON_ARRIVAL},
};
use banyan_model::Refusal;
use csv::{Position, ReaderBuilder, StringRecord};
use std::sync::Arc;

/// Suffix of the time column's name when its values are UTC without a zone, because spreadsheets do not support time
/// zones.
pub(super) const IN_UTC: &str = " (UTC)";

/// Leading characters that make a spreadsheet treat a cell as a formula.
const FORMULA: [char; 6] = ['=', '+', '-', '@', '\t', '\r'];

/// Role of a column.
#[derive(Clone)]
enum Column {
    /// The time column. The flag is true if its values are in UTC.
    Time(bool),
    Name,
    Value,
    Unit,
    /// Values of the quantity with this name.
    Quantity(Arc<str>),
    /// An unnamed column, which must be empty.
    Empty,
}

/// A CSV header and its separator.
struct Header {
    separator: u8,
    cells: Vec<String>,
    /// Byte offset of the header.
    begins_at: usize,
}

impl Header {
    /// Finds the header: the first line that is neither empty nor Excel's `sep=;`.
    fn find(text: &str) -> Option<Header> {
        let mut begins_at = 0;
        let mut named = None;
        let line = text.split_inclusive('\n').find(|line| {
            let separator = line.strip_prefix("sep=").and_then(|separator| separator.bytes().next());
            named = named.or(separator);
            let is_header = separator.is_none() && !line.trim().is_empty();
            begins_at += if is_header { 0 } else { line.len() };
            is_header
        })?;
        // Creating a CSV reader costs more than parsing a value, so only try separators that occur in the line.
        let is_in_line = |separator: &u8| line.as_bytes().contains(separator);
        let separators: Vec<u8> = match named {
            Some(named) => vec![named],
            None => [b',', b';', b'\t'].into_iter().filter(is_in_line).collect(),
        };
        let separators = if separators.is_empty() { vec![b','] } else { separators };
        let headers = separators.into_iter().map(|separator| {
            let cells = first_record(line, separator);
            Header { separator, cells, begins_at }
        });
        headers.filter(|header| header.time_column().is_some()).max_by_key(|header| header.cells.len())
    }

    fn time_column(&self) -> Option<usize> {
        self.cells.iter().position(|cell| time::is_name(cell.strip_suffix(IN_UTC).unwrap_or(cell)))
    }

    fn comma(&self) -> CommaMeaning {
        // Semicolons are used as separators in locales with a decimal comma.
        if self.separator == b';' { CommaMeaning::Decimal } else { CommaMeaning::Unclear }
    }

    fn columns(&self, builder: &mut Builder) -> Result<Vec<Column>, Refusal> {
        let time_column = self.time_column();
        let others = || self.cells.iter().enumerate().filter(|(at, _)| Some(*at) != time_column);
        let is_list = others().any(|(_, cell)| cell == "value")
            && others().all(|(_, cell)| matches!(cell.as_str(), "name" | "value" | "unit" | ""));
        let mut column = |(at, cell): (usize, &String)| {
            Ok(match cell.as_str() {
                _ if Some(at) == time_column => Column::Time(cell.ends_with(IN_UTC)),
                "name" if is_list => Column::Name,
                "value" if is_list => Column::Value,
                "unit" if is_list => Column::Unit,
                name => {
                    builder.name(&ErrorLocation::Top, [name, ""])?.map_or(Column::Empty, Column::Quantity)
                }
            })
        };
        self.cells.iter().enumerate().map(&mut column).collect()
    }
}

/// Returns true if `text` is CSV with a `time` column and at least one row.
pub(super) fn has_times(text: &str) -> bool {
    // Fast path: most content is a single value.
    text.trim().contains('\n')
        && Header::find(text)
            .is_some_and(|header| header.cells.len() > 1 && text[header.begins_at..].trim().contains('\n'))
}

/// Returns true if the input is CSV except for characters such as `ä` and `°`, which older software saves in legacy
/// encodings.
pub(super) fn is_non_utf8_csv(bytes: &[u8]) -> bool {
    Header::find(&String::from_utf8_lossy(bytes)).is_some()
}

/// Adds the readings in a CSV document.
pub(super) fn read(text: &str, builder: &mut Builder) -> Result<(), StopReason> {
    let header = Header::find(text).ok_or(StopReason::NoReadings)?;
    let columns = header.columns(builder)?;
    let (before, table) = text.split_at(header.begins_at);
    let lines_before = before.matches('\n').count() as u64;
    let mut add = |line: u64, row: &[&str]| {
        let line = ErrorLocation::Line(lines_before + line);
        // Spreadsheets also export rows that were cleared.
        if row.iter().all(|cell| cell.trim().is_empty()) {
            return Ok(());
        }
        if row.len() < columns.len() {
            return Err(line.reject(format!("{} fields, but the header has {}", row.len(), columns.len())));
        }
        add_row(row, &header, &columns, &line, builder)
    };
    if is_unquoted(table, header.separator) {
        let mut row = Vec::new();
        for (line, text) in (1..).zip(table.lines()).skip(1) {
            split(text, header.separator, &mut row);
            add(line, &row)?;
        }
        return Ok(());
    }
    let mut rows =
        ReaderBuilder::new().delimiter(header.separator).flexible(true).from_reader(table.as_bytes());
    let mut row = StringRecord::new();
    while rows.read_record(&mut row).map_err(|broken| ErrorLocation::Top.reject(broken))? {
        add(row.position().map_or(0, |begin| line_of(begin, table)), &row.iter().collect::<Vec<_>>())?;
    }
    Ok(())
}

/// Returns true if the text can be split at line feeds and separators. Creating a CSV reader costs as much as parsing a
/// day of readings.
fn is_unquoted(text: &str, separator: u8) -> bool {
    matches!(separator, b',' | b';' | b'\t')
        && !text.contains('"')
        && !text.starts_with('\u{feff}')
        && text.split('\r').skip(1).all(|rest| rest.starts_with('\n'))
}

/// Replaces `cells` with the cells of an unquoted line.
fn split<'a>(line: &'a str, separator: u8, cells: &mut Vec<&'a str>) {
    cells.clear();
    let mut start = 0;
    for (end, _) in line.bytes().enumerate().filter(|(_, byte)| *byte == separator) {
        cells.push(&line[start..end]);
        start = end + 1;
    }
    cells.push(&line[start..]);
}

/// Returns the line number of a row. The position from the CSV reader is before any preceding empty lines.
pub(super) fn line_of(begin: &Position, table: &str) -> u64 {
    let from = usize::try_from(begin.byte()).unwrap_or_default();
    let bytes = table.as_bytes().iter().skip(from);
    let ends = bytes.take_while(|byte| matches!(byte, b'\r' | b'\n')).filter(|byte| **byte == b'\n');
    begin.line() + ends.count() as u64
}

fn add_row(
    row: &[&str],
    header: &Header,
    columns: &[Column],
    line: &ErrorLocation<'_>,
    builder: &mut Builder,
) -> Result<(), Refusal> {
    let mut time = ON_ARRIVAL;
    let mut name = None;
    let mut unit = None;
    let is_excel = matches!(columns, [Column::Time(true), Column::Name, Column::Value, Column::Unit]);

    for (at, cell) in row.iter().enumerate() {
        let place = ErrorLocation::Member(line, header.cells.get(at).map_or("", String::as_str));
        match columns.get(at) {
            Some(Column::Time(is_utc)) => {
                time = time_of(cell, *is_utc).map_err(|reason| place.reject(reason))?
            }
            Some(Column::Name) => {
                name = builder.name_up_to(builder.row_name_max, &place, [label(cell, is_excel), ""])?
            }
            Some(Column::Unit) => unit = builder.name(&place, [label(cell, is_excel), ""])?,
            Some(Column::Value | Column::Quantity(_)) => {}
            Some(Column::Empty) | None if cell.trim().is_empty() => {}
            Some(Column::Empty) | None => {
                return Err(line.reject(format_args!("field {} has no name in the header", at + 1)));
            }
        }
    }
    for (column, cell) in columns.iter().zip(row) {
        let quantity = match column {
            Column::Value => None,
            Column::Quantity(name) => Some(Arc::clone(name)),
            _ => continue,
        };
        let place = ErrorLocation::Member(line, quantity.as_deref().unwrap_or("value"));
        if let Some(value) = value(cell, header.comma(), is_excel).map_err(|reason| place.reject(reason))? {
            builder.add(
                &ErrorLocation::Member(line, "time"),
                time,
                quantity.or_else(|| name.clone()),
                value,
                unit.clone(),
            )?;
        }
    }
    Ok(())
}

fn time_of(cell: &str, is_utc: bool) -> Result<MeasurementTime, String> {
    if cell.trim().is_empty() {
        return Err("must not be empty".to_owned());
    }
    Ok(match time::read(cell)? {
        MeasurementTime::Local(clock) if is_utc => MeasurementTime::At(banyan_model::Timestamp(clock)),
        time => time,
    })
}

/// Returns the name or unit in a cell, without its escape prefix.
pub(super) fn label(cell: &str, is_excel: bool) -> &str {
    unmarked(if is_excel { excel::unescaped(cell, is_plain_name) } else { cell }, is_plain_name)
}

/// Reads the value in a cell; `None` for an empty one.
pub(super) fn value(cell: &str, comma: CommaMeaning, is_excel: bool) -> Result<Option<Value>, String> {
    let cell = if is_excel { excel::unescaped(cell, |text| is_plain_text(text, comma)) } else { cell };
    let text = unmarked(cell, |text| is_plain_text(text, comma));
    if text.len() < cell.len() {
        return Ok(Some(Value::Text(text.into())).filter(|_| !text.is_empty()));
    }
    match plain(cell, comma) {
        Plain::TooLarge => Err(format!("{} is too large", cell.trim())),
        Plain::Value(value) => Ok(Some(value)),
        Plain::Missing => Ok(None),
    }
}

enum Plain {
    Value(Value),
    Missing,
    TooLarge,
}

/// Parses a cell that has no escape prefix.
fn plain(cell: &str, comma: CommaMeaning) -> Plain {
    let text = cell.trim();
    match NumberText::read(text, comma) {
        NumberText::Number(number) => Plain::Value(Value::Number(number)),
        NumberText::TooLarge => Plain::TooLarge,
        NumberText::NoValue => Plain::Missing,
        NumberText::Other if text.is_empty() => Plain::Missing,
        NumberText::Other if text.eq_ignore_ascii_case("true") => Plain::Value(Value::Bool(true)),
        NumberText::Other if text.eq_ignore_ascii_case("false") => Plain::Value(Value::Bool(false)),
        NumberText::Other => Plain::Value(Value::Text(text.into())),
    }
}

/// Escape prefix for text that would otherwise be interpreted as a number or formula.
pub(super) const MARK: char = '\'';

/// Returns true if a text value is parsed back unchanged without escaping.
pub(super) fn is_plain_text(text: &str, comma: CommaMeaning) -> bool {
    !text.starts_with(FORMULA)
        && matches!(plain(text, comma), Plain::Value(Value::Text(read)) if *read == *text)
}

/// Returns true if a name or unit needs no escaping.
pub(super) fn is_plain_name(text: &str) -> bool {
    !text.starts_with(FORMULA)
}

/// Adds the escape prefix to `text` if needed.
pub(super) fn marked(text: &str, is_plain: impl Fn(&str) -> bool) -> String {
    // Text that already looks escaped gets a second prefix.
    let is_clear = is_plain(text.trim_start_matches(MARK)) && is_plain(text);
    if is_clear { text.to_owned() } else { format!("{MARK}{text}") }
}

/// Removes the escape prefix that [`marked`] added.
fn unmarked(cell: &str, is_plain: impl Fn(&str) -> bool) -> &str {
    match cell.strip_prefix(MARK) {
        Some(text) if !(is_plain(text.trim_start_matches(MARK)) && is_plain(text)) => text,
        _ => cell,
    }
}

/// Returns the cells of the first line, trimmed.
fn first_record(line: &str, separator: u8) -> Vec<String> {
    if is_unquoted(line, separator) {
        return line.split(char::from(separator)).map(|cell| cell.trim().to_owned()).collect();
    }
    let mut reader =
        ReaderBuilder::new().delimiter(separator).has_headers(false).from_reader(line.as_bytes());
    let mut record = StringRecord::new();
    let is_read = reader.read_record(&mut record).unwrap_or(false);
    record.iter().filter(|_| is_read).map(|cell| cell.trim().to_owned()).collect()
}
