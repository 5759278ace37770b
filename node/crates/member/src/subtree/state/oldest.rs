//! The oldest instances of full containers, read before they are needed.
//!
//! A create in a full container removes the oldest instance and needs the next one, which the following create removes. One
//! search in the state finds both. If they are used up, the next search reads twice as many.
//!
//! Only changes read here. What they write is forgotten before the commit, so that each instance is as in the state.

use super::read_cache::RECORD_BYTES_MAX;
use bytes::Bytes;
use lru::LruCache;
use parking_lot::Mutex;
use std::mem;

/// Numbers of instances that the first search reads, and the last one.
const FIRST: usize = 2;
const MOST: usize = 16;
/// Maximum size of all instances. Beyond it, those that were used least recently are evicted.
const BYTES_MAX: usize = 512 << 10;

#[derive(Default)]
pub(crate) struct OldestInstances {
    cache: Mutex<Cache>,
}

struct Cache {
    by_key: LruCache<Vec<u8>, Lookup>,
    bytes: usize,
}

impl Default for Cache {
    fn default() -> Cache {
        Cache { by_key: LruCache::unbounded(), bytes: 0 }
    }
}

/// The outcome of a lookup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// The instance, as it is stored.
    Instance(Bytes),
    /// Nothing. This many instances from here on should be read.
    Unread(usize),
}

impl OldestInstances {
    pub(crate) fn get(&self, key: &[u8]) -> Lookup {
        self.cache.lock().by_key.get(key).cloned().unwrap_or(Lookup::Unread(FIRST))
    }

    /// Keeps what a search for `wanted` instances found.
    pub(crate) fn keep(&self, read: Vec<(Vec<u8>, Bytes)>, count: usize) {
        let mut cache = self.cache.lock();
        if let Some(next) = read.last().filter(|_| read.len() == count).and_then(|(last, _)| after(last)) {
            cache.put(next, Lookup::Unread((2 * count).min(MOST)));
        }
        for (key, bytes) in read {
            if bytes.len() <= RECORD_BYTES_MAX {
                cache.put(key, Lookup::Instance(bytes));
            }
        }
    }

    /// Forgets an instance that changes.
    pub(crate) fn forget(&self, key: &[u8]) {
        self.cache.lock().take(key);
    }

    pub(crate) fn clear(&self) {
        mem::take(&mut *self.cache.lock());
    }
}

impl Cache {
    fn put(&mut self, key: Vec<u8>, lookup: Lookup) {
        self.take(&key);
        self.bytes += size(&key, &lookup);
        self.by_key.put(key, lookup);
        while self.bytes > BYTES_MAX
            && let Some((key, evicted)) = self.by_key.pop_lru()
        {
            self.bytes -= size(&key, &evicted);
        }
    }

    fn take(&mut self, key: &[u8]) {
        if let Some(lookup) = self.by_key.pop(key) {
            self.bytes -= size(key, &lookup);
        }
    }
}

fn size(key: &[u8], lookup: &Lookup) -> usize {
    let instance = if let Lookup::Instance(bytes) = lookup { bytes.len() } else { 0 };
    key.len() + instance
}

/// Returns the key of the next instance in the container.
fn after(key: &[u8]) -> Option<Vec<u8>> {
    let (container, sequence) = key.split_last_chunk::<8>()?;
    let next = u64::from_be_bytes(*sequence).checked_add(1)?;
    Some([container, &next.to_be_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u64) -> Vec<u8> {
        [b"meter", number.to_be_bytes().as_slice()].concat()
    }

    fn instances(from: u64, count: usize, size: usize) -> Vec<(Vec<u8>, Bytes)> {
        (from..).take(count).map(|number| (key(number), vec![7; size].into())).collect()
    }

    #[test]
    fn more_is_read_while_all_is_used() {
        let oldest = OldestInstances::default();
        let mut next = 0;
        let mut searches = Vec::new();
        for number in 0..40 {
            if let Lookup::Unread(wanted) = oldest.get(&key(number)) {
                searches.push(wanted);
                oldest.keep(instances(number, wanted, 100), wanted);
                next = number + wanted as u64;
            }
            assert_eq!(oldest.get(&key(number)), Lookup::Instance(vec![7; 100].into()));
            oldest.forget(&key(number));
            assert_eq!(oldest.get(&key(number)), Lookup::Unread(FIRST), "it is gone");
        }
        assert_eq!(searches, [2, 4, 8, 16, 16]);
        assert_eq!(oldest.get(&key(next)), Lookup::Unread(MOST));
        assert_eq!(oldest.cache.lock().by_key.len(), 7, "instances 40 to 45, and where to go on");
    }

    #[test]
    fn what_is_kept_has_a_limit() {
        let oldest = OldestInstances::default();
        oldest.keep(instances(0, 2, RECORD_BYTES_MAX + 1), 2);
        assert_eq!(oldest.get(&key(0)), Lookup::Unread(FIRST), "too large");
        for number in 0..100 {
            oldest.keep(instances(10 * number, 2, RECORD_BYTES_MAX), 2);
            let kept = oldest.cache.lock();
            assert!(kept.bytes <= BYTES_MAX);
            assert_eq!(kept.bytes, kept.by_key.iter().map(|(key, found)| size(key, found)).sum::<usize>());
            assert!(kept.by_key.contains(&key(10 * number.saturating_sub(5))), "recent instances stay");
        }
    }
}
