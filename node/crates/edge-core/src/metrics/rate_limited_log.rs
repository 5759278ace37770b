//! Limits the log lines that unauthenticated clients can cause.

use parking_lot::Mutex;
use std::{collections::HashSet, time::Duration};
use tokio::time::Instant;

const PERIOD: Duration = Duration::from_secs(10);
/// Maximum number of lines in a period.
const LINES_MAX: usize = 20;

/// Allows one line for each reason in every period.
#[derive(Debug, Default)]
pub struct RateLimitedLog(Mutex<Option<(Instant, HashSet<String>)>>);

impl RateLimitedLog {
    /// Returns true if a line with this reason may be written now.
    pub fn allows(&self, reason: &str) -> bool {
        let mut period = self.0.lock();
        period.take_if(|(start, _)| start.elapsed() >= PERIOD);
        let (_, reasons) = period.get_or_insert_with(|| (Instant::now(), HashSet::new()));
        reasons.len() < LINES_MAX && reasons.insert(reason.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_reason_is_logged_once_in_each_period() {
        let log = RateLimitedLog::default();
        assert_eq!(["a", "a", "b"].map(|reason| log.allows(reason)), [true, false, true]);
        assert_eq!((0..100).filter(|reason| log.allows(&reason.to_string())).count(), LINES_MAX - 2);
        tokio::time::advance(PERIOD).await;
        assert!(log.allows("a"));
    }
}
