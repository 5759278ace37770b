//! Checks that a request's body matches its target.

use crate::{
    Body, Refusal, Representation, ResourceType, StatusCode, Value, partial,
    tables::{AttributeDef, FieldDef, Shape, struct_def},
    value::{Content, ContentForm, Struct},
};

/// Returns the new member of a collection.
pub(super) fn child(body: Body) -> Result<Representation, Refusal> {
    match body {
        Body::Representation(representation) => Ok(representation),
        other => Err(unexpected_body(other, "a representation of the new resource")),
    }
}

/// Returns a new contentInstance from its representation, or from its content in any other media type.
pub(super) fn instance(body: Body) -> Result<Representation, Refusal> {
    match body {
        Body::Raw { content_type, bytes } => {
            let content = Content { content_type: Some(content_type), bytes, form: ContentForm::Binary };
            let mut representation = Representation::new(ResourceType::ContentInstance);
            representation.set("content", Value::Content(content));
            Ok(representation)
        }
        other => child(other),
    }
}

/// Returns a representation of the addressed resource's own type.
pub(super) fn resource(body: Body, resource_type: ResourceType) -> Result<Representation, Refusal> {
    match body {
        Body::Representation(representation) if representation.resource_type == resource_type => {
            Ok(representation)
        }
        Body::Representation(representation) => Err(Refusal::attribute(
            representation.resource_type.name(),
            format_args!("the addressed resource is of type {}", resource_type.name()),
        )),
        other => Err(unexpected_body(other, "a representation of the addressed resource")),
    }
}

/// Returns the value of the addressed attribute, which must match its shape.
pub(super) fn attribute(body: Body, attribute: &'static AttributeDef) -> Result<Value, Refusal> {
    element(body, &attribute.field)
}

/// Returns the value of a single element, which must match the field's shape.
pub(super) fn element(body: Body, field: &'static FieldDef) -> Result<Value, Refusal> {
    let name = field.name;
    match body {
        Body::Attribute { name: sent, .. } if sent != name => {
            Err(Refusal::attribute(&sent, format_args!("expected {name}")))
        }
        Body::Attribute { value, .. } if fits(field.shape, &value) => Ok(value),
        Body::Attribute { .. } => Err(Refusal::attribute(name, "the value has the wrong type")),
        other => Err(unexpected_body(other, &format!("only the element {name}"))),
    }
}

/// Sets the name of an entry. If the entry already has a name, the two must match.
pub(super) fn keep_name(entry: &mut Value, field: &'static FieldDef, name: &str) -> Result<(), Refusal> {
    let Value::Struct(fields) = entry else { return Ok(()) };
    let current_name = partial::entry_name(&Value::Struct(fields.clone())).map(str::to_owned);
    match current_name {
        Some(current_name) if current_name == name.strip_prefix('/').unwrap_or(name) => Ok(()),
        Some(current_name) => Err(Refusal::attribute(
            field.name,
            format_args!("{current_name} does not match the addressed entry {name}"),
        )),
        None => {
            let has_id = struct_def(fields.name).is_some_and(|def| def.fields.iter().any(|f| f.name == "id"));
            if has_id {
                fields.fields.insert(0, ("id", Value::Text(name.to_owned())));
            }
            Ok(())
        }
    }
}

/// Returns a notify, notifyCollection or responseNotify (the response to an asynchronous request). Also accepts a
/// request if the channel carries requests.
pub(super) fn notification(body: Body, takes_requests: bool) -> Result<Struct, Refusal> {
    match body {
        Body::Message(message) if takes_requests && message.name == "RequestNotify" => Ok(message),
        Body::Message(message)
            if matches!(message.name, "Notify" | "NotifyCollection" | "ResponseNotify") =>
        {
            Ok(message)
        }
        other => Err(unexpected_body(other, "notify, notifyCollection or responseNotify")),
    }
}

pub(super) fn unexpected_body(body: Body, expected: &str) -> Refusal {
    match body {
        Body::Malformed(refusal) => refusal,
        Body::None => Refusal::new(StatusCode::BadRequest, format!("missing body: expected {expected}")),
        Body::Raw { content_type, .. } => Refusal::new(
            StatusCode::UnsupportedMediaType,
            format!("{content_type}: expected {expected} in XML or JSON"),
        ),
        _ => Refusal::new(StatusCode::BadRequest, format!("expected {expected}")),
    }
}

/// Returns true if a value matches the shape. The decoder used the first type with an attribute of this name; the
/// actual type is known only here.
fn fits(shape: Shape, value: &Value) -> bool {
    match (shape, value) {
        (Shape::Uri | Shape::String | Shape::Time | Shape::Enum(_), Value::Text(_))
        | (Shape::UriList | Shape::StringList, Value::List(_))
        | (Shape::Datetime, Value::Datetime(_))
        | (Shape::Duration, Value::Duration(_))
        | (Shape::Bool, Value::Bool(_))
        | (Shape::Long, Value::Long(_))
        | (Shape::Hex | Shape::Base64, Value::Binary { .. })
        | (Shape::NamedReferenceCollection, Value::References(_))
        | (Shape::NamedReference, Value::Reference(_))
        | (Shape::Content, Value::Content(_))
        | (Shape::Empty, Value::Empty)
        | (Shape::Any, Value::Any(_)) => true,
        (Shape::Struct(name), Value::Struct(value)) => value.name == name,
        (Shape::Resource(resource_type), Value::Resource(inline)) => inline.resource_type == resource_type,
        _ => false,
    }
}
