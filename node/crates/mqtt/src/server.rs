//! The listeners for MQTT publishers and subscribers. Browsers connect to the same ports over WebSockets.
//!
//! A connection stays on the edge that accepted it. A message is stored in the tree before it is acknowledged, and
//! subscribers receive it from there (docs/decisions/0090).
//!
//! ```text
//! PUBLISH   -> session -> batcher -> leader of the subtree
//! subscriber <- session <- inbox <- feed <- leader            new messages
//!                       <- reads         <- leader            retained and missed messages
//! ```

mod api_publisher;
mod batcher;
mod clients;
mod content;
mod document;
mod feed;
mod inbox;
mod link;
mod live;
mod login;
mod message;
mod moved_topics;
mod operation;
mod reads;
mod session;
mod system;

use crate::{config::Mqtt, metrics::MqttMetrics, protocol::Limits, topics::Topics};
use banyan_edge_core::{
    cluster::UnreachedSubscribers,
    config::millis,
    guard::Guard,
    inbound::{ClusterContext, EdgeContext, Inbound, OnceOpen, Port, StartError},
    metrics::Metrics,
    outbound::Outbound,
    presence::Cause,
    topics::TopicApi,
};
use banyan_http::identity::Identity;
use banyan_model::{Scl, primitive::ReferencePoint};
use banyan_net::{Acceptor, Channel, Plain, Proxied, RefusalCounters};
use banyan_proto::v1;
use batcher::{Batcher, Origin};
use clients::Clients;
use feed::Feeds;
use moved_topics::MovedTopics;
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::info;

/// The listeners of `[mqtt]`.
pub struct MqttListeners {
    settings: Mqtt,
    metrics: Arc<MqttMetrics>,
    plain: Option<Port>,
    tls: Option<Port>,
    topics: Topics,
    service: Option<Arc<Service>>,
}

/// Parts that all connections share.
struct Service {
    limits: Limits,
    /// Timeout from the first byte of a connection to the end of its CONNECT.
    login_timeout: Duration,
    /// Maximum number of subscriptions per connection.
    subscriptions_max: usize,
    /// The setting `mqtt.drop_overtaken`.
    drops_overtaken: bool,
    /// The setting `mqtt.certificate_decides`.
    certificate_decides: bool,
    session_expiry_max: Duration,
    /// The setting `mqtt.listen`.
    plain_address: Option<SocketAddr>,
    guard: Arc<Guard>,
    clients: Arc<Clients>,
    live: Arc<live::LiveTable>,
    metrics: Arc<MqttMetrics>,
    /// Counts rejections caused by the shared limits.
    refused: Arc<RefusalCounters>,
    stop: CancellationToken,
    started: Instant,
    /// Parts that exist once the cluster is known.
    cluster: OnceOpen<Arc<Cluster>>,
}

/// The parts that access the cluster.
struct Cluster {
    identity: Arc<dyn Identity>,
    /// True in open mode, in which every client acts as the operator.
    is_open: bool,
    scl: Scl,
    topics: Topics,
    moved_topics: MovedTopics,
    /// The defaults for the resources that clients create.
    creation: v1::MqttCreation,
    queue: Option<v1::MqttQueueLimits>,
    batcher: Arc<Batcher>,
    feeds: Arc<Feeds>,
    guard: Arc<Guard>,
    unreached: Arc<UnreachedSubscribers>,
    /// Serves some topics instead of the broker.
    api: Option<Arc<dyn TopicApi>>,
}

impl MqttMetrics {
    /// Reports a rejection to the operator.
    fn report(&self, origin: &Origin, topic: &str, why: &str) {
        self.refusals.add(&origin.entity, &origin.client_id, origin.address, topic, why);
        if let Some(presence) = self.presence.get() {
            let detail = if topic.is_empty() { why.to_owned() } else { format!("{why} (topic {topic})") };
            presence.record_for(&origin.entity, Cause::RequestRejected, &detail, origin.address);
        }
    }
}

impl MqttListeners {
    /// Binds the ports and registers the metrics.
    pub fn bind(settings: &Mqtt, metrics: &Metrics) -> Result<MqttListeners, StartError> {
        Ok(MqttListeners {
            settings: settings.clone(),
            metrics: metrics.register(MqttMetrics {
                spaces: settings.spaces.iter().map(|space| space.root.clone()).collect(),
                ..MqttMetrics::default()
            }),
            plain: Port::bind("mqtt.listen", settings.listen)?,
            tls: Port::bind("mqtt.listen_tls", settings.listen_tls)?,
            topics: settings.topics()?,
            service: None,
        })
    }
}

impl Inbound for MqttListeners {
    fn ports(&self) -> Vec<&Port> {
        self.plain.iter().chain(&self.tls).collect()
    }

    fn serve(&mut self, edge: &EdgeContext, tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        let EdgeContext { config, metrics, stop, .. } = edge;
        if !self.settings.listens() {
            return Ok(());
        }
        self.metrics.presence.get_or_init(|| Arc::clone(edge.guard.presence()));
        let service = Arc::new(Service {
            limits: self.settings.limits(config),
            login_timeout: millis(config.limits.header_timeout_ms),
            subscriptions_max: self.settings.subscriptions_max,
            drops_overtaken: self.settings.drop_overtaken,
            certificate_decides: self.settings.certificate_decides,
            session_expiry_max: self.settings.session_expiry_max(),
            plain_address: self.settings.listen,
            guard: Arc::clone(&edge.guard),
            clients: Arc::new(Clients::new(Arc::clone(&self.metrics))),
            live: Arc::default(),
            metrics: Arc::clone(&self.metrics),
            refused: Arc::clone(&metrics.refused),
            stop: stop.clone(),
            started: Instant::now(),
            cluster: OnceOpen::default(),
        });
        let without_tls: Arc<dyn Channel> = Arc::new(Plain);
        for (port, channel) in
            [(self.plain.take(), Some(without_tls)), (self.tls.take(), edge.tls_of("mqtt.listen_tls"))]
        {
            let (Some(port), Some(mut channel)) = (port, channel) else { continue };
            info!(address = %port.address, "{} accepts MQTT", port.setting);
            let control = edge.control(&port);
            let mut acceptor = edge.acceptor(&port);
            let is_proxied = self.settings.is_proxied(channel.shakes_hands());
            if is_proxied {
                channel = Arc::new(Proxied(channel));
                // All connections come from the load balancer.
                acceptor = Acceptor { source_connections_max: 0, source_half_open_max: 0, ..acceptor };
            }
            if is_proxied || !channel.shakes_hands() {
                acceptor.handshakes_per_second = 0;
            }
            let channel = metrics.with_connection_counters(port.setting, channel);
            let service = Arc::clone(&service);
            let stop = stop.clone();
            tasks.spawn(async move {
                let serve = |new| session::serve(Arc::clone(&service), Arc::clone(&channel), new);
                control.serve(acceptor, port.into_listener(), stop.cancelled(), || {}, serve).await;
            });
        }
        tokio::spawn(stop.clone().run_until_cancelled_owned(self.topics.clone().follow_acls()));
        self.service = Some(service);
        Ok(())
    }

    fn open(&mut self, edge: &EdgeContext, cluster: &ClusterContext) -> Vec<Box<dyn Outbound>> {
        let Some(service) = &self.service else { return Vec::new() };
        let cluster = Cluster {
            identity: Arc::clone(&cluster.identity),
            is_open: edge.config.open,
            scl: cluster.scl().clone(),
            topics: self.topics.clone(),
            moved_topics: MovedTopics::new(edge.client.clone()),
            creation: v1::MqttCreation {
                parent_age_seconds_max: u64::from(self.settings.age_days_max) * 24 * 60 * 60,
                with_application: true,
                is_dia: edge.point == ReferencePoint::Dia,
                ..v1::MqttCreation::default()
            },
            queue: self.settings.queue_limits(),
            batcher: Arc::new(Batcher::new(edge.client.clone(), Arc::clone(&self.metrics))),
            feeds: Feeds::start(edge.client.clone(), self.metrics.topic_filters.clone()),
            guard: Arc::clone(&edge.guard),
            unreached: Arc::clone(&cluster.forwarder().unreached),
            api: cluster.topic_api.clone(),
        };
        let cluster = Arc::new(cluster);
        if let Some(api) = &cluster.api {
            api.attach(Arc::<Cluster>::downgrade(&cluster));
        }
        let live = live::serve(
            Arc::clone(&service.live),
            edge.client.clone(),
            cluster.scl.clone(),
            cluster.feeds.edge,
        );
        tokio::spawn(edge.stop.clone().run_until_cancelled_owned(live));
        service.cluster.open(cluster);
        Vec::new()
    }
}
