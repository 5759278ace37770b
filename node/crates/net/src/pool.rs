//! A limited resource that many owners share, and that no single owner can use up.
//!
//! An owner may hold three quarters of the capacity that the other owners leave free. A fixed share would either waste
//! most of the pool when there is one large client, or let a few clients fill it.

use crate::TenantId;
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc};

/// A pool of units, such as open streams. Clones share the pool.
#[derive(Clone, Debug)]
pub struct FairPool {
    capacity: usize,
    owner_max: usize,
    usage: Arc<Mutex<Usage>>,
}

#[derive(Debug, Default)]
struct Usage {
    total: usize,
    /// Only owners that hold a permit have an entry.
    by_owner: HashMap<TenantId, usize>,
}

/// Units of a [`FairPool`], which are returned when the permit is dropped.
#[derive(Debug)]
pub struct FairPermit {
    usage: Arc<Mutex<Usage>>,
    owner: TenantId,
    cost: usize,
}

impl FairPool {
    /// Creates a pool of `capacity` units.
    pub fn new(capacity: usize) -> FairPool {
        FairPool { capacity, owner_max: usize::MAX, usage: Arc::default() }
    }

    /// Creates a pool that limits only the units of each owner.
    pub fn per_owner(owner_max: usize) -> FairPool {
        FairPool { owner_max, ..FairPool::new(usize::MAX) }
    }

    /// Returns the number of units that all owners hold.
    pub fn in_use(&self) -> usize {
        self.usage.lock().total
    }

    /// Takes `cost` units. Returns `None` if the pool is full or the owner would exceed its share. An owner's first permit
    /// may take the last units of the pool.
    pub fn take(&self, owner: &str, cost: usize) -> Option<FairPermit> {
        self.take_for(TenantId::named(owner), cost)
    }

    /// Like [`FairPool::take`], for an owner that need not have a name.
    pub fn take_for(&self, owner: TenantId, cost: usize) -> Option<FairPermit> {
        let mut usage = self.usage.lock();
        let held = usage.by_owner.get(&owner).copied().unwrap_or(0);
        let left_by_others = self.capacity - (usage.total - held);
        let reserve = if held == 0 { 0 } else { left_by_others.div_ceil(4) };
        let wanted = held.checked_add(cost)?;
        if wanted > (left_by_others - reserve).min(self.owner_max) {
            return None;
        }
        usage.total += cost;
        usage.by_owner.insert(owner, wanted);
        Some(FairPermit { usage: Arc::clone(&self.usage), owner, cost })
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        let mut usage = self.usage.lock();
        usage.total -= self.cost;
        if let Some(held) = usage.by_owner.get_mut(&self.owner) {
            *held -= self.cost;
            if *held == 0 {
                usage.by_owner.remove(&self.owner);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(pool: &FairPool, owner: &str, cost: usize) -> Vec<FairPermit> {
        std::iter::from_fn(|| pool.take(owner, cost)).collect()
    }

    #[test]
    fn each_owner_leaves_a_quarter_to_the_others() {
        let pool = FairPool::new(64);
        let permits = ["a", "b", "c", "d", "e"].map(|owner| take_all(&pool, owner, 1));
        assert_eq!(permits.each_ref().map(Vec::len), [48, 12, 3, 1, 0]);
        drop(permits);
        let usage = pool.usage.lock();
        assert_eq!((usage.total, usage.by_owner.len()), (0, 0));
    }

    #[test]
    fn a_limit_per_owner_counts_the_cost() {
        let pool = FairPool::per_owner(40);
        let permits = [("a", 16), ("b", 1), ("c", 41)].map(|(owner, cost)| take_all(&pool, owner, cost));
        assert_eq!(permits.each_ref().map(Vec::len), [2, 40, 0]);
    }
}
