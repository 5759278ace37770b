//! The listeners for MQTT publishers and subscribers. Browsers connect to the same ports over WebSockets.
//!
//! A connection stays on the edge that accepted it. A message is stored in the tree before it is acknowledged, and
//! subscribers receive it from there. `clients` tracks who is connected, `login` authenticates clients, `session`
//! serves one connection, `writer` stores its messages, `subscriptions` supplies the messages that it receives, and
//! `kept` stores persistent sessions.

mod clients;
mod keeper;
mod kept;
mod link;
mod login;
mod own_messages;
mod progress;
mod registration;
mod session;
mod source;
mod subscriptions;
mod turns;
mod writer;

use crate::{
    config::Mqtt,
    metrics::MqttMetrics,
    protocol::{Limits, TopicRules},
};
use banyan_edge_core::{
    cluster::Forwarder,
    config::millis,
    guard::Guard,
    inbound::{ClusterContext, EdgeContext, Inbound, OnceOpen, Port, StartError},
    metrics::Metrics,
    outbound::Outbound,
};
use banyan_http::identity::Identity;
use banyan_net::{Acceptor, Budget, Channel, Plain, Proxied, RefusalCounters};
use clients::Clients;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::info;
use writer::{MessageWriter, Outcome, Sender};

/// How long one message is retried under the same request id, which deduplicates it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The listeners of `[mqtt]`.
pub struct MqttListeners {
    settings: Mqtt,
    metrics: Arc<MqttMetrics>,
    plain: Option<Port>,
    tls: Option<Port>,
    rules: TopicRules,
    service: Option<Arc<Service>>,
}

/// Parts that all connections share.
struct Service {
    limits: Limits,
    /// Timeout from the first byte of a connection to the end of its CONNECT.
    login_timeout: Duration,
    /// Maximum number of subscriptions per connection.
    subscriptions_max: usize,
    /// The setting `mqtt.listen`.
    plain_address: Option<SocketAddr>,
    guard: Arc<Guard>,
    clients: Arc<Clients>,
    metrics: Arc<MqttMetrics>,
    /// Counts rejections caused by the shared limits.
    refused: Arc<RefusalCounters>,
    stop: CancellationToken,
    /// Parts that exist once the cluster is known.
    cluster: OnceOpen<Arc<Cluster>>,
}

/// The parts that access the cluster.
struct Cluster {
    identity: Arc<dyn Identity>,
    /// True in open mode, in which every client acts as the operator.
    is_open: bool,
    rules: TopicRules,
    writer: Arc<MessageWriter>,
    guard: Arc<Guard>,
    /// For watches.
    client: banyan_client::Client,
    budget: Budget,
}

impl Service {
    /// Counts the outcome of a message.
    fn count(&self, sender: &Sender, topic: &str, outcome: &Outcome) {
        let messages = &self.metrics.messages;
        let counter = match outcome {
            Outcome::Stored => &messages.stored,
            Outcome::Repeated => &messages.repeated,
            Outcome::Ignored => &messages.ignored,
            Outcome::Refused(refusal) => {
                self.report(sender, topic, &refusal.why);
                &messages.refused
            }
            Outcome::Revoked(why) => {
                self.report(sender, topic, why);
                &messages.refused
            }
        };
        counter.inc();
    }

    /// Reports a rejection to the operator.
    fn report(&self, sender: &Sender, topic: &str, why: &str) {
        let Sender { client, id, peer, .. } = sender;
        self.metrics.refusals.add(&client.entity.0, id, peer.address, topic, why);
    }
}

impl MqttListeners {
    /// Binds the ports and registers the metrics.
    pub fn bind(settings: &Mqtt, metrics: &Metrics) -> Result<MqttListeners, StartError> {
        Ok(MqttListeners {
            settings: settings.clone(),
            metrics: metrics.register(MqttMetrics::default()),
            plain: Port::bind("mqtt.listen", settings.listen)?,
            tls: Port::bind("mqtt.listen_tls", settings.listen_tls)?,
            rules: settings.rules()?,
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
        let service = Arc::new(Service {
            limits: self.settings.limits(config),
            login_timeout: millis(config.limits.header_timeout_ms),
            subscriptions_max: self.settings.subscriptions_max,
            plain_address: self.settings.listen,
            guard: Arc::clone(&edge.guard),
            clients: Arc::new(Clients::new(Arc::clone(&self.metrics))),
            metrics: Arc::clone(&self.metrics),
            refused: Arc::clone(&metrics.refused),
            stop: stop.clone(),
            cluster: OnceOpen::default(),
        });
        let without_tls: Arc<dyn Channel> = Arc::new(Plain);
        for (port, channel) in
            [(self.plain.take(), Some(without_tls)), (self.tls.take(), edge.tls_of("mqtt.listen_tls"))]
        {
            let (Some(port), Some(mut channel)) = (port, channel) else { continue };
            info!(address = %port.address, "{} accepts MQTT", port.setting);
            let mut acceptor = edge.acceptor();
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
                acceptor.serve(port.into_listener(), stop.cancelled(), || {}, serve).await;
            });
        }
        self.service = Some(service);
        Ok(())
    }

    fn open(&mut self, edge: &EdgeContext, cluster: &ClusterContext) -> Vec<Box<dyn Outbound>> {
        let Some(service) = &self.service else { return Vec::new() };
        let forwarder = Forwarder { timeout: REQUEST_TIMEOUT, ..cluster.forwarder().clone() };
        let cluster = Cluster {
            identity: Arc::clone(&cluster.identity),
            is_open: edge.config.open,
            rules: self.rules.clone(),
            writer: Arc::new(MessageWriter::new(forwarder, cluster, edge, Arc::clone(&self.metrics))),
            guard: Arc::clone(&edge.guard),
            client: edge.client.clone(),
            budget: cluster.budget(),
        };
        service.cluster.open(Arc::new(cluster));
        Vec::new()
    }
}
