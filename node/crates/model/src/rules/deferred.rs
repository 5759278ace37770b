//! Deferred requests (docs/standard/procedures.md 17): accepted with a 202, carried out once, their answers kept.
//!
//! A deferred request belongs to its requestingEntity, not to its target. Everything of one entity is in a subtree of
//! its own. The slot of that subtree is derived from the entity's name, and no resource can have its root, because a
//! resource name contains no slash. A correlationID therefore means the same wherever the request is repeated, the same
//! correlationID of another entity is another request, and the amount kept for one entity is counted in one place.
//!
//! An accepted request is an entry of the queue [`place`]. The leader carries it out under an id derived from its
//! number ([`request_id`]), so that the reply table of the target shard recognises a second attempt. The answer
//! replaces the request; if it is to be sent, it waits in the queue [`answers`] until its contact has received it.
//!
//! Requests for other SCLs wait in lanes: see [`crate::saf`].
//!
//! Invariants: a request is carried out here only while the reply table would still recognise a second attempt
//! ([`WINDOW_MS`]); numbers grow within a shard and are never reused; the totals match what is kept.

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

/// Time after its acceptance during which a request may be carried out, or repeated by the next leader. The reply table
/// remembers requests for longer.
pub const WINDOW_MS: i64 = 10 * 60_000;
/// Requests accepted within this time share a session of the reply table. That keeps sessions few, and lets each one
/// fall silent.
const SESSION_MS: i64 = 60_000;

/// Limits of the kept requests, set by the operator.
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
    /// Its [`place`].
    pub place: Path,
    /// The encoded request as it will be carried out; this crate does not know the encoding.
    pub request: Bytes,
    /// Distinguishes a repetition from another request ([`digest`]).
    pub digest: u64,
    /// contactURI.
    pub contact: Option<String>,
    /// Media type of an answer to the contact.
    pub media: NotifyMedia,
    /// Time for which the answer is kept, milliseconds.
    pub lifetime_ms: u64,
    /// Earliest time at which the answer may be forgotten: until then the SCL that passed the request on may repeat it.
    pub keep_until: Option<Timestamp>,
    /// Set if another SCL must answer: the request is stored until that SCL can be reached.
    pub storing: Option<StorageTerms>,
    /// Limits of the kept requests.
    pub limits: Limits,
    /// See [`DeferredRequest::note`].
    pub note: Bytes,
}

/// Returns a hash of method and target, which distinguishes a repetition from another request with the same
/// correlationID.
pub fn digest(request: &RequestPrimitive) -> u64 {
    xxh3_64(format!("{:?} {}", request.method, request.target).as_bytes())
}

/// Returns the id under which a request is carried out. It does not depend on the leader.
pub fn request_id(shard: ShardId, deferred: &DeferredRequest) -> RequestId {
    let mut session = Xxh3::new();
    session.update(b"deferred");
    session.update(&shard.0.to_be_bytes());
    session.update(&deferred.at.0.div_euclid(SESSION_MS).to_be_bytes());
    RequestId { session: session.digest().max(1), sequence: deferred.number, acked_below: 0 }
}

/// Returns the correlationID under which a stored request is passed on. It does not depend on the leader, so the next
/// SCL recognises a second attempt, and it is different for each acceptance.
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

/// Returns the answer, if there is one yet, to a repetition of an accepted request.
///
/// # Errors
/// The correlationID belongs to a different request or entity.
pub fn known(deferred: &DeferredRequest, entity: &Entity, digest: u64) -> Result<Option<Bytes>, Refusal> {
    if deferred.entity != entity.0 || deferred.digest != digest {
        let info = "X-etsi-correlationID: another request has it, whose answer is still kept";
        return Err(Refusal::new(StatusCode::Conflict, info));
    }
    Ok(deferred.answer.clone())
}

/// Returns a 202 without body.
pub fn accepted() -> ResponsePrimitive {
    ResponsePrimitive::status(StatusCode::Accepted)
}

/// Returns the request at a place.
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

/// Returns the place of the request that goes first in a lane; `None` if the lane is empty.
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
    /// Their octets.
    pub octets: u64,
    /// Time at which the oldest was accepted.
    pub oldest: Timestamp,
    /// Earliest deadline.
    pub deadline: Timestamp,
}

impl StoredBacklog {
    /// Counts one request. `None`: it is not for another SCL, or has its answer.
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

/// Returns the totals under a key.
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
    fn a_request_that_is_to_be_answered_later_belongs_to_who_asks() {
        let entity = Entity("http://gw.example.org/m2m".into());
        let target = Path::parse("containers/c").unwrap();
        let mut request = RequestPrimitive::new(Method::Delete, target.clone(), entity.clone());
        assert_eq!(request.subtree(), Some(target.subtree()));
        request.correlation = Some(crate::primitive::Correlation { id: "1".to_owned(), contact: None });
        assert_eq!(request.subtree(), Some(home(&entity)));
        let answer = crate::value::Struct { name: "ResponseNotify", fields: Vec::new() };
        request.body = crate::Body::Message(answer);
        assert_eq!(request.subtree(), Some(target.subtree()), "an answer asks for nothing");
    }
}
