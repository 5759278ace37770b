//! Devices that `banyan ctl device add` registered before the cluster had the device registry (decisions 55 and 86).
//!
//! The key group stores a root key for each device, from which its password is derived. An edge caches an account for
//! an hour, or until one of its keys is revoked. While the edge receives no revocation updates, it queries the cluster
//! for every request.

use banyan_client::{
    Client, RequestError,
    keys::{Closures, ResolvedKey},
};
use banyan_edge_core::{
    cluster::Revocable,
    guard::ANSWER_WITHIN,
    guard::{Accepted, CacheLimits, LookupError, Removals, RevocableCache},
};
use banyan_http::identity::device_password;
use banyan_model::{
    Timestamp,
    security::{KeyRef, M2mNodeId},
};
use banyan_program::clock;
use futures_util::future::BoxFuture;
use std::{net::SocketAddr, sync::Arc};
use tokio::time::Instant;

/// Account of a device in the cluster.
pub(crate) struct RegisteredDevice {
    /// The password in use, followed by any that replace it once they are used.
    pub(crate) passwords: Vec<Password>,
    /// The id of its scl.
    pub(crate) scl: String,
    node: M2mNodeId,
    /// Time at which the first of its keys expires.
    expires: Timestamp,
}

/// A password and the root key from which it is derived.
pub(crate) struct Password {
    pub(crate) text: String,
    pub(crate) key: KeyRef,
}

/// Cached lookup of the devices registered in the cluster.
pub(crate) struct Registry {
    client: Client,
    cache: RevocableCache<Arc<RegisteredDevice>>,
    pub(crate) removals: Removals,
}

impl Revocable for Registry {
    fn apply<'a>(&'a self, asked_at: Instant, closures: &'a Closures) -> BoxFuture<'a, ()> {
        self.cache.apply(asked_at, closures);
        self.removals.apply(asked_at, closures)
    }
}

impl Registry {
    pub(crate) fn new(client: Client) -> Registry {
        Registry {
            removals: Removals::new(client.clone()),
            client,
            cache: RevocableCache::new(CacheLimits::DEVICES),
        }
    }

    /// Returns the account with this user, scl or alias; `None` if there is none.
    ///
    /// # Errors
    /// Fails if the cluster does not respond.
    pub(crate) async fn find(
        &self,
        name: &str,
        source: SocketAddr,
    ) -> Result<Option<Arc<RegisteredDevice>>, LookupError> {
        if name.is_empty() {
            return Ok(None);
        }
        match self.cache.get(name.as_bytes()) {
            Some(None) => Ok(None),
            Some(Some(device)) if device.expires.0 > clock::now_ms() => Ok(Some(device)),
            _ => self.find_uncached(name, source).await,
        }
    }

    /// Queries the cluster even if the account is cached, because its password may have changed.
    pub(crate) async fn find_uncached(
        &self,
        name: &str,
        source: SocketAddr,
    ) -> Result<Option<Arc<RegisteredDevice>>, LookupError> {
        let query = async {
            let deadline = Instant::now() + ANSWER_WITHIN;
            let keys = self.client.resolve_device(name, &source.to_string(), deadline).await?;
            Ok(RegisteredDevice::of(&keys).map(|device| Accepted::of_node(device.node, Arc::new(device))))
        };
        self.cache.look_up(name.as_bytes(), query).await
    }

    /// Revokes the earlier passwords of a device that has authenticated with this key for the first time.
    pub(crate) async fn confirm(&self, key: &KeyRef, source: SocketAddr) -> Result<(), RequestError> {
        let result = self.client.confirm_key(key, &source.to_string(), Instant::now() + ANSWER_WITHIN).await;
        // The revocation may arrive after the device's next request.
        if let KeyRef::Kmr { node, .. } = key {
            self.cache.close(*node);
        }
        result
    }
}

impl RegisteredDevice {
    fn of(keys: &[ResolvedKey]) -> Option<RegisteredDevice> {
        let password = |key: &ResolvedKey| Password {
            text: device_password(key.secret.as_slice()),
            key: key.key.clone(),
        };
        let first = keys.first()?;
        Some(RegisteredDevice {
            passwords: keys.iter().map(password).collect(),
            scl: first.scl.clone()?,
            node: first.node,
            expires: keys.iter().map(|key| key.expires).min()?,
        })
    }
}
