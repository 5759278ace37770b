//! Writes a response: status line, headers, body (docs/standard/bindings.md 3.1 and 4).

use crate::{
    Response, ResponseBody, accept::Accept, handler::Pages, intake, names, request::conditions::http_date,
};
use banyan_codec::{
    Edition, Format, OpenDocument, ResponseNotify, Style, encode_body, entity_tag, error_info,
};
use banyan_model::{Body, Method, ResponsePrimitive, StatusCode, Value, value::Struct};
use banyan_net::TenantId;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, header};

/// Statuses of group members that executed a request successfully.
const SUCCESS_STATUSES: [&str; 4] = ["STATUS_OK", "STATUS_CREATED", "STATUS_ACCEPTED", "STATUS_NOT_MODIFIED"];

/// Default Retry-After of a 503, in milliseconds.
const RETRY_AFTER_MS: u32 = 1_000;

/// The error message, for protocols whose responses are too small for an errorInfo.
#[derive(Clone)]
pub struct ErrorText(pub String);

/// Properties of the request that affect its response.
pub(super) struct ResponseContext {
    /// The negotiated format, or the default where none is acceptable.
    pub(super) format: Format,
    pub(super) edition: Edition,
    /// True if `format` is acceptable.
    pub(super) is_acceptable: bool,
    pub(super) accept: Accept,
    /// True if the client used TLS, to the edge or to a proxy in front of it.
    pub(super) is_secure: bool,
    /// Authority that the client used.
    pub(super) authority: Option<String>,
    /// Value of WWW-Authenticate for an unauthenticated client.
    pub(super) challenge: Option<&'static str>,
    /// True if the client exceeded a rate limit: 429, for which the standard has no status code.
    pub(super) is_over_rate: bool,
    /// True if the path leads to raw content, which has one representation.
    pub(super) is_content: bool,
    /// True for a GET, whose response might be cached.
    pub(super) is_retrieve: bool,
    /// True if a browser may render the response as a page.
    pub(super) is_navigation: bool,
    /// The tenant that is charged for the request and its response.
    pub(super) tenant: TenantId,
}

impl ResponseContext {
    /// Returns the context for a request's method and its headers Accept and Content-Type.
    pub(super) fn new(method: &http::Method, headers: &HeaderMap) -> ResponseContext {
        let accept = Accept::read(headers);
        let preferred = intake::format(headers).unwrap_or(Format::Xml);
        let acceptable = accept.choose(preferred);
        ResponseContext {
            format: acceptable.unwrap_or(preferred),
            edition: Edition::default(),
            is_acceptable: acceptable.is_some(),
            accept,
            is_secure: false,
            authority: None,
            challenge: None,
            is_over_rate: false,
            is_content: false,
            tenant: TenantId::ANONYMOUS,
            is_retrieve: matches!(*method, http::Method::GET | http::Method::HEAD),
            is_navigation: headers
                .get(header::ACCEPT)
                .is_some_and(|accept| accept.as_bytes().starts_with(b"text/html")),
        }
    }
}

impl ResponseContext {
    /// Selects JSON instead of XML for a client that accepts both.
    pub(super) fn prefer_json(&mut self) {
        self.format = self.accept.choose(Format::Json).unwrap_or(Format::Json);
    }
}

/// Returns the error response to a request that no [`crate::Binding`] can handle yet. Its errorInfo has the format that
/// the request accepts.
pub fn refusal<B>(request: &Request<B>, refusal: impl Into<ResponsePrimitive>) -> Response {
    write(refusal.into(), None, &ResponseContext::new(request.method(), request.headers()))
}

/// Returns the HTTP status of a status code (docs/standard/bindings.md 4).
pub fn http_status(status: StatusCode) -> http::StatusCode {
    match status {
        StatusCode::Ok => http::StatusCode::OK,
        StatusCode::Created => http::StatusCode::CREATED,
        StatusCode::Accepted => http::StatusCode::ACCEPTED,
        StatusCode::NotModified => http::StatusCode::NOT_MODIFIED,
        StatusCode::BadRequest => http::StatusCode::BAD_REQUEST,
        // Unexpected but correct: PERMISSION_DENIED is 401 and FORBIDDEN 403.
        StatusCode::PermissionDenied => http::StatusCode::UNAUTHORIZED,
        StatusCode::RequestingEntityMissing => http::StatusCode::PAYMENT_REQUIRED,
        StatusCode::Forbidden => http::StatusCode::FORBIDDEN,
        // EXPIRED is never a response of its own (docs/standard/bindings.md 4).
        StatusCode::NotFound | StatusCode::Expired => http::StatusCode::NOT_FOUND,
        StatusCode::MethodNotAllowed => http::StatusCode::METHOD_NOT_ALLOWED,
        StatusCode::NotAcceptable => http::StatusCode::NOT_ACCEPTABLE,
        StatusCode::RequestTimeout => http::StatusCode::REQUEST_TIMEOUT,
        StatusCode::Conflict => http::StatusCode::CONFLICT,
        StatusCode::Deleted => http::StatusCode::GONE,
        StatusCode::PreconditionFailed => http::StatusCode::PRECONDITION_FAILED,
        StatusCode::PayloadTooLarge => http::StatusCode::PAYLOAD_TOO_LARGE,
        StatusCode::UnsupportedMediaType => http::StatusCode::UNSUPPORTED_MEDIA_TYPE,
        StatusCode::InternalServerError => http::StatusCode::INTERNAL_SERVER_ERROR,
        StatusCode::NotImplemented => http::StatusCode::NOT_IMPLEMENTED,
        StatusCode::BadGateway => http::StatusCode::BAD_GATEWAY,
        StatusCode::ServiceUnavailable => http::StatusCode::SERVICE_UNAVAILABLE,
        StatusCode::GatewayTimeout => http::StatusCode::GATEWAY_TIMEOUT,
    }
}

/// Writes a response; `rest` has the remaining pages of its lists.
pub(super) fn write(reply: ResponsePrimitive, rest: Option<Pages>, context: &ResponseContext) -> Response {
    let reply = match unacceptable(&reply, context) {
        Some(refused) => refused,
        None => reply,
    };
    let style = Style { format: context.format, edition: context.edition };
    let pages = rest.filter(|_| reply.status == StatusCode::Ok && reply.next.is_some());
    let listing = pages.and_then(|pages| Some((OpenDocument::begin(style, &reply.body)?, pages)));
    let body = match listing {
        Some(((document, first), pages)) => {
            let content_type = HeaderValue::from_static(style.format.media_type());
            Some((content_type, ResponseBody::listing(first, document, pages)))
        }
        None => document(&reply, style).map(|(content_type, bytes)| (content_type, bytes.into())),
    };
    let status = match (reply.status, &body) {
        (StatusCode::Ok, None) => http::StatusCode::NO_CONTENT,
        (StatusCode::ServiceUnavailable, _) if context.is_over_rate => http::StatusCode::TOO_MANY_REQUESTS,
        (status, _) => http_status(status),
    };
    let mut response = Response::default();
    *response.status_mut() = status;
    headers(&reply, context, status, response.headers_mut());
    if let Some((content_type, body)) = body {
        response.headers_mut().insert(header::CONTENT_TYPE, content_type);
        *response.body_mut() = body;
    }
    if !reply.info.is_empty() {
        response.extensions_mut().insert(ErrorText(reply.info));
    }
    response
}

/// Converts a response to the responseNotify for the contact of an asynchronous request (docs/standard/bindings.md 7).
/// `public_uri` is prepended to local addresses.
pub fn response_notify(
    style: impl Into<Style>,
    public_uri: &str,
    response: &ResponsePrimitive,
) -> ResponseNotify {
    let text = |(content_type, bytes): (HeaderValue, Bytes)| {
        let content_type = content_type.to_str().unwrap_or("application/octet-stream").to_owned();
        (content_type, bytes)
    };
    let absolute =
        |uri: &String| if uri.starts_with('/') { format!("{public_uri}{uri}") } else { uri.clone() };
    ResponseNotify {
        status: response.status,
        body: document(response, style.into()).map(text),
        location: response.resource_uri.as_ref().map(absolute),
        etag: response.etag.as_ref().map(|etag| format!("\"{etag}\"")),
        last_modified: response.last_modified.and_then(http_date),
    }
}

/// Returns a 406 for a response to a GET whose media type is not acceptable. Content can be checked only here, once its
/// type is known; the same holds for a document whose path looked like content. Completed writes are never rejected.
fn unacceptable(response: &ResponsePrimitive, context: &ResponseContext) -> Option<ResponsePrimitive> {
    if !context.is_retrieve {
        return None;
    }
    let info = match &response.body {
        Body::Raw { content_type, .. } if !context.accept.allows(content_type) => {
            format!("Accept: must allow {content_type}, the media type of the content")
        }
        Body::Representation(_) | Body::Attribute { .. } | Body::Message(_)
            if !context.is_acceptable && response.status == StatusCode::Ok =>
        {
            "Accept: must allow application/xml or application/json".to_owned()
        }
        _ => return None,
    };
    Some(ResponsePrimitive { info, ..ResponsePrimitive::status(StatusCode::NotAcceptable) })
}

/// Returns the body with its Content-Type: the resource, the content, or an errorInfo for errors.
fn document(response: &ResponsePrimitive, style: Style) -> Option<(HeaderValue, Bytes)> {
    let ours = || HeaderValue::from_static(style.format.media_type());
    if let Body::Raw { content_type, bytes } = &response.body {
        let stored = HeaderValue::from_str(content_type);
        // A media type that was stored from an XML document may not be a valid header value.
        let content_type = stored.unwrap_or(HeaderValue::from_static("application/octet-stream"));
        return Some((content_type, bytes.clone()));
    }
    if let Some(bytes) = encode_body(style, &response.body) {
        return Some((ours(), bytes));
    }
    match response.status {
        StatusCode::Ok | StatusCode::Created | StatusCode::Accepted | StatusCode::NotModified => None,
        status => Some((ours(), error_info(style, status, &response.info))),
    }
}

fn headers(
    response: &ResponsePrimitive,
    context: &ResponseContext,
    status: http::StatusCode,
    headers: &mut HeaderMap,
) {
    if let Some(uri) = &response.resource_uri {
        set(headers, header::LOCATION, absolute(uri, context));
    }
    if let Some(etag) = &response.etag {
        let is_raw = context.is_content || matches!(response.body, Body::Raw { .. });
        set(headers, header::ETAG, entity_tag(etag, (!is_raw).then_some(context.format)));
    }
    if let Some(date) = response.last_modified.and_then(http_date) {
        set(headers, header::LAST_MODIFIED, date);
    }
    if let Some(failed) = failed_members(&response.body) {
        set(headers, names::MEMBERS_FAILED, failed);
    }
    if status == http::StatusCode::METHOD_NOT_ALLOWED {
        set(headers, header::ALLOW, allow(&response.allow));
    }
    let is_unavailable = status == http::StatusCode::SERVICE_UNAVAILABLE;
    if let Some(millis) = response.retry_after_ms.or(is_unavailable.then_some(RETRY_AFTER_MS)) {
        set(headers, header::RETRY_AFTER, millis.div_ceil(1000).max(1).to_string());
    }
    if status == http::StatusCode::UNAUTHORIZED {
        challenge(context.challenge, headers);
    }
    // The response format depends on Accept, even for errors.
    headers.insert(header::VARY, HeaderValue::from_static("accept"));
    if context.is_retrieve {
        // The response depends on `From`, which a shared cache does not consider.
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
    }
    // An XML document can have stored elements of any namespace, including XHTML's `script`.
    if matches!(response.body, Body::Raw { .. }) || context.is_navigation {
        sandbox(headers);
    }
}

/// Prevents a browser from running client-supplied content with this edge's origin, and from sniffing its type.
pub(super) fn sandbox(headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
}

/// Returns how many members of a group failed to execute a request, if any: `1/2`.
fn failed_members(body: &Body) -> Option<String> {
    let Body::Message(Struct { name: "MembersContentResponses", fields: members }) = body else {
        return None;
    };
    let is_failed = |(_, member): &&(&str, Value)| {
        let Value::Struct(member) = member else { return false };
        let status = member.fields.iter().find(|(name, _)| *name == "statusCode");
        !matches!(status, Some((_, Value::Text(status))) if SUCCESS_STATUSES.contains(&status.as_str()))
    };
    let failed = members.iter().filter(is_failed).count();
    (failed > 0).then(|| format!("{failed}/{}", members.len()))
}

/// Adds the challenge that a 401 must have (RFC 9110 15.5.2); without one, some clients fail and do not show the
/// status. An authenticated client that lacks permission gets only a Bearer challenge, which does not make browsers or
/// people sign in again in vain.
pub(super) fn challenge(missing_proof: Option<&'static str>, headers: &mut HeaderMap) {
    let Some(first) = missing_proof else {
        let refused = "Bearer realm=\"m2m\", error=\"insufficient_scope\"";
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(refused));
        return;
    };
    // Separate header lines, since many clients read only the first challenge of a line.
    headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(first));
    headers.append(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"m2m\""));
}

/// Returns the address in the form that the client would write.
pub(super) fn absolute(uri: &str, context: &ResponseContext) -> String {
    match &context.authority {
        Some(authority) if uri.starts_with('/') => {
            let scheme = if context.is_secure { "https" } else { "http" };
            [scheme, "://", authority, uri].concat()
        }
        _ => uri.to_owned(),
    }
}

/// Returns the verbs of methods, each once.
fn allow(methods: &[Method]) -> String {
    let mut verbs: Vec<&str> = Vec::new();
    for method in methods {
        let verb = match method {
            Method::Retrieve => "GET",
            Method::Create | Method::Execute | Method::Notify => "POST",
            Method::Update => "PUT",
            Method::Delete => "DELETE",
        };
        if !verbs.contains(&verb) {
            verbs.push(verb);
        }
    }
    verbs.join(", ")
}

/// Sets a header from stored text. An invalid value is omitted, so that the response does not fail.
pub(super) fn set(headers: &mut HeaderMap, name: HeaderName, value: String) {
    match HeaderValue::try_from(value) {
        Ok(value) => {
            headers.insert(name, value);
        }
        Err(failure) => tracing::warn!(%name, %failure, "omitted a response header with an invalid value"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_the_format_that_the_request_accepts() {
        for (accept, media_type, beginning) in [
            ("application/json", "application/json", "{"),
            ("application/xml", "application/xml", "<"),
            ("text/html, */*;q=0.8", "application/xml", "<"),
            ("image/png", "application/xml", "<"),
        ] {
            let request = Request::get("/m2m").header(header::ACCEPT, accept).body(()).unwrap();
            let response = refusal(
                &request,
                ResponsePrimitive {
                    info: "not yet".to_owned(),
                    ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
                },
            );
            assert_eq!(response.status(), 503);
            assert_eq!(response.headers()[header::CONTENT_TYPE], media_type, "{accept}");
            assert_eq!(response.headers()[header::RETRY_AFTER], "1");
            let body = String::from_utf8_lossy(response.body().beginning());
            assert!(body.starts_with(beginning) && body.contains("not yet"), "{accept}: {body}");
        }
    }
}
