//! The addresses, documents and status codes of oneM2M, for HTTP and CoAP.

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value as Json, json};

use super::{Failure, Reason, Target, Value, etsi};

pub(super) fn address(target: &Target) -> String {
    format!("/cse-in/{}/{}", target.owner_name(), target.name)
}

pub(super) fn instance(value: &Value) -> String {
    let (content, encoding) = match str::from_utf8(&value.bytes) {
        Ok(text) => (text.to_owned(), 0),
        Err(_) => (BASE64_STANDARD.encode(&value.bytes), 2),
    };
    // A colon ends the media type in `cnf`.
    let format = format!("{}:{encoding}", value.media_type.replace(':', ""));
    let mut instance = json!({"con": content, "cnf": format});
    if value.labels > 0 {
        instance["lbl"] = (0..value.labels).map(|number| format!("label{number}")).collect();
    }
    json!({"m2m:cin": instance}).to_string()
}

/// Returns the content of an `m2m:cin`.
pub(super) fn content(document: &Json) -> Result<Vec<u8>, Failure> {
    let instance = &document["m2m:cin"];
    match (instance["con"].as_str(), instance["cnf"].as_str().unwrap_or_default().split(':').nth(1)) {
        (Some(text), Some("1" | "2")) => etsi::decode(text),
        (Some(text), _) => Ok(text.into()),
        (None, _) => Err(Failure::malformed("no con", document.to_string().as_bytes())),
    }
}

/// Adds the oneM2M response status code, which is more specific than the HTTP or CoAP status.
pub(super) fn refine(failure: Failure, code: Option<u32>) -> Failure {
    let Some(code) = code else { return failure };
    let reason = match code {
        4008 => Reason::Idle,
        4101 | 4103 | 4106 => Reason::Denied,
        4105 => Reason::Conflict,
        5207 => Reason::TooLarge,
        _ => failure.reason,
    };
    Failure::new(reason, format!("{code}, {}", failure.text))
}
