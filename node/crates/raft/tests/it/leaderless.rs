//! A replica reports a leader only while that leader can serve, whether the group is awake or asleep.

use std::time::Duration;

use banyan_model::placement::NodeId;

use crate::cluster::{Cluster, NODES, until};

async fn names_nobody(cluster: &Cluster, left: NodeId) {
    let group = &cluster.nodes[&left].group;
    until("the leader to count as lost", || async { group.leader().is_none().then_some(()) }).await;
    assert_eq!(group.status().leader, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_quorum_is_not_reported_as_leader() {
    let mut cluster = Cluster::of_three(|_| {}).await;
    let (leader, followers) = cluster.followers().await;
    for follower in followers {
        assert_eq!(cluster.nodes[&follower].group.leader(), Some(leader));
        cluster.close(follower).await;
    }
    names_nobody(&cluster, leader).await;
    let status = cluster.nodes[&leader].group.status();
    assert!(
        status.leads && status.answering.is_empty(),
        "it has no successor, and no member responds: {status:?}"
    );

    cluster.open(followers[0]).await;
    cluster.link_all();
    let leader = cluster.leader().await;
    assert_eq!(cluster.nodes[&leader].group.leader(), Some(leader), "two of three are enough");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_surviving_follower_does_not_report_the_lost_leader() {
    let mut cluster = Cluster::of_three(|_| {}).await;
    let (leader, [left, other]) = cluster.followers().await;
    cluster.close(other).await;
    cluster.close(leader).await;
    names_nobody(&cluster, left).await;

    // After a restart, the follower reads the lost leader from its disk.
    cluster.close(left).await;
    cluster.open(left).await;
    assert_eq!(cluster.nodes[&left].group.leader(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn a_sleeping_group_has_a_leader_as_long_as_its_peers_are_up() {
    let mut cluster = Cluster::of_three(|config| config.hibernate_after = Duration::from_millis(600)).await;
    let leader = cluster.leader().await;
    let asleep = || async { cluster.nodes.values().all(|node| node.group.is_asleep()).then_some(()) };
    until("all replicas to sleep", asleep).await;
    // Longer than a group that is awake may go without leader contact.
    tokio::time::sleep(Duration::from_millis(3_500)).await;
    for node in cluster.nodes.values() {
        assert_eq!(node.group.leader(), Some(leader));
        assert!(node.group.is_asleep(), "the query wakes no replica");
    }
    for id in NODES.into_iter().filter(|id| *id != leader) {
        cluster.close(id).await;
    }
    names_nobody(&cluster, leader).await;
}
