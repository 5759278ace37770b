//! Placeholders in desired values: `{KEY}` is a fact or a label, and `{KEY:N}` its last N characters. `{secret:NAME}` is
//! a secret of the device. Other braces are text.

use crate::{
    Protocol, secret_values,
    selector::stored_value,
    values::{BUILT_IN, FACTS, is_key_character},
};
use banyan_proto::v1;
use serde_json::{Value, value::RawValue};

/// Returns the text for a secret of the device.
type SecretText<'a> = &'a dyn Fn(&v1::DeviceValue) -> Result<String, String>;

enum Placeholder<'a> {
    /// The key, and the number of characters.
    Property(&'a str, Option<usize>),
    /// The key, with its prefix.
    Secret(&'a str),
}

/// Returns a device's value for a template.
///
/// An application gets its values as JSON. A fact, a name or a part of a label is an identifier, so a template with one is a
/// string for every device, even if it consists of digits for some. A whole label has the type that the operator gave it.
pub(crate) fn expand(
    template: &str,
    record: &v1::DeviceRecord,
    secret_text: SecretText<'_>,
) -> Result<String, String> {
    let is_for_json = !Protocol::stored(&record.protocol).is_managed();
    let is_json = is_for_json
        && template.trim_start().starts_with(['"', '[', '{'])
        && !starts_with_placeholder(template);
    let mut text = String::new();
    let mut has_identifier = false;
    let mut rest = template;
    while let Some((before, after)) = rest.split_once('{') {
        text.push_str(before);
        let Some((placeholder, tail)) = placeholder(after) else {
            text.push('{');
            rest = after;
            continue;
        };
        let value = match placeholder {
            Placeholder::Property(key, length) => {
                let lower = key.to_lowercase();
                let value = stored_value(record, &lower)
                    .ok_or_else(|| format!("{{{key}}}: the device has no such fact or label"))?;
                has_identifier |=
                    length.is_some() || FACTS.contains(&lower.as_str()) || BUILT_IN.contains(&lower.as_str());
                let skipped = length.map_or(0, |length| value.chars().count().saturating_sub(length));
                value.chars().skip(skipped).collect()
            }
            Placeholder::Secret(key) => {
                has_identifier = true;
                let secret = record.secrets.iter().find(|secret| secret.key == key);
                secret_text(secret.ok_or_else(|| format!("{{{key}}}: the device has no such secret"))?)?
            }
        };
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

/// Returns true if a value differs between devices.
pub(crate) fn has_placeholder(template: &str) -> bool {
    placeholders(template).next().is_some()
}

/// Returns true if a value includes a secret of the device.
pub(crate) fn has_secret(template: &str) -> bool {
    placeholders(template).any(|placeholder| matches!(placeholder, Placeholder::Secret(_)))
}

fn placeholders(template: &str) -> impl Iterator<Item = Placeholder<'_>> {
    template.split('{').skip(1).filter_map(|text| Some(placeholder(text)?.0))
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

/// Returns the placeholder at the start of a text, and the text after it.
fn placeholder(text: &str) -> Option<(Placeholder<'_>, &str)> {
    let (inside, tail) = text.split_once('}')?;
    if inside.strip_prefix(secret_values::PREFIX).is_some_and(|name| secret_values::check_name(name).is_ok())
    {
        return Some((Placeholder::Secret(inside), tail));
    }
    let (key, length) = match inside.split_once(':') {
        Some((key, length)) => (key, Some(length.parse().ok()?)),
        None => (inside, None),
    };
    (!key.is_empty() && key.chars().all(is_key_character))
        .then_some((Placeholder::Property(key, length), tail))
}
