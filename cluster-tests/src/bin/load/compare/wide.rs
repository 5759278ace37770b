//! `load compare wide`: what a write costs when many devices each write rarely (docs/load.md). Each row has a new server,
//! whose values are checked.

mod row;
mod server;

use std::path::Path;

use clap::ValueEnum;
use cluster_tests::binaries::{self, Binaries};
use cluster_tests::wide::Fallible;

use super::Options;
use row::Row;
use server::Server;

/// The rows alternate this often, because the machine's speed drifts.
const TURNS_MAX: u64 = 10;

#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Options of wide")]
pub(super) struct WideOptions {
    /// Numbers of devices. The first is the reference of the ratios.
    #[arg(long, value_delimiter = ',', default_value = "100,100000", value_parser = clap::value_parser!(u64).range(1..))]
    fleets: Vec<u64>,
    /// Values that each device sends.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    rounds: u64,
    /// The cluster and the protocol.
    #[arg(long, value_enum, default_value = "http")]
    variant: Variant,
    /// Skip InfluxDB, which only the variant `http` includes.
    #[arg(long)]
    no_influxdb: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Variant {
    /// One node and an edge.
    Http,
    /// The same, over MQTT.
    Mqtt,
    /// The same as `http`, but each write evicts a value.
    Retention,
    /// The same as `http`, but each write checks an age limit of one year.
    Age,
    /// What `banyan init` writes: three nodes, TLS and a password for each device.
    Secure,
    /// Three nodes, of which one is killed and replaced during the writes.
    Replacement,
}

pub(super) async fn run(options: &Options, dir: &Path) -> Fallible<()> {
    let wide = &options.wide;
    let mut builds = vec![("Banyan", Some(binaries::build().clone()))];
    builds.extend(options.mqtt.baseline.iter().map(|path| ("baseline", Some(Binaries::in_directory(path)))));
    let turns = if wide.variant == Variant::Replacement { 1 } else { wide.rounds.min(TURNS_MAX) };
    compare(&builds, turns, options, dir).await?;
    if wide.variant == Variant::Http && !wide.no_influxdb {
        // It would write its cache to a new file in each pause.
        compare(&[("InfluxDB", None)], 1, options, dir).await?;
    }
    Ok(())
}

/// Measures each contestant with each fleet, and prints the rows.
async fn compare(
    contestants: &[(&str, Option<Binaries>)],
    turns: u64,
    options: &Options,
    dir: &Path,
) -> Fallible<()> {
    let wide = &options.wide;
    let mut rows = Vec::new();
    for (name, binaries) in contestants {
        for &devices in &wide.fleets {
            let dir = dir.join(format!("wide-{name}-{devices}"));
            let server = Server::start(binaries.as_ref(), wide.variant, options.shards, &dir).await?;
            rows.push(Row::prepare(server, devices, wide).await?);
        }
    }
    for turn in 0..turns {
        for row in &mut rows {
            row.take_turn(turn, turns).await?;
        }
    }
    let mut rows = rows.into_iter();
    for (name, _) in contestants {
        let mut reference = None;
        for (devices, row) in wide.fleets.iter().zip(&mut rows) {
            let figures = row.finish().await?;
            let reference = reference.get_or_insert_with(|| figures.clone());
            println!("\n{name}, {devices} devices; relative to {} devices", wide.fleets[0]);
            for ((label, figure), (_, first)) in figures.iter().zip(reference) {
                // The ratio to a figure that is printed as 0.0 says nothing.
                let ratio = if *first < 0.05 { String::new() } else { format!("{:.2}", figure / *first) };
                println!("{label:<44}{figure:>12.1}{ratio:>10}");
            }
        }
    }
    Ok(())
}
