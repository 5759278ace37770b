//! Streams documents with long lists, so that a large collection is never held in memory.
//!
//! Both encoders write the document as usual and report where its lists end. The text after each list is held back
//! until all its entries have been written. The concatenated chunks are therefore byte-identical to the complete
//! document, except that XML writes an empty list with a separate end tag.

use crate::{Format, Style, json, schema, xml};
use banyan_model::{Body, Representation, Value, tables::FieldDef, value::NamedReference};
use bytes::Bytes;

/// A body that contains lists.
#[derive(Clone, Copy)]
pub(crate) enum ListHolder<'a> {
    Representation(&'a Representation),
    /// A single list attribute.
    Attribute(&'static FieldDef, &'a Value),
}

/// The insertion point at the end of an encoded list, before its end tag or bracket.
pub(crate) struct ListGap {
    pub(crate) list: &'static str,
    pub(crate) at: usize,
    /// True if the list has entries.
    pub(crate) any: bool,
}

/// A document that is being streamed. Its lists must be written in document order, which is the same in both editions.
#[derive(Debug)]
pub struct OpenDocument {
    style: Style,
    /// For each list: its name, whether it has entries yet, and the text between it and the next list.
    lists: Vec<(&'static str, bool, Bytes)>,
    /// Index of the open list.
    at: usize,
}

impl OpenDocument {
    /// Starts a document with the entries of the first list in `body`, and returns the first chunk to send. Returns
    /// `None` if the body is not a document with lists.
    pub fn begin(style: impl Into<Style>, body: &Body) -> Option<(OpenDocument, Bytes)> {
        let style = style.into();
        let listed = match body {
            Body::Representation(whole) => ListHolder::Representation(whole),
            Body::Attribute { name, value } => ListHolder::Attribute(schema::attribute(name)?, value),
            _ => return None,
        };
        let (text, gaps) = match style.format {
            Format::Xml => xml::encode::open(style.edition, listed),
            Format::Json => json::encode::open(style.edition, listed),
        };
        let text = Bytes::from(text);
        let ends = gaps.iter().skip(1).map(|gap| gap.at).chain([text.len()]);
        let lists = gaps.iter().zip(ends).map(|(gap, end)| (gap.list, gap.any, text.slice(gap.at..end)));
        let first = gaps.first()?.at;
        Some((OpenDocument { style, lists: lists.collect(), at: 0 }, text.slice(..first)))
    }

    /// Encodes additional entries of a list. The result is empty if the document has no such list, for example because
    /// the edition lacks it. Returns `None` if the list is already closed.
    pub fn entries(&mut self, list: &str, entries: &[NamedReference]) -> Option<Bytes> {
        let Some(at) = self.lists.iter().position(|(known, ..)| *known == list) else {
            return Some(Bytes::new());
        };
        let between = self.lists.get(self.at..at)?;
        let mut text: Vec<u8> = between.iter().flat_map(|(_, _, after)| after.iter().copied()).collect();
        self.at = at;
        let (_, any, _) = &mut self.lists[at];
        let first = !*any;
        *any |= !entries.is_empty();
        let text_of_entries = match self.style.format {
            Format::Xml => xml::encode::entries(self.style.edition, entries),
            Format::Json => json::encode::entries(self.style.edition, entries, first),
        };
        text.extend_from_slice(text_of_entries.as_bytes());
        Some(text.into())
    }

    /// Returns the final chunk of the document.
    pub fn end(self) -> Bytes {
        self.lists.iter().skip(self.at).flat_map(|(_, _, after)| after.iter().copied()).collect()
    }
}
