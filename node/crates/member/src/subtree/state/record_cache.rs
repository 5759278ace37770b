//! Decoded records, replaced as in the 2Q algorithm.
//!
//! A record first enters a small part, which serves one request from its check until it is applied. Only a record that is
//! read again soon after it has left that part is kept for long. So devices that write rarely do not displace busy ones,
//! and their records are freed while the processor still caches them.

use super::{cache_budget::CacheBudget, charged_lru::ChargedLru};
use banyan_model::record::Record;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

const NEW_BYTES_MAX: usize = 64 << 10;
/// Number of places for the hashes of earlier keys.
const HISTORY_LENGTH: usize = 4_096;
/// An estimate of a decoded record's allocations, as a multiple of its stored size.
const DECODED_FACTOR: usize = 5;

/// `None` if the record does not exist.
type Entry = Option<Arc<Record>>;

pub(super) struct RecordCache {
    new: ChargedLru<Entry>,
    repeated: ChargedLru<Entry>,
    /// Empty until a record has left, because most shards of a large node are idle.
    history: Vec<u16>,
}

impl RecordCache {
    pub(super) fn new(budget: &Arc<CacheBudget>) -> RecordCache {
        RecordCache { new: ChargedLru::new(budget), repeated: ChargedLru::new(budget), history: Vec::new() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.new.bytes() + self.repeated.bytes()
    }

    pub(super) fn get(&mut self, key: &[u8]) -> Option<&Entry> {
        self.new.get(key).or_else(|| self.repeated.get(key))
    }

    pub(super) fn put(&mut self, key: Vec<u8>, record: Entry, stored_bytes: usize) {
        // Two readers can miss the same key, which must not end up in both parts.
        self.take(&key);
        let bytes = record.as_deref().map_or(0, size_of_val) + DECODED_FACTOR * stored_bytes;
        let (place, hash) = fingerprint(&key);
        if self.history.get(place) == Some(&hash) {
            return self.repeated.put(key, record, bytes);
        }
        self.new.put(key, record, bytes);
        self.shrink_new_to(NEW_BYTES_MAX);
    }

    /// Removes a record. Its next version returns to the same part.
    pub(super) fn take(&mut self, key: &[u8]) -> Option<Entry> {
        self.new.take(key).or_else(|| self.repeated.take(key).inspect(|_| self.remember(key)))
    }

    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        self.repeated.shrink_to(bytes_max.saturating_sub(self.new.bytes()));
        self.shrink_new_to(bytes_max);
    }

    fn shrink_new_to(&mut self, bytes_max: usize) {
        while let Some(key) = self.new.evict_above(bytes_max) {
            self.remember(&key);
        }
    }

    fn remember(&mut self, key: &[u8]) {
        let (place, hash) = fingerprint(key);
        self.history.resize(HISTORY_LENGTH, 0);
        self.history[place] = hash;
    }
}

fn fingerprint(key: &[u8]) -> (usize, u16) {
    let hash = xxh3_64(key);
    (hash as usize % HISTORY_LENGTH, (hash >> 48) as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_are_read_once_displace_none_that_are_read_repeatedly() {
        let mut cache = RecordCache::new(&Arc::default());
        let mut misses = |keys: std::ops::Range<u64>| {
            let is_miss = |key: &[u8; 8]| {
                let is_miss = cache.get(key).is_none();
                if is_miss {
                    cache.put(key.to_vec(), None, 200);
                }
                is_miss
            };
            keys.map(u64::to_be_bytes).filter(is_miss).count()
        };
        for turn in 1..10 {
            misses(0..500);
            misses(turn * 500..turn * 500 + 200);
        }
        assert_eq!([misses(10_000..30_000), misses(0..500)], [20_000, 0]);
        assert!(cache.bytes() < 1 << 20);
    }
}
