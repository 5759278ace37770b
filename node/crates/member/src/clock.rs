//! The cluster's time, which never depends on one machine's clock (docs/decisions/0113). It jumps, also backward, if most
//! clocks do; callers that need monotonic time must handle that.

pub(crate) mod lone;
pub(crate) mod vote;

pub(crate) use banyan_program::internal::jump;

use banyan_model::Timestamp;
use banyan_program::internal::{ClockReading, has_node, system_ms};
use std::sync::atomic::{AtomicBool, Ordering};

/// A difference between two times from which one of them may come from a wrong clock, so that deletions wait.
pub(crate) const SUSPECT_MS: i64 = 3_600_000;

/// True if the clock of another machine has confirmed the time since its last jump.
static IS_WITNESSED: AtomicBool = AtomicBool::new(false);
/// True while the time is only what the clock of a single node showed at its recent start.
static IS_PROVISIONAL: AtomicBool = AtomicBool::new(false);

/// Returns the milliseconds since 1970, UTC, or 0 if the machine's clock is set to an earlier date.
pub fn now() -> Timestamp {
    Timestamp(banyan_program::clock::now_ms())
}

/// Returns this machine's own clock, for comparisons with other clocks.
pub fn system() -> Timestamp {
    Timestamp(system_ms())
}

/// Adopts a time that the clock of another machine has confirmed.
pub fn confirm(time: ClockReading) {
    IS_WITNESSED.store(true, Ordering::Release);
    time.confirm();
}

/// Adopts a time on a node that has no other members.
pub(crate) fn confirm_alone(time: ClockReading, is_provisional: bool) {
    if !ClockReading::confirmed().is_some_and(|current| current.agrees_with(time)) {
        IS_WITNESSED.store(false, Ordering::Release);
    }
    IS_PROVISIONAL.store(is_provisional, Ordering::Release);
    time.confirm();
}

/// Returns false from the start of a node until it has a confirmed time. Until then, its leaders must not serve.
pub(crate) fn is_confirmed() -> bool {
    ClockReading::confirmed().is_some() || !has_node()
}

pub(crate) fn is_witnessed() -> bool {
    IS_WITNESSED.load(Ordering::Acquire)
}

/// Returns true while a long downtime cannot be told from a clock that was wrong at startup.
pub(crate) fn is_provisional() -> bool {
    !is_confirmed() || IS_PROVISIONAL.load(Ordering::Acquire) && !is_witnessed()
}
