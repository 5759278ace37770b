//! `load space`: the size of the data directory while size-limited containers are written to continuously.
//!
//! The command starts its own cluster and reads the disk metrics of the first node. Live data is the content of the
//! instances that the containers keep.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;

use crate::disk::allocated;
use crate::pace::{Pace, drive};
use crate::work::{Container, HttpWorker, Work, limited};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::metrics::Metrics;

/// Interval between rows.
const ROW: Duration = Duration::from_secs(10);
/// Delay after the last write, because the log is purged and its files are freed only every few seconds.
const SETTLES: Duration = Duration::from_secs(15);

/// Options of `load space`.
#[derive(Args, Debug)]
pub(crate) struct Options {
    /// Number of creates.
    #[arg(long, default_value_t = 10_000_000)]
    creates: u64,
    /// Maximum duration of the run in seconds.
    #[arg(long, default_value_t = 480)]
    seconds_max: u64,
    /// Number of containers, each in its own application.
    #[arg(long, default_value_t = 1)]
    containers: usize,
    /// maxNrOfInstances of each container.
    #[arg(long, default_value_t = 1_000)]
    instances: u64,
    /// Size of the random content in bytes.
    #[arg(long, default_value_t = 256)]
    bytes: usize,
    /// Number of nodes. A single node handles more creates per second, and its data directory is similar to that of a
    /// node in a three-node cluster.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Number of connections.
    #[arg(short, long, default_value_t = 64)]
    connections: usize,
    /// Directory with the binaries `banyan` and `banyan-edge` (default: build them).
    #[arg(long)]
    programs: Option<PathBuf>,
}

/// Creates instances, and prints a row every few seconds.
///
/// # Errors
/// The cluster rejects requests, or a node does not return its metrics.
pub(crate) async fn run(options: Options) -> Result<(), String> {
    if let Some(dir) = &options.programs {
        binaries::use_directory(dir);
    }
    let config = Config { nodes: options.nodes, log: "warn".to_owned(), ..Config::default() };
    let cluster = Cluster::start(binaries::build(), config).await;
    let edges = cluster.edges();
    let mut containers: Vec<Container> = Vec::new();
    for number in 0..options.containers {
        containers
            .push(limited(&edges[0], &format!("space-{number}"), options.instances, options.bytes).await?);
    }
    let containers = containers.into();
    let mut workers = HttpWorker::many(&edges, &containers, Work::Create, options.connections, 1);
    let live = options.instances * options.bytes as u64 * options.containers as u64;
    println!(
        "{} containers of {} instances of {} bytes: {} KiB live",
        options.containers,
        options.instances,
        options.bytes,
        live >> 10
    );
    println!("| creates | per s | state MiB | log MiB | directory MiB | state, times what is live |");
    println!("| --- | --- | --- | --- | --- | --- |");
    let start = Instant::now();
    let mut creates = 0;
    while creates < options.creates && start.elapsed().as_secs() < options.seconds_max {
        let measurement = drive(&mut workers, Pace::Closed, ROW).await;
        if measurement.succeeded() == 0 {
            return Err(format!("no write succeeded: {:?}", measurement.errors));
        }
        creates += measurement.succeeded();
        row(&cluster, creates, measurement.rate(), live).await?;
    }
    tokio::time::sleep(SETTLES).await;
    row(&cluster, creates, 0.0, live).await?;
    for name in ["state", "log"] {
        let bytes = allocated(&cluster.data(0).join(name)).map_err(|error| error.to_string())?;
        println!("{name}: {} MiB allocated", bytes >> 20);
    }
    Ok(())
}

async fn row(cluster: &Cluster, creates: u64, per_second: f64, live: u64) -> Result<(), String> {
    let metrics = Metrics::read(&cluster.node_admins()[0]).await.map_err(|error| error.to_string())?;
    let of = |name: &str| metrics.sum(name).unwrap_or_default();
    let state = of("banyan_state_disk_bytes");
    let log = of("banyan_log_disk_bytes");
    let dir = of("banyan_disk_bytes");
    let mib = f64::from(1 << 20);
    println!(
        "| {creates} | {per_second:.0} | {:.1} | {:.1} | {:.1} | {:.0} |",
        state / mib,
        log / mib,
        dir / mib,
        state / live as f64
    );
    Ok(())
}
