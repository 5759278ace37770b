//! The key group's leader dies during 1,000 handshakes (docs/standard/security.md 8, test 7).

use std::sync::Arc;
use std::time::{Duration, Instant};

use banyan_net::mid::{ConnectorConfig, PskConnector};
use futures_util::{StreamExt, stream};

use super::cluster_with_keys;
use super::handshake;
use super::provisioned::{Node, Psk, import};
use crate::support::busy;

const LIMIT: Duration = Duration::from_secs(240);
const HANDSHAKES: usize = 1_000;
const CONCURRENCY: usize = 40;
/// Number of completed handshakes before the kill.
const KILL_AFTER: usize = 200;
/// Timeout for a successful handshake with the correct key on a busy machine, including an election and cached
/// failures.
const RETRY_WITHIN: Duration = Duration::from_secs(40);

#[test]
#[ignore = "extended: large-clusters"]
fn the_key_group_leader_dies_during_a_thousand_handshakes() {
    busy(LIMIT, || async {
        let mut cluster = cluster_with_keys().await;
        // Use a separate M2M node for each handshake, because an edge caches keys.
        let nodes: Vec<Node> = (0..HANDSHAKES).map(|number| Node::new(&format!("gw-{number}"))).collect();
        for some in nodes.chunks(20) {
            import(&cluster, some).await;
        }
        let edges = [cluster.mid(0).psk.clone(), cluster.mid(1).psk.clone()];
        let connectors = [false, true].map(|tls_1_3| {
            let config = ConnectorConfig { tls_1_3, ..ConnectorConfig::default() };
            Arc::new(PskConnector::new(&config).expect("OpenSSL can be set up"))
        });
        let all = nodes.iter().enumerate().map(|(number, node)| {
            let right = number % 2 == 0;
            let psk = if right { node.kmr.clone() } else { Psk { key: [7; 32], ..node.kmr.clone() } };
            (number, right, psk)
        });

        let leader = cluster.leader_of_keys().await;
        let began = Instant::now();
        let mut ended = 0;
        let mut killed = None;
        let mut of_right = Vec::new();
        let mut of_wrong = Vec::new();
        let mut trying = stream::iter(all)
            .map(|(number, right, psk)| {
                let connector = Arc::clone(&connectors[(number / 2) % 2]);
                let edge = edges[(number / 4) % 2].clone();
                async move {
                    let result = handshake(&connector, &edge, &psk).await;
                    (right, result.is_ok(), (connector, edge, psk))
                }
            })
            .buffer_unordered(CONCURRENCY);
        while let Some((right, made, attempt)) = trying.next().await {
            ended += 1;
            if ended == KILL_AFTER {
                cluster.kill_node(leader);
                killed = Some(began.elapsed());
            }
            if right { &mut of_right } else { &mut of_wrong }.push((made, attempt));
        }
        drop(trying);
        let succeeded = |of: &[(bool, _)]| of.iter().filter(|(made, _)| *made).count();
        let failed = of_right.len() - succeeded(&of_right);
        println!(
            "{} handshakes in {:?}, node {leader} killed after {killed:?}; right key: {} succeeded, {failed} failed; \
             wrong key: {} succeeded",
            ended,
            began.elapsed(),
            succeeded(&of_right),
            succeeded(&of_wrong),
        );
        assert_eq!((of_right.len(), of_wrong.len()), (HANDSHAKES / 2, HANDSHAKES / 2));
        assert_eq!(succeeded(&of_wrong), 0, "a handshake with a wrong key succeeded");
        assert!(succeeded(&of_right) > 0);

        let retried = of_right.into_iter().filter(|(made, _)| !made).map(|(_, attempt)| again(attempt));
        let waited: Vec<Duration> = stream::iter(retried).buffer_unordered(CONCURRENCY).collect().await;
        println!(
            "{} retries succeeded, the last one after {:?}",
            waited.len(),
            waited.iter().max().copied().unwrap_or_default()
        );
        assert_ne!(cluster.leader_of_keys().await, leader, "the killed node leads");
        // The new leader also rejects wrong keys.
        for (_, (connector, edge, psk)) in of_wrong.iter().take(20) {
            assert!(handshake(connector, edge, psk).await.is_err(), "{} was accepted", psk.identity);
        }
    });
}

/// Retries a handshake until it succeeds, and returns the elapsed time.
async fn again((connector, edge, psk): (Arc<PskConnector>, String, Psk)) -> Duration {
    let began = Instant::now();
    loop {
        match handshake(&connector, &edge, &psk).await {
            Ok(()) => return began.elapsed(),
            Err(failure) => {
                assert!(began.elapsed() < RETRY_WITHIN, "{}: {failure}", psk.identity);
                tokio::time::sleep(Duration::from_millis(250)).await;
            }
        }
    }
}
