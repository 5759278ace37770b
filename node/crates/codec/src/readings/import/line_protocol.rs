//! Imports InfluxDB line protocol: `measurement,tag=value field=1,other="text" 1767607200000000000`.

use super::{Context, numbers, points::Repeats, quoted, timeline};
use crate::readings::{Value, place::ErrorLocation, time};
use banyan_model::{Refusal, Timestamp};

/// One line, without its escapes.
struct Line<'t> {
    measurement: String,
    tags: Vec<(String, String)>,
    /// An empty string has no value.
    fields: Vec<(String, Option<Value>)>,
    time: &'t str,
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
    let options = context.options;
    let mut number = 1;
    let mut counted = text;
    let mut rest = skip_comments(text);
    while !rest.is_empty() {
        number += counted[..counted.len() - rest.len()].matches('\n').count() as u64;
        counted = rest;
        let place = ErrorLocation::Line(number);
        let line = parse(&mut rest).map_err(|reason| place.reject(reason))?;
        let time = match line.time {
            "" => options.time.unwrap_or(context.now),
            text => timestamp(text, options.precision)
                .ok_or(timeline::Problem::Invalid)
                .and_then(|time| timeline::check(time, context))
                .map_err(|problem| match problem {
                    timeline::Problem::Future => place.reject(problem.explain(text, options)),
                    _ => place.reject(format_args!(
                        "invalid timestamp {}; check its unit, as in {}",
                        quoted(text),
                        options.spelled("precision", "s")
                    )),
                })?,
        };
        for (field, value) in line.fields {
            let Some(value) = value else { continue };
            let tags = line.tags.iter().map(|(key, value)| (key.as_str(), value.as_str()));
            let series = context.points.series_id(&series_name(&line.measurement, &field, tags), &field)?;
            context.points.add(number, time, series, value, Default::default())?;
        }
        rest = skip_comments(rest);
    }
    Ok(())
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
