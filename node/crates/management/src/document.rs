//! A lenient parser for the XML that devices send, which may have undeclared prefixes and characters that XML does not
//! allow.
//!
//! Only local names are significant. The parser rejects entities other than the five predefined ones, DOCTYPE,
//! processing instructions, and documents that are too deep or have too many elements.

use quick_xml::{
    escape::resolve_xml_entity,
    events::{BytesRef, BytesStart, Event, attributes::Attribute},
};

const DEPTH_MAX: usize = 64;
/// Number of elements allowed in a document of any size.
const ELEMENTS_MAX: usize = 10_000;
/// A larger document may have one element per this many bytes. A data model listing needs about 30 bytes per element.
const ELEMENT_BYTES_MIN: usize = 24;

/// An element with its text and children. Attributes other than `xsi:type` are dropped.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Element {
    /// Name without prefix.
    pub name: String,
    /// Text without the white space around it.
    pub text: String,
    /// The `xsi:type` without its prefix; may be empty.
    pub kind: String,
    /// The child elements.
    pub children: Vec<Element>,
}

/// Error from parsing a document.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DocumentError {
    /// The text is not well-formed.
    #[error("the XML is not well-formed: {0}")]
    Syntax(String),
    /// The document contains a forbidden construct.
    #[error("{0} is not allowed in the XML")]
    Forbidden(&'static str),
    /// The document exceeds a size limit.
    #[error("the XML has more than {0}")]
    TooMuch(&'static str),
}

impl Element {
    /// Reads a document and returns its root.
    ///
    /// # Errors
    /// [`DocumentError`].
    pub fn read(text: &str) -> Result<Element, DocumentError> {
        let mut reader = quick_xml::Reader::from_str(text.trim_start_matches('\u{feff}').trim_start());
        reader.config_mut().expand_empty_elements = true;
        let syntax = |error: quick_xml::Error| DocumentError::Syntax(error.to_string());
        // The root becomes a child of this placeholder.
        let mut open = vec![Element::default()];
        let mut elements = 0;
        let elements_max = ELEMENTS_MAX.max(text.len() / ELEMENT_BYTES_MIN);
        loop {
            match reader.read_event().map_err(syntax)? {
                Event::Start(start) => {
                    elements += 1;
                    if elements > elements_max {
                        return Err(DocumentError::TooMuch("10,000 elements, most of them empty"));
                    }
                    if open.len() > DEPTH_MAX {
                        return Err(DocumentError::TooMuch("64 levels of nesting"));
                    }
                    let name = start.local_name().into_inner().to_owned();
                    open.push(Element { name, kind: kind(&start), ..Element::default() });
                }
                Event::End(_) => {
                    let Some(mut element) = open.pop() else { break };
                    element.text = element.text.trim().to_owned();
                    let Some(parent) = open.last_mut() else { break };
                    parent.children.push(element);
                }
                Event::Text(text) => add(&mut open, &text.xml10_content()),
                Event::CData(text) => add(&mut open, &text.xml10_content()),
                Event::GeneralRef(reference) => add(&mut open, &resolve(&reference)?),
                Event::Comment(_) | Event::Decl(_) => {}
                Event::PI(_) => return Err(DocumentError::Forbidden("a processing instruction")),
                Event::DocType(_) => return Err(DocumentError::Forbidden("DOCTYPE")),
                Event::Eof => break,
                Event::Empty(_) => return Err(DocumentError::Forbidden("an empty element")),
            }
        }
        match (open.pop().map(|root| root.children), open.is_empty()) {
            (Some(mut roots), true) if roots.len() == 1 => Ok(roots.remove(0)),
            _ => Err(DocumentError::Syntax("expected exactly one complete root element".to_owned())),
        }
    }

    /// Returns the first child with this name.
    pub fn child(&self, name: &str) -> Option<&Element> {
        self.children.iter().find(|child| child.name == name)
    }

    /// Returns the text of the first child with this name; empty if there is none.
    pub fn text_of(&self, name: &str) -> &str {
        self.child(name).map_or("", |child| child.text.as_str())
    }

    /// Returns the children with this name.
    pub fn children_named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Element> {
        self.children.iter().filter(move |child| child.name == name)
    }
}

/// Returns the local name in an attribute `type` with any prefix.
fn kind(start: &BytesStart<'_>) -> String {
    let is_type = |attribute: &Attribute<'_>| attribute.key.local_name().into_inner() == "type";
    let attribute = start.attributes().with_checks(false).flatten().find(is_type);
    let value = attribute.map(|attribute| attribute.value.to_string()).unwrap_or_default();
    value.rsplit(':').next().unwrap_or_default().trim().to_owned()
}

/// Adds text to the innermost element. Characters that the tree could not store become spaces.
fn add(open: &mut [Element], text: &str) {
    if let Some(element) = open.last_mut() {
        let is_allowed = |c: char| !c.is_control() || matches!(c, '\t' | '\n' | '\r');
        element.text.extend(text.chars().map(|c| if is_allowed(c) { c } else { ' ' }));
    }
}

fn resolve(reference: &BytesRef<'_>) -> Result<String, DocumentError> {
    match reference.resolve_char_ref() {
        Ok(Some(c)) => return Ok(c.to_string()),
        Ok(None) => {}
        // Some devices send characters that XML does not allow.
        Err(_) => return Ok(" ".to_owned()),
    }
    let text = resolve_xml_entity(reference).ok_or(DocumentError::Forbidden("an entity"))?;
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_ignored() {
        let text =
            "\u{feff}\n<soap-env:Envelope><x:Body> a &amp; <b/>\u{1}z&#2;</x:Body></soap-env:Envelope>";
        let read = Element::read(text).unwrap();
        assert_eq!((read.name.as_str(), read.text_of("Body")), ("Envelope", "a &  z"));
        assert!(read.child("Body").is_some_and(|body| body.child("b").is_some()));
    }

    #[test]
    fn a_whole_data_model_can_be_read() {
        let name = |n: usize| {
            let name = format!("<Name>Device.X.P{n}</Name><Writable>0</Writable>");
            format!("<ParameterInfoStruct>{name}</ParameterInfoStruct>")
        };
        let list = format!("<List>{}</List>", (0..10_000).map(name).collect::<String>());
        assert_eq!(Element::read(&list).unwrap().children.len(), 10_000);
    }

    #[test]
    fn a_malformed_or_oversized_document_is_rejected() {
        let deep = format!("{}{}", "<a>".repeat(70), "</a>".repeat(70));
        let wide = format!("<a>{}</a>", "<b/>".repeat(10_001));
        for text in
            ["", "<a>", "<a/><b/>", "text", "<!DOCTYPE a><a/>", "<a>&x;</a>", "<a><b></a>", &deep, &wide]
        {
            assert!(Element::read(text).is_err(), "{}", &text[..text.len().min(40)]);
        }
    }
}
