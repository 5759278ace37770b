//! The memory that the read caches of all shards on a node share (docs/decisions/0122).
//!
//! A busy shard may use what the others leave. Above the limit, the shards that exceed an equal share take turns to evict.

use super::read_cache::ReadCache;
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

/// Bytes that a shard evicts in its turn.
const TURN_BYTES: usize = 16 << 10;
const DEFAULT_BYTES_MAX: usize = 32 << 20;

pub(crate) struct CacheBudget {
    bytes: AtomicUsize,
    bytes_max: AtomicUsize,
    caches: Mutex<VecDeque<Weak<ReadCache>>>,
}

impl Default for CacheBudget {
    fn default() -> CacheBudget {
        CacheBudget { bytes: 0.into(), bytes_max: DEFAULT_BYTES_MAX.into(), caches: Mutex::default() }
    }
}

impl CacheBudget {
    /// Creates the cache of a shard.
    pub(crate) fn new_cache(self: &Arc<Self>) -> Arc<ReadCache> {
        let cache = Arc::new(ReadCache::new(self));
        let mut caches = self.caches.lock();
        caches.retain(|cache| cache.strong_count() > 0);
        caches.push_back(Arc::downgrade(&cache));
        cache
    }

    pub(crate) fn set_bytes_max(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn charge(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn release(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Evicts until the caches are within the limit, unless another thread does that. The caller must not have locked a cache.
    pub(super) fn enforce(&self) {
        let bytes_max = self.bytes_max.load(Ordering::Relaxed);
        if self.bytes() <= bytes_max {
            return;
        }
        let Some(mut caches) = self.caches.try_lock() else { return };
        let mut passed = 0;
        while self.bytes() > bytes_max && passed < caches.len() {
            caches.rotate_left(1);
            let share = bytes_max / caches.len();
            let has_evicted = caches[0].upgrade().is_some_and(|cache| cache.evict(share, TURN_BYTES));
            passed = if has_evicted { 0 } else { passed + 1 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_share_one_limit_and_a_small_one_keeps_its_records() {
        const LIMIT: usize = 1 << 20;
        let budget = Arc::new(CacheBudget::default());
        budget.set_bytes_max(LIMIT);
        let caches = [(); 16].map(|()| budget.new_cache());
        caches[0].learn(b"small".to_vec(), None, 0);
        for cache in &caches[1..] {
            for number in 0..500_u64 {
                cache.learn(number.to_be_bytes().to_vec(), None, 1_000);
                cache.instances.learn(&number.to_be_bytes(), &[0; 1_000]);
                budget.enforce();
            }
            assert!((LIMIT / 2..=LIMIT).contains(&budget.bytes()), "{}", budget.bytes());
            assert!(cache.get(&499_u64.to_be_bytes()).is_some());
        }
        assert!(caches[0].get(b"small").is_some());
        drop(caches);
        assert_eq!(budget.bytes(), 0);
    }
}
