//! The oneM2M request parameters that ETSI M2M does not have (docs/decisions/0080).

use bytes::Bytes;
use std::net::IpAddr;

/// The `info` of a PERMISSION_DENIED response to an originator that has another permission on the target, and may
/// therefore know that the target exists. For all other originators, `info` is empty.
pub const LACKS_OPERATION: &str = "the originator has no permission for this operation";
/// The `info` of an empty search result if the originator has no permission at all on the target of the search.
pub const HIDDEN_TARGET: &str = "the originator has no permission on the target";

/// The oneM2M-only part of a request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OneM2mRequest {
    /// The kind of request.
    pub purpose: Purpose,
    /// The name below CSEBase by which the client addressed the target. The edge caches name resolutions, so the
    /// target's leader verifies the name.
    pub root_name: Option<String>,
    /// Names below the target. Only the target's leader knows which collections contain them.
    pub names: Vec<String>,
    /// Filter criteria as names and values, and the options of `onem2m::options`.
    pub filter: Vec<(String, String)>,
    /// The client's address.
    pub source: Option<IpAddr>,
    /// True if the originator is authenticated.
    pub is_proved: bool,
    /// Data that is stored with a non-blocking request for the edge that returns its result. It is opaque to this
    /// crate.
    pub note: Bytes,
}

/// The kind of a oneM2M request. All kinds except `Operation`, `Location` and `Result` always use RETRIEVE.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Purpose {
    /// Applies the method to the target.
    #[default]
    Operation,
    /// Finds the resources below the target that match the filter.
    Search,
    /// Returns the target's path and type. A RETRIEVE needs any permission on the target. Another method needs the
    /// permission for that method, but changes nothing.
    Location,
    /// Finds the resource that has `root_name`. The target is the path of that name's reservation.
    Name,
    /// Returns an application's points of access to an entity that may notify it.
    Contact,
    /// Returns the state of the non-blocking request with this correlationID. A DELETE removes the request.
    Result,
}

impl From<Purpose> for OneM2mRequest {
    fn from(purpose: Purpose) -> OneM2mRequest {
        OneM2mRequest { purpose, ..OneM2mRequest::default() }
    }
}
