//! The interface between an edge and its protocols.
//!
//! A protocol binds its ports before anything else runs, accepts connections immediately, and responds to their
//! requests once the cluster is known. docs/adding-a-protocol.md describes how to add one.

mod once_open;

pub use once_open::OnceOpen;

use crate::{
    cluster::{Forwarder, Registrations, Revocable},
    config::{ConfigError, SharedConfig, millis},
    guard::Guard,
    metrics::{CountingService, Metrics},
    outbound::{Outbound, Sender},
    topics::TopicApi,
    web::HttpApi,
};
use banyan_console::Recorder;
use banyan_http::{
    self as binding, Binding, Client, Relay, Server, ServerConfig, Service, identity::Identity,
    internal::serve_controlled,
};
use banyan_model::{Scl, primitive::ReferencePoint};
use banyan_net::{Acceptor, Channel, Drain, FairPool, ListenerControl, RefusalCounters, tls};
use std::{
    io,
    net::SocketAddr,
    sync::{Arc, atomic::AtomicBool},
};
use tokio::{
    net::{TcpListener, TcpSocket},
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;

/// Listen backlog, unless the system's limit (`net.core.somaxconn`) is lower. When an edge fails, all its devices
/// reconnect to the other edges at the same time.
const BACKLOG: u32 = 65_535;

/// An inbound protocol: the listeners for one kind of peer.
pub trait Inbound: Send + Sync {
    /// Returns the bound ports, until [`Inbound::serve`] takes ownership of them.
    fn ports(&self) -> Vec<&Port>;

    /// Returns the addresses of the UDP sockets, each with the name of its setting.
    fn datagram_addresses(&self) -> Vec<(&'static str, SocketAddr)> {
        Vec::new()
    }

    /// Starts accepting connections. Their requests wait for [`Inbound::open`], or are rejected until then.
    ///
    /// # Errors
    /// TLS cannot be set up.
    fn serve(&mut self, edge: &EdgeContext, tasks: &mut JoinSet<()>) -> Result<(), StartError>;

    /// Returns the sessions or logins that the cluster may revoke, once the protocol is serving.
    fn revocable(&self) -> Option<Arc<dyn Revocable>> {
        None
    }

    /// Returns the API that the protocol adds to the application listeners. Called before [`Inbound::open`].
    fn http_api(&mut self, _cluster: &ClusterContext) -> Option<Arc<dyn HttpApi>> {
        None
    }

    /// Returns the API that the protocol adds to the MQTT listeners. Called after [`Inbound::http_api`].
    fn topic_api(&self) -> Option<Arc<dyn TopicApi>> {
        None
    }

    /// Starts accepting requests, now that the cluster is known. Returns the outbound handlers that reach this
    /// protocol's peers.
    fn open(&mut self, edge: &EdgeContext, cluster: &ClusterContext) -> Vec<Box<dyn Outbound>>;
}

/// Failure to start an edge.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings are invalid.
    #[error("configuration")]
    Config(#[from] ConfigError),
    /// TLS with pre-shared keys cannot be set up.
    #[error("mid.listen_psk or coap.listen_dtls")]
    Psk(#[from] banyan_net::mid::PskError),
    /// A port cannot be opened.
    #[error("failed to listen on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

/// A TCP port that is bound but does not accept connections yet.
pub struct Port {
    /// Name of the setting with the address.
    pub setting: &'static str,
    /// The bound address.
    pub address: SocketAddr,
    listener: TcpListener,
}

impl Port {
    /// Binds the address of a setting; `None` if the setting is unset.
    pub fn bind(setting: &'static str, address: Option<SocketAddr>) -> Result<Option<Port>, StartError> {
        let Some(address) = address else { return Ok(None) };
        let bind = || {
            let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            let listener = socket.listen(BACKLOG)?;
            Ok(Port { setting, address: listener.local_addr()?, listener })
        };
        bind().map(Some).map_err(|source| StartError::Listen { address, source })
    }

    /// Returns the socket, for protocols other than HTTP.
    pub fn into_listener(self) -> TcpListener {
        self.listener
    }

    /// Serves the port until the token is cancelled.
    pub fn serve<S: Service>(
        self,
        server: Server,
        service: Arc<S>,
        stop: CancellationToken,
        tasks: &mut JoinSet<()>,
    ) {
        tasks.spawn(server.serve(self.listener, service, stop.cancelled_owned()));
    }
}

/// The parts of the edge that every inbound protocol uses.
pub struct EdgeContext {
    /// The settings with which the edge started.
    pub config: Arc<SharedConfig>,
    /// The limits and credentials.
    pub guard: Arc<Guard>,
    /// The cluster client.
    pub client: banyan_client::Client,
    /// The metrics of the whole edge.
    pub metrics: Arc<Metrics>,
    /// TLS with the certificate of `[tls]`.
    pub tls: Option<Arc<dyn Channel>>,
    /// Like `tls`, for the listeners in `tls.client_certificate_optional`.
    pub optional_tls: Option<Arc<dyn Channel>>,
    /// TLS for connections to contacts and webhooks.
    pub contact_tls: Option<Arc<tls::ClientConfig>>,
    /// The rules for SCL registrations.
    pub registrations: Arc<Registrations>,
    /// The console's record of requests, if there is a console.
    pub recorder: Option<Arc<Recorder>>,
    /// Reference point for applications: dIa at a gateway, otherwise mIa.
    pub point: ReferencePoint,
    /// True once the edge accepts requests.
    pub is_open: Arc<AtomicBool>,
    /// Closes the TCP connections gradually. The edge keeps serving meanwhile, and stops afterward.
    pub drain: Drain,
    /// Cancelled when the edge stops.
    pub stop: CancellationToken,
}

impl EdgeContext {
    /// Returns the TLS channel for the listener with this setting, such as `mqtt.listen_tls`.
    pub fn tls_of(&self, setting: &str) -> Option<Arc<dyn Channel>> {
        let is_optional = self.config.tls.as_ref().is_some_and(|tls| tls.is_optional_at(setting));
        if is_optional { self.optional_tls.clone() } else { self.tls.clone() }
    }

    /// Returns an acceptor with the connection limits of a port.
    pub fn acceptor(&self, port: &Port) -> Acceptor {
        let limits = &self.config.limits;
        let acceptor = Acceptor {
            connections_max: limits.connections_max,
            source_connections_max: limits.source_connections_max,
            source_half_open_max: limits.source_half_open_max,
            handshakes_per_second: limits.handshakes_per_second,
            drain_timeout: millis(self.config.drain_timeout_ms),
            refused: Arc::clone(&self.metrics.refused),
        };
        if limits.proxied_listeners.iter().any(|proxied| proxied == port.setting) {
            return Acceptor {
                source_connections_max: 0,
                source_half_open_max: 0,
                handshakes_per_second: 0,
                ..acceptor
            };
        }
        acceptor
    }

    /// Registers the metrics of a port's connection limit, and returns what serves the port.
    pub fn control(&self, port: &Port) -> ListenerControl {
        let full = self.metrics.add_connection_limit(port.setting, self.config.limits.connections_max);
        ListenerControl { setting: port.setting, drain: self.drain.clone(), full }
    }

    /// Serves a port with the configured limits, and counts its connections.
    pub fn serve<S: Service>(
        &self,
        port: Port,
        channel: Arc<dyn Channel>,
        service: Arc<S>,
        tasks: &mut JoinSet<()>,
    ) {
        let limits = &self.config.limits;
        let Acceptor {
            connections_max,
            source_connections_max,
            source_half_open_max,
            handshakes_per_second,
            drain_timeout,
            refused,
        } = self.acceptor(&port);
        let server = Server {
            config: ServerConfig {
                connections_max,
                header_bytes_max: limits.header_bytes_max,
                idle_timeout: millis(limits.idle_timeout_ms),
                header_timeout: millis(limits.header_timeout_ms),
                answer_rate_min: limits.answer_rate_min,
                source_connections_max,
                source_half_open_max,
                handshakes_per_second,
                last_answers: drain_timeout / 5,
                drain_timeout,
                ..ServerConfig::default()
            },
            channel: self.metrics.with_connection_counters(port.setting, channel),
            refused,
        };
        let control = self.control(&port);
        tasks.spawn(serve_controlled(server, control, port.listener, service, self.stop.clone()));
    }

    /// Counts the responses of services at a reference point, and records them for the console.
    pub fn with_request_counters<S, const N: usize>(
        &self,
        point: &'static str,
        services: [S; N],
    ) -> [Arc<CountingService<S>>; N] {
        self.metrics.with_request_counters(point, self.recorder.as_ref(), services)
    }
}

/// The HTTP binding of an edge, which passes requests to the `Forwarder` and works with any identity provider.
pub type EdgeBinding = Binding<Forwarder, Arc<dyn Identity>>;

/// Parts that exist once the cluster is known.
pub struct ClusterContext {
    /// Scheme and authority at which others reach this SCL.
    pub public_uri: String,
    /// Client for addresses that untrusted peers choose.
    pub contacts: Client,
    /// Identifies applications by the credentials of the settings and of the cluster.
    pub identity: Arc<dyn Identity>,
    /// Additional APIs on the application listeners.
    pub apis: Vec<Arc<dyn HttpApi>>,
    /// An additional API on the MQTT listeners.
    pub topic_api: Option<Arc<dyn TopicApi>>,
    config: binding::Config,
    forwarder: Forwarder,
    relay: Relay,
    relay_shares: FairPool,
    refused: Arc<RefusalCounters>,
}

impl ClusterContext {
    /// Creates the context, without additional APIs.
    pub fn new(
        config: binding::Config,
        identity: Arc<dyn Identity>,
        public_uri: String,
        sender: &Sender,
        forwarder: Forwarder,
    ) -> ClusterContext {
        let relay = sender.relay(forwarder.timeout);
        ClusterContext {
            public_uri,
            contacts: sender.client(),
            relay_shares: FairPool::new(relay.room.available_permits()),
            relay,
            refused: Arc::clone(&forwarder.metrics.refused),
            identity,
            apis: Vec::new(),
            topic_api: None,
            config,
            forwarder,
        }
    }

    /// Returns the names of the SCL.
    pub fn scl(&self) -> &Scl {
        &self.config.scl
    }

    /// Returns the forwarder to the cluster, for requests that did not arrive over HTTP.
    pub fn forwarder(&self) -> &Forwarder {
        &self.forwarder
    }

    /// Returns the maximum size of a request body, in bytes.
    pub fn body_bytes_max(&self) -> usize {
        self.config.limits.bytes_max
    }

    /// Returns a binding that identifies clients with this identity provider.
    pub fn binding(&self, identity: Arc<dyn Identity>) -> EdgeBinding {
        self.binding_with(identity, self.forwarder.clone())
    }

    /// Like [`ClusterContext::binding`], for users who may act as any entity. They get no secret values of devices.
    pub fn operator_binding(&self, identity: Arc<dyn Identity>) -> EdgeBinding {
        self.binding_with(identity, Forwarder { sends_secrets: false, ..self.forwarder.clone() })
    }

    fn binding_with(&self, identity: Arc<dyn Identity>, forwarder: Forwarder) -> EdgeBinding {
        let binding = Binding::new(self.config.clone(), identity, forwarder);
        let binding = binding.with_rates(self.forwarder.guard.rates());
        let binding = binding::memory::with_budget(binding, self.forwarder.guard.budget());
        let binding = binding::with_relay_shares(binding, self.relay_shares.clone());
        let client = self.forwarder.client.clone();
        let binding = banyan_http::internal::with_history(binding, move || history(&client));
        let map = self.forwarder.client.map();
        let binding = banyan_http::internal::with_readings_types(binding, move || {
            let feature = banyan_proto::release::LaterFeature::ImportedMessages;
            map.borrow().as_ref().is_some_and(|map| feature.is_in(&map.features))
        });
        binding.with_relay(self.relay.clone()).counting(Arc::clone(&self.refused))
    }
}

fn history(client: &banyan_client::Client) -> banyan_http::internal::ClusterHistory {
    let banyan_client::internal::History { cluster, mode, restored } =
        banyan_client::internal::history(client);
    banyan_http::internal::ClusterHistory {
        cluster,
        parent: restored.as_ref().map(|restored| restored.cluster),
        fork: restored.map(|restored| banyan_model::Timestamp(restored.until_ms)).filter(|time| time.0 != 0),
        is_unpromoted: mode == banyan_proto::v1::ClusterMode::Restored,
    }
}
