//! The JSON documents on the topics `desired` and `reported` of a device that is an application.

use crate::{
    presets::{self, VALUES_MAX},
    values::{self, FACTS, VALUE_BYTES_MAX},
};
use banyan_proto::v1::{self, DeviceValue};
use serde_json::{Value, value::RawValue};
use std::collections::BTreeMap;

/// The container, and the topic, on which a device receives its desired values.
pub const DESIRED: &str = "desired";
/// The container, and the topic, on which a device reports its values.
pub const REPORTED: &str = "reported";
/// Magnitude from which different integers can have the same `f64`.
const EXACT_NUMBERS_END: f64 = 9_007_199_254_740_992.0;
/// Size of the digest at the end of a value that cannot be stored as it is.
const DIGEST_BYTES: usize = 18;

/// Returns the document for `desired` and its digest, which is 0 for an empty document. A value that is valid JSON keeps
/// its type, and any other value is a string.
pub fn desired(desired: &[v1::DesiredValues]) -> (String, u64) {
    let member = |DeviceValue { key, value }: &DeviceValue| {
        let is_json = serde_json::from_str::<&RawValue>(value).is_ok();
        let value = if is_json { value.clone() } else { Value::from(value.as_str()).to_string() };
        format!("{}:{value}", Value::from(key.as_str()))
    };
    let members: Vec<String> = desired.iter().flat_map(|source| &source.values).map(member).collect();
    let document = format!("{{{}}}", members.join(","));
    let digest = if members.is_empty() { 0 } else { presets::digest([document.as_str()]) };
    (document, digest)
}

/// Adds a document from `reported` to a record, and returns the facts in it. A member that is null removes its key. If there are
/// too many keys, those that are desired are kept first, and then those in the document.
///
/// # Errors
/// The reason why the document is not a JSON object. The record is then unchanged.
pub fn merge(
    record: &mut v1::DeviceRecord,
    document: &[u8],
    desired: &[v1::DesiredValues],
) -> Result<Vec<DeviceValue>, String> {
    let members: BTreeMap<String, &RawValue> = serde_json::from_slice(document).map_err(|error| {
        // The error's own text may quote a value.
        if error.is_data() {
            "the JSON is not an object".to_owned()
        } else {
            format!("invalid JSON at line {}, column {}", error.line(), error.column())
        }
    })?;
    let members: BTreeMap<String, &str> =
        members.iter().map(|(key, json)| (values::printable(key), json.get())).collect();
    record.reported.retain(|value| !members.contains_key(&value.key));
    record.reported_texts.retain(|key| !members.contains_key(key));
    let mut facts = Vec::new();
    for (key, json) in members.iter().filter(|(_, json)| **json != "null") {
        let text = text(json);
        let fact = values::printable(&text);
        if FACTS.contains(&key.as_str()) && !fact.is_empty() {
            facts.push(values::value(key, fact));
        }
        if json.starts_with('"') && number(&text).is_some() {
            record.reported_texts.push(key.clone());
        }
        record.reported.push(values::value(key, stored_form(&text)));
    }
    let is_desired = |key: &str| desired.iter().any(|source| values::get(&source.values, key).is_some());
    let v1::DeviceRecord { reported, reported_texts, .. } = record;
    reported.sort_by_cached_key(|value| (!is_desired(&value.key), !members.contains_key(&value.key)));
    reported.truncate(VALUES_MAX.max(reported.iter().take_while(|value| is_desired(&value.key)).count()));
    reported.sort_by(|one, other| one.key.cmp(&other.key));
    reported_texts.retain(|key| values::get(reported, key).is_some());
    reported_texts.sort();
    Ok(facts)
}

/// Returns true if a device has reported this desired value.
pub(crate) fn is_reported(desired: &DeviceValue, record: &v1::DeviceRecord) -> bool {
    let Some(actual) = values::get(&record.reported, &desired.key) else { return false };
    // A device may write the number 60 as 60.0, but the version 1.1 is not 1.10.
    let is_number = !FACTS.contains(&desired.key.as_str()) && !record.reported_texts.contains(&desired.key);
    let wanted = number(&desired.value).filter(|wanted| is_number && wanted.abs() < EXACT_NUMBERS_END);
    actual == stored_form(&text(&desired.value)) || wanted.is_some() && number(actual) == wanted
}

fn number(text: &str) -> Option<f64> {
    serde_json::from_str(text).ok()
}

/// Returns the text of a JSON string, the digits of a number as they were written, and any other value as compact JSON.
fn text(json: &str) -> String {
    match serde_json::from_str(json) {
        Ok(Value::String(text)) => text,
        Ok(nested @ (Value::Array(_) | Value::Object(_))) => nested.to_string(),
        Ok(_) => json.trim().to_owned(),
        Err(_) => json.to_owned(),
    }
}

/// Returns a text as it can be stored and shown. If that loses characters, a digest keeps different texts apart.
fn stored_form(text: &str) -> String {
    let mut printable = values::printable(text);
    if printable == text {
        return printable;
    }
    printable.truncate(printable.floor_char_boundary(VALUE_BYTES_MAX - DIGEST_BYTES));
    format!("{printable} #{:016x}", presets::digest([text]))
}
