//! Checks MQTT from publisher to subscriber. A stream is a sequence of messages that one publisher spreads over several
//! topics of one application. All clients have persistent sessions and move between the edges. A publisher resends each
//! message until it is acknowledged, so the whole sequence must arrive.

mod check;
mod publisher;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use rand::rngs::StdRng;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::delivery_log::DeliveryLog;
use super::mqtt_clients::{ProtocolErrors, delete_session, mqtt_edges, rotated};
use super::mqtt_subscriber::MqttSubscriber;
use super::round_context::{RoundContext, SERVES_WITHIN, poll_until, until_success};
use super::{Run, shorten};
use crate::mqtt::{QoS, Session};
use crate::oracle::stored_within;
use check::{Guarantee, Message};
use publisher::{Publisher, Stream};

/// The name of the application within a round.
pub(super) const APPLICATION: &str = "streams";

/// The first topic of each stream has a history of one message, so its subscribers depend on its queue.
pub(super) const MQTT_SETTINGS: &str = "queue_messages_max = 10000
keep = [{ topics = '+/qos1-0', instances_max = 1 }, { topics = '+/qos2-0', instances_max = 1 }]";

const LEVELS: [QoS; 2] = [QoS::AtLeastOnce, QoS::ExactlyOnce];
/// Number of members of the shared subscription.
const MEMBERS: usize = 2;

/// The streams of a round with their clients. Dropping this value stops the clients.
pub(super) struct Streams {
    owner: String,
    clients: StreamClients,
}

/// The clients, which need only the addresses of a broker.
struct StreamClients {
    edges: Vec<SocketAddr>,
    publishers: JoinSet<Stream>,
    /// Tells the publishers to send their last messages.
    finish: Arc<AtomicBool>,
    subscriptions: Vec<Subscription>,
    subscribers: JoinSet<()>,
    client_ids: Vec<String>,
}

/// A subscription to all streams.
struct Subscription {
    name: String,
    qos: QoS,
    /// The log of each client. Only the shared subscription has more than one.
    logs: Vec<DeliveryLog>,
}

impl Streams {
    /// Registers the application, subscribes, and starts the publishers, whose messages create the containers.
    pub(super) async fn start(context: &RoundContext<'_>) -> Streams {
        let owner = context.register(APPLICATION, None, None).await;
        let application = owner.rsplit('/').next().unwrap_or_default();
        let edges = mqtt_edges(context.cluster);
        let rng = |client: usize| context.rng(1_000 + client as u64);
        let clients =
            StreamClients::start(application, edges, &context.mqtt_errors, &context.stop, rng).await;
        Streams { owner, clients }
    }

    /// Ends the streams, and compares them with the containers and with what every subscription delivered.
    pub(super) async fn end(mut self, run: &mut Run<'_>) {
        let streams = self.clients.end_streams().await;
        for stream in &streams {
            let checker = format!("{} publisher", stream.name());
            let verdict = self.check_containers(run, stream).await.map_err(shorten);
            if run.judge(&checker, verdict).is_some() {
                run.report.count_checked(&format!("{checker}: stored in order"), stream.sent.len());
                run.report.count_checked(&format!("{checker}: packets resent"), stream.resent);
            }
        }
        let until = Instant::now() + SERVES_WITHIN;
        for subscription in &self.clients.subscriptions {
            let checker = format!("{} subscriber", subscription.name);
            for stream in &streams {
                let verdict = poll_until(until, async || subscription.check(stream)).await.map_err(shorten);
                if run.judge(&checker, verdict).is_some() {
                    let what = format!("{checker}: {}", subscription.guarantee(stream).description());
                    run.report.count_checked(&what, stream.sent.len());
                }
            }
            run.report.count_checked(&format!("{checker}: resumptions"), subscription.resumptions());
        }
        self.clients.end().await;
    }

    async fn check_containers(&self, run: &Run<'_>, stream: &Stream) -> Result<(), String> {
        let mut device = run.cluster.device(&self.owner);
        for topic in &stream.topics[1..] {
            let container = topic.rsplit('/').next().unwrap_or_default();
            let instances = format!("{}/containers/{container}/contentInstances", self.owner);
            let values = stored_within(&mut device, &instances, SERVES_WITHIN).await;
            let stored: Vec<Message> = values.into_iter().map(|value| (topic.clone(), value)).collect();
            let sent: Vec<Message> = stream.sent.iter().filter(|(own, _)| own == topic).cloned().collect();
            check::check(&sent, &stored, Guarantee::of(stream.qos))?;
        }
        Ok(())
    }
}

impl StreamClients {
    async fn start(
        application: &str,
        edges: Vec<SocketAddr>,
        errors: &ProtocolErrors,
        stop: &Arc<AtomicBool>,
        rng: impl Fn(usize) -> StdRng,
    ) -> StreamClients {
        let mut client_ids = Vec::new();
        let mut new_client = |name: &str| {
            let number = client_ids.len();
            client_ids.push(format!("{application}-{name}"));
            (Session::persistent(&client_ids[number]), rng(number), rotated(&edges, number))
        };
        let mut subscribers = JoinSet::new();
        let mut subscribe = |name: &str, filter: String, qos| {
            let (session, rng, edges) = new_client(name);
            let log = DeliveryLog::default();
            let errors = errors.clone();
            let stop = Arc::clone(stop);
            subscribers.spawn(
                MqttSubscriber { session, filter, qos, log: log.clone(), errors, rng, stop }.run(edges),
            );
            log
        };
        let mut subscriptions = Vec::new();
        for qos in LEVELS {
            let log = subscribe(&format!("sub{}", qos as u8), format!("{application}/#"), qos);
            subscriptions.push(Subscription {
                name: format!("stream-qos{}", qos as u8),
                qos,
                logs: vec![log],
            });
        }
        let qos = QoS::AtLeastOnce;
        let member = |number| subscribe(&format!("member{number}"), format!("$share/g/{application}/#"), qos);
        let logs = (0..MEMBERS).map(member).collect();
        subscriptions.push(Subscription { name: "stream-shared".to_owned(), qos, logs });
        wait_for_clients(&subscriptions, "has no subscription", DeliveryLog::is_open).await;

        let finish = Arc::new(AtomicBool::new(false));
        let mut publishers = JoinSet::new();
        for qos in LEVELS {
            let (session, rng, edges) = new_client(&format!("pub{}", qos as u8));
            let stream = Stream::new(application, qos);
            let publisher =
                Publisher { session, stream, errors: errors.clone(), rng, finish: Arc::clone(&finish) };
            publishers.spawn(publisher.run(edges));
        }
        StreamClients { edges, publishers, finish, subscriptions, subscribers, client_ids }
    }

    /// Returns the streams once all their messages are acknowledged. The streams continue until every subscriber has
    /// resumed its session and received a message, so that no check is vacuous, however short the round is.
    async fn end_streams(&mut self) -> Vec<Stream> {
        let is_exercised = |log: &DeliveryLog| {
            log.subscriptions().iter().any(|logged| logged.resumptions > 0 && !logged.received.is_empty())
        };
        wait_for_clients(&self.subscriptions, "has not resumed or has received nothing", is_exercised).await;
        self.finish.store(true, Ordering::Relaxed);
        let streams = timeout(SERVES_WITHIN, std::mem::take(&mut self.publishers).join_all()).await;
        streams.unwrap_or_else(|_| panic!("an MQTT stream was not acknowledged within {SERVES_WITHIN:?}"))
    }

    /// Stops the subscribers and deletes all sessions.
    async fn end(mut self) {
        self.subscribers.shutdown().await;
        for client_id in &self.client_ids {
            delete_session(self.edges[0], client_id).await;
        }
    }
}

/// Waits until the log of every client meets a condition. `failure` describes a client whose log does not.
async fn wait_for_clients(subscriptions: &[Subscription], failure: &str, is_met: fn(&DeliveryLog) -> bool) {
    until_success("subscribing to the MQTT streams", async || {
        match subscriptions.iter().find(|subscription| !subscription.logs.iter().all(is_met)) {
            Some(subscription) => Err(format!("a {} subscriber {failure}", subscription.name)),
            None => Ok(()),
        }
    })
    .await;
}

impl Subscription {
    fn guarantee(&self, stream: &Stream) -> Guarantee {
        if self.logs.len() > 1 {
            Guarantee::AtLeastOnce
        } else if self.qos == QoS::AtLeastOnce {
            Guarantee::InOrder
        } else {
            Guarantee::of(stream.qos)
        }
    }

    /// Checks the messages of a stream that have arrived so far.
    fn check(&self, stream: &Stream) -> Result<(), String> {
        let all = self.logs.iter().flat_map(DeliveryLog::subscriptions).flat_map(|logged| logged.received);
        let received: Vec<Message> = all.filter(|(topic, _)| stream.topics.contains(topic)).collect();
        check::check(&stream.sent, &received, self.guarantee(stream))
    }

    fn resumptions(&self) -> usize {
        self.logs.iter().flat_map(DeliveryLog::subscriptions).map(|logged| logged.resumptions).sum()
    }
}
