//! The device registry: import, search, presence, presets, changes and campaigns over a selector, and the audit log.

mod api;
mod campaigns;
mod commands;
mod enrollment;
mod failures;
mod import;
mod model;
mod presence;
mod presets;
mod scls;
mod secret_values;
mod wide;

use std::io;
use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::cwmp_box;
use cluster_tests::device::{Device, Reply};
use cluster_tests::metrics::Metrics;
use cluster_tests::mqtt::Connection;
use serde_json::Value;

/// Timeout for a test.
const LIMIT: Duration = Duration::from_secs(240);
/// Timeout for a change to become visible. The cluster needs 16 s to notice that an edge has failed.
const TIMEOUT: Duration = Duration::from_secs(45);

/// Two edges that require credentials, and have none in their settings.
fn config(nodes: usize) -> Config {
    Config { nodes, tokens: true, keys: true, mqtt: true, managed_devices: true, ..Config::default() }
}

/// Runs `banyan ctl` with arguments that contain no spaces, on the first node that responds.
async fn try_ctl(cluster: &Cluster, command: &str) -> Result<Value, String> {
    let words: Vec<&str> = ["-o", "json"].into_iter().chain(command.split_whitespace()).collect();
    let mut node = 0;
    while node + 1 < cluster.len() && cluster.status(node).await.is_err() {
        node += 1;
    }
    let output = cluster.ctl(&words, node).await?;
    serde_json::from_str(&output).map_err(|error| format!("{error}: {output}"))
}

async fn ctl(cluster: &Cluster, command: &str) -> Value {
    try_ctl(cluster, command).await.unwrap_or_else(|error| panic!("{command}: {error}"))
}

/// Writes a file with these devices and the passwords from [`password`], and returns the command that imports it.
fn import_command(cluster: &Cluster, protocol: &str, names: &[impl AsRef<str>]) -> String {
    let file = cluster.folder().join(format!("{protocol}.csv"));
    let lines = names.iter().map(|name| format!("{},{}\n", name.as_ref(), password(name.as_ref())));
    std::fs::write(&file, format!("name,password\n{}", lines.collect::<String>()))
        .expect("the directory is writable");
    format!("device import {} --protocol {protocol}", file.display())
}

async fn import(cluster: &Cluster, protocol: &str, names: &[impl AsRef<str>]) {
    assert_eq!(ctl(cluster, &import_command(cluster, protocol, names)).await["added"], names.len());
}

fn numbered(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}-{number:05}")).collect()
}

fn password(name: &str) -> String {
    format!("factory-secret-of-{name}")
}

async fn connect(cluster: &Cluster, edge: usize, name: &str) -> io::Result<Connection> {
    Connection::log_in(cluster.mqtt(edge), name, &password(name)).await
}

fn tr069(cluster: &Cluster, edge: usize, name: &str) -> cwmp_box::Config {
    cwmp_box::Config {
        edge: cluster.managed_devices(edge).to_owned(),
        serial: name.to_owned(),
        user: name.to_owned(),
        password: password(name),
        ..cwmp_box::Config::default()
    }
}

/// Sends a request with a JSON body as the entity `/m2m`.
async fn as_operator(cluster: &Cluster, method: &str, path: &str, body: Value) -> Reply {
    let token = cluster.ctl(&["token", "create", "--for", "/m2m"], 0).await.expect("a token");
    let authorization = format!("Bearer {}", token.trim());
    let headers = [("authorization", authorization.as_str()), ("content-type", "application/json")];
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let mut operator = Device::new(cluster.edges(), "");
    operator.request(method, path, &headers, body.as_bytes()).await.expect("a response")
}

/// Returns one member of each object in a list.
fn column<'a>(list: &'a Value, key: &str) -> Vec<&'a str> {
    list.as_array().expect("a list").iter().map(|entry| entry[key].as_str().expect("a string")).collect()
}

/// Waits until a complete `device list` with these options has exactly these devices.
async fn until_listed(cluster: &Cluster, options: &str, expected: &[&str]) {
    eventually(TIMEOUT, async || {
        let list = try_ctl(cluster, &format!("device list {options}")).await?;
        let is_right = list["incomplete"] == false && column(&list["devices"], "name") == expected;
        if is_right { Ok(()) } else { Err(format!("{options}: {list}")) }
    })
    .await;
}

/// Waits until this many devices have a preset in this state.
async fn until_preset(cluster: &Cluster, preset: &str, state: &str, count: usize) -> Value {
    eventually(TIMEOUT, async || match try_ctl(cluster, &format!("preset show {preset}")).await? {
        status if status["devices"][state] == count => Ok(status),
        status => Err(status.to_string()),
    })
    .await
}

/// Returns the number of lookups for logins on all nodes.
async fn login_lookups(cluster: &Cluster) -> f64 {
    let mut total = 0.0;
    for admin in cluster.node_admins() {
        total += Metrics::read(&admin)
            .await
            .expect("metrics")
            .by_label("banyan_registry_queries_total", "purpose")["login"];
    }
    total
}

/// Returns the number of entries that the first node has written to its log.
async fn log_entries(cluster: &Cluster) -> f64 {
    Metrics::read(&cluster.node_admins()[0])
        .await
        .expect("metrics")
        .sum("banyan_log_batch_entries_sum")
        .expect("the metric")
}
