//! Groups of three nodes in one process: the guarantees for users of this crate, checked while nodes and links fail.

#![allow(clippy::unwrap_used, reason = "helpers of tests, too")]

mod alone;
mod cluster;
mod failover;
mod hibernation;
mod leaderless;
mod reversion;
mod start;
mod toy;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use banyan_model::placement::NodeId;
use banyan_proto::{release::has, v1};
use banyan_raft::{
    ChangeError, Config, Copy, CopyError, Groups, Links, NotLeader, ProposeError, Replica, StartError,
};
use banyan_storage::Store;

use crate::cluster::{
    Cluster, GROUP, NODES, UNREACHED_ELECTION_TIMEOUT, WAIT_TIMEOUT, no_elections, propose, until,
};
use crate::toy::{Command, PANIC, STOP, Toy};

fn command(writer: u64, number: u64) -> Command {
    Command { writer, number }
}

async fn write_all(cluster: &Cluster, writer: u64, numbers: std::ops::Range<u64>) -> Vec<Command> {
    let commands: Vec<Command> = numbers.map(|number| command(writer, number)).collect();
    for command in &commands {
        cluster.write(*command).await;
    }
    commands
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_reach_every_node_and_are_readable_on_the_leader() {
    let cluster = Cluster::of_three(no_elections).await;
    let written = write_all(&cluster, 1, 1..50).await;

    let (leader, followers) = cluster.followers().await;
    assert_eq!(cluster.nodes[&leader].toy.list(), written, "visible on the leader when acknowledged");
    for follower in followers {
        let group = &cluster.nodes[&follower].group;
        assert_eq!(group.serves_reads().unwrap_err().leader, Some(leader));
        let refused = propose(group, command(2, 1).encode()).await;
        assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(leader) }));
    }
    cluster.agree_on(&written).await;

    let again = cluster.nodes[&leader].groups.start(GROUP, cluster.nodes[&leader].toy.clone()).await;
    assert!(matches!(again, Err(StartError::AlreadyStarted(GROUP))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn a_dead_leader_is_replaced_within_two_seconds_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::of_three_alone(|_| {}).await;
    let mut written = write_all(&cluster, 1, 1..20).await;
    let leader = cluster.leader().await;

    let died = Instant::now();
    cluster.close(leader).await;
    let next = cluster.leader().await;
    let took = died.elapsed();
    assert!(took < Duration::from_secs(2), "a new leader after {took:?}");
    assert_ne!(next, leader);
    println!("failover took {took:?}");

    written.extend(write_all(&cluster, 1, 20..40).await);
    cluster.agree_on(&written).await;

    cluster.open(leader).await;
    cluster.link_all();
    cluster.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_recover_from_their_data_directories() {
    let mut cluster = Cluster::of_three(|_| {}).await;
    let mut written = write_all(&cluster, 1, 1..30).await;

    let ids: Vec<NodeId> = cluster.nodes.keys().copied().collect();
    for id in &ids {
        cluster.close(*id).await;
    }
    for id in &ids {
        cluster.open(*id).await;
        let group = &cluster.nodes[id].group;
        group.found(ids.iter().copied().collect()).await.expect("initializing again changes nothing");
    }
    cluster.link_all();
    let leader = cluster.leader().await;
    assert_eq!(cluster.nodes[&leader].toy.list(), written, "a leader that is ready has everything");
    written.extend(write_all(&cluster, 1, 30..60).await);
    cluster.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cut_off_leader_serves_no_reads_once_another_may_have_taken_writes() {
    let mut cluster = Cluster::of_three(|_| {}).await;
    let written = write_all(&cluster, 1, 1..10).await;
    let (old, others) = cluster.followers().await;

    // Observes the old leader continuously, and records the last moment at which it would have served a read.
    let group = cluster.nodes[&old].group.clone();
    let epoch = Instant::now();
    let watch = std::thread::spawn(move || {
        let mut last = Duration::ZERO;
        while epoch.elapsed() < Duration::from_secs(6) {
            if group.serves_reads().is_ok() {
                last = epoch.elapsed();
            } else if last < epoch.elapsed().saturating_sub(Duration::from_secs(3)) {
                break;
            }
            std::thread::sleep(Duration::from_micros(200));
        }
        last
    });
    cluster.isolate(old);
    let group = cluster.nodes[&old].group.clone();
    let lost = tokio::spawn(async move { propose(&group, command(9, 1).encode()).await });
    let next = cluster.leader_among(&others).await;
    let serving = epoch.elapsed();
    let last = watch.join().unwrap();
    assert!(last < serving, "the old leader served until {last:?}, the new one began by {serving:?}");
    assert!(propose(&cluster.nodes[&next].group, command(1, 10).encode()).await.is_ok());

    cluster.link_all();
    let lost = tokio::time::timeout(Duration::from_secs(10), lost).await.expect("a result").unwrap();
    assert!(matches!(lost, Err(ProposeError::Unknown | ProposeError::NotLeader { .. })), "{lost:?}");
    let expected = [written, vec![command(1, 10)]].concat();
    cluster.agree_on(&expected).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_size_is_bounded_while_a_follower_is_down() {
    let mut cluster = Cluster::of_three(|config| config.log_bytes_max = 3_200).await;
    let (leader, [away, _]) = cluster.followers().await;
    cluster.close(away).await;
    let written = write_all(&cluster, 1, 1..400).await;
    until("the leader to purge its log", || async {
        let status = cluster.nodes[&leader].group.status();
        status.purged_index.is_some_and(|purged| purged > 200).then_some(())
    })
    .await;
    cluster.open(away).await;
    cluster.link_all();
    cluster.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn the_log_size_is_bounded_while_a_follower_is_slow() {
    let cluster = Cluster::of_three(|config| config.log_bytes_max = 3_200).await;
    let (leader, [slow, _]) = cluster.followers().await;
    cluster.tap.slow.store(slow.0, Ordering::Relaxed);
    let begun = Instant::now();
    let mut written = Vec::new();
    // No pauses, so that the slow node always has an append in flight.
    let mut purged = None;
    while purged < Some(400) {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "{} written, purged up to {purged:?}", written.len());
        let from = written.len() as u64 + 1;
        written.extend(write_all(&cluster, 1, from..from + 20).await);
        purged = cluster.nodes[&leader].group.status().purged_index;
    }
    cluster.tap.slow.store(0, Ordering::Relaxed);
    cluster.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_behind_the_purged_log_catches_up_by_snapshot_while_writes_continue() {
    let mut cluster = Cluster::of_three(|config| {
        config.snapshot_after_entries = 100;
        config.log_keep_entries = 50;
    })
    .await;
    let (leader, [away, _]) = cluster.followers().await;
    let mut written = write_all(&cluster, 1, 1..10).await;
    cluster.close(away).await;

    written.extend(write_all(&cluster, 1, 10..600).await);
    until("the leader to purge its log", || async {
        let purged = cluster.nodes[&leader].group.status().purged_index;
        purged.is_some_and(|purged| purged > 300).then_some(())
    })
    .await;

    cluster.open(away).await;
    let behind = cluster.nodes[&away].group.status();
    assert!(behind.last_index < Some(100), "{behind:?}");
    cluster.link_all();
    let begun = Instant::now();
    for number in 600.. {
        written.push(command(1, number));
        cluster.write(command(1, number)).await;
        let there = cluster.nodes[&away].group.status();
        if there.applied_index > Some(600) {
            assert!(there.purged_index > Some(300), "it came by snapshot: {there:?}");
            break;
        }
        assert!(begun.elapsed() < WAIT_TIMEOUT, "never caught up: {there:?}");
    }
    cluster.agree_on(&written).await;

    // The follower is a full member again: it keeps its state after a restart, and can lead.
    cluster.close(away).await;
    cluster.open(away).await;
    cluster.link_all();
    cluster.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn one_snapshot_is_enough_however_much_is_written_while_it_is_installed() {
    let mut cluster = Cluster::of_three(|config| {
        config.snapshot_after_entries = 100;
        config.log_keep_entries = 50;
    })
    .await;
    let (leader, [away, _]) = cluster.followers().await;
    cluster.close(away).await;
    let mut written = write_all(&cluster, 1, 1..400).await;
    until("the leader to purge its log", || async {
        cluster.nodes[&leader].group.status().purged_index.is_some_and(|purged| purged > 200).then_some(())
    })
    .await;
    cluster.tap.installs_slowly.store(true, Ordering::Relaxed);
    cluster.open(away).await;
    cluster.link_all();
    let begun = Instant::now();
    while cluster.nodes[&away].group.status().applied_index < Some(written.len() as u64) {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "never caught up");
        let from = written.len() as u64 + 1;
        written.extend(write_all(&cluster, 1, from..from + 20).await);
        if written.len() > 600 && !cluster.tap.chunks.lock().is_empty() {
            cluster.tap.installs_slowly.store(false, Ordering::Relaxed);
        }
    }
    assert!(written.len() > 600, "more than the log keeps was written meanwhile: {}", written.len());
    let copies = cluster.tap.chunks.lock().iter().filter(|offset| **offset == 0).count();
    assert_eq!(copies, 1, "replication continued where the snapshot ended");
    cluster.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_stops_at_the_entry_that_enables_an_unknown_feature() {
    let tides = || v1::Feature { name: "tides".to_owned(), release: "9.1.0".to_owned() };
    let knows_tides = |config: &mut Config| {
        config.release.features.push(v1::Feature { name: "tides".to_owned(), release: "9.1.0".to_owned() });
    };
    let mut cluster = Cluster::of_three(knows_tides).await;
    let (leader, [old, other]) = cluster.followers().await;
    cluster.close(old).await;
    cluster.config = |_| {};
    cluster.open(old).await;
    cluster.link_all();
    let mut written = write_all(&cluster, 1, 1..10).await;
    cluster.agree_on(&written).await;

    cluster.nodes[&leader].group.enable(vec![tides()]).await.unwrap();
    written.extend(write_all(&cluster, 1, 10..20).await);
    let status = until("the older replica to stop", || async {
        Some(cluster.nodes[&old].group.status()).filter(|status| status.stopped.is_some())
    })
    .await;
    let next = status.applied_index.unwrap() + 1;
    let expected = format!("apply stopped at entry {next}: the cluster uses tides, which release");
    let stopped = status.stopped.unwrap();
    assert!(stopped.starts_with(&expected) && stopped.contains("start release 9.1.0"), "{stopped}");
    assert_eq!(cluster.nodes[&old].toy.list(), written[..9], "the earlier entries are applied");
    for node in [leader, other] {
        let group = &cluster.nodes[&node].group;
        until("the others to continue", || async { has(&group.features(), "tides").then_some(()) }).await;
    }

    // With a release that supports the feature, the replica continues.
    cluster.close(old).await;
    cluster.config = knows_tides;
    cluster.open(old).await;
    cluster.link_all();
    cluster.agree_on(&written).await;

    // A node with an older release rejects a snapshot of such a state.
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("copy");
    let leader = cluster.leader().await;
    save(&cluster.nodes[&leader].group.copy().await.unwrap(), &file).await;
    let store = Store::open(&dir.path().join("data"), banyan_storage::Config::default()).unwrap();
    let config = Config::default();
    let groups = Groups::new(NodeId(44), store.clone(), Links::new(config.link_queue_bytes_max), config);
    let ranges = Toy::new(GROUP, store.state(GROUP)).ranges();
    let refused =
        groups.load(GROUP, ranges, file, BTreeSet::from([NodeId(44)])).await.unwrap_err().to_string();
    assert!(refused.contains("the cluster uses tides"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_snapshot_transfer_resumes_where_it_stopped() {
    let mut cluster = Cluster::of_three(|config| {
        config.snapshot_after_entries = 100;
        config.log_keep_entries = 50;
    })
    .await;
    let (leader, [away, _]) = cluster.followers().await;
    cluster.close(away).await;
    let written: Vec<Command> = (1..400).map(|number| command(1, number)).collect();
    for command in &written {
        cluster.write_bytes(command.encode_with(8 << 10)).await;
    }
    until("the leader to purge its log", || async {
        cluster.nodes[&leader].group.status().purged_index.is_some_and(|purged| purged > 200).then_some(())
    })
    .await;

    cluster.tap.cut_at.store(4, Ordering::Relaxed);
    cluster.open(away).await;
    cluster.link(leader, away);
    until("the transfer to break", || async { (!cluster.nodes[&leader].links.is_up(away)).then_some(()) })
        .await;
    cluster.cut(leader, away);
    assert_eq!(cluster.nodes[&away].toy.list(), [], "a partial snapshot is not installed");

    // These commands are not in the snapshot, so the leader must not count them as replicated by it.
    let meanwhile: Vec<Command> = (400..410).map(|number| command(1, number)).collect();
    for command in &meanwhile {
        cluster.write_bytes(command.encode()).await;
    }
    let written = [written, meanwhile].concat();
    cluster.link_all();
    cluster.agree_on(&written).await;
    assert!(cluster.nodes[&leader].group.leadership().borrow().is_me, "nobody else had to send it");
    let chunks = cluster.tap.chunks.lock().clone();
    // The fourth chunk was lost with the link.
    let (before, after) = chunks.split_at(4);
    assert_eq!(before[3], after[0], "{chunks:?}");
    assert!(after.is_sorted() && after.len() > 3, "{chunks:?}");
    until("the copy to be removed", || async {
        let dir = cluster.nodes[&leader].store.snapshot_dir();
        std::fs::read_dir(dir).unwrap().next().is_none().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_without_an_election_timeout() {
    let cluster = Cluster::of_three(no_elections).await;
    let mut written = write_all(&cluster, 1, 1..10).await;
    let leader = cluster.leader().await;

    let begun = Instant::now();
    let left = cluster.nodes[&leader].groups.step_down_all(WAIT_TIMEOUT).await;
    assert_eq!(left, 0);
    assert!(cluster.nodes[&leader].group.serves_reads().is_err());
    let next = cluster.leader().await;
    let took = begun.elapsed();
    println!("transfer took {took:?}");
    assert_ne!(next, leader);
    assert!(
        took < UNREACHED_ELECTION_TIMEOUT,
        "a transfer must not wait for an election timeout, but took {took:?}"
    );

    written.extend(write_all(&cluster, 1, 10..20).await);
    cluster.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_only_if_a_successor_is_available() {
    let mut cluster = Cluster::of_three(no_elections).await;
    let leader = cluster.leader().await;
    until("the followers to respond", || async {
        (cluster.nodes[&leader].group.status().answering.len() >= 2).then_some(())
    })
    .await;
    cluster.nodes[&leader].groups.hand_over_what_can(WAIT_TIMEOUT).await;
    let next = cluster.leader().await;
    assert_ne!(next, leader);

    cluster.isolate(next);
    until("the links to be gone", || async {
        cluster.nodes.keys().all(|node| !cluster.nodes[&next].groups.is_up(*node)).then_some(())
    })
    .await;
    let begun = Instant::now();
    cluster.nodes[&next].groups.hand_over_what_can(WAIT_TIMEOUT).await;
    assert!(begun.elapsed() < WAIT_TIMEOUT / 2, "unreachable voters are not waited for");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_voter_serves_reads_without_heartbeat_responses() {
    let cluster = Cluster::of_one().await;
    let node = &cluster.nodes[&NODES[0]];
    let until = Instant::now() + 3 * banyan_raft::Config::default().election_timeout_max;
    while Instant::now() < until {
        tokio::time::sleep(Duration::from_millis(50)).await;
        node.group.serves_reads().expect("a single voter is its own quorum");
    }
    let written = write_all(&cluster, 1, 0..3).await;
    cluster.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_single_voter_serves_no_read_before_its_election() {
    let mut cluster = Cluster::of_one().await;
    write_all(&cluster, 1, 0..3).await;
    let term = cluster.nodes[&NODES[0]].group.status().term;
    cluster.close(NODES[0]).await;
    cluster.open(NODES[0]).await;
    let group = &cluster.nodes[&NODES[0]].group;
    until("the voter to serve reads", || async { group.serves_reads().ok() }).await;
    assert!(group.status().term > term, "after a crash, the state of the old term may lack entries");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_is_not_confirmed_though_its_lease_holds() {
    let mut cluster = Cluster::of_three(|_| {}).await;
    let leader = cluster.leader().await;
    let group = cluster.nodes[&leader].group.clone();
    assert_eq!(group.confirm_leadership().await, Ok(()));
    cluster.isolate(leader);
    assert_eq!(group.serves_reads(), Ok(()), "the lease is younger than a second");
    assert!(group.confirm_leadership().await.is_err());

    let alone = Cluster::of_one().await;
    assert_eq!(alone.nodes[&NODES[0]].group.confirm_leadership().await, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_leader_cannot_transfer_leadership() {
    let mut cluster = Cluster::of_three(no_elections).await;
    let leader = cluster.leader().await;
    cluster.isolate(leader);
    let left = cluster.nodes[&leader].groups.step_down_all(Duration::from_millis(200)).await;
    assert_eq!(left, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_proposal_completes_exactly_once_across_leader_changes() {
    let mut cluster = Cluster::of_three(|config| config.proposals_in_flight_max = 64).await;
    let asked = AtomicUsize::new(0);
    let answered = Arc::new(AtomicUsize::new(0));
    let accepted = Arc::new(AtomicUsize::new(0));
    let busy = Arc::new(AtomicUsize::new(0));
    for round in 0..3 {
        let leader = cluster.leader().await;
        let propose_some = |cluster: &Cluster, from: u64, count: u64| {
            for number in from..from + count {
                for node in cluster.nodes.values() {
                    asked.fetch_add(1, Ordering::Relaxed);
                    let answered = answered.clone();
                    let accepted = accepted.clone();
                    let busy = busy.clone();
                    node.group.propose(command(round, number).encode(), move |response| {
                        answered.fetch_add(1, Ordering::Relaxed);
                        match response {
                            Ok(_) => accepted.fetch_add(1, Ordering::Relaxed),
                            Err(ProposeError::Busy) => busy.fetch_add(1, Ordering::Relaxed),
                            Err(_) => 0,
                        };
                    });
                }
            }
        };
        let before = accepted.load(Ordering::Relaxed);
        propose_some(&cluster, 1, 1_000);
        until("some to be accepted", || async { (accepted.load(Ordering::Relaxed) > before).then_some(()) })
            .await;
        propose_some(&cluster, 1_001, 100);
        cluster.isolate(leader);
        propose_some(&cluster, 1_101, 100);
        cluster.close(leader).await;
        cluster.open(leader).await;
        cluster.link_all();
    }
    until("all results", || async {
        (answered.load(Ordering::Relaxed) == asked.load(Ordering::Relaxed)).then_some(())
    })
    .await;
    assert!(busy.load(Ordering::Relaxed) > 0, "64 in flight, 1,000 proposed in a burst");
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(answered.load(Ordering::Relaxed), asked.load(Ordering::Relaxed), "none twice");
    for node in cluster.nodes.values() {
        assert_eq!(node.group.status().proposals_in_flight, 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_cannot_apply_stops_and_names_the_entry() {
    for (number, text) in [(STOP, "apply stopped at entry"), (PANIC, "apply panicked at entry")] {
        let cluster = Cluster::of_three(no_elections).await;
        write_all(&cluster, 1, 1..5).await;
        let leader = cluster.leader().await;
        let index = cluster.nodes[&leader].group.status().last_index.unwrap() + 1;
        let response = propose(&cluster.nodes[&leader].group, command(1, number).encode()).await;
        assert_eq!(response, Err(ProposeError::Unknown));
        let stopped =
            until("the replica to stop", || async { cluster.nodes[&leader].group.status().stopped }).await;
        assert!(stopped.starts_with(&format!("{text} {index}")), "{stopped}");
        assert!(cluster.nodes[&leader].group.serves_reads().is_err());
        let later = propose(&cluster.nodes[&leader].group, command(1, 6).encode()).await;
        assert_eq!(later, Err(ProposeError::Stopped));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_joins_as_a_learner_becomes_a_voter_and_replaces_another() {
    let mut cluster = Cluster::of_three(|_| {}).await;
    let mut written = write_all(&cluster, 1, 1..10).await;
    let (leader, [leaves, _]) = cluster.followers().await;

    cluster.add(NodeId(44)).await;
    cluster.link_all();
    let group = cluster.nodes[&leader].group.clone();
    group.add_learner(NodeId(44)).await.unwrap();
    let learner = &cluster.nodes[&NodeId(44)];
    until("the learner to have the list", || async { (learner.toy.list() == written).then_some(()) }).await;
    assert_eq!(group.status().learners, [NodeId(44)].into());

    let unknown = group.change_voters([leader, NodeId(99)].into()).await;
    assert!(matches!(unknown, Err(ChangeError::Refused(_))), "{unknown:?}");
    let on_follower = cluster.nodes[&leaves].group.add_learner(NodeId(99)).await;
    assert_eq!(on_follower, Err(ChangeError::NotLeader { leader: Some(leader) }));

    let voters: BTreeSet<NodeId> = cluster.nodes.keys().copied().filter(|id| *id != leaves).collect();
    group.change_voters(voters.clone()).await.unwrap();
    assert_eq!(group.status().voters, voters);

    // The removed node is not needed any more, but the new one is.
    cluster.close(leaves).await;
    written.extend(write_all(&cluster, 1, 10..20).await);
    cluster.close(leader).await;
    cluster.leader().await;
    written.extend(write_all(&cluster, 1, 20..30).await);
    cluster.agree_on(&written).await;
}

/// Writes a snapshot to a file, chunk by chunk like a receiver.
async fn save(copy: &Arc<Copy>, file: &Path) {
    let mut bytes = Vec::new();
    loop {
        let piece = copy.read(bytes.len() as u64).await.unwrap();
        if piece.is_empty() {
            break;
        }
        bytes.extend_from_slice(&piece);
    }
    assert_eq!(bytes.len() as u64, copy.bytes());
    std::fs::write(file, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_initialized_from_a_snapshot_continues_from_it_on_every_node() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("copy");
    let old = Cluster::of_three(no_elections).await;
    let mut written = write_all(&old, 1, 1..40).await;
    let (leader, followers) = old.followers().await;
    let refused = old.nodes[&followers[0]].group.copy().await;
    assert!(matches!(refused, Err(CopyError::NotLeader(NotLeader { leader: Some(at) })) if at == leader));
    let copy = old.nodes[&leader].group.copy().await.unwrap();
    assert!(copy.at().1 >= 40, "what was acknowledged is in it: {:?}", copy.at());
    write_all(&old, 1, 40..50).await;
    save(&copy, &file).await;

    let mut new = Cluster::of_loaded(&file).await;
    new.agree_on(&written).await;
    for node in new.nodes.values() {
        let status = node.group.status();
        assert_eq!((status.purged_index, status.voters), (Some(0), NODES.into()), "its own members");
    }
    // The restored state also contains each writer's last command number, so this command is deduplicated.
    new.write(command(1, 7)).await;
    written.extend(write_all(&new, 1, 60..80).await);
    new.agree_on(&written).await;

    // A node that joins with an empty state cannot catch up from the log, although the log has every entry ever written
    // to it.
    new.add(NodeId(44)).await;
    new.link_all();
    let leader = new.leader().await;
    new.nodes[&leader].group.add_learner(NodeId(44)).await.unwrap();
    new.agree_on(&written).await;
    // The counter is updated a moment after the state is visible.
    until("it to have come by a snapshot", || async {
        (new.nodes[&NodeId(44)].group.status().snapshots_installed == 1).then_some(())
    })
    .await;

    let ids = [11, 22, 33, 44].map(NodeId);
    for id in ids {
        new.close(id).await;
    }
    for id in ids {
        new.open(id).await;
    }
    new.link_all();
    written.extend(write_all(&new, 1, 80..90).await);
    new.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_snapshot_is_not_loaded_and_leaves_the_replica_new() {
    let dir = tempfile::tempdir().unwrap();
    let good = dir.path().join("good");
    let bad = dir.path().join("bad");
    let old = Cluster::of_one().await;
    let written = write_all(&old, 1, 1..40).await;
    let group = &old.nodes[&NODES[0]].group;
    save(&group.copy().await.unwrap(), &good).await;
    let mut bytes = std::fs::read(&good).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&bad, bytes).unwrap();

    let store = Store::open(&dir.path().join("data"), banyan_storage::Config::default()).unwrap();
    let config = Config::default();
    let groups = Groups::new(NodeId(5), store.clone(), Links::new(config.link_queue_bytes_max), config);
    let toy = Arc::new(Toy::new(GROUP, store.state(GROUP)));
    let load = |file: &Path| groups.load(GROUP, toy.ranges(), file.to_owned(), [NodeId(5)].into());
    assert!(matches!(load(&bad).await, Err(StartError::Storage { .. })));
    assert_eq!(toy.list(), []);
    load(&good).await.unwrap();
    let group = groups.start(GROUP, toy.clone()).await.unwrap();
    assert!(matches!(load(&good).await, Err(StartError::AlreadyStarted(GROUP))), "not under a running group");
    group.found([NodeId(5)].into()).await.unwrap();
    until("it to lead", || async { group.serves_reads().ok() }).await;
    assert_eq!(toy.list(), written);
}
