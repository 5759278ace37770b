//! The pre-shared keys for DTLS: keys from the settings, keys from the device registry, and the keys of the key group.

use crate::{
    config::Coap,
    metrics::CoapMetrics,
    protocol::{HandshakeFailure, KeyFuture, Link, PskLookup, PskOwner},
};
use banyan_client::Client;
use banyan_edge_core::{
    config::{ConfigError, SharedConfig},
    guard::{Account, Guard, LookupError, Removals},
    inbound::EdgeContext,
    presence::Cause,
};
use banyan_http::identity::device_key;
use banyan_management::common::DeviceId;
use banyan_model::{Path, Timestamp, security::KeyRef};
use banyan_proto::v1::LoginKind;
use banyan_registry::{bootstrap, secrets::user_of_identity};
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use std::{collections::HashMap, net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::Instant;
use tracing::warn;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The indexes of a device's key and of its bootstrap key in the registry. Root keys count from 1.
const REGISTRY_INDEX: u32 = 0;
const BOOTSTRAP_INDEX: u32 = u32::MAX;

pub(super) struct Keys {
    pub(super) settings: Coap,
    /// The keys from the settings and the credentials file, by identity.
    pub(super) listed: RwLock<HashMap<Vec<u8>, PskOwner>>,
    guard: Arc<Guard>,
    removals: Arc<Removals>,
    client: Client,
    metrics: Arc<CoapMetrics>,
}

impl Keys {
    pub(super) fn new(
        edge: &EdgeContext,
        settings: Coap,
        metrics: Arc<CoapMetrics>,
        removals: Arc<Removals>,
        config: &SharedConfig,
    ) -> Result<Keys, ConfigError> {
        Ok(Keys {
            listed: RwLock::new(settings.pre_shared_keys(config)?),
            settings,
            guard: Arc::clone(&edge.guard),
            removals,
            client: edge.client.clone(),
            metrics,
        })
    }

    /// Returns the resource of a key's owner, if the owner is registered at this SCL.
    pub(super) fn local_path(&self, owner: &PskOwner) -> Option<Path> {
        let map = self.client.map();
        let map = map.borrow();
        let scl = &map.as_ref()?.scl;
        scl.local_path(&scl.entity(&owner.entity).0)
    }

    pub(super) async fn find_in_cluster(
        &self,
        identity: &[u8],
        peer: SocketAddr,
    ) -> Result<Option<PskOwner>, String> {
        let scl = self
            .client
            .map()
            .borrow()
            .as_ref()
            .map(|map| map.scl.clone())
            .ok_or("the edge has not connected to the cluster yet")?;
        if let Some((account, index, key)) = self.find_in_registry(identity).await? {
            let node = account.node();
            return Ok(Some(PskOwner {
                identity: identity.to_vec(),
                key: key.into(),
                entity: scl.address(&account.path),
                origin: Some((KeyRef::Kmr { node, index }, node, Timestamp(i64::MAX))),
            }));
        }
        let record =
            self.client.resolve_key(identity, &peer.to_string(), Instant::now() + LOOKUP_TIMEOUT).await;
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

    /// Returns the key of an identity, with its device and its index. A cached account is not used, because a wrong key cannot be
    /// noticed and retried.
    async fn find_in_registry(
        &self,
        identity: &[u8],
    ) -> Result<Option<(Arc<Account>, u32, Vec<u8>)>, String> {
        let look_up = async |user: &str| {
            self.guard.accounts().look_up(LoginKind::User, user).await.map_err(|error| error.to_string())
        };
        if let Some(user) = bootstrap::tagged_user(identity)
            && let Some(account) = look_up(&user).await?
            && let Some(key) = account.tagged_key(identity).map(<[u8]>::to_vec)
        {
            return Ok(Some((account, REGISTRY_INDEX, key)));
        }
        let user = user_of_identity(identity);
        let Some(account) = look_up(&user).await? else { return Ok(None) };
        let key = match account.bootstrap_key(&user) {
            Some(key) => Some((BOOTSTRAP_INDEX, key.to_vec())),
            None => account.secrets(false).next().map(|(secret, _)| (REGISTRY_INDEX, secret.key.to_vec())),
        };
        Ok(key.map(|(index, key)| (account, index, key)))
    }

    /// Completes the login of a device whose key is in the registry.
    async fn confirm(guard: Arc<Guard>, device: Path, key: &[u8]) -> Result<(), LookupError> {
        let Some(account) = guard.accounts().at(&device).await? else { return Ok(()) };
        let login = account.secrets(false).find(|(secret, _)| secret.key == key).map(|(_, login)| login);
        match login {
            Some(login) => guard.accounts().confirm(&login).await.map(drop),
            None => Ok(()),
        }
    }

    /// Adds a failed handshake to the history of the device that has this identity.
    pub(super) fn record_failure(&self, identity: &[u8], peer: SocketAddr, failure: HandshakeFailure<'_>) {
        let (cause, detail) = match failure {
            HandshakeFailure::WrongKey { expected_bytes } => {
                (Cause::WrongSecret, format!("the expected key has {expected_bytes} bytes"))
            }
            HandshakeFailure::Other(why) => (Cause::LoginRejected, why.to_owned()),
        };
        let listed = self.listed.read().get(identity).and_then(|owner| self.local_path(owner));
        if let Some(device) = listed {
            return self.guard.presence().record(&device, cause, &detail, Some(peer));
        }
        let name = bootstrap::tagged_user(identity).unwrap_or_else(|| user_of_identity(identity));
        [LoginKind::User, LoginKind::Certificate]
            .into_iter()
            .find_map(|kind| self.guard.record_failed_login((kind, &name), cause, &detail, peer));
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
            self.metrics.strangers.remove(&rejected_device_id(identity), peer);
            Ok(owner)
        })
    }

    fn refused(&self, identity: &[u8], peer: SocketAddr, why: &str) {
        let id = rejected_device_id(identity);
        warn!(identity = ?id.serial_number, source = %peer, why, "DTLS handshake rejected");
        self.metrics.handshakes_refused.inc();
        self.metrics.strangers.add(&id, &id.serial_number, peer, &format!("DTLS: {why}"));
    }

    fn accepted(&self, owner: &PskOwner, peer: SocketAddr) {
        // An LwM2M device is connected once it registers.
        if let Some(device) = self.local_path(owner).filter(banyan_registry::history::is_application) {
            self.guard.presence().record(&device, Cause::Connected, "DTLS", Some(peer));
        }
        let Some((key @ KeyRef::Kmr { .. }, ..)) = owner.origin.clone().filter(|_| !has_bootstrap_key(owner))
        else {
            return;
        };
        let client = self.client.clone();
        let in_registry = self.local_path(owner).filter(|_| is_in_registry(owner));
        let (guard, secret) = (Arc::clone(&self.guard), owner.key.clone());
        // The first use of a new key revokes the key that it replaces.
        tokio::spawn(async move {
            let confirmed = match in_registry {
                Some(device) => Keys::confirm(guard, device, &secret).await,
                None => client
                    .confirm_key(&key, &peer.to_string(), Instant::now() + LOOKUP_TIMEOUT)
                    .await
                    .map_err(Arc::new),
            };
            if let Err(error) = confirmed {
                warn!(source = %peer, %error, "failed to record the use of a key; the next handshake retries");
            }
        });
    }

    fn may_resume<'a>(&'a self, owner: &'a PskOwner) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move {
            // The cluster returns no key for a blocked device, but the settings still list one.
            let Some(device) = self.local_path(owner).filter(|_| owner.origin.is_none()) else {
                return Ok(true);
            };
            Ok(!self.removals.is_removed(&device).await.map_err(|error| error.to_string())?)
        })
    }

    fn admits(&self, peer: SocketAddr) -> bool {
        self.guard.count_source(peer).is_ok()
    }
}

/// Returns true if a session's key is in the device registry.
pub(super) fn is_in_registry(owner: &PskOwner) -> bool {
    matches!(owner.origin, Some((KeyRef::Kmr { index: REGISTRY_INDEX | BOOTSTRAP_INDEX, .. }, ..)))
}

/// Returns true if a peer has authenticated with the bootstrap key of an LwM2M device.
pub fn is_bootstrap_login(link: &Link) -> bool {
    link.owner().is_some_and(has_bootstrap_key)
}

fn has_bootstrap_key(owner: &PskOwner) -> bool {
    matches!(owner.origin, Some((KeyRef::Kmr { index: BOOTSTRAP_INDEX, .. }, ..)))
}

pub(super) fn rejected_device_id(identity: &[u8]) -> DeviceId {
    DeviceId { serial_number: user_of_identity(identity).chars().take(128).collect(), ..DeviceId::default() }
}
