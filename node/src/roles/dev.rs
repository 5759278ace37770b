//! `banyan dev`: three nodes, an edge and a gateway in one process on the loopback interface, for evaluation and tests.
//!
//! The command runs the same components as a real cluster, by default with temporary data. Clients are not
//! authenticated, so do not run anything important this way.

mod greeting;
mod provision;

use crate::{
    config::gateway,
    roles::{
        demo::{self, DevicePorts, Participant},
        gateway::{self as gateway_role, GatewayError, RunningGateway},
    },
};
use banyan_edge::Edge;
use banyan_http::{Client, ClientConfig};
use banyan_member::{
    config::{Config, ConfigError, KeySettings, PolicySettings, Storage},
    directory::FoundingSettings,
    node::{self, Node, RunError, StartError},
    security::{Keys, KeysError},
    task,
};
use banyan_model::security::M2mNodeId;
use banyan_program::{error_chain::causes, output, signals};
use banyan_storage::DiskHealth;
use clap::Args;
use futures_util::future::LocalBoxFuture;
use greeting::Greeting;
use provision::SecretFiles;
use std::{
    error::Error,
    fs, io,
    net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{
    net::TcpListener,
    sync::{oneshot, watch},
    task::JoinSet,
    time::{Instant, sleep},
};

const NODES: usize = 3;
const SHARDS: u64 = 4;
/// Lower than for a real cluster member, because a development cluster writes little: three new log files and some
/// state.
const FREE_BYTES_MIN: u64 = 64 << 20;
/// Startup timeout, which is generous because a debug build is slow to replay a long log.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
/// The gateway's M2M-Node-ID and the index of its root key.
const GATEWAY_NODE: M2mNodeId = M2mNodeId(*b"banyan dev's GSC");
const KMR_INDEX: u32 = 1;
/// SCL-ID and URI of the gateway. The host name is never resolved, because the gateway polls.
const GATEWAY: &str = "gateway";
const GATEWAY_URI: &str = "http://gateway.example.net";
/// Allowed CORS origins: web pages under development on this machine.
const PAGES: [&str; 2] = ["http://localhost:*", "http://127.0.0.1:*"];
/// Default MQTT address.
const MQTT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1883);
/// Preferred port of the console: the usual admin port of an edge.
const CONSOLE_PORT: u16 = 9091;
/// Preferred port of the first node, to which `banyan ctl` connects by default.
const NODE_PORT: u16 = 7000;
/// User name for the console.
const PERSON: &str = "dev";
/// File in a persistent data directory that stores the nodes' ports, by which the members identify each other.
const PORTS: &str = "ports";

/// Options of `banyan dev`.
#[derive(Args, Debug)]
pub struct Arguments {
    /// Address of the edge. With port 0, the console and the nodes also use random ports.
    #[arg(long, value_name = "[HOST:]PORT", default_value = "127.0.0.1:8080", value_parser = address)]
    listen: SocketAddr,
    /// A `host[:port]` that addresses this SCL; may be repeated. Default: the loopback address in `--listen`. With
    /// `--data` or a non-loopback address, the default is any authority, and other SCLs with the same sclBase then
    /// cannot be addressed through this one. Only used when the data directory is initialized.
    #[arg(long = "authority", value_name = "HOST[:PORT]")]
    authorities: Vec<String>,
    /// Address of the gateway for device applications (dIa).
    #[arg(long, value_name = "[HOST:]PORT", default_value = "127.0.0.1:0", value_parser = address)]
    gateway: SocketAddr,
    /// Address of the console. Default: 127.0.0.1:9091, or another port if that one is in use.
    #[arg(long, value_name = "[HOST:]PORT", value_parser = address)]
    console: Option<SocketAddr>,
    /// Address for TR-069 devices; disabled if omitted. A device's scl is named after its user name, or else its serial
    /// number.
    #[arg(long, value_name = "[HOST:]PORT", value_parser = address)]
    devices: Option<SocketAddr>,
    /// Address for MQTT. Default: 127.0.0.1:1883, or another port if that one is in use.
    #[arg(long, value_name = "[HOST:]PORT", value_parser = address)]
    mqtt: Option<SocketAddr>,
    /// Address for plain CoAP and LwM2M over UDP and TCP, usually on port 5683; disabled if omitted.
    #[arg(long, value_name = "[HOST:]PORT", value_parser = address)]
    coap: Option<SocketAddr>,
    /// Address for CoAP and LwM2M over DTLS, usually on port 5684, with the keys from `banyan ctl device add`.
    #[arg(long, value_name = "[HOST:]PORT", value_parser = address)]
    coaps: Option<SocketAddr>,
    /// SCL-ID; use different IDs for SCLs that register with each other. Only used when the data directory is
    /// initialized.
    #[arg(long, default_value = "nscl", value_name = "ID")]
    scl_id: String,
    /// Keep the data in this directory. Default: the data is deleted on exit.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Disable oneM2M access control, for scripts written for servers that have none.
    #[arg(long)]
    open: bool,
    /// Read messages in the same way on every protocol, like a cluster from `banyan init`: see docs/import.md.
    #[arg(long)]
    import_messages: bool,
    /// Run the demo against this cluster, then exit.
    #[arg(long)]
    demo: bool,
    /// Log at level `info` instead of `warn`. `RUST_LOG` allows finer control.
    #[arg(short, long)]
    verbose: bool,
}

/// Logs warnings, except those that are expected here: open mode, and components that lose their connections during
/// shutdown.
const QUIET: &str =
    "warn,banyan_edge::run=error,banyan_client::link=error,banyan::rpc=error,banyan::roles::node=error";

/// Parses `8081`, `localhost:8081` or `127.0.0.1:8081`. A bare port means the loopback address.
fn address(text: &str) -> Result<SocketAddr, &'static str> {
    if let Ok(port) = text.parse() {
        return Ok((Ipv4Addr::LOCALHOST, port).into());
    }
    let mut addresses: Vec<SocketAddr> = text.to_socket_addrs().map(Iterator::collect).unwrap_or_default();
    // Prefer IPv4: `localhost` may also resolve to ::1, which fewer clients try.
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses
        .first()
        .copied()
        .ok_or("expected a port, or a local address with a port, such as localhost:8081")
}

impl Arguments {
    /// Returns the default log directives, which are quiet so that the startup banner is the first output.
    pub fn log_filter(&self) -> &'static str {
        if self.verbose { "info" } else { QUIET }
    }

    /// Returns the preferred port, or 0 for a random one if an option claims that port or `--listen` is random too.
    fn preferred_port(&self, port: u16) -> u16 {
        let options =
            [Some(self.listen), Some(self.gateway), self.console, self.devices, self.mqtt, self.coap];
        let is_claimed = options.iter().flatten().any(|address| address.port() == port);
        if is_claimed || self.listen.port() == 0 { 0 } else { port }
    }

    fn policy(&self) -> PolicySettings {
        PolicySettings { import_messages: Some(self.import_messages), ..PolicySettings::default() }
    }

    /// Returns the address that the console tries first.
    fn console_address(&self) -> SocketAddr {
        self.console.unwrap_or_else(|| (Ipv4Addr::LOCALHOST, self.preferred_port(CONSOLE_PORT)).into())
    }

    /// Returns the port that the first node tries first. Persistent data needs the same port at every start, so it
    /// avoids the port that any other cluster on this machine would take in the meantime.
    fn node_port(&self) -> u16 {
        if self.data.is_some() { 0 } else { self.preferred_port(NODE_PORT) }
    }

    /// Returns the authorities that address this SCL; an empty list means any authority. The listen address and
    /// `localhost` are added only for a loopback address, which has no other names. They are not added for `--data`
    /// without `--authority`, because persistent data may have been initialized with different authorities.
    fn authorities(&self, listens: SocketAddr) -> Vec<String> {
        if (self.authorities.is_empty() && self.data.is_some()) || !listens.ip().is_loopback() {
            return self.authorities.clone();
        }
        // A Host header omits the default port of the scheme.
        let port = if listens.port() == 80 { String::new() } else { format!(":{}", listens.port()) };
        let address = match listens {
            SocketAddr::V4(address) => address.ip().to_string(),
            SocketAddr::V6(address) => format!("[{}]", address.ip()),
        };
        // The gateway, the demo and the commands in the startup banner use these names.
        let own = [&address, "localhost"].map(|host| format!("{host}{port}"));
        self.authorities.iter().cloned().chain(own).collect()
    }
}

/// Reason why `banyan dev` failed.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    /// A file operation in the data directory failed.
    #[error("failed to {action} {}", path.display())]
    Folder {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The disk has too little space.
    #[error(
        "only {free_mib} MiB are free for {}, but {needed_mib} MiB are required: free up space, or choose a directory on another disk with --data",
        folder.display()
    )]
    Full {
        /// The data directory.
        folder: PathBuf,
        /// Free space in MiB.
        free_mib: u64,
        /// Required space in MiB.
        needed_mib: u64,
    },
    /// The startup banner could not be written.
    #[error("failed to write to the terminal")]
    Print(#[source] io::Error),
    /// No port could be bound.
    #[error("failed to bind a port on the loopback interface")]
    Port(#[source] io::Error),
    /// Another process is using the port.
    #[error("{address} is in use: choose another port with {option}")]
    InUse {
        /// The address.
        address: SocketAddr,
        /// The option that sets the address.
        option: &'static str,
    },
    /// Signal handlers could not be installed.
    #[error("failed to install signal handlers")]
    Signal(#[source] io::Error),
    /// The settings of a node are invalid.
    #[error("invalid configuration")]
    Config(#[from] ConfigError),
    /// A node did not start.
    #[error("failed to start a node")]
    Start(#[from] StartError),
    /// A node failed.
    #[error("a node failed")]
    Node(#[from] RunError),
    /// The edge did not start.
    #[error("failed to start the edge")]
    Edge(#[source] Box<banyan_edge::StartError>),
    /// The gateway failed.
    #[error("the gateway failed")]
    Gateway(#[source] Box<GatewayError>),
    /// The cluster was not ready in time.
    #[error("startup timed out: {0}")]
    NotReady(String),
    /// The gateway's root key could not be provisioned.
    #[error("failed to provision the gateway's root key")]
    Keys(#[source] KeysError),
    /// The demo failed.
    #[error("the demo failed")]
    Demo(#[from] demo::DemoError),
    /// A component panicked or exited unexpectedly.
    #[error("a component failed: {0}")]
    Part(String),
}

impl From<banyan_edge::StartError> for DevError {
    fn from(error: banyan_edge::StartError) -> DevError {
        DevError::Edge(Box::new(error))
    }
}

/// Returns true if the cause is a port that another process is using.
fn is_in_use(error: &(dyn Error + 'static)) -> bool {
    causes(error).any(|cause| {
        let io = cause.downcast_ref::<io::Error>();
        io.is_some_and(|error| error.kind() == io::ErrorKind::AddrInUse)
    })
}

/// Runs until Ctrl-C, or until the demo has finished.
///
/// # Errors
/// [`DevError`].
pub fn run(arguments: Arguments) -> LocalBoxFuture<'static, Result<(), DevError>> {
    Box::pin(run_until_signal(arguments))
}

async fn run_until_signal(arguments: Arguments) -> Result<(), DevError> {
    let stop = signals::stop().map_err(DevError::Signal)?;
    let dir = Folder::new(arguments.data.as_deref())?;
    let outcome = serve(&arguments, &dir.path, stop).await;
    dir.remove();
    outcome
}

async fn serve(arguments: &Arguments, dir: &Path, stop: impl Future<Output = ()>) -> Result<(), DevError> {
    let listeners = listeners(dir, arguments.node_port()).await?;
    let addresses: Vec<SocketAddr> =
        listeners.iter().map(TcpListener::local_addr).collect::<io::Result<_>>().map_err(DevError::Port)?;
    let (stopping, stopped) = watch::channel(false);
    let stopped = || {
        let mut stopped = stopped.clone();
        async move {
            // A dropped sender counts as a stop, too.
            let _ = stopped.wait_for(|stopped| *stopped).await;
        }
    };
    let (people, password) = provision::people(dir)?;
    let edge = bind_edge(arguments, edge_config(arguments, &addresses, people)).await;
    let edge = edge.map_err(|error| match error {
        banyan_edge::StartError::Listen { address, .. } if is_in_use(&error) => {
            let option = match address {
                _ if Some(address) == arguments.console => "--console",
                _ if Some(address) == arguments.devices => "--devices",
                _ if Some(address) == arguments.mqtt => "--mqtt",
                _ if Some(address) == arguments.coap => "--coap",
                _ if Some(address) == arguments.coaps => "--coaps",
                _ => "--listen",
            };
            DevError::InUse { address, option }
        }
        error => error.into(),
    })?;
    let listens = edge.addresses().http.unwrap_or(arguments.listen);
    let console = edge.addresses().admin.unwrap_or_else(|| arguments.console_address());
    let mid = edge.addresses().mid_psk.unwrap_or(listens);
    let device_ports = DevicePorts { cwmp: edge.devices_address(), coap: edge.coap_address() };
    let mqtt = edge.mqtt_address();
    let provisioning = SecretFiles::new(dir)?;
    let url = format!("http://{listens}");

    let mut nodes: JoinSet<Result<(), DevError>> = JoinSet::new();
    let mut readiness = Vec::new();
    let mut keys = Vec::new();
    for (number, listener) in listeners.into_iter().enumerate() {
        let config = Config {
            authorities: arguments.authorities(listens),
            scl_id: arguments.scl_id.clone(),
            keys: KeySettings { kek: Some(provisioning.kek.clone()), ..KeySettings::default() },
            policy: arguments.policy(),
            ..node_config(dir, number, &addresses)
        };
        let checked = config.check()?;
        let store = node::open(&checked.data, checked.storage.clone()).await?;
        if let DiskHealth::Short { free_bytes } = store.disk() {
            // The nodes would never become ready on this disk.
            let free_mib = free_bytes >> 20;
            let needed_mib = FREE_BYTES_MIN >> 20;
            return Err(DevError::Full { folder: dir.to_owned(), free_mib, needed_mib });
        }
        let node = Node::start_on(checked, store, listener).await?;
        readiness.push(node.readiness());
        keys.push(node.keys());
        let stopped = stopped();
        task::spawn_in(&mut nodes, async move { Ok(node.run(stopped).await?) });
    }
    let mut edges = JoinSet::new();
    let (end_edge, edge_ended) = watch::channel(false);
    task::spawn_in(&mut edges, async move {
        let mut ended = edge_ended;
        let ended = async move {
            // A dropped sender counts as a stop, too.
            let _ = ended.wait_for(|ended| *ended).await;
        };
        edge.serve(ended).await
    });

    let mut gateways: JoinSet<Result<(), DevError>> = JoinSet::new();
    let (end_gateway, gateway_ended) = watch::channel(false);
    let (tell_started, started) = oneshot::channel();
    // With an empty list, every authority addresses the NSCL, including the gateway's. The two SCLs could not be
    // distinguished, so no gateway is started.
    let has_gateway = !arguments.authorities(listens).is_empty();
    if has_gateway {
        let config = gateway_config(arguments, dir, listens, mid, &provisioning);
        let ended = || {
            let mut ended = gateway_ended.clone();
            async move {
                // A dropped sender counts as a stop, too.
                let _ = ended.wait_for(|ended| *ended).await;
            }
        };
        let before = ended();
        let while_it_runs = ended();
        let keys = keys.clone();
        let address = arguments.gateway;
        task::spawn_in(&mut gateways, async move {
            tokio::select! {
                () = before => return Ok(()),
                imported = provisioning.import(&keys) => imported?,
            }
            let served = gateway_role::serve(config, while_it_runs, tell_started).await;
            served.map_err(|error| {
                if is_in_use(&error) {
                    DevError::InUse { address, option: "--gateway" }
                } else {
                    DevError::Gateway(error.into())
                }
            })
        });
    }

    let play = async {
        wait_ready(&readiness, &url).await?;
        let gateway =
            if has_gateway { Some(wait_registered(started, arguments, &keys).await?) } else { None };
        if arguments.demo {
            return Ok(demo::play_with_ports(&base(&url), gateway.as_ref(), device_ports).await?);
        }
        let greeting = Greeting {
            base: &base(&url),
            gateway: gateway.as_ref(),
            console,
            mqtt,
            onem2m: (&url, &banyan_edge::config::OneM2m::default().names()),
            person: (PERSON, &password),
            node: addresses[0],
            data: arguments.data.as_deref(),
        };
        output::print(format_args!("{greeting}\n")).map_err(DevError::Print)?;
        std::future::pending().await
    };
    let outcome = tokio::select! {
        () = stop => Ok(()),
        played = play => played,
        Some(ended) = gateways.join_next() => Err(match ended {
            Ok(Ok(())) => DevError::Part("the gateway exited unexpectedly".to_owned()),
            Ok(Err(error)) => error,
            Err(panic) => DevError::Part(panic.to_string()),
        }),
        Some(ended) = nodes.join_next() => Err(match ended {
            Ok(Ok(())) => DevError::Part("a node exited unexpectedly".to_owned()),
            Ok(Err(error)) => error,
            Err(panic) => DevError::Part(panic.to_string()),
        }),
    };
    // Stop the gateway first, because it reports its stop to the NSCL; then the edge, while the nodes can still accept its
    // results.
    end_gateway.send_replace(true);
    while let Some(ended) = gateways.join_next().await {
        ended.map_err(|panic| DevError::Part(panic.to_string()))??;
    }
    end_edge.send_replace(true);
    while let Some(ended) = edges.join_next().await {
        ended.map_err(|panic| DevError::Part(panic.to_string()))??;
    }
    stopping.send_replace(true);
    while let Some(ended) = nodes.join_next().await {
        ended.map_err(|panic| DevError::Part(panic.to_string()))??;
    }
    outcome
}

fn node_config(dir: &Path, number: usize, addresses: &[SocketAddr]) -> Config {
    Config {
        data: Some(dir.join(format!("node-{number}"))),
        listen: Some(addresses[number]),
        founders: addresses.iter().map(SocketAddr::to_string).collect(),
        shards: SHARDS,
        plaintext: true,
        storage: Storage { free_bytes_min: Some(FREE_BYTES_MIN), ..Storage::default() },
        // All three nodes stop together, so there is no node to take over.
        step_down_timeout_ms: 200,
        ..Config::default()
    }
}

/// Binds the edge's ports. MQTT and the console fall back to a free port if their default port is in use. Only the
/// bind itself decides that, because another process could take a port that an earlier probe found free.
async fn bind_edge(
    arguments: &Arguments,
    mut config: banyan_edge::Config,
) -> Result<Edge, banyan_edge::StartError> {
    loop {
        let bound = Edge::bind(config.clone()).await;
        let in_use = match &bound {
            Err(banyan_edge::StartError::Listen { address, source })
                if source.kind() == io::ErrorKind::AddrInUse && address.port() != 0 =>
            {
                Some(*address)
            }
            _ => return bound,
        };
        let any_port = Some((Ipv4Addr::LOCALHOST, 0).into());
        if arguments.mqtt.is_none() && config.mqtt.listen == in_use {
            config.mqtt.listen = any_port;
        } else if arguments.console.is_none() && config.admin == in_use {
            config.admin = any_port;
        } else {
            return bound;
        }
    }
}

fn edge_config(arguments: &Arguments, nodes: &[SocketAddr], people: PathBuf) -> banyan_edge::Config {
    // The demo simulates devices, which need these listeners.
    let for_demo = arguments.demo.then_some((Ipv4Addr::LOCALHOST, 0).into());
    let devices = arguments.devices.or(for_demo);
    banyan_edge::Config {
        listen: Some(arguments.listen),
        admin: Some(arguments.console_address()),
        console: banyan_edge::config::Console { people: Some(people), ..Default::default() },
        // `direct` identifies a device without a cookie by its connection. That is safe because the devices are on this
        // machine, and needed because some clients return no cookie to a bare IP address.
        devices: banyan_edge::config::Devices { listen: devices, direct: true, ..Default::default() },
        coap: banyan_edge::config::Coap {
            listen: arguments.coap.or(for_demo),
            listen_tcp: arguments.coap,
            listen_dtls: arguments.coaps,
            ..Default::default()
        },
        mqtt: banyan_edge::config::Mqtt {
            listen: Some(arguments.mqtt.unwrap_or(MQTT)),
            ..banyan_edge::config::Mqtt::default()
        },
        onem2m: banyan_edge::config::OneM2m {
            enabled: true,
            without_rights: arguments.open,
            accept_unknown_cnd: true,
            ..Default::default()
        },
        cors: banyan_edge::config::Cors { origins: PAGES.map(str::to_owned).to_vec() },
        // The operator chose this address, and open mode trusts every client anyway.
        plaintext_anywhere: true,
        nodes: nodes.iter().map(SocketAddr::to_string).collect(),
        plaintext: true,
        open: true,
        plain_forms: true,
        mid: banyan_edge::config::Mid {
            listen_psk: Some((Ipv4Addr::LOCALHOST, 0).into()),
            ..banyan_edge::config::Mid::default()
        },
        ..banyan_edge::Config::default()
    }
}

/// Returns the gateway's settings. The gateway polls, as it would behind NAT. `mid` is the edge's address for other
/// SCLs.
fn gateway_config(
    arguments: &Arguments,
    dir: &Path,
    nscl: SocketAddr,
    mid: SocketAddr,
    provisioning: &SecretFiles,
) -> gateway::Config {
    gateway::Config {
        data: Some(dir.join(GATEWAY)),
        listen: Some(arguments.gateway),
        scl_id: GATEWAY.to_owned(),
        public_uri: GATEWAY_URI.to_owned(),
        open: true,
        nscl: gateway::Nscl {
            base: base(&format!("http://{nscl}")),
            scl_id: arguments.scl_id.clone(),
            edges: vec![mid.to_string()],
            ..gateway::Nscl::default()
        },
        key: Some(gateway::RootKeySettings {
            node_id: GATEWAY_NODE.to_string(),
            index: KMR_INDEX,
            kmr_file: provisioning.kmr.clone(),
            mas: None,
        }),
        reach: gateway::ReachSettings { poc: None, polling: true },
        policy: arguments.policy(),
        ..gateway::Config::default()
    }
}

/// Waits until the gateway is registered.
async fn wait_registered(
    started: oneshot::Receiver<RunningGateway>,
    arguments: &Arguments,
    keys: &[Keys],
) -> Result<Participant, DevError> {
    let not_ready = || DevError::NotReady("the gateway has not registered".to_owned());
    let RunningGateway { dia, status } = started.await.map_err(|_| not_ready())?;
    let until = Instant::now() + STARTUP_TIMEOUT;
    while !status.is_registered() {
        if Instant::now() > until {
            return Err(not_ready());
        }
        sleep(POLL).await;
    }
    let service_connection = provision::service_connection(keys).await?;
    Ok(Participant {
        service_connection,
        origin: format!("http://{dia}"),
        base: gateway::Config::default().scl_base,
        id: GATEWAY.to_owned(),
        nscl_id: arguments.scl_id.clone(),
        public_uri: GATEWAY_URI.to_owned(),
    })
}

/// Binds the nodes' ports, and records them in the data directory so that a restart reuses them. The first node of a
/// new cluster gets `first_port` if that port is free.
async fn listeners(dir: &Path, first_port: u16) -> Result<Vec<TcpListener>, DevError> {
    let file = dir.join(PORTS);
    let failed = |action: &'static str| {
        let path = file.clone();
        move |source| DevError::Folder { action, path, source }
    };
    let ports: Vec<u16> = match fs::read_to_string(&file) {
        Ok(text) => text.split_whitespace().filter_map(|port| port.parse().ok()).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => vec![0; NODES],
        Err(error) => return Err(failed("read")(error)),
    };
    if ports.len() != NODES {
        let error = io::Error::new(io::ErrorKind::InvalidData, "expected three port numbers");
        return Err(failed("read")(error));
    }
    let mut listeners = Vec::new();
    for port in ports {
        let preferred = if port == 0 && listeners.is_empty() { first_port } else { port };
        let bound = match TcpListener::bind((Ipv4Addr::LOCALHOST, preferred)).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && preferred != port => {
                TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await
            }
            bound => bound,
        };
        listeners.push(bound.map_err(DevError::Port)?);
    }
    let ports: Vec<String> = listeners
        .iter()
        .map(|listener| listener.local_addr().map(|address| address.port().to_string()))
        .collect::<io::Result<_>>()
        .map_err(DevError::Port)?;
    fs::write(&file, ports.join("\n")).map_err(failed("write"))?;
    Ok(listeners)
}

/// Waits until every node is ready and the edge serves requests.
async fn wait_ready(nodes: &[impl Fn() -> Option<String>], url: &str) -> Result<(), DevError> {
    let until = Instant::now() + STARTUP_TIMEOUT;
    let mut last = String::new();
    while Instant::now() < until {
        match nodes.iter().find_map(|not_ready| not_ready()) {
            Some(why) => last = why,
            None => {
                if is_ready(url).await {
                    return Ok(());
                } else {
                    last = "the edge has not found the cluster".to_owned()
                }
            }
        }
        sleep(POLL).await;
    }
    Err(DevError::NotReady(last))
}

/// Returns true once the edge has found the cluster; until then the edge responds to every request with 503.
async fn is_ready(url: &str) -> bool {
    let client = Client::new(ClientConfig::default());
    let request = http::Request::get(url).header(http::header::FROM, url).body(bytes::Bytes::new());
    let Ok(request) = request else { return false };
    let response = client.send(request, POLL * 20).await;
    response.is_ok_and(|response| response.status() != http::StatusCode::SERVICE_UNAVAILABLE)
}

/// Returns the address of sclBase.
fn base(url: &str) -> String {
    format!("{url}{}", FoundingSettings::default().scl_base)
}

/// The data directory, which `remove` deletes unless `keep` is set.
struct Folder {
    path: PathBuf,
    keep: bool,
}

impl Folder {
    fn new(kept: Option<&Path>) -> Result<Folder, DevError> {
        let path = match kept {
            Some(path) => path.to_owned(),
            None => std::env::temp_dir().join(format!("banyan-dev-{:016x}", rand::random::<u64>())),
        };
        fs::create_dir_all(&path).map_err(|source| DevError::Folder {
            action: "create",
            path: path.clone(),
            source,
        })?;
        Ok(Folder { path, keep: kept.is_some() })
    }

    fn remove(self) {
        if self.keep {
            return;
        }
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(folder = %self.path.display(), %error, "failed to delete the temporary data directory");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    fn parse(options: &str) -> Arguments {
        let command = Arguments::augment_args(clap::Command::new("dev").no_binary_name(true));
        let matches = command.try_get_matches_from(options.split_whitespace()).expect("valid options");
        Arguments::from_arg_matches(&matches).expect("valid options")
    }

    #[test]
    fn the_documented_ports_are_preferred_unless_an_option_conflicts() {
        for (options, console, node) in [
            ("", 9091, 7000),
            ("--listen 8081", 9091, 7000),
            ("--listen 0", 0, 0),
            ("--listen 0 --console 9091", 9091, 0),
            ("--console 0", 0, 7000),
            ("--listen 7000", 9091, 0),
            ("--gateway 9091", 0, 7000),
            ("--data kept", 9091, 0),
        ] {
            let arguments = parse(options);
            assert_eq!(arguments.console_address().port(), console, "{options}");
            assert_eq!(arguments.node_port(), node, "{options}");
        }
    }

    #[tokio::test]
    async fn a_node_gives_up_a_preferred_port_but_not_a_recorded_one() {
        let other = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let in_use = other.local_addr().expect("an address").port();
        let dir = tempfile::tempdir().expect("a directory");
        let bound = listeners(dir.path(), in_use).await.expect("other ports");
        assert_eq!(bound.len(), NODES);
        assert!(matches!(listeners(dir.path(), in_use).await, Err(DevError::Port(_))));
    }

    #[tokio::test]
    async fn the_edge_gives_up_default_ports_but_not_explicit_ones() {
        let others = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").expect("a free port"));
        let [console, mqtt] = others.each_ref().map(|other| other.local_addr().expect("an address"));
        let dir = tempfile::tempdir().expect("a directory");
        let (people, _) = provision::people(dir.path()).expect("a file");
        let defaults = parse("--listen 0");
        let mut config = edge_config(&defaults, &[console], people);
        config.admin = Some(console);
        config.mqtt.listen = Some(mqtt);

        let edge = bind_edge(&defaults, config.clone()).await.expect("other ports");
        assert!(edge.addresses().admin.is_some_and(|address| address != console));
        assert!(edge.mqtt_address().is_some_and(|address| address != mqtt));
        for option in [format!("--console {console}"), format!("--mqtt {mqtt}")] {
            let bound = bind_edge(&parse(&option), config.clone()).await;
            assert!(bound.is_err_and(|error| is_in_use(&error)), "{option}");
        }
    }

    #[test]
    fn a_bare_port_means_the_loopback_address() {
        for (text, expected) in [
            ("8081", Some("127.0.0.1:8081")),
            ("localhost:8081", Some("127.0.0.1:8081")),
            ("0.0.0.0:0", Some("0.0.0.0:0")),
            ("[::1]:80", Some("[::1]:80")),
            ("localhost", None),
            ("70000", None),
            ("", None),
        ] {
            let expected = expected.map(|text| text.parse().expect("an address"));
            assert_eq!(address(text).ok(), expected, "{text}");
        }
    }

    #[test]
    fn temporary_data_on_loopback_uses_the_loopback_authorities() {
        let arguments = |data: Option<&str>, authorities: &[&str]| Arguments {
            open: false,
            import_messages: false,
            listen: ([127, 0, 0, 1], 0).into(),
            authorities: authorities.iter().map(|name| (*name).to_owned()).collect(),
            scl_id: "nscl".to_owned(),
            data: data.map(PathBuf::from),
            demo: false,
            verbose: false,
            gateway: ([127, 0, 0, 1], 0).into(),
            console: None,
            devices: None,
            mqtt: None,
            coap: None,
            coaps: None,
        };
        let own = |text: &str| arguments(None, &[]).authorities(text.parse().expect("an address"));
        assert_eq!(own("127.0.0.1:8080"), ["127.0.0.1:8080", "localhost:8080"]);
        assert_eq!(own("[::1]:80"), ["[::1]", "localhost"]);
        assert!(own("0.0.0.0:8080").is_empty(), "the host names of a wildcard address are unknown");
        let listens = "127.0.0.1:8080".parse().expect("an address");
        assert!(arguments(Some("kept"), &[]).authorities(listens).is_empty());
        for data in [None, Some("kept")] {
            let known = arguments(data, &["scl.example.org"]).authorities(listens);
            assert_eq!(known, ["scl.example.org", "127.0.0.1:8080", "localhost:8080"]);
        }
    }
}
