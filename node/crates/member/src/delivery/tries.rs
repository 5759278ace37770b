//! The failed delivery attempts of a queue under the current leader.
//!
//! A 401, 403 or 404 may not come from the contact itself, because proxies return these while the contact restarts. A
//! rejection is final only if there was no other response for [`Config::refused_give_up_after`](super::Config). That
//! period starts with the first of the consecutive rejections, not with the entry, because the contact may have been
//! down for hours before.

use std::time::Duration;
use tokio::time::Instant;

/// Failures since the last success.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct FailedAttempts {
    /// Number of failures.
    pub(super) failed: u32,
    /// Time of the first of the latest consecutive rejections. `None` if the last failure was not a rejection.
    refused_since: Option<Instant>,
}

impl FailedAttempts {
    /// Counts a failure.
    pub(super) fn fail(&mut self, is_refusal: bool) {
        self.failed = self.failed.saturating_add(1);
        self.refused_since = is_refusal.then(|| self.refused_since.unwrap_or_else(Instant::now));
    }

    /// Returns true if rejections have lasted for `limit`, so that one more is final.
    pub(super) fn are_refused_for(&self, limit: Duration) -> bool {
        self.refused_since.map_or(Duration::ZERO, |since| since.elapsed()) >= limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_rejection_period_starts_with_the_first_consecutive_rejection() {
        let minute = Duration::from_secs(60);
        let hour = Duration::from_secs(3600);
        let mut tries = FailedAttempts::default();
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
