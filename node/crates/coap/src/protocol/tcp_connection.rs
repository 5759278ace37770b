//! The sending side of a TCP connection.

use super::LinkError;
use bytes::Bytes;
use std::net::SocketAddr;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// The sending side of a connection.
pub(super) struct Connection {
    pub(super) number: u64,
    pub(super) address: SocketAddr,
    pub(super) end: CancellationToken,
    pub(super) frames: mpsc::Sender<Bytes>,
}

impl Connection {
    pub(super) fn send(&self, frame: Bytes) -> Result<(), LinkError> {
        if self.end.is_cancelled() || self.frames.try_send(frame).is_err() {
            self.end.cancel();
            return Err(LinkError::Closed);
        }
        Ok(())
    }
}
