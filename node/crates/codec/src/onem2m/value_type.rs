//! The types of attribute values, and their notation in the tables (docs/adding-a-resource.md).

use banyan_model::{
    Timestamp,
    onem2m::{filter::parse_time, policy},
    time::time_of_day,
};
use std::{
    fmt,
    net::{Ipv4Addr, Ipv6Addr},
    ops::RangeInclusive,
    sync::Arc,
};

/// The values that an attribute or a member of a structure accepts.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum ValueType {
    /// Any JSON value. Code may validate it further.
    Any,
    Boolean,
    /// An integer in one of the ranges.
    Integer(Vec<RangeInclusive<i64>>),
    /// Any number. It keeps its digits.
    Decimal,
    Text(TextFormat),
    /// One of these strings.
    Choice(Vec<String>),
    List(Arc<ValueType>),
    Structure(Arc<[Member]>),
    /// The `con` of an instance.
    Content,
    /// `cr`: the client sends `null` and gets its own ID.
    Creator,
    /// Defined by the standard, but rejected by this release.
    Unsupported,
}

/// A member of a structure.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) value: ValueType,
    pub(super) is_mandatory: bool,
}

/// The syntax of a string.
#[derive(Clone, Copy, Debug)]
pub(super) struct TextFormat {
    name: &'static str,
    /// Completes the sentence "expected ...".
    expected: &'static str,
    pub(super) accepts: fn(&str) -> bool,
}

const TEXT_FORMATS: [TextFormat; 13] = [
    format("string", "a string", |_| true),
    format("token", "a non-empty string without tabs, line breaks or repeated spaces", is_token),
    format("name", "a name without spaces or slashes", |text| {
        !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c == '/')
    }),
    format("uri", "an address or URI without spaces", |text| {
        !text.is_empty() && !text.contains(char::is_whitespace)
    }),
    format("timestamp", "a time such as 20261223T130122", |text| parse_time(text).is_some()),
    format("dateTime", "a time such as 2026-12-23T13:01:22Z", |text| {
        Timestamp::parse(text).or(parse_time(text)).is_some()
    }),
    format("date", "a date such as 2026-12-23", |text| {
        Timestamp::parse(&format!("{text}T00:00:00")).is_some()
    }),
    format("time", "a time of day such as 13:01:22", |text| time_of_day(text).is_some()),
    format("schedule", "a schedule such as * 0-30 8-18 * * * *", policy::is_window),
    format("contentInfo", "a media type and an encoding from 0 to 2, such as text/plain:0", is_content_info),
    format("coordinates", "GeoJSON coordinates in a string, such as \"[13.4,52.5]\"", are_coordinates),
    format("ipv4", "an IPv4 address", |text| without_prefix_length(text).parse::<Ipv4Addr>().is_ok()),
    format("ipv6", "an IPv6 address", |text| without_prefix_length(text).parse::<Ipv6Addr>().is_ok()),
];

const fn format(name: &'static str, expected: &'static str, accepts: fn(&str) -> bool) -> TextFormat {
    TextFormat { name, expected, accepts }
}

impl PartialEq for TextFormat {
    fn eq(&self, other: &TextFormat) -> bool {
        self.name == other.name
    }
}

impl ValueType {
    /// Parses the notation of a type. `named` looks up the types of `values.csv`.
    pub(super) fn parse(text: &str, named: &dyn Fn(&str) -> Option<ValueType>) -> Option<ValueType> {
        if let Some(item) = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            return Some(ValueType::List(Arc::new(ValueType::parse(item, named)?)));
        }
        if text.starts_with('\'') {
            let choice = |quoted: &str| Some(quoted.strip_prefix('\'')?.strip_suffix('\'')?.to_owned());
            return text.split('|').map(choice).collect::<Option<_>>().map(ValueType::Choice);
        }
        if let Some(ranges) = text.split('|').map(range).collect() {
            return Some(ValueType::Integer(ranges));
        }
        Some(match text {
            "any" => ValueType::Any,
            "boolean" => ValueType::Boolean,
            "integer" => ValueType::Integer(vec![i64::MIN..=i64::MAX]),
            "decimal" => ValueType::Decimal,
            "list" => ValueType::List(Arc::new(ValueType::Any)),
            _ => match TEXT_FORMATS.iter().find(|format| format.name == text) {
                Some(format) => ValueType::Text(*format),
                None => named(text)?,
            },
        })
    }
}

/// Parses `3`, `1..7` or `0..`. Both ends are included.
fn range(text: &str) -> Option<RangeInclusive<i64>> {
    let Some((first, last)) = text.split_once("..") else { return text.parse().ok().map(|one| one..=one) };
    let end = |text: &str, open| if text.is_empty() { Some(open) } else { text.parse().ok() };
    Some(end(first, i64::MIN)?..=end(last, i64::MAX)?).filter(|range| !range.is_empty())
}

/// Completes the sentence "expected ...".
impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ValueType::Boolean => f.write_str("true or false"),
            ValueType::Integer(ranges) => match ranges.as_slice() {
                [all] if *all == (i64::MIN..=i64::MAX) => f.write_str("an integer"),
                _ => {
                    write!(f, "an integer: {}", ranges.iter().map(describe).collect::<Vec<_>>().join(", or "))
                }
            },
            ValueType::Decimal => f.write_str("a number"),
            ValueType::Text(format) => f.write_str(format.expected),
            ValueType::Choice(choices) => write!(f, "one of the strings {}", choices.join(", ")),
            ValueType::List(_) => f.write_str("an array"),
            ValueType::Structure(members) => {
                let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
                write!(f, "an object with the members {}", names.join(", "))
            }
            ValueType::Creator => f.write_str("null, because the server sets it to the originator"),
            ValueType::Any | ValueType::Content | ValueType::Unsupported => {
                f.write_str("a value other than null")
            }
        }
    }
}

fn describe(range: &RangeInclusive<i64>) -> String {
    match (*range.start(), *range.end()) {
        (first, i64::MAX) => format!("{first} or more"),
        (i64::MIN, last) => format!("{last} or less"),
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first} to {last}"),
    }
}

fn is_token(text: &str) -> bool {
    text.split(' ').all(|word| !word.is_empty() && !word.contains(['\t', '\n', '\r']))
}

/// Accepts a media type, optionally followed by an encoding and a security class.
fn is_content_info(text: &str) -> bool {
    let mut parts = text.split(':');
    parts.next().is_some_and(|media_type| {
        media_type.contains('/') && media_type.chars().all(|c| matches!(c, ' '..='~'))
    }) && parts.next().is_none_or(|encoding| matches!(encoding, "0" | "1" | "2"))
        && parts.next().is_none_or(|security| matches!(security.as_bytes(), [b'0'..=b'5']))
        && parts.next().is_none()
}

/// Accepts a position, or nested lists of positions.
fn are_coordinates(text: &str) -> bool {
    fn is_geometry(value: &serde_json::Value) -> bool {
        let items = value.as_array().map_or(&[][..], Vec::as_slice);
        let is_position = matches!(items.len(), 2 | 3) && items.iter().all(serde_json::Value::is_number);
        is_position || !items.is_empty() && items.iter().all(is_geometry)
    }
    serde_json::from_str(text).is_ok_and(|value| is_geometry(&value))
}

fn without_prefix_length(address: &str) -> &str {
    address
        .split_once('/')
        .filter(|(_, length)| length.parse::<u8>().is_ok())
        .map_or(address, |(address, _)| address)
}
