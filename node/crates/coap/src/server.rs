//! The listeners for CoAP devices and applications, which LwM2M devices share (docs/coap.md).
//!
//! `keys`, `certificates` and `identity` authenticate peers, `tree` handles requests as the HTTP listeners do, and `observe` notifies
//! observers. `management` forwards the requests of managed devices.

mod certificates;
mod discovery;
mod identity;
mod keys;
mod management;
mod observe;
mod revocations;
mod tree;

pub use keys::is_bootstrap_login;
pub use management::{IdleSessions, Management, ManagementServer};

use crate::{
    config::Coap,
    metrics::CoapMetrics,
    protocol::{
        Answer, Code, DtlsListener, DtlsOptions, Limits, Link, Message, Request, Server, Service,
        SessionStore, option,
    },
};
use banyan_edge_core::{
    cluster::Revocable,
    config::millis,
    guard::{REMOVED, Removals},
    inbound::{ClusterContext, EdgeContext, Inbound, OnceOpen, Port, StartError},
    metrics::Metrics,
    outbound::{Delivery, Outbound},
};
use banyan_model::Path;
use banyan_net::{Channel, NewConnection, Plain, fair_budget};
use banyan_proto::v1::{DeliveryJob, EdgeAbility, delivery_job::What};
use certificates::CertificateOwners;
use futures_util::future::{BoxFuture, OptionFuture};
use keys::Keys;
use observe::Observers;
use revocations::{KeyedSessions, Revocations};
use socket2::{Domain, SockRef, Socket, Type};
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::UdpSocket,
    task::JoinSet,
    time::{sleep, timeout},
};
use tracing::{debug, info, warn};
use tree::Tree;

/// Timeout for the acknowledgement of data sent over TCP. By default the kernel retransmits for about 15 minutes, during which a
/// vanished observer keeps its connection and its subscription.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(120);
/// The requested size of the kernel's receive buffer, which `net.core.rmem_max` caps.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;
/// Buffered blocks may use `limits.bodies_bytes_max` divided by this number, in addition to the bodies themselves.
const BLOCKS_SHARE: usize = 3;

/// The listeners of `[coap]`.
pub struct CoapListeners {
    settings: Coap,
    metrics: Arc<CoapMetrics>,
    udp: Option<DatagramPort>,
    dtls: Option<DatagramPort>,
    tcp: Option<Port>,
    handler: Arc<RequestHandler>,
    server: Option<Arc<Server>>,
    idle: IdleSessions,
    revocations: Option<Arc<Revocations>>,
}

struct DatagramPort {
    setting: &'static str,
    address: SocketAddr,
    socket: Arc<UdpSocket>,
}

/// Handles requests once the edge has found the cluster. Until then requests are dropped, and devices retransmit them.
struct RequestHandler {
    management: Arc<dyn Management>,
    services: OnceOpen<Arc<Services>>,
}

struct Services {
    tree: Arc<Tree>,
    observers: Arc<Observers>,
    management: Box<dyn ManagementServer>,
}

/// Executes the nodes' delivery jobs for peers that this edge can reach.
struct DeliveryHandler {
    services: Arc<Services>,
    /// The plain UDP server and socket, used to take over observers whose edge is gone.
    plain: Option<(Arc<Server>, Arc<UdpSocket>)>,
    idle: IdleSessions,
}

impl CoapListeners {
    /// Binds the ports and registers the metrics.
    pub fn bind(
        settings: &Coap,
        management: Arc<dyn Management>,
        metrics: &Metrics,
    ) -> Result<CoapListeners, StartError> {
        let strangers = Arc::clone(&metrics.strangers);
        Ok(CoapListeners {
            settings: settings.clone(),
            metrics: metrics.register(CoapMetrics { strangers, ..CoapMetrics::default() }),
            udp: DatagramPort::bind("coap.listen", settings.listen)?,
            dtls: DatagramPort::bind("coap.listen_dtls", settings.listen_dtls)?,
            tcp: Port::bind("coap.listen_tcp", settings.listen_tcp)?,
            handler: Arc::new(RequestHandler { management, services: OnceOpen::default() }),
            server: None,
            idle: IdleSessions(None),
            revocations: None,
        })
    }

    /// Keeps the UDP ports open after shutdown starts. A load balancer sends to them until it learns that the edge is
    /// not ready, and some devices stop retrying when they find a port closed.
    fn linger(&self, edge: &EdgeContext, tasks: &mut JoinSet<()>) {
        let time = millis(self.settings.linger_ms);
        for port in self.udp.iter().chain(&self.dtls) {
            let socket = Arc::clone(&port.socket);
            let stop = edge.stop.clone();
            tasks.spawn(async move {
                stop.cancelled().await;
                sleep(time).await;
                drop(socket);
            });
        }
    }
}

impl DatagramPort {
    fn bind(setting: &'static str, address: Option<SocketAddr>) -> Result<Option<DatagramPort>, StartError> {
        let Some(address) = address else { return Ok(None) };
        let bind = || -> io::Result<DatagramPort> {
            let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
            // Otherwise the socket receives the datagrams of every multicast group that the machine has joined.
            if address.is_ipv4() {
                socket.set_multicast_all_v4(false)?
            } else {
                socket.set_multicast_all_v6(false)?
            }
            socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
            socket.set_nonblocking(true)?;
            socket.bind(&address.into())?;
            let socket = UdpSocket::from_std(socket.into())?;
            Ok(DatagramPort { setting, address: socket.local_addr()?, socket: Arc::new(socket) })
        };
        bind().map(Some).map_err(|source| StartError::Listen { address, source })
    }
}

impl Inbound for CoapListeners {
    fn ports(&self) -> Vec<&Port> {
        self.tcp.iter().collect()
    }

    fn datagram_addresses(&self) -> Vec<(&'static str, SocketAddr)> {
        self.udp.iter().chain(&self.dtls).map(|port| (port.setting, port.address)).collect()
    }

    fn serve(&mut self, edge: &EdgeContext, tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        let EdgeContext { config, stop, .. } = edge;
        let (settings, metrics) = (&self.settings, &self.metrics);
        if !settings.listens() {
            return Ok(());
        }
        for DatagramPort { setting, address, .. } in self.udp.iter().chain(&self.dtls) {
            info!(%address, "{setting} accepts CoAP");
        }
        let limits = Limits {
            block_bytes: settings.block_bytes,
            body_bytes_max: config.limits.body_bytes_max,
            in_flight_max: config.limits.in_flight_max + config.limits.polls_max,
            source_messages_per_second: config.limits.source_requests_per_second,
        };
        let budget = fair_budget(
            (config.limits.bodies_bytes_max / BLOCKS_SHARE).max(config.limits.body_bytes_max),
            config.limits.body_bytes_max,
        );
        let server =
            Server::new(Arc::clone(&self.handler) as _, limits, budget, Arc::clone(&metrics.messages));
        let removals = Arc::new(Removals::new(edge.client.clone()));
        let mut dtls = None;
        let mut sessions = None;
        if let Some(port) = &self.dtls {
            let mut credentials = edge.guard.credentials();
            let keys = Arc::new(Keys::new(
                edge,
                settings.clone(),
                Arc::clone(metrics),
                Arc::clone(&removals),
                &credentials.borrow_and_update(),
            )?);
            let owners = CertificateOwners::new(edge, Arc::clone(&removals));
            let observer = Arc::clone(&keys);
            let options = DtlsOptions {
                sessions_max: settings.sessions_max,
                handshakes_per_second: config.limits.handshakes_per_second,
                gauge: metrics.sessions.clone(),
                counters: Arc::clone(&metrics.dtls),
                certificates: settings
                    .read_certificates(config.client_policy(None))?
                    .map(|files| (files, Box::new(owners) as _)),
                on_failure: Box::new(move |identity, peer, failure| {
                    observer.record_failure(identity, peer, failure)
                }),
                store: Some(SessionStore::new(edge.client.clone(), port.address)),
                drain: edge.drain.clone(),
            };
            let listener =
                DtlsListener::with_options(Arc::clone(&port.socket), Arc::clone(&keys) as _, options)?;
            let keyed = KeyedSessions::new(keys, Arc::clone(&listener), Arc::clone(&removals));
            let following = Arc::clone(&keyed).follow(credentials);
            let stop = stop.clone();
            tasks.spawn(async move {
                stop.run_until_cancelled(following).await;
            });
            sessions = Some(keyed);
            self.idle = IdleSessions(Some((Arc::clone(&server), Arc::clone(&listener))));
            dtls = Some(listener);
        }
        self.revocations = Some(Arc::new(Revocations { removals, sessions }));
        if let Some(port) = self.tcp.take() {
            serve_tcp(port, &server, edge, tasks);
        }
        self.linger(edge, tasks);
        let udp = self.udp.as_ref().map(|port| Arc::clone(&port.socket));
        let drain_timeout = millis(config.drain_timeout_ms);
        let stop = stop.clone();
        self.server = Some(Arc::clone(&server));
        tasks.spawn(async move {
            let plain = OptionFuture::from(udp.as_ref().map(|socket| server.serve_udp(socket)));
            let secure = OptionFuture::from(dtls.as_ref().map(|listener| listener.serve(&server)));
            let end = async {
                stop.cancelled().await;
                if timeout(drain_timeout, server.drain()).await.is_err() {
                    debug!("CoAP requests were still in flight when the edge stopped");
                }
            };
            tokio::select! {
                _ = async { tokio::join!(plain, secure, server.sweep()) } => {}
                () = end => {}
            }
            if let Some(listener) = dtls
                && timeout(drain_timeout, listener.release_sessions()).await.is_err()
            {
                warn!("timed out releasing the DTLS sessions; the rest continue as after a crash");
            }
        });
        Ok(())
    }

    fn revocable(&self) -> Option<Arc<dyn Revocable>> {
        Some(Arc::clone(self.revocations.as_ref()?) as _)
    }

    fn open(&mut self, edge: &EdgeContext, cluster: &ClusterContext) -> Vec<Box<dyn Outbound>> {
        let (Some(server), Some(revocations)) = (&self.server, &self.revocations) else { return Vec::new() };
        let tree = Arc::new(Tree::new(&self.settings, edge, cluster, Arc::clone(&revocations.removals)));
        let port = |port: &Option<DatagramPort>| port.as_ref().map(|port| port.address.port());
        let services = Arc::new(Services {
            observers: Observers::start(
                Arc::clone(&tree),
                Arc::clone(&server.blocks),
                self.settings.block_bytes,
                edge,
                cluster,
            ),
            management: self.handler.management.open(edge, cluster, port(&self.udp), port(&self.dtls)),
            tree,
        });
        self.handler.services.open(Arc::clone(&services));
        let plain = self.udp.as_ref().map(|port| (Arc::clone(server), Arc::clone(&port.socket)));
        vec![Box::new(DeliveryHandler { services, plain, idle: self.idle.clone() })]
    }
}

fn serve_tcp(port: Port, server: &Arc<Server>, edge: &EdgeContext, tasks: &mut JoinSet<()>) {
    info!(address = %port.address, "{} accepts CoAP", port.setting);
    let control = edge.control(&port);
    let acceptor = banyan_net::Acceptor { handshakes_per_second: 0, ..edge.acceptor(&port) };
    let channel = edge.metrics.with_connection_counters(port.setting, Arc::new(Plain) as Arc<dyn Channel>);
    let server = Arc::clone(server);
    let stop = edge.stop.clone();
    tasks.spawn(async move {
        let serve = |NewConnection { socket, address, half_open }| {
            let server = Arc::clone(&server);
            let channel = Arc::clone(&channel);
            let stop = stop.clone();
            async move {
                if let Err(failure) = SockRef::from(&socket).set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX)) {
                    debug!(%address, %failure, "failed to set TCP_USER_TIMEOUT");
                }
                match channel.accept(socket, address).await {
                    Ok((stream, _)) => server.serve_connection(stream, address, half_open, &stop).await,
                    Err(failure) => debug!(%address, %failure, "failed to accept a CoAP connection"),
                }
            }
        };
        control.serve(acceptor, port.into_listener(), stop.cancelled(), || {}, serve).await;
    });
}

impl Service for RequestHandler {
    fn call<'a>(&'a self, request: Request, link: &'a Link) -> BoxFuture<'a, Option<Answer>> {
        Box::pin(async move {
            let Services { tree, observers, management } = &**self.services.get()?;
            let entity = tree.proved_entity(link);
            if is_removed(tree, link).await? {
                let name = entity.map(|entity| entity.0).unwrap_or_default();
                let rejection = management.reject(
                    name.rsplit('/').next().unwrap_or_default(),
                    link,
                    Code::FORBIDDEN,
                    REMOVED,
                );
                let link = link.clone();
                return Some(Answer { on_sent: Some(Box::new(move || link.close())), ..rejection });
            }
            if is_bootstrap_login(link) && !self.management.is_bootstrap(&request.message) {
                let name = entity.map(|entity| entity.0).unwrap_or_default();
                let why = "the bootstrap key is valid only for a Bootstrap-Request";
                return Some(management.reject(
                    name.rsplit('/').next().unwrap_or_default(),
                    link,
                    Code::FORBIDDEN,
                    why,
                ));
            }
            if self.management.handles(&request.message) {
                return management.respond(request.message, link, entity).await;
            }
            if discovery::is_requested(&request.message) {
                let base = tree.scl.address(&Path::default());
                return Some(discovery::respond(&request.message, &base, &*self.management).into());
            }
            if Observers::is_meant(&request.message) {
                return Some(Box::pin(observers.answer(request.message, link, entity)).await);
            }
            Some(tree.answer(request, link, entity.as_ref()).await)
        })
    }

    fn needs_silence(&self, request: &Message) -> bool {
        self.management.handles(request)
    }

    fn needs_order(&self, request: &Message) -> bool {
        // LwM2M's Send operation reports values, as notifications do.
        request.value(option::URI_PATH).is_some_and(|first| first == "dp")
    }

    fn notified<'a>(&'a self, notification: Message, link: &'a Link) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(services) = self.services.get() else { return false };
            !is_bootstrap_login(link)
                && is_removed(&services.tree, link).await == Some(false)
                && services.management.notified(notification, link, services.tree.proved_entity(link)).await
        })
    }
}

/// Returns `None` if the lookup fails; the device then retransmits its message.
async fn is_removed(tree: &Tree, link: &Link) -> Option<bool> {
    let result = tree.is_removed(link).await;
    result
        .inspect_err(
            |error| warn!(source = %link.address(), %error, "failed to look up the status of a device"),
        )
        .ok()
}

impl Outbound for DeliveryHandler {
    fn ability(&self) -> EdgeAbility {
        EdgeAbility::Coap
    }

    fn deliver<'a>(&'a self, job: &'a DeliveryJob, limit: Duration) -> BoxFuture<'a, Delivery> {
        Box::pin(async move {
            if let Some(What::Wake(scl)) = &job.what {
                let device = Path::parse(scl).unwrap_or_default();
                return match self.services.tree.removals.is_removed(&device).await {
                    Ok(false) => self.services.management.wake(job.job, scl, &self.idle).await,
                    Ok(true) => Delivery::failed(job.job, REMOVED.to_owned(), "undeliverable"),
                    Err(error) => Delivery::failed(job.job, error.to_string(), "failed"),
                };
            }
            let link_to =
                |address| self.plain.as_ref().map(|(server, socket)| server.link_to(socket, address));
            self.services.observers.notify(job, link_to, limit).await
        })
    }
}
