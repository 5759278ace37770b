//! Open TR-069 sessions. A session is identified by its cookie or, if the device returns none, by its certificate or
//! credentials.
//!
//! The connection does not identify a device, because a proxy multiplexes many devices over a few connections. It is
//! used only if the operator has declared that there is no proxy (decision 61).

use super::{login::SessionCredential, presets::PresetRound, trace::Trace};
use crate::tr069::reads::Reads;
use banyan_management::{
    common::DeviceId,
    cwmp::{NAMES_MAX, Session},
};
use banyan_model::{Path, query::DeviceState};
use banyan_net::FairPool;
use http::{HeaderMap, header};
use lru::LruCache;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    net::SocketAddr,
    num::NonZeroUsize,
    time::{Duration, Instant},
};

/// Maximum number of open sessions.
const SESSIONS_MAX: usize = 10_000;
/// Maximum number of devices cached between sessions. The least recently seen device is evicted first.
const CACHED_DEVICES_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("more than 0");
/// Idle time after which a session may be evicted.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which a device's description is queried again.
const DESCRIPTION_TTL: Duration = Duration::from_secs(3_600);
const COOKIE: &str = "session";
/// Maximum number of large messages that are read concurrently, 16 of them from one source. Each uses several megabytes.
const LONG_MAX: usize = 22;

/// The open sessions, keyed by the number in their cookie, and the device state that is cached between sessions.
pub(crate) struct Sessions {
    /// True if each device has connections of its own.
    is_direct: bool,
    state: Mutex<State>,
    /// Permits for reading large messages.
    pub(crate) long_messages: FairPool,
}

struct State {
    sessions: HashMap<u64, OpenSession>,
    /// Number of the newest session of each device, and of each connection.
    devices: HashMap<Path, u64>,
    connections: HashMap<SocketAddr, u64>,
    memories: LruCache<Path, CachedDevice>,
}

impl Default for State {
    fn default() -> State {
        State {
            sessions: HashMap::new(),
            devices: HashMap::new(),
            connections: HashMap::new(),
            memories: LruCache::sparse(CACHED_DEVICES_MAX),
        }
    }
}

/// Cached device state that saves requests in the device's next session.
#[derive(Clone, Debug)]
pub(crate) struct CachedDevice {
    /// Time of the device's last description.
    described_at: Option<Instant>,
    /// The software version at that time.
    software: String,
    /// True if the device has been configured to report changes of its address.
    pub(crate) is_notifying: bool,
    /// Maximum number of parameters that the device accepts in one request.
    pub(crate) names_max: usize,
}

/// A session between two requests.
pub(crate) struct OpenSession {
    number: u64,
    /// The device's scl or attachedDevice.
    pub(crate) device: Path,
    pub(crate) proof: SessionCredential,
    connection: SocketAddr,
    pub(crate) session: Session,
    /// The device's state in the tree.
    pub(crate) state: DeviceState,
    /// True if this session queries the device's description.
    pub(crate) describes: bool,
    pub(crate) trace: Trace,
    pub(crate) presets: PresetRound,
    pub(crate) reads: Reads,
    last_used: Instant,
}

/// The initial state of a session.
pub(crate) struct NewSession {
    pub(crate) device: Path,
    pub(crate) proof: SessionCredential,
    pub(crate) session: Session,
    pub(crate) state: DeviceState,
    pub(crate) describes: bool,
    pub(crate) trace: Trace,
    pub(crate) presets: PresetRound,
    pub(crate) reads: Reads,
}

impl Sessions {
    /// `is_direct` means that there is no HTTP proxy, so a connection belongs to one device (`devices.direct`).
    pub(crate) fn new(is_direct: bool) -> Sessions {
        Sessions { is_direct, state: Mutex::default(), long_messages: FairPool::new(LONG_MAX) }
    }

    /// Adds a session and returns its cookie; `None` if there are too many.
    pub(crate) fn begin(&self, new: NewSession, connection: SocketAddr) -> Option<String> {
        let mut state = self.state.lock();
        if state.sessions.len() >= SESSIONS_MAX {
            state.evict_idle();
        }
        if state.sessions.len() >= SESSIONS_MAX {
            return None;
        }
        let number = rand::random();
        let NewSession { device, proof, session, state: device_state, describes, trace, presets, reads } =
            new;
        let last_used = Instant::now();
        state.add(OpenSession {
            number,
            device,
            proof,
            connection,
            session,
            state: device_state,
            describes,
            trace,
            presets,
            reads,
            last_used,
        });
        Some(format!("{COOKIE}={number:016x}; Path=/; HttpOnly"))
    }

    /// Closes the session that a device has abandoned. Returns whether there was one, and the cached device state. If a
    /// request for values was outstanding, it may have been too large, so the batch size is halved.
    pub(crate) fn supersede(&self, device: &Path) -> (bool, Option<CachedDevice>) {
        let mut state = self.state.lock();
        let older = state.devices.get(device).copied().and_then(|older| state.remove(older));
        let is_broken = older.is_some();
        let unanswered = older.and_then(|older| older.session.unanswered());
        if let Some(name_count) = unanswered {
            state.memory(device).names_max = (name_count / 2).max(1);
        }
        (is_broken, state.memories.get(device).cloned())
    }

    /// Removes and returns the session with one of these numbers.
    pub(crate) fn take(&self, numbers: &[u64]) -> Option<OpenSession> {
        let mut state = self.state.lock();
        numbers.iter().find_map(|number| state.remove(*number))
    }

    /// Removes and returns the session of a device.
    pub(crate) fn take_of(&self, device: &Path) -> Option<OpenSession> {
        let mut state = self.state.lock();
        let number = *state.devices.get(device)?;
        state.remove(number)
    }

    /// Removes and returns the latest session on a connection, if connections identify devices.
    pub(crate) fn take_on(&self, connection: SocketAddr) -> Option<OpenSession> {
        let mut state = self.state.lock();
        let number = *state.connections.get(&connection).filter(|_| self.is_direct)?;
        state.remove(number)
    }

    /// Returns true if there is a session with one of these numbers.
    pub(crate) fn has(&self, numbers: &[u64]) -> bool {
        let state = self.state.lock();
        numbers.iter().any(|number| state.sessions.contains_key(number))
    }

    /// Returns the claimed identity of the device that last used a connection. Behind a proxy, the next request may
    /// come from a different device.
    pub(crate) fn latest_on(&self, connection: SocketAddr) -> Option<DeviceId> {
        let state = self.state.lock();
        let session = state.sessions.get(state.connections.get(&connection)?)?;
        Some(session.session.device().clone())
    }

    /// Keeps a session for the next request.
    pub(crate) fn put_back(&self, session: OpenSession) {
        let mut state = self.state.lock();
        // Drop the session if the device has started a newer one in the meantime.
        if !state.devices.contains_key(&session.device) {
            state.add(OpenSession { last_used: Instant::now(), ..session });
        }
    }

    /// Records that a device's description is up to date.
    pub(crate) fn record_description(&self, device: &Path, software: &str) {
        let mut state = self.state.lock();
        let memory = state.memory(device);
        (memory.described_at, memory.software) = (Some(Instant::now()), software.to_owned());
    }

    /// Records that a device has been configured to report changes of its address.
    pub(crate) fn record_notifying(&self, device: &Path) {
        self.state.lock().memory(device).is_notifying = true;
    }

    /// Makes the next session query the description again, because the last one may not reach the tree.
    pub(crate) fn forget_description(&self, device: &Path) {
        if let Some(memory) = self.state.lock().memories.get_mut(device) {
            memory.described_at = None;
        }
    }
}

/// Returns the session numbers in the cookies of a request. Clients and load balancers add their own cookies in any
/// order. Some devices also return the attributes, and some use the RFC 2109 syntax:
/// `$Version="1"; session="..."; $Path="/"`.
pub(crate) fn numbers(headers: &HeaderMap) -> Vec<u64> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|cookies| cookies.to_str().ok());
    let pairs = cookies.flat_map(|cookies| cookies.split([';', ','])).filter_map(|pair| pair.split_once('='));
    let session_cookies = pairs.filter(|(name, _)| name.trim().eq_ignore_ascii_case(COOKIE));
    session_cookies
        .filter_map(|(_, value)| u64::from_str_radix(value.trim().trim_matches('"'), 16).ok())
        .collect()
}

impl CachedDevice {
    /// Returns true if the device's description need not be queried again.
    pub(crate) fn is_fresh(&self, software: Option<&str>) -> bool {
        self.described_at.is_some_and(|described_at| described_at.elapsed() < DESCRIPTION_TTL)
            && software.is_none_or(|software| software == self.software)
    }
}

impl State {
    fn memory(&mut self, device: &Path) -> &mut CachedDevice {
        let new = || CachedDevice {
            described_at: None,
            software: String::new(),
            is_notifying: false,
            names_max: NAMES_MAX,
        };
        self.memories.get_or_insert_mut(device.clone(), new)
    }

    fn add(&mut self, session: OpenSession) {
        self.devices.insert(session.device.clone(), session.number);
        self.connections.insert(session.connection, session.number);
        self.sessions.insert(session.number, session);
    }

    fn remove(&mut self, number: u64) -> Option<OpenSession> {
        let session = self.sessions.remove(&number)?;
        self.devices.remove(&session.device);
        if self.connections.get(&session.connection) == Some(&number) {
            self.connections.remove(&session.connection);
        }
        Some(session)
    }

    fn evict_idle(&mut self) {
        let is_silent = |session: &&OpenSession| session.last_used.elapsed() > IDLE_TIMEOUT;
        let silent: Vec<u64> =
            self.sessions.values().filter(is_silent).map(|session| session.number).collect();
        for number in silent {
            self.remove(number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_management::{
        cwmp::{Envelope, Inform, Message, SessionPlan},
        edit::Change,
    };
    use http::HeaderValue;

    fn device() -> Path {
        Path::scl_base().child("scls").child("a")
    }

    fn new() -> NewSession {
        let inform = Inform::default();
        let message = Message::Inform(inform.clone());
        let envelope = Envelope { id: String::new(), version: '0', message };
        let parameters = (0..32).map(|n| (format!("X.{n}"), String::new())).collect();
        let plan = SessionPlan {
            changes: vec![Change { number: 1, parameters, deleted: None }],
            ..SessionPlan::default()
        };
        let session = Session::begin(&envelope, &inform, plan, 0).0;
        let state = DeviceState::default();
        let trace = Trace::default();
        NewSession {
            device: device(),
            proof: SessionCredential::Open,
            session,
            state,
            describes: false,
            trace,
            presets: PresetRound::new(banyan_registry::Protocol::Tr069, false),
            reads: Reads::default(),
        }
    }

    fn headers(cookies: &[&str]) -> HeaderMap {
        let cookie = |cookie: &&str| (header::COOKIE, HeaderValue::from_str(cookie).expect("a cookie"));
        cookies.iter().map(cookie).collect()
    }

    #[test]
    fn a_session_is_found_by_its_cookie_in_any_position() {
        let sessions = Sessions::new(false);
        let address = SocketAddr::from(([10, 0, 0, 1], 1));
        let whole = sessions.begin(new(), address).expect("room");
        let bare = whole.split(';').next().expect("a pair");
        let quoted = format!("$Version=\"1\"; {}\"; $Path=\"/\"", bare.replace('=', "=\""));
        let [first, last] = [format!("{bare}; SERVERID=e1"), format!("SERVERID=e1; {bare}")];
        let older = format!("session=7; {bare}");
        for cookies in [
            &[whole.as_str()][..],
            &[bare],
            &[&first],
            &[&last],
            &["INGRESSCOOKIE=1700000000.1|2", bare],
            &[&quoted],
            &[&quoted.replace(';', ",")],
            &[&older],
        ] {
            let numbers = numbers(&headers(cookies));
            assert!(sessions.has(&numbers), "{cookies:?}");
            let open = sessions.take(&numbers).unwrap_or_else(|| panic!("{cookies:?}"));
            assert_eq!(open.device, device());
            assert!(sessions.take(&numbers).is_none(), "it is taken");
            sessions.put_back(open);
        }
        for cookies in [&[][..], &["session="], &["SERVERID=e1"], &["mysession=7"]] {
            assert!(numbers(&headers(cookies)).is_empty(), "{cookies:?}");
        }
    }

    #[test]
    fn a_connection_identifies_a_session_only_without_a_proxy() {
        let [here, elsewhere] = [1, 2].map(|port| SocketAddr::from(([10, 0, 0, 1], port)));
        for is_direct in [false, true] {
            let sessions = Sessions::new(is_direct);
            sessions.begin(new(), here).expect("room");
            assert!(sessions.latest_on(here).is_some() && sessions.take_on(elsewhere).is_none());
            assert_eq!(sessions.take_on(here).is_some(), is_direct);
            assert_eq!(sessions.take_of(&device()).is_some(), !is_direct, "its login finds it, too");
        }
    }

    #[test]
    fn the_newest_session_of_a_device_wins() {
        let sessions = Sessions::new(false);
        let address = SocketAddr::from(([10, 0, 0, 1], 1));
        let older = sessions.begin(new(), address).expect("room");
        let open = sessions.take(&numbers(&headers(&[&older]))).expect("open");
        assert!(matches!(sessions.supersede(&device()), (false, None)), "it is taken");
        let newer = sessions.begin(new(), address).expect("room");
        sessions.put_back(open);
        assert!(sessions.take(&numbers(&headers(&[&older]))).is_none());
        assert!(sessions.take(&numbers(&headers(&[&newer]))).is_some());
    }

    #[test]
    fn an_outstanding_request_halves_the_batch_size_of_the_next_session() {
        let sessions = Sessions::new(false);
        let address = SocketAddr::from(([10, 0, 0, 1], 1));
        sessions.record_description(&device(), "1.0");
        let memory = sessions.supersede(&device()).1.expect("known");
        assert!(memory.is_fresh(None) && memory.is_fresh(Some("1.0")) && !memory.is_fresh(Some("1.1")));
        assert_eq!(memory.names_max, NAMES_MAX);

        let mut new = new();
        new.session.step(None);
        let names = (0..32).map(|n| format!("Device.X.{n}")).collect();
        let names = Envelope { id: String::new(), version: '0', message: Message::Names(names) };
        new.session.step(Some(&names));
        sessions.begin(new, address).expect("room");
        let (is_broken, memory) = sessions.supersede(&device());
        assert_eq!((is_broken, memory.expect("known").names_max), (true, 16));
    }

    #[test]
    fn a_full_cache_evicts_only_the_oldest_device() {
        let sessions = Sessions::new(false);
        let device = |number: usize| Path::scl_base().child("scls").child(number.to_string());
        (0..=CACHED_DEVICES_MAX.get()).for_each(|number| sessions.record_notifying(&device(number)));
        assert_eq!([0, 1].map(|number| sessions.supersede(&device(number)).1.is_some()), [false, true]);
    }
}
