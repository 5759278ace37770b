//! The operator's access to the connections of this edge (docs/decisions/0144).
//!
//! The table holds only who each client is. Everything that changes with a packet stays in the connection's task, which
//! reports it on request. `stream` receives the requests, `listing` collects a page, and `traces` and `tracer` record packets.

mod listing;
mod stream;
mod tracer;
mod traces;

pub(super) use stream::serve;
pub(super) use tracer::Masking;

use super::{
    inbox::{Dismissal, Inbox},
    reads::Requester,
};
use banyan_broker::Slots;
use banyan_model::{Path, Scl};
use banyan_proto::v1;
use parking_lot::Mutex;
use std::{collections::BTreeMap, net::SocketAddr, ops::Bound, sync::Arc};
use tokio::sync::oneshot;

/// Number of connections that a search examines while it holds the lock.
const STEP_CONNECTIONS: usize = 1_000;

#[derive(Default)]
pub(super) struct LiveTable {
    /// By serial number.
    connections: Mutex<BTreeMap<u64, Arc<LiveConnection>>>,
    pub(super) traces: traces::Traces,
}

/// The names by which the operator selects a client. Those that it lacks are empty.
pub(super) struct ClientNames {
    pub(super) client_id: Box<str>,
    pub(super) user: Box<str>,
    pub(super) device: Box<str>,
    /// The [`session_hash`], or 0 for a rejected login.
    pub(super) session: u64,
    pub(super) address: SocketAddr,
}

pub(super) struct LiveConnection {
    pub(super) names: ClientNames,
    inbox: Arc<Inbox>,
    /// `None` once the connection has ended. Each of the operator's requests in progress adds at most one.
    commands: Mutex<Option<Vec<Command>>>,
}

/// A request to the task of a connection.
pub(super) enum Command {
    Inspect {
        with_details: bool,
        reply: oneshot::Sender<Inspection>,
    },
    /// A trace has started that selects the client.
    Trace,
}

/// The state of a connection, and the reads that would return the stored part of its backlog.
pub(super) struct Inspection {
    pub(super) client: v1::LiveClient,
    pub(super) requester: Requester,
    pub(super) unread: Vec<(Slots, v1::TopicRead)>,
}

/// Lists a connection until it is dropped.
pub(super) struct LiveEntry {
    table: Arc<LiveTable>,
    serial: u64,
}

struct Selector {
    names: v1::ClientSelector,
    session: Option<u64>,
}

/// Returns the number that stands for a client's session at this edge.
pub(super) fn session_hash(session: &Path) -> u64 {
    xxhash_rust::xxh3::xxh3_64(session.to_string().as_bytes())
}

impl LiveTable {
    pub(super) fn enter(self: &Arc<Self>, serial: u64, connection: &Arc<LiveConnection>) -> LiveEntry {
        self.connections.lock().insert(serial, Arc::clone(connection));
        LiveEntry { table: Arc::clone(self), serial }
    }

    /// Returns the first selected connections after a serial number.
    async fn find(
        &self,
        selector: &Selector,
        mut after: u64,
        limit: usize,
    ) -> Vec<(u64, Arc<LiveConnection>)> {
        let mut found = Vec::new();
        loop {
            let start = after;
            let range = (Bound::Excluded(start), Bound::Unbounded);
            for (serial, connection) in self.connections.lock().range(range).take(STEP_CONNECTIONS) {
                after = *serial;
                found.extend(selector.selects(&connection.names).then(|| (*serial, Arc::clone(connection))));
            }
            if after == start || found.len() >= limit {
                found.truncate(limit);
                return found;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns false if the connection has already ended.
    fn disconnect(&self, serial: u64) -> bool {
        let connection = self.connections.lock().get(&serial).cloned();
        connection.inspect(|connection| connection.inbox.dismiss(Dismissal::ByOperator)).is_some()
    }
}

impl LiveConnection {
    pub(super) fn new(names: ClientNames, inbox: &Arc<Inbox>) -> Arc<LiveConnection> {
        Arc::new(LiveConnection { names, inbox: Arc::clone(inbox), commands: Mutex::new(Some(Vec::new())) })
    }

    pub(super) fn take_commands(&self) -> Vec<Command> {
        self.commands.lock().as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Drops the command if the connection has ended.
    fn send(&self, command: Command) {
        if let Some(commands) = &mut *self.commands.lock() {
            commands.push(command);
        }
        self.inbox.signal_commands();
    }
}

impl Drop for LiveEntry {
    fn drop(&mut self) {
        let connection = self.table.connections.lock().remove(&self.serial);
        if let Some(connection) = connection {
            *connection.commands.lock() = None;
        }
    }
}

impl Selector {
    fn new(names: Option<v1::ClientSelector>, scl: &Scl) -> Selector {
        let names = names.unwrap_or_default();
        Selector { session: scl.local_path(&names.session).as_ref().map(session_hash), names }
    }

    fn selects(&self, client: &ClientNames) -> bool {
        let v1::ClientSelector { client_id, device, session } = &self.names;
        (client_id.is_empty() || **client_id == *client.client_id)
            && (device.is_empty() || **device == *client.device || **device == *client.user)
            && (session.is_empty() || self.session == Some(client.session))
    }
}
