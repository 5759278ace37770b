//! Builds and parses ETSI M2M JSON documents.

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value as Json, json};

use super::{Failure, Value};

pub(super) fn instance(value: &Value) -> String {
    let content =
        json!({"contentType": value.media_type, "binaryContent": BASE64_STANDARD.encode(&value.bytes)});
    json!({"contentInstance": {"content": content}}).to_string()
}

pub(super) fn parse(document: &[u8]) -> Result<Json, Failure> {
    serde_json::from_slice(document).map_err(|_| Failure::malformed("invalid JSON", document))
}

pub(super) fn decode(text: &str) -> Result<Vec<u8>, Failure> {
    BASE64_STANDARD.decode(text).map_err(|_| Failure::malformed("invalid Base64", text.as_bytes()))
}

/// Returns the content of the contentInstance in a server-sent event.
pub(super) fn content_of_event(data: &str) -> Result<Vec<u8>, Failure> {
    let event = parse(data.as_bytes())?;
    content(event.get("contentInstance").unwrap_or(&event))
}

/// Returns the contents of the contentInstances in a notification, the oldest first.
pub(super) fn contents_of_notification(body: &[u8]) -> Result<Vec<Vec<u8>>, Failure> {
    let notification = parse(body)?;
    let encoded = notification["notify"]["representation"]["$t"].as_str();
    let bytes = decode(encoded.ok_or_else(|| Failure::malformed("no representation", body))?)?;
    let document = parse(&bytes)?;
    let instances = document["contentInstances"]["contentInstanceCollection"]["contentInstance"].as_array();
    instances.into_iter().flatten().map(content).collect()
}

fn content(instance: &Json) -> Result<Vec<u8>, Failure> {
    let content = &instance["content"];
    match (content["textContent"].as_str(), content["binaryContent"].as_str()) {
        (Some(text), None) => Ok(text.into()),
        (None, Some(binary)) => decode(binary),
        _ => Err(Failure::malformed("no content", instance.to_string().as_bytes())),
    }
}
