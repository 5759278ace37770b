//! Placeholders in desired values: `{KEY}` is a fact or a label, and `{KEY:N}` its last N characters. Other braces are text.

use crate::{
    Protocol,
    selector::stored_value,
    values::{BUILT_IN, FACTS, is_key_character},
};
use banyan_proto::v1;
use serde_json::{Value, value::RawValue};

/// Returns a device's value for a template.
///
/// An application gets its values as JSON. A fact, a name or a part of a label is an identifier, so a template with one is a
/// string for every device, even if it consists of digits for some. A whole label has the type that the operator gave it.
pub(crate) fn expand(template: &str, record: &v1::DeviceRecord) -> Result<String, String> {
    let is_for_json = !Protocol::stored(&record.protocol).is_managed();
    let is_json = is_for_json
        && template.trim_start().starts_with(['"', '[', '{'])
        && !starts_with_placeholder(template);
    let mut text = String::new();
    let mut has_identifier = false;
    let mut rest = template;
    while let Some((before, after)) = rest.split_once('{') {
        text.push_str(before);
        let Some((key, length, tail)) = placeholder(after) else {
            text.push('{');
            rest = after;
            continue;
        };
        let lower = key.to_lowercase();
        let value = stored_value(record, &lower)
            .ok_or_else(|| format!("{{{key}}}: the device has no such fact or label"))?;
        let skipped = length.map_or(0, |length| value.chars().count().saturating_sub(length));
        let value: String = value.chars().skip(skipped).collect();
        has_identifier |=
            length.is_some() || FACTS.contains(&lower.as_str()) || BUILT_IN.contains(&lower.as_str());
        if is_json && is_in_string(&text) {
            let quoted = Value::from(value).to_string();
            text.push_str(&quoted[1..quoted.len() - 1]);
        } else {
            text.push_str(&value);
        }
        rest = tail;
    }
    text.push_str(rest);
    let needs_quotes =
        is_for_json && !is_json && has_identifier && serde_json::from_str::<&RawValue>(&text).is_ok();
    Ok(if needs_quotes { Value::from(text).to_string() } else { text })
}

fn starts_with_placeholder(template: &str) -> bool {
    template.trim_start().strip_prefix('{').and_then(placeholder).is_some()
}

/// Returns true if the start of a JSON text ends within a string.
fn is_in_string(json: &str) -> bool {
    let mut is_inside = false;
    let mut is_escaped = false;
    for character in json.chars() {
        is_inside ^= character == '"' && !is_escaped;
        is_escaped = is_inside && character == '\\' && !is_escaped;
    }
    is_inside
}

/// Returns the key and the length of the placeholder at the start of a text, and the text after it.
fn placeholder(text: &str) -> Option<(&str, Option<usize>, &str)> {
    let (inside, tail) = text.split_once('}')?;
    let (key, length) = match inside.split_once(':') {
        Some((key, length)) => (key, Some(length.parse().ok()?)),
        None => (inside, None),
    };
    (!key.is_empty() && key.chars().all(is_key_character)).then_some((key, length, tail))
}
