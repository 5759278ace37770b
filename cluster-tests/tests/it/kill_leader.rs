//! 32 writers use both edges while the leader of their shard is killed with SIGKILL repeatedly: no acknowledged
//! instance is lost, duplicated or out of order, and no unknown instance appears.
//!
//! `BANYAN_KILLS` sets the number of kills (1, or 10 in the long form), `BANYAN_KILL_WRITERS` the number of writers (32).

use std::time::{Duration, Instant};

use banyan_testkit::form;
use banyan_testkit::wait::{TIMEOUT, eventually, until_async};
use cluster_tests::body;
use cluster_tests::cluster::Config;
use cluster_tests::invariant::instances;
use cluster_tests::oracle::{Answer, Writer, Writers, gap_at, longest_gap, stored_within};
use cluster_tests::repeat::{Seed, value_of};
use rand::RngExt;

use crate::support::{alone, alone_if_long, application, cluster};

/// The longest write outage that the manual guarantees.
const PROMISED_GAP: Duration = Duration::from_secs(2);
/// The longest write outage with 32 writers, which saturate a debug build on two cores.
const SATURATED_GAP: Duration = Duration::from_secs(6);
/// The longest write outage while other tests run.
const SHARED_GAP: Duration = Duration::from_secs(15);

#[test]
fn killing_the_leader_loses_no_acknowledged_write() {
    let seed = Seed::of("kill_leader::killing_the_leader_loses_no_acknowledged_write");
    let kills = value_of("BANYAN_KILLS", form::size(1, 10));
    let writers = value_of("BANYAN_KILL_WRITERS", 32);
    let gap_max = form::size(SHARED_GAP, SATURATED_GAP);
    alone_if_long(Duration::from_secs(120 + 20 * kills), || kill_leaders(&seed, kills, writers, gap_max));
}

#[test]
#[ignore = "gate"]
fn a_failover_takes_less_than_two_seconds() {
    let seed = Seed::of("kill_leader::a_failover_takes_less_than_two_seconds");
    alone(Duration::from_secs(180), || kill_leaders(&seed, 3, 2, PROMISED_GAP));
}

async fn kill_leaders(seed: &Seed, kills: u64, writers: u64, gap_max: Duration) {
    let mut cluster = cluster(Config::default()).await;
    let (mut device, collection) = application(&cluster, "measured").await;
    let writing = (0..writers).map(|number| {
        let mut device = cluster.device(device.from()).with_timeout(Duration::from_secs(20));
        if number % 2 == 1 {
            device.switch_edge();
        }
        Writer::new(number, device, &collection, seed.rng(number))
    });
    let running = Writers::start(writing, Duration::from_millis(20), Duration::ZERO);

    let mut rng = seed.rng(u64::MAX);
    let mut killed = Vec::new();
    for kill in 0..kills {
        let leader = cluster.leader(&collection).await;
        tokio::time::sleep(Duration::from_millis(rng.random_range(200..600))).await;
        killed.push(Instant::now());
        cluster.kill_node(leader);
        let others: Vec<usize> = (0..cluster.len()).filter(|&node| node != leader).collect();
        let start = Instant::now();
        let next = cluster.leader_among(&collection, &others).await;
        eprintln!("kill {kill}: node-{leader} led, node-{next} leads after {:?}", start.elapsed());
        cluster.start_node(leader);
        cluster.wait_node(leader).await;
    }
    let mut count = async || {
        let reply = device.retrieve(&format!("{collection}/currentNrOfInstances")).await.ok();
        let count =
            reply.and_then(|reply| body::element(reply.text(), "currentNrOfInstances")?.parse::<u64>().ok());
        count.ok_or("the instances cannot be counted")
    };
    let enough = eventually(TIMEOUT, &mut count).await + 2 * writers;
    until_async("writes after the last kill", async || count().await.is_ok_and(|count| count >= enough))
        .await;
    let histories = running.end().await;
    let stored = stored_within(&mut device, &collection, Duration::from_secs(20)).await;
    let summary = instances::check(&histories, &stored).unwrap_or_else(|violations| panic!("{violations}"));
    let gap = longest_gap(&histories);
    let mut gaps: Vec<Duration> = killed.iter().map(|kill| gap_at(&histories, *kill)).collect();
    gaps.sort_unstable();
    eprintln!("without a write after a kill: median {:?}, longest {:?}", gaps[gaps.len() / 2], gaps.last());
    let refused =
        histories.iter().flatten().filter(|write| matches!(write.answer, Answer::Refused(_))).count();
    eprintln!(
        "kills {kills}: acknowledged {}, lost 0, duplicated 0, without answer {} (there: {}), refused {refused}, longest gap {gap:?}",
        summary.acknowledged,
        summary.unknown_there + summary.unknown_absent,
        summary.unknown_there,
    );
    assert!(summary.acknowledged as u64 > kills * writers, "writes succeeded between the kills");
    assert_eq!(refused, 0, "all writes are valid, so none is rejected");
    assert!(gap < gap_max, "no write succeeded for {gap:?}");
}
