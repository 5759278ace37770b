//! Parses simple values. Legacy clients send a single-item list as the bare item, an empty list as an empty string, and
//! numbers as strings.

use super::Dialect;
use crate::lexical;
use banyan_model::{Refusal, StatusCode};
use serde_json::{Map, Value as Json};
use std::time::Duration;

impl Dialect<'_> {
    /// Parses a non-negative integer.
    pub(super) fn number(&self, name: &str, value: &Json) -> Result<i64, Refusal> {
        let of_text = || value.as_str().filter(|_| self.is_old)?.trim().parse().ok();
        let number = value.as_i64().or_else(of_text).filter(|number| *number >= 0);
        number.ok_or_else(|| Refusal::attribute(name, "must be a non-negative integer"))
    }

    pub(super) fn truth(&self, name: &str, value: &Json) -> Result<bool, Refusal> {
        let of_text = || value.as_str().filter(|_| self.is_old)?.trim().to_ascii_lowercase().parse().ok();
        value.as_bool().or_else(of_text).ok_or_else(|| Refusal::attribute(name, "must be true or false"))
    }

    /// Returns the items of a list.
    pub(super) fn items<'v>(&self, name: &str, value: &'v Json) -> Result<&'v [Json], Refusal> {
        match value {
            Json::Array(items) => Ok(items),
            Json::String(text) if self.is_old && text.is_empty() => Ok(&[]),
            item if self.is_old => Ok(std::slice::from_ref(item)),
            _ => Err(Refusal::attribute(name, "must be an array")),
        }
    }

    pub(super) fn texts(&self, name: &str, value: &Json) -> Result<Vec<String>, Refusal> {
        self.items(name, value)?.iter().map(|item| text(name, item).map(str::to_owned)).collect()
    }

    pub(super) fn numbers(&self, name: &str, value: &Json) -> Result<Vec<i64>, Refusal> {
        self.items(name, value)?.iter().map(|item| self.number(name, item)).collect()
    }

    /// Parses a duration into milliseconds: `PT60S`, or a number of seconds, which another oneM2M implementation uses.
    pub(super) fn millis(&self, name: &str, value: &Json) -> Result<i64, Refusal> {
        let millis = match value.as_str().and_then(duration) {
            Some(duration) => i64::try_from(duration.as_millis()).ok(),
            None => self.number(name, value).ok().and_then(|seconds| seconds.checked_mul(1_000)),
        };
        millis.ok_or_else(|| Refusal::attribute(name, "invalid duration; expected a duration such as PT60S"))
    }
}

/// Parses a duration of a fixed length, such as `PT60S`.
pub fn duration(text: &str) -> Option<Duration> {
    let duration = lexical::duration(text).filter(|duration| !duration.negative && duration.months == 0)?;
    Some(Duration::from_millis(duration.millis))
}

/// Returns true if a string can be served to ETSI clients as XML, which forbids most control characters.
pub(super) fn is_writable(text: &str) -> bool {
    // Without an early exit, the compiler checks many bytes at once.
    let is_printable_ascii =
        text.bytes().fold(true, |is_printable, byte| is_printable & (b' '..0x80).contains(&byte));
    is_printable_ascii
        || !text
            .contains(|c| c < ' ' && !matches!(c, '\t' | '\n' | '\r') || matches!(c, '\u{fffe}' | '\u{ffff}'))
}

pub(super) fn text<'v>(name: &str, value: &'v Json) -> Result<&'v str, Refusal> {
    match value.as_str() {
        Some(text) if !is_writable(text) => {
            Err(Refusal::attribute(name, "must not contain control characters"))
        }
        Some(text) => Ok(text),
        None => Err(Refusal::attribute(name, "must be a string")),
    }
}

/// Reads an object that may have only the `known` members. `unsupported` lists standard members that are not
/// implemented.
pub(super) fn members<'v>(
    name: &str,
    value: &'v Json,
    known: &[&str],
    unsupported: &[&str],
) -> Result<&'v Map<String, Json>, Refusal> {
    let members = value.as_object().ok_or_else(|| Refusal::attribute(name, "must be an object"))?;
    match members.keys().find(|member| !known.contains(&member.as_str())) {
        Some(member) if unsupported.contains(&member.as_str()) => {
            Err(not_implemented(&format!("{name}: {member}")))
        }
        Some(member) => Err(Refusal::attribute(name, format_args!("unknown member {member}"))),
        None => Ok(members),
    }
}

pub(super) fn not_implemented(what: &str) -> Refusal {
    Refusal::new(StatusCode::NotImplemented, format!("{what}: not implemented"))
}
