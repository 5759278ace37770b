//! The wall clock. Callers that need monotonic time must handle backward jumps.
//!
//! Other code does not read the system clock directly; `node/tests/house.rs` lists the few exceptions.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Returns the time since the Unix epoch, or zero if the system clock is set to an earlier date.
pub fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns [`since_1970`] in milliseconds.
pub fn now_ms() -> i64 {
    i64::try_from(since_1970().as_millis()).unwrap_or(i64::MAX)
}
