//! A connection with its socket. Reading and writing are concurrent, because a client that sends a lot before it reads
//! would otherwise deadlock with an edge that does the same.

use crate::protocol::Wire;
use banyan_net::{
    Stream,
    websocket::{self, HandshakeError},
};
use bytes::Buf;
use http::HeaderMap;
use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::timeout,
};

/// How long a client may go without reading any pending output.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the edge waits for a client to close its side of the connection.
const LINGER: Duration = Duration::from_secs(1);

pub(super) struct Link {
    stream: Box<dyn Stream>,
    pub(super) wire: Wire,
    /// Since when the client has not read any pending output, or `None` if nothing is pending.
    stuck_since: Option<Instant>,
}

impl Link {
    pub(super) fn new(stream: Box<dyn Stream>, wire: Wire) -> Link {
        Link { stream, wire, stuck_since: None }
    }

    /// Performs the WebSocket handshake if the first bytes request one. Otherwise they are MQTT, and stay in the
    /// buffer. `check` validates the handshake's headers.
    pub(super) async fn open(
        mut self,
        check: impl FnOnce(&HeaderMap) -> Result<(), String>,
    ) -> Result<Link, HandshakeError> {
        if !self.receive().await || !websocket::is_request(self.wire.input()) {
            return Ok(self);
        }
        let request = self.wire.input().split();
        let socket = websocket::accept_checked(self.stream, request, "mqtt", check).await?;
        Ok(Link { stream: Box::new(socket), ..self })
    }

    /// Reads more bytes. Returns false once the connection is closed.
    pub(super) async fn receive(&mut self) -> bool {
        poll_fn(|context| self.poll_receive(context)).await
    }

    pub(super) fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<bool> {
        let length = ready!(pin!(self.stream.read_buf(self.wire.input())).poll(context));
        Poll::Ready(length.is_ok_and(|length| length > 0))
    }

    /// Sends as much of the pending output as the client takes. Returns true if that has made room.
    pub(super) fn poll_send(&mut self, context: &mut Context<'_>, now: Instant) -> io::Result<bool> {
        if self.wire.output().is_empty() && self.stuck_since.is_none() {
            return Ok(false);
        }
        let was_full = !self.wire.has_room();
        self.stuck_since.get_or_insert(now);
        while !self.wire.output().is_empty() {
            match Pin::new(&mut self.stream).poll_write(context, self.wire.output())? {
                Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(length) => self.wire.output().advance(length),
                Poll::Pending => return Ok(was_full && self.wire.has_room()),
            }
            self.stuck_since = Some(now);
        }
        if Pin::new(&mut self.stream).poll_flush(context)?.is_ready() {
            self.stuck_since = None;
        }
        Ok(was_full)
    }

    /// Returns the time at which a client counts as lost because it does not read.
    pub(super) fn stuck_at(&self) -> Option<Instant> {
        self.stuck_since.map(|since| since + WRITE_TIMEOUT)
    }

    /// Sends the last responses, and waits for the client to close its side. Closing with unread bytes would reset the
    /// connection, and the client might lose the responses.
    pub(super) async fn end(mut self) {
        let ending = async {
            self.stream.write_all_buf(self.wire.output()).await?;
            self.stream.shutdown().await?;
            let mut rest = [0; 256];
            while self.stream.read(&mut rest).await? > 0 {}
            io::Result::Ok(())
        };
        // The connection closes in any case.
        let _ = timeout(LINGER, ending).await;
    }
}
