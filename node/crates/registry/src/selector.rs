//! Selectors: conditions that a device must all meet.

use crate::{
    campaign::{self, KEY_PREFIX as CAMPAIGN},
    history::{EventKind, PROBLEM},
    values::{self, is_key_character},
};
use banyan_proto::v1;
use std::{borrow::Cow, fmt};

const CONDITIONS_MAX: usize = 32;
/// The key of a device's presence, with the values that it can have.
pub(crate) const STATE: &str = "state";
const STATES: [&str; 4] = ["online", "offline", "never-seen", "blocked"];
/// The prefix of the key that has the status of a preset.
pub(crate) const PRESET: &str = "preset:";

/// Conditions on a device's name, protocol, facts, labels and state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Selector {
    conditions: Vec<Condition>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Condition {
    key: String,
    value: String,
    is_negated: bool,
    is_prefix: bool,
}

impl Selector {
    /// Parses conditions of the forms `KEY=VALUE`, `KEY!=VALUE` and `KEY=PREFIX*`. An empty value matches a device that
    /// lacks the key.
    ///
    /// # Errors
    /// The first condition that is invalid, with the reason.
    pub fn parse(texts: &[String]) -> Result<Selector, String> {
        if texts.len() > CONDITIONS_MAX {
            return Err(format!("a selector can have at most {CONDITIONS_MAX} conditions"));
        }
        let conditions =
            texts.iter().map(|text| Condition::parse(text).map_err(|why| format!("{text:?}: {why}")));
        Ok(Selector { conditions: conditions.collect::<Result<_, _>>()? })
    }

    /// Like [`Selector::parse`], for a preset or a campaign, which cannot depend on a device's state.
    ///
    /// # Errors
    /// The first condition that is invalid, with the reason.
    pub fn parse_stored(texts: &[String]) -> Result<Selector, String> {
        let selector = Selector::parse(texts)?;
        match selector.conditions.iter().find(|one| one.key == STATE || one.key.contains(':')) {
            Some(condition) => Err(format!("{condition}: only a search can select by state; use a label")),
            None => Ok(selector),
        }
    }

    /// Returns a key in its normal form.
    ///
    /// # Errors
    /// No device can have this key.
    pub fn key(text: &str) -> Result<String, String> {
        match text.trim() {
            PROBLEM => Ok(PROBLEM.to_owned()),
            key if [PRESET, CAMPAIGN]
                .iter()
                .any(|prefix| key.len() > prefix.len() && key.starts_with(prefix)) =>
            {
                Ok(key.to_owned())
            }
            key if !key.is_empty() && key.chars().all(is_key_character) => Ok(key.to_lowercase()),
            _ => Err("the key must consist of letters, digits, dots, hyphens and underscores".to_owned()),
        }
    }

    /// Returns true if a device with these values meets all conditions. A missing value is empty.
    pub(crate) fn matches<'a>(&self, value_of: impl Fn(&str) -> Cow<'a, str>) -> bool {
        self.conditions.iter().all(|Condition { key, value, is_negated, is_prefix }| {
            let actual = value_of(key);
            let is_equal =
                if *is_prefix { !actual.is_empty() && actual.starts_with(value) } else { actual == *value };
            is_equal != *is_negated
        })
    }

    /// Returns true if a record meets all conditions. The selector must not depend on a device's state.
    pub fn matches_record(&self, record: &v1::DeviceRecord) -> bool {
        self.matches(|key| stored_value(record, key).unwrap_or_default().into())
    }

    /// Returns the keys that must have exactly one value, each with that value.
    pub(crate) fn equalities(&self) -> impl Iterator<Item = (&str, &str)> {
        let exact =
            self.conditions.iter().filter(|one| !one.is_negated && !one.is_prefix && !one.value.is_empty());
        exact.map(|one| (one.key.as_str(), one.value.as_str()))
    }

    /// Returns the keys of all conditions.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.conditions.iter().map(|condition| condition.key.as_str())
    }

    /// Returns the conditions that every device meets if their key or their value is mistyped.
    pub fn exclusions(&self) -> impl Iterator<Item = Exclusion> {
        let is_exclusion = |one: &&Condition| {
            let is_of_missing_key = one.value.is_empty() && !one.is_prefix;
            one.is_negated != is_of_missing_key && !matches!(one.key.as_str(), "protocol" | STATE | PROBLEM)
        };
        self.conditions.iter().filter(is_exclusion).map(|one| Exclusion {
            condition: one.to_string(),
            key: one.key.clone(),
            excluded: Condition { is_negated: !one.is_negated, ..one.clone() }.to_string(),
            is_label: !values::FACTS.contains(&one.key.as_str()) && one.key != "name",
            is_list: one.value.contains(','),
        })
    }
}

/// A condition that leaves devices out, such as `site!=hospital`.
#[derive(PartialEq, Eq, Debug)]
pub struct Exclusion {
    /// The condition itself.
    pub condition: String,
    /// Its key.
    pub key: String,
    /// The condition that selects the devices which are left out.
    pub excluded: String,
    /// True if the operator has chosen the key.
    pub is_label: bool,
    /// True if the value looks like several values.
    pub is_list: bool,
}

impl Condition {
    fn parse(text: &str) -> Result<Condition, String> {
        let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, KEY!=VALUE or KEY=PREFIX*")?;
        let (key, is_negated) = key.strip_suffix('!').map_or((key, false), |key| (key, true));
        if value.starts_with('=') {
            return Err("compare with a single =".to_owned());
        }
        let (value, is_prefix) =
            value.trim().strip_suffix('*').map_or((value.trim(), false), |start| (start, true));
        if value.contains('*') {
            return Err("* is supported only at the end of a value".to_owned());
        }
        let key = Selector::key(key)?;
        let problems = EventKind::PROBLEMS.map(EventKind::name);
        let value = match key.as_str() {
            "protocol" if !is_prefix => value.parse::<crate::Protocol>()?.name(),
            STATE if !is_prefix && !STATES.contains(&value) => {
                return Err(format!("the state is one of {}", STATES.join(", ")));
            }
            PROBLEM if !is_prefix && !value.is_empty() && !problems.contains(&value) => {
                return Err(format!("the problem is one of {}", problems.join(", ")));
            }
            key if key.starts_with(CAMPAIGN) && !is_prefix && !value.is_empty() => {
                campaign::state_name(campaign::parse_state(value)?)
            }
            _ => value,
        };
        Ok(Condition { key, value: value.to_owned(), is_negated, is_prefix })
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = if self.is_negated { "!=" } else { "=" };
        write!(f, "{}{operator}{}{}", self.key, self.value, if self.is_prefix { "*" } else { "" })
    }
}

/// Returns a device's name, its protocol, a fact or a label.
pub(crate) fn stored_value<'a>(record: &'a v1::DeviceRecord, key: &str) -> Option<&'a str> {
    match key {
        "name" => Some(&record.name),
        "protocol" => Some(&record.protocol),
        _ => values::get(&record.facts, key).or_else(|| values::get(&record.labels, key)),
    }
}
