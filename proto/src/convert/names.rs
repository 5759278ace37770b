//! Names from the model's tables: text on the wire, `&'static str` in the model.

use super::ConversionError;
use banyan_model::{ResourceType, forwarded, name_index, onem2m::extra, path::ROOT_COLLECTIONS, tables};
use std::{collections::HashSet, sync::OnceLock};

pub(super) fn resource_type(name: &str) -> Result<ResourceType, ConversionError> {
    ResourceType::from_name(name).ok_or_else(|| ConversionError::unknown("resource type", name))
}

/// Looks up an attribute name, first in the given type and then in all types, because a representation may have
/// attributes that its type lacks.
pub(super) fn attribute(of: ResourceType, name: &str) -> Result<&'static str, ConversionError> {
    match of.attribute(name) {
        Some(def) => Ok(def.field.name),
        None => any(name).ok_or_else(|| ConversionError::unknown("attribute", name)),
    }
}

pub(super) fn struct_name(name: &str) -> Result<&'static str, ConversionError> {
    let of_onem2m = || extra::names().find(|known| *known == name);
    tables::struct_def(name)
        .map(|def| def.name)
        .or_else(of_onem2m)
        .ok_or_else(|| ConversionError::unknown("struct", name))
}

/// Looks up a field name, first in the given struct.
pub(super) fn field(of: &str, name: &str) -> Result<&'static str, ConversionError> {
    let own = tables::struct_def(of).and_then(|def| def.fields.iter().find(|field| field.name == name));
    match own {
        Some(field) => Ok(field.name),
        None => any(name).ok_or_else(|| ConversionError::unknown("field", name)),
    }
}

pub(super) fn root_collection(name: &str) -> Result<&'static str, ConversionError> {
    ROOT_COLLECTIONS
        .into_iter()
        .find(|collection| *collection == name)
        .ok_or_else(|| ConversionError::unknown("root collection", name))
}

/// Looks up any known name: one from the tables, a oneM2M-only attribute, a marker in a log entry, or `#text`.
pub(super) fn any(name: &str) -> Option<&'static str> {
    static NAMES: OnceLock<HashSet<&'static str>> = OnceLock::new();
    let names = NAMES.get_or_init(|| {
        let attributes = tables::TYPES.iter().flat_map(|t| t.attributes).map(|a| a.field.name);
        let fields = tables::STRUCTS.iter().flat_map(|s| s.fields).map(|f| f.name);
        attributes
            .chain(fields)
            .chain(extra::names())
            .chain(forwarded::MARKS)
            .chain([name_index::MARK, "#text"])
            .collect()
    });
    names.get(name).copied()
}
