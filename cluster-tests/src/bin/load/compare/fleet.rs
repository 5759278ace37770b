//! `load compare fleet`: what the device registry costs as a fleet of MQTT devices grows. Only the count of all devices
//! should grow with it.

pub(super) mod costs;

use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, future::try_join_all, stream};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::{all_of, text};
use crate::report::row;
use crate::work::{HttpWorker, Work, set_up};
use cluster_tests::binaries::{self, Binaries};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::metrics::Metrics;
use cluster_tests::mqtt::{Connection, QoS};
use cluster_tests::process::{cpu_time, resident_bytes};

/// Number of devices that connect at each size, and of those that stay at the second edge.
const CONNECTED: u64 = 4_000;
const BYSTANDERS: u64 = 100;
/// Number of devices with the label that the search selects.
const MATCHES: u64 = 100;
/// The edge that checks no credentials, for the creates and the operator. Devices use the other two.
const OPEN_EDGE: usize = 2;
const SEARCHES: u32 = 200;
const BLOCKS: usize = 10;
const PINGS: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(120);

/// The figures for one size, each with its description.
type Column = Vec<(&'static str, String)>;

/// Grows a fleet to each size in turn, and prints a column for each.
pub(super) async fn run(directory: &Path, sizes: &[u64], shards: u64) -> Result<(), String> {
    let mut fleet = Fleet::start(binaries::build(), directory.join("fleet"), shards).await?;
    let mut columns = Vec::new();
    for size in sizes {
        if *size < fleet.size + CONNECTED + BYSTANDERS {
            return Err(format!("--devices: each size must add at least {} devices", CONNECTED + BYSTANDERS));
        }
        let mut column = vec![("devices", size.to_string())];
        let first = fleet.size;
        fleet.import(*size, &mut column).await?;
        fleet.search(&mut column).await?;
        fleet.connections(first, &mut column).await?;
        eprintln!("{column:?}");
        columns.push(column);
    }
    for (index, (what, _)) in columns.first().into_iter().flatten().enumerate() {
        let cells: Vec<&str> = columns.iter().map(|column| column[index].1.as_str()).collect();
        println!("| {what} | {} |", cells.join(" | "));
        if index == 0 {
            println!("|{}", " --- |".repeat(cells.len() + 1));
        }
    }
    Ok(())
}

struct Fleet {
    cluster: Cluster,
    size: u64,
}

impl Fleet {
    async fn start(binaries: &Binaries, directory: PathBuf, shards: u64) -> Result<Fleet, String> {
        let folder = Some(directory);
        let config = Config { shards, folder, edges: 3, log: "warn".to_owned(), ..Config::default() };
        let mut cluster =
            Cluster::prepare(binaries, Config { tokens: true, keys: true, mqtt: true, ..config });
        let file = cluster.folder().join(format!("edge-{OPEN_EDGE}.toml"));
        fs::write(&file, format!("open = true\n{}", fs::read_to_string(&file).map_err(text)?))
            .map_err(text)?;
        cluster.start_all();
        cluster.wait_ready().await;
        Ok(Fleet { cluster, size: 0 })
    }

    fn operator(&self) -> Device {
        Device::new(&self.cluster.edges()[OPEN_EDGE..], "/m2m").with_timeout(TIMEOUT)
    }

    async fn import(&mut self, size: u64, column: &mut Column) -> Result<(), String> {
        // The devices of the previous size have just disconnected.
        self.settled_cpu().await?;
        let edges = self.cluster.edges().split_off(OPEN_EDGE);
        let containers = set_up(&edges[0], &format!("fleet{size}"), 64, 256).await?;
        let mut workers = HttpWorker::many(&edges, &containers.into(), Work::Create, 64, 1);
        let (creates, _) =
            row("create", &mut workers, &all_of(&self.cluster), Duration::from_secs(5)).await?;
        let create_us = creates.cpu_us_per_request.unwrap_or_default();

        let file = self.write_file(self.size..size)?;
        let (cpu, start) = (self.settled_cpu().await?, Instant::now());
        self.import_file(&file, "mqtt").await?;
        let added = (size - self.size) as f64;
        let rate = added / start.elapsed().as_secs_f64();
        let import_us = micros(self.settled_cpu().await? - cpu) / added;
        self.size = size;
        column.push(("import: devices per second", format!("{rate:.0}")));
        column.push(("import: CPU per device", format!("{import_us:.0} µs")));
        column.push(("import: relative to a create", format!("{:.1}", import_us / create_us)));
        Ok(())
    }

    /// Writes the device file for these numbers.
    fn write_file(&self, numbers: Range<u64>) -> Result<PathBuf, String> {
        let mut lines = "name,password,model,region,pilot\n".to_owned();
        for number in numbers {
            let pilot = if number < MATCHES { "yes" } else { "" };
            writeln!(lines, "{},{},M{},r{},{pilot}", name(number), password(number), number % 7, number % 50)
                .map_err(text)?;
        }
        let file = self.cluster.folder().join("devices.csv");
        fs::write(&file, lines).map_err(text)?;
        Ok(file)
    }

    async fn import_file(&self, file: &Path, protocol: &str) -> Result<(), String> {
        self.cluster
            .ctl(&["device", "import", &file.to_string_lossy(), "--protocol", protocol], 0)
            .await
            .map(drop)
    }

    async fn search(&self, column: &mut Column) -> Result<(), String> {
        let mut client = self.operator();
        let cpu = self.cpu()?;
        for _ in 0..SEARCHES {
            let page =
                get(&mut client, "/m2m/devices?where=protocol%3Dmqtt&where=pilot%3Dyes&limit=1000").await?;
            if page["devices"].as_array().map(Vec::len) != usize::try_from(MATCHES).ok() {
                return Err(format!("the search did not find {MATCHES} devices"));
            }
        }
        let each_ms = micros((self.cpu()? - cpu) / SEARCHES) / 1e3;
        column.push(("search with 100 matches: CPU", format!("{each_ms:.1} ms")));
        let start = Instant::now();
        get(&mut client, "/m2m/devices?count-by=state").await?;
        column.push(("count of all devices by state", format!("{:.2} s", start.elapsed().as_secs_f64())));
        Ok(())
    }

    /// Measures logins, idle connections, a reconnect and blocks, with the devices from the number `first` on.
    async fn connections(&mut self, first: u64, column: &mut Column) -> Result<(), String> {
        let numbers = first..first + CONNECTED;
        let mut bystanders = self.log_in(1, numbers.end..numbers.end + BYSTANDERS, 64).await?;
        let (cpu, reads, entries) = (self.cpu()?, self.lookups().await?, self.entries().await?);
        let mut connections = self.log_in(0, numbers.clone(), 64).await?;
        let each = |total: f64| total / CONNECTED as f64;
        column.push(("login: CPU", format!("{:.0} µs", each(micros(self.cpu()? - cpu)))));
        column.push(("login: registry reads", format!("{:.2}", each(self.lookups().await? - reads))));
        sleep(Duration::from_secs(5)).await;
        let written = each(self.entries().await? - entries);
        column.push(("login: log entries, with its MQTT session", format!("{written:.2}")));
        let edge = self.cluster.pids()[self.cluster.len()];
        let resident_mib = resident_bytes(edge).map_err(text)? >> 20;
        column.push(("memory of an edge with 4,000 connections", format!("{resident_mib} MiB")));

        let (entries, start, mut packets) = (self.entries().await?, Instant::now(), 0);
        while start.elapsed() < PINGS {
            ping(&mut connections).await?;
            packets += CONNECTED;
        }
        column.push((
            "presence: log entries / packets",
            format!("{} / {packets}", self.entries().await? - entries),
        ));

        self.cluster.kill_edge(0);
        drop(connections);
        let start = Instant::now();
        let mut slowest = Duration::ZERO;
        // Its last message may still be in flight afterwards, so this connection is not used again.
        let mut publisher = bystanders.swap_remove(0);
        let mut connections = tokio::select! {
            connections = self.log_in(1, numbers.clone(), usize::MAX) => connections?,
            error = publish(&mut publisher, &mut slowest) => return Err(error),
        };
        column.push(("4,000 devices reconnect together", format!("{:.1} s", start.elapsed().as_secs_f64())));
        column
            .push(("slowest message of a connected device meanwhile", format!("{} ms", slowest.as_millis())));
        self.cluster.start_all();
        self.cluster.wait_ready().await;

        let (reads, mut slowest) = (self.lookups().await?, Duration::ZERO);
        let mut client = self.operator();
        for (number, connection) in numbers.zip(&mut connections).take(BLOCKS) {
            let (start, path) = (Instant::now(), format!("/m2m/devices/{}/block", name(number)));
            let closed = async { timeout(TIMEOUT, connection.receive()).await.map(|_| start.elapsed()) };
            let (reply, closed) = tokio::join!(client.request("POST", &path, &[], b""), closed);
            reply.map_err(text)?;
            slowest = slowest.max(closed.map_err(|_| "a blocked device stays connected")?);
        }
        column.push(("block: slowest of 10 closes", format!("{} ms", slowest.as_millis())));
        let lookups = (self.lookups().await? - reads) / BLOCKS as f64;
        column.push(("block: registry reads", format!("{lookups:.1}")));
        ping(&mut bystanders).await
    }

    /// Connects devices, this many at a time. A device that is rejected tries again after a second.
    async fn log_in(
        &self,
        edge: usize,
        numbers: Range<u64>,
        at_once: usize,
    ) -> Result<Vec<Connection>, String> {
        let deadline = Instant::now() + TIMEOUT;
        let log_in = async |number| loop {
            match Connection::log_in(self.cluster.mqtt(edge), &name(number), &password(number)).await {
                Err(_) if Instant::now() < deadline => sleep(Duration::from_secs(1)).await,
                result => return result.map_err(|error| format!("{}: {error}", name(number))),
            }
        };
        stream::iter(numbers).map(log_in).buffered(at_once).try_collect().await
    }

    /// Returns the CPU time of all nodes and edges.
    fn cpu(&self) -> Result<Duration, String> {
        self.cluster.pids().into_iter().map(cpu_time).sum::<Result<_, _>>().map_err(text)
    }

    /// Like [`Fleet::cpu`], once the nodes have written their state to disk.
    async fn settled_cpu(&self) -> Result<Duration, String> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let before = self.cpu()?;
            sleep(Duration::from_secs(2)).await;
            if self.cpu()? - before < Duration::from_millis(500) || Instant::now() > deadline {
                return self.cpu();
            }
        }
    }

    async fn lookups(&self) -> Result<f64, String> {
        let mut total = 0.0;
        for admin in self.cluster.node_admins() {
            let metrics = Metrics::read(&admin).await.map_err(text)?;
            total += metrics
                .by_label("banyan_registry_queries_total", "purpose")
                .get("login")
                .ok_or("no metric")?;
        }
        Ok(total)
    }

    /// Returns the number of entries in the log of one node, which has a replica of every shard.
    async fn entries(&self) -> Result<f64, String> {
        let metrics = Metrics::read(&self.cluster.node_admins()[0]).await.map_err(text)?;
        metrics.sum("banyan_log_batch_entries_sum").ok_or_else(|| "no metric".to_owned())
    }
}

async fn ping(connections: &mut [Connection]) -> Result<(), String> {
    try_join_all(connections.iter_mut().map(Connection::ping)).await.map(drop).map_err(text)
}

/// Publishes until a message fails, and keeps the longest time to an acknowledgement.
async fn publish(connection: &mut Connection, slowest: &mut Duration) -> String {
    loop {
        let start = Instant::now();
        if let Err(error) = connection.publish("power", "1", QoS::AtLeastOnce).await {
            return format!("a connected device failed to publish: {error}");
        }
        *slowest = start.elapsed().max(*slowest);
        sleep(Duration::from_millis(20)).await;
    }
}

async fn get(client: &mut Device, path: &str) -> Result<Value, String> {
    let reply = client.request("GET", path, &[], b"").await.map_err(text)?;
    if reply.status != 200 {
        return Err(format!("{path}: {} {}", reply.status, reply.text()));
    }
    serde_json::from_slice(&reply.body).map_err(text)
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

fn name(number: u64) -> String {
    format!("plug-{number:07}")
}

fn password(number: u64) -> String {
    format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}
