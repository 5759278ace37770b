//! `load compare idle`: the cost of an idle cluster with awake and with sleeping shards, and the cost of the first
//! request to a sleeping shard.
//!
//! Every member runs in its own network namespace, so that its interface carries only cluster traffic. If namespaces
//! are unavailable, traffic is not measured.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::observe::traffic;
use crate::work::{Container, set_up};
use cluster_tests::binaries;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::lan::Lan;
use cluster_tests::process::{cpu_time, resident_bytes};

const NODES: usize = 3;
/// Number of containers whose first write after a sleep is measured.
const CONTAINERS: usize = 64;
/// Time for the cluster to become idle after it starts.
const SETTLE: Duration = Duration::from_secs(5);
/// The product's default.
const HIBERNATE_AFTER: Duration = Duration::from_secs(5);
const ASLEEP_WITHIN: Duration = Duration::from_secs(120);

/// Measures both states and prints the table.
///
/// # Errors
/// The cluster rejects requests.
pub(crate) async fn run(dir: &Path, duration: Duration, shards: u64) -> Result<(), String> {
    println!("{shards} idle shards on {NODES} nodes, {} s each", duration.as_secs_f64());
    println!(
        "| shards | asleep | CPU of a node, share of a core | bytes/s sent per node | memory of a node |"
    );
    println!("| --- | --- | --- | --- | --- |");
    for hibernate_after_ms in [0, HIBERNATE_AFTER.as_millis() as u64] {
        let lan = Lan::new(NODES + 1)
            .inspect_err(|why| println!("traffic is not measured: {why}"))
            .ok()
            .map(Arc::new);
        let config = Config {
            nodes: NODES,
            edges: 1,
            shards,
            hibernate_after_ms: Some(hibernate_after_ms),
            folder: Some(dir.join(format!("idle-{hibernate_after_ms}"))),
            lan,
            log: "warn".to_owned(),
            ..Config::default()
        };
        let has_octets = config.lan.is_some();
        let cluster = Cluster::start(binaries::build(), config).await;
        let containers = set_up(&cluster.edges()[0], "idle", CONTAINERS, 64).await?;
        tokio::time::sleep(SETTLE).await;
        if hibernate_after_ms > 0 {
            cluster.wait_asleep(ASLEEP_WITHIN).await;
        }
        let before = CostSample::now(&cluster)?;
        tokio::time::sleep(duration).await;
        let after = CostSample::now(&cluster)?;
        let seconds = (after.at - before.at).as_secs_f64();
        let cpu = (after.cpu - before.cpu).as_secs_f64() / seconds / NODES as f64;
        let traffic = (after.traffic - before.traffic) as f64 / seconds / NODES as f64;
        let traffic = if has_octets { format!("{traffic:.0}") } else { "-".to_owned() };
        println!(
            "| {shards} | {} | {:.2}% | {traffic} | {} MiB |",
            cluster.asleep().await,
            cpu * 100.0,
            (after.resident / NODES as u64) >> 20,
        );
        let (first, second) = first_writes(&cluster, &containers).await?;
        println!("first write to each of {CONTAINERS} containers: {first}; second write: {second}");
    }
    Ok(())
}

struct CostSample {
    at: Instant,
    cpu: Duration,
    traffic: u64,
    resident: u64,
}

impl CostSample {
    fn now(cluster: &Cluster) -> Result<CostSample, String> {
        let mut sample = CostSample { at: Instant::now(), cpu: Duration::ZERO, traffic: 0, resident: 0 };
        for pid in cluster.node_pids() {
            sample.cpu += cpu_time(pid).map_err(|error| error.to_string())?;
            sample.resident += resident_bytes(pid).map_err(|error| error.to_string())?;
            sample.traffic += traffic(pid)?.sent;
        }
        Ok(sample)
    }
}

/// Measures the first and the second write to each container, and returns the median and maximum latency of each.
async fn first_writes(cluster: &Cluster, containers: &[Container]) -> Result<(String, String), String> {
    let mut took = [Vec::new(), Vec::new()];
    for container in containers {
        let owner = container.path.split("/containers/").next().unwrap_or_default();
        let mut device = cluster.device(owner);
        for took in &mut took {
            let start = Instant::now();
            let reply = device
                .create(&format!("{}/contentInstances", container.path), &body::content_instance(None, "1"))
                .await
                .map_err(|error| error.to_string())?;
            if reply.status != 201 {
                return Err(format!("POST {}: {}", container.path, reply.status));
            }
            took.push(start.elapsed());
        }
    }
    let [first, second] = took.map(|mut took| {
        took.sort_unstable();
        format!("median {:?}, longest {:?}", took[took.len() / 2], took[took.len() - 1])
    });
    Ok((first, second))
}
