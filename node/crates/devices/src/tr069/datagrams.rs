//! The UDP port for devices behind NAT. Devices discover their public address and keep it alive with STUN. Connection
//! requests are sent from the same port, because a NAT drops datagrams from any other source.
//!
//! A NAT may assign a device a new port at any time. The device reports the change in its next STUN request, long
//! before its address in the tree is updated, but it does not identify itself there. A connection request is therefore
//! also sent to the NAT's new ports. Other devices behind the NAT ignore a request that is not signed for them.

use banyan_coap::protocol::{DatagramPath, DatagramSocket};
use banyan_management::cwmp::{connection_request, stun_answer};
use lru::LruCache;
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    num::NonZeroUsize,
    sync::Arc,
    time::Duration,
};
use tokio::{net::UdpSocket, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

/// Maximum size of a received datagram.
const DATAGRAM_BYTES_MAX: usize = 1_500;
/// Number of times that a request is sent, because datagrams can be lost. Devices ignore duplicates.
const COPIES: usize = 3;
const COPY_INTERVAL: Duration = Duration::from_millis(200);
/// Delay after a socket error.
const ERROR_BACKOFF: Duration = Duration::from_millis(100);

/// Size of the STUN header, in bytes.
const STUN_HEAD: usize = 20;
/// The attribute with which a device reports that its NAT binding has changed (TR-069 annex G).
const BINDING_CHANGE: [u8; 2] = [0xC0, 0x02];
/// Maximum number of cached public addresses, and of new ports per address.
const NATS_MAX: NonZeroUsize = NonZeroUsize::new(100_000).expect("more than 0");
const NEW_PORTS_MAX: usize = 16;

/// The UDP port for STUN and connection requests.
pub(crate) struct DatagramPort {
    /// `None` if devices behind NAT are not served.
    socket: Option<DatagramSocket>,
    local_address: SocketAddr,
    nats: Nats,
    /// User and password for devices that keep their own connection request credentials, for any transport.
    pub(crate) box_login: Option<(String, String)>,
}

impl DatagramPort {
    /// Binds the port. `box_login` holds the credentials for devices that keep their own.
    pub(crate) async fn bind(
        address: SocketAddr,
        box_login: Option<(String, String)>,
    ) -> io::Result<DatagramPort> {
        let socket = UdpSocket::bind(address).await?;
        let local_address = socket.local_addr()?;
        let socket = DatagramSocket::new(Arc::new(socket))?;
        Ok(DatagramPort { socket: Some(socket), local_address, ..DatagramPort::closed(box_login) })
    }

    /// Returns a disabled port, which serves no devices behind NAT.
    pub(crate) fn closed(box_login: Option<(String, String)>) -> DatagramPort {
        let local_address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        DatagramPort { socket: None, local_address, nats: Nats::default(), box_login }
    }

    /// Returns the local address; `None` if the port is disabled.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.socket.as_ref().map(|_| self.local_address)
    }

    /// Responds to STUN binding requests.
    pub(crate) async fn serve(self: Arc<DatagramPort>, stop: CancellationToken) {
        let Some(socket) = &self.socket else { return };
        let mut datagram = [0; DATAGRAM_BYTES_MAX];
        loop {
            let received = tokio::select! {
                received = socket.receive(&mut datagram) => received,
                () = stop.cancelled() => return,
            };
            match received {
                Ok((length, path)) => {
                    let request = &datagram[..length];
                    let local_ip = path.local.unwrap_or(self.local_address.ip());
                    let local_address = SocketAddr::new(local_ip, self.local_address.port());
                    let Some((response, to)) = stun_answer(request, path.peer, local_address) else {
                        continue;
                    };
                    self.nats.record(path, has_binding_change(request));
                    if let Err(error) = socket.send(&response, path_to(to, path.local)).await {
                        debug!(%error, %to, "failed to send a STUN response");
                    }
                }
                Err(error) => {
                    warn!(%error, "failed to receive a datagram on devices.listen_udp");
                    sleep(ERROR_BACKOFF).await;
                }
            }
        }
    }

    /// Sends a connection request, signed with `login`, to the device at this address. Returns false if the port is
    /// disabled.
    pub(crate) async fn request_connection(
        &self,
        address: SocketAddr,
        login: (String, String),
    ) -> io::Result<bool> {
        let Some(socket) = &self.socket else { return Ok(false) };
        let Nat { local, new_ports } = self.nats.get(address.ip());
        let other_ports = new_ports.into_iter().filter(|port| *port != address.port());
        let targets: Vec<SocketAddr> = [address]
            .into_iter()
            .chain(other_ports.map(|port| SocketAddr::new(address.ip(), port)))
            .collect();
        let mut requests = Vec::new();
        for (user, password) in [Some(&login), self.box_login.as_ref()].into_iter().flatten() {
            let now = crate::common::now();
            let number = rand::random();
            let request = |to: &SocketAddr| (*to, connection_request(*to, (user, password), now, number));
            requests.extend(targets.iter().map(request));
        }
        for _ in 0..COPIES {
            for (to, request) in &requests {
                socket.send(request.as_bytes(), path_to(*to, local)).await?;
            }
            sleep(COPY_INTERVAL).await;
        }
        Ok(true)
    }
}

fn path_to(peer: SocketAddr, local: Option<IpAddr>) -> DatagramPath {
    let mut path = DatagramPath::to(peer);
    path.local = local;
    path
}

/// Returns true if a binding request reports that the device's public address has changed.
fn has_binding_change(request: &[u8]) -> bool {
    let mut attributes = request.get(STUN_HEAD..).unwrap_or_default();
    while let Some((head, rest)) = attributes.split_first_chunk::<4>() {
        if head[..2] == BINDING_CHANGE {
            return true;
        }
        attributes = rest.get(usize::from(u16::from_be_bytes([head[2], head[3]]))..).unwrap_or_default();
    }
    false
}

/// The NATs that devices have sent binding requests through, by their public address.
struct Nats(Mutex<LruCache<IpAddr, Nat>>);

#[derive(Clone, Default, PartialEq, Eq, Debug)]
struct Nat {
    /// The local address that the NAT's devices send to. The NAT drops datagrams from any other.
    local: Option<IpAddr>,
    /// Ports that the NAT has recently assigned to devices, newest last.
    new_ports: VecDeque<u16>,
}

impl Default for Nats {
    fn default() -> Nats {
        Nats(Mutex::new(LruCache::sparse(NATS_MAX)))
    }
}

impl Nats {
    /// Records a binding request. `has_changed` means that the device reports a new port.
    fn record(&self, path: DatagramPath, has_changed: bool) {
        if path.local.is_none() && !has_changed {
            return;
        }
        let mut nats = self.0.lock();
        let Nat { local, new_ports } = nats.get_or_insert_mut(path.peer.ip().to_canonical(), Nat::default);
        *local = path.local;
        if has_changed {
            new_ports.retain(|port| *port != path.peer.port());
            new_ports.push_back(path.peer.port());
            if new_ports.len() > NEW_PORTS_MAX {
                new_ports.pop_front();
            }
        }
    }

    fn get(&self, address: IpAddr) -> Nat {
        self.0.lock().get(&address.to_canonical()).cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_found_among_the_attributes() {
        let head = [0; STUN_HEAD];
        for (attributes, expected) in [
            (&[][..], false),
            (&[0xC0, 0x02, 0, 0], true),
            (&[0xC0, 0x01, 0, 1, b'x', 0xC0, 0x02, 0, 0], true),
            (&[0xC0, 0x01, 0, 4, 0xC0, 0x02, 0, 0], false),
            (&[0xC0, 0x01, 0, 9, 0xC0, 0x02, 0, 0], false),
        ] {
            assert_eq!(has_binding_change(&[&head, attributes].concat()), expected, "{attributes:?}");
        }
        assert!(!has_binding_change(&head[1..]));
    }

    fn nat(number: usize) -> IpAddr {
        Ipv4Addr::from_bits(u32::try_from(number).expect("a small number")).into()
    }

    #[test]
    fn the_newest_ports_of_a_nat_are_kept() {
        let nats = Nats::default();
        let change = |port| nats.record(DatagramPath::to(SocketAddr::new(nat(1), port)), true);
        [1, 2, 1].into_iter().for_each(change);
        assert_eq!(nats.get(nat(1)).new_ports, [2, 1]);
        assert_eq!(nats.get(nat(2)), Nat::default());
        (10..100).for_each(change);
        assert_eq!(nats.get(nat(1)).new_ports, Vec::from_iter(84..100));
    }

    #[test]
    fn a_full_cache_evicts_only_the_oldest_nat() {
        let nats = Nats::default();
        for number in 0..=NATS_MAX.get() {
            nats.record(DatagramPath::to(SocketAddr::new(nat(number), 7)), true);
        }
        assert_eq!([0, 1].map(|number| nats.get(nat(number)).new_ports.len()), [0, 1]);
    }

    #[tokio::test]
    async fn a_wildcard_port_sends_from_the_address_that_the_device_uses() {
        let port = DatagramPort::bind((Ipv4Addr::UNSPECIFIED, 0).into(), None).await.expect("a free port");
        let port = Arc::new(port);
        let stop = CancellationToken::new();
        tokio::spawn(Arc::clone(&port).serve(stop.clone()));
        let server = SocketAddr::from(([127, 0, 0, 2], port.local_address.port()));
        let device = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
        let next_source = async || {
            let mut datagram = [0; DATAGRAM_BYTES_MAX];
            let received =
                tokio::time::timeout(Duration::from_secs(30), device.recv_from(&mut datagram)).await;
            received.expect("a datagram in time").expect("a datagram").1
        };

        let mut binding_request = [0; STUN_HEAD];
        binding_request[1] = 1;
        device.send_to(&binding_request, server).await.expect("sent");
        assert_eq!(next_source().await, server, "the STUN response");
        let address = device.local_addr().expect("bound");
        assert!(port.request_connection(address, Default::default()).await.expect("sent"));
        assert_eq!(next_source().await, server, "the connection request");
        stop.cancel();
    }
}
