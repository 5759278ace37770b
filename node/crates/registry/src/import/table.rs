//! Reads a table of devices: finds its separator and its heading, and converts each line.

use super::{
    DeviceFile, NewDevice, Options, RejectedLine,
    columns::{self, Column},
};
use crate::{Protocol, secret_values, secrets, values};
use csv::{Reader, ReaderBuilder, StringRecord};
use std::{borrow::Cow, cmp::Reverse};

const SEPARATORS: [(u8, &str); 4] = [(b',', "commas"), (b';', "semicolons"), (b'\t', "tabs"), (b'|', "bars")];
/// Number of lines among which the heading is searched.
const TITLE_LINES_MAX: usize = 30;
/// Maximum number of lines of one record.
const RECORD_LINES_MAX: usize = 50;
/// What spreadsheets write instead of a value that they have mistaken for a formula, in English, German and French.
const FORMULA_ERRORS: [&str; 14] = [
    "#NAME?", "#VALUE!", "#REF!", "#DIV/0!", "#N/A", "#NUM!", "#NULL!", "#ERROR!", "#WERT!", "#BEZUG!",
    "#NV", "#NOM?", "#VALEUR!", "Err:509",
];
/// The first cell of a line that adds up the others.
const TOTALS: [&str; 8] = ["total", "grand total", "sum", "count", "summe", "gesamt", "anzahl", "totaal"];

struct Heading {
    /// Index of the heading among the lines.
    line: usize,
    separator: (u8, &'static str),
    cells: StringRecord,
}

pub(super) fn read(text: &str, options: &Options, file: &mut DeviceFile) -> Result<(), String> {
    let heading = find_heading(text, options)?;
    let headings: Vec<&str> = heading.cells.iter().map(str::trim).collect();
    let mut columns = columns::all(&headings, &options.columns)
        .map_err(|why| format!("line {}: {why}", heading.line + 1))?;
    let has_hashes = columns.contains(&Column::Field("password_hash"));
    // Only a broker's file has such a column.
    let protocol = options
        .protocol
        .or((has_hashes && !columns.contains(&Column::Field("protocol"))).then_some(Protocol::Mqtt));
    if let Some(salt) = columns.iter_mut().find(|column| **column == Column::Field("salt"))
        && !has_hashes
        && options.hash.is_none()
    {
        *salt = Column::Label("salt".to_owned());
    }
    if protocol.is_none() && !columns.contains(&Column::Field("protocol")) {
        return Err("the file has no column `protocol`; pass --protocol, such as --protocol mqtt".to_owned());
    }
    file.notes.push(describe(&heading, &headings, &columns));
    // Spaces around the separators of the heading are layout. Otherwise they could be part of a password.
    let is_padded = heading.cells.iter().any(|cell| cell.trim() != cell);
    let separator = heading.separator.0;
    let is_blank = |cells: &StringRecord| cells.iter().all(|cell| cell.trim().is_empty());
    let lines: Vec<&str> = text.lines().collect();
    let end = lines.iter().rposition(|text| !is_blank(&cells(text, separator))).map_or(0, |last| last + 1);
    let mut next = heading.line + 1;
    while next < end {
        let line = next as u64 + 1;
        let (text, count) = record(&lines[next..end], separator, &columns);
        next += count;
        let mut device = NewDevice { line, protocol, ..NewDevice::default() };
        let cells = cells(&text, separator);
        if is_blank(&cells) {
            continue;
        }
        if next == end && !file.devices.is_empty() && is_total(&cells, &columns) {
            file.notes.push(format!("skipped line {line}, which is a total"));
            continue;
        }
        if let Err(reason) = check_shape(&text, &cells, &columns) {
            file.rejected.push(RejectedLine { line, name: String::new(), reason });
            continue;
        }
        match fill(&mut device, &cells, &columns, is_padded, options).and_then(|()| device.complete(options))
        {
            Ok(()) => file.devices.push(device),
            Err(reason) => file.rejected.push(device.rejected(reason)),
        }
    }
    Ok(())
}

/// Returns the record that starts in the first of these lines, and the number of its lines. Only a label or an ignored cell can
/// contain a line break, and only in a record that is correct in every other way, so a stray quote damages only its own line.
fn record<'a>(lines: &[&'a str], separator: u8, columns: &[Column]) -> (Cow<'a, str>, usize) {
    let single = (Cow::Borrowed(lines[0]), 1);
    if !has_open_quote(lines[0], &cells(lines[0], separator)) {
        return single;
    }
    let mut quotes = 0;
    let last = lines.iter().take(RECORD_LINES_MAX).position(|line| {
        quotes += line.matches('"').count();
        quotes % 2 == 0
    });
    let Some(count) = last.map(|last| last + 1) else { return single };
    let text = lines[..count].join("\n");
    let cells = cells(&text, separator);
    let is_note = |(cell, column): (&str, &Column)| {
        let is_quoted = || text.contains(&format!("\"{}\"", cell.replace('"', "\"\"")));
        !cell.contains('\n') || matches!(column, Column::Label(_) | Column::Ignored) && is_quoted()
    };
    let is_whole = cells.as_slice().matches('\n').count() == count - 1
        && check_shape(&text, &cells, columns).is_ok()
        && cells.iter().zip(columns).all(is_note);
    if is_whole { (Cow::Owned(text), count) } else { single }
}

/// Returns true for a line that starts with a word such as `Total`, and has only numbers in its other fields.
fn is_total(cells: &StringRecord, columns: &[Column]) -> bool {
    let mut filled = cells.iter().zip(columns).filter(|(cell, _)| !cell.trim().is_empty());
    let is_word =
        |(cell, _): (&str, _)| TOTALS.contains(&cell.trim().trim_end_matches(':').to_lowercase().as_str());
    let is_count = |(cell, column): (&str, &Column)| {
        matches!(column, Column::Label(_) | Column::Ignored) || cell.trim().parse::<u32>().is_ok()
    };
    filled.next().is_some_and(is_word) && filled.all(is_count)
}

/// Returns true if a quoted cell does not end. A quote within an unquoted cell is text, and stays in that cell.
fn has_open_quote(text: &str, cells: &StringRecord) -> bool {
    let quotes = text.matches('"').count();
    quotes % 2 == 1 && cells.as_slice().matches('"').count() != quotes
}

/// Splits one record.
fn cells(line: &str, separator: u8) -> StringRecord {
    if !line.contains('"') {
        return line.split(char::from(separator)).collect();
    }
    let mut builder = ReaderBuilder::new();
    builder.has_headers(false).delimiter(separator).buffer_capacity(line.len() + 1);
    let mut reader: Reader<&[u8]> = builder.from_reader(line.as_bytes());
    // The reader fails only for invalid UTF-8, which a `str` cannot be.
    reader.records().next().and_then(Result::ok).unwrap_or_default()
}

/// Returns the line, among the first ones, that names the devices and has the most known columns.
fn find_heading(text: &str, options: &Options) -> Result<Heading, String> {
    let mut candidates = Vec::new();
    for (line, text) in text.lines().enumerate().take(TITLE_LINES_MAX) {
        for separator in SEPARATORS {
            let cells = cells(text, separator.0);
            let known = columns::known(&cells.iter().collect::<Vec<_>>(), &options.columns)?;
            if known.contains(&Some(Column::Field("name"))) {
                let filled = cells.iter().filter(|cell| !cell.trim().is_empty()).count();
                let rank =
                    (Reverse(known.iter().flatten().count()), Reverse(filled), line, Reverse(cells.len()));
                candidates.push((rank, Heading { line, separator, cells }));
            }
        }
    }
    let best = candidates.into_iter().min_by_key(|(rank, _)| *rank).map(|(_, heading)| heading);
    best.ok_or_else(|| {
        format!(
            "none of the first {TITLE_LINES_MAX} lines is a heading with a column `name`; add one, or say which \
             column names the devices, as in --column 'Serial Number=name'"
        )
    })
}

fn describe(heading: &Heading, headings: &[&str], columns: &[Column]) -> String {
    let meaning = |(heading, column): (&&str, &Column)| match column {
        Column::Field(field) if heading == field => Some((*field).to_owned()),
        Column::Field(field) => Some(format!("{heading} ({field})")),
        Column::Label(key) => Some(format!("{heading} (label {key})")),
        Column::Secret(key) => Some(format!("{heading} ({key})")),
        Column::Ignored => Some(format!("{heading} (ignored)")),
        Column::Blank => None,
    };
    let meanings: Vec<String> = headings.iter().zip(columns).filter_map(meaning).collect();
    format!(
        "the columns in line {} are separated by {}: {}",
        heading.line + 1,
        heading.separator.1,
        meanings.join(", ")
    )
}

fn check_shape(text: &str, cells: &StringRecord, columns: &[Column]) -> Result<(), String> {
    let used = columns.iter().rposition(|column| *column != Column::Blank).map_or(0, |last| last + 1);
    let has_heading = |at: usize| columns.get(at).is_some_and(|column| *column != Column::Blank);
    let is_stray = |(at, cell): (usize, &str)| !has_heading(at) && !cell.trim().is_empty();
    if has_open_quote(text, cells) {
        Err("a quote is not closed; only a label can span several lines".to_owned())
    } else if cells.len() < used || cells.iter().enumerate().any(is_stray) {
        Err(format!(
            "the line has {} values and the heading has {used}; put a value that contains the separator in quotes",
            cells.len()
        ))
    } else {
        Ok(())
    }
}

fn fill(
    device: &mut NewDevice,
    cells: &StringRecord,
    columns: &[Column],
    is_padded: bool,
    options: &Options,
) -> Result<(), String> {
    let (mut password, mut key_hex) = ("", "");
    let mut identity_hex = "";
    let mut hash = "";
    let mut salt = "";
    let cells =
        || columns.iter().zip(cells).filter(|(column, _)| !matches!(column, Column::Ignored | Column::Blank));
    if let Some((_, name)) = cells().find(|(column, _)| **column == Column::Field("name")) {
        device.name = values::printable(plain_text(name));
    }
    for (column, cell) in cells() {
        let text = if matches!(column, Column::Field("password" | "salt") | Column::Secret(_)) {
            cell.trim()
        } else {
            plain_text(cell)
        };
        let what = match column {
            Column::Field(field) => field,
            Column::Secret(key) => key.as_str(),
            _ => "a label",
        };
        if FORMULA_ERRORS.contains(&text) && !matches!(column, Column::Label(_)) {
            return Err(format!(
                "a spreadsheet has replaced the value of {what} with a formula error; open the original file with that \
                 column as text, and save it again"
            ));
        }
        if is_rounded(text) {
            return Err(format!(
                "a spreadsheet has rounded the value of {what} to scientific notation; open the original file with \
                 that column as text, and save it again"
            ));
        }
        match column {
            _ if text.is_empty() => {}
            Column::Field("password") | Column::Secret(_) if text != cell && !is_padded => {
                return Err(format!("the {what} starts or ends with a space; delete the space"));
            }
            Column::Secret(key) => {
                let secret = secret_values::explicit(values::value(key, text));
                secret_values::check(&secret)?;
                values::set(&mut device.secret_values, secret);
            }
            Column::Field("name") => text.clone_into(&mut device.name),
            Column::Field("user") => text.clone_into(&mut device.logins.user),
            Column::Field("certificate") => text.clone_into(&mut device.logins.certificate),
            Column::Field("protocol") => device.protocol = Some(text.parse()?),
            Column::Field("password") => password = text,
            Column::Field("password_hash") => hash = text,
            Column::Field("salt") => salt = text,
            Column::Field("identity_hex") => identity_hex = text,
            Column::Field("key_hex") => key_hex = text,
            Column::Field("bootstrap_identity") => text.clone_into(&mut device.logins.bootstrap),
            Column::Field("bootstrap_key_hex") => device.bootstrap_key = secrets::parse("", text)?,
            Column::Field("token") => device.logins.token = secrets::new_token_login(text)?,
            Column::Field(fact) => values::set(&mut device.facts, values::value(*fact, text)),
            Column::Label(key) => {
                values::set(&mut device.labels, values::label(values::value(key, text.replace('\n', " ")))?)
            }
            Column::Ignored | Column::Blank => {}
        }
    }
    if device.protocol.is_none() {
        return Err("the protocol is missing; fill it in, or pass --protocol".to_owned());
    }
    device.logins.user = secrets::parse_user(&device.logins.user, identity_hex)?;
    device.secret = secrets::parse_imported((password, key_hex), (hash, salt, options.hash))?;
    Ok(())
}

/// Removes the marks with which spreadsheets keep a value as text: `="007"` and `'007`.
fn plain_text(cell: &str) -> &str {
    let cell = cell.trim();
    let is_marked =
        |text: &&str| text.starts_with(|first: char| first.is_ascii_digit() || "=+-@".contains(first));
    let formula = cell.strip_prefix("=\"").and_then(|text| text.strip_suffix('"'));
    formula.or_else(|| cell.strip_prefix('\'').filter(is_marked)).unwrap_or(cell)
}

/// Returns true for a number such as `4.93005E+14`, whose last digits are lost.
fn is_rounded(text: &str) -> bool {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.split_once("E+").or(text.split_once("e+")).is_some_and(|(mantissa, exponent)| {
        is_digits(exponent) && mantissa.splitn(2, ['.', ',']).all(is_digits)
    })
}
