//! One lookup and one watch for the credentials that the cluster stores: its tokens, and those in the registry.
//!
//! A watch has no task. When the key group reports a revocation, only the credentials of its subject are looked up. While
//! the cluster is unreachable, a credential stays valid until its expiry.

use super::{
    Subject,
    accounts::{Accounts, CredentialId, accepts, node_at},
    device_identity::unavailable,
    tokens::Tokens,
};
use crate::cluster::{KEYS_TIMEOUT, Revocable};
use banyan_client::keys::{Closure, Closures};
use banyan_http::identity::{Digest, Validity};
use banyan_model::{Path, Refusal};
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
use tracing::info;

/// Time after which the connections of a changed device are closed without knowing the change, which may be a block.
const DECIDE_WITHIN: Duration = Duration::from_millis(700);
/// Delay before a failed lookup is retried.
const RETRY: Duration = Duration::from_millis(250);
/// Maximum number of concurrent lookups for one list of revocations.
const RECHECKS_MAX: usize = 64;

/// A credential that was accepted earlier.
#[derive(PartialEq, Eq)]
pub(super) enum StoredCredential {
    Token(Digest),
    Device(Path, CredentialId),
}

#[derive(Clone)]
pub(super) struct Stores {
    /// `None` if the edge does not accept the cluster's tokens.
    pub(super) tokens: Option<Arc<Tokens>>,
    pub(super) accounts: Arc<Accounts>,
    watched: Arc<Mutex<Watched>>,
}

#[derive(Default)]
struct Watched {
    by_subject: HashMap<Subject, Vec<Arc<WatchedCredential>>>,
    /// Number of subjects at which those without connections are removed next.
    sweep_at: usize,
}

struct WatchedCredential {
    credential: StoredCredential,
    validity: watch::Sender<Validity>,
}

impl WatchedCredential {
    fn is_in_use(&self) -> bool {
        !self.validity.is_closed() && *self.validity.borrow() != Validity::Ended
    }
}

impl Stores {
    pub(super) fn new(tokens: Option<Tokens>, accounts: Accounts) -> Stores {
        Stores { tokens: tokens.map(Arc::new), accounts: Arc::new(accounts), watched: Arc::default() }
    }

    /// Returns whether a credential is still valid.
    ///
    /// # Errors
    /// The cluster did not respond, so the credential is neither accepted nor rejected.
    pub(super) async fn look_up(&self, credential: &StoredCredential) -> Result<Validity, Refusal> {
        let expires = match (credential, &self.tokens) {
            (StoredCredential::Token(digest), Some(tokens)) => {
                tokens.find(*digest).await?.map(|one| one.expires)
            }
            (StoredCredential::Token(_), None) => None,
            (StoredCredential::Device(path, _), _) if node_at(path).is_none() => None,
            (StoredCredential::Device(path, id), _) => {
                self.accounts.is_valid(path, id).await.map_err(unavailable)?.then_some(None)
            }
        };
        Ok(expires.map_or(Validity::Ended, Validity::Until))
    }

    /// Returns the validity of a credential that the cache shows as accepted.
    fn cached(&self, credential: &StoredCredential) -> Option<Validity> {
        match credential {
            StoredCredential::Token(digest) => {
                Some(Validity::Until(self.tokens.as_ref()?.cache.get(digest)??.expires))
            }
            StoredCredential::Device(path, id) => {
                accepts(self.accounts.cached_at(path)?.as_deref(), id).then_some(Validity::Until(None))
            }
        }
    }

    /// Follows the validity of a credential that was just accepted.
    pub(super) fn watch(&self, credential: StoredCredential) -> watch::Receiver<Validity> {
        let (subject, limit) = match &credential {
            // A token whose expiry cannot be learned must not stay valid indefinitely.
            StoredCredential::Token(digest) => (Some(Subject::Token(*digest)), Some(KEYS_TIMEOUT)),
            StoredCredential::Device(path, _) => (node_at(path).map(Subject::Node), None),
        };
        let Some(subject) = subject else { return watch::channel(Validity::Ended).1 };
        let mut watched = self.watched.lock();
        if watched.by_subject.len() >= watched.sweep_at {
            watched.by_subject.retain(|_, credentials| credentials.iter().any(|one| one.is_in_use()));
            watched.sweep_at = 2 * watched.by_subject.len() + 1_024;
        }
        let credentials = watched.by_subject.entry(subject).or_insert_with(|| Vec::with_capacity(1));
        credentials.retain(|one| one.is_in_use());
        if let Some(known) = credentials.iter().find(|one| one.credential == credential) {
            return known.validity.subscribe();
        }
        // A revocation since the login has evicted the credential, and a later one waits for the lock.
        let cached = self.cached(&credential);
        let (validity, receiver) = watch::channel(cached.unwrap_or(Validity::Until(None)));
        let credential = Arc::new(WatchedCredential { credential, validity });
        credentials.push(Arc::clone(&credential));
        if cached.is_none() {
            self.recheck(vec![credential], limit);
        }
        receiver
    }

    /// Looks up credentials in the background. One for which the cluster does not respond within `limit` ends.
    fn recheck(&self, credentials: Vec<Arc<WatchedCredential>>, limit: Option<Duration>) {
        if credentials.is_empty() {
            return;
        }
        let stores = self.clone();
        tokio::spawn(stream::iter(credentials).for_each_concurrent(RECHECKS_MAX, move |watched| {
            let stores = stores.clone();
            async move {
                let lookup = timeout(limit.unwrap_or(Duration::MAX), stores.look_up_while_in_use(&watched));
                let Some(found) = lookup.await.unwrap_or(Some(Validity::Ended)) else { return };
                watched.validity.send_if_modified(|validity| {
                    *validity != Validity::Ended && std::mem::replace(validity, found) != found
                });
            }
        }));
    }

    async fn look_up_while_in_use(&self, watched: &WatchedCredential) -> Option<Validity> {
        while watched.is_in_use() {
            match self.look_up(&watched.credential).await {
                Ok(validity) => return Some(validity),
                Err(_) => sleep(RETRY).await,
            }
        }
        None
    }
}

impl Revocable for Stores {
    fn apply<'a>(&'a self, asked_at: Instant, closures: &'a Closures) -> BoxFuture<'a, ()> {
        // Evict first, so that no recheck is served from a cache.
        self.tokens.iter().for_each(|tokens| tokens.cache.apply(asked_at, closures));
        self.accounts.cache.apply(asked_at, closures);
        let watched = self.watched.lock();
        let mut changed = Vec::new();
        let mut closed = 0;
        for closure in &closures.closed {
            let credentials = watched.by_subject.get(&closure.into()).into_iter().flatten();
            match closure {
                Closure::Token(_) => {
                    closed += 1;
                    credentials.for_each(|token| _ = token.validity.send_replace(Validity::Ended));
                }
                Closure::Node(_) => changed.extend(credentials.cloned()),
                Closure::Key(_) => {}
            }
        }
        if closed > 0 {
            info!(closed, "tokens revoked");
        }
        self.recheck(changed, Some(DECIDE_WITHIN));
        if closures.everything {
            self.recheck(watched.by_subject.values().flatten().cloned().collect(), None);
        }
        Box::pin(ready(()))
    }
}
