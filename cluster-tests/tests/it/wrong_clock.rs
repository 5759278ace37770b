//! Clock skew is detected. The log, the metrics and `banyan ctl status` name a member with a wrong clock, and an edge
//! with a wrong clock reports that the nodes' certificates are not valid yet.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::metrics::Metrics;
use cluster_tests::mqtt::{Peer, Publisher, ServerPacket};
use cluster_tests::process::{POLL, Process};

use crate::support::{beside, cluster};

const WITHIN: Duration = Duration::from_secs(60);

/// Preloaded before libc to advance the wall clock by `CLOCK_AHEAD_S` seconds.
const SHIM: &str = "
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *now) {
    int failed = syscall(SYS_clock_gettime, clock, now);
    if (!failed && clock == CLOCK_REALTIME) now->tv_sec += atol(getenv(\"CLOCK_AHEAD_S\"));
    return failed;
}
";

/// Starts a process with a skewed clock.
fn start_with_clock(name: &str, mut command: Command, ahead_s: i64, dir: &Path) -> Process {
    command.env("LD_PRELOAD", compile(dir)).env("CLOCK_AHEAD_S", ahead_s.to_string());
    Process::start(name, command, dir).expect("the process starts")
}

fn compile(dir: &Path) -> String {
    let source = dir.join("clock.c");
    let shim = dir.join("clock.so");
    std::fs::write(&source, SHIM).expect("the cluster's directory can be written");
    let mut compiler = Command::new("cc");
    let compiled = compiler.args(["-shared", "-fPIC", "-o"]).arg(&shim).arg(&source).status();
    assert!(compiled.expect("the machine has a C compiler").success());
    shim.display().to_string()
}

/// Returns the clock offsets that the metadata group's leader reports.
async fn offsets(cluster: &Cluster) -> Vec<(String, f64)> {
    let mut offsets = Vec::new();
    for admin in &cluster.node_admins()[..cluster.len()] {
        let metrics = Metrics::read(admin).await.expect("the metrics");
        offsets.extend(metrics.by_label("banyan_clock_offset_seconds", "member"));
    }
    offsets
}

#[test]
#[ignore = "gate"]
fn a_member_whose_clock_is_a_day_ahead_is_reported() {
    beside(Duration::from_secs(180), || async {
        let cluster = cluster(Config { edges: 0, spares: 1, ..Config::default() }).await;
        eventually(WITHIN, async || {
            (offsets(&cluster).await.len() >= 3).then_some(()).ok_or("nobody compares the clocks")
        })
        .await;
        assert!(offsets(&cluster).await.iter().all(|(_, offset)| offset.abs() < 1.0), "they share one clock");

        let mut command = binaries::banyan();
        command.args(["node", "--config"]).arg(cluster.folder().join("node-3.toml"));
        let _ahead = start_with_clock("ahead", command, 86_400, cluster.folder());
        let member = cluster.node_rpc(3);
        let start = Instant::now();
        let line = format!("attention the clock of {member} is 1d ahead of the others");
        loop {
            let status = cluster.ctl(&["status"], 0).await.expect("a response");
            if status.lines().any(|said| said == line) {
                break;
            }
            assert!(start.elapsed() < WITHIN, "{line:?} is not in\n{status}");
            tokio::time::sleep(POLL).await;
        }
        println!("named {:?} after its start", start.elapsed());
        let wrong: Vec<(String, f64)> =
            offsets(&cluster).await.into_iter().filter(|(_, offset)| offset.abs() >= 1.0).collect();
        assert!(matches!(&wrong[..], [(name, offset)] if name == member && *offset > 86_000.0), "{wrong:?}");
        let warned = (0..3).any(|node| {
            let log = cluster.node_log(node);
            log.lines().any(|line| line.contains("member's clock differs") && line.contains(member))
        });
        assert!(warned, "the metadata group's leader logs a warning");
    });
}

#[test]
#[ignore = "gate"]
fn an_mqtt_session_with_a_position_in_the_future_misses_nothing_after_a_repair() {
    beside(Duration::from_secs(180), || async {
        let cluster = cluster(Config { mqtt: true, disks: true, shards: 1, ..Config::default() }).await;
        set_clocks(&cluster, 30 * 86_400).await;
        let mut publisher = Publisher::connect(cluster.mqtt(0), "publisher").await.expect("an edge");
        publisher.publish("door/state", "old").await.expect("an edge");
        drop(Peer::connect(cluster.mqtt(0), "reader", "door/state").await.expect("an edge"));
        set_clocks(&cluster, 0).await;
        publisher.publish("door/state", "before").await.expect("an edge");
        let report = cluster.ctl(&["shard", "repair-time", "1"], 0).await.expect("a repair");
        assert!(report.contains("was 29d") || report.contains("was 30d"), "{report}");
        publisher.publish("door/state", "after").await.expect("an edge");
        let mut peer = Peer::connect(cluster.mqtt(0), "reader", "door/state").await.expect("an edge");
        for expected in ["before", "after"] {
            let packet =
                tokio::time::timeout(WITHIN, peer.receive()).await.expect(expected).expect("an edge");
            assert!(matches!(packet, ServerPacket::Message(content, _) if content == expected), "{expected}");
        }
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_single_node_that_starts_with_a_wrong_clock_keeps_its_mqtt_sessions() {
    beside(Duration::from_secs(180), || async {
        let mut cluster =
            cluster(Config { nodes: 1, mqtt: true, disks: true, shards: 1, ..Config::default() }).await;
        drop(Peer::connect(cluster.mqtt(0), "reader", "door/state").await.expect("an edge"));
        let mut publisher = Publisher::connect(cluster.mqtt(0), "publisher").await.expect("an edge");
        publisher.publish("door/state", "missed").await.expect("an edge");
        cluster.kill_node(0);
        cluster.disk(0).set_clock_ahead(30 * 86_400);
        cluster.start_node(0);
        let mut peer =
            eventually(WITHIN, async || Peer::connect(cluster.mqtt(0), "reader", "door/state").await).await;
        let packet = tokio::time::timeout(WITHIN, peer.receive()).await.expect("a message").expect("an edge");
        assert!(matches!(packet, ServerPacket::Message(content, _) if content == "missed"));
    });
}

/// Waits until `/readyz` of an edge contains a text.
async fn wait_for_readyz_reason(admin: &str, text: &str) {
    let mut operator = Device::new([admin], "");
    eventually(WITHIN, async || {
        let reply = operator.request("GET", "/readyz", &[], b"").await;
        match reply.map(|reply| (reply.status, reply.text().to_owned())) {
            Ok((503, reply)) if reply.contains(text) => Ok(()),
            reply => Err(format!("{text:?} is not in {reply:?}")),
        }
    })
    .await;
}

#[test]
fn an_edge_reports_why_no_node_responds() {
    beside(Duration::from_secs(180), || async {
        let certificates = tempfile::tempdir().expect("a temporary directory");
        let dir = certificates.path().join("made");
        let binaries = binaries::build();
        let certs = Command::new(&binaries.node).arg("certs").arg(&dir).output().expect("it can be run");
        assert!(certs.status.success(), "{certs:?}");
        for (name, role) in [
            ("cluster-ca.pem", "ca.pem"),
            ("node.pem", "banyan-node.pem"),
            ("node.key", "banyan-node.key"),
            ("edge.pem", "banyan-edge.pem"),
            ("edge.key", "banyan-edge.key"),
        ] {
            std::fs::copy(dir.join(name), certificates.path().join(role)).expect("a file of that command");
        }
        let mutual = Some(certificates.path().to_owned());
        let config = Config { mutual, ..Config::single() };
        let mut cluster = Cluster::prepare(binaries, config);
        let mut command = Command::new(&binaries.edge);
        command.arg("--config").arg(cluster.folder().join("edge-0.toml"));
        let edge = start_with_clock("behind", command, -7 * 86_400, cluster.folder());
        let admin = cluster.edge_admins()[0].clone();
        wait_for_readyz_reason(
            &admin,
            &format!("{}: node is unreachable: Connection refused", cluster.node_rpc(0)),
        )
        .await;
        cluster.start_node(0);
        wait_for_readyz_reason(&admin, "not valid yet").await;
        // The edge logs a warning after five seconds, then after ten more.
        eventually(WITHIN, async || match edge.log() {
            log if log.contains("not valid yet") => Ok(()),
            log => Err(log),
        })
        .await;
    });
}

/// Sets the clocks of all nodes ahead, and waits until the nodes use that time.
pub(crate) async fn set_clocks(cluster: &Cluster, seconds: i64) {
    (0..cluster.len()).for_each(|node| cluster.disk(node).set_clock_ahead(seconds));
    for admin in &cluster.node_admins()[..cluster.len()] {
        eventually(WITHIN, async || {
            let metrics = Metrics::read(admin).await.expect("the metrics");
            let offset = metrics.sum("banyan_system_clock_offset_seconds").expect("the metric");
            if offset.abs() < 1.0 { Ok(()) } else { Err(offset) }
        })
        .await;
    }
}
