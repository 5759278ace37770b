//! Helpers that wait for conditions. Only a failing cell waits for the full timeout.

use std::time::{Duration, Instant};

use cluster_tests::repeat::value_of;
use tokio::time::{sleep, timeout};

use crate::guards::client::{Failure, Reason};

/// Returns the timeout for every expected event.
pub(crate) fn event_timeout() -> Duration {
    Duration::from_secs(value_of("BANYAN_GUARDS_TIMEOUT_S", 45))
}

/// Runs an operation with a timeout.
pub(crate) async fn within<T>(operation: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let timed_out = |_| Err(Failure::new(Reason::Timeout, format!("timed out after {:?}", event_timeout())));
    timeout(event_timeout(), Box::pin(operation)).await.unwrap_or_else(timed_out)
}

/// Retries an operation while the server responds that it is busy, as it may on a loaded machine.
pub(crate) async fn unless_busy<T>(
    mut operation: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    eventually(async || match operation().await {
        Err(failure) if failure.reason == Reason::Busy => Err(failure),
        result => Ok(result),
    })
    .await?
}

/// Retries until an attempt succeeds, or returns the last error after the timeout. The backoff grows until it is long
/// enough for a rate limit of one request per second to refill its whole burst.
pub(crate) async fn eventually<T, E>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> Result<T, E> {
    let deadline = Instant::now() + event_timeout();
    let mut delay = Duration::from_millis(300);
    loop {
        let is_last = Instant::now() > deadline;
        match Box::pin(attempt()).await {
            Err(_) if !is_last => sleep(delay).await,
            result => return result,
        }
        delay = (2 * delay).min(Duration::from_millis(2_400));
    }
}
