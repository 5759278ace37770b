//! Many gateways in one process, each behaving like a GSCL behind NAT. A gateway opens a service connection over
//! TLS-PSK with its Kmr, registers its SCL, polls a communicationChannel over a second connection secured with Kmc, and
//! refreshes its registration periodically.
//!
//! The results are registrations per second, the duration of each step, and the resources that a registered gateway
//! uses on the edges.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use banyan_model::Uri;
use banyan_net::{
    mid::{ConnectorConfig, PskConnector},
    session::Key,
};
use banyan_proto::v1::{self, admin_client::AdminClient};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use futures_util::StreamExt;
use futures_util::stream;
use hdrhistogram::Histogram;
use rand::RngExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_openssl::SslStream;

use crate::observe::ObservedProcesses;
use cluster_tests::body;
use cluster_tests::http::Connection;

/// Timeout for a registration or a refresh.
const STEP_MAX: Duration = Duration::from_secs(20);

/// Options of `load gateways`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Addresses of the edges' `mid.listen_psk`; gateways are spread over them.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:8445")]
    edges: Vec<String>,
    /// File with the gateways' root keys, written by `load gateway-keys`.
    #[arg(long)]
    keys: PathBuf,
    /// gRPC address of a node without TLS, into which the keys are imported first.
    #[arg(long)]
    import: Option<String>,
    /// Number of concurrent registrations.
    #[arg(long, default_value_t = 32)]
    at_once: usize,
    /// Seconds for which all gateways stay registered.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Seconds between refreshes of a registration.
    #[arg(long, default_value_t = 30)]
    refresh: u64,
    /// Process ids of the edges, whose CPU time and memory are reported.
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,
}

/// Options of `load gateway-keys`.
#[derive(clap::Args)]
pub(crate) struct KeyOptions {
    /// Number of keys.
    #[arg(long, default_value_t = 2_000)]
    count: usize,
    /// Output file. The keys are written in plain text, so use them only for tests.
    file: PathBuf,
}

pub(super) fn read(file: &Path) -> Result<Vec<GatewayKey>, String> {
    let failed = |why: String| format!("{}: {why}", file.display());
    let text = fs::read_to_string(file).map_err(|error| failed(error.to_string()))?;
    let gateway = |line| serde_json::from_str(line).map_err(|error| failed(error.to_string()));
    text.lines().map(gateway).collect()
}

/// Writes random root keys in the format that `banyan ctl keys seal` reads.
///
/// # Errors
/// The file cannot be written.
pub(crate) fn make_keys(options: &KeyOptions) -> Result<(), String> {
    let mut lines = String::new();
    for number in 0..options.count {
        let mut random = rand::rng();
        let (node, key): ([u8; 16], [u8; 32]) = (random.random(), random.random());
        let line = serde_json::json!({
            "node": HEXLOWER.encode(&node), "index": 1, "kmr": HEXLOWER.encode(&key), "scl_id": format!("gw-{number:05}"),
        });
        lines.push_str(&format!("{line}\n"));
    }
    fs::write(&options.file, lines).map_err(|error| format!("{}: {error}", options.file.display()))
}

/// One gateway's entry in the key file.
#[derive(Clone, serde::Deserialize)]
pub(super) struct GatewayKey {
    pub(super) node: String,
    pub(super) index: u32,
    pub(super) kmr: String,
    scl_id: String,
}

pub(super) type Channel = Connection<SslStream<TcpStream>>;

/// Operation counts over all gateways.
#[derive(Default)]
struct Tally {
    refreshes: AtomicU64,
    polls: AtomicU64,
    lost_gateways: AtomicU64,
}

/// Registers all gateways, keeps them registered for a while, and prints the results.
///
/// # Errors
/// The keys cannot be read, or a gateway fails to register.
pub(crate) async fn run(options: Options) -> Result<(), String> {
    let gateways = read(&options.keys)?;
    if let Some(node) = &options.import {
        import(node, &gateways).await?;
    }
    let offers = ConnectorConfig { suites: Vec::new(), ..ConnectorConfig::default() };
    let connector = Arc::new(PskConnector::new(&offers).map_err(|error| error.to_string())?);
    let processes = ObservedProcesses { pids: options.pids.clone(), admins: Vec::new() };
    let before = processes.sample().await.map_err(|e| e.to_string())?;

    let start = Instant::now();
    let tally = Arc::new(Tally::default());
    // Each gateway starts polling as soon as it is registered, because an edge closes new connections that stay idle.
    let mut lives = JoinSet::new();
    let mut steps = Histogram::<u64>::new_with_bounds(1, 60_000_000, 3).expect("constant bounds are valid");
    let mut registering = stream::iter(gateways.iter().enumerate().map(|(number, gateway)| {
        let edge = options.edges[number % options.edges.len()].clone();
        register(Arc::clone(&connector), edge, gateway.clone())
    }))
    .buffer_unordered(options.at_once);
    while let Some(one) = registering.next().await {
        let (gateway, took) = one?;
        steps.saturating_record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        lives.spawn(gateway.live(Duration::from_secs(options.refresh), Arc::clone(&tally)));
    }
    drop(registering);
    let took = start.elapsed();
    // Memory from the handshakes is freed after a short delay.
    sleep(Duration::from_secs(2)).await;
    let registered = processes.sample().await.map_err(|e| e.to_string())?;
    let count = lives.len();
    let millis = |quantile| steps.value_at_quantile(quantile) as f64 / 1_000.0;
    println!(
        "{count} gateways registered in {:.1} s: {:.0} per second at concurrency {}; p50 {:.1} ms, p99 {:.1} ms each \
         (2 handshakes, 4 requests)",
        took.as_secs_f64(),
        count as f64 / took.as_secs_f64(),
        options.at_once,
        millis(0.5),
        millis(0.99),
    );
    if !options.pids.is_empty() {
        let growth = registered.resident_bytes.saturating_sub(before.resident_bytes);
        let cpu = processes.usage(&before, &registered).cpu.unwrap_or_default();
        println!(
            "edges: {:.1} MiB more, {:.1} KiB for each of {} sessions; {:.2} ms CPU per gateway",
            growth as f64 / f64::from(1 << 20),
            growth as f64 / 1024.0 / (2 * count) as f64,
            2 * count,
            cpu.as_secs_f64() * 1e3 / count as f64,
        );
    }

    sleep(Duration::from_secs(options.seconds)).await;
    let after = processes.sample().await.map_err(|e| e.to_string())?;
    lives.shutdown().await;
    println!(
        "{} s with all gateways registered: {} refreshes, {} polls completed, {} gateways lost",
        options.seconds,
        tally.refreshes.load(Ordering::Relaxed),
        tally.polls.load(Ordering::Relaxed),
        tally.lost_gateways.load(Ordering::Relaxed),
    );
    if !options.pids.is_empty() {
        let cpu = processes.usage(&registered, &after).cpu.unwrap_or_default();
        println!(
            "edges during that time: {:.1}% of a core, {:.1} MiB resident",
            100.0 * cpu.as_secs_f64() / options.seconds as f64,
            after.resident_bytes as f64 / f64::from(1 << 20),
        );
    }
    match tally.lost_gateways.load(Ordering::Relaxed) {
        0 => Ok(()),
        lost => Err(format!("{lost} gateways were lost")),
    }
}

/// Imports the gateways' keys into the cluster.
async fn import(node: &str, gateways: &[GatewayKey]) -> Result<(), String> {
    let client = AdminClient::connect(format!("http://{node}")).await;
    let mut admin = client.map_err(|e| format!("{node}: {e}"))?;
    for some in gateways.chunks(200) {
        let keys = some.iter().map(|gateway| {
            Some(v1::ProvisionedKey {
                node: decode_hex(&gateway.node)?.into(),
                index: gateway.index,
                kmr: decode_hex(&gateway.kmr)?.into(),
                scl_id: Some(gateway.scl_id.clone()),
                ..Default::default()
            })
        });
        let keys = keys
            .collect::<Option<_>>()
            .ok_or("the key file contains a node id or Kmr that is not valid hexadecimal")?;
        let import = v1::ImportKeys { keys, source: "load".to_owned() };
        let question = v1::KeysQuestion { kind: Some(v1::keys_question::Kind::Import(import)) };
        let response = admin.keys(question).await.map_err(|e| format!("{node}: {e}"))?.into_inner();
        match response.kind {
            Some(v1::keys_answer::Kind::Imported(imported)) => {
                if let Some(why) = imported.refused.iter().find(|why| !why.is_empty()) {
                    return Err(format!("{node}: a key was rejected: {why}"));
                }
            }
            other => return Err(format!("{node}: {other:?}")),
        }
    }
    Ok(())
}

/// A registered gateway with a channel to poll.
struct RegisteredGateway {
    scl: String,
    requests: Channel,
    polls: Channel,
    poll: Vec<u8>,
}

async fn register(
    connector: Arc<PskConnector>,
    edge: String,
    gateway: GatewayKey,
) -> Result<(RegisteredGateway, Duration), String> {
    let start = Instant::now();
    let scl = gateway.scl_id.clone();
    let result = timeout(STEP_MAX, begin(connector, edge, gateway)).await;
    let result = result.unwrap_or_else(|_| Err(format!("registration timed out after {STEP_MAX:?}")));
    Ok((result.map_err(|why| format!("{scl}: {why}"))?, start.elapsed()))
}

async fn begin(
    connector: Arc<PskConnector>,
    edge: String,
    gateway: GatewayKey,
) -> Result<RegisteredGateway, String> {
    let GatewayKey { node, index, kmr, scl_id: scl } = gateway;
    let kmr = key(&kmr).ok_or("kmr: expected 64 hexadecimal digits")?;
    let identity = format!("kmr/{node}/{index}@mas.example.com");
    let (mut requests, kmc) = channel(&connector, &edge, &identity, &kmr).await?;
    let response =
        send_expecting(&mut requests, &request("POST", &edge, "/m2m/connection", ""), &[200]).await?;
    let of =
        |name| body::element(&response, name).map(str::to_owned).ok_or(format!("the response has no {name}"));
    let connection = of("securityConnectionId")?;
    let kmc_index = of("securityKmcIndex")?;
    let connection: u64 = connection.parse().map_err(|_| "securityConnectionId: not a valid number")?;

    let scl_body = body::scl(&scl, &format!("http://{scl}.example.net/m2m"));
    send_expecting(&mut requests, &request("POST", &edge, "/m2m/scls", &scl_body), &[201, 409]).await?;
    let channel_body = r#"<m2m:communicationChannel xmlns:m2m="http://uri.etsi.org/m2m" m2m:id="poll"><m2m:channelType>LONG_POLLING</m2m:channelType></m2m:communicationChannel>"#;
    let channels = format!("/m2m/scls/{scl}/communicationChannels");
    send_expecting(&mut requests, &request("POST", &edge, &channels, channel_body), &[201, 409]).await?;
    let description =
        send_expecting(&mut requests, &request("GET", &edge, &format!("{channels}/poll"), ""), &[200])
            .await?;
    let poll = body::element(&description, "longPollingURI")
        .ok_or("the communicationChannel has no longPollingURI")?;
    let poll = Uri::parse(poll).ok_or("longPollingURI is not absolute")?;
    let poll = request("GET", &edge, poll.path, "");

    let identity = format!("kmc/{connection:016x}/{kmc_index}@nscl.example.com");
    let (polls, _) = channel(&connector, &edge, &identity, &kmc).await?;
    Ok(RegisteredGateway { scl, requests, polls, poll })
}

impl RegisteredGateway {
    /// Polls and refreshes until the future is dropped or a request fails.
    async fn live(self, refresh: Duration, tally: Arc<Tally>) {
        let RegisteredGateway { scl, requests, polls, poll } = self;
        let refreshing = keep_registered(scl.clone(), requests, refresh, &tally);
        let polling = keep_polling(polls, &poll, &tally);
        let why = tokio::select! {
            why = refreshing => why,
            why = polling => why,
        };
        tally.lost_gateways.fetch_add(1, Ordering::Relaxed);
        eprintln!("gateway {scl} was lost: {why}");
    }
}

async fn keep_registered(scl: String, mut requests: Channel, refresh: Duration, tally: &Tally) -> String {
    let update = r#"<m2m:scl xmlns:m2m="http://uri.etsi.org/m2m"><m2m:mgmtProtocolType>OMA_DM</m2m:mgmtProtocolType></m2m:scl>"#;
    let update = request("PUT", "edge", &format!("/m2m/scls/{scl}"), update);
    // Spread the refreshes.
    sleep(refresh.mul_f64(rand::random_range(0.0..1.0))).await;
    loop {
        match timeout(STEP_MAX, send_expecting(&mut requests, &update, &[200, 204])).await {
            Ok(Ok(_)) => tally.refreshes.fetch_add(1, Ordering::Relaxed),
            Ok(Err(why)) => return why,
            Err(_) => return "refresh timed out".to_owned(),
        };
        sleep(refresh).await;
    }
}

async fn keep_polling(mut polls: Channel, poll: &[u8], tally: &Tally) -> String {
    loop {
        match send_expecting(&mut polls, poll, &[200, 204, 408]).await {
            Ok(_) => tally.polls.fetch_add(1, Ordering::Relaxed),
            Err(why) => return why,
        };
    }
}

pub(super) async fn channel(
    connector: &PskConnector,
    edge: &str,
    identity: &str,
    key: &Key,
) -> Result<(Channel, Key), String> {
    let socket = TcpStream::connect(edge).await.map_err(|e| format!("{edge}: {e}"))?;
    socket.set_nodelay(true).map_err(|e| e.to_string())?;
    let result = connector.connect(socket, identity.as_bytes(), key).await;
    let (stream, exported) = result.map_err(|e| format!("handshake as {identity}: {e}"))?;
    Ok((Connection::over(stream), exported))
}

/// Returns the body of the response if its status is one of `expected`.
async fn send_expecting(channel: &mut Channel, request: &[u8], expected: &[u16]) -> Result<String, String> {
    let response = channel.send(request, false).await.map_err(|e| e.to_string())?;
    let status = response.status;
    let text = String::from_utf8_lossy(response.body).into_owned();
    expected.contains(&status).then_some(text.clone()).ok_or_else(|| {
        let line = request.split(|byte| *byte == b'\r').next().unwrap_or_default();
        format!("{}: {status} {text}", String::from_utf8_lossy(line))
    })
}

fn request(method: &str, host: &str, path: &str, xml: &str) -> Vec<u8> {
    format!(
        "{method} {path} HTTP/1.1\r\nhost: {host}\r\naccept: application/xml\r\ncontent-type: application/xml\r\ncontent-length: {}\r\n\r\n{xml}",
        xml.len()
    )
    .into_bytes()
}

pub(super) fn key(hex: &str) -> Option<Key> {
    Key::from_slice(&decode_hex(hex)?)
}

fn decode_hex(hex: &str) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(hex.as_bytes()).ok()
}
