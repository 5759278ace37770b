//! Maps an HTTP status to a delivery outcome. Used by edges, and by nodes for results from edges of earlier releases.

use crate::v1::{DeliveryOutcome, DeliveryResult};

/// Returns the outcome for an HTTP status, where 0 means no response (docs/standard/sources.md D-17).
pub fn outcome_of_http(status: u32) -> DeliveryOutcome {
    match status {
        0 => DeliveryOutcome::NotReached,
        200..=299 => DeliveryOutcome::Accepted,
        401 | 403 | 404 => DeliveryOutcome::RefusedForGood,
        410 => DeliveryOutcome::Gone,
        _ => DeliveryOutcome::RefusedForNow,
    }
}

/// Returns the outcome of a delivery. Edges of earlier releases report only the HTTP status.
pub fn outcome(result: &DeliveryResult) -> DeliveryOutcome {
    match result.outcome() {
        DeliveryOutcome::Unspecified => outcome_of_http(result.http_status),
        outcome => outcome,
    }
}
