//! `load compare mqtt`: the server CPU time and memory of Banyan (three nodes and an edge), Mosquitto, and a
//! three-server NATS JetStream cluster under the same MQTT loads.
//!
//! Every load starts its own servers, so that no load pays for the data of another. A server that fails a load or times
//! out is stopped and reported, the other servers continue, and the command fails after it has printed all tables.

mod client;
mod delivery;
mod failure;
mod memory;
mod non_matching;
mod report;
mod retained;
mod servers;
mod traffic;
mod turns;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ValueEnum;

use report::Report;
use servers::Contestant;

/// Number of file descriptors that a process needs besides those for the MQTT connections.
const OTHER_FILES: usize = 512;

/// A load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Load {
    /// Publishers in one application, and one wildcard subscriber.
    OneApplication,
    /// Publishers in one application each, and one wildcard subscriber.
    ManyApplications,
    /// One publisher, and many subscribers of its topic.
    FanOut,
    /// Messages with and without many wildcard subscribers that do not match them.
    NonMatching,
    /// A filter that matches ten of few and of many retained topics.
    Retained,
    /// A filter that matches all of few and of many topics, ten of which are retained.
    Replies,
    /// Memory per idle connection and per subscription.
    Memory,
}

/// Options of `load compare mqtt`.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Options of `mqtt`")]
pub(super) struct MqttOptions {
    /// Loads to run (default: all).
    #[arg(long, value_enum, value_delimiter = ',')]
    loads: Vec<Load>,
    /// Servers to measure (default: banyan, mosquitto, nats, and baseline if --baseline is set).
    #[arg(long, value_enum, value_delimiter = ',')]
    servers: Vec<Contestant>,
    /// Directory with other binaries `banyan` and `banyan-edge`, which `mqtt` and `builds` measure as `baseline`.
    #[arg(long)]
    pub(super) baseline: Option<PathBuf>,
    /// Number of turns per server and row; the tables show the median.
    #[arg(long, default_value_t = 3, value_parser = positive)]
    turns: usize,
    /// Seconds per turn.
    #[arg(long, default_value = "1", value_parser = seconds)]
    turn_seconds: Duration,
    /// Timeout in seconds for each step of a load, such as connecting all clients or completing a turn.
    #[arg(long, default_value = "60", value_parser = seconds)]
    timeout_seconds: Duration,
    /// Numbers of messages in flight per publisher, one row for each.
    #[arg(long, value_delimiter = ',', default_value = "1,16", value_parser = clap::value_parser!(u16).range(1..=100))]
    windows: Vec<u16>,
    /// Number of publishers in `one-application`, `many-applications` and `non-matching`.
    #[arg(long, default_value_t = 100, value_parser = positive)]
    publishers: usize,
    /// Number of subscribers in `fan-out`.
    #[arg(long, default_value_t = 1_000, value_parser = positive)]
    fan_out: usize,
    /// Number of wildcard subscribers in `non-matching`.
    #[arg(long, default_value_t = 10_000, value_parser = positive)]
    non_matching: usize,
    /// Number of topics in the small and the large store of `retained` and `replies`.
    #[arg(long, value_delimiter = ',', default_value = "2000,200000")]
    retained: Vec<usize>,
    /// Number of connections in `memory`.
    #[arg(long, default_value_t = 5_000, value_parser = positive)]
    idle_connections: usize,
}

/// The settings that all loads share.
struct Setup<'a> {
    options: &'a MqttOptions,
    contestants: Vec<Contestant>,
    /// Parent of the servers' directories.
    dir: &'a Path,
    shards: u64,
    payload_bytes: usize,
}

/// Runs the loads and prints their tables.
///
/// # Errors
/// The options are inconsistent, or a server failed a load or timed out.
pub(super) async fn run(options: &super::Options, dir: &Path) -> Result<(), String> {
    let mqtt = &options.mqtt;
    let setup = Setup {
        options: mqtt,
        contestants: mqtt.contestants()?,
        dir,
        shards: options.shards,
        payload_bytes: options.bytes,
    };
    if setup.payload_bytes < traffic::PAYLOAD_BYTES_MIN {
        return Err(format!("--bytes must be at least {} for mqtt", traffic::PAYLOAD_BYTES_MIN));
    }
    let stores = retained::store_sizes(&mqtt.retained)?;
    raise_open_files(mqtt.connections_max(setup.contestants.len()))?;
    println!(
        "MQTT 3.1.1, payloads of {} bytes; CPU time of all server processes as the median (and range) of {} turns of {:?}",
        setup.payload_bytes, mqtt.turns, mqtt.turn_seconds
    );
    let mut report = Report::default();
    delivery::run(&setup, &mut report).await;
    if mqtt.wants(Load::NonMatching) {
        non_matching::run(&setup, &mut report).await;
    }
    for (load, layout) in [(Load::Retained, &retained::DISCOVERY), (Load::Replies, &retained::REPLIES)] {
        if mqtt.wants(load) {
            retained::run(&setup, layout, stores, &mut report).await;
        }
    }
    if mqtt.wants(Load::Memory) {
        memory::run(&setup, &mut report).await;
    }
    report.into_result()
}

impl MqttOptions {
    fn wants(&self, load: Load) -> bool {
        self.loads.is_empty() || self.loads.contains(&load)
    }

    fn contestants(&self) -> Result<Vec<Contestant>, String> {
        if self.servers.contains(&Contestant::Baseline) && self.baseline.is_none() {
            return Err("the server `baseline` requires --baseline DIRECTORY".to_owned());
        }
        let is_selected = |contestant: &Contestant| {
            let by_default = *contestant != Contestant::Baseline || self.baseline.is_some();
            self.servers.contains(contestant) || self.servers.is_empty() && by_default
        };
        Ok(Contestant::value_variants().iter().copied().filter(is_selected).collect())
    }

    /// Returns the largest number of connections that the selected loads have open concurrently.
    fn connections_max(&self, contestants: usize) -> usize {
        let connections = |load: Load| match load {
            Load::OneApplication | Load::ManyApplications => contestants * (self.publishers + 1),
            Load::FanOut => contestants * (self.fan_out + 1),
            Load::NonMatching => self.non_matching + 2 * (self.publishers + 1),
            Load::Retained | Load::Replies => retained::PUBLISHERS,
            Load::Memory => self.idle_connections,
        };
        let selected = Load::value_variants().iter().copied().filter(|load| self.wants(*load));
        selected.map(connections).max().unwrap_or_default()
    }
}

/// Raises the limit on open files, which the servers inherit.
fn raise_open_files(connections: usize) -> Result<(), String> {
    banyan_program::open_files::raise();
    let needed = (connections + OTHER_FILES) as u64;
    match banyan_program::open_files::limit() {
        Some(limit) if limit < needed => {
            Err(format!("the loads need {needed} open files, but the limit is {limit}; raise `ulimit -Hn`"))
        }
        _ => Ok(()),
    }
}

fn positive(text: &str) -> Result<usize, std::num::ParseIntError> {
    text.parse().map(std::num::NonZeroUsize::get)
}

fn seconds(text: &str) -> Result<Duration, String> {
    let duration = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    duration.filter(|duration| !duration.is_zero()).ok_or_else(|| "expected a positive number".to_owned())
}
