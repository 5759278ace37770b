//! Reads the clocks of a node (docs/decisions/0113).

use crate::TransportError;
use banyan_program::internal::ClockReading;
use banyan_proto::v1::{ReplicasRequest, directory_client::DirectoryClient};
use std::{
    error::Error,
    time::{Duration, Instant},
};
use tokio::time::timeout;
use tonic::transport::Channel;

/// Timeout for connecting, and for a request. A reading is behind by at most this time.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A connection to one node. It stays open, because a machine with a wrong clock may reject every certificate.
#[derive(Debug, Default)]
pub struct RemoteClock {
    channel: Option<Channel>,
}

/// The clocks that a node has reported.
#[derive(Clone, Copy, Debug)]
pub struct NodeClocks {
    /// The clock of the node's machine.
    pub system: Option<ClockReading>,
    /// The time that the node uses.
    pub confirmed: Option<ClockReading>,
}

impl RemoteClock {
    /// Returns `None` if the node does not respond in time. Awaits `connect` only if there is no connection.
    pub async fn read(
        &mut self,
        connect: impl Future<Output = Result<Channel, TransportError>>,
    ) -> Option<NodeClocks> {
        self.try_read(connect)
            .await
            .map_err(|error| tracing::debug!(error, "cannot read a node's clock"))
            .ok()
    }

    async fn try_read(
        &mut self,
        connect: impl Future<Output = Result<Channel, TransportError>>,
    ) -> Result<NodeClocks, Box<dyn Error + Send + Sync>> {
        let channel = match self.channel.take() {
            Some(channel) => channel,
            None => timeout(TIMEOUT, connect).await??,
        };
        let mut node = DirectoryClient::new(channel.clone());
        let sent = Instant::now();
        let response =
            timeout(TIMEOUT, node.replicas(ReplicasRequest { clock_only: true })).await??.into_inner();
        self.channel = Some(channel);
        let reading = |now_ms: i64| (now_ms != 0).then(|| ClockReading::showing(now_ms));
        let clocks =
            NodeClocks { system: reading(response.clock_ms), confirmed: reading(response.confirmed_ms) };
        // The timeout does not fire if the response arrived while this process was paused.
        if sent.elapsed() > TIMEOUT { Err("the response is too old".into()) } else { Ok(clocks) }
    }
}
