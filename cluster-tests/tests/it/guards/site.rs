//! The processes under test: one node with any number of edges and gateways, on a loopback address of their own.

mod accounts;
mod hashes;
mod issuer;
mod link;
mod listed;
mod registry;
mod server;

pub(crate) use accounts::Account;
pub(crate) use hashes::HashFile;
pub(crate) use issuer::{Issuer, SigningKey};
pub(crate) use registry::{CredentialKind, Operator, REGION, record_path};
pub(crate) use server::{Server, settings_of};

use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::{Duration, Instant};

use banyan_proto::v1::admin_client::AdminClient;
use banyan_proto::v1::{KeysQuestion, keys_answer, keys_question};
use banyan_testkit::certificates::Factory;
use cluster_tests::binaries;
use cluster_tests::cluster::{free_ports, is_ready};
use cluster_tests::fault::Signal;
use cluster_tests::process::Process;
use tempfile::TempDir;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::sleep;

use self::link::Link;
use self::listed::Listed;
use crate::guards::columns::{Column, Role};
use crate::guards::matrix::Matrix;
use crate::guards::wait::eventually;

const READY_WITHIN: Duration = Duration::from_secs(180);
/// Maximum number of cells that prepare their checks concurrently. With more, key lookups time out on a busy node.
const TURNS_MAX: usize = 6;

/// The settings of a site.
#[derive(Default)]
pub(crate) struct Options {
    /// The number of applications, and of devices, in the credentials file.
    pub(crate) listed: usize,
    /// Puts the servers in open mode, and gives the cluster no authorities, like `banyan dev --data`.
    pub(crate) is_open: bool,
    /// Makes the edges reach the node through a [`Link`].
    pub(crate) has_link: bool,
    pub(crate) has_gateway: bool,
    /// Makes the TLS listeners of the edges accept client certificates, and also clients without one.
    pub(crate) has_client_ca: bool,
    /// Additional settings for the node, as TOML with dotted keys.
    pub(crate) node_settings: String,
    /// Additional settings for the first edge.
    pub(crate) edge_settings: String,
    /// Additional settings for the gateway.
    pub(crate) gateway_settings: String,
}

pub(crate) struct Site {
    /// The first edge, which has no rate limits and serves the operator's requests.
    edge: Option<Server>,
    gateway: Option<Server>,
    pub(crate) link: Option<Link>,
    pub(crate) listed: Listed,
    /// See [`Site::reserve_gateway_accounts`].
    reserved: RefCell<Vec<Account>>,
    options: Options,
    address: Ipv4Addr,
    rpc: SocketAddr,
    advertised: SocketAddr,
    node_admin: SocketAddr,
    factory: Factory,
    turns: Semaphore,
    /// The node, then the servers.
    processes: RefCell<Vec<Process>>,
    directory: TempDir,
}

impl Site {
    /// Starts the node, one edge, and the gateway if there is one.
    pub(crate) async fn start(options: Options) -> Site {
        let address = Ipv4Addr::new(127, 255, rand::random(), rand::random_range(1..255));
        let ports = free_ports(2);
        let rpc = SocketAddr::from((address, ports[0]));
        let link = if options.has_link { Some(Link::start(rpc).await) } else { None };
        let is_kept = std::env::var_os("BANYAN_GUARDS_KEEP").is_some();
        let directory = tempfile::Builder::new()
            .prefix("banyan-guards-")
            .disable_cleanup(is_kept)
            .tempdir()
            .expect("a temporary directory");
        if is_kept {
            eprintln!("settings and logs are kept in {}", directory.path().display());
        }
        let mut site = Site {
            edge: None,
            gateway: None,
            advertised: link.as_ref().map_or(rpc, |link| link.address),
            link,
            listed: Listed::new(options.listed, directory.path().join("credentials.toml")),
            reserved: RefCell::default(),
            options,
            address,
            rpc,
            node_admin: (address, ports[1]).into(),
            factory: Factory::new(),
            turns: Semaphore::new(TURNS_MAX),
            processes: RefCell::default(),
            directory,
        };
        site.start_node().await;
        site.edge = Some(site.start_edge(&site.options.edge_settings).await);
        if site.options.has_gateway {
            site.gateway = Some(site.new_server(Role::Gateway));
            site.restart_gateway("").await;
        }
        site
    }

    pub(crate) fn edge(&self) -> &Server {
        self.edge.as_ref().expect("the site has started")
    }

    /// Returns the gateway or the first edge, whichever has the column.
    pub(crate) fn server(&self, column: Column) -> &Server {
        self.gateway_or(self.edge(), column)
    }

    /// Returns the gateway or `edge`, whichever has the column.
    pub(crate) fn gateway_or<'a>(&'a self, edge: &'a Server, column: Column) -> &'a Server {
        match column.role {
            Role::Edge => edge,
            Role::Gateway => self.gateway.as_ref().expect("the site has a gateway"),
        }
    }

    /// Waits for a permit to prepare a check. A step that holds a permit must not wait for a second one.
    pub(crate) async fn turn(&self) -> SemaphorePermit<'_> {
        self.turns.acquire().await.expect("the semaphore is never closed")
    }

    /// Kills the node and starts it again.
    pub(crate) async fn restart_node(&self) {
        self.processes.borrow_mut().retain(|process| process.name() != "node");
        self.start_node().await;
    }

    /// Returns the process ID of the first edge.
    pub(crate) fn edge_id(&self) -> u32 {
        self.processes
            .borrow()
            .iter()
            .find(|process| process.name().starts_with("edge"))
            .expect("the site has started")
            .id()
    }

    /// Returns the log of the first edge.
    pub(crate) fn edge_log(&self) -> String {
        let processes = self.processes.borrow();
        processes
            .iter()
            .find(|process| process.name().starts_with("edge"))
            .expect("the site has started")
            .log()
    }

    /// Sends a signal to all edges.
    pub(crate) fn signal_edges(&self, signal: Signal) {
        for edge in self.processes.borrow().iter().filter(|process| process.name().starts_with("edge")) {
            edge.signal(signal).expect("a running edge can be signaled");
        }
    }

    /// Stops the processes, and records those that have panicked or exited.
    pub(crate) fn finish(self, matrix: &Matrix) {
        let mut crashes = Vec::new();
        for mut process in self.processes.take() {
            let log = process.log();
            if let Some(at) = log.find("panicked") {
                let lines: Vec<&str> = log[at..].lines().take(2).collect();
                crashes.push(format!("{} {}", process.name(), lines.join(" ")));
            }
            if let Some(status) = process.exit_status().expect("a child can be waited for") {
                crashes.push(format!("{} exited with {status}", process.name()));
            }
        }
        matrix.record_crashes(crashes);
    }

    /// Runs `banyan ctl` and returns its standard output.
    pub(crate) async fn ctl(&self, arguments: &[&str]) -> Result<String, String> {
        let _turn = self.turn().await;
        eventually(async || {
            let mut command = tokio::process::Command::from(binaries::banyan());
            command.arg("ctl").args(arguments).args(["--node", &self.rpc.to_string()]);
            let output = command.kill_on_drop(true).output().await.expect("the binary can be run");
            if !output.status.success() {
                return Err(format!("ctl {arguments:?}: {}", String::from_utf8_lossy(&output.stderr).trim()));
            }
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        })
        .await
    }

    /// Sends a `banyan ctl keys` or `token` request directly to the node. Unlike `ctl`, this can set a lifetime of a
    /// few seconds.
    async fn keys(&self, kind: keys_question::Kind) -> Result<(), String> {
        let _turn = self.turn().await;
        eventually(async || {
            let connection = AdminClient::connect(format!("http://{}", self.rpc)).await;
            let mut client = connection.map_err(|error| error.to_string())?;
            let response = client.keys(KeysQuestion { kind: Some(kind.clone()) }).await;
            match response.map_err(|status| status.to_string())?.into_inner().kind {
                Some(keys_answer::Kind::Refused(refused)) => Err(refused.why),
                Some(keys_answer::Kind::Imported(keys)) if !keys.refused.concat().is_empty() => {
                    Err(keys.refused.concat())
                }
                _ => Ok(()),
            }
        })
        .await
    }

    async fn start_node(&self) {
        let Site { rpc, advertised, node_admin, .. } = self;
        let data = self.directory.path().join("node");
        let kek = self.directory.path().join("kek");
        std::fs::write(&kek, "5a".repeat(32)).expect("the directory is writable");
        let authorities: &[&str] = if self.options.is_open { &[] } else { &["nscl"] };
        let settings = format!(
            "data = {data:?}\nlisten = '{rpc}'\nadvertise = '{advertised}'\nfounders = ['{advertised}']\n\
             admin = '{node_admin}'\nauthorities = {authorities:?}\nshards = 2\nplaintext = true\nkeys.kek = {kek:?}\n{}",
            self.options.node_settings
        );
        let mut command = binaries::banyan();
        command.arg("node");
        self.run("node", command, &settings, *node_admin).await;
    }

    /// Starts a process with these settings and waits until it is ready.
    async fn run(&self, name: &str, mut command: Command, settings: &str, admin: SocketAddr) {
        let file = self.directory.path().join(format!("{name}.toml"));
        std::fs::write(&file, settings).expect("the directory is writable");
        command.arg("--config").arg(file);
        let mut process =
            Process::start(name, command, self.directory.path()).expect("the process can be started");
        let deadline = Instant::now() + READY_WITHIN;
        while !is_ready(&admin.to_string()).await {
            let is_starting = process.exit_status().expect("a child can be waited for").is_none()
                && Instant::now() < deadline;
            assert!(is_starting, "{name} has not become ready:\n{}", process.log());
            sleep(Duration::from_millis(100)).await;
        }
        self.processes.borrow_mut().push(process);
    }
}
