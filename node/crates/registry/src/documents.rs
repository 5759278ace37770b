//! The JSON documents on the topics `desired` and `reported` of a device that is an application.

use crate::{
    masking::{MASK, SecretMask},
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
/// The last member of a stored document, which lists the keys of the secrets that the document leaves out.
pub(crate) const SECRETS: &str = "$secrets";
/// Replaces a reported value that quotes a secret. It is not a mask, so the key's later values are stored again.
const QUOTED_SECRET: &str = "(withheld: it quotes a secret)";
/// Magnitude from which different integers can have the same `f64`.
const EXACT_NUMBERS_END: f64 = 9_007_199_254_740_992.0;
/// Size of the digest at the end of a value that cannot be stored as it is.
const DIGEST_BYTES: usize = 18;

/// Returns the document for `desired` and its digest, which is 0 for an empty document. A value that is valid JSON keeps
/// its type, and any other value is a string. The document only names the secrets, so an edge that does not know them cannot send a
/// device a wrong value.
pub fn desired(desired: &[v1::DesiredValues]) -> (String, u64) {
    let (secrets, others): (Vec<_>, Vec<_>) =
        desired.iter().flat_map(|source| &source.values).partition(|value| value.is_secret);
    let mut members: Vec<String> = others.iter().map(|one| member(&one.key, &one.value)).collect();
    if !secrets.is_empty() {
        let keys: Value = secrets.iter().map(|secret| secret.key.as_str()).collect();
        members.push(member(SECRETS, &keys.to_string()));
    }
    // The space keeps an ordinary value with that key from looking like the list.
    let is_ambiguous = secrets.is_empty() && others.last().is_some_and(|last| last.key == SECRETS);
    let document = format!("{{{}{}}}", members.join(","), if is_ambiguous { " " } else { "" });
    let masks = secrets.iter().map(|secret| secret.value.as_str());
    let digest =
        if members.is_empty() { 0 } else { presets::digest([document.as_str()].into_iter().chain(masks)) };
    (document, digest)
}

fn member(key: &str, value: &str) -> String {
    let is_json = serde_json::from_str::<&RawValue>(value).is_ok();
    let value = if is_json { value.to_owned() } else { Value::from(value).to_string() };
    format!("{}:{value}", Value::from(key))
}

/// Returns false for most messages that [`names_secrets`] would, without parsing them.
pub fn may_name_secrets(document: &[u8]) -> bool {
    document.ends_with(b"\"]}")
}

/// Returns true if a document on `desired` leaves out secrets.
pub fn names_secrets(document: &[u8]) -> bool {
    split_secrets(document).is_some()
}

/// Returns a document on `desired` up to the list of its secrets, and their keys.
fn split_secrets(document: &[u8]) -> Option<(&str, Vec<String>)> {
    if !may_name_secrets(document) {
        return None;
    }
    let document = serde_json::from_slice::<&RawValue>(document).ok()?.get();
    let (others, list) = document.strip_suffix('}')?.rsplit_once(&format!("\"{SECRETS}\":"))?;
    let keys = serde_json::from_str(list).ok()?;
    others.ends_with(['{', ',']).then_some((others, keys))
}

/// Returns a document on `desired` as its device receives it, with the current values of the secrets that it names; `None` if it
/// names none. A key that is no longer a secret is left out, because a newer document follows.
pub fn with_secrets(document: &[u8], opened: &v1::OpenedSecrets) -> Option<String> {
    let (others, keys) = split_secrets(document)?;
    let secrets = opened.values.iter().filter(|secret| keys.contains(&secret.key));
    let members: Vec<String> = secrets.map(|secret| member(&secret.key, &secret.value)).collect();
    let others = if members.is_empty() { others.trim_end_matches(',') } else { others };
    Some(format!("{others}{}}}", members.join(",")))
}

/// Returns a message on `reported` as it may be stored; `None` if it has no secret. A secret that has its desired value becomes the
/// mask of that value, which brings the device in sync.
pub fn without_secrets(message: &[u8], opened: &v1::OpenedSecrets) -> Option<Vec<u8>> {
    if opened.values.is_empty() && opened.masked_keys.is_empty() {
        return None;
    }
    let mask = SecretMask::from(opened);
    let Ok(members) = serde_json::from_slice::<BTreeMap<String, &RawValue>>(message) else {
        let text = String::from_utf8_lossy(message);
        let masked = mask.apply(&text);
        return (masked != text).then(|| masked.into_bytes());
    };
    let replacement = |key: &String, json: &str| match opened.values.iter().find(|secret| secret.key == *key)
    {
        _ if json == "null" => None,
        Some(secret) if text(json) == text(&secret.value) => Some(secret.mask.as_str()),
        Some(_) => Some(MASK),
        None if opened.masked_keys.contains(key) => Some(MASK),
        None => mask.is_in(&text(json)).then_some(QUOTED_SECRET),
    };
    let mut has_secret = false;
    let mut masked = Vec::new();
    for (key, json) in &members {
        let replacement = replacement(key, json.get());
        has_secret |= replacement.is_some();
        masked.push(member(key, replacement.unwrap_or(json.get())));
    }
    has_secret.then(|| format!("{{{}}}", masked.join(",")).into_bytes())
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
