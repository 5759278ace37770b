//! Simple values as text: the lexical forms of XML Schema, for XML and for JSON strings.

mod uri;

use crate::{Edition, collect::Reason};
use banyan_model::{
    Timestamp, Value,
    saf::Trpdt,
    tables::{self, FieldDef, Shape, V1Def},
    time::{XsdDuration, time_of_day},
};
use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use bytes::Bytes;
use data_encoding::{HEXLOWER_PERMISSIVE, HEXUPPER};
use std::fmt::Write as _;

/// Writes padding; reads with or without it.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Parses a simple value, that is, one represented by a single string. Surrounding whitespace is ignored, except for
/// xs:string.
pub(crate) fn read(field: &FieldDef, text: &str) -> Result<Value, Reason> {
    let value = match field.shape {
        Shape::String if !matches!(field.xsd_type, "xs:NMTOKEN" | "xs:token") => Value::Text(text.to_owned()),
        shape => {
            let text = text.trim_matches(is_space);
            match shape {
                Shape::String | Shape::Uri => Value::Text(string(field, text)?),
                Shape::Enum(name) => Value::Text(enumeration(name, text)?.to_owned()),
                Shape::Datetime => Value::Datetime(
                    Timestamp::parse(text)
                        .ok_or("not a valid xs:dateTime; expected a time such as 2026-12-23T12:00:00Z")?,
                ),
                Shape::Time if is_time(text) => Value::Text(text.to_owned()),
                Shape::Time => return Err("not a valid xs:time; expected a time such as 12:30:00".into()),
                Shape::Duration => Value::Duration(
                    duration(text).ok_or("not a valid xs:duration; expected a duration such as PT1H")?,
                ),
                Shape::Bool => {
                    Value::Bool(boolean(text).ok_or("not a valid xs:boolean; expected true, false, 1 or 0")?)
                }
                Shape::Long => Value::Long(integer(field, text)?),
                Shape::Hex => {
                    binary(HEXLOWER_PERMISSIVE.decode(text.as_bytes()).map_err(|_| "not valid xs:hexBinary")?)
                }
                Shape::Base64 => binary(base64(text)?),
                // The decoders handle compound shapes before calling this function.
                _ => return Err("not a simple value".into()),
            }
        }
    };
    facets(field, &value)?;
    Ok(value)
}

/// Writes a simple value; writes nothing for a compound one.
pub(crate) fn write(out: &mut String, field: &FieldDef, value: &Value) {
    // Writing to a String cannot fail.
    let _ = match value {
        Value::Text(text) => out.write_str(text),
        // Client-supplied times are returned in the form that clients usually write. Times set by the SCL have a fixed
        // width, so they sort as text.
        Value::Datetime(at) if at.is_whole_second() && !is_set_by_scl(field) => write!(out, "{at}"),
        Value::Datetime(at) => write!(out, "{}", at.in_full()),
        Value::Duration(duration) => write_duration(out, *duration),
        Value::Bool(true) => out.write_str("true"),
        Value::Bool(false) => out.write_str("false"),
        Value::Long(n) if field.xsd_type == "xs:unsignedLong" => write!(out, "{}", n.cast_unsigned()),
        Value::Long(n) => write!(out, "{n}"),
        Value::Binary { bytes, .. } if field.shape == Shape::Hex => HEXUPPER.encode_write(bytes, out),
        Value::Binary { bytes, .. } => {
            write_base64(out, bytes);
            Ok(())
        }
        _ => Ok(()),
    };
}

/// True for the timestamps that the SCL sets itself.
fn is_set_by_scl(field: &FieldDef) -> bool {
    matches!(field.name, "creationTime" | "lastModifiedTime")
}

/// Writes a simple value in the form of an edition: V1 has some durations in seconds (docs/standard/sources.md D-27).
pub(crate) fn write_in(out: &mut String, edition: Edition, field: &FieldDef, value: &Value) {
    match (edition, field.v1, value) {
        (Edition::V1, Some(V1Def { xsd_type: "xs:long", .. }), Value::Duration(duration)) => {
            // A month counts as 30 days, since it has no fixed number of seconds.
            const MONTH: u64 = 30 * 86_400;
            let seconds = u64::from(duration.months).saturating_mul(MONTH) + duration.millis.div_ceil(1_000);
            // Writing to a String cannot fail.
            let _ = write!(out, "{}{seconds}", if duration.negative { "-" } else { "" });
        }
        _ => write(out, field, value),
    }
}

/// True if XML 1.0 can represent this text: no control characters except tab, CR and LF, and no U+FFFE or U+FFFF.
pub(crate) fn is_xml_text(text: &str) -> bool {
    let control = |b: u8| b < 0x20 && !matches!(b, b'\t' | b'\n' | b'\r');
    // In UTF-8, U+FFFE and U+FFFF start with 0xEF.
    find_byte(text, |b| control(b) || b == 0xEF).is_none_or(|at| {
        let rest = &text[at..];
        !rest.bytes().any(control) && !rest.contains(['\u{FFFE}', '\u{FFFF}'])
    })
}

/// Returns the position of the first byte that matches `is_wanted`. Tests 32 bytes at a time, so that the compiler can
/// vectorize the loop.
pub(crate) fn find_byte(text: &str, is_wanted: impl Fn(u8) -> bool) -> Option<usize> {
    let bytes = text.as_bytes();
    let chunk = bytes.chunks(32).position(|chunk| chunk.iter().fold(false, |any, b| any | is_wanted(*b)))?;
    let from = chunk * 32;
    bytes[from..].iter().position(|b| is_wanted(*b)).map(|at| from + at)
}

/// True for XML's white space, which is narrower than Unicode's.
pub(crate) fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r')
}

pub(crate) fn is_blank(text: &str) -> bool {
    text.chars().all(is_space)
}

/// True for a valid local part of an element's or attribute's name (Namespaces in XML 1.0, NCName).
pub(crate) fn is_ncname(name: &str) -> bool {
    name.starts_with(is_name_start) && name.chars().all(is_name_char)
}

fn is_name_start(c: char) -> bool {
    matches!(c, 'A'..='Z' | '_' | 'a'..='z' | '\u{C0}'..='\u{D6}' | '\u{D8}'..='\u{F6}' | '\u{F8}'..='\u{2FF}'
        | '\u{370}'..='\u{37D}' | '\u{37F}'..='\u{1FFF}' | '\u{200C}'..='\u{200D}' | '\u{2070}'..='\u{218F}'
        | '\u{2C00}'..='\u{2FEF}' | '\u{3001}'..='\u{D7FF}' | '\u{F900}'..='\u{FDCF}' | '\u{FDF0}'..='\u{FFFD}'
        | '\u{10000}'..='\u{EFFFF}')
}

fn is_name_char(c: char) -> bool {
    is_name_start(c)
        || matches!(c, '-' | '.' | '0'..='9' | '\u{B7}' | '\u{300}'..='\u{36F}' | '\u{203F}'..='\u{2040}')
}

/// Decodes standard Base64. White space is removed first, because Actility's ONG implementation breaks lines at 76
/// characters.
pub(crate) fn base64(text: &str) -> Result<Vec<u8>, Reason> {
    let decoded = if text.contains(is_space) {
        BASE64.decode(text.split(is_space).collect::<String>())
    } else {
        BASE64.decode(text)
    };
    decoded.map_err(|e| format!("not valid base64: {e}").into())
}

pub(crate) fn write_base64(out: &mut String, bytes: &[u8]) {
    BASE64.encode_string(bytes, out);
}

fn binary(bytes: Vec<u8>) -> Value {
    Value::Binary { content_type: None, bytes: Bytes::from(bytes) }
}

pub(crate) fn is_nmtoken(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c == ':' || is_name_char(c))
}

fn string(field: &FieldDef, text: &str) -> Result<String, Reason> {
    if field.xsd_type == "xs:NMTOKEN" && !is_nmtoken(text) {
        return Err("not a valid xs:NMTOKEN; use only letters, digits, '.', '-', '_' and ':'".into());
    }
    if field.xsd_type == "xs:anyURI" && !uri::is_any_uri(text) {
        return Err("not a valid xs:anyURI".into());
    }
    Ok(text.to_owned())
}

/// Returns the V2.1.1 spelling of a value in either edition's spelling.
fn enumeration(name: &str, text: &str) -> Result<&'static str, Reason> {
    let values = tables::enum_def(name).map_or(&[][..], |e| e.values);
    let spelling = values.iter().find(|(v2, v1)| *v2 == text || (!v1.is_empty() && *v1 == text));
    spelling.map(|(v2, _)| *v2).ok_or_else(|| {
        let spellings: Vec<&str> = values.iter().map(|(v2, _)| *v2).collect();
        format!("must be one of {}", spellings.join(", ")).into()
    })
}

fn boolean(text: &str) -> Option<bool> {
    match text {
        "true" | "1" => Some(true),
        "false" | "0" => Some(false),
        _ => None,
    }
}

/// Parses an integer within the range of its xsd_type. An xs:unsignedLong keeps its 64 bits in the i64.
fn integer(field: &FieldDef, text: &str) -> Result<i64, Reason> {
    let number: i128 = text.parse().map_err(|_| "not a valid integer")?;
    let (min, max) = match field.xsd_type {
        "xs:unsignedLong" => (0, i128::from(u64::MAX)),
        "xs:unsignedInt" => (0, i128::from(u32::MAX)),
        "xs:short" => (i128::from(i16::MIN), i128::from(i16::MAX)),
        _ => (i128::from(i64::MIN), i128::from(i64::MAX)),
    };
    if !(min..=max).contains(&number) {
        return Err(format!("{number} is out of range ({min} to {max})").into());
    }
    // The cast wraps for unsignedLong as intended; all other types fit into i64 after the check above.
    Ok(number as i64)
}

/// Checks the facets from the tables. `pattern` is ignored because one of the two patterns rejects every value of its
/// own type (node/crates/model/tables/README.md, doubt 6).
fn facets(field: &FieldDef, value: &Value) -> Result<(), Reason> {
    for facet in field.facet.split(';').filter(|f| !f.is_empty()) {
        let Some((name, Ok(bound))) = facet.split_once('=').map(|(name, bound)| (name, bound.parse::<i64>()))
        else {
            continue;
        };
        let length = match value {
            Value::Text(text) => text.chars().count() as i64,
            Value::Binary { bytes, .. } => bytes.len() as i64,
            Value::Long(n) => *n,
            _ => continue,
        };
        let holds = match name {
            "min" => length >= bound,
            "max" | "maxLength" => length <= bound,
            "length" => length == bound,
            _ => true,
        };
        if !holds {
            return Err(format!("violates the constraint {facet}").into());
        }
    }
    Ok(())
}

/// Reads a TRPDT: tolerableDelay (xsd:duration, or a number of seconds as in V1), tolerableTime (xsd:time), or a point
/// in time (xsd:dateTime).
pub fn tolerated_delay(text: &str) -> Option<Trpdt> {
    if let Some(delay) = duration(text) {
        return (!delay.negative).then_some(Trpdt::After(delay));
    }
    if is_time(text) {
        time_of_day(text).map(Trpdt::TimeOfDay)
    } else {
        Timestamp::parse(text).map(Trpdt::At)
    }
}

/// Writes a TRPDT as text.
pub fn write_tolerated_delay(trpdt: Trpdt) -> String {
    match trpdt {
        Trpdt::At(at) => at.to_string(),
        Trpdt::TimeOfDay(ms) => {
            let seconds = ms / 1_000;
            format!("{:02}:{:02}:{:02}.{:03}Z", seconds / 3_600, seconds / 60 % 60, seconds % 60, ms % 1_000)
        }
        Trpdt::After(delay) => {
            let mut text = String::new();
            // Writing to a String cannot fail.
            let _ = write_duration(&mut text, delay);
            text
        }
    }
}

/// True for the form `hh:mm:ss(.s+)?(Z|+hh:mm|-hh:mm)?`.
fn is_time(text: &str) -> bool {
    let pair = |text: &str, max: u8| {
        text.len() == 2 && is_digits(text) && text.parse::<u8>().is_ok_and(|n| n <= max)
    };
    let (clock, zone) = match text.find(['Z', '+', '-']) {
        Some(at) => text.split_at(at),
        None => (text, "Z"),
    };
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let mut parts = clock.split(':');
    let mut next = |max| parts.next().is_some_and(|p| pair(p, max));
    let is_clock = next(24) && next(59) && next(60) && parts.next().is_none();
    let is_zone = zone == "Z"
        || zone
            .strip_prefix(['+', '-'])
            .and_then(|z| z.split_once(':'))
            .is_some_and(|(h, m)| pair(h, 14) && pair(m, 59));
    is_clock && is_zone && !fraction.is_empty() && is_digits(fraction)
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit())
}

/// Parses `PnYnMnDTnHnMnS`, or a plain number of seconds, V1's form of maxInstanceAge.
pub(crate) fn duration(text: &str) -> Option<XsdDuration> {
    if !text.is_empty() && is_digits(text) {
        let millis = text.parse::<u64>().ok()?.checked_mul(1000)?;
        return Some(XsdDuration { negative: false, months: 0, millis });
    }
    let (negative, text) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let (date, time) = match text.strip_prefix('P')?.split_once('T') {
        Some((_, "")) => return None,
        Some((date, time)) => (date, time),
        None => (text.strip_prefix('P')?, ""),
    };
    if date.is_empty() && time.is_empty() {
        return None;
    }
    let [years, months, days] = amounts(date, ['Y', 'M', 'D'])?;
    let (time, seconds) = match time.strip_suffix('S') {
        // The seconds follow the last other unit.
        Some(rest) => {
            let at = rest.rfind(['H', 'M']).map_or(0, |at| at + 1);
            (&rest[..at], Some(&rest[at..]))
        }
        None => (time, None),
    };
    let [hours, minutes, _] = amounts(time, ['H', 'M', '\0'])?;
    let seconds = seconds.map_or(Some(0), milliseconds)?;

    let months = u32::try_from(years.checked_mul(12)?.checked_add(months)?).ok()?;
    let minutes = days.checked_mul(24)?.checked_add(hours)?.checked_mul(60)?.checked_add(minutes)?;
    let millis = minutes.checked_mul(60_000)?.checked_add(seconds)?;
    Some(XsdDuration { negative: negative && (months, millis) != (0, 0), months, millis })
}

/// Parses `12Y3M` with units in this order, each at most once.
fn amounts(mut text: &str, units: [char; 3]) -> Option<[u64; 3]> {
    let mut amounts = [0; 3];
    for (amount, unit) in amounts.iter_mut().zip(units) {
        if let Some((digits, rest)) = text.split_once(unit)
            && is_digits(digits)
        {
            *amount = digits.parse().ok()?;
            text = rest;
        }
    }
    text.is_empty().then_some(amounts)
}

/// Parses `12.345` seconds; digits beyond milliseconds are dropped.
fn milliseconds(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    if fraction.is_empty() || !is_digits(fraction) || !is_digits(whole) {
        return None;
    }
    let fraction: String = fraction.chars().chain("00".chars()).take(3).collect();
    whole.parse::<u64>().ok()?.checked_mul(1000)?.checked_add(fraction.parse().ok()?)
}

fn write_duration(out: &mut String, duration: XsdDuration) -> std::fmt::Result {
    if (duration.months, duration.millis) == (0, 0) {
        return out.write_str("PT0S");
    }
    out.push_str(if duration.negative { "-P" } else { "P" });
    let seconds = duration.millis / 1000;
    let date = [
        (u64::from(duration.months / 12), 'Y'),
        (u64::from(duration.months % 12), 'M'),
        (seconds / 86_400, 'D'),
    ];
    for (amount, unit) in date.into_iter().filter(|(amount, _)| *amount > 0) {
        write!(out, "{amount}{unit}")?;
    }
    if duration.millis.is_multiple_of(86_400_000) {
        return Ok(());
    }
    out.push('T');
    for (amount, unit) in [(seconds / 3600 % 24, 'H'), (seconds / 60 % 60, 'M')] {
        if amount > 0 {
            write!(out, "{amount}{unit}")?;
        }
    }
    match (seconds % 60, duration.millis % 1000) {
        (0, 0) => Ok(()),
        (whole, 0) => write!(out, "{whole}S"),
        (whole, millis) => {
            write!(out, "{whole}.{millis:03}")?;
            out.truncate(out.trim_end_matches('0').len());
            out.write_char('S')
        }
    }
}

#[cfg(test)]
mod tests;
