//! Translates a CoAP request to HTTP, and the HTTP response back to CoAP (docs/standard/bindings.md 4, 8; RFC 8075).

use super::{Answer, Code, Message, OCTETS, formats, option};
use aws_lc_rs::digest;
use banyan_http::{ErrorText, Response, request::readings::guess_media_type};
use banyan_net::percent;
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Uri, Version, header};
use http_body_util::{BodyExt, Limited};

/// The Hop-Limit of a request that has not been forwarded (RFC 8768).
pub(super) const HOPS_MAX: usize = 16;
/// Maximum size of a response, which is buffered in memory.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// Maximum payload of an error. An error has no ETag, so the blocks of different errors could not be distinguished.
const ERROR_BYTES_MAX: usize = 512;
/// The query parameter with the requestingEntity (TS 102 921 D.2.5).
pub(super) const REQUESTING_ENTITY: &str = "RequestingEntity";
/// The prefix of the ETSI M2M headers, which are query parameters in CoAP.
pub(super) const ETSI_HEADERS: &str = "x-etsi-";

/// The oneM2M string options (TS-0008 6.2.2.4) and their headers. nCube uses the last two, which are from an old draft.
pub(super) const TEXT_OPTIONS: [(u16, &str); 13] = [
    (ORIGINATING_TIME, "x-m2m-ot"),
    (263, "x-m2m-rtu"),
    (271, "x-m2m-rvi"),
    (279, "x-m2m-origin"),
    (283, "x-m2m-ri"),
    (291, "x-m2m-ret"),
    (295, "x-m2m-rst"),
    (299, "x-m2m-oet"),
    (311, "x-m2m-gid"),
    (331, "x-m2m-vsi"),
    (339, "x-m2m-as"),
    (OLD_ORIGINATOR, "x-m2m-origin"),
    (OLD_REQUEST_ID, "x-m2m-ri"),
];
/// The oneM2M integer options and their headers.
pub(super) const NUMBER_OPTIONS: [(u16, &str); 4] =
    [(303, "x-m2m-ec"), (307, "x-m2m-rsc"), (319, "x-m2m-cto"), (323, "x-m2m-cts")];
/// The option with the type of the resource that a oneM2M request creates.
const RESOURCE_TYPE: u16 = 267;
const ORIGINATING_TIME: u16 = 259;
/// The options of an old draft. A client that names its originator in the first one expects the other two.
const OLD_ORIGINATOR: u16 = 256;
const OLD_REQUEST_ID: u16 = 257;
const OLD_STATUS: u16 = 265;
/// The Content-Format `application/json`.
const JSON: u32 = 50;

/// Returns the CoAP ETag for an HTTP ETag or for a payload.
pub fn entity_tag(original: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&digest::digest(&digest::SHA256, original).as_ref()[..8])
}

/// Rejects a message with a critical option that is unknown, too long or wrongly repeated (RFC 7252 5.4).
pub(super) fn check_options(request: &Message) -> Result<(), Message> {
    let of_onem2m =
        TEXT_OPTIONS.iter().chain(&NUMBER_OPTIONS).map(|(number, _)| *number).chain([RESOURCE_TYPE]);
    let mut previous = None;
    for (number, value) in request.options().filter(|(number, _)| number % 2 == 1) {
        let is_repeated = previous.replace(number) == Some(number);
        let is_repeatable = matches!(number, option::IF_MATCH | option::URI_PATH | option::URI_QUERY);
        let why = match option::length_max(number) {
            Some(length_max) if value.len() > length_max => format!("is longer than {length_max} bytes"),
            Some(_) if is_repeated && !is_repeatable => "must not be repeated".to_owned(),
            None if !of_onem2m.clone().any(|known| known == number) => "is not supported".to_owned(),
            _ => continue,
        };
        return Err(Message::diagnostic(Code::BAD_OPTION, format!("option {number} {why}")));
    }
    Ok(())
}

/// Returns the URI to which this SCL is asked to proxy a request.
pub fn proxy_uri(request: &Message) -> Option<String> {
    if let Some(uri) = request.texts(option::PROXY_URI).pop() {
        return Some(uri);
    }
    let scheme = request.texts(option::PROXY_SCHEME).pop()?;
    let host = request.texts(option::URI_HOST).pop().unwrap_or_default();
    let port = request.number(option::URI_PORT).map(|port| format!(":{port}")).unwrap_or_default();
    Some(format!("{scheme}://{host}{port}{}", path(request, option::URI_PATH)))
}

/// Returns the equivalent HTTP request. ETag conditions are omitted, because CoAP ETags are hashes.
///
/// # Errors
/// The error response for a request that cannot be translated.
pub fn to_http(message: &Message) -> Result<Request<Bytes>, Message> {
    let bad = |why: String| Message::diagnostic(Code::BAD_REQUEST, why);
    let mut request = Request::new(message.payload.clone());
    // The request has no Host header, which only HTTP/1.0 allows.
    *request.version_mut() = Version::HTTP_10;
    *request.method_mut() = match message.code {
        Code::GET => Method::GET,
        Code::POST => Method::POST,
        Code::PUT => Method::PUT,
        Code::DELETE => Method::DELETE,
        _ => {
            return Err(Message::diagnostic(
                Code::METHOD_NOT_ALLOWED,
                "method must be GET, POST, PUT or DELETE",
            ));
        }
    };
    let mut fields = fields_of(message);
    let mut parameters = message.texts(option::URI_QUERY);
    let mut target = path(message, option::URI_PATH);
    let mut query = Vec::new();
    if let Some(uri) = proxy_uri(message) {
        let (uri, own_query) = uri.split_once('?').unwrap_or((&uri, ""));
        query.push(format!("targetID={}", percent::encode(uri)));
        for parameter in own_query.split('&').filter(|parameter| !parameter.is_empty()) {
            parameters.push(
                percent::decode(parameter, false)
                    .ok_or_else(|| bad("Proxy-Uri: invalid percent-encoding".to_owned()))?,
            );
        }
        "/".clone_into(&mut target);
    }
    let is_onem2m = fields.iter().any(|(name, _)| name == "x-m2m-ri");
    for parameter in &parameters {
        match parameter.split_once('=') {
            // oneM2M sends every non-blocking request as a POST, with the operation in `op` (TS-0008 6.2.1).
            Some(("op", operation)) if is_onem2m && message.code == Code::POST => {
                *request.method_mut() = match operation {
                    "1" | "5" => Method::POST,
                    "2" => Method::GET,
                    "3" => Method::PUT,
                    "4" => Method::DELETE,
                    _ => return Err(bad("op: must be a number from 1 to 5".to_owned())),
                };
            }
            Some((name, value)) => match header_of(name, value) {
                Some(field) => fields.push(field),
                None => query.push(format!("{}={}", percent::encode(name), percent::encode(value))),
            },
            None => query.push(percent::encode(parameter)),
        }
    }
    if !query.is_empty() {
        target = format!("{target}?{}", query.join("&"));
    }
    *request.uri_mut() = Uri::try_from(target).map_err(|error| bad(format!("targetID: {error}")))?;
    for (name, value) in fields {
        let field = HeaderName::try_from(&name).ok().zip(HeaderValue::try_from(value).ok());
        let (name, value) =
            field.ok_or_else(|| bad(format!("{name}: must not contain control characters")))?;
        request.headers_mut().append(name, value);
    }
    Ok(request)
}

/// Returns the headers that correspond to the options of a request or response.
pub(super) fn fields_of(message: &Message) -> Vec<(String, String)> {
    let mut fields = Vec::new();
    let mut add = |name: &str, value: String| fields.push((name.to_owned(), value));
    let guessed_type = || (!message.payload.is_empty()).then(|| guess_type(&message.payload).to_owned());
    if let Some(media_type) =
        message.number(option::CONTENT_FORMAT).map(formats::media_type).or_else(guessed_type)
    {
        let parameter = message.number(RESOURCE_TYPE).map(|number| format!(";ty={number}"));
        add("content-type", media_type + &parameter.unwrap_or_default());
    }
    if let Some(format) = message.number(option::ACCEPT) {
        add("accept", formats::media_type(format));
    }
    if message.value(option::IF_NONE_MATCH).is_some() {
        add("if-none-match", "*".to_owned());
    }
    // Via gets one entry for each hop by which Hop-Limit was decremented.
    let hops = message.number(option::HOP_LIMIT).map_or(0, |limit| HOPS_MAX.saturating_sub(limit as usize));
    if hops > 0 {
        add("via", vec!["1.1 coap"; hops].join(", "));
    }
    for (number, name) in TEXT_OPTIONS {
        message.texts(number).into_iter().for_each(|text| add(name, text));
    }
    for (number, name) in NUMBER_OPTIONS {
        message.number(number).into_iter().for_each(|value| add(name, value.to_string()));
    }
    fields
}

/// Adds the oneM2M options that correspond to the headers.
pub(super) fn add_onem2m_options(headers: &HeaderMap, message: &mut Message) {
    for (number, name) in TEXT_OPTIONS.into_iter().filter(|(number, _)| *number > OLD_REQUEST_ID) {
        if let Some(value) = headers.get(name).filter(|value| value.len() <= 255) {
            message.add(number, value.as_bytes().to_vec());
        }
    }
    for (number, name) in NUMBER_OPTIONS {
        if let Some(value) = text(headers, name).and_then(|text| text.parse().ok()) {
            message.set_number(number, value);
        }
    }
}

/// Returns the header that corresponds to a query parameter.
fn header_of(name: &str, value: &str) -> Option<(String, String)> {
    let name = name.to_ascii_lowercase();
    if name.eq_ignore_ascii_case(REQUESTING_ENTITY) {
        return Some(("from".to_owned(), value.to_owned()));
    }
    if name == "authorization" {
        // OM2M writes `user/password`.
        let login = if value.contains(':') { value.to_owned() } else { value.replacen('/', ":", 1) };
        let is_token = !login.contains(':');
        let value = if is_token {
            format!("Bearer {value}")
        } else {
            format!("Basic {}", BASE64_STANDARD.encode(login))
        };
        return Some((name, value));
    }
    name.starts_with(ETSI_HEADERS).then(|| (name, value.to_owned()))
}

/// Returns the media type of a payload without Content-Format.
fn guess_type(payload: &[u8]) -> &'static str {
    match payload.trim_ascii() {
        [b'<', .., b'>'] => "application/xml",
        _ => guess_media_type(payload),
    }
}

pub(super) fn path(message: &Message, number: u16) -> String {
    let segments: Vec<String> =
        message.texts(number).iter().map(|segment| percent::encode(segment)).collect();
    format!("/{}", segments.join("/"))
}

pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Translates the HTTP response to a request from [`to_http`] back to CoAP.
pub async fn from_http(request: &Message, response: Response) -> Answer {
    let (mut head, mut body) = response.into_parts();
    let on_sent = body.take_confirmation();
    let payload = match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
        Ok(payload) => payload.to_bytes(),
        Err(_) => {
            let why = format!(
                "the response was interrupted or exceeds {RESPONSE_BYTES_MAX} bytes; request less data"
            );
            return Message::diagnostic(Code::INTERNAL_SERVER_ERROR, why).into();
        }
    };
    if !request.options().any(|(number, _)| number == ORIGINATING_TIME) {
        // The option is critical, so a client that does not know it would reject the response.
        head.headers.remove("x-m2m-ot");
    }
    let headers = &head.headers;
    let onem2m_code = text(headers, "x-m2m-rsc").and_then(|code| code.parse().ok());
    let mut message = Message::new(code_of(head.status, request.code, onem2m_code));
    add_onem2m_options(headers, &mut message);
    if let Some(code) = onem2m_code.filter(|_| request.options().any(|(number, _)| number == OLD_ORIGINATOR))
    {
        message.set_number(OLD_STATUS, u32::from(code));
        if payload.is_empty() && request.number(option::ACCEPT).is_none_or(|format| format == JSON) {
            // Such a client crashes unless every response has a JSON document.
            message.payload = Bytes::from_static(b"{}");
        }
        if let Some(id) = headers.get("x-m2m-ri") {
            message.add(OLD_REQUEST_ID, id.as_bytes().to_vec());
        }
    }
    let is_error = !message.code.is_success();
    if is_error && payload.len() > ERROR_BYTES_MAX {
        let own_text = head.extensions.get::<ErrorText>().map(|text| text.0.clone());
        let text = own_text.unwrap_or_else(|| String::from_utf8_lossy(&payload).into_owned());
        message.payload = text[..text.floor_char_boundary(ERROR_BYTES_MAX)].to_owned().into();
    } else if !payload.is_empty() {
        let format = text(headers, "content-type").and_then(formats::format_of).unwrap_or(OCTETS);
        // oneM2M's own formats are JSON, too.
        let accepted = request.number(option::ACCEPT).filter(|_| onem2m_code.is_some() && !is_error);
        message.set_number(option::CONTENT_FORMAT, accepted.unwrap_or(format));
        message.payload = payload;
    }
    if let Some(tag) = headers.get(header::ETAG).filter(|_| !is_error) {
        message.add(option::ETAG, entity_tag(tag.as_bytes()));
    }
    let location = text(headers, "location").or(text(headers, "content-location"));
    if let Some(location) = location.and_then(|location| location.parse::<Uri>().ok()).filter(|_| !is_error) {
        for segment in location.path().split('/').skip(1) {
            message.add(
                option::LOCATION_PATH,
                percent::decode(segment, false).unwrap_or_else(|| segment.to_owned()),
            );
        }
    }
    // Without the option a response may be cached for a minute.
    if request.code == Code::GET || is_error {
        let pause = text(headers, "retry-after").and_then(|seconds| seconds.parse().ok());
        message.set_number(option::MAX_AGE, pause.unwrap_or(u32::from(head.status == StatusCode::ACCEPTED)));
    }
    Answer {
        message,
        on_sent: on_sent.map(|on_sent| Box::new(move || on_sent.call()) as Box<dyn FnOnce() + Send>),
    }
}

fn code_of(status: StatusCode, method: Code, onem2m_code: Option<u16>) -> Code {
    match (status.as_u16(), onem2m_code) {
        (_, Some(1_001 | 1_002)) | (201, _) => Code::CREATED,
        (_, Some(4_105)) => Code::FORBIDDEN,
        (409, Some(_)) => Code::BAD_REQUEST,
        // Only POST and PUT have a response code for "accepted". For other methods the client retries with its
        // correlationID.
        (202, _) if method == Code::GET || method == Code::DELETE => Code::SERVICE_UNAVAILABLE,
        (200..300, _) if method == Code::GET => Code::CONTENT,
        (200..300, _) if method == Code::DELETE => Code::DELETED,
        (200..300, _) => Code::CHANGED,
        (304, _) => Code::VALID,
        (402, _) => Code::UNAUTHORIZED,
        (408, _) => Code::GATEWAY_TIMEOUT,
        (410, _) => Code::NOT_FOUND,
        (status @ (400..=406 | 409 | 412 | 413 | 415 | 429 | 500..=504 | 508), _) => {
            Code::new((status / 100).to_be_bytes()[1], (status % 100).to_be_bytes()[1])
        }
        (400..500, _) => Code::BAD_REQUEST,
        _ => Code::new(5, 2),
    }
}
