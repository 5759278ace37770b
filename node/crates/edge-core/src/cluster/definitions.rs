//! An edge's cache of definitions that are stored in one resource of the cluster.
//!
//! Requests trigger the revalidation, so an idle edge sends nothing and the shard can hibernate.

use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout, timeout_at},
};

/// Age at which one request revalidates the definitions.
const REVALIDATE_AFTER: Duration = Duration::from_secs(1);
/// Timeout of a revalidation, after which the cached definitions remain in use.
const REVALIDATE_TIMEOUT: Duration = Duration::from_secs(2);
/// Age at which all other requests wait for the revalidation. Only an edge that was idle reaches it.
const AGE_MAX: Duration = Duration::from_secs(4);

/// The definitions that were read last.
pub struct DefinitionCache<T> {
    /// The definitions, with the time of the last attempt to read them.
    cached: Mutex<Option<(Snapshot<T>, Instant)>>,
    /// Allows one read at a time.
    reads: Semaphore,
}

/// One version of the definitions.
pub struct Snapshot<T> {
    /// The parsed definitions.
    pub definitions: Arc<T>,
    /// The entity tag of their resource.
    pub etag: Option<String>,
}

impl<T> Clone for Snapshot<T> {
    fn clone(&self) -> Snapshot<T> {
        Snapshot { definitions: Arc::clone(&self.definitions), etag: self.etag.clone() }
    }
}

impl<T> Default for DefinitionCache<T> {
    fn default() -> DefinitionCache<T> {
        DefinitionCache { cached: Mutex::new(None), reads: Semaphore::new(1) }
    }
}

impl<T> DefinitionCache<T> {
    /// Returns the definitions, and calls `read` with the cached version if that is too old. If the revalidation fails,
    /// `report` gets the error and the cached version remains in use. `timed_out` creates the error for a timeout.
    ///
    /// # Errors
    /// The first read fails, or another request's read lasts beyond the deadline.
    pub async fn get<E, F: Future<Output = Result<Snapshot<T>, E>>>(
        &self,
        deadline: Instant,
        read: impl FnOnce(Option<Snapshot<T>>) -> F,
        timed_out: fn() -> E,
        report: fn(E),
    ) -> Result<Arc<T>, E> {
        let is_reading = self.reads.available_permits() == 0;
        if let Some(definitions) = self.younger_than(if is_reading { AGE_MAX } else { REVALIDATE_AFTER }) {
            return Ok(definitions);
        }
        // Boxed, so that the rare read does not enlarge the future of every request.
        Box::pin(async move {
            let _permit = timeout_at(deadline, self.reads.acquire()).await.map_err(|_| timed_out())?;
            if let Some(definitions) = self.younger_than(REVALIDATE_AFTER) {
                return Ok(definitions);
            }
            let cached = self.cached.lock().clone();
            let snapshot = match cached {
                None => read(None).await?,
                Some((cached, _)) => {
                    let outcome = timeout(REVALIDATE_TIMEOUT, read(Some(cached.clone()))).await;
                    outcome.unwrap_or_else(|_| Err(timed_out())).unwrap_or_else(|error| {
                        report(error);
                        cached
                    })
                }
            };
            let definitions = Arc::clone(&snapshot.definitions);
            *self.cached.lock() = Some((snapshot, Instant::now()));
            Ok(definitions)
        })
        .await
    }

    fn younger_than(&self, age: Duration) -> Option<Arc<T>> {
        let cached = self.cached.lock();
        let (snapshot, checked_at) = cached.as_ref()?;
        (checked_at.elapsed() < age).then(|| Arc::clone(&snapshot.definitions))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    type Outcome = Result<u8, &'static str>;

    /// Uses the cache while a read takes `seconds` and returns `stored`.
    async fn get(cache: &DefinitionCache<u8>, seconds: u64, stored: Outcome) -> Outcome {
        let read = |_| async move {
            sleep(Duration::from_secs(seconds)).await;
            stored.map(|version| Snapshot { definitions: Arc::new(version), etag: None })
        };
        cache.get(Instant::now() + AGE_MAX, read, || "timed out", drop).await.map(|version| *version)
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_or_slow_revalidation_keeps_the_definitions() {
        let cache = DefinitionCache::default();
        assert_eq!(get(&cache, 0, Err("unavailable")).await, Err("unavailable"));
        assert_eq!(get(&cache, 3, Ok(1)).await, Ok(1));
        assert_eq!(get(&cache, 0, Ok(2)).await, Ok(1));
        for (seconds, stored, expected) in [(0, Err("unavailable"), 1), (3, Ok(2), 1), (1, Ok(2), 2)] {
            sleep(REVALIDATE_AFTER).await;
            assert_eq!(get(&cache, seconds, stored).await, Ok(expected));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn other_requests_wait_for_a_read_only_without_recent_definitions() {
        let cache = DefinitionCache::default();
        for (idle, seconds, version, other) in [
            (Duration::ZERO, 5, 1, Err("timed out")),
            (REVALIDATE_AFTER, 1, 2, Ok(1)),
            (AGE_MAX, 1, 3, Ok(3)),
        ] {
            sleep(idle).await;
            let both = tokio::join!(get(&cache, seconds, Ok(version)), get(&cache, 0, Ok(9)));
            assert_eq!(both, (Ok(version), other));
        }
    }
}
