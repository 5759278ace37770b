//! TCP relays in front of the edges' mId listeners, which simulate a site's network link.

use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const BOOTSTRAP_PORT: u16 = 8444;
const PSK_PORT: u16 = 8445;
/// A relay uses its edge's address, for which the certificate is valid, and a port that is higher by this number.
const PORT_OFFSET: u16 = 1000;

/// What happens to a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The connection reaches the edge.
    Open,
    /// Nothing listens.
    Cut,
    /// The relay accepts the connection and closes it, like a load balancer without backends.
    Closing,
}

/// The relays; they stop when this value is dropped.
#[derive(Debug)]
pub struct Link {
    hosts: Vec<String>,
    /// The hosts of the edges behind the relays.
    targets: Vec<String>,
    relays: JoinSet<()>,
}

impl Link {
    pub(super) async fn open(hosts: &[String]) -> Link {
        let mut link = Link { hosts: hosts.to_vec(), targets: hosts.to_vec(), relays: JoinSet::new() };
        link.set(LinkState::Open).await;
        link
    }

    /// Closes all connections, and changes the state.
    pub async fn set(&mut self, state: LinkState) {
        self.relays.shutdown().await;
        if state == LinkState::Cut {
            return;
        }
        for (host, target) in self.hosts.iter().zip(&self.targets) {
            for port in [BOOTSTRAP_PORT, PSK_PORT] {
                let listener = TcpListener::bind(relay_address(host, port)).await.expect("the port is free");
                self.relays.spawn(relay(listener, format!("{target}:{port}"), state));
            }
        }
    }

    /// Sends new connections to the edges behind another link, like a load balancer after a move.
    pub async fn point_at(&mut self, other: &Link) {
        self.targets.clone_from(&other.targets);
        self.set(LinkState::Open).await;
    }

    pub(super) fn mid_addresses(&self) -> Vec<String> {
        self.hosts.iter().map(|host| relay_address(host, PSK_PORT)).collect()
    }

    pub(super) fn bootstrap_address(&self) -> String {
        relay_address(&self.hosts[0], BOOTSTRAP_PORT)
    }
}

fn relay_address(host: &str, port: u16) -> String {
    format!("{host}:{}", port + PORT_OFFSET)
}

/// Relays all connections in one task, so that none outlives the task.
async fn relay(listener: TcpListener, edge: String, state: LinkState) {
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (stream, _) = accepted.expect("the relay accepts connections");
                if state == LinkState::Open {
                    connections.push(forward(stream, &edge));
                }
            }
            // The gateway sees a failure as a closed connection.
            Some(_) = connections.next() => {}
        }
    }
}

async fn forward(mut gateway: TcpStream, edge: &str) -> std::io::Result<()> {
    let mut edge = TcpStream::connect(edge).await?;
    gateway.set_nodelay(true)?;
    edge.set_nodelay(true)?;
    copy_bidirectional(&mut gateway, &mut edge).await.map(drop)
}
