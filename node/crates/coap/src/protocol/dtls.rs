//! CoAP over DTLS 1.2 (docs/dtls.md, docs/decisions/0097-store-dtls-sessions.md).
//!
//! The listener responds to a ClientHello statelessly, with one short HelloVerifyRequest (`hello`). A `handshake` runs
//! alongside the existing session of its address (RFC 6347 4.2.8), and authenticates the peer (`login`) even after a
//! `resumption`. The `table` holds each `session`. For a record from an unknown address, a `search` finds the session
//! that can decrypt it, and a new IP address is on `probation` until it is verified.
//!
//! After the handshake, a `channel` protects the records with the exported keys (`cipher`), so that the session can be kept in the
//! cluster's `store`. Its `lease` reserves sequence numbers, which a `renewal` extends and a `retirement` releases. An edge that lacks a
//! session finds it by a `lookup`, and continues it after a `takeover`.

mod channel;
mod cipher;
mod context;
mod datagrams;
mod handshake;
mod hello;
mod lease;
mod link;
mod login;
mod lookup;
mod probation;
#[cfg(test)]
mod record_checks;
mod renewal;
mod resumption;
mod retirement;
mod search;
mod session;
mod store;
mod table;
mod takeover;

pub(crate) use handshake::HandshakeFailure;
pub(crate) use login::{CertificateLookup, CertificateOwner, LoginError};
pub(super) use session::DtlsSession;
pub(crate) use store::SessionStore;

use super::{
    DatagramPath, DatagramSocket, Link, Server, link::Route, proof::Challenges, psk_owner::PskOwner, udp,
};
use banyan_edge_core::metrics::RateLimitedLog;
use banyan_metrics::Gauge;
use banyan_net::{Drain, Rates, Source, mid::PskError, tls::DtlsFiles};
use banyan_program::clock;
use bytes::Bytes;
use channel::Channel;
use context::Context;
use futures_util::future::{BoxFuture, ready};
use handshake::{Completion, Handshake};
use hello::{ClientHello, Prelude, Record, records};
use lease::Lease;
use lookup::{Extent, Lookups};
use parking_lot::Mutex;
use resumption::{SavedSession, SessionCache};
use retirement::{Retired, Retirement};
use search::Searches;
use session::Origin;
use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use table::SessionTable;
use tokio::{
    net::UdpSocket,
    sync::{Semaphore, mpsc},
    time::timeout,
};

/// Maximum number of handshakes in progress. Each uses about 50 KiB.
const HANDSHAKES_MAX: usize = 2_048;
/// Maximum number of datagrams queued for one handshake.
const WAITING_MAX: usize = 16;
/// Handshake timeout. It allows seven transmissions of each flight, with round trips of ten seconds.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(180);
/// Maximum size of all messages that wait for the leases of their sessions.
const HELD_BYTES_MAX: usize = 16 << 20;
/// Interval at which the sessions of expired credentials are closed.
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

    /// Returns false if an owner whose credential is still valid must not resume a session.
    fn may_resume<'a>(&'a self, owner: &'a PskOwner) -> BoxFuture<'a, Result<bool, String>> {
        let _ = owner;
        Box::pin(ready(Ok(true)))
    }

    /// Counts a handshake from a verified address. Returns false if the peer exceeds a rate limit; the peer then gets
    /// no response and retransmits its ClientHello.
    fn admits(&self, peer: SocketAddr) -> bool {
        let _ = peer;
        true
    }
}

banyan_metrics::counters! {
    /// DTLS handshakes, address changes and stored sessions.
    pub(crate) struct DtlsCounters {
        /// Completed full handshakes.
        established = "established",
        /// Completed abbreviated handshakes.
        resumed = "resumed",
        /// Sessions that continued at another port or IP address.
        moved = "moved",
        /// Records that no session could decrypt.
        unmatched = "unmatched",
        /// Records that were dropped because of a limit, or because their lease was not renewed.
        dropped = "dropped",
        /// Stored sessions that this edge has taken over.
        recovered = "recovered",
        /// Sessions that this edge has left to the cluster.
        released = "released",
        /// Sessions that were closed at `coap.sessions_max`, because they are not stored.
        evicted = "evicted",
        /// Messages that were dropped because an earlier holder of their session may have accepted them.
        skipped = "skipped",
        /// Records of stored sessions whose credentials are no longer valid.
        rejected = "rejected",
        /// Failed reads and changes of stored sessions.
        store_failed = "store_failed",
    }
}

/// The settings of a listener.
pub(crate) struct DtlsOptions {
    pub(crate) sessions_max: usize,
    pub(crate) handshakes_per_second: u32,
    pub(crate) gauge: Gauge,
    pub(crate) counters: Arc<DtlsCounters>,
    /// `None` if the listener accepts only pre-shared keys.
    pub(crate) certificates: Option<(DtlsFiles, Box<dyn CertificateLookup>)>,
    pub(crate) on_failure: FailureObserver,
    /// `None` if sessions end with the listener.
    pub(crate) store: Option<SessionStore>,
    pub(crate) drain: Drain,
}

/// Receives the identity and the address of each rejected peer, with the cause that [`PskLookup::refused`] gets only as text.
type FailureObserver = Box<dyn Fn(&[u8], SocketAddr, HandshakeFailure<'_>) + Send + Sync>;

/// A DTLS port with its sessions.
pub struct DtlsListener {
    socket: DatagramSocket,
    context: Context,
    keys: Arc<dyn PskLookup>,
    options: DtlsOptions,
    cookies: Challenges,
    /// Per-network rate limits for handshakes.
    rates: Option<Rates>,
    /// Counts the calls of [`DtlsListener::close_sessions`].
    revocations: AtomicU64,
    /// Locked before `sessions`.
    handshakes: Mutex<HashMap<SocketAddr, HandshakeHandle>>,
    sessions: Mutex<SessionTable>,
    cache: SessionCache,
    searches: Searches,
    /// One for each [`Extent`].
    lookups: [Lookups; 2],
    held_bytes: Arc<Semaphore>,
    /// The changes for sessions that have left the table. Locked after `sessions`.
    retired: Mutex<Vec<Retired>>,
    log: RateLimitedLog,
}

/// Sessions that accept and send no message while this exists.
pub(crate) struct Suspension(Vec<Arc<DtlsSession>>);

impl Drop for Suspension {
    fn drop(&mut self) {
        self.0.iter().for_each(|session| session.resume());
    }
}

struct HandshakeHandle {
    client_random: Vec<u8>,
    may_resume: bool,
    datagrams: mpsc::Sender<Bytes>,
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
        let options = DtlsOptions {
            sessions_max,
            handshakes_per_second,
            gauge,
            counters: Arc::default(),
            certificates: None,
            on_failure: Box::new(|_, _, _| ()),
            store: None,
            drain: Drain::default(),
        };
        DtlsListener::with_options(socket, keys, options)
    }

    pub(crate) fn with_options(
        socket: Arc<UdpSocket>,
        keys: Arc<dyn PskLookup>,
        options: DtlsOptions,
    ) -> Result<Arc<DtlsListener>, PskError> {
        Ok(Arc::new(DtlsListener {
            socket: udp::wrap(socket),
            context: Context::new()?,
            keys,
            cookies: Challenges::new(),
            rates: Rates::new(options.handshakes_per_second),
            revocations: AtomicU64::new(0),
            handshakes: Mutex::default(),
            sessions: Mutex::new(SessionTable::new(options.sessions_max)),
            cache: SessionCache::new(options.sessions_max),
            searches: Searches::default(),
            lookups: Default::default(),
            held_bytes: Arc::new(Semaphore::new(HELD_BYTES_MAX)),
            retired: Mutex::default(),
            log: RateLimitedLog::default(),
            options,
        }))
    }

    /// Receives datagrams until the future is dropped.
    pub async fn serve(self: &Arc<Self>, server: &Arc<Server>) {
        let receiving = udp::receive_all(&self.socket, |datagram, path| self.receive(server, datagram, path));
        tokio::join!(
            receiving,
            self.run_searches(server),
            self.run_lookups(server, Extent::Port),
            self.run_lookups(server, Extent::Address),
            self.sweep(server),
            self.follow_retirements(),
            self.follow_certificate_files()
        );
    }

    /// Returns the owners of all sessions.
    pub fn owners(&self) -> Vec<PskOwner> {
        self.matching_owners(|_| true).into_iter().map(Arc::unwrap_or_clone).collect()
    }

    pub(crate) fn matching_owners(&self, is_meant: impl Fn(&PskOwner) -> bool) -> Vec<Arc<PskOwner>> {
        self.sessions
            .lock()
            .iter()
            .map(|session| &session.owner)
            .filter(|owner| is_meant(owner))
            .cloned()
            .collect()
    }

    /// Closes the sessions of the matching owners. Handshakes that already have their key look it up again.
    pub fn close_sessions(&self, is_meant: impl Fn(&PskOwner) -> bool) {
        let sessions = self.sessions.lock();
        self.revocations.fetch_add(1, Ordering::AcqRel);
        sessions.iter().filter(|session| is_meant(&session.owner)).for_each(|session| session.close());
    }

    /// Returns true if there are more revocations than `count`, and updates that.
    fn has_revoked_since(&self, count: &mut u64) -> bool {
        let current = self.revocations.load(Ordering::Acquire);
        std::mem::replace(count, current) != current
    }

    /// Stops the sessions of the matching owners until the result is dropped.
    pub(crate) fn suspend_sessions(&self, is_meant: impl Fn(&PskOwner) -> bool) -> Suspension {
        let sessions = self.sessions.lock();
        let meant = sessions.iter().filter(|session| is_meant(&session.owner));
        Suspension(meant.inspect(|session| session.suspend()).cloned().collect())
    }

    fn receive(self: &Arc<Self>, server: &Arc<Server>, datagram: Bytes, path: DatagramPath) {
        let Some(first) = records(&datagram).next() else {
            server.counters.malformed.inc();
            return;
        };
        if let Some(hello) = first.client_hello() {
            return self.handle_client_hello(server, &hello, datagram.clone(), path);
        }
        let to_session = || self.deliver_by_address(server, &datagram, path);
        let to_handshake = || self.pass_to_handshake(server, first, &datagram, path);
        if !first.is_application_data() {
            if !to_handshake() {
                to_session();
            }
        } else if !to_session() && !to_handshake() {
            self.start_search(server, first, &datagram, path);
        }
    }

    /// Returns false unless the datagram belongs to a handshake of its source.
    fn pass_to_handshake(
        &self,
        server: &Server,
        first: Record<'_>,
        datagram: &Bytes,
        path: DatagramPath,
    ) -> bool {
        let handshakes = self.handshakes.lock();
        let Some(handshake) = handshakes.get(&path.peer) else { return false };
        // The client has the last flight of an abbreviated handshake, so it sends data without waiting.
        let is_early_data = handshake.may_resume && first.sequence() <= WAITING_MAX as u64;
        if first.is_application_data() && !is_early_data {
            return false;
        }
        if handshake.datagrams.try_send(datagram.clone()).is_err() {
            server.counters.dropped.inc();
        }
        true
    }

    fn deliver_by_address(
        self: &Arc<Self>,
        server: &Arc<Server>,
        datagram: &Bytes,
        path: DatagramPath,
    ) -> bool {
        let session = self.sessions.lock().at(path.peer).cloned();
        session.is_some_and(|session| self.deliver(server, &session, datagram, path))
    }

    /// Passes the messages of a datagram to the server. Returns false if the session cannot decrypt any.
    fn deliver(
        self: &Arc<Self>,
        server: &Arc<Server>,
        session: &Arc<DtlsSession>,
        datagram: &Bytes,
        path: DatagramPath,
    ) -> bool {
        let Some(received) = session.open(datagram, path, &self.held_bytes) else { return false };
        let now_ms = clock::now_ms();
        if session.has_lapsed(now_ms) {
            session.close();
            return true;
        }
        self.sessions.lock().refresh(session);
        received.messages.into_iter().for_each(|message| self.pass_on(server, session, message));
        self.options.counters.dropped.inc_by(received.dropped);
        if received.skipped > 0 {
            self.options.counters.skipped.inc_by(received.skipped);
            renewal::skip_reserved(session);
        }
        self.renew_if_due(server, session, now_ms);
        true
    }

    fn pass_on(&self, server: &Arc<Server>, session: &Arc<DtlsSession>, message: Bytes) {
        server.receive_datagram(
            Link::new(Arc::clone(&server.endpoint), Route::Dtls(Arc::clone(session))),
            message,
        );
    }

    fn add_session(
        &self,
        sessions: &mut SessionTable,
        origin: Origin,
        path: DatagramPath,
    ) -> Arc<DtlsSession> {
        let session =
            Arc::new(DtlsSession::new(origin, self.socket.clone(), path, self.options.gauge.clone()));
        sessions.insert(Arc::clone(&session)).inspect(|evicted| self.retire(evicted, Retirement::Evicted));
        session
    }

    fn handle_client_hello(
        self: &Arc<Self>,
        server: &Arc<Server>,
        hello: &ClientHello<'_>,
        datagram: Bytes,
        path: DatagramPath,
    ) {
        let source = path.peer;
        let mut handshakes = self.handshakes.lock();
        // A running handshake retransmits its own response, and a delayed copy must not restart a completed one.
        if handshakes.get(&source).is_some_and(|handshake| handshake.client_random == hello.random())
            || self.sessions.lock().at(source).is_some_and(|session| session.is_result_of(hello.random()))
        {
            return;
        }
        if !self.cookies.is_right(source, hello.random(), hello.cookie) {
            // Never rate-limited, because some devices do not retransmit their first message.
            let request = hello.verify_request(self.cookies.of(source, hello.random()));
            return self.socket.send_or_drop(&request, path);
        }
        if handshakes.len() >= HANDSHAKES_MAX
            || self.rates.as_ref().is_some_and(|rates| rates.take(Source::of(source).network()).is_err())
            || !self.keys.admits(source)
        {
            return;
        }
        let saved = self.cache.get(hello.session_id());
        let (datagrams, receiver) = mpsc::channel(WAITING_MAX);
        datagrams.try_send(datagram).expect("a new channel is not full");
        let client_random = hello.random().to_vec();
        handshakes.insert(source, HandshakeHandle { client_random, may_resume: saved.is_some(), datagrams });
        tokio::spawn(Arc::clone(self).run_handshake(
            Arc::clone(server),
            path,
            hello.prelude(),
            saved,
            receiver,
        ));
    }

    async fn run_handshake(
        self: Arc<Self>,
        server: Arc<Server>,
        path: DatagramPath,
        prelude: Prelude,
        saved: Option<SavedSession>,
        mut datagrams: mpsc::Receiver<Bytes>,
    ) {
        let address = path.peer;
        let handshake = async {
            let completion =
                Handshake::start(&self, path, prelude, saved).await?.finish(&mut datagrams).await?;
            self.establish(completion, path, &mut datagrams).await
        };
        let result = timeout(HANDSHAKE_TIMEOUT, handshake)
            .await
            .unwrap_or_else(|_| Err("the handshake timed out".to_owned()));
        let (session, early_data) = match result {
            Ok(established) => established,
            Err(why) => {
                end_handshake(&mut self.handshakes.lock(), address, &mut datagrams);
                return tracing::debug!(%address, why, "DTLS handshake failed");
            }
        };
        self.renew_if_due(&server, &session, clock::now_ms());
        session.flush();
        let counters = &self.options.counters;
        let counter = if session.is_resumed { &counters.resumed } else { &counters.established };
        counter.inc();
        self.keys.accepted(&session.owner, address);
        for datagram in early_data.into_iter().chain(std::iter::from_fn(|| datagrams.try_recv().ok())) {
            self.deliver(&server, &session, &datagram, path);
        }
    }

    /// Replaces a completed handshake with its session, and returns that with the early data. The revocation of any device
    /// since the lookup of the credential requires another lookup.
    async fn establish(
        &self,
        completion: Completion,
        path: DatagramPath,
        datagrams: &mut mpsc::Receiver<Bytes>,
    ) -> Result<(Arc<DtlsSession>, Vec<Bytes>), String> {
        let Completion { stream, mut login, mut revocations, early_data } = completion;
        loop {
            {
                // The first lock makes every datagram reach either the channel or the new session. The second makes every
                // revocation either count here or find the session.
                let mut handshakes = self.handshakes.lock();
                let mut sessions = self.sessions.lock();
                if !self.has_revoked_since(&mut revocations) {
                    end_handshake(&mut handshakes, path.peer, datagrams);
                    let number = rand::random();
                    let predecessor = self.cache.put(&stream, &login, number);
                    for older in sessions.replace(&login.owner.identity, path.peer, predecessor) {
                        older.discard();
                        self.retire(&older, Retirement::Ended);
                    }
                    let mut client_random = [0; 32];
                    stream.ssl().client_random(&mut client_random);
                    let origin = Origin {
                        number,
                        login,
                        is_resumed: stream.ssl().session_reused(),
                        channel: Channel::after_handshake(stream),
                        lease: Lease::new(clock::now_ms()),
                        sequence: 0,
                        client_random: Some(client_random),
                    };
                    return Ok((self.add_session(&mut sessions, origin, path), early_data));
                }
            }
            let renewed = self.renew_login(&login, path.peer).await;
            login = renewed.map_err(|(LoginError::Rejected(why) | LoginError::Unavailable(why))| why)?;
        }
    }
}

/// Removes a handshake, unless a newer one has taken its address.
fn end_handshake(
    handshakes: &mut HashMap<SocketAddr, HandshakeHandle>,
    address: SocketAddr,
    datagrams: &mut mpsc::Receiver<Bytes>,
) {
    datagrams.close();
    if handshakes.get(&address).is_some_and(|handshake| handshake.datagrams.is_closed()) {
        handshakes.remove(&address);
    }
}
