//! Maps outgoing request primitives to HTTP requests, and the responses back to response primitives
//! (docs/standard/bindings.md 2 to 4). The reverse of [`crate::Binding`].
//!
//! No input from a peer is assumed to be well-formed: a request that cannot be written as an HTTP message is rejected,
//! malformed parts of a response are omitted, and a body in an unknown format is kept as raw bytes.

use crate::{
    names::{ACCEPTED, CONTACT_URI, CORRELATION_ID, GROUP_REQUEST, RCAT, TRPDT, spelled},
    request::{
        conditions::{self, http_date},
        criteria, stored, via,
    },
};
use banyan_codec::{Expect, Format, Limits, decode_content, encode_body, write_tolerated_delay};
use banyan_model::{
    Body, Method, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, primitive::Conditions,
};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, Uri, header};

/// Identity of this SCL in outgoing requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caller {
    /// SCL-ID, which is added to `Via`.
    pub scl_id: String,
    /// Scheme and authority that precede local addresses: `http://nscl.example.com:8080`.
    pub public_uri: String,
}

impl Caller {
    /// Writes a request to an absolute URI, which may have a query. The primitive's own target is not used.
    ///
    /// # Errors
    /// The `Refusal` that the request contains (a malformed body or query), or BAD_GATEWAY for a value that cannot be
    /// represented in HTTP.
    pub fn request(
        &self,
        primitive: &RequestPrimitive,
        uri: &str,
        format: Format,
    ) -> Result<Request<Bytes>, Refusal> {
        let criteria = primitive.filter.as_ref().map_err(Clone::clone)?;
        let (parameters, accepted) = stored::kept(primitive).unzip();
        let uri =
            with_query(uri, &criteria::join([&criteria::write(criteria), parameters.unwrap_or_default()]))?;
        let mut request = Request::new(Bytes::new());
        *request.method_mut() = verb(primitive.method);
        *request.uri_mut() = uri;
        let headers = request.headers_mut();
        self.add_from_and_via(&primitive.requesting_entity.0, &primitive.via, headers)?;
        // Prefers a document in our format, but accepts content of any type.
        set(headers, header::ACCEPT, &format!("{}, */*;q=0.1", format.media_type()))?;
        if let Some(correlation) = &primitive.correlation {
            set(headers, CORRELATION_ID, &correlation.id)?;
            if let Some(contact) = &correlation.contact {
                set(headers, CONTACT_URI, &self.absolute(contact))?;
            }
        }
        if let Some(accepted) = accepted {
            set(headers, ACCEPTED, accepted)?;
        }
        if let Some(rcat) = primitive.rcat {
            set(headers, RCAT, &rcat.number().to_string())?;
        }
        if let Some(trpdt) = primitive.trpdt {
            set(headers, TRPDT, &write_tolerated_delay(trpdt))?;
        }
        if let Some(group_request) = &primitive.group_request {
            set(headers, GROUP_REQUEST, group_request)?;
        }
        write_conditions(&primitive.conditions, headers)?;
        if let Some((content_type, bytes)) = document(&primitive.body, format)? {
            set(headers, header::CONTENT_TYPE, &content_type)?;
            *request.body_mut() = bytes;
        }
        Ok(request)
    }

    /// Adds `From` (V2.1.1) with the requestingEntity, and `Via` with this SCL at the end.
    pub(super) fn add_from_and_via(
        &self,
        requesting_entity: &str,
        via_so_far: &[String],
        headers: &mut HeaderMap,
    ) -> Result<(), Refusal> {
        set(headers, header::FROM, &self.absolute(requesting_entity))?;
        set(headers, header::VIA, &via::write(via_so_far, &self.scl_id))
    }

    /// Returns an address in the form for other SCLs.
    pub fn absolute(&self, address: &str) -> String {
        if address.starts_with('/') { format!("{}{address}", self.public_uri) } else { address.to_owned() }
    }
}

/// Parses a response. The `info` of an error is empty if the response has no errorInfo. Such a response may be a
/// proxy's error page rather than come from the other SCL.
pub fn response(response: Response<Bytes>, limits: &Limits) -> ResponsePrimitive {
    let (head, bytes) = response.into_parts();
    let text = |name| head.headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let mut primitive = ResponsePrimitive {
        resource_uri: text(header::LOCATION).map(str::to_owned),
        etag: text(header::ETAG).and_then(|etag| conditions::tags(etag).into_iter().next()),
        last_modified: text(header::LAST_MODIFIED).and_then(conditions::date),
        allow: text(header::ALLOW).map(methods).unwrap_or_default(),
        retry_after_ms: text(header::RETRY_AFTER)
            .and_then(|seconds| seconds.trim().parse::<u32>().ok()?.checked_mul(1_000)),
        ..ResponsePrimitive::status(status_code(head.status))
    };
    let content_type = text(header::CONTENT_TYPE).unwrap_or("application/octet-stream");
    primitive.body = match decode_content(content_type, &bytes, limits, Expect::Any) {
        // XML in another vocabulary: content, or an error page.
        Body::Malformed(_) => Body::Raw { content_type: content_type.to_owned(), bytes },
        body => body,
    };
    let is_refusal = !matches!(
        primitive.status,
        StatusCode::Ok | StatusCode::Created | StatusCode::Accepted | StatusCode::NotModified
    );
    if is_refusal
        && let Body::Message(info) = std::mem::replace(&mut primitive.body, Body::None)
        && let Some(text) = info.text("additionalInfo").or_else(|| info.text("statusCode"))
    {
        primitive.info = text.to_owned();
    }
    primitive
}

/// Returns the status code for an HTTP status: the reverse of [`crate::http_status`]. An unknown status is mapped by
/// its class.
pub fn status_code(status: http::StatusCode) -> StatusCode {
    match status.as_u16() {
        201 => StatusCode::Created,
        202 => StatusCode::Accepted,
        200..=299 => StatusCode::Ok,
        304 => StatusCode::NotModified,
        401 => StatusCode::PermissionDenied,
        402 => StatusCode::RequestingEntityMissing,
        403 => StatusCode::Forbidden,
        404 => StatusCode::NotFound,
        405 => StatusCode::MethodNotAllowed,
        406 => StatusCode::NotAcceptable,
        408 => StatusCode::RequestTimeout,
        409 => StatusCode::Conflict,
        410 => StatusCode::Deleted,
        412 => StatusCode::PreconditionFailed,
        413 => StatusCode::PayloadTooLarge,
        415 => StatusCode::UnsupportedMediaType,
        400..=499 => StatusCode::BadRequest,
        501 => StatusCode::NotImplemented,
        502 => StatusCode::BadGateway,
        503 => StatusCode::ServiceUnavailable,
        504 => StatusCode::GatewayTimeout,
        500..=599 => StatusCode::InternalServerError,
        // Redirects are not followed, and 1xx is not a final response.
        _ => StatusCode::BadGateway,
    }
}

pub(super) fn verb(method: Method) -> http::Method {
    match method {
        Method::Retrieve => http::Method::GET,
        Method::Create | Method::Execute | Method::Notify => http::Method::POST,
        Method::Update => http::Method::PUT,
        Method::Delete => http::Method::DELETE,
    }
}

fn methods(allow: &str) -> Vec<Method> {
    let read = |verb: &str| match verb.trim() {
        "GET" => Some(Method::Retrieve),
        "POST" => Some(Method::Create),
        "PUT" => Some(Method::Update),
        "DELETE" => Some(Method::Delete),
        _ => None,
    };
    allow.split(',').filter_map(read).collect()
}

pub(super) fn with_query(uri: &str, query: &str) -> Result<Uri, Refusal> {
    let joint = if uri.contains('?') { "&" } else { "?" };
    let text = if query.is_empty() { uri.to_owned() } else { format!("{uri}{joint}{query}") };
    text.parse().map_err(|failure| refuse(&format!("the address of the next hop: {failure}")))
}

fn document(body: &Body, format: Format) -> Result<Option<(String, Bytes)>, Refusal> {
    match body {
        Body::None => Ok(None),
        Body::Raw { content_type, bytes } => Ok(Some((content_type.clone(), bytes.clone()))),
        Body::Malformed(refusal) => Err(refusal.clone()),
        body => match encode_body(format, body) {
            Some(bytes) => Ok(Some((format.media_type().to_owned(), bytes))),
            None => Err(refuse("the body has no root element")),
        },
    }
}

fn write_conditions(conditions: &Conditions, headers: &mut HeaderMap) -> Result<(), Refusal> {
    let quoted = |tag: &String| if tag == "*" { tag.clone() } else { format!("\"{tag}\"") };
    for (name, tags) in
        [(header::IF_MATCH, &conditions.if_match), (header::IF_NONE_MATCH, &conditions.if_none_match)]
    {
        if !tags.is_empty() {
            set(headers, name, &tags.iter().map(quoted).collect::<Vec<_>>().join(", "))?;
        }
    }
    for (name, at) in [
        (header::IF_MODIFIED_SINCE, conditions.if_modified_since),
        (header::IF_UNMODIFIED_SINCE, conditions.if_unmodified_since),
    ] {
        if let Some(date) = at.and_then(http_date) {
            set(headers, name, &date)?;
        }
    }
    Ok(())
}

pub(super) fn set(headers: &mut HeaderMap, name: HeaderName, value: &str) -> Result<(), Refusal> {
    let value = HeaderValue::from_str(value)
        .map_err(|_| refuse(&format!("{}: not a valid header value", spelled(&name))))?;
    headers.insert(name, value);
    Ok(())
}

fn refuse(info: &str) -> Refusal {
    Refusal::new(StatusCode::BadGateway, info)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http_status;
    use banyan_codec::error_info;

    #[test]
    fn an_scl_error_has_an_info_and_a_proxy_error_page_has_none() {
        let own = |info| error_info(Format::Xml, StatusCode::NotFound, info);
        let page = |text: &'static str| Bytes::from_static(text.as_bytes());
        for (media, body, expected) in [
            ("application/xml", own("no such resource"), "no such resource"),
            ("application/xml", own(""), "STATUS_NOT_FOUND"),
            ("text/html", page("<html><body>404 page not found</body></html>"), ""),
            ("text/plain", page("404 page not found"), ""),
            ("application/json", page(r#"{"message": "Not Found"}"#), ""),
            ("text/plain", Bytes::new(), ""),
        ] {
            let reply = Response::builder().status(404).header(header::CONTENT_TYPE, media).body(body);
            let read = response(reply.unwrap(), &Limits::default());
            assert_eq!((read.status, read.info.as_str()), (StatusCode::NotFound, expected), "{media}");
        }
    }

    #[test]
    fn status_codes_round_trip() {
        use StatusCode::*;
        for status in [
            Ok,
            Created,
            Accepted,
            NotModified,
            BadRequest,
            PermissionDenied,
            RequestingEntityMissing,
            Forbidden,
            NotFound,
            MethodNotAllowed,
            NotAcceptable,
            RequestTimeout,
            Conflict,
            Deleted,
            PreconditionFailed,
            PayloadTooLarge,
            UnsupportedMediaType,
            InternalServerError,
            NotImplemented,
            BadGateway,
            ServiceUnavailable,
            GatewayTimeout,
        ] {
            assert_eq!(status_code(http_status(status)), status);
        }
        for (other, expected) in [(204, Ok), (302, BadGateway), (418, BadRequest), (599, InternalServerError)]
        {
            assert_eq!(status_code(http::StatusCode::from_u16(other).unwrap()), expected);
        }
    }
}
