//! Type-specific rules that the tables do not contain.

use super::{Policy, quota};
use crate::{
    Path, Refusal, Representation, ResourceType, Scl, Uri, Value, contact,
    entity::is_absolute,
    group,
    onem2m::{event, generic},
    partial,
    reason::Reason,
    route,
    tables::{FieldDef, struct_def},
    value::{Content, ContentForm, Struct},
};

/// Maximum length of a content type with its parameters.
const CONTENT_TYPE_BYTES_MAX: usize = 1_024;

/// Checks a representation before it is stored: the given RW attributes of an UPDATE, or the whole resource.
pub(super) fn check(scl: &Scl, policy: &Policy, representation: &Representation) -> Result<(), Refusal> {
    quota::lists(policy, representation)?;
    entries(representation)?;
    for name in ["accessRightID", "membersContentAccessRightID"] {
        if let Some(uri) = representation.text(name) {
            access_right(scl, name, uri)?;
        }
    }
    match representation.resource_type {
        ResourceType::Scl => match representation.text("link") {
            Some(link) if !is_absolute(link) => Err(Refusal::attribute("link", "is not an absolute URI")),
            _ => Ok(()),
        },
        // A link must be usable by readers at any SCL.
        announcement if announcement.is_announcement() => match representation.text("link") {
            Some(link) if !is_absolute(link) => Err(Refusal::attribute("link", "is not an absolute URI")),
            _ => Ok(()),
        },
        ResourceType::Application => {
            if let Some(base) = representation.text("aPoC") {
                supported_scheme("aPoC", base)?;
            }
            match representation.get("aPoCPaths") {
                Some(Value::Struct(paths)) => apoc_paths(scl, paths),
                _ => Ok(()),
            }
        }
        // Contacts that are not URIs are opaque to the SCL.
        ResourceType::M2mPoc => match route::contact(representation) {
            Some(uri) => reachable(scl, "contactURI", uri),
            None => Ok(()),
        },
        // The contact of a oneM2M subscription only mirrors its first target.
        ResourceType::Subscription if event::is_subscription(representation) => Ok(()),
        ResourceType::Subscription => subscription(scl, representation),
        ResourceType::Group => {
            group::check_count(group::members(representation).len(), representation.long("maxNrOfMembers"))
        }
        _ => Ok(()),
    }
}

/// Checks that all entries have names. An entry is addressed by its value or id; without one its address would be that
/// of the list.
pub(super) fn entries(representation: &Representation) -> Result<(), Refusal> {
    let is_nameless = |(name, value): &(&'static str, Value)| {
        let attribute = representation.resource_type.attribute(name);
        attribute.is_some_and(|attribute| has_nameless(&attribute.field, value))
    };
    match representation.attributes.iter().find(|attribute| is_nameless(attribute)) {
        Some((name, _)) => Err(Refusal::attribute(name, "has an empty entry")),
        None => Ok(()),
    }
}

fn has_nameless(field: &'static FieldDef, value: &Value) -> bool {
    match value {
        Value::List(entries) => entries.iter().any(String::is_empty),
        Value::Struct(inner) => {
            let is_list = partial::entry(field).is_some();
            let fields = struct_def(inner.name).map_or(&[][..], |def| def.fields);
            inner.fields.iter().any(|(name, value)| {
                // An aPoCPath with the path `/` is not nameless.
                let is_nameless = match value {
                    Value::Text(text) => text.is_empty(),
                    Value::Struct(entry) => {
                        entry.get("id").is_some_and(|id| *id == Value::Text(String::new()))
                    }
                    _ => false,
                };
                let below = fields.iter().find(|field| field.name == *name);
                (is_list && is_nameless) || below.is_some_and(|field| has_nameless(field, value))
            })
        }
        _ => false,
    }
}

/// Checks the media type of a new instance's content. The creator must specify it, except for text content, which
/// defaults to plain text (docs/standard/resources.md 3.10).
pub(super) fn media_type(instance: &mut Representation) -> Result<(), Refusal> {
    let content = instance.attributes.iter_mut().find_map(|(_, value)| match value {
        Value::Content(content) => Some(content),
        _ => None,
    });
    let Some(content) = content else { return Ok(()) };
    if content.content_type.as_deref().is_some_and(|content_type| !content_type.trim().is_empty()) {
        return Ok(());
    }
    match content.form {
        ContentForm::Text => content.content_type = Some("text/plain".to_owned()),
        ContentForm::Binary => {
            return Err(Refusal::attribute("contentType", "is required for binary content"));
        }
    }
    Ok(())
}

/// Checks that every protocol can carry a content type, since any of them may deliver the instance.
fn check_content_type(attribute: &str, content_type: &str) -> Result<(), Refusal> {
    if content_type.len() > CONTENT_TYPE_BYTES_MAX {
        let why = format_args!("has {} bytes, {CONTENT_TYPE_BYTES_MAX} are allowed", content_type.len());
        return Err(Refusal::attribute(attribute, why));
    }
    // MQTT 5 (1.5.4) excludes control characters and noncharacters.
    let is_noncharacter = |c: char| matches!(c, '\u{fdd0}'..='\u{fdef}') || u32::from(c) & 0xfffe == 0xfffe;
    if content_type.contains(|c: char| c.is_control() || is_noncharacter(c)) {
        return Err(Refusal::attribute(
            attribute,
            "must not contain control characters or Unicode noncharacters",
        ));
    }
    Ok(())
}

/// Checks a new instance, whichever protocol stores it: its content types, its lists and its size. Sets contentTypes from the
/// content's media type if it is missing.
pub(super) fn content(
    policy: &Policy,
    container: Option<&Representation>,
    instance: &mut Representation,
) -> Result<(), Refusal> {
    if container.is_some_and(generic::is_onem2m_only) && instance.get(generic::ELEMENT).is_none() {
        return Err(Refusal::not_found());
    }
    let Some(Value::Content(Content { content_type, bytes, .. })) = instance.get("content") else {
        return Err(Reason::InvalidContent.with("is missing"));
    };
    if let Some(content_type) = content_type {
        check_content_type("contentType", content_type)?;
    }
    quota::instance(policy, instance)?;
    if let Some(Value::List(content_types)) = instance.get("contentTypes") {
        content_types.iter().try_for_each(|content_type| check_content_type("contentTypes", content_type))?;
    }
    let size = bytes.len() as u64;
    let of_container = container.and_then(|container| container.long("maxByteSize"));
    let of_container = of_container.and_then(|bytes| u64::try_from(bytes).ok());
    check_size(size, policy.content_bytes_max, "this SCL")?;
    check_size(size, of_container.unwrap_or(0), "maxByteSize")?;
    let content_types = content_type.clone().map(|content_type| Value::List(vec![content_type]));
    if let (None, Some(content_types)) = (instance.get("contentTypes"), content_types) {
        instance.set("contentTypes", content_types);
    }
    if instance.get("searchStrings").is_none() {
        instance.set("searchStrings", Value::List(Vec::new()));
    }
    Ok(())
}

/// Checks the content type and the size of an MQTT message. `apply` checks the limits of its container.
///
/// # Errors
/// The message cannot be stored.
pub fn message(policy: &Policy, content_type: &str, size: usize) -> Result<(), Refusal> {
    check_content_type("contentType", content_type)?;
    check_size(size as u64, policy.content_bytes_max, "this SCL")
}

fn check_size(size: u64, limit: u64, whose: &str) -> Result<(), Refusal> {
    if limit > 0 && size > limit {
        let why = format_args!("{size} bytes, but {whose} allows at most {limit}");
        return Err(Reason::ContentAboveLimit.with(why));
    }
    Ok(())
}

fn subscription(scl: &Scl, representation: &Representation) -> Result<(), Refusal> {
    for name in ["contact", "aggregateURI"] {
        match representation.text(name) {
            // An empty aggregateURI means the contact.
            None => {}
            Some("") if name == "aggregateURI" => {}
            Some(uri) if Uri::parse(uri).is_some_and(|uri| uri.scheme == contact::OBSERVER_SCHEME) => {}
            Some(uri) => reachable(scl, name, uri)?,
        }
    }
    // If aggregateURI is empty, the aggregate is sent to the contact.
    let aggregate = representation.text("aggregateURI").filter(|uri| !uri.is_empty());
    if aggregate.is_some_and(|uri| !is_absolute(uri) && !is_local(scl, uri)) {
        let why = "must be empty, an absolute URI or a path of this SCL";
        return Err(Refusal::attribute("aggregateURI", why));
    }
    let minimal = representation.get("minimalTimeBetweenNotifications");
    if minimal.is_some() && representation.get("delayTolerance").is_some() {
        let why = "cannot be combined with minimalTimeBetweenNotifications";
        return Err(Refusal::attribute("delayTolerance", why));
    }
    match minimal {
        Some(Value::Long(ms)) if *ms < 0 => {
            Err(Refusal::attribute("minimalTimeBetweenNotifications", format_args!("{ms} is negative")))
        }
        _ => Ok(()),
    }
}

/// Checks that this SCL can notify a URI: the URI is a local resource, or a binding supports its scheme.
fn reachable(scl: &Scl, attribute: &str, uri: &str) -> Result<(), Refusal> {
    if is_local(scl, uri) {
        return Ok(());
    }
    if !is_absolute(uri) {
        return Err(Refusal::attribute(attribute, "must be an absolute URI or a path of this SCL"));
    }
    supported_scheme(attribute, uri)
}

/// Checks that a URI is absolute and that a binding supports its scheme.
fn supported_scheme(attribute: &str, uri: &str) -> Result<(), Refusal> {
    if !is_absolute(uri) || uri.contains(char::is_whitespace) {
        return Err(Refusal::attribute(attribute, "is not an absolute URI"));
    }
    let scheme = uri.split(':').next().unwrap_or_default();
    if SUPPORTED_SCHEMES.iter().any(|supported| supported.eq_ignore_ascii_case(scheme)) {
        Ok(())
    } else {
        let why =
            format!("unsupported URI scheme {scheme}; expected one of {}", SUPPORTED_SCHEMES.join(", "));
        Err(Refusal::attribute(attribute, why))
    }
}

/// Checks that a local URI in accessRightID is in an accessRights collection. The accessRight need not exist; that is
/// checked when it is used (docs/standard/procedures.md 4.1).
fn access_right(scl: &Scl, attribute: &str, uri: &str) -> Result<(), Refusal> {
    let path = scl.local_path(uri);
    let collection = path.as_ref().map(|path| path.segments().iter().rev().nth(1));
    match collection {
        Some(collection) if collection.map(String::as_str) != Some("accessRights") => {
            Err(Refusal::attribute(attribute, format_args!("{uri} is not a valid accessRight URI")))
        }
        _ => Ok(()),
    }
}

/// The URI schemes to which this SCL can send.
const SUPPORTED_SCHEMES: [&str; 3] = ["http", "https", "coap"];

/// Rejects a subscription whose notifications would be stored in the subscribed-to resource, because each notification
/// would trigger the next.
pub(super) fn check_no_loop(
    scl: &Scl,
    subscriptions: &Path,
    subscription: &Representation,
) -> Result<(), Refusal> {
    let contact = subscription.text("contact").and_then(|contact| scl.local_path(contact));
    if contact.is_some() && contact == subscriptions.parent() {
        let why = "must not be the subscribed-to resource, because each notification would trigger the next";
        return Err(Refusal::attribute("contact", why));
    }
    Ok(())
}

/// Checks the filterCriteria of a subscription to a resource of this type.
pub(super) fn criteria(watched: Option<ResourceType>, subscription: &Representation) -> Result<(), Refusal> {
    let Some(Value::Struct(criteria)) = subscription.get("filterCriteria") else { return Ok(()) };
    if watched == Some(ResourceType::ContentInstances) {
        return Ok(());
    }
    let of_instances = ["sizeFrom", "sizeUntil", "contentType", "metaDataOnly"];
    match of_instances.into_iter().find(|name| criteria.get(name).is_some()) {
        Some(name) => Err(Refusal::attribute(name, "applies only to contentInstances")),
        None => Ok(()),
    }
}

/// Checks that each path occurs once and does not hide a child or an attribute of the application.
fn apoc_paths(scl: &Scl, paths: &Struct) -> Result<(), Refusal> {
    let mut earlier_paths: Vec<&str> = Vec::new();
    for entry in paths.all("aPoCPath") {
        let Value::Struct(entry) = entry else { continue };
        if let Some(uri) = entry.text("accessRightID") {
            access_right(scl, "accessRightID", uri)?;
        }
        let Some(path) = entry.text("path") else { continue };
        let path = path.strip_prefix('/').unwrap_or(path);
        let first = path.split('/').next().unwrap_or_default();
        let application = ResourceType::Application;
        let is_reserved = application.attribute(first).is_some()
            || application.def().children.iter().any(|child| child.segment == first);
        if is_reserved {
            return Err(Refusal::attribute("aPoCPaths", format_args!("{first} is reserved")));
        }
        if earlier_paths.contains(&path) {
            return Err(Refusal::attribute("aPoCPaths", format_args!("{path} appears more than once")));
        }
        earlier_paths.push(path);
    }
    Ok(())
}

pub(super) fn is_local(scl: &Scl, uri: &str) -> bool {
    uri.starts_with('/') && scl.local_path(uri).is_some()
}
