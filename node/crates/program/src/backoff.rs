//! Exponential backoff with jitter, so that processes that failed together do not retry together.

use std::time::Duration;

/// The backoff state of one operation.
#[derive(Clone, Debug)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// Creates a backoff from `min` after the first failure up to `max`.
    pub fn new(min: Duration, max: Duration) -> Backoff {
        Backoff { min, max, failures: 0 }
    }

    /// Records a failure and returns the next delay: between 50% and 100% of the nominal delay, depending on the random
    /// number `luck`.
    pub fn failed(&mut self, luck: u32) -> Duration {
        self.failures = self.failures.saturating_add(1);
        let whole = doubled(self.min, self.max, self.failures);
        whole / 2 + whole.mul_f64(f64::from(luck) / f64::from(u32::MAX) / 2.0)
    }

    /// Records a success, which resets the delay.
    pub fn succeeded(&mut self) {
        self.failures = 0;
    }
}

/// Returns the delay after this number of consecutive failures: `min` after the first, then doubled each time, up to
/// `max`.
pub fn doubled(min: Duration, max: Duration, failures: u32) -> Duration {
    let factor = 1_u32.checked_shl(failures.saturating_sub(1)).unwrap_or(u32::MAX);
    min.saturating_mul(factor).min(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_a_limit_and_reset_after_a_success() {
        let seconds = Duration::from_secs;
        let mut backoff = Backoff::new(seconds(1), seconds(10));
        let longest: Vec<Duration> = (0..6).map(|_| backoff.failed(u32::MAX)).collect();
        assert_eq!(longest, [1, 2, 4, 8, 10, 10].map(seconds));
        backoff.succeeded();
        assert_eq!(backoff.failed(0), seconds(1) / 2);
        for _ in 0..100 {
            backoff.failed(0);
        }
        assert_eq!(backoff.failed(0), seconds(5), "however often it failed");
    }
}
