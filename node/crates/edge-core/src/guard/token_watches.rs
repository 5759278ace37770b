//! Detects when a cluster token that open connections use expires or is revoked.
//!
//! Each such token has one task, however many connections use it. The task sleeps until the token expires, and queries the
//! cluster only if the edge may have missed a revocation. While the cluster is unreachable, a token stays valid until its
//! expiry.

use crate::cluster::{KEYS_TIMEOUT, Revocable, Tokens};
use banyan_client::keys::{Closure, Closures};
use banyan_http::identity::{Digest, expiry};
use futures_util::future::{BoxFuture, ready};
use parking_lot::Mutex;
use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, Semaphore, watch},
    time::{Instant, sleep, timeout},
};

/// Maximum number of concurrent token rechecks.
const RECHECKS_MAX: usize = 32;
/// Delay before a failed lookup is retried.
const RETRY: Duration = Duration::from_millis(250);

/// The cluster's tokens at this edge.
pub(super) struct TokenWatches {
    pub(super) cache: Arc<Tokens>,
    /// An entry is removed by its task, or replaced after it has ended.
    watched: Mutex<HashMap<Digest, Arc<WatchedToken>>>,
    rechecks: Semaphore,
}

#[derive(Default)]
struct WatchedToken {
    ended: watch::Sender<bool>,
    /// Notified when a revocation of the token may have been missed.
    recheck: Notify,
}

impl TokenWatches {
    pub(super) fn new(cache: Tokens) -> Arc<TokenWatches> {
        let rechecks = Semaphore::new(RECHECKS_MAX);
        Arc::new(TokenWatches { cache: Arc::new(cache), watched: Mutex::default(), rechecks })
    }

    /// Returns a value that becomes true when the token expires or is revoked.
    pub(super) fn watch(self: &Arc<Self>, digest: Digest) -> watch::Receiver<bool> {
        let mut watched = self.watched.lock();
        // The token of a blocked device is valid again once the device is unblocked.
        if let Some(token) = watched.get(&digest).filter(|token| !*token.ended.borrow()) {
            return token.ended.subscribe();
        }
        let token = Arc::new(WatchedToken::default());
        let ended = token.ended.subscribe();
        watched.insert(digest, Arc::clone(&token));
        drop(watched);
        tokio::spawn(Arc::clone(self).follow(digest, token));
        ended
    }

    /// Monitors a token until it becomes invalid or has no more watchers.
    async fn follow(self: Arc<Self>, digest: Digest, token: Arc<WatchedToken>) {
        let mut invalid = pin!(self.until_invalid(digest, &token));
        loop {
            let is_invalid = tokio::select! {
                () = &mut invalid => true,
                () = token.ended.closed() => false,
            };
            let mut watched = self.watched.lock();
            if is_invalid || token.ended.is_closed() {
                if watched.get(&digest).is_some_and(|current| Arc::ptr_eq(current, &token)) {
                    watched.remove(&digest);
                }
                token.ended.send_replace(true);
                return;
            }
        }
    }

    async fn until_invalid(&self, digest: Digest, token: &WatchedToken) {
        // The token was just accepted, so it is nearly always cached. The lookup also finds a revocation since then. A
        // token whose expiry cannot be learned must not stay valid indefinitely.
        let first = async {
            loop {
                match self.cache.find(digest).await {
                    Ok(found) => return found,
                    Err(_) => sleep(RETRY).await,
                }
            }
        };
        let Ok(Some(valid)) = timeout(KEYS_TIMEOUT, first).await else { return };
        let gone = async {
            token.recheck.notified().await;
            while self.exists(digest).await {
                token.recheck.notified().await;
            }
        };
        tokio::select! {
            () = expiry(valid.expires) => {}
            () = gone => {}
        }
    }

    /// Queries the cluster until it responds. The permit is kept between attempts, which limits their rate.
    async fn exists(&self, digest: Digest) -> bool {
        let _permit = self.rechecks.acquire().await;
        loop {
            match self.cache.find(digest).await {
                Ok(found) => return found.is_some(),
                Err(_) => sleep(RETRY).await,
            }
        }
    }
}

impl Revocable for TokenWatches {
    fn apply<'a>(&'a self, _asked_at: Instant, closures: &'a Closures) -> BoxFuture<'a, ()> {
        // Evict first, so that no recheck is served from the cache.
        self.cache.forget(closures);
        let watched = self.watched.lock();
        for closure in &closures.closed {
            if let Closure::Token(digest) = closure
                && let Some(token) = watched.get(digest)
            {
                token.ended.send_replace(true);
            }
        }
        if closures.everything {
            watched.values().for_each(|token| token.recheck.notify_one());
        }
        Box::pin(ready(()))
    }
}
