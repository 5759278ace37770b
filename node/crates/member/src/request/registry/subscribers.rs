//! Looks up whether the registry has blocked or deleted the creator of a subscription (docs/decisions/0117).
//!
//! The record is usually in another shard, so it is leased like an accessRight.

use crate::{request::RequestRouter, subtree::ShardError};
use banyan_client::internal::device_access;
use banyan_model::{Path, Scl, Timestamp, internal::entity_path};
use banyan_proto::release::LaterFeature;
use banyan_registry::device;
use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, sync::Arc, time::Instant};
use tokio::sync::OnceCell;

/// Maximum number of cached subscribers.
const SUBSCRIBERS_MAX: NonZeroUsize = NonZeroUsize::new(4_096).expect("the capacity is not zero");

/// The state of a subscriber in the registry. An entity without a record has the default.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SubscriberAccess {
    pub(crate) is_blocked: bool,
    /// Subscriptions from before this time belong to a deleted device.
    pub(crate) deleted_at: Option<Timestamp>,
}

/// A lookup, which concurrent deliveries share.
struct AccessLease {
    until: Instant,
    result: OnceCell<Result<SubscriberAccess, ShardError>>,
}

pub(super) struct AccessCache(Mutex<LruCache<Path, Arc<AccessLease>>>);

impl Default for AccessCache {
    fn default() -> AccessCache {
        AccessCache(Mutex::new(LruCache::sparse(SUBSCRIBERS_MAX)))
    }
}

impl RequestRouter {
    /// Returns the state of the device that an entity is or belongs to.
    pub(crate) async fn subscriber_access(
        &self,
        scl: &Scl,
        entity: &str,
    ) -> Result<SubscriberAccess, ShardError> {
        let path = entity_path(scl, entity).unwrap_or_default().subtree().path();
        let Some(name) = device::name_at(&path).filter(|_| self.checks_subscribers()) else {
            return Ok(SubscriberAccess::default());
        };
        let lookup = || async {
            let record = device_access(&self.registry(), name).await.map_err(|error| {
                tracing::debug!(entity, %error, "failed to look up a subscriber in the device registry");
                ShardError::busy("cannot look up the subscriber in the device registry")
            })?;
            let record = record.filter(|record| device::path(record) == path).unwrap_or_default();
            let deleted_at = (record.deleted_ms != 0).then_some(Timestamp(record.deleted_ms));
            Ok(SubscriberAccess { is_blocked: record.is_blocked, deleted_at })
        };
        self.access_lease(&path).result.get_or_init(lookup).await.clone()
    }

    fn checks_subscribers(&self) -> bool {
        let view = self.inner.views.borrow();
        view.as_ref().is_some_and(|view| {
            view.map.keys.is_some() && LaterFeature::SubscriberAccess.is_in(&view.state.features)
        })
    }

    fn access_lease(&self, device: &Path) -> Arc<AccessLease> {
        let now = Instant::now();
        let mut leases = self.inner.registry.subscribers.0.lock();
        if let Some(lease) = leases.get(device).filter(|lease| now < lease.until) {
            return Arc::clone(lease);
        }
        let lease = Arc::new(AccessLease { until: now + self.rights_lease(), result: OnceCell::new() });
        leases.put(device.clone(), Arc::clone(&lease));
        lease
    }
}
