//! Two releases in one cluster: the release under test, and a simulated next release (`banyan_proto::release::next`),
//! which adds a field to every command once its feature is enabled.

use std::time::Duration;

use banyan_proto::release::next::{TOMORROW, VERSION};
use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config, Release};
use cluster_tests::oracle::longest_gap;
use cluster_tests::repeat::Seed;
use cluster_tests::wide::{Fleet, Protocol};

use crate::membership::{Load, wait_for_metadata};
use crate::support::{alone, application, beside, cluster, expect};

const WITHIN: Duration = Duration::from_secs(20);
const THIS: &str = env!("CARGO_PKG_VERSION");

/// Stops a node gracefully and restarts it with another release.
async fn replace(cluster: &mut Cluster, node: usize, release: Release) {
    let status = cluster.stop_node(node, WITHIN);
    assert!(status.success(), "a graceful shutdown exits with success: {status}");
    cluster.set_release(node, release);
    cluster.start_node(node);
    cluster.wait_node(node).await;
}

async fn is_used(cluster: &Cluster) -> bool {
    let directory = cluster.status(0).await.expect("a response").directory;
    directory.expect("a ready node has it").features.iter().any(|feature| feature.name == TOMORROW)
}

#[test]
fn a_cluster_is_upgraded_under_load_and_can_roll_back_only_before_the_feature_is_enabled() {
    let seed = Seed::of(
        "upgrade::a_cluster_is_upgraded_under_load_and_can_roll_back_only_before_the_feature_is_enabled",
    );
    beside(Duration::from_secs(240), || async {
        let mut cluster = cluster(Config { features_after_ms: Some(1), ..Config::default() }).await;
        let load = Load::start(&cluster, &seed, 4).await;

        replace(&mut cluster, 0, Release::Next).await;
        replace(&mut cluster, 0, Release::This).await;
        replace(&mut cluster, 0, Release::Next).await;
        replace(&mut cluster, 1, Release::Next).await;
        // A node serves requests before the metadata group has recorded its new release.
        wait_for_metadata(&cluster, "both nodes to report their release", |state| {
            state.members.iter().filter(|member| member.version == VERSION).count() == 2
        })
        .await;
        let refused = cluster.ctl(&["feature", "enable", TOMORROW], 1).await;
        let refused = refused.expect_err("one node does not know it");
        let expected = format!(
            "at {} runs release {THIS}, which does not support {TOMORROW}: upgrade it to {VERSION}",
            cluster.rpc(2)
        );
        assert!(refused.contains(&expected), "{refused}");
        assert!(!is_used(&cluster).await, "it is used though one node does not know it");

        replace(&mut cluster, 2, Release::Next).await;
        wait_for_metadata(&cluster, "the feature to be used", |state| {
            state.features.iter().any(|feature| feature.name == TOMORROW)
        })
        .await;
        let listed = cluster.ctl(&["feature", "list"], 1).await.expect("a response");
        let tomorrow = listed.lines().find(|line| line.starts_with(TOMORROW)).unwrap_or_default();
        assert!(tomorrow.ends_with("in use"), "{listed}");

        // An older release would drop fields from the log entries.
        cluster.stop_node(1, WITHIN);
        cluster.set_release(1, Release::This);
        let (status, log) = cluster.start_node_to_fail(1, WITHIN);
        assert_eq!(status.code(), Some(1), "{log}");
        let expected = format!(
            "uses {TOMORROW}, which release {THIS} does not know: start release {VERSION} or a newer one"
        );
        assert!(log.lines().last().is_some_and(|last| last.contains(&expected)), "{log}");
        cluster.set_release(1, Release::Next);
        cluster.start_node(1);
        cluster.wait_node(1).await;

        let histories = load.check(&cluster).await;
        let writes: usize = histories.iter().map(Vec::len).sum();
        eprintln!("{writes} writes, none failed, longest gap {:?}", longest_gap(&histories));
    });
}

#[test]
#[ignore = "extended: previous-release"]
fn the_previous_release_is_upgraded_under_load_and_rolled_back() {
    let seed = Seed::of("upgrade::the_previous_release_is_upgraded_under_load_and_rolled_back");
    let Some(previous) = binaries::released("0.4.0") else { return };
    alone(Duration::from_secs(240), || async {
        let config = Config { features_after_ms: Some(0), ..Config::default() };
        let mut cluster = Cluster::start(&previous, config).await;
        let load = Load::start(&cluster, &seed, 8).await;
        for (binaries, upgraded) in [(binaries::build(), [1, 2, 3]), (&previous, [2, 1, 0])] {
            for (node, upgraded) in upgraded.into_iter().enumerate() {
                cluster.set_binary(node, binaries);
                replace(&mut cluster, node, Release::This).await;
                wait_for_metadata(&cluster, "the node to report its release", |state| {
                    state.members.iter().filter(|member| member.version == THIS).count() == upgraded
                })
                .await;
            }
        }
        let histories = load.check(&cluster).await;
        let writes: usize = histories.iter().map(Vec::len).sum();
        eprintln!("{writes} writes, none failed, longest gap {:?}", longest_gap(&histories));
    });
}

#[test]
#[ignore = "extended: previous-release"]
fn the_previous_release_reads_and_extends_large_leaves_after_a_rollback() {
    /// 100 blocks, which is six times what a leaf of that release holds.
    const VALUES: u64 = 6_400;
    let Some(previous) = binaries::released("0.4.0") else { return };
    // The 64 writers saturate the machine, and tolerate no 503 from a node that has just restarted.
    alone(Duration::from_secs(240), || async {
        let config = Config { features_after_ms: Some(0), ..Config::single() };
        let mut cluster = Cluster::start(&previous, config).await;
        let meter = Fleet { devices: 1, address: cluster.edges().remove(0), protocol: Protocol::Http };
        meter.register(None).await.unwrap();
        for (step, binaries) in (0..).zip([binaries::build(), &previous, binaries::build()]) {
            cluster.set_binary(0, binaries);
            replace(&mut cluster, 0, Release::This).await;
            meter.report(step * VALUES..(step + 1) * VALUES).await.unwrap();
            meter.check(0..(step + 1) * VALUES).await.unwrap();
        }
    });
}

#[test]
fn an_entry_from_a_later_release_stops_only_the_replica_that_cannot_read_it() {
    beside(Duration::from_secs(120), || async {
        let mut cluster = cluster(Config { edges: 1, ..Config::default() }).await;
        let (mut device, instances) = application(&cluster, "early").await;
        let (mut other, elsewhere) = neighbour(&cluster, &instances).await;
        for node in [0, 1] {
            replace(&mut cluster, node, Release::Hasty).await;
        }
        // Keep the other application's leader on the node that would not write such an entry.
        cluster.transfer(&elsewhere, 2).await;
        cluster.transfer(&instances, 0).await;
        let xml = body::content_instance(None, "too early");
        expect("a write that one replica does not know", 201, device.create(&instances, &xml).await);

        let stopped = eventually(WITHIN, async || {
            let log = cluster.node_log(2);
            let line = log.lines().find(|line| line.contains("raft replica stopped"));
            line.map(str::to_owned).ok_or_else(|| format!("the replica has not stopped:\n{log}"))
        })
        .await;
        assert!(stopped.contains("apply stopped at entry "), "{stopped}");
        assert!(stopped.contains("command: holds a field that this release does not know"), "{stopped}");

        for (device, collection) in [(&mut device, &instances), (&mut other, &elsewhere)] {
            expect("a write afterwards", 201, device.create(collection, &xml).await);
            expect("a read afterwards", 200, device.retrieve(&format!("{collection}/latest")).await);
        }
        assert_eq!(cluster.leader(&elsewhere).await, 2, "the node's other replicas continue");
    });
}

/// Creates an application in a different shard from `instances`.
async fn neighbour(cluster: &Cluster, instances: &str) -> (cluster_tests::device::Device, String) {
    let shard = cluster.shard(instances).await;
    for number in 0.. {
        let name = format!("other{number}");
        if cluster.shard(&format!("/m2m/applications/{name}")).await != shard {
            return application(cluster, &name).await;
        }
    }
    unreachable!("there is another shard")
}

#[test]
#[ignore = "extended: previous-release"]
fn a_long_name_of_an_influxdb_write_waits_for_its_feature() {
    let Some(previous) = binaries::released("0.4.0") else { return };
    beside(Duration::from_secs(180), || async {
        let mut cluster =
            Cluster::prepare(binaries::build(), Config { features_after_ms: Some(0), ..Config::single() });
        cluster.set_binary(0, &previous);
        cluster.start_all();
        cluster.wait_ready().await;
        cluster.set_binary(0, binaries::build());
        replace(&mut cluster, 0, Release::This).await;
        let line = format!("docker,labels={} cpu=1 1741946400000000000", "x".repeat(300));
        let responds = async |status: u16, text: &str| {
            eventually(WITHIN, async || {
                let reply = cluster
                    .device("/m2m")
                    .request("POST", "/write?db=host", &[], line.as_bytes())
                    .await
                    .unwrap();
                if reply.status == status && reply.text().contains(text) {
                    Ok(())
                } else {
                    Err(format!("{reply:?}"))
                }
            })
            .await;
        };
        responds(503, "long-names").await;
        eventually(WITHIN, async || cluster.ctl(&["feature", "enable", "long-names"], 0).await).await;
        responds(204, "").await;
    });
}
