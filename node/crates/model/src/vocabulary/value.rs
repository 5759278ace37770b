//! Attribute values and resource representations, independent of XML or JSON.
//!
//! A representation is a list of attributes rather than one Rust struct per type, so that the codec, validation and
//! storage can iterate over the tables. Rules read an attribute by its ETSI name
//! (`representation.text("accessRightID")`).

use crate::{
    tables::ResourceType,
    time::{Timestamp, XsdDuration},
};
use bytes::Bytes;

/// One value, according to the shape of its field (`tables::Shape`).
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    /// Shapes Uri, String, Time, Enum.
    Text(String),
    /// Shape Datetime.
    Datetime(Timestamp),
    /// Shape Duration.
    Duration(XsdDuration),
    /// Shape Bool.
    Bool(bool),
    /// Shape Long.
    Long(i64),
    /// Shapes Hex and Base64, decoded. `content_type` is xmime:contentType where the schema has it.
    Binary {
        /// xmime:contentType.
        content_type: Option<String>,
        /// The decoded bytes.
        bytes: Bytes,
    },
    /// Shapes UriList and StringList: the repeated child's texts, in order.
    List(Vec<String>),
    /// Shape NamedReference.
    Reference(NamedReference),
    /// Shape NamedReferenceCollection.
    References(Vec<NamedReference>),
    /// Shape Content.
    Content(Content),
    /// Shape Struct.
    Struct(Struct),
    /// Shape Resource: a whole representation inline.
    Resource(Box<Representation>),
    /// Shape Empty.
    Empty,
    /// Shape Any: an element tree.
    Any(Element),
}

/// `namedReference`: an address with the id of the member.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct NamedReference {
    pub id: String,
    pub uri: String,
}

/// The decoded content of a contentInstance.
#[derive(Clone, Eq, Debug)]
pub struct Content {
    /// xmime:contentType.
    pub content_type: Option<String>,
    /// The bytes; UTF-8 if `form` is `Text`.
    pub bytes: Bytes,
    /// The element in which the content was sent.
    pub form: ContentForm,
}

impl PartialEq for Content {
    /// Does not read the bytes of clones, which the outbox compares once for each subscriber.
    fn eq(&self, other: &Content) -> bool {
        let Content { content_type, bytes, form } = self;
        *form == other.form
            && *content_type == other.content_type
            && (std::ptr::eq(&raw const **bytes, &raw const *other.bytes) || *bytes == other.bytes)
    }
}

/// The alternatives of the schema's choice inside `content`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ContentForm {
    /// `binaryContent`
    Binary,
    /// `textContent`
    Text,
}

/// The fields of a nested complex type in schema order; a repeated field occurs several times.
#[derive(Clone, PartialEq, Debug)]
pub struct Struct {
    /// The name in structs.csv (of a derived type, if xsi:type names one).
    pub name: &'static str,
    /// Field name (`#text` for character content) and value.
    pub fields: Vec<(&'static str, Value)>,
}

/// Builds a structure with this name from structs.csv.
pub fn struct_of(name: &'static str, fields: Vec<(&'static str, Value)>) -> Value {
    Value::Struct(Struct { name, fields })
}

/// An element of foreign or unknown structure (shape Any), stored unchanged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub struct Element {
    pub namespace: String,
    pub name: String,
    pub attributes: Vec<(String, String)>,
    pub children: Vec<Element>,
    pub text: String,
}

/// A resource's attributes. `set` inserts them in table order.
#[derive(Clone, PartialEq, Debug)]
pub struct Representation {
    /// The type, determined by the root element.
    pub resource_type: ResourceType,
    /// Attribute names and values; each name occurs at most once.
    pub attributes: Vec<(&'static str, Value)>,
}

impl Struct {
    /// Returns the first value of this field.
    pub fn get(&self, field: &str) -> Option<&Value> {
        self.all(field).next()
    }

    /// Returns the first value of a field of shape Uri, String or Enum.
    pub fn text(&self, field: &str) -> Option<&str> {
        match self.get(field) {
            Some(Value::Text(text)) => Some(text),
            _ => None,
        }
    }

    /// Returns the structures in a repeated field.
    pub fn structs<'a>(&'a self, field: &str) -> impl Iterator<Item = &'a Struct> {
        self.all(field).filter_map(|value| match value {
            Value::Struct(inner) => Some(inner),
            _ => None,
        })
    }

    /// Returns the texts in a repeated field.
    pub fn texts<'a>(&'a self, field: &str) -> impl Iterator<Item = &'a str> {
        self.all(field).filter_map(|value| match value {
            Value::Text(text) => Some(text.as_str()),
            _ => None,
        })
    }

    /// Returns all values of a repeated field.
    pub fn all<'a>(&'a self, field: &str) -> impl Iterator<Item = &'a Value> {
        self.fields.iter().filter(move |(name, _)| *name == field).map(|(_, value)| value)
    }
}

impl Representation {
    /// Creates an empty representation.
    pub fn new(resource_type: ResourceType) -> Self {
        Representation { resource_type, attributes: Vec::new() }
    }

    /// Returns the elements of a management object that are not ETSI attributes.
    pub fn elements(&self) -> &[Element] {
        match self.get("##other") {
            Some(Value::Any(holder)) => &holder.children,
            _ => &[],
        }
    }

    /// Returns the value of an attribute.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.attributes.iter().find(|(n, _)| *n == name).map(|(_, value)| value)
    }

    /// Returns the value of an attribute of shape Uri, String or Enum.
    pub fn text(&self, name: &str) -> Option<&str> {
        match self.get(name) {
            Some(Value::Text(text)) => Some(text),
            _ => None,
        }
    }

    /// Returns the value of a dateTime attribute.
    pub fn datetime(&self, name: &str) -> Option<Timestamp> {
        match self.get(name) {
            Some(Value::Datetime(at)) => Some(*at),
            _ => None,
        }
    }

    /// Returns the value of an integer attribute.
    pub fn long(&self, name: &str) -> Option<i64> {
        match self.get(name) {
            Some(Value::Long(n)) => Some(*n),
            _ => None,
        }
    }

    /// Sets an attribute, keeping table order. An attribute that the type does not define is appended.
    pub fn set(&mut self, name: &'static str, value: Value) {
        let rank = |n: &str| {
            let attributes = self.resource_type.def().attributes;
            attributes.iter().position(|a| a.field.name == n).unwrap_or(usize::MAX)
        };
        match self.attributes.iter().position(|(n, _)| *n == name) {
            Some(at) => self.attributes[at].1 = value,
            None => {
                let mine = rank(name);
                let at =
                    self.attributes.iter().position(|(n, _)| rank(n) > mine).unwrap_or(self.attributes.len());
                self.attributes.insert(at, (name, value));
            }
        }
    }

    /// Sets the attributes in `changes`, and removes those whose new value is [`Value::Empty`].
    pub fn patch(&mut self, changes: &Representation) {
        for (name, value) in &changes.attributes {
            match value {
                Value::Empty => drop(self.remove(name)),
                value => self.set(name, value.clone()),
            }
        }
    }

    /// Removes and returns an attribute.
    pub fn remove(&mut self, name: &str) -> Option<Value> {
        let at = self.attributes.iter().position(|(n, _)| *n == name)?;
        Some(self.attributes.remove(at).1)
    }
}
