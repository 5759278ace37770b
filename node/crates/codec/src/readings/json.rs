//! Lenient JSON parser for device output: numbers keep their digits, and `nan` is a missing value.

use super::READINGS_MAX;
use crate::json::reader::Name;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::{borrow::Cow, fmt};

/// One level of a JSON value. Nested values are parsed on demand.
pub(super) enum Json<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    Text(Cow<'a, str>),
    List(Vec<&'a RawValue>),
    Object(Vec<Member<'a>>),
}

pub(super) type Member<'a> = (Cow<'a, str>, &'a RawValue);

/// Parses JSON and passes the value to `read`.
pub(super) fn with_value<T>(text: &str, read: impl FnOnce(&RawValue) -> T) -> Result<T, serde_json::Error> {
    match serde_json::from_str(text) {
        Ok(value) => Ok(read(value)),
        Err(broken) => serde_json::from_str(&with_null_for_nan(text)).map(read).map_err(|_| broken),
    }
}

/// Returns true if `text` is one complete JSON value.
pub(super) fn is_whole(text: &str) -> bool {
    with_value(text, |_| ()).is_ok()
}

/// Parses the top level of a value. Fails if a string has an invalid escape or there are more than `ITEMS_MAX` items.
pub(super) fn open(value: &RawValue) -> Result<Json<'_>, serde_json::Error> {
    let text = value.get();
    Ok(match text.as_bytes() {
        [b'{', ..] => Json::Object(serde_json::Deserializer::from_str(text).deserialize_map(Members)?),
        [b'[', ..] => Json::List(serde_json::Deserializer::from_str(text).deserialize_seq(Items)?),
        [b'"', ..] => Json::Text(Name.deserialize(&mut serde_json::Deserializer::from_str(text))?),
        b"true" => Json::Bool(true),
        b"false" => Json::Bool(false),
        b"null" => Json::Null,
        _ => Json::Number(text),
    })
}

/// Returns true for an object, without parsing it.
pub(super) fn is_object(value: &RawValue) -> bool {
    value.get().starts_with('{')
}

/// Returns true for an object or array, without parsing it.
pub(super) fn has_members(value: &RawValue) -> bool {
    value.get().starts_with(['{', '['])
}

/// Maximum number of array items or object members: more than any batch needs, but small enough to bound memory.
const ITEMS_MAX: usize = 2 * READINGS_MAX;

fn check_length<E: de::Error>(length: usize) -> Result<(), E> {
    if length < ITEMS_MAX { Ok(()) } else { Err(E::custom(format_args!("more than {ITEMS_MAX} values"))) }
}

struct Items;

impl<'a> Visitor<'a> for Items {
    type Value = Vec<&'a RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut sequence: A) -> Result<Vec<&'a RawValue>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = sequence.next_element()? {
            check_length(items.len())?;
            items.push(item);
        }
        Ok(items)
    }
}

struct Members;

impl<'a> Visitor<'a> for Members {
    type Value = Vec<Member<'a>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Vec<Member<'a>>, A::Error> {
        let mut members = Vec::new();
        while let Some(name) = map.next_key_seed(Name)? {
            check_length(members.len())?;
            members.push((name, map.next_value()?));
        }
        Ok(members)
    }
}

/// Replaces `nan`, `-inf` and similar words outside strings with `null`. C's printf and Python emit them, but they are
/// not valid JSON.
fn with_null_for_nan(text: &str) -> String {
    let mut repaired = String::with_capacity(text.len());
    for (at, part) in split_at_strings(text).enumerate() {
        if at % 2 == 1 {
            repaired.push_str(part);
            continue;
        }
        let mut rest = part;
        while !rest.is_empty() {
            let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '+' | '.');
            let gap = rest.find(is_word).unwrap_or(rest.len());
            let word = rest[gap..].find(|c| !is_word(c)).unwrap_or(rest.len() - gap);
            let word = &rest[gap..gap + word];
            let name = word.trim_start_matches(['-', '+']);
            let is_missing = ["nan", "inf", "infinity"].iter().any(|known| name.eq_ignore_ascii_case(known));
            repaired.push_str(&rest[..gap]);
            repaired.push_str(if is_missing { "null" } else { word });
            rest = &rest[gap + word.len()..];
        }
    }
    repaired
}

/// Splits JSON into alternating segments outside and inside strings. String segments include their quotes.
fn split_at_strings(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    let mut is_string = false;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let length = if is_string {
            let mut is_escaped = false;
            let end = rest.bytes().skip(1).position(|byte| {
                let is_end = byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                is_end
            });
            end.map_or(rest.len(), |end| end + 2)
        } else {
            rest.find('"').unwrap_or(rest.len())
        };
        is_string = !is_string;
        let (part, after) = rest.split_at(length);
        rest = after;
        Some(part)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_values_outside_of_strings_become_null() {
        for (text, expected) in [
            (r#"{"a":nan,"nan":-Infinity}"#, r#"{"a":null,"nan":null}"#),
            (r#"["nan \" nan", NaN]"#, r#"["nan \" nan", null]"#),
            (r#"[1.5e-3,nano,é]"#, r#"[1.5e-3,nano,é]"#),
            (r#""" nan"#, r#""" null"#),
            (r#"nan"open"#, r#"null"open"#),
        ] {
            assert_eq!(with_null_for_nan(text), expected);
        }
    }
}
