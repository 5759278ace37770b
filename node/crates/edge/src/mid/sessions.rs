//! All mId sessions of this edge, from handshake to close, indexed by key and by M2M node.
//!
//! A session closes when one of its keys is revoked or expires, when its connection closes, or after
//! `max_session_age_s`, so that a revocation takes effect even if the edge missed it. There are never more sessions
//! than connections.
//!
//! Invariant: a key that was revoked during its lookup creates no session: `open` checks the revocations since the
//! lookup's epoch.

use banyan_client::keys::Closure;
use banyan_edge_core::cluster::now;
use banyan_model::{
    Timestamp,
    security::{KeyRef, M2mNodeId},
};
use banyan_net::session::{KeyOwner, Session};
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashMap, HashSet, VecDeque},
    hash::Hash,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

/// Number of revocations that are kept for the lookups in progress.
const RECENT_MAX: usize = 4_096;

/// The open sessions of an edge.
#[derive(Debug)]
pub(crate) struct Sessions {
    age_max: Duration,
    inner: Mutex<Inner>,
}

/// A counter that increases with every batch of revocations.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Epoch(u64);

/// Owner of a session.
#[derive(Clone, Debug)]
pub(crate) struct Owner {
    pub(crate) node: M2mNodeId,
    pub(crate) scl: Option<String>,
    pub(crate) key: KeyRef,
    pub(crate) expires: Timestamp,
    /// PSK identity of the peer, with which its key can be looked up again.
    pub(crate) identity: Option<Arc<[u8]>>,
}

#[derive(Debug, Default)]
struct Inner {
    epoch: u64,
    /// All revocations after the epoch `complete_after`, each with its epoch.
    recent: VecDeque<(u64, Closure)>,
    complete_after: u64,
    last: u64,
    sessions: HashMap<u64, Entry>,
    by_key: HashMap<KeyRef, BTreeSet<u64>>,
    by_node: HashMap<M2mNodeId, BTreeSet<u64>>,
}

#[derive(Debug)]
struct Entry {
    node: M2mNodeId,
    keys: Vec<KeyRef>,
    identity: Option<Arc<[u8]>>,
    close: Arc<watch::Sender<bool>>,
    until: watch::Sender<Instant>,
}

impl Sessions {
    pub(crate) fn new(age_max: Duration) -> Arc<Sessions> {
        Arc::new(Sessions { age_max, inner: Mutex::default() })
    }

    pub(crate) fn epoch(&self) -> Epoch {
        Epoch(self.inner.lock().epoch)
    }

    /// Opens a session for an owner that was looked up in this epoch; `None` if it may have been revoked since.
    pub(crate) fn open(self: &Arc<Self>, owner: Owner, epoch: Epoch) -> Option<KeyOwner> {
        let Owner { node, scl, key, expires, identity } = owner;
        let (close, closed) = watch::channel(false);
        let close = Arc::new(close);
        let (until, mut end) = watch::channel(end_time(self.age_max, expires));
        let id = {
            let mut inner = self.inner.lock();
            if inner.may_be_revoked(node, &key, epoch) {
                return None;
            }
            inner.last += 1;
            let id = inner.last;
            inner.by_key.entry(key.clone()).or_default().insert(id);
            inner.by_node.entry(node).or_default().insert(id);
            let close = Arc::clone(&close);
            inner.sessions.insert(id, Entry { node, keys: vec![key.clone()], identity, close, until });
            id
        };
        let sessions = Arc::clone(self);
        tokio::spawn(async move {
            loop {
                let end_at = *end.borrow_and_update();
                tokio::select! {
                    () = close.closed() => break,
                    () = sleep_until(end_at) => {
                        close.send_replace(true);
                        break;
                    }
                    changed = end.changed() => if changed.is_err() {
                        break;
                    },
                }
            }
            sessions.inner.lock().forget(id);
        });
        Some(KeyOwner { node, scl, key, expires, closed })
    }

    /// Adds the service connection's key to a session, which from then on also depends on that key.
    pub(crate) fn add_connection_key(
        &self,
        session: &Session,
        key: KeyRef,
        expires: Timestamp,
        epoch: Epoch,
    ) -> bool {
        let mut inner = self.inner.lock();
        if inner.may_be_revoked(session.node, &key, epoch) {
            return false;
        }
        let of_node = inner.by_node.get(&session.node).into_iter().flatten().copied();
        let mut ids = of_node.filter(|id| {
            let entry = inner.sessions.get(id);
            entry.is_some_and(|entry| entry.close.subscribe().same_channel(&session.closed))
        });
        let Some(id) = ids.next() else { return false };
        drop(ids);
        inner.by_key.entry(key.clone()).or_default().insert(id);
        if let Some(entry) = inner.sessions.get_mut(&id) {
            entry.keys.push(key);
            entry.until.send_if_modified(|until| {
                let end = end_time(self.age_max, expires);
                let is_sooner = end < *until;
                *until = end.min(*until);
                is_sooner
            });
        }
        true
    }

    /// Closes the sessions that depend on revoked keys or nodes, and returns their number.
    pub(crate) fn close(&self, closures: &[Closure]) -> usize {
        let mut inner = self.inner.lock();
        inner.remember(closures);
        let mut ids = BTreeSet::new();
        for closure in closures {
            let closed_ids = match closure {
                Closure::Key(key) => inner.by_key.get(key),
                Closure::Node(node) => inner.by_node.get(node),
                Closure::Token(_) => None,
            };
            ids.extend(closed_ids.into_iter().flatten());
        }
        inner.end(&ids)
    }

    /// Handles missed revocations: returns the PSK identities that must be rechecked, and closes the sessions without
    /// one.
    pub(crate) fn expire_unknown(&self) -> HashSet<Arc<[u8]>> {
        let mut inner = self.inner.lock();
        inner.epoch += 1;
        inner.complete_after = inner.epoch;
        inner.recent.clear();
        let unknown = inner.sessions.iter().filter(|(_, entry)| entry.identity.is_none());
        let ids: BTreeSet<u64> = unknown.map(|(id, _)| *id).collect();
        inner.end(&ids);
        inner.sessions.values().filter_map(|entry| entry.identity.clone()).collect()
    }

    /// Returns those of the PSK identities that have a session.
    pub(crate) fn still_open(&self, identities: &HashSet<Arc<[u8]>>) -> HashSet<Arc<[u8]>> {
        let inner = self.inner.lock();
        inner
            .sessions
            .values()
            .filter_map(|entry| identities.get(entry.identity.as_ref()?))
            .cloned()
            .collect()
    }

    /// Closes the sessions of an identity, and returns their number.
    pub(crate) fn close_identity(&self, identity: &[u8]) -> usize {
        let mut inner = self.inner.lock();
        let entries = inner.sessions.iter().filter(|(_, entry)| entry.identity.as_deref() == Some(identity));
        let ids: BTreeSet<u64> = entries.map(|(id, _)| *id).collect();
        inner.end(&ids)
    }

    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        self.inner.lock().sessions.len()
    }
}

/// Returns the time at which a session expires.
fn end_time(age_max: Duration, expires: Timestamp) -> Instant {
    let life_ms = u64::try_from(expires.0.saturating_sub(now().0)).unwrap_or_default();
    Instant::now() + age_max.min(Duration::from_millis(life_ms))
}

impl Inner {
    /// Starts a new epoch with these revocations.
    fn remember(&mut self, closures: &[Closure]) {
        self.epoch += 1;
        self.recent.extend(closures.iter().map(|closure| (self.epoch, closure.clone())));
        let excess = self.recent.len().saturating_sub(RECENT_MAX);
        if let Some((epoch, _)) = self.recent.drain(..excess).next_back() {
            self.complete_after = epoch;
        }
    }

    fn may_be_revoked(&self, node: M2mNodeId, key: &KeyRef, Epoch(since): Epoch) -> bool {
        let own = [Closure::Node(node), Closure::Key(key.clone())];
        let mut later = self.recent.iter().rev().take_while(|(epoch, _)| *epoch > since);
        since < self.complete_after || later.any(|(_, closure)| own.contains(closure))
    }

    fn end(&mut self, ids: &BTreeSet<u64>) -> usize {
        for id in ids {
            if let Some(entry) = self.forget(*id) {
                entry.close.send_replace(true);
            }
        }
        ids.len()
    }

    fn forget(&mut self, id: u64) -> Option<Entry> {
        let entry = self.sessions.remove(&id)?;
        for key in &entry.keys {
            remove_id(&mut self.by_key, key, id);
        }
        remove_id(&mut self.by_node, &entry.node, id);
        Some(entry)
    }
}

fn remove_id<K: Hash + Eq>(map: &mut HashMap<K, BTreeSet<u64>>, key: &K, id: u64) {
    if let Some(ids) = map.get_mut(key) {
        ids.remove(&id);
        if ids.is_empty() {
            map.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_net::session::Key;

    fn owner(node: u8, index: u32) -> Owner {
        let node = M2mNodeId([node; 16]);
        let expires = Timestamp(now().0 + 3_600_000);
        Owner { node, scl: None, key: KeyRef::Kmr { node, index }, expires, identity: None }
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_closes_on_revocation_of_a_key_or_its_node_on_expiry_and_on_disconnect() {
        let sessions = Sessions::new(Duration::from_secs(60));
        let open = |owner| sessions.open(owner, sessions.epoch()).expect("nothing was revoked");
        let a1 = open(owner(1, 1));
        let a2 = open(owner(1, 2));
        let b = open(owner(2, 1));
        let is_closed = |known: &KeyOwner| *known.closed.borrow();
        assert_eq!(sessions.close(&[Closure::Key(a1.key.clone())]), 1);
        assert_eq!((is_closed(&a1), is_closed(&a2), is_closed(&b)), (true, false, false));

        let session = Session::new(b, Key::new([0; 32]));
        let kmc = KeyRef::Kmc { connection: 7, index: 1 };
        assert!(sessions.add_connection_key(&session, kmc.clone(), session.expires, sessions.epoch()));
        sessions.close(&[Closure::Key(kmc)]);
        assert!(*session.closed.borrow() && !is_closed(&a2));
        sessions.close(&[Closure::Node(a2.node)]);
        assert!(is_closed(&a2));

        let mut old = open(owner(3, 1));
        tokio::time::advance(Duration::from_secs(59)).await;
        assert!(!is_closed(&old));
        tokio::time::timeout(Duration::from_secs(2), old.closed.wait_for(|closed| *closed))
            .await
            .expect("the session expires")
            .expect("a close signal");
        drop((old, open(owner(4, 1))));
        while sessions.count() > 0 {
            tokio::task::yield_now().await;
        }
        assert!(sessions.inner.lock().by_key.is_empty() && sessions.inner.lock().by_node.is_empty());
    }

    #[tokio::test]
    async fn after_missed_revocations_psk_identities_are_rechecked_and_certificate_sessions_close() {
        let sessions = Sessions::new(Duration::from_secs(60));
        let by_psk = |index| {
            let identity: Arc<[u8]> = Arc::from(format!("kmr/{index}").into_bytes());
            Owner { identity: Some(identity), ..owner(1, index) }
        };
        let open = |owner| sessions.open(owner, sessions.epoch()).expect("nothing was revoked");
        let certified = open(owner(2, 1));
        let kept = open(by_psk(1));
        let gone = open(by_psk(2));
        let before = sessions.epoch();
        let doubtful = sessions.expire_unknown();
        assert_eq!(doubtful.len(), 2);
        assert!(*certified.closed.borrow() && sessions.open(owner(3, 1), before).is_none());
        assert_eq!(sessions.close_identity(b"kmr/2"), 1);
        assert!(*gone.closed.borrow() && !*kept.closed.borrow());
    }

    #[tokio::test]
    async fn a_lookup_from_before_a_revocation_opens_no_session() {
        let sessions = Sessions::new(Duration::from_secs(60));
        let before = sessions.epoch();
        sessions.close(&[Closure::Key(owner(1, 1).key), Closure::Node(owner(2, 1).node)]);
        let opens = |node, index| sessions.open(owner(node, index), before).is_some();
        assert_eq!([opens(1, 1), opens(2, 7), opens(1, 2), opens(3, 1)], [false, false, true, true]);
        sessions.close(&vec![Closure::Node(owner(4, 1).node); RECENT_MAX]);
        assert!(!opens(1, 1));
    }
}
