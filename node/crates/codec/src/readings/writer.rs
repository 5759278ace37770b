//! Writes readings and their summaries, page by page.

pub(crate) mod fleet;
pub(crate) mod prometheus;

pub use fleet::{FleetLayout, FleetRows, FleetWriter};

use super::{
    Column, Number, Reading, Summary, TimeZone, Totals, Value, excel,
    number::CommaMeaning,
    reading::BINARY,
    table::{is_plain_name, is_plain_text, marked},
    usage::Consumed,
};
use banyan_model::Timestamp;
use csv::{Terminator, WriterBuilder};
use std::{io::Write, iter, sync::Arc};

/// Output format of a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// A JSON array with one reading per line.
    Json,
    /// One JSON object per line, without an enclosing array.
    JsonLines,
    /// Comma-separated values.
    Csv,
    /// RFC 8428.
    SenMl,
    /// CSV in which Excel recognizes dates and numbers. `has_decimal_comma` is for locales that write 21,5.
    #[allow(missing_docs)]
    Excel { has_decimal_comma: bool },
}

impl Format {
    /// Returns the media type.
    pub fn media_type(self) -> &'static str {
        match self {
            Format::Json => "application/json",
            Format::JsonLines => "application/x-ndjson",
            Format::Csv | Format::Excel { .. } => "text/csv; charset=utf-8",
            Format::SenMl => "application/senml+json",
        }
    }
}

/// Writes one document in chunks.
#[derive(Debug)]
pub struct Writer {
    format: Format,
    columns: Vec<&'static str>,
    is_empty: bool,
    /// The zone of the times in the Excel format.
    zone: TimeZone,
}

/// Makes the Excel format show the times of a zone instead of UTC.
pub fn writer_in(writer: Writer, zone: TimeZone) -> Writer {
    Writer { zone, ..writer }
}

/// Value in a column of a row.
#[derive(Clone, Copy)]
enum Cell<'a> {
    Missing,
    /// A name or unit.
    Name(&'a str),
    Value(&'a Value),
    /// Binary data in base64url.
    Binary(&'a str),
    Number(&'a Number),
    Count(u64),
    Flag(bool),
    Time(Timestamp),
}

/// SenML name for an unnamed reading. Also prefixed to a name whose first character SenML does not allow.
const UNNAMED: &str = "value";

const READING: [&str; 3] = ["name", "value", "unit"];
pub(super) const SUMMARY: [&str; 7] = ["name", "unit", "min", "max", "mean", "last", "count"];

impl Writer {
    /// Creates a writer for readings or for summaries.
    pub fn new(format: Format, has_summaries: bool) -> Writer {
        Writer::with_columns(format, if has_summaries { SUMMARY.into() } else { READING.into() })
    }

    fn with_columns(format: Format, columns: Vec<&'static str>) -> Writer {
        Writer { format, columns, is_empty: true, zone: TimeZone::UTC }
    }

    /// Creates a writer for [`Totals`], with these columns after those of a summary.
    pub fn for_totals(format: Format, columns: &[Column]) -> Writer {
        let names = columns.iter().flat_map(|column| column.names()).copied();
        Writer::with_columns(format, SUMMARY.into_iter().chain(names).collect())
    }

    /// Returns the format.
    pub fn format(&self) -> Format {
        self.format
    }

    /// Returns the first chunk of the document.
    pub fn begin(&self) -> Vec<u8> {
        let text = match self.format {
            Format::Json | Format::SenMl => "[".to_owned(),
            Format::JsonLines => String::new(),
            Format::Csv => format!("time,{}\n", self.columns.join(",")),
            Format::Excel { has_decimal_comma } => {
                let separator = if has_decimal_comma { ";" } else { "," };
                // Without the byte order mark, Excel assumes a legacy encoding.
                format!("\u{FEFF}time ({}){separator}{}\r\n", self.zone, self.columns.join(separator))
            }
        };
        text.into_bytes()
    }

    /// Returns the next chunk of the document, containing these readings.
    pub fn readings(&mut self, readings: &[Reading]) -> Vec<u8> {
        self.rows(readings, |reading| (reading.time, reading_cells(reading)))
    }

    /// Returns the next chunk of the document, containing these summaries.
    pub fn summaries(&mut self, summaries: &[Summary]) -> Vec<u8> {
        if self.format == Format::SenMl {
            return self.readings(&summaries.iter().flat_map(as_readings).collect::<Vec<_>>());
        }
        self.rows(summaries, |summary| (summary.time, summary_cells(summary)))
    }

    /// Returns the next chunk of the document, containing these totals.
    pub fn totals(&mut self, totals: &[Totals]) -> Vec<u8> {
        let added = self.columns.get(SUMMARY.len()..).unwrap_or_default().to_vec();
        if self.format == Format::SenMl {
            let readings = totals.iter().flat_map(|totals| {
                let parts = added
                    .iter()
                    .filter_map(|column| part(&totals.summary, column, totals_cell(totals, column)));
                as_readings(&totals.summary).into_iter().chain(parts)
            });
            return self.readings(&readings.collect::<Vec<_>>());
        }
        self.rows(totals, |totals| {
            let added = added.iter().map(|column| totals_cell(totals, column));
            (totals.summary.time, summary_cells(&totals.summary).into_iter().chain(added).collect::<Vec<_>>())
        })
    }

    /// Returns the final chunk of the document.
    pub fn end(&self) -> &'static [u8] {
        match self.format {
            Format::Json | Format::SenMl if self.is_empty => b"]\n",
            Format::Json | Format::SenMl => b"\n]\n",
            Format::JsonLines | Format::Csv | Format::Excel { .. } => b"",
        }
    }

    fn rows<'r, R, C: AsRef<[Cell<'r>]> + IntoIterator<Item = Cell<'r>>>(
        &mut self,
        rows: &'r [R],
        cells: impl Fn(&'r R) -> (Timestamp, C),
    ) -> Vec<u8> {
        let mut out = Vec::with_capacity(rows.len() * 64);
        match self.format {
            Format::Csv => {
                table_rows(&mut out, WriterBuilder::new().terminator(Terminator::Any(b'\n')), rows, |row| {
                    let (time, cells) = cells(row);
                    (time.to_string(), cells.into_iter().map(|cell| cell.in_table(CommaMeaning::Unclear)))
                })
            }
            Format::Excel { has_decimal_comma } => {
                let separator = if has_decimal_comma { b';' } else { b',' };
                let comma = if has_decimal_comma { CommaMeaning::Decimal } else { CommaMeaning::Unclear };
                table_rows(
                    &mut out,
                    WriterBuilder::new().terminator(Terminator::CRLF).delimiter(separator),
                    rows,
                    |row| {
                        let (time, cells) = cells(row);
                        let time =
                            Timestamp(self.zone.local(time)).to_string().replace('T', " ").replace('Z', "");
                        (with_comma(&time, comma), cells.into_iter().map(move |cell| cell.in_excel(comma)))
                    },
                );
            }
            Format::Json | Format::JsonLines | Format::SenMl => {
                for row in rows {
                    if self.format != Format::JsonLines {
                        out.extend_from_slice(if self.is_empty { b"\n" } else { b",\n" });
                    }
                    let (time, cells) = cells(row);
                    match self.format {
                        Format::SenMl => record(&mut out, time, cells.as_ref()),
                        _ => object(&mut out, time, &self.columns, cells.as_ref()),
                    }
                    if self.format == Format::JsonLines {
                        out.push(b'\n');
                    }
                    self.is_empty = false;
                }
            }
        }
        out
    }
}

fn table_rows<'r, R, C: Iterator<Item = String>>(
    out: &mut Vec<u8>,
    builder: &mut WriterBuilder,
    rows: &'r [R],
    cells: impl Fn(&'r R) -> (String, C),
) {
    let mut table = builder.from_writer(out);
    for row in rows {
        let (time, cells) = cells(row);
        let cells = iter::once(time).chain(cells);
        table.write_record(cells).expect("writing rows of equal length to a Vec cannot fail");
    }
}

/// Writes a reading or summary as an object keyed by column name.
fn object(out: &mut Vec<u8>, time: Timestamp, columns: &[&str], cells: &[Cell<'_>]) {
    out.extend_from_slice(b"{\"time\":");
    Cell::Time(time).write_json(out);
    for (column, cell) in columns.iter().zip(cells) {
        if !matches!(cell, Cell::Missing) {
            write_member(out, column, cell);
        }
    }
    out.push(b'}');
}

/// Writes a member that follows another one. The name must need no escapes.
fn write_member(out: &mut Vec<u8>, name: &str, cell: &Cell<'_>) {
    out.extend_from_slice(b",\"");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":");
    cell.write_json(out);
}

/// Writes a reading as a SenML record.
fn record(out: &mut Vec<u8>, Timestamp(millis): Timestamp, cells: &[Cell<'_>]) {
    out.extend_from_slice(b"{\"t\":");
    Cell::Number(&Number::from_millis(millis)).write_json(out);
    for (column, cell) in READING.iter().zip(cells) {
        let label = match (column, cell) {
            (&"name", cell) => {
                write_senml_name(out, if let Cell::Name(name) = cell { name } else { "" });
                continue;
            }
            (_, Cell::Missing) => continue,
            (_, Cell::Binary(_)) => "vd",
            (_, Cell::Value(Value::Text(_))) => "vs",
            (_, Cell::Value(Value::Bool(_))) => "vb",
            (column, _) => &column[..1],
        };
        write_member(out, label, cell);
    }
    out.push(b'}');
}

/// Writes the name of a record. RFC 8428, 4.5.1 requires one that starts with a letter or digit and contains only these and
/// `-:./_`. Any other name is escaped, and the original goes into the label `name`, which other receivers ignore (4.4).
fn write_senml_name(out: &mut Vec<u8>, name: &str) {
    let mut valid = String::with_capacity(name.len());
    if !name.starts_with(|first: char| first.is_ascii_alphanumeric()) {
        valid.push_str(UNNAMED);
    }
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || b"-:./_".contains(&byte) {
            valid.push(byte.into());
        } else {
            valid.push_str(&format!("_{byte:02X}"));
        }
    }
    out.extend_from_slice(b",\"n\":");
    write_text(out, &valid);
    if valid != name {
        out.extend_from_slice(b",\"name\":");
        write_text(out, name);
    }
}

/// Returns a name or unit as a CSV cell, prefixed with an apostrophe if a spreadsheet would treat it as a formula.
pub fn csv_name(name: &str) -> String {
    Cell::Name(name).in_table(CommaMeaning::Unclear)
}

/// Returns a text value as a CSV cell, prefixed with an apostrophe if it would be treated as a formula or number.
pub fn csv_text(text: &str) -> String {
    text_cell(text, CommaMeaning::Unclear)
}

fn text_cell(text: &str, comma: CommaMeaning) -> String {
    marked(text, |text| is_plain_text(text, comma))
}

impl<'a> Cell<'a> {
    fn unit(unit: &'a Option<Arc<str>>) -> Cell<'a> {
        let unit = unit.as_deref().map(|unit| unit.strip_prefix(BINARY).unwrap_or(unit));
        unit.filter(|unit| !unit.is_empty()).map_or(Cell::Missing, Cell::Name)
    }

    fn name(name: &'a Option<Arc<str>>) -> Cell<'a> {
        name.as_deref().map_or(Cell::Missing, Cell::Name)
    }

    fn number(number: &'a Option<Number>) -> Cell<'a> {
        number.as_ref().map_or(Cell::Missing, Cell::Number)
    }

    /// Returns the first or last value of a summary, which has none in an interval without readings.
    fn value_of(summary: &Summary, value: &'a Value) -> Cell<'a> {
        if summary.count == 0 { Cell::Missing } else { Cell::Value(value) }
    }

    fn consumption(consumed: &'a Option<Consumed>) -> Cell<'a> {
        consumed.as_ref().map_or(Cell::Missing, |consumed| Cell::Number(&consumed.amount))
    }

    fn estimated(consumed: &Option<Consumed>) -> Cell<'a> {
        consumed.as_ref().map_or(Cell::Missing, |consumed| Cell::Flag(consumed.is_estimated))
    }

    fn write_json(&self, out: &mut Vec<u8>) {
        let written = match *self {
            Cell::Name(text) | Cell::Binary(text) => return write_text(out, text),
            Cell::Value(Value::Text(text)) => return write_text(out, text),
            Cell::Value(Value::Number(number)) | Cell::Number(number) => {
                out.write_all(number.as_str().as_bytes())
            }
            Cell::Value(&Value::Bool(value)) | Cell::Flag(value) => write!(out, "{value}"),
            Cell::Count(count) => write!(out, "{count}"),
            Cell::Time(time) => write!(out, "\"{time}\""),
            Cell::Missing => out.write_all(b"null"),
        };
        written.expect("writing to a Vec cannot fail");
    }

    fn in_excel(&self, comma: CommaMeaning) -> String {
        let cell = self.in_table(comma);
        match self {
            Cell::Name(_) => excel::escaped(cell, is_plain_name),
            Cell::Value(Value::Text(_)) | Cell::Binary(_) => {
                excel::escaped(cell, |text| is_plain_text(text, comma))
            }
            Cell::Value(Value::Number(_)) if excel::is_rounded(&cell) => text_cell(&cell, comma),
            _ => cell,
        }
    }

    fn in_table(&self, comma: CommaMeaning) -> String {
        match self {
            Cell::Missing => String::new(),
            Cell::Time(time) => time.to_string(),
            Cell::Name(name) => marked(name, is_plain_name),
            Cell::Value(Value::Text(text)) => text_cell(text, comma),
            Cell::Binary(text) => text_cell(text, comma),
            Cell::Value(Value::Number(number)) => with_comma(number.as_str(), comma),
            Cell::Number(number) => with_comma(number.as_str(), comma),
            Cell::Value(Value::Bool(value)) | Cell::Flag(value) => value.to_string(),
            Cell::Count(count) => count.to_string(),
        }
    }
}

fn write_text(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text).expect("writing a string to a Vec cannot fail");
}

fn with_comma(digits: &str, comma: CommaMeaning) -> String {
    if comma == CommaMeaning::Decimal { digits.replace('.', ",") } else { digits.to_owned() }
}

fn reading_cells(Reading { name, value, unit, .. }: &Reading) -> [Cell<'_>; READING.len()] {
    let value = match value {
        Value::Text(text) if unit.as_ref().is_some_and(|unit| unit.starts_with(BINARY)) => Cell::Binary(text),
        value => Cell::Value(value),
    };
    [Cell::name(name), value, Cell::unit(unit)]
}

fn summary_cells(summary: &Summary) -> [Cell<'_>; SUMMARY.len()] {
    let Summary { name, unit, min, max, mean, last, count, .. } = summary;
    [
        Cell::name(name),
        Cell::unit(unit),
        Cell::number(min),
        Cell::number(max),
        Cell::number(mean),
        Cell::value_of(summary, last),
        Cell::Count(*count),
    ]
}

fn totals_cell<'t>(totals: &'t Totals, column: &str) -> Cell<'t> {
    match column {
        "first" => Cell::value_of(&totals.summary, &totals.first),
        "sum" => Cell::number(&totals.sum),
        "increase" => Cell::number(&totals.increase),
        "consumption" => Cell::consumption(&totals.consumed),
        "estimated" => Cell::estimated(&totals.consumed),
        _ => totals.increase.as_ref().map_or(Cell::Missing, |_| Cell::Count(totals.resets)),
    }
}

/// Converts a summary to readings, for a format that can only represent readings.
fn as_readings(summary: &Summary) -> Vec<Reading> {
    SUMMARY
        .into_iter()
        .zip(summary_cells(summary))
        .filter_map(|(column, cell)| part(summary, column, cell))
        .collect()
}

/// Returns one value of a summary as a reading such as `power.mean`.
fn part(summary: &Summary, column: &str, cell: Cell<'_>) -> Option<Reading> {
    let (value, unit) = match cell {
        Cell::Value(value) => (value.clone(), summary.unit.clone()),
        Cell::Number(number) => (Value::Number(number.clone()), summary.unit.clone()),
        Cell::Count(count) => (Value::Number(count.into()), None),
        Cell::Flag(flag) => (Value::Bool(flag), None),
        Cell::Missing | Cell::Name(_) | Cell::Binary(_) | Cell::Time(_) => return None,
    };
    let name = summary.name.as_ref().map_or(column.to_owned(), |name| format!("{name}.{column}"));
    Some(Reading { time: summary.time, name: Some(name.into()), value, unit })
}
