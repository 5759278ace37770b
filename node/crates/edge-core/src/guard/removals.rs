//! Devices that are blocked or removed (decisions 86 and 95).
//!
//! The cluster revokes the keys and tokens that it holds. This check covers the credentials in the settings of an edge.

use super::RevocableCache;
use crate::cluster::Revocable;
use banyan_client::{Client, RequestError, keys::Closures, registry::Registry};
use banyan_model::Path;
use banyan_registry::device;
use futures_util::future::{BoxFuture, ready};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// Timeout for looking up a device in the cluster.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Reason for the rejection of a removed device, for operators.
pub const REMOVED: &str = "the device was removed or blocked; `banyan ctl device add` or `banyan ctl device unblock` accepts it again";

/// Cached removal status of devices.
pub struct Removals {
    client: Client,
    cache: Mutex<RevocableCache<()>>,
}

impl Removals {
    /// Creates an empty cache.
    pub fn new(client: Client) -> Removals {
        Removals { client, cache: Mutex::default() }
    }

    /// Returns true if this is the scl or the application of a blocked or removed device.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn is_removed(&self, device: &Path) -> Result<bool, RequestError> {
        let Some(id) = &device::id_at(device) else { return Ok(false) };
        // A gateway has no key group, and only the registry blocks applications.
        if self.client.map().borrow().as_ref().is_some_and(|map| map.keys.is_none())
            || device.segments()[0] != "scls"
                && !Registry::new(self.client.clone(), ANSWER_WITHIN).is_in_use()
        {
            return Ok(false);
        }
        let generation = {
            let mut cache = self.cache.lock();
            if let Some(acceptance) = cache.get(id) {
                return Ok(acceptance.is_none());
            }
            cache.generation()
        };
        let status = self.client.device_status(id, Instant::now() + ANSWER_WITHIN).await?;
        self.cache.lock().put(id, generation, (!status.is_removed).then_some((status.node, ())));
        Ok(status.is_removed)
    }
}

impl Revocable for Removals {
    fn apply<'a>(&'a self, asked_at: Instant, closures: &'a Closures) -> BoxFuture<'a, ()> {
        self.cache.lock().apply(asked_at, closures);
        Box::pin(ready(()))
    }
}
