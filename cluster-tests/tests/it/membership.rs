//! Nodes join, leave gracefully, and are lost during writes. No acknowledged instance is lost, no write is rejected,
//! and the output of `banyan ctl` is correct.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use banyan_proto::v1::{DirectoryState, NodeStatus};
use banyan_testkit::wait::eventually;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::invariant::instances;
use cluster_tests::oracle::{Answer, Write, Writer, Writers, longest_gap, stored_within};
use cluster_tests::repeat::Seed;

use crate::support::{application, beside, busy, cluster};

/// Response timeout for a device. The edge retries the request internally in the meantime.
const TIMEOUT: Duration = Duration::from_secs(20);
const MOVED_WITHIN: Duration = Duration::from_secs(90);

/// Writers that run until they are stopped, each in its own application.
pub(crate) struct Load {
    collections: Vec<String>,
    writers: Writers,
}

impl Load {
    pub(crate) async fn start(cluster: &Cluster, seed: &Seed, count: u64) -> Load {
        let mut collections = Vec::new();
        let mut writers = Vec::new();
        for number in 0..count {
            let (device, collection) = application(cluster, &format!("busy{number}")).await;
            let device = cluster.device(device.from()).with_timeout(TIMEOUT);
            writers.push(Writer::new(number, device, &collection, seed.rng(number)));
            collections.push(collection);
        }
        let writers = Writers::start(writers, Duration::from_millis(5), Duration::from_millis(2));
        Load { collections, writers }
    }

    /// Checks that every write was acknowledged and exists once.
    pub(crate) async fn check(self, cluster: &Cluster) -> Vec<Vec<Write>> {
        let mut histories = Vec::new();
        for (collection, history) in self.collections.into_iter().zip(self.writers.end().await) {
            let failed: Vec<&Write> =
                history.iter().filter(|write| write.answer != Answer::Acknowledged).collect();
            assert!(failed.is_empty(), "of {} writes failed: {failed:?}", history.len());
            let mut device = cluster.device(application_of(&collection));
            let stored = stored_within(&mut device, &collection, TIMEOUT).await;
            let histories_here = [history];
            if let Err(violations) = instances::check(&histories_here, &stored) {
                panic!("{violations}");
            }
            histories.extend(histories_here);
        }
        histories
    }
}

fn application_of(collection: &str) -> &str {
    collection.split_once("/containers").map_or(collection, |(application, _)| application)
}

pub(crate) async fn number(cluster: &Cluster, node: usize) -> u64 {
    let status = cluster.status(node).await.expect("a response");
    status.node.expect("the status identifies the node").node
}

/// Returns the cluster metadata once it satisfies `condition`.
pub(crate) async fn wait_for_metadata(
    cluster: &Cluster,
    what: &str,
    condition: impl Fn(&DirectoryState) -> bool,
) -> DirectoryState {
    eventually(MOVED_WITHIN, async || match cluster.directory().await {
        Some(state) if condition(&state) => Ok(state),
        state => Err(format!("timed out waiting for {what}: {state:?}")),
    })
    .await
}

pub(crate) fn replicas(state: &DirectoryState) -> BTreeMap<u64, usize> {
    let mut count = BTreeMap::new();
    for node in state.shards.iter().chain(&state.keys).flat_map(|shard| &shard.replicas) {
        *count.entry(*node).or_default() += 1;
    }
    count
}

pub(crate) fn has_no_moves(state: &DirectoryState) -> bool {
    state.shards.iter().chain(&state.keys).all(|shard| !shard.moving && shard.former.is_empty())
}

/// Returns the groups of which a node has a replica, except the metadata group.
fn groups(status: &NodeStatus) -> BTreeSet<u64> {
    status.groups.iter().map(|group| group.group).filter(|group| *group != 0).collect()
}

#[test]
#[ignore = "extended: large-clusters"]
fn nodes_join_and_leave_under_load_and_no_request_fails() {
    let seed = Seed::of("membership::nodes_join_and_leave_under_load_and_no_request_fails");
    busy(Duration::from_secs(300), || async {
        // A short log, so that new replicas start with a snapshot.
        let config = Config {
            spares: 2,
            shards: 6,
            snapshot_after_entries: Some(40),
            log_keep_entries: Some(10),
            keys: true,
            ..Config::default()
        };
        let mut cluster = cluster(config).await;
        let load = Load::start(&cluster, &seed, 6).await;
        tokio::time::sleep(Duration::from_secs(3)).await;

        let start = Instant::now();
        cluster.start_node(3);
        cluster.start_node(4);
        cluster.wait_node(3).await;
        cluster.wait_node(4).await;
        let all_have = |state: &DirectoryState| {
            let count = replicas(state);
            has_no_moves(state)
                && state.members.len() == 5
                && count.len() == 5
                && count.values().all(|has| *has >= 4)
        };
        let grown_state = wait_for_metadata(&cluster, "five nodes to have their share", all_have).await;
        eprintln!("three to five nodes in {:?}: {:?}", start.elapsed(), replicas(&grown_state));
        for node in [3, 4] {
            let id = number(&cluster, node).await;
            let status = cluster.status(node).await.expect("it runs");
            let mine = grown_state
                .shards
                .iter()
                .chain(&grown_state.keys)
                .filter(|shard| shard.replicas.contains(&id));
            assert_eq!(
                groups(&status),
                mine.map(|shard| shard.shard).collect(),
                "the node has exactly its assigned replicas"
            );
            let installed: u64 = status.groups.iter().map(|group| group.snapshots_installed).sum();
            assert!(installed > 0, "some replica began with a snapshot");
        }

        // Remove the first two nodes, one of which may lead the metadata group.
        let start = Instant::now();
        for node in [0, 1] {
            let id = number(&cluster, node).await;
            let address = cluster.node_rpc(node).to_owned();
            let printed = cluster.ctl(&["node", "drain", &address, "--wait-s", "90"], 2).await;
            let printed = printed.unwrap_or_else(|why| panic!("node-{node} is not drained: {why}"));
            assert!(printed.contains("is drained"), "{printed}");
            let status = cluster.status(node).await.expect("it runs");
            assert!(
                status.groups.iter().all(|group| group.group == 0 || group.role != "Leader"),
                "{status:?}"
            );
            // The node removes its data a moment later.
            eventually(Duration::from_secs(20), async || {
                let status = cluster.status(node).await.expect("it runs");
                groups(&status).is_empty().then_some(()).ok_or(format!("node-{node} still has replicas"))
            })
            .await;
            let removed = cluster.ctl(&["node", "remove", &format!("{id:016x}")], 2).await;
            removed.unwrap_or_else(|why| panic!("node-{node} is not removed: {why}"));
            let status = cluster.wait_for_exit(node, Duration::from_secs(20));
            assert!(!status.success(), "a removed node exits with an error: {status}");
            assert!(cluster.node_log(node).contains("was removed from the cluster"));
        }
        let shrunk = wait_for_metadata(&cluster, "three nodes to be left", |state| {
            has_no_moves(state) && state.members.len() == 3
        })
        .await;
        eprintln!("five to three nodes in {:?}: {:?}", start.elapsed(), replicas(&shrunk));
        assert_eq!(replicas(&shrunk).values().copied().collect::<BTreeSet<_>>(), BTreeSet::from([7]));
        tokio::time::sleep(Duration::from_secs(1)).await;

        let histories = load.check(&cluster).await;
        let writes: usize = histories.iter().map(Vec::len).sum();
        let gaps: Vec<Duration> =
            histories.iter().map(|history| longest_gap(std::slice::from_ref(history))).collect();
        eprintln!(
            "{writes} writes, none failed; longest time between two of one writer {:?}",
            gaps.iter().max()
        );

        // A removed node detects its removal and cannot rejoin.
        let (status, log) = cluster.start_node_to_fail(0, Duration::from_secs(30));
        assert!(!status.success(), "{status}");
        assert!(log.contains("was removed from the cluster"), "{log}");
    });
}

#[test]
#[ignore = "gate"]
fn a_rolling_restart_fails_no_request() {
    let seed = Seed::of("membership::a_rolling_restart_fails_no_request");
    beside(Duration::from_secs(180), || async {
        let mut cluster = cluster(Config { leader_return_ms: 1_000, ..Config::default() }).await;
        let load = Load::start(&cluster, &seed, 6).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        for node in 0..cluster.len() {
            let status = cluster.stop_node(node, Duration::from_secs(20));
            assert!(status.success(), "a graceful shutdown exits with success: {status}");
            cluster.start_node(node);
            cluster.wait_node(node).await;
        }
        let histories = load.check(&cluster).await;
        let mut took: Vec<Duration> =
            histories.iter().flatten().map(|write| write.answered_at - write.sent_at).collect();
        took.sort_unstable();
        let part = |hundredths: usize| took[(took.len() - 1) * hundredths / 100];
        eprintln!(
            "{} writes, none failed; median {:?}, p99 {:?}, longest {:?}",
            took.len(),
            part(50),
            part(99),
            part(100)
        );
    });
}

#[test]
#[ignore = "gate"]
fn the_replicas_of_a_lost_node_are_recreated_elsewhere() {
    let seed = Seed::of("membership::the_replicas_of_a_lost_node_are_recreated_elsewhere");
    busy(Duration::from_secs(180), || async {
        let config = Config { spares: 1, node_gone_after_ms: Some(3_000), ..Config::default() };
        let mut cluster = cluster(config).await;
        let lost_node = number(&cluster, 0).await;
        cluster.start_node(3);
        cluster.wait_node(3).await;
        wait_for_metadata(&cluster, "four nodes to have their share", |state| {
            has_no_moves(state) && replicas(state).len() == 4
        })
        .await;
        let load = Load::start(&cluster, &seed, 3).await;
        let start = Instant::now();
        cluster.kill_node(0);
        wait_for_metadata(&cluster, "the replicas to be elsewhere", |state| {
            let count = replicas(state);
            !count.contains_key(&lost_node)
                && count.len() == 3
                && state.shards.iter().all(|shard| !shard.moving)
        })
        .await;
        eprintln!("replaced {:?} after the kill", start.elapsed());
        // The node returns after all, with obsolete data.
        cluster.start_node(0);
        cluster.wait_node(0).await;
        wait_for_metadata(&cluster, "all moves to finish", |state| {
            has_no_moves(state) && replicas(state).len() == 4
        })
        .await;
        load.check(&cluster).await;
    });
}

#[test]
#[ignore = "gate"]
fn leadership_can_be_transferred_and_returns_after_a_restart() {
    beside(Duration::from_secs(120), || async {
        let mut cluster = cluster(Config { leader_return_ms: 1_000, ..Config::default() }).await;
        let path = "/m2m/applications/measured";
        let shard = cluster.shard(path).await.to_string();
        for to in [0, 1, 2] {
            cluster.transfer(path, to).await;
            assert_eq!(cluster.leader(path).await, to);
        }
        cluster.kill_node(2);
        cluster.leader_among(path, &[0, 1]).await;
        cluster.start_node(2);
        cluster.wait_node(2).await;
        eventually(Duration::from_secs(20), async || {
            (cluster.leader(path).await == 2).then_some(()).ok_or("the leadership does not return")
        })
        .await;
        for (words, why) in [
            (vec!["shard", "transfer", "99", cluster.node_rpc(0)], "shard 99 does not exist"),
            (vec!["shard", "transfer", &shard, "nowhere:1"], "member nowhere:1 not found"),
            (
                vec!["node", "drain", cluster.node_rpc(0)],
                "2 nodes would be left for 3 replicas of each shard",
            ),
        ] {
            let refused = cluster.ctl(&words, 1).await.expect_err("the command is rejected");
            assert!(refused.contains(why), "{refused}");
        }
    });
}
