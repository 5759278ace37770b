//! `load compare`: starts three nodes, an edge, three etcd members and an idle HTTP server, all on the loopback
//! interface and with their data on one disk, and prints comparisons measured in one run, because the speed of the host
//! drifts between runs.
//!
//! - `rates`: creates, and reads of latest, with several numbers of connections, beside etcd's puts and the idle
//!   server (`rates`);
//! - `flat`: creates and reads in containers with few and with many instances, as ratios (`flat`);
//! - `slow-subscriber`: the producer's latency without and with a subscriber that takes 500 ms to respond
//!   (`slow_subscriber`);
//! - `catch-up`: how a node catches up that was away during many writes, and how long it takes (`catch_up`).
//!
//! The following tables only run on request, all but `discovery` in their own clusters:
//!
//! - `discovery`: discoveries, creates and listings among few and many resources (`discovery`);
//! - `readings`: what a value costs that is sent over MQTT, in a batch, again or to observers, and reading the newest
//!   (`readings`);
//! - `idle`: the cost of many shards without requests (`idle`);
//! - `overload`: ten times the load that the cluster can handle (`overload`);
//! - `attack`: honest clients before and during attacks on the edge (`attack`);
//! - `onem2m`: creates by oneM2M beside those by ETSI M2M (`onem2m`);
//! - `failover`: the time without successful writes after the leader was killed, beside etcd (`failover`);
//! - `members`: the effect on clients while nodes join, leave and restart (`members`);
//! - `nodes`: the growth to many nodes, their cost without requests, a kill and a restart (`nodes`);
//! - `applications`: start, discovery, backup and restore with many applications (`discovery::applications`);
//! - `tracing`: the cost of traces (`tracing`).
//!
//! Everything that it starts ends with it.

mod catch_up;
mod flat;
mod readings;
mod slow_subscriber;

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;

use crate::attack;
use crate::discovery;
use crate::failover;
use crate::idle;
use crate::members;
use crate::nodes;
use crate::observe::ObservedProcesses;
use crate::onem2m;
use crate::overload;
use crate::rates;
use crate::tracing;
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};

/// Number of alternations in an A-B comparison.
const ROUNDS: usize = 3;

/// A comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Table {
    /// Requests per second, compared with etcd and an idle server.
    Rates,
    /// A container with few instances compared with one with many.
    Flat,
    /// The effect of a subscriber that takes 500 ms to respond.
    SlowSubscriber,
    /// The catch-up of a node that was away.
    CatchUp,
    /// Discoveries, creates and listings among few and many resources; only on request.
    Discovery,
    /// Values over MQTT, in batches, sent again, observed, and the newest of a large container; only on request.
    Readings,
    /// Honest clients while an edge is attacked; only on request.
    Attack,
    /// The cost of `--shards` shards without requests; only on request.
    Idle,
    /// Ten times the load that a throttled cluster can handle, on `--flood` connections; only on request. Needs root.
    Overload,
    /// The time without writes after `--kills` kills of the leader, compared with etcd; only on request.
    Failover,
    /// Creates by oneM2M and by ETSI M2M in turn; only on request.
    Onem2m,
    /// Creates while no request, one percent of the requests, or all are traced; only on request.
    Tracing,
    /// A cluster that grows from three nodes to five, shrinks again, and is restarted node by node; only on request.
    Members,
    /// A cluster that grows from three nodes to `--nodes`, rests, loses one and starts again; only on request.
    Nodes,
    /// Start, discovery, backup and restore of a node with `--applications` applications; only on request.
    Applications,
}

/// Options of `load compare`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// Tables to print (default: rates, flat, slow-subscriber, catch-up).
    #[arg(value_enum)]
    tables: Vec<Table>,
    /// Numbers of connections for the rows of `rates`.
    #[arg(short, long, value_delimiter = ',', default_value = "1,16,64,256")]
    pub(super) connections: Vec<usize>,
    /// Seconds per row.
    #[arg(short, long, default_value_t = 10.0)]
    pub(super) seconds: f64,
    /// Size of the random content or value in bytes.
    #[arg(long, default_value_t = 256)]
    pub(super) bytes: usize,
    /// Number of containers under load, each in its own application.
    #[arg(long, default_value_t = 64)]
    pub(super) containers: usize,
    /// Number of shards of the cluster.
    #[arg(long, default_value_t = 16)]
    shards: u64,
    /// Number of instances in the small and the large container of `flat`, and in the one of `readings`.
    #[arg(long, value_delimiter = ',', default_value = "1000,500000")]
    instances: Vec<u64>,
    /// Number of writes that the node of `catch-up` misses.
    #[arg(long, default_value_t = 100_000)]
    missed: u64,
    /// Numbers of resources for `discovery`, one after the other; the searched ones are among the first.
    #[arg(long, value_delimiter = ',', default_value = "20000,200000")]
    resources: Vec<u64>,
    /// Number of nodes for `nodes`.
    #[arg(long, default_value_t = 24)]
    nodes: usize,
    /// Numbers of applications for `applications`, one after the other.
    #[arg(long, value_delimiter = ',', default_value = "50000,500000")]
    applications: Vec<u64>,
    /// Number of applications that `applications` then founds a cluster with, by copying the last one in its backup.
    #[arg(long)]
    copied: Option<u64>,
    /// Requests per second of each kind of honest clients in `attack`; should be well below the machine's capacity.
    #[arg(long, default_value_t = 200.0)]
    honest_rate: f64,
    /// Number of connections for `overload`; should exceed the number of requests that the edges admit.
    #[arg(long, default_value_t = 9_000)]
    flood: usize,
    /// Number of kills of each leader in `failover`.
    #[arg(long, default_value_t = 50)]
    kills: u64,
    /// Maximum number of HTTP/2 connections to etcd, which the puts in flight share. One to each member suits etcd
    /// best: with a connection for each put it reached half as many puts per second at 256.
    #[arg(long, default_value_t = 3)]
    pub(super) etcd_channels: usize,
    /// Only measure etcd and the idle server, to see how fast the machine is today.
    #[arg(long)]
    yardsticks_only: bool,
    /// Skip etcd, which then need not be installed.
    #[arg(long)]
    pub(super) no_etcd: bool,
    /// Folder with the programs `banyan` and `banyan-edge` (default: build them).
    #[arg(long)]
    programs: Option<PathBuf>,
    /// Folder for the data (default: a temporary folder that is deleted).
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Also write all rows to this file as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
}

impl Table {
    /// Returns true for comparisons that start their own clusters.
    fn is_of_its_own(&self) -> bool {
        !matches!(
            self,
            Table::Rates
                | Table::Flat
                | Table::SlowSubscriber
                | Table::CatchUp
                | Table::Discovery
                | Table::Readings
        )
    }
}

impl Options {
    fn wants(&self, table: Table) -> bool {
        // Nor are these defaults: filling a tree takes minutes, and would distort the other tables.
        let takes_long = matches!(table, Table::Discovery | Table::Readings);
        let by_default = self.tables.is_empty() && !takes_long && !table.is_of_its_own();
        by_default || self.tables.contains(&table)
    }

    fn duration(&self) -> Duration {
        Duration::from_secs_f64(self.seconds)
    }
}

/// Runs the comparisons and prints their tables.
///
/// # Errors
/// The reason why a program could not be started or did not respond.
pub(crate) async fn run(options: Options) -> Result<(), String> {
    if let Some(folder) = &options.programs {
        binaries::use_folder(folder);
    }
    let temporary = match &options.folder {
        Some(_) => None,
        None => Some(tempfile::Builder::new().prefix("banyan-load-").tempdir().map_err(text)?),
    };
    let folder = match (&options.folder, &temporary) {
        (Some(folder), _) => folder.clone(),
        (None, Some(temporary)) => temporary.path().to_owned(),
        (None, None) => return Err("no folder".to_owned()),
    };
    if options.yardsticks_only {
        return rates::run(&options, None, &folder).await.map(drop);
    }
    if options.wants(Table::Attack) {
        attack::run(&folder.join("attacked"), options.duration(), options.honest_rate).await?;
    }
    if options.wants(Table::Idle) {
        idle::run(&folder, options.duration(), options.shards).await?;
    }
    if options.wants(Table::Overload) {
        overload::run(&folder, options.duration(), options.shards, options.flood).await?;
    }
    if options.wants(Table::Failover) {
        failover::run(&folder, options.kills, !options.no_etcd).await?;
    }
    if options.wants(Table::Onem2m) {
        onem2m::run(&folder, options.duration()).await?;
    }
    if options.wants(Table::Tracing) {
        tracing::run(&folder, options.duration()).await?;
    }
    if options.wants(Table::Members) {
        members::run(&folder, options.duration(), options.shards).await?;
    }
    if options.wants(Table::Nodes) {
        nodes::run(&folder, options.duration(), options.nodes, options.shards).await?;
    }
    if options.wants(Table::Applications) {
        discovery::applications::run(&folder, &options.applications, options.copied, options.shards).await?;
    }
    if !options.tables.is_empty() && options.tables.iter().all(Table::is_of_its_own) {
        return Ok(());
    }
    let config = Config {
        edges: 1,
        shards: options.shards,
        folder: Some(folder.join("banyan")),
        log: "warn".to_owned(),
        mqtt: options.wants(Table::Readings),
        features_after_ms: options.wants(Table::Readings).then_some(0),
        ..Config::default()
    };
    let mut cluster = Cluster::start(binaries::build(), config).await;
    println!("nodes and edge: {:?}; data in {}", cluster.pids(), folder.display());
    let mut all = Vec::new();
    if options.wants(Table::Rates) {
        all.extend(rates::run(&options, Some(&cluster), &folder).await?);
    }
    if options.wants(Table::Flat) {
        all.extend(flat::run(&options, &cluster).await?);
    }
    if options.wants(Table::SlowSubscriber) {
        all.extend(slow_subscriber::run(&options, &cluster).await?);
    }
    if options.wants(Table::CatchUp) {
        catch_up::run(&options, &mut cluster).await?;
    }
    if options.wants(Table::Discovery) {
        all.extend(discovery::run(&cluster, &options.resources, options.duration()).await?);
    }
    if options.wants(Table::Readings) {
        all.extend(readings::run(&options, &cluster).await?);
    }
    if let Some(file) = &options.json {
        let json = serde_json::to_string_pretty(&all).map_err(text)?;
        std::fs::write(file, json).map_err(text)?;
    }
    Ok(())
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

fn all_of(cluster: &Cluster) -> ObservedProcesses {
    ObservedProcesses { pids: cluster.pids(), admins: cluster.node_admins() }
}
