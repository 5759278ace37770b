//! `load soak`: clients of every protocol connect and then vanish without closing, while their containers keep receiving
//! values. The memory of nodes and edges, and the edges' open files, must level off.
//!
//! The members run in network namespaces. Each wave of clients has its own IP address, which is removed once the
//! clients are connected. To the edges, this looks like devices losing power: no more packets arrive. The clients are a
//! fixed fleet of devices that keep reconnecting from new addresses, so the stored data does not grow.

mod clients;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use futures_util::future::join_all;
use tokio::time::{MissedTickBehavior, interval, timeout};

use clients::{FleetDevice, Kind};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::lan::Lan;
use cluster_tests::process::resident_bytes;

const NODES: usize = 3;
const EDGES: usize = 2;
/// Number of device identities that the clients rotate through.
const FLEET: usize = 16;
/// `coap.sessions_max`. An edge keeps idle DTLS sessions for days, so a run must reach the limit early.
const DTLS_SESSIONS_MAX: usize = 32;
/// Cache sizes that fill early in a run. With the default sizes, cache growth is indistinguishable from a leak.
const SMALL_CACHES: &str = "log_cache_bytes_max = 262144\nstate_cache_bytes = 1048576";
/// Interval between waves, and between samples.
const WAVE: Duration = Duration::from_secs(5);
/// Timeout for a client to connect.
const ESTABLISHED_WITHIN: Duration = Duration::from_secs(10);
/// Number of samples per printed row.
const SAMPLES_PER_ROW: usize = 6;
/// Relative growth that still counts as level, and the fraction of clients that may fail.
const TOLERANCE: f64 = 0.1;
/// Absolute growth that always counts as level, in MiB or open files.
const NOISE: f64 = 4.0;

/// Options of `load soak`.
#[derive(Args, Debug)]
pub(crate) struct Options {
    /// Duration of the run in seconds. Only the second half is evaluated, so the first half must outlast the edges'
    /// timeouts of a few minutes.
    #[arg(long, default_value_t = 600, value_parser = clap::value_parser!(u64).range(30..))]
    seconds: u64,
    /// Number of clients of each kind in a wave; a wave starts every five seconds.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=FLEET as i64))]
    clients: u8,
    /// Comma-separated kinds of clients (default: all).
    #[arg(long, value_enum, value_delimiter = ',')]
    kinds: Vec<Kind>,
    /// Directory with the binaries `banyan` and `banyan-edge` (default: build them).
    #[arg(long)]
    programs: Option<PathBuf>,
}

/// The samples of one metric of one process.
struct Series {
    name: String,
    pid: u32,
    measure: fn(u32) -> std::io::Result<f64>,
    samples: Vec<f64>,
}

/// The outcomes of the clients of one kind.
#[derive(Default)]
struct Outcomes {
    vanished: usize,
    failed: usize,
    last_error: String,
}

/// Runs the soak and prints the samples.
///
/// # Errors
/// A metric does not level off, clients fail, a process exits, or this machine has no network namespaces.
pub(crate) async fn run(options: Options) -> Result<(), String> {
    if let Some(directory) = &options.programs {
        binaries::use_directory(directory);
    }
    let kinds = if options.kinds.is_empty() { Kind::value_variants() } else { &options.kinds };
    let lan = Lan::new(NODES + EDGES)
        .map_err(|why| format!("the soak test requires root and network namespaces: {why}"))?;
    let lan = Arc::new(lan);
    let config = Config {
        nodes: NODES,
        edges: EDGES,
        mqtt: true,
        onem2m: true,
        coap: true,
        managed_devices: true,
        coap_settings: format!(
            "sessions_max = {DTLS_SESSIONS_MAX}\n{}",
            (0..FLEET).map(clients::key_setting).collect::<String>()
        ),
        storage: SMALL_CACHES,
        lan: Some(Arc::clone(&lan)),
        log: "warn".to_owned(),
        ..Config::default()
    };
    let cluster = Cluster::start(binaries::build(), config).await;
    let mut fleet = Vec::new();
    for number in 0..FLEET {
        fleet.push(FleetDevice::register(&cluster, number).await?);
    }

    let mut series = series(&cluster);
    let mut outcomes: BTreeMap<Kind, Outcomes> = BTreeMap::new();
    println!(
        "| s | vanished | {} |",
        series.iter().map(|one| one.name.as_str()).collect::<Vec<_>>().join(" | ")
    );
    println!("|{}", " --- |".repeat(series.len() + 2));
    let mut waves = interval(WAVE);
    waves.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let start = Instant::now();
    for wave in (0..).take_while(|_| start.elapsed().as_secs() < options.seconds) {
        waves.tick().await;
        let count = usize::from(options.clients);
        let devices: Vec<&FleetDevice> =
            fleet.iter().cycle().skip(wave * count % FLEET).take(count).collect();
        vanish(&cluster, &lan, wave, kinds, &devices, &mut outcomes).await?;
        // Give the edges something to send to every vanished client.
        join_all(fleet.iter().map(|device| device.store_value(&cluster)))
            .await
            .into_iter()
            .collect::<Result<(), _>>()?;
        for one in &mut series {
            one.samples.push((one.measure)(one.pid).map_err(|error| format!("{}: {error}", one.name))?);
        }
        if wave % SAMPLES_PER_ROW == 0 {
            let vanished: usize = outcomes.values().map(|kind| kind.vanished).sum();
            let cells: Vec<String> = series.iter().map(|one| format!("{:.0}", one.samples[wave])).collect();
            println!("| {} | {vanished} | {} |", start.elapsed().as_secs(), cells.join(" | "));
        }
    }
    judge(&series, &outcomes)
}

fn series(cluster: &Cluster) -> Vec<Series> {
    let memory = |pid| resident_bytes(pid).map(|bytes| bytes as f64 / f64::from(1 << 20));
    let files = |pid| std::fs::read_dir(format!("/proc/{pid}/fd")).map(|entries| entries.count() as f64);
    let pids = cluster.pids();
    let (nodes, edges) = pids.split_at(NODES);
    let of =
        |role: &str, pids: &[u32], unit: &str, measure: fn(u32) -> std::io::Result<f64>| -> Vec<Series> {
            let one = |(index, &pid)| Series {
                name: format!("{role}-{index} {unit}"),
                pid,
                measure,
                samples: Vec::new(),
            };
            pids.iter().enumerate().map(one).collect()
        };
    let all = [
        of("node", nodes, "MiB", memory),
        of("edge", edges, "MiB", memory),
        of("edge", edges, "files", files),
    ];
    all.into_iter().flatten().collect()
}

/// Connects a client of each kind for each device, and makes them all vanish.
async fn vanish(
    cluster: &Cluster,
    lan: &Lan,
    wave: usize,
    kinds: &[Kind],
    devices: &[&FleetDevice],
    outcomes: &mut BTreeMap<Kind, Outcomes>,
) -> Result<(), String> {
    let guest = lan.guest(wave)?;
    let source = guest.address;
    let clients = kinds.iter().flat_map(|&kind| {
        devices.iter().map(move |device| async move {
            let establishing = device.establish(kind, source, cluster, rand::random_range(0..EDGES));
            (
                kind,
                timeout(ESTABLISHED_WITHIN, establishing).await.unwrap_or_else(|elapsed| Err(elapsed.into())),
            )
        })
    });
    let clients = join_all(clients).await;
    // Remove the address before the sockets close, so that the edges never see them close.
    drop(guest);
    for (kind, client) in clients {
        let outcomes = outcomes.entry(kind).or_default();
        match client {
            Ok(_) => outcomes.vanished += 1,
            Err(error) => {
                outcomes.failed += 1;
                outcomes.last_error = error.to_string();
            }
        }
    }
    Ok(())
}

fn judge(series: &[Series], outcomes: &BTreeMap<Kind, Outcomes>) -> Result<(), String> {
    let mut failures = Vec::new();
    println!("\n| clients | vanished | failed | last error |\n| --- | --- | --- | --- |");
    for (kind, Outcomes { vanished, failed, last_error }) in outcomes {
        println!("| {kind:?} | {vanished} | {failed} | {last_error} |");
        if *failed as f64 > TOLERANCE * *vanished as f64 {
            failures.push(format!("{failed} {kind:?} clients failed"));
        }
    }
    println!("\n| figure | middle of the run | end | level |\n| --- | --- | --- | --- |");
    for Series { name, samples, .. } in series {
        let trend = Trend::of(samples);
        println!(
            "| {name} | {:.1} | {:.1} | {} |",
            trend.middle,
            trend.end,
            if trend.is_level() { "yes" } else { "no" }
        );
        if !trend.is_level() {
            failures.push(format!("{name} grew from {:.0} to {:.0}", trend.middle, trend.end));
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
}

/// The medians of the middle fifth and of the last fifth of a series.
struct Trend {
    middle: f64,
    end: f64,
}

impl Trend {
    fn of(samples: &[f64]) -> Trend {
        let median_of_fifth = |fifth: usize| {
            let mut part =
                samples[samples.len() * fifth / 5..(samples.len() * (fifth + 1)).div_ceil(5)].to_vec();
            part.sort_by(f64::total_cmp);
            part[part.len() / 2]
        };
        Trend { middle: median_of_fifth(2), end: median_of_fifth(4) }
    }

    fn is_level(&self) -> bool {
        self.end - self.middle <= NOISE.max(TOLERANCE * self.middle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_growth_is_not_level_but_early_growth_and_spikes_are() {
        let is_level = |sample: fn(f64) -> f64| {
            Trend::of(&(0..120).map(f64::from).map(sample).collect::<Vec<_>>()).is_level()
        };
        assert!(!is_level(|wave| 30.0 + 0.2 * wave));
        assert!(is_level(|wave| 30.0 + wave.min(40.0)));
        assert!(is_level(|wave| if wave % 10.0 == 0.0 { 90.0 } else { 30.0 }));
    }
}
