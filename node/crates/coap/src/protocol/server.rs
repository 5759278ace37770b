//! Handles the messages of all transports (RFC 7252 4, 5.2).
//!
//! Messages above a limit are dropped, so that the peer retransmits them: many devices stop retrying after an error
//! response.

use super::{
    Block, Blocks, Code, Kind, Link, Message, UNPROVED_BYTES_MAX,
    answer::Answer,
    arrival_order::ArrivalOrder,
    blocks::Step,
    link::{EMPTY_BYTES, Endpoint},
    mapping, option,
    proof::Challenges,
    replies::ReplyCache,
};
use aws_lc_rs::digest;
use banyan_net::{Budget, ConnectionSlot, FairPool, Rates, Source, TenantId};
use banyan_program::clock;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use std::{hash::BuildHasher, pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::Semaphore,
    time::{sleep, timeout},
};

/// Delay after which a request is acknowledged and gets a separate response. Its sender retransmits after 2 s.
const SEPARATE_AFTER: Duration = Duration::from_secs(1);
/// The size of the pings that an unverified source may have received before its response.
const PING_BYTES: usize = 32;
/// Maximum size of the reply to an unverified source.
const REPLY_BYTES_MAX: usize = UNPROVED_BYTES_MAX - PING_BYTES;
/// The ACK_TIMEOUT of pings to a sender that may give up after an Echo challenge. It allows for round trips of 18 s.
const SLOW_PING_TIMEOUT: Duration = Duration::from_millis(600);
/// Maximum number of one peer's messages that wait to be handled in order.
const ORDERED_MAX: usize = 1_024;
/// A message that is retransmitted within the same period has the same [`Request::number`] at every edge.
const DEDUPLICATION_SECONDS: u64 = 600;
/// The period within a DTLS session, after which a peer may use a message ID again.
const SESSION_DEDUPLICATION_SECONDS: u64 = 240;
const ID_COUNTERS: usize = 4_096;
const SWEEP_EVERY: Duration = Duration::from_secs(5);

/// A request handler.
pub trait Service: Send + Sync + 'static {
    /// Handles a complete request. `None` means that it cannot be handled now, and the sender should retransmit it.
    fn call<'a>(&'a self, request: Request, link: &'a Link) -> BoxFuture<'a, Option<Answer>>;

    /// Returns true if the request must be dropped when it cannot be handled. Such a request is never acknowledged
    /// before its response, because the sender would stop retransmitting, and only an error could then end its wait.
    fn needs_silence(&self, request: &Message) -> bool;

    /// Returns true if the request must be handled in arrival order with the peer's notifications.
    fn needs_order(&self, _request: &Message) -> bool {
        false
    }

    /// Handles a response that matches no pending request, or that may be a notification. Returns true if it was
    /// stored and may be acknowledged. The calls for one peer run one at a time, in arrival order.
    fn notified<'a>(&'a self, notification: Message, link: &'a Link) -> BoxFuture<'a, bool>;
}

/// A request with all its blocks.
#[derive(Debug)]
pub struct Request {
    /// The options and payload.
    pub message: Message,
    /// For a write that may be retransmitted to another edge: a deduplication number that is the same on every edge.
    pub number: Option<u64>,
}

/// The limits of a server.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The largest block that is sent: a power of two from 16 to 1,024.
    pub block_bytes: usize,
    /// Maximum size of a request payload.
    pub body_bytes_max: usize,
    /// Maximum number of messages in progress.
    pub in_flight_max: usize,
    /// Maximum number of messages per second from one source; 0 disables the limit.
    pub source_messages_per_second: u32,
}

banyan_metrics::counters! {
    /// Messages by result.
    pub struct MessageCounters {
        /// Requests and notifications.
        taken = "taken",
        /// Duplicates.
        repeated = "repeated",
        /// Invalid CoAP messages.
        malformed = "malformed",
        /// Messages that exceeded a limit and got no response.
        dropped = "dropped",
        /// Messages from an unverified source, whose response was truncated or withheld.
        unproved = "unproved",
    }
}

/// The server behind all listeners of an edge.
pub struct Server {
    pub(super) endpoint: Arc<Endpoint>,
    service: Arc<dyn Service>,
    limits: Limits,
    replies: ReplyCache,
    pub(crate) blocks: Arc<Blocks>,
    order: Arc<ArrivalOrder>,
    echoes: Challenges,
    permits: Arc<Semaphore>,
    /// Divides the permits among the clients.
    shares: FairPool,
    rates: Option<Rates>,
    pub(super) counters: Arc<MessageCounters>,
}

impl Server {
    /// Creates a server. Buffered blocks count against `budget`.
    pub fn new(
        service: Arc<dyn Service>,
        limits: Limits,
        budget: Budget,
        counters: Arc<MessageCounters>,
    ) -> Arc<Server> {
        Arc::new(Server {
            endpoint: Endpoint::new(ID_COUNTERS),
            service,
            limits,
            replies: ReplyCache::new(),
            blocks: Arc::new(Blocks::new(budget, limits.body_bytes_max)),
            order: ArrivalOrder::new(ORDERED_MAX.min(limits.in_flight_max.div_ceil(2))),
            echoes: Challenges::new(),
            permits: Arc::new(Semaphore::new(limits.in_flight_max)),
            shares: FairPool::new(limits.in_flight_max),
            rates: Rates::new(limits.source_messages_per_second),
            counters,
        })
    }

    /// Removes expired transfers until the future is dropped.
    pub async fn sweep(&self) {
        loop {
            sleep(SWEEP_EVERY).await;
            self.blocks.sweep();
        }
    }

    /// Stops accepting requests, and waits for those in flight to complete.
    pub async fn drain(&self) {
        let all = u32::try_from(self.limits.in_flight_max).unwrap_or(u32::MAX);
        self.permits.acquire_many(all).await.expect("the semaphore is never closed").forget();
    }

    /// Handles a datagram without blocking.
    pub(super) fn receive_datagram(self: &Arc<Self>, link: Link, datagram: Bytes) {
        let message = match Message::from_datagram(datagram.clone()) {
            Ok(message) => message,
            Err(error) => {
                self.counters.malformed.inc();
                return error.confirmable_id.map_or((), |id| reply(&link, &Message::empty(Kind::Reset, id)));
            }
        };
        let is_confirmable = message.kind == Kind::Confirmable;
        if matches!(message.kind, Kind::Acknowledgement | Kind::Reset) {
            if self.understands(&message) {
                link.match_response(&message);
            }
            return;
        }
        if !self.admits(&link) {
            return;
        }
        // Shelly devices announce their state in non-confirmable messages with an unassigned method.
        let is_request = message.code.is_method()
            || (is_confirmable && message.code.class() == 0 && message.code != Code::EMPTY);
        if !is_request && !message.code.is_response() {
            // A ping, or a reserved code.
            if is_confirmable {
                reply(&link, &Message::empty(Kind::Reset, message.id));
            }
            return;
        }
        let gets_error_response = is_request && is_confirmable;
        if !gets_error_response && !self.understands(&message) {
            return reply(&link, &Message::empty(Kind::Reset, message.id));
        }
        let hash = self.endpoint.hasher.hash_one((link.id(), &datagram));
        if let Some(earlier) = self.replies.enter(hash) {
            self.counters.repeated.inc();
            // The source's address verification may have expired.
            if !earlier.is_empty() && (earlier.len() <= UNPROVED_BYTES_MAX || link.is_proved()) {
                send(&link, &earlier);
            }
            return;
        }
        if link.match_response(&message) {
            return self.acknowledge(&link, &message, hash);
        }
        let is_ordered = !is_request || self.service.needs_order(&message);
        let permit =
            self.shares.take_for(tenant(&link), 1).zip(Arc::clone(&self.permits).try_acquire_owned().ok());
        let Some(permit) = permit.filter(|_| !is_ordered || !self.order.is_full(link.id())) else {
            self.counters.dropped.inc();
            return self.replies.forget(hash);
        };
        self.counters.taken.inc();
        let server = Arc::clone(self);
        link.allow(if is_request { PING_BYTES } else { UNPROVED_BYTES_MAX - EMPTY_BYTES });
        let mut ticket = is_ordered.then(|| self.order.enqueue(link.id()));
        tokio::spawn(async move {
            if let Some(ticket) = &mut ticket {
                ticket.wait().await;
            }
            if is_request {
                Box::pin(server.handle_datagram(&link, message, &datagram, hash)).await;
            } else if server.service.notified(message.clone(), &link).await {
                server.acknowledge(&link, &message, hash);
            } else {
                // No Reset is sent, because some modems stop sending updates after one.
                server.replies.forget(hash);
            }
            drop(permit);
        });
    }

    /// Handles a TCP message, and waits for capacity if necessary.
    pub(super) async fn receive(self: &Arc<Self>, link: Link, message: Message) {
        if link.match_response(&message) {
            return;
        }
        let is_admitted = self.admits(&link);
        let permit = Arc::clone(&self.permits).acquire_owned().await.expect("the semaphore is never closed");
        let share = self.shares.take_for(tenant(&link), 1);
        let exceeds_share = share.is_none();
        self.counters.taken.inc();
        let server = Arc::clone(self);
        let peer = link.id();
        let is_ordered = message.code.is_response() || self.service.needs_order(&message);
        let mut ticket = is_ordered.then(|| self.order.enqueue(peer));
        let task = tokio::spawn(ConnectionSlot::current().scope(async move {
            if let Some(ticket) = &mut ticket {
                ticket.wait().await;
            }
            if message.code.is_response() {
                server.service.notified(message, &link).await;
            } else {
                let reply = if is_admitted { server.answer(&link, &message, None).await } else { None };
                let Answer { message: mut response, on_sent } = reply.unwrap_or_else(|| unavailable().into());
                response.token = message.token;
                if link.send(&response).is_ok() {
                    on_sent.into_iter().for_each(|on_sent| on_sent());
                }
            }
            drop((permit, share));
        }));
        // A TCP peer does not retransmit, so the edge stops reading instead of dropping messages.
        if (exceeds_share || self.order.is_full(peer))
            && let Err(error) = task.await
        {
            tracing::debug!(%error, "failed to handle a CoAP message");
        }
    }

    /// Returns false if a message must be rejected because of a critical option.
    fn understands(&self, message: &Message) -> bool {
        mapping::check_options(message)
            .inspect_err(|_| {
                self.counters.malformed.inc();
            })
            .is_ok()
    }

    fn admits(&self, link: &Link) -> bool {
        let is_admitted =
            self.rates.as_ref().is_none_or(|rates| rates.take(Source::of(link.address())).is_ok());
        if !is_admitted {
            self.counters.dropped.inc();
        }
        is_admitted
    }

    fn acknowledge(&self, link: &Link, message: &Message, hash: u64) {
        if message.kind == Kind::Confirmable {
            self.reply_once(link, &Message::empty(Kind::Acknowledgement, message.id), hash);
        }
    }

    /// Sends a reply, and caches it for retransmissions of the message.
    fn reply_once(&self, link: &Link, reply: &Message, hash: u64) {
        let datagram = reply.to_datagram();
        // The copy has no spare capacity.
        self.replies.record(hash, Bytes::copy_from_slice(&datagram));
        send(link, &datagram);
        if reply.code != Code::EMPTY {
            link.allow(REPLY_BYTES_MAX.saturating_sub(datagram.len()));
        }
    }

    async fn handle_datagram(&self, link: &Link, request: Message, datagram: &[u8], hash: u64) {
        if request.value(option::ECHO).is_some_and(|echo| self.echoes.is_right(link.address(), &[], echo)) {
            link.add_proof();
        }
        let is_confirmable = request.kind == Kind::Confirmable;
        let may_reach_others =
            is_confirmable && request.code != Code::GET && (link.session().is_none() || link.is_stored());
        let number = may_reach_others.then(|| number_of(link, datagram));
        let mut response = pin!(async {
            let Answer { message, on_sent } = self.answer(link, &request, number).await?;
            Some(self.limit_amplification(link, &request, message, on_sent).await)
        });
        let mut is_separate = false;
        let response = match timeout(SEPARATE_AFTER, &mut response).await {
            Ok(response) => response,
            Err(_) => {
                // A separate response is retransmitted, which an unverified source must not be able to trigger.
                is_separate = is_confirmable && link.is_proved() && !self.service.needs_silence(&request);
                if is_separate {
                    self.acknowledge(link, &request, hash);
                }
                response.await
            }
        };
        let Some(Answer { mut message, on_sent }) =
            response.or_else(|| is_separate.then(|| unavailable().into()))
        else {
            self.counters.dropped.inc();
            return self.replies.forget(hash);
        };
        message.token = request.token.clone();
        if is_separate {
            if let Err(error) = link.confirm(message).await {
                return tracing::debug!(peer = %link.address(), %error, "failed to deliver a separate CoAP response");
            }
        } else {
            message.kind = if is_confirmable { Kind::Acknowledgement } else { Kind::NonConfirmable };
            message.id = if is_confirmable { request.id } else { link.next_id() };
            self.reply_once(link, &message, hash);
        }
        on_sent.into_iter().for_each(|on_sent| on_sent());
    }

    /// Returns the response to one message: a single block at most.
    async fn answer(&self, link: &Link, request: &Message, number: Option<u64>) -> Option<Answer> {
        if let Err(refusal) = check_request(link, request) {
            return Some(refusal.into());
        }
        let is_upload = Block::of(request, option::BLOCK1).is_some_and(|block| block.has_more);
        let takes_memory = is_upload || request.number(option::OBSERVE) == Some(0);
        if takes_memory && !self.verify(link, request).await {
            return Some(self.challenge(link).into());
        }
        let key = link.transfer_key(request);
        let size = if link.is_reliable() { 1_024 } else { self.limits.block_bytes };
        // Without DTLS, a credential is checked only after the last block.
        match self.blocks.receive_from(
            tenant(link),
            key,
            request,
            link.block_bytes(size, &Message::default()),
        ) {
            Step::Reply(reply) => Some(reply.into()),
            Step::CarryOut(message) => {
                let response = self.service.call(Request { message, number }, link).await?;
                let size = link.block_bytes(size, &response.message);
                Some(Answer {
                    message: self.blocks.respond_to(tenant(link), key, request, response.message, size),
                    ..response
                })
            }
        }
    }

    /// Returns the response if the peer may receive that many bytes, and otherwise a challenge or a truncated response.
    async fn limit_amplification(
        &self,
        link: &Link,
        request: &Message,
        mut response: Message,
        on_sent: Option<Box<dyn FnOnce() + Send>>,
    ) -> Answer {
        let fits = |response: &Message| response.to_datagram().len() + request.token.len() <= REPLY_BYTES_MAX;
        if link.is_proved() || fits(&response) || self.verify(link, request).await {
            return Answer { message: response, on_sent };
        }
        if request.code == Code::GET {
            return self.challenge(link).into();
        }
        // The request was already executed, so the sender must not be asked to resend it.
        self.counters.unproved.inc();
        response.payload = Bytes::new();
        for number in [option::CONTENT_FORMAT, option::BLOCK2, option::SIZE2] {
            response.remove(number);
        }
        if fits(&response) { response.into() } else { Message::new(response.code).into() }
    }

    fn challenge(&self, link: &Link) -> Message {
        self.counters.unproved.inc();
        let mut challenge =
            Message::diagnostic(Code::UNAUTHORIZED, "unverified address: return Echo or reply to pings");
        challenge.add(option::ECHO, self.echoes.of(link.address(), &[]).to_vec());
        challenge
    }

    /// Returns true if the sender of a request is verified, or replies to pings.
    async fn verify(&self, link: &Link, request: &Message) -> bool {
        let slow = self.service.needs_silence(request).then(|| link.with_ack_timeout(SLOW_PING_TIMEOUT));
        slow.as_ref().unwrap_or(link).proved().await.is_ok()
    }
}

/// Returns the error response for a request that is invalid for every resource.
fn check_request(link: &Link, request: &Message) -> Result<(), Message> {
    if !request.code.is_method() {
        return Err(Message::diagnostic(
            Code::METHOD_NOT_ALLOWED,
            format!("method {} is not supported", request.code),
        ));
    }
    mapping::check_options(request)?;
    let is_reserved = |number| request.number(number).is_some_and(|block| block & 7 == 7);
    if !link.is_reliable() && (is_reserved(option::BLOCK1) || is_reserved(option::BLOCK2)) {
        return Err(Message::diagnostic(Code::BAD_REQUEST, "block size exponent 7 is reserved; use 0 to 6"));
    }
    Ok(())
}

fn number_of(link: &Link, datagram: &[u8]) -> u64 {
    let seconds = clock::since_1970().as_secs();
    let address = link.address();
    let source = match link.session() {
        Some(session) => format!("{} {session} ", seconds / SESSION_DEDUPLICATION_SECONDS),
        None => {
            format!("{} {} {} ", seconds / DEDUPLICATION_SECONDS, address.ip().to_canonical(), address.port())
        }
    };
    let hash = digest::digest(&digest::SHA256, &[source.as_bytes(), datagram].concat());
    u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}

/// Returns the owner of a peer's DTLS key, or else its source.
fn tenant(link: &Link) -> TenantId {
    match link.owner() {
        Some(owner) => TenantId::named(&owner.entity),
        None => TenantId::named(Source::of(link.address())),
    }
}

fn unavailable() -> Message {
    let mut response = Message::diagnostic(Code::SERVICE_UNAVAILABLE, "try again later");
    response.set_number(option::MAX_AGE, 5);
    response
}

fn reply(link: &Link, message: &Message) {
    send(link, &message.to_datagram());
}

fn send(link: &Link, datagram: &[u8]) {
    if let Err(error) = link.send_datagram(datagram) {
        tracing::debug!(peer = %link.address(), %error, "failed to send a CoAP reply");
    }
}
