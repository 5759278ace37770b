//! The keys of the subscriptions to recently changed resources, which spares every notifying write a scan of the state.
//!
//! Only writes use this cache, and a batch invalidates the lists that it changes, so the cache always matches the state.

use super::{cache_budget::CacheBudget, charged_lru::ChargedLru};
use parking_lot::Mutex;
use std::sync::Arc;

/// Maximum length of a cached list. With more subscriptions, the scan is a small part of the work.
pub(super) const KEYS_MAX: usize = 8;

/// The physical keys of a collection's subscriptions, in order; `None` if there are too many.
pub(super) type KeyList = Option<Arc<[Vec<u8>]>>;

/// The lists by the common prefix of their keys.
pub(super) struct SubscriptionLists(Mutex<ChargedLru<KeyList>>);

impl SubscriptionLists {
    pub(super) fn new(budget: &Arc<CacheBudget>) -> SubscriptionLists {
        SubscriptionLists(Mutex::new(ChargedLru::new(budget)))
    }

    pub(super) fn get_or_read<E>(
        &self,
        prefix: &[u8],
        read: impl FnOnce() -> Result<KeyList, E>,
    ) -> Result<KeyList, E> {
        if let Some(keys) = self.0.lock().get(prefix) {
            return Ok(keys.clone());
        }
        let keys = read()?;
        let bytes = keys.as_deref().unwrap_or_default().iter().map(|key| size_of_val(key) + key.len()).sum();
        self.0.lock().put(prefix.to_vec(), keys.clone(), bytes);
        Ok(keys)
    }

    pub(super) fn forget(&self, prefix: &[u8]) {
        self.0.lock().take(prefix);
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.lock().bytes()
    }

    pub(super) fn shrink_to(&self, bytes_max: usize) {
        self.0.lock().shrink_to(bytes_max);
    }
}
