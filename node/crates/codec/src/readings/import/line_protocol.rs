//! Imports InfluxDB line protocol: `measurement,tag=value field=1,other="text" 1767607200000000000`.

use super::{Context, Options, numbers, points::Repeats, quoted, timeline};
use crate::readings::{Value, place::ErrorLocation, time};
use banyan_model::{Refusal, Timestamp};

/// One line, without its escapes.
pub(super) struct Line<'t> {
    pub(super) measurement: String,
    pub(super) tags: Vec<(String, String)>,
    /// An empty string has no value.
    pub(super) fields: Vec<(String, Option<Value>)>,
    time: &'t str,
}

/// The lines of a text, without its comments.
pub(super) struct Lines<'t> {
    /// The text from the start of the line `number`.
    counted: &'t str,
    number: u64,
    rest: &'t str,
}

/// Returns the name of a series, such as `climate.temperature{room=hall,site=north}`.
pub(super) fn series_name<'t>(
    measurement: &str,
    field: &str,
    tags: impl Iterator<Item = (&'t str, &'t str)>,
) -> String {
    let escaped = |text: &str| text.replace('\\', "\\\\").replace(',', "\\,").replace('=', "\\=");
    let mut tags: Vec<String> =
        tags.map(|(key, value)| format!("{}={}", escaped(key), escaped(value))).collect();
    tags.sort();
    let dot = if measurement.is_empty() { "" } else { "." };
    let tags = if tags.is_empty() { String::new() } else { format!("{{{}}}", tags.join(",")) };
    format!("{measurement}{dot}{field}{tags}")
}

/// Returns true if the first line is line protocol. A single line needs a tag or a timestamp, because it could also be
/// a command such as `set level=5`.
pub(super) fn is_line_protocol(text: &str) -> bool {
    let mut rest = skip_comments(text);
    let has_field = rest.lines().next().is_some_and(|line| line.contains('='));
    has_field
        && parse(&mut rest)
            .is_ok_and(|line| !line.tags.is_empty() || !line.time.is_empty() || !rest.trim().is_empty())
}

pub(super) fn read(text: &str, context: &mut Context<'_>) -> Result<(), Refusal> {
    context.understood("format", "InfluxDB line protocol");
    context.points.repeats = Repeats::Replace;
    for (number, _, line) in Lines::new(text) {
        let place = ErrorLocation::Line(number);
        let mut line = line.map_err(|reason| place.reject(reason))?;
        let time = line.time(context.options, context.now).map_err(|reason| place.reject(reason))?;
        for (field, value) in std::mem::take(&mut line.fields) {
            let Some(value) = value else { continue };
            let series =
                context.points.series_id(&series_name(&line.measurement, &field, line.tags()), &field)?;
            context.points.add(number, time, series, value, Default::default())?;
        }
    }
    Ok(())
}

impl Line<'_> {
    pub(super) fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        self.tags.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    pub(super) fn time(&self, options: &Options, now: Timestamp) -> Result<Timestamp, String> {
        if self.time.is_empty() {
            return Ok(options.time.unwrap_or(now));
        }
        let time = timestamp(self.time, options.precision).ok_or(timeline::Problem::Invalid);
        time.and_then(|time| timeline::check_at(time, options, now)).map_err(|problem| match problem {
            timeline::Problem::Future => problem.explain(self.time, options),
            _ => format!(
                "invalid timestamp {}; check its unit, as in {}, and the sender's clock",
                quoted(self.time),
                options.spelled("precision", "s")
            ),
        })
    }
}

impl<'t> Lines<'t> {
    pub(super) fn new(text: &'t str) -> Lines<'t> {
        Lines { counted: text, number: 1, rest: text }
    }
}

impl<'t> Iterator for Lines<'t> {
    /// The number of a line, its text, and its content or why it is invalid.
    type Item = (u64, &'t str, Result<Line<'t>, String>);

    fn next(&mut self) -> Option<Self::Item> {
        let start = Some(skip_comments(self.rest)).filter(|rest| !rest.is_empty())?;
        self.number += self.counted[..self.counted.len() - start.len()].matches('\n').count() as u64;
        (self.counted, self.rest) = (start, start);
        let line = parse(&mut self.rest);
        if line.is_err() {
            self.rest = &start[invalid_length(start)..];
        }
        Some((self.number, &start[..start.len() - self.rest.len()], line))
    }
}

/// Returns the length of an invalid line. Its strings may have line breaks, and their text must not be taken for further lines.
fn invalid_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let (mut is_in_fields, mut is_in_string) = (false, false);
    let mut at = 0;
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'\\' if bytes.get(at + 1) != Some(&b'\n') => at += 1,
            b' ' => is_in_fields = true,
            b'"' => is_in_string = !is_in_string && is_in_fields && bytes[at - 1] == b'=',
            b'\n' if !is_in_string => return at,
            _ => {}
        }
        at += 1;
    }
    // A string that is never closed does not take the remaining lines with it.
    text.find('\n').filter(|_| is_in_string).unwrap_or(text.len())
}

/// Converts a timestamp. Without a precision, its unit follows from its size.
fn timestamp(text: &str, precision: Option<i128>) -> Option<Timestamp> {
    let number: i64 = text.parse().ok()?;
    let nanoseconds_per_unit = precision.unwrap_or(match number.unsigned_abs() {
        100_000_000_000_000_000.. => 1,
        100_000_000_000_000.. => 1_000,
        100_000_000_000.. => 1_000_000,
        seconds if seconds as f64 >= time::SECONDS_MIN => 1_000_000_000,
        _ => 1,
    });
    i64::try_from((i128::from(number) * nanoseconds_per_unit).div_euclid(1_000_000)).ok().map(Timestamp)
}

fn skip_comments(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        if !text.starts_with('#') {
            return text;
        }
        text = text.split_once('\n').map_or("", |(_, rest)| rest);
    }
}

/// Parses the line at the start of `rest`, and advances `rest` to its end.
fn parse<'t>(rest: &mut &'t str) -> Result<Line<'t>, String> {
    let measurement = token(rest, ", ");
    let mut tags = Vec::new();
    while eat(rest, ',') {
        let key = token(rest, ",= ");
        let value =
            eat(rest, '=').then(|| token(rest, ",= ")).filter(|value| !value.is_empty() && !key.is_empty());
        tags.push((key.clone(), value.ok_or_else(|| format!("the tag {} has no value", quoted(&key)))?));
    }
    if measurement.is_empty() || !rest.starts_with(' ') {
        return Err("expected a measurement, a space and fields, as in: climate,room=hall temperature=21.5"
            .to_owned());
    }
    *rest = rest.trim_start_matches(' ');
    let mut fields = Vec::new();
    while fields.is_empty() || eat(rest, ',') {
        let key = token(rest, ",= ");
        if key.is_empty() || !eat(rest, '=') {
            return Err(format!("the field {} has no value", quoted(&key)));
        }
        let value = field_value(rest).map_err(|reason| format!("{}: {reason}", quoted(&key)))?;
        fields.push((key, value));
    }
    let (time, after) = rest.split_once('\n').unwrap_or((rest, ""));
    if !time.trim().is_empty() && (!time.starts_with(' ') || time.trim().parse::<i64>().is_err()) {
        return Err(format!("invalid timestamp {}; expected an integer", quoted(time)));
    }
    *rest = after;
    Ok(Line { measurement, tags, fields, time: time.trim() })
}

fn field_value(rest: &mut &str) -> Result<Option<Value>, String> {
    if eat(rest, '"') {
        let text = unescape(rest, "\"", "\"\\");
        let value = Some(text).filter(|text| !text.is_empty()).map(|text| Value::Text(text.into()));
        return if eat(rest, '"') { Ok(value) } else { Err("the string has no closing quote".to_owned()) };
    }
    let (text, after) = rest.split_at(rest.find([',', ' ', '\r', '\n']).unwrap_or(rest.len()));
    *rest = after;
    match text {
        "t" | "T" | "true" | "True" | "TRUE" => return Ok(Some(Value::Bool(true))),
        "f" | "F" | "false" | "False" | "FALSE" => return Ok(Some(Value::Bool(false))),
        _ => {}
    }
    let integer = text.strip_suffix(['i', 'u']).and_then(|digits| digits.parse::<i128>().ok());
    let is_float = text.starts_with(|c: char| c.is_ascii_digit() || c == '-' || c == '.');
    // A float may have leading zeros.
    let float =
        || numbers::from_text(text).or_else(|| numbers::from_text(&text.parse::<f64>().ok()?.to_string()));
    let number = integer
        .map_or_else(|| float().filter(|_| is_float), |integer| numbers::from_text(&integer.to_string()));
    let number =
        number.ok_or_else(|| format!("invalid value {}; put text in double quotes", quoted(text)))?;
    Ok(Some(Value::Number(number)))
}

fn eat(rest: &mut &str, character: char) -> bool {
    rest.strip_prefix(character).map(|after| *rest = after).is_some()
}

/// Reads a name up to the end of the line or the first of `ends` that is not escaped.
fn token(rest: &mut &str, ends: &str) -> String {
    unescape(rest, if ends.contains('=') { ",= \n" } else { ", \n" }, ends)
}

/// Reads up to the first of `ends`. A backslash escapes only the characters in `escaped`.
fn unescape(rest: &mut &str, ends: &str, escaped: &str) -> String {
    let mut text = String::new();
    let mut characters = rest.char_indices().peekable();
    let mut length = rest.len();
    while let Some((index, character)) = characters.next() {
        if ends.contains(character) {
            length = index;
            break;
        }
        let literal = characters.next_if(|(_, next)| character == '\\' && escaped.contains(*next));
        text.push(literal.map_or(character, |(_, literal)| literal));
    }
    *rest = &rest[length..];
    text
}
