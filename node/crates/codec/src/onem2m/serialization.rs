//! XML and CBOR (docs/standard/onem2m/requests.md 4; docs/decisions/0107).
//!
//! A binding converts a document to JSON when it arrives, and from JSON when it leaves, so all other code handles only JSON.

mod cbor;
mod schema;
mod xml_reader;
mod xml_writer;

use super::Specializations;
use banyan_model::Refusal;
use bytes::Bytes;
use data_encoding::HEXLOWER_PERMISSIVE;
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;
use std::fmt::{self, Write};

/// Maximum nesting depth of a document that is converted.
const DEPTH_MAX: usize = 64;

/// The encoding of a document.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Serialization {
    /// JSON.
    #[default]
    Json,
    /// XML in UTF-8.
    Xml,
    /// CBOR, with the structure of JSON.
    Cbor,
    /// CBOR as hexadecimal text, which the clients of Mobius send and expect.
    HexCbor,
}

/// A JSON value that keeps the order of its members and the digits of its numbers.
#[derive(Clone, PartialEq, Debug)]
enum Node {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Serialization {
    /// Returns the serialization with this name, such as `xml`, or with a media type or subprotocol that ends with it.
    pub fn named(text: &str) -> Option<Serialization> {
        if text.starts_with("application/json;") {
            return Some(Serialization::Json);
        }
        let name = text.split(';').next()?.trim().rsplit(['/', '+', '.']).next()?;
        let all = [Serialization::Json, Serialization::Xml, Serialization::Cbor, Serialization::HexCbor];
        all.into_iter().find(|known| known.id().eq_ignore_ascii_case(name))
    }

    /// Returns the name that [`Serialization::named`] reads.
    pub fn id(self) -> &'static str {
        if self == Serialization::HexCbor { "cbor-hex" } else { self.name() }
    }

    /// Returns the name in the standard: `json`, `xml` or `cbor`.
    pub fn name(self) -> &'static str {
        self.media_type().trim_start_matches("application/")
    }

    /// Returns the media type.
    pub fn media_type(self) -> &'static str {
        match self {
            Serialization::Json => "application/json",
            Serialization::Xml => "application/xml",
            Serialization::Cbor | Serialization::HexCbor => "application/cbor",
        }
    }

    /// Returns the form of CBOR that a document has, or any other serialization unchanged. No CBOR map starts with a digit.
    #[must_use]
    pub fn of_document(self, document: &[u8]) -> Serialization {
        match (self, document.first()) {
            (Serialization::Cbor | Serialization::HexCbor, Some(first)) if first.is_ascii_hexdigit() => {
                Serialization::HexCbor
            }
            (Serialization::HexCbor, Some(_)) => Serialization::Cbor,
            _ => self,
        }
    }

    /// Converts a document to JSON. `added` has the types of the custom attributes in an XML document.
    ///
    /// # Errors
    /// The document is malformed, or has a value that JSON cannot represent.
    pub fn to_json(self, document: Bytes, added: &Specializations) -> Result<Bytes, Refusal> {
        let node = match self {
            Serialization::Json => return Ok(document),
            _ if document.is_empty() => return Ok(document),
            Serialization::Xml => xml_reader::read(&document, added)?,
            Serialization::Cbor => cbor::read(&document)?,
            Serialization::HexCbor => {
                let bytes = HEXLOWER_PERMISSIVE.decode(document.trim_ascii());
                cbor::read(&bytes.map_err(|_| {
                    Refusal::attribute("body", "is neither CBOR nor CBOR in hexadecimal digits")
                })?)?
            }
        };
        Ok(node.to_string().into())
    }

    /// Converts JSON, and returns the result with its serialization. A primitive gets the root element `primitive` in XML.
    /// The result remains JSON if it cannot be converted, such as a text with control characters to XML.
    pub fn from_json(self, json: String, primitive: Option<&str>) -> (Serialization, Bytes) {
        let node = || Node::parse(serde_json::from_str(&json).ok()?, DEPTH_MAX);
        let converted = match self {
            Serialization::Json => None,
            Serialization::Xml => {
                node().and_then(|node| xml_writer::write(&node, primitive)).map(String::into_bytes)
            }
            Serialization::Cbor => node().and_then(|node| cbor::write(&node)),
            Serialization::HexCbor => node()
                .and_then(|node| cbor::write(&node))
                .map(|bytes| HEXLOWER_PERMISSIVE.encode(&bytes).into_bytes()),
        };
        converted.map_or_else(|| (Serialization::Json, json.into()), |bytes| (self, bytes.into()))
    }
}

impl Node {
    fn parse(raw: &RawValue, depth: usize) -> Option<Node> {
        let text = raw.get();
        let inner = |raw| Node::parse(raw, depth.checked_sub(1)?);
        Some(match text.as_bytes().first()? {
            b'n' => Node::Null,
            b't' | b'f' => Node::Bool(text == "true"),
            b'"' => Node::Text(serde_json::from_str(text).ok()?),
            b'[' => Node::List(
                serde_json::from_str::<Vec<&RawValue>>(text)
                    .ok()?
                    .into_iter()
                    .map(inner)
                    .collect::<Option<_>>()?,
            ),
            b'{' => {
                let Members(members) = serde_json::from_str(text).ok()?;
                Node::Map(
                    members
                        .into_iter()
                        .map(|(name, raw)| Some((name, inner(raw)?)))
                        .collect::<Option<_>>()?,
                )
            }
            _ => Node::Number(text.to_owned()),
        })
    }
}

/// Writes JSON.
impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text: &str| serde_json::Value::from(text);
        let separator = |index: usize| if index == 0 { "" } else { "," };
        match self {
            Node::Null => f.write_str("null"),
            Node::Bool(truth) => truth.fmt(f),
            Node::Number(digits) => f.write_str(digits),
            Node::Text(text) => quoted(text).fmt(f),
            Node::List(items) => {
                f.write_char('[')?;
                items
                    .iter()
                    .enumerate()
                    .try_for_each(|(index, item)| write!(f, "{}{item}", separator(index)))?;
                f.write_char(']')
            }
            Node::Map(members) => {
                f.write_char('{')?;
                for (index, (name, value)) in members.iter().enumerate() {
                    write!(f, "{}{}:{value}", separator(index), quoted(name))?;
                }
                f.write_char('}')
            }
        }
    }
}

/// The members of a JSON object, in their order.
#[derive(Default)]
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Members<'de>, D::Error> {
        deserializer.deserialize_map(Members::default())
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Members<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Members<'de>, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests;
