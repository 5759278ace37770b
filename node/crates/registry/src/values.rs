//! Labels, facts and desired values: lists that are sorted by key.

use crate::{masking::MASK, secret_values};
use banyan_proto::v1::{DeviceRecord, DeviceValue};

/// The properties that a device reports about itself.
pub const FACTS: [&str; 5] = ["manufacturer", "model", "firmware", "hardware", "serial"];
/// Further keys that a selector knows.
pub(crate) const BUILT_IN: [&str; 3] = ["name", "protocol", "state"];
/// Maximum number of labels of a device.
pub(crate) const LABELS_MAX: usize = 32;
const LABEL_KEY_BYTES_MAX: usize = 64;
/// Maximum length of a label's or a fact's value in bytes.
pub(crate) const VALUE_BYTES_MAX: usize = 256;

/// Creates a value.
pub fn value(key: impl Into<String>, value: impl Into<String>) -> DeviceValue {
    DeviceValue { key: key.into(), value: value.into(), is_secret: false, sealed: None }
}

/// Returns the value of a key.
pub fn get<'a>(values: &'a [DeviceValue], key: &str) -> Option<&'a str> {
    values.iter().find(|known| known.key == key).map(|known| known.value.as_str())
}

/// Adds or replaces a value.
pub fn set(values: &mut Vec<DeviceValue>, new: DeviceValue) {
    match values.binary_search_by(|known| known.key.cmp(&new.key)) {
        Ok(at) => values[at] = new,
        Err(at) => values.insert(at, new),
    }
}

/// Parses `KEY=VALUE`.
///
/// # Errors
/// The text has no key.
pub fn parse(text: &str) -> Result<DeviceValue, String> {
    match text.split_once('=') {
        Some((key, text)) if !key.trim().is_empty() => Ok(value(key.trim(), text)),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

/// Returns a label with its key in lower case.
///
/// # Errors
/// The reason why the label cannot be stored.
pub fn label(DeviceValue { key, value: text, is_secret, .. }: DeviceValue) -> Result<DeviceValue, String> {
    if is_secret {
        return Err(format!("label {key}: a label cannot be a secret; set the value secret:{key} instead"));
    }
    let key = key.to_lowercase();
    check_label_key(&key)?;
    if text.is_empty() || text.len() > VALUE_BYTES_MAX || text.contains(char::is_control) {
        return Err(format!(
            "label {key}: the value must be 1 to {VALUE_BYTES_MAX} bytes long, without control characters"
        ));
    }
    Ok(value(key, text))
}

pub(crate) fn check_label_key(key: &str) -> Result<(), String> {
    if key.is_empty() || key.len() > LABEL_KEY_BYTES_MAX || !key.chars().all(is_key_character) {
        return Err(format!(
            "label {key:?}: the key must be 1 to {LABEL_KEY_BYTES_MAX} letters, digits, dots, hyphens or underscores"
        ));
    }
    if FACTS.contains(&key) || BUILT_IN.contains(&key) {
        return Err(format!(
            "label {key}: this key is reserved for a property of the device; choose another"
        ));
    }
    Ok(())
}

pub(crate) fn is_key_character(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '.' | '-' | '_')
}

/// Returns text from a device without control characters, and shortened to the limit of a value.
pub fn printable(text: &str) -> String {
    let mut text: String = text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    text.truncate(text.floor_char_boundary(VALUE_BYTES_MAX));
    text
}

/// Sets a fact that the device itself has reported, so that no import replaces it.
pub fn set_reported_fact(record: &mut DeviceRecord, fact: DeviceValue) {
    record.imported_facts &= !fact_bit(&fact.key);
    set(&mut record.facts, fact);
}

/// Returns the bit of a fact in `DeviceRecord::imported_facts`.
pub(crate) fn fact_bit(key: &str) -> u32 {
    FACTS.iter().position(|fact| *fact == key).map_or(0, |position| 1 << position)
}

/// Returns the facts in the attributes of a device's deviceInfo.
pub fn facts_of<'a>(attribute: impl Fn(&str) -> Option<&'a str>) -> Vec<DeviceValue> {
    let sources: [&[&str]; 5] = [
        &["manufacturer"],
        &["model"],
        &["firmwareVersion", "softwareVersion"],
        &["hardwareVersion"],
        &["deviceLabel"],
    ];
    let fact = |(key, names): (&str, &[&str])| {
        let text = names.iter().filter_map(|name| attribute(name)).find(|text| !text.trim().is_empty())?;
        Some(value(key, printable(text)))
    };
    FACTS.into_iter().zip(sources).filter_map(fact).collect()
}

/// Returns true if the value of a parameter with this name must not be shown.
pub fn is_secret(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    ["password", "passphrase", "secret", "key", "token", "psk"].iter().any(|word| key.ends_with(word))
}

/// Returns a desired or reported value as it may be shown.
pub fn shown(value: &DeviceValue) -> &str {
    let is_hidden =
        is_secret(&value.key) || secret_values::is_explicit(value) || secret_values::is_mask(&value.value);
    if is_hidden { MASK } else { &value.value }
}

/// Returns values as `KEY=VALUE` words, without secrets.
pub fn words(values: &[DeviceValue]) -> String {
    values.iter().map(|value| format!("{}={}", value.key, shown(value))).collect::<Vec<_>>().join(" ")
}

/// Masks the parts of a URL that can hold a credential: its user information and its query. Other text stays as it is.
pub fn without_url_secrets(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    let (address, query) = rest.split_once('?').map_or((rest, ""), |(address, _)| (address, "?***"));
    match address.split('/').next().and_then(|authority| authority.rfind('@')) {
        Some(at) => format!("{scheme}://***{}{query}", &address[at..]),
        None => format!("{scheme}://{address}{query}"),
    }
}
