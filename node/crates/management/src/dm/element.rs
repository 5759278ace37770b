//! A SyncML element, which models every message in both XML and WBXML.

use super::wbxml;
use crate::document::{self, DocumentError};
use quick_xml::escape::partial_escape;

/// Sentinel placed around a value while XML is parsed, so that its leading and trailing white space is preserved. A
/// large object may be split at a space.
const GUARD: char = '\u{e000}';

/// An element with its content or its children.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Element {
    pub(super) name: String,
    /// Text, or arbitrary bytes in WBXML.
    pub(super) content: Vec<u8>,
    pub(super) children: Vec<Element>,
}

impl Element {
    /// Returns an element with text.
    pub(super) fn leaf(name: &str, content: impl AsRef<[u8]>) -> Element {
        Element { name: name.to_owned(), content: content.as_ref().to_owned(), children: Vec::new() }
    }

    /// Returns an element with children.
    pub(super) fn branch(name: &str, children: impl Into<Vec<Element>>) -> Element {
        Element { name: name.to_owned(), content: Vec::new(), children: children.into() }
    }

    /// Returns the first element at a path such as `Source/LocURI`.
    pub(super) fn at(&self, path: &str) -> Option<&Element> {
        path.split('/')
            .try_fold(self, |element, name| element.children.iter().find(|child| child.name == name))
    }

    /// Returns the text at a path; empty if there is none.
    pub(super) fn text(&self, path: &str) -> String {
        self.at(path)
            .map_or_else(String::new, |found| String::from_utf8_lossy(&found.content).trim().to_owned())
    }

    /// Returns the number at a path.
    pub(super) fn number<N: std::str::FromStr>(&self, path: &str) -> Option<N> {
        self.text(path).parse().ok()
    }

    /// Reads a message in XML.
    pub(super) fn read_xml(text: &str) -> Result<Element, DocumentError> {
        let guarded = text.replace("<Data>", &format!("<Data>{GUARD}"));
        let guarded = guarded.replace("</Data>", &format!("{GUARD}</Data>"));
        document::Element::read(&guarded).map(Element::from)
    }

    /// Writes a message in XML, without a declaration. Characters that XML does not allow become spaces.
    pub(super) fn write_xml(&self, text: &mut String) {
        let namespace = match self.name.as_str() {
            "SyncML" => " xmlns=\"SYNCML:SYNCML1.2\"",
            name if wbxml::is_meta(name) => " xmlns=\"syncml:metinf\"",
            _ => "",
        };
        text.extend(["<", &self.name, namespace]);
        if self.content.is_empty() && self.children.is_empty() {
            text.push_str("/>");
            return;
        }
        text.push('>');
        let content = String::from_utf8_lossy(&self.content);
        let is_forbidden = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r');
        let content = partial_escape(&*content).replace(is_forbidden, " ");
        // Devices built on the SyncML Reference Toolkit fail on numeric entities.
        text.push_str(&content.replace("&#13;", "\r"));
        self.children.iter().for_each(|child| child.write_xml(text));
        text.extend(["</", &self.name, ">"]);
    }
}

impl From<document::Element> for Element {
    fn from(element: document::Element) -> Element {
        Element {
            name: element.name,
            content: element.text.replace(GUARD, "").into_bytes(),
            children: element.children.into_iter().map(Element::from).collect(),
        }
    }
}
