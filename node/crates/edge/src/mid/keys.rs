//! Looks up an identity's key for a handshake, in the cache or in the key group.
//!
//! A known key is cached for at most a minute. Concurrent handshakes with the same identity share one query, and the audit
//! log records the address of the first. Secrets are wiped when they are dropped.

use super::sessions::{Owner, Sessions};
use banyan_client::{
    Client, RequestError,
    keys::{Closure, ResolvedKey},
};
use banyan_edge_core::{
    cluster::{KEYS_TIMEOUT, now},
    guard::{Accepted, CacheLimits, RevocableCache, Subject},
};
use banyan_net::{
    mid::{FallibleKeyLookup, KeysUnavailable},
    session::{Key, KeyOwner},
};
use std::{net::SocketAddr, num::NonZeroUsize, sync::Arc, time::Duration};
use tokio::time::Instant;
use tracing::{debug, warn};

const LIMITS: CacheLimits = CacheLimits {
    entries: NonZeroUsize::new(10_000).expect("more than 0"),
    age: Duration::from_secs(60),
    outlasts_outage: false,
};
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
    pub(super) cache: RevocableCache<ResolvedKey>,
}

impl<R: KeySource> Keys<R> {
    pub(crate) fn new(source: R, sessions: Arc<Sessions>) -> Keys<R> {
        Keys { source, sessions, cache: RevocableCache::new(LIMITS) }
    }

    /// Returns true if an identity still has a key, bypassing the cache.
    pub(crate) async fn is_known(&self, identity: &[u8]) -> Result<bool, RequestError> {
        Ok(self.source.resolve(identity, RECHECK_SOURCE).await?.is_some())
    }

    async fn find(&self, identity: &[u8], peer: SocketAddr) -> Result<Option<ResolvedKey>, KeysUnavailable> {
        let is_valid = |key: &ResolvedKey| key.expires > now();
        if let Some(cached) = self.cache.get(identity).filter(|key| key.as_ref().is_none_or(is_valid)) {
            return Ok(cached);
        }
        let query = async {
            let response = self.source.resolve(identity, &peer.to_string()).await;
            Ok(response.inspect_err(|failure| warn!(%failure, "key lookup failed"))?.map(|key| Accepted {
                subjects: (Subject::Node(key.node), Some(Subject::from(&Closure::Key(key.key.clone())))),
                value: key,
                alias: None,
            }))
        };
        Ok(self.cache.look_up(identity, query).await.map_err(|_| KeysUnavailable)?.filter(is_valid))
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
            let valid = keys.find(&identity, peer).await?;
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
