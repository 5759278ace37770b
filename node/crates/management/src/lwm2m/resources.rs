//! All known resource definitions, and the container that stores each resource's values.
//!
//! A later source overrides an earlier one: the OMA registry, the cluster's XML definitions, the operator's CSV file.

use super::{DataType, Kind, ObjectDefinition, ResourceDefinition, ResourcePath, Value};
use crate::mapping::{cells, separator};
use std::collections::BTreeMap;

/// The default containers, and the types of reusable resources, which are the same in every object.
const STANDARD: &str = include_str!("../../tables/resources.csv");
const TYPES: [(&str, DataType); 8] = [
    ("integer", DataType::Integer),
    ("unsigned", DataType::Unsigned),
    ("time", DataType::Time),
    ("float", DataType::Float),
    ("boolean", DataType::Boolean),
    ("string", DataType::String),
    ("opaque", DataType::Opaque),
    ("link", DataType::ObjectLink),
];

/// An object id and a resource id. `None` matches every object that does not define the resource.
type Key = (Option<u16>, u16);

/// Resource definitions. The default is the OMA registry.
#[derive(Clone, Debug)]
pub struct Resources {
    definitions: BTreeMap<Key, ResourceDefinition>,
    rows: BTreeMap<Key, Row>,
}

/// A row of a CSV file.
#[derive(Clone, Debug)]
struct Row {
    data_type: DataType,
    /// Empty if the resource is not observed.
    container: String,
    unit: String,
    /// A built-in row does not override a definition.
    is_built_in: bool,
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
        let empty = Resources { definitions: BTreeMap::new(), rows: BTreeMap::new() };
        let registry = empty.with_objects(ObjectDefinition::built_in());
        registry.with_rows(STANDARD, true).expect("the built-in table is valid")
    }
}

impl Resources {
    /// Adds the rows of an operator's CSV file, which replace existing rows for the same resources.
    ///
    /// # Errors
    /// [`TableError`].
    pub fn with(self, text: &str) -> Result<Resources, TableError> {
        self.with_rows(text, false)
    }

    /// Adds object definitions. Each replaces the whole object with the same id.
    #[must_use]
    pub fn with_objects<'a>(mut self, objects: impl IntoIterator<Item = &'a ObjectDefinition>) -> Resources {
        for object in objects {
            let id = Some(object.id);
            let replaced: BTreeMap<_, _> =
                self.definitions.extract_if((id, 0)..=(id, u16::MAX), |_, _| true).collect();
            for (resource, definition) in &object.resources {
                let key = (id, *resource);
                let has_new_unit = !definition.unit.is_empty()
                    && replaced.get(&key).is_none_or(|old| old.unit != definition.unit);
                if let Some(row) = self.rows.get_mut(&key).filter(|row| row.is_built_in && has_new_unit) {
                    row.unit.clear();
                }
                self.definitions.insert(key, definition.clone());
            }
        }
        self.apply_rows();
        self
    }

    fn apply_rows(&mut self) {
        for (key, row) in self.rows.iter().filter(|((object, _), row)| !row.is_built_in || object.is_none()) {
            let definition = self.definitions.entry(*key).or_default();
            definition.data_type = Some(row.data_type);
            if !row.unit.is_empty() {
                definition.unit.clone_from(&row.unit);
            }
        }
    }

    fn with_rows(mut self, text: &str, is_built_in: bool) -> Result<Resources, TableError> {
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
            let row = TYPES.iter().find(|(name, _)| name.eq_ignore_ascii_case(&kind));
            let (_, data_type) = row.ok_or_else(|| {
                wrong(
                    &kind,
                    "is not a valid type; expected integer, unsigned, time, float, boolean, string, opaque or link",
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
            self.rows.insert(key, Row { data_type: *data_type, container, unit, is_built_in });
        }
        self.apply_rows();
        Ok(self)
    }

    /// Returns the type of a resource.
    pub fn kind(&self, path: &ResourcePath) -> Option<Kind> {
        self.data_type(path).map(DataType::kind)
    }

    /// Returns the definition of the resource at `path`, or of the resource that has an instance there.
    pub fn definition(&self, path: &ResourcePath) -> Option<&ResourceDefinition> {
        look_up(&self.definitions, path)
    }

    pub(super) fn data_type(&self, path: &ResourcePath) -> Option<DataType> {
        self.definition(path)?.data_type
    }

    /// Parses a value that a user has entered. Without a definition, the value is the unchanged text.
    ///
    /// # Errors
    /// Returns a message that names the resource's type.
    pub fn parse_value(&self, path: &ResourcePath, text: &str) -> Result<Value, String> {
        self.data_type(path).unwrap_or(DataType::String).parse(text).map_err(|why| format!("{path}: {why}"))
    }

    /// Returns the resources of an object instance that are mapped to containers.
    pub fn observed<'a>(&'a self, instance: &'a ResourcePath) -> impl Iterator<Item = ResourcePath> + 'a {
        let object = instance.ids().first().copied();
        let rows =
            self.rows.range((object, 0)..=(object, u16::MAX)).filter(|(_, row)| !row.container.is_empty());
        rows.map(|((_, resource), _)| instance.child(*resource))
    }

    /// Returns the destination of a resource's values. An unmapped resource uses a container named after its object.
    pub fn container(&self, path: &ResourcePath) -> Option<Container> {
        let [object, instance, ref below @ ..] = *path.ids() else { return None };
        let below: Vec<String> = below.iter().map(u16::to_string).collect();
        let row = look_up(&self.rows, path);
        let units = [row.map(|row| &row.unit), self.definition(path).map(|definition| &definition.unit)];
        let unit = units.into_iter().flatten().find(|unit| !unit.is_empty()).cloned();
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
}

fn look_up<'a, T>(table: &'a BTreeMap<Key, T>, path: &ResourcePath) -> Option<&'a T> {
    let [object, _, resource, ..] = *path.ids() else { return None };
    table.get(&(Some(object), resource)).or_else(|| table.get(&(None, resource)))
}

/// Parses `3303/5700`, `*/5700`, or a full path, whose instance id is ignored.
fn key(text: &str) -> Option<Key> {
    let segments: Vec<&str> = text.trim_matches('/').split('/').collect();
    let ([object, resource] | [object, _, resource]) = segments[..] else { return None };
    Some((if object == "*" { None } else { Some(object.parse().ok()?) }, resource.parse().ok()?))
}
