//! Responses from the cluster about credentials, cached until the key group revokes what they concern. Every store of
//! credentials uses this cache, so all of them treat a failed lookup alike: it is not cached, and rejects nothing.
//!
//! A revocation takes constant time: it only records a generation for its subject, and entries that were requested before
//! that generation are ignored. This also discards a response that was in flight during the revocation.

use banyan_client::{
    RequestError,
    keys::{Closure, Closures},
};
use banyan_http::identity::Digest;
use banyan_model::security::{KeyRef, M2mNodeId};
use lru::LruCache;
use parking_lot::Mutex;
use std::{collections::HashMap, num::NonZeroUsize, sync::Arc, time::Duration};
use tokio::{sync::OnceCell, time::Instant};

/// Time for which a rejection is cached, so that rejected devices do not keep the cluster busy.
const REJECTED_FOR: Duration = Duration::from_secs(5);
/// Time after the latest revocation update for which the cache counts as current.
const CURRENT_FOR: Duration = Duration::from_secs(2);
/// Maximum number of revoked subjects.
const REVOKED_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("more than 0");
/// Maximum number of rejections. They are stored separately, so that bogus names do not evict real devices.
const REJECTED_MAX: NonZeroUsize = NonZeroUsize::new(16_384).expect("more than 0");

/// What a revocation concerns.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Subject {
    /// An M2M node or a device, with its root keys.
    Node(M2mNodeId),
    /// The key of one connection.
    Key(KeyRef),
    /// A token of the cluster.
    Token(Digest),
}

/// How many acceptances a cache keeps, and for how long.
#[derive(Clone, Copy)]
pub struct CacheLimits {
    /// Maximum number of acceptances.
    pub entries: NonZeroUsize,
    /// Maximum age of an acceptance.
    pub age: Duration,
    /// True if acceptances are also used while the edge receives no revocations.
    pub outlasts_outage: bool,
}

/// A value that the cluster has found.
pub struct Accepted<T> {
    /// The value.
    pub value: T,
    /// A revocation of either subject invalidates the value.
    pub subjects: (Subject, Option<Subject>),
    /// Another name under which the value is cached.
    pub alias: Option<String>,
}

/// The failure of a lookup, which concurrent requests share.
pub type LookupError = Arc<RequestError>;

/// Acceptances with a value, and rejections, by name.
pub struct RevocableCache<T> {
    limits: CacheLimits,
    state: Mutex<State<T>>,
}

/// Number of revocations that a cache had seen when a request was sent.
type Generation = u64;
type SharedLookup<T> = Arc<OnceCell<Result<Option<T>, LookupError>>>;

struct State<T> {
    accepted: LruCache<Box<[u8]>, Acceptance<T>>,
    rejected: LruCache<Box<[u8]>, Instant>,
    /// The lookups in flight. Their callers limit their number.
    lookups: HashMap<Box<[u8]>, (Generation, SharedLookup<T>)>,
    /// The generation of each subject's latest revocation.
    revoked: LruCache<Subject, Generation>,
    generation: Generation,
    /// Revocations up to this generation are no longer tracked per subject.
    oldest_valid: Generation,
    updated_at: Option<Instant>,
}

struct Acceptance<T> {
    value: T,
    subjects: (Subject, Option<Subject>),
    generation: Generation,
    cached_at: Instant,
}

/// A request that waits for a lookup. The last one removes a lookup that was aborted.
struct Waiter<'a, T> {
    cache: &'a RevocableCache<T>,
    name: &'a [u8],
    lookup: SharedLookup<T>,
}

impl From<&Closure> for Subject {
    fn from(closure: &Closure) -> Subject {
        match closure {
            Closure::Node(node) | Closure::Key(KeyRef::Kmr { node, .. }) => Subject::Node(*node),
            Closure::Key(key) => Subject::Key(key.clone()),
            Closure::Token(digest) => Subject::Token(*digest),
        }
    }
}

impl CacheLimits {
    /// The limits for the accounts of devices.
    pub const DEVICES: CacheLimits =
        CacheLimits { entries: REVOKED_MAX, age: Duration::from_secs(3_600), outlasts_outage: false };
}

impl<T> Accepted<T> {
    /// Returns a value that is valid until its node is revoked.
    pub fn of_node(node: M2mNodeId, value: T) -> Accepted<T> {
        Accepted { value, subjects: (Subject::Node(node), None), alias: None }
    }
}

impl<T: Clone> RevocableCache<T> {
    /// Creates an empty cache.
    pub fn new(limits: CacheLimits) -> RevocableCache<T> {
        let state = State {
            accepted: LruCache::sparse(limits.entries),
            rejected: LruCache::sparse(REJECTED_MAX),
            lookups: HashMap::new(),
            revoked: LruCache::sparse(REVOKED_MAX),
            generation: 0,
            oldest_valid: 0,
            updated_at: None,
        };
        RevocableCache { limits, state: Mutex::new(state) }
    }

    /// Returns the cached value, `Some(None)` for a cached rejection, and `None` if the cluster must be queried.
    pub fn get(&self, name: &[u8]) -> Option<Option<T>> {
        let State { accepted, rejected, revoked, oldest_valid, updated_at, .. } = &mut *self.state.lock();
        let Some(Acceptance { value, subjects: (first, second), generation, cached_at }) = accepted.get(name)
        else {
            return rejected.get(name).filter(|cached_at| cached_at.elapsed() < REJECTED_FOR).map(|_| None);
        };
        let revocations = [first].into_iter().chain(second).filter_map(|subject| revoked.peek(subject));
        let is_valid = (self.limits.outlasts_outage
            || updated_at.is_some_and(|at| at.elapsed() < CURRENT_FOR))
            && cached_at.elapsed() < self.limits.age
            && revocations.chain([&*oldest_valid]).all(|revoked| generation >= revoked);
        is_valid.then(|| Some(value.clone()))
    }

    /// Returns the cached value or rejection, or else [queries](RevocableCache::look_up) the cluster.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn find(
        &self,
        name: &[u8],
        query: impl Future<Output = Result<Option<Accepted<T>>, RequestError>>,
    ) -> Result<Option<T>, LookupError> {
        match self.get(name) {
            Some(cached) => Ok(cached),
            None => self.look_up(name, query).await,
        }
    }

    /// Runs a query even if the name is cached, and caches its response. Concurrent calls for a name share one query,
    /// unless a revocation has arrived between them.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn look_up(
        &self,
        name: &[u8],
        query: impl Future<Output = Result<Option<Accepted<T>>, RequestError>>,
    ) -> Result<Option<T>, LookupError> {
        let waiter = Waiter { cache: self, name, lookup: self.join(name) };
        let run = || async {
            let generation = self.state.lock().generation;
            let response = query.await;
            let mut state = self.state.lock();
            state.remove_lookup(name, &waiter.lookup);
            Ok(state.put(name, generation, response?))
        };
        waiter.lookup.get_or_init(run).await.clone()
    }

    fn join(&self, name: &[u8]) -> SharedLookup<T> {
        let State { lookups, generation, .. } = &mut *self.state.lock();
        let entry = lookups.entry(name.into()).or_insert_with(|| (*generation, Arc::default()));
        if entry.0 != *generation {
            *entry = (*generation, Arc::default());
        }
        Arc::clone(&entry.1)
    }

    /// Invalidates the entries of the revoked subjects. All revocations up to `asked_at` are known.
    pub fn apply(&self, asked_at: Instant, closures: &Closures) {
        let mut state = self.state.lock();
        state.updated_at = Some(asked_at);
        if closures.everything {
            state.generation += 1;
            state.oldest_valid = state.generation;
            state.rejected.clear();
        }
        closures.closed.iter().for_each(|closure| state.revoke(closure.into()));
    }

    /// Invalidates the entries of a node.
    pub fn close(&self, node: M2mNodeId) {
        self.state.lock().revoke(Subject::Node(node));
    }
}

impl<T: Clone> State<T> {
    fn put(&mut self, name: &[u8], generation: Generation, response: Option<Accepted<T>>) -> Option<T> {
        let cached_at = Instant::now();
        let Some(Accepted { value, subjects, alias }) = response else {
            self.accepted.pop(name);
            self.rejected.put(name.into(), cached_at);
            return None;
        };
        for name in alias.iter().map(String::as_bytes).chain([name]) {
            self.rejected.pop(name);
            let acceptance =
                Acceptance { value: value.clone(), subjects: subjects.clone(), generation, cached_at };
            self.accepted.put(name.into(), acceptance);
        }
        Some(value)
    }
}

impl<T> State<T> {
    fn revoke(&mut self, subject: Subject) {
        self.generation += 1;
        let evicted = self.revoked.push(subject.clone(), self.generation);
        if let Some((_, generation)) = evicted.filter(|(evicted, _)| *evicted != subject) {
            self.oldest_valid = self.oldest_valid.max(generation);
        }
    }

    fn remove_lookup(&mut self, name: &[u8], lookup: &SharedLookup<T>) {
        if self.lookups.get(name).is_some_and(|(_, current)| Arc::ptr_eq(current, lookup)) {
            self.lookups.remove(name);
        }
    }
}

impl<T> Drop for Waiter<'_, T> {
    fn drop(&mut self) {
        let mut state = self.cache.state.lock();
        // The reference is released under the lock, so that exactly one of several waiters sees itself as the last.
        let lookup = std::mem::take(&mut self.lookup);
        if Arc::strong_count(&lookup) <= 2 {
            state.remove_lookup(self.name, &lookup);
        }
    }
}

#[cfg(test)]
mod tests;
