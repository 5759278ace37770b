//! The keys of the subscriptions to recently changed resources, which spares every notifying write a scan of the state.
//!
//! Only writes use this cache, and a batch invalidates the lists that it changes, so the cache always matches the state.

use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, sync::Arc};

const LISTS_MAX: NonZeroUsize = NonZeroUsize::new(1_024).unwrap();
/// Maximum length of a cached list. With more subscriptions, the scan is a small part of the work.
pub(super) const KEYS_MAX: usize = 8;

/// The physical keys of a collection's subscriptions, in order; `None` if there are too many.
pub(super) type KeyList = Option<Arc<[Vec<u8>]>>;

/// The lists by the common prefix of their keys.
pub(super) struct SubscriptionLists(Mutex<LruCache<Vec<u8>, KeyList>>);

impl SubscriptionLists {
    pub(super) fn get_or_read<E>(
        &self,
        prefix: &[u8],
        read: impl FnOnce() -> Result<KeyList, E>,
    ) -> Result<KeyList, E> {
        self.0.lock().try_get_or_insert_ref(prefix, read).cloned()
    }

    pub(super) fn forget(&self, prefix: &[u8]) {
        self.0.lock().pop(prefix);
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl Default for SubscriptionLists {
    fn default() -> SubscriptionLists {
        SubscriptionLists(Mutex::new(LruCache::sparse(LISTS_MAX)))
    }
}
