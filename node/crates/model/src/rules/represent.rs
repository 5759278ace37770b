//! Builds complete representations from stored resources: adds ids, references to children, lists of members and
//! counts, in the order of the tables.

use crate::{
    Body, Path, Refusal, Representation, ResourceType, ResponsePrimitive, Scl, StatusCode, Value,
    partial::{self, Part},
    record::{Instance, InstancesState, Resource},
    tables::{AttributeDef, Category, Mode, Shape, TypeDef},
    value::{NamedReference, Struct},
};
use std::fmt::Write;

/// Represents a resource, or a collection with these members in its lists. Members are read only for a RETRIEVE and to
/// deliver a notification, so the cost of changing a collection does not depend on its size.
///
/// A running action is left out until it ends, because the schema has no form for it (`ActionStatus` without
/// finalStatus); [`with_running`] shows it.
pub fn resource(
    scl: &Scl,
    resource: &Resource,
    members: Vec<(ResourceType, NamedReference)>,
) -> Representation {
    let mut complete = with_running(scl, resource, members);
    let runs = |value: &Value| matches!(value, Value::Struct(s) if s.name == "ActionStatus" && s.get("finalStatus").is_none());
    complete.attributes.retain(|(_, value)| !runs(value));
    complete
}

/// Like [`resource`], but with the status of running actions, for requests that select that attribute alone.
pub fn with_running(
    scl: &Scl,
    resource: &Resource,
    mut members: Vec<(ResourceType, NamedReference)>,
) -> Representation {
    let stored = &resource.representation;
    let def = stored.resource_type.def();

    let mut complete = Representation::new(stored.resource_type);
    complete.attributes.reserve(def.attributes.len());
    // execInstances is the only collection with an id in the schema; the id is omitted, as for the others.
    let id = stored.resource_type.id_attribute().filter(|_| def.category != Category::Collection);
    let id = id.map(|attribute| attribute.field.name);
    for attribute in def.attributes {
        let name = attribute.field.name;
        let value = if Some(name) == id {
            resource.path.name().map(|name| Value::Text(name.to_owned()))
        } else if let Some(child) = referenced_child(def, attribute) {
            Some(Value::Text(scl.address_below(&resource.path, &[child])))
        } else if let Some(member_type) = listed_type(attribute) {
            let listed;
            (listed, members) = members.into_iter().partition(|(of, _)| of.is_a(member_type));
            Some(Value::References(listed.into_iter().map(|(_, reference)| reference).collect()))
        } else {
            stored.get(name).cloned().or_else(|| empty_list(attribute))
        };
        complete.attributes.extend(value.map(|value| (name, value)));
    }
    complete
}

/// An attribute and the segments below it; `None` for the whole resource.
pub(crate) type Accessor<'a> = Option<(&'a str, &'a [String])>;

/// Splits the segments of an accessor into the attribute and the rest.
pub(crate) fn accessor(segments: &[String]) -> Accessor<'_> {
    segments.split_first().map(|(name, rest)| (name.as_str(), rest))
}

/// Returns the whole representation, or the part selected by partial addressing (docs/standard/procedures.md 6).
///
/// # Errors
/// NOT_FOUND if the accessor selects nothing.
pub(crate) fn part(mut whole: Representation, accessor: Accessor<'_>) -> Result<Body, Refusal> {
    let Some((name, rest)) = accessor else { return Ok(Body::Representation(whole)) };
    let value = whole.remove(name).ok_or_else(Refusal::not_found)?;
    if rest.is_empty() {
        return Ok(Body::Attribute { name: name.to_owned(), value });
    }
    let field = whole.resource_type.attribute(name).map(|attribute| &attribute.field);
    match field.and_then(|field| partial::select(field, &value, rest)) {
        Some(Part::Element { name, value }) => {
            Ok(Body::Attribute { name: name.to_owned(), value: value.clone() })
        }
        // An existing simple entry returns success without a body.
        Some(Part::Member) => Ok(Body::None),
        None => Err(Refusal::not_found()),
    }
}

/// Represents a contentInstance. `container` is the path of the container, not of its contentInstances.
pub fn instance(scl: &Scl, container: &Path, instance: &Instance, with_content: bool) -> Representation {
    let mut complete = Representation::new(ResourceType::ContentInstance);
    complete.attributes.reserve_exact(complete.resource_type.def().attributes.len());
    let mut put = |name, value| complete.attributes.push((name, value));
    put("id", Value::Text(instance.id.clone()));
    put("href", Value::Text(instance_address(scl, container, &instance.id)));
    put("creationTime", Value::Datetime(instance.creation_time));
    put("lastModifiedTime", Value::Datetime(instance.last_modified_time));
    if let Some(at) = instance.delay_tolerance {
        put("delayTolerance", Value::Datetime(at));
    }
    put("searchStrings", Value::List(instance.search_strings.clone()));
    // The schema requires at least one entry, so an empty list is omitted.
    if !instance.content_types.is_empty() {
        put("contentTypes", Value::List(instance.content_types.clone()));
    }
    put("contentSize", Value::Long(long(instance.content_size)));
    if with_content {
        put("content", Value::Content(instance.content.clone()));
    }
    complete
}

/// Returns the response to the CREATE of a stored instance. Senders of [readings](crate::readings) do not need the
/// content back.
pub fn stored_instance(
    scl: &Scl,
    container: &Path,
    stored: &Instance,
    status: StatusCode,
    with_content: bool,
) -> ResponsePrimitive {
    let representation = instance(scl, container, stored, with_content);
    ResponsePrimitive {
        resource_uri: representation.text("href").map(str::to_owned),
        etag: Some(instance_etag(stored)),
        last_modified: Some(stored.last_modified_time),
        body: Body::Representation(representation),
        ..ResponsePrimitive::status(status)
    }
}

/// Represents a container's contentInstances with these instances inline, oldest first. Counts, `latest` and `oldest`
/// describe the given instances (docs/standard/resources.md 3.9): all of them, or those that a filter or a notification
/// selects.
pub fn instances<'a>(
    scl: &Scl,
    container: &Path,
    state: &InstancesState,
    list: impl IntoIterator<Item = &'a Instance>,
    with_content: bool,
) -> Representation {
    let mut bytes = 0_u64;
    let mut oldest = None;
    let mut latest = None;
    let mut inline = Vec::new();
    for one in list {
        bytes = bytes.saturating_add(one.content_size);
        oldest = oldest.or(Some(one));
        latest = Some(one);
        let whole = instance(scl, container, one, with_content);
        inline.push(("contentInstance", Value::Resource(Box::new(whole))));
    }
    let count = inline.len();
    let reference_to = |one: &Instance| {
        let uri = instance_address(scl, container, &one.id);
        Value::Reference(NamedReference { id: one.id.clone(), uri })
    };

    let mut complete = Representation::new(ResourceType::ContentInstances);
    let mut put = |name, value| complete.attributes.push((name, value));
    put("creationTime", Value::Datetime(state.creation_time));
    put("lastModifiedTime", Value::Datetime(state.last_modified_time));
    put("currentNrOfInstances", Value::Long(i64::try_from(count).unwrap_or(i64::MAX)));
    put("currentByteSize", Value::Long(long(bytes)));
    let inline = Struct { name: "ContentInstanceCollection", fields: inline };
    put("contentInstanceCollection", Value::Struct(inline));
    if let Some(one) = latest {
        put("latest", reference_to(one));
    }
    if let Some(one) = oldest {
        put("oldest", reference_to(one));
    }
    put(
        "subscriptionsReference",
        Value::Text(scl.address_below(container, &["contentInstances", "subscriptions"])),
    );
    complete
}

/// Returns the eTag of a resource. It changes with every change, and also differs after the resource was deleted and
/// created again.
pub fn etag(resource: &Resource) -> String {
    let created = resource.representation.datetime("creationTime").unwrap_or_default();
    format!("{:x}-{:x}", created.0, resource.version)
}

/// Returns the eTag of a contentInstances collection.
pub fn instances_etag(state: &InstancesState) -> String {
    format!("{:x}-{:x}", state.creation_time.0, state.version)
}

/// Returns the eTag of a contentInstance, which never changes.
pub fn instance_etag(instance: &Instance) -> String {
    let mut etag = String::with_capacity(24);
    write!(etag, "{:x}-{:x}", instance.creation_time.0, instance.sequence).expect("a string can grow");
    etag
}

/// Returns the type whose members an attribute of a collection lists (`containerCollection`: container).
pub fn listed_type(attribute: &AttributeDef) -> Option<ResourceType> {
    if attribute.field.shape != Shape::NamedReferenceCollection {
        return None;
    }
    ResourceType::from_name(attribute.field.name.strip_suffix("Collection")?)
}

/// Returns the lists in a response, in table order, as attribute name and entry type. `accessor` is the selected
/// attribute and the segments below it, if only a part is requested.
pub fn lists(of: ResourceType, accessor: Option<(&str, &[String])>) -> Vec<(&'static str, ResourceType)> {
    let all = of.def().attributes.iter();
    let all = all.filter_map(|attribute| Some((attribute.field.name, listed_type(attribute)?)));
    // An accessor cannot name a single entry of such a list.
    let is_selected =
        |name: &str| accessor.is_none_or(|(selected, rest)| selected == name && rest.is_empty());
    all.filter(|(name, _)| is_selected(name)).collect()
}

/// Returns true if representations of this type list their children.
pub(crate) fn lists_members(of: ResourceType) -> bool {
    of.def().attributes.iter().any(|attribute| listed_type(attribute).is_some())
}

/// Returns the child that a reference attribute addresses (`containersReference`: containers).
pub(crate) fn referenced_child(def: &TypeDef, attribute: &AttributeDef) -> Option<&'static str> {
    let child = attribute.field.name.strip_suffix("Reference")?;
    def.child(child).filter(|child| child.implicit).map(|child| child.segment)
}

/// Returns true if representations of this type have this attribute although it is not stored.
pub(crate) fn is_computed(resource_type: ResourceType, name: &str) -> bool {
    let is_id = resource_type.id_attribute().is_some_and(|id| id.field.name == name);
    let def = resource_type.def();
    is_id
        || resource_type.attribute(name).is_some_and(|attribute| {
            referenced_child(def, attribute).is_some()
                || listed_type(attribute).is_some()
                || empty_list(attribute).is_some()
        })
}

/// Returns an empty list for attributes that are mandatory in responses even if they were never set.
fn empty_list(attribute: &AttributeDef) -> Option<Value> {
    let list = matches!(attribute.field.shape, Shape::StringList | Shape::UriList);
    (list && attribute.response == Mode::Mandatory).then(|| Value::List(Vec::new()))
}

/// Returns the address of an instance.
pub(crate) fn instance_address(scl: &Scl, container: &Path, id: &str) -> String {
    scl.address_below(container, &["contentInstances", id])
}

fn long(n: u64) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}
