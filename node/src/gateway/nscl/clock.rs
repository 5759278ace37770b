//! The NSCL's clock, as its `Date` headers show it. The registration runs on the gateway's uptime and converts times with
//! this clock, because the wall clock of a small machine may be wrong or jump.

use banyan_member::clock;
use banyan_model::Timestamp;
use banyan_program::internal::ClockReading;
use parking_lot::Mutex;
use std::time::Instant;

/// `Date` is rounded down to seconds. The estimate is rounded up, so that a lease never ends too early.
const RESOLUTION_MS: i64 = 1_000;
/// A larger difference is not caused by a slow link.
const TOLERANCE_MS: u64 = 30_000;

#[derive(Debug)]
pub(in crate::gateway) struct NsclClock {
    started: Instant,
    estimate: Mutex<Option<Estimate>>,
}

#[derive(Clone, Copy, Debug)]
struct Estimate {
    /// The NSCL's time when the uptime was zero.
    start_ms: i64,
    /// How far the gateway's wall clock is ahead.
    skew_ms: i64,
}

impl NsclClock {
    pub(super) fn new() -> NsclClock {
        NsclClock { started: Instant::now(), estimate: Mutex::default() }
    }

    /// Returns the milliseconds since the gateway started.
    pub(in crate::gateway) fn uptime(&self) -> Timestamp {
        Timestamp(i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX))
    }

    /// Returns how many seconds the gateway's clock was ahead at the last response, or 0 before the first.
    pub(in crate::gateway) fn skew_seconds(&self) -> i64 {
        self.estimate.lock().map_or(0, |estimate| estimate.skew_ms / 1_000)
    }

    /// Records the `Date` of a response. Returns true if the NSCL's time has jumped, as after a suspension of the gateway.
    pub(super) fn observe(&self, date: Timestamp) -> bool {
        let now = date.0.saturating_add(RESOLUTION_MS);
        let system = ClockReading::system();
        let estimate = Estimate { start_ms: now - self.uptime().0, skew_ms: system.now_ms() - now };
        let previous = self.estimate.lock().replace(estimate);
        let is_wrong = |estimate: Estimate| estimate.skew_ms.unsigned_abs() > TOLERANCE_MS;
        if !is_wrong(estimate) {
            clock::confirm(system);
        } else if !previous.is_some_and(is_wrong) {
            tracing::warn!(
                ahead_s = estimate.skew_ms / 1_000,
                "this gateway's clock differs from the NSCL's, so readings may get wrong times; synchronize it"
            );
        }
        previous.is_some_and(|previous| previous.start_ms.abs_diff(estimate.start_ms) > TOLERANCE_MS)
    }

    pub(super) fn nscl_time_at(&self, uptime: Timestamp) -> Timestamp {
        Timestamp(uptime.0.saturating_add(self.start_ms())).min(Timestamp::LAST)
    }

    pub(super) fn uptime_at(&self, nscl_time: Timestamp) -> Timestamp {
        Timestamp(nscl_time.0.saturating_sub(self.start_ms()))
    }

    /// Assumes equal clocks if the NSCL sends no `Date`.
    fn start_ms(&self) -> i64 {
        self.estimate.lock().map_or_else(|| clock::now().0 - self.uptime().0, |estimate| estimate.start_ms)
    }
}
