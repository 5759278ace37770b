//! Errors of requests to the cluster.

use banyan_model::{ResponsePrimitive, StatusCode};
use banyan_proto::convert::ConversionError;
use std::time::Duration;

/// Failure to get a response from the cluster. A rejection by the resource tree is a response (`StatusCode`), not an
/// error.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// Too many requests are in flight, in this client or at the node. The request was not executed; retry later.
    #[error("busy, retry after {retry_after:?}")]
    Busy {
        /// Delay before a retry.
        retry_after: Duration,
    },
    /// No node was available to execute the request. The request was not executed; retry later.
    #[error("unavailable: {why}, retry after {retry_after:?}")]
    Unavailable {
        /// The reason, such as a missing cluster map, a missing leader or a timeout.
        why: &'static str,
        /// Delay before a retry.
        retry_after: Duration,
    },
    /// The request was sent and may still be executed. A new request may execute the operation twice.
    #[error("outcome unknown after {waited:?}")]
    OutcomeUnknown {
        /// Time since the request was sent.
        waited: Duration,
    },
    /// The node rejected the request before it reached the resource tree: the releases are incompatible, or the role
    /// lacks the permission.
    #[error("rejected by the node: {0}")]
    Refused(String),
    /// This release cannot decode the response. The request was executed.
    #[error("failed to decode the response")]
    Answer(#[from] ConversionError),
}

impl RequestError {
    /// Returns the response for the issuer.
    ///
    /// | error | status |
    /// | --- | --- |
    /// | `Busy`, `Unavailable` | SERVICE_UNAVAILABLE with a Retry-After: the request was not executed |
    /// | `OutcomeUnknown` | REQUEST_TIMEOUT: the request may still be executed; check before sending another |
    /// | `Refused`, `Answer` | INTERNAL_SERVER_ERROR |
    pub fn response(&self) -> ResponsePrimitive {
        let (status, info) = match self {
            RequestError::Busy { .. } => {
                (StatusCode::ServiceUnavailable, "too many requests in flight".to_owned())
            }
            RequestError::Unavailable { why, .. } => (StatusCode::ServiceUnavailable, (*why).to_owned()),
            RequestError::OutcomeUnknown { .. } => {
                (StatusCode::RequestTimeout, "request timed out but may still be executed".to_owned())
            }
            RequestError::Refused(_) | RequestError::Answer(_) => {
                (StatusCode::InternalServerError, String::new())
            }
        };
        let retry_after_ms =
            self.retry_after().map(|after| u32::try_from(after.as_millis()).unwrap_or(u32::MAX));
        ResponsePrimitive { info, retry_after_ms, ..ResponsePrimitive::status(status) }
    }

    /// Returns the delay after which the request can be retried without the risk of executing it twice, or `None` if a
    /// retry is never safe.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            RequestError::Busy { retry_after } | RequestError::Unavailable { retry_after, .. } => {
                Some(*retry_after)
            }
            RequestError::OutcomeUnknown { .. } | RequestError::Refused(_) | RequestError::Answer(_) => None,
        }
    }
}
