//! Looks up an identity's key for a handshake, in the cache or in the key group.
//!
//! A known key is cached for at most a minute, and the absence of a key for five seconds, so that neither reconnecting
//! gateways nor guessed identities cause a query each time. Revoked keys are evicted immediately (`closures`); while
//! this edge receives no revocation updates, cached keys are not used. Concurrent handshakes with the same identity
//! share one query; the audit log records the address of the first. A failed query is not cached, and rejects no key.
//!
//! Invariants: both maps are bounded, and a flood of unknown identities does not evict known ones; secrets are wiped
//! when they are dropped.

use super::sessions::{Owner, Sessions};
use banyan_client::{
    Client, RequestError,
    keys::{Closure, ResolvedKey},
};
use banyan_edge_core::cluster::{KEYS_TIMEOUT, now};
use banyan_net::{
    mid::{FallibleKeyLookup, KeysUnavailable},
    session::{Key, KeyOwner},
};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, hash_map},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time::Instant};
use tracing::{debug, warn};

const KNOWN_FOR: Duration = Duration::from_secs(60);
const UNKNOWN_FOR: Duration = Duration::from_secs(5);
/// Maximum number of entries in each map.
const ENTRIES_MAX: usize = 10_000;
/// Minimum interval between sweeps of a full map for expired entries.
const SWEEP: Duration = Duration::from_secs(1);
/// Number of attempts for a lookup that revocations interrupt.
const ATTEMPTS: u32 = 4;

/// Source in the audit log for the edge's own queries.
const RECHECK_SOURCE: &str = "edge";

/// Source of keys. `source` is the requester's address, for the audit log.
pub(crate) trait KeySource: Send + Sync + 'static {
    fn resolve(
        &self,
        identity: &[u8],
        source: &str,
    ) -> impl Future<Output = Result<Option<ResolvedKey>, RequestError>> + Send;
}

impl KeySource for Client {
    async fn resolve(&self, identity: &[u8], source: &str) -> Result<Option<ResolvedKey>, RequestError> {
        self.resolve_key(identity, source, Instant::now() + KEYS_TIMEOUT).await
    }
}

/// Key lookup with a cache.
pub(crate) struct Keys<R = Client> {
    source: R,
    sessions: Arc<Sessions>,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    keys: HashMap<Arc<[u8]>, (ResolvedKey, Instant)>,
    unknown: HashMap<Arc<[u8]>, Instant>,
    /// Lookups in flight, by identity; the handshake that runs the query holds the sender, and sends if it fails.
    lookups: HashMap<Arc<[u8]>, watch::Receiver<()>>,
    swept_at: Option<Instant>,
}

enum CacheOutcome {
    Kept(Option<ResolvedKey>),
    Ask(watch::Sender<()>),
    Wait(watch::Receiver<()>),
}

impl<R: KeySource> Keys<R> {
    pub(crate) fn new(source: R, sessions: Arc<Sessions>) -> Keys<R> {
        Keys { source, sessions, cache: Mutex::default() }
    }

    /// Evicts the keys that were revoked, and those of revoked nodes.
    pub(crate) fn evict(&self, closures: &[Closure]) {
        let is_revoked = |cached: &ResolvedKey| {
            closures.iter().any(|closure| match closure {
                Closure::Key(key) => *key == cached.key,
                Closure::Node(node) => *node == cached.node,
                Closure::Token(_) => false,
            })
        };
        self.cache.lock().keys.retain(|_, (cached, _)| !is_revoked(cached));
    }

    /// Evicts all cached keys, for when the revoked ones are unknown.
    pub(crate) fn forget(&self) {
        self.cache.lock().keys.clear();
    }

    /// Returns true if an identity still has a key, bypassing the cache.
    pub(crate) async fn is_known(&self, identity: &[u8]) -> Result<bool, RequestError> {
        Ok(self.source.resolve(identity, RECHECK_SOURCE).await?.is_some())
    }

    async fn find(
        &self,
        identity: &Arc<[u8]>,
        peer: SocketAddr,
    ) -> Result<Option<ResolvedKey>, KeysUnavailable> {
        loop {
            let lookup = match self.turn(identity) {
                CacheOutcome::Kept(key) => return Ok(key),
                CacheOutcome::Wait(mut failed) => match failed.changed().await {
                    Ok(()) => return Err(KeysUnavailable),
                    // The other handshake's lookup has finished or was aborted.
                    Err(_) => continue,
                },
                CacheOutcome::Ask(failed) => LookUpGuard { keys: self, identity, failed },
            };
            let epoch = self.sessions.epoch();
            let response = self.source.resolve(identity, &peer.to_string()).await;
            let key = response.map_err(|failure| {
                warn!(%failure, "key lookup failed");
                lookup.failed.send_replace(());
                KeysUnavailable
            })?;
            // Not cached if the key may have been revoked in the meantime; opening a session detects that case.
            if self.sessions.epoch() == epoch {
                self.cache.lock().keep(identity, key.as_ref());
            }
            drop(lookup);
            return Ok(key);
        }
    }

    fn turn(&self, identity: &Arc<[u8]>) -> CacheOutcome {
        let is_current = self.sessions.is_current();
        let mut cache = self.cache.lock();
        if is_current && let Some((key, until)) = cache.keys.get(identity) {
            if *until > Instant::now() && key.expires > now() {
                return CacheOutcome::Kept(Some(key.clone()));
            }
            cache.keys.remove(identity);
        }
        if cache.unknown.get(identity).is_some_and(|until| *until > Instant::now()) {
            return CacheOutcome::Kept(None);
        }
        match cache.lookups.entry(Arc::clone(identity)) {
            hash_map::Entry::Occupied(asking) => CacheOutcome::Wait(asking.get().clone()),
            hash_map::Entry::Vacant(free) => {
                let (end, ended) = watch::channel(());
                free.insert(ended);
                CacheOutcome::Ask(end)
            }
        }
    }
}

/// Marks a lookup as in flight. It is dropped when the response arrives or the handshake is aborted.
struct LookUpGuard<'a, R> {
    keys: &'a Keys<R>,
    identity: &'a Arc<[u8]>,
    failed: watch::Sender<()>,
}

impl<R> Drop for LookUpGuard<'_, R> {
    fn drop(&mut self) {
        self.keys.cache.lock().lookups.remove(self.identity);
    }
}

impl Cache {
    fn keep(&mut self, identity: &Arc<[u8]>, key: Option<&ResolvedKey>) {
        let now = Instant::now();
        if self.keys.len().max(self.unknown.len()) >= ENTRIES_MAX
            && self.swept_at.is_none_or(|swept_at| now - swept_at > SWEEP)
        {
            self.swept_at = Some(now);
            self.keys.retain(|_, (_, until)| *until > now);
            self.unknown.retain(|_, until| *until > now);
        }
        match key {
            Some(key) if self.keys.len() < ENTRIES_MAX => {
                self.keys.insert(Arc::clone(identity), (key.clone(), now + KNOWN_FOR));
            }
            None if self.unknown.len() < ENTRIES_MAX => {
                self.unknown.insert(Arc::clone(identity), now + UNKNOWN_FOR);
            }
            _ => {}
        }
    }
}

/// Key lookup for a listener.
pub(crate) struct Lookup<R = Client>(pub(crate) Arc<Keys<R>>);

impl<R: KeySource> FallibleKeyLookup for Lookup<R> {
    async fn try_key(
        &self,
        identity: &[u8],
        peer: SocketAddr,
    ) -> Result<Option<(Key, KeyOwner)>, KeysUnavailable> {
        let Lookup(keys) = self;
        let identity: Arc<[u8]> = identity.into();
        for _ in 0..ATTEMPTS {
            let epoch = keys.sessions.epoch();
            let valid = keys.find(&identity, peer).await?.filter(|key| key.expires > now());
            let Some(ResolvedKey { secret, key, node, scl, expires }) = valid else { return Ok(None) };
            let owner = Owner { node, scl, key, expires, identity: Some(Arc::clone(&identity)) };
            if let Some(owner) = keys.sessions.open(owner, epoch) {
                return Ok(Key::from_slice(secret.as_slice()).map(|key| (key, owner)));
            }
            debug!("a revocation arrived during a key lookup; retrying");
        }
        Err(KeysUnavailable)
    }
}

#[cfg(test)]
mod tests;
