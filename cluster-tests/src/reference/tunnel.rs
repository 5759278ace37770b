//! A TLS tunnel, through which the plain MQTT and TR-069 clients reach the secured listeners.

use std::net::{Ipv4Addr, SocketAddr};

use banyan_net::tls;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::Service;

/// The tunnel; it closes when this value is dropped.
#[derive(Debug)]
pub struct Tunnel {
    /// The local end.
    pub address: SocketAddr,
    _task: JoinSet<()>,
}

impl Tunnel {
    /// Opens a tunnel to a port of an edge.
    pub async fn open(edge: &Service, port: u16) -> Tunnel {
        let server = SocketAddr::new(edge.host.parse().expect("an IP address"), port);
        let connector = TlsConnector::from(tls::client(&edge.ca(), None).expect("the CA is valid"));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let address = listener.local_addr().expect("a bound listener has an address");
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (client, _) = listener.accept().await.expect("the tunnel accepts connections");
                connections.spawn(forward(client, connector.clone(), server));
                // The client sees a failure as a closed connection.
                while connections.try_join_next().is_some() {}
            }
        });
        Tunnel { address, _task: task }
    }
}

async fn forward(mut client: TcpStream, connector: TlsConnector, server: SocketAddr) -> std::io::Result<()> {
    let stream = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    stream.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut connector.connect(server.ip().into(), stream).await?).await.map(drop)
}
