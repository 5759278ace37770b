//! A link to one peer over any transport: confirmable messages with retransmission, and requests with their responses
//! (RFC 7252 4.2, 5.3).

use super::{
    Code, DatagramPath, DatagramSocket, Kind, Message, PskOwner, dtls::DtlsSession, link_error::LinkError,
    proof::VerifiedAddresses, tcp_connection::Connection,
};
use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash, RandomState},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    },
    time::Duration,
};
use tokio::{sync::oneshot, time::timeout};

const ACK_TIMEOUT: Duration = Duration::from_secs(2);
const TRANSMISSIONS: usize = 5;
/// Maximum number of bytes that an outgoing message to an unverified address may use, including retransmissions. The
/// rest of `UNPROVED_BYTES_MAX` is reserved for the response to the request that caused the message.
const UNPROVED_SHARE: usize = 84;
/// A Reset echoes the 16-bit id of a ping, so two pings give a proof that is infeasible to guess.
const PINGS: usize = 2;
const PING_TRANSMISSIONS: usize = 4;
/// A ping is retransmitted sooner than other messages, because libcoap responds to only one ping per 250 ms.
const PING_TIMEOUT: Duration = Duration::from_millis(400);

/// A link to one peer. Cheap to clone.
#[derive(Clone)]
pub struct Link {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) route: Route,
}

#[derive(Clone)]
pub(super) enum Route {
    Udp { socket: DatagramSocket, path: DatagramPath, is_proved: bool },
    Dtls(Arc<DtlsSession>),
    Tcp(Arc<Connection>),
}

/// Identifies a peer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum LinkId {
    Address(SocketAddr),
    Session(u64),
}

/// The local end of all links, with the messages that await a response.
pub(super) struct Endpoint {
    acknowledgements: Waiters<(LinkId, u16)>,
    /// Keyed by token. Over plain UDP the response may come from another port, so the key has no address.
    responses: Waiters<(Option<u64>, Bytes)>,
    /// The next message ids. Peers share these counters, so that no per-peer state is needed.
    ids: Box<[AtomicU16]>,
    pub(super) hasher: RandomState,
    pub(super) proofs: VerifiedAddresses,
}

type Waiters<K> = Mutex<HashMap<K, oneshot::Sender<Message>>>;

/// Removes a waiter on drop.
struct WaiterGuard<'a, K: Hash + Eq>(&'a Waiters<K>, K);

impl<K: Hash + Eq> Drop for WaiterGuard<'_, K> {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}

fn wait_for<K: Hash + Eq + Clone>(
    waiters: &Waiters<K>,
    key: K,
) -> (WaiterGuard<'_, K>, oneshot::Receiver<Message>) {
    let (sender, receiver) = oneshot::channel();
    waiters.lock().insert(key.clone(), sender);
    (WaiterGuard(waiters, key), receiver)
}

fn hand_over<K: Hash + Eq>(waiters: &Waiters<K>, key: &K, message: &Message) -> bool {
    let waiter = waiters.lock().remove(key);
    waiter.is_some_and(|waiter| waiter.send(message.clone()).is_ok())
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
    /// Returns the peer's current address.
    pub fn address(&self) -> SocketAddr {
        match &self.route {
            Route::Udp { path, .. } => path.peer,
            Route::Dtls(session) => session.address(),
            Route::Tcp(connection) => connection.address,
        }
    }

    /// Returns the owner of the key of a DTLS session.
    pub fn owner(&self) -> Option<&PskOwner> {
        match &self.route {
            Route::Dtls(session) => Some(&session.owner),
            Route::Udp { .. } | Route::Tcp(_) => None,
        }
    }

    /// Returns the number of the link's session or connection, or `None` over plain UDP.
    pub fn session(&self) -> Option<u64> {
        match &self.route {
            Route::Udp { .. } => None,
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
            Route::Udp { .. } => false,
            Route::Dtls(session) => session.is_closed(),
            Route::Tcp(connection) => connection.end.is_cancelled(),
        }
    }

    /// Closes the link's session or connection.
    pub fn close(&self) {
        match &self.route {
            Route::Udp { .. } => {}
            Route::Dtls(session) => session.close(),
            Route::Tcp(connection) => connection.end.cancel(),
        }
    }

    /// Sends a confirmable message, and returns its acknowledgement.
    ///
    /// # Errors
    /// [`LinkError`].
    pub async fn confirm(&self, mut message: Message) -> Result<Message, LinkError> {
        if self.is_reliable() {
            return self.send(&message).map(|()| Message::default());
        }
        message.kind = Kind::Confirmable;
        message.id = self.next_id();
        let mut transmissions = TRANSMISSIONS;
        if !self.is_proved() {
            match UNPROVED_SHARE / message.to_datagram().len() {
                0 => drop(self.proved().await?),
                allowed => transmissions = transmissions.min(allowed),
            }
        }
        match self.repeat(&message, ACK_TIMEOUT, transmissions).await? {
            Message { kind: Kind::Reset, .. } => Err(LinkError::Rejected),
            acknowledgement => Ok(acknowledgement),
        }
    }

    /// Sends a request in one message, and returns the response. A request without a token gets a random one.
    ///
    /// # Errors
    /// [`LinkError`].
    pub async fn request(&self, mut request: Message, limit: Duration) -> Result<Message, LinkError> {
        if request.token.is_empty() {
            request.token = rand::random::<[u8; 8]>().to_vec().into();
        }
        let (_guard, mut response) =
            wait_for(&self.endpoint.responses, (self.session(), request.token.clone()));
        let exchange = async {
            // A separate response may overtake the acknowledgement.
            let acknowledgement = tokio::select! {
                biased;
                response = &mut response => {
                    // Only the peer knew the token, so the response verifies its address.
                    self.add_proof();
                    return response.map_err(|_| LinkError::Closed);
                }
                acknowledgement = self.confirm(request) => acknowledgement?,
            };
            if acknowledgement.code == Code::EMPTY {
                return response.await.map_err(|_| LinkError::Closed);
            }
            // Some devices omit the token from an error, and some send such an error right after their response.
            Ok(response.try_recv().unwrap_or(acknowledgement))
        };
        timeout(limit, exchange).await.unwrap_or(Err(LinkError::Silent))
    }

    /// Verifies the peer's address with pings, unless it is already verified. The returned link stays verified.
    ///
    /// # Errors
    /// [`LinkError::Silent`].
    pub async fn proved(&self) -> Result<Link, LinkError> {
        if !self.is_proved() {
            for _ in 0..PINGS {
                self.repeat(
                    &Message::empty(Kind::Confirmable, rand::random()),
                    PING_TIMEOUT,
                    PING_TRANSMISSIONS,
                )
                .await?;
            }
            self.add_proof();
        }
        let mut link = self.clone();
        if let Route::Udp { is_proved, .. } = &mut link.route {
            *is_proved = true;
        }
        Ok(link)
    }

    pub(super) fn is_proved(&self) -> bool {
        match &self.route {
            Route::Udp { path, is_proved, .. } => *is_proved || self.endpoint.proofs.has(path.peer),
            Route::Dtls(_) | Route::Tcp(_) => true,
        }
    }

    pub(super) fn add_proof(&self) {
        if let Route::Udp { path, .. } = &self.route {
            self.endpoint.proofs.add(path.peer);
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
            Route::Tcp(connection) => connection.send(message.to_frame()),
            Route::Udp { .. } | Route::Dtls(_) => self.send_datagram(&message.to_datagram()),
        }
    }

    pub(super) fn send_datagram(&self, datagram: &[u8]) -> Result<(), LinkError> {
        match &self.route {
            Route::Udp { socket, path, .. } => {
                socket.send_or_drop(datagram, *path);
                Ok(())
            }
            Route::Dtls(session) => session.send(datagram),
            Route::Tcp(_) => Ok(()),
        }
    }

    /// Passes an acknowledgement, a Reset or a response to its waiter. Returns false if there is no waiter.
    pub(super) fn match_response(&self, message: &Message) -> bool {
        let Endpoint { acknowledgements, responses, .. } = &*self.endpoint;
        let is_response = message.code.is_response()
            && hand_over(responses, &(self.session(), message.token.clone()), message);
        let is_acknowledgement = matches!(message.kind, Kind::Acknowledgement | Kind::Reset)
            && hand_over(acknowledgements, &(self.id(), message.id), message);
        is_response || is_acknowledgement
    }

    /// Sends a confirmable message with exponential backoff until an acknowledgement or a Reset arrives.
    async fn repeat(
        &self,
        message: &Message,
        first_pause: Duration,
        transmissions: usize,
    ) -> Result<Message, LinkError> {
        let (_guard, mut response) = wait_for(&self.endpoint.acknowledgements, (self.id(), message.id));
        let datagram = message.to_datagram();
        let mut pause = first_pause.mul_f64(rand::random_range(1.0..1.5));
        for _ in 0..transmissions {
            self.send_datagram(&datagram)?;
            if let Ok(response) = timeout(pause, &mut response).await {
                return response.map_err(|_| LinkError::Silent);
            }
            pause *= 2;
        }
        Err(LinkError::Silent)
    }
}
