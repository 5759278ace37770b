//! Idle groups go to sleep, and every event that must wake them does.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use banyan_model::placement::NodeId;
use banyan_proto::release::Feature;
use banyan_raft::{Config, NotLeader, ReadProof};

use crate::cluster::{Cluster, propose, until};
use crate::toy::Command;

const IDLE: Duration = Duration::from_millis(600);

fn sleepy(config: &mut Config) {
    config.hibernate_after = IDLE;
}

fn command(number: u64) -> Command {
    Command { writer: 1, number }
}

async fn sleeping() -> Cluster {
    let cluster = Cluster::of_three(sleepy).await;
    cluster.write(command(1)).await;
    all_asleep(&cluster).await;
    cluster
}

async fn all_asleep(cluster: &Cluster) {
    let asleep = || async { cluster.nodes.values().all(|node| node.group.is_asleep()).then_some(()) };
    until("all replicas to sleep", asleep).await;
}

/// Returns the leader that all nodes agree on, even if the group sleeps.
fn leader_of(cluster: &Cluster) -> NodeId {
    let leaders = cluster.nodes.values().map(|node| node.group.leadership().borrow().leader.unwrap());
    let leaders: BTreeSet<NodeId> = leaders.collect();
    assert_eq!(leaders.len(), 1, "all know the same leader: {leaders:?}");
    leaders.into_iter().next().unwrap()
}

fn term_of(cluster: &Cluster) -> u64 {
    cluster.nodes.values().map(|node| node.group.status().term).max().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_group_sends_only_pings() {
    let cluster = sleeping().await;
    let leader = leader_of(&cluster);
    let term = term_of(&cluster);
    let start = Instant::now();
    let before = cluster.tap.messages.load(Ordering::Relaxed);
    // The test checks that nothing happens in this time.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let messages = cluster.tap.messages.load(Ordering::Relaxed) - before;
    let intervals = (start.elapsed().as_millis() / Config::default().heartbeat.as_millis()) as usize;

    all_asleep(&cluster).await;
    assert_eq!((leader_of(&cluster), term_of(&cluster)), (leader, term), "nobody was elected");
    // Two pairs of nodes; each side pings at most once per heartbeat interval and gets a response. A group that is
    // awake sends twice as many messages on its own.
    assert!(messages <= intervals * 2 * 2 * 2, "{messages} messages in {intervals} heartbeat intervals");
    assert!(messages > 0, "the nodes exchange pings");
    let status = cluster.nodes[&leader].group.status();
    assert!(status.asleep && status.answering.len() == 2, "a live link counts as a response: {status:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn a_sleeping_leader_wakes_and_serves_requests() {
    let cluster = sleeping().await;
    let leader = leader_of(&cluster);
    let term = term_of(&cluster);
    let group = &cluster.nodes[&leader].group;

    group.wake().await;
    assert_eq!(group.serves_reads(), Ok(()), "for a read");
    all_asleep(&cluster).await;
    // Longer than a lease, which could otherwise still be valid.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    assert!(group.serves_reads().is_err(), "a sleeping leader has no lease");
    until("the read to wake the leader", || async { group.serves_reads().is_ok().then_some(()) }).await;

    all_asleep(&cluster).await;
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    group.wake().await;
    propose(group, command(2).encode()).await.expect("for a write, at the first try");
    cluster.agree_on(&[command(1), command(2)]).await;
    let awake = cluster.nodes.values().all(|node| !node.group.is_asleep());
    assert!(awake, "the followers are woken too");
    assert_eq!(term_of(&cluster), term, "nobody was elected for that");
}

/// Returns a sleeping group whose members support the sleep query, and whose leader's lease has expired.
async fn sleeping_without_a_lease() -> Cluster {
    let cluster = sleeping().await;
    let group = &cluster.nodes[&leader_of(&cluster)].group;
    group.enable(vec![Feature::NodeQuestions.into()]).await.unwrap();
    all_asleep(&cluster).await;
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    cluster
}

async fn confirm_read(cluster: &Cluster, node: NodeId) -> Result<(), NotLeader> {
    let node = &cluster.nodes[&node];
    node.groups.confirm_reads(std::slice::from_ref(&node.group), ReadProof::Lease).await[0]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_is_confirmed_while_all_stay_asleep() {
    let cluster = sleeping_without_a_lease().await;
    let leader = leader_of(&cluster);
    for id in cluster.nodes.keys().copied() {
        let expected = if id == leader { Ok(()) } else { Err(NotLeader { leader: Some(leader) }) };
        assert_eq!(confirm_read(&cluster, id).await, expected);
        assert!(cluster.nodes.values().all(|node| node.group.is_asleep()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn a_leader_that_slept_through_an_election_confirms_no_read() {
    let cluster = sleeping_without_a_lease().await;
    let leader = leader_of(&cluster);
    cluster.tap.signs_of_life_only.store(leader.0, Ordering::Relaxed);
    let ids: Vec<NodeId> = cluster.nodes.keys().copied().filter(|id| *id != leader).collect();
    cluster.tap.mute.store(leader.0, Ordering::Relaxed);
    let next = cluster.leader_among(&ids).await;
    propose(&cluster.nodes[&next].group, command(2).encode()).await.expect("two of three are left");
    cluster.tap.mute.store(0, Ordering::Relaxed);

    assert!(cluster.nodes[&leader].group.is_asleep() && cluster.nodes[&leader].group.status().leads);
    assert!(confirm_read(&cluster, leader).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_dies_asleep_is_replaced() {
    let mut cluster = sleeping().await;
    let leader = leader_of(&cluster);
    cluster.close(leader).await;
    let ids: Vec<NodeId> = cluster.nodes.keys().copied().collect();
    cluster.leader_among(&ids).await;
    cluster.write(command(2)).await;
    cluster.agree_on(&[command(1), command(2)]).await;

    // The node returns, and all go to sleep again.
    cluster.open(leader).await;
    cluster.link_all();
    cluster.agree_on(&[command(1), command(2)]).await;
    all_asleep(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_freezes_asleep_is_replaced_although_its_links_are_up() {
    let cluster = sleeping().await;
    let leader = leader_of(&cluster);
    cluster.tap.mute.store(leader.0, Ordering::Relaxed);
    let ids: Vec<NodeId> = cluster.nodes.keys().copied().filter(|id| *id != leader).collect();
    let next = cluster.leader_among(&ids).await;
    propose(&cluster.nodes[&next].group, command(2).encode()).await.expect("two of three are left");
    assert!(cluster.nodes[&leader].group.serves_reads().is_err(), "the old leader has no lease");

    cluster.tap.mute.store(0, Ordering::Relaxed);
    cluster.agree_on(&[command(1), command(2)]).await;
    all_asleep(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_cut_off_from_the_leader_does_not_depose_it() {
    let mut cluster = sleeping().await;
    let leader = leader_of(&cluster);
    let term = term_of(&cluster);
    let follower = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    cluster.cut(leader, follower);
    // More than two election timeouts, during which the follower repeatedly requests the other follower's vote.
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    assert!(!cluster.nodes[&follower].group.is_asleep());
    assert_eq!(cluster.nodes[&leader].group.leader(), Some(leader));
    assert_eq!(cluster.nodes[&leader].group.status().term, term);
    cluster.nodes[&leader].group.wake().await;
    propose(&cluster.nodes[&leader].group, command(2).encode()).await.expect("it leads as before");

    cluster.link(leader, follower);
    cluster.agree_on(&[command(1), command(2)]).await;
    all_asleep(&cluster).await;
    assert_eq!(term_of(&cluster), term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_with_a_member_down_stays_awake() {
    let mut cluster = sleeping().await;
    let leader = leader_of(&cluster);
    let follower = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    cluster.close(follower).await;
    until("the leader to wake", || async { (!cluster.nodes[&leader].group.is_asleep()).then_some(()) }).await;
    tokio::time::sleep(IDLE * 3).await;
    assert!(cluster.nodes.values().all(|node| !node.group.is_asleep()));
    propose(&cluster.nodes[&leader].group, command(2).encode()).await.expect("it has not stopped leading");

    cluster.open(follower).await;
    cluster.link_all();
    cluster.agree_on(&[command(1), command(2)]).await;
    all_asleep(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_changes_and_leadership_transfers_wake_the_group() {
    let mut cluster = sleeping().await;
    let leader = leader_of(&cluster);
    cluster.add(NodeId(44)).await;
    cluster.link_all();
    cluster.nodes[&leader].group.add_learner(NodeId(44)).await.expect("a change of members");
    cluster.agree_on(&[command(1)]).await;
    all_asleep(&cluster).await;

    let heir = *cluster.nodes.keys().find(|id| **id != leader && **id != NodeId(44)).unwrap();
    let gone = cluster.nodes[&leader]
        .groups
        .hand_over(crate::cluster::GROUP, heir, crate::cluster::WAIT_TIMEOUT)
        .await;
    assert!(gone, "handed over");
    assert_eq!(cluster.leader().await, heir);
    all_asleep(&cluster).await;
    assert_eq!(leader_of(&cluster), heir);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_is_used_does_not_sleep() {
    let cluster = Cluster::of_three(sleepy).await;
    let leader = cluster.leader().await;
    let group = &cluster.nodes[&leader].group;
    for _ in 0..20 {
        // The interval is shorter than the idle time after which a group sleeps.
        tokio::time::sleep(IDLE / 6).await;
        assert_eq!(group.serves_reads(), Ok(()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sleeping_group_shortens_its_log_to_the_memory_limit() {
    use banyan_raft::internal::{limit_log_index, log_index_bytes};
    let cluster = Cluster::of_three(sleepy).await;
    let mut written = crate::write_all(&cluster, 1, 1..100).await;
    all_asleep(&cluster).await;
    let bytes = || cluster.nodes.values().map(|node| log_index_bytes(&node.groups));
    let limit = bytes().min().unwrap() * 3 / 4;
    cluster.nodes.values().for_each(|node| limit_log_index(&node.groups, limit));
    until("shorter logs", || async { bytes().all(|bytes| bytes <= limit).then_some(()) }).await;
    assert!(bytes().all(|bytes| bytes > 0), "the newest entries remain");
    written.extend(crate::write_all(&cluster, 1, 100..110).await);
    cluster.agree_on(&written).await;
}
