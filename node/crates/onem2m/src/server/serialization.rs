//! Chooses the serialization of a response or a notification, and converts requests to JSON (docs/decisions/0107).

use super::{
    Cse,
    answer::{Code, OneM2mResponse},
    http_binding::{RELEASE, text},
};
use banyan_codec::onem2m::{Serialization, Specializations};
use bytes::Bytes;
use http::{HeaderMap, header};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

impl Cse {
    /// Converts a document from a client to JSON.
    pub(super) async fn to_json(&self, of: Serialization, document: Bytes) -> Result<Bytes, OneM2mResponse> {
        match of {
            // Windows tools write a byte order mark, which no reader of the document expects.
            Serialization::Json if document.starts_with(BYTE_ORDER_MARK) => {
                Ok(document.slice(BYTE_ORDER_MARK.len()..))
            }
            Serialization::Json => Ok(document),
            // Boxed, so that the lookup does not enlarge the future of every request.
            Serialization::Xml => Ok(of.to_json(document, &*Box::pin(self.added_specializations()).await?)?),
            _ => Ok(of.to_json(document, &Specializations::default())?),
        }
    }
}

/// Returns the serialization of an HTTP request's body, which may be missing or not read yet.
pub(super) fn of_body(headers: &HeaderMap, body: &[u8]) -> Serialization {
    let named =
        headers.get(header::CONTENT_TYPE).and_then(|value| Serialization::named(value.to_str().ok()?.trim()));
    with_cbor_form(named.unwrap_or_default(), headers, body)
}

/// Returns the serialization of the response to an HTTP request. That of the request is preferred, and then JSON.
pub(super) fn of_response(headers: &HeaderMap, body: &[u8]) -> Result<Serialization, OneM2mResponse> {
    let sent = of_body(headers, body);
    let accept = if headers.contains_key(header::ACCEPT) { text(headers, "accept")? } else { None };
    let Some(accept) = accept else { return Ok(sent) };
    let mut accepted =
        accept.split(',').filter_map(Serialization::named).map(|named| with_cbor_form(named, headers, body));
    let wanted = if accepted.clone().any(|named| named == sent) {
        Some(sent)
    } else if accept.contains("json") {
        Some(Serialization::Json)
    } else if accept.contains('*') {
        Some(sent)
    } else {
        accepted.next()
    };
    wanted.ok_or_else(|| {
        OneM2mResponse::refusal(
            Code::NOT_ACCEPTABLE,
            "Accept: must allow application/json, application/xml or application/cbor",
        )
    })
}

/// The clients that expect hexadecimal CBOR send it themselves, and name no release.
fn with_cbor_form(named: Serialization, headers: &HeaderMap, body: &[u8]) -> Serialization {
    let is_hex = named == Serialization::Cbor && !headers.contains_key(RELEASE);
    if is_hex { Serialization::HexCbor } else { named }.of_document(body)
}

/// Splits a target into its URL and the serialization that its last parameter, `ct`, selects.
pub(super) fn split_target(target: &str) -> (&str, Option<Serialization>) {
    let split = target.rsplit_once("ct=").and_then(|(url, name)| {
        Some((url.strip_suffix(['?', '&'])?, Serialization::named(name).filter(|named| named.id() == name)?))
    });
    split.map_or((target, None), |(url, named)| (url, Some(named)))
}

/// Reverses [`split_target`].
pub(super) fn join_target(url: String, of: Serialization) -> String {
    if of == Serialization::Json {
        return url;
    }
    format!("{url}{}ct={}", if url.contains('?') { '&' } else { '?' }, of.id())
}

/// Returns the serialization for a receiver that lists these in `csz`.
pub(super) fn of_receiver(listed: &[String]) -> Serialization {
    listed.iter().find_map(|name| Serialization::named(name)).unwrap_or_default()
}
