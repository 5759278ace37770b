//! The reasons why a server has no result for a load.

use std::time::Duration;

/// The reason why a server has no result for a load.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Failure {
    /// A step of the load did not complete in time.
    #[error("timed out after {timeout:?} while {step}")]
    TimedOut { step: String, timeout: Duration },
    /// The server did not start, closed a connection, or sent a wrong packet.
    #[error("{0}")]
    Failed(String),
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::Failed(error.to_string())
    }
}

/// Runs a step of a load with a timeout. `step` completes the phrase "timed out while".
pub(super) async fn within<T>(
    timeout: Duration,
    step: &str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    // One task drives all connections. With Tokio's cooperative budget, it would poll most of them several times.
    match tokio::time::timeout(timeout, tokio::task::unconstrained(work)).await {
        Ok(Err(Failure::Failed(why))) => Err(Failure::Failed(format!("{why} while {step}"))),
        Ok(result) => result,
        Err(_) => Err(Failure::TimedOut { step: step.to_owned(), timeout }),
    }
}
