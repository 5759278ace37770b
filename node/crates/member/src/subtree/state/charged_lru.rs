//! A map by stored keys that knows its least recently used entry, and charges its entries to a [`CacheBudget`].

use super::cache_budget::CacheBudget;
use lru::LruCache;
use std::sync::Arc;

/// Memory of an entry in addition to its key and its value's allocations.
const ENTRY_BYTES: usize = 128;

pub(super) struct ChargedLru<V> {
    entries: LruCache<Vec<u8>, (V, usize)>,
    bytes: usize,
    budget: Arc<CacheBudget>,
}

impl<V> ChargedLru<V> {
    pub(super) fn new(budget: &Arc<CacheBudget>) -> ChargedLru<V> {
        ChargedLru { entries: LruCache::unbounded(), bytes: 0, budget: Arc::clone(budget) }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&mut self, key: &[u8]) -> Option<&V> {
        self.entries.get(key).map(|(value, _)| value)
    }

    pub(super) fn put(&mut self, key: Vec<u8>, value: V, value_bytes: usize) {
        let bytes = ENTRY_BYTES + key.len() + value_bytes;
        self.bytes += bytes;
        self.budget.charge(bytes);
        if let Some((_, replaced)) = self.entries.put(key, (value, bytes)) {
            self.release(replaced);
        }
    }

    pub(super) fn take(&mut self, key: &[u8]) -> Option<V> {
        let (value, bytes) = self.entries.pop(key)?;
        self.release(bytes);
        Some(value)
    }

    /// Evicts the least recently used entries until at most `bytes_max` remain.
    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        while self.evict_above(bytes_max).is_some() {}
    }

    /// Evicts one entry if there are more than `bytes_max`, and returns its key.
    pub(super) fn evict_above(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        if self.bytes <= bytes_max {
            return None;
        }
        let (key, (_, bytes)) = self.entries.pop_lru()?;
        self.release(bytes);
        Some(key)
    }

    fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.budget.release(bytes);
    }
}

impl<V> Drop for ChargedLru<V> {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}
