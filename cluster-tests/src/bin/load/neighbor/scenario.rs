//! The loads of the disturbing customer.

use std::ops::Range;
use std::sync::LazyLock;
use std::time::Duration;

use cluster_tests::body;
use cluster_tests::http::Connection;
use cluster_tests::mqtt::QoS;
use cluster_tests::reference::{Installation, TIMEOUT};
use cluster_tests::subscriber::Subscriber;
use futures_util::future::try_join_all;
use rand::distr::{Alphanumeric, SampleString};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use super::customer::{Customer, exchange};
use super::{Fallible, Options};

/// Slightly more than the defaults of `limits.connections_max`, and of `streams_max` and `polls_max`.
const CONNECTIONS: usize = 10_300;
const LONG_REQUESTS: usize = 8_400;
const POLLS_PER_CHANNEL: usize = 4;
const WEBHOOKS: usize = 1_000;
const READINGS: usize = 190_000;
const QUERIES: usize = 8;
const UPLOADS: usize = 4;
const UPLOAD_READINGS: usize = 90_000;
const MESSAGE_READINGS: usize = 10_000;
const WEBSOCKETS: usize = 600;
const LARGE_VALUE_BYTES: usize = 900_000;
const UNREAD_STREAMS: usize = 1_000;
const PUBLISHERS: usize = 128;
/// Enough applications to cover most shards, and the number of containers in each.
const AGING_APPLICATIONS: usize = 32;
const AGING_CONTAINERS: usize = 1_000;
const RETENTION_S: i64 = 3_600;
const INSTANCES: &str = "/containers/c/contentInstances";
const ACCEPT_EVENTS: &str = "Accept: text/event-stream\r\n";
const DELETION_TIMEOUT: Duration = Duration::from_secs(3600);

/// Values that do not compress. They are generated before the measurement, which would otherwise lose a core.
static LARGE_VALUES: LazyLock<[String; 3]> = LazyLock::new(|| {
    std::array::from_fn(|_| Alphanumeric.sample_string(&mut rand::rng(), LARGE_VALUE_BYTES))
});

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Scenario {
    /// Delete a tree of MQTT topics.
    Deletion,
    /// Let the values of many containers expire at the same time, as after an outage.
    Expiry,
    /// Notify a server that never responds.
    Webhooks,
    /// The same with a large value.
    LargeWebhooks,
    /// Fill the HTTP listener with idle connections.
    Connections,
    /// Fill the pool of live streams.
    Streams,
    /// Store large values without readings, which the edge receives and omits for each of many live streams.
    LargeStreams,
    /// Send large values to many live streams that do not read them.
    UnreadStreams,
    /// Fill the pool of long polls.
    Polls,
    /// Repeat queries that each buffer many rows.
    Queries,
    /// Repeat dry runs of large imports, which only the edge parses.
    Uploads,
    /// Publish large batches of readings with timestamps over MQTT.
    Batches,
    /// Send a large message over each of many oneM2M WebSockets.
    Websockets,
}

pub(super) struct Neighbor<'a> {
    pub(super) site: &'a Installation,
    pub(super) options: &'a Options,
    pub(super) customer: &'a Customer,
    pub(super) measured: &'a Customer,
}

impl Neighbor<'_> {
    /// Stores what a scenario needs. For webhooks, returns their server.
    pub(super) async fn prepare(&self, scenario: Scenario) -> Fallible<Option<Subscriber>> {
        LazyLock::force(&LARGE_VALUES);
        match scenario {
            Scenario::Deletion => {
                try_join_all((0..PUBLISHERS).map(|first| self.publish(first))).await?;
            }
            Scenario::Expiry => {
                // Adding a password blocks this thread, so concurrent handshakes would time out.
                let mut customers = Vec::new();
                for number in 0..AGING_APPLICATIONS {
                    customers.push(Customer::register(self.site, &format!("aging{number}")).await?);
                }
                try_join_all(customers.iter().map(|customer| self.store_aging(customer))).await?;
            }
            Scenario::Webhooks | Scenario::LargeWebhooks => {
                let server = Subscriber::start().await;
                let subscriptions = (0..self.scaled(WEBHOOKS)).map(|number| {
                    body::subscription(&format!("s{number}"), &server.contact(&format!("/{number}")))
                });
                let collection = "/containers/c/contentInstances/subscriptions";
                create(self.customer, collection, "application/xml", subscriptions).await?;
                server.respond_after(TIMEOUT);
                return Ok(Some(server));
            }
            Scenario::Polls => {
                let count = self.scaled(LONG_REQUESTS).div_ceil(POLLS_PER_CHANNEL);
                for (customer, count) in [(self.customer, count), (self.measured, 1)] {
                    let channels = (0..count).map(|number| {
                        json!({"notificationChannel": {"id": format!("n{number}"), "channelType": "LONG_POLLING"}}).to_string()
                    });
                    create(customer, "/notificationChannels", "application/json", channels).await?;
                }
            }
            Scenario::Queries => {
                let count = self.scaled(READINGS);
                let files =
                    (0..count).step_by(10_000).map(|first| csv_file(first..count.min(first + 10_000)));
                create(self.customer, "/containers/c/readings", "text/csv", files).await?;
            }
            Scenario::Connections
            | Scenario::Streams
            | Scenario::LargeStreams
            | Scenario::UnreadStreams
            | Scenario::Uploads
            | Scenario::Batches
            | Scenario::Websockets => {}
        }
        Ok(None)
    }

    /// Runs a scenario, and describes what the neighbor has achieved.
    pub(super) async fn disturb(&self, scenario: Scenario) -> Fallible<String> {
        match scenario {
            Scenario::Deletion => self.delete().await,
            Scenario::Expiry => self.expire().await,
            Scenario::Webhooks => self.notify("1".to_owned()).await,
            Scenario::LargeWebhooks => self.notify(LARGE_VALUES[0].clone()).await,
            Scenario::Connections => {
                self.hold(CONNECTIONS, Some(200), |customer, _| customer.get("/containers/c", "")).await
            }
            Scenario::Streams => self.hold(LONG_REQUESTS, Some(200), stream).await,
            Scenario::LargeStreams => self.store_large(stream).await,
            Scenario::UnreadStreams => {
                self.store_large(|customer, _| customer.get(INSTANCES, ACCEPT_EVENTS)).await
            }
            Scenario::Polls => {
                let poll = |customer: &Customer, number| {
                    customer.get(&format!("/notificationChannels/n{}/poll", number / POLLS_PER_CHANNEL), "")
                };
                self.hold(LONG_REQUESTS, None, poll).await
            }
            Scenario::Queries => {
                let statuses = try_join_all((0..QUERIES).map(|_| self.query())).await?.concat();
                let complete = statuses.iter().filter(|status| **status == 200).count();
                Ok(format!("{complete} of {} queries complete", statuses.len()))
            }
            Scenario::Uploads => {
                let file = csv_file(0..self.scaled(UPLOAD_READINGS));
                let request = self.customer.post("/containers/c/readings?dry-run", "text/csv", &file);
                let counts = try_join_all((0..UPLOADS).map(|_| self.upload(&request))).await?;
                Ok(format!("{} files of {} bytes", counts.iter().sum::<usize>(), file.len()))
            }
            Scenario::Batches => {
                let readings = (0..self.scaled(MESSAGE_READINGS))
                    .map(|second| json!({"time": 1_700_000_000 + second, "power": 1}));
                let payload = serde_json::Value::from_iter(readings).to_string();
                let counts =
                    try_join_all((0..UPLOADS).map(|client| self.publish_batches(client, &payload))).await?;
                Ok(format!("{} messages of {} bytes", counts.iter().sum::<usize>(), payload.len()))
            }
            Scenario::Websockets => {
                let frame = large_frame(&self.customer.name);
                let mut sockets = Vec::new();
                for _ in 0..self.scaled(WEBSOCKETS) {
                    sockets.push(timeout(TIMEOUT, self.websocket(&frame)).await??);
                }
                sleep(self.duration()).await;
                Ok(format!("{} open", sockets.len()))
            }
        }
    }

    fn scaled(&self, count: usize) -> usize {
        (count * self.options.percent).div_ceil(100)
    }

    fn duration(&self) -> Duration {
        Duration::from_secs(self.options.seconds)
    }

    async fn publish(&self, first: usize) -> Fallible<()> {
        let mut connection = self.customer.connect_mqtt(&format!("p{first}")).await?;
        for number in (first..self.options.topics).step_by(PUBLISHERS) {
            let topic = format!("tree/g{}/t{number}", number / 1_000);
            for _ in 0..self.options.messages {
                timeout(TIMEOUT, connection.publish(&topic, "21.5", QoS::AtLeastOnce)).await??;
            }
        }
        Ok(())
    }

    async fn delete(&self) -> Fallible<String> {
        let start = Instant::now();
        self.customer.client.delete(&format!("{}/containers/tree", self.customer.path)).await.expect(204);
        while start.elapsed() < DELETION_TIMEOUT {
            sleep(Duration::from_secs(2)).await;
            if self.sum("banyan_pending_deletions").await? == 0.0 {
                let Options { topics, messages, .. } = self.options;
                return Ok(format!(
                    "{topics} topics of {messages} messages in {} s",
                    start.elapsed().as_secs()
                ));
            }
        }
        Err("the deletion did not finish".into())
    }

    /// Creates containers that each have an age limit and one value.
    async fn store_aging(&self, customer: &Customer) -> Fallible<()> {
        let mut connection = Connection::over(customer.connect().await?);
        for number in 0..self.scaled(AGING_CONTAINERS) {
            let container = json!({"container": {"id": format!("c{number}"), "maxInstanceAge": format!("PT{RETENTION_S}S")}});
            for request in [
                customer.post("/containers", "application/json", &container.to_string()),
                customer.post(&format!("/containers/c{number}/contentInstances"), "text/plain", "1"),
            ] {
                timeout(TIMEOUT, exchange(&mut connection, &request, &[201])).await??;
            }
        }
        Ok(())
    }

    /// Advances all clocks past the age limit, and waits until the newest value of each application has expired.
    async fn expire(&self) -> Fallible<String> {
        let containers = self.scaled(AGING_CONTAINERS);
        let administrator = self.site.administrator();
        let start = Instant::now();
        self.site.set_clocks_ahead(2 * RETENTION_S);
        for application in 0..AGING_APPLICATIONS {
            let container = format!("/m2m/applications/aging{application}/containers/c{}", containers - 1);
            loop {
                let reply = administrator.get(&format!("{container}/contentInstances/latest")).await;
                match reply.status {
                    404 => break,
                    200 if start.elapsed() < DELETION_TIMEOUT => sleep(Duration::from_millis(200)).await,
                    200 => return Err("the expiry did not finish".into()),
                    status => return Err(format!("{container}: {status} {}", reply.text()).into()),
                }
            }
        }
        Ok(format!(
            "{} containers in {:.1} s",
            AGING_APPLICATIONS * containers,
            start.elapsed().as_secs_f64()
        ))
    }

    async fn sum(&self, metric: &str) -> Fallible<f64> {
        let mut sum = 0.0;
        for node in &self.site.nodes {
            sum +=
                node.metrics().await.sum(metric).ok_or_else(|| format!("a node does not export {metric}"))?;
        }
        Ok(sum)
    }

    async fn notify(&self, value: String) -> Fallible<String> {
        create(self.customer, INSTANCES, "text/plain", [value]).await?;
        sleep(self.duration()).await;
        Ok(format!("{} queues wait", self.sum("banyan_outbox_queues").await?))
    }

    /// Opens live streams that nobody reads, and stores the large values.
    async fn store_large(&self, stream: fn(&Customer, usize) -> String) -> Fallible<String> {
        let sockets = self.open(UNREAD_STREAMS, stream).await?;
        wait_for_responses(&sockets).await?;
        sleep(Duration::from_secs(2)).await;
        let held = sockets.iter().filter(|socket| is_held(socket, Some(200))).count();
        if held < sockets.len() {
            return Err(format!("only {held} of {} streams have opened", sockets.len()).into());
        }
        create(self.customer, INSTANCES, "text/plain", LARGE_VALUES.clone()).await?;
        sleep(self.duration()).await;
        Ok(format!("{held} streams"))
    }

    /// Sends each request on a connection of its own.
    async fn open(
        &self,
        count: usize,
        request: impl Fn(&Customer, usize) -> String,
    ) -> Fallible<Vec<TcpStream>> {
        let mut sockets = Vec::new();
        let mut ticks = interval(Duration::from_secs(1) / self.options.connect_rate);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for number in 0..self.scaled(count) {
            let mut socket = timeout(TIMEOUT, self.customer.connect()).await??;
            socket.write_all(request(self.customer, number).as_bytes()).await?;
            sockets.push(socket);
            ticks.tick().await;
        }
        Ok(sockets)
    }

    /// Sends requests on connections that stay open, and checks that the measured customer can still do the same. `accepted`
    /// is the status of an accepted request, if it has an immediate response.
    async fn hold(
        &self,
        count: usize,
        accepted: Option<u16>,
        request: impl Fn(&Customer, usize) -> String,
    ) -> Fallible<String> {
        let sockets = self.open(count, &request).await?;
        let mut own = self.measured.connect().await?;
        own.write_all(request(self.measured, 0).as_bytes()).await?;
        sleep(Duration::from_secs(2)).await;
        if !is_held(&own, accepted) {
            return Err("the measured customer got no share of the pool".into());
        }
        if accepted.is_some() {
            wait_for_responses(&sockets).await?;
        }
        let held = sockets.iter().filter(|socket| is_held(socket, accepted)).count();
        sleep(self.duration()).await;
        Ok(format!("{held} of {} held", sockets.len()))
    }

    /// Repeats a query, and returns the statuses.
    async fn query(&self) -> Fallible<Vec<u16>> {
        let query = "/readings?since=2020-01-01&every=1s&combine=sum&format=jsonl";
        self.repeat(async || self.customer.download(query, &[200, 503]).await).await
    }

    /// Repeats an upload, and returns how often it was sent.
    async fn upload(&self, request: &str) -> Fallible<usize> {
        let mut connection = Connection::over(self.customer.connect().await?);
        self.repeat(async || exchange(&mut connection, request, &[200]).await).await.map(|all| all.len())
    }

    /// Repeats an MQTT message, and returns how often it was sent.
    async fn publish_batches(&self, client: usize, payload: &str) -> Fallible<usize> {
        let name = format!("batches{client}");
        let mut connection = self.customer.connect_mqtt(&name).await?;
        self.repeat(async || Ok(connection.publish(&name, payload, QoS::AtLeastOnce).await?))
            .await
            .map(|all| all.len())
    }

    /// Repeats a request for the duration of the scenario, with delays of a second, and returns the outcomes.
    async fn repeat<T>(&self, mut request: impl AsyncFnMut() -> Fallible<T>) -> Fallible<Vec<T>> {
        let start = Instant::now();
        let mut outcomes = Vec::new();
        while start.elapsed() < self.duration() {
            outcomes.push(timeout(TIMEOUT, request()).await??);
            sleep(Duration::from_secs(1)).await;
        }
        Ok(outcomes)
    }

    /// Opens a WebSocket, sends a frame, and waits for the response.
    async fn websocket(&self, frame: &[u8]) -> Fallible<TcpStream> {
        let headers = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                       Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: oneM2M.json\r\n";
        let mut socket = self.customer.connect().await?;
        socket.write_all(self.customer.head("GET /", headers).as_bytes()).await?;
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(socket.read_u8().await?);
        }
        if !head.starts_with(b"HTTP/1.1 101") {
            return Err(String::from_utf8_lossy(&head).into());
        }
        socket.write_all(frame).await?;
        if socket.read_u8().await? == 0x81 { Ok(socket) } else { Err("the edge closed a WebSocket".into()) }
    }
}

/// Returns a file with one reading for each of some seconds.
fn csv_file(seconds: Range<usize>) -> String {
    let rows: String = seconds.map(|second| format!("{},1\n", 1_700_000_000 + second)).collect();
    format!("time,power\n{rows}")
}

/// Returns a WebSocket frame with a large value for a missing container of an application, which keeps the disks small.
fn large_frame(name: &str) -> Vec<u8> {
    let content = json!({"m2m:cin": {"con": "a".repeat(LARGE_VALUE_BYTES)}});
    let to = format!("cse-in/{name}/missing");
    let message =
        json!({"op": 1, "ty": 4, "to": to, "fr": name, "rqi": "1", "rvi": "3", "pc": content}).to_string();
    // A text frame with a 64-bit length and a mask of zeros.
    let length = (message.len() as u64).to_be_bytes();
    [&[0x81, 0xff], &length[..], &[0; 4], message.as_bytes()].concat()
}

fn stream(customer: &Customer, _number: usize) -> String {
    customer.get("/containers/c/readings", ACCEPT_EVENTS)
}

async fn create(
    customer: &Customer,
    collection: &str,
    media: &str,
    bodies: impl IntoIterator<Item = String>,
) -> Fallible<()> {
    let mut connection = Connection::over(customer.connect().await?);
    for body in bodies {
        timeout(TIMEOUT, exchange(&mut connection, &customer.post(collection, media, &body), &[201]))
            .await??;
    }
    Ok(())
}

/// Returns true if a connection is open, and has received a response with this status, or nothing for `None`.
fn is_held(socket: &TcpStream, status: Option<u16>) -> bool {
    let mut received = Vec::with_capacity(4_096);
    loop {
        match socket.try_read_buf(&mut received) {
            Ok(1..) => {}
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => break,
            Ok(0) | Err(_) => return false,
        }
    }
    status.map_or(received.is_empty(), |status| received.starts_with(format!("HTTP/1.1 {status}").as_bytes()))
}

/// Waits until each connection has a response, or is closed.
async fn wait_for_responses(sockets: &[TcpStream]) -> Fallible<()> {
    for socket in sockets {
        timeout(TIMEOUT, socket.readable()).await??;
    }
    Ok(())
}
