//! The connection of one client, from its handshake to its will.
//!
//! Messages for different containers are stored concurrently, and messages for one container in order. Acknowledgements
//! are sent in message order. Reading pauses while the in-flight limit is reached.

use super::{
    Cluster, Service,
    clients::{ClientRegistration, Takeover},
    keeper::{Resumed, SessionStore, SessionStoreEvent, resume},
    kept::SessionLocation,
    link::Link,
    login::{AuthenticatedClient, log_in},
    registration::Registration,
    subscriptions::{Arrived, DueMessage, Opened, SubscriptionEvent, Subscriptions},
    turns::WriteOrder,
    writer::{CREDENTIAL_ENDED, Outcome, Sender},
};
use crate::protocol::{
    Acceptance, Closing, Connection, Delivery, End, Event, Message, MessageRefusal, Place, QoS, Receipt,
    RefusalCause, Will,
};
use banyan_model::Path;
use banyan_net::{Channel, NewConnection, Peer, Share};
use bytes::Bytes;
use futures_util::{
    FutureExt, StreamExt,
    future::{BoxFuture, ready},
    stream::FuturesOrdered,
};
use socket2::{SockRef, Socket, TcpKeepalive};
use std::{
    collections::HashSet,
    future::pending,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::{sleep, sleep_until, timeout};
use tracing::debug;

/// Timeout for the TLS handshake and the PROXY protocol header.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for loading a client's session from the cluster. PubSubClient waits 15 s for the CONNACK.
const RESUME_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for storing what a client sent before it disconnected.
const FINISH_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay before retrying to reserve memory for the next packet.
const MEMORY_RETRY_DELAY: Duration = Duration::from_millis(100);
/// TCP keepalive interval for clients without an MQTT keep-alive. Mobile networks drop idle connections.
const PROBE_EVERY: Duration = Duration::from_secs(120);
/// Maximum number of containers per connection whose first retained message is compared with the newest stored value,
/// to detect a resent duplicate.
const COMPARISONS_MAX: usize = 10_000;

/// Serves a connection.
pub(super) async fn serve(service: Arc<Service>, channel: Arc<dyn Channel>, new: NewConnection) {
    let NewConnection { socket, address, half_open } = new;
    // Socket options are set after the login, when the handshake has consumed the socket, so a duplicate is kept.
    let options = SockRef::from(&socket).try_clone().ok();
    let (stream, peer) = match timeout(HANDSHAKE_TIMEOUT, channel.accept(socket, address)).await {
        Ok(Ok(accepted)) => accepted,
        Ok(Err(failure)) => return debug!(%address, %failure, "MQTT transport handshake failed"),
        Err(_) => return debug!(%address, "MQTT transport handshake timed out"),
    };
    let link = Link::new(stream, Connection::new(service.limits, Instant::now()));
    // Boxed, so that an idle connection uses no memory for these futures.
    let Some(newcomer) = Box::pin(log_in(&service, link, &peer, half_open)).await else { return };
    let Some(session) = Box::pin(enter(&service, newcomer, peer, options)).await else { return };
    Box::pin(session.run()).await;
}

/// Accepts a client once its previous connection has closed. Returns `None` if loading its session times out, or the
/// session cannot be resumed now.
async fn enter(
    service: &Arc<Service>,
    newcomer: AuthenticatedClient,
    peer: Peer,
    options: Option<Socket>,
) -> Option<Session> {
    let AuthenticatedClient { mut link, login, client, credential, cluster } = newcomer;
    let id = login.client_id;
    let assigned = id.is_empty().then(|| format!("{:016x}", rand::random::<u64>()));
    let key_id = assigned.clone().unwrap_or_else(|| id.clone());
    let key = (client.entity.0.clone(), key_id.clone());
    let seat = service.clients.enter(key, peer.address, login.is_clean).await;
    if let Some(socket) = options.filter(|_| login.keep_alive.is_none()) {
        probe(&socket);
    }
    let sender = Arc::new(Sender { client, id, peer, credential, registration: Registration::default() });
    let mut resumed = Resumed { keeper: None, subscriptions: Vec::new() };
    // A client without an id cannot have a session yet.
    if assigned.is_none() || !login.session_expiry.is_zero() {
        let place = SessionLocation::new(&cluster.writer, &cluster.client, &sender, &key_id);
        if let Some(place) = place {
            let resuming = timeout(RESUME_TIMEOUT, resume(place, login.is_clean, login.session_expiry));
            resumed = service.stop.run_until_cancelled(resuming).await?.ok()?;
        }
    }
    let Resumed { keeper, subscriptions: kept } = resumed;
    let mut subscriptions = Subscriptions::new(keeper.is_some());
    let is_restored = match subscriptions.restore(&kept, &cluster, &sender) {
        Ok(is_restored) => is_restored,
        Err(refusal) => {
            // The session stays stored. Accepting the client without its subscriptions would lose its messages.
            service.report(&sender, "", &refusal.why);
            link.connection.reject_over_quota(&refusal.why);
            drop(seat);
            link.end().await;
            return None;
        }
    };
    let acceptance = Acceptance {
        client_id: assigned.as_deref(),
        is_session_present: is_restored && !kept.is_empty(),
        session_expiry: keeper.as_ref().map_or(Duration::ZERO, |keeper| keeper.session_expiry),
    };
    link.connection.accept(&acceptance, rand::random());
    let mut session = Session {
        service: Arc::clone(service),
        cluster,
        sender,
        seat,
        will: None,
        link,
        pending: FuturesOrdered::new(),
        turns: WriteOrder::default(),
        compared: HashSet::new(),
        share: Share::default(),
        subscriptions,
        unanswered_subscribes: 0,
        keeper: keeper.map(Box::new),
    };
    session.will = login.will.filter(|will| session.has_destination(&will.message));
    Some(session)
}

/// Enables TCP keepalive, so that the kernel detects when an idle client is gone.
fn probe(socket: &Socket) {
    let probes = TcpKeepalive::new().with_time(PROBE_EVERY).with_interval(PROBE_EVERY / 4);
    if let Err(failure) = socket.set_tcp_keepalive(&probes) {
        debug!(%failure, "failed to enable TCP keepalive");
    }
}

/// The state of an accepted client.
struct Session {
    service: Arc<Service>,
    cluster: Arc<Cluster>,
    sender: Arc<Sender>,
    seat: ClientRegistration,
    /// The message to publish if the connection is lost.
    will: Option<Will>,
    link: Link,
    /// Messages that are being stored.
    pending: FuturesOrdered<BoxFuture<'static, Stored>>,
    turns: WriteOrder,
    /// Containers that got a retained message over this connection.
    compared: HashSet<Path>,
    /// Memory for the packets that are being received.
    share: Share,
    subscriptions: Subscriptions,
    /// Number of SUBSCRIBE packets without a SUBACK. They count against the limit of messages in flight.
    unanswered_subscribes: usize,
    /// `None`: the session ends with the connection.
    keeper: Option<Box<SessionStore>>,
}

/// A message with its outcome.
struct Stored {
    topic: String,
    arrived: Instant,
    receipt: Receipt,
    outcome: Outcome,
    /// Container and payload, unless they were stored.
    unstored: Option<(Path, Bytes)>,
}

/// An event on a connection.
enum Step {
    Stored(Stored),
    /// Bytes were sent or received.
    Exchanged,
    /// An event of a subscription.
    SubscriptionEvent(SubscriptionEvent),
    SessionStoreEvent(SessionStoreEvent),
    MemoryMayBeFree,
    End(Ending),
}

/// How a connection ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    /// The client sent a DISCONNECT that discards its will.
    Goodbye,
    /// The connection was lost, or the client violated the protocol or disconnected with its will.
    Lost,
    Closed(Closing, Option<Takeover>),
}

impl Ending {
    /// The client has lost its access.
    const REVOKED: Ending = Ending::Closed(Closing::Revoked, None);
}

/// Whether packets can be read now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reading {
    /// The next packet can be read.
    Open,
    /// Reading is paused until a message is stored or the client reads its responses.
    Full,
    /// Reading is paused until memory is available.
    WithoutMemory,
}

impl Session {
    async fn run(mut self) {
        let ending = self.exchange().await;
        debug!(client = ?self.seat.key(), ?ending, "MQTT connection closed");
        self.seat.leave();
        let mut kept = self.subscriptions.kept(self.link.connection.settled());
        // Closes the watches now, since the next connection of the client needs their permits.
        self.subscriptions = Subscriptions::new(false);
        // Received messages are stored even after a disconnect, because most devices send a value and close the
        // connection.
        let finishing = async {
            while let Some(stored) = self.pending.next().await {
                self.acknowledge(stored);
            }
        };
        let _ = timeout(FINISH_TIMEOUT, finishing).await;
        for _ in 0..self.pending.len() {
            self.service.metrics.messages.lost.inc();
        }
        if let Ending::Closed(closing, _) = ending {
            self.link.connection.close(closing);
        }
        let is_elsewhere = matches!(ending, Ending::Closed(_, Some(Takeover::Elsewhere)));
        let Session { service, cluster, sender, mut seat, will, link, mut keeper, .. } = self;
        let will = will.filter(|_| ending != Ending::Goodbye);
        // The client's next connection waits for the will, but not for this socket to close.
        let is_replaced = matches!(ending, Ending::Closed(Closing::Replaced, _));
        let mut link = Some(link);
        if !is_replaced && let Some(link) = link.take() {
            Box::pin(link.end()).await;
        }
        if let Some(keeper) = keeper.as_mut().filter(|_| !is_elsewhere) {
            // On timeout, a later connection resumes from the last saved document.
            let _ = timeout(FINISH_TIMEOUT, keeper.leave(std::mem::take(&mut kept))).await;
        }
        if let Some(will) = will {
            let back = wait_for_reconnect(&mut seat, keeper.as_deref_mut());
            Box::pin(publish(&service, &cluster, &sender, back, will, ending)).await;
        }
        if let Some(keeper) = keeper.filter(|_| is_elsewhere) {
            let _ = timeout(FINISH_TIMEOUT, keeper.hand_over(kept)).await;
        }
        drop(seat);
        if let Some(link) = link {
            Box::pin(link.end()).await;
        }
    }

    /// Serves the client until one end closes the connection.
    async fn exchange(&mut self) -> Ending {
        let mut last = Reading::Open;
        let credential = self.sender.credential.clone();
        let mut credential_ended = pin!(credential.ended());
        loop {
            let reading = match self.read_packets() {
                Ok(reading) => reading,
                Err(ending) => return ending,
            };
            self.deliver_waiting();
            let settled = self.link.connection.settled();
            if let Some(keeper) = self.keeper.as_mut().filter(|keeper| keeper.is_due(settled)) {
                keeper.save(&mut self.subscriptions, settled);
            }
            if last == Reading::Full && reading != Reading::Full {
                self.link.connection.resume(Instant::now());
            }
            if last != Reading::WithoutMemory && reading == Reading::WithoutMemory {
                self.service.refused.bodies.inc();
            }
            last = reading;
            let step = tokio::select! {
                // The credential is checked first, so that nothing is delivered after it has become invalid.
                biased;
                () = &mut credential_ended => {
                    self.service.report(&self.sender, "", CREDENTIAL_ENDED);
                    return Ending::REVOKED;
                }
                step = self.step(reading) => step,
            };
            match step {
                Step::Stored(stored) => {
                    if !self.acknowledge(stored) {
                        return Ending::REVOKED;
                    }
                }
                Step::SubscriptionEvent(news) => {
                    self.take(news);
                    // Batches the messages that are ready into one write.
                    while self.link.connection.has_room()
                        && let Some(Some(news)) = self.subscriptions.next(true).now_or_never()
                    {
                        self.take(news);
                    }
                }
                Step::SessionStoreEvent(SessionStoreEvent::Saved(confirmed, result)) => {
                    if let Err(refusal) = result {
                        let why = format!("failed to store the session: {}", refusal.why);
                        self.service.report(&self.sender, "", &why);
                    }
                    if self.sender.registration.is_deleted() {
                        return Ending::REVOKED;
                    }
                    confirmed.iter().for_each(|opened| self.answer(opened));
                }
                Step::SessionStoreEvent(SessionStoreEvent::Replaced) => {
                    return Ending::Closed(Closing::Replaced, Some(Takeover::Elsewhere));
                }
                Step::SessionStoreEvent(SessionStoreEvent::SaveDue)
                | Step::Exchanged
                | Step::MemoryMayBeFree => {}
                Step::End(ending) => return ending,
            }
        }
    }

    async fn step(&mut self, reading: Reading) -> Step {
        let is_open = reading == Reading::Open;
        // The timeout also runs while waiting for memory. Otherwise connections with half a packet each could starve
        // all others.
        let silent_at = self.link.connection.lost_at().filter(|_| reading != Reading::Full);
        let lost_at = silent_at.into_iter().chain(self.link.stuck_at()).min();
        let has_room = self.link.connection.has_room();
        let settled = self.link.connection.settled();
        let keeper = async {
            match &mut self.keeper {
                Some(keeper) => keeper.next(settled).await,
                None => pending().await,
            }
        };
        let silence = async {
            match lost_at {
                Some(lost_at) => sleep_until(lost_at.into()).await,
                None => pending().await,
            }
        };
        tokio::select! {
            Some(stored) = self.pending.next(), if !self.pending.is_empty() => Step::Stored(stored),
            is_alive = self.link.exchange(is_open) => {
                if is_alive { Step::Exchanged } else { Step::End(Ending::Lost) }
            }
            Some(news) = self.subscriptions.next(has_room) => Step::SubscriptionEvent(news),
            news = keeper => Step::SessionStoreEvent(news),
            () = sleep(MEMORY_RETRY_DELAY), if reading == Reading::WithoutMemory => Step::MemoryMayBeFree,
            () = silence => Step::End(Ending::Closed(Closing::Silence, None)),
            dismissal = self.seat.dismissed() => Step::End(Ending::Closed(Closing::Replaced, Some(dismissal))),
            () = self.service.stop.cancelled() => Step::End(Ending::Closed(Closing::Stop, None)),
        }
    }

    /// Reads the received packets while the in-flight limit and the memory budget allow.
    fn read_packets(&mut self) -> Result<Reading, Ending> {
        loop {
            let in_flight_max = usize::from(self.service.limits.in_flight_max.get());
            let in_flight = self.pending.len() + self.unanswered_subscribes;
            if in_flight >= in_flight_max || !self.link.connection.has_room_for_answers() {
                return Ok(Reading::Full);
            }
            let unread = self.link.connection.unread();
            if self.cluster.budget.grow(&mut self.share, unread).is_err() {
                return Ok(Reading::WithoutMemory);
            }
            let event = self.link.connection.read(Instant::now()).map_err(|fault| {
                self.service.report(&self.sender, "", &fault.to_string());
                Ending::Lost
            })?;
            match event {
                None => {
                    if self.link.connection.unread() == 0 {
                        // An idle client holds no part of the memory budget.
                        self.share = Share::default();
                    }
                    return Ok(Reading::Open);
                }
                Some(Event::Publish(message, receipt)) => self.store(message, receipt),
                Some(Event::TooLarge { topic, receipt }) => {
                    let allowed = self.service.limits.packet_bytes_max;
                    let why = format!("packet is larger than {allowed} bytes (mqtt.packet_bytes_max)");
                    let outcome = Outcome::Refused(MessageRefusal::new(RefusalCause::Quota, why));
                    self.pending.push_back(Box::pin(ready(Stored {
                        topic,
                        arrived: Instant::now(),
                        receipt,
                        outcome,
                        unstored: None,
                    })));
                }
                Some(Event::Subscribe { id, subscriptions }) => {
                    self.unanswered_subscribes += 1;
                    let subscriptions_max = self.service.subscriptions_max;
                    self.subscriptions.add(id, subscriptions, &self.cluster, &self.sender, subscriptions_max);
                }
                Some(Event::Unsubscribe { id, filters }) => {
                    let responses: Vec<bool> =
                        filters.iter().map(|filter| self.subscriptions.remove(filter)).collect();
                    if let Some(keeper) = &mut self.keeper {
                        let removed = filters.into_iter().zip(&responses).filter(|(_, existed)| **existed);
                        removed.for_each(|(filter, _)| keeper.unsubscribe(filter));
                    }
                    self.link.connection.answer_unsubscribe(id, &responses);
                }
                Some(Event::End(end, session_expiry)) => {
                    if let (Some(keeper), Some(session_expiry)) = (&mut self.keeper, session_expiry) {
                        keeper.session_expiry = session_expiry;
                    }
                    return Err(match end {
                        End::WithoutWill => Ending::Goodbye,
                        End::WithWill => Ending::Lost,
                    });
                }
                Some(Event::Login(_)) => return Err(Ending::Lost),
            }
        }
    }

    /// Starts to store a message.
    fn store(&mut self, message: Message, receipt: Receipt) {
        let arrived = Instant::now();
        let cluster = Arc::clone(&self.cluster);
        let sender = Arc::clone(&self.sender);
        let outcome = match cluster.rules.place(cluster.writer.scl(), &sender.client.entity, &message.topic) {
            Ok(Place::Container { path, is_own }) => {
                let is_again = message.is_retained && self.is_first(&path);
                let turn = self.turns.next(&path);
                let share = std::mem::take(&mut self.share);
                self.subscriptions.leave_out(&path, &message.payload);
                self.pending.push_back(Box::pin(async move {
                    let _share = share;
                    let _done = turn.wait().await;
                    let outcome = cluster.writer.store(&sender, &path, is_own, &message, is_again).await;
                    let unstored = (outcome != Outcome::Stored).then_some((path, message.payload));
                    Stored { topic: message.topic, arrived, receipt, outcome, unstored }
                }));
                return;
            }
            Ok(Place::Nowhere) => Outcome::Ignored,
            Err(refusal) => Outcome::Refused(refusal),
        };
        let stored = Stored { topic: message.topic, arrived, receipt, outcome, unstored: None };
        self.pending.push_back(Box::pin(ready(stored)));
    }

    /// Returns true for the first retained message of a container over this connection.
    fn is_first(&mut self, container: &Path) -> bool {
        self.compared.len() < COMPARISONS_MAX && self.compared.insert(container.clone())
    }

    /// Returns true if a will's topic maps to a container. An invalid topic is reported to the operator now, because
    /// the will may never be published.
    fn has_destination(&self, message: &Message) -> bool {
        let Cluster { rules, writer, .. } = &*self.cluster;
        match rules.place(writer.scl(), &self.sender.client.entity, &message.topic) {
            Ok(Place::Container { .. }) => true,
            Ok(Place::Nowhere) => false,
            Err(refusal) => {
                self.service.report(&self.sender, &message.topic, &format!("will: {}", refusal.why));
                false
            }
        }
    }

    /// Acknowledges a message. Returns false if the client may not send any more.
    fn acknowledge(&mut self, stored: Stored) -> bool {
        let Stored { topic, arrived, receipt, outcome, unstored } = stored;
        if let Some((container, payload)) = unstored {
            self.subscriptions.forget_own_message(&container, &payload);
        }
        self.service.metrics.times.took(arrived.elapsed());
        self.service.count(&self.sender, &topic, &outcome);
        let refusal = match &outcome {
            Outcome::Revoked(_) => return false,
            Outcome::Refused(refusal) => Some(refusal),
            Outcome::Stored | Outcome::Repeated | Outcome::Ignored => None,
        };
        self.link.connection.acknowledge(receipt, refusal);
        true
    }

    fn take(&mut self, news: SubscriptionEvent) {
        match news {
            SubscriptionEvent::Opened(opened) => {
                for (filter, refusal) in &opened.refusals {
                    self.service.report(&self.sender, filter, &refusal.why);
                }
                match &mut self.keeper {
                    // Confirmed once stored, so that the subscription survives a crash of this edge.
                    Some(keeper) if opened.id.is_some() && !opened.filters.is_empty() => {
                        keeper.subscribe(opened)
                    }
                    _ => self.answer(&opened),
                }
            }
            SubscriptionEvent::Arrived(arrived) => self.deliver(arrived),
        }
    }

    fn answer(&mut self, Opened { id, answers, refusals, .. }: &Opened) {
        if let Some(id) = id {
            self.unanswered_subscribes -= 1;
            let why = refusals.first().map_or("", |(_, refusal)| &refusal.why);
            self.link.connection.answer_subscribe(*id, answers, why);
        }
    }

    /// Sends messages that were waiting for capacity.
    fn deliver_waiting(&mut self) {
        while self.link.connection.has_room()
            && self.link.connection.may_deliver(QoS::AtLeastOnce)
            && let Some(arrived) = self.subscriptions.waiting()
        {
            self.deliver(arrived);
        }
    }

    /// Sends a message to the client, or queues it until the client has acknowledged others.
    fn deliver(&mut self, arrived: Box<Arrived>) {
        let connection = &mut self.link.connection;
        let due = self.subscriptions.due(&self.cluster.rules, &arrived);
        if let Some(DueMessage { topic, is_again, arrival, subscription }) = due {
            if !connection.may_deliver(subscription.qos)
                && let Some(topic) = connection.give_up()
            {
                self.service.metrics.deliveries.given_up.inc();
                let why = "message dropped: the client acknowledges newer messages, but not this one, which may be too large for it";
                self.service.report(&self.sender, &topic, why);
            }
            if !connection.may_deliver(subscription.qos) {
                return self.subscriptions.wait(arrived);
            }
            let content = &arrival.instance.content;
            let delivery = Delivery {
                topic: &topic,
                payload: content.bytes.clone(),
                media_type: content.content_type.as_deref(),
                qos: subscription.qos,
                is_retained: arrival.is_past || arrival.is_retained && subscription.keeps_retain_flag,
                is_again,
                subscription: subscription.identifier,
            };
            if connection.deliver(&delivery) {
                self.service.metrics.deliveries.sent.inc();
            } else {
                self.service.metrics.deliveries.too_long.inc();
                self.service.report(
                    &self.sender,
                    &topic,
                    "the message exceeds the subscriber's maximum packet size",
                );
            }
        }
        let connection = &self.link.connection;
        self.subscriptions.finish(arrived, connection.delivered(), connection.settled());
    }
}

/// Waits until a disconnected client reconnects.
async fn wait_for_reconnect(seat: &mut ClientRegistration, keeper: Option<&mut SessionStore>) -> Takeover {
    let elsewhere = async {
        match keeper {
            Some(keeper) => keeper.replaced().await,
            None => pending().await,
        }
    };
    tokio::select! {
        dismissal = seat.dismissed() => dismissal,
        () = elsewhere => Takeover::Elsewhere,
    }
}

/// Publishes a client's will, unless the client reconnects within the will delay.
async fn publish(
    service: &Service,
    cluster: &Cluster,
    sender: &Sender,
    back: impl Future<Output = Takeover>,
    Will { message, delay }: Will,
    ending: Ending,
) {
    let dismissal = match ending {
        Ending::Closed(_, dismissal @ Some(_)) => dismissal,
        // The writer rejects the will of a client without access, so there is nothing to wait for.
        _ if delay.is_zero() || ending == Ending::REVOKED => None,
        _ => service.stop.run_until_cancelled(timeout(delay, back)).await.and_then(Result::ok),
    };
    let is_back = matches!(dismissal, Some(Takeover::Replaced { is_clean: false } | Takeover::Elsewhere));
    if !delay.is_zero() && is_back {
        return;
    }
    let place = cluster.rules.place(cluster.writer.scl(), &sender.client.entity, &message.topic);
    let Ok(Place::Container { path, is_own }) = place else { return };
    let storing = cluster.writer.store(sender, &path, is_own, &message, false);
    match timeout(FINISH_TIMEOUT, storing).await {
        Ok(outcome) => service.count(sender, &message.topic, &outcome),
        Err(_) => drop(service.metrics.messages.lost.inc()),
    }
}
