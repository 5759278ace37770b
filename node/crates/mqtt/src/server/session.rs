//! The connection of one client, from its CONNACK to its end.
//!
//! One task polls all parts of a [`Session`] in turn. `start` resumes the session, `requests` executes the client's
//! packets in order, `publish` stores its messages, `subscribe` changes its subscriptions, `deliver` sends it messages,
//! `window` tracks those until they are acknowledged, `backlog` reads stored ones, `store` saves the session, and `finish`
//! ends the connection. `api` passes the messages on some topics to another protocol instead. `output_memory` charges
//! large messages to the memory budget, and `inspect` serves the operator.

mod api;
mod backlog;
mod deferred;
mod deliver;
mod finish;
mod inspect;
mod output_memory;
mod publish;
mod requests;
mod start;
mod store;
mod subscribe;
mod window;

use super::{
    Cluster, Service, batcher::Origin, clients::ClientRegistration, feed::Registration, inbox::Dismissal,
    link::Link, live::LiveConnection, login::log_in,
};
use crate::{
    protocol::{DisconnectReason, Packet, Wire},
    topics::ClientTopics,
};
use banyan_edge_core::{guard::CredentialWatch, metrics::GaugeGuard, presence::Connected};
use banyan_model::Entity;
use banyan_net::{Channel, ConnectionSlot, NewConnection, Share, SlotDismissal};
use banyan_proto::v1::TraceDirection;
use socket2::SockRef;
use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};
use tokio::time::{Sleep, timeout};
use tracing::debug;

/// Timeout for the TLS handshake and the PROXY protocol header.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for storing what a client sent before it disconnected, and for storing the end of its connection.
const FINISH_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay before retrying to reserve memory for the next packet or message.
const MEMORY_RETRY_DELAY: Duration = Duration::from_millis(100);

const CREDENTIAL_ENDED: &str = "the credential is no longer valid";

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
    let link = Link::new(
        stream,
        Wire::new(service.limits, Instant::now()).with_session_expiry_max(service.session_expiry_max),
    );
    // Boxed, so that an idle connection uses no memory for these futures.
    let Some(client) = Box::pin(log_in(&service, link, &peer, half_open)).await else { return };
    let Some(mut session) = Box::pin(start::start(&service, client, peer.address, options)).await else {
        return;
    };
    let ending = session.run().await;
    Box::pin(session.finish(ending)).await;
}

/// The state of an accepted client.
struct Session {
    service: Arc<Service>,
    cluster: Arc<Cluster>,
    origin: Arc<Origin>,
    entity: Entity,
    credential: CredentialWatch,
    /// Set if the entity is an application, once the client is accepted.
    presence: Option<Connected>,
    topics: ClientTopics,
    client: ClientRegistration,
    feed: Registration,
    live: Arc<LiveConnection>,
    connected_ms: i64,
    link: Link,
    reading: Reading,
    /// Memory for the packets that are being received.
    share: Share,
    requests: requests::Requests,
    publisher: publish::Publisher,
    subscriptions: subscribe::Subscriptions,
    outgoing: deliver::Outgoing,
    store: store::Store,
    api: Option<Box<api::Api>>,
}

/// How a connection ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    /// The client sent a DISCONNECT that discards its will.
    Goodbye,
    /// The connection was lost, or the client violated the protocol or disconnected with its will.
    Lost,
    /// Sending has failed. What the client has sent may still be readable.
    Broken,
    /// The server closes the connection, with the reason for an MQTT 5 client.
    Closed(DisconnectReason, &'static str),
    /// The client has lost its access. Nothing more is stored for it, and its will only if its credential has expired.
    Revoked(&'static str),
    /// Like `Closed`, but the connection may no longer write.
    Fenced(DisconnectReason),
}

impl From<Dismissal> for Ending {
    fn from(dismissal: Dismissal) -> Ending {
        match dismissal {
            Dismissal::TakenOver => Ending::Closed(DisconnectReason::SessionTakenOver, ""),
            Dismissal::Ended => {
                Ending::Closed(DisconnectReason::AdministrativeAction, "the cluster has ended the connection")
            }
            Dismissal::Unconfirmed => {
                Ending::Closed(DisconnectReason::ServerBusy, "the edge cannot reach the cluster")
            }
            Dismissal::ByOperator => Ending::Closed(
                DisconnectReason::AdministrativeAction,
                "an operator has disconnected the client",
            ),
            Dismissal::Stale => Ending::Fenced(DisconnectReason::ServerBusy),
        }
    }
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

/// Whether a part of the session has made progress, or why the connection ends.
type Step = Result<bool, Ending>;

impl Session {
    /// Serves the client until one end closes the connection.
    async fn run(&mut self) -> Ending {
        let _listed = self.service.live.enter(self.feed.serial, &self.live);
        self.attach_traces();
        let metrics = &self.service.metrics;
        let sessions =
            if self.store.is_persistent { &metrics.persistent_sessions } else { &metrics.clean_sessions };
        let _counted = GaugeGuard::of(sessions.clone());
        let credential = self.credential.clone();
        let stop = self.service.stop.clone();
        let mut credential_ended = pin!(credential.ended());
        let mut stopped = pin!(stop.cancelled());
        let slot = ConnectionSlot::current();
        let mut dismissed = pin!(slot.dismissed());
        let mut timer = pin!(tokio::time::sleep(FINISH_TIMEOUT));
        poll_fn(|context| {
            // The credential is checked first, so that nothing is delivered after it has become invalid.
            if credential_ended.as_mut().poll(context).is_ready() {
                self.report("", CREDENTIAL_ENDED);
                return Poll::Ready(Ending::Revoked(CREDENTIAL_ENDED));
            }
            let dismissal = dismissed.as_mut().poll(context);
            if dismissal == Poll::Ready(SlotDismissal::Drained) || stopped.as_mut().poll(context).is_ready() {
                return Poll::Ready(Ending::Closed(DisconnectReason::ServerShuttingDown, ""));
            }
            if dismissal.is_ready() {
                self.report("", ConnectionSlot::DISPLACED);
                return Poll::Ready(Ending::Closed(
                    DisconnectReason::QuotaExceeded,
                    ConnectionSlot::DISPLACED,
                ));
            }
            loop {
                match self.step(context, timer.as_mut()) {
                    Ok(true) => {}
                    Ok(false) => return Poll::Pending,
                    Err(ending) => return Poll::Ready(ending),
                }
            }
        })
        .await
    }

    fn step(&mut self, context: &mut Context<'_>, timer: Pin<&mut Sleep>) -> Step {
        let now = Instant::now();
        if self.feed.feeds.was_suspended(now) && self.store.is_recorded() {
            return Err(Dismissal::Stale.into());
        }
        if self.feed.inbox.watch(context)? {
            self.execute_commands();
        }
        self.refresh_acl()?;
        let mut has_progressed = self.receive(context, now)?;
        has_progressed |= self.execute(context)?;
        has_progressed |= self.deliver(context, now);
        has_progressed |= self.save(context)?;
        has_progressed |= self.link.poll_send(context, now).map_err(|_| Ending::Broken)?;
        self.release_output_memory();
        Ok(has_progressed || self.poll_timer(context, timer, now)?)
    }

    /// Decodes the received packets while the in-flight limit and the memory budget allow, and then reads more bytes.
    fn receive(&mut self, context: &mut Context<'_>, now: Instant) -> Step {
        let mut has_progressed = false;
        let reading = loop {
            if self.requests.is_full(self.service.limits.in_flight_max, now)
                || !self.link.wire.has_room_for_responses()
            {
                break Reading::Full;
            }
            if self.link.wire.unread() == 0 {
                // An idle client holds no part of the memory budget.
                self.share = Share::default();
                break Reading::Open;
            }
            let is_stalled = self.requests.len() >= usize::from(self.service.limits.in_flight_max.get());
            let bytes = self.link.wire.unread() + usize::from(is_stalled) * requests::STALLED_REQUEST_BYTES;
            if self.feed.inbox.memory.grow(&mut self.share, bytes).is_err() {
                break Reading::WithoutMemory;
            }
            match self.link.wire.read(now) {
                Ok(Some(packet)) => self.handle(packet, now)?,
                Ok(None) => break Reading::Open,
                Err(fault) => {
                    self.report("", &fault.to_string());
                    return Err(Ending::Lost);
                }
            }
            has_progressed = true;
        };
        match (std::mem::replace(&mut self.reading, reading), reading) {
            (Reading::Full, Reading::Open | Reading::WithoutMemory) => self.link.wire.resume(now),
            (Reading::Open, Reading::WithoutMemory) => drop(self.service.refused.bodies.inc()),
            _ => {}
        }
        if reading != Reading::Open {
            return Ok(has_progressed);
        }
        match self.link.poll_receive(context) {
            Poll::Ready(true) => Ok(true),
            Poll::Ready(false) => Err(Ending::Lost),
            Poll::Pending => Ok(has_progressed),
        }
    }

    fn handle(&mut self, packet: Packet, now: Instant) -> Result<(), Ending> {
        use requests::Request;
        match packet {
            Packet::Publish(message, id) => {
                let share = std::mem::take(&mut self.share);
                let execution = self.pass_to_api(&message);
                self.requests.push(Request::Publish(publish::Incoming {
                    message,
                    execution,
                    id,
                    arrived: now,
                    _share: share,
                }));
            }
            Packet::PubRel(id) => self.requests.push(Request::Release(id)),
            Packet::Subscribe { id, subscriptions } => {
                self.requests.push(Request::Subscribe(id, subscriptions, std::mem::take(&mut self.share)))
            }
            Packet::Unsubscribe { id, filters } => {
                self.requests.push(Request::Unsubscribe(id, filters, std::mem::take(&mut self.share)))
            }
            Packet::PubAck(id) => self.acknowledged(id, window::Ack::Done)?,
            Packet::PubRec { id, is_rejected: false } => self.acknowledged(id, window::Ack::Received)?,
            Packet::PubRec { id, is_rejected: true } => self.acknowledged(id, window::Ack::Rejected)?,
            Packet::PubComp(id) => self.acknowledged(id, window::Ack::Completed)?,
            Packet::PingRequest => self.link.wire.pingresp(),
            Packet::Disconnect { wants_will, session_expiry } => {
                self.store.expiry = session_expiry.unwrap_or(self.store.expiry);
                return Err(if wants_will { Ending::Lost } else { Ending::Goodbye });
            }
            Packet::Connect(_) => return Err(Ending::Lost),
        }
        Ok(())
    }

    /// Ends a silent connection, and wakes the task for the next deadline. Returns true if the timer has fired.
    fn poll_timer(&mut self, context: &mut Context<'_>, mut timer: Pin<&mut Sleep>, now: Instant) -> Step {
        // The timeout also runs while waiting for memory. Otherwise connections with half a packet each could starve
        // all others.
        let silent_at = self.link.wire.lost_at().filter(|_| self.reading != Reading::Full);
        let lost_at = silent_at.into_iter().chain(self.link.stuck_at()).min();
        if lost_at.is_some_and(|lost_at| lost_at <= now) {
            return Err(Ending::Closed(DisconnectReason::KeepAliveTimeout, ""));
        }
        let memory = (self.reading == Reading::WithoutMemory || self.outgoing.memory.is_wanted())
            .then(|| now + MEMORY_RETRY_DELAY);
        let stall = self.requests.stalls_at().filter(|_| self.reading == Reading::Full);
        let deadlines = [lost_at, memory, stall, self.store.deadline(), self.subscriptions.system_at];
        let Some(deadline) = deadlines.into_iter().flatten().filter(|deadline| *deadline > now).min() else {
            return Ok(false);
        };
        // A timer that fires too early only causes another step, which is cheaper than moving it for every packet.
        if timer.is_elapsed() || deadline < timer.deadline().into_std() {
            timer.as_mut().reset(deadline.into());
        }
        Ok(timer.poll(context).is_ready())
    }

    /// Reports a rejection to the operator.
    fn report(&self, topic: &str, why: &str) {
        self.service.metrics.report(&self.origin, topic, why);
        self.link.wire.trace(TraceDirection::None, || {
            if topic.is_empty() { why.to_owned() } else { format!("{why} (topic {topic:?})") }.into()
        });
    }
}
