//! Admission control for in-flight requests, shared fairly among their owners.
//!
//! An owner may hold as many permits as are free: a single owner gets half of the limit, and n busy owners get 1/(n+1)
//! each, while one share stays free for the next owner. Fairness therefore needs no queue, and an owner with few
//! requests is not rejected because another has many.
//!
//! The limit can be lowered while the downstream component is overloaded, and rises again as that component keeps up.
//! New requests are then rejected immediately instead of waiting until they time out. Owners below their fair share are
//! admitted up to a slightly higher limit, so that they are not rejected because of the others.

use parking_lot::Mutex;
use std::{
    collections::HashMap,
    hash::Hash,
    sync::Arc,
    time::{Duration, Instant},
};

/// Lower bound of a reduced limit, unless the capacity is smaller.
const PERMITS_MIN: usize = 32;
/// Factor by which each reduction multiplies the limit.
const DECREASE_FACTOR: f64 = 0.8;
/// Factor by which a reduced limit is raised for owners below their fair share.
const BELOW_SHARE: f64 = 1.5;
/// Minimum interval between two reductions. Requests that fail within it were admitted before the first reduction.
const DECREASE_INTERVAL: Duration = Duration::from_millis(200);
/// Growth of a reduced limit, in permits, each time that as many requests as the limit allows have completed.
const INCREASE_PER_WINDOW: f64 = 4.0;

/// Capacity of an admission limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// Maximum total number of permits.
    pub places: usize,
    /// Maximum number of permits per owner; a value above `places` has no effect.
    pub places_each: usize,
    /// Maximum total number of bytes.
    pub bytes: usize,
}

impl Capacity {
    /// Returns a capacity that limits the number of permits, but not their size.
    pub fn places(places: usize) -> Capacity {
        Capacity { places, places_each: usize::MAX, bytes: usize::MAX }
    }
}

/// An admission limiter; `K` identifies the owner of a permit.
#[derive(Debug)]
pub struct AdmissionLimiter<K: Eq + Hash + Clone> {
    capacity: Capacity,
    usage: Mutex<LimiterUsage<K>>,
}

#[derive(Debug)]
struct LimiterUsage<K> {
    /// Current permit limit, at most the capacity.
    places: f64,
    last_narrowed: Option<Instant>,
    total: Share,
    by_owner: HashMap<K, Share>,
}

#[derive(Debug, Default, Clone, Copy)]
struct Share {
    places: usize,
    bytes: usize,
}

/// A permit that counts toward the limit until it is dropped.
#[derive(Debug)]
pub struct Permit<K: Eq + Hash + Clone> {
    limiter: Arc<AdmissionLimiter<K>>,
    owner: K,
    bytes: usize,
}

impl<K: Eq + Hash + Clone> AdmissionLimiter<K> {
    /// Creates a limiter with no permits in use.
    pub fn new(capacity: Capacity) -> Arc<AdmissionLimiter<K>> {
        let places = capacity.places as f64;
        let usage =
            LimiterUsage { places, last_narrowed: None, total: Share::default(), by_owner: HashMap::new() };
        Arc::new(AdmissionLimiter { capacity, usage: Mutex::new(usage) })
    }

    /// See [`AdmissionLimiter::admit`].
    #[deprecated(note = "renamed to `admit`")]
    pub fn enter(self: &Arc<Self>, owner: K, bytes: usize) -> Option<Permit<K>> {
        self.admit(owner, bytes)
    }

    /// Acquires a permit for a request of size `bytes`. Returns `None` if the total limit or the owner's limit is
    /// reached. A request larger than a fair share is admitted if it fits and its owner holds no other permit;
    /// otherwise it could never be admitted.
    pub fn admit(self: &Arc<Self>, owner: K, bytes: usize) -> Option<Permit<K>> {
        let Capacity { places_each, bytes: bytes_max, .. } = self.capacity;
        let mut usage = self.usage.lock();
        let own = usage.by_owner.get(&owner).copied().unwrap_or_default();
        let is_below_share = own.places * (usage.by_owner.len() + 1) < usage.places as usize;
        let places = if is_below_share {
            ((usage.places * BELOW_SHARE) as usize).min(self.capacity.places)
        } else {
            usage.places as usize
        };
        let free_places = places.saturating_sub(usage.total.places);
        let free_bytes = bytes_max.saturating_sub(usage.total.bytes);
        let fits = free_places > 0 && bytes <= free_bytes;
        let is_fair = own.places < free_places.min(places_each)
            && (own.places == 0 || own.bytes.saturating_add(bytes) <= free_bytes);
        if !fits || !is_fair {
            return None;
        }
        usage.total.add(bytes);
        usage.by_owner.entry(owner.clone()).or_default().add(bytes);
        drop(usage);
        Some(Permit { limiter: self.clone(), owner, bytes })
    }

    /// Lowers the limit below the current usage, because the downstream component is overloaded.
    pub fn narrow(&self) {
        let mut usage = self.usage.lock();
        let now = Instant::now();
        if usage.last_narrowed.is_some_and(|last| now < last + DECREASE_INTERVAL) {
            return;
        }
        let places_min = PERMITS_MIN.min(self.capacity.places) as f64;
        usage.last_narrowed = Some(now);
        usage.places = (usage.places.min(usage.total.places as f64) * DECREASE_FACTOR).max(places_min);
    }

    /// Raises the limit after a request has completed in time.
    pub fn widen(&self) {
        let places_max = self.capacity.places as f64;
        let mut usage = self.usage.lock();
        if usage.places < places_max {
            usage.places = (usage.places + INCREASE_PER_WINDOW / usage.places).min(places_max);
        }
    }

    /// Returns true if the limit is currently reduced.
    pub fn is_narrow(&self) -> bool {
        self.usage.lock().places < self.capacity.places as f64
    }

    /// Returns true if the owner holds no permits.
    pub fn is_empty_of(&self, owner: &K) -> bool {
        !self.usage.lock().by_owner.contains_key(owner)
    }
}

impl Share {
    fn add(&mut self, bytes: usize) {
        self.places += 1;
        self.bytes += bytes;
    }

    fn remove(&mut self, bytes: usize) {
        self.places -= 1;
        self.bytes -= bytes;
    }
}

impl<K: Eq + Hash + Clone> Drop for Permit<K> {
    fn drop(&mut self) {
        let mut usage = self.limiter.usage.lock();
        usage.total.remove(self.bytes);
        if let Some(own) = usage.by_owner.get_mut(&self.owner) {
            own.remove(self.bytes);
            // The map contains only owners that hold a permit.
            if own.places == 0 {
                usage.by_owner.remove(&self.owner);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Acquires permits for the owners round-robin until the limit is reached, and returns the count for each owner.
    fn crowd(
        limiter: &Arc<AdmissionLimiter<&'static str>>,
        names: &[&'static str],
    ) -> (Vec<usize>, Vec<Permit<&'static str>>) {
        let mut counts = vec![0; names.len()];
        let mut permits = Vec::new();
        loop {
            let before = permits.len();
            for (name, count) in names.iter().zip(&mut counts) {
                if let Some(permit) = limiter.admit(name, 1) {
                    *count += 1;
                    permits.push(permit);
                }
            }
            if permits.len() == before {
                return (counts, permits);
            }
        }
    }

    #[test]
    fn a_single_owner_gets_half_and_several_get_equal_shares() {
        let limiter = AdmissionLimiter::new(Capacity::places(120));
        let (alone, permits) = crowd(&limiter, &["a"]);
        assert_eq!(alone, [60]);
        drop(permits);
        let (three, _permits) = crowd(&limiter, &["a", "b", "c"]);
        assert_eq!(three, [30, 30, 30]);
        assert!(limiter.admit("late", 1).is_some(), "an owner without permits is admitted");
    }

    #[test]
    fn the_first_owner_keeps_its_permits_but_gets_no_more() {
        let limiter = AdmissionLimiter::new(Capacity::places(120));
        let (_, first) = crowd(&limiter, &["greedy"]);
        let (late, _permits) = crowd(&limiter, &["late"]);
        assert_eq!(late, [30], "half of what is left");
        assert!(limiter.admit("greedy", 1).is_none());
        drop(first);
        assert!(limiter.is_empty_of(&"greedy"));
        assert!(limiter.admit("greedy", 1).is_some());
    }

    #[test]
    fn the_limit_drops_below_the_usage_and_recovers() {
        let limiter = AdmissionLimiter::new(Capacity::places(10_000));
        let permits: Vec<_> = (0..200).map(|_| limiter.admit("a", 0).expect("there is room")).collect();
        limiter.narrow();
        limiter.narrow();
        assert!(limiter.admit("a", 0).is_none(), "160 places, and 200 are taken");
        let (modest, more) = crowd(&limiter, &["b"]);
        assert_eq!(modest, [20], "less than a third of 160, and half of what is left of 240");
        assert!(limiter.admit("a", 0).is_none());
        drop((permits, more));
        let (alone, permits) = crowd(&limiter, &["a"]);
        assert_eq!(alone, [80], "half of 160: the second reduction came too soon to count");
        drop(permits);
        for _ in 0..40 {
            limiter.widen();
        }
        assert_eq!(crowd(&limiter, &["a"]).0, [80]);
        for _ in 0..100_000_000 {
            limiter.widen();
            if limiter.usage.lock().places >= 10_000.0 {
                break;
            }
        }
        assert_eq!(crowd(&limiter, &["a"]).0, [5_000]);
    }

    #[test]
    fn the_limit_never_drops_below_the_minimum() {
        let limiter = AdmissionLimiter::new(Capacity::places(100));
        limiter.narrow();
        assert_eq!(crowd(&limiter, &["a", "b", "c"]).0, [8, 8, 8], "of 32");
        let small = AdmissionLimiter::new(Capacity::places(4));
        small.narrow();
        assert_eq!(crowd(&small, &["a"]).0, [2]);
    }

    #[test]
    fn the_per_owner_limit_and_the_total_capacity_are_enforced() {
        let limiter = AdmissionLimiter::new(Capacity { places: 100, places_each: 7, bytes: 1_000 });
        assert_eq!(crowd(&limiter, &["a"]).0, [7]);
        let mut permits = Vec::new();
        for number in 0..1_000 {
            permits.extend(limiter.admit(Box::leak(format!("{number}").into_boxed_str()) as &str, 1));
        }
        assert_eq!(permits.len(), 100);
        assert!(limiter.admit("one more", 1).is_none());
    }

    #[test]
    fn bytes_are_shared_fairly_and_a_large_request_is_admitted_alone() {
        let limiter =
            AdmissionLimiter::new(Capacity { places: 1_000, places_each: usize::MAX, bytes: 1_000 });
        assert!(limiter.admit("a", 1_001).is_none());
        let large = limiter.admit("a", 900).expect("it fits");
        assert!(limiter.admit("a", 1).is_none(), "a holds more than is free");
        assert!(limiter.admit("b", 101).is_none());
        let small = limiter.admit("b", 50).expect("b holds nothing");
        drop(large);
        assert!(limiter.admit("b", 400).is_some());
        drop(small);
    }
}
