//! The parameters that a request of oneM2M has beyond those of ETSI M2M (docs/decisions/0080).

use bytes::Bytes;
use std::net::IpAddr;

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

/// The question of a request. All but the first are a RETRIEVE.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Purpose {
    /// The method, on the target.
    #[default]
    Operation,
    /// The resources below the target that match the filter.
    Search,
    /// Path and type of the target. It needs no right: oneM2M tells a stranger that a resource exists.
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
