//! Rules for the names of new resources (docs/standard/resources.md 0.2).

use crate::{
    Path, Refusal, ResourceType, StatusCode, Value, holds,
    path::SEGMENTS_MAX,
    record,
    tables::{Category, MethodSupport},
};

/// Returns the name chosen by the issuer, if it is valid.
pub(super) fn chosen_name(
    id: Option<Value>,
    collection: &Path,
    collection_type: ResourceType,
    resource_type: ResourceType,
) -> Result<Option<String>, Refusal> {
    let attribute = resource_type.id_attribute().map_or("id", |attribute| attribute.field.name);
    let name = match id {
        None => return Ok(holds::fixed_name(collection_type, resource_type).map(str::to_owned)),
        Some(Value::Text(name)) => name,
        Some(_) => return Err(Refusal::attribute(attribute, "is not a valid name")),
    };
    if let Some(fixed) = holds::fixed_name(collection_type, resource_type) {
        let wrong = || Refusal::attribute(attribute, format_args!("must be {fixed} in this collection"));
        return if name == fixed { Ok(Some(name)) } else { Err(wrong()) };
    }
    if !fits(collection, &name) {
        return Err(Refusal::attribute(
            attribute,
            "is empty, too long, or contains a slash or a control character",
        ));
    }
    if holds::is_reserved(collection_type, &name) {
        return Err(Refusal::attribute(attribute, format_args!("{name} is reserved in this collection")));
    }
    if resource_type == ResourceType::ContentInstance && record::instance_sequence(&name).is_some() {
        let info = format!("{attribute}: {name} is reserved for generated names");
        return Err(Refusal::new(StatusCode::Conflict, info));
    }
    Ok(Some(name))
}

/// Number of path segments to reserve below a resource that can be nested. The longest path needed is part of an
/// attribute of a subscription to its contentInstances
/// (`contentInstances/subscriptions/<s>/filterCriteria/attributeAccessor`); one segment is spare.
const RESERVED_SEGMENTS: usize = 6;

/// Rejects resources that are nested so deeply that their parts could not be addressed.
pub(super) fn check_depth(path: &Path, resource_type: ResourceType) -> Result<(), Refusal> {
    let def = resource_type.def();
    let takes_its_like = def.category != Category::Collection && def.create_in != MethodSupport::No;
    let depth = path.segments().len();
    if (resource_type.is_container() || takes_its_like) && depth + RESERVED_SEGMENTS > SEGMENTS_MAX {
        let most = SEGMENTS_MAX - RESERVED_SEGMENTS;
        let attribute = resource_type.id_attribute().map_or("id", |attribute| attribute.field.name);
        let why = format_args!("is nested too deeply: its path has {depth} segments, {most} are allowed");
        return Err(Refusal::attribute(attribute, why));
    }
    Ok(())
}

/// Returns true if a name can be used in this collection.
pub(super) fn fits(collection: &Path, name: &str) -> bool {
    !name.contains('/') && collection.child(name).is_sound()
}
