//! Carries client JSON unchanged inside a [`Json`] value.
//!
//! Parsing would round long numbers and sort object members. The text is therefore carried as a placeholder, an object
//! with one reserved member, which [`to_text`] replaces with the original text. All client JSON must enter a value
//! through [`wrap`], so that none of it is mistaken for a placeholder.

use serde::{Serialize, Serializer, ser::Error};
use serde_json::{Map, Value as Json, value::RawValue};

/// The only key of a placeholder. No oneM2M name contains a control character.
const MEMBER: &str = "\0";

/// Returns the placeholder for a JSON text; `None` if the text is not valid JSON.
pub fn wrap(text: &[u8]) -> Option<Json> {
    let raw: &RawValue = serde_json::from_slice(text).ok()?;
    Some(placeholder(raw.get().to_owned()))
}

/// Returns the placeholder for a text that is known to be valid JSON.
pub(super) fn placeholder(text: String) -> Json {
    let mut members = Map::new();
    members.insert(MEMBER.to_owned(), text.into());
    members.into()
}

/// Serializes a value, with the original text in place of each placeholder.
///
/// # Panics
/// If a placeholder does not come from [`wrap`].
pub fn to_text(value: &Json) -> String {
    match text_of(value) {
        Some(text) => text.to_owned(),
        None => serde_json::to_string(&Unwrapped(value)).expect("a placeholder holds valid JSON"),
    }
}

/// Like [`to_text`], but does not copy the text if the whole value is a placeholder.
///
/// # Panics
/// As for [`to_text`].
pub fn into_text(mut value: Json) -> String {
    match value
        .as_object_mut()
        .filter(|members| members.len() == 1)
        .and_then(|members| members.get_mut(MEMBER))
    {
        Some(Json::String(text)) => std::mem::take(text),
        _ => to_text(&value),
    }
}

/// Returns true if `value`, which may be a placeholder, equals `parsed`.
pub fn equals(value: &Json, parsed: &Json) -> bool {
    match text_of(value) {
        Some(text) => serde_json::from_str::<Json>(text).is_ok_and(|value| value == *parsed),
        None => value == parsed,
    }
}

/// Replaces a placeholder by its parsed value, unless a part of that value could be mistaken for a placeholder.
pub(super) fn parse_in_place(value: &mut Json) {
    let text = text_of(value).filter(|text| !text.contains("\\u0000"));
    if let Some(parsed) = text.and_then(|text| serde_json::from_str(text).ok()) {
        *value = parsed;
    }
}

fn text_of(value: &Json) -> Option<&str> {
    value.as_object().filter(|members| members.len() == 1)?.get(MEMBER)?.as_str()
}

struct Unwrapped<'a>(&'a Json);

impl Serialize for Unwrapped<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Some(text) = text_of(self.0) {
            return serde_json::from_str::<&RawValue>(text).map_err(S::Error::custom)?.serialize(serializer);
        }
        match self.0 {
            Json::Array(items) => serializer.collect_seq(items.iter().map(Unwrapped)),
            Json::Object(members) => {
                serializer.collect_map(members.iter().map(|(name, member)| (name, Unwrapped(member))))
            }
            scalar => scalar.serialize(serializer),
        }
    }
}
