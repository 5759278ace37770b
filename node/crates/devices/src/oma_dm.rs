//! The OMA DM server. It shares the TR-069 listeners, where the content type distinguishes the protocols.
//!
//! A device's user name is its id (`./DevInfo/DevId`). The server authenticates to the device with the same password.
//! As with TR-069, commands are queued in the tree and marked there before they are sent.
//!
//! Only the first message must be authenticated. The reply specifies a URI with a secret session number for the
//! following messages, so that no other client can continue the session. A device that ignores this URI is identified
//! by its connection, but only if there is no HTTP proxy, which would multiplex many devices over one connection.

use crate::{
    common::{
        additions, changes, commands,
        login::{Authenticated, dm_device},
        now, plain,
        presets::{PresetRound, remove_secrets},
        trace::Trace,
        try_later,
        writer::{DeviceReport, Unstored},
    },
    config,
    server::service::Devices,
};
use banyan_edge_core::presence::{Cause, SESSION_ONLINE_FOR};
use banyan_http::Response;
use banyan_management::{
    common::CommandKind,
    cwmp::SessionPlan,
    dm::{self, NextStep, Request, Scheme, Session, UnsentReason, Work},
    edit::Outcome,
};
use banyan_model::{
    Path, Scl,
    query::{DeviceState, OpenCommand},
};
use banyan_net::{Peer, Source};
use banyan_program::internal::process_in_turn;
use banyan_registry::Protocol;
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header, request::Parts};
use lru::LruCache;
use parking_lot::Mutex;
use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    net::SocketAddr,
    num::NonZeroUsize,
    time::{Duration, Instant},
};
use tracing::{info, warn};

/// Prefix of the OMA DM content types.
const MEDIA_TYPES: &str = "application/vnd.syncml";
/// The server's identifier on devices.
pub(crate) const SERVER_ID: &str = "banyan";
const HMAC: &str = "x-syncml-hmac";
/// Maximum number of open sessions.
const SESSIONS_MAX: usize = 10_000;
/// Maximum number of cached nonces. A device whose nonce was evicted challenges the server again, which costs one
/// message.
const NONCES_MAX: NonZeroUsize = NonZeroUsize::new(100_000).expect("more than 0");
/// Maximum number of consecutive unauthenticated messages. A device needs at most two to learn the nonce, but some
/// retry forever.
const LOGINS_MAX: u32 = 4;
/// Idle time after which a session may be evicted.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// Name of the query parameter that carries the session number.
const NUMBER: &str = "session";

/// The open sessions.
pub(crate) struct DmSessions {
    open: Mutex<OpenSessions>,
    /// The nonces that devices expect next.
    nonces: Mutex<LruCache<String, String>>,
    /// True if there is no HTTP proxy.
    is_direct: bool,
}

impl From<&config::Devices> for DmSessions {
    fn from(settings: &config::Devices) -> DmSessions {
        let nonces = Mutex::new(LruCache::sparse(NONCES_MAX));
        DmSessions { open: Mutex::default(), nonces, is_direct: settings.direct }
    }
}

impl DmSessions {
    /// Returns true if the URI refers to an authenticated session.
    pub(crate) fn has(&self, uri: &Uri) -> bool {
        let Some(Some(number)) = number_in(uri) else { return false };
        self.open.lock().by_number.get(&number).is_some_and(|open| open.authenticated.is_some())
    }
}

/// Returns the session number in a URI; `Some(None)` if it is malformed.
fn number_in(uri: &Uri) -> Option<Option<u64>> {
    let mut pairs = uri.query()?.split('&').filter_map(|pair| pair.split_once('='));
    pairs.find(|(name, _)| *name == NUMBER).map(|(_, number)| u64::from_str_radix(number, 16).ok())
}

#[derive(Default)]
struct OpenSessions {
    by_number: HashMap<u64, OpenSession>,
    /// Session numbers, keyed by the connection of the latest message.
    connections: HashMap<SocketAddr, u64>,
}

impl OpenSessions {
    /// Removes and returns the session of a request. `connection` is set only if it identifies a single device.
    fn take(&mut self, uri: &Uri, connection: Option<SocketAddr>) -> Option<OpenSession> {
        let number = match number_in(uri) {
            Some(number) => number?,
            None => *self.connections.get(&connection?)?,
        };
        self.remove(number)
    }

    /// Returns true if a device continues its session without using the session URI that it was given.
    fn is_lost(&self, request: &Request, connection: SocketAddr) -> bool {
        let latest = self.connections.get(&connection).and_then(|number| self.by_number.get(number));
        let is_open = |open: &&OpenSession| open.is_repeated || open.session.is_logged_in();
        latest.filter(is_open).is_some_and(|open| open.session.precedes(request))
    }

    fn remove(&mut self, number: u64) -> Option<OpenSession> {
        let open = self.by_number.remove(&number)?;
        if self.connections.get(&open.connection) == Some(&number) {
            self.connections.remove(&open.connection);
        }
        Some(open)
    }

    /// Keeps a session for the next message. Returns false if there are too many.
    fn put(&mut self, open: OpenSession) -> bool {
        if self.by_number.len() >= SESSIONS_MAX {
            self.evict_sessions();
        }
        if self.by_number.len() >= SESSIONS_MAX {
            return false;
        }
        self.connections.insert(open.connection, open.number);
        self.by_number.insert(open.number, open);
        true
    }

    /// Evicts idle sessions, all but the newest session of each device, and the older half of the unauthenticated
    /// sessions. This keeps a single device or a client without a password from exhausting the limit. An evicted device
    /// can authenticate again in a new session.
    fn evict_sessions(&mut self) {
        let mut sessions: Vec<&OpenSession> = self.by_number.values().collect();
        sessions.sort_unstable_by_key(|open| Reverse(open.last_used));
        let mut anonymous_left = sessions.iter().filter(|open| open.authenticated.is_none()).count() / 2;
        let mut devices = HashSet::new();
        let mut evicted = Vec::new();
        for open in sessions {
            let stays = if open.authenticated.is_some() {
                devices.insert(&open.device)
            } else {
                let stays = anonymous_left > 0;
                anonymous_left = anonymous_left.saturating_sub(1);
                stays
            };
            if !stays || open.last_used.elapsed() >= IDLE_TIMEOUT {
                evicted.push(open.number);
            }
        }
        for number in evicted {
            self.remove(number);
        }
    }
}

struct OpenSession {
    number: u64,
    connection: SocketAddr,
    session: Session,
    /// The device's id.
    user: String,
    device: Path,
    /// The device's valid passwords; empty for an unknown device.
    passwords: Vec<(String, Authenticated)>,
    /// The credential that the device authenticated with.
    authenticated: Option<Authenticated>,
    /// True if a failed authentication has already been logged and counted.
    is_refused: bool,
    /// True if this session replaced one that the device failed to continue.
    is_repeated: bool,
    /// The device's state in the tree and the work derived from it; `None` until the device has authenticated.
    work: Option<(DeviceState, Work)>,
    /// Reports that have not been passed to `work` yet.
    early_reports: Vec<dm::Report>,
    trace: Trace,
    presets: PresetRound,
    last_used: Instant,
}

/// Returns true if a device has accepted a factory reset.
fn is_reset(outcome: &Outcome, state: &DeviceState) -> bool {
    let Outcome::Ended(end) = outcome else { return false };
    let is_reset = |open: &OpenCommand| {
        open.path.name() == Some(&end.key) && CommandKind::of(&open.cmd_type) == Some(CommandKind::Reset)
    };
    end.fault.is_none() && state.commands.iter().any(is_reset)
}

/// Returns true for an OMA DM message.
pub(crate) fn is_dm(headers: &HeaderMap) -> bool {
    let media_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    media_type.is_some_and(|media_type| media_type.trim().to_ascii_lowercase().starts_with(MEDIA_TYPES))
}

impl Devices {
    /// Responds to an OMA DM message.
    pub(crate) async fn respond_dm(&self, scl: &Scl, head: &Parts, body: &[u8], peer: &Peer) -> Response {
        let text = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
        let media_type = text(header::CONTENT_TYPE.as_str()).unwrap_or_default();
        let read = || Request::read(media_type, text(HMAC), body);
        let request = match process_in_turn(Source::of(peer.address), body.len(), read).await {
            Ok(request) => request,
            Err(error) => return plain(StatusCode::BAD_REQUEST, &error.to_string()),
        };
        let user = request.device();
        let connection = Some(peer.address).filter(|_| self.dm.is_direct);
        let open_session = self.dm.open.lock().take(&head.uri, connection);
        let open_session = open_session.filter(|open| open.session.expects(&request));
        let (mut open, proved, report) = match open_session {
            Some(mut open) => {
                open.connection = peer.address;
                let candidates = if open.authenticated.is_some() { &[][..] } else { &open.passwords };
                let proved = self.proved_password(&user, candidates, &request);
                if let Some((password, _)) = &proved {
                    open.session.set_password(&user, password);
                }
                let report = open.session.receive(request, self.logins.nonces(), now());
                (open, proved, report)
            }
            None => {
                let passwords = match self.logins.passwords(scl, &user, peer.address).await {
                    Ok(passwords) => passwords,
                    Err(response) => return *response,
                };
                let proved = self.proved_password(&user, &passwords, &request);
                let (password, device) = match proved.as_ref().or(passwords.first()) {
                    Some((password, authenticated)) => (password.clone(), authenticated.device.clone()),
                    // An unknown device gets a random password, so that the response does not reveal that it is
                    // unknown.
                    None => (format!("{:032x}", rand::random::<u128>()), Path::default()),
                };
                let account = dm::Account {
                    device_secret: dm::secret(&user, &password),
                    server_id: SERVER_ID.to_owned(),
                    server_password: password,
                    next_nonce: self.dm.nonces.lock().get(&user).cloned().unwrap_or_default(),
                    weakest: if peer.secure || self.logins.accepts_plaintext() {
                        Scheme::Basic
                    } else {
                        Scheme::Md5
                    },
                };
                let is_repeated = self.dm.open.lock().is_lost(&request, peer.address);
                let (session, report) = Session::begin(account, request, self.logins.nonces(), now());
                let number = rand::random();
                let session = session.with_query(&format!("{NUMBER}={number:016x}"));
                let connection = peer.address;
                let last_used = Instant::now();
                let open = OpenSession {
                    number,
                    connection,
                    session,
                    user,
                    device,
                    passwords,
                    authenticated: None,
                    is_refused: false,
                    is_repeated,
                    work: None,
                    early_reports: Vec::new(),
                    trace: Trace::default(),
                    presets: PresetRound::new(Protocol::OmaDm, true),
                    last_used,
                };
                (open, proved, report)
            }
        };
        open.early_reports.push(report);
        if !open.session.is_logged_in() {
            if let Some((times, why)) = open.session.failed_logins() {
                self.note_failed_login(&mut open, why);
                if times >= LOGINS_MAX {
                    return plain(StatusCode::FORBIDDEN, "authentication failed");
                }
            }
            let reply = open.session.reply(Vec::new());
            return self.send_reply(open, reply);
        }
        if let Err(response) = self.check_credential(scl, &mut open, proved.map(|(_, proved)| proved)).await {
            return *response;
        }
        if open.is_repeated {
            // The device would otherwise receive the same commands forever.
            let why = "the device ignores RespURI; set devices.direct if there is no proxy";
            self.note_failed_login(&mut open, why);
            return plain(StatusCode::FORBIDDEN, "send further messages to the address in RespURI");
        }
        match self.next_commands(scl, &mut open).await {
            Ok(commands) => {
                let mut unsent = commands.clone();
                let reply = open.session.reply(commands);
                unsent.retain(|command| reply.unsent.contains(&(command.id, UnsentReason::Later)));
                if let Some((_, work)) = &mut open.work {
                    work.put_back(unsent);
                }
                open.trace.add_received(&dm::shown(media_type, body));
                open.trace.add_sent(&dm::shown(reply.media_type, &reply.body));
                if reply.is_last {
                    let trace = std::mem::take(&mut open.trace).without(open.presets.secrets().as_ref());
                    self.results.report_trace(&open.device, trace).await;
                    self.results.finish_presets(&open.device, &mut open.presets).await;
                    if let Err(unstored) = self.end_dm(scl, &open).await {
                        return unstored.response();
                    }
                    if open.presets.must_repeat {
                        return try_later("the cluster did not respond");
                    }
                }
                self.send_reply(open, reply)
            }
            Err(why) => {
                // Without an acknowledgment, the device reports the result again in its next session.
                warn!(device = %open.device, why, "aborted a device session: the cluster did not respond");
                self.metrics.sessions.unstored.inc();
                plain(StatusCode::SERVICE_UNAVAILABLE, "try again later")
            }
        }
    }

    /// Returns the password that matches a message's credentials.
    fn proved_password(
        &self,
        user: &str,
        passwords: &[(String, Authenticated)],
        request: &Request,
    ) -> Option<(String, Authenticated)> {
        let is_proved =
            |password: &str| request.proves(&dm::secret(user, password), self.logins.nonces(), now());
        passwords.iter().find(|(password, _)| is_proved(password)).cloned()
    }

    /// Checks that the credential of an authenticated device is still valid, and counts the message against its rate
    /// limits. `proved` is the credential in this message, if the device authenticates with it.
    ///
    /// # Errors
    /// Returns the response that closes the session.
    async fn check_credential(
        &self,
        scl: &Scl,
        open: &mut OpenSession,
        proved: Option<Authenticated>,
    ) -> Result<(), Box<Response>> {
        let revoked = || Box::new(plain(StatusCode::FORBIDDEN, "this credential is no longer valid"));
        let is_login = proved.is_some();
        let authenticated = proved.or(open.authenticated.take()).ok_or_else(revoked)?;
        if is_login {
            self.count_device(scl, &open.device)?;
        } else {
            self.wait_for_turn(scl, &open.device).await;
        }
        let is_valid =
            self.logins.is_still_valid(scl, &open.device, &authenticated.proof, open.connection).await?
                && (!is_login || self.logins.admit(&authenticated, open.connection).await?);
        if !is_valid {
            self.record_revoked_session(&open.device);
            return Err(revoked());
        }
        open.authenticated = Some(authenticated);
        Ok(())
    }

    /// Reports a failed authentication to operators. An unknown device has been reported already.
    fn note_failed_login(&self, open: &mut OpenSession, why: &str) {
        if open.device.segments().is_empty() {
            return;
        }
        self.metrics.strangers.add(&dm_device(&open.user), &open.user, open.connection, why);
        if !std::mem::replace(&mut open.is_refused, true) {
            self.metrics.sessions.refused.inc();
            warn!(user = open.user, source = %open.connection, why, "device authentication failed");
            self.guard.presence().record(&open.device, Cause::LoginRejected, why, Some(open.connection));
        }
    }

    /// Processes the device's reports and returns its next commands.
    async fn next_commands(&self, scl: &Scl, open: &mut OpenSession) -> Result<Vec<dm::Command>, String> {
        let (state, work) = match &mut open.work {
            Some(work) => work,
            none => {
                let state = self.client.device(&open.device.child("mgmtObjs"), self.deadline()).await;
                let mut state = state.map_err(|error| error.to_string())?;
                info!(device = %open.device, "OMA DM device authenticated");
                self.guard.presence().contact(&open.device, Protocol::OmaDm, SESSION_ONLINE_FOR);
                self.guard.presence().record(
                    &open.device,
                    Cause::Connected,
                    "OMA DM session",
                    Some(open.connection),
                );
                self.metrics.strangers.remove(&dm_device(&open.user), open.connection);
                open.trace = Trace::take(&mut state.changes);
                let plan = SessionPlan {
                    mapping: self.mapping.clone(),
                    commands: commands::of_session(&state.commands),
                    changes: changes(&state).collect(),
                    additions: additions(&state),
                    objects: state.objects.iter().map(|object| object.original.clone()).collect(),
                    ..SessionPlan::default()
                };
                none.insert((state, Work::new(plan, now())))
            }
        };
        for report in open.early_reports.drain(..) {
            work.take(&report);
        }
        if !open.presets.has_started() && work.is_described() {
            let description = work.objects();
            work.ensure(self.results.start_presets(&open.device, &description, &mut open.presets).await);
            open.presets.commands.extend(self.results.check_firmware(state, &description).await);
            let due = open.presets.commands.drain(..);
            for command in due.filter_map(|command| commands::add(&mut state.commands, command)) {
                banyan_management::internal::add_command(work, command);
            }
        }
        loop {
            let next = match work.next_step() {
                NextStep::Record(key) => {
                    let software = work.software().to_owned();
                    let is_recorded =
                        self.results.record_start(scl, &open.device, state, &software, &key).await;
                    open.presets.must_repeat |= is_recorded.is_none();
                    work.recorded(is_recorded == Some(true))
                }
                next => next,
            };
            let outcomes = open.presets.take_outcomes(work.take_outcomes());
            // Unlike with the other protocols, no later session shows that the device has lost its values.
            if outcomes.iter().any(|outcome| is_reset(outcome, state)) {
                open.presets.discard_results();
                self.results
                    .record_reset(&open.device, Protocol::OmaDm)
                    .await
                    .map_err(|error| error.to_string())?;
            }
            self.results.store_outcomes(scl, &open.device, state, outcomes).await?;
            if let NextStep::Send(commands) = next {
                return Ok(commands);
            }
        }
    }

    /// Stores the data that the device reported.
    async fn end_dm(&self, scl: &Scl, open: &OpenSession) -> Result<(), Unstored> {
        let Some((state, work)) = &open.work else { return Ok(()) };
        // If the device's secrets are unknown, the next session reads the objects again.
        let secrets = open.presets.secrets();
        let parameters = state.objects.iter().filter_map(|object| {
            let mut values = work.parameters_of(&object.original);
            remove_secrets(&mut values, &format!("{}/", object.original), secrets.as_ref()?);
            Some((object.clone(), values))
        });
        let statement = DeviceReport {
            device: open.device.clone(),
            trigger_address: None,
            objects: work.objects(),
            position: work.position(),
            parameters: parameters.filter(|(_, values)| !values.is_empty()).collect(),
            described_software: None,
        };
        self.writer.write(scl.clone(), statement, self.timeout).await
    }

    /// Sends the reply, and keeps the session for the next message.
    fn send_reply(&self, mut open: OpenSession, reply: dm::Reply) -> Response {
        if open.session.is_logged_in() {
            let next_nonce = open.session.next_nonce().to_owned();
            self.dm.nonces.lock().put(open.user.clone(), next_nonce);
        }
        if !reply.is_last {
            open.last_used = Instant::now();
            if !self.dm.open.lock().put(open) {
                self.metrics.sessions.full.inc();
                return plain(StatusCode::SERVICE_UNAVAILABLE, "too many concurrent device sessions");
            }
        }
        let mut response = Response::new(bytes::Bytes::from(reply.body).into());
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(reply.media_type));
        if let Some(hmac) = reply.hmac.and_then(|hmac| HeaderValue::try_from(hmac).ok()) {
            headers.insert(HMAC, hmac);
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::login::SessionCredential;
    use banyan_management::login::Nonces;

    /// Returns a session that is authenticated as this device, or unauthenticated for `None`.
    fn session(number: u64, device: Option<&str>) -> OpenSession {
        let message = "<SyncML><SyncHdr><VerProto>DM/1.2</VerProto><MsgID>1</MsgID><Source><LocURI>a</LocURI></Source>\
            </SyncHdr><SyncBody><Final/></SyncBody></SyncML>";
        let request =
            Request::read("application/vnd.syncml.dm+xml", None, message.as_bytes()).expect("a message");
        let account = dm::Account {
            device_secret: String::new(),
            server_id: SERVER_ID.to_owned(),
            server_password: String::new(),
            next_nonce: String::new(),
            weakest: Scheme::Md5,
        };
        let path = Path::scl_base().child("scls").child(device.unwrap_or("unknown"));
        let authenticated =
            Authenticated { device: path.clone(), proof: SessionCredential::Open, is_new_password: false };
        OpenSession {
            number,
            connection: SocketAddr::from(([192, 0, 2, 1], 1)),
            session: Session::begin(account, request, &Nonces::new(&[0; 32]), 0).0,
            user: "a".to_owned(),
            device: path,
            passwords: Vec::new(),
            authenticated: device.map(|_| authenticated),
            is_refused: false,
            is_repeated: false,
            work: None,
            early_reports: Vec::new(),
            trace: Trace::default(),
            presets: PresetRound::new(Protocol::OmaDm, true),
            last_used: Instant::now(),
        }
    }

    #[test]
    fn one_client_cannot_use_up_the_sessions() {
        for client in [None, Some("busy")] {
            let mut sessions = OpenSessions::default();
            assert!(sessions.put(session(0, Some("other"))));
            for number in 1..=SESSIONS_MAX as u64 {
                assert!(sessions.put(session(number, client)), "{client:?} {number}");
            }
            assert!(sessions.by_number.len() < SESSIONS_MAX && sessions.by_number.contains_key(&0));
        }
    }
}
