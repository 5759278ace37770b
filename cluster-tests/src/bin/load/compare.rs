//! `load compare`: starts three nodes, an edge, three etcd members and a no-op HTTP server, all on the loopback
//! interface and with their data on one disk. Each comparison is measured within one run, because the host's speed
//! drifts between runs.
//!
//! - `rates`: creates and reads of `latest` at several connection counts, compared with etcd puts and the no-op server
//!   (`rates`);
//! - `flat`: creates and reads in small and large containers, as ratios (`flat`);
//! - `slow-subscriber`: the producer's latency without and with a subscriber that takes 500 ms to respond
//!   (`slow_subscriber`);
//! - `catch-up`: how, and how fast, a node catches up after missing many writes (`catch_up`).
//!
//! The following tables are opt-in. All except `discovery` and `readings` start their own clusters:
//!
//! - `discovery`: discoveries, creates and listings among few and many resources (`discovery`);
//! - `readings`: the cost of a value that is sent over MQTT, batched, resent or watched, and of reading the newest
//!   values (`readings`);
//! - `builds`: creates, reads and notifications, relative to another build (`builds`);
//! - `backup`: creates with and without log shipping, and restores of two sizes (`backup`);
//! - `mqtt`: CPU time and memory under MQTT loads, compared with Mosquitto and NATS (`mqtt`);
//! - `time-series`: the CPU time and disk space for storing and summarizing readings, compared with InfluxDB (`time_series`);
//! - `wide`: the cost of a write among many devices, compared with few, InfluxDB and another build (`wide`);
//! - `fleet`: imports, logins, searches and blocks as the device registry grows (`fleet`);
//! - `idle`: the cost of many idle shards (`idle`);
//! - `overload`: ten times the load that the cluster can handle (`overload`);
//! - `attack`: legitimate clients before and during attacks on the edge (`attack`);
//! - `onem2m`: oneM2M creates compared with ETSI M2M creates (`onem2m`);
//! - `failover`: the write outage after the leader is killed, compared with etcd (`failover`);
//! - `members`: the effect on clients while nodes join, leave and restart (`members`);
//! - `nodes`: scaling out to many nodes, their idle cost, a kill and a restart (`nodes`);
//! - `applications`: startup, discovery, backup and restore with many applications (`discovery::applications`);
//! - `tracing`: the overhead of tracing (`tracing`).
//!
//! All child processes exit with the load generator.

mod backup;
mod builds;
mod catch_up;
mod flat;
mod fleet;
mod mqtt;
mod readings;
mod slow_subscriber;
mod time_series;
mod wide;

use std::fs;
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
    /// Requests per second, compared with etcd and a no-op HTTP server.
    Rates,
    /// A container with few instances compared with one that has many.
    Flat,
    /// The effect of a subscriber that takes 500 ms to respond.
    SlowSubscriber,
    /// How fast a node catches up after missing many writes.
    CatchUp,
    /// Discoveries, creates and listings among few and many resources; opt-in.
    Discovery,
    /// Values that are sent over MQTT, batched, resent or watched, and reads of the newest values in a large container;
    /// opt-in.
    Readings,
    /// CPU time and memory under MQTT loads, compared with Mosquitto and NATS; opt-in.
    Mqtt,
    /// CPU time and disk space for storing and summarizing readings, compared with InfluxDB 1; opt-in.
    TimeSeries,
    /// The second half of `time-series`: queries over values that were sent alone, also on three nodes; opt-in.
    Queries,
    /// Many devices that each write rarely, compared with few, with InfluxDB 1 and with `--baseline`; opt-in.
    Wide,
    /// Imports, logins, searches and blocks with `--devices` devices in the registry; opt-in.
    Fleet,
    /// Legitimate clients while an edge is under attack; opt-in.
    Attack,
    /// The cost of `--shards` idle shards; opt-in.
    Idle,
    /// Ten times the load that a throttled cluster can handle, on `--flood` connections; opt-in. Requires root.
    Overload,
    /// The write outage after each of `--kills` leader kills, compared with etcd; opt-in.
    Failover,
    /// Creates, reads and notifications, relative to the binaries in `--baseline`; opt-in.
    Builds,
    /// Creates with and without log shipping, and restores of `--instances` and of a tenth as many; opt-in.
    Backup,
    /// oneM2M creates compared with ETSI M2M creates; opt-in.
    Onem2m,
    /// Creates with 0%, 1% and 100% of the requests traced; opt-in.
    Tracing,
    /// Scaling from three nodes to five and back, followed by a rolling restart; opt-in.
    Members,
    /// A cluster that grows from three nodes to `--nodes`, idles, loses a node and restarts; opt-in.
    Nodes,
    /// Startup, discovery, backup and restore of a node with `--applications` applications; opt-in.
    Applications,
}

/// Options of `load compare`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// Tables to print (default: rates, flat, slow-subscriber, catch-up).
    #[arg(value_enum)]
    tables: Vec<Table>,
    /// Connection counts for the rows of `rates`.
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
    /// Number of instances in the small and the large container of `flat`. `readings` and `backup` use the larger number.
    #[arg(long, value_delimiter = ',', default_value = "1000,500000")]
    instances: Vec<u64>,
    /// Number of writes that the stopped node misses in `catch-up`.
    #[arg(long, default_value_t = 100_000)]
    missed: u64,
    /// Resource counts for `discovery`, measured in turn. The matching resources are created in the first step.
    #[arg(long, value_delimiter = ',', default_value = "20000,200000")]
    resources: Vec<u64>,
    /// Number of meters for `time-series`. Its sensor has 500 values for each meter.
    #[arg(long, default_value_t = 2_000)]
    meters: u32,
    /// Device counts for `fleet`, measured in turn.
    #[arg(long, value_delimiter = ',', default_value = "10000,100000")]
    devices: Vec<u64>,
    /// Number of nodes for `nodes`.
    #[arg(long, default_value_t = 24)]
    nodes: usize,
    /// Application counts for `applications`, measured in turn.
    #[arg(long, value_delimiter = ',', default_value = "50000,500000")]
    applications: Vec<u64>,
    /// Number of applications in an additional cluster, which `applications` restores from a backup filled with copies
    /// of the last application.
    #[arg(long)]
    copied: Option<u64>,
    /// Requests per second for each kind of legitimate client in `attack`; should be well below the machine's capacity.
    #[arg(long, default_value_t = 200.0)]
    honest_rate: f64,
    /// Number of connections for `overload`; should exceed the number of requests that the edges admit.
    #[arg(long, default_value_t = 9_000)]
    flood: usize,
    /// Number of leader kills per cluster in `failover`.
    #[arg(long, default_value_t = 50)]
    kills: u64,
    /// Maximum number of HTTP/2 connections to etcd, shared by the puts in flight. etcd is fastest with one per member:
    /// with one connection per put, its throughput halves at 256 concurrent puts.
    #[arg(long, default_value_t = 3)]
    pub(super) etcd_channels: usize,
    /// Measure only etcd and the no-op server, to gauge the machine's current speed.
    #[arg(long)]
    yardsticks_only: bool,
    /// Skip etcd, so that it does not have to be installed.
    #[arg(long)]
    pub(super) no_etcd: bool,
    /// Directory with the binaries `banyan` and `banyan-edge` (default: build them).
    #[arg(long)]
    programs: Option<PathBuf>,
    /// Data directory (default: a temporary directory that is deleted afterwards).
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Also write all rows to this file as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
    #[command(flatten)]
    mqtt: Box<mqtt::MqttOptions>,
    #[command(flatten)]
    wide: Box<wide::WideOptions>,
}

impl Table {
    /// Returns true for comparisons that start their own clusters.
    fn starts_own_cluster(&self) -> bool {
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
        // These tables are opt-in too: filling the tree takes minutes, and would distort the other tables.
        let takes_long = matches!(table, Table::Discovery | Table::Readings);
        let by_default = self.tables.is_empty() && !takes_long && !table.starts_own_cluster();
        by_default || self.tables.contains(&table)
    }

    fn duration(&self) -> Duration {
        Duration::from_secs_f64(self.seconds)
    }
}

/// Runs the comparisons and prints their tables.
///
/// # Errors
/// A process fails to start or does not respond.
pub(crate) async fn run(options: Options) -> Result<(), String> {
    if let Some(dir) = &options.programs {
        binaries::use_directory(dir);
    }
    let temporary = match &options.folder {
        Some(_) => None,
        None => Some(tempfile::Builder::new().prefix("banyan-load-").tempdir().map_err(text)?),
    };
    let dir = match (&options.folder, &temporary) {
        (Some(dir), _) => dir.clone(),
        (None, Some(temporary)) => temporary.path().to_owned(),
        (None, None) => return Err("no data directory".to_owned()),
    };
    if options.yardsticks_only {
        return rates::run(&options, None, &dir).await.map(drop);
    }
    if options.wants(Table::Attack) {
        attack::run(&dir.join("attacked"), options.duration(), options.honest_rate).await?;
    }
    if options.wants(Table::Idle) {
        idle::run(&dir, options.duration(), options.shards).await?;
    }
    if options.wants(Table::Overload) {
        overload::run(&dir, options.duration(), options.shards, options.flood).await?;
    }
    if options.wants(Table::Failover) {
        failover::run(&dir, options.kills, !options.no_etcd).await?;
    }
    if options.wants(Table::Onem2m) {
        onem2m::run(&dir, options.duration()).await?;
    }
    if options.wants(Table::Tracing) {
        tracing::run(&dir, options.duration()).await?;
    }
    if options.wants(Table::Members) {
        members::run(&dir, options.duration(), options.shards).await?;
    }
    if options.wants(Table::Nodes) {
        nodes::run(&dir, options.duration(), options.nodes, options.shards).await?;
    }
    if options.wants(Table::Applications) {
        discovery::applications::run(&dir, &options.applications, options.copied, options.shards).await?;
    }
    if options.wants(Table::TimeSeries) {
        time_series::run(&dir, options.meters, options.shards).await?;
    }
    if options.wants(Table::TimeSeries) || options.wants(Table::Queries) {
        time_series::queries::run(&dir, options.meters, options.shards).await?;
    }
    if options.wants(Table::Wide) {
        Box::pin(wide::run(&options, &dir)).await.map_err(text)?;
    }
    if options.wants(Table::Fleet) {
        fleet::run(&dir, &options.devices, options.shards).await?;
        fleet::costs::run(&dir, options.shards, options.mqtt.baseline.as_deref()).await?;
    }
    if options.wants(Table::Builds) {
        builds::run(&options, &dir).await?;
    }
    if options.wants(Table::Backup) {
        backup::run(&options, &dir).await?;
    }
    if options.wants(Table::Mqtt) {
        mqtt::run(&options, &dir).await?;
    }
    if !options.tables.is_empty() && options.tables.iter().all(Table::starts_own_cluster) {
        return Ok(());
    }
    let config = Config {
        edges: 1,
        shards: options.shards,
        folder: Some(dir.join("banyan")),
        log: "warn".to_owned(),
        mqtt: options.wants(Table::Readings),
        features_after_ms: options.wants(Table::Readings).then_some(0),
        ..Config::default()
    };
    let mut cluster = Cluster::start(binaries::build(), config).await;
    println!("nodes and edge: {:?}; data in {}", cluster.pids(), dir.display());
    let mut all = Vec::new();
    if options.wants(Table::Rates) {
        all.extend(rates::run(&options, Some(&cluster), &dir).await?);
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
        fs::write(file, json).map_err(text)?;
    }
    Ok(())
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

fn all_of(cluster: &Cluster) -> ObservedProcesses {
    ObservedProcesses { pids: cluster.pids(), admins: cluster.node_admins() }
}
