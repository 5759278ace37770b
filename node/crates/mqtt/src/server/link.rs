//! A connection with its socket. Octets go both ways at once: a client that sends a lot before it reads would wait forever for
//! an edge that does the same.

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

/// Time for a client to take some of what it is sent.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for a client to close its side of a connection that has ended.
const LINGER: Duration = Duration::from_secs(1);

pub(super) struct Link {
    stream: Box<dyn Stream>,
    pub(super) connection: Connection,
    /// Time since which the client has taken nothing of what is waiting for it; `None`: nothing is waiting.
    stuck_since: Option<Instant>,
}

impl Link {
    pub(super) fn new(stream: Box<dyn Stream>, connection: Connection) -> Link {
        Link { stream, connection, stuck_since: None }
    }

    /// Opens the WebSocket, if the first octets ask for one. Otherwise they are of MQTT, and remain. `check` decides on the
    /// headers of the handshake.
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

    /// Sends what is waiting, or reads more octets if they are wanted. Returns false at the end of the connection.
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

    /// Sends the last answers, and waits for the client to close its side: unread octets would reset the connection, and it
    /// might lose them.
    pub(super) async fn end(mut self) {
        let ending = async {
            self.stream.write_all_buf(self.connection.output()).await?;
            self.stream.shutdown().await?;
            let mut rest = [0; 256];
            while self.stream.read(&mut rest).await? > 0 {}
            io::Result::Ok(())
        };
        // It is over in any case.
        let _ = timeout(LINGER, ending).await;
    }
}
