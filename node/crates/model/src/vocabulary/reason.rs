//! The responses whose text has a meaning for other code.
//!
//! A response has no reason code, so its `info` serves as one. Only this module compares or parses that text, which
//! `node/tests/house.rs` checks. Processes of different releases exchange the texts during an upgrade, so
//! `tests/golden/reasons.txt` pins them.

use crate::{
    Refusal, ResponsePrimitive, StatusCode,
    onem2m_request::{HIDDEN_TARGET, LACKS_OPERATION},
};
use std::fmt;

/// A cause that the receiver of a response must distinguish from others with the same status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// The originator has no permission at all on the target, and may not know that the target exists.
    NoPermission,
    /// The originator has another permission on the target, and may therefore know that the target exists.
    LacksOperation,
    /// A search found nothing, and the originator has no permission at all on its target.
    HiddenTarget,
    /// The edge must look up a name below CSEBase again.
    UnknownName,
    /// The edge must obtain a subscriber's approval of an UPDATE.
    NeedsApproval,
    /// A dry run is authorized. The edge sends this as a malformed body's error, which the tree returns only after
    /// authorization.
    DryRun,
    /// Validation found that the content exceeds the limit of the SCL or of the container.
    ContentAboveLimit,
    /// The content exceeded the container's limit when the command was applied.
    ContentAboveMaxByteSize,
    /// The content is not acceptable. The text also matches the two size limits.
    InvalidContent,
    /// The identifier of a group request is empty or too long.
    InvalidGroupRequest,
    /// The group has already handled a request with this identifier.
    RepeatedGroupRequest,
    /// A group would exceed its own limit or the SCL's.
    TooManyMembers,
    /// Too few replicas have free disk space. Nothing was stored, and the sender should keep its data.
    DiskFull,
    /// The subtree has reached its storage quota. Nothing was stored, and the sender should keep its data.
    StorageQuota,
    /// The AE-ID is in use.
    AlreadyRegistered,
    /// A sibling has this name.
    NameInUse,
    /// No flexContainer has this containerDefinition.
    UnknownSpecialization,
    /// The client's clock is ahead of the edge's, so the same request will succeed later.
    WindowInFuture,
    /// The key group cannot give this alias to an M2M node.
    UnusableAlias,
    /// The key group cannot give this sclId to an M2M node.
    UnusableSclId,
    /// The key group's leader runs a release that cannot decode the operation. The text is that of its decoder.
    UnknownKeyOperation,
    /// A quota allows no further growth, although the originator has the permission.
    QuotaReached,
    /// The edge must read an upload again, with the options of its container.
    OtherImportOptions,
}

impl Reason {
    /// All reasons. Each precedes the more general ones that also match its text.
    pub const ALL: [Reason; 23] = [
        Reason::NoPermission,
        Reason::LacksOperation,
        Reason::HiddenTarget,
        Reason::UnknownName,
        Reason::NeedsApproval,
        Reason::DryRun,
        Reason::ContentAboveLimit,
        Reason::ContentAboveMaxByteSize,
        Reason::InvalidContent,
        Reason::InvalidGroupRequest,
        Reason::RepeatedGroupRequest,
        Reason::TooManyMembers,
        Reason::DiskFull,
        Reason::StorageQuota,
        Reason::AlreadyRegistered,
        Reason::NameInUse,
        Reason::UnknownSpecialization,
        Reason::WindowInFuture,
        Reason::UnusableAlias,
        Reason::UnusableSclId,
        Reason::UnknownKeyOperation,
        Reason::QuotaReached,
        Reason::OtherImportOptions,
    ];

    const fn definition(self) -> (StatusCode, &'static str) {
        match self {
            Reason::NoPermission => (StatusCode::PermissionDenied, ""),
            Reason::LacksOperation => (StatusCode::PermissionDenied, LACKS_OPERATION),
            Reason::HiddenTarget => (StatusCode::Ok, HIDDEN_TARGET),
            Reason::UnknownName => (StatusCode::NotFound, "no resource below CSEBase has this name"),
            Reason::NeedsApproval => (
                StatusCode::Conflict,
                "a subscription with net 7 must approve each change; send a blocking oneM2M UPDATE to the resource itself",
            ),
            Reason::DryRun => (StatusCode::BadRequest, "readings: dry run"),
            Reason::ContentAboveLimit => (StatusCode::BadRequest, "content: has "),
            Reason::ContentAboveMaxByteSize => (StatusCode::BadRequest, "content: larger than maxByteSize"),
            Reason::InvalidContent => (StatusCode::BadRequest, "content: "),
            Reason::InvalidGroupRequest => (StatusCode::BadRequest, "groupRequestIdentifier: must be "),
            Reason::RepeatedGroupRequest => (StatusCode::BadRequest, "groupRequestIdentifier: "),
            Reason::TooManyMembers => (StatusCode::Forbidden, "members: "),
            Reason::DiskFull => (StatusCode::ServiceUnavailable, "storage full: "),
            Reason::StorageQuota => (StatusCode::ServiceUnavailable, "storage quota reached: "),
            Reason::AlreadyRegistered => (StatusCode::Conflict, "aei: "),
            Reason::NameInUse => (StatusCode::Conflict, "id: "),
            Reason::UnknownSpecialization => (StatusCode::NotImplemented, "cnd: "),
            Reason::WindowInFuture => (StatusCode::BadRequest, "arrivedUntil: must not be after "),
            Reason::UnusableAlias => (StatusCode::Conflict, "alias: "),
            Reason::UnusableSclId => (StatusCode::Conflict, "scl_id: "),
            Reason::UnknownKeyOperation => (StatusCode::BadRequest, "question: missing or unknown"),
            Reason::QuotaReached => (StatusCode::Forbidden, "quota reached: "),
            Reason::OtherImportOptions => (StatusCode::Conflict, "the container has the import options "),
        }
    }

    /// Returns the fixed text. If it ends with a space, a detail follows it, whose wording may change.
    pub const fn text(self) -> &'static str {
        self.definition().1
    }

    /// Builds the rejection for a reason without a detail.
    pub fn rejection(self) -> Refusal {
        let (status, text) = self.definition();
        Refusal::new(status, text)
    }

    /// Builds the rejection for a reason with a detail.
    pub fn with(self, detail: impl fmt::Display) -> Refusal {
        let (status, text) = self.definition();
        debug_assert!(text.ends_with(' '), "{self:?} would not be recognized with a detail");
        Refusal::new(status, format!("{text}{detail}"))
    }

    /// Returns the most specific reason for a response.
    pub fn of(status: StatusCode, info: &str) -> Option<Reason> {
        Reason::ALL.into_iter().find(|reason| reason.definition().0 == status && reason.matches(info))
    }

    /// Returns true if a text states this reason.
    pub fn matches(self, info: &str) -> bool {
        self.detail(info).is_some() || self == Reason::ContentAboveLimit && is_old_size_limit(info)
    }

    /// Returns what follows the fixed text, or `None` if `info` states another reason.
    pub fn detail(self, info: &str) -> Option<&str> {
        info.strip_prefix(self.text()).filter(|detail| detail.is_empty() || self.text().ends_with(' '))
    }
}

/// Recognizes [`Reason::ContentAboveLimit`] from releases up to 0.3.0, whose detail starts with the size.
fn is_old_size_limit(info: &str) -> bool {
    let parts = Reason::InvalidContent.detail(info).and_then(|detail| detail.split_once(" octets, "));
    parts.is_some_and(|(size, _)| size.parse::<u64>().is_ok())
}

/// Splits a rejection into the attribute or header that it names and the rest, so that a protocol can show its own name
/// for the attribute.
pub fn named_attribute(info: &str) -> Option<(&str, &str)> {
    info.split_once(": ")
}

/// Builds the response with which an edge passes the HTTP status of a notification's receiver to another edge.
pub fn relay_response(http_status: u32) -> ResponsePrimitive {
    ResponsePrimitive { info: http_status.to_string(), ..ResponsePrimitive::status(StatusCode::Ok) }
}

/// Returns the HTTP status in a [`relay_response`].
pub fn relayed_status(response: &ResponsePrimitive) -> Option<u16> {
    response.info.parse().ok().filter(|_| response.status == StatusCode::Ok)
}

/// Returns the data that an edge stored with a non-blocking oneM2M request, from the response about its state.
pub fn stored_note(state: &ResponsePrimitive) -> &[u8] {
    state.info.as_bytes()
}
