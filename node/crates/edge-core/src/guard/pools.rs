//! Per-tenant shares of long-lived operations: live streams, long polls, long listings and watches on nodes.
//!
//! The shares belong to tenants because an SCL can act as any number of entities below it.

use super::Guard;
use crate::config::SharedConfig;
use banyan_metrics::Counter;
use banyan_model::{Entity, Path, ResponsePrimitive, StatusCode};
use banyan_net::{FairPermit, FairPool, tenant};

/// Retry-After for polls and listings, which are short-lived, in milliseconds.
const RETRY_SOON_MS: u32 = 1_000;
/// Retry-After for streams and watches, in milliseconds.
const RETRY_LATER_MS: u32 = 5_000;

pub(super) struct Pools {
    streams: FairPool,
    polls: FairPool,
    listings: FairPool,
    watches: FairPool,
}

/// A permit, or the response for a client above its limit.
type Grant = Result<FairPermit, Box<ResponsePrimitive>>;

impl Pools {
    pub(super) fn new(config: &SharedConfig) -> Pools {
        let limits = &config.limits;
        // In open mode all MQTT clients have the same identity.
        let is_unlimited = config.open || limits.identity_watches_max == 0;
        Pools {
            streams: FairPool::new(limits.streams_max),
            polls: FairPool::new(limits.polls_max),
            listings: FairPool::new(limits.listings_max),
            watches: FairPool::per_owner(if is_unlimited { usize::MAX } else { limits.identity_watches_max }),
        }
    }
}

impl Guard {
    /// Acquires the permit for a live stream.
    pub(crate) fn take_stream(&self, entity: &Entity) -> Grant {
        let full = || full(&self.metrics.full.streams, "too many concurrent live streams", RETRY_LATER_MS);
        self.take(&self.pools.streams, entity, 1).ok_or_else(full)
    }

    /// Acquires the permit for a long poll, or for another request that waits.
    pub fn take_poll(&self, entity: &Entity) -> Grant {
        let full = || full(&self.metrics.full.polls, "too many concurrent long polls", RETRY_SOON_MS);
        self.take(&self.pools.polls, entity, 1).ok_or_else(full)
    }

    /// Acquires the permit for a multi-page listing.
    pub(crate) fn take_listing(&self, entity: &Entity) -> Grant {
        let full = || full(&self.metrics.full.listings, "too many concurrent long listings", RETRY_SOON_MS);
        self.take(&self.pools.listings, entity, 1).ok_or_else(full)
    }

    /// Acquires the permit for a subscription's watch on the containers at or below `scope`. A scope that spans
    /// subtrees costs one unit per shard.
    pub fn take_watch(&self, entity: &Entity, scope: &Path) -> Grant {
        let shards = || self.client.map().borrow().as_ref().map_or(1, |map| map.shards.shards.len());
        let cost = if scope.holds_subtrees() { shards() } else { 1 };
        let info = "this client's subscriptions need more watches than limits.identity_watches_max allows";
        let full = || full(&self.metrics.full.watches, info, RETRY_LATER_MS);
        self.take(&self.pools.watches, entity, cost).ok_or_else(full)
    }

    fn take(&self, pool: &FairPool, entity: &Entity, cost: usize) -> Option<FairPermit> {
        let owner =
            self.client.map().borrow().as_ref().map_or(entity.0.as_str(), |map| tenant(&map.scl, entity));
        pool.take(owner, cost)
    }
}

fn full(rejected: &Counter, info: &str, retry_after_ms: u32) -> Box<ResponsePrimitive> {
    rejected.inc();
    Box::new(ResponsePrimitive {
        info: info.to_owned(),
        retry_after_ms: Some(retry_after_ms),
        ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
    })
}
