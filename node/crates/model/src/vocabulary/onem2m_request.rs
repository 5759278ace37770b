//! The parameters that a request of oneM2M has beyond those of ETSI M2M (docs/decisions/0080).

use bytes::Bytes;
use std::net::IpAddr;

/// The `info` of a PERMISSION_DENIED for an originator that holds some other permission on the target, and so may know that it
/// exists. For all other originators `info` is empty.
pub const LACKS_OPERATION: &str = "the originator has no permission for this operation";
/// The `info` of an empty search result if the originator has no permission at all on the target of the search.
pub const HIDDEN_TARGET: &str = "the originator has no permission on the target";

/// The part of a request that only oneM2M has.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OneM2mRequest {
    /// The question that the request asks.
    pub purpose: Purpose,
    /// The name below CSEBase by which the client knows the target. The edge remembers where names lead, so the target's
    /// leader checks it.
    pub root_name: Option<String>,
    /// Names below the target. Only its leader knows in which collections they stand.
    pub names: Vec<String>,
    /// Filter criteria of a search, as names and values.
    pub filter: Vec<(String, String)>,
    /// The client's address.
    pub source: Option<IpAddr>,
    /// True if the originator has proved who it is.
    pub is_proved: bool,
    /// Kept with a non-blocking request, for the edge that shows its result; this crate does not know the encoding.
    pub note: Bytes,
}

/// The question of a request. All but `Operation` and `Location` are always a RETRIEVE.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Purpose {
    /// The method, on the target.
    #[default]
    Operation,
    /// The resources below the target that match the filter.
    Search,
    /// Path and type of the target. As a RETRIEVE, it needs any permission on the target; with another method, it needs the
    /// permission for that method, and changes nothing.
    Location,
    /// The resource that has `root_name`. The target is the place of that name.
    Name,
    /// The ways to reach an application, for an entity that may notify it.
    Contact,
    /// The state of the non-blocking request with this correlationID.
    Result,
}

impl From<Purpose> for OneM2mRequest {
    fn from(purpose: Purpose) -> OneM2mRequest {
        OneM2mRequest { purpose, ..OneM2mRequest::default() }
    }
}
