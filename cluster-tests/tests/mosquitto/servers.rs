//! The servers under test: Mosquitto as a process, a Banyan cluster, or servers that are already running.

use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use banyan_testkit::skip;
use banyan_testkit::wait::{TIMEOUT, eventually};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config, free_ports};
use cluster_tests::mqtt::{Connection, Login, QoS};
use cluster_tests::process::Process;
use tempfile::TempDir;
use tokio::net::TcpStream;

/// With `allow_duplicate_messages`, Mosquitto sends a copy for each overlapping subscription in every version. Without
/// it, an MQTT 3 client receives one copy with the QoS of an arbitrary subscription, which violates MQTT-3.3.5-1.
/// No scenario fills its window, which it exceeds after most acknowledgements.
const MOSQUITTO_SETTINGS: &str = "\
allow_anonymous true
allow_duplicate_messages true
max_inflight_messages 1000
max_packet_size 1048576
set_tcp_nodelay true
connection_messages false
";

/// The settings of `[mqtt]` that `banyan init` writes, and whose defaults differ.
const BANYAN_SETTINGS: [(&str, &str); 2] = [("drop_overtaken", "false"), ("queue_messages_max", "1000")];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Product {
    Mosquitto,
    Banyan,
}

/// A server, which is stopped when this value is dropped if the test has started it.
pub(crate) struct Server {
    pub(crate) product: Product,
    addresses: Vec<SocketAddr>,
    _mosquitto: Option<(Process, TempDir, Connection)>,
    _cluster: Option<Cluster>,
}

impl Server {
    /// Starts Mosquitto, or reports a skip if it is not installed.
    pub(crate) async fn mosquitto() -> Option<Server> {
        // Debian installs the server in a directory that only root has in its PATH.
        let installed = Path::new("/usr/sbin/mosquitto");
        if !installed.exists() && !skip::has_program("mosquitto", "mosquitto") {
            return None;
        }
        let address = SocketAddr::from(([127, 0, 0, 1], free_ports(1)[0]));
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let file = directory.path().join("mosquitto.conf");
        let settings = format!("listener {} {}\n{MOSQUITTO_SETTINGS}", address.port(), address.ip());
        std::fs::write(&file, settings).expect("the temporary directory is writable");
        let mut command = Command::new(if installed.exists() { installed } else { Path::new("mosquitto") });
        command.arg("-c").arg(file);
        let process =
            Process::start("mosquitto", command, directory.path()).expect("mosquitto can be started");
        let attempt =
            async || TcpStream::connect(address).await.map_err(|error| format!("{error}\n{}", process.log()));
        let stream = eventually(TIMEOUT, attempt).await;
        // Mosquitto acknowledges the removal of an unknown filter with 0x00 instead of 0x11 until any client has subscribed
        // below the same first level that starts with `$`. The result would depend on the other scenarios.
        let login = Login { client_id: "first-subscriber", is_persistent: false, keep_alive_s: 0 };
        let mut subscriber = Connection::open(stream, login).await.expect("a CONNACK");
        subscriber.subscribe("$x/unused", QoS::AtLeastOnce).await.expect("a SUBACK");
        let addresses = vec![address];
        Some(Server {
            product: Product::Mosquitto,
            addresses,
            _mosquitto: Some((process, directory, subscriber)),
            _cluster: None,
        })
    }

    /// Starts three nodes and two edges in open mode.
    pub(crate) async fn banyan(planted: Option<&'static str>) -> Server {
        // On a busy machine, another node than the preferred one may win the first election of a shard.
        let config = Config { mqtt: true, planted, leader_return_ms: 1_000, ..Config::default() };
        let mut cluster = Cluster::prepare(binaries::build(), config);
        (0..2).for_each(|edge| add_settings(&cluster.folder().join(format!("edge-{edge}.toml"))));
        cluster.start_all();
        cluster.wait_ready().await;
        // After the transfer to the preferred node, a shared subscription may repeat messages.
        eventually(TIMEOUT, async || {
            has_final_leaders(&cluster).await.then_some(()).ok_or("leaders are moving")
        })
        .await;
        let addresses =
            (0..2).map(|edge| cluster.mqtt(edge).parse().expect("an edge has an address")).collect();
        Server { product: Product::Banyan, addresses, _mosquitto: None, _cluster: Some(cluster) }
    }

    /// Returns the running server whose comma-separated loopback addresses are in an environment variable.
    pub(crate) fn running(variable: &str, product: Product) -> Option<Server> {
        let parse = |text: &str| {
            let address = text.parse().ok().filter(|address: &SocketAddr| address.ip().is_loopback());
            address.unwrap_or_else(|| {
                panic!("{variable}: expected a loopback address with a port, got {text:?}")
            })
        };
        let addresses = std::env::var(variable).ok()?.split(',').map(parse).collect();
        Some(Server { product, addresses, _mosquitto: None, _cluster: None })
    }

    /// Returns the address of an edge. The numbers wrap around.
    pub(crate) fn address(&self, edge: usize) -> SocketAddr {
        self.addresses[edge % self.addresses.len()]
    }
}

/// Appends [`BANYAN_SETTINGS`] to an edge's file, whose last table is `[mqtt]`. An earlier release gets only those that it
/// knows.
fn add_settings(path: &Path) {
    let mut command = Command::new(&binaries::build().edge);
    let output =
        command.args(["--print-config", "--config"]).arg(path).output().expect("the edge can be run");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let known = String::from_utf8_lossy(&output.stdout);
    let mut file = File::options().append(true).open(path).expect("the edge has a configuration file");
    for (name, value) in BANYAN_SETTINGS.into_iter().filter(|(name, _)| known.contains(name)) {
        writeln!(file, "{name} = {value}").expect("the file is writable");
    }
}

/// Returns true if the preferred leaders are spread evenly over the nodes, and each one leads its shard. The key group
/// counts like a shard in that balance.
async fn has_final_leaders(cluster: &Cluster) -> bool {
    let Some(directory) = cluster.directory().await else { return false };
    let mut counts = Vec::new();
    for index in 0..cluster.len() {
        let Ok(status) = cluster.status(index).await else { return false };
        let id = status.node.map(|node| node.node);
        let preferred = || directory.shards.iter().filter(|shard| shard.replicas.first().copied() == id);
        let leads = |shard| status.groups.iter().any(|group| group.group == shard && group.role == "Leader");
        if !preferred().all(|shard| leads(shard.shard)) {
            return false;
        }
        let has_keys = directory.keys.as_ref().is_some_and(|keys| keys.replicas.first().copied() == id);
        counts.push(preferred().count() + usize::from(has_keys));
    }
    counts.iter().all(|count| counts.iter().all(|other| count.abs_diff(*other) <= 1))
}
