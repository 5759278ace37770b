//! Measures how much one customer disturbs another (docs/load.md).
//!
//! Each scenario has a new reference installation, so that its peak memory is its own. Both customers use the same shard
//! and the same edge, which is the worst case.

mod customer;
mod probe;
mod scenario;

use std::path::PathBuf;
use std::time::Duration;

use banyan_model::Path;
use clap::ValueEnum;
use cluster_tests::binaries;
use cluster_tests::reference::{self, Installation, Service};
use tokio::time::sleep;

use customer::Customer;
use probe::{Latencies, Probe};
use scenario::{Neighbor, Scenario};

/// The chart's memory limits, and its memory budget of an edge.
const NODE_MIB_MAX: u64 = 1_024;
const EDGE_MIB_MAX: u64 = 512;
const EDGE_BUDGET_BYTES: i64 = 128 << 20;
/// The factor by which a neighbor may raise a 99th percentile.
const RATIO_MAX: f64 = 3.0;

type Fallible<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Scenarios to run (default: all).
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Scenario>,
    /// Seconds of the measurement alone, and for which the neighbor keeps a pool exhausted.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Rounds per second of the measured customer. A round is a create, its notification and a read.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Connections that the neighbor opens per second. A rate that saturates the machine measures its CPUs, not a pool.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    connect_rate: u32,
    /// Topics in the deleted tree.
    #[arg(long, default_value_t = 100_000)]
    topics: usize,
    /// Messages in each of those topics.
    #[arg(long, default_value_t = 10)]
    messages: usize,
    /// Size of the other scenarios, in percent of the load that exhausts the default limits.
    #[arg(long, default_value_t = 100)]
    percent: usize,
    /// Directory with `banyan` and `banyan-edge` (default: build them).
    #[arg(long)]
    programs: Option<PathBuf>,
}

/// Prints a row for each scenario.
///
/// # Errors
/// A scenario could not be run, or has missed a target.
pub(crate) async fn run(options: Options) -> Result<(), String> {
    banyan_program::open_files::raise();
    if let Some(directory) = &options.programs {
        binaries::use_directory(directory);
    }
    println!(
        "| scenario | neighbor | rounds | errors | create p99, ms | notification p99, ms | read p99, ms | slowest, ms \
         | node MiB of {NODE_MIB_MAX} | edge MiB of {EDGE_MIB_MAX} |\n|{}",
        " --- |".repeat(10)
    );
    let mut failures = Vec::new();
    for &scenario in if options.only.is_empty() { Scenario::value_variants() } else { &options.only } {
        let misses =
            Box::pin(measure(scenario, &options)).await.unwrap_or_else(|error| vec![error.to_string()]);
        failures.extend(misses.into_iter().map(|miss| format!("{scenario:?}: {miss}")));
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

/// Prints the row of a scenario, and returns the targets that it has missed.
async fn measure(scenario: Scenario, options: &Options) -> Fallible<Vec<String>> {
    let site = start().await;
    let alice = Customer::register(&site, "alice").await?;
    let bob = Customer::register(&site, &name_in_shard_of("alice")).await?;
    let neighbor = Neighbor { site: &site, options, customer: &bob, measured: &alice };
    let _webhook_server = neighbor.prepare(scenario).await?;

    let duration = Duration::from_secs(options.seconds);
    let probe = Probe::start(alice.clone(), options.rate).await?;
    sleep(duration / 4).await;
    let _warm_up = probe.take().await?;
    sleep(duration).await;
    let alone = probe.take().await?;
    let load = neighbor.disturb(scenario).await?;
    let Latencies { steps, errors } = probe.take().await?;

    let mut misses = Vec::new();
    misses.extend(alone.errors.first().map(|error| format!("error without the neighbor: {error}")));
    misses.extend(errors.first().map(|error| format!("first error: {error}")));
    let mut cells = vec![format!("{scenario:?}"), load, steps[0].len().to_string(), errors.len().to_string()];
    for ((name, before), during) in probe::STEPS.iter().zip(&alone.steps).zip(&steps) {
        let [before, during] = [before, during].map(|times| p99_ms(times));
        cells.push(format!("{before:.1} to {during:.1} ({:.1}x)", during / before));
        misses.extend(
            (during > RATIO_MAX * before).then(|| format!("the p99 of a {name} has more than tripled")),
        );
    }
    cells.push(steps.iter().flatten().max().map_or(0, Duration::as_millis).to_string());
    for (services, limit) in [(&site.nodes, NODE_MIB_MAX), (&site.edges, EDGE_MIB_MAX)] {
        let peak = services.iter().try_fold(0, |peak, service| peak_mib(service).map(|own| own.max(peak)))?;
        cells.push(peak.to_string());
        misses.extend((peak > limit).then(|| format!("a process has used {peak} of {limit} MiB")));
    }
    println!("| {} |", cells.join(" | "));
    Ok(misses)
}

/// Starts the cluster with plain listeners, so that the generator's TLS handshakes do not take the machine's CPU.
async fn start() -> Installation {
    let mut site = Installation::init(reference::Options::default()).await;
    let edge = &site.edges[0];
    edge.edit_settings(|settings| {
        settings.insert("plaintext_credentials".to_owned(), true.into());
        settings.insert("listen".to_owned(), format!("{}:{}", edge.host, customer::HTTP_PORT).into());
        for (table, key, value) in [
            ("mqtt", "listen", toml::Value::from(format!("{}:{}", edge.host, customer::MQTT_PORT))),
            ("limits", "bodies_bytes_max", EDGE_BUDGET_BYTES.into()),
        ] {
            let table = settings.entry(table).or_insert_with(|| toml::Table::new().into());
            table.as_table_mut().expect("the setting is a table").insert(key.to_owned(), value);
        }
    });
    site.start_cluster().await;
    site
}

/// Returns the name of an application whose slot is next to that of another.
fn name_in_shard_of(other: &str) -> String {
    let slot = |name: &str| Path::scl_base().child("applications").child(name).slot().0;
    let names = (0..10_000).map(|number| format!("bob{number}"));
    names.min_by_key(|name| slot(name).abs_diff(slot(other))).expect("there are names")
}

/// Returns NaN if there are no times.
fn p99_ms(times: &[Duration]) -> f64 {
    let mut times = times.to_vec();
    times.sort_unstable();
    times.get(times.len() * 99 / 100).map_or(f64::NAN, |time| time.as_secs_f64() * 1e3)
}

fn peak_mib(service: &Service) -> Fallible<u64> {
    Ok(cluster_tests::process::peak_resident_bytes(service.pid().ok_or("a service is stopped")?)? >> 20)
}
