//! Responses from the key group, cached until the M2M node that they concern is revoked.
//!
//! A revocation takes constant time: it only records a generation for its node, and entries that were requested before
//! that generation are ignored. This also discards a response that was in flight during the revocation.

use banyan_client::keys::{Closure, Closures};
use banyan_model::security::{KeyRef, M2mNodeId};
use lru::LruCache;
use std::{num::NonZeroUsize, time::Duration};
use tokio::time::Instant;

/// Time for which an acceptance is cached.
const ACCEPTED_FOR: Duration = Duration::from_secs(3_600);
/// Time for which a rejection is cached, so that rejected devices do not keep the cluster busy.
const REJECTED_FOR: Duration = Duration::from_secs(5);
/// Time after the latest revocation update for which cached acceptances may be used.
const CURRENT_FOR: Duration = Duration::from_secs(2);
/// Maximum number of acceptances, and of revoked nodes.
const ACCEPTED_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("more than 0");
/// Maximum number of rejections. They are stored separately, so that bogus names do not evict real devices.
const REJECTED_MAX: NonZeroUsize = NonZeroUsize::new(16_384).expect("more than 0");

/// Number of revocations that a cache had seen when a request was sent.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(u64);

/// Acceptances with a value, and rejections, by name.
pub struct RevocableCache<T> {
    accepted: LruCache<String, Acceptance<T>>,
    rejected: LruCache<String, Instant>,
    /// The generation of each node's latest revocation.
    closed: LruCache<M2mNodeId, Generation>,
    generation: Generation,
    /// Revocations up to this generation are no longer tracked per node.
    oldest_valid: Generation,
    updated_at: Option<Instant>,
}

struct Acceptance<T> {
    value: T,
    node: M2mNodeId,
    generation: Generation,
    cached_at: Instant,
}

impl<T> Default for RevocableCache<T> {
    fn default() -> Self {
        RevocableCache::with_capacity(ACCEPTED_MAX)
    }
}

impl<T> RevocableCache<T> {
    pub(super) fn with_capacity(acceptances: NonZeroUsize) -> RevocableCache<T> {
        RevocableCache {
            accepted: LruCache::sparse(acceptances),
            rejected: LruCache::sparse(REJECTED_MAX),
            closed: LruCache::sparse(ACCEPTED_MAX),
            generation: Generation::default(),
            oldest_valid: Generation::default(),
            updated_at: None,
        }
    }
}

impl<T: Clone> RevocableCache<T> {
    /// Returns the cached value, `Some(None)` for a cached rejection, and `None` if the cluster must be queried.
    pub fn get(&mut self, name: &str) -> Option<Option<T>> {
        if self.rejected.get(name).is_some_and(|cached_at| cached_at.elapsed() < REJECTED_FOR) {
            return Some(None);
        }
        let acceptance = self.accepted.get(name)?;
        let closed = self.closed.peek(&acceptance.node).copied().unwrap_or_default();
        let is_valid = self.updated_at.is_some_and(|updated_at| updated_at.elapsed() < CURRENT_FOR)
            && acceptance.cached_at.elapsed() < ACCEPTED_FOR
            && acceptance.generation >= closed.max(self.oldest_valid);
        is_valid.then(|| Some(acceptance.value.clone()))
    }

    /// Returns the generation to pass to [`RevocableCache::put`] with the response to a request that is sent now.
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// Caches a value with its node, or a rejection.
    pub fn put(&mut self, name: &str, generation: Generation, response: Option<(M2mNodeId, T)>) {
        let cached_at = Instant::now();
        match response {
            Some((node, value)) => {
                self.rejected.pop(name);
                self.accepted.put(name.to_owned(), Acceptance { value, node, generation, cached_at });
            }
            None => {
                self.accepted.pop(name);
                self.rejected.put(name.to_owned(), cached_at);
            }
        }
    }

    /// Invalidates the entries of the revoked nodes. All revocations up to `asked_at` are known.
    pub fn apply(&mut self, asked_at: Instant, closures: &Closures) {
        self.updated_at = Some(asked_at);
        if closures.everything {
            self.generation.0 += 1;
            self.oldest_valid = self.generation;
        }
        for closure in &closures.closed {
            if let Closure::Node(node) | Closure::Key(KeyRef::Kmr { node, .. }) = closure {
                self.close(*node);
            }
        }
    }

    /// Invalidates the entries of a node.
    pub fn close(&mut self, node: M2mNodeId) {
        self.generation.0 += 1;
        let evicted = self.closed.push(node, self.generation).filter(|(evicted, _)| *evicted != node);
        if let Some((_, generation)) = evicted {
            self.oldest_valid = self.oldest_valid.max(generation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: usize) -> M2mNodeId {
        M2mNodeId((number as u128).to_be_bytes())
    }

    fn update(cache: &mut RevocableCache<usize>, closed: Vec<Closure>, everything: bool) {
        cache.apply(Instant::now(), &Closures { number: 1, closed, everything });
    }

    /// Returns a cache with the devices 0 to `count - 1`.
    fn filled(count: usize) -> RevocableCache<usize> {
        let mut cache = RevocableCache::default();
        for number in 0..count {
            cache.put(&number.to_string(), cache.generation(), Some((node(number), number)));
        }
        update(&mut cache, Vec::new(), false);
        cache
    }

    fn cached(cache: &mut RevocableCache<usize>) -> [bool; 3] {
        ["0", "1", "2"].map(|name| cache.get(name).is_some())
    }

    #[test]
    fn a_revocation_evicts_only_its_device() {
        let mut cache = filled(3);
        let connection = Closure::Key(KeyRef::Kmc { connection: 1, index: 1 });
        update(&mut cache, vec![Closure::Token([0; 32]), connection, Closure::Node(node(0))], false);
        assert_eq!(cached(&mut cache), [false, true, true]);
        update(&mut cache, vec![Closure::Key(KeyRef::Kmr { node: node(1), index: 7 })], false);
        assert_eq!(cached(&mut cache), [false, false, true]);
        update(&mut cache, Vec::new(), true);
        assert_eq!(cached(&mut cache), [false; 3]);
    }

    #[test]
    fn a_response_from_before_a_revocation_is_not_used() {
        let mut cache = filled(0);
        let before = cache.generation();
        cache.close(node(0));
        cache.put("0", before, Some((node(0), 0)));
        cache.put("1", before, Some((node(1), 1)));
        cache.put("2", cache.generation(), Some((node(0), 0)));
        assert_eq!(cached(&mut cache), [false, true, true]);
    }

    #[test]
    fn a_revocation_still_applies_after_its_node_is_evicted() {
        let mut cache = filled(1);
        (0..=ACCEPTED_MAX.get()).for_each(|number| cache.close(node(number)));
        update(&mut cache, Vec::new(), false);
        assert_eq!(cache.get("0"), None);
    }

    #[test]
    fn a_full_cache_evicts_only_the_oldest_device() {
        assert_eq!(cached(&mut filled(ACCEPTED_MAX.get() + 1)), [false, true, true]);
    }

    #[test]
    fn an_acceptance_is_used_only_while_revocations_arrive() {
        let mut cache = filled(1);
        cache.put("nobody", cache.generation(), None);
        let now = Instant::now();
        let earlier = now.checked_sub(CURRENT_FOR);
        for (updated_at, expected) in [(None, None), (earlier, None), (Some(now), Some(Some(0)))] {
            cache.updated_at = updated_at;
            assert_eq!(cache.get("0"), expected, "{updated_at:?}");
            assert_eq!(cache.get("nobody"), Some(None), "a rejection is cached for some seconds");
        }
    }
}
