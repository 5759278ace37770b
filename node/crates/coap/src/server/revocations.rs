//! Closes the DTLS sessions whose keys are revoked or leave the credentials file, and those of removed devices.

use super::keys::{Keys, is_in_registry};
use crate::protocol::{DtlsListener, PskOwner};
use banyan_client::keys::{Closure, Closures};
use banyan_edge_core::{
    cluster::{KEYS_TIMEOUT, Revocable},
    config::SharedConfig,
    guard::Removals,
};
use futures_util::{StreamExt, future::BoxFuture, stream};
use parking_lot::Mutex;
use std::{collections::HashSet, net::Ipv4Addr, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};
use tracing::{debug, warn};

/// Maximum number of concurrent lookups when keys or devices are revalidated.
const LOOKUPS_MAX: usize = 32;
/// Delay before the devices whose status is unknown are looked up again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Time after which the sessions of a changed device are suspended without knowing the change, which may be a block.
const DECIDE_WITHIN: Duration = Duration::from_millis(700);
/// Time after which suspended sessions are closed. Some devices then stay silent for a day.
const SUSPENDED_MAX: Duration = Duration::from_secs(300);

/// The parts of the CoAP listeners that apply the cluster's revocations.
pub(super) struct Revocations {
    pub(super) removals: Arc<Removals>,
    pub(super) sessions: Option<Arc<KeyedSessions>>,
}

impl Revocable for Revocations {
    fn apply<'a>(&'a self, asked_at: Instant, closures: &'a Closures) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            self.removals.apply(asked_at, closures).await;
            if let Some(sessions) = &self.sessions {
                sessions.close_revoked(closures).await;
            }
        })
    }
}

/// The sessions of the DTLS listener, with the sources of their keys.
pub(super) struct KeyedSessions {
    keys: Arc<Keys>,
    listener: Arc<DtlsListener>,
    removals: Arc<Removals>,
    /// Notified when a device may have been removed.
    removal: Notify,
}

impl KeyedSessions {
    pub(super) fn new(
        keys: Arc<Keys>,
        listener: Arc<DtlsListener>,
        removals: Arc<Removals>,
    ) -> Arc<KeyedSessions> {
        Arc::new(KeyedSessions { keys, listener, removals, removal: Notify::new() })
    }

    /// Closes the sessions of listed keys that become invalid, until the future is dropped.
    pub(super) async fn follow(self: Arc<Self>, credentials: watch::Receiver<Arc<SharedConfig>>) {
        tokio::join!(self.follow_file(credentials), self.follow_removals());
    }

    /// Applies each new version of the credentials file.
    async fn follow_file(&self, mut credentials: watch::Receiver<Arc<SharedConfig>>) {
        while credentials.changed().await.is_ok() {
            let listed = match self.keys.settings.pre_shared_keys(&credentials.borrow_and_update()) {
                Ok(listed) => listed,
                Err(error) => {
                    warn!(%error, "the DTLS keys in the credentials file are invalid; the previous keys remain in use");
                    continue;
                }
            };
            *self.keys.listed.write() = listed;
            let listed = self.keys.listed.read();
            self.listener.close_sessions(|owner| {
                let is_same = |current: &PskOwner| current.is_same(owner);
                owner.has_listed_key() && !listed.get(&owner.identity).is_some_and(is_same)
            });
        }
    }

    /// Runs in its own task, because the lookups must not delay later revocations.
    async fn follow_removals(&self) {
        loop {
            self.removal.notified().await;
            let owners = self.listener.matching_owners(|owner| owner.origin.is_none());
            let mut checks = stream::iter(owners)
                .map(|owner| async move {
                    match self.keys.local_path(&owner) {
                        Some(device) => self
                            .removals
                            .is_removed(&device)
                            .await
                            .map(|is_removed| is_removed.then(|| owner.identity.clone())),
                        None => Ok(None),
                    }
                })
                .buffer_unordered(LOOKUPS_MAX);
            let mut removed = HashSet::new();
            let mut is_complete = true;
            while let Some(result) = checks.next().await {
                match result {
                    Ok(identity) => removed.extend(identity),
                    Err(error) => {
                        debug!(%error, "failed to look up the status of a device");
                        is_complete = false;
                        break;
                    }
                }
            }
            drop(checks);
            if !removed.is_empty() {
                self.listener.close_sessions(|owner| removed.contains(&owner.identity));
            }
            if !is_complete {
                sleep(RETRY_AFTER).await;
                self.removal.notify_one();
            }
        }
    }

    async fn close_revoked(self: &Arc<Self>, closures: &Closures) {
        if closures.everything || closures.closed.iter().any(|closure| matches!(closure, Closure::Node(_))) {
            self.removal.notify_one();
        }
        if closures.closed.iter().any(|closure| !matches!(closure, Closure::Token(_))) {
            let (mut keys, mut nodes) = (HashSet::new(), HashSet::new());
            for closure in &closures.closed {
                match closure {
                    Closure::Key(key) => _ = keys.insert(key),
                    Closure::Node(node) => _ = nodes.insert(node),
                    Closure::Token(_) => {}
                }
            }
            let is_closed = |owner: &PskOwner| {
                owner.origin.as_ref().is_some_and(|(key, node, _)| keys.contains(key) || nodes.contains(node))
            };
            // The registry also reports changes that leave a key valid.
            let changed = Mutex::new(Vec::new());
            self.listener.close_sessions(|owner| match (is_closed(owner), is_in_registry(owner)) {
                (true, true) => {
                    changed.lock().push(Arc::new(owner.clone()));
                    false
                }
                (is_closed, _) => is_closed,
            });
            self.look_up_again(changed.into_inner(), DECIDE_WITHIN).await;
        }
        if closures.everything {
            self.look_up_again(self.listener.matching_owners(|owner| owner.origin.is_some()), KEYS_TIMEOUT)
                .await;
        }
    }

    /// Revalidates keys of the cluster, and suspends the sessions whose keys cannot be confirmed in time.
    async fn look_up_again(self: &Arc<Self>, owners: Vec<Arc<PskOwner>>, within: Duration) {
        let mut undecided = self.close_invalid(owners, within).await;
        if undecided.is_empty() {
            return;
        }
        let suspension = self.listener.suspend_sessions(has_identity_of(&undecided));
        let sessions = Arc::clone(self);
        tokio::spawn(async move {
            let start = Instant::now();
            loop {
                undecided = sessions.close_invalid(undecided, KEYS_TIMEOUT).await;
                if undecided.is_empty() {
                    break;
                }
                if start.elapsed() >= SUSPENDED_MAX {
                    warn!(count = undecided.len(), "closed DTLS sessions whose keys could not be looked up");
                    sessions.listener.close_sessions(has_identity_of(&undecided));
                    break;
                }
                sleep(RETRY_AFTER).await;
            }
            drop(suspension);
        });
    }

    /// Closes the sessions whose keys are no longer valid, and returns the owners whose lookups have failed.
    async fn close_invalid(&self, owners: Vec<Arc<PskOwner>>, within: Duration) -> Vec<Arc<PskOwner>> {
        let checks = stream::iter(owners).map(|owner| async move {
            let lookup = self.keys.find_in_cluster(&owner.identity, (Ipv4Addr::UNSPECIFIED, 0).into());
            let present = timeout(within, lookup).await.ok().and_then(Result::ok);
            (present.map(|present| present.is_some_and(|present| present.key == owner.key)), owner)
        });
        let mut checks = checks.buffer_unordered(LOOKUPS_MAX);
        let mut invalid = Vec::new();
        let mut undecided = Vec::new();
        while let Some((is_valid, owner)) = checks.next().await {
            match is_valid {
                Some(true) => {}
                Some(false) => invalid.push(owner),
                None => undecided.push(owner),
            }
        }
        if !invalid.is_empty() {
            self.listener.close_sessions(has_identity_of(&invalid));
        }
        undecided
    }
}

fn has_identity_of(owners: &[Arc<PskOwner>]) -> impl Fn(&PskOwner) -> bool {
    let identities: HashSet<&[u8]> = owners.iter().map(|owner| &owner.identity[..]).collect();
    move |owner| identities.contains(&owner.identity[..])
}
