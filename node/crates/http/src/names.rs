//! Header names of the binding that HTTP does not define (docs/standard/bindings.md 3), in the standard's spelling, and
//! Banyan's own headers.

use http::HeaderName;

/// correlationID.
pub const CORRELATION_ID: HeaderName = HeaderName::from_static("x-etsi-correlationid");
pub(super) const CONTACT_URI: HeaderName = HeaderName::from_static("x-etsi-contacturi");
pub(super) const RCAT: HeaderName = HeaderName::from_static("x-etsi-rcat");
pub(super) const TRPDT: HeaderName = HeaderName::from_static("x-etsi-trpdt");
/// groupRequestIdentifier; the standard names no header for it.
pub(super) const GROUP_REQUEST: HeaderName = HeaderName::from_static("x-etsi-grouprequestidentifier");

/// Number of group members that failed to execute a request, and the total: `2/2`. The status is 200 regardless of the
/// members' responses.
pub(super) const MEMBERS_FAILED: HeaderName = HeaderName::from_static("x-banyan-members-failed");

/// The cluster that has served a fleet query; see [`crate::history`].
pub(crate) const CLUSTER: HeaderName = HeaderName::from_static("x-banyan-cluster");

/// Time at which the first SCL accepted a stored request, in milliseconds since 1970.
pub(super) const ACCEPTED: HeaderName = HeaderName::from_static("x-banyan-accepted");

const SPELLINGS: [(HeaderName, &str); 5] = [
    (CORRELATION_ID, "X-etsi-correlationID"),
    (CONTACT_URI, "X-etsi-contactURI"),
    (RCAT, "X-etsi-rcat"),
    (TRPDT, "X-etsi-trpdt"),
    (GROUP_REQUEST, "X-etsi-groupRequestIdentifier"),
];

/// Returns a header name with the capitalization that the standard uses.
pub(super) fn spelled(name: &HeaderName) -> &str {
    SPELLINGS.iter().find(|(known, _)| known == name).map_or(name.as_str(), |(_, spelling)| spelling)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spelling_differs_from_the_name_only_in_case() {
        for (name, spelling) in SPELLINGS {
            assert_eq!(spelling.to_ascii_lowercase(), name.as_str());
            assert_eq!(spelled(&name), spelling);
        }
        assert_eq!(spelled(&http::header::VIA), "via");
    }
}
