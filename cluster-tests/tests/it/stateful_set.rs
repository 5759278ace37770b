//! Nodes as in a StatefulSet: all have the same settings, their data directories are kept when they are removed, and
//! each decides on its own whether to initialize the cluster, join it or rejoin it.

use std::time::Duration;

use banyan_proto::v1::DirectoryState;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::repeat::Seed;

use crate::membership::{Load, has_no_moves, number, replicas, wait_for_metadata};
use crate::support::{busy, cluster};

const EXIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Waits until this number of members have replicas and no shard moves.
async fn spread_over(cluster: &Cluster, members: usize) -> DirectoryState {
    let what = format!("{members} members with their share");
    wait_for_metadata(cluster, &what, |state| has_no_moves(state) && replicas(state).len() == members).await
}

async fn leave(cluster: &Cluster, from: usize) -> Result<String, String> {
    cluster.ctl(&["node", "leave", "--from", cluster.node_rpc(from), "--wait-s", "90"], 0).await
}

#[test]
#[ignore = "extended: large-clusters"]
fn nodes_leave_and_return_and_an_initial_member_rejoins_without_its_data() {
    let seed =
        Seed::of("stateful_set::nodes_leave_and_return_and_an_initial_member_rejoins_without_its_data");
    busy(Duration::from_secs(300), || async {
        let config = Config {
            spares: 2,
            numbered: true,
            keys: true,
            node_gone_after_ms: Some(10_000),
            ..Config::default()
        };
        let mut cluster = cluster(config).await;
        let output = leave(&cluster, 3).await.expect("there is nobody to leave");
        assert!(output.contains("no member matches"), "{output}");
        let refused = leave(&cluster, 1).await.expect_err("three replicas need three nodes");
        assert!(refused.contains("1 nodes would be left for 3 replicas"), "{refused}");

        for node in [3, 4] {
            cluster.start_node(node);
        }
        for node in [3, 4] {
            cluster.wait_node(node).await;
        }
        spread_over(&cluster, 5).await;
        let load = Load::start(&cluster, &seed, 4).await;
        let before = [number(&cluster, 3).await, number(&cluster, 4).await];

        let output = leave(&cluster, 3).await.unwrap_or_else(|why| panic!("they do not leave: {why}"));
        assert!(output.contains("the machines can now be removed"), "{output}");
        let state = spread_over(&cluster, 3).await;
        assert_eq!((state.members.len(), state.leaving.len()), (5, 2), "they are there still");
        for node in [3, 4] {
            assert!(cluster.stop_node(node, EXIT_TIMEOUT).success());
        }
        let has_three_members = |state: &DirectoryState| state.members.len() == 3 && state.leaving.is_empty();
        wait_for_metadata(&cluster, "three members on the list", has_three_members).await;

        // The nodes return with their old data directories.
        for node in [3, 4] {
            cluster.start_node(node);
        }
        for node in [3, 4] {
            cluster.wait_node(node).await;
            assert!(!before.contains(&number(&cluster, node).await), "it is a new member");
            assert!(cluster.node_log(node).contains("clearing the data directory"));
        }
        assert_eq!(spread_over(&cluster, 5).await.members.len(), 5);

        // An initial member loses its data and restarts with unchanged settings.
        let old_node = number(&cluster, 1).await;
        cluster.kill_node(1);
        std::fs::remove_dir_all(cluster.data(1)).expect("a directory of ours");
        cluster.start_node(1);
        cluster.wait_node(1).await;
        let new = number(&cluster, 1).await;
        assert_ne!(new, old_node);
        let has_its_share = |state: &DirectoryState| {
            let count = replicas(state);
            // The lost node can never confirm that it has removed its replicas.
            let is_still = state.shards.iter().chain(&state.keys).all(|shard| !shard.moving);
            is_still && count.contains_key(&new) && !count.contains_key(&old_node)
        };
        wait_for_metadata(&cluster, "the initial member to have its share", has_its_share).await;
        load.check(&cluster).await;
    });
}
