//! The `con` and `cnf` attributes of an instance. Content is stored in the ETSI M2M form: bytes and a media type.

use super::{Dialect, JsonReader, body::parsed, element::Attributes, values::is_writable};
use banyan_model::{
    Refusal, Representation, Value,
    onem2m::{extra, generic, shown::content_info},
    value::{Content, ContentForm},
};
use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
    prelude::BASE64_STANDARD,
};
use serde_json::Value as Json;

/// Base64 with or without padding.
const LENIENT_BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

impl Dialect<'_> {
    /// Sets the content of a new instance. `cnf` is stored only if it cannot be derived from the content.
    pub(super) fn content(
        &self,
        attributes: &Attributes<'_>,
        instance: &mut Representation,
    ) -> Result<(), Refusal> {
        let Some(raw) = attributes.get("con") else {
            // Only the copy of an instance may lack `con`.
            let content = Content { content_type: None, bytes: Default::default(), form: ContentForm::Text };
            instance.set("content", Value::Content(content));
            instance.set(generic::LACKS_CONTENT, Value::Bool(true));
            return Ok(());
        };
        let format = instance.text("cnf").unwrap_or_default();
        let media_type = format
            .split(':')
            .next()
            .filter(|name| name.contains('/') && name.chars().all(|c| matches!(c, ' '..='~')));
        let value = parsed("con", raw)?;
        if value.is_null() && !self.is_old {
            return Err(Refusal::attribute("con", "must not be null; send an empty string for no content"));
        }
        let default = if value.is_object() || value.is_array() { "application/json" } else { "text/plain" };
        let media_type = media_type.unwrap_or(default);
        // Use the original text, so that numbers keep all their digits.
        let as_sent = || raw.get().as_bytes().to_vec();
        let (media_type, bytes, is_json) = match value {
            Json::String(text) if is_base64(format) => match decode_base64(text) {
                Some(bytes) => (media_type, bytes, false),
                // Invalid Base64 is accepted, because only the other protocols need it decoded. They get the JSON
                // string instead.
                None => ("application/json", as_sent(), true),
            },
            Json::String(text) => (media_type, text.into_bytes(), false),
            _ => (media_type, as_sent(), true),
        };
        let content_type = Some(media_type.to_owned());
        let form = if std::str::from_utf8(&bytes).is_ok_and(is_writable) {
            ContentForm::Text
        } else {
            ContentForm::Binary
        };
        let content = Content { content_type, bytes: bytes.into(), form };
        if !format.is_empty() && format == content_info(&content) {
            instance.remove("cnf");
        }
        if is_json {
            instance.set(extra::IS_JSON, Value::Bool(true));
        }
        instance.set("content", Value::Content(content));
        Ok(())
    }
}

/// Returns `con` and `cnf` of an instance.
pub(super) fn shown(instance: &Representation, content: &Content, read: JsonReader) -> (Json, String) {
    let format = instance.text("cnf").map_or_else(|| content_info(content), str::to_owned);
    let value = extra::is_set(instance, extra::IS_JSON).then(|| read(&content.bytes)).flatten();
    let value = value.unwrap_or_else(|| match std::str::from_utf8(&content.bytes) {
        Ok(text) if !is_base64(&format) => text.into(),
        _ => BASE64_STANDARD.encode(&content.bytes).into(),
    });
    (value, format)
}

/// Decodes Base64 and ignores whitespace, because many encoders wrap lines as MIME does.
fn decode_base64(mut text: String) -> Option<Vec<u8>> {
    text.retain(|c| !c.is_ascii_whitespace());
    LENIENT_BASE64.decode(text).ok()
}

/// True for encoding 1 (Base64 text) or 2 (Base64 binary). A security class may follow the encoding.
fn is_base64(format: &str) -> bool {
    matches!(format.split(':').nth(1), Some("1" | "2"))
}
