//! Store-and-forward requests for other SCLs, as shown by `banyan ctl saf` and the console.

use banyan_model::Timestamp;
use banyan_proto::v1::StoredRequests;
use serde::Serialize;
use std::cmp::Reverse;

/// Stored requests of one category from one entity to one SCL; its JSON form is a line of `banyan ctl saf -o json`.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct Line<'a> {
    pub scl: &'a str,
    pub entity: &'a str,
    pub category: u32,
    pub requests: u64,
    pub octets: u64,
    /// Time when the oldest request was stored.
    pub oldest: String,
    /// Earliest delivery deadline.
    pub due: String,
}

impl<'a> From<&'a StoredRequests> for Line<'a> {
    fn from(one: &'a StoredRequests) -> Line<'a> {
        Line {
            scl: &one.target,
            entity: &one.entity,
            category: one.category,
            requests: one.requests,
            octets: one.octets,
            oldest: Timestamp(one.oldest_ms).to_string(),
            due: Timestamp(one.deadline_ms).to_string(),
        }
    }
}

/// Sorts by SCL, then by requestingEntity, the most urgent first.
pub fn sort(stored: &mut [StoredRequests]) {
    let order = |of: &StoredRequests| (of.target.clone(), of.entity.clone(), Reverse(of.category));
    stored.sort_by_cached_key(order);
}
