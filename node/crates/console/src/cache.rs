//! Caches the latest result of a query, and shares it among concurrent and subsequent callers.

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use parking_lot::Mutex;
use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};
use tokio::time::Instant;

/// A pending result, or a completed one with its expiry time. `None` means that the query panicked.
type Entry<T> = Shared<BoxFuture<'static, Option<(Arc<T>, Instant)>>>;

pub(crate) struct Cache<T>(Mutex<Option<Entry<T>>>);

impl<T> Default for Cache<T> {
    fn default() -> Cache<T> {
        Cache(Mutex::new(None))
    }
}

impl<T: Send + Sync + 'static> Cache<T> {
    /// Returns the fresh or pending result. Otherwise calls `ask` with the stale result to obtain a new one and its
    /// lifetime.
    pub(crate) async fn get_or_fetch<F>(&self, ask: impl FnOnce(Option<Arc<T>>) -> F) -> Arc<T>
    where
        F: Future<Output = (T, Duration)> + Send + 'static,
    {
        self.entry(ask).await.expect("the query does not panic").0
    }

    fn entry<F>(&self, ask: impl FnOnce(Option<Arc<T>>) -> F) -> Entry<T>
    where
        F: Future<Output = (T, Duration)> + Send + 'static,
    {
        let mut latest = self.0.lock();
        let is_fresh = |entry: &&Entry<T>| match entry.peek() {
            None => true,
            Some(result) => result.as_ref().is_some_and(|(_, until)| Instant::now() < *until),
        };
        if let Some(entry) = latest.as_ref().filter(is_fresh) {
            return entry.clone();
        }
        let last_answer =
            latest.as_ref().and_then(|entry| entry.peek()?.as_ref()).map(|(answer, _)| Arc::clone(answer));
        let entry = AssertUnwindSafe(ask(last_answer))
            .catch_unwind()
            .map(|result| result.ok().map(|(answer, lifetime)| (Arc::new(answer), Instant::now() + lifetime)))
            .boxed()
            .shared();
        // Keep the query running if its browser disconnects. Otherwise the next caller would resume it and get partly
        // stale data.
        tokio::spawn(entry.clone());
        latest.insert(entry).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{sleep, timeout};

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_query_runs_once_while_its_result_is_fresh() {
        let cache = Cache::<u32>::default();
        let count = || {
            cache.get_or_fetch(|before| async move {
                sleep(SECOND).await;
                (before.map_or(1, |before| *before + 1), 5 * SECOND)
            })
        };
        assert_eq!(tokio::join!(count(), count()), (Arc::new(1), Arc::new(1)));
        sleep(4 * SECOND).await;
        assert_eq!(*count().await, 1);
        sleep(2 * SECOND).await;
        timeout(SECOND / 2, count()).await.unwrap_err();
        sleep(60 * SECOND).await;
        assert_eq!(*count().await, 3, "the second query completed without a caller");
    }

    #[tokio::test]
    async fn a_query_runs_again_after_a_panic() {
        let cache = Cache::<u32>::default();
        let first = cache.get_or_fetch(|_| async { panic!("a defect") });
        AssertUnwindSafe(first).catch_unwind().await.unwrap_err();
        assert_eq!(*cache.get_or_fetch(|_| async { (1, SECOND) }).await, 1);
    }
}
