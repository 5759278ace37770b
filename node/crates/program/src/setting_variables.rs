//! Settings from environment variables: `BANYAN_EDGE_MID__LINKS` is the edge's `mid.links`.
//!
//! A variable with an invalid value is a fatal error. A variable that matches no setting is ignored, because other
//! tools use such names too.

pub use crate::renamed::*;

use crate::{setting_hint, setting_units, settings_file};
use serde::de::DeserializeOwned;
use std::{env, sync::Once};
use toml::{Table, Value};

/// Separates the names of a table and of a setting in it.
const IN_TABLE: &str = "__";

/// Settings that have two names. A variable with either name overrides both in the file.
const ALIASES: [[&str; 2]; 1] = [["initial_members", "founders"]];

/// Returns the settings in a file's text, overridden by the environment variables that start with `prefix`, or `None`
/// if there is no such variable. Logs the variables that match no setting.
///
/// Values are written as in the file; text needs no quotes, unless it looks like a number.
///
/// # Errors
/// The name of the invalid variable, and the reason.
pub(crate) fn override_file<T: DeserializeOwned>(text: &str, prefix: &str) -> Result<Option<T>, String> {
    /// Logs only once, although a process reads its settings several times.
    static LOGGED: Once = Once::new();
    let variables = with_prefix(prefix);
    if variables.is_empty() {
        return Ok(None);
    }
    let conflicts = conflicts(&variables);
    let EffectiveSettings { settings, unknown } = merge(text, prefix, variables)?;
    LOGGED.call_once(|| {
        // An error would keep a process from starting that an earlier release has started.
        for [ignored, used] in conflicts {
            tracing::warn!(
                ignored,
                used,
                "two environment variables give one setting different values; remove one"
            );
        }
        for UnknownVariable { name, meant } in unknown {
            tracing::warn!(
                variable = name,
                did_you_mean = meant,
                "ignored an environment variable that matches no setting"
            );
        }
    });
    Ok(Some(settings))
}

/// Returns the pairs of variables that give both names of a setting different values. The second of a pair applies.
fn conflicts(variables: &[Variable]) -> Vec<[String; 2]> {
    let conflict = |names: &[&str; 2]| {
        let mut both = variables.iter().filter(|variable| names.contains(&variable.path.as_str()));
        let first = both.next()?;
        let last = both.next_back()?;
        (first.value() != last.value()).then(|| [first.name.clone(), last.name.clone()])
    };
    ALIASES.iter().filter_map(conflict).collect()
}

/// The settings that result from a file and the environment.
#[derive(Debug, PartialEq)]
struct EffectiveSettings<T> {
    settings: T,
    unknown: Vec<UnknownVariable>,
}

/// A variable that matches no setting.
#[derive(Debug, PartialEq)]
struct UnknownVariable {
    name: String,
    /// The name that was probably intended.
    meant: Option<String>,
}

/// An environment variable that starts with the binary's prefix.
struct Variable {
    name: String,
    /// The setting: `mid__links`.
    path: String,
    text: String,
}

/// Returns the environment variables that start with `prefix`, except those that Kubernetes injects for a Service of
/// the same name.
fn with_prefix(prefix: &str) -> Vec<Variable> {
    let variable = |(name, text): (std::ffi::OsString, std::ffi::OsString)| {
        Variable::new(prefix, name.into_string().ok()?, text.into_string().ok()?)
    };
    env::vars_os().filter_map(variable).collect()
}

/// Returns true for `SERVICE_HOST`, `SERVICE_PORT_HTTP`, `PORT`, `PORT_8080_TCP_ADDR` and the like.
fn names_service(rest: &str) -> bool {
    let mut words = rest.split('_').skip_while(|word| !matches!(*word, "SERVICE" | "PORT"));
    match (words.next(), words.next()) {
        (Some("SERVICE"), next) => matches!(next, Some("HOST" | "PORT")),
        (Some("PORT"), next) => next.is_none_or(|next| next.parse::<u16>().is_ok()),
        _ => false,
    }
}

impl Variable {
    /// Returns `None` if the name has another prefix or is a Kubernetes Service variable.
    fn new(prefix: &str, name: String, text: String) -> Option<Variable> {
        let path = name.strip_prefix(prefix).filter(|rest| !names_service(rest))?.to_lowercase();
        Some(Variable { name, path, text })
    }

    /// Returns the names of the tables and, at the end, of the setting.
    fn names(&self) -> impl Iterator<Item = &str> {
        self.path.split(IN_TABLE)
    }

    /// Parses the value as it would be written in the file.
    fn value(&self) -> Result<Value, String> {
        let line = format!("value = {}", self.text).parse::<Table>();
        let value = line.ok().and_then(|mut written| written.remove("value"));
        let value = value.unwrap_or_else(|| Value::String(self.text.clone()));
        let setting = self.names().last().unwrap_or_default();
        setting_units::without_unit(setting, value).map_err(|why| format!("{}: {why}", self.name))
    }

    /// Returns an `UnknownVariable` if a file with this setting would be rejected because of the setting's name.
    fn unknown<T: DeserializeOwned>(&self, prefix: &str, file: &Table) -> Option<UnknownVariable> {
        let unknown = |meant| Some(UnknownVariable { name: self.name.clone(), meant });
        let mut merged = file.clone();
        // The value does not matter here.
        if !insert(&mut merged, &self.path, Value::Boolean(true)) {
            return unknown(None);
        }
        let error = merged.try_into::<T>().err()?;
        match setting_hint::names(&error) {
            Some((unknown_name, _)) => {
                let suggestion = setting_hint::nearest(&error).map(|known| {
                    let names = self.names().map(|name| if name == unknown_name { known } else { name });
                    format!("{prefix}{}", names.collect::<Vec<_>>().join(IN_TABLE).to_uppercase())
                });
                unknown(suggestion)
            }
            // The variable treats a scalar setting as a table.
            None if error.message().starts_with("invalid type: map") => unknown(None),
            None => None,
        }
    }
}

fn merge<T: DeserializeOwned>(
    text: &str,
    prefix: &str,
    mut variables: Vec<Variable>,
) -> Result<EffectiveSettings<T>, String> {
    let file: Table = settings_file::parse(text)?;
    let unknown: Vec<UnknownVariable> =
        variables.iter().filter_map(|variable| variable.unknown::<T>(prefix, &file)).collect();
    variables.retain(|variable| unknown.iter().all(|unknown| unknown.name != variable.name));
    let values = variables.iter().map(Variable::value).collect::<Result<Vec<Value>, String>>()?;
    let merged = |without: Option<usize>| {
        let mut merged = file.clone();
        for (number, (variable, value)) in variables.iter().zip(&values).enumerate() {
            if without != Some(number) {
                insert(&mut merged, &variable.path, value.clone());
            }
        }
        merged.try_into::<T>()
    };
    let settings = merged(None).map_err(|error| {
        // The invalid variable is the one without which the merge succeeds.
        let wrong = (0..variables.len()).find(|number| merged(Some(*number)).is_ok());
        let names = variables.iter().map(|variable| variable.name.as_str());
        let name = match wrong {
            Some(number) => variables[number].name.clone(),
            None => names.collect::<Vec<_>>().join(", "),
        };
        format!("{name}: {}", setting_hint::reason(&error).replace('`', "\""))
    })?;
    Ok(EffectiveSettings { settings, unknown })
}

/// Sets a value. Returns false if the path leads through a setting that is not a table.
fn insert(table: &mut Table, path: &str, value: Value) -> bool {
    let Some((parent, rest)) = path.split_once(IN_TABLE) else {
        for name in ALIASES.iter().filter(|names| names.contains(&path)).flatten() {
            table.remove(*name);
        }
        table.insert(path.to_owned(), value);
        return true;
    };
    match table.entry(parent).or_insert_with(|| Value::Table(Table::new())) {
        Value::Table(inner) => insert(inner, rest, value),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, Default, Deserialize, PartialEq)]
    #[serde(deny_unknown_fields, default)]
    struct Settings {
        listen: String,
        #[serde(alias = "initial_members", alias = "founders")]
        nodes: Vec<String>,
        open: bool,
        mid: Mid,
    }

    #[derive(Debug, Default, Deserialize, PartialEq)]
    #[serde(deny_unknown_fields, default)]
    struct Mid {
        links: String,
        sessions_max: u32,
        idle_ms: u64,
    }

    fn merged(text: &str, variables: &[(&str, &str)]) -> Result<EffectiveSettings<Settings>, String> {
        const PREFIX: &str = "BANYAN_EDGE_";
        let variable = |(name, text): &(&str, &str)| {
            Variable::new(PREFIX, format!("{PREFIX}{name}"), (*text).to_owned())
        };
        merge(text, PREFIX, variables.iter().filter_map(variable).collect())
    }

    #[test]
    fn variables_override_the_file() {
        let file = "listen = \"a:1\"\nopen = true\n[mid]\nlinks = \"any\"\nsessions_max = 5\n";
        let variables = [
            ("LISTEN", "127.0.0.1:8080"),
            ("NODES", r#"["b:2", "c:3"]"#),
            ("OPEN", "false"),
            ("MID__LINKS", "own"),
            ("MID__IDLE_MS", "2 min"),
        ];
        let settings = Settings {
            listen: "127.0.0.1:8080".to_owned(),
            nodes: vec!["b:2".to_owned(), "c:3".to_owned()],
            open: false,
            mid: Mid { links: "own".to_owned(), sessions_max: 5, idle_ms: 120_000 },
        };
        assert_eq!(merged(file, &variables), Ok(EffectiveSettings { settings, unknown: Vec::new() }));
    }

    #[test]
    fn a_variable_overrides_a_setting_under_its_other_name() {
        for (in_file, variable) in [("founders", "INITIAL_MEMBERS"), ("initial_members", "FOUNDERS")] {
            let effective = merged(&format!("{in_file} = [\"a:1\"]"), &[(variable, r#"["b:2"]"#)]).unwrap();
            assert_eq!(effective.settings.nodes, ["b:2"], "{variable}");
        }
    }

    #[test]
    fn the_error_names_the_invalid_variable() {
        for (name, value, expected) in [
            (
                "MID__SESSIONS_MAX",
                "many",
                r#"BANYAN_EDGE_MID__SESSIONS_MAX: invalid type: string "many", expected a whole number up to 4294967295"#,
            ),
            (
                "MID__IDLE_MS",
                "long",
                r#"BANYAN_EDGE_MID__IDLE_MS: idle_ms must be a number of milliseconds, such as 30000 or "30 s""#,
            ),
            ("MID", "{ colour = 1 }", r#"BANYAN_EDGE_MID: unknown setting "colour"; expected one of links"#),
        ] {
            let refusal =
                merged("open = true", &[("NODES", "[]"), ("IMAGE", "x"), (name, value)]).unwrap_err();
            assert!(refusal.starts_with(expected), "{refusal}");
        }
    }

    #[test]
    fn variables_that_match_no_setting_are_ignored() {
        let variables =
            [("IMAGE", "x"), ("LISTN", "a:1"), ("MID__LINK", "own"), ("OPEN__A", "1"), ("LISTEN__A", "1")];
        let EffectiveSettings { settings, unknown } = merged("open = true", &variables).unwrap();
        assert_eq!(settings, Settings { open: true, ..Settings::default() });
        let unknown = unknown.iter().map(|UnknownVariable { name, meant }| (name.as_str(), meant.as_deref()));
        let expected = [
            ("BANYAN_EDGE_IMAGE", None),
            ("BANYAN_EDGE_LISTN", Some("BANYAN_EDGE_LISTEN")),
            ("BANYAN_EDGE_MID__LINK", Some("BANYAN_EDGE_MID__LINKS")),
            ("BANYAN_EDGE_OPEN__A", None),
            ("BANYAN_EDGE_LISTEN__A", None),
        ];
        assert_eq!(unknown.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn kubernetes_service_variables_are_not_settings() {
        for name in [
            "SERVICE_HOST",
            "SERVICE_PORT",
            "SERVICE_PORT_HTTP",
            "PORT",
            "PORT_8080_TCP_ADDR",
            "PEERS_SERVICE_HOST",
        ] {
            assert!(names_service(name), "{name}");
        }
        for name in ["LISTEN", "MID__LISTEN_PSK", "EGRESS__REACH"] {
            assert!(!names_service(name), "{name}");
        }
    }
}
