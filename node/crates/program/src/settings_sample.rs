//! Writes a binary's settings as a settings file, with a comment for each setting.
//!
//! A commented-out setting shows its default, as is usual in sample files. Removing the `#` changes nothing.

use documented::DocumentedFields;
use serde::{Serialize, Serializer};
use std::fmt::Write;
use toml::{Table, Value};

/// A table of the settings file, with its comments.
#[derive(Debug)]
pub struct SampleTable {
    /// Name of the table; empty for the settings before the first table.
    name: &'static str,
    settings: Vec<SampleSetting>,
}

#[derive(Debug)]
struct SampleSetting {
    name: &'static str,
    comment: String,
}

impl SampleTable {
    /// Returns the table whose settings are the fields of `T`, with their doc comments.
    pub fn of<T: DocumentedFields>(name: &'static str) -> SampleTable {
        let fields = T::FIELD_NAMES.iter().zip(T::FIELD_DOCS);
        let setting =
            |(name, comment): (&&'static str, &&str)| SampleSetting { name, comment: (*comment).to_owned() };
        SampleTable { name, settings: fields.map(setting).collect() }
    }

    /// Omits a field that is not a setting in the file.
    #[must_use]
    pub fn without(mut self, field: &str) -> SampleTable {
        self.settings.retain(|setting| setting.name != field);
        self
    }

    /// Removes the defaults from the comments, for a binary whose defaults differ.
    #[must_use]
    pub fn without_defaults(mut self) -> SampleTable {
        for setting in &mut self.settings {
            setting.comment.truncate(default_at(&setting.comment).unwrap_or(setting.comment.len()));
        }
        self
    }
}

/// Returns a settings file in which the settings that have their default value are commented out.
///
/// # Errors
/// A value cannot be written in TOML.
pub fn write<T: Serialize>(
    settings: &T,
    defaults: &T,
    tables: &[SampleTable],
) -> Result<String, toml::ser::Error> {
    let settings = Table::try_from(settings)?;
    let defaults = Table::try_from(defaults)?;
    let is_table = |name: &str| tables.iter().any(|table| table.name == name);
    let mut text = String::new();
    for table in tables {
        let part = |all: &Table| match table.name {
            "" => Some(all.clone()),
            name => all.get(name).and_then(Value::as_table).cloned(),
        };
        let in_force = part(&settings);
        let default = part(&defaults).unwrap_or_default();
        if !table.name.is_empty() {
            // An optional table would be rejected without its required settings.
            let prefix = if in_force.is_some() { "" } else { "#" };
            let _ = writeln!(text, "\n{prefix}[{}]", table.name);
        }
        let in_force = in_force.unwrap_or_default();
        for SampleSetting { name, comment } in &table.settings {
            if table.name.is_empty() && is_table(name) {
                continue;
            }
            for line in comment.trim().lines() {
                let _ = writeln!(text, "# {}", line.trim());
            }
            let _ = match in_force.get(*name) {
                Some(value) if default.get(*name) != Some(value) => writeln!(text, "{name} = {value}"),
                Some(value) => writeln!(text, "#{name} = {value}"),
                None => match default_in(comment) {
                    Some(default) => writeln!(text, "#{name} = {default}"),
                    None => writeln!(text, "#{name} ="),
                },
            };
        }
    }
    Ok(text)
}

/// Serializes a secret as a placeholder.
///
/// # Errors
/// The serializer's errors.
pub fn hide<S: Serializer>(secret: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
    secret.as_ref().map(|_| "hidden").serialize(serializer)
}

fn default_at(comment: &str) -> Option<usize> {
    comment.find("Default").filter(|at| comment[at + 7..].starts_with([' ', ':', '\n']))
}

/// Returns the default that a comment states, as a TOML value: "Default 64 MiB." is `67108864`.
fn default_in(comment: &str) -> Option<String> {
    let mut words = comment[default_at(comment)?..].split_whitespace().skip(1);
    let first = words.next()?;
    let value = first.trim_end_matches(['.', ':', ';', ',']).replace(',', "");
    if matches!(value.as_str(), "true" | "false") {
        return Some(value);
    }
    let unit = match words.next().filter(|_| first.ends_with(|last: char| last.is_ascii_digit())) {
        Some(unit) if unit.starts_with("KiB") => 1 << 10,
        Some(unit) if unit.starts_with("MiB") => 1 << 20,
        Some(unit) if unit.starts_with("GiB") => 1 << 30,
        _ => 1,
    };
    value.parse::<u64>().ok().map(|value| (value * unit).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, DocumentedFields)]
    #[serde(deny_unknown_fields, default)]
    struct Settings {
        /// Name of the place.
        /// May be empty.
        place: String,
        /// Password.
        #[serde(serialize_with = "hide")]
        password: Option<String>,
        /// Files. Default: none.
        files: Option<Files>,
        /// Limits.
        limits: Limits,
    }

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, DocumentedFields)]
    struct Files {
        /// The key.
        key: String,
    }

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, DocumentedFields)]
    #[serde(deny_unknown_fields, default)]
    struct Limits {
        /// Size limit. Default 64 MiB.
        octets: Option<u64>,
        /// Pause. Default 20,000 (20 s).
        pause_ms: Option<u64>,
    }

    #[test]
    fn only_defaults_are_commented_out() {
        let tables = [
            SampleTable::of::<Settings>(""),
            SampleTable::of::<Files>("files"),
            SampleTable::of::<Limits>("limits"),
        ];
        let limits = Limits { octets: None, pause_ms: Some(5) };
        let settings = Settings { place: "a \"b\"".to_owned(), limits, ..Settings::default() };
        let text = write(&settings, &Settings::default(), &tables).unwrap();
        let expected = "# Name of the place.\n# May be empty.\nplace = 'a \"b\"'\n# Password.\n#password =\n\n\
            #[files]\n# The key.\n#key =\n\n\
            [limits]\n# Size limit. Default 64 MiB.\n#octets = 67108864\n# Pause. Default 20,000 (20 s).\npause_ms = 5\n";
        assert_eq!(text, expected);
        assert_eq!(toml::from_str::<Settings>(&text).unwrap(), settings);
    }

    #[test]
    fn secrets_are_hidden() {
        let settings = Settings { password: Some("open sesame".to_owned()), ..Settings::default() };
        let text = write(&settings, &Settings::default(), &[SampleTable::of::<Settings>("")]).unwrap();
        assert!(text.contains("password = \"hidden\"") && !text.contains("sesame"), "{text}");
    }
}
