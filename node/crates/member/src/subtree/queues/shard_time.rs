//! The clock with which a leader timestamps its shard's commands. It follows the wall clock, but is monotonic.
//!
//! Watches resume at a time, so instances from before and after the start of a watch must have different times, even
//! while the wall clock is behind the shard (docs/decisions/0071).

use crate::clock;
use banyan_model::Timestamp;
use banyan_program::internal::uptime_ms;
use std::sync::{
    OnceLock,
    atomic::{AtomicI64, AtomicUsize, Ordering},
};

/// While the wall clock is behind, the shard's time advances by a millisecond at most this often, so that the wall clock
/// catches up under any load.
const STEP_EVERY_MS: u64 = 2;

pub(crate) struct ShardTime {
    /// The latest time that was applied or assigned to a command.
    newest: AtomicI64,
    /// Wall-clock time at which the shard's time was last advanced because the wall clock was behind.
    stepped_at: AtomicI64,
    /// The shard's time in the state.
    applied: AtomicI64,
    /// The shard's time when this replica started, or that of its first command.
    initial: OnceLock<Timestamp>,
    /// The number of [`ClockStamps`].
    repairs: AtomicUsize,
}

/// While this guard exists, commands get the wall clock's time, so that none undoes a repair that precedes it in the log.
pub(crate) struct ClockStamps<'a>(&'a ShardTime);

impl Drop for ClockStamps<'_> {
    fn drop(&mut self) {
        self.0.repairs.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Default for ShardTime {
    fn default() -> ShardTime {
        let never = || AtomicI64::new(i64::MIN);
        ShardTime {
            newest: never(),
            stepped_at: never(),
            applied: never(),
            initial: OnceLock::new(),
            repairs: AtomicUsize::new(0),
        }
    }
}

impl ShardTime {
    /// Returns the time for a command when the wall clock shows `now`.
    pub(crate) fn stamp(&self, Timestamp(now): Timestamp) -> Timestamp {
        if self.repairs.load(Ordering::Acquire) > 0 {
            return Timestamp(now);
        }
        let newest = self.newest.fetch_max(now, Ordering::AcqRel).max(now);
        // Another thread may have read the clock a millisecond later.
        let is_behind = newest.abs_diff(now) > 1;
        let step = |last: i64| (last.abs_diff(now) >= STEP_EVERY_MS).then_some(now);
        if is_behind && self.stepped_at.fetch_update(Ordering::AcqRel, Ordering::Acquire, step).is_ok() {
            return self.pass(Timestamp(newest));
        }
        Timestamp(newest)
    }

    /// Records the shard's time after a batch or a snapshot. Returns true if a repair has set it back.
    pub(crate) fn applied(&self, time: Timestamp) -> bool {
        self.start_from(time);
        let is_set_back = time.0 < self.applied.swap(time.0, Ordering::AcqRel);
        if is_set_back {
            self.newest.store(time.0, Ordering::Release);
        } else {
            self.reach(time);
        }
        is_set_back
    }

    /// Records the time before the first batch, which may already have commands that this process has stamped.
    pub(crate) fn start_from(&self, time: Timestamp) {
        if time.0 > i64::MIN {
            self.initial.get_or_init(|| time);
        }
    }

    /// Returns true if a single node has just started with a clock that is far beyond the shard's last entry.
    pub(crate) fn is_start_suspect(&self) -> bool {
        clock::is_provisional()
            && self.initial.get().is_some_and(|last| clock::now().0 - last.0 > clock::SUSPECT_MS)
    }

    /// Returns true if a deadline may have passed only because the clock was wrong at startup.
    pub(crate) fn is_deadline_suspect(&self, deadline_ms: i64) -> bool {
        self.is_start_suspect() && deadline_ms < clock::now().0 - uptime_ms()
    }

    /// Returns the milliseconds by which the next command would be later than `now`.
    pub(crate) fn ahead_ms(&self, now: Timestamp) -> u64 {
        self.newest.load(Ordering::Acquire).saturating_sub(now.0).max(0).cast_unsigned()
    }

    pub(crate) fn stamp_by_clock(&self) -> ClockStamps<'_> {
        self.repairs.fetch_add(1, Ordering::AcqRel);
        ClockStamps(self)
    }

    fn reach(&self, time: Timestamp) {
        self.newest.fetch_max(time.0, Ordering::AcqRel);
    }

    /// Ensures that all further commands are later than `time`, and returns the earliest time that they can have.
    pub(crate) fn pass(&self, time: Timestamp) -> Timestamp {
        let next = Timestamp(time.0.saturating_add(1));
        self.reach(next);
        next
    }

    /// Advances past the time of the last applied command, because the previous leader may have told a watch that all
    /// further instances are later.
    pub(crate) fn lead(&self) {
        self.pass(Timestamp(self.newest.load(Ordering::Acquire)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamps<const N: usize>(time: &ShardTime, clock: [i64; N]) -> [i64; N] {
        clock.map(|now| time.stamp(Timestamp(now)).0)
    }

    #[test]
    fn the_time_follows_a_correct_clock() {
        assert_eq!(stamps(&ShardTime::default(), [100, 100, 101, 100, 105]), [100, 100, 101, 101, 105]);
    }

    #[test]
    fn the_time_advances_at_half_speed_until_the_clock_catches_up() {
        let time = ShardTime::default();
        time.reach(Timestamp(104));
        let clock = [100, 100, 101, 102, 103, 104, 105, 106, 107, 108, 109];
        assert_eq!(stamps(&time, clock), [105, 105, 105, 106, 106, 107, 107, 107, 107, 108, 109]);
    }

    #[test]
    fn commands_after_the_start_of_a_watch_are_not_before_it_under_any_leader() {
        let [old, new] = [(); 2].map(|()| ShardTime::default());
        [&old, &new].iter().for_each(|time| time.reach(Timestamp(100)));
        assert_eq!(old.pass(Timestamp(100)), Timestamp(101));
        new.lead();
        assert_eq!((stamps(&old, [100]), stamps(&new, [100])), ([101], [101]));
    }
}
