//! The parts that the MQTT clients of all workloads share.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::round_context::{RESPONSE_TIMEOUT, until_success};
use crate::cluster::Cluster;
use crate::mqtt::Session;

/// Delay before a client reconnects after a failure.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// The errors of a round's clients that no fault explains: unexpected packets and lost sessions.
#[derive(Clone, Default)]
pub(super) struct ProtocolErrors(Arc<Mutex<Vec<String>>>);

impl ProtocolErrors {
    /// Records the error if no fault explains it, and waits until the client may reconnect.
    pub(super) async fn back_off(&self, client_id: &str, error: io::Error) {
        if error.kind() == io::ErrorKind::InvalidData {
            let line = format!("{client_id}: {error}");
            let mut lines = self.0.lock();
            if !lines.contains(&line) {
                // The line is printed too, because the round may end with a timeout before the errors are checked.
                eprintln!("{line}");
                lines.push(line);
            }
        }
        sleep(RECONNECT_DELAY).await;
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let lines = self.0.lock();
        if lines.is_empty() { Ok(()) } else { Err(lines.join("\n")) }
    }
}

/// Returns the MQTT addresses of the edges.
pub(super) fn mqtt_edges(cluster: &Cluster) -> Vec<SocketAddr> {
    let address = |edge| cluster.mqtt(edge).parse().expect("an IP address with a port");
    (0..cluster.edges().len()).map(address).collect()
}

/// Returns the edges in the order in which the client with this number uses them.
pub(super) fn rotated(edges: &[SocketAddr], client: usize) -> Vec<SocketAddr> {
    let mut edges = edges.to_vec();
    let first = client % edges.len();
    edges.rotate_left(first);
    edges
}

/// Fails an operation after [`RESPONSE_TIMEOUT`].
pub(super) async fn in_time<T>(operation: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(RESPONSE_TIMEOUT, operation).await?
}

/// Deletes the persistent session of a client that has stopped.
pub(super) async fn delete_session(edge: SocketAddr, client_id: &str) {
    until_success("deleting an MQTT session", async || {
        in_time(Session::clean(client_id).connect(edge)).await.map_err(|error| error.to_string())
    })
    .await;
}
