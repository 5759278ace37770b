//! Many devices that each write rarely: the cost of a write that misses every cache, and the conversion of their records.

use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::metrics::Metrics;
use cluster_tests::process::statistic;
use cluster_tests::repeat::{Seed, value_of};
use cluster_tests::wide::{Fleet, Protocol};

use crate::membership::{Load, wait_for_metadata};
use crate::support::{alone, cluster};

const LIMIT: Duration = Duration::from_secs(900);
const WITHIN: Duration = Duration::from_secs(30);

async fn registered_fleet(cluster: &Cluster, devices: u64) -> Fleet {
    let fleet = Fleet { devices, address: cluster.edges().remove(0), protocol: Protocol::Http };
    fleet.register(None).await.expect("the meters register");
    fleet
}

async fn metrics(cluster: &Cluster, node: usize) -> Metrics {
    Metrics::read(&cluster.node_admins()[node]).await.expect("the node serves its metrics")
}

async fn wait_for_metric(cluster: &Cluster, node: usize, name: &str, value: f64) {
    eventually(LIMIT, async || {
        let found = metrics(cluster, node).await.sum(name);
        if found == Some(value) { Ok(()) } else { Err(format!("{name} is {found:?}")) }
    })
    .await;
}

#[test]
#[ignore = "gate"]
fn a_cold_write_changes_two_keys_and_the_caches_stay_within_the_budget() {
    const DEVICES: u64 = 2_000;
    const ROUNDS: u64 = 2;
    // The fewer writes a flush contains, the more keys each changes, so other tests would raise the count.
    alone(LIMIT, || async {
        let cluster = cluster(Config {
            storage: "memory_bytes = '64 MiB'\nstate_cache_bytes = '1 MiB'",
            ..Config::single()
        })
        .await;
        let fleet = registered_fleet(&cluster, DEVICES).await;
        fleet.report(0..1).await.unwrap();
        let totals = async || {
            wait_for_metric(&cluster, 0, "banyan_overlay_bytes", 0.0).await;
            let io = |name| statistic(cluster.node_pids()[0], "io", name).unwrap() as f64;
            [metrics(&cluster, 0).await.sum("banyan_state_changes_total").unwrap(), io("syscr"), io("wchar")]
        };
        let before = totals().await;
        fleet.report(1..1 + ROUNDS).await.unwrap();
        let after = totals().await;
        let [keys, reads, bytes] =
            [0, 1, 2].map(|index| (after[index] - before[index]) / (DEVICES * ROUNDS) as f64);
        eprintln!("per write: {keys:.2} keys, {reads:.2} reads, {bytes:.0} bytes");
        // Each flush also changes the stored responses of the requests in flight.
        assert!(keys < 2.9 && reads < 4.0 && bytes < 2_000.0);
        let memory = metrics(&cluster, 0).await.by_label("banyan_memory_used_bytes", "part");
        for part in ["read_cache", "state_cache", "actors", "log_index"] {
            assert!((1.0..2.5e6).contains(&memory[part]), "{memory:?}");
        }
        fleet.check(0..1 + ROUNDS).await.unwrap();
    });
}

/// Returns the ETags and bodies of some meters' resources.
async fn responses(cluster: &Cluster) -> Vec<(Option<String>, String)> {
    let mut client = cluster.device("/m2m");
    let mut responses = Vec::new();
    for device in 0..50 {
        for below in
            ["", "/groups", "/containers", "/containers/values", "/containers/values/contentInstances"]
        {
            let reply = client
                .retrieve(&format!("/m2m/applications/m{device}{below}"))
                .await
                .expect("a response")
                .expect(200);
            responses.push((reply.header("etag").map(str::to_owned), reply.text().to_owned()));
        }
    }
    responses
}

#[test]
#[ignore = "extended: previous-release"]
fn a_fleet_of_release_0_4_0_is_converted_under_load_although_nodes_are_killed() {
    let seed = Seed::of("wide::a_fleet_of_release_0_4_0_is_converted_under_load_although_nodes_are_killed");
    let Some(previous) = binaries::released("0.4.0") else { return };
    alone(LIMIT, || async {
        let config = Config { features_after_ms: Some(0), ..Config::default() };
        let mut cluster = Cluster::start(&previous, config).await;
        let fleet = registered_fleet(&cluster, value_of("BANYAN_CONVERTED_DEVICES", 10_000)).await;
        fleet.report(0..2).await.unwrap();
        let before = responses(&cluster).await;
        let load = Load::start(&cluster, &seed, 4).await;
        for node in 0..3 {
            assert!(cluster.stop_node(node, WITHIN).success());
            cluster.set_binary(node, binaries::build());
            cluster.start_node(node);
            cluster.wait_node(node).await;
        }
        wait_for_metadata(&cluster, "all nodes to report their release", |state| {
            state.members.iter().all(|member| member.version == env!("CARGO_PKG_VERSION"))
        })
        .await;

        cluster.ctl(&["feature", "enable", "compact-records"], 0).await.unwrap();
        assert!(responses(&cluster).await == before);
        assert_eq!(metrics(&cluster, 0).await.sum("banyan_state_converted"), Some(0.0));
        for node in 0..3 {
            cluster.kill_node(node);
            cluster.start_node(node);
            cluster.wait_node(node).await;
        }
        for node in 0..3 {
            wait_for_metric(&cluster, node, "banyan_state_converted", 1.0).await;
        }
        load.check(&cluster).await;
        assert!(responses(&cluster).await == before);
        fleet.check(0..2).await.unwrap();

        cluster.kill_node(0);
        cluster.set_binary(0, &previous);
        let (_, log) = cluster.start_node_to_fail(0, WITHIN);
        assert!(log.contains("uses compact-records, which release 0.4.0 does not know"), "{log}");
    });
}
