//! `banyan gateway`: a GSCL in one process, with its own tree (one replica on the same engine as a cluster's), dIa for
//! device applications, and the registration at the NSCL.
//!
//! Shutdown order: sign off at the NSCL while both connections still work, then close dIa, then stop the tree.

mod internal_tls;

pub use crate::renamed::roles::gateway::*;

use crate::{
    config::gateway::{Config, Protection, ValidConfig},
    gateway::{
        EmbeddedEdge, Gateway, Status,
        bootstrapped::BootstrapConnector,
        connection::ServiceConnector,
        managed::ManagedGateway,
        root_key::RootKeyError,
        uplink::{MidConnector, NsclUplink, PlainConnector},
    },
};
use banyan_edge::{Edge, internal::PolledHandler};
use banyan_http::polled::PolledRequest;
use banyan_member::{
    admin::{self, Probe},
    config::{ConfigError, setting_error},
    node::{self, Node, RunError, StartError},
    task,
};
use banyan_metrics::Page;
use banyan_model::value::Struct;
use banyan_net::mid::{ConnectorConfig, PskConnector, PskError};
use banyan_program::{output, signals};
use clap::Args;
use futures_util::future::BoxFuture;
use std::{
    fmt, io,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::TcpListener,
    sync::{oneshot, watch},
    task::JoinSet,
    time::timeout,
};

/// Grace period for open connections to the admin port at shutdown.
const ADMIN_GRACE_PERIOD: Duration = Duration::from_millis(500);

/// File in the gateway's data directory that stores a bootstrapped root key.
const ROOT_KEY: &str = "kmr.toml";

/// Options of `banyan gateway`.
#[derive(Args, Debug)]
pub struct Arguments {
    /// Settings file in TOML (docs/configuration.md).
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Check the settings and exit.
    #[arg(long)]
    check: bool,
    /// Print the effective settings as a settings file, with all defaults as comments, and exit.
    #[arg(long)]
    print_config: bool,
    /// Check whether the gateway that is running with these settings is ready, and exit.
    #[arg(long)]
    ready: bool,
}

impl Arguments {
    /// Returns the number of runtime threads for this gateway.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Parse`].
    pub fn workers(&self) -> Result<usize, ConfigError> {
        Ok(Config::load(&self.config)?.workers())
    }

    /// Returns true if the command only checks or prints something and then exits.
    pub fn ends_at_once(&self) -> bool {
        self.check || self.print_config || self.ready
    }
}

/// Reason why a gateway did not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum GatewayError {
    /// `--ready` found the running gateway not ready.
    #[error("not ready")]
    NotReady(#[from] banyan_edge::ready::NotReady),
    /// The settings are invalid.
    #[error("invalid configuration")]
    Config(#[from] ConfigError),
    /// A port could not be bound.
    #[error("failed to listen on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The embedded node did not start.
    #[error("failed to start the embedded node")]
    Start(#[from] StartError),
    /// The embedded node failed.
    #[error("the embedded node failed")]
    Node(#[from] RunError),
    /// dIa did not start.
    #[error("failed to start the dIa listener")]
    Edge(#[source] Box<banyan_edge::StartError>),
    /// TLS with pre-shared keys could not be set up.
    #[error("failed to set up TLS with pre-shared keys")]
    Psk(#[from] PskError),
    /// The stored root key from a bootstrap could not be read.
    #[error("failed to read the root key")]
    RootKey(#[from] RootKeyError),
    /// A component of the gateway panicked or exited unexpectedly.
    #[error("a gateway component failed: {0}")]
    Part(String),
    /// Signal handlers could not be installed.
    #[error("failed to install signal handlers")]
    Signal(#[source] io::Error),
    /// Standard output cannot be written.
    #[error("failed to write to standard output")]
    Print(#[source] io::Error),
}

impl From<banyan_edge::StartError> for GatewayError {
    fn from(error: banyan_edge::StartError) -> GatewayError {
        GatewayError::Edge(Box::new(error))
    }
}

/// A gateway that has started.
#[derive(Clone, Debug)]
pub struct RunningGateway {
    /// Address for device applications: that of `listen`, or else of `listen_tls`; `0.0.0.0:0` without either.
    pub dia: SocketAddr,
    /// Status of the registration.
    pub status: Status,
}

/// Runs a gateway until a signal stops it.
///
/// # Errors
/// [`GatewayError`].
pub fn run(arguments: Arguments) -> BoxFuture<'static, Result<(), GatewayError>> {
    Box::pin(run_until_signal(arguments))
}

async fn run_until_signal(arguments: Arguments) -> Result<(), GatewayError> {
    let config = Config::load(&arguments.config)?;
    if arguments.ready {
        return Ok(banyan_edge::ready::ask(config.admin).await?);
    }
    if arguments.print_config {
        return output::print(config.to_file()?).map_err(GatewayError::Print);
    }
    config.check()?;
    if arguments.check {
        return output::print("settings are valid\n").map_err(GatewayError::Print);
    }
    let stop = signals::stop().map_err(GatewayError::Signal)?;
    // The receiver is dropped immediately, because this caller does not need the addresses.
    serve(config, stop, oneshot::channel().0).await
}

/// Serves until `stop` resolves, then shuts down in order. Sends `started` once the ports are bound.
///
/// # Errors
/// [`GatewayError`].
pub async fn serve(
    config: Config,
    stop: impl Future<Output = ()>,
    started: oneshot::Sender<RunningGateway>,
) -> Result<(), GatewayError> {
    let checked = config.check()?;
    let names_binary = config.metrics_name_binary;
    let admin_listener = match checked.admin {
        Some(address) => Some(listen(address).await?),
        None => None,
    };
    let rpc_listener = listen((Ipv4Addr::LOCALHOST, 0).into()).await?;
    let rpc = bound(&rpc_listener, checked.listen)?;
    let store = node::open(&checked.data, config.node_behind(rpc, &[]).check()?.storage).await?;
    let tls = internal_tls::open(&checked.data).map_err(|error| {
        setting_error("data", &format!("failed to create {}: {error}", internal_tls::FILE))
    })?;
    let edge = config.edge(&[rpc.to_string()]);
    let edge =
        Edge::bind(banyan_edge::Config { plaintext: false, node_tls: Some(tls.clone()), ..edge }).await?;
    let listeners: Vec<SocketAddr> =
        edge.addresses().http.into_iter().chain(edge.addresses().https).collect();
    let dia = listeners.first().copied().unwrap_or(checked.listen);
    let secure = secure(&checked)?;
    let node_config = config.node_behind(rpc, &listeners);
    let mut node_config =
        crate::config::Config { plaintext: false, tls: Some(tls), ..node_config }.check()?;
    node_config.request.others_by = Some(checked.gateway.nscl_id.clone());
    let node = Node::start_on(node_config, store, rpc_listener).await?;

    let scheme = &checked.nscl_scheme;
    let authority = &checked.nscl_authority;
    let uplink = Arc::new(NsclUplink::new(scheme, authority, &checked.edges, secure));
    let mut edge = edge.with_uplink(uplink.clone()).with_authorities(vec![authority.clone()]);
    let polled = PolledHandler::attach(&mut edge);
    let counted = edge.metrics();
    let key = uplink.clone();
    let managed = ManagedGateway {
        desk: node.router(),
        scl_id: checked.gateway.scl_id.clone(),
        nscl_base: checked.gateway.nscl_base.clone(),
        program: config.management_program.clone(),
    };
    let gateway = Gateway::new(checked.gateway, uplink, node.router()).with_edge(Arc::new(polled.clone()));
    let status = gateway.status();
    let [leaving, ending, stopping, closing] = [(); 4].map(|()| watch::Sender::new(false));
    let probe = Arc::new(GatewayProbe {
        node: node.probe(),
        edge: counted,
        polled,
        status: status.clone(),
        uplink: key,
    });
    let admin = admin_listener
        .map(|listener| task::spawn(admin::serve_as(names_binary, listener, probe, closing.subscribe())));
    let mut node = spawn(node.run(set_or_closed(&stopping)));
    let mut dia_part = spawn(edge.serve(set_or_closed(&ending)));
    let leave_signal = set_or_closed(&leaving);
    let mut registration = spawn(async move {
        tokio::select! {
            () = gateway.run(leave_signal) => {}
            () = managed.run() => {}
        }
        Ok::<_, GatewayError>(())
    });
    tracing::info!(%dia, admin = checked.admin.map(display), "gateway started");
    // The receiver may have been dropped.
    let _ = started.send(RunningGateway { dia, status });

    let outcome = tokio::select! {
        () = stop => Ok(()),
        ended = joined(&mut node) => Err(unexpected_exit(ended)),
        ended = joined(&mut dia_part) => Err(unexpected_exit(ended)),
        ended = joined(&mut registration) => Err(unexpected_exit(ended)),
    };
    tracing::info!("gateway stopping");
    let mut ends = vec![outcome];
    for (say, part) in [(leaving, &mut registration), (ending, &mut dia_part), (stopping, &mut node)] {
        say.send_replace(true);
        ends.push(joined(part).await);
    }
    closing.send_replace(true);
    if let Some(mut admin) = admin
        && timeout(ADMIN_GRACE_PERIOD, &mut admin).await.is_err()
    {
        // A scraper's open connection must not keep the process alive.
        admin.abort();
    }
    tracing::info!("gateway stopped");
    ends.into_iter().collect()
}

/// Returns the mId connector for the configured protection.
fn secure(checked: &ValidConfig) -> Result<Arc<dyn MidConnector>, GatewayError> {
    let nscl = checked.nscl_authority.split(':').next().unwrap_or_default();
    let scl_id = &checked.gateway.scl_id;
    let psk = || Ok::<_, PskError>(Arc::new(PskConnector::new(&ConnectorConfig::default())?));
    Ok(match &checked.protection {
        Protection::Network => Arc::new(PlainConnector),
        Protection::Key(root) => Arc::new(ServiceConnector::new(psk()?, root.clone(), scl_id, nscl)),
        Protection::Bootstrap(msbf) => {
            let file = checked.data.join(ROOT_KEY);
            Arc::new(BootstrapConnector::new(msbf.clone(), file, psk()?, scl_id, nscl)?)
        }
    })
}

impl EmbeddedEdge for PolledHandler {
    fn execute<'a>(
        &'a self,
        request: &'a PolledRequest<'a>,
        sender: &'a str,
        limit: Duration,
    ) -> BoxFuture<'a, Struct> {
        PolledHandler::execute(self, request, sender, limit)
    }
}

type Part = JoinSet<Result<(), GatewayError>>;

fn spawn<E: Into<GatewayError>>(part: impl Future<Output = Result<(), E>> + Send + 'static) -> Part {
    let mut set = JoinSet::new();
    task::spawn_in(&mut set, async move { part.await.map_err(Into::into) });
    set
}

/// Waits for a component to exit. Returns `Ok` immediately if it has already been joined.
async fn joined(part: &mut Part) -> Result<(), GatewayError> {
    match part.join_next().await {
        Some(Err(panic)) => Err(GatewayError::Part(panic.to_string())),
        Some(Ok(ended)) => ended,
        None => Ok(()),
    }
}

fn unexpected_exit(ended: Result<(), GatewayError>) -> GatewayError {
    ended.err().unwrap_or_else(|| GatewayError::Part("it exited unexpectedly".to_owned()))
}

/// Resolves once the value is `true`, or once the sender is dropped.
fn set_or_closed(sender: &watch::Sender<bool>) -> impl Future<Output = ()> + Send + use<> {
    let mut receiver = sender.subscribe();
    async move {
        let _ = receiver.wait_for(|said| *said).await;
    }
}

async fn listen(address: SocketAddr) -> Result<TcpListener, GatewayError> {
    TcpListener::bind(address).await.map_err(|source| GatewayError::Listen { address, source })
}

fn bound(listener: &TcpListener, address: SocketAddr) -> Result<SocketAddr, GatewayError> {
    listener.local_addr().map_err(|source| GatewayError::Listen { address, source })
}

/// Health and metrics of a gateway: its tree and its registration.
struct GatewayProbe {
    node: Arc<dyn Probe>,
    edge: Arc<banyan_edge::Metrics>,
    polled: PolledHandler,
    status: Status,
    uplink: Arc<NsclUplink>,
}

impl Probe for GatewayProbe {
    fn not_ready(&self) -> Option<String> {
        let why = match (self.uplink.is_key_refused(), self.status.is_registered()) {
            (true, _) => Some("the NSCL rejects the root key of this node".to_owned()),
            (false, false) => Some(match self.uplink.failure() {
                Some(why) => format!("not registered at the NSCL: the NSCL is unreachable: {why}"),
                None => "not registered at the NSCL".to_owned(),
            }),
            (false, true) => {
                (!self.polled.is_open()).then(|| "not accepting requests; see the log".to_owned())
            }
        };
        self.node.not_ready().or(why)
    }

    fn write_metrics(&self, page: &mut Page<'_>) -> fmt::Result {
        let is_registered = self.status.is_registered();
        let is_refused = self.uplink.is_key_refused();
        page.gauge(
            "gateway_registered",
            "Whether this SCL is registered at the NSCL and reachable from it.",
            u64::from(is_registered),
        )?;
        page.gauge(
            "gateway_key_refused",
            "Whether the NSCL rejects the root key of this node.",
            u64::from(is_refused),
        )?;
        page.gauge(
            "gateway_clock_skew_seconds",
            "How far this gateway's clock is ahead of the NSCL's.",
            self.status.clock_skew_seconds(),
        )?;
        self.node.write_metrics(page)?;
        self.edge.tell(page)
    }
}
