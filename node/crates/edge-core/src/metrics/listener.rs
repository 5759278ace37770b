//! Counts handshake results and open connections.

use super::{GaugeGuard, RateLimitedLog};
use banyan_metrics::{Counter, Gauge, counters};
use banyan_net::{AcceptFuture, Channel, Stream, tls};
use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

/// Metrics of one listener.
#[derive(Debug)]
pub(super) struct Listener {
    pub(super) name: &'static str,
    pub(super) connections: Gauge,
    pub(super) handshakes: Handshakes,
    pub(super) log: RateLimitedLog,
}

/// The connection limit of one listener.
#[derive(Clone, Debug)]
pub(super) struct ConnectionLimit {
    pub(super) listener: &'static str,
    pub(super) max: usize,
    pub(super) reached: Counter,
}

counters! {
    /// Handshakes by result.
    pub(super) struct Handshakes {
        done = "done",
        failed = "failed",
        /// The peer disconnected or timed out.
        abandoned = "abandoned",
    }
}

/// A channel whose connections are counted.
#[derive(Debug)]
pub(super) struct CountingChannel {
    pub(super) channel: Arc<dyn Channel>,
    pub(super) listener: Arc<Listener>,
}

impl Channel for CountingChannel {
    fn shakes_hands(&self) -> bool {
        self.channel.shakes_hands()
    }

    fn accept(&self, socket: TcpStream, address: SocketAddr) -> AcceptFuture<'_> {
        Box::pin(async move {
            let Listener { name, connections, handshakes, log } = &*self.listener;
            let mut outcome = Outcome(&handshakes.abandoned);
            match self.channel.accept(socket, address).await {
                Ok((stream, peer)) => {
                    outcome.0 = &handshakes.done;
                    let counted = CountingStream { stream, _connection: GaugeGuard::of(connections.clone()) };
                    Ok((Box::new(counted) as Box<dyn Stream>, peer))
                }
                Err(failure) => {
                    outcome.0 = &handshakes.failed;
                    if let Some(why) = tls::certificate_rejection(&failure).filter(|why| log.allows(why)) {
                        tracing::warn!(listener = name, source = %address, why, "client certificate rejected");
                    }
                    Err(failure)
                }
            }
        })
    }
}

/// Counts a handshake's result when it is dropped.
struct Outcome<'a>(&'a Counter);

impl Drop for Outcome<'_> {
    fn drop(&mut self) {
        self.0.inc();
    }
}

struct CountingStream {
    stream: Box<dyn Stream>,
    _connection: GaugeGuard<Gauge>,
}

impl AsyncRead for CountingStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for CountingStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
