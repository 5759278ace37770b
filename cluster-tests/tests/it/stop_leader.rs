//! On SIGTERM, a node transfers its leaderships before it stops, so that writers hardly notice, and then exits with
//! success.

use std::time::{Duration, Instant};

use cluster_tests::body;
use cluster_tests::cluster::Config;
use cluster_tests::fault::Signal;
use cluster_tests::invariant::instances;
use cluster_tests::oracle::{Writer, Writers, longest_gap, stored_within};
use cluster_tests::repeat::Seed;

use crate::support::{alone, application, beside, cluster, expect};

/// A leadership transfer takes milliseconds, while an election takes longer than the shortest election timeout plus a
/// lease. The limit is in between, with a margin for a debug build on a busy machine.
const GAP_MAX: Duration = Duration::from_millis(1_000);

#[test]
#[ignore = "gate"]
fn a_node_transfers_its_leaderships_before_it_shuts_down() {
    let seed = Seed::of("stop_leader::a_node_transfers_its_leaderships_before_it_shuts_down");
    alone(Duration::from_secs(120), || async {
        let mut cluster = cluster(Config::default()).await;
        let (mut device, collection) = application(&cluster, "measured").await;
        let writing = (0..4).map(|number| {
            let device = cluster.device(device.from()).with_timeout(Duration::from_secs(20));
            Writer::new(number, device, &collection, seed.rng(number))
        });
        let running = Writers::start(writing, Duration::from_millis(5), Duration::ZERO);
        tokio::time::sleep(Duration::from_millis(500)).await;
        let leader = cluster.leader(&collection).await;
        let status = cluster.stop_node(leader, Duration::from_secs(20));
        assert!(status.success(), "a graceful shutdown exits with success: {status}");
        let others: Vec<usize> = (0..cluster.len()).filter(|&node| node != leader).collect();
        cluster.leader_among(&collection, &others).await;
        tokio::time::sleep(Duration::from_millis(500)).await;
        let histories = running.end().await;
        let stored = stored_within(&mut device, &collection, Duration::from_secs(20)).await;
        let summary =
            instances::check(&histories, &stored).unwrap_or_else(|violations| panic!("{violations}"));
        let gap = longest_gap(&histories);
        eprintln!("{summary:?}, longest gap {gap:?}");
        assert!(gap < GAP_MAX, "no write succeeded for {gap:?}");
    });
}

/// Simulates a rolling update that continues while a machine is down.
#[test]
fn a_node_needed_for_the_quorum_delays_shutdown_until_another_returns() {
    const WAIT: Duration = Duration::from_secs(60);
    beside(Duration::from_secs(180), || async {
        let config = Config { majority_wait_ms: Some(WAIT.as_millis() as u64), ..Config::default() };
        let mut cluster = cluster(config).await;
        let (mut device, collection) = application(&cluster, "measured").await;
        cluster.kill_node(0);
        cluster.leader_among(&collection, &[1, 2]).await;
        cluster.signal_node(1, Signal::Terminate);
        for number in 0..20 {
            let instance = body::content_instance(None, &number.to_string());
            expect("a write meanwhile", 201, device.create(&collection, &instance).await);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        cluster.start_node(0);
        let back = Instant::now();
        let status = cluster.stop_node(1, WAIT);
        assert!(status.success() && back.elapsed() < WAIT / 2, "{status} after {:?}", back.elapsed());
    });
}

/// Simulates a rolling update that replaces several nodes concurrently.
#[test]
#[ignore = "gate"]
fn nodes_that_get_sigterm_together_stop_one_after_the_other() {
    const WAIT: Duration = Duration::from_secs(60);
    let seed = Seed::of("stop_leader::nodes_that_get_sigterm_together_stop_one_after_the_other");
    alone(Duration::from_secs(180), || async {
        let config = Config { majority_wait_ms: Some(WAIT.as_millis() as u64), ..Config::default() };
        let mut cluster = cluster(config).await;
        let (mut device, collection) = application(&cluster, "measured").await;
        let device_of_writer = cluster.device(device.from()).with_timeout(Duration::from_secs(20));
        let writer = Writer::new(0, device_of_writer, &collection, seed.rng(0));
        let running = Writers::start([writer], Duration::from_millis(5), Duration::ZERO);
        // One of these nodes may lead the metadata group.
        let mut stopping = vec![0, 1];
        stopping.iter().for_each(|node| cluster.signal_node(*node, Signal::Terminate));
        let begin = Instant::now();
        while !stopping.is_empty() {
            assert!(begin.elapsed() < WAIT / 2, "{stopping:?} still run");
            tokio::time::sleep(Duration::from_millis(20)).await;
            let ended: Vec<usize> =
                stopping.iter().copied().filter(|node| cluster.has_ended(*node)).collect();
            assert!(ended.len() < 2, "one stays until the other is back");
            for node in ended {
                stopping.retain(|other| *other != node);
                cluster.start_node(node);
                cluster.wait_node(node).await;
            }
        }
        let histories = running.end().await;
        let stored = stored_within(&mut device, &collection, Duration::from_secs(20)).await;
        let summary =
            instances::check(&histories, &stored).unwrap_or_else(|violations| panic!("{violations}"));
        let gap = longest_gap(&histories);
        eprintln!("{summary:?}, longest gap {gap:?}, both were replaced after {:?}", begin.elapsed());
        assert!(gap < 3 * GAP_MAX, "no write succeeded for {gap:?}");
    });
}
