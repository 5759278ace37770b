//! The time of a node without other members, which follows a jump of its clock only if the jump lasts.

use banyan_program::internal::ClockReading;
use std::time::{Duration, Instant};

/// Time for which a clock must keep a new value before the node trusts it.
const PROBATION: Duration = Duration::from_secs(600);
/// Steps up to this size are ordinary corrections, which apply immediately.
const STEP_MS_MAX: u64 = 60_000;

pub(crate) struct LoneClock {
    /// The system clock at startup.
    first: (ClockReading, Instant),
    /// The system clock since its last jump.
    last: (ClockReading, Instant),
}

impl LoneClock {
    pub(crate) fn new(system: ClockReading, now: Instant) -> LoneClock {
        LoneClock { first: (system, now), last: (system, now) }
    }

    pub(crate) fn is_starting(&self, now: Instant) -> bool {
        now < self.first.1 + PROBATION
    }

    /// Returns true if the system clock replaces the current time.
    pub(crate) fn accepts(
        &mut self,
        system: ClockReading,
        current: ClockReading,
        is_witnessed: bool,
        now: Instant,
    ) -> bool {
        let is_near = |other| system.ahead_of(other).unsigned_abs() <= STEP_MS_MAX;
        if !is_near(self.last.0) {
            self.last = (system, now);
        }
        // The clock may have been ahead at startup, and the correction must arrive before the deletions start.
        let corrects_start =
            self.is_starting(now) && !is_witnessed && (system < self.first.0 || is_near(self.first.0));
        is_near(current) || corrects_start || now >= self.last.1 + PROBATION
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts on day 50. Each step is a minute since the start, and the day that the system clock shows then.
    fn days<const N: usize>(steps: [(u64, i64); N]) -> [i64; N] {
        let clock = |day: i64| ClockReading::showing(day * 86_400_000);
        let start = Instant::now();
        let mut current = 50;
        let mut lone = LoneClock::new(clock(current), start);
        steps.map(|(minute, day)| {
            if lone.accepts(clock(day), clock(current), false, start + Duration::from_secs(60 * minute)) {
                current = day;
            }
            current
        })
    }

    #[test]
    fn only_a_jump_that_lasts_ten_minutes_is_followed() {
        assert_eq!(days([(1, 99), (9, 50), (10, 99), (19, 99), (20, 99)]), [50, 50, 50, 50, 99]);
        assert_eq!(days([(20, 7), (29, 7), (30, 7)]), [50, 50, 7]);
    }

    #[test]
    fn a_clock_that_was_ahead_at_startup_is_corrected_immediately() {
        assert_eq!(days([(1, 7), (2, 50), (3, 7), (20, 50)]), [7, 50, 7, 7]);
    }
}
