//! The parameters that a device reported in a session, and the requested objects that were read completely.

use super::{ROOTS, UNKNOWN_NAME};
use crate::{common::Fault, cwmp::message::Parameter, edit::is_secret};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum size of a stored value, in bytes. No TR-181 value exceeds 32 KiB, but a vendor parameter can hold a whole
/// log.
const VALUE_BYTES_MAX: usize = 64 << 10;

/// The result of reading an object of the device's data model.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ObjectReport {
    /// Names and values of the object's direct parameters.
    pub parameters: Vec<(String, String)>,
    /// The reason why some or all parameters are missing.
    pub fault: Option<Fault>,
}

/// A table that the device has listed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TableReport {
    /// The path below the root, such as `WiFi.Radio.`.
    pub path: String,
    /// All objects in the table, such as `WiFi.Radio.1`.
    pub instances: BTreeSet<String>,
}

/// The data collected in one session.
#[derive(Debug)]
pub(super) struct Findings {
    /// Path of the data model's root.
    pub(super) root: &'static str,
    values: Vec<Parameter>,
    /// Requested objects, each with the fault if the device failed to list its parameters.
    objects: BTreeMap<String, Option<Fault>>,
    tables: Vec<TableReport>,
    /// The instance numbers of the tables that were queried for them; `None` until the device has listed a table.
    pub(super) instances: BTreeMap<String, Option<Vec<String>>>,
}

impl Findings {
    pub(super) fn new(root: &'static str, parameters: &[Parameter]) -> Findings {
        let mut findings = Findings {
            root,
            values: Vec::new(),
            objects: BTreeMap::new(),
            tables: Vec::new(),
            instances: BTreeMap::new(),
        };
        findings.add(parameters);
        findings
    }

    /// Stores values, which override earlier values of the same parameters.
    pub(super) fn add(&mut self, parameters: &[Parameter]) {
        for parameter in parameters {
            if is_secret(&parameter.name) {
                // Secrets should read as empty, but some devices reveal them.
                self.values.push(Parameter { value: String::new(), ..parameter.clone() });
                continue;
            }
            if parameter.value.len() <= VALUE_BYTES_MAX {
                self.values.push(parameter.clone());
                continue;
            }
            let text = format!("{}: the value is larger than {} KiB", parameter.name, VALUE_BYTES_MAX >> 10);
            let object = parameter.name.rfind('.').map_or("", |dot| &parameter.name[..=dot]);
            if let Some(object_fault) = self.objects.get_mut(object) {
                *object_fault = Some(Fault { code: "9004".to_owned(), text });
            }
        }
    }

    /// Keeps the values that the device has accepted, except passwords.
    pub(super) fn add_accepted(&mut self, parameters: Vec<Parameter>) {
        self.values.extend(parameters.into_iter().filter(|parameter| !is_secret(&parameter.name)));
    }

    /// Records that the device has listed the parameters of a requested object, or the fault if it failed to.
    pub(super) fn add_object(&mut self, object: &str, fault: Option<Fault>) {
        self.objects.insert(object.to_owned(), fault);
    }

    /// Records the objects in a table. `path` is its full path, and `names` includes all names below it.
    pub(super) fn add_table(&mut self, path: &str, names: &[String]) {
        let below_root = path.strip_prefix(self.root).unwrap_or(path);
        let instances =
            numbers(path, names).into_iter().map(|number| format!("{below_root}{number}")).collect();
        self.tables.push(TableReport { path: below_root.to_owned(), instances });
    }

    pub(super) fn add_instances(&mut self, table: &str, names: Option<&[String]>) {
        let numbers = names.map(|names| numbers(table, names).into_iter().map(str::to_owned).collect());
        self.instances.insert(table.to_owned(), numbers);
    }

    pub(super) fn tables(&self) -> &[TableReport] {
        &self.tables
    }

    /// Marks the objects of these parameters as incomplete, because the values were not read.
    pub(super) fn forget_objects_of(&mut self, parameters: &[String]) {
        for name in parameters {
            self.objects.remove(name.rfind('.').map_or("", |dot| &name[..=dot]));
        }
    }

    /// Returns the full name of a parameter.
    pub(super) fn full_name(&self, name: &str) -> String {
        if ROOTS.iter().any(|root| name.starts_with(root)) {
            name.to_owned()
        } else {
            format!("{}{name}", self.root)
        }
    }

    /// Converts new values to the device's format, with their full names and types.
    pub(super) fn to_parameters(&self, parameters: &[(String, String)]) -> Result<Vec<Parameter>, Fault> {
        let to_parameter = |(name, value): &(String, String)| {
            let name = self.full_name(name);
            let Some(parameter) = self.values.iter().rev().find(|parameter| parameter.name == name) else {
                let text = format!("{name}: the device has no such parameter");
                return Err(Fault { code: UNKNOWN_NAME.to_owned(), text });
            };
            // Some devices accept only 0 and 1.
            let value = match (parameter.kind.as_str(), value.as_str(), parameter.value.as_str()) {
                ("boolean", "true", "0" | "1") => "1",
                ("boolean", "false", "0" | "1") => "0",
                (_, value, _) => value,
            };
            let kind = if parameter.kind.is_empty() { "string" } else { &parameter.kind };
            Ok(Parameter { name, value: value.to_owned(), kind: kind.to_owned() })
        };
        parameters.iter().map(to_parameter).collect()
    }

    /// Returns true if the device has reported this value for a parameter. A secret is never known.
    pub(super) fn has_value(&self, name: &str, wanted: &str) -> bool {
        let name = self.full_name(name);
        let truth = |text: &str| {
            ["0", "1", "false", "true"]
                .iter()
                .position(|word| text.eq_ignore_ascii_case(word))
                .map(|at| at % 2)
        };
        let actual =
            self.values.iter().rev().find(|parameter| parameter.name == name).filter(|_| !is_secret(&name));
        actual.is_some_and(|actual| {
            actual.value == wanted
                || actual.kind == "boolean"
                    && truth(wanted).is_some()
                    && truth(&actual.value) == truth(wanted)
        })
    }

    /// Returns the newest value of a parameter below the root.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        let has_name = |parameter: &&Parameter| parameter.name.strip_prefix(self.root) == Some(name);
        self.values.iter().rev().find(has_name).map(|parameter| parameter.value.as_str())
    }

    /// Returns the names, relative to the root, and the values of the parameters, the newest last.
    pub(super) fn below_root<'a>(&'a self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let below = |parameter: &'a Parameter| {
            Some((parameter.name.strip_prefix(self.root)?, parameter.value.as_str()))
        };
        self.values.iter().filter_map(below)
    }

    /// Returns the parameters directly below an object, without its path.
    pub(super) fn parameters_of(&self, object: &str) -> Vec<(String, String)> {
        let mut parameters: BTreeMap<&str, &str> = BTreeMap::new();
        for Parameter { name, value, .. } in &self.values {
            if let Some(name) = name.strip_prefix(object).filter(|name| !name.contains('.')) {
                parameters.insert(name, value);
            }
        }
        parameters.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// Returns a requested object; `None` if it was not read completely.
    pub(super) fn object(&self, path: &str) -> Option<ObjectReport> {
        let fault = self.objects.get(path)?.clone();
        Some(ObjectReport { parameters: self.parameters_of(path), fault })
    }
}

/// Returns the instance numbers among the names below a table.
fn numbers<'a>(table: &str, names: &'a [String]) -> BTreeSet<&'a str> {
    let segments = names.iter().filter_map(|name| name.strip_prefix(table)?.split('.').next());
    segments.filter(|segment| segment.parse::<u32>().is_ok()).collect()
}
