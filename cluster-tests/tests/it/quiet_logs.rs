//! While a node is down, each other node logs that once, with the ID that `banyan ctl` shows. A graceful shutdown of
//! the cluster logs no error.

use std::time::{Duration, Instant};

use cluster_tests::body;
use cluster_tests::cluster::Config;

use crate::support::{application, cluster, expect, waiting};

/// Longer than an election, several reconnect delays, and the time after which a peer counts as unreachable.
const AWAY: Duration = Duration::from_secs(10);
/// Maximum number of lines at WARN or above that a node may log about the outage: one for the link, and at most one per
/// group.
const LINES_MAX: usize = 12;

#[test]
#[ignore = "gate"]
fn a_lost_peer_is_logged_once_and_a_shutdown_logs_no_error() {
    waiting(Duration::from_secs(120), || async {
        let mut cluster = cluster(Config::default()).await;
        let (mut device, collection) = application(&cluster, "measured").await;
        let away =
            cluster.status(2).await.expect("a response").node.expect("the status identifies the node").node;
        let away = format!("{away:016x}");
        let founded = cluster.node_log(0);
        let founded = founded
            .lines()
            .find(|line| line.contains("initializing a new cluster"))
            .expect("the node logs the initialization");
        let number =
            founded.split("cluster=").nth(1).and_then(|rest| rest.split(' ').next()).unwrap_or_default();
        assert_eq!(number.trim_matches('"').len(), 16, "as `banyan ctl status` shows it: {founded}");
        let before: Vec<usize> = (0..2).map(|node| cluster.node_log(node).lines().count()).collect();
        cluster.kill_node(2);
        let until = Instant::now() + AWAY;
        while Instant::now() < until {
            expect("a write", 201, device.create(&collection, &body::content_instance(None, "1")).await);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        for (node, before) in before.into_iter().enumerate() {
            let log = cluster.node_log(node);
            let log: Vec<&str> = log.lines().skip(before).collect();
            let loud: Vec<&&str> =
                log.iter().filter(|line| line.contains(" WARN ") || line.contains(" ERROR ")).collect();
            let count = loud.iter().filter(|line| line.contains("lost connection to peer")).count();
            assert_eq!(count, 1, "node-{node}: {loud:#?}");
            assert!(loud.iter().any(|line| line.contains(&away)), "node-{node}: {loud:#?}");
            assert!(loud.len() <= LINES_MAX, "node-{node}: {} lines, {loud:#?}", loud.len());
            for wrapped in ["Some(", "Addresses {", "NodeId("] {
                assert!(!log.iter().any(|line| line.contains(wrapped)), "node-{node} writes {wrapped}");
            }
        }
        cluster.start_node(2);
        cluster.wait_node(2).await;
        let stopped: Vec<usize> = (0..3).map(|node| cluster.node_log(node).lines().count()).collect();
        for (node, before) in stopped.into_iter().enumerate() {
            assert!(cluster.stop_node(node, Duration::from_secs(30)).success());
            let log = cluster.node_log(node);
            let errors: Vec<&str> =
                log.lines().skip(before).filter(|line| line.contains(" ERROR ")).collect();
            assert!(errors.is_empty(), "node-{node}: {errors:#?}");
        }
    });
}
