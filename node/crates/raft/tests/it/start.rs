//! Many groups start concurrently: each elects its preferred leader and sleeps immediately.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_proto::v1;
use banyan_raft::Group;
use banyan_storage::GroupId;

use crate::cluster::{Cluster, NODES, long_timeouts, no_elections, until};
use crate::toy::{Command, Toy};

/// More groups than may elect concurrently.
const GROUPS: usize = 100;

/// Returns the preferred leader of a group.
fn first(group: usize) -> NodeId {
    NODES[group % NODES.len()]
}

/// Starts and initializes many groups on these nodes.
async fn start_many(cluster: &Cluster, nodes: &[NodeId]) -> Vec<Vec<Group>> {
    let mut groups = Vec::new();
    for number in 0..GROUPS {
        let id = GroupId(1_000 + number as u64);
        let mut replicas = Vec::new();
        for node in nodes.iter().map(|node| &cluster.nodes[node]) {
            node.groups.leads_first(id, first(number));
            let toy = Arc::new(Toy::new(id, node.store.state(id)));
            let group = node.groups.start(id, toy).await.unwrap();
            group.found(BTreeSet::from(NODES)).await.unwrap();
            replicas.push(group);
        }
        groups.push(replicas);
    }
    groups
}

/// Returns the leader of a group that is ready, with its replica.
async fn leader(replicas: &[Group], nodes: &[NodeId]) -> (NodeId, Group) {
    until("a leader", || async {
        let mut replicas = nodes.iter().zip(replicas);
        let leads = replicas.find(|(_, group)| group.leadership().borrow().ready);
        leads.map(|(node, group)| (*node, group.clone()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn many_groups_elect_their_preferred_leaders_and_sleep_without_an_idle_period() {
    let cluster = Cluster::of_three(|config| {
        long_timeouts(config);
        config.hibernate_after = Duration::from_secs(600);
    })
    .await;
    let groups = start_many(&cluster, &NODES).await;
    let mut led_by_first = 0;
    for (number, replicas) in groups.iter().enumerate() {
        let (node, group) = leader(replicas, &NODES).await;
        led_by_first += usize::from(node == first(number));
        let feature = v1::Feature { name: "keys-group".to_owned(), release: "0.2.0".to_owned() };
        group.enable(vec![feature]).await.unwrap();
    }
    // On a busy machine, another replica may win.
    assert!(led_by_first > GROUPS * 9 / 10, "{led_by_first} of {GROUPS}");
    let are_asleep = || async { groups.iter().flatten().all(Group::is_asleep).then_some(()) };
    until("all groups to sleep", are_asleep).await;

    for replicas in &groups {
        let (_, group) = leader(replicas, &NODES).await;
        group.wake().await;
        assert_eq!(group.serves_reads(), Ok(()), "the woken leader serves reads");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_wins_the_first_election_out_of_turn_stays_leader_and_sleeps() {
    let cluster = Cluster::of_three(|config| {
        long_timeouts(config);
        config.hibernate_after = Duration::from_secs(600);
    })
    .await;
    let id = GroupId(1_000);
    let mut replicas = Vec::new();
    for node in cluster.nodes.values() {
        node.groups.leads_first(id, NODES[0]);
        replicas.push(node.groups.start(id, Arc::new(Toy::new(id, node.store.state(id)))).await.unwrap());
    }
    // A replica campaigns when it is initialized.
    replicas[1].found(BTreeSet::from(NODES)).await.unwrap();
    let (node, group) = leader(&replicas, &NODES).await;
    assert_eq!(node, NODES[1]);
    let feature = v1::Feature { name: "keys-group".to_owned(), release: "0.2.0".to_owned() };
    group.enable(vec![feature]).await.unwrap();

    until("the group to sleep", || async { replicas.iter().all(Group::is_asleep).then_some(()) }).await;
    assert_eq!((group.status().leader, group.status().term), (Some(NODES[1]), 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_receives_writes_does_not_sleep_at_startup() {
    let cluster = Cluster::of_three(|config| {
        no_elections(config);
        config.hibernate_after = Duration::from_secs(600);
    })
    .await;
    cluster.write(Command { writer: 1, number: 1 }).await;
    let group = &cluster.nodes[&cluster.leader().await].group;
    let feature = v1::Feature { name: "keys-group".to_owned(), release: "0.2.0".to_owned() };
    group.enable(vec![feature]).await.unwrap();
    // Longer than all attempts to put it to sleep.
    for _ in 0..20 {
        tokio::time::sleep(Duration::from_millis(50)).await;
        assert!(!group.is_asleep() && group.serves_reads().is_ok(), "a response may be in flight");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn a_group_whose_preferred_leader_is_down_elects_another() {
    let mut cluster = Cluster::of_three(|_| {}).await;
    cluster.close(NODES[0]).await;
    let present = &NODES[1..];
    for replicas in start_many(&cluster, present).await {
        let (node, group) = leader(&replicas, present).await;
        assert_ne!(node, NODES[0]);
        assert!(!group.is_asleep(), "a member is missing");
    }
}
