//! Tokenizes XML with quick-xml, checking well-formedness and limits and resolving namespaces. Malicious input is
//! rejected here.

use crate::{
    Limits,
    interface::is_utf8,
    lexical::{is_blank, is_xml_text},
    schema::{M2M, XMIME, XML, XMLNS, XSI},
};
use banyan_model::{Refusal, StatusCode};
use quick_xml::{
    XmlVersion,
    events::{BytesDecl, BytesRef, BytesStart, Event, attributes::Attribute},
};
use std::{borrow::Cow, sync::Arc};

/// Maximum number of namespace declarations in scope. Every prefix lookup scans them.
const DECLARATIONS_MAX: usize = 64;

/// A namespace; the known ones have their own variants.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum XmlNamespace {
    None,
    M2m,
    Xmime,
    Xsi,
    Foreign(Arc<str>),
}

impl XmlNamespace {
    fn of(uri: &str) -> XmlNamespace {
        match uri {
            "" => XmlNamespace::None,
            M2M => XmlNamespace::M2m,
            XMIME => XmlNamespace::Xmime,
            XSI => XmlNamespace::Xsi,
            other => XmlNamespace::Foreign(other.into()),
        }
    }

    pub(crate) fn uri(&self) -> &str {
        match self {
            XmlNamespace::None => "",
            XmlNamespace::M2m => M2M,
            XmlNamespace::Xmime => XMIME,
            XmlNamespace::Xsi => XSI,
            XmlNamespace::Foreign(uri) => uri,
        }
    }
}

/// A start tag. [`Reader::attributes`] reads its attributes.
pub(crate) struct Tag<'a> {
    start: BytesStart<'a>,
    pub(crate) space: XmlNamespace,
    /// True if the tag has attributes other than namespace declarations.
    has_others: bool,
}

impl Tag<'_> {
    /// Returns the name without its prefix.
    pub(crate) fn name(&self) -> &str {
        self.start.local_name().into_inner()
    }

    /// Returns the name with its prefix.
    pub(crate) fn qualified_name(&self) -> &str {
        self.start.name().into_inner()
    }
}

/// An attribute other than a namespace declaration.
pub(crate) struct Attr<'t> {
    pub(crate) space: XmlNamespace,
    pub(crate) name: &'t str,
    pub(crate) value: Cow<'t, str>,
}

pub(crate) enum Token<'a> {
    Start(Tag<'a>),
    Text(Cow<'a, str>),
    End,
    Eof,
}

pub(crate) struct Reader<'a> {
    inner: quick_xml::Reader<&'a [u8]>,
    limits: Limits,
    started: bool,
    elements: usize,
    /// Prefixes ("" for the default) and their namespaces, the innermost last.
    scope: Vec<(Box<str>, XmlNamespace)>,
    /// Length of `scope` before each open element.
    open: Vec<usize>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(text: &'a str, limits: &Limits) -> Reader<'a> {
        let mut inner = quick_xml::Reader::from_str(text);
        let config = inner.config_mut();
        config.expand_empty_elements = true;
        config.check_comments = true;
        Reader { inner, limits: *limits, started: false, elements: 0, scope: Vec::new(), open: Vec::new() }
    }

    /// Returns the next significant token. After the root's end tag only white space and comments are allowed.
    pub(crate) fn next(&mut self) -> Result<Token<'a>, Refusal> {
        loop {
            let event = self.inner.read_event().map_err(|e| self.ill_formed(e))?;
            let first = !std::mem::replace(&mut self.started, true);
            match event {
                Event::Start(start) => return self.start(start).map(Token::Start),
                Event::End(_) => {
                    self.scope.truncate(self.open.pop().unwrap_or_default());
                    return Ok(Token::End);
                }
                Event::Text(text) => return self.text(text.xml10_content()),
                Event::CData(text) => return self.text(text.xml10_content()),
                Event::GeneralRef(reference) => {
                    let text = self.reference(&reference)?;
                    return self.text(text);
                }
                Event::Comment(_) => {}
                Event::Decl(declaration) if first => self.declaration(&declaration)?,
                Event::Decl(_) => {
                    return Err(self.ill_formed("the XML declaration must be at the start of the document"));
                }
                Event::PI(_) => return Err(self.ill_formed("processing instructions are not allowed")),
                Event::DocType(_) => return Err(self.ill_formed("DOCTYPE is not allowed")),
                Event::Eof if self.open.is_empty() => return Ok(Token::Eof),
                Event::Eof => return Err(self.ill_formed("the document ends inside an element")),
                // Never occurs: expand_empty_elements turns it into Start and End.
                Event::Empty(_) => return Err(self.ill_formed("unexpected empty element")),
            }
        }
    }

    /// Returns the offset in the text after the last token.
    pub(crate) fn position(&self) -> usize {
        usize::try_from(self.inner.buffer_position()).unwrap_or(usize::MAX)
    }

    /// Visits the attributes of a tag, except for namespace declarations. Values are normalized and references are
    /// resolved.
    pub(crate) fn attributes<'t>(
        &self,
        tag: &'t Tag<'_>,
        mut visit: impl FnMut(Attr<'t>) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        if !tag.has_others {
            return Ok(());
        }
        for attribute in tag.start.attributes().with_checks(false) {
            let attribute = attribute.map_err(|e| self.ill_formed(e))?;
            if declared_prefix(&attribute).is_some() {
                continue;
            }
            let (local, prefix) = attribute.key.decompose();
            let space = match prefix {
                // The default namespace does not apply to attributes.
                None => XmlNamespace::None,
                Some(prefix) => self.resolve(prefix.into_inner())?,
            };
            visit(Attr { space, name: local.into_inner(), value: self.attribute_value(&attribute)? })?;
        }
        Ok(())
    }

    fn start(&mut self, start: BytesStart<'a>) -> Result<Tag<'a>, Refusal> {
        let limits = self.limits;
        self.elements += 1;
        if self.elements > limits.elements_max {
            return Err(self.ill_formed(format_args!("more than {} elements", limits.elements_max)));
        }
        if self.open.len() >= limits.depth_max {
            return Err(self.ill_formed(format_args!("elements nested deeper than {}", limits.depth_max)));
        }
        self.open.push(self.scope.len());
        let has_others = self.declare(&start)?;
        let prefix = start.name().decompose().1.map_or("", |prefix| prefix.into_inner());
        let space = self.resolve(prefix)?;
        Ok(Tag { start, space, has_others })
    }

    /// Adds a tag's namespace declarations to the scope and checks its attribute count. Returns true if the tag has
    /// other attributes.
    fn declare(&mut self, start: &BytesStart<'_>) -> Result<bool, Refusal> {
        let mut has_others = false;
        if is_blank(start.attributes_raw()) {
            return Ok(has_others);
        }
        let mut count = 0;
        // The check for duplicates compares each attribute with all before it; the limit keeps that cheap.
        for attribute in start.attributes() {
            let attribute = attribute.map_err(|e| self.ill_formed(e))?;
            count += 1;
            if count > self.limits.attributes_max {
                let most = self.limits.attributes_max;
                return Err(self.ill_formed(format_args!("more than {most} attributes in one element")));
            }
            let Some(prefix) = declared_prefix(&attribute) else {
                has_others = true;
                continue;
            };
            let uri = self.attribute_value(&attribute)?;
            let lawful = match prefix {
                "xml" => uri == XML,
                "xmlns" => false,
                "" => uri != XML && uri != XMLNS,
                _ => !uri.is_empty() && uri != XML && uri != XMLNS,
            };
            if !lawful {
                return Err(self.ill_formed(format_args!("prefix '{prefix}' cannot be bound to '{uri}'")));
            }
            if self.scope.len() >= DECLARATIONS_MAX {
                return Err(self.ill_formed(format_args!("more than {DECLARATIONS_MAX} namespaces in scope")));
            }
            self.scope.push((prefix.into(), XmlNamespace::of(&uri)));
        }
        Ok(has_others)
    }

    fn resolve(&self, prefix: &str) -> Result<XmlNamespace, Refusal> {
        match self.scope.iter().rev().find(|(declared, _)| **declared == *prefix) {
            Some((_, space)) => Ok(space.clone()),
            None if prefix.is_empty() => Ok(XmlNamespace::None),
            None if prefix == "xml" => Ok(XmlNamespace::of(XML)),
            None => Err(self.ill_formed(format_args!("prefix '{prefix}' is not declared"))),
        }
    }

    fn attribute_value<'t>(&self, attribute: &Attribute<'t>) -> Result<Cow<'t, str>, Refusal> {
        if attribute.value.contains('<') {
            return Err(self.ill_formed("unescaped '<' in an attribute value"));
        }
        let value = attribute.normalized_value(XmlVersion::Implicit1_0).map_err(|e| self.ill_formed(e))?;
        if !is_xml_text(&value) {
            return Err(self.ill_formed("found a character that XML does not allow"));
        }
        Ok(value)
    }

    fn text(&self, text: Cow<'a, str>) -> Result<Token<'a>, Refusal> {
        if !is_xml_text(&text) {
            return Err(self.ill_formed("found a character that XML does not allow"));
        }
        if self.open.is_empty() && !is_blank(&text) {
            return Err(self.ill_formed("text outside of the root element"));
        }
        Ok(Token::Text(text))
    }

    fn reference(&self, reference: &BytesRef<'a>) -> Result<Cow<'a, str>, Refusal> {
        if let Some(c) = reference.resolve_char_ref().map_err(|e| self.ill_formed(e))? {
            return Ok(c.to_string().into());
        }
        let text = match &**reference {
            "amp" => "&",
            "lt" => "<",
            "gt" => ">",
            "quot" => "\"",
            "apos" => "'",
            other => {
                return Err(self.ill_formed(format_args!(
                    "entity '{other}' is not allowed; only the five predefined entities are supported"
                )));
            }
        };
        Ok(text.into())
    }

    fn declaration(&self, declaration: &BytesDecl<'_>) -> Result<(), Refusal> {
        let version = declaration.version().map_err(|e| self.ill_formed(e))?;
        if version != "1.0" {
            return Err(
                self.ill_formed(format_args!("unsupported XML version {version}; only 1.0 is supported"))
            );
        }
        if let Some(encoding) = declaration.encoding() {
            let encoding = encoding.map_err(|e| self.ill_formed(e))?;
            if !is_utf8(&encoding) {
                return Err(
                    self.ill_formed(format_args!("unsupported encoding {encoding}; only UTF-8 is supported"))
                );
            }
        }
        Ok(())
    }

    /// Creates the error for a body that is not acceptable XML.
    pub(crate) fn ill_formed(&self, why: impl std::fmt::Display) -> Refusal {
        let at = self.inner.buffer_position();
        Refusal::new(StatusCode::BadRequest, format!("not well-formed XML at byte {at}: {why}"))
    }
}

/// Returns the prefix that an attribute declares, if it is a namespace declaration.
fn declared_prefix<'t>(attribute: &Attribute<'t>) -> Option<&'t str> {
    match attribute.key.into_inner() {
        "xmlns" => Some(""),
        other => other.strip_prefix("xmlns:"),
    }
}
