//! Messages from a device, and the values in them.

use super::{element::Element, login::Credentials, login::hash_of_body, wbxml};
use crate::{document::DocumentError, login::Nonces};
use base64::{Engine, prelude::BASE64_STANDARD};

/// The supported content types. A response has the content type of its request.
const MEDIA_TYPES: [&str; 4] = [
    "application/vnd.syncml.dm+xml",
    "application/vnd.syncml.dm+wbxml",
    "application/vnd.syncml+xml",
    "application/vnd.syncml+wbxml",
];
/// Maximum size of a device's message, in bytes. The advertised limit is lower, because some devices slightly exceed
/// it.
const BODY_MAX: usize = 256 * 1024;

/// A message from a device.
#[derive(Clone)]
pub struct Request {
    pub(super) media_type: &'static str,
    pub(super) header: Element,
    pub(super) body: Element,
    /// Number of the message in its session.
    pub(super) id: u32,
    /// Hash of the encoded message.
    pub(super) hash: String,
    pub(super) credentials: Option<Credentials>,
}

/// Error from parsing a message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReadError {
    /// The content type belongs to another protocol (HTTP 415).
    #[error("not an OMA DM content type")]
    MediaType,
    /// The message is too large (HTTP 413).
    #[error("the message exceeds 256 KiB")]
    TooLarge,
    /// The XML is invalid.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The WBXML is invalid.
    #[error("invalid WBXML: {0}")]
    Wbxml(&'static str),
    /// The document is not an OMA DM 1.2 or 1.3 message.
    #[error("not a valid OMA DM 1.2 or 1.3 message with a MsgID")]
    Message,
}

impl Request {
    /// Returns true if the message has credentials that match this [`secret`](super::secret). `now` is the Unix time in
    /// seconds.
    pub fn proves(&self, secret: &str, nonces: &Nonces, now: u64) -> bool {
        self.credentials.as_ref().is_some_and(|given| given.prove(secret, &self.hash, nonces, now))
    }

    /// Parses a message. `hmac` is the value of the HTTP header `x-syncml-hmac`.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn read(media_type: &str, hmac: Option<&str>, bytes: &[u8]) -> Result<Request, ReadError> {
        let name = media_type.split(';').next().unwrap_or_default().trim();
        let media_type = MEDIA_TYPES.into_iter().find(|media_type| media_type.eq_ignore_ascii_case(name));
        let media_type = media_type.ok_or(ReadError::MediaType)?;
        if bytes.len() > BODY_MAX {
            return Err(ReadError::TooLarge);
        }
        let message = if is_binary(media_type) {
            wbxml::read(bytes).map_err(ReadError::Wbxml)?
        } else {
            Element::read_xml(&String::from_utf8_lossy(bytes))?
        };
        let (Some(header), Some(body)) = (message.at("SyncHdr"), message.at("SyncBody")) else {
            return Err(ReadError::Message);
        };
        let is_known = matches!(header.text("VerProto").as_str(), "DM/1.2" | "DM/1.3");
        let id = header.number("MsgID").filter(|_| is_known).ok_or(ReadError::Message)?;
        let credentials = Credentials::read(hmac, header);
        let hash = hash_of_body(bytes);
        Ok(Request { media_type, header: header.clone(), body: body.clone(), id, hash, credentials })
    }

    /// Returns the device's name, such as `IMEI:493005100592800`.
    pub fn device(&self) -> String {
        self.header.text("Source/LocURI")
    }

    /// Returns the session identifier, which is not unique across devices.
    pub fn session(&self) -> String {
        self.header.text("SessionID")
    }
}

fn is_binary(media_type: &str) -> bool {
    media_type.ends_with("wbxml")
}

/// Returns a message as human-readable XML.
pub fn shown(media_type: &str, bytes: &[u8]) -> String {
    if !is_binary(media_type) {
        return String::from_utf8_lossy(bytes).into_owned();
    }
    let mut text = String::new();
    match wbxml::read(bytes) {
        Ok(message) => message.write_xml(&mut text),
        Err(error) => error.clone_into(&mut text),
    }
    text
}

/// Returns a message, or a part of one, in the encoding of a content type.
pub(super) fn write(media_type: &str, element: &Element) -> Vec<u8> {
    if is_binary(media_type) {
        return wbxml::write(element);
    }
    let mut text = String::new();
    element.write_xml(&mut text);
    text.into_bytes()
}

/// A value and its location in the device's management tree.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Item {
    /// The node's URI, such as `./DevInfo/Man`.
    pub uri: String,
    /// `chr`, `int`, `bool`, `node`, `b64` and others; empty for `chr`.
    pub format: String,
    /// MIME type, or the type of an alert; may be empty.
    pub media_type: String,
    /// The value. It is in Base64 if the format is `b64`, which is used for all binary data.
    pub data: String,
}

impl Item {
    /// Returns an item with a value in the default format.
    pub(super) fn of(uri: &str, data: &str) -> Item {
        Item { uri: uri.to_owned(), data: data.to_owned(), ..Item::default() }
    }
}

/// A value that a device sends in one or more messages.
#[derive(Clone, Debug)]
pub(super) struct Object {
    pub(super) uri: String,
    format: String,
    media_type: String,
    pub(super) data: Vec<u8>,
    /// Total size in bytes, if the value spans several messages.
    size: Option<usize>,
    is_split: bool,
}

impl Object {
    /// Parses an `Item`. Its command may carry the meta information for all items.
    pub(super) fn read(command: &Element, item: &Element) -> Object {
        let either = |path| Some(item.text(path)).filter(|text| !text.is_empty());
        let meta = |path| either(path).unwrap_or_else(|| command.text(path));
        Object {
            uri: either("Source/LocURI").unwrap_or_else(|| item.text("Target/LocURI")),
            format: meta("Meta/Format"),
            media_type: meta("Meta/Type"),
            data: item.at("Data").map_or_else(Vec::new, |data| data.content.clone()),
            size: item.number("Meta/Size").or_else(|| command.number("Meta/Size")),
            is_split: item.at("MoreData").is_some(),
        }
    }

    /// Appends the next chunk.
    pub(super) fn append(&mut self, next: &Object) {
        self.data.extend(&next.data);
    }

    /// Returns the whole value, or `None` if a chunk is missing.
    pub(super) fn finish(self) -> Option<Item> {
        if self.is_split && self.size.is_some_and(|size| size != self.data.len()) {
            return None;
        }
        let Object { uri, media_type, .. } = self;
        Some(match String::from_utf8(self.data) {
            Ok(text) if self.format != "bin" => {
                // Some devices indent their XML, but white space is significant in a chunked value.
                let data = if self.is_split { text } else { text.trim().to_owned() };
                Item { uri, format: self.format, media_type, data }
            }
            other => {
                let bytes = other.map_or_else(|error| error.into_bytes(), String::into_bytes);
                Item { uri, format: "b64".to_owned(), media_type, data: BASE64_STANDARD.encode(bytes) }
            }
        })
    }
}
