//! The wall clock as the node's modules read it. It may go back, and callers that cannot accept that must handle it.

use banyan_model::Timestamp;

/// Returns the milliseconds since 1970, UTC, or 0 if the machine's clock is set to an earlier date.
pub fn now() -> Timestamp {
    Timestamp(banyan_program::clock::now_ms())
}
