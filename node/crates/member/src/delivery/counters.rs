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
pub(super) enum CountedOutcome {
    /// The contact accepted the delivery.
    Confirmed,
    /// The contact permanently rejected the delivery, or is no longer permitted to receive it.
    Refused,
    /// The delivery failed and will be retried.
    Failed,
    /// The entry was too old to be retried.
    GivenUp,
    /// A message reached the other subtree.
    PassedOn,
    /// An asynchronous request was executed and has a response.
    CarriedOut,
    /// A stored request got no response before its deadline.
    Expired,
}

impl Counters {
    pub(super) fn count(&self, fate: CountedOutcome) {
        let counter = match fate {
            CountedOutcome::Confirmed => &self.confirmed,
            CountedOutcome::Refused => &self.refused,
            CountedOutcome::Failed => &self.failed,
            CountedOutcome::GivenUp => &self.given_up,
            CountedOutcome::PassedOn => &self.passed_on,
            CountedOutcome::CarriedOut => &self.carried_out,
            CountedOutcome::Expired => &self.expired,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of non-empty outbox queues in the shards that this node leads.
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

/// One dispatcher's share of the queue count, which is subtracted from the total on drop.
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
