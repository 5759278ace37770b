//! The contentInstances that a notification stores in a container (docs/standard/procedures.md 8.6).
//!
//! A notification about contentInstances stores each instance that it carries, with its id and times. Any other
//! notification stores one instance whose content is the representation, in its original media type, so that a
//! notification's content is always stored; if it reports an error, the instance has no readings.
//! A notifyCollection stores the instances of all its notifications in order.
//!
//! This crate does not parse documents: the caller parses the representation, and replaces the document with the result
//! if [`carries_instances`] returns true.

use super::{body::unexpected_body, name};
use crate::{
    Body, Path, Refusal, Representation, ResourceType, Value, forwarded,
    value::{Content, ContentForm, Struct},
};
use bytes::Bytes;

/// The instance attributes that are copied; the destination container sets the others.
const COPIED_ATTRIBUTES: [&str; 5] =
    ["creationTime", "delayTolerance", "searchStrings", "contentTypes", "content"];

/// Returns true for an instance or a contentInstances collection whose instances can be stored unchanged. Instances
/// without content (metaDataOnly) cannot.
pub fn carries_instances(representation: &Representation) -> bool {
    instances(representation).is_some_and(|all| all.iter().all(|one| one.get("content").is_some()))
}

fn instances(representation: &Representation) -> Option<Vec<&Representation>> {
    match representation.resource_type {
        ResourceType::ContentInstance => Some(vec![representation]),
        ResourceType::ContentInstances => match representation.get("contentInstanceCollection") {
            Some(Value::Struct(collection)) => collection.all("contentInstance").map(instance).collect(),
            _ => None,
        },
        _ => None,
    }
}

fn instance(value: &Value) -> Option<&Representation> {
    match value {
        Value::Resource(instance) => Some(instance),
        _ => None,
    }
}

/// Returns the instances to store, in order.
pub(super) fn instances_to_store(collection: &Path, body: Body) -> Result<Vec<Representation>, Refusal> {
    match body {
        Body::Message(notify) if notify.name == "Notify" => of_notify(collection, notify),
        Body::Message(several) if several.name == "NotifyCollection" => {
            let mut all = Vec::new();
            for (_, value) in several.fields {
                let Value::Struct(notify) = value else {
                    return Err(Refusal::attribute("notify", "expected a notify element"));
                };
                all.extend(of_notify(collection, notify)?);
            }
            Ok(all)
        }
        other => Err(unexpected_body(other, "notify or notifyCollection")),
    }
}

fn of_notify(collection: &Path, mut notify: Struct) -> Result<Vec<Representation>, Refusal> {
    let position = notify.fields.iter().position(|(name, _)| *name == "representation");
    let (content_type, bytes) = match position.map(|at| notify.fields.swap_remove(at).1) {
        // With noRepresentation, an empty instance records that the notification arrived.
        None => (None, Bytes::new()),
        Some(Value::Binary { content_type, bytes }) => (content_type, bytes),
        Some(Value::Resource(carried)) if carries_instances(&carried) => {
            return Ok(into_instances(*carried)
                .into_iter()
                .map(|instance| storable_instance(collection, instance))
                .collect());
        }
        Some(_) => return Err(Refusal::attribute("representation", "expected base64Binary")),
    };
    let content = Content { content_type, bytes, form: ContentForm::Binary };
    let mut representation = Representation::new(ResourceType::ContentInstance);
    representation.set("content", Value::Content(content));
    if notify.text("statusCode").is_some_and(|status| !matches!(status, "STATUS_OK" | "STATUS_CREATED")) {
        forwarded::mark_readings_type(&mut representation, String::new());
    }
    Ok(vec![representation])
}

fn into_instances(mut representation: Representation) -> Vec<Representation> {
    if representation.resource_type == ResourceType::ContentInstance {
        return vec![representation];
    }
    match representation.remove("contentInstanceCollection") {
        Some(Value::Struct(collection)) => {
            let instance = |(_, value)| match value {
                Value::Resource(instance) => Some(*instance),
                _ => None,
            };
            collection.fields.into_iter().filter_map(instance).collect()
        }
        _ => Vec::new(),
    }
}

/// Copies the kept attributes. An id that is not valid in this container is dropped, and the container generates one.
fn storable_instance(collection: &Path, mut original: Representation) -> Representation {
    let mut instance = Representation::new(ResourceType::ContentInstance);
    if let Some(Value::Text(id)) = original.remove("id")
        && name::fits(collection, &id)
    {
        instance.set("id", Value::Text(id));
    }
    for name in COPIED_ATTRIBUTES {
        if let Some(value) = original.remove(name) {
            instance.set(name, value);
        }
    }
    instance
}
