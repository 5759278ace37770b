//! A UDP socket that responds from the address to which the request was sent (RFC 7252 5.3.2).
//!
//! On a wildcard socket the kernel picks the source address by its routing table. Peers and NATs drop a response that comes from
//! another address than the one they sent to, so secondary and floating addresses would not work.

use nix::{
    libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo},
    sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
    },
};
use std::{
    io::{self, IoSlice, IoSliceMut},
    net::{IpAddr, SocketAddr},
    os::fd::AsRawFd,
    sync::Arc,
};
use tokio::{io::Interest, net::UdpSocket};

/// Space for the one control message that is requested, aligned like its header.
#[repr(align(8))]
struct ControlBuffer([u8; 64]);

/// The two ends of a datagram.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DatagramPath {
    /// The address of the peer.
    pub peer: SocketAddr,
    /// The address of this machine that the peer uses, if the socket is bound to a wildcard address. With `None` the kernel chooses.
    pub local: Option<IpAddr>,
}

impl DatagramPath {
    /// Returns the path to a peer from the address that the kernel chooses.
    pub fn to(peer: SocketAddr) -> DatagramPath {
        DatagramPath { peer, local: None }
    }
}

/// A UDP socket that reports the destination address of each datagram, and can send from that address. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct DatagramSocket(pub(super) Arc<UdpSocket>);

impl DatagramSocket {
    /// Wraps a bound socket.
    ///
    /// # Errors
    /// The kernel does not report destination addresses.
    pub fn new(socket: Arc<UdpSocket>) -> io::Result<DatagramSocket> {
        match socket.local_addr()?.ip() {
            ip if !ip.is_unspecified() => {}
            IpAddr::V4(_) => setsockopt(&*socket, sockopt::Ipv4PacketInfo, &true)?,
            // This option also covers the IPv4 datagrams of a dual-stack socket.
            IpAddr::V6(_) => setsockopt(&*socket, sockopt::Ipv6RecvPacketInfo, &true)?,
        }
        Ok(DatagramSocket(socket))
    }

    /// Waits for a datagram, and returns its length and its path. This is cancel safe.
    ///
    /// # Errors
    /// The errors of `recvmsg`.
    pub async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, DatagramPath)> {
        self.0.async_io(Interest::READABLE, || self.receive_now(buffer)).await
    }

    /// Sends a datagram, and waits if the send buffer is full.
    ///
    /// # Errors
    /// The errors of `sendmsg`, for example if the local address no longer belongs to this machine.
    pub async fn send(&self, datagram: &[u8], path: DatagramPath) -> io::Result<()> {
        self.0.async_io(Interest::WRITABLE, || self.send_now(datagram, path)).await
    }

    /// Sends a datagram without blocking, and drops it on failure, as the network might.
    pub(super) fn send_or_drop(&self, datagram: &[u8], path: DatagramPath) {
        if let Err(error) = self.send_now(datagram, path) {
            tracing::debug!(address = %path.peer, %error, "failed to send a datagram");
        }
    }

    fn receive_now(&self, buffer: &mut [u8]) -> io::Result<(usize, DatagramPath)> {
        let mut control = ControlBuffer([0; 64]);
        let mut slices = [IoSliceMut::new(buffer)];
        let message = recvmsg::<SockaddrStorage>(
            self.0.as_raw_fd(),
            &mut slices,
            Some(&mut control.0[..]),
            MsgFlags::empty(),
        )?;
        let peer = message.address.as_ref().and_then(socket_address);
        let peer = peer.ok_or_else(|| io::Error::other("a datagram has no source address"))?;
        let local = message.cmsgs()?.find_map(|control| match control {
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                Some(IpAddr::from(info.ipi_spec_dst.s_addr.to_ne_bytes()))
            }
            ControlMessageOwned::Ipv6PacketInfo(info) => Some(IpAddr::from(info.ipi6_addr.s6_addr)),
            _ => None,
        });
        Ok((message.bytes, DatagramPath { peer, local: local.filter(|local| !local.is_unspecified()) }))
    }

    fn send_now(&self, datagram: &[u8], path: DatagramPath) -> io::Result<()> {
        let peer = SockaddrStorage::from(path.peer);
        let send = |control: &[ControlMessage<'_>]| {
            sendmsg(self.0.as_raw_fd(), &[IoSlice::new(datagram)], control, MsgFlags::empty(), Some(&peer))
        };
        // Interface 0 leaves routing to the kernel, because the return path may use another interface.
        match path.local {
            None => send(&[]),
            Some(IpAddr::V4(local)) => send(&[ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                ipi_ifindex: 0,
                ipi_spec_dst: in_addr { s_addr: u32::from_ne_bytes(local.octets()) },
                ipi_addr: in_addr { s_addr: 0 },
            })]),
            Some(IpAddr::V6(local)) => send(&[ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
                ipi6_addr: in6_addr { s6_addr: local.octets() },
                ipi6_ifindex: 0,
            })]),
        }?;
        Ok(())
    }
}

fn socket_address(address: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = address.as_sockaddr_in().map(|address| SocketAddr::from(*address));
    v4.or_else(|| address.as_sockaddr_in6().map(|address| SocketAddr::from(*address)))
}
