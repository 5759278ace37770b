//! The failed tries of a queue under the current leader.
//!
//! A 401, 403 or 404 need not be the contact's own answer: proxies give it while the contact is started anew. It counts
//! as a refusal only if nothing else was answered for [`Config::refused_give_up_after`](super::Config). That time begins
//! with the first refusal in a row, not with the entry: a contact may have been off for hours before.

use std::time::Duration;
use tokio::time::Instant;

/// Failures since the last success.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Tries {
    /// Number of failures.
    pub(super) failed: u32,
    /// Time of the first refusal, if the latest answers were all refusals.
    refused_since: Option<Instant>,
}

impl Tries {
    /// Counts a failure.
    pub(super) fn fail(&mut self, is_refusal: bool) {
        self.failed = self.failed.saturating_add(1);
        self.refused_since = is_refusal.then(|| self.refused_since.unwrap_or_else(Instant::now));
    }

    /// Returns true if one more refusal is final after this time.
    pub(super) fn are_refused_for(&self, limit: Duration) -> bool {
        self.refused_since.map_or(Duration::ZERO, |since| since.elapsed()) >= limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn refusals_count_from_the_first_in_a_row() {
        let minute = Duration::from_secs(60);
        let hour = Duration::from_secs(3600);
        let mut tries = Tries::default();
        assert!(tries.are_refused_for(Duration::ZERO) && !tries.are_refused_for(hour));
        tries.fail(true);
        tokio::time::advance(hour - minute).await;
        tries.fail(true);
        assert!(!tries.are_refused_for(hour));
        tries.fail(false);
        tries.fail(true);
        tokio::time::advance(minute).await;
        assert!(!tries.are_refused_for(hour), "another failure came in between");
        tokio::time::advance(hour - minute).await;
        assert!(tries.are_refused_for(hour));
        assert_eq!(tries.failed, 4);
    }
}
