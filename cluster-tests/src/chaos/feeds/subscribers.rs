//! The subscribers of the feeds. Each records what it receives and recovers from a fault as its protocol prescribes.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use banyan_coap::protocol::{Code, Kind as MessageKind, Message, option};
use banyan_model::{Path, onem2m::id::resource_id};
use bytes::Bytes;
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::clients::{Client, HOST, Protocol, coap_request, value_at};
use super::relay::{Corruption, Edge, Routes};
use super::{DELAY, Feed};
use crate::chaos::delivery_log::{DeliveryLog, LoggedSubscription};
use crate::chaos::mqtt_clients::delete_session;
use crate::chaos::mqtt_subscriber::MqttSubscriber;
use crate::chaos::round_context::{OPENS_WITHIN, RoundContext, until_success};
use crate::invariant::deliveries::Subscription;
use crate::mqtt::{QoS, Session};
use crate::oracle::Answer;
use crate::sse::EventStream;
use crate::subscriber::Subscriber;

/// Interval at which a CoAP observer retries its registration until it receives a response.
const REGISTER_AGAIN: Duration = Duration::from_secs(2);

/// A kind of subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A wildcard subscription that ends with its connection.
    MqttClean,
    /// A wildcard subscription whose client often disconnects and resumes at the other edge.
    MqttPersistent(QoS),
    /// A live stream of readings for each feed, resumed with `Last-Event-ID`.
    Events,
    /// A subscription with an HTTP target for each feed.
    Onem2m,
    /// A subscription with an MQTT target for each feed. The receiver often disconnects and resumes at the other edge.
    Onem2mMqtt,
    /// An observation over UDP for each feed.
    CoapObserve,
}

impl Kind {
    /// All kinds, in start order. The persistent sessions are last, so that the writers often start while those clients
    /// are offline.
    pub(super) const ALL: [Kind; 7] = [
        Kind::Events,
        Kind::CoapObserve,
        Kind::Onem2m,
        Kind::Onem2mMqtt,
        Kind::MqttClean,
        Kind::MqttPersistent(QoS::AtLeastOnce),
        Kind::MqttPersistent(QoS::ExactlyOnce),
    ];

    fn name(self) -> &'static str {
        match self {
            Kind::MqttClean => "mqtt-clean",
            Kind::MqttPersistent(QoS::AtLeastOnce) => "mqtt-persistent-qos1",
            Kind::MqttPersistent(QoS::ExactlyOnce) => "mqtt-persistent-qos2",
            Kind::Events => "sse",
            Kind::Onem2m => "onem2m",
            Kind::Onem2mMqtt => "onem2m-mqtt",
            Kind::CoapObserve => "coap-observe",
        }
    }

    /// Returns true if no value that this protocol has written may be delivered twice.
    fn is_exactly_once(self, writer: Protocol) -> bool {
        matches!(
            (self, writer),
            (Kind::Events, _) | (Kind::MqttPersistent(QoS::ExactlyOnce), Protocol::MqttQos2)
        )
    }

    pub(super) fn checker(self) -> String {
        format!("{} subscriber", self.name())
    }
}

/// All subscribers of a round. Dropping this value stops them.
pub(super) struct Subscribers {
    started_at: Instant,
    /// Each client's kind, and the feed that it follows (`None`: all feeds).
    logs: Vec<(Kind, Option<Protocol>, DeliveryLog)>,
    persistent_ids: Vec<String>,
    tasks: JoinSet<()>,
}

impl Subscribers {
    /// Returns when every subscription is confirmed.
    pub(super) async fn start(
        context: &RoundContext<'_>,
        feeds: &[Feed],
        server: &Subscriber,
        routes: &mut Routes,
    ) -> Subscribers {
        let mut all = Subscribers {
            started_at: Instant::now(),
            logs: Vec::new(),
            persistent_ids: Vec::new(),
            tasks: JoinSet::new(),
        };
        for kind in Kind::ALL {
            let followed = match kind {
                Kind::MqttClean | Kind::MqttPersistent(_) | Kind::Onem2mMqtt => vec![None],
                _ => feeds.iter().map(Some).collect(),
            };
            for feed in followed {
                let log = DeliveryLog::default();
                let number = all.logs.len();
                all.logs.push((kind, feed.map(|feed| feed.protocol), log.clone()));
                let mut edges = routes.edges_for_client(Corruption::SkipsDelivery);
                let first = number % edges.len();
                edges.rotate_left(first);
                match (kind, feed.cloned()) {
                    (Kind::Events, Some(feed)) => drop(all.tasks.spawn(follow_events(feed, edges, log))),
                    (Kind::CoapObserve, Some(feed)) => {
                        drop(all.tasks.spawn(observe(feed, edges[0].coap, log)))
                    }
                    (_, Some(feed)) => {
                        let target = routes.tcp(server.address(), Corruption::SkipsDelivery);
                        subscribe_onem2m(&feed, edges, "all", &format!("http://{target}/{}", feed.topic()))
                            .await;
                        log.open();
                    }
                    (_, None) => {
                        let client_id = format!("r{}-{}", context.round, kind.name());
                        let (session, qos) = match kind {
                            Kind::MqttPersistent(qos) => (Session::persistent(&client_id), qos),
                            Kind::Onem2mMqtt => (Session::persistent(&client_id), QoS::AtLeastOnce),
                            _ => (Session::clean(&client_id), QoS::AtLeastOnce),
                        };
                        let mut filter = format!("+/{}", feeds[0].container);
                        if kind == Kind::Onem2mMqtt {
                            filter = format!("/oneM2M/req/+/{client_id}/json");
                            for feed in feeds {
                                subscribe_onem2m(
                                    feed,
                                    edges.clone(),
                                    "mqtt",
                                    &format!("mqtt://{HOST}/{client_id}"),
                                )
                                .await;
                            }
                        }
                        all.persistent_ids.extend(session.is_persistent().then_some(client_id));
                        let subscriber = MqttSubscriber {
                            session,
                            filter,
                            qos,
                            log,
                            errors: context.mqtt_errors.clone(),
                            rng: context.rng(900 + number as u64),
                            stop: Arc::clone(&context.stop),
                        };
                        all.tasks.spawn(subscriber.run(edges.iter().map(|edge| edge.mqtt).collect()));
                    }
                }
            }
        }
        all.wait_until_subscribed().await;
        all
    }

    /// Waits until every client has an open subscription, so that it is guaranteed to receive the next value.
    pub(super) async fn wait_until_subscribed(&self) {
        until_success("subscribing", async || match self.logs.iter().find(|(.., log)| !log.is_open()) {
            Some((kind, ..)) => Err(format!("the {} has no subscription", kind.checker())),
            None => Ok(()),
        })
        .await;
    }

    /// Returns the values of a feed that the subscriptions of one kind have delivered so far.
    pub(super) fn subscriptions(&self, kind: Kind, feed: &Feed, server: &Subscriber) -> Vec<Subscription> {
        let is_wanted = |(own, protocol, _): &&(Kind, Option<Protocol>, DeliveryLog)| {
            *own == kind && protocol.is_none_or(|protocol| protocol == feed.protocol)
        };
        let (.., log) = self.logs.iter().find(is_wanted).expect("every kind follows every feed");
        let topic = feed.topic();
        let subscription = |logged: &LoggedSubscription| {
            let of_feed = logged.received.iter().filter(|(own, _)| *own == topic);
            Subscription {
                stale_before: self.started_at,
                confirmed_at: logged.confirmed_at,
                is_open: logged.is_open,
                is_exactly_once: kind.is_exactly_once(feed.protocol),
                received: match kind {
                    Kind::Onem2m => notified(server, feed),
                    Kind::Onem2mMqtt => published(logged, feed),
                    _ => of_feed.map(|(_, value)| value.clone()).collect(),
                },
            }
        };
        log.subscriptions().iter().map(subscription).collect()
    }

    /// Stops the clients, and deletes their persistent sessions through this edge.
    pub(super) async fn end(mut self, edge: SocketAddr) {
        self.tasks.shutdown().await;
        for client_id in &self.persistent_ids {
            delete_session(edge, client_id).await;
        }
    }
}

async fn within<T>(opening: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(OPENS_WITHIN, opening).await?
}

/// Prints a failure that a fault does not explain. The checker then reports the values that are missing.
fn report_unexpected(client: &str, result: io::Result<()>) {
    if let Some(error) = result.err().filter(|error| error.kind() == io::ErrorKind::InvalidData) {
        eprintln!("{client}: {error}");
    }
}

async fn follow_events(feed: Feed, edges: Vec<Edge>, log: DeliveryLog) {
    let mut last_id = None;
    for edge in edges.iter().cycle() {
        let result = read_events(&feed, edge.http, &mut last_id, &log).await;
        report_unexpected(&format!("live stream of {}", feed.topic()), result);
        sleep(DELAY).await;
    }
}

async fn read_events(
    feed: &Feed,
    edge: SocketAddr,
    last_id: &mut Option<String>,
    log: &DeliveryLog,
) -> io::Result<()> {
    let resume = last_id.as_ref().map(|id| format!("last-event-id: {id}\r\n")).unwrap_or_default();
    let request = format!(
        "GET {}/readings HTTP/1.1\r\nhost: {HOST}\r\nfrom: {}\r\naccept: text/event-stream\r\n{resume}\r\n",
        feed.path(),
        feed.owner()
    );
    let mut events =
        within(async { EventStream::open(TcpStream::connect(edge).await?, request.as_bytes()).await })
            .await?;
    if events.status != 408 && (400..500).contains(&events.status) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, events.head));
    }
    while let Some(event) = events.next().await? {
        // The first event has only an id, from which another edge can resume.
        if let Some(id) = event.id {
            *last_id = Some(id);
            log.open();
        }
        if let Some(name) = event.name {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("event {name}: {:?}", event.data),
            ));
        }
        for line in event.data {
            log.record(feed.topic(), value_at(&line, "/value"));
        }
    }
    Ok(())
}

async fn subscribe_onem2m(feed: &Feed, edges: Vec<Edge>, name: &str, url: &str) {
    let mut client = Client::new(Protocol::Onem2m, edges);
    until_success("a oneM2M subscription", async || match client.subscribe_onem2m(feed, name, url).await {
        // 409 means that an earlier attempt succeeded but its response was lost.
        Answer::Acknowledged | Answer::Refused(409) => Ok(()),
        answer => Err(format!("{answer:?}")),
    })
    .await;
}

/// Returns the values in the oneM2M notifications of a feed. Verification requests and new subscriptions are skipped.
fn notified(server: &Subscriber, feed: &Feed) -> Vec<String> {
    let notifications = server.received(&format!("/{}", feed.topic()));
    let events = notifications.iter().filter(|notification| notification.body.contains("\"m2m:cin\""));
    events.map(|notification| value_at(&notification.body, "/m2m:sgn/nev/rep/m2m:cin/con")).collect()
}

/// Returns the values of a feed in the oneM2M notifications that an MQTT client has received.
fn published(logged: &LoggedSubscription, feed: &Feed) -> Vec<String> {
    let container = Path::parse(feed.path().trim_start_matches("/m2m/")).expect("a feed has a valid path");
    let attribute =
        |payload: &str, name: &str| value_at(payload, &format!("/pc/m2m:sgn/nev/rep/m2m:cin/{name}"));
    let payloads = logged.received.iter().map(|(_, payload)| payload);
    let of_feed = payloads.filter(|payload| attribute(payload, "pi") == resource_id(&container));
    of_feed.map(|payload| attribute(payload, "con")).collect()
}

async fn observe(feed: Feed, edge: SocketAddr, log: DeliveryLog) {
    if let Err(error) = receive_notifications(&feed, edge, &log).await {
        eprintln!("observer of {}: {error}", feed.topic());
    }
}

/// Registers once and never again, because the observation must survive its edge. The socket is not connected: another
/// edge continues from its own address.
async fn receive_notifications(feed: &Feed, edge: SocketAddr, log: &DeliveryLog) -> io::Result<()> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    let mut registration = coap_request(Code::GET, feed, "contentInstances/latest/content");
    registration.set_number(option::OBSERVE, 0);
    registration.token = Bytes::from_static(b"feed");
    socket.send_to(&registration.to_datagram(), edge).await?;
    let mut buffer = [0; 2_048];
    loop {
        let Ok(received) = timeout(REGISTER_AGAIN, socket.recv_from(&mut buffer)).await else {
            if !log.is_open() {
                socket.send_to(&registration.to_datagram(), edge).await?;
            }
            continue;
        };
        let (length, source) = received?;
        let message = Message::from_datagram(Bytes::copy_from_slice(&buffer[..length]));
        let message =
            message.map_err(|_| io::Error::other(format!("malformed message {:02x?}", &buffer[..length])))?;
        if message.kind == MessageKind::Confirmable {
            let mut reply = Message::new(Code::EMPTY);
            reply.id = message.id;
            // An empty message is the ping with which an edge verifies the address.
            reply.kind =
                if message.code == Code::EMPTY { MessageKind::Reset } else { MessageKind::Acknowledgement };
            socket.send_to(&reply.to_datagram(), source).await?;
        }
        if message.code == Code::CONTENT && message.value(option::OBSERVE).is_some() {
            log.open();
            log.record(feed.topic(), String::from_utf8_lossy(&message.payload).into_owned());
        } else if message.code != Code::EMPTY {
            if log.is_open() {
                return Err(io::Error::other(format!(
                    "the edge canceled the observation with {}",
                    message.code
                )));
            }
            // The registration failed, so the next one is a new request and not a retransmission.
            registration.id += 1;
        }
    }
}
