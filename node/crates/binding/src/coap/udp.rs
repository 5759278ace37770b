//! Datagrams, without protection or below DTLS.

use super::{Link, Server, link::Route};
use bytes::Bytes;
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};
use tokio::net::UdpSocket;

/// The longest datagram there is.
pub(super) const DATAGRAM_BYTES_MAX: usize = 65_536;

impl Server {
    /// Takes plain CoAP at a socket, until it is dropped.
    pub async fn serve_udp(self: &Arc<Self>, socket: &Arc<UdpSocket>) {
        receive_all(socket, |datagram, address| {
            self.receive_datagram(self.link_to(socket, address), datagram)
        })
        .await;
    }

    /// Returns the link to an address by a socket that [`Server::serve_udp`] reads.
    pub fn link_to(&self, socket: &Arc<UdpSocket>, address: SocketAddr) -> Link {
        let route = Route::Udp { socket: Arc::clone(socket), address, is_proved: false };
        Link { endpoint: Arc::clone(&self.endpoint), route }
    }
}

/// Passes on every datagram whose source can be answered.
pub(super) async fn receive_all(socket: &UdpSocket, mut take: impl FnMut(Bytes, SocketAddr)) {
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    // `send` does not wait, so the runtime must know that the socket takes datagrams.
    if let Err(error) = socket.writable().await {
        tracing::warn!(%error, "a port of UDP cannot be written to");
    }
    loop {
        match socket.recv_from(&mut buffer).await {
            Ok((length, source)) if is_one_peer(source) => {
                take(Bytes::copy_from_slice(&buffer[..length]), source)
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "a datagram was not received"),
        }
    }
}

/// Sends a datagram, or loses it as the network may.
pub(super) fn send(socket: &UdpSocket, datagram: &[u8], address: SocketAddr) {
    if let Err(error) = socket.try_send_to(datagram, address) {
        tracing::debug!(%address, %error, "a datagram was not sent");
    }
}

/// Returns false for addresses of many, or of nobody.
pub(super) fn is_one_peer(address: SocketAddr) -> bool {
    let ip = address.ip().to_canonical();
    let is_broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
    address.port() != 0 && !ip.is_multicast() && !ip.is_unspecified() && !is_broadcast
}
