//! The sending side of a TCP connection.

use super::{Code, LinkError, Message, option};
use bytes::Bytes;
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU32, Ordering},
};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// The sending side of a connection.
pub(super) struct Connection {
    pub(super) number: u64,
    pub(super) address: SocketAddr,
    pub(super) end: CancellationToken,
    pub(super) frames: mpsc::Sender<Bytes>,
    /// The peer's Max-Message-Size.
    pub(super) message_bytes_max: AtomicU32,
}

impl Connection {
    pub(super) fn message_bytes_max(&self) -> usize {
        self.message_bytes_max.load(Ordering::Relaxed) as usize
    }

    /// Queues a message. If it exceeds the peer's limit, an error response is truncated, and another response is
    /// replaced by an error.
    pub(super) fn send(&self, message: &Message) -> Result<(), LinkError> {
        const TOO_LONG: &str = "the message exceeds the peer's Max-Message-Size";
        let frame = message.to_frame();
        if frame.len() <= self.message_bytes_max() {
            return self.send_frame(frame);
        }
        if message.code.is_method() {
            return Err(LinkError::Blocks(TOO_LONG));
        }
        let mut error = message.clone();
        if message.code.is_success() {
            error = Message::diagnostic(Code::INTERNAL_SERVER_ERROR, TOO_LONG);
            error.token = message.token.clone();
        }
        error.remove(option::CONTENT_FORMAT);
        let excess = error.to_frame().len().saturating_sub(self.message_bytes_max());
        let text = String::from_utf8_lossy(&error.payload);
        let end = text.floor_char_boundary(error.payload.len().saturating_sub(excess));
        error.payload = text[..end].to_owned().into();
        self.send_frame(error.to_frame())?;
        if message.code.is_success() { Err(LinkError::Blocks(TOO_LONG)) } else { Ok(()) }
    }

    fn send_frame(&self, frame: Bytes) -> Result<(), LinkError> {
        if self.end.is_cancelled() || self.frames.try_send(frame).is_err() {
            self.end.cancel();
            return Err(LinkError::Closed);
        }
        Ok(())
    }
}
