//! CoAP over DTLS 1.2 with pre-shared keys (docs/decisions/0082-coap-is-translated-to-http.md).
//!
//! The listener responds to a ClientHello statelessly, with one short HelloVerifyRequest. A new handshake runs
//! alongside the existing session of its address, and replaces that session on completion (RFC 6347 4.2.8). Because a
//! NAT can change ports, a record from an unknown port is tried against some sessions of the same IP address.

mod handshake;
mod hello;
mod session;

pub(super) use session::DtlsSession;

use super::{
    DatagramPath, DatagramSocket, Link, Server, link::Route, proof::Challenges, psk_owner::PskOwner, udp,
};
use banyan_metrics::Gauge;
use banyan_net::{Rates, Source, mid::PskError};
use banyan_program::clock;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use handshake::{Context, Handshake};
use hello::{ClientHello, Prelude, records};
use lru::LruCache;
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashMap},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    net::UdpSocket,
    sync::mpsc,
    time::{sleep, timeout},
};

/// Maximum number of handshakes in progress. Each uses about 50 KiB.
const HANDSHAKES_MAX: usize = 2_048;
/// Maximum number of datagrams queued for one handshake.
const WAITING_MAX: usize = 8;
/// Handshake timeout. Some radio links need ten seconds for a round trip.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(60);
/// Idle timeout of a session.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2 * 24 * 3_600);
/// The number of sessions against which a record from an unknown port is tried, and how many of their records may have
/// been lost.
const CANDIDATES_MAX: usize = 16;
const LOST_MAX: u64 = 64;
/// When the listener is full, an identity that holds more than `1 / IDENTITY_SHARE` of the sessions loses its own
/// sessions first.
const IDENTITY_SHARE: usize = 4;
/// Interval at which the sessions of expired keys are closed.
const SWEEP_EVERY: Duration = Duration::from_secs(1);

/// The future of a key lookup: the owner, `None` for an unknown identity, or the reason why the lookup failed.
pub type KeyFuture<'a> = BoxFuture<'a, Result<Option<PskOwner>, String>>;

/// The source of a listener's keys.
pub trait PskLookup: Send + Sync + 'static {
    /// Looks up the identity that a peer has presented.
    fn find<'a>(&'a self, identity: &'a [u8], peer: SocketAddr) -> KeyFuture<'a>;

    /// Reports why a handshake failed. `identity` is empty if the peer has not sent one yet.
    fn refused(&self, identity: &[u8], peer: SocketAddr, why: &str);

    /// Reports that a peer has authenticated with its key.
    fn accepted(&self, owner: &PskOwner, peer: SocketAddr) {
        let _ = (owner, peer);
    }

    /// Counts a handshake from a verified address. Returns false if the peer exceeds a rate limit; the peer then gets
    /// no response and retransmits its ClientHello.
    fn admits(&self, peer: SocketAddr) -> bool {
        let _ = peer;
        true
    }
}

/// A DTLS port with its sessions.
pub struct DtlsListener {
    socket: DatagramSocket,
    context: Context,
    keys: Arc<dyn PskLookup>,
    cookies: Challenges,
    /// Per-network rate limits for handshakes, and for searching the session of a record from an unknown port.
    rates: Option<Rates>,
    sessions_max: usize,
    gauge: Gauge,
    /// Counts the calls of [`DtlsListener::close_sessions`].
    revocations: AtomicU64,
    peers: Mutex<Peers>,
}

struct Peers {
    sessions: LruCache<SocketAddr, Arc<DtlsSession>>,
    /// The keys of `sessions`, sorted so that the ports of one IP address are adjacent.
    addresses: BTreeSet<SocketAddr>,
    /// The number of entries in `sessions` for each identity.
    counts: HashMap<Vec<u8>, usize>,
    /// The random value of each ClientHello, and the channel to its handshake task.
    handshakes: HashMap<SocketAddr, (Vec<u8>, mpsc::Sender<Bytes>)>,
}

impl DtlsListener {
    /// Creates a listener. Above `sessions_max`, the longest idle session is closed. `gauge` counts the sessions.
    ///
    /// # Errors
    /// [`PskError`].
    pub fn new(
        socket: Arc<UdpSocket>,
        keys: Arc<dyn PskLookup>,
        sessions_max: usize,
        handshakes_per_second: u32,
        gauge: Gauge,
    ) -> Result<Arc<DtlsListener>, PskError> {
        let peers = Peers {
            sessions: LruCache::unbounded(),
            addresses: BTreeSet::new(),
            counts: HashMap::new(),
            handshakes: HashMap::new(),
        };
        Ok(Arc::new(DtlsListener {
            socket: udp::wrap(socket),
            context: Context::new()?,
            keys,
            cookies: Challenges::new(),
            rates: Rates::new(handshakes_per_second),
            sessions_max,
            gauge,
            revocations: AtomicU64::new(0),
            peers: Mutex::new(peers),
        }))
    }

    /// Receives datagrams until the future is dropped.
    pub async fn serve(self: &Arc<Self>, server: &Arc<Server>) {
        let receiving = udp::receive_all(&self.socket, |datagram, path| self.receive(server, datagram, path));
        tokio::join!(receiving, self.sweep());
    }

    /// Returns the owners of all sessions.
    pub fn owners(&self) -> Vec<PskOwner> {
        self.peers.lock().sessions.iter().map(|(_, session)| session.owner.clone()).collect()
    }

    /// Closes the sessions of the matching owners. Handshakes that already have their key look it up again.
    pub fn close_sessions(&self, is_meant: impl Fn(&PskOwner) -> bool) {
        let peers = self.peers.lock();
        self.revocations.fetch_add(1, Ordering::AcqRel);
        peers
            .sessions
            .iter()
            .filter(|(_, session)| is_meant(&session.owner))
            .for_each(|(_, session)| session.close());
    }

    /// Closes the sessions of expired keys. A device that only observes would otherwise keep receiving notifications.
    async fn sweep(&self) {
        loop {
            sleep(SWEEP_EVERY).await;
            let now_ms = clock::now_ms();
            let mut peers = self.peers.lock();
            let expired = peers.sessions.iter().filter(|(_, session)| session.owner.has_expired(now_ms));
            expired.for_each(|(_, session)| session.close());
            peers.trim(self.sessions_max);
        }
    }

    fn receive(self: &Arc<Self>, server: &Arc<Server>, datagram: Bytes, path: DatagramPath) {
        let source = path.peer;
        let Some(first) = records(&datagram).next() else {
            server.counters.malformed.inc();
            return;
        };
        if let Some(hello) = first.client_hello() {
            return self.handle_client_hello(&hello, datagram.clone(), path);
        }
        let session = {
            let mut peers = self.peers.lock();
            if let Some((_, handshake)) =
                peers.handshakes.get(&source).filter(|_| !first.is_application_data())
            {
                if handshake.try_send(datagram).is_err() {
                    server.counters.dropped.inc();
                }
                return;
            }
            peers.sessions.get(&source).cloned()
        };
        let open = |session: Arc<DtlsSession>| {
            if session.owner.has_expired(clock::now_ms()) {
                session.close();
            }
            let messages = session.open(&datagram, path);
            (!messages.is_empty()).then_some((session, messages))
        };
        let search = || {
            let (address, (session, messages)) = self
                .candidates(source, first.sequence())
                .find_map(|(address, session)| Some((address, open(session)?)))?;
            let mut peers = self.peers.lock();
            peers.remove(address);
            peers.insert(source, Arc::clone(&session));
            Some((session, messages))
        };
        let contents = session.and_then(open).or_else(|| first.is_application_data().then(search)?);
        let Some((session, messages)) = contents else { return };
        for message in messages {
            let link = Link::new(Arc::clone(&server.endpoint), Route::Dtls(Arc::clone(&session)));
            server.receive_datagram(link, message);
        }
    }

    /// Returns the sessions on other ports of the same IP address whose next record could have this sequence number,
    /// most likely first.
    fn candidates(
        &self,
        source: SocketAddr,
        sequence: u64,
    ) -> impl Iterator<Item = (SocketAddr, Arc<DtlsSession>)> {
        let mut candidates = Vec::new();
        if self.admits(source) {
            let peers = self.peers.lock();
            let ports = SocketAddr::new(source.ip(), 0)..=SocketAddr::new(source.ip(), u16::MAX);
            for address in peers.addresses.range(ports).filter(|address| **address != source) {
                let Some(session) = peers.sessions.peek(address) else { continue };
                let lead = session.lead_of(sequence).filter(|lead| *lead <= LOST_MAX);
                candidates
                    .extend(lead.map(|lead| (lead, session.last_heard(), *address, Arc::clone(session))));
            }
        }
        candidates.sort_by_key(|(lead, last_heard, ..)| (*lead, std::cmp::Reverse(*last_heard)));
        candidates.into_iter().take(CANDIDATES_MAX).map(|(.., address, session)| (address, session))
    }

    fn admits(&self, source: SocketAddr) -> bool {
        self.rates.as_ref().is_none_or(|rates| rates.take(Source::of(source).network()).is_ok())
    }

    fn handle_client_hello(self: &Arc<Self>, hello: &ClientHello<'_>, datagram: Bytes, path: DatagramPath) {
        let source = path.peer;
        if !self.cookies.is_right(source, hello.random(), hello.cookie) {
            // Never rate-limited, because some devices do not retransmit their first message.
            let request = hello.verify_request(self.cookies.of(source, hello.random()));
            return self.socket.send_or_drop(&request, path);
        }
        let mut peers = self.peers.lock();
        // A running handshake retransmits its own response.
        let is_running = peers.handshakes.get(&source).is_some_and(|(random, _)| random == hello.random());
        if is_running
            || peers.handshakes.len() >= HANDSHAKES_MAX
            || !self.admits(source)
            || !self.keys.admits(source)
        {
            return;
        }
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        sender.try_send(datagram).expect("a new channel is not full");
        peers.handshakes.insert(source, (hello.random().to_vec(), sender));
        tokio::spawn(Arc::clone(self).run_handshake(path, hello.prelude(), receiver));
    }

    async fn run_handshake(
        self: Arc<Self>,
        path: DatagramPath,
        prelude: Prelude,
        mut datagrams: mpsc::Receiver<Bytes>,
    ) {
        let address = path.peer;
        let handshake = async { Handshake::new(&self, path, prelude)?.finish(&mut datagrams).await };
        let result = timeout(HANDSHAKE_TIMEOUT, handshake)
            .await
            .unwrap_or_else(|_| Err("the handshake timed out".to_owned()));
        drop(datagrams);
        let mut peers = self.peers.lock();
        if peers.handshakes.get(&address).is_some_and(|(_, sender)| sender.is_closed()) {
            peers.handshakes.remove(&address);
        }
        let (stream, owner, revocations) = match result {
            Ok(parts) => parts,
            Err(why) => return tracing::debug!(%address, why, "DTLS handshake failed"),
        };
        let may_be_revoked = revocations != self.revocations.load(Ordering::Acquire);
        let session =
            Arc::new(DtlsSession::new(stream, owner, self.socket.clone(), path, self.gauge.clone()));
        peers.insert(address, Arc::clone(&session));
        peers.trim(self.sessions_max);
        session.flush();
        drop(peers);
        if may_be_revoked {
            session.close();
        } else {
            self.keys.accepted(&session.owner, address);
        }
    }
}

impl Peers {
    fn insert(&mut self, address: SocketAddr, session: Arc<DtlsSession>) {
        self.remove(address).into_iter().for_each(|older| older.discard());
        self.addresses.insert(address);
        *self.counts.entry(session.owner.identity.clone()).or_default() += 1;
        self.sessions.put(address, session);
    }

    fn remove(&mut self, address: SocketAddr) -> Option<Arc<DtlsSession>> {
        self.addresses.remove(&address);
        let session = self.sessions.pop(&address)?;
        match self.counts.get_mut(&session.owner.identity) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.counts.remove(&session.owner.identity),
        }
        Some(session)
    }

    /// Returns the address of the longest idle session among the identities that have more than `share` sessions.
    fn oldest_above(&self, share: usize) -> Option<SocketAddr> {
        // Usually most identities have one session, and nothing has to be searched.
        if self.counts.len() + share > self.sessions.len() {
            return None;
        }
        for (address, session) in self.sessions.iter().rev() {
            if self.counts.get(&session.owner.identity).is_some_and(|count| *count > share) {
                return Some(*address);
            }
        }
        None
    }

    /// Closes the longest idle sessions while there are too many or their idle timeout has expired.
    fn trim(&mut self, sessions_max: usize) {
        while self.sessions.len() > sessions_max
            && let Some(address) = self.oldest_above(sessions_max.div_ceil(IDENTITY_SHARE))
        {
            self.remove(address).into_iter().for_each(|session| session.close());
        }
        while let Some((address, session)) = self.sessions.peek_lru()
            && (self.sessions.len() > sessions_max
                || session.is_closed()
                || session.last_heard().elapsed() > IDLE_TIMEOUT)
        {
            let address = *address;
            self.remove(address).into_iter().for_each(|session| session.close());
        }
    }
}
