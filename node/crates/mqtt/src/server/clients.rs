//! The clients that are connected to this edge, by the path of their sessions. A new connection waits for the previous one
//! to end, which spares the cluster a takeover, and devices that share a client id are reported.

use super::{
    batcher::Origin,
    inbox::{Dismissal, Inbox},
};
use crate::metrics::MqttMetrics;
use banyan_model::Path;
use banyan_program::backoff::doubled;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// A connection that is replaced sooner suggests two devices with the same client id, which disconnect each other.
const CONFLICT_WINDOW: Duration = Duration::from_secs(60);
/// Backoff before a new connection replaces a short-lived one, so that both devices get some messages through. Clients
/// wait 15 s for the CONNACK.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(8);
/// Time for an old connection to store its last messages.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The connected clients.
pub(super) struct Clients {
    state: Mutex<State>,
    metrics: Arc<MqttMetrics>,
}

#[derive(Default)]
struct State {
    connections: HashMap<Path, Entry>,
    next: u64,
}

struct Entry {
    number: u64,
    address: SocketAddr,
    since: Instant,
    /// False once the client has disconnected, while its last messages are being stored.
    is_present: bool,
    /// The number of consecutive short-lived connections that were replaced.
    conflicts: u32,
    inbox: Arc<Inbox>,
    ended: CancellationToken,
}

/// The registration of a connected client, which is removed on drop.
pub(super) struct ClientRegistration {
    clients: Arc<Clients>,
    key: Path,
    number: u64,
    ended: CancellationToken,
}

impl Clients {
    pub(super) fn new(metrics: Arc<MqttMetrics>) -> Clients {
        Clients { state: Mutex::default(), metrics }
    }

    pub(super) fn count(&self) -> usize {
        self.state.lock().connections.len()
    }

    /// Registers a client, and waits for its previous connection to close.
    pub(super) async fn enter(
        self: &Arc<Self>,
        key: Path,
        origin: &Origin,
        inbox: &Arc<Inbox>,
    ) -> ClientRegistration {
        if let Some((rival, conflicts)) = self.rival(&key) {
            let why = format!(
                "the client id keeps reconnecting, also from {}; use a unique id for each device",
                rival.ip()
            );
            self.metrics.report(origin, "", &why);
            sleep(doubled(BACKOFF_MIN, BACKOFF_MAX, conflicts)).await;
        }
        let (registration, older) = self.register(key, origin.address, inbox);
        if let Some(older) = older {
            older.inbox.dismiss(Dismissal::TakenOver);
            // A message that the cluster cannot store now must not block the new connection.
            let _ = timeout(CLOSE_TIMEOUT, older.ended.cancelled()).await;
        }
        registration
    }

    /// If the current connection has recently replaced others, returns its address and the number of conflicts.
    fn rival(&self, key: &Path) -> Option<(SocketAddr, u32)> {
        let state = self.state.lock();
        let entry = state.connections.get(key)?;
        (entry.conflicts > 0 && entry.is_in_conflict()).then_some((entry.address, entry.conflicts))
    }

    /// Registers a connection, and returns the entry that it replaces.
    fn register(
        self: &Arc<Self>,
        key: Path,
        address: SocketAddr,
        inbox: &Arc<Inbox>,
    ) -> (ClientRegistration, Option<Entry>) {
        let ended = CancellationToken::new();
        let mut state = self.state.lock();
        let number = state.next;
        state.next += 1;
        let older = state.connections.remove(&key);
        let rival = older.as_ref().filter(|older| older.is_in_conflict());
        let entry = Entry {
            number,
            address,
            since: Instant::now(),
            is_present: true,
            conflicts: rival.map_or(0, |rival| rival.conflicts + 1),
            inbox: Arc::clone(inbox),
            ended: ended.clone(),
        };
        state.connections.insert(key.clone(), entry);
        drop(state);
        (ClientRegistration { clients: Arc::clone(self), key, number, ended }, older)
    }
}

impl Entry {
    /// Returns true if a new connection of the client would replace this one soon after it started.
    fn is_in_conflict(&self) -> bool {
        self.is_present && self.since.elapsed() < CONFLICT_WINDOW
    }
}

impl ClientRegistration {
    /// Records that the client has disconnected, so that its next connection is not a conflict.
    pub(super) fn leave(&self) {
        let mut state = self.clients.state.lock();
        if let Some(entry) = state.connections.get_mut(&self.key).filter(|entry| entry.number == self.number)
        {
            entry.is_present = false;
        }
    }
}

impl Drop for ClientRegistration {
    fn drop(&mut self) {
        let mut state = self.clients.state.lock();
        if state.connections.get(&self.key).is_some_and(|entry| entry.number == self.number) {
            state.connections.remove(&self.key);
        }
        drop(state);
        self.ended.cancel();
    }
}
