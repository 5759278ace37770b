//! A fleet of meters that each send one value per round, so that no cache helps (docs/load.md).
//!
//! Each meter is an application with one container. The meters report in a fixed order, which their slots make random.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use banyan_model::Timestamp;
use banyan_net::tls::ClientConfig;
use base64::{Engine, prelude::BASE64_STANDARD};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

use crate::http::Connection;
use crate::mqtt::Publisher;

const CONNECTIONS: usize = 64;
/// A meter follows Retry-After for this long, which counts as latency.
const RETRY_PERIOD: Duration = Duration::from_secs(10);
/// 2026-01-05T00:00:00Z, and the time between two rounds.
const START_MS: i64 = 1_767_571_200_000;
const ROUND_MS: i64 = 900_000;

/// The result of an operation that any failed request or wrong value fails.
pub type Fallible<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// How the meters reach the server.
pub enum Protocol {
    /// Plain HTTP to an open edge.
    Http,
    /// HTTPS with the passwords of [`Fleet::device_file`], and the administrator's token for the check.
    Https(Arc<ClientConfig>, String),
    /// MQTT with QoS 1 to this address of an open edge.
    Mqtt(String),
    /// The line protocol, to InfluxDB's database `load`.
    InfluxDb,
}

/// The meters, and their server.
pub struct Fleet {
    /// The number of meters.
    pub devices: u64,
    /// The server's address for HTTP.
    pub address: String,
    /// The protocol of the values.
    pub protocol: Protocol,
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}
type Http = Connection<Box<dyn Stream>>;

impl Fleet {
    /// Returns the meters' credentials for `banyan ctl device import`.
    pub fn device_file(&self) -> String {
        let lines = (0..self.devices).map(|device| format!("m{device},{}\n", password(device)));
        ["name,password\n".to_owned()].into_iter().chain(lines).collect()
    }

    /// Lets each meter register and create its container, with an attribute that limits it.
    ///
    /// # Errors
    /// A request fails.
    pub async fn register(&self, limit: Option<(&str, Value)>) -> Fallible<()> {
        if matches!(self.protocol, Protocol::InfluxDb) {
            return Ok(());
        }
        let mut container = json!({"container": {"id": "values"}});
        if let Some((attribute, value)) = limit {
            container["container"][attribute] = value;
        }
        let container = container.to_string();
        let register = async |http: &mut Http, device| {
            let application = json!({"application": {"appId": format!("m{device}")}}).to_string();
            self.send(http, Some(device), "POST /m2m/applications", &application).await?;
            let line = format!("POST /m2m/applications/m{device}/containers");
            self.send(http, Some(device), &line, &container).await.map(drop)
        };
        concurrently(0..self.devices, async || self.connect().await, register).await.map(drop)
    }

    /// Sends the values of some rounds, and returns their latencies.
    ///
    /// # Errors
    /// A value is not acknowledged.
    pub async fn report(&self, rounds: Range<u64>) -> Fallible<Vec<Duration>> {
        let turns = rounds.start * self.devices..rounds.end * self.devices;
        if let Protocol::Mqtt(address) = &self.protocol {
            let connect = async || Ok(Publisher::connect(address, "").await?);
            let publish = async |publisher: &mut Publisher, turn| {
                Ok(publisher
                    .publish(&format!("m{}/values", turn % self.devices), &self.payload(turn))
                    .await?)
            };
            return concurrently(turns, connect, publish).await;
        }
        let post = async |http: &mut Http, turn| {
            let device = turn % self.devices;
            let line = match self.protocol {
                Protocol::InfluxDb => "POST /write?db=load&precision=ms".to_owned(),
                _ => format!("POST /m2m/applications/m{device}/containers/values/readings"),
            };
            self.send(http, Some(device), &line, &self.payload(turn)).await.map(drop)
        };
        concurrently(turns, async || self.connect().await, post).await
    }

    /// Queries the sum of all values.
    ///
    /// # Errors
    /// The server does not hold exactly the values of these rounds.
    pub async fn check(&self, rounds: Range<u64>) -> Fallible<()> {
        let (line, rows, column) = match self.protocol {
            Protocol::InfluxDb => {
                ("GET /query?db=load&q=select+sum(value)+from+energy", "/results/0/series/0/values", "/1")
            }
            _ => (
                "GET /m2m/readings?name=energy&since=2026-01-01&every=1d&columns=sum&combine=sum",
                "",
                "/sum",
            ),
        };
        let response: Value =
            serde_json::from_slice(&self.send(&mut self.connect().await?, None, line, "").await?)?;
        let rows = response.pointer(rows).and_then(Value::as_array).into_iter().flatten();
        let sum: f64 = rows.filter_map(|row| row.pointer(column)?.as_f64()).sum();
        let sent: u64 =
            (rounds.start * self.devices..rounds.end * self.devices).map(|turn| self.watt_hours(turn)).sum();
        let sent = sent as f64 / 1e3;
        // Each value is at least 1,000.
        if (sum - sent).abs() < 1.0 {
            Ok(())
        } else {
            Err(format!("the sum is {sum} instead of {sent}").into())
        }
    }

    /// Returns a counter that grows by an irregular amount.
    fn watt_hours(&self, turn: u64) -> u64 {
        let noise = u64::from(crc32fast::hash(&turn.wrapping_mul(turn).to_le_bytes()) % 200);
        1_000_000 + turn % self.devices * 977 % 8_000_000 + turn / self.devices * 200 + noise
    }

    fn payload(&self, turn: u64) -> String {
        let time = START_MS + (turn / self.devices).cast_signed() * ROUND_MS;
        let energy = self.watt_hours(turn) as f64 / 1e3;
        match self.protocol {
            Protocol::InfluxDb => format!("energy,source=m{} value={energy} {time}", turn % self.devices),
            _ => format!(r#"{{"time":"{}","energy":{energy}}}"#, Timestamp(time)),
        }
    }

    async fn connect(&self) -> Fallible<Http> {
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        let Protocol::Https(tls, _) = &self.protocol else { return Ok(Http::over(Box::new(stream))) };
        let name = ServerName::from(stream.peer_addr()?.ip());
        Ok(Http::over(Box::new(TlsConnector::from(Arc::clone(tls)).connect(name, stream).await?)))
    }

    /// Sends a request of a meter, or else of the administrator.
    async fn send(&self, http: &mut Http, device: Option<u64>, line: &str, body: &str) -> Fallible<Vec<u8>> {
        let identity = match (&self.protocol, device) {
            (Protocol::Https(_, token), None) => format!("Authorization: Bearer {token}"),
            (Protocol::Https(..), Some(device)) => {
                format!(
                    "Authorization: Basic {}",
                    BASE64_STANDARD.encode(format!("m{device}:{}", password(device)))
                )
            }
            (_, Some(device)) => format!("From: /m2m/applications/m{device}"),
            (_, None) => "From: /m2m".to_owned(),
        };
        let request = format!(
            "{line} HTTP/1.1\r\nHost: {}\r\n{identity}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            self.address,
            body.len()
        );
        let start = Instant::now();
        loop {
            if !http.is_open() {
                *http = self.connect().await?;
            }
            let response = http.send(request.as_bytes(), false).await?;
            match response.header("retry-after").and_then(|seconds| seconds.parse().ok()) {
                _ if response.status < 300 => return Ok(response.body.to_vec()),
                Some(seconds) if start.elapsed() < RETRY_PERIOD => {
                    tokio::time::sleep(Duration::from_secs(seconds)).await
                }
                _ => {
                    return Err(format!(
                        "{line}: {} {}",
                        response.status,
                        String::from_utf8_lossy(response.body)
                    )
                    .into());
                }
            }
        }
    }
}

fn password(device: u64) -> String {
    format!("password-of-meter-{device}")
}

/// Distributes turns among the connections, and returns their durations.
async fn concurrently<C>(
    turns: Range<u64>,
    connect: impl AsyncFn() -> Fallible<C>,
    take_turn: impl AsyncFn(&mut C, u64) -> Fallible<()>,
) -> Fallible<Vec<Duration>> {
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS {
        connections.push(connect().await?);
    }
    let next = AtomicU64::new(turns.start);
    let work = async |mut connection: C| -> Fallible<Vec<Duration>> {
        let mut durations = Vec::new();
        while let Some(turn) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|turn| *turn < turns.end) {
            let start = Instant::now();
            take_turn(&mut connection, turn).await?;
            durations.push(start.elapsed());
        }
        Ok(durations)
    };
    Ok(try_join_all(connections.into_iter().map(work)).await?.concat())
}
