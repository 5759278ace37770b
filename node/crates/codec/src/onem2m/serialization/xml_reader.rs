//! Reads an XML document as the JSON that has the same meaning.
//!
//! A text that does not have the expected type stays a string, so that validation rejects it as it does in JSON.

use super::{DEPTH_MAX, Node, schema};
use crate::{
    Limits,
    onem2m::{Definition, Specializations, value_type::ValueType},
    xml::reader::{Reader, Tag, Token, XmlNamespace},
};
use banyan_model::Refusal;
use std::collections::HashMap;

/// The elements whose children are resources or other documents, which have a prefix in JSON.
const WRAPPERS: [&str; 3] = ["", "pc", "rep"];
/// The lists that may be empty. Any other empty element is `null`.
const MAY_BE_EMPTY: [&str; 4] = ["mid", "poa", "dcse", "scanr"];

/// An element. Its XML attributes are among its children.
#[derive(Default)]
struct Element {
    name: String,
    text: String,
    children: Vec<Element>,
    is_nil: bool,
}

pub(super) fn read(document: &[u8], added: &Specializations) -> Result<Node, Refusal> {
    let text = str::from_utf8(document)
        .map_err(|_| Refusal::attribute("body", "is not XML in UTF-8; convert it to UTF-8"))?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let limits = Limits { depth_max: DEPTH_MAX, ..Limits::default() };
    let document = content(&mut Reader::new(text, &limits), text, Element::default())?;
    if document.children.len() != 1 || !document.text.trim_ascii().is_empty() {
        return Err(Refusal::attribute("body", "must be XML with a single root element, such as <m2m:cnt>"));
    }
    value(document, None, added)
}

/// Reads the rest of an element.
fn content(reader: &mut Reader<'_>, source: &str, mut element: Element) -> Result<Element, Refusal> {
    let start = reader.position();
    loop {
        let end = reader.position();
        match reader.next()? {
            Token::Text(text) => element.text.push_str(&text),
            Token::Start(tag) => {
                let child = open(reader, &tag, &element.name)?;
                element.children.push(content(reader, source, child)?);
            }
            // The content of an instance may be XML of the application, which is kept as it was written.
            Token::End if element.name == "con" && !element.children.is_empty() => {
                let text = source.get(start..end).unwrap_or_default().to_owned();
                return Ok(Element { text, children: Vec::new(), ..element });
            }
            Token::End | Token::Eof => return Ok(element),
        }
    }
}

fn open(reader: &Reader<'_>, tag: &Tag<'_>, parent: &str) -> Result<Element, Refusal> {
    let name = match (schema::prefix(tag.space.uri()), tag.qualified_name().contains(':')) {
        // Some clients omit the prefix of a resource, or put all elements into a default namespace.
        (prefix, false) if WRAPPERS.contains(&parent) => {
            format!("{}:{}", prefix.unwrap_or("m2m"), tag.name())
        }
        (Some(prefix), true) => format!("{prefix}:{}", tag.name()),
        _ => tag.qualified_name().to_owned(),
    };
    let mut element = Element { name, ..Element::default() };
    reader.attributes(tag, |attribute| {
        match attribute.space {
            XmlNamespace::Xsi => element.is_nil |= attribute.name == "nil" && attribute.value == "true",
            _ => element.children.push(Element {
                name: attribute.name.to_owned(),
                text: attribute.value.into_owned(),
                ..Element::default()
            }),
        }
        Ok(())
    })?;
    Ok(element)
}

/// Converts an element. `of` is its type, if its parent defines one.
fn value(mut element: Element, of: Option<&ValueType>, added: &Specializations) -> Result<Node, Refusal> {
    let definitions = definitions(&element.name, added);
    let is_blank = element.text.trim_ascii().is_empty();
    if element.children.is_empty() {
        return Ok(match of {
            _ if element.is_nil => Node::Null,
            Some(ValueType::Content) => Node::Text(element.text),
            _ if is_blank && (!definitions.is_empty() || ["pv", "pvs"].contains(&element.name.as_str())) => {
                Node::Map(Vec::new())
            }
            Some(ValueType::List(_)) if is_blank && MAY_BE_EMPTY.contains(&element.name.as_str()) => {
                Node::List(Vec::new())
            }
            _ if element.text.is_empty() => Node::Null,
            Some(ValueType::List(item)) => Node::List(
                element.text.split_ascii_whitespace().map(|text| scalar(text, Some(item))).collect(),
            ),
            None if ["m2m:atrl", "m2m:uril"].contains(&element.name.as_str()) => {
                Node::List(element.text.split_ascii_whitespace().map(|text| scalar(text, None)).collect())
            }
            of => scalar(&element.text, of),
        });
    }
    if !is_blank {
        element.children.push(Element {
            name: "val".to_owned(),
            text: std::mem::take(&mut element.text),
            ..Element::default()
        });
    }
    let mut members: Vec<(String, Node)> = Vec::new();
    let mut positions = HashMap::new();
    for child in element.children {
        let name = child.name.clone();
        let (of, is_repeated) = member_type(&element.name, of, &definitions, &name);
        let node = value(child, of, added)?;
        let node = if is_repeated && node != Node::Null { Node::List(vec![node]) } else { node };
        let position = *positions.entry(name.clone()).or_insert(members.len());
        match (members.get_mut(position), node) {
            (None, node) => members.push((name, node)),
            // Some clients repeat the element of any list.
            (Some((_, Node::List(items))), Node::List(more)) => items.extend(more),
            _ => return Err(Refusal::attribute(&name, "occurs more than once")),
        }
    }
    Ok(Node::Map(members))
}

/// Returns the definitions that a resource with this element name may have.
fn definitions<'a>(element: &str, added: &'a Specializations) -> Vec<&'a Definition> {
    if !element.contains(':') {
        return Vec::new();
    }
    let names = [element, element.trim_end_matches("Annc")];
    let specializations = names
        .into_iter()
        .flat_map(|name| added.with_element(name).chain(Specializations::built_in().with_element(name)));
    Definition::built_in().iter().filter(|of| of.element == element).chain(specializations).collect()
}

/// Returns the type of a child element, and true if that element is one item of a list.
fn member_type<'a>(
    parent: &str,
    of: Option<&'a ValueType>,
    definitions: &[&'a Definition],
    name: &str,
) -> (Option<&'a ValueType>, bool) {
    if let Some(member) = schema::members(parent).find(|member| member.name == name) {
        return (Some(&member.value), member.is_repeated);
    }
    let own = match of {
        Some(ValueType::Structure(members)) => {
            members.iter().find(|member| member.name == name).map(|member| &member.value)
        }
        _ => definitions.iter().find_map(|of| of.attribute(name)).map(|attribute| &attribute.value),
    };
    match own {
        Some(ValueType::List(item)) if matches!(**item, ValueType::Structure(_)) => (Some(item), true),
        own => (own, parent == "m2m:agn"),
    }
}

fn scalar(text: &str, of: Option<&ValueType>) -> Node {
    let trimmed = text.trim_ascii();
    match (of, trimmed) {
        (Some(ValueType::Boolean), "true" | "1") => Node::Bool(true),
        (Some(ValueType::Boolean), "false" | "0") => Node::Bool(false),
        (Some(ValueType::Integer(_) | ValueType::Decimal), _) => {
            let is_json = trimmed.parse::<serde_json::Number>().is_ok();
            // XML Schema also allows forms such as +7, 007 and .5.
            let other = || {
                trimmed
                    .parse::<i64>()
                    .ok()
                    .map(Into::into)
                    .or_else(|| serde_json::Number::from_f64(trimmed.parse().ok()?))
            };
            let digits =
                if is_json { Some(trimmed.to_owned()) } else { other().map(|number| number.to_string()) };
            digits.map_or_else(|| Node::Text(text.to_owned()), Node::Number)
        }
        _ => Node::Text(text.to_owned()),
    }
}
