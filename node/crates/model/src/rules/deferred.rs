//! Asynchronous (deferred) requests (docs/standard/procedures.md 17): accepted with 202 and executed once, after which
//! their responses are stored.
//!
//! An asynchronous request belongs to its requestingEntity, not to its target. Each entity's requests are in a separate
//! subtree, whose slot is derived from the entity's name. No resource can collide with its root, because resource names
//! contain no slash. A correlationID therefore identifies the same request wherever the retry arrives, different
//! entities can use the same correlationID, and an entity's storage is counted in one place.
//!
//! An accepted request is an entry in the queue [`place`]. The leader executes it under an id derived from its number
//! ([`request_id`]), so that the target shard's reply table deduplicates retries. The response replaces the request. If
//! the response must be sent to a contact, it waits in the queue [`answers`] until it is delivered.
//!
//! Requests for other SCLs wait in store-and-forward queues (lanes): see [`crate::saf`].
//!
//! Invariants: a request is executed locally only while the reply table would still deduplicate a retry
//! ([`WINDOW_MS`]); numbers increase within a shard and are never reused; the totals match the stored requests.

pub use crate::renamed::deferred::*;

pub use crate::{
    deferred_path::{answered, answers, correlation_id, home, is_place, neighbour, place},
    record::{DeferredRequest, RequestTotals},
};

use crate::{
    Entity, Path, Refusal, RequestId, RequestPrimitive, ResponsePrimitive, StatusCode, Timestamp, TreeView,
    key::{Key, Range},
    path::ShardId,
    primitive::{NotifyMedia, Rcat},
    record::{ForwardingTerms, QueueLimits, Record},
    saf::StorageTerms,
};
use bytes::Bytes;
use std::ops::ControlFlow;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// Time after acceptance during which a request may be executed, or retried by the next leader. The reply table retains
/// requests for longer.
pub const WINDOW_MS: i64 = 10 * 60_000;
/// Requests accepted within this interval share a client session in the reply table. That keeps the number of sessions
/// low and lets each one become idle.
const SESSION_MS: i64 = 60_000;

/// The operator's limits on stored requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Limits {
    /// For one requestingEntity.
    pub entity: QueueLimits,
    /// For all entities in one shard.
    pub shard: QueueLimits,
}

/// A request to be accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Deferral {
    /// The request's [`place`].
    pub place: Path,
    /// The encoded request to execute; the encoding is opaque to this crate.
    pub request: Bytes,
    /// Distinguishes a retry from a different request ([`digest`]).
    pub digest: u64,
    /// contactURI.
    pub contact: Option<String>,
    /// Media type of the response that is sent to the contact.
    pub media: NotifyMedia,
    /// Retention time of the response, in milliseconds.
    pub lifetime_ms: u64,
    /// Earliest time at which the response may be discarded. Until then, the forwarding SCL may retry the request.
    pub keep_until: Option<Timestamp>,
    /// Set if the request is for another SCL: it is stored until that SCL is reachable.
    pub storing: Option<StorageTerms>,
    /// Limits on stored requests.
    pub limits: Limits,
    /// See [`DeferredRequest::note`].
    pub note: Bytes,
}

/// Returns a hash of the method and target, which distinguishes a retry from a different request with the same
/// correlationID.
pub fn digest(request: &RequestPrimitive) -> u64 {
    xxh3_64(format!("{:?} {}", request.method, request.target).as_bytes())
}

/// Returns the id under which a request is executed. The id does not depend on the leader.
pub fn request_id(shard: ShardId, deferred: &DeferredRequest) -> RequestId {
    let mut session = Xxh3::new();
    session.update(b"deferred");
    session.update(&shard.0.to_be_bytes());
    session.update(&deferred.at.0.div_euclid(SESSION_MS).to_be_bytes());
    RequestId { session: session.digest().max(1), sequence: deferred.number, acked_below: 0 }
}

/// Returns the correlationID under which a stored request is forwarded. The id does not depend on the leader, so the
/// next SCL can deduplicate retries, and it differs each time a request is accepted.
pub fn onward_id(scl: &str, shard: ShardId, place: &Path, deferred: &DeferredRequest) -> String {
    let mut id = Xxh3::new();
    for part in [scl, &deferred.entity, correlation_id(place)] {
        id.update(&(part.len() as u64).to_be_bytes());
        id.update(part.as_bytes());
    }
    for number in [shard.0, deferred.number, deferred.at.0.cast_unsigned()] {
        id.update(&number.to_be_bytes());
    }
    format!("{:032x}", id.digest128())
}

/// Returns the stored response for a retry of an accepted request, if the response is available yet.
///
/// # Errors
/// The correlationID belongs to a different request or entity.
pub fn known(deferred: &DeferredRequest, entity: &Entity, digest: u64) -> Result<Option<Bytes>, Refusal> {
    if deferred.entity != entity.0 || deferred.digest != digest {
        let info =
            "X-etsi-correlationID: is in use by a different request that is still stored; use a new value";
        return Err(Refusal::new(StatusCode::Conflict, info));
    }
    Ok(deferred.answer.clone())
}

/// Returns a 202 without body.
pub fn accepted() -> ResponsePrimitive {
    ResponsePrimitive::status(StatusCode::Accepted)
}

/// Returns the request stored at `place`.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn find<V: TreeView>(view: &V, place: &Path) -> Result<Option<DeferredRequest>, V::Error> {
    let key = Key::deferred(place);
    match view.get(&key)? {
        Some(Record::Deferred(deferred)) => Ok(Some(deferred)),
        Some(_) => Err(view.corrupt(&key.bytes)),
        None => Ok(None),
    }
}

/// Returns the path of the first request in a store-and-forward queue; `None` if the queue is empty.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn first_in_lane<V: TreeView>(view: &V, place: &Path, target: &str) -> Result<Option<Path>, V::Error> {
    let mut first = None;
    let mut corrupt = None;
    view.scan(&Range::lane(place, target), false, &mut |key, _| {
        match Key::waiting_place(key, place) {
            Some(found) => first = Some(found),
            None => corrupt = Some(view.corrupt(key)),
        }
        ControlFlow::Break(())
    })?;
    corrupt.map_or(Ok(first), Err)
}

/// Returns the totals of stored requests in this shard for each category.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn stored<V: TreeView>(view: &V) -> Result<Vec<(Rcat, RequestTotals)>, V::Error> {
    let each = Rcat::ALL.map(|rcat| Ok((rcat, kept(view, &Key::stored_of_shard(rcat))?.unwrap_or_default())));
    each.into_iter().collect()
}

/// Totals of the requests of one category that one entity has stored for one SCL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredBacklog {
    /// Number of requests.
    pub entries: u64,
    /// Their total size in bytes.
    pub octets: u64,
    /// Time at which the oldest was accepted.
    pub oldest: Timestamp,
    /// Earliest deadline.
    pub deadline: Timestamp,
}

impl StoredBacklog {
    /// Returns the totals for one request; `None` if it is not for another SCL or already has a response.
    pub fn of(request: &DeferredRequest) -> Option<(StoredBacklogKey, StoredBacklog)> {
        let DeferredRequest { entity, at, forwarding: Some(forwarding), octets, answer: None, .. } = request
        else {
            return None;
        };
        let ForwardingTerms { target, rcat, deadline } = forwarding;
        let one = StoredBacklog { entries: 1, octets: *octets, oldest: *at, deadline: *deadline };
        Some(((target.clone(), entity.clone(), *rcat), one))
    }

    /// Adds other totals.
    pub fn add(&mut self, other: &StoredBacklog) {
        self.entries += other.entries;
        self.octets = self.octets.saturating_add(other.octets);
        self.oldest = self.oldest.min(other.oldest);
        self.deadline = self.deadline.min(other.deadline);
    }
}

/// The SCL, the entity and the category of [`StoredBacklog`].
pub type StoredBacklogKey = (String, String, Rcat);

/// Returns the request totals stored under a key.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn kept<V: TreeView>(view: &V, key: &Key) -> Result<Option<RequestTotals>, V::Error> {
    match view.get(key)? {
        Some(Record::Kept(kept)) => Ok(Some(kept)),
        Some(_) => Err(view.corrupt(&key.bytes)),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Method;

    #[test]
    fn an_asynchronous_request_belongs_to_its_requesting_entity() {
        let entity = Entity("http://gw.example.org/m2m".into());
        let target = Path::parse("containers/c").unwrap();
        let mut request = RequestPrimitive::new(Method::Delete, target.clone(), entity.clone());
        assert_eq!(request.subtree(), Some(target.subtree()));
        request.correlation = Some(crate::primitive::Correlation { id: "1".to_owned(), contact: None });
        assert_eq!(request.subtree(), Some(home(&entity)));
        let response = crate::value::Struct { name: "ResponseNotify", fields: Vec::new() };
        request.body = crate::Body::Message(response);
        assert_eq!(request.subtree(), Some(target.subtree()), "a response is not an asynchronous request");
    }
}
