//! Histograms of durations and of numbers.

use prometheus_client::encoding::{MetricEncoder, NoLabelSet};
use std::{
    fmt,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

/// Upper bucket bounds in nanoseconds.
const TIMES: &[u64] = &[
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    500_000_000,
    1_000_000_000,
    2_500_000_000,
    5_000_000_000,
    10_000_000_000,
];
const NUMBERS: &[u64] = &[1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 2_048, 4_096];

/// A lock-free histogram. The one in `prometheus_client` takes a lock.
#[derive(Debug)]
pub struct Histogram {
    /// The upper bound of each bucket except the last, which has none.
    bounds: &'static [u64],
    /// Factor between the recorded values and the exported unit.
    unit: f64,
    counts: Box<[AtomicU64]>,
    sum: AtomicU64,
}

impl Histogram {
    /// Creates a histogram of durations from 0.1 ms to 10 s, exported in seconds.
    pub fn of_times() -> Histogram {
        Histogram::new(TIMES, 1e9)
    }

    /// Creates a histogram of numbers from 1 to 4,096.
    pub fn of_numbers() -> Histogram {
        Histogram::new(NUMBERS, 1.0)
    }

    fn new(bounds: &'static [u64], unit: f64) -> Histogram {
        let counts = (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect();
        Histogram { bounds, unit, counts, sum: AtomicU64::new(0) }
    }

    /// Records a duration.
    pub fn took(&self, time: Duration) {
        self.add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Records a value.
    pub fn add(&self, value: u64) {
        let bucket = self.bounds.partition_point(|bound| *bound < value);
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }

    /// Returns the number of values in each bucket.
    pub fn counts(&self) -> Vec<u64> {
        self.counts.iter().map(|count| count.load(Ordering::Relaxed)).collect()
    }

    /// Returns the number of values and their sum.
    pub fn total(&self) -> (u64, u64) {
        (self.counts().iter().sum(), self.sum.load(Ordering::Relaxed))
    }

    pub(crate) fn encode(&self, mut metric: MetricEncoder<'_>) -> fmt::Result {
        let counts = self.counts();
        let bounds = self.bounds.iter().map(|bound| *bound as f64 / self.unit).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = bounds.zip(counts.iter().copied()).collect();
        let sum = self.sum.load(Ordering::Relaxed) as f64 / self.unit;
        metric.encode_histogram::<NoLabelSet>(sum, counts.iter().sum(), &buckets, None)
    }
}

/// Returns the `share` quantile of the durations, interpolated as in Prometheus; `None` if there are no durations.
/// `counts` has the number of durations in each bucket of [`Histogram::of_times`].
pub fn time_within(counts: &[u64], share: f64) -> Option<Duration> {
    let all: u64 = counts.iter().sum();
    let mut missing = all as f64 * share;
    let mut lower = 0;
    for (&count, &upper) in counts.iter().zip(TIMES) {
        if count > 0 && missing <= count as f64 {
            let part = missing / count as f64;
            return Some(Duration::from_nanos(lower + ((upper - lower) as f64 * part) as u64));
        }
        missing -= count as f64;
        lower = upper;
    }
    // The quantile is above the last bound.
    (all > 0).then(|| Duration::from_nanos(lower))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_interpolated_within_buckets() {
        let times = Histogram::of_times();
        assert_eq!(time_within(&times.counts(), 0.5), None);
        for micros in [50, 200, 200, 200, 20_000_000] {
            times.took(Duration::from_micros(micros));
        }
        let within = |share| time_within(&times.counts(), share).map(|time| time.as_micros());
        assert_eq!([within(0.2), within(0.5), within(0.8)], [Some(100), Some(175), Some(250)]);
        assert_eq!(within(0.99), Some(10_000_000));
    }
}
