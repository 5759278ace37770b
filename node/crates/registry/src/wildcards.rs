//! Instance wildcards in the names of desired values: `Device.PPP.Interface.*.Username` for TR-069, and `/1/*/1` for LwM2M.

use crate::{Protocol, presets::protocol_of};
use banyan_proto::v1;

const ANY: &str = "*";

/// Returns the character between the segments of a name, if the name can have wildcards.
fn separator(name: &str) -> Option<char> {
    match protocol_of(name) {
        Protocol::Tr069 => Some('.'),
        Protocol::Lwm2m if name.starts_with('/') => Some('/'),
        _ => None,
    }
}

/// Returns the part of a name before its first wildcard, such as `Device.PPP.Interface.`; `None` if it has no wildcard.
pub fn table(name: &str) -> Option<&str> {
    let separator = separator(name)?;
    name.find(&format!("{separator}{ANY}{separator}")).map(|at| &name[..=at])
}

/// Returns true if each pair of segments of two names meets a condition.
fn all_segments(one: &str, other: &str, condition: impl Fn(&str, &str) -> bool) -> bool {
    let Some(separator) = separator(one) else { return one == other };
    one.split(separator).count() == other.split(separator).count()
        && one.split(separator).zip(other.split(separator)).all(|(one, other)| condition(one, other))
}

/// Returns true if `pattern` names every parameter that `name` does.
pub(crate) fn covers(pattern: &str, name: &str) -> bool {
    all_segments(pattern, name, |pattern, name| pattern == name || pattern == ANY)
}

/// Returns true if two names can have a parameter in common.
pub(crate) fn overlap(one: &str, other: &str) -> bool {
    all_segments(one, other, |one, other| one == other || one == ANY || other == ANY)
}

/// What a session knows about the instances of a table.
pub enum Instances {
    /// Their numbers.
    Listed(Vec<String>),
    /// The device has to be queried.
    Unknown,
    /// The device lacks the table. Its names keep their wildcard, so they are rejected like any other unknown name.
    NoTable,
}

/// The values of one source for the instances that a device has.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct Expansion {
    /// The names without wildcards, with their values.
    pub parameters: Vec<(String, String)>,
    /// The tables whose instances are not known yet.
    pub unknown_tables: Vec<String>,
}

/// Replaces the wildcards in `parameters`, which belong to the first of `sources`. The later sources take precedence, and so does
/// a name without a wildcard.
pub fn expand(
    parameters: &[(String, String)],
    sources: &[v1::DesiredValues],
    instances: impl Fn(&str) -> Instances,
) -> Expansion {
    let mut expansion = Expansion::default();
    let Some((own, later)) = sources.split_first() else { return expansion };
    for (pattern, value) in parameters {
        // A digit sorts after the wildcard, so the last name of a source is its most specific one.
        let rivals = own.values.iter().filter(|rival| rival.key > *pattern);
        let rivals = rivals.chain(later.iter().flat_map(|source| &source.values));
        let mut names = vec![pattern.clone()];
        while let Some(name) = names.pop() {
            if name != *pattern && rivals.clone().any(|rival| covers(&rival.key, &name)) {
                continue;
            }
            let Some(table) = table(&name) else {
                expansion.parameters.push((name, value.clone()));
                continue;
            };
            let rest = &name[table.len() + ANY.len()..];
            match instances(table) {
                Instances::Listed(numbers) => {
                    names.extend(numbers.iter().rev().map(|number| format!("{table}{number}{rest}")))
                }
                Instances::Unknown => expansion.unknown_tables.push(table.to_owned()),
                Instances::NoTable => expansion.parameters.push((name, value.clone())),
            }
        }
    }
    expansion
}
