//! Detects CPU contention from the time that a thread waits in the run queue each time it wakes up.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Sampling interval.
const READ_EVERY: Duration = Duration::from_millis(100);
/// Average wait in nanoseconds above which the CPU counts as contended. With idle cores, the wait is a few
/// microseconds.
const LONG_WAIT_NS: u64 = 50_000;

/// The log writer's last measurement of CPU contention; cheap to clone.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CpuContention(Arc<AtomicBool>);

impl CpuContention {
    /// Returns true if the threads of this process wait for cores, so that larger batches are worth a short delay.
    pub fn is_high(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Records a measurement. Outside of this crate, only tests and simulations call it.
    #[doc(hidden)]
    pub fn set(&self, is_high: bool) {
        self.0.store(is_high, Ordering::Relaxed);
    }
}

/// A thread's total wait for a core, and the number of times that it was scheduled, since it started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CoreWaits {
    total_ns: u64,
    count: u64,
}

/// Measures CPU contention from the waits of the calling thread.
pub(super) struct CoreGauge {
    read_at: Instant,
    last: Option<CoreWaits>,
    are_short: bool,
}

impl CoreWaits {
    /// Returns the waits of this thread; `None` if the system does not count them.
    fn now() -> Option<CoreWaits> {
        CoreWaits::parse(&fs::read_to_string("/proc/thread-self/schedstat").ok()?)
    }

    /// Parses the run time and the wait time, both in nanoseconds, and the number of time slices.
    fn parse(text: &str) -> Option<CoreWaits> {
        let mut numbers = text.split_ascii_whitespace().skip(1);
        Some(CoreWaits { total_ns: numbers.next()?.parse().ok()?, count: numbers.next()?.parse().ok()? })
    }

    /// Returns true if the waits since `earlier` were long on average.
    fn are_long_since(self, earlier: CoreWaits) -> bool {
        let waited_ns = self.total_ns.saturating_sub(earlier.total_ns);
        waited_ns > LONG_WAIT_NS * self.count.saturating_sub(earlier.count)
    }
}

impl CoreGauge {
    pub(super) fn new() -> CoreGauge {
        CoreGauge { read_at: Instant::now(), last: CoreWaits::now(), are_short: false }
    }

    /// Returns true if the CPU was contended between the last two samples.
    pub(super) fn are_short(&mut self) -> bool {
        if self.read_at.elapsed() >= READ_EVERY {
            let now = CoreWaits::now();
            self.are_short = now.zip(self.last).is_some_and(|(now, last)| now.are_long_since(last));
            (self.read_at, self.last) = (Instant::now(), now);
        }
        self.are_short
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_above_the_threshold_count_as_long() {
        let waits = |text| CoreWaits::parse(text).expect("three numbers");
        let begin = waits("7000000 1000000 10\n");
        assert_eq!(begin, CoreWaits { total_ns: 1_000_000, count: 10 });
        assert!(!begin.are_long_since(begin));
        assert!(!waits("9000000 1500000 20\n").are_long_since(begin), "50 us each");
        assert!(waits("9000000 1500010 20\n").are_long_since(begin));
        assert_eq!(CoreWaits::parse("0 0\n"), None);
    }

    #[test]
    fn a_thread_that_has_run_for_a_month_is_still_measured_correctly() {
        let waits = |text| CoreWaits::parse(text).expect("three numbers");
        let begin = waits("7000000 600000000000000 6000000000\n");
        assert!(waits("9000000 600000001000000 6000000010\n").are_long_since(begin));
    }

    #[test]
    fn this_system_counts_the_waits_of_a_thread() {
        assert!(CoreWaits::now().is_some_and(|waits| waits.count > 0));
    }
}
