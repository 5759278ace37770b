//! Reads the values of a table. The decimal sign is decided for each column, from all its cells.

use super::{Options, quoted, words};
use crate::readings::{
    Number, Value,
    number::{CommaMeaning, NumberText},
    table,
};
use std::borrow::Cow;

/// Cells that stand for a missing value in any column, and those that do so among numbers.
const MISSING: [&str; 6] = ["", "-", "?", "nan", "null", "unavailable"];
const MISSING_NUMBER: [&str; 17] = [
    "--",
    "---",
    "–",
    "—",
    "--.-",
    "--,-",
    "n/a",
    "#n/a",
    "#nv",
    "n.a.",
    "na",
    "none",
    "unknown",
    "undefined",
    "inf",
    "-inf",
    "-nan",
];
/// Units that some exports append to each number, and currencies that they prepend.
const UNITS: &str = "% °C °F ℃ ℉ W kW MW Wh kWh MWh V mV kV A mA VA var Hz Pa hPa kPa bar mbar m³ m3 l L mm lx ppm dB dBm \
                     m/s km/h mph W/m² € $ £";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DecimalSign {
    Point,
    Comma,
}

/// What the cells of a column show about its numbers.
#[derive(Default)]
pub(super) struct Evidence<'g> {
    numbers: usize,
    texts: usize,
    /// The line and text of the first cell that is a number only with a decimal point, or only with a decimal comma.
    only_point: Option<(u64, &'g str)>,
    only_comma: Option<(u64, &'g str)>,
    /// The first cell like `1.250` or `1,250`, whose sign could also separate thousands.
    unclear: Option<(u64, &'g str, DecimalSign)>,
    /// True if an integer has three digits, as it would below a thousand.
    has_hundreds: bool,
    has_integer: bool,
    has_leading_zero: bool,
}

/// What the rest of a file shows about its numbers.
#[derive(Clone, Copy)]
pub(super) struct Locale {
    /// The sign that all columns with a clear sign have.
    pub(super) sign: Option<DecimalSign>,
    pub(super) separator: u8,
    /// True if dates are written with dots, as in countries that group thousands with a point.
    pub(super) has_dotted_dates: bool,
}

/// How the cells of a column are read.
#[derive(Clone, Copy)]
pub(super) struct Kind {
    pub(super) sign: DecimalSign,
    /// True if most cells are numbers.
    pub(super) is_numeric: bool,
    /// True if the digits are an identifier, whose leading zeros matter.
    pub(super) is_code: bool,
}

impl<'g> Evidence<'g> {
    pub(super) fn add(&mut self, line: u64, cell: &'g str) {
        if is_missing(cell, true) {
            return;
        }
        let (digits, _) = split_unit(cell);
        let digits = digits.as_ref();
        let is_integer = digits.trim_start_matches(['-', '+']).bytes().all(|byte| byte.is_ascii_digit());
        let [point, comma] = [DecimalSign::Point, DecimalSign::Comma].map(|sign| plain_digits(digits, sign));
        match (point, comma) {
            (None, None) => {
                self.texts += 1;
                return;
            }
            (Some(_), None) => self.only_point = self.only_point.or(Some((line, cell))),
            (None, Some(_)) => self.only_comma = self.only_comma.or(Some((line, cell))),
            (point, comma) if point != comma => {
                let sign = if digits.contains('.') { DecimalSign::Point } else { DecimalSign::Comma };
                self.unclear = self.unclear.or(Some((line, cell, sign)));
            }
            _ => {}
        }
        self.numbers += 1;
        self.has_integer |= is_integer;
        self.has_hundreds |= is_integer && digits.trim_start_matches(['-', '+']).len() == 3;
        self.has_leading_zero |= is_integer && digits.len() > 1 && digits.starts_with('0');
    }

    pub(super) fn is_numeric(&self) -> bool {
        self.numbers > 0 && self.numbers >= self.texts
    }

    pub(super) fn is_empty(&self) -> bool {
        self.numbers + self.texts == 0
    }

    /// Returns the decimal sign, if a cell proves it.
    pub(super) fn sign(&self) -> Option<DecimalSign> {
        let comma = self.only_comma.map(|_| DecimalSign::Comma);
        self.only_point.map(|_| DecimalSign::Point).xor(comma).filter(|_| self.is_numeric())
    }

    /// Decides how the column is read. The error has the line of an ambiguous cell and the reason.
    pub(super) fn kind(&self, name: &str, locale: Locale, options: &Options) -> Result<Kind, (u64, String)> {
        let remedy = || {
            format!("add {} or {}", options.spelled("decimal", "point"), options.spelled("decimal", "comma"))
        };
        let chosen =
            options.decimal.map(|sign| if sign == b'.' { DecimalSign::Point } else { DecimalSign::Comma });
        let sign = match (chosen.or(self.sign()), self.only_point.zip(self.only_comma), self.unclear) {
            (Some(sign), ..) => sign,
            _ if !self.is_numeric() && self.only_comma.is_some() && self.only_point.is_none() => {
                DecimalSign::Comma
            }
            (None, Some(((one, point), (other, comma))), _) if self.is_numeric() => {
                let reason = format!(
                    "the column has both {} and {}; use one decimal sign",
                    quoted(point),
                    quoted(comma)
                );
                return Err((one.max(other), reason));
            }
            (None, None, Some((line, cell, sign))) if self.only_point.is_none() => {
                self.unclear_sign(sign, locale).ok_or_else(|| {
                    (
                        line,
                        format!(
                            "{} is ambiguous, because its separator could also group thousands; {}",
                            quoted(cell),
                            remedy()
                        ),
                    )
                })?
            }
            _ => DecimalSign::Point,
        };
        let has_fraction = self.only_point.or(self.only_comma).is_some() || self.unclear.is_some();
        let is_code = self.has_leading_zero && !has_fraction && !words::is_measure(name);
        Ok(Kind { sign, is_numeric: self.is_numeric() && !is_code, is_code })
    }

    /// Returns the decimal sign of a column in which `seen` is always followed by three digits.
    fn unclear_sign(&self, seen: DecimalSign, locale: Locale) -> Option<DecimalSign> {
        let is_decimal = match (locale.sign, seen, locale.separator) {
            (Some(sign), ..) if sign == seen => true,
            (_, DecimalSign::Point, b',') if locale.sign.is_none() => true,
            (Some(sign), _, separator) => {
                return (self.has_integer || separator == b',' && sign == DecimalSign::Point).then_some(sign);
            }
            (None, DecimalSign::Point, _) => !self.has_hundreds && !locale.has_dotted_dates,
            (None, DecimalSign::Comma, separator) => {
                !self.has_hundreds && (separator == b';' || locale.has_dotted_dates)
            }
        };
        is_decimal.then_some(seen)
    }
}

impl Kind {
    /// Reads a cell, and returns its value with the unit that the cell names. `raw` is the cell with its padding.
    pub(super) fn value<'c>(self, cell: &'c str, raw: &str) -> Result<Option<(Value, &'c str)>, String> {
        if is_missing(cell, self.is_numeric) {
            return Ok(None);
        }
        let text = |text: &str| Ok(Some((Value::Text(text.into()), "")).filter(|_| !text.is_empty()));
        // Exports write `="007"` to keep a spreadsheet from reading an identifier as a number.
        if let Some(code) = cell.strip_prefix("=\"").and_then(|formula| formula.strip_suffix('"')) {
            return text(code);
        }
        let (digits, unit) = if self.is_numeric { split_unit(cell) } else { (cell.into(), "") };
        let is_padded =
            !self.is_numeric && cell.starts_with('0') && !cell[1..].starts_with(['.', ',']) && cell.len() > 1;
        match plain_digits(&digits, self.sign).filter(|_| !self.is_code && !is_padded) {
            Some(digits) => match Number::from_json(&digits) {
                Some(number) => Ok(Some((Value::Number(number), unit))),
                // A serial number such as 12E34567.
                None if cell.bytes().all(|byte| byte.is_ascii_digit() || byte == b'E') => text(cell),
                None => Err(format!("{} is too large", quoted(cell).trim_matches('"'))),
            },
            None if self.is_numeric && is_malformed(cell) => {
                let sign = if self.sign == DecimalSign::Point { "point" } else { "comma" };
                Err(format!(
                    "{} is not a number with a decimal {sign}, like the rest of the column",
                    quoted(cell)
                ))
            }
            None => match table::value(
                if raw.starts_with('\'') { raw } else { cell },
                CommaMeaning::Unclear,
                false,
            ) {
                Ok(Some(value @ (Value::Text(_) | Value::Bool(_)))) => Ok(Some((value, ""))),
                _ => text(cell),
            },
        }
    }
}

/// Returns true if a cell is a number in either notation.
pub(super) fn is_number(cell: &str) -> bool {
    [DecimalSign::Point, DecimalSign::Comma]
        .into_iter()
        .any(|sign| plain_digits(&split_unit(cell).0, sign).is_some())
}

/// Parses a number that JSON has in a string.
pub(super) fn from_text(text: &str) -> Option<Number> {
    match NumberText::read(text, CommaMeaning::Unclear) {
        NumberText::Number(number) => Some(number),
        _ => None,
    }
}

pub(super) fn is_missing(cell: &str, is_numeric: bool) -> bool {
    let is_cell = |marker: &&str| marker.eq_ignore_ascii_case(cell);
    MISSING.iter().any(is_cell) || is_numeric && MISSING_NUMBER.iter().any(is_cell)
}

fn is_malformed(cell: &str) -> bool {
    cell.contains(|c: char| c.is_ascii_digit())
        && cell.chars().all(|c| c.is_ascii_digit() || ".,+- ()".contains(c))
}

/// Splits a known unit from a number.
fn split_unit(cell: &str) -> (Cow<'_, str>, &str) {
    let unsigned = cell.strip_prefix('-').unwrap_or(cell);
    if let Some(currency) = ["$", "€", "£"].into_iter().find(|currency| unsigned.starts_with(currency)) {
        let digits = unsigned[currency.len()..].trim_start();
        return (if unsigned == cell { digits.into() } else { format!("-{digits}").into() }, currency);
    }
    if cell.ends_with(|c: char| c.is_ascii_digit()) && !cell.ends_with("m3") {
        return (cell.into(), "");
    }
    let unit = UNITS.split_whitespace().filter(|unit| cell.ends_with(unit)).max_by_key(|unit| unit.len());
    let unit = unit.unwrap_or_default();
    (cell[..cell.len() - unit.len()].trim_end().into(), unit)
}

/// Returns a number in JSON syntax, if the text is one with this decimal sign and with correctly grouped thousands.
fn plain_digits(text: &str, sign: DecimalSign) -> Option<String> {
    let (decimal, grouping) = if sign == DecimalSign::Point { ('.', ',') } else { (',', '.') };
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let unsigned = text.strip_prefix(['-', '−', '+']).unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_at(unsigned.find(['e', 'E']).unwrap_or(unsigned.len()));
    let power = exponent.get(1..).map(|power| power.strip_prefix(['+', '-']).unwrap_or(power));
    let (whole, fraction) = mantissa.split_once(decimal).unwrap_or((mantissa, ""));
    if whole.is_empty() && fraction.is_empty()
        || !is_digits(fraction)
        || power.is_some_and(|power| power.is_empty() || !is_digits(power))
    {
        return None;
    }
    let mut number = String::with_capacity(text.len() + 1);
    if text.starts_with(['-', '−']) {
        number.push('-');
    }
    if is_digits(whole) {
        let whole = whole.trim_start_matches('0');
        number.push_str(if whole.is_empty() { "0" } else { whole });
    } else {
        for (index, group) in whole.split([grouping, ' ', '\u{a0}', '\u{202f}', '\'', '’']).enumerate() {
            let has_length = if index == 0 {
                (1..=3).contains(&group.len()) && !group.starts_with('0')
            } else {
                group.len() == 3
            };
            if !has_length || !is_digits(group) {
                return None;
            }
            number.push_str(group);
        }
    }
    number.extend([if fraction.is_empty() { "" } else { "." }, fraction, exponent]);
    Some(number)
}
