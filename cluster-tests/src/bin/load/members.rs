//! `load compare members`: the effect on clients of scaling a cluster from three nodes to five and back, and of a
//! rolling restart.
//!
//! Every member runs in its own network namespace, which shows how much data a joining node receives. If namespaces are
//! unavailable, traffic is not measured.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::observe::traffic;
use crate::pace::{Measurement, Pace, drive};
use crate::work::{HttpWorker, Work, set_up};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::lan::Lan;
use cluster_tests::process::POLL;

const NODES: usize = 3;
const SPARES: usize = 2;
const EDGES: usize = 2;
const CONNECTIONS: usize = 32;
const CONTAINERS: usize = 64;
/// Number of instances written before the first phase.
const INSTANCES: u64 = 50_000;
const CONTENT_BYTES: usize = 1_024;
/// Length of a measurement interval. A phase ends with the interval in which its operation completes.
const PART: Duration = Duration::from_millis(500);
const PHASE_MAX: Duration = Duration::from_secs(180);
const LEAVES_WITHIN: Duration = Duration::from_secs(30);

/// Measures all phases and prints the table.
///
/// # Errors
/// The cluster rejects requests, or a phase times out.
pub(crate) async fn run(dir: &Path, duration: Duration, shards: u64) -> Result<(), String> {
    let lan = Lan::new(NODES + SPARES + EDGES).inspect_err(|why| println!("traffic is not measured: {why}"));
    let has_octets = lan.is_ok();
    let config = Config {
        nodes: NODES,
        spares: SPARES,
        edges: EDGES,
        shards,
        leader_return_ms: 2_000,
        folder: Some(dir.join("members")),
        lan: lan.ok().map(Arc::new),
        log: "warn".to_owned(),
        ..Config::default()
    };
    let mut cluster = Cluster::start(binaries::build(), config).await;
    let edges = cluster.edges();
    let containers: Rc<[_]> = set_up(&edges[0], "members", CONTAINERS, CONTENT_BYTES).await?.into();
    let mut workers = HttpWorker::many(&edges, &containers, Work::Create, CONNECTIONS, 1);
    let mut instances = 0;
    while instances < INSTANCES {
        let measurement = drive(&mut workers, Pace::Closed, PART).await;
        if measurement.succeeded() == 0 {
            return Err(format!("no write succeeded: {:?}", measurement.errors));
        }
        instances += measurement.succeeded();
    }

    println!(
        "{instances} instances of {CONTENT_BYTES} bytes, {shards} shards, {CONNECTIONS} connections sending creates"
    );
    println!("| | s | creates/s | of before | p50 ms | p99 ms | longest ms | failed |");
    println!("| --- | --- | --- | --- | --- | --- | --- | --- |");
    let before = drive(&mut workers, Pace::Closed, duration).await;
    let row = |what: &str, measurement: &Measurement| {
        println!(
            "| {what} | {:.1} | {:.0} | {:.2} | {:.1} | {:.1} | {:.0} | {} {:?} |",
            measurement.elapsed.as_secs_f64(),
            measurement.rate(),
            measurement.rate() / before.rate(),
            measurement.quantile_ms(0.5),
            measurement.quantile_ms(0.99),
            measurement.quantile_ms(1.0),
            measurement.failed(),
            measurement.errors,
        );
    };
    row("three nodes", &before);
    row("three to five", &drive_during(&mut workers, grow(&mut cluster)).await?);
    let mut received = 0;
    for pid in cluster.node_pids().split_off(NODES) {
        received += traffic(pid)?.received;
    }
    if has_octets {
        println!("the two new nodes received {} MiB while joining", received >> 20);
    }
    row("five nodes", &drive(&mut workers, Pace::Closed, duration).await);
    row("five to three", &drive_during(&mut workers, shrink(&mut cluster)).await?);
    row("restarted one by one", &drive_during(&mut workers, restart(&mut cluster)).await?);
    row("three nodes again", &drive(&mut workers, Pace::Closed, duration).await);
    Ok(())
}

/// Drives the workers until `work` is done.
async fn drive_during(
    workers: &mut [HttpWorker],
    work: impl Future<Output = Result<(), String>>,
) -> Result<Measurement, String> {
    let is_done = Cell::new(false);
    let driving = async {
        let mut all = drive(workers, Pace::Closed, PART).await;
        while !is_done.get() {
            all.add(&drive(workers, Pace::Closed, PART).await);
        }
        all
    };
    let working = async {
        let outcome = tokio::time::timeout(PHASE_MAX, work).await;
        is_done.set(true);
        outcome.unwrap_or_else(|_| Err(format!("the phase did not complete within {PHASE_MAX:?}")))
    };
    let (measurement, outcome) = tokio::join!(driving, working);
    outcome.map(|()| measurement)
}

/// Adds both spares, and waits until they have their share of the replicas.
async fn grow(cluster: &mut Cluster) -> Result<(), String> {
    for spare in NODES..NODES + SPARES {
        cluster.start_node(spare);
    }
    for spare in NODES..NODES + SPARES {
        cluster.wait_node(spare).await;
    }
    let share =
        usize::try_from(cluster.shards()).map_err(|error| error.to_string())? * NODES / (NODES + SPARES);
    loop {
        let state = cluster.directory().await.ok_or("cannot read the cluster metadata")?;
        let rests = state.shards.iter().all(|shard| !shard.moving && shard.former.is_empty());
        let has = |node: u64| state.shards.iter().filter(|shard| shard.replicas.contains(&node)).count();
        if rests
            && state.members.len() == NODES + SPARES
            && state.members.iter().all(|one| has(one.node) >= share)
        {
            return Ok(());
        }
        tokio::time::sleep(POLL * 10).await;
    }
}

/// Removes both spares again.
async fn shrink(cluster: &mut Cluster) -> Result<(), String> {
    for spare in NODES..NODES + SPARES {
        let address = cluster.node_rpc(spare).to_owned();
        cluster.ctl(&["node", "remove", &address, "--wait-s", "170"], 0).await?;
    }
    Ok(())
}

/// Restarts each node once the previous one is ready, as described in docs/upgrade.md.
async fn restart(cluster: &mut Cluster) -> Result<(), String> {
    for node in 0..NODES {
        cluster.leave(node, LEAVES_WITHIN).await?;
        cluster.start_node(node);
        cluster.wait_node(node).await;
    }
    Ok(())
}
