//! The pre-shared keys of DTLS: those of the settings, those of `banyan ctl device add`, and the connection keys of SCLs.

use crate::{Config, ConfigError, cluster::Revocable, guard::Guard, inbound::EdgeContext, metrics::Metrics};
use banyan_binding::{
    coap::{DtlsListener, KeyFuture, PskLookup, PskOwner},
    identity::device_key,
};
use banyan_client::{
    Client,
    keys::{Closure, Closures},
};
use banyan_management::cwmp::DeviceId;
use banyan_model::{Path, security::KeyRef};
use futures_util::{StreamExt, future::BoxFuture, stream};
use parking_lot::RwLock;
use std::{
    collections::{HashMap, HashSet},
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time::Instant};
use tracing::warn;

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Limit of keys that are looked up again at once.
const LOOKUPS_MAX: usize = 32;

pub(super) struct Keys {
    /// The keys of the settings and of the credentials file, by their identities.
    listed: RwLock<HashMap<Vec<u8>, PskOwner>>,
    guard: Arc<Guard>,
    client: Client,
    metrics: Arc<Metrics>,
}

impl Keys {
    pub(super) fn new(edge: &EdgeContext, config: &Config) -> Result<Keys, ConfigError> {
        Ok(Keys {
            listed: RwLock::new(config.pre_shared_keys()?),
            guard: Arc::clone(&edge.guard),
            client: edge.client.clone(),
            metrics: Arc::clone(&edge.metrics),
        })
    }

    async fn find_in_cluster(&self, identity: &[u8], peer: SocketAddr) -> Result<Option<PskOwner>, String> {
        let scl = self
            .client
            .map()
            .borrow()
            .as_ref()
            .map(|map| map.scl.clone())
            .ok_or("the cluster is not found yet")?;
        let record =
            self.client.resolve_key(identity, &peer.to_string(), Instant::now() + ANSWER_WITHIN).await;
        let Some(record) = record.map_err(|error| error.to_string())? else { return Ok(None) };
        let secret = record.secret.as_slice();
        let key = match record.key {
            KeyRef::Kmr { .. } => device_key(secret),
            KeyRef::Kmc { .. } => secret.to_vec().into(),
            KeyRef::Certificate(_) => return Ok(None),
        };
        Ok(record.scl.map(|id| PskOwner {
            identity: identity.to_vec(),
            key,
            entity: scl.address(&Path::scl_base().child("scls").child(id)),
            origin: Some((record.key, record.node, record.expires)),
        }))
    }
}

impl PskLookup for Keys {
    fn find<'a>(&'a self, identity: &'a [u8], peer: SocketAddr) -> KeyFuture<'a> {
        Box::pin(async move {
            let listed = self.listed.read().get(identity).cloned();
            let owner = match listed {
                Some(owner) => Some(owner),
                None => self.find_in_cluster(identity, peer).await?,
            };
            self.metrics.strangers.remove(&stranger(identity), peer);
            Ok(owner)
        })
    }

    fn refused(&self, identity: &[u8], peer: SocketAddr, why: &str) {
        let id = stranger(identity);
        warn!(identity = ?id.serial_number, source = %peer, why, "a handshake of DTLS was refused");
        self.metrics.coap.handshakes_refused.inc();
        self.metrics.strangers.add(&id, &id.serial_number, peer, &format!("DTLS: {why}"));
    }

    fn admits(&self, peer: SocketAddr) -> bool {
        self.guard.count_source(peer).is_ok()
    }
}

fn stranger(identity: &[u8]) -> DeviceId {
    DeviceId {
        serial_number: String::from_utf8_lossy(identity).chars().take(128).collect(),
        ..DeviceId::default()
    }
}

/// Ends the sessions whose keys the cluster revokes, or the operator removes from the credentials file.
pub(super) struct Revocations {
    pub(super) keys: Arc<Keys>,
    pub(super) listener: Arc<DtlsListener>,
}

impl Revocable for Revocations {
    fn apply<'a>(&'a self, _: Instant, closures: &'a Closures) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if closures.closed.iter().any(|closure| !matches!(closure, Closure::Token(_))) {
                let is_closed = |closure| closures.closed.contains(&closure);
                self.listener.close_sessions(|owner| {
                    owner.origin.clone().is_some_and(|(key, node, _)| {
                        is_closed(Closure::Key(key)) || is_closed(Closure::Node(node))
                    })
                });
            }
            if closures.everything {
                self.look_up_again().await;
            }
        })
    }
}

impl Revocations {
    /// Applies each new version of the credentials file.
    pub(super) async fn follow_file(self: Arc<Self>, mut credentials: watch::Receiver<Arc<Config>>) {
        while credentials.changed().await.is_ok() {
            let listed = match credentials.borrow_and_update().pre_shared_keys() {
                Ok(listed) => listed,
                Err(error) => {
                    warn!(%error, "the DTLS keys in the credentials file are invalid; the previous keys remain in use");
                    continue;
                }
            };
            *self.keys.listed.write() = listed;
            let listed = self.keys.listed.read();
            self.listener.close_sessions(|owner| {
                let is_same = |current: &PskOwner| current.key == owner.key && current.entity == owner.entity;
                owner.origin.is_none() && !listed.get(&owner.identity).is_some_and(is_same)
            });
        }
    }

    /// Ends the sessions whose keys cannot be confirmed, when it is no longer known what was revoked.
    async fn look_up_again(&self) {
        let owners = self.listener.owners().into_iter().filter(|owner| owner.origin.is_some());
        let checks = stream::iter(owners).map(|owner| async move {
            let present = self.keys.find_in_cluster(&owner.identity, (Ipv4Addr::UNSPECIFIED, 0).into()).await;
            (!present.is_ok_and(|present| present.is_some_and(|present| present.key == owner.key)))
                .then_some(owner.identity)
        });
        let gone: Vec<Option<Vec<u8>>> = checks.buffer_unordered(LOOKUPS_MAX).collect().await;
        let gone: HashSet<Vec<u8>> = gone.into_iter().flatten().collect();
        if !gone.is_empty() {
            self.listener.close_sessions(|owner| gone.contains(&owner.identity));
        }
    }
}
