//! When a leader's links close, the surviving replicas do not wait for an election timeout.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;

const LEASE: Duration = Duration::from_secs(4);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn survivors_campaign_again_if_their_first_attempts_fail() {
    let mut cluster = Cluster::of_three_alone(|config| {
        config.election_timeout_min = LEASE - Duration::from_millis(100);
        config.election_timeout_max = LEASE;
    })
    .await;
    let (leader, [first, second]) = cluster.followers().await;
    cluster.isolate(leader);
    cluster.cut(first, second);
    // Both survivors have had one turn by then.
    sleep(LEASE + Duration::from_millis(500)).await;
    cluster.link(first, second);

    // The election timeout expires almost a whole lease after those turns.
    let elected = timeout(LEASE * 2 / 3, cluster.leader_among(&[first, second])).await;
    assert!(elected.is_ok(), "the survivors wait for their election timeout");
}
