//! The setting `text_content`: UTF-8 content of a text type is shown as `textContent`, however it was sent.
//!
//! Content sent as `text/plain` is stored as bytes, and shown as `binaryContent` without this setting. A `textContent`
//! is XML text, so the codec falls back to binary if the content has control characters.

use banyan_codec::{Edition, Expect, Format, Limits, Style, decode, encode_body};
use banyan_model::{
    Body, Content, Value,
    value::{ContentForm, Representation},
};
use bytes::Bytes;

/// Shows all text content in a body as text. Returns true if something changed.
pub(crate) fn show(body: &mut Body) -> bool {
    match body {
        Body::Representation(representation) => show_in(representation),
        Body::Attribute { value, .. } => show_value(value),
        Body::Message(message) => show_all(&mut message.fields),
        Body::None | Body::Raw { .. } | Body::Readings(_) | Body::Malformed(_) => false,
    }
}

/// Shows all text content in a representation as text.
pub(crate) fn show_in(representation: &mut Representation) -> bool {
    show_all(&mut representation.attributes)
}

/// Shows all text content in a document as text. A document that cannot be decoded is left unchanged.
pub(crate) fn show_document(edition: Edition, media: &str, document: &mut Bytes) {
    let Some(format) = Format::from_media_type(media) else { return };
    let mut body = decode(format, document, &Limits::default(), Expect::Any);
    if show(&mut body)
        && let Some(encoded) = encode_body(Style { format, edition }, &body)
    {
        *document = encoded;
    }
}

fn show_all(fields: &mut [(&'static str, Value)]) -> bool {
    fields.iter_mut().fold(false, |changed, (_, value)| show_value(value) || changed)
}

/// Shows all text content in a value as text.
pub(crate) fn show_value(value: &mut Value) -> bool {
    match value {
        Value::Content(content) if content.form != ContentForm::Text && is_text(content) => {
            content.form = ContentForm::Text;
            true
        }
        Value::Struct(inner) => show_all(&mut inner.fields),
        Value::Resource(inner) => show_in(inner),
        _ => false,
    }
}

fn is_text(content: &Content) -> bool {
    let media = content.content_type.as_deref().unwrap_or_default();
    let media = media.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let is_text_type = media.starts_with("text/")
        || ["application/json", "application/xml"].contains(&media.as_str())
        || media.ends_with("+json")
        || media.ends_with("+xml");
    is_text_type && std::str::from_utf8(&content.bytes).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::ResourceType;

    #[test]
    fn text_of_a_text_type_is_shown_as_text() {
        for (content_type, bytes, expected) in [
            (Some("text/plain"), &b"21.5"[..], ContentForm::Text),
            (Some("Text/Plain; charset=utf-8"), "21,5 °C".as_bytes(), ContentForm::Text),
            (Some("application/json"), b"{}", ContentForm::Text),
            (Some("application/senml+json"), b"[]", ContentForm::Text),
            (Some("text/plain"), b"21.5 \xb0C", ContentForm::Binary),
            (Some("image/png"), b"21.5", ContentForm::Binary),
            (None, b"21.5", ContentForm::Binary),
        ] {
            let content = Content {
                content_type: content_type.map(str::to_owned),
                bytes: Bytes::from_static(bytes),
                form: ContentForm::Binary,
            };
            let mut instance = Representation::new(ResourceType::ContentInstance);
            instance.set("content", Value::Content(content));
            // Nested as in a listing.
            let mut body =
                Body::Attribute { name: String::new(), value: Value::Resource(Box::new(instance)) };
            show(&mut body);
            let Body::Attribute { value: Value::Resource(instance), .. } = &body else { panic!("{body:?}") };
            let Some(Value::Content(content)) = instance.get("content") else { panic!("{instance:?}") };
            assert_eq!(content.form, expected, "{content_type:?} {bytes:?}");
        }
    }
}
