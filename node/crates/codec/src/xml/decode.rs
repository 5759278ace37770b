//! Turns tokens into values, with one function for each shape.

use super::reader::{Attr, Reader, Tag, Token, XmlNamespace};
use crate::{
    Expect, Limits,
    collect::{Collector, Reason},
    interface::DocumentContent,
    lexical::{self, is_blank, is_ncname},
    schema::{self, Fields, Root},
};
use banyan_model::{
    Content, Refusal, Representation, ResourceType, Value,
    tables::{self, FieldDef, FieldKind, Namespace, Shape, StructDef},
    value::{ContentForm, Element, NamedReference, Struct},
};
use bytes::Bytes;
use std::borrow::Cow;

/// Reads a whole document.
pub(crate) fn document(text: &str, limits: &Limits, expect: Expect) -> Result<DocumentContent, Refusal> {
    let mut decoder = Decoder { reader: Reader::new(text, limits) };
    let tag = loop {
        match decoder.reader.next()? {
            Token::Start(tag) => break tag,
            // Whitespace; the reader rejects anything else.
            Token::Text(_) | Token::End => {}
            Token::Eof => return Err(decoder.reader.ill_formed("there is no root element")),
        }
    };
    let root = decoder.root(&tag, expect)?;
    loop {
        match decoder.reader.next()? {
            Token::Eof => return Ok(root),
            Token::Start(tag) => return Err(reject(tag.name(), "only one root element is allowed")),
            Token::Text(_) | Token::End => {}
        }
    }
}

struct Decoder<'a> {
    reader: Reader<'a>,
}

impl<'a> Decoder<'a> {
    fn root(&mut self, tag: &Tag<'a>, expect: Expect) -> Result<DocumentContent, Refusal> {
        let name = tag.name();
        let root = match tag.space {
            XmlNamespace::None | XmlNamespace::M2m => schema::root(name),
            _ => {
                return Err(reject(
                    &shown(&tag.space, name),
                    format_args!("not in the namespace {}", schema::M2M),
                ));
            }
        };
        let root = match root {
            Some(Root::Resource(base)) => Root::Resource(self.specialised(tag, base)?),
            Some(other) => other,
            None => return Err(reject(name, "unknown resource type, attribute or message")),
        };
        expect.admit(name, root)?;
        match root {
            Root::Resource(resource_type) => {
                Ok(DocumentContent::Representation(self.representation(tag, resource_type)?))
            }
            Root::Attribute(field) => Ok(DocumentContent::Attribute(field, self.value(tag, field, 1)?)),
            Root::Message(def) => Ok(DocumentContent::Message(self.structure(tag, def.name, 1)?)),
        }
    }

    /// Returns the type that xsi:type selects for a root element such as mgmtObj.
    fn specialised(&mut self, tag: &Tag<'a>, base: ResourceType) -> Result<ResourceType, Refusal> {
        match self.xsi_type(tag)? {
            // The element's own type adds no information.
            Some(named) if !base.name().eq_ignore_ascii_case(&named) => schema::specialised(base, &named)
                .ok_or_else(|| reject(base.name(), format_args!("unknown xsi:type {named}"))),
            _ => Ok(base),
        }
    }

    fn representation(
        &mut self,
        tag: &Tag<'a>,
        resource_type: ResourceType,
    ) -> Result<Representation, Refusal> {
        let fields = self.fields(tag, Fields::of(resource_type), resource_type.name())?;
        Ok(Representation { resource_type, attributes: fields.finish_resource() })
    }

    /// Reads a struct, or the derived one that xsi:type or the fields select.
    fn structure(&mut self, tag: &Tag<'a>, name: &'static str, ordinal: usize) -> Result<Struct, Refusal> {
        let declared = struct_def(tag, name)?;
        let (def, told) = match (schema::derived(name), self.xsi_type(tag)?) {
            (None, _) => (declared, true),
            (Some((derived, _)), None) => (derived, false),
            (Some(_), Some(named)) if named == name => (declared, true),
            (Some((derived, v1)), Some(named))
                if named == derived.name || (named == v1 && !v1.is_empty()) =>
            {
                (derived, true)
            }
            (Some(_), Some(named)) => {
                return Err(reject(tag.name(), format_args!("unknown xsi:type {named}")));
            }
        };
        let owner = tag.name();
        let fields = self.fields(tag, Fields::Struct(def.fields), owner)?;
        let fields = fields
            .finish_struct(def.name, ordinal)
            .map_err(|(field, why)| reject(field, format_args!("{why} in {owner}")))?;
        Ok(Struct { name: if told { def.name } else { narrowest(declared, def, &fields) }, fields })
    }

    /// Reads the attributes, children and text of an element according to a table of fields.
    fn fields(&mut self, tag: &Tag<'a>, fields: Fields, owner: &str) -> Result<Collector, Refusal> {
        let mut collector = Collector::new(fields);
        self.reader.attributes(tag, |attribute| {
            if attribute.space == XmlNamespace::Xsi {
                return ignore_xsi(&attribute);
            }
            let position =
                collector.find(|f| f.kind == FieldKind::XmlAttribute && is_attribute(f, &attribute));
            let Some(index) = position else {
                return Err(reject(attribute.name, format_args!("unknown attribute of {owner}")));
            };
            collector.admit(index).map_err(|why| reject(attribute.name, why))?;
            let value = lexical::read(collector.field(index), &attribute.value);
            collector.push(index, value.map_err(|why| reject(attribute.name, why))?);
            Ok(())
        })?;

        let text_field = collector.text_field();
        let mut text = Text::default();
        loop {
            match self.reader.next()? {
                Token::Start(child) => self.child(&child, &mut collector, owner)?,
                Token::Text(piece) if text_field.is_some() => text.push(piece),
                Token::Text(piece) if is_blank(&piece) => {}
                Token::Text(_) => return Err(reject(owner, "must contain only elements, not text")),
                Token::End | Token::Eof => break,
            }
        }
        if let Some(index) = text_field {
            let value =
                lexical::read(collector.field(index), text.as_str()).map_err(|why| reject(owner, why))?;
            collector.push(index, value);
        }
        Ok(collector)
    }

    fn child(&mut self, tag: &Tag<'a>, collector: &mut Collector, owner: &str) -> Result<(), Refusal> {
        let ours = matches!(tag.space, XmlNamespace::None | XmlNamespace::M2m);
        let find_element = |name: &str, collector: &mut Collector| {
            collector.find(|f| f.kind == FieldKind::Element && f.name == name)
        };
        let index = if ours { find_element(tag.name(), collector) } else { None };
        let index = match index {
            None if ours => schema::renamed(tag.name()).and_then(|v2| find_element(v2, collector)),
            index => index,
        };
        if let Some(index) = index {
            collector.admit(index).map_err(|why| reject(tag.name(), format_args!("{why} in {owner}")))?;
            let value = self.value(tag, collector.field(index), collector.ordinal(index))?;
            collector.push(index, value);
            return Ok(());
        }
        let wildcard = collector.find(|f| f.kind == FieldKind::Wildcard && (f.name == "##any" || !ours));
        let Some(index) = wildcard else {
            let why = schema::unknown("element in", tag.name(), owner);
            return Err(reject(&shown(&tag.space, tag.name()), why));
        };
        collector.admit_foreign(index).map_err(|why| reject(owner, why))?;
        let element = self.element(tag)?;
        collector.push_foreign(index, element);
        Ok(())
    }

    /// Reads a field's value according to its shape.
    fn value(&mut self, tag: &Tag<'a>, field: &'static FieldDef, ordinal: usize) -> Result<Value, Refusal> {
        match field.shape {
            Shape::UriList | Shape::StringList => self.list(tag, field),
            Shape::NamedReferenceCollection => self.references(tag),
            Shape::NamedReference => self.reference(tag).map(Value::Reference),
            Shape::Content => self.content(tag).map(Value::Content),
            Shape::Struct(name) => self.structure(tag, name, ordinal).map(Value::Struct),
            Shape::Resource(resource_type) => {
                let inline = self.representation(tag, resource_type)?;
                Ok(Value::Resource(Box::new(inline)))
            }
            Shape::Empty => {
                self.no_attributes(tag)?;
                let text = self.text(tag)?;
                if is_blank(text.as_str()) {
                    Ok(Value::Empty)
                } else {
                    Err(reject(tag.name(), "must be empty"))
                }
            }
            Shape::Any => {
                let mut holder = self.element(tag)?;
                // The field supplies the name.
                holder.name.clear();
                holder.namespace.clear();
                Ok(Value::Any(holder))
            }
            Shape::Base64 if field.xsd_type == "xmime:base64Binary" => {
                let content_type = self.content_type(tag)?;
                let text = self.text(tag)?;
                let bytes = lexical::base64(text.as_str().trim_matches(lexical::is_space));
                let bytes = Bytes::from(bytes.map_err(|why| reject(tag.name(), why))?);
                Ok(Value::Binary { content_type, bytes })
            }
            _ => {
                self.no_attributes(tag)?;
                let text = self.text(tag)?;
                lexical::read(field, text.as_str()).map_err(|why| reject(tag.name(), why))
            }
        }
    }

    fn list(&mut self, tag: &Tag<'a>, field: &'static FieldDef) -> Result<Value, Refusal> {
        let Some(item) = schema::list_child(field) else {
            return Err(reject(tag.name(), "not a list"));
        };
        let mut items = Vec::new();
        self.each(tag, item.name, |decoder, child| {
            if let Value::Text(text) = decoder.value(child, item, 1)? {
                items.push(text);
            }
            Ok(())
        })?;
        Ok(Value::List(items))
    }

    fn references(&mut self, tag: &Tag<'a>) -> Result<Value, Refusal> {
        let mut references = Vec::new();
        self.each(tag, "namedReference", |decoder, child| {
            references.push(decoder.reference(child)?);
            Ok(())
        })?;
        Ok(Value::References(references))
    }

    fn reference(&mut self, tag: &Tag<'a>) -> Result<NamedReference, Refusal> {
        let mut id = None;
        self.own_attributes(tag, "id", |value| id = Some(value.trim_matches(lexical::is_space).to_owned()))?;
        let Some(id) = id else { return Err(reject("id", format_args!("is missing in {}", tag.name()))) };
        let uri = self.text(tag)?.as_str().trim_matches(lexical::is_space).to_owned();
        Ok(NamedReference { id, uri })
    }

    /// Reads content. V2: binaryContent or textContent; V1: Base64 text.
    fn content(&mut self, tag: &Tag<'a>) -> Result<Content, Refusal> {
        let content_type = self.content_type(tag)?;
        let mut v1 = Text::default();
        let mut v2: Option<(ContentForm, Bytes)> = None;
        loop {
            match self.reader.next()? {
                Token::Start(child) => {
                    if !matches!(child.space, XmlNamespace::None | XmlNamespace::M2m) {
                        return Err(reject(&shown(&child.space, child.name()), "unknown element in content"));
                    }
                    if v2.is_some() {
                        return Err(reject(
                            child.name(),
                            "content must have exactly one binaryContent or textContent",
                        ));
                    }
                    self.no_attributes(&child)?;
                    v2 = Some(match child.name() {
                        "binaryContent" => {
                            let text = self.text(&child)?;
                            let bytes = lexical::base64(text.as_str().trim_matches(lexical::is_space));
                            let bytes = bytes.map_err(|why| reject("binaryContent", why))?;
                            (ContentForm::Binary, bytes.into())
                        }
                        "textContent" => (ContentForm::Text, Bytes::from(self.text(&child)?.into_string())),
                        other => return Err(reject(other, "unknown element in content")),
                    });
                }
                Token::Text(piece) => v1.push(piece),
                Token::End | Token::Eof => break,
            }
        }
        let (form, bytes) = match v2 {
            Some(_) if !is_blank(v1.as_str()) => {
                return Err(reject("content", "cannot contain both text and a child element"));
            }
            Some(v2) => v2,
            None => {
                let bytes = lexical::base64(v1.as_str().trim_matches(lexical::is_space));
                (ContentForm::Binary, bytes.map_err(|why| reject("content", why))?.into())
            }
        };
        Ok(Content { content_type, bytes, form })
    }

    /// Reads an element without interpreting it. Text between its children is concatenated, and dropped if it is only
    /// whitespace.
    fn element(&mut self, tag: &Tag<'a>) -> Result<Element, Refusal> {
        let name = xml_name(tag.name())?;
        let mut element = Element { namespace: tag.space.uri().to_owned(), name, ..Element::default() };
        self.reader.attributes(tag, |attribute| {
            if attribute.space == XmlNamespace::Xsi {
                // The type name uses a prefix, which may be bound differently when the document is re-encoded.
                return ignore_xsi(&attribute);
            }
            let name = match &attribute.space {
                XmlNamespace::None => xml_name(attribute.name)?,
                space => format!("{{{}}}{}", space.uri(), xml_name(attribute.name)?),
            };
            if element.attributes.iter().any(|(other, _)| *other == name) {
                return Err(reject(&name, "appears more than once"));
            }
            element.attributes.push((name, attribute.value.into_owned()));
            Ok(())
        })?;
        let mut text = Text::default();
        loop {
            match self.reader.next()? {
                Token::Start(child) => element.children.push(self.element(&child)?),
                Token::Text(piece) => text.push(piece),
                Token::End | Token::Eof => break,
            }
        }
        if element.children.is_empty() || !is_blank(text.as_str()) {
            element.text = text.into_string();
        }
        Ok(element)
    }

    /// Visits the children of a wrapper, which must all have the same name.
    fn each(
        &mut self,
        tag: &Tag<'a>,
        name: &str,
        mut visit: impl FnMut(&mut Self, &Tag<'a>) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        self.no_attributes(tag)?;
        let owner = tag.name();
        loop {
            match self.reader.next()? {
                Token::Start(child) => {
                    if child.name() != name || !matches!(child.space, XmlNamespace::None | XmlNamespace::M2m)
                    {
                        let child = shown(&child.space, child.name()).into_owned();
                        return Err(reject(&child, format_args!("unknown element in {owner}")));
                    }
                    visit(self, &child)?;
                }
                Token::Text(piece) if is_blank(&piece) => {}
                Token::Text(_) => return Err(reject(owner, "must contain only elements, not text")),
                Token::End | Token::Eof => return Ok(()),
            }
        }
    }

    /// Returns the text of an element that must not have children.
    fn text(&mut self, tag: &Tag<'a>) -> Result<Text<'a>, Refusal> {
        let mut text = Text::default();
        loop {
            match self.reader.next()? {
                Token::Text(piece) => text.push(piece),
                Token::Start(child) => {
                    let child = shown(&child.space, child.name()).into_owned();
                    return Err(reject(&child, format_args!("unknown element in {}", tag.name())));
                }
                Token::End | Token::Eof => return Ok(text),
            }
        }
    }

    fn no_attributes(&mut self, tag: &Tag<'a>) -> Result<(), Refusal> {
        self.reader.attributes(tag, |attribute| match attribute.space {
            XmlNamespace::Xsi => ignore_xsi(&attribute),
            _ => Err(reject(attribute.name, format_args!("unknown attribute of {}", tag.name()))),
        })
    }

    fn content_type(&mut self, tag: &Tag<'a>) -> Result<Option<String>, Refusal> {
        let mut content_type = None;
        self.own_attributes(tag, "contentType", |value| content_type = Some(value.into_owned()))?;
        Ok(content_type)
    }

    /// Reads the attribute `name`, qualified or not, of an element that must have no other attributes.
    fn own_attributes(
        &mut self,
        tag: &Tag<'a>,
        name: &str,
        mut take: impl FnMut(Cow<'_, str>),
    ) -> Result<(), Refusal> {
        let mut is_present = false;
        self.reader.attributes(tag, |attribute| match &attribute.space {
            XmlNamespace::Xsi => ignore_xsi(&attribute),
            XmlNamespace::None | XmlNamespace::M2m | XmlNamespace::Xmime if attribute.name == name => {
                if std::mem::replace(&mut is_present, true) {
                    return Err(reject(name, "appears more than once"));
                }
                take(attribute.value);
                Ok(())
            }
            _ => Err(reject(attribute.name, format_args!("unknown attribute of {}", tag.name()))),
        })
    }

    /// Returns the local part of xsi:type.
    fn xsi_type(&mut self, tag: &Tag<'a>) -> Result<Option<String>, Refusal> {
        let mut type_name = None;
        self.reader.attributes(tag, |attribute| {
            if attribute.space == XmlNamespace::Xsi && attribute.name == "type" {
                type_name =
                    attribute.value.trim_matches(lexical::is_space).rsplit(':').next().map(str::to_owned);
            }
            Ok(())
        })?;
        Ok(type_name)
    }
}

/// Accumulates text fragments. A single fragment stays borrowed.
#[derive(Default)]
struct Text<'a>(Cow<'a, str>);

impl<'a> Text<'a> {
    fn push(&mut self, piece: Cow<'a, str>) {
        if self.0.is_empty() {
            self.0 = piece;
        } else {
            self.0.to_mut().push_str(&piece);
        }
    }

    fn as_str(&self) -> &str {
        &self.0
    }

    fn into_string(self) -> String {
        self.0.into_owned()
    }
}

fn reject(name: &str, why: impl std::fmt::Display) -> Refusal {
    Refusal::attribute(name, why)
}

fn struct_def(tag: &Tag<'_>, name: &str) -> Result<&'static StructDef, Refusal> {
    // A test of `schema` checks that the tables define every struct they name.
    tables::struct_def(name).ok_or_else(|| reject(tag.name(), Reason::from("has no schema definition")))
}

/// Selects a struct without xsi:type: the declared one, unless it is abstract (has no fields) or a field of the derived
/// one is present.
pub(crate) fn narrowest(
    declared: &'static StructDef,
    derived: &'static StructDef,
    values: &[(&'static str, Value)],
) -> &'static str {
    let declares = |name: &str| declared.fields.iter().any(|f| f.name == name);
    if !declared.fields.is_empty() && values.iter().all(|(name, _)| declares(name)) {
        declared.name
    } else {
        derived.name
    }
}

/// True if an attribute represents a field: it may be qualified as in the schema, not at all, or with the m2m prefix.
fn is_attribute(field: &FieldDef, attribute: &Attr<'_>) -> bool {
    let space = match attribute.space {
        XmlNamespace::None | XmlNamespace::M2m => true,
        XmlNamespace::Xmime => field.namespace == Namespace::Xmime,
        XmlNamespace::Xsi | XmlNamespace::Foreign(_) => false,
    };
    space && field.name == attribute.name
}

/// Ignores xsi:type, which is evaluated elsewhere, and hints about the location of schemas.
fn ignore_xsi(attribute: &Attr<'_>) -> Result<(), Refusal> {
    match attribute.name {
        "type" | "schemaLocation" | "noNamespaceSchemaLocation" => Ok(()),
        other => Err(reject(&format!("xsi:{other}"), "is not supported")),
    }
}

/// Formats a name for an error message, including its namespace only if that is foreign.
fn shown<'n>(space: &XmlNamespace, name: &'n str) -> Cow<'n, str> {
    match space {
        XmlNamespace::None | XmlNamespace::M2m => name.into(),
        space => format!("{{{}}}{name}", space.uri()).into(),
    }
}

fn xml_name(name: &str) -> Result<String, Refusal> {
    if is_ncname(name) { Ok(name.to_owned()) } else { Err(reject(name, "not a valid XML name")) }
}
