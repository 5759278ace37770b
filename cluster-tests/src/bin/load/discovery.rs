//! `load compare discovery`: shows whether the cost of a discovery, a listing and a create depends on the number of
//! affected resources or on the number of all resources.
//!
//! One cluster is filled in two steps, with the same measurements after each. Half of the resources are in one
//! collection; the others are in applications of a hundred resources each, which are spread over all shards. The
//! resources that match the searches are created in the first step. Every resource also has searchStrings that no
//! search matches.

pub(crate) mod applications;
mod copies;
mod listing;

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::observe::ObservedProcesses;
use crate::pace::{Measurement, Worker};
use crate::report::{Row, row, table};
use cluster_tests::body;
use cluster_tests::cluster::Cluster;
use cluster_tests::device::Device;
use cluster_tests::http::Connection;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Number of connections that create resources.
const FILLING: usize = 96;
/// Maximum number of attempts to create one resource before the fill fails.
const TRIES: usize = 50;
/// Number of connections used for measurements.
const QUERY_CONNECTIONS: usize = 4;
/// Number of times that a comparison alternates after each fill step.
const ROUNDS: u64 = 3;
/// Number of resources from one small application to the next.
const STEP: u64 = 200;

const OWNER: &str = "/m2m/applications/owner";
const RIGHT: &str = "/m2m/applications/owner/accessRights/all";
/// Name of the application with the large collection.
const WIDE: &str = "wide";

/// Measurements with one number of resources.
struct SizeMeasurements {
    resources: u64,
    /// Median latencies of the discoveries, by name.
    p50: Vec<(&'static str, f64)>,
}

/// Fills the cluster to each size in turn, measures, and prints the results.
///
/// # Errors
/// A resource cannot be created, or a response is unexpected.
pub(crate) async fn run(cluster: &Cluster, sizes: &[u64], duration: Duration) -> Result<Vec<Row>, String> {
    let [first, ..] = sizes else {
        return Err("--resources requires at least one number".to_owned());
    };
    if !sizes.is_sorted() || sizes.iter().any(|size| size % STEP != 0) {
        return Err(format!("--resources: expected ascending multiples of {STEP}, got {sizes:?}"));
    }
    let edge = cluster.edges().swap_remove(0);
    create_owner(&edge).await?;
    let processes = ObservedProcesses { pids: cluster.pids(), admins: cluster.node_admins() };
    let mut rows = Vec::new();
    let mut measurements = Vec::new();
    let mut filled = 0;
    let mut lines = Vec::new();
    for &size in sizes {
        let start = Instant::now();
        fill(&edge, filled..size, *first).await?;
        let took = start.elapsed();
        lines.push(format!(
            "filled from {filled} to {size} resources in {:.1} s: {:.0} per second",
            took.as_secs_f64(),
            (size - filled) as f64 / took.as_secs_f64()
        ));
        eprintln!("{}", lines[lines.len() - 1]);
        filled = size;
        let (measurement, size_rows) = measure_queries(&edge, size, *first, &processes, duration).await?;
        rows.extend(size_rows);
        measurements.push(measurement);
        rows.extend(create(&edge, size, &processes, duration).await?);
        lines.push(listing::measure(cluster, &edge, &format!("/m2m/applications/{WIDE}/containers")).await?);
        lines.push(listing::measure(cluster, &edge, "/m2m/applications").await?);
    }
    println!("\n{}\n\n{}\n\n{}", table(&rows), lines.join("\n"), ratios(&measurements).join("\n"));
    Ok(rows)
}

fn ratios(measurements: &[SizeMeasurements]) -> Vec<String> {
    let mut lines = Vec::new();
    for SizeMeasurements { resources, p50 } in measurements {
        let latency = |name| p50.iter().find(|(known, _)| *known == name).map_or(0.0, |(_, p50)| *p50);
        let few = latency(FEW.text);
        let many = latency(MANY.text);
        lines.push(format!("p50 at {resources} resources: hundred hits / ten hits = {:.2}", many / few));
    }
    if let [small, .., large] = measurements {
        for ((name, before), (_, after)) in small.p50.iter().zip(&large.p50) {
            let sizes = (large.resources, small.resources);
            lines.push(format!("p50 of {name}: {} / {} resources = {:.2}", sizes.0, sizes.1, after / before));
        }
    }
    lines
}

/// A searchString, and the interval at which it occurs in the resources of the first fill step.
struct SearchTerm {
    text: &'static str,
    every: u64,
    at: u64,
}

const FEW: SearchTerm = SearchTerm { text: "ten", every: 2_000, at: 3 };
const MANY: SearchTerm = SearchTerm { text: "hundred", every: 200, at: 5 };

impl SearchTerm {
    fn is_at(&self, n: u64) -> bool {
        n % self.every == self.at
    }

    fn count(&self, resources: u64) -> u64 {
        (0..resources).filter(|n| self.is_at(*n)).count() as u64
    }
}

async fn create_owner(edge: &str) -> Result<(), String> {
    let mut device = Device::new([edge], OWNER);
    let flags = ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];
    let own = [body::permission("own", &flags, &[OWNER])];
    for (path, xml) in [
        ("/m2m/applications".to_owned(), body::application("owner", None)),
        (format!("{OWNER}/accessRights"), body::access_right(Some("all"), &own, &own)),
        ("/m2m/applications".to_owned(), body::application(WIDE, Some(RIGHT))),
    ] {
        let reply = device.create(&path, &xml).await.map_err(|e| format!("POST {path}: {e}"))?;
        if !matches!(reply.status, 201 | 409) {
            let body = String::from_utf8_lossy(&reply.body).into_owned();
            return Err(format!("POST {path}: {} {body}", reply.status));
        }
    }
    Ok(())
}

/// Returns true if resource `n` is an application, which contains the resources that follow it.
fn is_application(n: u64) -> bool {
    n % STEP == 1
}

/// Returns the request that creates resource `n`.
fn creation(host: &str, n: u64, hits_until: u64) -> String {
    if is_application(n) {
        let xml = body::application(&format!("narrow{}", n / STEP), Some(RIGHT));
        return post(host, "/m2m/applications", &xml);
    }
    let application = if n.is_multiple_of(2) { WIDE.to_owned() } else { format!("narrow{}", n / STEP) };
    let mut strings = vec![format!("group{}", n % 1_000)];
    strings.extend(
        [FEW, MANY].iter().filter(|hit| n < hits_until && hit.is_at(n)).map(|hit| hit.text.to_owned()),
    );
    post(host, &format!("/m2m/applications/{application}/containers"), &container(&format!("c{n}"), &strings))
}

fn container(id: &str, strings: &[String]) -> String {
    let strings: String =
        strings.iter().map(|text| format!("<m2m:searchString>{text}</m2m:searchString>")).collect();
    let end = "</m2m:container>";
    body::container(id, Some(RIGHT), None)
        .replace(end, &format!("<m2m:searchStrings>{strings}</m2m:searchStrings>{end}"))
}

fn post(host: &str, path: &str, xml: &str) -> String {
    let length = xml.len();
    format!(
        "POST {path} HTTP/1.1\r\nhost: {host}\r\nfrom: {OWNER}\r\ncontent-type: application/xml\r\ncontent-length: {length}\r\n\r\n{xml}"
    )
}

/// Creates the resources with these numbers, applications first.
async fn fill(edge: &str, numbers: std::ops::Range<u64>, hits_until: u64) -> Result<(), String> {
    for applications in [true, false] {
        let next = Cell::new(numbers.start);
        let mut filling: FuturesUnordered<_> = (0..FILLING)
            .map(|_| async {
                let mut connection = None;
                loop {
                    let n = next.get();
                    if n >= numbers.end {
                        return Ok::<_, String>(());
                    }
                    next.set(n + 1);
                    if is_application(n) == applications {
                        create_resource(edge, &mut connection, &creation(edge, n, hits_until)).await?;
                    }
                }
            })
            .collect();
        while let Some(ended) = filling.next().await {
            ended?;
        }
    }
    Ok(())
}

/// Retries a create until it succeeds, because a shard may be busy or briefly without a leader.
async fn create_resource(
    edge: &str,
    connection: &mut Option<Connection>,
    request: &str,
) -> Result<(), String> {
    let mut last = String::new();
    for _ in 0..TRIES {
        match exchange(edge, connection, request.as_bytes()).await {
            Ok((201 | 409, _)) => return Ok(()),
            Ok((status, body)) => last = format!("{status} {body}"),
            Err(why) => last = why,
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err(format!("{}: {last}", request.lines().next().unwrap_or_default()))
}

async fn exchange(
    edge: &str,
    idle_connection: &mut Option<Connection>,
    request: &[u8],
) -> Result<(u16, String), String> {
    let mut connection = match idle_connection.take() {
        Some(connection) => connection,
        None => Connection::open(edge, TIMEOUT).await.map_err(|e| e.to_string())?,
    };
    let reply = tokio::time::timeout(TIMEOUT, connection.send(request, false)).await;
    let reply = reply.map_err(|_| "response timeout".to_owned())?.map_err(|e| e.to_string())?;
    let response = (reply.status, String::from_utf8_lossy(reply.body).into_owned());
    if connection.is_open() {
        *idle_connection = Some(connection);
    }
    Ok(response)
}

/// Repeats a request and checks the response.
struct QueryWorker {
    edge: String,
    connection: Option<Connection>,
    request: Vec<u8>,
    expected: String,
}

impl Worker for QueryWorker {
    async fn step(&mut self) -> Result<(), String> {
        let (status, body) = exchange(&self.edge, &mut self.connection, &self.request).await?;
        if status == 200 && body.contains(&self.expected) { Ok(()) } else { Err(format!("{status} {body}")) }
    }
}

/// Alternately measures discoveries with few and with many results, and a RETRIEVE as a baseline for the machine's
/// speed.
async fn measure_queries(
    edge: &str,
    resources: u64,
    first: u64,
    processes: &ObservedProcesses,
    duration: Duration,
) -> Result<(SizeMeasurements, Vec<Row>), String> {
    let discovery = |hit: SearchTerm| {
        let target = format!("/m2m/discovery?searchString={}", hit.text);
        (hit.text, target, format!("matchSize>{}<", hit.count(first)))
    };
    let one = format!("/m2m/applications/{WIDE}/containers/c0");
    let questions = [discovery(FEW), discovery(MANY), ("retrieve", one, "searchStrings".to_owned())];
    let mut rows = Vec::new();
    let mut p50 = questions.each_ref().map(|(name, ..)| (*name, 0.0));
    for _ in 0..ROUNDS {
        for (at, (name, target, expected)) in questions.iter().enumerate() {
            let request = format!(
                "GET {target} HTTP/1.1\r\nhost: {edge}\r\nfrom: {OWNER}\r\naccept: application/xml\r\n\r\n"
            );
            let asker = || QueryWorker {
                edge: edge.to_owned(),
                connection: None,
                request: request.clone().into_bytes(),
                expected: expected.clone(),
            };
            let mut askers: Vec<QueryWorker> = (0..QUERY_CONNECTIONS).map(|_| asker()).collect();
            let (row, measurement) =
                error_free_row(&format!("{name}, {resources} resources"), &mut askers, processes, duration)
                    .await?;
            p50[at].1 += measurement.quantile_ms(0.5) / ROUNDS as f64;
            rows.push(row);
        }
    }
    Ok((SizeMeasurements { resources, p50: p50.to_vec() }, rows))
}

/// Alternately measures creates in the large collection and in an initially empty one.
async fn create(
    edge: &str,
    resources: u64,
    processes: &ObservedProcesses,
    duration: Duration,
) -> Result<Vec<Row>, String> {
    let mut rows = Vec::new();
    for round in 0..ROUNDS {
        for large in [true, false] {
            let application = if large { WIDE.to_owned() } else { format!("empty-{resources}-{round}") };
            if !large {
                let request = post(edge, "/m2m/applications", &body::application(&application, Some(RIGHT)));
                create_resource(edge, &mut None, &request).await?;
            }
            let next = Rc::new(Cell::new(0));
            let path = format!("/m2m/applications/{application}/containers");
            let creator = || Creator {
                edge: edge.to_owned(),
                connection: None,
                path: path.clone(),
                run: format!("{resources}-{round}"),
                next: Rc::clone(&next),
            };
            let mut creators: Vec<Creator> = (0..QUERY_CONNECTIONS).map(|_| creator()).collect();
            let what = format!("create, {} members", if large { resources / 2 } else { 0 });
            rows.push(error_free_row(&what, &mut creators, processes, duration).await?.0);
        }
    }
    Ok(rows)
}

struct Creator {
    edge: String,
    connection: Option<Connection>,
    path: String,
    run: String,
    next: Rc<Cell<u64>>,
}

impl Worker for Creator {
    async fn step(&mut self) -> Result<(), String> {
        let n = self.next.replace(self.next.get() + 1);
        let request = post(&self.edge, &self.path, &container(&format!("new-{}-{n}", self.run), &[]));
        match exchange(&self.edge, &mut self.connection, request.as_bytes()).await? {
            (201, _) => Ok(()),
            (status, body) => Err(format!("{status} {body}")),
        }
    }
}

/// Measures a row in which every request must succeed.
async fn error_free_row<W: Worker>(
    what: &str,
    workers: &mut [W],
    processes: &ObservedProcesses,
    duration: Duration,
) -> Result<(Row, Measurement), String> {
    let (row, measurement) = row(what, workers, processes, duration).await?;
    match measurement.errors.first_key_value() {
        Some((why, count)) => Err(format!("{what}: {count} requests failed: {why}")),
        None => Ok((row, measurement)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_fill_has_ten_and_a_hundred_matches_in_small_applications() {
        assert_eq!((FEW.count(20_000), MANY.count(20_000)), (10, 100));
        for n in (0..20_000).filter(|n| FEW.is_at(*n) || MANY.is_at(*n)) {
            let request = creation("h", n, 20_000);
            assert!(request.starts_with(&format!("POST /m2m/applications/narrow{}/containers ", n / STEP)));
            assert!(request.contains("searchString>ten<") || request.contains("searchString>hundred<"));
            assert!(!creation("h", n, 0).contains("hundred"));
        }
        assert_eq!((0..20_000).filter(|n| is_application(*n)).count(), 100);
    }
}
