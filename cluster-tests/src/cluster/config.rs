//! Settings of a cluster.

use std::path::PathBuf;
use std::sync::Arc;

use crate::lan::Lan;

/// Settings of a cluster.
#[derive(Clone, Debug)]
pub struct Config {
    /// Number of members. Default 3.
    pub nodes: usize,
    /// Number of additional nodes that start and join only on [`Cluster::start_node`](super::Cluster::start_node).
    /// Their numbers follow those of the members. Default 0.
    pub spares: usize,
    /// Gives all nodes, including spares, the same settings, and addresses that differ only by a number, as in a
    /// StatefulSet. Default: the members initialize the cluster, and spares join it.
    pub numbered: bool,
    /// Time that a shard's preferred leader must have been up before it takes over. Default 0: leadership never moves
    /// automatically.
    pub leader_return_ms: u64,
    /// Time that a stopping node keeps serving while a quorum needs it; `None`: the product's default.
    pub majority_wait_ms: Option<u64>,
    /// Settings of the nodes' `[request]` section. Default: none.
    pub request: &'static str,
    /// Time that a member may be unreachable before its replicas are rebuilt on other nodes; `None`: the product's
    /// default.
    pub node_gone_after_ms: Option<u64>,
    /// Time for which every member must have supported a feature before the cluster enables it; `None`: the product's
    /// default.
    pub features_after_ms: Option<u64>,
    /// Number of edges. Default 2.
    pub edges: usize,
    /// Number of shards, excluding the metadata group. Default 4: enough for different leaders, few enough for two
    /// cores.
    pub shards: u64,
    /// Number of entries after which the log is purged; `None`: the product's default.
    pub snapshot_after_entries: Option<u64>,
    /// Number of entries that stay in the log although the state includes them; `None`: the product's default.
    pub log_keep_entries: Option<u64>,
    /// Time without activity after which a shard sleeps, 0: never; `None`: the product's default.
    pub hibernate_after_ms: Option<u64>,
    /// Interval at which the subscribers' permissions are checked; `None`: the product's default.
    pub rights_check_ms: Option<u64>,
    /// `delivery.refused_give_up_after_ms`.
    pub refused_give_up_after_ms: Option<u64>,
    /// `delivery.positions_ms`.
    pub positions_ms: Option<u64>,
    /// Directory for data and logs; `None`: a temporary directory that is deleted when the cluster is dropped.
    pub folder: Option<PathBuf>,
    /// Makes edges accept only bearer tokens, over plain HTTP. Default: open mode, which trusts the identity that each
    /// client claims.
    pub tokens: bool,
    /// Makes nodes store keys of M2M nodes, with which SCLs authenticate at the edges. Default: no.
    pub keys: bool,
    /// The SCL to which unauthenticated mId requests from the loopback interface are attributed
    /// ([`Mid::psk`](super::Mid::psk) then uses plain text). Default: none. Cannot be combined with `keys`.
    pub trusted_gateway: Option<&'static str>,
    /// Address at which edges listen for SCLs with keys. Default: the loopback.
    pub mid_address: String,
    /// Makes edges also listen for MQTT: [`Cluster::mqtt`](super::Cluster::mqtt). Default: no.
    pub mqtt: bool,
    /// Further lines of the edges' table `[mqtt]`.
    pub mqtt_settings: &'static str,
    /// The edges' `drain_period_ms`. Default: not set.
    pub drain_period_ms: Option<u64>,
    /// Makes edges also serve oneM2M, under its default names. Default: no.
    pub onem2m: bool,
    /// Further lines of the edges' `[onem2m]` section.
    pub onem2m_settings: &'static str,
    /// Makes edges listen for CoAP and LwM2M: [`Cluster::coap`](super::Cluster::coap). Default: no.
    pub coap: bool,
    /// Makes edges listen for TR-069 and OMA DM: [`Cluster::managed_devices`](super::Cluster::managed_devices). Default:
    /// no.
    pub managed_devices: bool,
    /// Additional lines for the edges' `[coap]` section. Default: none.
    pub coap_settings: String,
    /// Directory with `edge.pem`, `edge.key`, `ca.pem` and `crl.pem`. If set, edges also listen for devices with
    /// certificates, and for applications with certificates over HTTPS. Default: none. Requires `keys`.
    pub devices: Option<PathBuf>,
    /// Directory with `edge.pem`, `edge.key` and `ca.pem`. If set, nodes accept key handovers from clients with a
    /// certificate from that CA. Default: none. Requires `keys`.
    pub handover: Option<PathBuf>,
    /// Directory with `ca.pem`, and certificates and keys for the roles `banyan-node` and `banyan-edge`. If set, the
    /// cluster uses mutual TLS internally. Default: no encryption. [`Cluster::status`](super::Cluster::status) and
    /// [`Cluster::keys`](super::Cluster::keys) work only without mutual TLS.
    pub mutual: Option<PathBuf>,
    /// Directory of a backup from which to initialize the cluster. Default: an empty cluster.
    pub restore: Option<PathBuf>,
    /// The time to which `restore` is restored. Default: the latest.
    pub restore_until: Option<String>,
    /// Starts the restored cluster read-only. Default: no.
    pub restore_read_only: bool,
    /// Settings of the nodes' `[backup]` section. Default: none.
    pub backup: String,
    /// Settings of the nodes' `[storage]` section. Default: none.
    pub storage: &'static str,
    /// Enables fault injection into the nodes' disks: [`Cluster::disk`](super::Cluster::disk). Default: no.
    pub disks: bool,
    /// Enables simulated power cuts: [`Cluster::cut_power`](super::Cluster::cut_power). Default: no. Requires `disks`.
    pub power_cuts: bool,
    /// A bug to plant in the nodes, by its name in `BANYAN_PLANTED`; only binaries built for tests contain it.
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
            mqtt_settings: "",
            drain_period_ms: None,
            onem2m: false,
            onem2m_settings: "",
            coap: false,
            managed_devices: false,
            coap_settings: String::new(),
            devices: None,
            handover: None,
            mutual: None,
            restore: None,
            restore_until: None,
            restore_read_only: false,
            backup: String::new(),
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
