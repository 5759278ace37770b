//! Detects when a registry credential that open connections use becomes invalid.
//!
//! A watch has no task. When the key group reports a change to a device, only that device's credentials are looked up.

use super::accounts::{Accounts, CredentialId, accepts, node_at};
use crate::cluster::Revocable;
use banyan_client::keys::{Closure, Closures};
use banyan_model::{Path, security::M2mNodeId};
use futures_util::{
    StreamExt,
    future::{BoxFuture, ready},
    stream,
};
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

/// Time after which the connections of a changed device are closed without knowing the change, which may be a block.
const DECIDE_WITHIN: Duration = Duration::from_millis(700);
/// Delay before a failed lookup is retried.
const RETRY: Duration = Duration::from_millis(500);
/// Maximum number of concurrent lookups for one list of revocations.
const RECHECKS_MAX: usize = 64;

pub(super) struct AccountWatches {
    accounts: Arc<Accounts>,
    watched: Mutex<Watched>,
}

#[derive(Default)]
struct Watched {
    by_node: HashMap<M2mNodeId, Vec<Arc<WatchedCredential>>>,
    /// Number of devices at which those without connections are removed next.
    sweep_at: usize,
}

struct WatchedCredential {
    device: Path,
    id: CredentialId,
    ended: watch::Sender<bool>,
}

impl WatchedCredential {
    fn is_in_use(&self) -> bool {
        !self.ended.is_closed() && !*self.ended.borrow()
    }
}

impl AccountWatches {
    pub(super) fn new(accounts: Arc<Accounts>) -> AccountWatches {
        AccountWatches { accounts, watched: Mutex::default() }
    }

    /// Returns a value that becomes true when a credential that was just accepted becomes invalid.
    pub(super) fn watch(&self, device: Path, id: CredentialId) -> watch::Receiver<bool> {
        let Some(node) = node_at(&device) else { return watch::channel(true).1 };
        let mut watched = self.watched.lock();
        if watched.by_node.len() >= watched.sweep_at {
            watched.by_node.retain(|_, credentials| credentials.iter().any(|one| one.is_in_use()));
            watched.sweep_at = 2 * watched.by_node.len() + 1_024;
        }
        let credentials = watched.by_node.entry(node).or_insert_with(|| Vec::with_capacity(1));
        credentials.retain(|one| one.is_in_use());
        if let Some(known) = credentials.iter().find(|one| one.id == id) {
            return known.ended.subscribe();
        }
        let (ended, receiver) = watch::channel(false);
        let credential = Arc::new(WatchedCredential { device, id, ended });
        credentials.push(Arc::clone(&credential));
        drop(watched);
        // A revocation since the login has evicted the account.
        if !self
            .accounts
            .cached_at(&credential.device)
            .is_some_and(|account| accepts(account.as_deref(), &id))
        {
            self.recheck(vec![credential], false);
        }
        receiver
    }

    /// Looks up credentials in the background. Unless `is_changed`, they stay valid while the cluster does not respond.
    fn recheck(&self, credentials: Vec<Arc<WatchedCredential>>, is_changed: bool) {
        if credentials.is_empty() {
            return;
        }
        let accounts = Arc::clone(&self.accounts);
        tokio::spawn(stream::iter(credentials).for_each_concurrent(RECHECKS_MAX, move |credential| {
            let accounts = Arc::clone(&accounts);
            async move {
                while credential.is_in_use() {
                    let lookup = accounts.is_valid(&credential.device, &credential.id);
                    let is_valid = if is_changed {
                        Ok(timeout(DECIDE_WITHIN, lookup).await.is_ok_and(|result| result.unwrap_or(false)))
                    } else {
                        lookup.await
                    };
                    match is_valid {
                        Ok(true) => return,
                        Ok(false) => _ = credential.ended.send_replace(true),
                        Err(_) => sleep(RETRY).await,
                    }
                }
            }
        }));
    }
}

impl Revocable for AccountWatches {
    fn apply<'a>(&'a self, asked_at: Instant, closures: &'a Closures) -> BoxFuture<'a, ()> {
        // Evict first, so that no recheck is served from the cache.
        self.accounts.cache.lock().apply(asked_at, closures);
        let watched = self.watched.lock();
        let of_closure = |closure: &Closure| match closure {
            Closure::Node(node) => watched.by_node.get(node),
            _ => None,
        };
        self.recheck(closures.closed.iter().filter_map(of_closure).flatten().cloned().collect(), true);
        if closures.everything {
            self.recheck(watched.by_node.values().flatten().cloned().collect(), false);
        }
        Box::pin(ready(()))
    }
}
