//! The uplink of a gateway to its NSCL: an mId channel to the first edge that accepts one.

pub use crate::renamed::gateway::uplink::*;

use super::{backoff::Backoff, connection::is_root_key_rejected, edges::Edges};
use banyan_http::{ConnectFuture, Uplink};
use banyan_model::{Timestamp, entity::normal_authority};
use banyan_net::Stream;
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use std::{
    fmt, io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout},
};

/// Result of [`MidConnector::connect`].
pub type MidConnectFuture<'a> = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send + 'a>>;

/// Opens mId connections to an edge, with the configured protection.
pub trait MidConnector: fmt::Debug + Send + Sync + 'static {
    /// Opens a channel to the edge at `host:port`.
    fn connect<'a>(&'a self, edge: &'a str) -> MidConnectFuture<'a>;
}

/// Access network security: the operator's network is trusted (docs/standard/security.md 5).
#[derive(Clone, Copy, Debug)]
pub struct PlainConnector;

impl MidConnector for PlainConnector {
    fn connect<'a>(&'a self, edge: &'a str) -> MidConnectFuture<'a> {
        Box::pin(async { Ok(Box::new(tcp(edge).await?) as Box<dyn Stream>) })
    }
}

/// Time without a reply after which a connection is considered broken. Without this timeout a poll, which sends
/// nothing, would wait for its full duration on a connection that the network has dropped.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(20);
/// TCP keepalive: the idle time before the first probe, and the interval between probes.
const PROBES: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(3));

/// Opens a TCP connection to an edge.
pub(super) async fn tcp(edge: &str) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(edge).await?;
    let options = SockRef::from(&socket);
    let probes = TcpKeepalive::new().with_time(PROBES.0).with_interval(PROBES.1);
    let set = [
        socket.set_nodelay(true),
        options.set_tcp_keepalive(&probes),
        // Covers probes as well as sent data.
        options.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT)),
    ];
    if let Some(failure) = set.into_iter().find_map(Result::err) {
        tracing::debug!(%failure, "failed to set a TCP socket option");
    }
    Ok(socket)
}

/// Timeout for one edge, from the TCP connect to the established channel, including a bootstrap and a service
/// connection if needed. Shorter than a client's connect timeout, which leaves time to try another edge.
const EDGE_TIMEOUT: Duration = Duration::from_secs(4);

/// The uplink to one NSCL.
#[derive(Debug)]
pub struct NsclUplink {
    /// Scheme and authority of the URIs that use this uplink, as written.
    scheme: String,
    authority: String,
    edges: Mutex<Edges>,
    secure: Arc<dyn MidConnector>,
    /// True if the last edge that responded rejected the root key.
    key_refused: AtomicBool,
    /// Why the last attempt to open a channel failed at every edge that it tried.
    failure: Mutex<Option<String>>,
    started: Instant,
}

impl NsclUplink {
    /// Creates an uplink to the NSCL with this authority through these edges.
    pub fn new(scheme: &str, authority: &str, edges: &[String], secure: Arc<dyn MidConnector>) -> NsclUplink {
        let backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(15));
        NsclUplink {
            scheme: scheme.to_owned(),
            authority: authority.to_owned(),
            edges: Mutex::new(Edges::new(edges, &backoff)),
            secure,
            key_refused: AtomicBool::new(false),
            failure: Mutex::new(None),
            started: Instant::now(),
        }
    }

    /// Returns true if the NSCL rejects this node's root key, or has revoked it. This is detected when the next channel
    /// is opened, which is immediately if the gateway polls, because a revocation closes the poll's channel.
    pub fn is_key_refused(&self) -> bool {
        self.key_refused.load(Ordering::Relaxed)
    }

    /// Returns why the last attempt to open a channel failed, or `None` if it succeeded.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    /// Returns the time for the edges' backoffs, which a jump of the wall clock must not prolong.
    fn uptime(&self) -> Timestamp {
        Timestamp(i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX))
    }

    async fn try_in_order(&self) -> io::Result<Box<dyn Stream>> {
        let order = self.edges.lock().order(self.uptime());
        let mut failure = io::Error::new(io::ErrorKind::NotFound, "no edge is configured");
        for edge in order {
            let attempt = timeout(EDGE_TIMEOUT, self.secure.connect(&edge)).await;
            let attempt = attempt.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            self.edges.lock().tried(&edge, attempt.is_ok(), self.uptime(), rand::random());
            match attempt {
                Ok(stream) => {
                    self.key_refused.store(false, Ordering::Relaxed);
                    *self.failure.lock() = None;
                    return Ok(stream);
                }
                Err(error) => {
                    if is_root_key_rejected(&error) {
                        self.key_refused.store(true, Ordering::Relaxed);
                    }
                    tracing::debug!(edge, %error, "failed to connect to an NSCL edge");
                    failure = io::Error::new(error.kind(), format!("{edge}: {error}"));
                }
            }
        }
        *self.failure.lock() = Some(failure.to_string());
        Err(failure)
    }
}

impl Uplink for NsclUplink {
    fn covers(&self, scheme: &str, authority: &str) -> bool {
        normal_authority(scheme, authority) == normal_authority(&self.scheme, &self.authority)
    }

    fn connect(&self) -> ConnectFuture<'_> {
        Box::pin(self.try_in_order())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[test]
    fn an_uplink_covers_only_the_nscl() {
        let uplink = NsclUplink::new("http", "NSCL.example.com", &[], Arc::new(PlainConnector));
        assert!(uplink.covers("http", "nscl.example.com:80"));
        assert!(!uplink.covers("http", "nscl.example.com:8080"));
        assert!(!uplink.covers("http", "gw.example.com"));
    }

    #[tokio::test]
    async fn the_next_edge_is_tried_when_one_is_unreachable() {
        let gone = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let there = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let edges = [&gone, &there].map(|listener| listener.local_addr().expect("bound").to_string());
        drop(gone);
        let uplink = NsclUplink::new("http", "nscl", &edges, Arc::new(PlainConnector));
        assert!(uplink.connect().await.is_ok());
        assert_eq!(uplink.edges.lock().order(uplink.uptime()), [edges[1].clone()]);
        drop(there);
        assert!(uplink.connect().await.is_err());
    }
}
