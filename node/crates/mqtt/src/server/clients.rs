//! Clients that are connected here, by entity and client id. A client has one connection: a new one takes the place of the
//! old one, whose will comes before the new one is let in.

use crate::metrics::MqttMetrics;
use banyan_program::backoff::doubled;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    future::pending,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Connections that last less are a sign of two devices with the same id, which throw each other out.
const SHORT: Duration = Duration::from_secs(60);
/// Pauses before a further connection takes the place of a short one, so that both devices get something through. Clients
/// wait 15 s for an answer.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// Time for an old connection to store its last messages.
const END_WITHIN: Duration = Duration::from_secs(5);

/// Entity and client id.
pub(super) type ClientKey = (String, String);

/// The connected clients.
pub(super) struct Clients {
    state: Mutex<State>,
    metrics: Arc<MqttMetrics>,
}

#[derive(Default)]
struct State {
    connections: HashMap<ClientKey, Entry>,
    next: u64,
}

struct Entry {
    number: u64,
    address: SocketAddr,
    since: Instant,
    /// False once the client has left, while its last messages are being stored.
    is_present: bool,
    /// Number of short connections that were thrown out one after the other.
    conflicts: u32,
    dismissal: watch::Sender<Option<Dismissal>>,
    ended: CancellationToken,
}

/// Reason why a connection must end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Dismissal {
    /// The client has connected anew. `is_clean`: with a new session.
    Replaced { is_clean: bool },
    /// The client has connected at another edge, and goes on with its session there.
    Elsewhere,
}

/// Place of a connected client, which is free once this is dropped.
pub(super) struct Seat {
    clients: Arc<Clients>,
    key: ClientKey,
    number: u64,
    dismissal: watch::Receiver<Option<Dismissal>>,
    ended: CancellationToken,
}

impl Clients {
    pub(super) fn new(metrics: Arc<MqttMetrics>) -> Clients {
        Clients { state: Mutex::default(), metrics }
    }

    /// Gives a client its place, once an older connection of it has ended.
    pub(super) async fn enter(self: &Arc<Self>, key: ClientKey, address: SocketAddr, is_clean: bool) -> Seat {
        if let Some((rival, conflicts)) = self.rival(&key) {
            let why = format!("the client id connects again and again, also from {}", rival.ip());
            self.metrics.refusals.add(&key.0, &key.1, address, "", &why);
            sleep(doubled(PAUSE_FIRST, PAUSE_MAX, conflicts)).await;
        }
        let (seat, older) = self.sit(key, address);
        if let Some(older) = older {
            older.dismissal.send_replace(Some(Dismissal::Replaced { is_clean }));
            // A message that the cluster does not take now must not keep the client out.
            let _ = timeout(END_WITHIN, older.ended.cancelled()).await;
        }
        seat
    }

    /// Returns the address of a connection that has thrown others out shortly before, and how many those were.
    fn rival(&self, key: &ClientKey) -> Option<(SocketAddr, u32)> {
        let state = self.state.lock();
        let entry = state.connections.get(key)?;
        (entry.conflicts > 0 && entry.is_in_conflict()).then_some((entry.address, entry.conflicts))
    }

    /// Takes a place. Returns the connection that had it.
    fn sit(self: &Arc<Self>, key: ClientKey, address: SocketAddr) -> (Seat, Option<Entry>) {
        let (dismissal, dismissed) = watch::channel(None);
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
            dismissal,
            ended: ended.clone(),
        };
        state.connections.insert(key.clone(), entry);
        drop(state);
        (Seat { clients: Arc::clone(self), key, number, dismissal: dismissed, ended }, older)
    }
}

impl Entry {
    /// True if a further connection of the client throws this one out soon after it began.
    fn is_in_conflict(&self) -> bool {
        self.is_present && self.since.elapsed() < SHORT
    }
}

impl Seat {
    /// The client has left: its next connection is no conflict.
    pub(super) fn leave(&self) {
        let mut state = self.clients.state.lock();
        if let Some(entry) = state.connections.get_mut(&self.key).filter(|entry| entry.number == self.number)
        {
            entry.is_present = false;
        }
    }

    /// Resolves when the connection must end.
    pub(super) async fn dismissed(&mut self) -> Dismissal {
        match self.dismissal.wait_for(Option::is_some).await.map(|dismissal| *dismissal) {
            Ok(Some(dismissal)) => dismissal,
            // Only another connection of the client drops the sender, after it has told the reason.
            _ => pending().await,
        }
    }

    pub(super) fn key(&self) -> &ClientKey {
        &self.key
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut state = self.clients.state.lock();
        if state.connections.get(&self.key).is_some_and(|entry| entry.number == self.number) {
            state.connections.remove(&self.key);
        }
        drop(state);
        self.ended.cancel();
    }
}
