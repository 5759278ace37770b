//! `load compare wide`: what a write costs when many devices each write rarely (docs/load.md). Each row has a new server,
//! whose values are checked.

mod server;

use std::path::Path;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use cluster_tests::binaries::{self, Binaries};
use cluster_tests::process::{cpu_time, peak_resident_bytes, statistic};
use cluster_tests::wide::{Fallible, Fleet};
use tokio::time::sleep;

use super::Options;
use server::Server;

/// A small fleet gets more rounds, up to this many writes.
const WRITES_MIN: u64 = 200_000;
/// Time in which a server writes its buffers to disk and compacts its files.
const SETTLE: Duration = Duration::from_secs(6);
const MIB: f64 = 1_048_576.0;

#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Options of wide")]
pub(super) struct WideOptions {
    /// Numbers of devices. The first is the reference of the ratios.
    #[arg(long, value_delimiter = ',', default_value = "100,100000", value_parser = clap::value_parser!(u64).range(1..))]
    fleets: Vec<u64>,
    /// Values that each device sends.
    #[arg(long, default_value_t = 20)]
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

/// The columns of a row, with their names.
type Figures = Vec<(&'static str, f64)>;

pub(super) async fn run(options: &Options, dir: &Path) -> Fallible<()> {
    let wide = &options.wide;
    let mut contestants = vec![("Banyan", Some(binaries::build().clone()))];
    contestants
        .extend(options.mqtt.baseline.iter().map(|path| ("baseline", Some(Binaries::in_directory(path)))));
    if wide.variant == Variant::Http && !wide.no_influxdb {
        contestants.push(("InfluxDB", None));
    }
    for (name, binaries) in &contestants {
        let mut reference = None;
        for &devices in &wide.fleets {
            let dir = dir.join(format!("wide-{name}-{devices}"));
            let mut server = Server::start(binaries.as_ref(), wide.variant, options.shards, &dir).await?;
            let fleet = server.fleet(wide.variant, devices)?;
            let figures = measure(&mut server, &fleet, wide).await?;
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

async fn measure(server: &mut Server, fleet: &Fleet, options: &WideOptions) -> Fallible<Figures> {
    let count = options.rounds.max(WRITES_MIN.div_ceil(fleet.devices));
    let (first, limit) = match options.variant {
        Variant::Retention => (count, Some(("maxNrOfInstances", count.into()))),
        Variant::Age => (0, Some(("maxInstanceAge", "P1Y".into()))),
        _ => (0, None),
    };
    let rounds = first..first + count;
    fleet.register(limit).await?;
    fleet.report(0..first).await?;
    sleep(SETTLE).await;
    let stored_before = server.stored_bytes()?;
    let mut figures =
        vec![("bytes stored per device before the writes", stored_before / fleet.devices as f64)];

    let is_replacing = options.variant == Variant::Replacement;
    let before = totals(server).await?;
    let report = async {
        let start = Instant::now();
        Ok((fleet.report(rounds.clone()).await?, start.elapsed()))
    };
    let replace = async { if is_replacing { server.replace_node().await } else { Ok(None) } };
    let ((mut latencies, elapsed), replaced) = tokio::try_join!(report, replace)?;
    sleep(SETTLE).await;
    let writes = latencies.len() as f64;
    latencies.sort_unstable();
    figures.push(("writes per second", writes / elapsed.as_secs_f64()));
    figures.push(("p99, ms", latencies[latencies.len() * 99 / 100].as_secs_f64() * 1e3));
    if let Some(time) = replaced {
        // The totals of the killed process are gone.
        figures.push(("seconds to replace a node", time.as_secs_f64()));
    } else {
        let after = totals(server).await?.into_iter().zip(before);
        figures.extend(after.map(|((label, after), (_, before))| (label, (after - before) / writes)));
    }
    figures.push(("bytes stored per value", (server.stored_bytes()? - stored_before) / writes));
    let peak = server
        .node_pids()
        .into_iter()
        .try_fold(0, |peak, pid| peak_resident_bytes(pid).map(|own| own.max(peak)))?;
    figures.push(("peak memory of a node, MiB", peak as f64 / MIB));
    for (part, label) in [("page_table", "page table, MiB"), ("log_index", "index of the Raft logs, MiB")] {
        figures.extend(server.memory_bytes(part).await?.map(|bytes| (label, bytes / MIB)));
    }
    if let Some(pid) = server.kill_and_restart().await {
        figures.push(("MiB read until a killed node is ready", statistic(pid, "io", "rchar")? as f64 / MIB));
        figures.push(("peak memory until it is ready, MiB", peak_resident_bytes(pid)? as f64 / MIB));
    }
    let before = cpu(server)?;
    fleet.check(rounds).await?;
    figures.push(("CPU for the sum of all values, s", (cpu(server)? - before).as_secs_f64()));
    Ok(figures)
}

/// Returns counters, with the names that their increases have when divided by the writes.
async fn totals(server: &Server) -> Fallible<Figures> {
    let io =
        |name| server.node_pids().into_iter().map(|pid| statistic(pid, "io", name)).sum::<Result<u64, _>>();
    let mut totals = vec![
        ("CPU per write, us", cpu(server)?.as_secs_f64() * 1e6),
        // The client always does the same, so this shows whether the machine has changed its speed between two rows.
        ("CPU of the client per write, us", cpu_time(std::process::id())?.as_secs_f64() * 1e6),
        ("read calls per write", io("syscr")? as f64),
        ("bytes written per write", io("write_bytes")? as f64),
    ];
    totals.extend(server.changed_keys().await?.map(|count| ("changed keys per write and replica", count)));
    Ok(totals)
}

fn cpu(server: &Server) -> std::io::Result<Duration> {
    server.pids().into_iter().map(cpu_time).sum()
}
