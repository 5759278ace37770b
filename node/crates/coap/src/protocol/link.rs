//! A link to one peer over any transport: confirmable messages with retransmission, and requests with their responses
//! (RFC 7252 4.2, 5.3).

use super::{
    Code, DatagramPath, DatagramSocket, Kind, Message, PskOwner,
    dtls::DtlsSession,
    link_error::LinkError,
    matching::{PendingRequest, Relation, TokenOrigin},
    option,
    proof::{Allowance, UNPROVED_BYTES_MAX, VerifiedAddresses},
    tcp_connection::Connection,
};
use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash, Hasher, RandomState},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

const ACK_TIMEOUT: Duration = Duration::from_secs(2);
const TRANSMISSIONS: usize = 5;
/// Size of a ping, a Reset or an empty acknowledgement.
pub(super) const EMPTY_BYTES: usize = 4;
/// The part of an allowance that only pings may use, so that a peer stays reachable after several losses.
const PING_RESERVE_BYTES: usize = TRANSMISSIONS * EMPTY_BYTES;
/// Space in a TCP message for the header, the token, and the options that block-wise transfer adds.
const FRAME_OVERHEAD_BYTES: usize = 40;
/// A Reset echoes the 16-bit id of a ping, so two pings give a proof that is infeasible to guess.
const PINGS: usize = 2;
const PING_TRANSMISSIONS: usize = 4;
/// By default a ping is retransmitted sooner than other messages, because libcoap responds to only one ping per 250 ms.
const PING_TIMEOUT: Duration = Duration::from_millis(400);

/// A link to one peer. Cheap to clone.
#[derive(Clone)]
pub struct Link {
    endpoint: Arc<Endpoint>,
    pub(super) route: Route,
    ack_timeout_ms: Option<u32>,
}

#[derive(Clone)]
pub(super) enum Route {
    /// Boxed, because an edge keeps a link for each sleeping device.
    Udp(Box<UdpRoute>),
    Dtls(Arc<DtlsSession>),
    Tcp(Arc<Connection>),
}

#[derive(Clone)]
pub(super) struct UdpRoute {
    pub(super) socket: DatagramSocket,
    pub(super) path: DatagramPath,
    /// A route without an allowance is permanently verified.
    pub(super) allowance: Option<Allowance>,
}

/// Identifies a peer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum LinkId {
    Address(SocketAddr),
    Session(u64),
}

/// The local end of all links, with the messages that await a response.
pub(super) struct Endpoint {
    /// Keyed by message id. The acknowledgement adds to the allowance of the link that waits for it.
    acknowledgements: Waiters<(LinkId, u16), Option<Allowance>>,
    /// Keyed by token. Over plain UDP the response may come from another port, so the key has no address.
    responses: Waiters<(Option<u64>, Bytes), PendingRequest>,
    /// The next message ids. Peers share these counters, so that no per-peer state is needed.
    ids: Box<[AtomicU16]>,
    pub(super) hasher: RandomState,
    pub(super) proofs: VerifiedAddresses,
}

type Waiters<K, V> = Mutex<HashMap<K, (V, oneshot::Sender<Message>)>>;

/// Receives the message with a key, and unregisters on drop.
struct Waiter<'a, K: Hash + Eq, V> {
    waiters: &'a Waiters<K, V>,
    key: K,
    message: oneshot::Receiver<Message>,
}

impl<K: Hash + Eq, V> Drop for Waiter<'_, K, V> {
    fn drop(&mut self) {
        self.message.close();
        let mut waiters = self.waiters.lock();
        // A newer request may have reused the token.
        if waiters.get(&self.key).is_some_and(|(_, sender)| sender.is_closed()) {
            waiters.remove(&self.key);
        }
    }
}

fn wait_for<K: Hash + Eq + Clone, V>(waiters: &Waiters<K, V>, key: K, value: V) -> Waiter<'_, K, V> {
    let (sender, message) = oneshot::channel();
    waiters.lock().insert(key.clone(), (value, sender));
    Waiter { waiters, key, message }
}

fn hand_over<V>(waiter: Option<(V, oneshot::Sender<Message>)>, message: &Message) -> bool {
    waiter.is_some_and(|(_, sender)| sender.send(message.clone()).is_ok())
}

impl Endpoint {
    pub(super) fn new(id_counters: usize) -> Arc<Endpoint> {
        Arc::new(Endpoint {
            acknowledgements: Mutex::default(),
            responses: Mutex::default(),
            ids: (0..id_counters).map(|_| AtomicU16::new(rand::random())).collect(),
            hasher: RandomState::new(),
            proofs: VerifiedAddresses::new(),
        })
    }
}

impl Link {
    pub(super) fn new(endpoint: Arc<Endpoint>, route: Route) -> Link {
        Link { endpoint, route, ack_timeout_ms: None }
    }

    /// Returns a link to the same peer whose confirmable messages, including pings, use this ACK_TIMEOUT (RFC 7252 4.8).
    #[must_use]
    pub fn with_ack_timeout(&self, ack_timeout: Duration) -> Link {
        Link { ack_timeout_ms: Some(ack_timeout.as_millis().try_into().unwrap_or(u32::MAX)), ..self.clone() }
    }

    fn ack_timeout(&self) -> Option<Duration> {
        self.ack_timeout_ms.map(|ms| Duration::from_millis(ms.into()))
    }

    /// Returns the peer's current address.
    pub fn address(&self) -> SocketAddr {
        match &self.route {
            Route::Udp(udp) => udp.path.peer,
            Route::Dtls(session) => session.address(),
            Route::Tcp(connection) => connection.address,
        }
    }

    /// Returns the owner of the key of a DTLS session.
    pub fn owner(&self) -> Option<&PskOwner> {
        match &self.route {
            Route::Dtls(session) => Some(&session.owner),
            Route::Udp(_) | Route::Tcp(_) => None,
        }
    }

    /// Returns the number of the link's session or connection, or `None` over plain UDP.
    pub fn session(&self) -> Option<u64> {
        match &self.route {
            Route::Udp(_) => None,
            Route::Dtls(session) => Some(session.number),
            Route::Tcp(connection) => Some(connection.number),
        }
    }

    /// Returns true over TCP.
    pub fn is_reliable(&self) -> bool {
        matches!(self.route, Route::Tcp(_))
    }

    /// Returns true once the link's session or connection is closed.
    pub fn is_closed(&self) -> bool {
        match &self.route {
            Route::Udp(_) => false,
            Route::Dtls(session) => session.is_closed(),
            Route::Tcp(connection) => connection.end.is_cancelled(),
        }
    }

    /// Closes the link's session or connection.
    pub fn close(&self) {
        match &self.route {
            Route::Udp(_) => {}
            Route::Dtls(session) => session.close(),
            Route::Tcp(connection) => connection.end.cancel(),
        }
    }

    /// Rejects a received message with a Reset. Does nothing over TCP, or for an acknowledgement.
    pub fn reset(&self, message: &Message) {
        if matches!(message.kind, Kind::Confirmable | Kind::NonConfirmable)
            && !self.is_reliable()
            && self.spend(EMPTY_BYTES, 0)
            && let Err(error) = self.send(&Message::empty(Kind::Reset, message.id))
        {
            tracing::debug!(peer = %self.address(), %error, "failed to send a CoAP Reset");
        }
    }

    /// Sends a confirmable message, and returns its acknowledgement.
    ///
    /// # Errors
    /// [`LinkError`].
    pub async fn confirm(&self, mut message: Message) -> Result<Message, LinkError> {
        message.id = self.next_id();
        self.transmit(message).await
    }

    /// Sends a request in one message, and returns the response. A request without a token gets a random one.
    ///
    /// # Errors
    /// [`LinkError`].
    pub async fn request(&self, mut request: Message, limit: Duration) -> Result<Message, LinkError> {
        let origin = TokenOrigin::assign(&mut request);
        self.request_with_token(request, origin, limit).await
    }

    pub(super) async fn request_with_token(
        &self,
        mut request: Message,
        origin: TokenOrigin,
        limit: Duration,
    ) -> Result<Message, LinkError> {
        request.id = self.next_id();
        let token = request.token.clone();
        let pending = PendingRequest::new(&request, origin);
        let mut waiter = wait_for(&self.endpoint.responses, (self.session(), token.clone()), pending);
        let exchange = async {
            // A separate response may overtake the acknowledgement.
            let acknowledgement = tokio::select! {
                biased;
                response = &mut waiter.message => return response.map_err(|_| LinkError::Closed),
                acknowledgement = self.transmit(request) => acknowledgement?,
            };
            if acknowledgement.code == Code::EMPTY {
                return (&mut waiter.message).await.map_err(|_| LinkError::Closed);
            }
            // Some devices omit the token from an error, and some send such an error right after their response.
            Ok(waiter.message.try_recv().unwrap_or(acknowledgement))
        };
        let response = timeout(limit, exchange).await.unwrap_or(Err(LinkError::Silent))?;
        if origin == TokenOrigin::Fresh && response.token == token {
            self.add_proof();
        }
        Ok(response)
    }

    /// Verifies the peer's address with pings, unless it is already verified. The returned link stays verified.
    ///
    /// # Errors
    /// [`LinkError::Silent`].
    pub async fn proved(&self) -> Result<Link, LinkError> {
        if !self.is_proved() {
            let (ack_timeout, transmissions) =
                self.ack_timeout().map_or((PING_TIMEOUT, PING_TRANSMISSIONS), |own| (own, TRANSMISSIONS));
            for _ in 0..PINGS {
                self.ping(ack_timeout, transmissions).await?;
            }
            self.add_proof();
        }
        let mut link = self.clone();
        if let Route::Udp(udp) = &mut link.route {
            udp.allowance = None;
        }
        Ok(link)
    }

    pub(super) fn is_proved(&self) -> bool {
        self.allowance().is_none() || self.endpoint.proofs.has(self.address())
    }

    /// Lets the link send more bytes while its address is unverified.
    pub(super) fn allow(&self, bytes: usize) {
        if let Some(allowance) = self.allowance() {
            allowance.add(bytes);
        }
    }

    fn allowance(&self) -> Option<&Allowance> {
        match &self.route {
            Route::Udp(udp) => udp.allowance.as_ref(),
            Route::Dtls(_) | Route::Tcp(_) => None,
        }
    }

    /// Returns true if `bytes` may be sent now, and deducts them if the address is unverified.
    fn spend(&self, bytes: usize, reserve: usize) -> bool {
        self.is_proved() || self.allowance().is_some_and(|allowance| allowance.spend(bytes, reserve))
    }

    /// Returns `size`, or less if such a block of `message` would exceed the Max-Message-Size of a TCP peer.
    pub(crate) fn block_bytes(&self, size: usize, message: &Message) -> usize {
        let Route::Tcp(connection) = &self.route else { return size };
        let option_bytes: usize = message.options().map(|(_, value)| value.len() + 3).sum();
        let space = connection.message_bytes_max().saturating_sub(FRAME_OVERHEAD_BYTES + option_bytes);
        size.min(1 << space.max(16).ilog2())
    }

    /// Returns the key that all blocks of a received request and its response share.
    pub(crate) fn transfer_key(&self, request: &Message) -> u64 {
        use option::{BLOCK1, BLOCK2, CONTENT_FORMAT, ECHO, ETAG, IF_NONE_MATCH, OBSERVE, SIZE1, SIZE2};
        let mut hasher = self.endpoint.hasher.build_hasher();
        (self.id(), request.code).hash(&mut hasher);
        let differs = |number: u16| {
            matches!(
                number,
                BLOCK1 | BLOCK2 | SIZE1 | SIZE2 | ECHO | ETAG | IF_NONE_MATCH | OBSERVE | CONTENT_FORMAT
            )
        };
        request.options().filter(|(number, _)| !differs(*number)).for_each(|option| option.hash(&mut hasher));
        hasher.finish()
    }

    pub(super) fn add_proof(&self) {
        if let Route::Udp(udp) = &self.route {
            self.endpoint.proofs.add(udp.path.peer);
        }
    }

    pub(super) fn id(&self) -> LinkId {
        self.session().map_or_else(|| LinkId::Address(self.address()), LinkId::Session)
    }

    pub(super) fn next_id(&self) -> u16 {
        let ids = &self.endpoint.ids;
        let counter = self.endpoint.hasher.hash_one(self.id()) % ids.len() as u64;
        ids[usize::try_from(counter).expect("less than a length")].fetch_add(1, Ordering::Relaxed)
    }

    /// Sends a message once.
    pub(super) fn send(&self, message: &Message) -> Result<(), LinkError> {
        match &self.route {
            Route::Tcp(connection) => connection.send(message),
            Route::Udp(_) | Route::Dtls(_) => self.send_datagram(&message.to_datagram()),
        }
    }

    pub(super) fn send_datagram(&self, datagram: &[u8]) -> Result<(), LinkError> {
        match &self.route {
            Route::Udp(udp) => {
                udp.socket.send_or_drop(datagram, udp.path);
                Ok(())
            }
            Route::Dtls(session) => session.send(datagram),
            Route::Tcp(_) => Ok(()),
        }
    }

    /// Passes an acknowledgement, a Reset or a response to its waiter. Returns false if there is no waiter, or if the
    /// message may be a notification, which only the service may acknowledge.
    pub(super) fn match_response(&self, message: &Message) -> bool {
        let acknowledged = matches!(message.kind, Kind::Acknowledgement | Kind::Reset)
            .then(|| self.endpoint.acknowledgements.lock().remove(&(self.id(), message.id)))
            .flatten();
        if let Some((Some(allowance), _)) = &acknowledged {
            allowance.add(UNPROVED_BYTES_MAX);
        }
        let is_response = message.code.is_response() && self.match_token(message);
        hand_over(acknowledged, message) || is_response
    }

    fn match_token(&self, response: &Message) -> bool {
        let key = (self.session(), response.token.clone());
        let mut waiters = self.endpoint.responses.lock();
        match waiters.get(&key).map(|(request, _)| request.relation(response)) {
            Some(Relation::Response) => hand_over(waiters.remove(&key), response),
            Some(Relation::ResponseOrNotification) => {
                hand_over(waiters.remove(&key), response) && self.is_reliable()
            }
            Some(Relation::Duplicate) => true,
            Some(Relation::Notification) | None => false,
        }
    }

    /// Sends a confirmable message with exponential backoff until an acknowledgement or a Reset arrives.
    async fn transmit(&self, mut message: Message) -> Result<Message, LinkError> {
        if self.is_reliable() {
            return self.send(&message).map(|()| Message::default());
        }
        message.kind = Kind::Confirmable;
        let datagram = message.to_datagram();
        let ack_timeout = self.ack_timeout().unwrap_or(ACK_TIMEOUT);
        let transmissions = async {
            for delay in backoff(ack_timeout).take(TRANSMISSIONS) {
                if !self.spend(datagram.len(), PING_RESERVE_BYTES) {
                    Box::pin(self.ping_until_allowed(datagram.len(), ack_timeout)).await?;
                }
                self.send_datagram(&datagram)?;
                sleep(delay).await;
            }
            Ok(())
        };
        match self.acknowledgement(message.id, transmissions).await? {
            Message { kind: Kind::Reset, .. } => Err(LinkError::Rejected),
            acknowledgement => Ok(acknowledgement),
        }
    }

    /// Pings the peer until `bytes` may be sent. The reply to one ping raises the allowance enough for a short message.
    async fn ping_until_allowed(&self, bytes: usize, ack_timeout: Duration) -> Result<(), LinkError> {
        for replies in 1..=PINGS {
            self.ping(ack_timeout, TRANSMISSIONS).await?;
            if replies < PINGS && self.spend(bytes, PING_RESERVE_BYTES) {
                return Ok(());
            }
        }
        self.add_proof();
        Ok(())
    }

    async fn ping(&self, ack_timeout: Duration, transmissions: usize) -> Result<(), LinkError> {
        let ping = Message::empty(Kind::Confirmable, rand::random());
        let transmissions = async {
            for (attempt, delay) in backoff(ack_timeout).take(transmissions).enumerate() {
                if self.spend(EMPTY_BYTES, 0) {
                    self.send(&ping)?;
                } else if attempt == 0 {
                    break;
                }
                sleep(delay).await;
            }
            Ok(())
        };
        self.acknowledgement(ping.id, transmissions).await.map(drop)
    }

    /// Runs the transmissions of a message until its acknowledgement or Reset arrives.
    async fn acknowledgement(
        &self,
        id: u16,
        transmissions: impl Future<Output = Result<(), LinkError>>,
    ) -> Result<Message, LinkError> {
        let mut waiter =
            wait_for(&self.endpoint.acknowledgements, (self.id(), id), self.allowance().cloned());
        tokio::select! {
            biased;
            reply = &mut waiter.message => reply.map_err(|_| LinkError::Silent),
            result = transmissions => result.and(Err(LinkError::Silent)),
        }
    }
}

/// Returns the time to wait after each transmission.
fn backoff(ack_timeout: Duration) -> impl Iterator<Item = Duration> {
    let first = ack_timeout.saturating_add(ack_timeout.mul_f64(rand::random_range(0.0..0.5)));
    std::iter::successors(Some(first), |delay| Some(delay.saturating_mul(2)))
}
