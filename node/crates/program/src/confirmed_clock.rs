//! The time that other machines have confirmed (docs/decisions/0113).
//!
//! A clock is represented by its distance from the monotonic clock, which changes only when the clock jumps. Once a time is
//! confirmed, [`clock`](crate::clock) returns the system clock only while the two agree. Like the system clock, the state is
//! shared by the whole process.

use crate::clock;
use std::{
    sync::{
        LazyLock,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{sync::Notify, time::sleep};

/// Clocks of different machines agree if they differ by no more than this.
const TOLERANCE_MS: u64 = 1_000;
/// A larger step of the system clock is a jump, which needs a new confirmation.
const STEP_MS_MAX: u64 = 250;
/// Interval at which the system clock is checked for jumps.
const TICK: Duration = Duration::from_millis(100);
/// Maximum number of ticks between two comparisons with other machines.
const TICKS_MAX: u32 = 50;
const UNCONFIRMED: i64 = i64::MIN;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);
static CONFIRMED: AtomicI64 = AtomicI64::new(UNCONFIRMED);
static HAS_NODE: AtomicBool = AtomicBool::new(false);
static JUMPS: Notify = Notify::const_new();

/// A reading of a wall clock, which the monotonic clock continues. A clock that is ahead compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClockReading {
    /// The clock's time at `START`.
    origin_ms: i64,
}

impl ClockReading {
    /// Returns the clock that shows this time now.
    pub fn showing(now_ms: i64) -> ClockReading {
        ClockReading { origin_ms: now_ms.max(0) - uptime_ms() }
    }

    /// Reads the system clock.
    pub fn system() -> ClockReading {
        ClockReading::showing(system_ms())
    }

    /// Returns the confirmed clock, if there is one.
    pub fn confirmed() -> Option<ClockReading> {
        let origin_ms = CONFIRMED.load(Ordering::Acquire);
        (origin_ms != UNCONFIRMED).then_some(ClockReading { origin_ms })
    }

    /// Makes this clock the time of the process.
    pub fn confirm(self) {
        if CONFIRMED.swap(self.origin_ms, Ordering::AcqRel).abs_diff(self.origin_ms) > TOLERANCE_MS {
            JUMPS.notify_waiters();
        }
    }

    /// Returns the time that the clock shows now.
    pub fn now_ms(self) -> i64 {
        self.origin_ms.saturating_add(uptime_ms())
    }

    /// Returns the milliseconds by which this clock is ahead of another one.
    pub fn ahead_of(self, other: ClockReading) -> i64 {
        self.origin_ms.saturating_sub(other.origin_ms)
    }

    /// Returns true if the clocks differ by at most a second.
    pub fn agrees_with(self, other: ClockReading) -> bool {
        self.ahead_of(other).unsigned_abs() <= TOLERANCE_MS
    }

    /// Waits until the system clock has jumped away from this reading.
    pub async fn system_jump(self) {
        while ClockReading::system().ahead_of(self).unsigned_abs() <= STEP_MS_MAX {
            sleep(TICK).await;
        }
    }
}

/// Returns the system clock in Unix milliseconds, whether or not it is correct.
pub fn system_ms() -> i64 {
    clock::millis(clock::system())
}

/// Returns the whole seconds by which the system clock is ahead of the time that the process uses.
pub fn system_offset_seconds() -> i64 {
    ClockReading::confirmed().map_or(0, |confirmed| ClockReading::system().ahead_of(confirmed) / 1_000)
}

/// Records that a node in this process confirms the time.
pub fn register_node() {
    HAS_NODE.store(true, Ordering::Release);
}

/// Returns true if a node in this process confirms the time.
pub fn has_node() -> bool {
    HAS_NODE.load(Ordering::Acquire)
}

/// Resolves when the confirmed time has jumped since this call, which makes earlier delays wrong.
pub fn jump() -> impl Future<Output = ()> {
    JUMPS.notified()
}

/// Replaces a reading of the system clock that the confirmed time contradicts.
pub(crate) fn corrected(system: Duration) -> Duration {
    match ClockReading::confirmed().map(ClockReading::now_ms) {
        Some(now_ms) if now_ms.abs_diff(clock::millis(system)) > STEP_MS_MAX => {
            Duration::from_millis(now_ms.max(0).cast_unsigned())
        }
        _ => system,
    }
}

/// The schedule of comparisons with other machines. They are frequent after a jump of the system clock, because the other
/// clocks may be about to jump too.
#[derive(Debug)]
pub struct ComparisonSchedule {
    system: ClockReading,
    ticks: u32,
    was_wrong: bool,
}

impl Default for ComparisonSchedule {
    fn default() -> ComparisonSchedule {
        ComparisonSchedule { system: ClockReading::system(), ticks: 1, was_wrong: false }
    }
}

impl ComparisonSchedule {
    /// Waits until the next comparison is due. Logs when the system clock has been ignored for a second.
    pub async fn wait(&mut self) {
        let ignored_for = ClockReading::confirmed().filter(|confirmed| !confirmed.agrees_with(self.system));
        match ignored_for {
            Some(confirmed) if !self.was_wrong && TICK * self.ticks > Duration::from_secs(1) => {
                self.was_wrong = true;
                let ahead_s = self.system.ahead_of(confirmed) / 1_000;
                tracing::warn!(
                    ahead_s,
                    "ignoring the system clock, which no other clock confirms; synchronize it"
                );
            }
            None if std::mem::take(&mut self.was_wrong) => tracing::info!("using the system clock again"),
            _ => {}
        }
        tokio::select! {
            () = sleep(TICK * self.ticks) => self.ticks = (2 * self.ticks).min(TICKS_MAX),
            () = self.system.system_jump() => {
                self.ticks = 1;
                self.system = ClockReading::system();
            }
        }
    }
}

/// Returns the milliseconds since the process first read its clock.
pub fn uptime_ms() -> i64 {
    clock::millis(START.elapsed())
}
