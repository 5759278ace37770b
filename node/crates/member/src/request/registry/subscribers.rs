//! Looks up whether the registry has blocked or deleted the creator of a subscription (docs/decisions/0117).
//!
//! The record is usually in another shard, so it is leased like an accessRight.

use crate::{request::RequestRouter, subtree::ShardError};
use banyan_client::{RequestError, internal::device_access};
use banyan_model::{
    Path, Scl, Timestamp, Uri, announce::scl_path, entity::normal, internal::entity_path,
    route::is_at_or_below, value::NamedReference,
};
use banyan_proto::release::LaterFeature;
use banyan_registry::device;
use lru::LruCache;
use parking_lot::Mutex;
use std::{
    num::NonZeroUsize,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::OnceCell;

/// Maximum number of cached subscribers.
const SUBSCRIBERS_MAX: NonZeroUsize = NonZeroUsize::new(4_096).expect("the capacity is not zero");
/// Timeout for finding the gateway of a subscriber.
const LINK_TIMEOUT: Duration = Duration::from_secs(5);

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

pub(super) struct AccessCache(Mutex<LruCache<String, Arc<AccessLease>>>);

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
        if !self.checks_subscribers() {
            return Ok(SubscriberAccess::default());
        }
        let lookup = || async {
            let access = match entity_path(scl, entity) {
                Some(path) => self.access_at(&path.subtree().path()).await,
                None => self.gateway_access(&normal(entity)).await,
            };
            access.map_err(|error| {
                tracing::debug!(entity, %error, "failed to look up a subscriber in the device registry");
                ShardError::busy("cannot look up the subscriber in the device registry")
            })
        };
        self.access_lease(entity).result.get_or_init(|| Box::pin(lookup())).await.clone()
    }

    async fn access_at(&self, path: &Path) -> Result<SubscriberAccess, RequestError> {
        let Some(name) = device::name_at(path) else { return Ok(SubscriberAccess::default()) };
        let record = device_access(&self.registry(), name).await?;
        let record = record.filter(|record| device::path(record) == *path).unwrap_or_default();
        let deleted_at = (record.deleted_ms != 0).then_some(Timestamp(record.deleted_ms));
        Ok(SubscriberAccess { is_blocked: record.is_blocked, deleted_at })
    }

    /// Returns the state of the gateway whose `link` contains a remote entity.
    async fn gateway_access(&self, entity: &str) -> Result<SubscriberAccess, RequestError> {
        if Uri::parse(entity).is_none() {
            return Ok(SubscriberAccess::default());
        }
        let deadline = (Instant::now() + LINK_TIMEOUT).into();
        let hosts = |scls: Vec<NamedReference>| -> Vec<Path> {
            scls.iter().filter(|scl| is_at_or_below(entity, &scl.uri)).map(|scl| scl_path(&scl.id)).collect()
        };
        // The index also has the gateways that have used the link before.
        let known = hosts(self.client().links(entity, deadline).await?.unwrap_or_default());
        let registered = if known.len() > 1 {
            hosts(self.client().overlapping(entity, deadline).await?)
        } else {
            Vec::new()
        };
        let candidates = if registered.is_empty() { known } else { registered };
        if let [gateway] = &candidates[..] {
            return self.access_at(gateway).await;
        }
        // The host is uncertain, so the subscription is paused at most.
        for gateway in &candidates {
            if self.access_at(gateway).await?.is_blocked {
                return Ok(SubscriberAccess { is_blocked: true, deleted_at: None });
            }
        }
        Ok(SubscriberAccess::default())
    }

    fn checks_subscribers(&self) -> bool {
        let view = self.inner.views.borrow();
        view.as_ref().is_some_and(|view| {
            view.map.keys.is_some() && LaterFeature::SubscriberAccess.is_in(&view.state.features)
        })
    }

    fn access_lease(&self, entity: &str) -> Arc<AccessLease> {
        let now = Instant::now();
        let mut leases = self.inner.registry.subscribers.0.lock();
        if let Some(lease) = leases.get(entity).filter(|lease| now < lease.until) {
            return Arc::clone(lease);
        }
        let lease = Arc::new(AccessLease { until: now + self.rights_lease(), result: OnceCell::new() });
        leases.put(entity.to_owned(), Arc::clone(&lease));
        lease
    }
}
