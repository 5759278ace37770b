//! Devices that are blocked or removed (decisions 86 and 95).
//!
//! The cluster revokes the keys and tokens that it holds. This check covers the credentials in the settings of an edge.

use super::{Accepted, CacheLimits, LookupError, RevocableCache};
use crate::cluster::Revocable;
use banyan_client::{Client, keys::Closures, registry::Registry};
use banyan_model::Path;
use banyan_registry::device;
use futures_util::future::{BoxFuture, ready};
use std::time::Duration;
use tokio::time::Instant;

/// Timeout for looking up a device in the cluster.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Reason for the rejection of a removed device, for operators.
pub const REMOVED: &str = "the device was removed or blocked; `banyan ctl device add` or `banyan ctl device unblock` accepts it again";

/// Cached removal status of devices.
pub struct Removals {
    client: Client,
    cache: RevocableCache<()>,
}

impl Removals {
    /// Creates an empty cache.
    pub fn new(client: Client) -> Removals {
        Removals { client, cache: RevocableCache::new(CacheLimits::DEVICES) }
    }

    /// Returns true if this is the scl or the application of a blocked or removed device.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn is_removed(&self, device: &Path) -> Result<bool, LookupError> {
        let Some(id) = &device::id_at(device) else { return Ok(false) };
        // A gateway has no key group, and only the registry blocks applications.
        if self.client.map().borrow().as_ref().is_some_and(|map| map.keys.is_none())
            || device.segments()[0] != "scls"
                && !Registry::new(self.client.clone(), ANSWER_WITHIN).is_in_use()
        {
            return Ok(false);
        }
        let query = async {
            let status = self.client.device_status(id, Instant::now() + ANSWER_WITHIN).await?;
            Ok((!status.is_removed).then(|| Accepted::of_node(status.node, ())))
        };
        Ok(self.cache.find(id.as_bytes(), query).await?.is_none())
    }
}

impl Revocable for Removals {
    fn apply<'a>(&'a self, asked_at: Instant, closures: &'a Closures) -> BoxFuture<'a, ()> {
        self.cache.apply(asked_at, closures);
        Box::pin(ready(()))
    }
}
