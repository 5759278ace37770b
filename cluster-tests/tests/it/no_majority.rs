//! A shard without a quorum responds to writes and reads with 503 and Retry-After before the deadline, and recovers
//! when the quorum returns.

use std::time::{Duration, Instant};

use cluster_tests::body;
use cluster_tests::cluster::{Config, is_ready};
use cluster_tests::device::Device;
use cluster_tests::metrics::Metrics;
use cluster_tests::process::POLL;

use crate::support::{application, beside, cluster, expect};

/// Upper bound for the edge's deadline for one request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

#[test]
#[ignore = "gate"]
fn without_a_quorum_the_response_is_503_with_retry_after() {
    beside(Duration::from_secs(150), || async {
        let mut cluster = cluster(Config { edges: 1, ..Config::default() }).await;
        let (mut device, instances) = application(&cluster, "lonely").await;
        expect("a write", 201, device.create(&instances, &body::content_instance(None, "before")).await);
        let leader = cluster.leader(&instances).await;
        for node in (0..cluster.len()).filter(|&node| node != leader) {
            cluster.kill_node(node);
        }
        // The old leader may serve reads until its lease expires. After that, neither reads nor writes may succeed.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let latest = format!("{instances}/latest");
        for what in ["write", "read"] {
            let start = Instant::now();
            let reply = match what {
                "write" => device.create(&instances, &body::content_instance(None, "during")).await,
                _ => device.retrieve(&latest).await,
            };
            let took = start.elapsed();
            let reply = expect(what, 503, reply);
            assert!(took < RESPONSE_TIMEOUT, "a {what} was answered after {took:?}");
            let seconds =
                reply.header("retry-after").unwrap_or_else(|| panic!("{what}: 503 without Retry-After"));
            assert!(seconds.parse::<u32>().is_ok_and(|seconds| seconds > 0), "Retry-After: {seconds}");
            assert!(reply.text().contains("STATUS_SERVICE_UNAVAILABLE"), "{}", reply.text());
        }
        cluster.start_all();
        cluster.wait_ready().await;
        expect("a write again", 201, device.create(&instances, &body::content_instance(None, "after")).await);
        let reply = expect("a read again", 200, device.retrieve(&latest).await);
        assert_eq!(cluster_tests::subscriber::contents(reply.text()), ["after"]);
    });
}

/// `/readyz`, the metrics and `banyan ctl` agree that nothing can be served, even for shards that were sleeping when
/// the quorum was lost.
#[test]
#[ignore = "gate"]
fn the_remaining_node_reports_everywhere_that_there_is_no_leader() {
    beside(Duration::from_secs(150), || async {
        let config = Config { edges: 1, hibernate_after_ms: Some(600), ..Config::default() };
        let mut cluster = cluster(config).await;
        cluster.wait_asleep(Duration::from_secs(20)).await;
        let admin = cluster.node_admins()[2].clone();
        // Longer than an active group may go without hearing from its leader.
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert!(is_ready(&admin).await, "a node whose shards sleep is ready");
        let groups = banyan_groups(&admin).await;
        assert_eq!(groups["Candidate"], 0.0, "{groups:?}");

        cluster.kill_node(0);
        cluster.kill_node(1);
        let start = Instant::now();
        while is_ready(&admin).await {
            assert!(start.elapsed() < Duration::from_secs(20), "the node reports ready without a quorum");
            tokio::time::sleep(POLL).await;
        }
        println!("not ready {:?} after the second node was lost", start.elapsed());
        // The groups detect the loss at different times.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let mut operator = Device::new([&*admin], "");
        let reply = expect("/readyz", 503, operator.request("GET", "/readyz", &[], b"").await);
        assert!(reply.text().contains("has no leader"), "{}", reply.text());
        let groups = banyan_groups(&admin).await;
        assert_eq!((groups["Leader"], groups["Follower"]), (0.0, 0.0), "{groups:?}");
        // The `BanyanNoLeader` alert counts candidates: here all shards, the metadata group and the key group.
        assert_eq!(groups["Candidate"], cluster.shards() as f64 + 2.0, "{groups:?}");
        let metrics = Metrics::read(&admin).await.expect("the metrics");
        assert_eq!(metrics.sum("banyan_ready"), Some(0.0));

        let status = cluster.ctl(&["status"], 2).await.expect("a response");
        let count = cluster.shards() + 2;
        let line = format!("attention silent members: 2, groups without a leader: {count}, moving: 0");
        assert!(status.contains(&line), "{line:?} is not in\n{status}");
        let missed =
            status.lines().find(|line| line.contains("waiting for these members")).unwrap_or_default();
        for node in [0, 1] {
            assert!(missed.contains(cluster.node_rpc(node)), "{status}");
        }
        let top = cluster.ctl(&["top", "--once"], 2).await.expect("a response");
        assert!(top.contains(&format!("{count} groups have no leader")), "{top}");

        cluster.start_all();
        cluster.wait_ready().await;
    });
}

async fn banyan_groups(admin: &str) -> std::collections::BTreeMap<String, f64> {
    let metrics = Metrics::read(admin).await.expect("the metrics");
    metrics.by_label("banyan_groups", "role")
}
