//! A browser reads a live stream and switches to the other edge when its edge is killed; `banyan tail` waits for its
//! edge to return. Both get every value once and in order, while leaders are also killed.

use std::time::Duration;

use banyan_http::{AnswerBody, Client, ClientConfig};
use banyan_testkit::wait::eventually;
use bytes::Bytes;
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::process::Process;
use http::{Request, StatusCode};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::support::{application, busy, cluster};

const TIMEOUT: Duration = Duration::from_secs(20);
/// An edge that sends nothing for this long is considered dead. Edges send a keepalive comment after 15 s.
const SILENCE_MAX: Duration = Duration::from_secs(16);

/// Reads the stream of one container.
struct Browser {
    client: Client,
    edges: Vec<String>,
    path: String,
    from: String,
    /// Number of connections so far.
    connections: usize,
    last_event_id: String,
}

impl Browser {
    async fn connect(&mut self) -> Option<AnswerBody> {
        let edge = &self.edges[self.connections % self.edges.len()];
        self.connections += 1;
        let request = Request::get(format!("http://{edge}{}", self.path))
            .header("From", &self.from)
            .header("Accept", "text/event-stream")
            .header("Last-Event-ID", &self.last_event_id)
            .body(Bytes::new())
            .expect("a request");
        let response = self.client.open(request, TIMEOUT).await.ok()?;
        (response.status() == StatusCode::OK).then(|| response.into_body())
    }

    /// Reads until the last number arrives. Returns all numbers and the connection count.
    async fn read(mut self, mut last: watch::Receiver<Option<u64>>) -> (Vec<u64>, usize) {
        let mut numbers = Vec::new();
        loop {
            let Some(mut body) = self.connect().await else {
                sleep(Duration::from_millis(50)).await;
                continue;
            };
            let mut text = String::new();
            loop {
                let part = tokio::select! {
                    part = timeout(SILENCE_MAX, body.next()) => part,
                    // The last number may already have arrived.
                    Ok(()) = last.changed() => Ok(Ok(Some(Bytes::new()))),
                };
                let Ok(Ok(Some(part))) = part else { break };
                text.push_str(std::str::from_utf8(&part).expect("text"));
                while let Some((event, rest)) = text.split_once("\n\n") {
                    for line in event.lines() {
                        assert!(!line.starts_with("event:"), "no gap and no end: {event}");
                        if let Some(id) = line.strip_prefix("id: ") {
                            id.clone_into(&mut self.last_event_id);
                        }
                        let value =
                            line.split_once("\"value\":").and_then(|(_, rest)| rest.split('}').next());
                        numbers.extend(value.map(|value| value.parse::<u64>().expect("a number")));
                    }
                    text = rest.to_owned();
                }
                if last.borrow().is_some_and(|last| numbers.last() == Some(&last)) {
                    return (numbers, self.connections);
                }
            }
        }
    }
}

/// Stores a number, retrying until the request succeeds.
async fn store(device: &mut Device, readings: &str, number: u64) {
    // The explicit time makes retries idempotent: they are recognized as the same batch.
    let value = format!(r#"{{"value":{number},"time":{}}}"#, 1_767_607_200_000_u64 + number);
    let headers = [("content-type", "application/json")];
    while !matches!(
        device.request("POST", readings, &headers, value.as_bytes()).await,
        Ok(reply) if matches!(reply.status, 200 | 201)
    ) {
        device.switch_edge();
        sleep(Duration::from_millis(20)).await;
    }
}

/// Stores ascending numbers, starting at 1, until `end` is set. Returns the last number.
async fn write(mut device: Device, readings: String, end: watch::Receiver<bool>) -> u64 {
    let mut number = 0;
    while !*end.borrow() {
        number += 1;
        store(&mut device, &readings, number).await;
        sleep(Duration::from_millis(5)).await;
    }
    number
}

/// Starts `banyan tail`, which uses a single edge and waits while that edge is down.
fn tail(cluster: &Cluster, container: &str, from: &str) -> Process {
    let mut command = binaries::banyan();
    command.args(["tail", container, "-o", "raw", "--from", from]);
    command.env("BANYAN_EDGE", format!("http://{}", cluster.edges()[0]));
    Process::start("tail", command, cluster.folder()).expect("it can be started")
}

/// Waits until `tail` has printed `last`, and returns all printed numbers.
async fn printed(tail: &Process, last: u64) -> Vec<u64> {
    eventually(TIMEOUT, async || {
        let log = tail.log();
        let numbers: Vec<u64> = log.lines().filter_map(|line| line.parse().ok()).collect();
        if numbers.last() == Some(&last) { Ok(numbers) } else { Err(log) }
    })
    .await
}

#[test]
#[ignore = "gate"]
fn a_live_stream_has_every_value_once_while_edges_and_leaders_are_killed() {
    busy(Duration::from_secs(180), || async {
        let mut cluster = cluster(Config::default()).await;
        let (mut device, instances) = application(&cluster, "meter").await;
        let path = instances.replace("contentInstances", "readings");
        store(&mut device, &path, 0).await;
        let tail = tail(&cluster, path.trim_end_matches("/readings"), device.from());
        printed(&tail, 0).await;
        let browser = Browser {
            client: Client::new(ClientConfig::default()),
            edges: cluster.edges(),
            path: path.clone(),
            from: device.from().to_owned(),
            connections: 0,
            // Start from the first value, no matter when the browser connects.
            last_event_id: "0-0".to_owned(),
        };
        let (end, ended) = watch::channel(false);
        let (last, last_known) = watch::channel(None);
        let reader = tokio::spawn(browser.read(last_known));
        let writer = tokio::spawn(write(device, path, ended));
        for round in 0..3 {
            sleep(Duration::from_millis(700)).await;
            // The stream alternates between the two edges.
            cluster.kill_edge(round % 2);
            sleep(Duration::from_millis(700)).await;
            let leader = cluster.leader(&instances).await;
            cluster.kill_node(leader);
            let others: Vec<usize> = (0..cluster.len()).filter(|&node| node != leader).collect();
            cluster.leader_among(&instances, &others).await;
            cluster.start_all();
            cluster.wait_node(leader).await;
        }
        end.send(true).expect("the writer listens");
        let count = writer.await.expect("it does not panic");
        last.send(Some(count)).expect("the reader listens");
        let read = timeout(TIMEOUT, reader).await.expect("in time").expect("it does not panic");
        let (numbers, connections) = read;
        assert_eq!(numbers, (0..=count).collect::<Vec<_>>(), "each once, in order");
        assert_eq!(printed(&tail, count).await, numbers, "on the command line, too");
        eprintln!("{} values over {connections} connections", numbers.len());
        assert!(count > 20 && connections > 3);
    });
}
