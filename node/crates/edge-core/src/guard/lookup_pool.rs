//! Limits the concurrent lookups of credentials. They precede authentication, so sources get the shares instead of tenants.

use banyan_net::Source;
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// Each source waits in a queue of its own for its share, so a flood from one source is not ahead of the others.
pub(super) struct LookupPool {
    all: Semaphore,
    share: usize,
    /// Only sources that hold a permit or wait for one have an entry.
    sources: Mutex<HashMap<Option<Source>, SourceQueue>>,
}

struct SourceQueue {
    share: Arc<Semaphore>,
    users: usize,
}

/// Allows one lookup until it is dropped.
pub(super) struct LookupPermit<'a> {
    _of_all: SemaphorePermit<'a>,
    _of_source: OwnedSemaphorePermit,
    _entry: SourceEntry<'a>,
}

/// Keeps the entry of a source in the pool.
struct SourceEntry<'a> {
    pool: &'a LookupPool,
    source: Option<Source>,
}

impl LookupPool {
    pub(super) fn new(capacity: usize) -> LookupPool {
        LookupPool {
            all: Semaphore::new(capacity),
            share: capacity - capacity / 4,
            sources: Mutex::default(),
        }
    }

    /// Waits for a permit. All callers without a source have one share together.
    pub(super) async fn acquire(&self, source: Option<Source>) -> LookupPermit<'_> {
        let share = {
            let mut sources = self.sources.lock();
            let SourceQueue { share, users } = sources
                .entry(source)
                .or_insert_with(|| SourceQueue { share: Arc::new(Semaphore::new(self.share)), users: 0 });
            *users += 1;
            Arc::clone(share)
        };
        let entry = SourceEntry { pool: self, source };
        let of_source = share.acquire_owned().await.expect("the semaphore is never closed");
        let of_all = self.all.acquire().await.expect("the semaphore is never closed");
        LookupPermit { _of_all: of_all, _of_source: of_source, _entry: entry }
    }
}

impl Drop for SourceEntry<'_> {
    fn drop(&mut self) {
        let mut sources = self.pool.sources.lock();
        let SourceQueue { users, .. } =
            sources.get_mut(&self.source).expect("an entry stays until its last user is gone");
        *users -= 1;
        if *users == 0 {
            sources.remove(&self.source);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_flood_from_one_source_delays_no_other_and_leaves_nothing() {
        let pool = LookupPool::new(8);
        let mut flood: Vec<_> = (0..100).map(|_| Box::pin(pool.acquire(Some(Source::V4(1))))).collect();
        let mut held: Vec<_> = flood.iter_mut().filter_map(FutureExt::now_or_never).collect();
        assert_eq!(held.len(), 6);
        held.extend((0..100).filter_map(|_| pool.acquire(Some(Source::V4(2))).now_or_never()));
        assert_eq!(held.len(), 8);
        drop(held);
        assert!((&mut flood[6]).now_or_never().is_some());
        drop(flood);
        assert_eq!((pool.sources.lock().len(), pool.all.available_permits()), (0, 8));
    }
}
