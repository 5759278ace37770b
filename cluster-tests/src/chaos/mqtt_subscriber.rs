//! An MQTT subscriber. With a persistent session, it moves to the next edge every few seconds, and leaves in the middle
//! of a delivery.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::{sleep, timeout};

use super::delivery_log::DeliveryLog;
use super::mqtt_clients::ProtocolErrors;
use super::round_context::{OPENS_WITHIN, is_running};
use crate::mqtt::{QoS, Session};

/// Maximum time for which the client stays offline after it leaves an edge.
const AWAY_MAX: Duration = Duration::from_secs(2);
/// Time for which a client that is about to leave waits for a message.
const QUIET: Duration = Duration::from_secs(1);

/// A client with one subscription.
pub(super) struct MqttSubscriber {
    pub(super) session: Session,
    pub(super) filter: String,
    pub(super) qos: QoS,
    pub(super) log: DeliveryLog,
    pub(super) errors: ProtocolErrors,
    pub(super) rng: StdRng,
    /// Once this flag is set, the client stays at its edge.
    pub(super) stop: Arc<AtomicBool>,
}

impl MqttSubscriber {
    /// Receives messages until the task is aborted.
    pub(super) async fn run(mut self, edges: Vec<SocketAddr>) {
        let mut _abandoned = None;
        for &edge in edges.iter().cycle() {
            let result = self.receive_at(edge).await;
            let socket = self.session.detach();
            if !self.session.is_persistent() {
                self.log.close();
            }
            match result {
                // The next connection takes over from a socket that is still open.
                Ok(()) if self.rng.random_ratio(1, 3) => _abandoned = socket,
                Ok(()) => {
                    drop(socket);
                    sleep(AWAY_MAX.mul_f64(self.rng.random())).await;
                }
                Err(error) => self.errors.back_off(self.session.client_id(), error).await,
            }
        }
    }

    /// Receives messages until the connection breaks or the client leaves.
    async fn receive_at(&mut self, edge: SocketAddr) -> io::Result<()> {
        let is_new = !self.log.is_open();
        timeout(OPENS_WITHIN, self.session.connect(edge)).await??;
        if is_new {
            timeout(OPENS_WITHIN, self.session.subscribe(&self.filter, self.qos)).await??;
            self.log.open();
        } else {
            self.log.resume();
        }
        // A new session leaves at its first message, before the server has seen any acknowledgement.
        let stay_ms = if is_new { 0 } else { self.rng.random_range(1_000..8_000) };
        let leaves_at = Instant::now() + Duration::from_millis(stay_ms);
        loop {
            let received = timeout(QUIET, self.session.receive()).await.ok().transpose()?;
            let is_leaving = self.session.is_persistent()
                && (is_new || Instant::now() >= leaves_at && is_running(&self.stop));
            // A client that leaves never sends the acknowledgement. If it has not processed the message, the server
            // must deliver the message again. If it has, the retransmission must have the same packet identifier.
            if let Some(delivery) = received.filter(|_| !is_leaving || self.rng.random()) {
                self.session.accept(&delivery)?;
                self.log.record(delivery.topic, delivery.payload);
            }
            if is_leaving {
                return Ok(());
            }
        }
    }
}
