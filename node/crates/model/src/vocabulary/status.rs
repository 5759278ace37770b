//! The status codes of TS 102 921 (tables/status.csv), and rejections that carry them.

use std::fmt;

/// A status without its `STATUS_` prefix. The bindings map it to their protocol codes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[allow(missing_docs)]
pub enum StatusCode {
    Ok,
    /// `STATUS_CREATED` inside an SCL; the schema has only STATUS_OK.
    Created,
    Accepted,
    BadRequest,
    PermissionDenied,
    Forbidden,
    NotFound,
    MethodNotAllowed,
    NotAcceptable,
    RequestTimeout,
    Conflict,
    UnsupportedMediaType,
    InternalServerError,
    NotImplemented,
    BadGateway,
    ServiceUnavailable,
    GatewayTimeout,
    Deleted,
    Expired,
    /// No STATUS_ name: HTTP 304.
    NotModified,
    /// No STATUS_ name: HTTP 412.
    PreconditionFailed,
    /// requestingEntity missing: HTTP 402, errorInfo STATUS_PERMISSION_DENIED (docs/standard/sources.md D-5).
    RequestingEntityMissing,
    /// HTTP 413, errorInfo STATUS_BAD_REQUEST.
    PayloadTooLarge,
}

impl StatusCode {
    /// All statuses. If several share a STATUS_ name, the status that the name denotes comes first.
    pub const ALL: [StatusCode; 23] = [
        StatusCode::Ok,
        StatusCode::Created,
        StatusCode::Accepted,
        StatusCode::BadRequest,
        StatusCode::PermissionDenied,
        StatusCode::Forbidden,
        StatusCode::NotFound,
        StatusCode::MethodNotAllowed,
        StatusCode::NotAcceptable,
        StatusCode::RequestTimeout,
        StatusCode::Conflict,
        StatusCode::UnsupportedMediaType,
        StatusCode::InternalServerError,
        StatusCode::NotImplemented,
        StatusCode::BadGateway,
        StatusCode::ServiceUnavailable,
        StatusCode::GatewayTimeout,
        StatusCode::Deleted,
        StatusCode::Expired,
        StatusCode::NotModified,
        StatusCode::PreconditionFailed,
        StatusCode::RequestingEntityMissing,
        StatusCode::PayloadTooLarge,
    ];
}

/// The rejection of a request. A rejection is a regular response, not a failure of the replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// The status.
    pub status: StatusCode,
    /// errorInfo/additionalInfo: the attribute and the reason. Empty if a reason would reveal too much.
    pub info: String,
    /// For `MethodNotAllowed`: the methods that the target supports.
    pub allow: Vec<crate::Method>,
}

impl Refusal {
    /// Creates a rejection with a reason.
    pub fn new(status: StatusCode, info: impl Into<String>) -> Refusal {
        Refusal { status, info: info.into(), allow: Vec::new() }
    }

    /// Creates a STATUS_BAD_REQUEST that names the attribute.
    pub fn attribute(name: &str, reason: impl fmt::Display) -> Refusal {
        Refusal::new(StatusCode::BadRequest, format!("{name}: {reason}"))
    }

    /// Creates a STATUS_NOT_FOUND without details, so that absent and hidden resources look the same.
    pub fn not_found() -> Refusal {
        Refusal::new(StatusCode::NotFound, "no such resource")
    }
}
