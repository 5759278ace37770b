//! Accepts TCP connections for any protocol, enforces per-source limits, and drains the connections on shutdown.
//!
//! A connection that exceeds a per-source limit is reset before any work is done for it.

use crate::{
    Drain, Rates, RefusalCounters, Source,
    slots::{SlotGuard, Slots},
    source::{SourceLimit, SourcePermit},
};
use banyan_metrics::Counter;
use std::{convert::Infallible, io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    task::{JoinError, JoinSet},
    time::{Instant, sleep, timeout},
};
use tracing::{debug, error, warn};

/// The kernel would buffer megabytes for each client that does not read. They count toward a container's memory limit, but
/// not toward the edge's budget. Data in flight is not limited, so distant clients keep their throughput.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 64 << 10;

/// Minimum time between two warnings that a listener is full.
const FULL_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Connection limits of a port.
#[derive(Clone, Debug)]
pub struct Acceptor {
    /// Maximum number of concurrent connections. Further connections wait in the kernel's backlog, unless one tenant
    /// has several connections, which another tenant may then displace.
    pub connections_max: usize,
    /// Maximum number of concurrent connections per source (IPv4 address, IPv6 /64). Further connections are reset. 0
    /// disables the limit.
    pub source_connections_max: usize,
    /// Maximum number of connections per source that have not sent their first request yet. 0 disables the limit.
    pub source_half_open_max: usize,
    /// Maximum handshakes per second per network (IPv4 /24, IPv6 /64), with bursts of twice as many. 0 disables the
    /// limit.
    pub handshakes_per_second: u32,
    /// Timeout for draining the connections after the port closes.
    pub drain_timeout: Duration,
    /// Counters for the connections that the limits reject.
    pub refused: Arc<RefusalCounters>,
}

/// How an edge observes and drains a listener. The fields of [`Acceptor`] are released, so they cannot include this.
#[derive(Clone, Debug, Default)]
pub struct ListenerControl {
    /// The name of the listener's setting.
    pub setting: &'static str,
    /// Closes the listener and its connections before the edge stops.
    pub drain: Drain,
    /// Counts the connections that have reached or exceeded `connections_max`.
    pub full: Counter,
}

/// A connection that was accepted, before its handshake.
#[derive(Debug)]
pub struct NewConnection {
    /// The socket.
    pub socket: TcpStream,
    /// Address of the peer.
    pub address: SocketAddr,
    /// Drop this guard once the peer has sent its first request.
    pub half_open: HalfOpen,
}

/// A permit that counts toward a source's limit of half-open connections.
#[derive(Debug)]
pub struct HalfOpen(#[allow(dead_code, reason = "counts until it is dropped")] SourcePermit);

impl Acceptor {
    /// Runs `connection` for each accepted connection until `stop` resolves. Then calls `stopping` and drains the
    /// remaining connections.
    pub async fn serve<F: Future<Output = ()> + Send + 'static>(
        self,
        listener: TcpListener,
        stop: impl Future<Output = ()>,
        stopping: impl FnOnce(),
        connection: impl Fn(NewConnection) -> F,
    ) {
        ListenerControl::default().serve(self, listener, stop, stopping, connection).await;
    }
}

impl ListenerControl {
    /// Like [`Acceptor::serve`], and takes part in the drain.
    pub async fn serve<F: Future<Output = ()> + Send + 'static>(
        self,
        acceptor: Acceptor,
        listener: TcpListener,
        stop: impl Future<Output = ()>,
        stopping: impl FnOnce(),
        connection: impl Fn(NewConnection) -> F,
    ) {
        let mut connections = JoinSet::new();
        let slots = Slots::new(acceptor.connections_max);
        let mut drain = self.drain.join();
        let serving = async {
            tokio::select! {
                () = drain.started() => {}
                never = self.accept_all(&acceptor, listener, &slots, &mut connections, connection) => match never {},
            }
            drain.dismiss(&slots).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = stop => {}
            () = serving => {}
        }
        stopping();
        let ended = async {
            while let Some(ended) = connections.join_next().await {
                log_panic(ended);
            }
        };
        if timeout(acceptor.drain_timeout, ended).await.is_err() {
            warn!(connections = connections.len(), "requests were still in flight when the server stopped");
            connections.shutdown().await;
        }
    }

    /// Accepts connections until the future is dropped, which closes the port.
    async fn accept_all<F: Future<Output = ()> + Send + 'static>(
        &self,
        acceptor: &Acceptor,
        listener: TcpListener,
        slots: &Arc<Slots>,
        connections: &mut JoinSet<()>,
        connection: impl Fn(NewConnection) -> F,
    ) -> Infallible {
        let sources = Sources::new(acceptor);
        let mut warned_at = None;
        loop {
            let accepted = tokio::select! {
                Some(ended) = connections.join_next(), if !connections.is_empty() => {
                    log_panic(ended);
                    continue;
                }
                accepted = accept(&listener, slots) => accepted,
            };
            match accepted {
                Ok((socket, address, slot)) => match sources.admit(address) {
                    Ok((permit, half_open)) => {
                        if slots.is_full() {
                            self.report_full(acceptor.connections_max, &mut warned_at);
                        }
                        let connection = connection(NewConnection { socket, address, half_open });
                        connections.spawn(slot.handle().scope(async move {
                            let _limits = (slot, permit);
                            connection.await;
                        }));
                    }
                    Err(over) => {
                        debug!(%address, over, "reset a connection that exceeds a limit");
                        // Without a reset, the socket would linger on this side. Nothing has been written that could be
                        // lost.
                        if let Err(failure) = socket.set_zero_linger() {
                            debug!(%address, %failure, "failed to reset a connection");
                        }
                    }
                },
                // The process is out of file descriptors, or the peer disconnected before it was accepted. The listener
                // continues in both cases.
                Err(failure) => {
                    warn!(%failure, "failed to accept a connection");
                    sleep(Duration::from_millis(50)).await;
                }
            }
        }
    }

    fn report_full(&self, connections_max: usize, warned_at: &mut Option<Instant>) {
        self.full.inc();
        // The listeners that no edge controls have other settings.
        if !self.setting.is_empty() && warned_at.is_none_or(|at| at.elapsed() >= FULL_WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            warn!(
                listener = self.setting,
                connections_max,
                "a listener is full, so new clients wait or displace others; add edges, or raise limits.connections_max"
            );
        }
    }
}

fn log_panic(ended: Result<(), JoinError>) {
    if let Err(panic) = ended {
        error!(%panic, "a connection task failed");
    }
}

async fn accept(
    listener: &TcpListener,
    slots: &Arc<Slots>,
) -> io::Result<(TcpStream, SocketAddr, SlotGuard)> {
    slots.wait_for_room().await;
    let (socket, address) = listener.accept().await?;
    socket.set_nodelay(true)?;
    #[cfg(target_os = "linux")]
    if let Err(error) = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX) {
        debug!(%address, %error, "failed to set TCP_NOTSENT_LOWAT");
    }
    let slot = slots.open();
    slot.handle().set_source(Source::of(address));
    Ok((socket, address, slot))
}

/// Per-source limits of a port.
struct Sources {
    connections: SourceLimit,
    half_open: SourceLimit,
    handshakes: Option<Rates>,
    refused: Arc<RefusalCounters>,
}

impl Sources {
    fn new(limits: &Acceptor) -> Sources {
        Sources {
            connections: SourceLimit::new(limits.source_connections_max),
            half_open: SourceLimit::new(limits.source_half_open_max),
            handshakes: Rates::new(limits.handshakes_per_second),
            refused: Arc::clone(&limits.refused),
        }
    }

    /// Admits a connection; `Err` names the limit that it exceeds.
    fn admit(&self, address: SocketAddr) -> Result<(SourcePermit, HalfOpen), &'static str> {
        let source = Source::of(address);
        let refused = &self.refused;
        let over = |limit: &Counter, what| {
            limit.inc();
            what
        };
        let connection = self.connections.take(source);
        let connection = connection.ok_or_else(|| over(&refused.connections, "connections per source"))?;
        let half_open = self.half_open.take(source);
        let half_open =
            half_open.ok_or_else(|| over(&refused.half_open, "half-open connections per source"))?;
        if let Some(handshakes) = &self.handshakes
            && handshakes.take(source.network()).is_err()
        {
            return Err(over(&refused.handshakes, "handshakes per second per network"));
        }
        Ok((connection, HalfOpen(half_open)))
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;
    use tokio::{io::AsyncWriteExt, net::TcpSocket};

    #[tokio::test]
    async fn the_kernel_buffers_little_for_a_client_that_does_not_read() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpSocket::new_v4().unwrap();
        client.set_recv_buffer_size(32 << 10).unwrap();
        let _client = client.connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut socket, ..) = accept(&listener, &Slots::new(1)).await.unwrap();
        let buffered = socket.write(&vec![0; 4 << 20]).await.unwrap();
        assert!(buffered <= 256 << 10, "{buffered} bytes");
    }
}
