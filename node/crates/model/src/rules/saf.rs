//! Store and forward (TS 102 690 9.3.1, docs/standard/procedures.md 16): requests for other SCLs that may wait.
//!
//! A request for another SCL that has a correlationID is stored like any asynchronous request ([`crate::deferred`]),
//! with the destination URI instead of a target ([`outward`]). It is retried until it gets a response, with a final
//! attempt at its deadline regardless of the policies.
//!
//! Invariants: only the first of the requests from one requestingEntity to one SCL is attempted
//! ([`crate::key::Key::lane`]), ordered by highest category and then by acceptance. A request that has reached its
//! deadline is attempted even if others are ahead of it. The current policies always apply: only the category and the
//! deadline are stored with a request.

pub use crate::renamed::saf::*;

pub mod policy;
pub mod schedule;

pub use crate::{
    primitive::{Rcat, Trpdt},
    record::ForwardingTerms,
};
pub use policy::{Policies, Policy};

use crate::{Path, Timestamp, Uri, record::QueueLimits};

/// The maximum delay, thirty days, so that every stored request eventually expires.
pub const DELAY_MS_MAX: i64 = 30 * 24 * 3_600_000;
/// The default delay, if neither the request nor a policy specifies one.
pub const DELAY_MS_DEFAULT: i64 = 10 * 60_000;
/// Time after a request's deadline for which its response is retained for the forwarding SCL. It allows for the final
/// attempt and for clock skew.
pub const REMEMBERED_MS: i64 = 60_000;

const DAY_MS: i64 = 24 * 3_600_000;

impl Trpdt {
    /// Returns the deadline for a request accepted at `now`, at most [`DELAY_MS_MAX`] later.
    pub fn deadline(self, now: Timestamp) -> Timestamp {
        let at = match self {
            Trpdt::After(delay) => now.checked_add(delay).unwrap_or(Timestamp::LAST),
            Trpdt::At(at) => at,
            Trpdt::TimeOfDay(ms) => {
                let today = now.0.div_euclid(DAY_MS) * DAY_MS + i64::from(ms);
                let nearest = [today - DAY_MS, today, today + DAY_MS];
                Timestamp(nearest.into_iter().min_by_key(|at| (at - now.0).abs()).unwrap_or(today))
            }
        };
        at.min(Timestamp(now.0.saturating_add(DELAY_MS_MAX)))
    }
}

/// A request to be stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StorageTerms {
    /// The data stored with the request.
    pub forwarding: ForwardingTerms,
    /// Limits for this entity's waiting requests of the same category.
    pub limits: QueueLimits,
}

/// Returns the path used as target of a request for another SCL. No resource can have this path, since no name contains
/// a slash.
pub fn outward(uri: &str) -> Path {
    Path::scl_base().child(uri)
}

/// Returns the URI in a path from [`outward`]: absolute, or a path that starts with the id of an SCL
/// (docs/standard/sources.md D-20).
pub fn outward_uri(target: &Path) -> Option<&str> {
    match target.segments() {
        [only] if only.contains('/') => Some(only),
        _ => None,
    }
}

/// Returns the part of a URI that identifies the SCL: scheme and authority, or a slash and the id.
pub fn next_scl(uri: &str) -> &str {
    match Uri::parse(uri) {
        Some(uri) => uri.origin,
        None => uri.match_indices('/').find(|(at, _)| *at > 0).map_or(uri, |(end, _)| &uri[..end]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::XsdDuration;

    #[test]
    fn an_outward_uri_round_trips_and_cannot_be_a_resource() {
        for (uri, scl) in [
            ("http://gw.example.org:8080/m2m/containers/c", "http://gw.example.org:8080"),
            ("http://gw.example.org", "http://gw.example.org"),
            ("/gw/containers/c", "/gw"),
            ("/gw", "/gw"),
        ] {
            assert_eq!(outward_uri(&outward(uri)), Some(uri));
            assert_eq!(next_scl(uri), scl, "{uri}");
        }
        for ours in ["", "containers", "containers/c"] {
            assert_eq!(outward_uri(&Path::parse(ours).unwrap()), None, "{ours}");
        }
        assert_eq!(next_scl(""), "");
    }

    #[test]
    fn a_deadline_follows_the_tolerated_delay_up_to_the_maximum() {
        let now = Timestamp::parse("2013-05-31T12:00:00Z").unwrap();
        let check = |trpdt: Trpdt, expected: &str| {
            assert_eq!(trpdt.deadline(now).to_string(), expected, "{trpdt:?}");
        };
        let hours = |hours: u32| hours * 3_600_000;
        let delay = |months, millis| Trpdt::After(XsdDuration { negative: false, months, millis });
        check(delay(0, 90_000), "2013-05-31T12:01:30Z");
        check(delay(1, 0), "2013-06-30T12:00:00Z");
        check(delay(2, 0), "2013-06-30T12:00:00Z");
        check(delay(u32::MAX, u64::MAX), "2013-06-30T12:00:00Z");
        check(Trpdt::TimeOfDay(hours(13)), "2013-05-31T13:00:00Z");
        check(Trpdt::TimeOfDay(hours(11)), "2013-05-31T11:00:00Z");
        check(Trpdt::TimeOfDay(hours(1)), "2013-05-31T01:00:00Z");
        check(Trpdt::At(Timestamp(7)), "1970-01-01T00:00:00.007Z");
        let late = Timestamp::parse("2013-05-31T23:30:00Z").unwrap();
        assert_eq!(Trpdt::TimeOfDay(hours(1)).deadline(late).to_string(), "2013-06-01T01:00:00Z");
        let early = Timestamp::parse("2013-05-31T00:30:00Z").unwrap();
        assert_eq!(Trpdt::TimeOfDay(hours(23)).deadline(early).to_string(), "2013-05-30T23:00:00Z");
    }
}
