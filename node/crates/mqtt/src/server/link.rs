//! A connection with its socket. Reading and writing are concurrent, because a client that sends a lot before it reads
//! would otherwise deadlock with an edge that does the same.

use crate::protocol::Connection;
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
    pub(super) connection: Connection,
    /// Since when the client has not read any pending output, or `None` if nothing is pending.
    stuck_since: Option<Instant>,
}

impl Link {
    pub(super) fn new(stream: Box<dyn Stream>, connection: Connection) -> Link {
        Link { stream, connection, stuck_since: None }
    }

    /// Performs the WebSocket handshake if the first bytes request one. Otherwise they are MQTT, and stay in the
    /// buffer. `check` validates the handshake's headers.
    pub(super) async fn open(
        mut self,
        check: impl FnOnce(&HeaderMap) -> Result<(), String>,
    ) -> Result<Link, HandshakeError> {
        if !self.exchange(true).await || !websocket::is_request(self.connection.input()) {
            return Ok(self);
        }
        let request = self.connection.input().split();
        let socket = websocket::accept_checked(self.stream, request, "mqtt", check).await?;
        Ok(Link { stream: Box::new(socket), ..self })
    }

    /// Sends pending output, or reads more bytes if `is_reading`. Returns false once the connection is closed.
    pub(super) async fn exchange(&mut self, is_reading: bool) -> bool {
        poll_fn(|context| self.poll_exchange(context, is_reading)).await
    }

    fn poll_exchange(&mut self, context: &mut Context<'_>, is_reading: bool) -> Poll<bool> {
        let has_output = !self.connection.output().is_empty() || self.stuck_since.is_some();
        if has_output && let Poll::Ready(sent) = self.poll_send(context) {
            return Poll::Ready(sent.is_ok());
        }
        if !is_reading {
            return Poll::Pending;
        }
        let length = ready!(pin!(self.stream.read_buf(self.connection.input())).poll(context));
        Poll::Ready(length.is_ok_and(|length| length > 0))
    }

    /// Sends everything.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stuck_since.get_or_insert_with(Instant::now);
        while !self.connection.output().is_empty() {
            let length = ready!(Pin::new(&mut self.stream).poll_write(context, self.connection.output()))?;
            if length == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.connection.output().advance(length);
            self.stuck_since = Some(Instant::now());
        }
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.stuck_since = None;
        Poll::Ready(Ok(()))
    }

    /// Returns the time at which a client counts as lost because it does not read.
    pub(super) fn stuck_at(&self) -> Option<Instant> {
        self.stuck_since.map(|since| since + WRITE_TIMEOUT)
    }

    /// Sends the last responses, and waits for the client to close its side. Closing with unread bytes would reset the
    /// connection, and the client might lose the responses.
    pub(super) async fn end(mut self) {
        let ending = async {
            self.stream.write_all_buf(self.connection.output()).await?;
            self.stream.shutdown().await?;
            let mut rest = [0; 256];
            while self.stream.read(&mut rest).await? > 0 {}
            io::Result::Ok(())
        };
        // The connection closes in any case.
        let _ = timeout(LINGER, ending).await;
    }
}
