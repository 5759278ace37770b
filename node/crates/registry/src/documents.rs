//! The JSON documents on the topics `desired` and `reported` of a device that is an application.

use crate::{
    presets::{self, VALUES_MAX},
    values,
};
use banyan_proto::v1::{self, DeviceValue};
use serde_json::{Value, value::RawValue};
use std::collections::BTreeMap;

/// The container, and the topic, on which a device receives its desired values.
pub const DESIRED: &str = "desired";
/// The container, and the topic, on which a device reports its values.
pub const REPORTED: &str = "reported";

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

/// Returns the facts and the values in a document from `reported`; `None` if it is not a JSON object. Of a large
/// document, the values that are desired are kept first.
pub fn reported(
    document: &[u8],
    desired: &[v1::DesiredValues],
) -> Option<(Vec<DeviceValue>, Vec<DeviceValue>)> {
    let members: BTreeMap<String, &RawValue> = serde_json::from_slice(document).ok()?;
    let members = members.into_iter().filter(|(_, json)| json.get() != "null");
    let mut all: Vec<_> =
        members.map(|(key, json)| values::value(values::printable(&key), text(json.get()))).collect();
    let is_fact =
        |value: &&DeviceValue| values::FACTS.contains(&value.key.as_str()) && !value.value.is_empty();
    let facts = all.iter().filter(is_fact).cloned().collect();
    let is_desired = |key: &str| desired.iter().any(|source| values::get(&source.values, key).is_some());
    all.sort_by_key(|value| !is_desired(&value.key));
    all.truncate(VALUES_MAX.max(all.iter().filter(|value| is_desired(&value.key)).count()));
    all.sort_by(|one, other| one.key.cmp(&other.key));
    Some((facts, all))
}

/// Returns true if a device has reported this desired value.
pub(crate) fn is_reported(desired: &DeviceValue, reported: &[DeviceValue]) -> bool {
    let wanted = text(&desired.value);
    values::get(reported, &desired.key).is_some_and(|actual| {
        // A device may write 60 as 60.0.
        let number = |text: &str| serde_json::from_str::<f64>(text).ok();
        actual == wanted || number(&desired.value).is_some_and(|wanted| number(actual) == Some(wanted))
    })
}

/// Returns the text of a JSON string, the digits of a number as they were written, and any other value as compact JSON.
fn text(json: &str) -> String {
    values::printable(&match serde_json::from_str(json) {
        Ok(Value::String(text)) => text,
        Ok(nested @ (Value::Array(_) | Value::Object(_))) => nested.to_string(),
        _ => json.to_owned(),
    })
}
