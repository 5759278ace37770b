//! Charges the bytes of an incomplete WebSocket message to the edge's memory budget for bodies.

use banyan_net::{Budget, Share, Stream};
use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::Instant,
};

/// Size of a client's control frame without its payload.
const CONTROL_HEADER_BYTES: usize = 6;

/// A stream whose reads fail with [`io::ErrorKind::OutOfMemory`] if the budget is exhausted.
pub(super) struct Metered {
    stream: Box<dyn Stream>,
    budget: Budget,
    share: Share,
    /// The bytes that were read since the end of the last message.
    unfinished: usize,
    /// When the first of those bytes arrived.
    since: Instant,
}

impl Metered {
    pub(super) fn new(stream: Box<dyn Stream>, budget: Budget) -> Metered {
        Metered { stream, budget, share: Share::default(), unfinished: 0, since: Instant::now() }
    }

    /// Records that a message is complete, and returns the memory that it uses.
    pub(super) fn end_message(&mut self) -> Share {
        self.unfinished = 0;
        std::mem::take(&mut self.share)
    }

    /// Records that a ping or pong is complete. It may have interrupted a message.
    pub(super) fn discount_control_frame(&mut self, payload_bytes: usize) {
        self.unfinished = self.unfinished.saturating_sub(CONTROL_HEADER_BYTES + payload_bytes);
        if self.unfinished == 0 {
            self.share = Share::default();
        }
    }

    /// Returns true if a message has been incomplete for longer than `limit`.
    pub(super) fn is_incomplete_for(&self, limit: Duration) -> bool {
        self.unfinished > 0 && self.since.elapsed() > limit
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
        if this.unfinished == 0 {
            this.since = Instant::now();
        }
        this.unfinished += buffer.filled().len() - before;
        let reserved = this.budget.grow(&mut this.share, this.unfinished);
        Poll::Ready(reserved.map_err(|error| io::Error::new(io::ErrorKind::OutOfMemory, error.info)))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}
