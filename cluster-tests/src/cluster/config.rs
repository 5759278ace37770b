//! Settings of a cluster.

use std::path::PathBuf;
use std::sync::Arc;

use crate::lan::Lan;

/// Settings of a cluster.
#[derive(Clone, Debug)]
pub struct Config {
    /// Number of members. Default 3.
    pub nodes: usize,
    /// Number of further nodes that start and join only with [`Cluster::start_node`](super::Cluster::start_node). Their
    /// numbers follow those of the members. Default 0.
    pub spares: usize,
    /// Gives all nodes, including spares, the same settings, and addresses that differ only by a number, as in a
    /// StatefulSet. Default: members are founders, and spares join.
    pub numbered: bool,
    /// Time that a shard's preferred leader must have been up before it takes over. Default 0: leadership never moves
    /// automatically.
    pub leader_return_ms: u64,
    /// Time that a stopping node keeps serving while it is needed; `None`: the product's default.
    pub majority_wait_ms: Option<u64>,
    /// Settings of the nodes' section `[request]`. Default: none.
    pub request: &'static str,
    /// Time that a member may be gone before its replicas are rebuilt on other nodes; `None`: the product's default.
    pub node_gone_after_ms: Option<u64>,
    /// Time that every member must have known a feature before the cluster uses it; `None`: the product's default.
    pub features_after_ms: Option<u64>,
    /// Number of edges. Default 2.
    pub edges: usize,
    /// Number of shards besides the directory. Default 4: enough for different leaders, few enough for two cores.
    pub shards: u64,
    /// Number of entries after which the log is purged; `None`: the product's default.
    pub snapshot_after_entries: Option<u64>,
    /// Number of entries that stay in the log although the state includes them; `None`: the product's default.
    pub log_keep_entries: Option<u64>,
    /// Time without activity after which a shard sleeps, 0: never; `None`: the product's default.
    pub hibernate_after_ms: Option<u64>,
    /// Interval at which the subscribers' rights are checked; `None`: the product's default.
    pub rights_check_ms: Option<u64>,
    /// `delivery.refused_give_up_after_ms`.
    pub refused_give_up_after_ms: Option<u64>,
    /// `delivery.positions_ms`.
    pub positions_ms: Option<u64>,
    /// Folder for data and logs; `None`: a temporary folder that is deleted when the cluster is dropped.
    pub folder: Option<PathBuf>,
    /// Makes edges accept only bearer tokens, over plain HTTP. Default: open mode, in which every client is taken to be
    /// whoever it claims to be.
    pub tokens: bool,
    /// Makes nodes store keys of M2M nodes, with which SCLs authenticate at the edges. Default: no.
    pub keys: bool,
    /// The SCL that requests over mId are of, which need no proof on the loopback ([`Mid::psk`](super::Mid::psk) in
    /// plain text). Default: there is none. Not with `keys`.
    pub trusted_gateway: Option<&'static str>,
    /// Address at which edges listen for SCLs with keys. Default: the loopback.
    pub mid_address: String,
    /// Makes edges take MQTT, too: [`Cluster::mqtt`](super::Cluster::mqtt). Default: no.
    pub mqtt: bool,
    /// Makes edges answer oneM2M, too, under its default names. Default: no.
    pub onem2m: bool,
    /// Makes edges listen for CoAP and LwM2M: [`Cluster::coap`](super::Cluster::coap). Default: no.
    pub coap: bool,
    /// Makes edges listen for TR-069 and OMA DM: [`Cluster::managed_devices`](super::Cluster::managed_devices). Default:
    /// no.
    pub managed_devices: bool,
    /// Further lines for the edges' section `[coap]`. Default: none.
    pub coap_settings: String,
    /// Folder with `edge.pem`, `edge.key`, `ca.pem` and `crl.pem`: edges also listen for devices with certificates, and
    /// for applications with certificates over HTTPS. Default: they do not. Needs `keys`.
    pub devices: Option<PathBuf>,
    /// Folder with `edge.pem`, `edge.key` and `ca.pem`: nodes accept handed-over keys from clients with a certificate
    /// of that CA. Default: they do not. Needs `keys`.
    pub handover: Option<PathBuf>,
    /// Folder with `ca.pem`, and certificates and keys of the roles `banyan-node` and `banyan-edge`: mutual TLS inside
    /// the cluster. Default: no encryption. [`Cluster::status`](super::Cluster::status) and
    /// [`Cluster::keys`](super::Cluster::keys) work only without it.
    pub mutual: Option<PathBuf>,
    /// Folder of a backup to found the cluster from. Default: an empty cluster.
    pub restore: Option<PathBuf>,
    /// Settings of the nodes' section `[storage]`. Default: none.
    pub storage: &'static str,
    /// Allows to inject faults into the nodes' disks: [`Cluster::disk`](super::Cluster::disk). Default: no.
    pub disks: bool,
    /// Allows to cut the nodes' power: [`Cluster::cut_power`](super::Cluster::cut_power). Default: no. Needs `disks`.
    pub power_cuts: bool,
    /// A bug to plant in the nodes, by its name in `BANYAN_PLANTED`; only programs built for tests contain it.
    pub planted: Option<&'static str>,
    /// Network in which the members run, the nodes first, then the edges. Default: all on the loopback.
    pub lan: Option<Arc<Lan>>,
    /// Additional environment variables of the processes. Default: none.
    pub environment: Vec<(&'static str, String)>,
    /// Log filter of the processes, in the syntax of `RUST_LOG`. Default `info`.
    pub log: String,
}

impl Config {
    /// One node and one edge, for tests of a protocol that do not depend on replication.
    pub fn single() -> Config {
        Config { nodes: 1, edges: 1, ..Config::default() }
    }
}

impl Default for Config {
    fn default() -> Config {
        Config {
            nodes: 3,
            spares: 0,
            numbered: false,
            leader_return_ms: 0,
            majority_wait_ms: None,
            request: "",
            node_gone_after_ms: None,
            features_after_ms: None,
            edges: 2,
            shards: 4,
            snapshot_after_entries: None,
            log_keep_entries: None,
            hibernate_after_ms: None,
            rights_check_ms: None,
            positions_ms: None,
            refused_give_up_after_ms: None,
            folder: None,
            tokens: false,
            keys: false,
            trusted_gateway: None,
            mid_address: "127.0.0.1".to_owned(),
            mqtt: false,
            onem2m: false,
            coap: false,
            managed_devices: false,
            coap_settings: String::new(),
            devices: None,
            handover: None,
            mutual: None,
            restore: None,
            storage: "",
            disks: false,
            power_cuts: false,
            planted: None,
            lan: None,
            environment: Vec::new(),
            log: "info".to_owned(),
        }
    }
}
