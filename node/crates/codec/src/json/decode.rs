//! Turns the tree into values, with one function for each shape.

use super::{
    CHILDREN, TEXT,
    reader::{self, Node},
};
use crate::{
    Expect, Limits,
    collect::Collector,
    interface::DocumentContent,
    lexical::{self, is_ncname, is_xml_text},
    schema::{self, Fields, Root},
    xml::decode::narrowest,
};
use banyan_model::{
    Content, Refusal, Representation, ResourceType, StatusCode, Value,
    tables::{self, FieldDef, FieldKind, Shape, StructDef},
    value::{ContentForm, Element, NamedReference, Struct},
};
use bytes::Bytes;
use std::borrow::Cow;

/// 2^53: the largest number up to which a float represents every integer exactly.
const FLOAT_EXACT_MAX: f64 = 9_007_199_254_740_992.0;

type Members<'a> = Vec<(Cow<'a, str>, Node<'a>)>;

/// Reads a whole document.
pub(crate) fn document(text: &str, limits: &Limits, expect: Expect) -> Result<DocumentContent, Refusal> {
    let one_member = || {
        Refusal::new(
            StatusCode::BadRequest,
            "expected a JSON object with a single member named after the type",
        )
    };
    let Node::Object(members) = reader::read(text, limits)? else { return Err(one_member()) };
    let [(name, node)] = <[_; 1]>::try_from(members).map_err(|_| one_member())?;
    let Some(root) = schema::root(&name) else {
        return Err(reject(&name, "unknown resource type, attribute or message"));
    };
    expect.admit(&name, root)?;
    match root {
        Root::Resource(resource_type) => {
            Ok(DocumentContent::Representation(representation(&name, node, resource_type)?))
        }
        Root::Attribute(field) => Ok(DocumentContent::Attribute(field, value(&name, node, field, 1)?)),
        Root::Message(def) => Ok(DocumentContent::Message(structure(&name, node, def, 1)?)),
    }
}

fn representation(
    name: &str,
    node: Node<'_>,
    resource_type: ResourceType,
) -> Result<Representation, Refusal> {
    let fields = fields(name, object(name, node)?, Fields::of(resource_type))?;
    Ok(Representation { resource_type, attributes: fields.finish_resource() })
}

/// Reads a struct, or its derived struct if any derived-only field is present. In V1, a struct with text may be a plain
/// string.
fn structure(
    name: &str,
    node: Node<'_>,
    declared: &'static StructDef,
    ordinal: usize,
) -> Result<Struct, Refusal> {
    let def = schema::derived(declared.name).map_or(declared, |(derived, _)| derived);
    let has_text = def.fields.iter().any(|f| f.kind == FieldKind::Text);
    let members = match node {
        Node::Text(_) if has_text => vec![(TEXT.into(), node)],
        node => object(name, node)?,
    };
    let fields = fields(name, members, Fields::Struct(def.fields))?
        .finish_struct(def.name, ordinal)
        .map_err(|(field, why)| reject(field, format_args!("{why} in {name}")))?;
    Ok(Struct { name: narrowest(declared, def, &fields), fields })
}

/// Reads the members of an object according to a table of fields.
fn fields(owner: &str, members: Members<'_>, fields: Fields) -> Result<Collector, Refusal> {
    let mut collector = Collector::new(fields);
    for (name, node) in members {
        let stands_for = |field: &FieldDef, name: &str| match field.kind {
            FieldKind::Element | FieldKind::XmlAttribute => field.name == name,
            FieldKind::Text => name == TEXT,
            FieldKind::Wildcard => false,
        };
        let index = collector.find(|f| stands_for(f, &name));
        let index = index.or_else(|| {
            let v2 = schema::renamed(&name)?;
            collector.find(|f| stands_for(f, v2))
        });
        if let Some(index) = index {
            let field = collector.field(index);
            for node in repeated_nodes(&name, node, field)? {
                collector.admit(index).map_err(|why| reject(&name, format_args!("{why} in {owner}")))?;
                let value = value(&name, node, field, collector.ordinal(index))?;
                collector.push(index, value);
            }
            continue;
        }
        let wildcard = collector
            .find(|f| f.kind == FieldKind::Wildcard && (f.name == "##any" || name.starts_with(['{', '$'])));
        let Some(index) = wildcard else {
            return Err(reject(&name, schema::unknown("member of", &name, owner)));
        };
        let other_only = collector.field(index).name == "##other";
        for child in children(&name, node)? {
            if other_only && matches!(&*child.namespace, "" | schema::M2M) {
                return Err(reject(&child.name, format_args!("unknown member of {owner}")));
            }
            collector.admit_foreign(index).map_err(|why| reject(owner, why))?;
            collector.push_foreign(index, child);
        }
    }
    Ok(collector)
}

/// Returns the values of a member: an array's items if the field can repeat; a single value counts as a list of one.
fn repeated_nodes<'a>(name: &str, node: Node<'a>, field: &FieldDef) -> Result<Vec<Node<'a>>, Refusal> {
    match node {
        Node::Array(items) if field.max != Some(1) => Ok(items),
        // This shape must be an object, so its own parser rejects the array.
        Node::Array(_) if !is_object(field.shape) => {
            Err(reject(name, "expected a single value, found an array"))
        }
        one => Ok(vec![one]),
    }
}

/// True if values of this shape are written as an object with members.
fn is_object(shape: Shape) -> bool {
    matches!(
        shape,
        Shape::UriList
            | Shape::StringList
            | Shape::NamedReferenceCollection
            | Shape::NamedReference
            | Shape::Content
            | Shape::Struct(_)
            | Shape::Resource(_)
    )
}

/// Reads a field's value according to its shape.
fn value(name: &str, node: Node<'_>, field: &'static FieldDef, ordinal: usize) -> Result<Value, Refusal> {
    match field.shape {
        Shape::UriList | Shape::StringList => list(name, node, field),
        Shape::NamedReferenceCollection => {
            let items = wrapped_nodes(name, node, "namedReference")?;
            let items: Result<_, _> =
                items.into_iter().map(|item| reference("namedReference", item)).collect();
            items.map(Value::References)
        }
        Shape::NamedReference => reference(name, node).map(Value::Reference),
        Shape::Content => content(name, node).map(Value::Content),
        Shape::Struct(def) => {
            // A test of `schema` checks that the tables define every struct they name.
            let def = tables::struct_def(def).ok_or_else(|| reject(name, "has no schema definition"))?;
            structure(name, node, def, ordinal).map(Value::Struct)
        }
        Shape::Resource(resource_type) => {
            let inline = representation(name, node, resource_type)?;
            Ok(Value::Resource(Box::new(inline)))
        }
        Shape::Empty => match node {
            Node::Object(members) if members.is_empty() => Ok(Value::Empty),
            Node::Null | Node::Bool(true) => Ok(Value::Empty),
            Node::Text(text) if text.is_empty() => Ok(Value::Empty),
            _ => Err(reject(name, "must be empty: {}")),
        },
        Shape::Any => element(name, node).map(Value::Any),
        Shape::Base64 if field.xsd_type == "xmime:base64Binary" => {
            let (content_type, text) = typed_text(name, node)?;
            let bytes = lexical::base64(&text).map_err(|why| reject(name, why))?;
            Ok(Value::Binary { content_type, bytes: bytes.into() })
        }
        _ => simple(name, node, field),
    }
}

/// Reads a string, number or boolean. A string may represent a number or a boolean, but not vice versa.
fn simple(name: &str, node: Node<'_>, field: &FieldDef) -> Result<Value, Refusal> {
    let numeric = matches!(field.shape, Shape::Long | Shape::Duration | Shape::Bool);
    let text = match node {
        Node::Text(text) => xml_text(name, text)?,
        Node::Integer(number) if numeric => number.to_string().into(),
        Node::Bool(truth) if field.shape == Shape::Bool => truth.to_string().into(),
        // In JSON, 100, 100.0 and 1e2 are the same number. Above 2^53 a float no longer identifies a single integer.
        Node::Float(number) if numeric && number.fract() == 0.0 && number.abs() <= FLOAT_EXACT_MAX => {
            format!("{number:.0}").into()
        }
        Node::Float(_) if field.shape == Shape::Long => {
            return Err(reject(name, "not a valid 64-bit integer"));
        }
        Node::Integer(_) | Node::Float(_) => return Err(reject(name, "expected a string, found a number")),
        Node::Bool(_) => return Err(reject(name, "must not be a boolean")),
        Node::Null => return Err(reject(name, "must not be null; omit it instead")),
        Node::Array(_) | Node::Object(_) => {
            return Err(reject(name, "expected a scalar value, found an array or object"));
        }
    };
    lexical::read(field, &text).map_err(|why| reject(name, why))
}

fn list(name: &str, node: Node<'_>, field: &'static FieldDef) -> Result<Value, Refusal> {
    let Some(item) = schema::list_child(field) else { return Err(reject(name, "not a list")) };
    let mut items = Vec::new();
    for node in wrapped_nodes(name, node, item.name)? {
        if let Value::Text(text) = simple(item.name, node, item)? {
            items.push(text);
        }
    }
    Ok(Value::List(items))
}

/// Returns the items of a wrapper object's only member; a single value is a list of one, a missing member an empty
/// list.
fn wrapped_nodes<'a>(name: &str, node: Node<'a>, item: &str) -> Result<Vec<Node<'a>>, Refusal> {
    let mut members = object(name, node)?;
    match (members.pop(), members.is_empty()) {
        (None, _) => Ok(Vec::new()),
        (Some((only, Node::Array(items))), true) if only == item => Ok(items),
        (Some((only, bare)), true) if only == item => Ok(vec![bare]),
        (Some((last, _)), _) => {
            let unknown =
                members.first().map_or(&last, |(first, _)| if first == item { &last } else { first });
            Err(reject(unknown, format_args!("unknown member of {name}")))
        }
    }
}

fn reference(name: &str, node: Node<'_>) -> Result<NamedReference, Refusal> {
    let mut id = None;
    let mut uri = None;
    for (member, node) in object(name, node)? {
        match &*member {
            "id" => id = Some(xml_text(&member, string(&member, node)?)?),
            TEXT => uri = Some(xml_text(&member, string(&member, node)?)?),
            _ => return Err(reject(&member, format_args!("unknown member of {name}"))),
        }
    }
    let Some(id) = id else { return Err(reject("id", format_args!("is missing in {name}"))) };
    Ok(NamedReference { id: id.into_owned(), uri: uri.unwrap_or_default().into_owned() })
}

/// Reads content: binaryContent or textContent in V2, Base64 under `$t` or as a plain string in V1. OpenMTC sends both
/// forms together, in which case they must match.
fn content(name: &str, node: Node<'_>) -> Result<Content, Refusal> {
    let members = match node {
        Node::Text(_) => vec![(TEXT.into(), node)],
        node => object(name, node)?,
    };
    let mut content_type = None;
    let mut v1: Option<Bytes> = None;
    let mut v2: Option<(ContentForm, Bytes)> = None;
    for (member, node) in members {
        let base64 = |node| -> Result<Bytes, Refusal> {
            let bytes = lexical::base64(&string(&member, node)?);
            bytes.map(Bytes::from).map_err(|why| reject(&member, why))
        };
        match (&*member, v2.is_some()) {
            ("contentType", _) => {
                content_type = Some(xml_text(&member, string(&member, node)?)?.into_owned())
            }
            (TEXT, _) => v1 = Some(base64(node)?),
            ("binaryContent", false) => v2 = Some((ContentForm::Binary, base64(node)?)),
            // Characters that XML forbids are allowed, because the XML encoder falls back to binaryContent.
            ("textContent", false) => {
                v2 = Some((ContentForm::Text, string(&member, node)?.into_owned().into()))
            }
            ("binaryContent" | "textContent", true) => {
                return Err(reject(&member, "content must have exactly one binaryContent or textContent"));
            }
            _ => return Err(reject(&member, "unknown member of content")),
        }
    }
    let (form, bytes) = match (v2, v1) {
        (Some((_, bytes)), Some(v1)) if bytes != v1 => {
            return Err(reject(TEXT, "does not match binaryContent or textContent"));
        }
        (Some(v2), _) => v2,
        (None, Some(v1)) => (ContentForm::Binary, v1),
        (None, None) => return Err(reject(name, "requires binaryContent or textContent")),
    };
    Ok(Content { content_type, bytes, form })
}

/// Reads `"text"` or `{"contentType": .., "$t": "text"}`.
fn typed_text<'a>(name: &str, node: Node<'a>) -> Result<(Option<String>, Cow<'a, str>), Refusal> {
    if let Node::Text(text) = node {
        return Ok((None, text));
    }
    let mut content_type = None;
    let mut text = None;
    for (member, node) in object(name, node)? {
        match &*member {
            "contentType" => content_type = Some(xml_text(&member, string(&member, node)?)?.into_owned()),
            TEXT => text = Some(string(&member, node)?),
            _ => return Err(reject(&member, format_args!("unknown member of {name}"))),
        }
    }
    Ok((content_type, text.unwrap_or_default()))
}

/// Reads a foreign element's attributes, text and children; the caller sets its name.
fn element(name: &str, node: Node<'_>) -> Result<Element, Refusal> {
    let mut element = Element::default();
    match node {
        Node::Null => {}
        Node::Bool(truth) => element.text = truth.to_string(),
        Node::Integer(number) => element.text = number.to_string(),
        Node::Float(number) => element.text = number.to_string(),
        Node::Text(text) => element.text = xml_text(name, text)?.into_owned(),
        Node::Array(_) => return Err(reject(name, "expected a single value, found an array")),
        Node::Object(members) => {
            for (member, node) in members {
                if let Some(attribute) = member.strip_prefix('@') {
                    let (namespace, local) = clark(attribute)?;
                    let attribute = if namespace == schema::XML || is_foreign_name(namespace) {
                        xml_text(local, string(&member, node)?)?.into_owned()
                    } else {
                        return Err(reject(&member, "uses a reserved namespace"));
                    };
                    element.attributes.push((member[1..].to_owned(), attribute));
                } else if member == TEXT {
                    element.text = xml_text(&member, string(&member, node)?)?.into_owned();
                } else {
                    element.children.extend(children(&member, node)?);
                }
            }
        }
    }
    Ok(element)
}

/// Returns the elements that a member of a foreign object represents: a single element, several with the same name, or
/// the elements listed under `$c`.
fn children(name: &str, node: Node<'_>) -> Result<Vec<Element>, Refusal> {
    if name == CHILDREN {
        let Node::Array(items) = node else {
            return Err(reject(name, "must be an array of single-member objects"));
        };
        let mut all = Vec::new();
        for item in items {
            for (name, node) in object(CHILDREN, item)? {
                if name == CHILDREN {
                    return Err(reject(CHILDREN, "cannot be nested directly in itself"));
                }
                all.extend(children(&name, node)?);
            }
        }
        return Ok(all);
    }
    let (namespace, local) = clark(name)?;
    if !is_foreign_name(namespace) {
        return Err(reject(name, "uses a reserved namespace"));
    }
    let items = match node {
        Node::Array(items) => items,
        one => vec![one],
    };
    let with_namespace = |item| {
        let element = element(name, item)?;
        Ok(Element { namespace: namespace.to_owned(), name: local.to_owned(), ..element })
    };
    items.into_iter().map(with_namespace).collect()
}

/// Splits `{namespace}name`.
fn clark(name: &str) -> Result<(&str, &str), Refusal> {
    let parts = match name.strip_prefix('{') {
        Some(rest) => rest.split_once('}').filter(|(namespace, _)| !namespace.is_empty()),
        None => Some(("", name)),
    };
    match parts {
        Some((namespace, local)) if is_ncname(local) && is_xml_text(namespace) => Ok((namespace, local)),
        _ => Err(reject(name, "not a valid XML name; expected name or {namespace}name")),
    }
}

/// True if the namespace can be bound to a prefix, or needs none.
fn is_foreign_name(namespace: &str) -> bool {
    !matches!(namespace, schema::XML | schema::XMLNS | schema::XSI)
}

fn object<'a>(name: &str, node: Node<'a>) -> Result<Members<'a>, Refusal> {
    match node {
        Node::Object(members) => Ok(members),
        _ => Err(reject(name, "expected an object")),
    }
}

fn string<'a>(name: &str, node: Node<'a>) -> Result<Cow<'a, str>, Refusal> {
    match node {
        Node::Text(text) => Ok(text),
        _ => Err(reject(name, "expected a string")),
    }
}

/// Checks that XML can represent a string, because stored values are served in both formats.
fn xml_text<'a>(name: &str, text: Cow<'a, str>) -> Result<Cow<'a, str>, Refusal> {
    if is_xml_text(&text) {
        Ok(text)
    } else {
        Err(reject(name, "contains a character that XML does not allow"))
    }
}

fn reject(name: &str, why: impl std::fmt::Display) -> Refusal {
    Refusal::attribute(name, why)
}
