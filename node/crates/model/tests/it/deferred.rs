//! Asynchronous requests: each is accepted once, gets one response, and counts toward the limits until it expires.

use crate::support::{Shard, issuer, status};
use banyan_model::{
    Entity, Operation, Path, StatusCode, Timestamp,
    apply::{Effect, Outcome},
    command::QueueLimits,
    deferred::{self, Deferral, DeferredRequest, Limits, RequestTotals},
    key::Key,
    outbox::Message,
    placement::ShardId,
    primitive::NotifyMedia,
    saf::{ForwardingTerms, Rcat, StorageTerms},
};
use bytes::Bytes;

const LIFETIME_MS: u64 = 1_000;

fn limits(entries_max: u64, octets_max: u64) -> QueueLimits {
    QueueLimits { entries_max, octets_max }
}

fn place(id: &str) -> Path {
    deferred::place(&issuer(), id)
}

fn deferral(id: &str, contact: Option<&str>) -> Deferral {
    Deferral {
        note: bytes::Bytes::new(),
        place: place(id),
        request: Bytes::from_static(b"a request"),
        digest: 1,
        contact: contact.map(str::to_owned),
        media: NotifyMedia::Xml,
        lifetime_ms: LIFETIME_MS,
        keep_until: None,
        storing: None,
        limits: Limits { entity: limits(3, 100), shard: limits(5, 1_000) },
    }
}

fn defer(shard: &mut Shard, id: &str, contact: Option<&str>) -> Outcome {
    shard.apply(Operation::Defer(deferral(id, contact)))
}

fn answer(shard: &mut Shard, id: &str, sequence: u64, answer: &'static [u8]) -> Outcome {
    let answer = Bytes::from_static(answer);
    shard.apply(Operation::Answered { place: place(id), sequence, answer })
}

fn stored(shard: &Shard, id: &str) -> Option<DeferredRequest> {
    deferred::find(&shard.memory, &place(id)).unwrap()
}

fn kept(shard: &Shard) -> [(u64, u64); 2] {
    [Key::kept_of_entity(&place("")), Key::kept_of_shard()].map(|key| {
        let RequestTotals { entries, octets, .. } =
            deferred::kept(&shard.memory, &key).unwrap().unwrap_or_default();
        (entries, octets)
    })
}

/// Returns the sequence of the only entry that is waiting to be executed.
fn waiting(shard: &Shard, id: &str) -> u64 {
    let queue = shard.queue(&place(id));
    let [entry] = queue.as_slice() else { panic!("{queue:?}") };
    let Message::CarryOut { request } = &entry.message else { panic!("{entry:?}") };
    assert_eq!(request, &Bytes::from_static(b"a request"));
    entry.sequence
}

#[test]
fn a_request_is_accepted_once_and_its_response_is_stored_for_its_lifetime() {
    let mut shard = Shard::default();
    let first = defer(&mut shard, "1", None);
    assert_eq!(status(&first), StatusCode::Accepted);
    assert_eq!(first.effects, [Effect::Deliver { queue: place("1"), by: None }]);
    let sequence = waiting(&shard, "1");
    assert_eq!(kept(&shard), [(1, 9), (1, 9)]);

    let again = defer(&mut shard, "1", None);
    assert_eq!(status(&again), StatusCode::Accepted);
    assert!(again.changes.is_empty(), "a retry is not a new request");

    let answered = answer(&mut shard, "1", sequence, b"done");
    let expires = Timestamp(shard.at.0 + LIFETIME_MS as i64);
    assert_eq!(answered.effects, [Effect::Due(expires)]);
    assert!(shard.queue(&place("1")).is_empty(), "the request is not executed again");
    assert_eq!(stored(&shard, "1").unwrap().answer.as_deref(), Some(&b"done"[..]));
    assert_eq!(kept(&shard), [(1, 4), (1, 4)]);

    let late = answer(&mut shard, "1", sequence, b"done by another leader");
    assert!(late.changes.is_empty(), "the first response wins");
    let again = defer(&mut shard, "1", None);
    assert!(again.changes.is_empty(), "a completed request is still deduplicated");

    shard.at = Timestamp(expires.0 - 1);
    shard.apply(Operation::Expire);
    assert!(stored(&shard, "1").is_some());
    shard.at = expires;
    shard.apply(Operation::Expire);
    assert_eq!(stored(&shard, "1"), None);
    assert_eq!(kept(&shard), [(0, 0), (0, 0)]);

    // After expiry, the same id starts a new request with a new number.
    defer(&mut shard, "1", None);
    assert!(waiting(&shard, "1") > sequence);
}

#[test]
fn the_lifetime_of_a_response_with_a_contact_starts_at_delivery() {
    let mut shard = Shard::default();
    defer(&mut shard, "1", Some("http://dash.example.org/async"));
    let sequence = waiting(&shard, "1");
    let responses = deferred::answers(&place("1")).unwrap();
    let answered = answer(&mut shard, "1", sequence, b"done");
    assert_eq!(answered.effects, [Effect::Deliver { queue: responses.clone(), by: None }]);
    let queue = shard.queue(&responses);
    assert_eq!(queue.iter().map(|entry| &entry.message).collect::<Vec<_>>(), [&Message::Answer]);
    assert_eq!(stored(&shard, "1").unwrap().expires, None);

    shard.at = Timestamp(5_000);
    let acknowledge = Operation::Acknowledge { queue: responses.clone(), up_to: queue[0].sequence };
    let sent = shard.apply(acknowledge.clone());
    assert_eq!(sent.effects, [Effect::Due(Timestamp(6_000))]);
    assert!(shard.queue(&responses).is_empty());

    shard.at = Timestamp(5_500);
    shard.apply(acknowledge);
    assert_eq!(
        stored(&shard, "1").unwrap().expires,
        Some(Timestamp(6_000)),
        "the acknowledgment is idempotent"
    );
    shard.at = Timestamp(6_000);
    shard.apply(Operation::Expire);
    assert_eq!(stored(&shard, "1"), None);
    let left: Vec<_> = shard.memory.records.keys().collect();
    assert_eq!(left, [&Key::kept_of_shard()], "nothing else is left behind");
}

#[test]
fn stored_requests_are_limited_per_entity_and_per_shard() {
    let mut shard = Shard::default();
    for id in ["1", "2", "3"] {
        assert_eq!(status(&defer(&mut shard, id, None)), StatusCode::Accepted);
    }
    let full = defer(&mut shard, "4", None);
    assert_eq!(status(&full), StatusCode::ServiceUnavailable);
    assert!(full.response.info.starts_with("X-etsi-correlationID: 3 asynchronous requests of this entity"));
    assert!(full.response.retry_after_ms.is_some());
    assert!(full.changes.is_empty());
    assert_eq!(status(&defer(&mut shard, "1", None)), StatusCode::Accepted, "a retry does not count");

    let sequence = waiting(&shard, "1");
    answer(&mut shard, "1", sequence, &[b'x'; 90]);
    shard.at = Timestamp(10_000);
    shard.apply(Operation::Expire);
    assert_eq!(kept(&shard), [(2, 18), (2, 18)]);

    let mut large = deferral("5", None);
    large.request = Bytes::from(vec![0; 90]);
    let refused = shard.apply(Operation::Defer(large.clone()));
    assert_eq!(status(&refused), StatusCode::ServiceUnavailable);
    assert!(refused.response.info.contains("would take 108 bytes, 100 are allowed"));

    let mut others = deferral("6", None);
    others.limits.shard = limits(2, 1_000);
    let refused = shard.apply(Operation::Defer(others));
    assert!(refused.response.info.contains("in this shard"), "{}", refused.response.info);
}

#[test]
fn another_request_under_the_same_id_is_a_conflict() {
    let mut shard = Shard::default();
    defer(&mut shard, "1", None);
    let mut other = deferral("1", None);
    other.digest = 2;
    let refused = shard.apply(Operation::Defer(other));
    assert_eq!(status(&refused), StatusCode::Conflict);
    assert!(refused.response.info.starts_with("X-etsi-correlationID"));
    let known = stored(&shard, "1").unwrap();
    assert_eq!(deferred::known(&known, &issuer(), 1), Ok(None));
    let stranger = deferred::known(&known, &Entity("/m2m/applications/stranger".into()), 1);
    assert_eq!(stranger.unwrap_err().status, StatusCode::Conflict);
}

#[test]
fn every_request_is_executed_under_a_unique_id_that_is_independent_of_the_leader() {
    let mut shard = Shard::default();
    defer(&mut shard, "1", None);
    defer(&mut shard, "2", None);
    let ids = ["1", "2"].map(|id| deferred::request_id(ShardId(3), &stored(&shard, id).unwrap()));
    assert_eq!(ids[0].session, ids[1].session, "requests of one shard share a session");
    assert_ne!(ids[0].sequence, ids[1].sequence);
    assert_ne!(ids[0].session, 0);
    let elsewhere = deferred::request_id(ShardId(4), &stored(&shard, "1").unwrap());
    assert_ne!(elsewhere.session, ids[0].session);
}

fn store(shard: &mut Shard, id: &str, target: &str, rcat: usize, most: u64) -> Outcome {
    let forwarding =
        ForwardingTerms { target: target.to_owned(), rcat: Rcat::ALL[rcat], deadline: Timestamp(90_000) };
    let storing = Some(StorageTerms { forwarding, limits: limits(most, 1_000) });
    let keep_until = Some(Timestamp(50_000));
    let limits = Limits { entity: limits(10, 1_000), shard: limits(10, 1_000) };
    shard.apply(Operation::Defer(Deferral { storing, keep_until, limits, ..deferral(id, None) }))
}

fn first(shard: &Shard, target: &str) -> Option<String> {
    let first = deferred::first_in_lane(&shard.memory, &place("any"), target).unwrap();
    first.map(|place| deferred::correlation_id(&place).to_owned())
}

#[test]
fn stored_requests_are_forwarded_by_category_and_then_in_order_of_acceptance() {
    let mut shard = Shard::default();
    for (id, target, rcat) in
        [("low", "gw", 0), ("one", "gw", 3), ("two", "gw", 3), ("other", "gw2", 0), ("urgent", "gw", 7)]
    {
        assert_eq!(status(&store(&mut shard, id, target, rcat, 10)), StatusCode::Accepted);
    }
    assert_eq!(first(&shard, "gw2").as_deref(), Some("other"));
    assert_eq!(first(&shard, "gw3"), None);
    for (id, next) in [("urgent", Some("one")), ("one", Some("two")), ("two", Some("low")), ("low", None)] {
        assert_eq!(first(&shard, "gw").as_deref(), Some(id));
        let sequence = waiting(&shard, id);
        let done = answer(&mut shard, id, sequence, b"done");
        let woken = next.map(|next| Effect::Deliver { queue: place(next), by: None });
        let delivers = |effect: &&Effect| matches!(effect, Effect::Deliver { .. });
        assert_eq!(done.effects.iter().find(delivers), woken.as_ref(), "{id} wakes the next one");
        assert_eq!(
            stored(&shard, id).unwrap().expires,
            Some(Timestamp(50_000)),
            "the response is stored until keep_until"
        );
    }
    let sequence = waiting(&shard, "other");
    answer(&mut shard, "other", sequence, b"done");
    shard.at = Timestamp(50_000);
    shard.apply(Operation::Expire);
    let left: Vec<_> = shard.memory.records.keys().collect();
    assert_eq!(left, [&Key::kept_of_shard()], "nothing else is left behind");
}

#[test]
fn a_full_category_rejects_new_requests_and_keeps_the_stored_ones() {
    let mut shard = Shard::default();
    for id in ["1", "2"] {
        assert_eq!(status(&store(&mut shard, id, "gw", 3, 2)), StatusCode::Accepted);
    }
    let full = store(&mut shard, "3", "gw", 3, 2);
    assert_eq!(status(&full), StatusCode::ServiceUnavailable);
    assert!(full.response.info.contains("2 asynchronous requests of this entity in category 3"));
    assert!(full.changes.is_empty() && full.response.retry_after_ms.is_some());
    assert_eq!(
        status(&store(&mut shard, "4", "gw", 4, 2)),
        StatusCode::Accepted,
        "another category has capacity"
    );
    let counted = |shard: &Shard, rcat: usize| deferred::stored(&shard.memory).unwrap()[rcat].1.entries;
    assert_eq!((counted(&shard, 3), counted(&shard, 4)), (2, 1));
    let sequence = waiting(&shard, "1");
    answer(&mut shard, "1", sequence, b"done");
    assert_eq!(status(&store(&mut shard, "3", "gw", 3, 2)), StatusCode::Accepted);
    assert_eq!(counted(&shard, 3), 2);
}
