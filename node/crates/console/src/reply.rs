//! The console's own responses, with security headers for browsers.

use banyan_http::Response;
use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};
use serde::Serialize;

/// Header that every API request from the frontend must carry. In a 401 response it requests a sign-in; a standard
/// challenge would make the browser open its own dialog.
pub(crate) const CONSOLE: HeaderName = HeaderName::from_static("x-console");

pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Response {
    // Serialization fails only for maps with non-string keys.
    with(status, "application/json", serde_json::to_vec(value).unwrap_or_default())
}

/// Returns an error response with the reason.
pub(crate) fn refusal(status: StatusCode, why: impl Into<String>) -> Response {
    json(status, &serde_json::json!({ "error": why.into() }))
}

pub(crate) fn with(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(body.into().into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    guard(&mut response, "default-src 'none'; frame-ancestors 'none'");
    response
}

/// Adds the security headers that restrict what a browser may do with a response.
pub(crate) fn guard(response: &mut Response, policy: &'static str) {
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}
