//! Waits for conditions by polling them, instead of sleeping for a fixed time.

use std::{fmt::Display, time::Duration};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, sleep, timeout_at},
};

/// Timeout for a condition that should hold immediately. It is long because tests share the machine.
pub const TIMEOUT: Duration = Duration::from_secs(30);

const INTERVAL_MIN: Duration = Duration::from_millis(5);
const INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Acquires permits by polling. In the semaphore's queue, a test that needs all of them would block every later test,
/// and also the second cluster of a running one.
pub async fn acquire_unqueued(semaphore: &Semaphore, permits: u32) -> SemaphorePermit<'_> {
    loop {
        if let Ok(permit) = semaphore.try_acquire_many(permits) {
            return permit;
        }
        sleep(INTERVAL_MAX).await;
    }
}

/// Repeats an attempt until it succeeds, and returns its value. After the timeout it panics with the last error, also
/// if an attempt hangs.
pub async fn eventually<T, E: Display>(
    timeout: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> T {
    let start = Instant::now();
    let mut last_error = "the first attempt has not finished".to_owned();
    while start.elapsed() <= timeout {
        match timeout_at(start + timeout, attempt()).await {
            Ok(Ok(value)) => return value,
            Ok(Err(error)) => last_error = error.to_string(),
            Err(_) => break,
        }
        sleep((start.elapsed() / 10).clamp(INTERVAL_MIN, INTERVAL_MAX)).await;
    }
    panic!("timeout after {timeout:?}: {last_error}");
}

/// Waits up to [`TIMEOUT`] until `value` returns `Some`.
pub async fn until_some<T>(what: &str, mut value: impl FnMut() -> Option<T>) -> T {
    eventually(TIMEOUT, async || value().ok_or(what)).await
}

/// Waits up to [`TIMEOUT`] until a condition holds.
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    until_some(what, || condition().then_some(())).await;
}

/// Waits up to [`TIMEOUT`] until an asynchronous condition holds.
pub async fn until_async(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    eventually(TIMEOUT, async || condition().await.then_some(()).ok_or(what)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "timeout after 30s: the impossible")]
    async fn a_condition_that_never_holds_fails_the_test() {
        until("the impossible", || false).await;
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "timeout after 30s: the first attempt has not finished")]
    async fn an_attempt_that_hangs_fails_the_test() {
        until_async("a response", std::future::pending).await;
    }
}
