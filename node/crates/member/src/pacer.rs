//! Spreads a client's burst of expensive jobs over time, so that other clients' requests run between them
//! (docs/decisions/0126).
//!
//! The cost of a job is the time by which it delays the next job with the same key. A job pays only when it starts, so a
//! canceled job delays nobody.

use parking_lot::Mutex;
use std::{collections::HashMap, hash::Hash, sync::Arc, time::Duration};
use tokio::{
    runtime::Handle,
    sync::Semaphore,
    time::{Instant, sleep_until},
};

/// The cost that a key may incur without waiting. It also makes up for a late timer.
const BURST: Duration = Duration::from_millis(16);
/// The rate of a tenant's large messages, for each worker thread of the node.
const BYTES_PER_SECOND: f64 = (32 << 20) as f64;

/// Starts the jobs of each key in order, and independently of other keys.
pub(crate) struct Pacer<K>(Mutex<Lanes<K>>);

struct Lanes<K> {
    by_key: HashMap<K, Lane>,
    /// The number of lanes above which the idle ones are removed.
    count_max: usize,
}

struct Lane {
    /// Each waiting job has a reference, and the first one has the only permit.
    queue: Arc<Semaphore>,
    paid_until: Instant,
    exempt_until: Instant,
}

/// Returns the cost of sending a large message to an edge.
pub(crate) fn cost_of_bytes(bytes: usize) -> Duration {
    let workers = Handle::current().metrics().num_workers();
    Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND / workers as f64)
}

impl<K> Default for Pacer<K> {
    fn default() -> Pacer<K> {
        Pacer(Mutex::new(Lanes { by_key: HashMap::new(), count_max: 0 }))
    }
}

impl<K: Hash + Eq + Clone> Pacer<K> {
    /// Charges a job and returns true if it may start immediately.
    pub(crate) fn try_start(&self, key: &K, cost: Duration) -> bool {
        self.with_lane(key, |lane, now| !lane.has_waiters() && lane.charge(now, cost).is_ok())
    }

    /// Waits until a job may start, and charges it.
    pub(crate) async fn start(&self, key: &K, cost: Duration) {
        if self.try_start(key, cost) {
            return;
        }
        let queue = self.with_lane(key, |lane, _| Arc::clone(&lane.queue));
        let _turn = queue.acquire().await.expect("the semaphore is never closed");
        while let Err(start) = self.with_lane(key, |lane, now| lane.charge(now, cost)) {
            sleep_until(start).await;
        }
    }

    /// Charges the additional cost of a job that has started.
    pub(crate) fn add_cost(&self, key: &K, cost: Duration) {
        self.with_lane(key, |lane, now| lane.paid_until = lane.paid_until.max(now) + cost);
    }

    /// Makes the jobs of a key free for some time, including those that are waiting.
    pub(crate) fn exempt(&self, key: &K, duration: Duration) {
        self.with_lane(key, |lane, now| lane.exempt_until = now + duration);
    }

    fn with_lane<T>(&self, key: &K, change: impl FnOnce(&mut Lane, Instant) -> T) -> T {
        let mut lanes = self.0.lock();
        let now = Instant::now();
        if lanes.by_key.len() > lanes.count_max {
            lanes.by_key.retain(|_, lane| lane.has_waiters() || now < lane.paid_until.max(lane.exempt_until));
            // Doubling keeps the average cost of a job constant.
            let count_max = 2 * lanes.by_key.len() + 16;
            lanes.by_key.shrink_to(count_max);
            lanes.count_max = count_max;
        }
        let new = || Lane { queue: Arc::new(Semaphore::new(1)), paid_until: now, exempt_until: now };
        change(lanes.by_key.entry(key.clone()).or_insert_with(new), now)
    }
}

impl Lane {
    fn has_waiters(&self) -> bool {
        Arc::strong_count(&self.queue) > 1
    }

    /// Charges a job, or returns the time at which it may start.
    fn charge(&mut self, now: Instant, cost: Duration) -> Result<(), Instant> {
        if now < self.exempt_until {
            return Ok(());
        }
        if self.paid_until > now + BURST {
            return Err(self.paid_until - BURST);
        }
        self.paid_until = self.paid_until.max(now) + cost;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;
    use tokio::time::{sleep, timeout};

    const COST: Duration = Duration::from_millis(10);

    /// Starts a job for each letter, and returns the milliseconds that the jobs have waited.
    async fn waits_ms(pacer: &Pacer<char>, keys: &str) -> Vec<u128> {
        let since = Instant::now();
        let job = |key| async move {
            pacer.start(&key, COST).await;
            since.elapsed().as_millis()
        };
        join_all(keys.chars().map(job)).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_delays_only_its_own_key() {
        let pacer = Pacer::default();
        for _ in 0..2 {
            assert_eq!(waits_ms(&pacer, "aaaaab").await, [0, 0, 4, 14, 24, 0]);
            sleep(Duration::from_secs(60)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn canceled_jobs_cost_nothing() {
        let pacer = Pacer::default();
        timeout(Duration::from_millis(1), waits_ms(&pacer, &"a".repeat(1_000))).await.unwrap_err();
        assert_eq!(waits_ms(&pacer, "aa").await, [3, 13]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_exemption_releases_the_waiting_jobs_and_expires() {
        let pacer = Pacer::default();
        let exempt = async {
            sleep(COST).await;
            pacer.exempt(&'a', 5 * COST);
            sleep(5 * COST).await;
        };
        assert_eq!(tokio::join!(waits_ms(&pacer, "aaaaaa"), exempt).0, [0, 0, 4, 14, 14, 14]);
        assert_eq!(waits_ms(&pacer, "aaaa").await, [0, 0, 4, 14]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_idle_keys_are_forgotten() {
        let pacer = Pacer::default();
        pacer.add_cost(&0, Duration::from_secs(3_600));
        for key in 1..1_000 {
            pacer.start(&key, COST).await;
            sleep(COST).await;
        }
        assert!(pacer.0.lock().by_key.len() < 30);
        assert!(!pacer.try_start(&0, COST));
    }
}
