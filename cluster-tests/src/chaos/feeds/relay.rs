//! The addresses at which clients reach the edges: directly, or through relays that plant a fault for the checkers.
//!
//! All protocols carry the values of the feeds as the same ten digits. A relay replaces one value with another in the
//! bytes that it forwards, so it needs no knowledge of the protocol.

use std::io;
use std::net::{IpAddr, SocketAddr};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::JoinSet;

use crate::cluster::Cluster;

/// The first digits of every value. One digit for the feed and the sequence number follow.
const MARKER: &str = "77";
const SEQUENCE_DIGITS: usize = 7;
const VALUE_DIGITS: usize = MARKER.len() + 1 + SEQUENCE_DIGITS;
const BUFFER_BYTES: usize = 64 << 10;

/// Returns the value with this sequence number in a feed.
pub(super) fn value(feed: u8, sequence: u64) -> String {
    format!("{MARKER}{feed}{sequence:0SEQUENCE_DIGITS$}")
}

/// The fault of a relay.
#[derive(Clone, Copy, Debug)]
pub(super) enum Corruption {
    /// A write is acknowledged, but the edge receives the previous value.
    LosesWrite,
    /// A subscriber receives the previous value again instead of the next one.
    SkipsDelivery,
    /// A reader receives an early value instead of any later one.
    ReturnsStaleValue,
}

impl Corruption {
    const LOST: u64 = 3;
    const SKIPPED: u64 = 5;
    const STALE: u64 = 1;

    /// Returns a part of the violation that the checker must report.
    pub(super) fn symptom(self) -> String {
        let (sequence, words) = match self {
            Corruption::LosesWrite => (Corruption::LOST, "is lost"),
            Corruption::SkipsDelivery => (Corruption::SKIPPED, "was skipped"),
            Corruption::ReturnsStaleValue => (Corruption::STALE, "although"),
        };
        format!("{sequence:0SEQUENCE_DIGITS$} {words}")
    }

    fn apply(self, bytes: &mut [u8]) {
        for start in 0..bytes.len().saturating_sub(VALUE_DIGITS - 1) {
            let value = &mut bytes[start..start + VALUE_DIGITS];
            // The zeros distinguish a value from a timestamp.
            if !value.starts_with(MARKER.as_bytes()) || !value[MARKER.len() + 1..].starts_with(b"0000") {
                continue;
            }
            let digits = &mut value[MARKER.len() + 1..];
            let Some(sequence) = str::from_utf8(digits).ok().and_then(|text| text.parse().ok()) else {
                continue;
            };
            let replacement = match (self, sequence) {
                (Corruption::LosesWrite, Corruption::LOST)
                | (Corruption::SkipsDelivery, Corruption::SKIPPED) => sequence - 1,
                (Corruption::ReturnsStaleValue, _) => Corruption::STALE,
                _ => sequence,
            };
            digits.copy_from_slice(format!("{replacement:0SEQUENCE_DIGITS$}").as_bytes());
        }
    }
}

/// The listeners of one edge.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edge {
    pub(super) http: SocketAddr,
    pub(super) mqtt: SocketAddr,
    pub(super) coap: SocketAddr,
}

/// Hands out addresses. Dropping this value stops its relays.
pub(super) struct Routes {
    edges: Vec<Edge>,
    host: IpAddr,
    /// `None` if clients connect directly.
    relays: Option<JoinSet<()>>,
}

impl Routes {
    pub(super) fn new(cluster: &Cluster, host: &str, has_relays: bool) -> Routes {
        let parse = |address: &str| address.parse().expect("an IP address with a port");
        let edge = |(index, http): (usize, &String)| Edge {
            http: parse(http),
            mqtt: parse(cluster.mqtt(index)),
            coap: parse(&cluster.coap(index).udp),
        };
        let edges = cluster.edges().iter().enumerate().map(edge).collect();
        Routes { edges, host: host.parse().expect("an IP address"), relays: has_relays.then(JoinSet::new) }
    }

    /// Returns the addresses of the edges for one client.
    pub(super) fn edges_for_client(&mut self, corruption: Corruption) -> Vec<Edge> {
        let edges = self.edges.clone();
        let route = |edge: &Edge| Edge {
            http: self.tcp(edge.http, corruption),
            mqtt: self.tcp(edge.mqtt, corruption),
            coap: self.udp(edge.coap, corruption),
        };
        edges.iter().map(route).collect()
    }

    /// Returns the address at which a TCP server is reached.
    pub(super) fn tcp(&mut self, server: SocketAddr, corruption: Corruption) -> SocketAddr {
        let Some(relays) = &mut self.relays else { return server };
        let listener = std::net::TcpListener::bind((self.host, 0)).expect("a free port");
        listener.set_nonblocking(true).expect("a valid socket");
        let address = listener.local_addr().expect("a bound socket");
        let listener = TcpListener::from_std(listener).expect("a running reactor");
        relays.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                // The client notices a failure as a closed connection.
                connections.spawn(relay_connection(client, server, corruption));
            }
        });
        address
    }

    fn udp(&mut self, server: SocketAddr, corruption: Corruption) -> SocketAddr {
        let Some(relays) = &mut self.relays else { return server };
        let socket = std::net::UdpSocket::bind((self.host, 0)).expect("a free port");
        socket.set_nonblocking(true).expect("a valid socket");
        let address = socket.local_addr().expect("a bound socket");
        let socket = UdpSocket::from_std(socket).expect("a running reactor");
        let edges = self.edges.iter().map(|edge| edge.coap).collect();
        relays.spawn(async move {
            relay_datagrams(socket, server, edges, corruption)
                .await
                .expect("an unconnected socket does not fail");
        });
        address
    }
}

async fn relay_connection(
    mut client: TcpStream,
    server: SocketAddr,
    corruption: Corruption,
) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    tokio::select! {
        result = forward(from_client, to_server, corruption) => result,
        result = forward(from_server, to_client, corruption) => result,
    }
}

async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    corruption: Corruption,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            return Ok(());
        }
        corruption.apply(&mut buffer[..length]);
        to.write_all(&buffer[..length]).await?;
    }
}

/// Relays between one client and the edge that sent most recently, because any edge may notify an observer.
async fn relay_datagrams(
    socket: UdpSocket,
    mut server: SocketAddr,
    edges: Vec<SocketAddr>,
    corruption: Corruption,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut client = None;
    loop {
        let (length, source) = socket.recv_from(&mut buffer).await?;
        corruption.apply(&mut buffer[..length]);
        let destination = if edges.contains(&source) {
            server = source;
            client
        } else {
            client = Some(source);
            Some(server)
        };
        if let Some(destination) = destination {
            socket.send_to(&buffer[..length], destination).await?;
        }
    }
}
