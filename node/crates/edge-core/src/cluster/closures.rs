//! Polls the key group for revoked keys and tokens, and closes everything that uses them at this edge.
//!
//! The leader holds a poll for at most half a second, so the edge detects a leader that was deposed without knowing it
//! early enough for a revocation to take effect within a second.

use crate::metrics::Metrics;
use banyan_client::{Client, keys::Closures};
use futures_util::future::{BoxFuture, join_all};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::debug;

const HOLD: Duration = Duration::from_millis(500);
/// Time that a response may take beyond [`HOLD`].
const SLACK: Duration = Duration::from_secs(1);
/// Minimum interval between polls.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// Sessions, logins or tokens of this edge that the cluster may revoke.
pub trait Revocable: Send + Sync {
    /// Closes whatever was revoked. All revocations are known up to `asked_at`, the time of the query.
    fn apply<'a>(&'a self, asked_at: Instant, closures: &'a Closures) -> BoxFuture<'a, ()>;
}

/// Applies revocations until the edge stops.
pub async fn follow(
    client: Client,
    targets: Vec<Arc<dyn Revocable>>,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
) {
    let mut last_number = 0;
    let following = async {
        loop {
            let asked_at = Instant::now();
            match client.closures(last_number, HOLD, asked_at + HOLD + SLACK).await {
                Ok(closures) => {
                    last_number = closures.number;
                    metrics.closures.inc_by(closures.closed.len() as u64);
                    apply_to_all(&targets, asked_at, &closures).await;
                    metrics.record_revocation_update();
                }
                Err(failure) => debug!(%failure, "failed to fetch revocations; retrying"),
            }
            sleep_until(asked_at + POLL_INTERVAL_MIN).await;
        }
    };
    stop.run_until_cancelled(following).await;
}

/// Applies revocations to all targets concurrently, so that a target that has to query the cluster delays no other.
async fn apply_to_all(targets: &[Arc<dyn Revocable>], asked_at: Instant, closures: &Closures) {
    join_all(targets.iter().map(|target| target.apply(asked_at, closures))).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{FutureExt, future::pending};
    use std::sync::atomic::{AtomicBool, Ordering};

    struct Waiting;

    impl Revocable for Waiting {
        fn apply<'a>(&'a self, _: Instant, _: &'a Closures) -> BoxFuture<'a, ()> {
            Box::pin(pending())
        }
    }

    #[derive(Default)]
    struct Quick(AtomicBool);

    impl Revocable for Quick {
        fn apply<'a>(&'a self, _: Instant, _: &'a Closures) -> BoxFuture<'a, ()> {
            Box::pin(async { self.0.store(true, Ordering::Relaxed) })
        }
    }

    #[test]
    fn a_target_that_waits_delays_no_other() {
        let quick = Arc::new(Quick::default());
        let targets: [Arc<dyn Revocable>; 2] = [Arc::new(Waiting), quick.clone()];
        let closures = Closures { number: 1, closed: Vec::new(), everything: true };
        assert!(apply_to_all(&targets, Instant::now(), &closures).now_or_never().is_none());
        assert!(quick.0.load(Ordering::Relaxed));
    }
}
