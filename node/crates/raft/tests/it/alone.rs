//! Groups that have permanently lost their quorum: exactly one survivor continues, with everything in its log.

use std::collections::BTreeSet;
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_raft::SurvivorError;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::cluster::{Cluster, propose, until};
use crate::toy::Command;
use crate::{command, write_all};

fn without(ids: &[NodeId], left: &[NodeId]) -> BTreeSet<NodeId> {
    ids.iter().copied().filter(|id| !left.contains(id)).collect()
}

/// Waits until a node has applied a command, and returns its list.
async fn list_with(cluster: &Cluster, node: NodeId, command: Command) -> Vec<Command> {
    until("a command to be applied", || async {
        let list = cluster.nodes[&node].toy.list();
        list.contains(&command).then_some(list)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_surviving_follower_continues_with_all_acknowledged_writes() {
    let mut cluster = Cluster::of_three(|_| {}).await;
    let mut written = write_all(&cluster, 1, 1..50).await;
    cluster.agree_on(&written).await;
    let (leader, [left, other]) = cluster.followers().await;
    cluster.close(other).await;
    #[allow(deprecated, reason = "the name of release 0.1.0 keeps working")]
    let refused = cluster.nodes[&left].group.go_on_alone(&[other].into(), &[leader].into()).await;
    assert_eq!(refused, Err(SurvivorError::HasMajority));

    cluster.close(leader).await;
    let group = &cluster.nodes[&left].group;
    let before = group.standing().await.expect("it runs");
    let index = until("the lost leader's lease to end", || async {
        group.become_sole_member(&[leader, other].into(), &BTreeSet::new()).await.ok()
    })
    .await;
    assert_eq!(index, before.last.1 + 1, "appended after the whole log");
    assert_eq!(cluster.leader().await, left);
    assert_eq!(cluster.nodes[&left].toy.list(), written);
    let refused =
        cluster.nodes[&left].group.become_sole_member(&[leader, other].into(), &BTreeSet::new()).await;
    assert_eq!(refused, Err(SurvivorError::HasMajority), "the survivor is now the only member");
    written.extend(write_all(&cluster, 1, 50..60).await);

    // The group survives a restart, and new members then receive everything.
    cluster.close(left).await;
    cluster.open(left).await;
    assert_eq!(cluster.leader().await, left);
    cluster.add(NodeId(44)).await;
    cluster.link_all();
    let group = cluster.nodes[&left].group.clone();
    group.add_learner(NodeId(44)).await.expect("a leader adds a learner");
    group.change_voters([left, NodeId(44)].into()).await.expect("and makes it a voter");
    written.extend(write_all(&cluster, 1, 60..70).await);
    cluster.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_surviving_leader_keeps_its_uncommitted_entries() {
    let mut cluster = Cluster::of_three(|_| {}).await;
    let written = write_all(&cluster, 1, 1..10).await;
    let (leader, [one, other]) = cluster.followers().await;
    // The old leader's lease is still valid for a moment, so it accepts the command. Afterwards it is impossible to
    // know whether the command was acknowledged.
    cluster.isolate(leader);
    let group = cluster.nodes[&leader].group.clone();
    let tail = command(2, 1);
    let proposed = tokio::spawn(async move { propose(&group, tail.encode()).await });
    let before = written.len() as u64;
    until("the leader to have it in its log", || async {
        let last = cluster.nodes[&leader].group.status().last_index;
        (last > Some(before)).then_some(())
    })
    .await;
    cluster.close(one).await;
    cluster.close(other).await;
    let group = &cluster.nodes[&leader].group;
    until("the lease to end", || async {
        group.become_sole_member(&[one, other].into(), &BTreeSet::new()).await.ok()
    })
    .await;
    assert_eq!(list_with(&cluster, leader, tail).await, [written, vec![tail]].concat());
    let response = proposed.await.expect("a task");
    println!("the proposer received {response:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_one_of_two_concurrent_recoveries_succeeds() {
    let ids = [11, 22, 33, 44, 55].map(NodeId);
    let rng = Mutex::new(StdRng::seed_from_u64(1));
    let mut wins = Vec::new();
    for round in 0..2 {
        let mut cluster = Cluster::of(&ids, |_| {}).await;
        let written = write_all(&cluster, 1, 1..20).await;
        cluster.agree_on(&written).await;
        let left = [ids[round % 5], ids[(round + 2) % 5]];
        let gone = without(&ids, &left);
        for id in &gone {
            cluster.close(*id).await;
        }
        let [a, b] = left.map(|id| cluster.nodes[&id].group.clone());
        // Retry until one succeeds. Before that, each may reject the other because its lease has not expired or because
        // it has voted. Without a random delay, this could livelock.
        let won = until("one recovery to succeed", || async {
            let at_a = [left[1]].into();
            let at_b = [left[0]].into();
            let delay = Duration::from_micros(rng.lock().random_range(0..20_000));
            let later = async {
                tokio::time::sleep(delay).await;
                b.become_sole_member(&gone, &at_b).await
            };
            let (one, other) = tokio::join!(a.become_sole_member(&gone, &at_a), later);
            assert!(one.is_err() || other.is_err(), "two groups of one member: {one:?}, {other:?}");
            if one.is_ok() { Some(0) } else { other.is_ok().then_some(1) }
        })
        .await;
        let winner = left[won];
        let loser = left[1 - won];
        assert_eq!(cluster.leader().await, winner);
        let again = cluster.nodes[&loser].group.become_sole_member(&gone, &[winner].into()).await;
        assert!(matches!(again, Err(SurvivorError::Refused { .. })), "its log is older now: {again:?}");
        let group = cluster.nodes[&winner].group.clone();
        group.add_learner(loser).await.expect("a leader adds a learner");
        cluster.agree_on(&written).await;
        wins.push(won);
    }
    println!("who won: {wins:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_with_an_older_log_is_rejected() {
    let ids = [11, 22, 33, 44, 55].map(NodeId);
    let mut cluster = Cluster::of(&ids, |_| {}).await;
    let mut written = write_all(&cluster, 1, 1..10).await;
    cluster.agree_on(&written).await;
    let leader = cluster.leader().await;
    let others: Vec<NodeId> = without(&ids, &[leader]).into_iter().collect();
    let stale = others[0];
    let newest = others[1];
    cluster.isolate(stale);
    written.extend(write_all(&cluster, 1, 10..20).await);
    let last = command(1, 19);
    list_with(&cluster, newest, last).await;
    let gone = without(&ids, &[stale, newest]);
    for id in &gone {
        cluster.close(*id).await;
    }
    cluster.link(stale, newest);
    // The other node rejects the vote because of the lease while it may be valid, and afterwards because of the older
    // log.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    let refused = cluster.nodes[&stale].group.become_sole_member(&gone, &[newest].into()).await;
    assert!(matches!(refused, Err(SurvivorError::Refused { node, .. }) if node == newest), "{refused:?}");
    until("the survivor with the newest log to recover", || async {
        cluster.nodes[&newest].group.become_sole_member(&gone, &[stale].into()).await.ok()
    })
    .await;
    assert_eq!(cluster.leader().await, newest);
    assert_eq!(cluster.nodes[&newest].toy.list(), written);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_voter_begins_a_new_term() {
    let cluster = Cluster::of_one().await;
    let node = &cluster.nodes[&cluster.leader().await];
    let term = node.group.status().term;
    until("a new term", || async {
        node.groups.begin_new_term(node.group.id(), Duration::from_secs(1)).await;
        (node.group.status().term > term).then_some(())
    })
    .await;
    cluster.agree_on(&write_all(&cluster, 1, 1..3).await).await;
}
