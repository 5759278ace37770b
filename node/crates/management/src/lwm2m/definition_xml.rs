//! Reads object definitions in the XML format of the OMA registry (`LWM2M.xsd`), in which vendors also publish theirs.
//!
//! Only the elements that Banyan uses are validated. Entities from a DOCTYPE are never expanded.

use super::{DataType, ObjectDefinition, ResourceDefinition, data_type::excerpt};
use banyan_codec::internal::{EncodedText, Evidence};
use encoding_rs::{Encoding, UTF_8};
use quick_xml::{
    escape::resolve_xml_entity,
    events::{BytesStart, Event},
};
use std::collections::{BTreeMap, BTreeSet};

const DEPTH_MAX: usize = 32;
/// Maximum length of a name, in bytes.
const NAME_MAX: usize = 255;
/// Maximum length of a unit or a version, in bytes.
const UNIT_MAX: usize = 64;

/// Error in an XML file of object definitions.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {cause}")]
pub struct DefinitionError {
    line: usize,
    cause: String,
}

impl ObjectDefinition {
    /// Reads all objects in an XML file.
    ///
    /// # Errors
    /// [`DefinitionError`].
    pub fn read_xml(bytes: &[u8]) -> Result<Vec<ObjectDefinition>, DefinitionError> {
        let encoded = EncodedText::of_file(bytes, None, || declared_encoding(bytes));
        let root = Element::read(&encoded.decode_lossy())?;
        if root.name != "LWM2M" {
            return Err(root.error(format!("the root element is {}; expected LWM2M", excerpt(&root.name))));
        }
        root.required("Object")?;
        let mut ids = BTreeSet::new();
        let unique = |element: &Element| match object(element)? {
            object if encoded.evidence == Evidence::Missing && !is_ascii(&object) => {
                let cause = "unknown text encoding; save the file as UTF-8, or name its encoding in the XML declaration";
                Err(element.error(cause.to_owned()))
            }
            object if ids.insert(object.id) => Ok(object),
            object => Err(element.error(format!("object {} is defined twice", object.id))),
        };
        root.all("Object").map(unique).collect()
    }
}

fn object(element: &Element) -> Result<ObjectDefinition, DefinitionError> {
    let object_id = element.required("ObjectID")?;
    let id = object_id.parse_id("ObjectID", &object_id.text)?;
    let mut resources = BTreeMap::new();
    for item in &element.required("Resources")?.children {
        if item.name != "Item" {
            return Err(item.error(format!("Resources contains {}; expected Item", excerpt(&item.name))));
        }
        let id = item.parse_id("ID of an Item", &item.id)?;
        if resources.insert(id, resource(item)?).is_some() {
            return Err(item.error(format!("resource {id} is defined twice")));
        }
    }
    let version = element.optional_text("ObjectVersion", UNIT_MAX)?;
    Ok(ObjectDefinition {
        id,
        name: element.required("Name")?.words(NAME_MAX)?,
        version: if version.is_empty() { "1.0".to_owned() } else { version },
        is_multiple: is_multiple(element)?,
        resources,
    })
}

fn resource(item: &Element) -> Result<ResourceDefinition, DefinitionError> {
    let operations = item.choice("Operations", &["R", "W", "RW", "E"])?;
    let mut data_type = None;
    if operations != "E" {
        item.required("Type")?;
        data_type = DataType::named(item.choice("Type", &DataType::ALL.map(DataType::name))?);
    }
    Ok(ResourceDefinition {
        name: item.required("Name")?.words(NAME_MAX)?,
        unit: item.optional_text("Units", UNIT_MAX)?,
        is_multiple: is_multiple(item)?,
        data_type,
        operations: operations.to_owned(),
    })
}

fn is_multiple(element: &Element) -> Result<bool, DefinitionError> {
    Ok(element.choice("MultipleInstances", &["Single", "Multiple"])? == "Multiple")
}

fn is_ascii(object: &ObjectDefinition) -> bool {
    let texts = object.resources.values().flat_map(|resource| [&resource.name, &resource.unit]);
    texts.chain([&object.name, &object.version]).all(|text| text.is_ascii())
}

/// Returns the encoding in the XML declaration. A declaration that is readable as ASCII cannot be in UTF-16.
fn declared_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    let text = String::from_utf8_lossy(bytes);
    let Ok(Event::Decl(declaration)) = quick_xml::Reader::from_str(&text).read_event() else { return None };
    let label = declaration.encoding()?.ok()?;
    Encoding::for_label(label.as_bytes()).filter(|encoding| encoding.output_encoding() != UTF_8)
}

/// An element with its line and its `ID` attribute, both of which [`crate::document::Element`] drops.
#[derive(Default)]
struct Element {
    line: usize,
    name: String,
    id: String,
    text: String,
    children: Vec<Element>,
}

impl Element {
    fn read(text: &str) -> Result<Element, DefinitionError> {
        let mut reader = quick_xml::Reader::from_str(text);
        reader.config_mut().expand_empty_elements = true;
        // Vendors leave a bare `&` in descriptions.
        reader.config_mut().allow_dangling_amp = true;
        let mut ancestors = Vec::new();
        let mut current = Element::default();
        let mut line = 1;
        loop {
            let error = move |cause| DefinitionError { line, cause };
            let syntax = |why: quick_xml::Error| {
                let why: String =
                    why.to_string().chars().filter(|c| !c.is_control()).take(NAME_MAX).collect();
                error(format!("the XML is not well-formed: {why}"))
            };
            let start = reader.buffer_position() as usize;
            match reader.read_event().map_err(syntax)? {
                Event::Start(_) if ancestors.len() == DEPTH_MAX => {
                    return Err(error(format!("the XML has more than {DEPTH_MAX} levels of nesting")));
                }
                Event::Start(tag) => {
                    ancestors
                        .push(std::mem::replace(&mut current, Element::open(&tag, line).map_err(syntax)?));
                }
                Event::End(_) => {
                    let closed = std::mem::replace(&mut current, ancestors.pop().unwrap_or_default());
                    current.children.push(closed);
                }
                Event::Text(text) => current.text.push_str(&text.xml10_content()),
                Event::CData(text) => current.text.push_str(&text.xml10_content()),
                Event::GeneralRef(name) => match name.resolve_char_ref().map_err(syntax)? {
                    Some(character) => current.text.push(character),
                    None => match resolve_xml_entity(&name) {
                        Some(text) => current.text.push_str(text),
                        None if current.name.starts_with("Description") => {}
                        None => {
                            return Err(error(format!("unknown entity {}; write its text", excerpt(&name))));
                        }
                    },
                },
                Event::Eof => break,
                _ => {}
            }
            let event = text.as_bytes().get(start..reader.buffer_position() as usize).unwrap_or_default();
            line += event.iter().filter(|byte| **byte == b'\n').count();
        }
        if !ancestors.is_empty() {
            return Err(current.error(format!("the file ends before {} is closed", excerpt(&current.name))));
        }
        if let Some(second) = current.children.get(1) {
            return Err(second.error("the XML has a second root element; use separate files".to_owned()));
        }
        let cause = "the file has no XML element; expected LWM2M".to_owned();
        current.children.pop().ok_or(DefinitionError { line: 1, cause })
    }

    fn open(tag: &BytesStart<'_>, line: usize) -> Result<Element, quick_xml::Error> {
        let id = tag.try_get_attribute("ID")?.map(|id| id.value.to_string()).unwrap_or_default();
        Ok(Element { line, name: tag.local_name().into_inner().to_owned(), id, ..Element::default() })
    }

    fn error(&self, cause: String) -> DefinitionError {
        DefinitionError { line: self.line, cause }
    }

    fn all(&self, name: &'static str) -> impl Iterator<Item = &Element> {
        self.children.iter().filter(move |child| child.name == name)
    }

    fn required(&self, name: &'static str) -> Result<&Element, DefinitionError> {
        self.optional(name)?.ok_or_else(|| self.error(format!("{} has no {name} element", self.name)))
    }

    /// Returns the first child with this name. Only `Object` may be repeated.
    fn optional(&self, name: &'static str) -> Result<Option<&Element>, DefinitionError> {
        match self.all(name).nth(1).filter(|_| name != "Object") {
            Some(second) => Err(second.error(format!("{} has a second {name} element", self.name))),
            None => Ok(self.all(name).next()),
        }
    }

    fn optional_text(&self, name: &'static str, bytes_max: usize) -> Result<String, DefinitionError> {
        self.optional(name)?.map_or(Ok(String::new()), |child| child.words(bytes_max))
    }

    /// Returns the text as one line, without characters that the tree cannot store.
    fn words(&self, bytes_max: usize) -> Result<String, DefinitionError> {
        let is_separator =
            |c: char| c.is_whitespace() || c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}');
        let text =
            self.text.split(is_separator).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
        if text.len() > bytes_max {
            return Err(self.error(format!("{} is longer than {bytes_max} bytes", self.name)));
        }
        Ok(text)
    }

    /// Returns the choice that a child contains; empty if the child is empty or missing.
    fn choice(&self, name: &'static str, choices: &[&'static str]) -> Result<&'static str, DefinitionError> {
        let Some(child) = self.optional(name)? else { return Ok("") };
        let text = child.words(NAME_MAX)?;
        choices.iter().copied().chain([""]).find(|choice| choice.eq_ignore_ascii_case(&text)).ok_or_else(
            || {
                child.error(format!(
                    "invalid {name} {}; expected one of {}",
                    excerpt(&text),
                    choices.join(", ")
                ))
            },
        )
    }

    fn parse_id(&self, what: &str, text: &str) -> Result<u16, DefinitionError> {
        text.trim().parse().ok().filter(|id| *id != u16::MAX).ok_or_else(|| {
            self.error(format!("{} is not a valid {what}; expected 0 to 65534", excerpt(text.trim())))
        })
    }
}
