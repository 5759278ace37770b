//! Limits the time for which notifications wait for an observer that no edge can reach, such as one whose DTLS session has ended.
//!
//! The node offers each retry of an undelivered notification to all edges, so each edge can measure the absence without
//! shared state.

use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, time::Duration};
use tokio::time::Instant;

/// Twice the Max-Age of a notification, after which a device observes again.
const ABSENCE_MAX: Duration = Duration::from_secs(2 * super::FRESH_SECONDS as u64);
/// If the node has not retried for this long, another edge has delivered the notifications.
const RETRY_WITHIN: Duration = Duration::from_secs(120);
const ABSENCES_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("more than 0");

/// The absent observers, by subscription address.
pub(super) struct Absences(Mutex<LruCache<String, Absence>>);

struct Absence {
    since: Instant,
    last_retry: Instant,
}

impl Absences {
    pub(super) fn new() -> Absences {
        Absences(Mutex::new(LruCache::sparse(ABSENCES_MAX)))
    }

    /// Records that the node is still looking for an observer.
    pub(super) fn record_retry(&self, subscription: &str) {
        let mut absences = self.0.lock();
        match absences.get_mut(subscription) {
            Some(absence) if absence.last_retry.elapsed() <= RETRY_WITHIN => {
                absence.last_retry = Instant::now()
            }
            Some(_) => drop(absences.pop(subscription)),
            None => {}
        }
    }

    /// Records that no edge can reach an observer. Returns true if it has been absent for too long.
    pub(super) fn has_expired(&self, subscription: &str) -> bool {
        let now = Instant::now();
        let mut absences = self.0.lock();
        let absence =
            absences.get_or_insert(subscription.to_owned(), || Absence { since: now, last_retry: now });
        let has_expired = now - absence.since >= ABSENCE_MAX;
        if has_expired {
            absences.pop(subscription);
        }
        has_expired
    }

    /// Records that an observer is back.
    pub(super) fn remove(&self, subscription: &str) {
        self.0.lock().pop(subscription);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    /// Retries every 30 s, and returns the minutes after which the subscription ends.
    async fn minutes_until_expiry(absences: &Absences, minutes_max: u64) -> Option<u64> {
        for retry in 0..2 * minutes_max {
            absences.record_retry("a");
            if absences.has_expired("a") {
                return Some(retry / 2);
            }
            advance(Duration::from_secs(30)).await;
        }
        None
    }

    #[tokio::test(start_paused = true)]
    async fn each_absence_may_last_ten_minutes() {
        let absences = Absences::new();
        assert_eq!(minutes_until_expiry(&absences, 9).await, None);
        absences.remove("a");
        assert_eq!(minutes_until_expiry(&absences, 9).await, None);
        // The observer returned to another edge, so the retries stopped.
        advance(RETRY_WITHIN).await;
        assert_eq!(minutes_until_expiry(&absences, 60).await, Some(10));
    }
}
