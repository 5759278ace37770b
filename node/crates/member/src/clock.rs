//! The node's wall clock. It may jump backward; callers that need monotonic time must handle that.

use banyan_model::Timestamp;

/// Returns the milliseconds since 1970, UTC, or 0 if the machine's clock is set to an earlier date.
pub fn now() -> Timestamp {
    Timestamp(banyan_program::clock::now_ms())
}
