//! Object definitions, and the built-in extract of the OMA registry (credited in `tables/oma/NOTICE`).

use super::DataType;
use serde_json::{Value as Json, json};
use std::{collections::BTreeMap, sync::LazyLock};

static REGISTRY: LazyLock<Vec<ObjectDefinition>> =
    LazyLock::new(|| registry().expect("the built-in tables are valid"));

/// The definition of an object.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ObjectDefinition {
    /// The object id.
    pub id: u16,
    /// The name, such as `Water meter`.
    pub name: String,
    /// The version of the object, not of the protocol.
    pub version: String,
    /// True if the object can have several instances.
    pub is_multiple: bool,
    /// The resources, keyed by id.
    pub resources: BTreeMap<u16, ResourceDefinition>,
}

/// The definition of a resource.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ResourceDefinition {
    /// The name; empty if only a CSV row defines the resource.
    pub name: String,
    /// The unit; may be empty.
    pub unit: String,
    /// True if the resource can have several instances.
    pub is_multiple: bool,
    /// The type. An executable resource has none.
    pub data_type: Option<DataType>,
    /// `R`, `W`, `RW` or `E`; empty if unknown, or if only a bootstrap server has access.
    pub operations: String,
}

impl ObjectDefinition {
    /// Returns the objects of the OMA registry, ordered by id.
    pub fn built_in() -> &'static [ObjectDefinition] {
        &REGISTRY
    }

    /// Returns the definition as `banyan ctl` and the console report it.
    pub fn to_json(&self) -> Json {
        let resource = |(id, resource): (&u16, &ResourceDefinition)| {
            json!({
                "id": id, "name": resource.name, "operations": resource.operations, "multiple": resource.is_multiple,
                "type": resource.data_type.map(DataType::name), "unit": resource.unit,
            })
        };
        json!({
            "id": self.id, "name": self.name, "version": self.version, "multiple": self.is_multiple,
            "resources": self.resources.iter().map(resource).collect::<Json>(),
        })
    }
}

fn registry() -> Option<Vec<ObjectDefinition>> {
    let rows = |text: &'static str| csv::Reader::from_reader(text.as_bytes()).into_records();
    let mut objects = BTreeMap::<u16, _>::new();
    for row in rows(include_str!("../../tables/oma/objects.csv")) {
        let (id, version, name, is_multiple) = row.ok()?.deserialize(None).ok()?;
        objects.insert(id, ObjectDefinition { id, name, version, is_multiple, resources: BTreeMap::new() });
    }
    for row in rows(include_str!("../../tables/oma/resources.csv")) {
        let row = row.ok()?;
        let (object, id, name, operations, is_multiple, data_type, unit) = row.deserialize(None).ok()?;
        let data_type = DataType::named(data_type);
        let resource = ResourceDefinition { name, unit, is_multiple, data_type, operations };
        objects.get_mut::<u16>(&object)?.resources.insert(id, resource);
    }
    Some(objects.into_values().collect())
}
