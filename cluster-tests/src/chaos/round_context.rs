//! The common parts of a round's workloads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;

use super::mqtt_clients::ProtocolErrors;
use crate::body;
use crate::cluster::Cluster;
use crate::device::Device;
use crate::oracle::{Answer, judge};
use crate::repeat::Seed;

/// Response timeout, shorter than the edge's own deadline. A request that hangs in a frozen node then has an unknown
/// outcome while its client continues, which makes the history harder to linearize.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for connecting and subscribing.
pub(super) const OPENS_WITHIN: Duration = Duration::from_secs(10);
/// Timeout, after the last fault, for everything to be available through every edge.
pub const SERVES_WITHIN: Duration = Duration::from_secs(30);

/// One round, with its own resource names and a common origin for all timestamps.
pub(super) struct RoundContext<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) seed: &'a Seed,
    pub(super) round: u64,
    pub(super) start: Instant,
    pub(super) stop: Arc<AtomicBool>,
    pub(super) mqtt_errors: ProtocolErrors,
}

impl RoundContext<'_> {
    /// Returns the path of an application of this round.
    pub(super) fn application(&self, name: &str) -> String {
        format!("/m2m/applications/r{}-{name}", self.round)
    }

    /// Returns a device with a short timeout.
    pub(super) fn device(&self, from: &str) -> Device {
        self.cluster.device(from).with_timeout(RESPONSE_TIMEOUT)
    }

    pub(super) fn rng(&self, caller: u64) -> StdRng {
        self.seed.rng(self.round << 16 | caller)
    }

    /// Registers an application on which `owner`, or the application itself, has all permissions.
    pub(super) async fn register(&self, name: &str, owner: Option<&str>, right: Option<&str>) -> String {
        let path = self.application(name);
        let id = path.rsplit('/').next().unwrap_or_default();
        let application = body::application(id, right);
        create(&mut self.cluster.device(owner.unwrap_or(&path)), "/m2m/applications", &application).await;
        path
    }
}

/// Creates a resource while no fault is active, retrying until the request succeeds.
pub(super) async fn create(device: &mut Device, collection: &str, xml: &str) {
    until_success(&format!("CREATE in {collection}"), async || {
        let reply = device.create(collection, xml).await;
        match judge(&reply) {
            // 409 means that an earlier attempt succeeded but its response was lost.
            Answer::Acknowledged | Answer::Refused(409) => Ok(()),
            answer => {
                device.switch_edge();
                Err(format!("{answer:?} {reply:?}"))
            }
        }
    })
    .await;
}

/// Retries an operation until it succeeds.
///
/// # Panics
/// The operation does not succeed within [`SERVES_WITHIN`].
pub(super) async fn until_success<T>(what: &str, mut ask: impl AsyncFnMut() -> Result<T, String>) -> T {
    let until = Instant::now() + SERVES_WITHIN;
    loop {
        match ask().await {
            Ok(value) => return value,
            Err(why) => {
                assert!(Instant::now() < until, "{what} did not succeed within {SERVES_WITHIN:?}: {why}")
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Repeats a check until it passes or the time is up, and returns its last result.
pub(super) async fn poll_until<T>(
    until: Instant,
    mut check: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, String> {
    loop {
        let result = check().await;
        if result.is_ok() || Instant::now() > until {
            return result;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

pub(super) fn is_running(stop: &AtomicBool) -> bool {
    !stop.load(Ordering::Relaxed)
}
