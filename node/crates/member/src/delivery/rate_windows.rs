//! The rate limit of a oneM2M subscription (`rl`): at most a number of notifications in each time window.
//!
//! The first notification opens a window. Only the leader counts, so a new leader opens a new window.

use banyan_model::Path;
use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, time::Duration};
use tokio::time::Instant;

/// Maximum number of queues whose window is kept. The least recently used one is forgotten first.
const WINDOWS_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("the constant is not zero");

/// The current window of each queue with a rate limit.
pub(super) struct RateWindows(Mutex<LruCache<Path, Window>>);

struct Window {
    opened: Instant,
    sent: u64,
}

impl Default for RateWindows {
    fn default() -> RateWindows {
        RateWindows(Mutex::new(LruCache::sparse(WINDOWS_MAX)))
    }
}

impl RateWindows {
    /// Returns the time until a queue may send again; `None` if it may send now.
    pub(super) fn wait(&self, queue: &Path, (sent_max, length): (u64, Duration)) -> Option<Duration> {
        let mut windows = self.0.lock();
        let window = windows.get(queue).filter(|window| window.sent >= sent_max)?;
        length.checked_sub(window.opened.elapsed()).filter(|rest| !rest.is_zero())
    }

    /// Counts a delivered notification.
    pub(super) fn count(&self, queue: &Path, length: Duration) {
        let mut windows = self.0.lock();
        match windows.get_mut(queue).filter(|window| window.opened.elapsed() < length) {
            Some(window) => window.sent += 1,
            None => drop(windows.put(queue.clone(), Window { opened: Instant::now(), sent: 1 })),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_notifications_above_the_limit_wait_for_the_next_window() {
        let windows = RateWindows::default();
        let queue = Path::scl_base();
        let length = Duration::from_secs(60);
        for _ in 0..2 {
            for _ in 0..3 {
                assert_eq!(windows.wait(&queue, (3, length)), None);
                windows.count(&queue, length);
                tokio::time::advance(Duration::from_secs(10)).await;
            }
            assert_eq!(windows.wait(&queue, (3, length)), Some(Duration::from_secs(30)));
            tokio::time::advance(Duration::from_secs(30)).await;
        }
    }
}
