//! Reads a body, with limits for size, time and the total of all bodies in memory, and decodes it.

use crate::{gzip, request::readings};
use banyan_codec::{Expect, Format, Limits, decode_content, readings::JsonKind};
use banyan_model::{Body, Method, Path, Refusal, ResponsePrimitive, StatusCode, tables};
use banyan_net::{Share, TenantMemory};
use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A request body: either still arriving, or supplied whole by another protocol.
pub type RequestBody = http_body_util::Either<Incoming, http_body_util::Full<Bytes>>;

/// A body with its share of the budget.
#[derive(Debug)]
pub struct BufferedBody {
    /// The body's content.
    pub bytes: Bytes,
    pub(super) _share: Share,
}

/// Limits for one body.
#[derive(Clone, Copy, Debug)]
pub(super) struct BodyLimits {
    pub(super) bytes_max: usize,
    /// Timeout from the end of the header to the end of the body.
    pub(super) timeout: Duration,
    /// Minimum rate in bytes per second; 0 disables the check.
    pub(super) rate_min: u64,
}

impl BodyLimits {
    /// Returns the minimum rate for a body of this declared length. A body that is small enough to arrive in time at
    /// that rate gets the full `timeout`: a rate is meaningless for a four-byte measurement from a radio that may stall
    /// for seconds.
    fn rate_for(&self, announced: u64) -> u64 {
        let in_time = self.rate_min.saturating_mul(self.timeout.as_secs());
        if announced > in_time { self.rate_min } else { 0 }
    }
}

/// Grace period before the minimum rate applies.
const GRACE: Duration = Duration::from_secs(5);

/// Rejects headers that leave the length or type of a body ambiguous, because a proxy between the client and this
/// server may have read a different request. [`crate::guard`] has already rejected the ambiguities that hyper repairs.
pub(super) fn framing(headers: &HeaderMap, allows_gzip: impl FnOnce() -> bool) -> Result<(), Refusal> {
    let bad = |info: &str| Err(Refusal::new(StatusCode::BadRequest, info));
    // A value that is not text counts as unsupported.
    let all = |name: HeaderName| {
        headers.get_all(name).iter().map(|value: &HeaderValue| value.to_str().unwrap_or_default())
    };
    let is = |text: &str, coding: &str| text.trim().eq_ignore_ascii_case(coding);
    if headers.get_all(header::CONTENT_TYPE).iter().count() > 1 {
        return bad("Content-Type: given twice");
    }
    let codings: Vec<&str> = all(header::TRANSFER_ENCODING).flat_map(|text| text.split(',')).collect();
    let is_framed = codings.is_empty() || matches!(codings.as_slice(), [only] if is(only, "chunked"));
    if !is_framed {
        return bad("Transfer-Encoding: only chunked is supported");
    }
    let mut encodings = all(header::CONTENT_ENCODING).flat_map(|text| text.split(','));
    if encodings.all(|encoding| is(encoding, "identity")) || gzip::is_encoded(headers) && allows_gzip() {
        return Ok(());
    }
    let info = "Content-Encoding: only identity is supported, and gzip for a POST to readings";
    Err(Refusal::new(StatusCode::UnsupportedMediaType, info))
}

/// Reads a whole body. Errors: `PayloadTooLarge`, `RequestTimeout`, `ServiceUnavailable` (the shared memory budget is
/// exhausted) and `BadRequest` if the body is truncated (the client may be gone).
pub(super) async fn read(
    mut body: RequestBody,
    bounds: BodyLimits,
    memory: &TenantMemory,
) -> Result<BufferedBody, Box<ResponsePrimitive>> {
    let BodyLimits { bytes_max, timeout, .. } = bounds;
    let too_large = || refuse(StatusCode::PayloadTooLarge, format!("body: larger than {bytes_max} bytes"));
    let announced = body.size_hint().lower();
    let rate_min = bounds.rate_for(announced);
    if announced > u64::try_from(bytes_max).unwrap_or(u64::MAX) {
        return Err(too_large());
    }
    let began = Instant::now();
    let deadline = began + timeout;
    // Most bodies are one frame, which is not copied; only further ones are collected.
    let mut first = Bytes::new();
    let mut rest = BytesMut::new();
    let mut share = Share::default();
    loop {
        let length = (first.len() + rest.len()) as u64;
        // Without a minimum rate only the overall deadline applies.
        let millis = length.saturating_mul(1_000).checked_div(rate_min).unwrap_or(u64::MAX);
        let due = (began + GRACE).checked_add(Duration::from_millis(millis)).unwrap_or(deadline);
        let frame = timeout_at(deadline.min(due), body.frame()).await;
        let frame = frame.map_err(|_| {
            if due < deadline {
                refuse(StatusCode::RequestTimeout, format!("body: slower than {rate_min} bytes per second"))
            } else {
                refuse(StatusCode::RequestTimeout, format!("body: took longer than {timeout:?}"))
            }
        })?;
        let Some(frame) = frame else { break };
        let frame = frame.map_err(|_| refuse(StatusCode::BadRequest, "body: truncated or malformed"))?;
        // Trailers are ignored.
        let Ok(data) = frame.into_data() else { continue };
        let length = first.len() + rest.len() + data.len();
        if length > bytes_max {
            return Err(too_large());
        }
        memory.grow(&mut share, length).map_err(|_| Box::new(crate::memory::exhausted()))?;
        if first.is_empty() && rest.is_empty() {
            first = data
        } else {
            rest.extend_from_slice(&std::mem::take(&mut first));
            rest.extend_from_slice(&data);
        }
    }
    let bytes = if rest.is_empty() { first } else { rest.freeze() };
    Ok(BufferedBody { bytes, _share: share })
}

/// Returns the format of the request body's media type, if it is XML or JSON.
pub(super) fn format(headers: &HeaderMap) -> Option<Format> {
    Format::from_media_type(headers.get(header::CONTENT_TYPE)?.to_str().ok()?)
}

/// Default media type of `curl -d` and similar clients.
const FORM: &str = "application/x-www-form-urlencoded";

/// Hint that is appended to the error if a body for a new contentInstance is a malformed document of another kind.
const AS_VALUE: &str = "to store this document as it is, send it as contentInstance.content.textContent";

/// Returns the format of a document that was sent as a form.
pub(super) fn typed_format(headers: &HeaderMap, bytes: &Bytes) -> Option<Format> {
    let content_type = headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
    document_format(bytes).filter(|_| content_type.trim_start().starts_with(FORM))
}

/// Returns the format of a document, judged by its first character.
fn document_format(bytes: &Bytes) -> Option<Format> {
    match bytes.iter().find(|byte| !byte.is_ascii_whitespace())? {
        b'{' => Some(Format::Json),
        b'<' => Some(Format::Xml),
        _ => None,
    }
}

/// Returns true if the name `contentInstance` appears near the start of a document, where its root element is.
fn is_instance(bytes: &Bytes) -> bool {
    const NAME: &[u8] = b"contentInstance";
    // Only an XML declaration and namespaces may precede it.
    let head = &bytes[..bytes.len().min(256)];
    head.windows(NAME.len()).any(|seen| seen == NAME)
}

/// Returns the contentInstance for a value that was sent as a form, as plain text. A body that is not UTF-8 keeps its
/// media type.
fn typed_value(content_type: &str, bytes: &Bytes) -> Body {
    match std::str::from_utf8(bytes) {
        Ok(_) => Body::Representation(readings::instance("text/plain", bytes)),
        Err(_) => Body::Raw { content_type: content_type.to_owned(), bytes: bytes.clone() },
    }
}

/// Returns true if a body sent to a container is a value, not a document or empty.
pub(super) fn is_value(headers: &HeaderMap, bytes: &Bytes) -> bool {
    match format(headers).or_else(|| typed_format(headers, bytes)) {
        Some(Format::Xml) => false,
        Some(Format::Json) => !matches!(JsonKind::of(bytes), JsonKind::Document | JsonKind::Empty),
        None => !bytes.trim_ascii().is_empty(),
    }
}

/// Rejects a body sent to a container's readings if it is empty or is a document meant for another address.
pub(super) fn check_readings(headers: &HeaderMap, bytes: &Bytes) -> Result<(), Refusal> {
    let is_document = match format(headers).or_else(|| typed_format(headers, bytes)) {
        Some(Format::Xml) => is_instance(bytes),
        Some(Format::Json) => JsonKind::of(bytes) == JsonKind::Document,
        None => false,
    };
    if is_document {
        return Err(Refusal::attribute(
            "readings",
            "a document is not accepted here; send it to contentInstances, or send only the values",
        ));
    }
    if bytes.is_empty() { Err(Refusal::attribute("readings", "missing")) } else { Ok(()) }
}

/// Rules for decoding a body.
#[derive(Clone, Copy)]
pub(super) struct DecodeRules<'a> {
    pub(super) limits: &'a Limits,
    /// True if a form body is treated as a document or plain text.
    pub(super) plain_forms: bool,
}

/// Decodes a body. Other media types are accepted only as content of a new contentInstance.
pub(super) fn decode(
    method: &http::Method,
    path: &Path,
    headers: &HeaderMap,
    bytes: &Bytes,
    DecodeRules { limits, plain_forms }: DecodeRules<'_>,
) -> Body {
    let content_type = match headers.get(header::CONTENT_TYPE).map(|value| value.to_str()) {
        Some(Ok(text)) if !text.trim().is_empty() => text.trim(),
        None | Some(_) if bytes.is_empty() => return Body::None,
        _ => return Body::Malformed(Refusal::new(StatusCode::BadRequest, "Content-Type: missing")),
    };
    let is_post = method == http::Method::POST;
    let takes_content = is_post && path.name() == Some("contentInstances");
    let content_type = if content_type.starts_with(FORM) && (plain_forms || !takes_content) {
        match document_format(bytes).filter(|_| !takes_content || is_instance(bytes)) {
            Some(document) => document.media_type(),
            None if takes_content => return typed_value(content_type, bytes),
            None => content_type,
        }
    } else {
        content_type
    };
    // Node-RED and axios send an empty object when there is no body.
    if is_post && !takes_content && bytes.trim_ascii() == b"{}" {
        return Body::None;
    }
    if Format::from_media_type(content_type).is_some() {
        return match decode_content(content_type, bytes, limits, Expect::Any) {
            Body::Malformed(refusal) if is_secured(bytes) => Body::Malformed(Refusal {
                status: StatusCode::NotImplemented,
                info:
                    "the body is signed or encrypted (XML security); this is not supported, use TLS instead"
                        .to_owned(),
                ..refusal
            }),
            Body::Malformed(_) if takes_content && JsonKind::of(bytes) == JsonKind::Value => {
                Body::Representation(readings::instance(content_type, bytes))
            }
            Body::Malformed(refusal) if takes_content && !is_instance(bytes) => {
                let info = format!("{}; {AS_VALUE}", refusal.info);
                Body::Malformed(Refusal { info, ..refusal })
            }
            body => body,
        };
    }
    match takes_content {
        true => Body::Raw { content_type: content_type.to_owned(), bytes: bytes.clone() },
        false if bytes.is_empty() => Body::None,
        false => {
            let info = "Content-Type: must be application/xml or application/json";
            Body::Malformed(Refusal::new(StatusCode::UnsupportedMediaType, info))
        }
    }
}

/// True if a body is enveloped by XML security (object security of mId, docs/standard/security.md 5).
fn is_secured(bytes: &Bytes) -> bool {
    const NAMESPACES: [&[u8]; 2] =
        [b"http://www.w3.org/2001/04/xmlenc#", b"http://www.w3.org/2000/09/xmldsig#"];
    // The envelope is the root element, so its namespace is near the start.
    let head = &bytes[..bytes.len().min(1_024)];
    NAMESPACES.iter().any(|name| head.windows(name.len()).any(|seen| seen == *name))
}

/// Returns the method of a POST (docs/standard/bindings.md 2): NOTIFY for a notification body, EXECUTE for no body or
/// only command arguments, and CREATE for anything else.
pub(super) fn post(body: &Body) -> Method {
    const NOTIFICATIONS: [&str; 4] = ["notify", "notifyCollection", "requestNotify", "responseNotify"];
    let root = |name| tables::struct_def(name).map_or("", |def| def.root_element);
    match body {
        Body::None => Method::Execute,
        Body::Attribute { name, .. } if name == "execReqArgs" => Method::Execute,
        Body::Message(message) if NOTIFICATIONS.contains(&root(message.name)) => Method::Notify,
        _ => Method::Create,
    }
}

fn refuse(status: StatusCode, info: impl Into<String>) -> Box<ResponsePrimitive> {
    Box::new(Refusal::new(status, info).into())
}
