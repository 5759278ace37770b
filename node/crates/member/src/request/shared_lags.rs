//! The lag of the shared subscriptions that this node distributes, for its metrics.

use super::RequestRouter;
use banyan_model::{Timestamp, envelope};
use parking_lot::Mutex;
use std::sync::{
    Arc, Weak,
    atomic::{AtomicU64, Ordering},
};

#[derive(Default)]
pub(super) struct SharedLags(Mutex<Vec<Weak<SharedLag>>>);

/// The order of the oldest unacknowledged message of a group in one shard, or 0. It counts until it is dropped.
#[derive(Default)]
pub(crate) struct SharedLag(AtomicU64);

impl SharedLag {
    pub(crate) fn set(&self, oldest_order: Option<u64>) {
        self.0.store(oldest_order.unwrap_or(0), Ordering::Relaxed);
    }

    /// Returns the age of the message in milliseconds.
    pub(crate) fn at(&self, now: Timestamp) -> u64 {
        match self.0.load(Ordering::Relaxed) {
            0 => 0,
            order => now.0.saturating_sub(envelope::time_of(order).0).max(0).cast_unsigned(),
        }
    }
}

impl RequestRouter {
    pub(crate) fn new_shared_lag(&self) -> Arc<SharedLag> {
        let lag = Arc::default();
        let mut lags = self.inner.shared_lags.0.lock();
        if lags.len() == lags.capacity() {
            lags.retain(|lag| lag.strong_count() > 0);
        }
        lags.push(Arc::downgrade(&lag));
        lag
    }

    /// Returns the highest lag in milliseconds.
    pub(crate) fn shared_lag_max(&self, now: Timestamp) -> u64 {
        let lags = self.inner.shared_lags.0.lock();
        lags.iter().filter_map(Weak::upgrade).map(|lag| lag.at(now)).max().unwrap_or(0)
    }
}
