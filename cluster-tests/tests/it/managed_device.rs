//! Device management over TR-069: applications read device information, reboot devices, update their firmware and
//! change their parameters, despite process failures and device quirks.

mod accounts;
mod address;
mod behind_nat;
mod campaign;
mod commands;
mod credentials;
mod habits;
mod hooks;
mod interrupted;
mod long;
mod objects;
mod oma_dm;
mod onem2m;
mod proxy;
mod reassignment;
mod strangers;
mod woken;

use std::process::Command;
use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::body::{self, element, elements};
use cluster_tests::cluster::{self, Cluster, free_ports};
use cluster_tests::cwmp_box::{Config, CwmpBox, SessionError};
use cluster_tests::device::Device;
use cluster_tests::process::Process;
use futures_util::{StreamExt, stream};
use tempfile::TempDir;

use crate::support::{cluster, expect};

const TIMEOUT: Duration = Duration::from_secs(30);

/// An edge that manages devices. Its users are `a`, `b`, ... with the password `open sesame`; each acts as the scl of
/// the same name.
struct Edge {
    process: Option<Process>,
    folder: TempDir,
    /// `host:port` for devices.
    devices: String,
    /// `host:port` for applications.
    http: String,
}

impl Edge {
    async fn start(cluster: &Cluster, users: &[&str]) -> Edge {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let ports = free_ports(2);
        let [http, devices] = [0, 1].map(|at| format!("127.0.0.1:{}", ports[at]));
        let settings = format!(
            "listen = {http:?}\nnodes = {:?}\nplaintext = true\nplaintext_credentials = true\ndevices.listen = {devices:?}\n",
            cluster.node_rpcs()
        );
        std::fs::write(folder.path().join("edge.toml"), settings).expect("the directory can be written");
        let mut edge = Edge { process: None, folder, devices, http };
        edge.write_credentials(users);
        edge.run().await;
        edge
    }

    /// Writes the credentials file for these users.
    fn write_credentials(&self, users: &[&str]) {
        let login = |user: &&str| {
            format!(
                "[[credentials]]\nuser = {user:?}\npassword = \"open sesame\"\nentity = \"/m2m/scls/{user}\"\n"
            )
        };
        let credentials: String = users.iter().map(login).collect();
        std::fs::write(self.folder.path().join("users.toml"), credentials)
            .expect("the directory can be written");
    }

    /// Restarts the process with additional settings.
    async fn restart_with(&mut self, settings: &str) {
        self.kill();
        let file = self.folder.path().join("edge.toml");
        let old_settings = std::fs::read_to_string(&file).expect("the file that was written");
        std::fs::write(file, old_settings + settings).expect("the directory can be written");
        self.run().await;
    }

    /// Starts the process, or restarts it after a kill.
    async fn run(&mut self) {
        let mut command = Command::new(&binaries::build().edge);
        command.arg("--config").arg(self.folder.path().join("edge.toml"));
        command.arg("--credentials").arg(self.folder.path().join("users.toml"));
        let process = Process::start("edge", command, self.folder.path()).expect("the process starts");
        let mut device = Device::new([&self.devices], "");
        let attempt = async || match device.request("POST", "/", &[], b"").await {
            Ok(reply) if reply.status == 401 => Ok(()),
            _ => Err(format!("the edge is not ready:\n{}", process.log())),
        };
        eventually(TIMEOUT, attempt).await;
        self.process = Some(process);
    }

    fn kill(&mut self) {
        let mut process = self.process.take().expect("it runs");
        process.kill().expect("it can be killed");
    }

    /// Returns the configuration of a device that authenticates as this user.
    fn device(&self, user: &str) -> Config {
        Config {
            edge: self.devices.clone(),
            user: user.to_owned(),
            serial: user.to_owned(),
            ..Config::default()
        }
    }
}

impl Drop for Edge {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(process) = &self.process
        {
            eprintln!("\n--- edge\n{}", process.log());
        }
    }
}

/// Starts a cluster and an edge for one device, and registers the device's scl. Also returns an application that acts
/// as the scl.
async fn start_for_device(user: &str) -> (Cluster, Edge, Device) {
    start_with(cluster::Config::single(), user).await
}

/// Like [`start_for_device`] with three nodes, for tests in which a leader changes.
async fn start_replicated(user: &str) -> (Cluster, Edge, Device) {
    start_with(cluster::Config::default(), user).await
}

async fn start_with(config: cluster::Config, user: &str) -> (Cluster, Edge, Device) {
    let cluster = cluster(config).await;
    let edge = Edge::start(&cluster, &[user]).await;
    let application = registered(&cluster, user).await;
    (cluster, edge, application)
}

/// Registers an scl and returns an application that acts as it.
async fn registered(cluster: &Cluster, id: &str) -> Device {
    let mut scl = cluster.device(&format!("/m2m/scls/{id}"));
    let body = body::scl(id, &format!("http://{id}.example.com/m2m"));
    expect("register", 201, scl.create("/m2m/scls", &body).await);
    scl
}

/// Registers many scls, a few at a time.
async fn all_registered(cluster: &Cluster, ids: &[&str]) -> Vec<Device> {
    stream::iter(ids).map(|id| registered(cluster, id)).buffered(4).collect().await
}

/// Runs a session, then follow-up sessions for as long as the device has events to report.
async fn sessions(device: &CwmpBox, event: &'static str) -> Result<(), SessionError> {
    device.session([event]).await?;
    loop {
        let events = device.act().await;
        if events.is_empty() {
            return Ok(());
        }
        device.session(events).await?;
    }
}

/// Starts a command with these arguments; returns the address of its execInstance.
async fn execute(application: &mut Device, command: &str, arguments: &[(&str, &str)]) -> String {
    let argument = |(name, value): &(&str, &str)| {
        format!("<execReqArg><name>{name}</name><value>{value}</value></execReqArg>")
    };
    let arguments: String = arguments.iter().map(argument).collect();
    let body =
        format!("<m2m:execReqArgs xmlns:m2m=\"http://uri.etsi.org/m2m\">{arguments}</m2m:execReqArgs>");
    let headers = [("content-type", "application/xml")];
    let path = format!("{command}/execEnable");
    let started = expect("execute", 202, application.request("POST", &path, &headers, body.as_bytes()).await);
    started.header("location").expect("the address of the execInstance").to_owned()
}

/// Returns the status and results of an execInstance.
async fn outcome(application: &mut Device, instance: &str) -> (String, Vec<(String, String)>) {
    let path = &instance[instance.find("/m2m/").expect("a path of the SCL")..];
    let reply = expect("the execInstance", 200, application.retrieve(path).await);
    let status = element(reply.text(), "execStatus").expect("a status").to_owned();
    let item = |item: &str| {
        let part = |name| element(item, name).unwrap_or_default().to_owned();
        (part("name"), part("value"))
    };
    (status, elements(reply.text(), "execResultItem").map(item).collect())
}

/// Waits until a command has finished and returns its results.
async fn ended(application: &mut Device, instance: &str) -> Vec<(String, String)> {
    let attempt = async || match outcome(application, instance).await {
        (status, results) if status == "FINISHED" => Ok(results),
        (status, results) => Err(format!("still {status}: {results:?}")),
    };
    eventually(TIMEOUT, attempt).await
}

/// Waits until each of these resources exists. The timeout applies to all of them together.
async fn until_all_exist(application: &mut Device, timeout: Duration, paths: impl Iterator<Item = String>) {
    let mut paths = paths.peekable();
    let attempt = async || {
        while let Some(path) = paths.peek() {
            if !application.retrieve(path).await.is_ok_and(|reply| reply.status == 200) {
                return Err(format!("{path} does not appear"));
            }
            paths.next();
        }
        Ok(())
    };
    eventually(timeout, attempt).await;
}

fn fault_code(results: &[(String, String)]) -> &str {
    results.iter().find(|(name, _)| name == "faultCode").map_or("", |(_, code)| code)
}
