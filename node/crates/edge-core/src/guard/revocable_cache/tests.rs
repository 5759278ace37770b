use super::*;
use futures_util::FutureExt;
use std::future::{pending, ready};
use tokio::sync::oneshot;

type Cache = RevocableCache<usize>;

fn node(number: usize) -> M2mNodeId {
    M2mNodeId((number as u128).to_be_bytes())
}

fn device(number: usize) -> Result<Option<Accepted<usize>>, RequestError> {
    Ok(Some(Accepted::of_node(node(number), number)))
}

fn update(cache: &Cache, closed: Vec<Closure>, everything: bool) {
    cache.apply(Instant::now(), &Closures { number: 1, closed, everything });
}

fn put(cache: &Cache, name: &str, response: Result<Option<Accepted<usize>>, RequestError>) {
    drop(cache.look_up(name.as_bytes(), ready(response)).now_or_never().unwrap());
}

/// Returns a cache for three devices, after the devices 0 to `count - 1` were looked up.
fn filled(count: usize) -> Cache {
    let cache = Cache::new(CacheLimits { entries: 3.try_into().unwrap(), ..CacheLimits::DEVICES });
    (0..count).for_each(|number| put(&cache, &number.to_string(), device(number)));
    update(&cache, Vec::new(), false);
    cache
}

fn cached(cache: &Cache) -> [bool; 3] {
    [b"0", b"1", b"2"].map(|name| cache.get(name).is_some())
}

#[test]
fn a_revocation_evicts_only_its_device() {
    let cache = filled(3);
    let connection = Closure::Key(KeyRef::Kmc { connection: 1, index: 1 });
    update(&cache, vec![Closure::Token([0; 32]), connection, Closure::Node(node(0))], false);
    assert_eq!(cached(&cache), [false, true, true]);
    update(&cache, vec![Closure::Key(KeyRef::Kmr { node: node(1), index: 7 })], false);
    assert_eq!(cached(&cache), [false, false, true]);
    update(&cache, Vec::new(), true);
    assert_eq!(cached(&cache), [false; 3]);
}

#[test]
fn a_lookup_from_before_a_revocation_is_neither_shared_nor_cached() {
    let cache = filled(0);
    let (respond, response) = oneshot::channel();
    let mut before = Box::pin(cache.look_up(b"0", response.map(|_| device(0))));
    assert!((&mut before).now_or_never().is_none());
    cache.close(node(0));
    assert_eq!(cache.look_up(b"0", ready(Ok(None))).now_or_never().unwrap().unwrap(), None);
    respond.send(()).unwrap();
    assert_eq!(before.now_or_never().unwrap().unwrap(), Some(0));
    assert_eq!(cache.get(b"0"), None);
}

#[test]
fn a_failed_or_aborted_lookup_leaves_nothing_behind() {
    let cache = filled(0);
    put(&cache, "0", Err(RequestError::Busy { retry_after: Duration::ZERO }));
    let mut waiting = [(); 2].map(|()| Box::pin(cache.look_up(b"0", pending())));
    assert!(waiting.iter_mut().all(|lookup| lookup.now_or_never().is_none()));
    drop(waiting);
    assert_eq!(cache.get(b"0"), None);
    assert!(cache.state.lock().lookups.is_empty());
}

#[test]
fn a_revocation_still_applies_after_its_node_is_evicted() {
    let cache = filled(1);
    (0..=REVOKED_MAX.get()).for_each(|number| cache.close(node(number)));
    update(&cache, Vec::new(), false);
    assert_eq!(cache.get(b"0"), None);
}

#[test]
fn a_full_cache_evicts_only_the_oldest_device() {
    assert_eq!(cached(&filled(4)), [false, true, true]);
}

#[test]
fn a_flood_of_unknown_names_is_bounded_and_evicts_no_device() {
    let cache = filled(3);
    (0..=REJECTED_MAX.get()).for_each(|guess| put(&cache, &format!("x{guess}"), Ok(None)));
    update(&cache, Vec::new(), false);
    assert_eq!(cached(&cache), [true; 3]);
    assert_eq!(cache.state.lock().rejected.len(), REJECTED_MAX.get());
}

#[test]
fn an_acceptance_is_used_only_while_revocations_arrive_unless_it_outlasts_an_outage() {
    let mut cache = filled(1);
    put(&cache, "nobody", Ok(None));
    let now = Instant::now();
    let earlier = now.checked_sub(CURRENT_FOR);
    for (updated_at, expected) in [(Some(now), Some(Some(0))), (None, None), (earlier, None)] {
        cache.state.lock().updated_at = updated_at;
        assert_eq!(cache.get(b"0"), expected, "{updated_at:?}");
        assert_eq!(cache.get(b"nobody"), Some(None), "a rejection is cached for some seconds");
    }
    cache.limits.outlasts_outage = true;
    assert_eq!(cache.get(b"0"), Some(Some(0)));
}
