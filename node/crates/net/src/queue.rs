//! Limits concurrent work that waits for its turn. A [`FairPool`](crate::FairPool) rejects such work instead.

use crate::TenantId;
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// Each owner waits in a queue of its own for its share, so a flood from one owner is not ahead of the others.
pub struct FairQueue {
    all: Semaphore,
    share: usize,
    /// Only owners that hold a permit or wait for one have an entry.
    owners: Mutex<HashMap<TenantId, OwnerQueue>>,
}

struct OwnerQueue {
    share: Arc<Semaphore>,
    users: usize,
}

/// Allows one job until it is dropped.
pub struct QueuePermit<'a> {
    _of_all: SemaphorePermit<'a>,
    _of_owner: OwnedSemaphorePermit,
    _entry: OwnerEntry<'a>,
}

/// Keeps the entry of an owner in the queue.
struct OwnerEntry<'a> {
    queue: &'a FairQueue,
    owner: TenantId,
}

impl FairQueue {
    /// Creates a queue for `capacity` concurrent jobs, of which one owner may have three quarters.
    pub fn new(capacity: usize) -> FairQueue {
        FairQueue { all: Semaphore::new(capacity), share: capacity - capacity / 4, owners: Mutex::default() }
    }

    /// Waits for a permit.
    pub async fn acquire(&self, owner: TenantId) -> QueuePermit<'_> {
        let share = {
            let mut owners = self.owners.lock();
            let OwnerQueue { share, users } = owners
                .entry(owner)
                .or_insert_with(|| OwnerQueue { share: Arc::new(Semaphore::new(self.share)), users: 0 });
            *users += 1;
            Arc::clone(share)
        };
        let entry = OwnerEntry { queue: self, owner };
        let of_owner = share.acquire_owned().await.expect("the semaphore is never closed");
        let of_all = self.all.acquire().await.expect("the semaphore is never closed");
        QueuePermit { _of_all: of_all, _of_owner: of_owner, _entry: entry }
    }
}

impl Drop for OwnerEntry<'_> {
    fn drop(&mut self) {
        let mut owners = self.queue.owners.lock();
        let OwnerQueue { users, .. } =
            owners.get_mut(&self.owner).expect("an entry stays until its last user is gone");
        *users -= 1;
        if *users == 0 {
            owners.remove(&self.owner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_flood_from_one_owner_delays_no_other_and_leaves_nothing() {
        let queue = FairQueue::new(8);
        let mut flood: Vec<_> = (0..100).map(|_| Box::pin(queue.acquire(TenantId::named(1)))).collect();
        let mut held: Vec<_> = flood.iter_mut().filter_map(FutureExt::now_or_never).collect();
        assert_eq!(held.len(), 6);
        held.extend((0..100).filter_map(|_| queue.acquire(TenantId::named(2)).now_or_never()));
        assert_eq!(held.len(), 8);
        drop(held);
        assert!((&mut flood[6]).now_or_never().is_some());
        drop(flood);
        assert_eq!((queue.owners.lock().len(), queue.all.available_permits()), (0, 8));
    }
}
