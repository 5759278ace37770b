//! `load compare failover`: the write outage after the leader is killed, compared with etcd.
//!
//! Both clusters run concurrently under the same light load, and their leaders are killed alternately, so that noise on
//! the machine affects both. etcd uses the election settings that are closest to Banyan's.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use crate::etcd::EtcdCluster;
use crate::pace::Worker;
use crate::work::{HttpWorker, Work, set_up};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::oracle;

/// Maximum number of requests in flight in each cluster.
const WORKERS: usize = 32;
/// Delay between a worker's requests, so that most workers have no request in flight when the leader is killed.
const WRITE_DELAY: Duration = Duration::from_millis(40);
/// Timeout after which a worker retries. A worker that kept waiting for the dead leader would not notice that new
/// requests succeed.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(250);
/// Delay between the recovery of a killed member and the next kill.
const KILL_INTERVAL: Duration = Duration::from_millis(1_500);
/// etcd's settings. Banyan uses heartbeats of 200 ms and election timeouts from 600 to 1,000 ms. etcd uses one to two
/// times the configured timeout, which must be at least five heartbeats. With etcd's default of 100,000 entries between
/// snapshots, a killed member would take ever longer to rejoin, and the next kill would lose the quorum.
const ETCD: [&str; 6] =
    ["--heartbeat-interval", "200", "--election-timeout", "1000", "--snapshot-count", "10000"];

/// Kills each cluster's leader `kills` times and prints the write outages.
///
/// # Errors
/// A cluster does not start, or elects no leader.
pub(crate) async fn run(dir: &Path, kills: u64, with_etcd: bool) -> Result<(), String> {
    let config =
        Config { shards: 1, folder: Some(dir.join("failover")), log: "warn".to_owned(), ..Config::default() };
    let mut banyan = Cluster::start(binaries::build(), config).await;
    let edges = banyan.edges();
    let containers: Rc<[_]> = set_up(&edges[0], "failover", WORKERS, 64).await?.into();
    let mut creates = HttpWorker::many(&edges, &containers, Work::Create, WORKERS, 1);
    let mut etcd = None;
    let mut puts = Vec::new();
    if with_etcd {
        let dir = dir.join("failover-etcd");
        std::fs::create_dir_all(&dir).map_err(|error| error.to_string())?;
        let cluster = EtcdCluster::start(&dir, &ETCD).await;
        let cluster = cluster.map_err(|error| error.to_string())?;
        puts = cluster.workers(WORKERS, 3, 64, 2).map_err(|error| error.to_string())?;
        etcd = Some(cluster);
    }

    let stop = Cell::new(false);
    let path = containers[0].path.clone();
    let mut killed = [Vec::new(), Vec::new()];
    let mut kill_all = async || {
        for kill in 0..kills {
            tokio::time::sleep(KILL_INTERVAL).await;
            let leader = banyan.leader(&path).await;
            killed[0].push(Instant::now());
            banyan.kill_node(leader);
            tokio::time::sleep(KILL_INTERVAL).await;
            banyan.start_node(leader);
            banyan.wait_node(leader).await;
            if let Some(etcd) = &mut etcd {
                tokio::time::sleep(KILL_INTERVAL).await;
                let leader = etcd.leader().await?;
                killed[1].push(Instant::now());
                etcd.kill(leader)?;
                tokio::time::sleep(KILL_INTERVAL).await;
                etcd.restart(leader)?;
                etcd.leader().await?;
            }
            eprintln!("{} of {kills}", kill + 1);
        }
        Ok::<(), String>(())
    };
    let killing = async {
        let outcome = kill_all().await;
        // Otherwise the workers would write forever.
        stop.set(true);
        outcome
    };
    let (outcome, created, put) =
        tokio::join!(killing, successes(&mut creates, &stop), successes(&mut puts, &stop));
    println!("write outage after SIGKILL of the leader, {} kills each", killed[0].len());
    println!("| | median | 90% | longest | writes that succeeded |");
    println!("| --- | --- | --- | --- | --- |");
    for (name, killed, successes) in [("banyan", &killed[0], created), ("etcd", &killed[1], put)] {
        let mut gaps: Vec<Duration> = killed.iter().map(|kill| oracle::gap_near(&successes, *kill)).collect();
        gaps.sort_unstable();
        let Some(longest) = gaps.last() else { continue };
        println!(
            "| {name} | {:.2?} | {:.2?} | {longest:.2?} | {} |",
            gaps[gaps.len() / 2],
            gaps[gaps.len() * 9 / 10],
            successes.len()
        );
    }
    // The measurements taken before an error are still valid, so the error is returned last.
    outcome
}

/// Runs all workers until `stop` is set, and returns the times of the successful writes in order.
async fn successes<W: Worker>(workers: &mut [W], stop: &Cell<bool>) -> Vec<Instant> {
    let successes = RefCell::new(Vec::new());
    let running: FuturesUnordered<_> = workers
        .iter_mut()
        .map(|worker| async {
            while !stop.get() {
                if let Ok(Ok(())) = timeout(REQUEST_TIMEOUT, worker.step()).await {
                    successes.borrow_mut().push(Instant::now());
                }
                tokio::time::sleep(WRITE_DELAY).await;
            }
        })
        .collect();
    running.collect::<()>().await;
    successes.into_inner()
}
