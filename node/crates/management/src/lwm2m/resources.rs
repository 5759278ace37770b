//! Resource definitions: the type of each resource, which TLV does not encode, and the container that stores its
//! values.

use super::{Kind, ResourcePath};
use crate::mapping::{cells, separator};
use std::collections::BTreeMap;

const STANDARD: &str = include_str!("../../tables/resources.csv");
const KINDS: [(&str, Kind); 7] = [
    ("integer", Kind::Integer),
    ("time", Kind::Integer),
    ("float", Kind::Float),
    ("boolean", Kind::Boolean),
    ("string", Kind::Text),
    ("opaque", Kind::Opaque),
    ("link", Kind::Link),
];

/// Resource definitions, keyed by object and resource id. An object id of `None` matches every object.
#[derive(Clone, Debug)]
pub struct Resources(BTreeMap<(Option<u16>, u16), Row>);

#[derive(Clone, Debug)]
struct Row {
    kind: Kind,
    /// Empty if the resource is not observed.
    container: String,
    unit: String,
}

/// The destination of a resource's values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Container {
    /// The name of the container.
    pub name: String,
    /// The name of the readings in the container.
    pub reading: String,
    /// The unit of the readings.
    pub unit: Option<String>,
}

/// Error in a CSV file of resource definitions.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    /// The header row lacks a required column.
    #[error(
        "line 1: expected the columns resource, type, container and unit, separated by commas, semicolons or tabs"
    )]
    Columns,
    /// The file is not valid CSV.
    #[error("failed to parse the CSV file")]
    Table(#[from] csv::Error),
    /// A cell in this line is invalid.
    #[error("line {0}: {1:?} {2}")]
    Cell(usize, String, &'static str),
}

impl Default for Resources {
    fn default() -> Resources {
        Resources(BTreeMap::new()).with(STANDARD).expect("the built-in resource definitions are valid")
    }
}

impl Resources {
    /// Adds the rows of an operator's CSV file, which replace existing rows for the same resources.
    ///
    /// # Errors
    /// [`TableError`].
    pub fn with(mut self, text: &str) -> Result<Resources, TableError> {
        let mut lines =
            text.trim_start_matches('\u{feff}').lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
        let first = lines.next().map_or("", |(first, _)| first);
        let separator = separator(first);
        let names = cells(first, separator)?;
        let columns = ["resource", "type", "container", "unit"]
            .map(|name| names.iter().position(|column| column.eq_ignore_ascii_case(name)));
        if columns[..2].contains(&None) {
            return Err(TableError::Columns);
        }
        for (text, line) in lines {
            let cells = cells(text, separator)?;
            if cells.iter().all(String::is_empty) {
                continue;
            }
            let [resource, kind, container, unit] = columns
                .map(|column| column.and_then(|column| cells.get(column)).cloned().unwrap_or_default());
            let wrong = |cell: &str, why| TableError::Cell(line, cell.to_owned(), why);
            let key = key(&resource).ok_or_else(|| {
                wrong(
                    &resource,
                    "is not a valid resource; expected object and resource ids such as 3303/5700",
                )
            })?;
            let row = KINDS.iter().find(|(name, _)| name.eq_ignore_ascii_case(&kind));
            let (_, kind) = row.ok_or_else(|| {
                wrong(
                    &kind,
                    "is not a valid type; expected integer, time, float, boolean, string, opaque or link",
                )
            })?;
            let is_name = container.len() <= 64
                && container.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
            if !is_name || (key.0.is_none() && !container.is_empty()) {
                return Err(wrong(
                    &container,
                    "is not a valid container; it requires a specific object id and a name of at most 64 letters, digits, - and _",
                ));
            }
            self.0.insert(key, Row { kind: *kind, container, unit });
        }
        Ok(self)
    }

    /// Returns the type of a resource.
    pub fn kind(&self, path: &ResourcePath) -> Option<Kind> {
        self.row(path).map(|row| row.kind)
    }

    /// Returns the resources of an object instance that are mapped to containers.
    pub fn observed<'a>(&'a self, instance: &'a ResourcePath) -> impl Iterator<Item = ResourcePath> + 'a {
        let object = instance.ids().first().copied();
        let rows =
            self.0.range((object, 0)..=(object, u16::MAX)).filter(|(_, row)| !row.container.is_empty());
        rows.map(|((_, resource), _)| instance.child(*resource))
    }

    /// Returns the destination of a resource's values. An unmapped resource uses a container named after its object.
    pub fn container(&self, path: &ResourcePath) -> Option<Container> {
        let [object, instance, ref below @ ..] = *path.ids() else { return None };
        let below: Vec<String> = below.iter().map(u16::to_string).collect();
        let row = self.row(path);
        let unit = row.map(|row| row.unit.clone()).filter(|unit| !unit.is_empty());
        let (name, reading) = match row.filter(|row| !row.container.is_empty()) {
            Some(row) => (
                row.container.clone(),
                [std::slice::from_ref(&row.container), &below[1..]].concat().join("-"),
            ),
            None => (format!("object{object}"), format!("r{}", below.join("."))),
        };
        let name = if instance == 0 { name } else { format!("{name}-{instance}") };
        (!below.is_empty()).then_some(Container { name, reading, unit })
    }

    fn row(&self, path: &ResourcePath) -> Option<&Row> {
        let [object, _, resource, ..] = *path.ids() else { return None };
        self.0.get(&(Some(object), resource)).or_else(|| self.0.get(&(None, resource)))
    }
}

/// Parses `3303/5700`, `*/5700`, or a full path, whose instance id is ignored.
fn key(text: &str) -> Option<(Option<u16>, u16)> {
    let segments: Vec<&str> = text.trim_matches('/').split('/').collect();
    let ([object, resource] | [object, _, resource]) = segments[..] else { return None };
    Some((if object == "*" { None } else { Some(object.parse().ok()?) }, resource.parse().ok()?))
}
