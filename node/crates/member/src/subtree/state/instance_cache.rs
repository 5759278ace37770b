//! A cache of instances that are on disk: the oldest ones of full containers, and those that clients have just read, such as
//! `latest`. An instance that was read whole also keeps its encoded response.
//!
//! A create in a full container removes the oldest instance and needs the next one, which the following create removes.
//! Both are looked up, which is cheapest for a device that writes rarely. If more follow while those are cached, a scan reads
//! ahead, each time twice as far.
//!
//! The cache always matches the state. A batch invalidates the instances that it changes before its commit, and reads add
//! nothing from then until after the commit.

use super::{cache_budget::CacheBudget, charged_lru::ChargedLru, read_cache::RECORD_BYTES_MAX};
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;

/// The distance of the read-ahead. It doubles with each miss, from `FIRST` to `MOST`, and applies from `SCAN_MIN` on.
const FIRST: usize = 1;
pub(super) const SCAN_MIN: usize = 4;
const MOST: usize = 16;
/// Maximum total size of the cached instances. Above it, the least recently used ones are evicted.
const BYTES_MAX: usize = 512 << 10;

pub(crate) struct InstanceCache {
    cache: Mutex<Cache>,
}

struct Cache {
    by_key: ChargedLru<Entry>,
    /// True from the first invalidation of a batch until the batch is visible.
    is_changing: bool,
}

struct Entry {
    lookup: Lookup,
    response: Option<Bytes>,
}

impl From<Lookup> for Entry {
    fn from(lookup: Lookup) -> Entry {
        Entry { lookup, response: None }
    }
}

/// The outcome of a lookup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// The instance, as it is stored.
    Instance(Bytes),
    /// A cache miss. The caller should scan this many instances from the key on; below [`SCAN_MIN`], it looks up only the key.
    Unread(usize),
}

impl InstanceCache {
    pub(super) fn new(budget: &Arc<CacheBudget>) -> InstanceCache {
        InstanceCache { cache: Mutex::new(Cache { by_key: ChargedLru::new(budget), is_changing: false }) }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Lookup {
        self.cache.lock().by_key.get(key).map_or(Lookup::Unread(FIRST), |entry| entry.lookup.clone())
    }

    /// Caches what was read after a miss with this count.
    pub(crate) fn keep(&self, read: Vec<(Vec<u8>, Bytes)>, count: usize) {
        let mut cache = self.cache.lock();
        let has_more = count < SCAN_MIN || read.len() == count;
        if let Some(next) = read.last().filter(|_| has_more).and_then(|(last, _)| after(last)) {
            cache.put(next, Lookup::Unread((2 * count).min(MOST)).into());
        }
        for (key, bytes) in read {
            if bytes.len() <= RECORD_BYTES_MAX {
                cache.put(key, Lookup::Instance(bytes).into());
            }
        }
    }

    /// Caches an instance that a live view has read.
    pub(crate) fn learn(&self, key: &[u8], instance: &[u8]) {
        let mut cache = self.cache.lock();
        if !cache.is_changing && instance.len() <= RECORD_BYTES_MAX {
            cache.put(key.to_vec(), Lookup::Instance(Bytes::copy_from_slice(instance)).into());
        }
    }

    /// Returns the encoded response that shows an instance.
    pub(crate) fn response(&self, key: &[u8]) -> Option<Bytes> {
        self.cache.lock().by_key.get(key)?.response.clone()
    }

    /// Caches a response that was made from a live view.
    pub(crate) fn learn_response(&self, key: &[u8], response: &Bytes) {
        let mut cache = self.cache.lock();
        if !cache.is_changing && response.len() <= RECORD_BYTES_MAX {
            let lookup = cache.by_key.take(key).map_or(Lookup::Unread(FIRST), |entry| entry.lookup);
            cache.put(key.to_vec(), Entry { lookup, response: Some(response.clone()) });
        }
    }

    /// Invalidates an instance that is about to change.
    pub(crate) fn forget(&self, key: &[u8]) {
        let mut cache = self.cache.lock();
        cache.is_changing = true;
        cache.by_key.take(key);
    }

    /// Lets reads add instances again, because the changes are visible.
    pub(crate) fn open(&self) {
        self.cache.lock().is_changing = false;
    }

    pub(super) fn bytes(&self) -> usize {
        self.cache.lock().by_key.bytes()
    }

    pub(super) fn shrink_to(&self, bytes_max: usize) {
        self.cache.lock().by_key.shrink_to(bytes_max);
    }
}

impl Cache {
    fn put(&mut self, key: Vec<u8>, entry: Entry) {
        let instance = if let Lookup::Instance(bytes) = &entry.lookup { bytes.len() } else { 0 };
        let bytes = instance + entry.response.as_ref().map_or(0, Bytes::len);
        self.by_key.put(key, entry, bytes);
        self.by_key.shrink_to(BYTES_MAX);
    }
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
    fn the_read_ahead_grows_while_all_instances_are_used() {
        let oldest = InstanceCache::new(&Arc::default());
        let mut next = 0;
        let mut searches = Vec::new();
        for number in 0..40 {
            if let Lookup::Unread(wanted) = oldest.get(&key(number)) {
                searches.push(wanted);
                let count = if wanted < SCAN_MIN { 1 } else { wanted };
                oldest.keep(instances(number, count, 100), wanted);
                next = number + count as u64;
            }
            assert_eq!(oldest.get(&key(number)), Lookup::Instance(vec![7; 100].into()));
            oldest.forget(&key(number));
            assert_eq!(oldest.get(&key(number)), Lookup::Unread(FIRST), "it is gone");
        }
        assert_eq!(searches, [1, 2, 4, 8, 16, 16]);
        assert_eq!(oldest.get(&key(next)), Lookup::Unread(MOST));
        (40..=next).for_each(|number| oldest.forget(&key(number)));
        assert_eq!(oldest.bytes(), 0, "only instances 40 to 45, and the position of the next scan, remained");
    }

    #[test]
    fn the_cache_size_is_bounded() {
        let oldest = InstanceCache::new(&Arc::default());
        oldest.keep(instances(0, 2, RECORD_BYTES_MAX + 1), 2);
        assert_eq!(oldest.get(&key(0)), Lookup::Unread(FIRST), "too large");
        for number in 0..100 {
            oldest.keep(instances(10 * number, 2, RECORD_BYTES_MAX), 2);
            assert!(oldest.bytes() <= BYTES_MAX);
            assert!(
                matches!(oldest.get(&key(10 * number.saturating_sub(5))), Lookup::Instance(_)),
                "recent instances stay"
            );
        }
    }
}
