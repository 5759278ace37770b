//! Starts and stops an edge: ports are bound after all checks, and requests are accepted once the cluster is known.

use crate::{
    Config,
    config::{LinkSetting, ValidatedConfig},
    mid::Mid,
    open_files,
    operator::Operator,
    web::Web,
};
use banyan_client::Client;
use banyan_coap::{CoapListeners, protocol::CoapTransport};
use banyan_devices::DeviceListeners;
use banyan_edge_core::{
    cluster::{self, Contacts, Forwarder, Listings, LiveStreams, Polls, Registrations, Revocable},
    config::{ConfigError, millis},
    guard::Guard,
    inbound::{ClusterContext, EdgeContext, Inbound, Port, StartError},
    metrics::Metrics,
    outbound::{self, Outbounds, Sender},
    web::DevicesApi,
};
use banyan_http::{self as binding, Uplink};
use banyan_model::{Scl, primitive::ReferencePoint};
use banyan_mqtt::MqttListeners;
use banyan_net::{Channel, Drain};
use banyan_onem2m::OneM2mApi;
use futures_util::future::BoxFuture;
use std::{
    collections::HashMap,
    convert::Infallible,
    mem,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{task::JoinSet, time::timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{error, info, warn};

/// Delay before the first warning that no node responds, and the maximum interval between later ones.
const WARNING_INTERVAL_MIN: Duration = Duration::from_secs(5);
const WARNING_INTERVAL_MAX: Duration = Duration::from_secs(300);

/// Addresses of the edge's listeners, with the actual port numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct Addresses {
    pub http: Option<SocketAddr>,
    pub https: Option<SocketAddr>,
    pub mid_psk: Option<SocketAddr>,
    pub mid_bootstrap: Option<SocketAddr>,
    pub mid_tls: Option<SocketAddr>,
    pub mid_plain: Option<SocketAddr>,
    pub admin: Option<SocketAddr>,
}

/// An edge with bound ports; it accepts no connection before [`Edge::serve`].
pub struct Edge {
    config: Config,
    validated: ValidatedConfig,
    /// Listener addresses, by setting name.
    addresses: HashMap<&'static str, SocketAddr>,
    inbound: Vec<Box<dyn Inbound>>,
    operator: Operator,
    stopped: CancellationToken,
    uplink: Option<Arc<dyn Uplink>>,
    authorities: Vec<String>,
    metrics: Arc<Metrics>,
}

/// An edge that serves until [`EdgeTasks::stop`].
struct EdgeTasks {
    /// Cancels on drop, so that the tasks that parts spawned themselves stop even if [`EdgeTasks::stop`] is never
    /// called.
    stop: DropGuard,
    tasks: JoinSet<()>,
    /// Cancelled when `tasks` have finished.
    stopped: CancellationToken,
    operator: JoinSet<()>,
    drain: Drain,
    drain_timeout: Duration,
}

/// Validates the settings, binds the ports, and serves until `shutdown` resolves and the requests in flight have
/// completed.
pub async fn run(config: Config, shutdown: impl Future<Output = ()>) -> Result<(), StartError> {
    Edge::bind(config).await?.serve(shutdown).await
}

impl Edge {
    /// Checks the settings, then binds the ports.
    // The edge's async functions are boxed, so that they are compiled once here and not again in each binary.
    pub fn bind(config: Config) -> BoxFuture<'static, Result<Edge, StartError>> {
        Box::pin(Edge::bind_ports(config))
    }

    async fn bind_ports(config: Config) -> Result<Edge, StartError> {
        let mut validated = config.check()?;
        open_files::check(config.limits.connections_max);
        let metrics = Arc::new(Metrics::new(mem::take(&mut validated.certificates)));
        let stopped = CancellationToken::new();
        let mapping = Arc::clone(&validated.device_mapping);
        let devices = DeviceListeners::bind(&config.devices, mapping, &metrics).await?;
        let lwm2m = devices.lwm2m(&config.coap, Arc::clone(&validated.lwm2m_resources));
        let inbound: Vec<Box<dyn Inbound>> = vec![
            Box::new(Web::bind(&config)?),
            Box::new(Mid::bind(&config.mid, mem::take(&mut validated.mid))?),
            Box::new(OneM2mApi::new(&config.onem2m, &metrics)),
            Box::new(devices),
            Box::new(MqttListeners::bind(&config.mqtt, &metrics)?),
            Box::new(CoapListeners::bind(&config.coap, lwm2m, &metrics)?),
        ];
        let operator = Operator::bind(&config, validated.people.take(), stopped.clone())?;
        let ports = inbound.iter().flat_map(|listeners| listeners.ports()).chain(operator.ports());
        let datagram_addresses = inbound.iter().flat_map(|listeners| listeners.datagram_addresses());
        let addresses =
            ports.map(|port: &Port| (port.setting, port.address)).chain(datagram_addresses).collect();
        Ok(Edge {
            config,
            validated,
            addresses,
            inbound,
            operator,
            stopped,
            uplink: None,
            authorities: Vec::new(),
            metrics,
        })
    }

    /// Routes all requests for the authorities that the uplink covers through the uplink.
    #[must_use]
    pub fn with_uplink(self, uplink: Arc<dyn Uplink>) -> Edge {
        Edge { uplink: Some(uplink), ..self }
    }

    /// Accepts the hosts of these authorities (`host[:port]`) in open mode, in addition to those of the cluster.
    #[must_use]
    pub fn with_authorities(self, authorities: Vec<String>) -> Edge {
        Edge { authorities, ..self }
    }

    /// Adds a source of requests that has no port.
    pub(crate) fn add_inbound(&mut self, inbound: Box<dyn Inbound>) {
        self.inbound.push(inbound);
    }

    /// Returns the listener addresses.
    pub fn addresses(&self) -> Addresses {
        let address = |setting| self.addresses.get(setting).copied();
        Addresses {
            http: address("listen"),
            https: address("listen_tls"),
            mid_psk: address("mid.listen_psk"),
            mid_bootstrap: address("mid.listen_bootstrap"),
            mid_tls: address("mid.listen_tls"),
            mid_plain: address("mid.listen_plain"),
            admin: address("admin"),
        }
    }

    /// Returns the bound listeners, each with its setting (one of [`Config::listener_settings`]) and its address.
    pub fn listeners(&self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        self.addresses.iter().map(|(setting, address)| (*setting, *address))
    }

    /// Returns the address of the plain HTTP listener for managed devices.
    pub fn devices_address(&self) -> Option<SocketAddr> {
        self.addresses.get("devices.listen").copied()
    }

    /// Returns the address of the plain MQTT listener.
    pub fn mqtt_address(&self) -> Option<SocketAddr> {
        self.addresses.get("mqtt.listen").copied()
    }

    /// Returns the address of the plain CoAP listener (UDP).
    pub fn coap_address(&self) -> Option<SocketAddr> {
        self.addresses.get("coap.listen").copied()
    }

    /// Returns the edge's metrics, for processes that serve them on their own page.
    pub fn metrics(&self) -> Arc<Metrics> {
        Arc::clone(&self.metrics)
    }

    /// Serves until `shutdown` resolves. The edge then stops accepting connections, closes them (over `drain_period_ms`),
    /// finishes requests and deliveries in flight (for at most `drain_timeout_ms`), closes the egress streams and finally the admin port.
    pub async fn serve(self, shutdown: impl Future<Output = ()>) -> Result<(), StartError> {
        let tasks = self.start()?;
        shutdown.await;
        tasks.stop().await;
        Ok(())
    }

    /// Starts all tasks. Must be called in a runtime.
    fn start(self) -> Result<EdgeTasks, StartError> {
        let addresses = self.addresses();
        let Edge {
            config, validated, mut inbound, mut operator, stopped, uplink, authorities, metrics, ..
        } = self;
        if config.open {
            warn!("OPEN MODE: clients are not authenticated and can claim any identity");
        }
        if config.mid.listens() && !config.open && config.mid.links == LinkSetting::Any {
            warn!(
                "mid.links is \"any\": an SCL may register the address of another SCL that has not registered here yet"
            );
        }
        let client = Client::new(validated.client).map_err(ConfigError::from)?;
        metrics.watch(&client);
        let registrations =
            Registrations::new(config.mid.ival_policy(), client.clone(), Arc::clone(&metrics));
        let config = Arc::new(config);
        let shared = Arc::new(config.shared());
        let sections = Arc::clone(&config);
        let edge = EdgeContext {
            guard: Arc::new(Guard::new(
                Arc::clone(&shared),
                Box::new(move |reloaded| sections.check_reloaded(reloaded)),
                authorities,
                client.clone(),
                Arc::clone(&metrics),
            )),
            config: shared,
            client,
            metrics,
            tls: validated.server_tls.map(|tls| tls as Arc<dyn Channel>),
            optional_tls: validated.optional_tls.map(|tls| tls as Arc<dyn Channel>),
            contact_tls: validated.contact_tls,
            registrations: Arc::new(registrations),
            recorder: operator.recorder(),
            // Only a gateway has an uplink, and devices reach it over dIa.
            point: if uplink.is_some() { ReferencePoint::Dia } else { ReferencePoint::Mia },
            is_open: Arc::new(AtomicBool::new(false)),
            drain: Drain::new(millis(config.drain_period_ms)),
            stop: CancellationToken::new(),
        };
        let stop = edge.stop.clone().drop_guard();
        let mut tasks = JoinSet::new();
        let mut revocable: Vec<Arc<dyn Revocable>> = edge.guard.revocable().into_iter().collect();
        tasks.spawn(Arc::clone(edge.guard.presence()).run(edge.stop.clone()));
        for listeners in &mut inbound {
            listeners.serve(&edge, &mut tasks)?;
            revocable.extend(listeners.revocable());
        }
        if !revocable.is_empty() {
            let metrics = Arc::clone(&edge.metrics);
            tasks.spawn(cluster::follow(edge.client.clone(), revocable, metrics, edge.stop.clone()));
        }
        let mut operator_tasks = JoinSet::new();
        operator.serve(&edge, &mut operator_tasks)?;
        let drain = edge.drain.clone();
        let drain_timeout = millis(edge.config.drain_timeout_ms);
        inbound.push(Box::new(operator));
        tasks.spawn(start_accepting_requests(Startup { config, edge, inbound, uplink, addresses }));
        let Addresses { http, https, mid_psk, mid_bootstrap, mid_tls, mid_plain, admin } = addresses;
        info!(
            http = http.map(display),
            https = https.map(display),
            mid_psk = mid_psk.map(display),
            mid_bootstrap = mid_bootstrap.map(display),
            mid_tls = mid_tls.map(display),
            mid_plain = mid_plain.map(display),
            admin = admin.map(display),
            "edge started"
        );
        Ok(EdgeTasks { stop, tasks, stopped, operator: operator_tasks, drain, drain_timeout })
    }
}

impl EdgeTasks {
    fn stop(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            info!("edge stopping");
            self.drain.run().await;
            drop(self.stop);
            join(&mut self.tasks).await;
            self.stopped.cancel();
            // An open connection of a scraper must not keep the process alive.
            if timeout(self.drain_timeout, join(&mut self.operator)).await.is_err() {
                self.operator.shutdown().await;
            }
            info!("edge stopped");
        })
    }
}

async fn join(tasks: &mut JoinSet<()>) {
    while let Some(result) = tasks.join_next().await {
        if let Err(failure) = result {
            error!(%failure, "an edge task failed");
        }
    }
}

/// Everything that the edge needs to start accepting requests once the cluster is known.
struct Startup {
    config: Arc<Config>,
    edge: EdgeContext,
    inbound: Vec<Box<dyn Inbound>>,
    uplink: Option<Arc<dyn Uplink>>,
    addresses: Addresses,
}

/// Waits for the first shard map, which contains the SCL's names; then starts accepting requests and opens the egress
/// streams.
async fn start_accepting_requests(startup: Startup) {
    let Startup { config, edge, mut inbound, uplink, addresses } = startup;
    let EdgeContext { config: shared, guard, client, metrics, .. } = &edge;
    let mut maps = client.map();
    let scl = tokio::select! {
        () = edge.stop.cancelled() => return,
        never = warn_while_unreachable(&config.nodes, client) => match never {},
        map = maps.wait_for(Option::is_some) => match map.ok().and_then(|map| map.clone()) {
            Some(map) => map.scl.clone(),
            None => return,
        },
    };
    if let Some(time) = crate::cluster_time::ClusterTime::start(client.clone()).await {
        tokio::spawn(edge.stop.clone().run_until_cancelled_owned(time.follow()));
    }
    let identity = match guard.open(&scl) {
        Ok(identity) => identity,
        // The credentials were valid when the edge started. If they are not valid with the actual names, the edge never
        // becomes ready.
        Err(failure) => {
            return error!(
                error = &failure as &dyn std::error::Error,
                "the credentials are invalid for this cluster"
            );
        }
    };
    tokio::spawn(
        edge.stop.clone().run_until_cancelled_owned(Arc::clone(guard).follow_credentials(scl.clone())),
    );
    tokio::spawn(edge.stop.clone().run_until_cancelled_owned(Arc::clone(guard).follow_removals(scl.clone())));
    tokio::spawn(edge.stop.clone().run_until_cancelled_owned(Arc::clone(guard).follow_issuers()));
    let public_uri = public_uri(&config, &scl, addresses);
    let coap = Some(Arc::new(CoapTransport) as _);
    let sender =
        Sender::new(shared, addresses.admin, edge.contact_tls.clone(), uplink, coap, &public_uri, &scl);
    let sender =
        sender.with_cluster(client.clone()).with_budget(guard.budget(), Arc::clone(&metrics.refused));
    let timeout = millis(config.request_timeout_ms);
    let unreached = Arc::default();
    let forwarder = Forwarder {
        client: client.clone(),
        timeout,
        guard: Arc::clone(guard),
        polls: Polls::new(shared, edge.stop.clone(), Arc::clone(guard)),
        listings: Listings::new(timeout),
        live: LiveStreams::new(edge.stop.clone(), metrics.live_streams.clone()),
        metrics: Arc::clone(metrics),
        registrations: config.mid.listens().then(|| Arc::clone(&edge.registrations)),
        own_links: !config.open && config.mid.links == LinkSetting::Own,
        contacts: Contacts { client: sender.client(), scl: scl.clone() },
        unreached: Arc::clone(&unreached),
        text_content: config.text_content,
        sends_secrets: true,
    };
    info!(scl = %scl.id, base = %scl.base, %public_uri, "connected to the cluster");
    if config.mid.listens() && !config.open && scl.authorities.is_empty() {
        warn!(
            "the cluster has no `authorities`, so a Host header or a contact cannot name another SCL, and a gateway's \
             URI names a local entity until the gateway is added or registers; set `authorities` on the nodes"
        );
    }
    let mut cluster =
        ClusterContext::new(binding_config(&config, scl), identity, public_uri, &sender, forwarder);
    cluster.apis = inbound.iter_mut().filter_map(|listeners| listeners.http_api(&cluster)).collect();
    cluster.topic_api = inbound.iter().find_map(|listeners| listeners.topic_api());
    cluster.apis.push(Arc::new(DevicesApi::new(cluster.scl().clone(), client.clone(), timeout)));
    let special = inbound.iter_mut().flat_map(|listeners| listeners.open(&edge, &cluster)).collect();
    edge.is_open.store(true, Ordering::Release);
    if config.egress.slots > 0 {
        let listen = addresses.http.or(addresses.https).map(|address| address.to_string());
        let listen = listen.unwrap_or_default();
        let outbounds = Outbounds { sender, special };
        let (client, metrics) = (client.clone(), Arc::clone(metrics));
        outbound::run(client, outbounds, unreached, metrics, shared, listen, edge.stop.clone()).await;
    }
}

/// Warns at increasing intervals that no node has responded.
async fn warn_while_unreachable(nodes: &[String], client: &Client) -> Infallible {
    let mut pause = WARNING_INTERVAL_MIN;
    let failure = client.failure();
    loop {
        tokio::time::sleep(pause).await;
        let why = failure.borrow().clone();
        warn!(nodes = nodes.join(" "), why, "no node responds; requests are rejected until one does");
        pause = (2 * pause).min(WARNING_INTERVAL_MAX);
    }
}

fn binding_config(config: &Config, scl: Scl) -> binding::Config {
    let mut settings = binding::Config::new(scl);
    settings.public_uri = config.public_uri.as_deref().map(|uri| uri.trim_end_matches('/').to_owned());
    settings.limits.bytes_max = config.limits.body_bytes_max;
    settings.body_timeout = millis(config.limits.body_timeout_ms);
    settings.edition = config.edition.into();
    settings.plain_forms = config.plain_forms;
    settings.bodies_bytes_max = config.limits.bodies_bytes_max;
    settings.body_rate_min = config.limits.body_rate_min;
    // A keep-alive comment also prevents this edge from closing the connection as idle.
    settings.comment_interval = settings.comment_interval.min(millis(config.limits.idle_timeout_ms) / 2);
    settings
}

fn public_uri(config: &Config, scl: &Scl, addresses: Addresses) -> String {
    if let Some(uri) = &config.public_uri {
        return uri.clone();
    }
    if let Some(authority) = scl.authorities.first() {
        return format!("http://{authority}");
    }
    // `0.0.0.0` is not reachable. Without a usable address, notifications contain only paths.
    let specific = |address: Option<SocketAddr>| address.filter(|address| !address.ip().is_unspecified());
    match (specific(addresses.http), specific(addresses.https)) {
        (Some(http), _) => format!("http://{http}"),
        (None, Some(https)) => format!("https://{https}"),
        (None, None) => String::new(),
    }
}
