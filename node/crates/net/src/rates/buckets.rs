//! Token buckets for any number of clients in a fixed amount of memory.
//!
//! A bucket is one number: the time at which it is full again (the generic cell rate algorithm). The table is
//! set-associative and indexed by a keyed hash. A full set evicts the bucket that refills first, so a client's count
//! may be forgotten but is never mixed up with another client's. A request costs one short lock and a scan of eight
//! slots, and there is no background cleanup.

use parking_lot::Mutex;
use std::{
    hash::{BuildHasher, Hash, RandomState},
    time::{Duration, Instant},
};

/// Number of slots in a set.
const WAYS: usize = 8;
/// Number of sets, each behind its own lock.
const SETS: usize = 4_096;

#[derive(Clone, Copy, Default, Debug)]
struct Slot {
    tag: u64,
    /// Time in nanoseconds since the table was created; 0 marks a free slot.
    full_at: u64,
}

/// Per-client rate limits.
#[derive(Debug)]
pub struct Rates {
    start: Instant,
    hasher: RandomState,
    sets: Box<[Mutex<[Slot; WAYS]>]>,
    /// Cost of one request, in nanoseconds.
    request_cost: u64,
    /// Maximum time until a bucket is full again, in nanoseconds.
    burst: u64,
}

const SECOND: u64 = 1_000_000_000;

impl Rates {
    /// Limits each client to `per_second` requests per second, with bursts of twice as many. Returns `None` for 0,
    /// which means no limit.
    pub fn new(per_second: u32) -> Option<Rates> {
        let request_cost = SECOND.checked_div(u64::from(per_second))?.max(1);
        let sets = (0..SETS).map(|_| Mutex::default()).collect();
        let burst = request_cost.saturating_mul(u64::from(per_second)).saturating_mul(2);
        Some(Rates { start: Instant::now(), hasher: RandomState::new(), sets, request_cost, burst })
    }

    /// Counts a request from `client`. `Err` contains the time until the client may retry.
    pub fn take(&self, client: impl Hash) -> Result<(), Duration> {
        let now = u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX);
        self.take_at(self.hasher.hash_one(client), now)
    }

    fn take_at(&self, tag: u64, now: u64) -> Result<(), Duration> {
        let at = usize::try_from(tag % SETS as u64).unwrap_or_default();
        let mut set = self.sets[at].lock();
        let position = set.iter().position(|slot| slot.tag == tag && slot.full_at > 0);
        let first = || (0..WAYS).min_by_key(|&at| set[at].full_at).unwrap_or_default();
        let (at, full_at) = match position {
            Some(at) => (at, set[at].full_at.max(now)),
            None => (first(), now),
        };
        let full_at = full_at.saturating_add(self.request_cost);
        match full_at.saturating_sub(now).checked_sub(self.burst) {
            Some(over) if over > 0 => Err(Duration::from_nanos(over)),
            _ => {
                set[at] = Slot { tag, full_at };
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gets_its_rate_and_a_burst_of_twice_as_many() {
        let rates = Rates::new(10).unwrap();
        let ask = |tag, now_ms: u64| rates.take_at(tag, now_ms * 1_000_000).is_ok();
        assert_eq!((0..30).filter(|_| ask(1, 0)).count(), 20);
        assert!(ask(2, 0), "another client is not affected");
        assert_eq!(rates.take_at(1, 0), Err(Duration::from_millis(100)));
        assert!(!ask(1, 99) && ask(1, 100) && !ask(1, 100));
        assert_eq!((0..100).filter(|n| ask(1, 1_000 + n * 10)).count(), 9 + 9);
        assert_eq!((0..30).filter(|_| ask(1, 60_000)).count(), 20);
    }

    #[test]
    fn memory_does_not_grow_with_the_number_of_clients() {
        let rates = Rates::new(1).unwrap();
        for tag in 1..200_000_u64 {
            assert!(rates.take_at(tag, 1).is_ok(), "a new client was rejected");
        }
        // The busiest client of a set is evicted last.
        assert!(rates.take_at(0, 1).is_ok() && rates.take_at(0, 1).is_ok());
        for other in 1..100 {
            assert!(rates.take_at(other * SETS as u64, 2).is_ok());
        }
        assert!(rates.take_at(0, 2).is_err());
        assert!(Rates::new(0).is_none());
    }

    #[test]
    fn the_table_supports_concurrent_threads() {
        let rates = Rates::new(1_000_000).unwrap();
        let started = Instant::now();
        std::thread::scope(|scope| {
            for thread in 0..4_u64 {
                let rates = &rates;
                scope.spawn(move || (0..50_000).for_each(|n| _ = rates.take((thread, n % 100))));
            }
        });
        assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
    }
}
