//! Timeouts that both a request and the shared state of the client use.

use std::{future::Future, time::Duration};
use tokio::time::Instant;

/// Interval at which one of the requests that wait for an unresponsive node checks with another replica whether the
/// leader has changed.
pub(crate) const LEADER_CHECK: Duration = Duration::from_millis(50);

/// Timeout for finding a leader. A failover takes less than two seconds.
pub(crate) const LEADERLESS_MAX: Duration = Duration::from_secs(4);

/// Retry-After when there was no leader.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Returns the time at which to give up, slightly before the issuer's deadline.
pub(crate) fn give_up(deadline: Instant) -> Instant {
    let time_left = deadline.saturating_duration_since(Instant::now());
    deadline - (time_left / 20).min(Duration::from_millis(200))
}

/// Waits for something that a request needs before it can be sent, such as the first map. Returns `None` after
/// `LEADERLESS_MAX`, or shortly before the deadline.
pub(crate) async fn prerequisite<T>(deadline: Instant, future: impl Future<Output = T>) -> Option<T> {
    let until = give_up(deadline).min(Instant::now() + LEADERLESS_MAX);
    tokio::time::timeout_at(until, future).await.ok()
}
