//! `load compare attack`: how attacks on an edge affect legitimate mIa clients, and how the edge responds to the
//! attackers.
//!
//! Legitimate clients connect from 127.0.0.1 on a fixed schedule: some over persistent connections, some over a new
//! connection per request. Attackers use 127.0.0.2, because limits apply per source address. The attackers run in a
//! separate thread, and their CPU usage affects the figures.

mod attackers;

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use crate::pace::{Measurement, Pace, Worker, drive};
use crate::work::{Container, HttpWorker, Work, set_up};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::http::Connection;

use self::attackers::{Attack, Attackers};
use banyan_testkit::certificates::Factory;

/// Number of connections for each kind of legitimate client.
const CONNECTIONS: usize = 16;
/// Number of containers that legitimate clients use.
const CONTAINERS: usize = 16;
const BYTES: usize = 256;
/// Delay between two rows, during which the edge cleans up after the previous attack.
const COOLDOWN: Duration = Duration::from_secs(3);
const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// Response timeout, longer than any legitimate request should take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Measures legitimate clients before, during and after the attacks, and prints the table.
///
/// # Errors
/// The cluster rejects legitimate requests.
pub(crate) async fn run(dir: &Path, duration: Duration, per_second: f64) -> Result<(), String> {
    let factory = Factory::new();
    let strangers = Factory::with_name("strangers");
    strangers.issue_device("device", 2, &[0x66; 16]);
    let config = Config {
        edges: 1,
        keys: true,
        devices: Some(factory.folder()),
        folder: Some(dir.to_owned()),
        log: "warn".to_owned(),
        ..Config::default()
    };
    let cluster = Cluster::start(binaries::build(), config).await;
    let edge = cluster.edges()[0].clone();
    println!(
        "nodes and edge: {:?}; legitimate clients: {per_second} requests/s of each kind",
        cluster.pids()
    );
    let containers: Rc<[Container]> = set_up(&edge, "honest", CONTAINERS, BYTES).await?.into();
    let edges = std::slice::from_ref(&edge);
    let persistent = HttpWorker::many(edges, &containers, Work::Mix { reads_percent: 80 }, CONNECTIONS, 1);
    let reconnecting = (0..CONNECTIONS).map(|at| ReconnectingClient::new(&edge, &containers, at)).collect();
    let mut honest = HonestClients { persistent, reconnecting, per_second };

    honest.measure(duration / 2).await;
    let before = honest.measure(duration).await;
    println!("{}\n{}", heading(), row("before", &before, &before));
    let mut responses = Vec::new();
    for attack in Attack::all(&edge, cluster.mid(0), &factory, &strangers)? {
        let name = attack.name.clone();
        let attackers = Attackers::begin(attack)?;
        // Let the attack build up before measuring.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let during = honest.measure(duration).await;
        println!("{}", row(&name, &during, &before));
        responses.push(format!("{name}: {}", attackers.end()?));
        tokio::time::sleep(COOLDOWN).await;
    }
    println!("{}", row("after all", &honest.measure(duration).await, &before));
    println!("\nresponses to the attackers:\n{}", responses.join("\n"));
    Ok(())
}

struct HonestClients {
    /// Clients whose connections were opened before the first attack.
    persistent: Vec<HttpWorker>,
    reconnecting: Vec<ReconnectingClient>,
    per_second: f64,
}

/// Measurements of clients with persistent connections, and of clients with new ones.
struct HonestMeasurements {
    persistent: Measurement,
    reconnecting: Measurement,
}

impl HonestClients {
    async fn measure(&mut self, duration: Duration) -> HonestMeasurements {
        let pace = Pace::Fixed { per_second: self.per_second };
        let (persistent, reconnecting) = tokio::join!(
            drive(&mut self.persistent, pace, duration),
            drive(&mut self.reconnecting, pace, duration)
        );
        HonestMeasurements { persistent, reconnecting }
    }
}

/// Retrieves `latest`, each time over a new connection.
struct ReconnectingClient {
    edge: String,
    request: Vec<u8>,
}

impl ReconnectingClient {
    fn new(edge: &str, containers: &[Container], at: usize) -> ReconnectingClient {
        let path = &containers[at % containers.len()].path;
        let from = path.split("/containers/").next().unwrap_or_default();
        let request = format!(
            "GET {path}/contentInstances/latest HTTP/1.1\r\nhost: {edge}\r\nfrom: {from}\r\nconnection: close\r\n\r\n"
        );
        ReconnectingClient { edge: edge.to_owned(), request: request.into_bytes() }
    }
}

impl Worker for ReconnectingClient {
    async fn step(&mut self) -> Result<(), String> {
        let mut connection = Connection::open(&self.edge, CONNECT_WITHIN).await.map_err(|e| e.to_string())?;
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, connection.send(&self.request, false)).await;
        match response.map_err(|_| "response timeout")?.map_err(|e| e.to_string())?.status {
            200 => Ok(()),
            status => Err(format!("status {status}")),
        }
    }
}

fn heading() -> String {
    "| attack                   |  per s | p50 ms | p99 ms | p99/before | new p50 | new p99 | p99/before | errors |\n\
     |--------------------------|-------:|-------:|-------:|-----------:|--------:|--------:|-----------:|-------:|"
        .to_owned()
}

fn row(name: &str, during: &HonestMeasurements, before: &HonestMeasurements) -> String {
    let ratio = |now: &Measurement, before: &Measurement| now.quantile_ms(0.99) / before.quantile_ms(0.99);
    let mut line = format!(
        "| {name:<24} | {:>6.0} | {:>6.2} | {:>6.2} | {:>10.2} | {:>7.2} | {:>7.2} | {:>10.2} | {:>6} |",
        during.persistent.rate() + during.reconnecting.rate(),
        during.persistent.quantile_ms(0.5),
        during.persistent.quantile_ms(0.99),
        ratio(&during.persistent, &before.persistent),
        during.reconnecting.quantile_ms(0.5),
        during.reconnecting.quantile_ms(0.99),
        ratio(&during.reconnecting, &before.reconnecting),
        during.persistent.failed() + during.reconnecting.failed(),
    );
    for (kind, measurement) in [("persistent", &during.persistent), ("new", &during.reconnecting)] {
        if measurement.failed() > 0 {
            line.push_str(&format!("\nerrors of {name}, {kind} connections: {:?}", measurement.errors));
        }
    }
    line
}
