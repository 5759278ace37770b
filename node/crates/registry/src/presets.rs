//! Presets, and the desired values that they give a device.
//!
//! Nothing is stored per device until it has accepted or rejected values, so changing a preset costs one write.

use crate::{
    Protocol, Selector, device, documents,
    profile::{self, Profile},
    secret_values, values, wildcards,
};
use banyan_proto::v1::{self, DeviceValue, PresetState};
use std::collections::BTreeSet;
use xxhash_rust::xxh3::Xxh3;

/// Maximum number of presets.
pub(crate) const PRESETS_MAX: usize = 1_000;
/// Maximum number of values in a preset, and of a device's own values.
pub(crate) const VALUES_MAX: usize = 64;
/// Maximum size of those values in bytes.
const VALUES_BYTES_MAX: usize = 16 << 10;
/// Time after which values that a device has rejected are sent again.
const RETRY_AFTER_MS: i64 = 24 * 3_600_000;

/// All presets, in the order of their names.
#[derive(Clone, Debug, Default)]
pub struct Presets {
    version: i64,
    presets: Vec<(v1::Preset, Selector)>,
}

impl TryFrom<v1::Presets> for Presets {
    type Error = String;

    fn try_from(v1::Presets { version, presets, .. }: v1::Presets) -> Result<Presets, String> {
        let parse =
            |preset: v1::Preset| Selector::parse(&preset.conditions).map(|selector| (preset, selector));
        Ok(Presets { version, presets: presets.into_iter().map(parse).collect::<Result<_, _>>()? })
    }
}

impl Presets {
    /// Returns a number that changes with every change to a preset; 0 if there has never been one.
    pub fn version(&self) -> i64 {
        self.version
    }

    /// Returns the stored values of a preset.
    pub(crate) fn values_of(&self, name: &str) -> Option<&[DeviceValue]> {
        self.presets.iter().find(|(preset, _)| preset.name == name).map(|(preset, _)| &preset.values[..])
    }

    /// Returns the desired values of a device by their source, in ascending order of precedence. Secrets are masked.
    pub fn desired(&self, record: &v1::DeviceRecord) -> Vec<v1::DesiredValues> {
        let protocol = Protocol::stored(&record.protocol);
        let selected = self.presets.iter().filter(|(preset, selector)| {
            is_in_rollout(preset, &record.name) && selector.matches_record(record)
        });
        let sources = selected.map(|(preset, _)| (preset.name.as_str(), &preset.values));
        let mut taken = TakenNames::default();
        let mut desired = Vec::new();
        for (preset, values) in sources.chain([("", &record.overrides)]).rev() {
            let mut usable = values.iter().filter(|value| fits(&value.key, protocol)).peekable();
            if usable.peek().is_some() {
                let winning: Vec<&DeviceValue> = usable.filter(|value| !taken.covers(&value.key)).collect();
                desired.push(of_source(record, preset, &winning, &taken));
                winning.iter().for_each(|value| taken.add(&value.key));
            }
        }
        desired.reverse();
        desired
    }
}

/// The names that sources with a higher precedence set.
#[derive(Default)]
struct TakenNames<'a> {
    names: BTreeSet<&'a str>,
    /// Those of the names that have a wildcard.
    patterns: Vec<&'a str>,
}

impl<'a> TakenNames<'a> {
    fn add(&mut self, name: &'a str) {
        self.names.insert(name);
        self.patterns.extend(wildcards::table(name).map(|_| name));
    }

    fn covers(&self, name: &str) -> bool {
        self.names.contains(name) || self.patterns.iter().any(|pattern| wildcards::covers(pattern, name))
    }

    /// Returns the names that take some of the instances of these values' wildcards.
    fn exceptions(&self, values: &[DeviceValue]) -> Vec<&'a str> {
        let patterns = values.iter().filter(|value| wildcards::table(&value.key).is_some());
        let overlapping = |pattern: &DeviceValue| -> Vec<&'a str> {
            self.names.iter().copied().filter(|name| wildcards::overlap(&pattern.key, name)).collect()
        };
        patterns.flat_map(overlapping).collect()
    }
}

/// Returns true if `--percent` selects a device. Raising the percentage only adds devices.
fn is_in_rollout(preset: &v1::Preset, device: &str) -> bool {
    preset.percent >= 100 || digest([preset.name.as_str(), device]) % 100 < u64::from(preset.percent)
}

fn of_source(
    record: &v1::DeviceRecord,
    preset: &str,
    templates: &[&DeviceValue],
    taken: &TakenNames<'_>,
) -> v1::DesiredValues {
    let mut desired = v1::DesiredValues { preset: preset.to_owned(), ..v1::DesiredValues::default() };
    let expand = |one: &&DeviceValue| secret_values::masked(one, record);
    match templates.iter().map(expand).collect::<Result<Vec<_>, String>>() {
        Err(why) => (desired.state, desired.fault) = (PresetState::Rejected.into(), why),
        Ok(values) if values.is_empty() => desired.set_state(PresetState::Overridden),
        Ok(values) => {
            let texts = values.iter().flat_map(|value| [value.key.as_str(), &value.value]);
            // The values must be sent again when an exception to a wildcard ends.
            desired.digest = digest(texts.chain(taken.exceptions(&values)));
            desired.values = values;
            add_state(record, &mut desired);
        }
    }
    desired
}

fn add_state(record: &v1::DeviceRecord, desired: &mut v1::DesiredValues) {
    if !Protocol::stored(&record.protocol).is_managed() {
        if desired.values.iter().all(|value| documents::is_reported(value, record)) {
            desired.set_state(PresetState::InSync);
        }
        return;
    }
    let is_same =
        |applied: &&v1::AppliedPreset| applied.preset == desired.preset && applied.digest == desired.digest;
    if let Some(applied) = record.applied.iter().find(is_same) {
        desired.set_state(if applied.fault.is_empty() { PresetState::InSync } else { PresetState::Rejected });
        (desired.fault, desired.at_ms) = (applied.fault.clone(), applied.at_ms);
    }
}

/// Returns the sources whose stored results belong to other values than they have now. These results must be dropped before a
/// session sends anything. Otherwise they would count again when the earlier values return, although the device has others by then.
pub fn outdated(record: &v1::DeviceRecord, desired: &[v1::DesiredValues]) -> Vec<String> {
    let is_current = |applied: &v1::AppliedPreset| {
        desired.iter().any(|source| source.preset == applied.preset && source.digest == applied.digest)
    };
    record
        .applied
        .iter()
        .filter(|applied| !is_current(applied))
        .map(|applied| applied.preset.clone())
        .collect()
}

/// Returns the values that a session must give a managed device if it has others. `checks_drift` includes those that the
/// device has accepted before, except secrets, which cannot be read back.
pub fn due(desired: &v1::DesiredValues, now_ms: i64, checks_drift: bool) -> Vec<(String, String)> {
    let is_due = |value: &&DeviceValue| match desired.state() {
        PresetState::Pending => true,
        PresetState::InSync => checks_drift && !value.is_secret && !values::is_secret(&value.key),
        PresetState::Rejected => now_ms.saturating_sub(desired.at_ms) >= RETRY_AFTER_MS,
        PresetState::Overridden => false,
    };
    desired.values.iter().filter(is_due).map(|value| (value.key.clone(), value.value.clone())).collect()
}

/// Returns the name under which a state is shown and selected.
pub fn state_name(state: PresetState) -> &'static str {
    match state {
        PresetState::Pending => "pending",
        PresetState::InSync => "in-sync",
        PresetState::Rejected => "rejected",
        PresetState::Overridden => "overridden",
    }
}

/// Returns a digest that is never 0.
pub(crate) fn digest<'a>(texts: impl IntoIterator<Item = &'a str>) -> u64 {
    let mut hasher = Xxh3::new();
    for text in texts {
        hasher.update(&(text.len() as u64).to_be_bytes());
        hasher.update(text.as_bytes());
    }
    hasher.digest().max(1)
}

/// Returns the protocol whose parameter names have the form of this key.
pub(crate) fn protocol_of(key: &str) -> Protocol {
    match key {
        _ if key.starts_with("Device.") || key.starts_with("InternetGatewayDevice.") => Protocol::Tr069,
        _ if key.starts_with("./") => Protocol::OmaDm,
        _ if key.starts_with('/') || key.starts_with(profile::PREFIX) => Protocol::Lwm2m,
        _ => Protocol::Mqtt,
    }
}

fn fits(key: &str, protocol: Protocol) -> bool {
    let form = protocol_of(key);
    form == protocol || !form.is_managed() && !protocol.is_managed()
}

/// Returns true if a preset has values for devices of this protocol.
pub fn has_values_for(preset: &v1::Preset, protocol: Protocol) -> bool {
    preset.values.iter().any(|value| fits(&value.key, protocol))
}

/// Returns true for a character that no desired value may have.
pub(crate) fn is_forbidden(character: char) -> bool {
    character.is_control() && !matches!(character, '\n' | '\t')
}

/// Checks desired values, which are for devices of this protocol if it is known.
pub(crate) fn check_values(values: &[DeviceValue], protocol: Option<Protocol>) -> Result<(), String> {
    if values.len() > VALUES_MAX || values.iter().map(secret_values::size).sum::<usize>() > VALUES_BYTES_MAX {
        return Err(format!("at most {VALUES_MAX} values and {} KiB are allowed", VALUES_BYTES_MAX >> 10));
    }
    for (at, DeviceValue { key, value, is_secret, .. }) in values.iter().enumerate() {
        if key.is_empty() || key.contains(char::is_control) || value.contains(is_forbidden) {
            return Err(format!(
                "{key:?}: the name is empty, or the name or the value has a control character"
            ));
        }
        if *is_secret && key == documents::SECRETS {
            return Err(format!("{key}: this name is reserved for the list of secrets; choose another one"));
        }
        if values[..at].iter().any(|earlier| earlier.key == *key) {
            return Err(format!("{key}: given twice"));
        }
        let protocol = protocol.unwrap_or(protocol_of(key));
        let is_resource = || {
            let ids: Vec<&str> = key[1..].split('/').collect();
            (3..=4).contains(&ids.len())
                && ids.iter().enumerate().all(|(at, id)| (at, *id) == (1, "*") || id.parse::<u16>().is_ok())
        };
        let is_complete = match protocol_of(key) {
            // The edge checks a value with placeholders, once they are replaced.
            Protocol::Lwm2m if key.starts_with(profile::PREFIX) => {
                *is_secret || value.contains('{') || Profile::default().set(key, value).map(|()| true)?
            }
            Protocol::Lwm2m => is_resource(),
            Protocol::Tr069 => !key.ends_with('.'),
            _ => true,
        };
        if !fits(key, protocol) || !is_complete {
            let example = match protocol {
                Protocol::Tr069 => "Device.Time.NTPServer1",
                Protocol::OmaDm => "./DevDetail/Ext/Interval",
                Protocol::Lwm2m => "/1/0/1",
                _ => "interval",
            };
            return Err(format!(
                "{key}: not a parameter of {protocol} devices, which have names such as {example}"
            ));
        }
    }
    Ok(())
}

/// Returns a preset with some of its parts changed.
///
/// # Errors
/// The edit removes a value that the preset lacks.
pub fn edited(mut preset: v1::Preset, edit: v1::EditPreset) -> Result<v1::Preset, String> {
    let v1::EditValues { set, removed } = edit.values.unwrap_or_default();
    if let Some(key) = removed.iter().find(|key| values::get(&preset.values, key).is_none()) {
        return Err(format!("{key}: the preset has no such value"));
    }
    preset.values.retain(|value| !removed.contains(&value.key));
    set.into_iter().for_each(|value| values::set(&mut preset.values, value));
    preset.percent = edit.percent.unwrap_or(preset.percent);
    if edit.has_conditions {
        preset.conditions = edit.conditions;
    }
    Ok(preset)
}

/// Checks a preset.
///
/// # Errors
/// The reason why the preset cannot be stored.
pub fn check(preset: &v1::Preset) -> Result<(), String> {
    device::check_name(&preset.name)?;
    if preset.name.contains(['=', '!', '*']) {
        return Err("the name must not contain =, ! or *".to_owned());
    }
    let selector = Selector::parse_stored(&preset.conditions)?;
    if preset.percent > 100 {
        return Err("percent: must be from 0 to 100".to_owned());
    }
    if preset.values.is_empty() {
        return Err("a preset needs at least one value, as NAME=VALUE".to_owned());
    }
    let protocol =
        selector.equalities().find(|(key, _)| *key == "protocol").map(|(_, name)| Protocol::stored(name));
    check_values(&preset.values, protocol)
}
