//! Datagram reception for plain UDP and DTLS.

use super::{
    DatagramPath, DatagramSocket, Link, Server, UNPROVED_BYTES_MAX,
    link::{Route, UdpRoute},
    proof::Allowance,
};
use bytes::Bytes;
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};
use tokio::net::UdpSocket;

/// Maximum size of a datagram.
pub(super) const DATAGRAM_BYTES_MAX: usize = 65_536;

impl Server {
    /// Serves plain CoAP on a socket until the future is dropped.
    pub async fn serve_udp(self: &Arc<Self>, socket: &Arc<UdpSocket>) {
        let socket = wrap(Arc::clone(socket));
        receive_all(&socket, |datagram, path| self.receive_datagram(self.link(&socket, path), datagram))
            .await;
    }

    /// Returns a link to `address` over a socket that [`Server::serve_udp`] reads. Until the peer replies, the link
    /// sends at most [`UNPROVED_BYTES_MAX`] bytes.
    pub fn link_to(&self, socket: &Arc<UdpSocket>, address: SocketAddr) -> Link {
        let link = self.link(&DatagramSocket(Arc::clone(socket)), DatagramPath::to(address));
        link.allow(UNPROVED_BYTES_MAX);
        link
    }

    fn link(&self, socket: &DatagramSocket, path: DatagramPath) -> Link {
        let route = UdpRoute { socket: socket.clone(), path, allowance: Some(Allowance::default()) };
        Link::new(Arc::clone(&self.endpoint), Route::Udp(Box::new(route)))
    }
}

/// Wraps the socket of a listener. If the kernel does not report destination addresses, the machine's primary address still works.
pub(super) fn wrap(socket: Arc<UdpSocket>) -> DatagramSocket {
    DatagramSocket::new(Arc::clone(&socket)).unwrap_or_else(|error| {
        tracing::warn!(%error, "CoAP responses may have the wrong source address; listen on a specific address");
        DatagramSocket(socket)
    })
}

/// Calls `take` for every datagram with a unicast source.
pub(super) async fn receive_all(socket: &DatagramSocket, mut take: impl FnMut(Bytes, DatagramPath)) {
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        match socket.receive(&mut buffer).await {
            Ok((length, path)) if is_unicast(path.peer) => {
                take(Bytes::copy_from_slice(&buffer[..length]), path)
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "failed to receive a datagram"),
        }
    }
}

/// Returns false for multicast, broadcast and unspecified addresses, and for port 0.
pub(super) fn is_unicast(address: SocketAddr) -> bool {
    let ip = address.ip().to_canonical();
    let is_broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
    address.port() != 0 && !ip.is_multicast() && !ip.is_unspecified() && !is_broadcast
}
