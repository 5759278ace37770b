//! Key lookups against a fake key group that counts the queries.

use super::*;
use crate::mid::closures::MidSessions;
use banyan_client::keys::{Closure, Closures, Secret};
use banyan_edge_core::cluster::Revocable;
use banyan_model::{
    Timestamp,
    security::{KeyRef, M2mNodeId},
};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::Semaphore;

/// A fake key group that knows the identity `known`, and responds when the gate has a permit.
struct Group {
    lookups: AtomicUsize,
    gate: Semaphore,
    is_closed: Mutex<bool>,
    is_down: Mutex<bool>,
    expected_source: Mutex<&'static str>,
}

const NODE: M2mNodeId = M2mNodeId([7; 16]);
const PEER: &str = "192.0.2.7:4711";
const KMR: KeyRef = KeyRef::Kmr { node: NODE, index: 1 };

impl KeySource for Arc<Group> {
    async fn resolve(&self, identity: &[u8], source: &str) -> Result<Option<ResolvedKey>, RequestError> {
        self.lookups.fetch_add(1, Ordering::SeqCst);
        assert_eq!(source, *self.expected_source.lock(), "the query names its source");
        let is_known = identity == b"known" && !*self.is_closed.lock();
        self.gate.acquire().await.expect("open").forget();
        if *self.is_down.lock() {
            return Err(RequestError::Unavailable { why: "no cluster map", retry_after: Duration::ZERO });
        }
        let expires = Timestamp(now().0 + 3_600_000);
        let secret = Secret::new([9; 32]);
        Ok(is_known.then_some(ResolvedKey {
            secret,
            key: KMR,
            node: NODE,
            scl: Some("gw".to_owned()),
            expires,
        }))
    }
}

fn bench() -> (Arc<Group>, Arc<Sessions>, Arc<Keys<Arc<Group>>>) {
    let group = Arc::new(Group {
        lookups: AtomicUsize::new(0),
        gate: Semaphore::new(1_000),
        is_closed: Mutex::new(false),
        is_down: Mutex::new(false),
        expected_source: Mutex::new(PEER),
    });
    let sessions = Sessions::new(Duration::from_secs(3_600));
    let keys = Arc::new(Keys::new(Arc::clone(&group), Arc::clone(&sessions)));
    update(&keys, Vec::new());
    (group, sessions, keys)
}

fn update(keys: &Keys<Arc<Group>>, closed: Vec<Closure>) {
    keys.cache.apply(Instant::now(), &Closures { number: 1, closed, everything: false });
}

async fn open(keys: &Arc<Keys<Arc<Group>>>, identity: &[u8]) -> Result<Option<KeyOwner>, KeysUnavailable> {
    let found = Lookup(Arc::clone(keys)).try_key(identity, PEER.parse().expect("an address")).await?;
    Ok(found.map(|(_, owner)| owner))
}

async fn is_found(keys: &Arc<Keys<Arc<Group>>>, identity: &[u8]) -> bool {
    open(keys, identity).await.expect("the key group responds").is_some()
}

#[tokio::test]
async fn a_failed_lookup_is_shared_by_its_waiters_and_not_cached() {
    let (group, _, keys) = bench();
    *group.is_down.lock() = true;
    group.gate.forget_permits(1_000);
    let respond = async { group.gate.add_permits(1_000) };
    let (first, second, ()) = tokio::join!(open(&keys, b"known"), open(&keys, b"known"), respond);
    assert!(first.is_err() && second.is_err());
    assert_eq!(group.lookups.load(Ordering::SeqCst), 1);
    *group.is_down.lock() = false;
    assert!(is_found(&keys, b"known").await);
}

#[tokio::test(start_paused = true)]
async fn a_failed_recheck_keeps_the_session_and_is_repeated() {
    for is_revoked in [false, true] {
        let (group, sessions, keys) = bench();
        let session = open(&keys, b"known").await.expect("a response").expect("a key");
        let revocable = MidSessions::new(sessions, keys);
        *group.expected_source.lock() = RECHECK_SOURCE;
        *group.is_down.lock() = true;
        *group.is_closed.lock() = is_revoked;
        revocable.apply(Instant::now(), &Closures { number: 1, closed: Vec::new(), everything: true }).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert!(!*session.closed.borrow());
        *group.is_down.lock() = false;
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(*session.closed.borrow(), is_revoked);
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_is_cached_for_a_minute_and_an_unknown_identity_for_five_seconds() {
    let (group, _, keys) = bench();
    let lookups = || group.lookups.load(Ordering::SeqCst);
    for (identity, found, kept) in [(&b"known"[..], true, 60), (b"nobody", false, 5)] {
        let before = lookups();
        assert_eq!(is_found(&keys, identity).await, found);
        tokio::time::advance(Duration::from_secs(kept - 1)).await;
        update(&keys, Vec::new());
        assert_eq!(is_found(&keys, identity).await, found);
        assert_eq!(lookups(), before + 1);
        tokio::time::advance(Duration::from_secs(2)).await;
        update(&keys, Vec::new());
        assert_eq!(is_found(&keys, identity).await, found);
        assert_eq!(lookups(), before + 2);
    }
}

#[tokio::test(start_paused = true)]
async fn the_cache_is_bypassed_while_no_revocation_updates_arrive() {
    let (group, _, keys) = bench();
    assert!(is_found(&keys, b"known").await);
    tokio::time::advance(Duration::from_secs(3)).await;
    assert!(is_found(&keys, b"known").await);
    assert_eq!(group.lookups.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn concurrent_lookups_share_one_query_and_a_waiter_takes_over_after_an_abort() {
    let (group, _, keys) = bench();
    group.gate.forget_permits(1_000);
    let first = tokio::spawn({
        let keys = Arc::clone(&keys);
        async move { is_found(&keys, b"known").await }
    });
    let others: Vec<_> = (0..50)
        .map(|_| {
            let keys = Arc::clone(&keys);
            tokio::spawn(async move { is_found(&keys, b"known").await })
        })
        .collect();
    while group.lookups.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
    // If the handshake that runs the query is aborted, another one takes over.
    first.abort();
    assert!(first.await.unwrap_err().is_cancelled());
    group.gate.add_permits(1_000);
    for other in others {
        assert!(other.await.expect("no panic"));
    }
    assert_eq!(group.lookups.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn a_revocation_evicts_only_its_own_keys() {
    let (_, _, keys) = bench();
    for (closure, cached) in [
        (Closure::Key(KeyRef::Kmr { node: M2mNodeId([8; 16]), index: 1 }), true),
        (Closure::Key(KeyRef::Kmc { connection: 1, index: 1 }), true),
        (Closure::Key(KMR), false),
        (Closure::Node(NODE), false),
    ] {
        assert!(is_found(&keys, b"known").await);
        update(&keys, vec![closure.clone()]);
        assert_eq!(keys.cache.get(b"known").is_some(), cached, "{closure:?}");
    }
}

#[tokio::test]
async fn a_key_that_is_revoked_during_its_lookup_opens_no_session() {
    let (group, sessions, keys) = bench();
    group.gate.forget_permits(1_000);
    let lookup = tokio::spawn({
        let keys = Arc::clone(&keys);
        async move { is_found(&keys, b"known").await }
    });
    while group.lookups.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
    *group.is_closed.lock() = true;
    update(&keys, vec![Closure::Key(KMR)]);
    sessions.close(&[Closure::Key(KMR)]);
    // The response in flight still reports the identity as known.
    group.gate.add_permits(1_000);
    assert!(!lookup.await.expect("no panic"));
    assert_eq!(group.lookups.load(Ordering::SeqCst), 2);
}
