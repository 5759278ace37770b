//! Closes the sessions of revoked keys.

use super::{Keys, Sessions};
use banyan_client::keys::{Closure, Closures};
use banyan_edge_core::cluster::Revocable;
use futures_util::{StreamExt, future::BoxFuture, stream};
use std::sync::Arc;
use tokio::time::Instant;
use tracing::{info, warn};

/// Maximum number of identities that are rechecked concurrently.
const LOOKUPS_MAX: usize = 32;

/// The open sessions, and the cached keys for new ones.
pub(super) struct MidSessions {
    pub(super) sessions: Arc<Sessions>,
    pub(super) keys: Arc<Keys>,
}

impl Revocable for MidSessions {
    fn apply<'a>(&'a self, asked_at: Instant, closures: &'a Closures) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let keys = closures.closed.iter().filter(|closure| !matches!(closure, Closure::Token(_)));
            self.close(&keys.cloned().collect::<Vec<_>>(), closures.everything).await;
            self.sessions.record_update(asked_at);
        })
    }
}

impl MidSessions {
    async fn close(&self, closures: &[Closure], everything: bool) {
        let MidSessions { sessions, keys } = self;
        if !closures.is_empty() {
            let ended = sessions.close(closures);
            keys.evict(closures);
            info!(closed = closures.len(), ended, "sessions closed");
        }
        if everything {
            warn!("revocations may have been missed; rechecking the keys of all sessions");
            let identities = sessions.expire_unknown();
            keys.forget();
            stream::iter(identities)
                .for_each_concurrent(LOOKUPS_MAX, |identity| async move {
                    if !keys.is_known(&identity).await {
                        sessions.close_identity(&identity);
                    }
                })
                .await;
        }
    }
}
