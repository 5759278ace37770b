//! Closes the sessions of revoked keys.

use super::{Keys, Sessions, keys::KeySource};
use banyan_client::{
    Client,
    keys::{Closure, Closures},
};
use banyan_edge_core::cluster::Revocable;
use futures_util::{StreamExt, future::BoxFuture, stream};
use parking_lot::Mutex;
use std::{collections::HashSet, sync::Arc, time::Duration};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tracing::{debug, info, warn};

/// Maximum number of identities that are rechecked concurrently.
const LOOKUPS_MAX: usize = 32;
/// Delay before failed rechecks are repeated.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The open sessions, and the cached keys for new ones.
pub(super) struct MidSessions<R = Client> {
    sessions: Arc<Sessions>,
    keys: Arc<Keys<R>>,
    /// The latest recheck. It runs as a task, so that it delays no revocation.
    recheck: Mutex<JoinSet<()>>,
}

impl<R: KeySource> Revocable for MidSessions<R> {
    fn apply<'a>(&'a self, asked_at: Instant, closures: &'a Closures) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            // First, so that a handshake which sees the sessions closed finds no revoked key in the cache.
            self.keys.cache.apply(asked_at, closures);
            let keys = closures.closed.iter().filter(|closure| !matches!(closure, Closure::Token(_)));
            self.close(&keys.cloned().collect::<Vec<_>>(), closures.everything);
        })
    }
}

impl<R: KeySource> MidSessions<R> {
    pub(super) fn new(sessions: Arc<Sessions>, keys: Arc<Keys<R>>) -> MidSessions<R> {
        MidSessions { sessions, keys, recheck: Mutex::default() }
    }

    fn close(&self, closures: &[Closure], everything: bool) {
        let MidSessions { sessions, keys, .. } = self;
        if !closures.is_empty() {
            let ended = sessions.close(closures);
            info!(closed = closures.len(), ended, "sessions closed");
        }
        if everything {
            warn!("revocations may have been missed; rechecking the keys of all sessions");
            let identities = sessions.expire_unknown();
            let mut task = JoinSet::new();
            task.spawn(recheck(Arc::clone(sessions), Arc::clone(keys), identities));
            // This aborts an earlier recheck, whose sessions the new one includes.
            *self.recheck.lock() = task;
        }
    }
}

/// Closes the sessions of the identities that no longer have a key. While a lookup fails, its sessions stay open, as
/// they do whenever the key group is unavailable, and the lookup is repeated.
async fn recheck<R: KeySource>(
    sessions: Arc<Sessions>,
    keys: Arc<Keys<R>>,
    mut identities: HashSet<Arc<[u8]>>,
) {
    loop {
        let failed = Mutex::new(HashSet::new());
        stream::iter(identities)
            .for_each_concurrent(LOOKUPS_MAX, |identity| async {
                match keys.is_known(&identity).await {
                    Ok(true) => {}
                    Ok(false) => {
                        sessions.close_identity(&identity);
                    }
                    Err(failure) => {
                        debug!(%failure, "key lookup failed");
                        failed.lock().insert(identity);
                    }
                }
            })
            .await;
        let failed = failed.into_inner();
        if failed.is_empty() {
            return;
        }
        warn!(identities = failed.len(), "failed to recheck keys; retrying");
        sleep(RETRY_AFTER).await;
        identities = sessions.still_open(&failed);
    }
}
