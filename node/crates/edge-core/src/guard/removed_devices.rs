//! Disables the credentials of removed devices that are listed in the settings or the `--credentials` file, for the
//! data protocols (docs/decisions/0086).
//!
//! Requests with a listed credential do not query the cluster. Instead, a task follows the status of the devices that the list
//! names and rebuilds the list when one changes, which also closes the connections of a removed device. While the cluster is
//! unreachable, the last known status applies.

use super::Guard;
use banyan_client::{RequestError, keys::Closure};
use banyan_model::{Scl, security::M2mNodeId};
use futures_util::{StreamExt, stream};
use std::{
    collections::{HashMap, HashSet},
    error::Error,
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep_until};
use tracing::{debug, warn};

/// Time for which the cluster holds a query for revocations.
const HOLD: Duration = Duration::from_millis(500);
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Minimum interval between rounds.
const ROUND_MIN: Duration = Duration::from_millis(100);
/// Interval at which the status of removed devices is queried again, because only the registry reports that a device
/// was added back.
const RECHECK_EVERY: Duration = Duration::from_secs(5);
/// Maximum number of status queries in one round, so that a long list does not delay revocations.
const QUERIES_MAX: usize = 1_024;
const CONCURRENT_MAX: usize = 32;

/// The status of the devices that have listed credentials, by their IDs.
#[derive(Default)]
struct ListedDevices {
    /// Number of the latest known revocation; initially 0.
    last_closure: u64,
    /// The devices, by the M2M node whose revocation signals a change of their status.
    by_node: HashMap<M2mNodeId, String>,
    /// The devices whose status must be queried, the most urgent last.
    due: Vec<String>,
    removed: HashSet<String>,
    rechecked_at: Option<Instant>,
}

impl Guard {
    /// Follows the removal of devices until the future is dropped. The edge calls it after [`Guard::open`].
    pub async fn follow_removals(self: Arc<Self>, scl: Scl) {
        let mut config = self.credentials();
        let mut ids = config.borrow_and_update().listed_devices(&scl);
        let mut devices = ListedDevices { due: ids.iter().cloned().collect(), ..ListedDevices::default() };
        loop {
            let started_at = Instant::now();
            if config.has_changed().unwrap_or_default() {
                let current = config.borrow_and_update().listed_devices(&scl);
                devices.due.extend(current.difference(&ids).cloned());
                devices.by_node.retain(|_, id| current.contains(id));
                devices.removed.retain(|id| current.contains(id));
                ids = current;
            }
            // A gateway has no key group.
            let has_keys = self.client.map().borrow().as_ref().is_some_and(|map| map.keys.is_some());
            if has_keys && !ids.is_empty() {
                if let Err(failure) = self.update(&mut devices).await {
                    debug!(%failure, "failed to query the status of listed devices; retrying");
                }
                self.withhold(&devices.removed, &scl);
            }
            sleep_until(started_at + ROUND_MIN).await;
        }
    }

    /// Waits briefly for revocations, and queries the devices whose status may have changed.
    async fn update(&self, devices: &mut ListedDevices) -> Result<(), RequestError> {
        let hold = if devices.due.is_empty() { HOLD } else { Duration::ZERO };
        let closures =
            self.client.closures(devices.last_closure, hold, Instant::now() + QUERY_TIMEOUT).await?;
        devices.last_closure = closures.number;
        if closures.everything {
            devices.due.extend(devices.by_node.drain().map(|(_, id)| id));
        }
        if devices.due.is_empty() && devices.rechecked_at.is_none_or(|at| at.elapsed() >= RECHECK_EVERY) {
            devices.rechecked_at = Some(Instant::now());
            devices.due.extend(devices.removed.iter().cloned());
        }
        for closure in &closures.closed {
            if let Closure::Node(node) = closure {
                devices.due.extend(devices.by_node.remove(node));
            }
        }

        let batch = devices.due.split_off(devices.due.len().saturating_sub(QUERIES_MAX));
        let deadline = Instant::now() + QUERY_TIMEOUT;
        let query = |id: String| async move { (self.client.device_status(&id, deadline).await, id) };
        let mut responses = stream::iter(batch.into_iter().rev()).map(query).buffer_unordered(CONCURRENT_MAX);
        let mut result = Ok(());
        while let Some((status, id)) = responses.next().await {
            match status {
                Ok(status) => {
                    if status.is_removed {
                        devices.removed.insert(id.clone());
                    } else {
                        devices.removed.remove(&id);
                    }
                    devices.by_node.insert(status.node, id);
                }
                Err(failure) => {
                    devices.due.push(id);
                    result = Err(failure);
                }
            }
        }
        result
    }

    /// Rebuilds the listed credentials if the removed devices have changed.
    fn withhold(&self, removed: &HashSet<String>, scl: &Scl) {
        let mut withheld = self.removed_devices.lock();
        let Some(identity) = self.identity.get().filter(|_| *withheld != *removed) else { return };
        withheld.clone_from(removed);
        let config = Arc::clone(&self.reloaded.borrow());
        match self.listed(&config.without_devices(removed, scl), scl) {
            Ok(listed) => drop(identity.listed.send_replace(Arc::new(listed))),
            Err(error) => {
                warn!(error = &error as &dyn Error, "failed to disable the credentials of removed devices")
            }
        }
    }
}
