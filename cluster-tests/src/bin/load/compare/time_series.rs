//! `load compare time-series`: the server CPU time and disk space of Banyan (one node and an edge) and InfluxDB 1 for the
//! same readings. Every result is compared with what was sent.

pub(super) mod queries;
mod servers;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use cluster_tests::process::resident_bytes;

use super::text;
use servers::{Batch, Question, Server};

/// 2026-01-05T00:00:00Z.
const START_MS: i64 = 1_767_571_200_000;
const HOUR_MS: i64 = 3_600_000;
const PER_DAY: u32 = 96;
const DAYS: u32 = 7;
/// The sensor has a value every ten seconds, and sends them in the parts of an import.
const SENSOR_STEP_MS: i64 = 10_000;
const SENSOR_BATCH: u32 = 10_000;
/// Number of times that each query is measured; the table shows the median.
const TURNS: usize = 5;
/// A measurement repeats its query for this much CPU time, because the kernel reports that in steps of 10 ms.
const TURN_CPU_MIN: Duration = Duration::from_millis(500);
/// Time in which a server writes its buffers to disk and compacts its files.
const SETTLE: Duration = Duration::from_secs(6);

/// Runs the comparison and prints its table.
///
/// # Errors
/// A server fails or returns a wrong result.
pub(super) async fn run(dir: &Path, meters: u32, shards: u64) -> Result<(), String> {
    let mut servers =
        [Server::banyan(&dir.join("series"), shards).await, Server::influxdb(&dir.join("influxdb")).await?];
    let names: Vec<String> = (0..meters).map(|number| format!("m{number}")).collect();
    let days = || {
        (0..DAYS)
            .flat_map(|day| (0..meters).map(move |meter| counter(meter, day * PER_DAY..(day + 1) * PER_DAY)))
    };
    let sensor = || {
        (0..meters * 500)
            .step_by(SENSOR_BATCH as usize)
            .map(|first| temperatures(first..(meters * 500).min(first + SENSOR_BATCH)))
    };
    let values = f64::from(meters * DAYS * PER_DAY);
    println!(
        "{meters} meters with {values} values, and a sensor with {}\n{:<52}{:>12}{:>12}{:>8}",
        meters * 500,
        "",
        "Banyan",
        "InfluxDB",
        "ratio"
    );

    let (mut rates, mut sizes) = (Vec::new(), Vec::new());
    for server in &mut servers {
        server.prepare(&names).await?;
        let (cpu, bytes) = measure_writes(server, days()).await?;
        rates.push(values / cpu.as_secs_f64());
        sizes.push(bytes / values);
        server.prepare(&["sensor".to_owned()]).await?;
        measure_writes(server, sensor()).await?;
    }
    row("values stored per CPU second, 96 per request", &rates);
    row("bytes on disk per value, 96 per request", &sizes);

    let newest = (0..meters).map(|meter| (format!("m{meter}"), value(meter, DAYS * PER_DAY - 1))).collect();
    for (label, question, expected) in [
        ("hourly means of the sensor, CPU ms", Question::HourlyMeans, per_interval(sensor(), HOUR_MS, true)),
        ("newest value of every meter, CPU ms", Question::Newest, newest),
        ("hourly sum over all meters, CPU ms", Question::HourlySums, per_interval(days(), HOUR_MS, false)),
    ] {
        compare(&servers, label, question, &expected).await?;
    }
    let edge = servers[0].pids().last().copied().ok_or("the edge has ended")?;
    println!("memory of the edge: {} MiB", resident_bytes(edge).map_err(text)? >> 20);

    // The first half is not measured, because a new state file grows by the space that sled keeps free for rewrites.
    let (singles, count) = (meters.div_ceil(20).min(100), 64 * 60);
    let mut servers = [
        Server::banyan(&dir.join("singles"), shards).await,
        Server::influxdb(&dir.join("influxdb-singles")).await?,
    ];
    let mut sizes = Vec::new();
    for server in &mut servers {
        server.prepare(&names[..singles as usize]).await?;
        let batches = |indexes: std::ops::Range<u32>| {
            indexes.flat_map(|index| (0..singles).map(move |meter| counter(meter, index..index + 1)))
        };
        server.write(batches(0..count / 2)).await?;
        sizes.push(
            measure_writes(server, batches(count / 2..count)).await?.1 / f64::from(singles * count / 2),
        );
        let newest = (0..singles).map(|meter| (format!("m{meter}"), value(meter, count - 1))).collect();
        check(&server.ask(Question::Newest).await?, &newest)?;
    }
    row("bytes on disk per value, sent alone", &sizes);
    Ok(())
}

/// Prints the CPU time of a query on both servers.
async fn compare(
    servers: &[Server; 2],
    label: &str,
    question: Question,
    expected: &BTreeMap<String, f64>,
) -> Result<(), String> {
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..TURNS {
        for (server, times) in servers.iter().zip(&mut times) {
            let time = measure_query(server, question, expected).await;
            times.push(time.map_err(|why| format!("{}, {label}: {why}", server.name()))?);
        }
    }
    row(label, &times.map(median));
    Ok(())
}

/// Returns the CPU time of a query in milliseconds.
async fn measure_query(
    server: &Server,
    question: Question,
    expected: &BTreeMap<String, f64>,
) -> Result<f64, String> {
    let before = server.cpu()?;
    let mut count = 0.0;
    loop {
        check(&server.ask(question).await?, expected)?;
        count += 1.0;
        let used = server.cpu()? - before;
        if used >= TURN_CPU_MIN {
            return Ok(used.as_secs_f64() * 1e3 / count);
        }
    }
}

/// Returns the CPU time and the disk space that the batches have taken.
async fn measure_writes(
    server: &Server,
    batches: impl Iterator<Item = Batch>,
) -> Result<(Duration, f64), String> {
    tokio::time::sleep(SETTLE).await;
    let (cpu, bytes) = (server.cpu()?, server.disk_bytes()?);
    server.write(batches).await?;
    tokio::time::sleep(SETTLE).await;
    Ok((server.cpu()? - cpu, server.disk_bytes()?.saturating_sub(bytes) as f64))
}

/// Returns a meter's counter, which grows by an irregular amount of up to 0.4 kWh each quarter of an hour.
fn value(meter: u32, index: u32) -> f64 {
    f64::from(1_000_000 + 977 * meter + 200 * index + noise(meter, index) % 200) / 1e3
}

fn noise(series: u32, index: u32) -> u32 {
    crc32fast::hash(&[series.to_le_bytes(), index.wrapping_mul(index).to_le_bytes()].concat())
}

fn counter(meter: u32, indexes: std::ops::Range<u32>) -> Batch {
    let values = indexes.map(|index| (START_MS + i64::from(index) * HOUR_MS / 4, value(meter, index)));
    Batch { source: format!("m{meter}"), name: "energy", values: values.collect() }
}

fn temperatures(indexes: std::ops::Range<u32>) -> Batch {
    let year_ms = 365 * 24 * HOUR_MS;
    let value = |index| {
        (
            START_MS - 4 * year_ms + i64::from(index) * SENSOR_STEP_MS,
            f64::from(2_000 + noise(0, index) % 300) / 100.0,
        )
    };
    Batch { source: "sensor".to_owned(), name: "temperature", values: indexes.map(value).collect() }
}

/// Returns the sum or the mean of each interval, by its start in milliseconds.
fn per_interval(
    batches: impl Iterator<Item = Batch>,
    length_ms: i64,
    is_mean: bool,
) -> BTreeMap<String, f64> {
    let mut hours: BTreeMap<i64, (f64, f64)> = BTreeMap::new();
    for (time, value) in batches.flat_map(|batch| batch.values) {
        let (sum, count) = hours.entry(time - time % length_ms).or_default();
        (*sum, *count) = (*sum + value, *count + 1.0);
    }
    hours
        .into_iter()
        .map(|(hour, (sum, count))| (hour.to_string(), if is_mean { sum / count } else { sum }))
        .collect()
}

fn check(rows: &BTreeMap<String, f64>, expected: &BTreeMap<String, f64>) -> Result<(), String> {
    let is_wrong = |(key, value): &(&String, &f64)| {
        rows.get(*key).is_none_or(|found| (found / **value - 1.0).abs() > 1e-9)
    };
    match expected.iter().find(is_wrong) {
        Some((key, value)) => Err(format!("{key} is {:?} instead of {value}", rows.get(key))),
        None if rows.len() != expected.len() => {
            Err(format!("{} rows instead of {}", rows.len(), expected.len()))
        }
        None => Ok(()),
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn row(label: &str, figures: &[f64]) {
    println!("{label:<52}{:>12.1}{:>12.1}{:>8.2}", figures[0], figures[1], figures[0] / figures[1]);
}
