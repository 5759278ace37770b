//! Desired values that are stored encrypted (docs/decisions/0145).
//!
//! The leader seals them before they enter the log. Without the keys, a secret is represented by a mask with a fingerprint, which is
//! derived from keyed digests. The status of a preset and the digest of a document therefore need no keys, and reveal nothing.

use crate::{
    Protocol, Selector,
    masking::MASK,
    presets::{self, Presets},
    profile, template,
    values::{self, FACTS, is_key_character},
};
use banyan_proto::v1::{self, DeviceValue, registry_operation::Kind};
use data_encoding::HEXLOWER;
use prost::Message;
use serde_json::{Value, value::RawValue};
use std::cell::RefCell;

/// The start of the key of a device's own secret, which a template names as `{secret:NAME}`.
pub const PREFIX: &str = "secret:";
/// Maximum number of such secrets of a device, and maximum size of each in bytes.
const SECRETS_MAX: usize = 16;
const SECRET_BYTES_MAX: usize = 4 << 10;
const NAME_BYTES_MAX: usize = 64;
/// Size of the nonce and the tag in a sealed secret.
const SEAL_BYTES: usize = 28;

/// Marks a value as a secret.
pub fn explicit(value: DeviceValue) -> DeviceValue {
    DeviceValue { is_secret: true, ..value }
}

/// Returns true for a value that must never be stored as it is.
pub fn is_explicit(value: &DeviceValue) -> bool {
    value.is_secret || value.key.starts_with(PREFIX)
}

/// Returns true for a value that is encrypted because of its name, if the cluster can encrypt. The value of an application is not,
/// because clients of release 0.4.0 read it from the container `desired`.
pub fn is_implicit(value: &DeviceValue) -> bool {
    has_secret_name(value)
        && presets::protocol_of(&value.key).is_managed()
        && !value.key.starts_with(profile::PREFIX)
}

fn has_secret_name(value: &DeviceValue) -> bool {
    !is_explicit(value)
        && values::is_secret(&value.key)
        && !value.value.is_empty()
        && !template::has_placeholder(&value.value)
}

/// Returns true for a value that release 0.4.0 would store or send in the wrong form.
pub(crate) fn needs_feature(value: &DeviceValue) -> bool {
    is_explicit(value) || template::has_secret(&value.value)
}

/// Returns true for the text that stands for a secret in a record.
pub(crate) fn is_mask(text: &str) -> bool {
    text.strip_prefix(MASK).is_some_and(|rest| rest.is_empty() || rest.starts_with(" #"))
}

/// Returns the values of an operation that can be secrets, and the preset or device that owns them.
pub fn values_of(operation: &mut v1::RegistryOperation) -> Option<(Owner<'_>, &mut [DeviceValue])> {
    Some(match operation.kind.as_mut()? {
        Kind::PutPreset(preset) => (Owner::Preset(&preset.name), &mut preset.values),
        Kind::EditPreset(edit) => (Owner::Preset(&operation.name), &mut edit.values.as_mut()?.set),
        Kind::Set(edit) => (Owner::Device(&operation.name), &mut edit.set),
        Kind::Put(put) => (Owner::Device(&operation.name), &mut put.secrets),
        _ => return None,
    })
}

/// The record that holds a secret.
#[derive(Clone, Copy)]
pub enum Owner<'a> {
    /// The preset with this name.
    Preset(&'a str),
    /// The device with this name.
    Device(&'a str),
}

impl Owner<'_> {
    /// Returns the text to which the secret with this key is bound. No device has such a name.
    pub fn of(self, key: &str) -> String {
        match self {
            Owner::Preset(name) => format!("presets/{name}/{key}"),
            Owner::Device(name) => format!("devices/{name}/{key}"),
        }
    }
}

/// Checks an explicit secret before it is sealed.
///
/// # Errors
/// The reason why the secret cannot be stored, which does not quote it.
pub fn check(DeviceValue { key, value, .. }: &DeviceValue) -> Result<(), String> {
    if value.is_empty() || value.contains(presets::is_forbidden) {
        return Err(format!("{key}: the secret is empty or has a control character"));
    }
    let Some(name) = key.strip_prefix(PREFIX) else { return Ok(()) };
    check_name(name)?;
    if value.len() > SECRET_BYTES_MAX {
        return Err(format!("{key}: the secret is larger than {} KiB", SECRET_BYTES_MAX >> 10));
    }
    Ok(())
}

/// Checks the name of a device's own secret. `{secret:4}` is the end of a label, so a name starts with a letter.
pub(crate) fn check_name(name: &str) -> Result<(), String> {
    if name.len() <= NAME_BYTES_MAX
        && name.starts_with(char::is_alphabetic)
        && name.chars().all(is_key_character)
    {
        return Ok(());
    }
    Err(format!(
        "secret {name:?}: the name must start with a letter, and have up to {NAME_BYTES_MAX} letters, digits, dots, hyphens or \
         underscores"
    ))
}

/// Returns the size of a value, which sealing does not increase.
pub(crate) fn size(value: &DeviceValue) -> usize {
    match &value.sealed {
        Some(secret) => value.key.len() + secret.sealed.len().saturating_sub(SEAL_BYTES),
        None => value.encoded_len(),
    }
}

/// Prepares new values for their record. Each encryption differs, so a secret that has not changed keeps its stored form.
pub(crate) fn keep_unchanged(new: &mut [DeviceValue], stored: &[DeviceValue]) -> Result<(), String> {
    for value in new.iter_mut().filter(|value| value.is_secret) {
        let sealed =
            value.sealed.as_mut().ok_or_else(|| format!("{}: the secret is not encrypted", value.key))?;
        let known =
            stored.iter().find(|known| known.key == value.key).and_then(|known| known.sealed.as_ref());
        if let Some(known) = known.filter(|known| known.digest == sealed.digest) {
            sealed.clone_from(known);
        }
    }
    Ok(())
}

/// Sets secrets of a device that templates use.
pub(crate) fn set_own(record: &mut v1::DeviceRecord, mut new: Vec<DeviceValue>) -> Result<(), String> {
    keep_unchanged(&mut new, &record.secrets)?;
    new.into_iter().for_each(|secret| values::set(&mut record.secrets, secret));
    if record.secrets.len() > SECRETS_MAX {
        return Err(format!("a device can have at most {SECRETS_MAX} secrets"));
    }
    Ok(())
}

/// Returns a device's value for a template or a secret, with a mask in place of anything secret.
pub(crate) fn masked(source: &DeviceValue, record: &v1::DeviceRecord) -> Result<DeviceValue, String> {
    let digest = |secret: &DeviceValue| {
        HEXLOWER.encode(secret.sealed.as_ref().map_or(&[][..], |sealed| &sealed.digest))
    };
    let text = if source.is_secret {
        digest(source)
    } else {
        template::expand(&source.value, record, &|one| Ok(digest(one)))?
    };
    if !source.is_secret && !template::has_secret(&source.value) {
        return Ok(values::value(&source.key, text));
    }
    Ok(explicit(values::value(&source.key, format!("{MASK} #{:016x}", presets::digest([text.as_str()])))))
}

/// Decrypts the secrets among a device's desired values. `decrypt` gets the text from [`Owner::of`].
///
/// # Errors
/// The error of `decrypt`.
pub fn open(
    presets: &Presets,
    record: &v1::DeviceRecord,
    desired: &[v1::DesiredValues],
    decrypt: impl Fn(&str, &v1::SealedSecret) -> Result<String, String>,
) -> Result<v1::OpenedSecrets, String> {
    let texts = RefCell::new(Vec::new());
    let open_one = |owner: Owner<'_>, secret: &DeviceValue| {
        let text =
            decrypt(&owner.of(&secret.key), secret.sealed.as_deref().ok_or("the secret is not encrypted")?)?;
        texts.borrow_mut().push(text.clone());
        Ok(text)
    };
    let device = Owner::Device(&record.name);
    let mut values = Vec::new();
    for source in desired {
        let (owner, stored) = match presets.values_of(&source.preset) {
            Some(stored) => (Owner::Preset(&source.preset), stored),
            None => (device, &record.overrides[..]),
        };
        for DeviceValue { key, value: mask, .. } in source.values.iter().filter(|value| value.is_secret) {
            let stored =
                stored.iter().find(|one| one.key == *key).expect("a desired value comes from its source");
            let value = if stored.is_secret {
                typed(open_one(owner, stored)?, record)
            } else {
                template::expand(&stored.value, record, &|secret| open_one(device, secret))?
            };
            values.push(v1::OpenedValue { key: key.clone(), value, mask: mask.clone() });
        }
    }
    Ok(v1::OpenedSecrets { values, texts: texts.into_inner(), masked_keys: masked_keys(record, desired) })
}

/// Returns the keys under which a device has reported a secret, and for which it has no desired value now.
pub fn masked_keys(record: &v1::DeviceRecord, desired: &[v1::DesiredValues]) -> Vec<String> {
    let is_desired = |key: &str| desired.iter().any(|source| values::get(&source.values, key).is_some());
    let masked = record.reported.iter().filter(|value| is_mask(&value.value) && !is_desired(&value.key));
    masked.map(|value| value.key.clone()).collect()
}

/// Returns true if one of the desired values is a secret.
pub fn has_any(desired: &[v1::DesiredValues]) -> bool {
    desired.iter().flat_map(|source| &source.values).any(|value| value.is_secret)
}

/// Replaces the masks among desired values with the values themselves.
pub fn unmask(desired: &mut [v1::DesiredValues], opened: &v1::OpenedSecrets) {
    for value in desired.iter_mut().flat_map(|source| &mut source.values).filter(|value| value.is_secret) {
        if let Some(secret) = opened.values.iter().find(|secret| secret.key == value.key) {
            value.value.clone_from(&secret.value);
        }
    }
}

/// Quotes the secret of an application if JSON would take it for a number or a keyword.
fn typed(text: String, record: &v1::DeviceRecord) -> String {
    let is_scalar =
        !text.trim_start().starts_with(['"', '[', '{']) && serde_json::from_str::<&RawValue>(&text).is_ok();
    if is_scalar && !Protocol::stored(&record.protocol).is_managed() {
        Value::from(text).to_string()
    } else {
        text
    }
}

/// Returns the warnings about the secrets of a preset.
pub fn warnings(preset: &v1::Preset) -> Vec<String> {
    let mut warnings = unencrypted(&preset.values);
    let Ok(selector) = Selector::parse(&preset.conditions) else { return warnings };
    let facts: Vec<&str> = selector.keys().filter(|key| FACTS.contains(key)).collect();
    let is_by_facts =
        !facts.is_empty() && selector.keys().all(|key| facts.contains(&key) || key == "protocol");
    if is_by_facts && preset.values.iter().any(|value| is_explicit(value) || has_secret_name(value)) {
        warnings.push(format!(
            "devices report their own {}, so any device can obtain the secrets of this preset; add a condition on a label",
            facts.join(" and ")
        ));
    }
    warnings
}

/// Returns a warning for each value that is masked because of its name, but is not encrypted.
pub fn unencrypted(values: &[DeviceValue]) -> Vec<String> {
    let exposed = values
        .iter()
        .filter(|value| has_secret_name(value) && !presets::protocol_of(&value.key).is_managed());
    let warning = |DeviceValue { key, .. }: &DeviceValue| {
        format!(
            "{key} is not encrypted, and can be read in the container `desired`; pass it with --secret (over HTTP: \
             {{\"$secret\": VALUE}})"
        )
    };
    exposed.map(warning).collect()
}
