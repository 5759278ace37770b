//! The interface of the crate.

use crate::{
    edition::Edition,
    json,
    schema::{self, Root},
    xml,
};
use banyan_model::{
    Body, Refusal, Representation, ResourceType, StatusCode, Value,
    tables::{self, FieldDef},
    value::Struct,
};
use bytes::Bytes;

/// Hard limit on nesting depth, regardless of the configuration, because the parser is recursive.
const DEPTH_MAX: usize = 96;

/// Format of a representation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[allow(missing_docs)]
pub enum Format {
    Xml,
    Json,
}

impl Format {
    /// Returns the media type without parameters, for Content-Type and `xmime:contentType`.
    pub fn media_type(self) -> &'static str {
        match self {
            Format::Xml => "application/xml",
            Format::Json => "application/json",
        }
    }

    /// Returns the suffix of the format's entity tags.
    fn mark(self) -> &'static str {
        match self {
            Format::Xml => "xml",
            Format::Json => "json",
        }
    }

    /// Returns the format of a media type, ignoring parameters (`; charset=utf-8`) and case. `text/xml` counts as XML.
    /// Returns `None` for other types, which a contentInstances collection treats as raw content.
    pub fn from_media_type(text: &str) -> Option<Format> {
        let essence = text.split(';').next().unwrap_or_default().trim();
        if essence.eq_ignore_ascii_case("application/xml") || essence.eq_ignore_ascii_case("text/xml") {
            Some(Format::Xml)
        } else if essence.eq_ignore_ascii_case("application/json") {
            Some(Format::Json)
        } else {
            None
        }
    }
}

/// Returns the entity tag of a representation, with its quotes: the resource's eTag, and the format
/// (docs/standard/sources.md D-23). Raw content has one representation only and no suffix.
pub fn entity_tag(etag: &str, format: Option<Format>) -> String {
    match format {
        Some(format) => ["\"", etag, ".", format.mark(), "\""].concat(),
        None => ["\"", etag, "\""].concat(),
    }
}

/// Entity tag suffix for a gzip-compressed representation.
pub const GZIP_MARK: &str = ".gz";

/// True if a tag, without its quotes, belongs to a representation in another format.
pub fn is_of_other_format(tag: &str, format: Format) -> bool {
    let mark = tag.strip_suffix(GZIP_MARK).unwrap_or(tag).rsplit_once('.').map(|(_, mark)| mark);
    [Format::Xml, Format::Json].into_iter().any(|other| other != format && mark == Some(other.mark()))
}

/// Format and edition of an encoded document. A [`Format`] alone implies V2.1.1.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[allow(missing_docs)]
pub struct Style {
    pub format: Format,
    pub edition: Edition,
}

impl From<Format> for Style {
    fn from(format: Format) -> Style {
        Style { format, edition: Edition::default() }
    }
}

/// Limits on the cost of parsing a body. Each is checked during parsing, before memory is allocated for the excess.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Maximum body size in bytes. A larger body is rejected with `PayloadTooLarge`. Default 4 MiB.
    pub bytes_max: usize,
    /// Maximum nesting depth of elements (XML) or objects and arrays (JSON). Default 32; the tables need fewer than 16
    /// levels, and values above 96 count as 96.
    pub depth_max: usize,
    /// Maximum total number of elements (XML) or values (JSON). Default 65,536.
    pub elements_max: usize,
    /// Maximum number of attributes on one XML element, including namespace declarations. Default 64.
    pub attributes_max: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { bytes_max: 4 << 20, depth_max: 32, elements_max: 65_536, attributes_max: 64 }
    }
}

/// Kind of body that the reader accepts. The root element determines the type, so `Any` is sufficient for requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Expect {
    /// A resource, one attribute of a resource (partial addressing) or a message body, whichever the root names.
    #[default]
    Any,
    /// A representation of this type or a specialization of it. Any other root is malformed.
    Resource(ResourceType),
    /// The message body with this root element (`notify`, `errorInfo`, ...); another root is malformed.
    Message(&'static str),
}

impl Expect {
    /// Checks that a root is the expected one.
    pub(crate) fn admit(self, name: &str, root: Root) -> Result<(), Refusal> {
        let expected = match (self, root) {
            (Expect::Any, _) => return Ok(()),
            (Expect::Resource(expected), Root::Resource(found)) if is_a(found, expected) => return Ok(()),
            (Expect::Message(expected), Root::Message(found)) if found.root_element == expected => {
                return Ok(());
            }
            (Expect::Resource(expected), _) => expected.name(),
            (Expect::Message(expected), _) => expected,
        };
        Err(Refusal::attribute(name, format_args!("wrong root element; expected {expected}")))
    }
}

fn is_a(actual: ResourceType, expected: ResourceType) -> bool {
    actual == expected || actual.def().specialises == expected.name()
}

/// Content of a document.
pub(crate) enum DocumentContent {
    Representation(Representation),
    Attribute(&'static FieldDef, Value),
    Message(Struct),
}

/// Decodes a body. Never panics or fails: malformed input becomes [`Body::Malformed`], whose error (BAD_REQUEST, or
/// `PayloadTooLarge` above `bytes_max`) names the element, attribute or member and the expected value. An empty body is
/// [`Body::None`].
pub fn decode(format: Format, bytes: &[u8], limits: &Limits, expect: Expect) -> Body {
    if bytes.is_empty() {
        return Body::None;
    }
    match document(format, bytes, limits, expect) {
        Ok(DocumentContent::Representation(representation)) => Body::Representation(representation),
        Ok(DocumentContent::Attribute(field, value)) => {
            Body::Attribute { name: field.name.to_owned(), value }
        }
        Ok(DocumentContent::Message(message)) => Body::Message(message),
        Err(mut refusal) => {
            shorten(&mut refusal.info);
            Body::Malformed(refusal)
        }
    }
}

fn document(
    format: Format,
    bytes: &[u8],
    limits: &Limits,
    expect: Expect,
) -> Result<DocumentContent, Refusal> {
    if bytes.len() > limits.bytes_max {
        let most = limits.bytes_max;
        return Err(Refusal::new(
            StatusCode::PayloadTooLarge,
            format!("the body exceeds the limit of {most} bytes"),
        ));
    }
    // A byte order mark is valid before XML and tolerated before JSON.
    let bytes = bytes.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(bytes);
    let text = std::str::from_utf8(bytes)
        .map_err(|e| Refusal::new(StatusCode::BadRequest, format!("the body is not valid UTF-8: {e}")))?;
    let limits = Limits { depth_max: limits.depth_max.min(DEPTH_MAX), ..*limits };
    match format {
        Format::Xml => xml::decode::document(text, &limits, expect),
        Format::Json => json::decode::document(text, &limits, expect),
    }
}

/// Truncates and sanitizes an error message, which may quote names from the body.
pub(crate) fn shorten(info: &mut String) {
    const INFO_MAX: usize = 512;
    if info.len() > INFO_MAX {
        info.truncate(info.floor_char_boundary(INFO_MAX));
        info.push_str("...");
    }
    // The text may end up in a header, a log line or an XML document.
    if info.contains(char::is_control) {
        *info = info.replace(char::is_control, "\u{FFFD}");
    }
}

/// Reads a body according to its Content-Type: XML and JSON like [`decode`], any other type as [`Body::Raw`]. XML or
/// JSON in a charset other than UTF-8 is `Malformed` with UNSUPPORTED_MEDIA_TYPE. An empty body is [`Body::None`].
pub fn decode_content(content_type: &str, bytes: &Bytes, limits: &Limits, expect: Expect) -> Body {
    if bytes.is_empty() {
        return Body::None;
    }
    let Some(format) = Format::from_media_type(content_type) else {
        if bytes.len() > limits.bytes_max {
            let most = limits.bytes_max;
            let refusal = Refusal::new(
                StatusCode::PayloadTooLarge,
                format!("the body exceeds the limit of {most} bytes"),
            );
            return Body::Malformed(refusal);
        }
        return Body::Raw { content_type: content_type.to_owned(), bytes: bytes.clone() };
    };
    match charset(content_type) {
        Some(charset) if !is_utf8(charset) => Body::Malformed(Refusal::new(
            StatusCode::UnsupportedMediaType,
            "Content-Type: unsupported charset; use UTF-8",
        )),
        _ => decode(format, bytes, limits, expect),
    }
}

/// Returns the charset parameter of a media type.
fn charset(content_type: &str) -> Option<&str> {
    content_type.split(';').skip(1).find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        name.trim().eq_ignore_ascii_case("charset").then(|| value.trim().trim_matches('"'))
    })
}

/// True for UTF-8 and its subsets.
pub(crate) fn is_utf8(charset: &str) -> bool {
    ["utf-8", "utf8", "us-ascii", "ascii"].iter().any(|name| charset.eq_ignore_ascii_case(name))
}

/// Writes a resource as a document.
pub fn encode_representation(style: impl Into<Style>, representation: &Representation) -> Bytes {
    let Style { format, edition } = style.into();
    Bytes::from(match format {
        Format::Xml => xml::encode::representation(edition, representation),
        Format::Json => json::encode::representation(edition, representation),
    })
}

/// Writes one attribute as a document (partial addressing). `None` if no type has an attribute of this name.
pub fn encode_attribute(style: impl Into<Style>, name: &str, value: &Value) -> Option<Bytes> {
    let Style { format, edition } = style.into();
    let field = schema::attribute(name)?;
    Some(Bytes::from(match format {
        Format::Xml => xml::encode::attribute(edition, field, value),
        Format::Json => json::encode::attribute(edition, field, value),
    }))
}

/// Writes a message body (a struct with a root element). `None` if the struct has none.
pub fn encode_message(style: impl Into<Style>, message: &Struct) -> Option<Bytes> {
    let Style { format, edition } = style.into();
    let def = tables::struct_def(message.name).filter(|def| !def.root_element.is_empty())?;
    Some(Bytes::from(match format {
        Format::Xml => xml::encode::message(edition, def, message),
        Format::Json => json::encode::message(edition, def, message),
    }))
}

/// Encodes the body of a primitive. Returns `None` if the body is not a document: `None`, `Raw`, `Readings` or
/// `Malformed`.
pub fn encode_body(style: impl Into<Style>, body: &Body) -> Option<Bytes> {
    match body {
        Body::Representation(representation) => Some(encode_representation(style, representation)),
        Body::Attribute { name, value } => encode_attribute(style, name, value),
        Body::Message(message) => encode_message(style, message),
        Body::None | Body::Raw { .. } | Body::Readings(_) | Body::Malformed(_) => None,
    }
}
