//! Ports and addresses of the members.

use std::net::TcpListener;
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::Cluster;
use crate::device::Device;

/// Addresses of an edge's TLS listeners, whether they are configured or not.
#[derive(Clone, Debug, Default)]
pub struct Mid {
    /// TLS with pre-shared keys.
    pub psk: String,
    /// Bootstrap with device certificates.
    pub bootstrap: String,
    /// Service connections with device certificates.
    pub tls: String,
    /// mIa with certificates.
    pub https: String,
}

/// Addresses of an edge's CoAP listeners, whether they are configured or not.
#[derive(Clone, Debug, Default)]
pub struct CoapAddresses {
    /// Plain UDP.
    pub udp: String,
    /// Plain TCP.
    pub tcp: String,
    /// DTLS with pre-shared keys.
    pub dtls: String,
}

impl Cluster {
    /// HTTP addresses of the edges.
    pub fn edges(&self) -> Vec<String> {
        self.edges.iter().map(|edge| edge.address.clone()).collect()
    }

    /// Admin HTTP addresses of the edges.
    pub fn edge_admins(&self) -> Vec<String> {
        self.edges.iter().map(|edge| edge.admin.clone()).collect()
    }

    /// Returns the addresses at which an edge listens with TLS.
    pub fn mid(&self, edge: usize) -> &Mid {
        &self.edges[edge].mid
    }

    /// Returns the address at which an edge listens for MQTT, even if that is not configured.
    pub fn mqtt(&self, edge: usize) -> &str {
        &self.edges[edge].mqtt
    }

    /// Returns the addresses at which an edge listens for CoAP.
    pub fn coap(&self, edge: usize) -> &CoapAddresses {
        &self.edges[edge].coap
    }

    /// Returns the address at which an edge listens for TR-069 and OMA DM, even if that is not configured.
    pub fn managed_devices(&self, edge: usize) -> &str {
        &self.edges[edge].managed_devices
    }

    /// gRPC addresses of the nodes.
    pub fn node_rpcs(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.address.clone()).collect()
    }

    /// Returns the address at which `banyan ctl` reaches a node.
    pub fn node_rpc(&self, index: usize) -> &str {
        &self.nodes[index].address
    }

    /// Address at which a node serves gRPC.
    pub fn rpc(&self, node: usize) -> &str {
        &self.nodes[node].address
    }

    /// Admin HTTP addresses of the nodes.
    pub fn node_admins(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.admin.clone()).collect()
    }

    /// Returns the address at which a node accepts keys, even if that is not configured.
    pub fn handover(&self, node: usize) -> &str {
        &self.nodes[node].handover
    }

    /// Returns a device that may use every edge.
    pub fn device(&self, from: &str) -> Device {
        Device::new(self.edges(), from)
    }
}

/// Ports outside Linux's ephemeral range, so that no outgoing connection takes them before the process binds them.
const PORTS: Range<u16> = 10_000..32_000;

/// Returns free TCP ports on the loopback, all different, and different from those of recent calls.
///
/// # Panics
/// The loopback has no free port left.
pub fn free_ports(count: usize) -> Vec<u16> {
    // Another test process starts with a different port.
    static NEXT: LazyLock<AtomicUsize> = LazyLock::new(|| AtomicUsize::new(std::process::id() as usize * 97));
    let next = || PORTS.start + (NEXT.fetch_add(1, Ordering::Relaxed) % PORTS.len()) as u16;
    let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    let ports: Vec<u16> = (0..PORTS.len()).map(|_| next()).filter(is_free).take(count).collect();
    assert_eq!(ports.len(), count, "the loopback has no free port left");
    ports
}
