//! The cost of queries over values that were sent alone, and how a sum over the fleet spreads over a cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use cluster_tests::cluster::Config;
use cluster_tests::process::{cpu_time, resident_bytes};
use serde_json::{Map, Value};

use super::servers::{Batch, Question, Server};
use super::{
    DAYS, HOUR_MS, PER_DAY, SENSOR_STEP_MS, SETTLE, START_MS, check, compare, counter, per_interval, text,
    value,
};

const DAY_MS: i64 = 24 * HOUR_MS;
const VALUES_PER_METER: u32 = 200;
const FIELDS: u32 = 10;
/// Number of lines in a request to InfluxDB, which stores a value in the same way however it was sent.
const LINES: usize = 5_000;
/// Duration of each measurement on three nodes.
const SPAN: Duration = Duration::from_secs(10);
const WRITE_INTERVAL: Duration = Duration::from_millis(10);

/// Prints the rows. With the default of 2,000 meters, a fleet has 400,000 values.
///
/// # Errors
/// A server fails or returns a wrong result.
pub(in super::super) async fn run(dir: &Path, meters: u32, shards: u64) -> Result<(), String> {
    let values = meters * VALUES_PER_METER;
    let few = (meters / 20).max(1);
    for devices in [few, meters * 50] {
        let servers = both(&dir.join(format!("fleet-{devices}")), shards).await?;
        let indexes = 0..values / devices;
        for server in &servers {
            server.prepare(&names(devices)).await?;
            write_alone(server, devices, indexes.clone()).await?;
        }
        let label = format!("daily sum of {values} from {devices} devices, CPU ms");
        let sums = per_interval(fleet(devices, indexes), DAY_MS, false);
        tokio::time::sleep(SETTLE).await;
        compare(&servers, &label, Question::DailySums, &sums).await?;
    }
    one_field(&both(&dir.join("fields"), shards).await?, meters).await?;
    one_meter(&both(&dir.join("lines"), shards).await?, meters).await?;
    three_nodes(&dir.join("cluster"), few, values / few).await
}

async fn both(dir: &Path, shards: u64) -> Result<[Server; 2], String> {
    Ok([Server::banyan(&dir.join("banyan"), shards).await, Server::influxdb(&dir.join("influxdb")).await?])
}

fn names(devices: u32) -> Vec<String> {
    (0..devices).map(|number| format!("m{number}")).collect()
}

fn fleet(devices: u32, indexes: std::ops::Range<u32>) -> impl Iterator<Item = Batch> {
    indexes.flat_map(move |index| (0..devices).map(move |meter| counter(meter, index..index + 1)))
}

async fn write_alone(server: &Server, devices: u32, indexes: std::ops::Range<u32>) -> Result<(), String> {
    match server {
        Server::Banyan(_) => server.write(fleet(devices, indexes)).await,
        Server::InfluxDb(_) => {
            server.write_lines("load", fleet(devices, indexes).map(|batch| batch.lines()), LINES).await
        }
    }
}

/// One of ten JSON fields, sent every ten seconds for a week.
async fn one_field(servers: &[Server; 2], meters: u32) -> Result<(), String> {
    let count = meters * 30;
    let time = |index: u32| START_MS + i64::from(index) * SENSOR_STEP_MS;
    let fields = |index: u32| (0..FIELDS).map(move |field| (format!("f{field}"), value(field, index)));
    let [banyan, influxdb] = servers;
    banyan.prepare(&["sensor".to_owned()]).await?;
    let message = |index: u32| {
        let members = fields(index)
            .map(|(name, value)| (name, value.into()))
            .chain([("ts".to_owned(), time(index).into())]);
        let path = "/m2m/applications/sensor/containers/values/readings".to_owned();
        (path, Value::from(members.collect::<Map<_, _>>()).to_string())
    };
    // One connection keeps the messages in order, as a sensor does.
    banyan.post_in_order((0..count).map(message)).await?;
    let line = |index: u32| {
        let fields: Vec<String> = fields(index).map(|(name, value)| format!("{name}={value}")).collect();
        format!("sensor {} {}\n", fields.join(","), time(index))
    };
    influxdb.write_lines("load", (0..count).map(line), LINES).await?;
    let values = (0..count).map(|index| (time(index), value(3, index))).collect();
    let means =
        per_interval([Batch { source: String::new(), name: "f3", values }].into_iter(), HOUR_MS, true);
    tokio::time::sleep(SETTLE).await;
    compare(servers, "hourly means of one of ten JSON fields, CPU ms", Question::OneField, &means).await
}

/// One meter's week among many that are written as line protocol.
async fn one_meter(servers: &[Server; 2], meters: u32) -> Result<(), String> {
    for server in servers {
        let lines = fleet(meters, 0..DAYS * PER_DAY).map(|batch| batch.lines());
        server.write_lines(server.fleet_database(), lines, meters as usize).await?;
    }
    let means = per_interval([counter(0, 0..DAYS * PER_DAY)].into_iter(), HOUR_MS, true);
    tokio::time::sleep(SETTLE).await;
    compare(servers, "one meter's week from line protocol, CPU ms", Question::OneMeter, &means).await
}

/// Prints each process's share of a sum's CPU time, its effect on writes, and the memory at a tenth of the data and at all.
async fn three_nodes(dir: &Path, devices: u32, count: u32) -> Result<(), String> {
    let server = Server::cluster(Config { edges: 1, shards: 12, ..Config::default() }, dir).await;
    server.prepare(&names(devices)).await?;
    server.prepare(&["writer".to_owned()]).await?;
    let pids = server.pids();
    let mut sums = BTreeMap::new();
    for indexes in [0..count / 10, count / 10..count] {
        write_alone(&server, devices, indexes.clone()).await?;
        sums = per_interval(fleet(devices, 0..indexes.end), DAY_MS, false);
        tokio::time::sleep(SETTLE).await;
        let memory = || {
            pids.iter()
                .map(|pid| resident_bytes(*pid).map(|bytes| bytes >> 20).map_err(text))
                .collect::<Result<Vec<_>, _>>()
        };
        let cpu = || {
            pids.iter()
                .map(|pid| cpu_time(*pid).map(|time| time.as_secs_f64()).map_err(text))
                .collect::<Result<Vec<_>, _>>()
        };
        let (memory_before, cpu_before, started) = (memory()?, cpu()?, Instant::now());
        repeat_sum(&server, &sums, || started.elapsed() > SPAN).await?;
        let used: Vec<f64> = cpu()?.iter().zip(cpu_before).map(|(after, before)| after - before).collect();
        let shares: Vec<String> =
            used.iter().map(|own| format!("{:.0}%", 100.0 * own / used.iter().sum::<f64>())).collect();
        println!(
            "three nodes and the edge, {} values: CPU shares {}; MiB before {memory_before:?}, after {:?}",
            devices * indexes.end,
            shares.join(" "),
            memory()?,
        );
    }
    let alone = write_p99(&server).await?;
    let is_done = AtomicBool::new(false);
    let writes = async {
        let p99 = write_p99(&server).await;
        is_done.store(true, Ordering::Relaxed);
        p99
    };
    let (beside, ()) =
        tokio::try_join!(writes, repeat_sum(&server, &sums, || is_done.load(Ordering::Relaxed)))?;
    println!("p99 of writes: {alone:.1} ms alone, {beside:.1} ms beside sums, ratio {:.2}", beside / alone);
    Ok(())
}

async fn repeat_sum(
    server: &Server,
    sums: &BTreeMap<String, f64>,
    is_done: impl Fn() -> bool,
) -> Result<(), String> {
    while !is_done() {
        check(&server.ask(Question::DailySums).await?, sums)?;
    }
    Ok(())
}

/// Returns the 99th percentile of a steady writer's latency, in milliseconds. Its values are text, which no sum includes.
async fn write_p99(server: &Server) -> Result<f64, String> {
    let mut client = server.client();
    let mut ticks = tokio::time::interval(WRITE_INTERVAL);
    let mut latencies = Vec::new();
    for _ in 0..SPAN.as_millis() / WRITE_INTERVAL.as_millis() {
        ticks.tick().await;
        let started = Instant::now();
        super::servers::send(
            &mut client,
            "POST",
            "/m2m/applications/writer/containers/values/readings",
            r#"{"state":"on"}"#,
        )
        .await?;
        latencies.push(started.elapsed().as_secs_f64() * 1e3);
    }
    latencies.sort_by(f64::total_cmp);
    Ok(latencies[latencies.len() * 99 / 100])
}
