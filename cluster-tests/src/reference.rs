//! The reference installation: what `banyan init` and `banyan ctl gateway add` write, unedited (docs/gateway.md).
//!
//! It has three nodes, two edges, a continuous backup and the gateway [`GATEWAY`], with TLS and authentication on every
//! listener for clients. Each installation has its own loopback network, so several can use the usual ports concurrently.
//! Every method panics if it fails, and a failed test prints the logs and keeps the files.

mod client;
mod contact;
mod link;
mod service;
mod tunnel;

pub use client::Client;
pub use contact::{Contact, POSITION};
pub use link::{Link, LinkState};
pub use service::Service;
pub use tunnel::Tunnel;

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use tempfile::TempDir;

use crate::archive::Archive;
use crate::binaries::{self, Binaries};
use crate::disk::Disk;
use crate::fault::Signal;

/// The gateway's SCL-ID.
pub const GATEWAY: &str = "gw-1";
/// The URI of the gateway's sclBase.
pub const GATEWAY_BASE: &str = "https://gw-1.invalid/m2m";
/// The applications that have credentials at the gateway.
pub const DEVICE_APPLICATIONS: [&str; 3] = ["meter", "plug", "valve"];
/// Timeout for a process or a delivery, which outlasts the longest default backoff on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);

const NODES: usize = 3;
const EDGES: usize = 2;
const LOG_LINES_SHOWN: usize = 30;

/// The variants of the installation.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The gateway gets a device certificate instead of a root key.
    pub bootstrap: bool,
    /// Binaries of the nodes and edges. Default: the current ones, which always run `init` and `ctl`.
    pub cluster_binaries: Option<Binaries>,
    /// Binaries of the gateway. Default: the current ones. See [`Installation::use_gateway_settings_of_0_4`].
    pub gateway_binaries: Option<Binaries>,
    /// The location of the continuous backup. Default: the directory `archive`.
    pub archive: Option<Archive>,
}

/// The processes and their files. Dropping the installation kills the processes.
#[derive(Debug)]
pub struct Installation {
    /// The nodes.
    pub nodes: Vec<Service>,
    /// The edges, which share the addresses of the first nodes.
    pub edges: Vec<Service>,
    /// The gateway.
    pub gateway: Service,
    /// The network between the gateway and the edges.
    pub link: Link,
    /// The HTTPS servers that the edges and the gateway trust.
    pub contact: Contact,
    bootstraps: bool,
    archive: Archive,
    /// Shifts the wall clock of the operator's commands.
    operator_shim: Disk,
    directory: TempDir,
    _network: TcpListener,
}

impl Installation {
    /// Starts the default installation, and waits until the gateway has registered.
    pub async fn start() -> Installation {
        Installation::start_with(Options::default()).await
    }

    /// Like [`Installation::start`], for a variant.
    pub async fn start_with(options: Options) -> Installation {
        let mut installation = Installation::init(options).await;
        installation.start_cluster().await;
        installation.add_gateway();
        installation.gateway.start().await;
        installation
    }

    /// Runs `banyan init`, and starts no process.
    pub async fn init(options: Options) -> Installation {
        let directory = TempDir::with_prefix("banyan-reference-").expect("a temporary directory");
        let root = directory.path();
        let (network, reservation) = reserve_network();
        let hosts: Vec<String> = (1..=NODES).map(|member| format!("{network}.{member}")).collect();
        let cluster = options.cluster_binaries.as_ref().unwrap_or_else(|| binaries::build());
        let archive = options.archive.clone().unwrap_or_else(|| Archive::in_directory(&root.join("archive")));
        let member = |role, host: &String| {
            let mut service = Service::new(role, host, cluster, &root.join("cluster").join(host), root);
            service.environment.clone_from(&archive.environment);
            service
        };
        let gateway = options.gateway_binaries.as_ref().unwrap_or_else(|| binaries::build());
        let installation = Installation {
            nodes: hosts.iter().map(|host| member("node", host)).collect(),
            edges: hosts[..EDGES].iter().map(|host| member("edge", host)).collect(),
            gateway: Service::new("gateway", &format!("{network}.10"), gateway, &root.join(GATEWAY), root),
            link: Link::open(&hosts[..EDGES]).await,
            contact: Contact::start(&root.join("contact-ca.pem")).await,
            bootstraps: options.bootstrap,
            archive: archive.clone(),
            operator_shim: Disk::new("operator", &root.join("operator"), root).expect("the shim compiles"),
            directory,
            _network: reservation,
        };
        installation.banyan(&format!(
            "init cluster --local --initial-members {} --enable gateways,mqtt,coap,devices,onem2m \
             --backup {} --contact-ca contact-ca.pem --location-hook {}",
            hosts.join(","),
            archive.place.display(),
            installation.contact.location_hook(),
        ));
        if options.cluster_binaries.is_some() {
            // Release 0.4.0 would reject these settings.
            for node in &installation.nodes {
                node.edit_settings(|settings| {
                    assert!(
                        ["policy", "metrics_name_binary"].iter().all(|key| settings.remove(*key).is_some())
                    );
                });
            }
            for edge in &installation.edges {
                edge.edit_settings(|settings| {
                    assert!(settings.remove("drain_period_ms").is_some());
                    for (section, setting) in [
                        ("mqtt", "drop_overtaken"),
                        ("mqtt", "queue_messages_max"),
                        ("mqtt", "emqx_topics"),
                        ("onem2m", "single_level_topics"),
                    ] {
                        let section = settings[section].as_table_mut().expect("the protocol is enabled");
                        assert!(section.remove(setting).is_some(), "{setting}");
                    }
                });
            }
        }
        installation
    }

    /// Runs `banyan init` for other machines, which get this installation's backup location, key-encryption key and contacts. The
    /// nodes also get `settings`.
    pub async fn init_copy(&self, settings: &str) -> Installation {
        let copy =
            Installation::init(Options { archive: Some(self.archive.clone()), ..Options::default() }).await;
        let members = self.nodes.iter().zip(&copy.nodes).map(|pair| (pair, "kek"));
        for ((own, other), name) in
            members.chain(self.edges.iter().zip(&copy.edges).map(|pair| (pair, "edge.contact-ca.pem")))
        {
            fs::copy(own.file(name), other.file(name)).expect("`init` has written the file");
        }
        for node in &copy.nodes {
            node.edit_settings(|all| {
                all.extend(settings.parse::<toml::Table>().expect("the settings are TOML"))
            });
        }
        copy
    }

    /// Starts all nodes and edges, and waits until they are ready.
    pub async fn start_cluster(&mut self) {
        self.cluster_services().for_each(Service::spawn);
        for service in self.cluster_services() {
            service.wait_until_ready().await;
        }
    }

    /// Sends a signal to all nodes and edges, and waits until they have exited.
    pub async fn stop_cluster(&mut self, signal: Signal) {
        futures_util::future::join_all(self.cluster_services().map(|service| service.stop(signal))).await;
    }

    /// Returns the nodes and the edges.
    pub fn cluster_services(&mut self) -> impl Iterator<Item = &mut Service> {
        self.nodes.iter_mut().chain(&mut self.edges)
    }

    /// Runs `banyan ctl gateway add`, which needs a running cluster.
    pub fn add_gateway(&self) {
        let mut command = format!(
            "gateway add {GATEWAY} --out {GATEWAY} --local {} --applications {} --contact-ca contact-ca.pem --mid {}",
            self.gateway.host,
            DEVICE_APPLICATIONS.join(","),
            self.link.mid_addresses().join(","),
        );
        if !self.nodes[0].settings().contains_key("authorities") {
            command += &format!(" --nscl {}", self.base().trim_end_matches("/m2m"));
        }
        if self.bootstraps {
            command += " --device-ca cluster/device-ca.pem --bootstrap ";
            command += &self.link.bootstrap_address();
        }
        self.ctl(&command);
    }

    /// Removes the gateway's settings that release 0.4.0 does not know, so that the gateway serves plain HTTP.
    pub fn use_gateway_settings_of_0_4(&self) {
        self.gateway.edit_settings(|settings| {
            let unknown =
                ["listen_tls", "plain_forms", "tls", "policy", "mqtt", "egress", "metrics_name_binary"];
            settings.retain(|key, _| !unknown.contains(&key));
            settings.insert("listen".to_owned(), format!("{}:8080", self.gateway.host).into());
        });
    }

    /// Sets the wall clocks of all processes ahead of the real time.
    pub fn set_clocks_ahead(&self, seconds: i64) {
        self.services().for_each(|service| service.set_clock_ahead(seconds));
        self.operator_shim.set_clock_ahead(seconds);
    }

    /// Returns the path of a file below the operator's working directory, which has `cluster`, `gw-1` and `archive`.
    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns a command for `banyan` with the profile that `init` saved. Spaces separate the arguments.
    pub fn command(&self, arguments: &str) -> Command {
        let mut command = binaries::banyan();
        command.args(arguments.split_whitespace()).current_dir(&self.directory);
        command.env("XDG_CONFIG_HOME", self.directory.path()).env_remove("BANYAN_PROFILE");
        command.envs(self.operator_shim.environment()).envs(self.archive.environment.clone());
        command
    }

    /// Runs an [`Installation::command`].
    pub fn try_banyan(&self, arguments: &str) -> Output {
        self.command(arguments).output().expect("the binary can be run")
    }

    /// Like [`Installation::try_banyan`], for a command that must succeed. Returns its standard output.
    #[track_caller]
    pub fn banyan(&self, arguments: &str) -> String {
        let Output { status, stdout, stderr } = self.try_banyan(arguments);
        let stdout = String::from_utf8_lossy(&stdout).into_owned();
        assert!(status.success(), "banyan {arguments}\n{stdout}{}", String::from_utf8_lossy(&stderr));
        stdout
    }

    /// Like [`Installation::banyan`], for `banyan ctl`.
    #[track_caller]
    pub fn ctl(&self, arguments: &str) -> String {
        self.banyan(&format!("ctl {arguments}"))
    }

    /// Returns the URI of the cluster's sclBase.
    pub fn base(&self) -> String {
        format!("https://{}:8443/m2m", self.edges[0].host)
    }

    /// Returns a client of the first edge with the administrator's token.
    pub fn administrator(&self) -> Client {
        Client::with_token(&self.edges[0], &secret(&self.edges[0].file("token")))
    }

    /// Returns a client of the first edge for a network application. The first call for a name adds its password to the
    /// registry. The application still has to [register](Client::register).
    pub fn application(&self, name: &str) -> Client {
        let file = format!("{name}.password");
        if !self.path(&file).exists() {
            self.ctl(&format!("device add {name} --protocol http --out {file}"));
        }
        Client::with_password(&self.edges[0], name, &secret(&self.path(file)))
    }

    /// Returns a client of the gateway with its administrator's token.
    pub fn gateway_administrator(&self) -> Client {
        Client::with_token(&self.gateway, &secret(&self.gateway.file("gateway.token")))
    }

    /// Returns a client of the gateway for one of the [`DEVICE_APPLICATIONS`].
    pub fn gateway_application(&self, name: &str) -> Client {
        Client::with_password(&self.gateway, name, &self.gateway_password(name))
    }

    /// Returns the password of one of the [`DEVICE_APPLICATIONS`], which is also its pre-shared key for DTLS.
    pub fn gateway_password(&self, name: &str) -> String {
        secret(&self.gateway.file(&format!("passwords/{name}")))
    }

    fn services(&self) -> impl Iterator<Item = &Service> {
        self.nodes.iter().chain(&self.edges).chain([&self.gateway])
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for service in self.services() {
            let log = service.log();
            let lines: Vec<&str> = log.lines().collect();
            let tail = lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n");
            eprintln!("--- {}\n{tail}", service.name());
        }
        self.directory.disable_cleanup(true);
        eprintln!("the installation's files are in {}", self.directory.path().display());
    }
}

/// Returns the first three bytes of an unused loopback network, and a listener that reserves it among all test processes.
fn reserve_network() -> (String, TcpListener) {
    let reserve = |_| {
        let second = rand::random_range(100..200);
        let third = rand::random();
        let listener = TcpListener::bind((Ipv4Addr::new(127, second, third, 254), 7000)).ok()?;
        Some((format!("127.{second}.{third}"), listener))
    };
    (0..100).find_map(reserve).expect("no process listens on port 7000 of all addresses")
}

fn secret(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display())).trim().to_owned()
}
