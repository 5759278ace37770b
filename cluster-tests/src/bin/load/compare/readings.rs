//! `load compare readings`: the CPU cost of a value that is sent over MQTT, batched, resent or watched, and of reading
//! the newest values in a large container, each relative to a create.

use std::time::Duration;

use super::{Options, all_of, flat, text};
use crate::pace::Worker;
use crate::report::{Row, table};
use crate::turns::{TURN, Turns};
use crate::work::{Container, HttpWorker, Work, set_up, set_up_empty};
use cluster_tests::cluster::Cluster;
use cluster_tests::http::Connection;
use cluster_tests::mqtt::Publisher;

const CONNECTIONS: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(5);
/// Size of a value.
const VALUE_BYTES: usize = 8;
/// Number of readings in a batch: one day at 15-minute intervals.
const BATCH: u64 = 96;
const QUARTER_S: u64 = 900;
/// Approximate size of a batch.
const BATCH_BYTES: usize = 2_200;
/// Start of the first batch, in seconds since the Unix epoch.
const FIRST_S: u64 = 1_700_000_000;

/// Compares the ways to write and read values.
pub(super) async fn run(options: &Options, cluster: &Cluster) -> Result<Vec<Row>, String> {
    let edges = cluster.edges();
    let instances = options.instances.iter().copied().max().unwrap_or_default();
    let large = flat::full(&edges, instances, VALUE_BYTES).await?;
    let containers = set_up(&edges[0], "readings", CONNECTIONS, VALUE_BYTES).await?;
    let observed = set_up(&edges[0], "observed", CONNECTIONS, VALUE_BYTES).await?;
    let texts = set_up(&edges[0], "texts", CONNECTIONS, BATCH_BYTES).await?;
    // Batches arrive in measurement order only if the container has no newer instance.
    let batches = set_up_empty(&edges[0], "batches", CONNECTIONS).await?;
    let repeated = set_up_empty(&edges[0], "repeated", CONNECTIONS).await?;
    let mut observers = Vec::new();
    for container in &observed {
        observers.push(tokio::spawn(observe(edges[0].clone(), container.path.clone())));
    }
    let banyan = all_of(cluster);
    let creates = |containers: &[Container]| {
        HttpWorker::many(&edges, &containers.to_vec().into(), Work::Create, CONNECTIONS, 1)
    };
    let requests = |containers: &[Container], make: MakeRequest, statuses| -> Vec<RequestWorker> {
        let worker = |container: &Container| RequestWorker {
            edge: edges[0].clone(),
            path: container.path.clone(),
            connection: None,
            number: 0,
            make,
            statuses,
        };
        containers.iter().map(worker).collect()
    };
    let mut publishers = Vec::new();
    for container in &containers {
        let publisher = Publisher::connect(cluster.mqtt(0), &container.path).await.map_err(text)?;
        let topic = format!("{}/data", container.path.split('/').nth(3).unwrap_or_default());
        publishers.push(ValueWorker { publisher, topic, number: 0 });
    }
    let mut create = Turns::new("create", creates(&containers), &banyan);
    let mut create_observed = Turns::new("create, observed", creates(&observed), &banyan);
    let mut value = Turns::new("value over MQTT", publishers, &banyan);
    let mut long = Turns::new("create, as long as 96 readings", creates(&texts), &banyan);
    let mut batch = Turns::new("96 readings", requests(&batches, new_batch, &[201]), &banyan);
    let mut again = Turns::new("96 readings again", requests(&repeated, same_batch, &[200, 201]), &banyan);
    let mut newest = requests(&containers, newest, &[200]);
    for worker in &mut newest {
        worker.path.clone_from(&large[0].path);
    }
    let mut newest = Turns::new("newest=100 of all", newest, &banyan);
    let turns = (options.seconds / TURN.as_secs_f64()).ceil().max(1.0) as u64;
    for turn in 1..=turns {
        create.run_turn(TURN).await?;
        create_observed.run_turn(TURN).await?;
        value.run_turn(TURN).await?;
        long.run_turn(TURN).await?;
        batch.run_turn(TURN).await?;
        again.run_turn(TURN).await?;
        newest.run_turn(TURN).await?;
        eprintln!("turn {turn} of {turns}");
    }
    let rows = vec![
        create.row(),
        create_observed.row(),
        value.row(),
        long.row(),
        batch.row(),
        again.row(),
        newest.row(),
    ];
    println!("\n{}\n", table(&rows));
    let cpu = |row: &Row| row.cpu_us_per_request.unwrap_or_default();
    for row in &rows[1..] {
        println!("{}: {:.2} of the CPU of a create", row.what, cpu(row) / cpu(&rows[0]));
    }
    for observer in observers {
        observer.abort();
    }
    Ok(rows)
}

/// Watches a container for new instances until the task is aborted.
async fn observe(edge: String, container: String) -> Result<(), String> {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut stream = tokio::net::TcpStream::connect(&edge).await.map_err(text)?;
    let from = container.split("/containers/").next().unwrap_or_default();
    let request = format!(
        "GET {container}/contentInstances HTTP/1.1\r\nhost: {edge}\r\nfrom: {from}\r\naccept: text/event-stream\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.map_err(text)?;
    let mut received = vec![0; 64 << 10];
    while stream.read(&mut received).await.map_err(text)? > 0 {}
    Err("the event stream closed".to_owned())
}

/// Builds a request from an edge address, a container path and a sequence number.
type MakeRequest = fn(&str, &str, u64) -> Vec<u8>;

/// Sends the requests that `make` builds for one container.
struct RequestWorker {
    edge: String,
    path: String,
    connection: Option<Connection>,
    number: u64,
    make: MakeRequest,
    statuses: &'static [u16],
}

impl Worker for RequestWorker {
    async fn step(&mut self) -> Result<(), String> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(&self.edge, TIMEOUT).await.map_err(text)?,
        };
        self.number += 1;
        let request = (self.make)(&self.edge, &self.path, self.number);
        let status = connection.send(&request, false).await.map_err(text)?.status;
        self.connection = Some(connection);
        if self.statuses.contains(&status) { Ok(()) } else { Err(format!("status {status}")) }
    }
}

/// Publishes values and waits until each is stored.
struct ValueWorker {
    publisher: Publisher,
    topic: String,
    number: u64,
}

impl Worker for ValueWorker {
    async fn step(&mut self) -> Result<(), String> {
        self.number += 1;
        self.publisher.publish(&self.topic, &format!("{:08}", self.number)).await.map_err(text)
    }
}

fn head(edge: &str, method: &str, target: &str, rest: &str) -> Vec<u8> {
    let from = target.split("/containers/").next().unwrap_or_default();
    format!("{method} {target} HTTP/1.1\r\nhost: {edge}\r\nfrom: {from}\r\n{rest}").into_bytes()
}

fn batch(edge: &str, path: &str, first_s: u64) -> Vec<u8> {
    let readings = (0..BATCH).map(|number| {
        let base = if number == 0 { format!("\"bt\":{first_s},\"bn\":\"power\",") } else { String::new() };
        format!("{{{base}\"t\":{},\"v\":{}}}", number * QUARTER_S, number as f64 / 4.0)
    });
    let body = format!("[{}]", readings.collect::<Vec<_>>().join(","));
    let rest =
        format!("content-type: application/senml+json\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    head(edge, "POST", &format!("{path}/readings"), &rest)
}

/// Returns a batch for the day after the previous batch.
fn new_batch(edge: &str, path: &str, number: u64) -> Vec<u8> {
    batch(edge, path, FIRST_S + number * BATCH * QUARTER_S)
}

fn same_batch(edge: &str, path: &str, _number: u64) -> Vec<u8> {
    batch(edge, path, FIRST_S)
}

fn newest(edge: &str, path: &str, _number: u64) -> Vec<u8> {
    head(edge, "GET", &format!("{path}/readings?newest=100"), "accept: application/json\r\n\r\n")
}
