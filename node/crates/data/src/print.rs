//! Writes results to standard output, as tables or in machine-readable formats.

use crate::{DataError, edge};
use banyan_codec::{
    internal::local_time_text,
    readings::{TimeZone, csv_name, csv_text},
};
use banyan_model::Timestamp;
use banyan_program::table;
use clap::ValueEnum;
use serde_json::value::RawValue;
use std::{
    collections::BTreeMap,
    io::{self, IsTerminal, Write},
    sync::atomic::{AtomicU8, Ordering},
};

/// Output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Human-readable table
    #[default]
    Table,
    /// One JSON document
    Json,
    /// One JSON document per line
    Jsonl,
    /// Comma-separated values with a header
    Csv,
    /// Only the values, or the raw content
    Raw,
}

impl Output {
    /// Returns the media type in which to request readings.
    pub(crate) fn media_type(self) -> &'static str {
        match self {
            Output::Json => edge::JSON,
            Output::Csv => edge::CSV,
            Output::Table | Output::Jsonl | Output::Raw => edge::JSON_LINES,
        }
    }
}

/// Writes bytes to standard output: unchanged to a file or pipe, and with control characters escaped to a terminal.
pub(crate) fn write(bytes: &[u8]) -> Result<(), DataError> {
    /// The last byte of the previous call; a character can be split between two.
    static PREVIOUS: AtomicU8 = AtomicU8::new(0);
    let Some(last) = bytes.last() else { return Ok(()) };
    let mut out = io::stdout().lock();
    let written = if out.is_terminal() {
        out.write_all(&for_terminal(PREVIOUS.swap(*last, Ordering::Relaxed), bytes))
    } else {
        out.write_all(bytes)
    };
    written.and_then(|()| out.flush()).map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => DataError::ReaderGone,
        _ => DataError::Print(error),
    })
}

/// Escapes all control characters except tabs and line ends, because a value must not control the reader's terminal.
fn for_terminal(mut previous: u8, bytes: &[u8]) -> Vec<u8> {
    /// First byte of the control characters U+0080 to U+009F in UTF-8.
    const C1_START: u8 = 0xC2;
    let mut out = Vec::with_capacity(bytes.len());
    for (index, &byte) in bytes.iter().enumerate() {
        let is_control = match byte {
            b'\n' | b'\t' => false,
            b'\r' => bytes.get(index + 1) != Some(&b'\n'),
            0x80..=0x9F if previous == C1_START => {
                out.pop();
                true
            }
            _ => byte.is_ascii_control(),
        };
        if is_control {
            out.extend_from_slice(char::from(byte).escape_default().to_string().as_bytes());
        } else {
            out.push(byte);
        }
        previous = byte;
    }
    out
}

/// A reading or an interval summary, as one line of the edge's response. Numbers keep their exact digits.
pub(crate) type Row = BTreeMap<String, Box<RawValue>>;

/// The fields of a row, in column order.
const COLUMNS: [&str; 19] = [
    "path",
    "container",
    "time",
    "name",
    "value",
    "min",
    "max",
    "mean",
    "first",
    "last",
    "sum",
    "consumption",
    "increase",
    "unit",
    "count",
    "estimated",
    "resets",
    "containers",
    "size",
];

/// Formats a field: strings without their quotes, and other values unchanged.
fn text(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

/// Escapes control characters for display, because the text is untrusted.
pub(crate) fn plain(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter.is_control() {
            plain.extend(letter.escape_default());
        } else {
            plain.push(letter);
        }
    }
    plain
}

/// Formats a row as one line, without column alignment.
pub(crate) fn line(row: &Row) -> String {
    let cells: Vec<String> =
        COLUMNS.iter().filter_map(|column| Some(plain(&text(row.get(*column)?)))).collect();
    cells.join("  ") + "\n"
}

/// Formats a row as one line of JSON.
pub(crate) fn json_line(row: &Row) -> String {
    let members: Vec<String> =
        COLUMNS.iter().filter_map(|column| Some(format!("\"{column}\":{}", row.get(*column)?))).collect();
    format!("{{{}}}\n", members.join(","))
}

/// Formats only the row's value, as one line.
pub(crate) fn value_line(row: &Row) -> String {
    row.get("value").or(row.get("last")).map(|value| text(value)).unwrap_or_default() + "\n"
}

/// Formats a field for CSV as the edge does, so that no text becomes a formula in a spreadsheet.
fn csv_cell(column: &str, value: &RawValue) -> String {
    match serde_json::from_str::<String>(value.get()) {
        Ok(text) if column == "value" => csv_text(&text),
        Ok(text) => csv_name(&text),
        Err(_) => value.get().to_owned(),
    }
}

/// Returns rows as CSV with these columns.
pub(crate) fn csv_lines(columns: &[&str], rows: &[Row]) -> Result<Vec<u8>, DataError> {
    let mut table = csv::Writer::from_writer(Vec::new());
    for row in rows {
        let cells = columns
            .iter()
            .map(|column| row.get(*column).map_or_else(String::new, |value| csv_cell(column, value)));
        table.write_record(cells).map_err(|error| DataError::Print(error.into()))?;
    }
    table.into_inner().map_err(|error| DataError::Print(error.into_error()))
}

/// Pretty-prints a JSON document, preserving the key order and the digits of numbers.
pub(crate) fn indented(document: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(2 * document.len());
    let mut depth = 0_usize;
    let mut is_in_text = false;
    let mut bytes = document.trim_ascii().iter().copied().peekable();
    let line = |out: &mut Vec<u8>, depth: usize| {
        out.push(b'\n');
        out.resize(out.len() + 2 * depth, b' ');
    };
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_text = !is_in_text,
            b'\\' if is_in_text => {
                out.push(byte);
                out.extend(bytes.next());
                continue;
            }
            _ if is_in_text => {}
            byte if byte.is_ascii_whitespace() => continue,
            b'}' | b']' => {
                depth = depth.saturating_sub(1);
                line(&mut out, depth);
            }
            _ => {}
        }
        out.push(byte);
        match byte {
            _ if is_in_text => {}
            b'{' | b'[' => {
                while bytes.next_if(u8::is_ascii_whitespace).is_some() {}
                if let Some(end) = bytes.next_if(|next| matches!(next, b'}' | b']')) {
                    out.push(end);
                } else {
                    depth += 1;
                    line(&mut out, depth);
                }
            }
            b',' => line(&mut out, depth),
            b':' => out.push(b' '),
            _ => {}
        }
    }
    out.push(b'\n');
    out
}

/// Readings as a table that is written page by page.
#[derive(Default)]
pub(crate) struct Table {
    columns: Vec<&'static str>,
    /// The zone in which the column `time` is shown, instead of UTC.
    pub(crate) zone: Option<TimeZone>,
}

impl Table {
    /// Formats the next rows, with a header if their columns differ from the previous page.
    pub(crate) fn page(&mut self, rows: &[Row]) -> String {
        let has = |column: &&str| rows.iter().any(|row| row.contains_key(*column));
        let columns: Vec<&str> = COLUMNS.into_iter().filter(has).collect();
        let mut lines = Vec::new();
        if columns != self.columns {
            lines.push(columns.iter().map(|column| column.to_uppercase()).collect());
            self.columns = columns;
        }
        let cell = |row: &Row, column: &str| {
            let text = row.get(column).map_or_else(String::new, |value| plain(&text(value)));
            let local = |zone| Some(local_time_text(zone, Timestamp::parse(&text)?));
            self.zone.filter(|_| column == "time").and_then(local).unwrap_or(text)
        };
        lines.extend(rows.iter().map(|row| self.columns.iter().map(|column| cell(row, column)).collect()));
        table::columns(&lines)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(json: &str) -> Row {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn a_table_has_the_columns_of_its_rows() {
        let mut table = Table::default();
        let rows =
            [row(r#"{"time":"12:00","value":21.50,"unit":"kW"}"#), row(r#"{"time":"12:15","value":"a\nb"}"#)];
        assert_eq!(table.page(&rows), "TIME   VALUE  UNIT\n12:00  21.50  kW\n12:15  a\\nb\n");
        assert_eq!(table.page(&rows[..1]), "12:00  21.50  kW\n");
        let summary = row(r#"{"time":"12:00","min":1,"max":2,"mean":1.5,"last":2,"count":2}"#);
        assert_eq!(
            table.page(&[summary]),
            "TIME   MIN  MAX  MEAN  LAST  COUNT\n12:00  1    2    1.5   2     2\n"
        );
    }

    #[test]
    fn a_table_with_a_zone_shows_january_as_january() {
        let mut table = Table { zone: TimeZone::parse("Europe/Berlin"), ..Table::default() };
        let rows = ["2025-12-31T23:00:00Z", "2026-06-30T22:00:00.500Z"]
            .map(|time| row(&format!(r#"{{"time":"{time}"}}"#)));
        assert_eq!(table.page(&rows), "TIME\n2026-01-01T00:00:00+01:00\n2026-07-01T00:00:00.5+02:00\n");
    }

    #[test]
    fn pretty_printing_preserves_key_order_and_digits() {
        let document = r#"{"b": 1.50,"a":[],"c":["x{\\\",",{ }]}"#;
        let expected = r#"{
  "b": 1.50,
  "a": [],
  "c": [
    "x{\\\",",
    {}
  ]
}
"#;
        assert_eq!(String::from_utf8(indented(document.as_bytes())).unwrap(), expected);
    }

    #[test]
    fn no_text_becomes_a_formula_in_csv() {
        let rows = [
            row(r#"{"path":"=a","name":"@b","value":"=1+1","unit":"+c"}"#),
            row(r#"{"path":"a/b","name":"5","value":-1.50}"#),
            row(r#"{"path":"a/b","value":"007"}"#),
        ];
        let table = csv_lines(&["path", "name", "value", "unit"], &rows).unwrap();
        let expected = format!("'=a,'@b,'=1+1,'+c\na/b,5,-1.50,\na/b,,{},\n", csv_text("007"));
        assert_eq!(String::from_utf8(table).unwrap(), expected);
    }

    #[test]
    fn no_control_character_reaches_a_terminal() {
        let shown = for_terminal(0, "\u{1b}[2J\u{9b}2J\rß°\t\r\n".as_bytes());
        assert_eq!(String::from_utf8(shown).unwrap(), "\\u{1b}[2J\\u{9b}2J\\rß°\t\r\n");
        assert_eq!(for_terminal(0xC2, b"\x9b2J"), b"\\u{9b}2J");
    }

    #[test]
    fn a_raw_value_is_printed_as_it_was_sent() {
        for (json, expected) in
            [(r#"{"value":"on"}"#, "on\n"), (r#"{"value":21.5}"#, "21.5\n"), (r#"{"last":true}"#, "true\n")]
        {
            assert_eq!(value_line(&row(json)), expected);
        }
    }
}
