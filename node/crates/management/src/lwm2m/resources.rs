//! The table of resources: their types, which TLV does not tell, and the containers that their values fill.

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

/// The rows by object and resource; `None` stands for every object.
#[derive(Clone, Debug)]
pub struct Resources(BTreeMap<(Option<u16>, u16), Row>);

#[derive(Clone, Debug)]
struct Row {
    kind: Kind,
    /// Empty if the resource is not observed.
    container: String,
    unit: String,
}

/// The place of the values of a resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Container {
    /// The name of the container.
    pub name: String,
    /// The name of the readings in it.
    pub reading: String,
    /// Their unit.
    pub unit: Option<String>,
}

/// A mistake in a table.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    /// The first line has other names.
    #[error(
        "line 1: expected the columns resource, type, container and unit, separated by commas, semicolons or tabs"
    )]
    Columns,
    /// The file is no table.
    #[error("failed to read the table")]
    Table(#[from] csv::Error),
    /// A cell of this line is wrong.
    #[error("line {0}: {1:?} {2}")]
    Cell(usize, String, &'static str),
}

impl Default for Resources {
    fn default() -> Resources {
        Resources(BTreeMap::new()).with(STANDARD).expect("the table of this crate is right")
    }
}

impl Resources {
    /// Adds the rows of an operator's table, which replace those for the same resources.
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
            let key = key(&resource)
                .ok_or_else(|| wrong(&resource, "is no object and resource, such as 3303/5700"))?;
            let row = KINDS.iter().find(|(name, _)| name.eq_ignore_ascii_case(&kind));
            let (_, kind) = row.ok_or_else(|| {
                wrong(&kind, "is none of integer, time, float, boolean, string, opaque, link")
            })?;
            let is_name = container.len() <= 64
                && container.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
            if !is_name || (key.0.is_none() && !container.is_empty()) {
                return Err(wrong(
                    &container,
                    "is no container: it needs one object, and a name of letters, digits, - and _",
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

    /// Returns the resources of an object instance that fill containers.
    pub fn observed<'a>(&'a self, instance: &'a ResourcePath) -> impl Iterator<Item = ResourcePath> + 'a {
        let object = instance.ids().first().copied();
        let rows =
            self.0.range((object, 0)..=(object, u16::MAX)).filter(|(_, row)| !row.container.is_empty());
        rows.map(|((_, resource), _)| instance.child(*resource))
    }

    /// Returns the place for a value of a resource. Those that the table lacks go to a container for their object.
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

/// Reads `3303/5700`, `*/5700`, or a whole path, whose instance does not count.
fn key(text: &str) -> Option<(Option<u16>, u16)> {
    let segments: Vec<&str> = text.trim_matches('/').split('/').collect();
    let ([object, resource] | [object, _, resource]) = segments[..] else { return None };
    Some((if object == "*" { None } else { Some(object.parse().ok()?) }, resource.parse().ok()?))
}
