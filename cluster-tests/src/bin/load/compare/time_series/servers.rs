//! Starts Banyan and InfluxDB, and sends each the same writes and queries in its own syntax.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use banyan_model::Timestamp;
use banyan_net::percent;
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::influxdb::InfluxDb;
use cluster_tests::process::cpu_time;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{START_MS, text};
use crate::disk::allocated;

const CONNECTIONS: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(300);

/// The values of one request, with their times in milliseconds.
pub(super) struct Batch {
    pub(super) source: String,
    pub(super) name: &'static str,
    pub(super) values: Vec<(i64, f64)>,
}

impl Batch {
    /// Returns the values as line protocol, with times in milliseconds.
    pub(super) fn lines(&self) -> String {
        let Batch { source, name, values } = self;
        let lines: Vec<String> = values
            .iter()
            .map(|(time, value)| format!("{name},source={source} value={value} {time}\n"))
            .collect();
        lines.concat()
    }
}

#[derive(Clone, Copy)]
pub(super) enum Question {
    HourlyMeans,
    Newest,
    HourlySums,
    DailySums,
    /// The hourly means of a sensor's field `f3`.
    OneField,
    /// The hourly means of the meter `m0`, in InfluxQL on both servers.
    OneMeter,
}

pub(super) enum Server {
    Banyan(Box<Cluster>),
    InfluxDb(InfluxDb),
}

impl Server {
    pub(super) async fn banyan(dir: &Path, shards: u64) -> Server {
        Server::cluster(Config { shards, ..Config::single() }, dir).await
    }

    pub(super) async fn cluster(config: Config, dir: &Path) -> Server {
        let config = Config { folder: Some(dir.to_owned()), log: "warn".to_owned(), ..config };
        Server::Banyan(Box::new(Cluster::start(binaries::build(), config).await))
    }

    pub(super) async fn influxdb(dir: &Path) -> Result<Server, String> {
        InfluxDb::start(dir).await.map(Server::InfluxDb)
    }

    pub(super) fn name(&self) -> &'static str {
        if let Server::Banyan(_) = self { "Banyan" } else { "InfluxDB" }
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        match self {
            Server::Banyan(cluster) => cluster.pids(),
            Server::InfluxDb(InfluxDb { process, .. }) => vec![process.id()],
        }
    }

    pub(super) fn cpu(&self) -> Result<Duration, String> {
        self.pids().into_iter().map(cpu_time).sum::<io::Result<_>>().map_err(text)
    }

    /// Returns the size of the stored data, without the log that each server trims by itself.
    pub(super) fn disk_bytes(&self) -> Result<u64, String> {
        match self {
            Server::Banyan(cluster) => allocated(&cluster.data(0).join("state")),
            Server::InfluxDb(InfluxDb { data, .. }) => allocated(data),
        }
        .map_err(text)
    }

    /// Creates what the server needs before it accepts values from these sources.
    pub(super) async fn prepare(&self, sources: &[String]) -> Result<(), String> {
        let Server::Banyan(_) = self else { return Ok(()) };
        let applications = sources.iter().map(|name| {
            ("/m2m/applications".to_owned(), json!({"application": {"appId": name}}).to_string())
        });
        self.post_all(applications).await?;
        let container = json!({"container": {"id": "values"}}).to_string();
        self.post_all(
            sources.iter().map(|name| (format!("/m2m/applications/{name}/containers"), container.clone())),
        )
        .await
    }

    pub(super) async fn write(&self, batches: impl Iterator<Item = Batch>) -> Result<(), String> {
        let request = |batch: Batch| match self {
            Server::Banyan(_) => {
                let Batch { source, name, values } = batch;
                let rows: Vec<String> =
                    values.iter().map(|(time, value)| format!("{},{value}\n", Timestamp(*time))).collect();
                (
                    format!("/m2m/applications/{source}/containers/values/readings"),
                    format!("time,{name}\n{}", rows.concat()),
                )
            }
            Server::InfluxDb(_) => ("/write?db=load&precision=ms".to_owned(), batch.lines()),
        };
        self.post_all(batches.map(request)).await
    }

    /// Returns the database for line protocol with the tag `source`.
    pub(super) fn fleet_database(&self) -> &'static str {
        if let Server::Banyan(_) = self { "fleet/%7Bsource%7D" } else { "load" }
    }

    /// Writes line protocol in order, with this many lines in a request.
    pub(super) async fn write_lines(
        &self,
        database: &str,
        mut lines: impl Iterator<Item = String>,
        count: usize,
    ) -> Result<(), String> {
        let bodies = std::iter::from_fn(|| {
            Some(lines.by_ref().take(count).collect::<String>()).filter(|body| !body.is_empty())
        });
        self.post_in_order(bodies.map(|body| (format!("/write?db={database}&precision=ms"), body))).await
    }

    pub(super) async fn post_in_order(
        &self,
        requests: impl Iterator<Item = (String, String)>,
    ) -> Result<(), String> {
        let mut client = self.client();
        for (path, body) in requests {
            send(&mut client, "POST", &path, &body).await?;
        }
        Ok(())
    }

    /// Returns the value of each row, by its source or its time in milliseconds.
    pub(super) async fn ask(&self, question: Question) -> Result<BTreeMap<String, f64>, String> {
        let get = async |path: &str| {
            serde_json::from_str::<Value>(&send(&mut self.client(), "GET", path, "").await?).map_err(text)
        };
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        if matches!(self, Server::Banyan(_)) && !matches!(question, Question::OneMeter) {
            let (path, column) = match question {
                Question::DailySums => {
                    ("/m2m/readings?since=2026-01-01&every=1d&columns=sum&combine=sum", "sum")
                }
                Question::OneField | Question::OneMeter => {
                    ("/m2m/applications/sensor/containers/values/readings?every=1h&name=f3", "mean")
                }
                Question::HourlyMeans => {
                    ("/m2m/applications/sensor/containers/values/readings?every=1h", "mean")
                }
                Question::Newest => ("/m2m/readings?newest=1&since=2026-01-01", "value"),
                Question::HourlySums => {
                    ("/m2m/readings?since=2026-01-01&every=1h&columns=sum&combine=sum", "sum")
                }
            };
            let key = |row: &Value| match question {
                Question::Newest => string(&row["container"]).replace("/values", ""),
                _ => Timestamp::parse(&string(&row["time"])).unwrap_or_default().0.to_string(),
            };
            return Ok(list(&get(path).await?)
                .iter()
                .filter_map(|row| Some((key(row), row[column].as_f64()?)))
                .collect());
        }
        let period = format!("time >= {START_MS}ms and time < {START_MS}ms");
        let database = if let Question::OneMeter = question { self.fleet_database() } else { "load" };
        let query = match question {
            Question::DailySums => {
                format!("select sum(value) from energy where {period} + 7w group by time(1d) fill(none)")
            }
            Question::OneField => {
                format!("select mean(f3) from sensor where {period} + 1w group by time(1h) fill(none)")
            }
            Question::OneMeter => {
                format!(
                    "select mean(value) from energy where source = 'm0' and {period} + 1w group by time(1h) fill(none)"
                )
            }
            Question::HourlyMeans => format!(
                "select mean(value) from temperature where time < {START_MS}ms group by time(1h) fill(none)"
            ),
            Question::Newest => "select last(value) from energy group by source".to_owned(),
            Question::HourlySums => {
                format!("select sum(value) from energy where {period} + 1w group by time(1h) fill(none)")
            }
        };
        let response =
            get(&format!("/query?db={database}&epoch=ms&q={}", percent::encode(&query).replace('+', "%2B")))
                .await?;
        let mut rows = BTreeMap::new();
        for series in list(&response["results"][0]["series"]) {
            let key = |row: &Value| series["tags"].get("source").map_or_else(|| row[0].to_string(), string);
            rows.extend(list(&series["values"]).iter().filter_map(|row| Some((key(row), row[1].as_f64()?))));
        }
        Ok(rows)
    }

    async fn post_all(&self, requests: impl Iterator<Item = (String, String)>) -> Result<(), String> {
        let requests = Mutex::new(requests);
        let next = || requests.lock().next();
        let connection = async |_| {
            let mut client = self.client();
            while let Some((path, body)) = next() {
                send(&mut client, "POST", &path, &body).await?;
            }
            Ok::<(), String>(())
        };
        try_join_all((0..CONNECTIONS).map(connection)).await.map(drop)
    }

    pub(super) fn client(&self) -> Device {
        match self {
            Server::Banyan(cluster) => cluster.device("/m2m"),
            Server::InfluxDb(InfluxDb { address, .. }) => Device::new([address], ""),
        }
        .with_timeout(TIMEOUT)
    }
}

pub(super) async fn send(
    client: &mut Device,
    method: &str,
    path: &str,
    body: &str,
) -> Result<String, String> {
    let media_type = if body.starts_with('{') { "application/json" } else { "text/csv" };
    let reply =
        client.request(method, path, &[("content-type", media_type)], body.as_bytes()).await.map_err(text)?;
    if reply.status < 300 {
        Ok(reply.text().to_owned())
    } else {
        Err(format!("{path}: {} {}", reply.status, reply.text()))
    }
}
