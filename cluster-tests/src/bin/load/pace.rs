//! Drives workers for a while and measures each request.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hdrhistogram::Histogram;
use tokio::time::{Instant, sleep, sleep_until};

/// Maximum latency in the histogram; longer latencies are clamped.
const LATENCY_MAX: Duration = Duration::from_secs(120);
/// Delay after a failed request, so that a worker does not flood a dead server.
const AFTER_FAILURE: Duration = Duration::from_millis(10);

/// A connection that sends requests sequentially.
pub(crate) trait Worker {
    /// Sends the next request and waits for its response.
    ///
    /// # Errors
    /// A short reason, by which failures are grouped.
    fn step(&mut self) -> impl Future<Output = Result<(), String>>;
}

/// The time at which the next request is sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Pace {
    /// As soon as the previous response has arrived.
    Closed,
    /// On a fixed schedule, at this total rate over all workers.
    Fixed {
        /// Requests per second.
        per_second: f64,
    },
}

/// Measurements of a run.
#[derive(Clone, Debug)]
pub(crate) struct Measurement {
    /// Time from the first request to the last response.
    pub(crate) elapsed: Duration,
    /// Latencies of successful requests, in microseconds.
    pub(crate) latency_us: Histogram<u64>,
    /// Number of failures by reason.
    pub(crate) errors: BTreeMap<String, u64>,
}

impl Default for Measurement {
    fn default() -> Measurement {
        let highest = LATENCY_MAX.as_micros() as u64;
        let latency_us = Histogram::new_with_bounds(1, highest, 3).expect("constant bounds are in order");
        Measurement { elapsed: Duration::ZERO, latency_us, errors: BTreeMap::new() }
    }
}

impl Measurement {
    /// Adds the measurements of a later run.
    pub(crate) fn add(&mut self, other: &Measurement) {
        self.elapsed += other.elapsed;
        self.latency_us.add(&other.latency_us).expect("all histograms have the same bounds");
        for (what, count) in &other.errors {
            *self.errors.entry(what.clone()).or_default() += count;
        }
    }

    /// Returns the number of successful requests.
    pub(crate) fn succeeded(&self) -> u64 {
        self.latency_us.len()
    }

    /// Returns the number of failed requests.
    pub(crate) fn failed(&self) -> u64 {
        self.errors.values().sum()
    }

    /// Returns the number of successful requests per second.
    pub(crate) fn rate(&self) -> f64 {
        self.succeeded() as f64 / self.elapsed.as_secs_f64()
    }

    /// Returns a latency quantile in milliseconds.
    pub(crate) fn quantile_ms(&self, quantile: f64) -> f64 {
        self.latency_us.value_at_quantile(quantile) as f64 / 1_000.0
    }
}

/// Drives all workers concurrently for `duration`. Requests that are still in flight at the end are completed and
/// counted.
pub(crate) async fn drive<W: Worker>(workers: &mut [W], pace: Pace, duration: Duration) -> Measurement {
    let measurement = RefCell::new(Measurement::default());
    let count = workers.len();
    let start = Instant::now();
    let end = start + duration;
    let mut running: FuturesUnordered<_> = workers
        .iter_mut()
        .enumerate()
        .map(|(index, worker)| {
            let measurement = &measurement;
            async move {
                for step in 0_u64.. {
                    let due = match pace {
                        Pace::Closed => Instant::now(),
                        Pace::Fixed { per_second } => {
                            let position = step as f64 * count as f64 + index as f64;
                            start + Duration::from_secs_f64(position / per_second)
                        }
                    };
                    if due >= end {
                        break;
                    }
                    if due > Instant::now() {
                        sleep_until(due).await;
                    }
                    match worker.step().await {
                        Ok(()) => {
                            let latency = due.elapsed().min(LATENCY_MAX).as_micros() as u64;
                            measurement.borrow_mut().latency_us.saturating_record(latency.max(1));
                        }
                        Err(what) => {
                            *measurement.borrow_mut().errors.entry(what).or_default() += 1;
                            sleep(AFTER_FAILURE).await;
                        }
                    }
                }
            }
        })
        .collect();
    while running.next().await.is_some() {}
    drop(running);
    let mut measurement = measurement.into_inner();
    measurement.elapsed = start.elapsed();
    measurement
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Responds immediately, except to the tenth request, which takes 300 ms.
    struct Stalling(u32);

    impl Worker for Stalling {
        async fn step(&mut self) -> Result<(), String> {
            self.0 += 1;
            let wait = if self.0 == 10 { Duration::from_millis(300) } else { Duration::from_micros(50) };
            sleep(wait).await;
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_counts_for_every_request_that_was_due_during_it() {
        let mut workers = [Stalling(0)];
        let measurement =
            drive(&mut workers, Pace::Fixed { per_second: 100.0 }, Duration::from_secs(1)).await;
        let slow = measurement.latency_us.count_between(100_000, 400_000);
        // Requests are due every 10 ms, so about 20 of them waited for over 100 ms, although only one was slow itself.
        assert!((15..=30).contains(&slow), "{slow} slow ones of {}", measurement.succeeded());
    }

    #[tokio::test(start_paused = true)]
    async fn a_fixed_rate_is_kept() {
        let mut workers = [Stalling(100), Stalling(100), Stalling(100)];
        let measurement =
            drive(&mut workers, Pace::Fixed { per_second: 200.0 }, Duration::from_secs(1)).await;
        assert_eq!(measurement.succeeded(), 200);
    }

    /// Fails every other request.
    struct Failing(bool);

    impl Worker for Failing {
        async fn step(&mut self) -> Result<(), String> {
            self.0 = !self.0;
            sleep(Duration::from_millis(1)).await;
            if self.0 { Err("status 503".to_owned()) } else { Ok(()) }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn failures_are_counted_and_not_timed() {
        let measurement = drive(&mut [Failing(false)], Pace::Closed, Duration::from_millis(200)).await;
        assert!(measurement.failed() > 0 && measurement.errors.contains_key("status 503"));
        assert!(measurement.succeeded().abs_diff(measurement.failed()) <= 1);
    }
}
