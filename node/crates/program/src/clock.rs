//! The wall clock. Callers that need monotonic time must handle backward jumps.
//!
//! Other code does not read the system clock directly; `node/tests/house.rs` lists the few exceptions.

use crate::confirmed_clock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Returns the time since the Unix epoch, or zero if the system clock is set to an earlier date. In a process that runs a
/// node or an edge, the cluster's time replaces a wrong system clock.
pub fn since_1970() -> Duration {
    confirmed_clock::corrected(system())
}

/// Returns [`since_1970`] in milliseconds.
pub fn now_ms() -> i64 {
    millis(since_1970())
}

pub(crate) fn system() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

pub(crate) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
