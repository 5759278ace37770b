//! Responses with oneM2M response status codes, and their HTTP encoding.

use super::{
    http_binding::{RELEASE, REQUEST_ID, RESPONSE_SPELLING},
    timing,
};
use banyan_codec::onem2m::{Serialization, verbatim};
use banyan_edge_core::metrics::OneM2mOutcome;
use banyan_http::{Response, handler::SentCallback};
use banyan_model::{
    Path, Refusal, ResponsePrimitive, StatusCode,
    internal::{Reason, named_attribute},
    onem2m::{id::resource_id, types::TYPES},
};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode as HttpStatus, header};
use serde_json::{Value as Json, json};

/// Short names for attributes that appear in the cluster's errors but not in the type tables.
const SHORT_NAMES: [(&str, &str); 7] = [
    ("id", "rn"),
    ("appId", "aei"),
    ("members", "mid"),
    ("accessRightID", "acpi"),
    ("contact", "nu"),
    ("contentType", "cnf"),
    ("groupRequestIdentifier", "X-M2M-GID"),
];

/// A response status code and the corresponding HTTP status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Code {
    pub(super) number: u16,
    http: HttpStatus,
}

impl Code {
    pub(super) const ACCEPTED_TO_FETCH: Code = Code::new(1001, HttpStatus::ACCEPTED);
    pub(super) const ACCEPTED_TO_NOTIFY: Code = Code::new(1002, HttpStatus::ACCEPTED);
    pub(super) const OK: Code = Code::new(2000, HttpStatus::OK);
    pub(super) const CREATED: Code = Code::new(2001, HttpStatus::CREATED);
    pub(super) const DELETED: Code = Code::new(2002, HttpStatus::OK);
    pub(super) const UPDATED: Code = Code::new(2004, HttpStatus::OK);
    pub(super) const BAD_REQUEST: Code = Code::new(4000, HttpStatus::BAD_REQUEST);
    pub(super) const RELEASE_NOT_SUPPORTED: Code = Code::new(4001, HttpStatus::NOT_IMPLEMENTED);
    pub(super) const NOT_FOUND: Code = Code::new(4004, HttpStatus::NOT_FOUND);
    pub(super) const NOT_ALLOWED: Code = Code::new(4005, HttpStatus::METHOD_NOT_ALLOWED);
    pub(super) const TIMEOUT: Code = Code::new(4008, HttpStatus::GATEWAY_TIMEOUT);
    pub(super) const UNSUPPORTED_MEDIA_TYPE: Code = Code::new(4015, HttpStatus::UNSUPPORTED_MEDIA_TYPE);
    pub(super) const NO_PRIVILEGE: Code = Code::new(4103, HttpStatus::FORBIDDEN);
    pub(super) const GROUP_REQUEST_EXISTS: Code = Code::new(4104, HttpStatus::CONFLICT);
    pub(super) const CONFLICT: Code = Code::new(4105, HttpStatus::CONFLICT);
    pub(super) const NOT_AUTHENTICATED: Code = Code::new(4106, HttpStatus::FORBIDDEN);
    pub(super) const INVALID_CHILD_TYPE: Code = Code::new(4108, HttpStatus::FORBIDDEN);
    pub(super) const NO_MEMBERS: Code = Code::new(4109, HttpStatus::FORBIDDEN);
    pub(super) const MEMBER_TYPE_INCONSISTENT: Code = Code::new(4110, HttpStatus::BAD_REQUEST);
    pub(super) const ALREADY_REGISTERED: Code = Code::new(4117, HttpStatus::FORBIDDEN);
    pub(super) const DENIED_BY_APPROVER: Code = Code::new(4127, HttpStatus::FORBIDDEN);
    const UNKNOWN_SPECIALIZATION: Code = Code::new(4125, HttpStatus::NOT_IMPLEMENTED);
    pub(super) const INTERNAL_ERROR: Code = Code::new(5000, HttpStatus::INTERNAL_SERVER_ERROR);
    pub(super) const NOT_IMPLEMENTED: Code = Code::new(5001, HttpStatus::NOT_IMPLEMENTED);
    pub(super) const NOT_REACHABLE: Code = Code::new(5103, HttpStatus::NOT_FOUND);
    pub(super) const APPROVER_NOT_REACHABLE: Code = Code::new(5107, HttpStatus::NOT_FOUND);
    pub(super) const NOT_SUBSCRIBABLE: Code = Code::new(5203, HttpStatus::FORBIDDEN);
    pub(super) const VERIFICATION_FAILED: Code = Code::new(5204, HttpStatus::INTERNAL_SERVER_ERROR);
    pub(super) const NOT_ACCEPTABLE: Code = Code::new(5207, HttpStatus::NOT_ACCEPTABLE);
    pub(super) const MEMBERS_NOT_RESPONDED: Code = Code::new(5209, HttpStatus::INTERNAL_SERVER_ERROR);
    pub(super) const UNABLE_TO_RECALL: Code = Code::new(5220, HttpStatus::CONFLICT);
    pub(super) const TOO_MANY_MEMBERS: Code = Code::new(6010, HttpStatus::BAD_REQUEST);
    /// oneM2M has no codes for these three conditions. Load balancers and libraries act on the HTTP status.
    const BUSY: Code = Code::new(5000, HttpStatus::SERVICE_UNAVAILABLE);
    const OVER_RATE: Code = Code::new(5000, HttpStatus::TOO_MANY_REQUESTS);
    const TOO_LARGE: Code = Code::new(4000, HttpStatus::PAYLOAD_TOO_LARGE);

    const fn new(number: u16, http: HttpStatus) -> Code {
        Code { number, http }
    }

    /// Returns the code of another CSE's response.
    pub(super) fn relayed(number: u16, http: HttpStatus) -> Code {
        Code::new(number, http)
    }

    /// Returns the code of a response that has not arrived over HTTP.
    pub(super) fn of_number(number: u16) -> Code {
        let http = match number {
            ..2000 => HttpStatus::ACCEPTED,
            2001 => HttpStatus::CREATED,
            2000 | 2002..4000 => HttpStatus::OK,
            4004 | 5103 | 5107 => HttpStatus::NOT_FOUND,
            4005 => HttpStatus::METHOD_NOT_ALLOWED,
            4008 => HttpStatus::GATEWAY_TIMEOUT,
            4101 | 4103 | 4106..=4109 | 4117 | 4127 | 5105 | 5203 => HttpStatus::FORBIDDEN,
            4104 | 4105 => HttpStatus::CONFLICT,
            5001 => HttpStatus::NOT_IMPLEMENTED,
            4000..=4999 => HttpStatus::BAD_REQUEST,
            _ => HttpStatus::INTERNAL_SERVER_ERROR,
        };
        Code::new(number, http)
    }

    pub(super) fn http_status(self) -> HttpStatus {
        self.http
    }

    pub(super) fn is_success(self) -> bool {
        self.number < 4000
    }

    /// Returns true if a request was rejected for its form, and not for its origin or because of a limit.
    pub(super) fn is_invalid_request(self) -> bool {
        matches!(self.number, 4000..=4099 | 5001 | 5207) && self != Code::TOO_LARGE
    }
}

/// A oneM2M response. Most functions here use it as their error type, so the optional fields are boxed.
#[derive(Debug)]
pub(super) struct OneM2mResponse {
    pub(super) code: Code,
    pub(super) content: Json,
    details: Option<Box<Details>>,
}

#[derive(Debug, Default)]
struct Details {
    /// The resource that the response contains, or that was created.
    resource: Option<Path>,
    /// The offset at which partial content continues.
    next_offset: Option<usize>,
    retry_after_ms: Option<u32>,
    on_sent: Option<SentCallback>,
    /// True if the client wants no response.
    is_omitted: bool,
}

impl OneM2mResponse {
    pub(super) fn new(code: Code, content: Json) -> OneM2mResponse {
        OneM2mResponse { code, content, details: None }
    }

    pub(super) fn ok(content: Json) -> OneM2mResponse {
        OneM2mResponse::new(Code::OK, content)
    }

    pub(super) fn refusal(code: Code, why: impl Into<String>) -> OneM2mResponse {
        OneM2mResponse::new(code, json!({ "m2m:dbg": why.into() }))
    }

    /// Returns the error response for a malformed request.
    pub(super) fn bad_request(why: impl Into<String>) -> OneM2mResponse {
        OneM2mResponse::refusal(Code::BAD_REQUEST, why)
    }

    /// Returns the error response for a request that may succeed if it is retried shortly.
    pub(super) fn busy(why: &str) -> OneM2mResponse {
        OneM2mResponse::refusal(Code::BUSY, why).with(|details| details.retry_after_ms = Some(1_000))
    }

    pub(super) fn over_rate(refusal: ResponsePrimitive) -> OneM2mResponse {
        OneM2mResponse { code: Code::OVER_RATE, ..refusal.into() }
    }

    pub(super) fn about(self, resource: Path) -> OneM2mResponse {
        self.with(|details| details.resource = Some(resource))
    }

    pub(super) fn continued_at(self, offset: Option<usize>) -> OneM2mResponse {
        self.with(|details| details.next_offset = offset)
    }

    pub(super) fn confirmed_by(self, on_sent: Option<SentCallback>) -> OneM2mResponse {
        self.with(|details| details.on_sent = on_sent)
    }

    pub(super) fn with_code(self, code: Code) -> OneM2mResponse {
        OneM2mResponse { code, ..self }
    }

    /// Reduces the response to what the binding requires (`rt` 5).
    pub(super) fn omitted(self) -> OneM2mResponse {
        OneM2mResponse::new(Code::new(self.code.number, HttpStatus::NO_CONTENT), Json::Null)
            .with(|details| details.is_omitted = true)
    }

    pub(super) fn is_omitted(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.is_omitted)
    }

    pub(super) fn resource(&self) -> Option<&Path> {
        self.details.as_ref()?.resource.as_ref()
    }

    pub(super) fn next_offset(&self) -> Option<usize> {
        self.details.as_ref()?.next_offset
    }

    /// Returns the message of an error response.
    pub(super) fn reason(&self) -> &str {
        self.content["m2m:dbg"].as_str().unwrap_or_default()
    }

    fn with(mut self, change: impl FnOnce(&mut Details)) -> OneM2mResponse {
        change(self.details.get_or_insert_default());
        self
    }

    /// Builds the HTTP response to a request with the given headers.
    pub(super) fn into_response(self, request: &HeaderMap, wanted: Serialization) -> Response {
        let OneM2mResponse { code, content, details } = self;
        let Details { resource, next_offset, retry_after_ms, on_sent, .. } =
            details.map(|details| *details).unwrap_or_default();
        let created = resource.as_ref().filter(|_| code == Code::CREATED);
        let location = created.and_then(|path| location(path, &content));
        let has_content = !content.is_null();
        let (serialization, body) = if has_content {
            wanted.from_json(verbatim::into_text(content), None)
        } else {
            (wanted, Bytes::new())
        };
        let mut response = Response::new(body.into());
        *response.status_mut() = code.http;
        RESPONSE_SPELLING.apply(response.extensions_mut());
        let headers = response.headers_mut();
        headers.reserve(8);
        headers.insert(HeaderName::from_static("x-m2m-rsc"), code.number.into());
        if let Ok(now) = HeaderValue::from_bytes(&timing::now().basic_digits()) {
            headers.insert(HeaderName::from_static("x-m2m-ot"), now);
        }
        headers.insert(
            REQUEST_ID,
            request.get(REQUEST_ID).cloned().unwrap_or_else(|| rand::random::<u32>().into()),
        );
        for name in [RELEASE, HeaderName::from_static("x-m2m-vsi"), HeaderName::from_static("x-m2m-rst")] {
            if let Some(value) = request.get(&name) {
                headers.insert(name, value.clone());
            }
        }
        if has_content {
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(serialization.media_type()));
        }
        if code == Code::NOT_ALLOWED {
            headers.insert(header::ALLOW, HeaderValue::from_static("GET, HEAD, POST, PUT, DELETE"));
        }
        if let Some(offset) = next_offset {
            headers.insert("x-m2m-cts", 1.into());
            headers.insert("x-m2m-cto", offset.into());
        }
        if let Some(millis) = retry_after_ms {
            headers.insert(header::RETRY_AFTER, millis.div_ceil(1_000).into());
        }
        if let Some(location) = location {
            headers.insert(header::CONTENT_LOCATION, location);
        }
        response.extensions_mut().insert(OneM2mOutcome { resource, code: code.number });
        if let Some(on_sent) = on_sent {
            response.body_mut().confirm(on_sent);
        }
        response
    }
}

/// Returns the `Content-Location` of a new resource: the address in the content, or else its resource-ID.
fn location(created: &Path, content: &Json) -> Option<HeaderValue> {
    let in_content = content["m2m:uri"].as_str().or(content["m2m:rce"]["uri"].as_str());
    let mut address = in_content.map_or_else(|| resource_id(created), str::to_owned);
    address.insert(0, '/');
    HeaderValue::try_from(address).ok()
}

/// Converts an error of the edge, which already names attributes as the client does.
impl From<Refusal> for OneM2mResponse {
    fn from(refusal: Refusal) -> OneM2mResponse {
        if refusal.status == StatusCode::BadRequest {
            return OneM2mResponse::bad_request(refusal.info);
        }
        ResponsePrimitive::from(refusal).into()
    }
}

/// Converts an error from the cluster, independently of the request.
impl From<ResponsePrimitive> for OneM2mResponse {
    fn from(ResponsePrimitive { status, info, retry_after_ms, .. }: ResponsePrimitive) -> OneM2mResponse {
        let code = match (status, Reason::of(status, &info)) {
            (_, Some(Reason::RepeatedGroupRequest)) => Code::GROUP_REQUEST_EXISTS,
            (_, Some(Reason::TooManyMembers)) => Code::TOO_MANY_MEMBERS,
            (StatusCode::BadRequest | StatusCode::Forbidden | StatusCode::PayloadTooLarge, _)
                if Reason::InvalidContent.matches(&info) =>
            {
                Code::NOT_ACCEPTABLE
            }
            (_, Some(Reason::AlreadyRegistered)) => Code::ALREADY_REGISTERED,
            (StatusCode::BadRequest | StatusCode::RequestingEntityMissing, _) => Code::BAD_REQUEST,
            (
                StatusCode::NotFound
                | StatusCode::Deleted
                | StatusCode::Expired
                | StatusCode::PreconditionFailed,
                _,
            ) => Code::NOT_FOUND,
            (StatusCode::PermissionDenied | StatusCode::Forbidden, _) => Code::NO_PRIVILEGE,
            (StatusCode::MethodNotAllowed, _) => Code::NOT_ALLOWED,
            (StatusCode::RequestTimeout | StatusCode::GatewayTimeout, _) => Code::TIMEOUT,
            (StatusCode::Conflict, _) => Code::CONFLICT,
            (StatusCode::PayloadTooLarge, _) => Code::TOO_LARGE,
            (_, Some(Reason::UnknownSpecialization)) => Code::UNKNOWN_SPECIALIZATION,
            (StatusCode::NotImplemented, _) => Code::NOT_IMPLEMENTED,
            (StatusCode::ServiceUnavailable, _) => Code::BUSY,
            _ => Code::INTERNAL_ERROR,
        };
        let (attribute, why) = named_attribute(&info).unwrap_or_default();
        let refusal = match short_name(attribute) {
            Some(name) => OneM2mResponse::refusal(code, format!("{name}: {why}")),
            None if info.is_empty() => {
                OneM2mResponse::refusal(code, code.http.canonical_reason().unwrap_or_default())
            }
            None => OneM2mResponse::refusal(code, info),
        };
        refusal.with(|details| details.retry_after_ms = retry_after_ms)
    }
}

/// Returns the oneM2M short name of a stored attribute.
fn short_name(stored: &str) -> Option<&'static str> {
    let attributes =
        TYPES.iter().flat_map(|of| of.attributes).map(|attribute| (attribute.stored, attribute.name));
    SHORT_NAMES
        .into_iter()
        .chain(attributes)
        .find(|(long, _)| !long.is_empty() && *long == stored)
        .map(|(_, short)| short)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repeated_group_request_identifier_is_reported_as_existing() {
        let code =
            |reason: Reason| OneM2mResponse::from(ResponsePrimitive::from(reason.with("x"))).code.number;
        assert_eq!(code(Reason::RepeatedGroupRequest), Code::GROUP_REQUEST_EXISTS.number);
        assert_eq!(code(Reason::InvalidGroupRequest), Code::BAD_REQUEST.number);
    }
}
