//! Counters of delivery outcomes, for metrics.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

/// Deliveries counted since the node started, and the number of queues that hold entries.
#[derive(Debug, Default)]
pub struct Counters {
    confirmed: AtomicU64,
    refused: AtomicU64,
    failed: AtomicU64,
    given_up: AtomicU64,
    passed_on: AtomicU64,
    carried_out: AtomicU64,
    expired: AtomicU64,
    queues: AtomicU64,
}

/// Outcome of a delivery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    /// The contact accepted it.
    Confirmed,
    /// The contact refused it for good, or may not receive it any more.
    Refused,
    /// It failed and will be tried again.
    Failed,
    /// It was too old to be tried again.
    GivenUp,
    /// A message reached the other subtree.
    PassedOn,
    /// An asynchronous request has its response.
    CarriedOut,
    /// A stored request was not answered in time.
    Expired,
}

impl Counters {
    pub(super) fn count(&self, fate: Fate) {
        let counter = match fate {
            Fate::Confirmed => &self.confirmed,
            Fate::Refused => &self.refused,
            Fate::Failed => &self.failed,
            Fate::GivenUp => &self.given_up,
            Fate::PassedOn => &self.passed_on,
            Fate::CarriedOut => &self.carried_out,
            Fate::Expired => &self.expired,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of outbox queues with entries to deliver, over the shards that this node leads.
    pub fn queues(&self) -> u64 {
        self.queues.load(Ordering::Relaxed)
    }

    /// Returns each counter with its name.
    pub fn all(&self) -> [(&'static str, u64); 7] {
        let of = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        [
            ("confirmed", of(&self.confirmed)),
            ("refused", of(&self.refused)),
            ("failed", of(&self.failed)),
            ("given_up", of(&self.given_up)),
            ("passed_on", of(&self.passed_on)),
            ("carried_out", of(&self.carried_out)),
            ("expired", of(&self.expired)),
        ]
    }
}

/// One courier's share of the queue count; removed from the total on drop.
pub(super) struct Queues {
    counters: Arc<Counters>,
    count: u64,
}

impl Queues {
    pub(super) fn new(counters: Arc<Counters>) -> Queues {
        Queues { counters, count: 0 }
    }

    pub(super) fn set(&mut self, count: usize) {
        let before = std::mem::replace(&mut self.count, count as u64);
        // One atomic step, so that readers never see a value that is too low. A decrease wraps around.
        self.counters.queues.fetch_add(self.count.wrapping_sub(before), Ordering::Relaxed);
    }
}

impl Drop for Queues {
    fn drop(&mut self) {
        self.set(0);
    }
}
