//! The broker's stored records: their keys, and the reads that a leader needs.
//!
//! | path | suffix | record |
//! | --- | --- | --- |
//! | session | `c` | `MqttClientRecord` |
//! | session | `p` | `MqttProgress` |
//! | session | `f`, digest of the filter | `MqttSubscription` |
//! | container of sessions | `g`, digest of the name | `MqttGroupRecord` |
//! | container of sessions | `m`, digest of the name, session's name | a member of the group |
//! | subtree | `w`, digest of the session | `MqttWriterRecord` |
//! | subtree | `n`, hash of a member | `MqttReserveRecord` |
//! | container | `t` | the time of the timer that removes the container if it is unused |
//! | container | `u` | `MqttQueueRecord` |
//! | container | `q`, sequence number | a message in the queue |
//!
//! Deleting a resource deletes the records at and below its path. Two indexes belong to the shard: the timers by time,
//! and the connections by edge. Their entries may outlive the records, and are removed when they are used.

use banyan_model::{
    Path, Timestamp, TreeView,
    apply::{Change, Effect},
    key::{Key, Range},
    path::Slot,
    record::Record,
};
use banyan_proto::{internal::records::decode, v1};
use bytes::Bytes;
use std::ops::ControlFlow;
use xxhash_rust::xxh3::xxh3_128;

pub(crate) use banyan_proto::internal::records::{encode, get, scan};

pub(crate) const CLIENT: &[u8] = b"c";
pub(crate) const PROGRESS: &[u8] = b"p";
pub(crate) const SUBSCRIPTION: &[u8] = b"f";
pub(crate) const GROUP: &[u8] = b"g";
pub(crate) const MEMBER: &[u8] = b"m";
pub(crate) const WRITER: &[u8] = b"w";
pub(crate) const QUEUE: &[u8] = b"u";
pub(crate) const QUEUED: &[u8] = b"q";
pub(crate) const RESERVE: &[u8] = b"n";
/// The suffix of the timer of [`crate::remote_copies`].
pub(crate) const COPIES: &[u8] = b"a";

/// The name of the container that holds the sessions of an entity.
pub const SESSIONS: &str = "$mqtt";

pub(crate) const TIMERS: u8 = b't';
const CONNECTIONS: u8 = b'e';
pub(crate) const COPIES_INDEX: u8 = b'a';

pub(crate) fn digest(text: &str) -> [u8; 16] {
    xxh3_128(text.as_bytes()).to_be_bytes()
}

pub(crate) fn timer_key(timer: &v1::MqttTimer, path: &Path) -> Key {
    let suffix = Key::broker(path, &timer.suffix).bytes;
    Key::broker_index(TIMERS, timer.at_ms.max(0).cast_unsigned(), path.slot(), &suffix)
}

pub(crate) fn connection_key(id: v1::MqttConnectionId, session: &Path) -> Key {
    Key::broker_index(CONNECTIONS, id.edge, session.slot(), &id.serial.to_be_bytes())
}

pub(crate) fn reserve_suffix(member: u64) -> Bytes {
    suffix(RESERVE, &member.to_be_bytes())
}

pub(crate) fn number<V: TreeView>(view: &V, key: &Key) -> Result<Option<u64>, V::Error> {
    match view.get(key)? {
        Some(Record::Pointer(number)) => Ok(Some(number)),
        Some(_) => Err(view.corrupt(&key.bytes)),
        None => Ok(None),
    }
}

/// Returns the number of resources that count against a subtree's quota.
pub(crate) fn resources<V: TreeView>(view: &V, subtree: &Path) -> Result<u64, V::Error> {
    Ok(number(view, &Key::resources(&subtree.subtree()))?.unwrap_or(0))
}

/// Returns the state of the client with this session.
///
/// # Errors
/// The state cannot be read.
pub fn client<V: TreeView>(view: &V, session: &Path) -> Result<Option<v1::MqttClientRecord>, V::Error> {
    get(view, &Key::broker(session, CLIENT))
}

/// Returns true if a QoS 2 message is stored already and its packet ID is not released yet.
///
/// # Errors
/// The state cannot be read.
pub fn is_duplicate<V: TreeView>(
    view: &V,
    subtree: &Path,
    publish: &v1::MqttPublish,
) -> Result<bool, V::Error> {
    let Some(writer) = publish.writer.as_ref().filter(|_| publish.packet_id != 0) else { return Ok(false) };
    let record: Option<v1::MqttWriterRecord> =
        get(view, &Key::broker(subtree, &suffix(WRITER, &writer.client)))?;
    Ok(record.is_some_and(|record| {
        writer.session <= record.session && record.packet_ids.contains(&publish.packet_id)
    }))
}

/// Visits the timers in the order of their times, until `visit` breaks.
///
/// # Errors
/// The state cannot be read.
pub fn timers<V: TreeView>(
    view: &V,
    mut visit: impl FnMut(v1::MqttTimer) -> ControlFlow<()>,
) -> Result<(), V::Error> {
    scan(view, &Range::broker_index(TIMERS, 0), false, |_, timer| visit(timer))
}

/// Returns the records of all publishers that have unreleased packet IDs, without those IDs.
///
/// # Errors
/// The state cannot be read.
pub fn without_packet_ids<V: TreeView>(view: &V) -> Result<Vec<(Key, Record)>, V::Error> {
    let mut keys = Vec::new();
    timers(view, |timer| {
        let subtree = timer.path.filter(|_| timer.suffix.starts_with(WRITER));
        keys.extend(subtree.map(|subtree| Key::broker(&subtree.into(), &timer.suffix)));
        ControlFlow::Continue(())
    })?;
    let mut records = Vec::new();
    for key in keys {
        if let Some(record) =
            get::<v1::MqttWriterRecord, _>(view, &key)?.filter(|record| !record.packet_ids.is_empty())
        {
            records.push((key, encode(&v1::MqttWriterRecord { packet_ids: Vec::new(), ..record })));
        }
    }
    Ok(records)
}

/// Returns the will that must be published before a timer is handled, with the number of its connection.
///
/// The will raises the client's fence above that number. It is therefore stored once, however many leaders publish it, and
/// never after a message of the client's next connection.
///
/// # Errors
/// The state cannot be read.
pub fn due_will<V: TreeView>(
    view: &V,
    timer: &v1::MqttTimer,
) -> Result<Option<(u64, v1::MqttPublish)>, V::Error> {
    let (CLIENT, Some(path)) = (&timer.suffix[..], &timer.path) else { return Ok(None) };
    let record = client(view, &path.clone().into())?;
    let Some(record) = record.filter(|record| record.id.is_none() && record.will_due_ms <= timer.at_ms)
    else {
        return Ok(None);
    };
    let Some(mut publish) = record.will.and_then(|will| will.publish) else { return Ok(None) };
    let writer = publish.writer.get_or_insert_default();
    writer.connection = record.connection;
    writer.fence = record.connection + 1;
    Ok(Some((record.connection, publish)))
}

/// Returns the edges that have connections in the shard.
///
/// # Errors
/// The state cannot be read.
pub fn edges<V: TreeView>(view: &V) -> Result<Vec<u64>, V::Error> {
    let mut edges = Vec::new();
    let mut from = Some(0);
    while let Some(rank) = from.take() {
        view.scan(&Range::broker_index(CONNECTIONS, rank), false, &mut |key, _| {
            if let Some((edge, ..)) = Key::broker_index_parts(key) {
                edges.push(edge);
                from = edge.checked_add(1);
            }
            ControlFlow::Break(())
        })?;
    }
    Ok(edges)
}

/// A connection in the index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Connection {
    /// The number that the edge has given it.
    pub serial: u64,
    /// The path of its session.
    pub session: Path,
}

/// Returns at most `count` connections of an edge, starting after `after`.
///
/// # Errors
/// The state cannot be read.
pub fn connections<V: TreeView>(
    view: &V,
    edge: u64,
    after: Option<&Connection>,
    count: usize,
) -> Result<Vec<Connection>, V::Error> {
    let mut range = Range::broker_index(CONNECTIONS, edge);
    if let Some(Connection { serial, session }) = after {
        range.from = connection_key(v1::MqttConnectionId { edge, serial: *serial }, session).bytes;
        range.from.push(0);
    }
    let mut found = Vec::new();
    scan(view, &range, false, |key, session: v1::Path| {
        match (Key::broker_index_parts(key), Key::number(key)) {
            (Some((owner, ..)), Some(serial)) if owner == edge && found.len() < count => {
                found.push(Connection { serial, session: session.into() });
                ControlFlow::Continue(())
            }
            _ => ControlFlow::Break(()),
        }
    })?;
    Ok(found)
}

/// Work for the leader after a batch.
#[derive(Debug, Default)]
pub struct Hints {
    /// Connections that were ended without their edge, which must close them.
    pub closed: Vec<ClosedConnection>,
    /// The earliest new timer.
    pub due: Option<Timestamp>,
    /// The container and the sequence number of each new instance, for watches.
    pub stored: Vec<(Path, u64)>,
    /// True if a connection was added.
    pub has_connected: bool,
}

impl Hints {
    /// Adds the connections whose records a step of the deletion of `root` removes. `view` is the state before that step.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn add_erased_clients<V: TreeView>(
        &mut self,
        view: &V,
        root: &Path,
        changes: &[Change],
    ) -> Result<(), V::Error> {
        let prefix = Range::broker_subtree(root).from;
        for change in changes {
            if let Change::Delete(key) = change
                && key.bytes.starts_with(&prefix)
                && Key::broker_suffix(&key.bytes) == Some(CLIENT)
                && let Some(v1::MqttClientRecord { id: Some(id), .. }) = get(view, key)?
            {
                self.closed.push(ClosedConnection { id, slot: root.slot(), is_takeover: false });
            }
        }
        Ok(())
    }

    /// Adds the connections whose sessions an ordinary request deletes. `view` is the state before that request.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn add_deleted_sessions<V: TreeView>(
        &mut self,
        view: &V,
        effects: &[Effect],
    ) -> Result<(), V::Error> {
        for effect in effects {
            let Effect::ContainerDeleted(container) = effect else { continue };
            let range = match container.segments() {
                [.., sessions, _, _] if sessions == SESSIONS => Range::broker(container, CLIENT),
                // Clients without a persistent session have no container of their own.
                [.., sessions] if sessions == SESSIONS => Range::broker_subtree(container),
                _ => continue,
            };
            let mut clients = Vec::new();
            view.scan(&range, false, &mut |key, record| {
                clients.extend((Key::broker_suffix(key) == Some(CLIENT)).then(|| (key.to_vec(), record)));
                ControlFlow::Continue(())
            })?;
            for (key, record) in clients {
                let client: v1::MqttClientRecord = decode(view, &key, record)?;
                self.closed.extend(client.id.map(|id| ClosedConnection {
                    id,
                    slot: container.slot(),
                    is_takeover: false,
                }));
            }
        }
        Ok(())
    }
}

/// A connection that its edge must close.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClosedConnection {
    /// The connection.
    pub id: v1::MqttConnectionId,
    /// The slot of its session.
    pub slot: Slot,
    /// True if the client has connected again.
    pub is_takeover: bool,
}

/// Returns a key's suffix that consists of a kind and more bytes.
pub(crate) fn suffix(kind: &[u8], rest: &[u8]) -> Bytes {
    [kind, rest].concat().into()
}
