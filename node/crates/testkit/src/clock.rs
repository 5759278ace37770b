//! A clock for tests that have both sockets and short timeouts.
//!
//! On a busy machine, the real clock lets a timeout expire while the test is not scheduled. A paused clock lets it
//! expire while data is still in a socket. A stepped clock advances by 10 ms at a time, and the runtime polls its
//! sockets and tasks between two steps. However long the test's thread is not scheduled, only two steps can queue up.
//!
//! Only Tokio's clock is affected, and only a current-thread runtime supports this.

use std::{thread, time::Duration};
use tokio::{sync::mpsc, task, time};

const STEP: Duration = Duration::from_millis(10);

/// Steps the clock of the current runtime, at most as fast as real time.
pub fn use_stepped() {
    use_accelerated(1);
}

/// Steps the clock of the current runtime, at most `factor` times as fast as real time.
pub fn use_accelerated(factor: u32) {
    time::pause();
    let (sender, mut steps) = mpsc::channel(1);
    // While a blocking task runs, Tokio does not advance a paused clock by itself.
    task::spawn_blocking(move || {
        while sender.blocking_send(()).is_ok() {
            thread::sleep(STEP / factor);
        }
    });
    task::spawn(async move {
        while steps.recv().await.is_some() {
            time::advance(STEP).await;
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stalled_thread_does_not_use_up_a_timeout() {
        use_stepped();
        let start = time::Instant::now();
        thread::sleep(30 * STEP);
        time::sleep(STEP).await;
        assert!(start.elapsed() < 10 * STEP, "{:?}", start.elapsed());
    }

    #[tokio::test]
    async fn an_idle_runtime_does_not_skip_to_its_next_timer() {
        let start = std::time::Instant::now();
        use_stepped();
        time::sleep(10 * STEP).await;
        assert!(start.elapsed() >= 9 * STEP, "{:?}", start.elapsed());
    }
}
