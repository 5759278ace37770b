//! The body of an outbox entry: the resource or attribute that it carries (docs/decisions/0125).
//!
//! A large body is stored once for all entries that a command queues with it. Such an entry holds an empty body of the same
//! kind, so only code that sends or copies an entry must call [`load`].

use crate::{
    Content, Representation, TreeView, Value,
    key::Key,
    record::{Event, EventResource, Instance, Message, Notification, OutboxEntry, Record},
    value::{Element, NamedReference},
};
use bytes::Bytes;

/// The size that each field and list item counts in addition to its text. Replicas must agree on sizes.
const ITEM_BYTES: usize = 16;

#[derive(PartialEq)]
pub(crate) enum Body<'a> {
    Instance(&'a Instance),
    Resource(&'a Representation),
    Attribute(&'a Value),
}

enum BodyMut<'a> {
    Instance(&'a mut Instance),
    Resource(&'a mut Representation),
    Attribute(&'a mut Value),
}

/// Names the shared body of an entry.
pub(crate) struct BodyReference {
    pub(crate) id: u64,
    /// The [`size`] of the body.
    pub(crate) size: usize,
}

impl BodyReference {
    /// The stored form has both fields as big-endian u64.
    pub(crate) fn to_record(&self) -> Record {
        Record::Reply([self.id.to_be_bytes(), (self.size as u64).to_be_bytes()].concat().into())
    }

    pub(crate) fn from_record(record: &Record) -> Option<BodyReference> {
        let Record::Reply(bytes) = record else { return None };
        let ([id, size], []) = bytes.as_chunks() else { return None };
        Some(BodyReference { id: u64::from_be_bytes(*id), size: u64::from_be_bytes(*size).try_into().ok()? })
    }

    pub(crate) fn of<V: TreeView>(view: &V, entry: &OutboxEntry) -> Result<Option<BodyReference>, V::Error> {
        if body(&entry.message).is_none() || size(&entry.message) > 0 {
            return Ok(None);
        }
        let key = Key::body_reference(&entry.queue, entry.sequence);
        let decode = |record| BodyReference::from_record(&record).ok_or_else(|| view.corrupt(&key.bytes));
        view.get(&key)?.map(decode).transpose()
    }
}

/// Returns the number of bytes that [`load`] would add, without reading them.
///
/// # Errors
/// The state cannot be read.
pub fn shared_size<V: TreeView>(view: &V, entry: &OutboxEntry) -> Result<usize, V::Error> {
    Ok(BodyReference::of(view, entry)?.map_or(0, |reference| reference.size))
}

/// Gives an entry its body back, if that is shared. Returns the number of bytes that this has added.
///
/// # Errors
/// The state cannot be read.
pub fn load<V: TreeView>(view: &V, entry: &mut OutboxEntry) -> Result<usize, V::Error> {
    let Some(BodyReference { id, size }) = BodyReference::of(view, entry)? else { return Ok(0) };
    let key = Key::shared_body(entry.queue.slot(), id);
    let Some(Record::Outbox(mut shared)) = view.get(&key)? else { return Err(view.corrupt(&key.bytes)) };
    match body_mut(&mut entry.message).zip(body_mut(&mut shared.message)) {
        Some((BodyMut::Instance(own), BodyMut::Instance(shared))) => std::mem::swap(own, shared),
        Some((BodyMut::Resource(own), BodyMut::Resource(shared))) => std::mem::swap(own, shared),
        Some((BodyMut::Attribute(own), BodyMut::Attribute(shared))) => std::mem::swap(own, shared),
        _ => return Err(view.corrupt(&key.bytes)),
    }
    Ok(size)
}

/// Returns the approximate number of bytes that a message delivers. That includes the notification of a group's member, which
/// is never shared.
pub fn payload_size(message: &Message) -> usize {
    match message {
        Message::Notify { notification: Notification::Member { notify, .. }, .. } => {
            fields_size(&notify.fields)
        }
        _ => size(message),
    }
}

/// Returns the approximate size of a message's body in bytes.
pub(crate) fn size(message: &Message) -> usize {
    match body(message) {
        Some(Body::Instance(instance)) => {
            instance.content.bytes.len()
                + instance.content.content_type.as_ref().map_or(0, String::len)
                + list_size(&instance.search_strings)
                + list_size(&instance.content_types)
                + fields_size(&instance.extras)
        }
        Some(Body::Resource(resource)) => fields_size(&resource.attributes),
        Some(Body::Attribute(value)) => value_size(value),
        None => 0,
    }
}

/// Removes everything that [`size`] counts.
pub(crate) fn clear(message: &mut Message) {
    match body_mut(message) {
        Some(BodyMut::Instance(instance)) => {
            instance.content.bytes = Bytes::new();
            instance.content.content_type = None;
            instance.search_strings = Vec::new();
            instance.content_types = Vec::new();
            instance.extras = Vec::new();
        }
        Some(BodyMut::Resource(resource)) => resource.attributes = Vec::new(),
        Some(BodyMut::Attribute(value)) => *value = Value::Empty,
        None => {}
    }
}

pub(crate) fn body(message: &Message) -> Option<Body<'_>> {
    match message {
        Message::Notify { notification, .. } => match notification {
            Notification::Instance(one) | Notification::MetaData(one) => Some(Body::Instance(one)),
            Notification::Representation(resource) => Some(Body::Resource(resource)),
            Notification::Attribute { value, .. } => Some(Body::Attribute(value)),
            _ => None,
        },
        Message::Event(Event { resource: EventResource::View(view), .. }) => Some(Body::Resource(view)),
        _ => None,
    }
}

fn body_mut(message: &mut Message) -> Option<BodyMut<'_>> {
    match message {
        Message::Notify { notification, .. } => match notification {
            Notification::Instance(one) | Notification::MetaData(one) => Some(BodyMut::Instance(one)),
            Notification::Representation(resource) => Some(BodyMut::Resource(resource)),
            Notification::Attribute { value, .. } => Some(BodyMut::Attribute(value)),
            _ => None,
        },
        Message::Event(Event { resource: EventResource::View(view), .. }) => Some(BodyMut::Resource(view)),
        _ => None,
    }
}

fn fields_size(fields: &[(&str, Value)]) -> usize {
    fields.iter().map(|(_, value)| ITEM_BYTES + value_size(value)).sum()
}

fn list_size(items: &[String]) -> usize {
    items.iter().map(|item| ITEM_BYTES + item.len()).sum()
}

fn value_size(value: &Value) -> usize {
    let reference_size = |one: &NamedReference| ITEM_BYTES + one.id.len() + one.uri.len();
    match value {
        Value::Text(text) => text.len(),
        Value::Binary { content_type, bytes } | Value::Content(Content { content_type, bytes, .. }) => {
            content_type.as_ref().map_or(0, String::len) + bytes.len()
        }
        Value::List(items) => list_size(items),
        Value::Reference(reference) => reference_size(reference),
        Value::References(references) => references.iter().map(reference_size).sum(),
        Value::Struct(inner) => fields_size(&inner.fields),
        Value::Resource(inner) => fields_size(&inner.attributes),
        Value::Any(element) => element_size(element),
        Value::Datetime(_) | Value::Duration(_) | Value::Bool(_) | Value::Long(_) | Value::Empty => 0,
    }
}

fn element_size(Element { namespace, name, attributes, children, text }: &Element) -> usize {
    let attributes = attributes.iter().map(|(name, value)| ITEM_BYTES + name.len() + value.len());
    let nested: usize = attributes.chain(children.iter().map(element_size)).sum();
    ITEM_BYTES + namespace.len() + name.len() + text.len() + nested
}
