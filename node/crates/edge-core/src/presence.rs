//! Tells the shards' leaders which devices are connected to this edge, which have just had a contact, and what has happened to them.
//!
//! Changes are collected for a second, so the number of reports does not depend on the number of packets. A leader keeps
//! them in memory. When it responds with a new epoch, it has lost them, and the edge reports everything again.

mod events;

pub use banyan_proto::v1::DeviceEventCause as Cause;

use banyan_client::{Client, registry::Registry};
use banyan_model::{Path, path::Slot};
use banyan_program::{clock, machine};
use banyan_proto::v1;
use banyan_registry::{Protocol, device, history};
use events::EventQueue;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
    net::SocketAddr,
    ops::Bound,
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

/// Time for which a device without a connection counts as online after a session or a request.
pub const SESSION_ONLINE_FOR: Duration = Duration::from_secs(300);
const TICK: Duration = Duration::from_secs(1);
/// Maximum interval between two reports to a shard that has devices here.
const HEARTBEAT: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of contacts in one report.
const CONTACTS_MAX: usize = 2_048;
/// Maximum number of shards that are reported to concurrently.
const SHARDS_MAX: usize = 64;
/// Number of devices without a connection above which they are forgotten once they are reported. Above twice that number,
/// the cluster is not responding, and further contacts are dropped.
const UNCONNECTED_MAX: usize = 100_000;

/// The devices of this edge.
pub struct Presence {
    client: Client,
    registry: Registry,
    edge: u64,
    /// The name under which histories show this edge.
    name: String,
    table: Mutex<Table>,
    events: Mutex<EventQueue>,
}

impl fmt::Debug for Presence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Presence").field("edge", &self.edge).finish_non_exhaustive()
    }
}

/// A device's slot, its name, and true if it is an scl.
type DeviceKey = (Slot, Arc<str>, bool);
/// The first and the last slot of a shard.
type Slots = (Slot, Slot);

#[derive(Default)]
struct Table {
    devices: BTreeMap<DeviceKey, Entry>,
    changed: BTreeSet<DeviceKey>,
    /// Number of devices that have a connection.
    connected: usize,
    /// Number of contacts that did not fit since the last cleanup.
    dropped: u64,
}

struct Entry {
    protocol: Protocol,
    connections: u32,
    contact_at: Instant,
    online_for: Duration,
    has_reported: bool,
}

/// The last report to a shard.
#[derive(Clone, Copy)]
struct Reported {
    epoch: u64,
    at: Instant,
}

/// Keeps a device online until it is dropped.
pub struct Connected {
    presence: Arc<Presence>,
    key: DeviceKey,
}

impl Presence {
    pub(crate) fn new(client: Client) -> Presence {
        Presence {
            registry: Registry::new(client.clone(), TIMEOUT),
            client,
            edge: rand::random(),
            name: machine::host_name(),
            table: Mutex::default(),
            events: Mutex::default(),
        }
    }

    /// Records a contact, after which the device counts as online for a time. Ignores a resource that is no such device.
    pub fn contact(&self, device: &Path, protocol: Protocol, online_for: Duration) {
        let Some(key) = key(device, protocol) else { return };
        let mut table = self.table.lock();
        if table.unconnected() < 2 * UNCONNECTED_MAX || table.devices.contains_key(&key) {
            table.touch(key, protocol).online_for = online_for;
        } else {
            table.dropped += 1;
        }
    }

    /// Records a connection. Returns `None` for a resource that is no such device.
    pub fn connect(self: &Arc<Self>, device: &Path, protocol: Protocol) -> Option<Connected> {
        let key = key(device, protocol)?;
        let mut table = self.table.lock();
        let entry = table.touch(key.clone(), protocol);
        entry.connections += 1;
        table.connected += usize::from(entry.connections == 1);
        Some(Connected { presence: Arc::clone(self), key })
    }

    /// Records that an application has stored a message on `reported` with the request that was its last contact.
    pub(crate) fn has_reported(&self, device: &Path) {
        let Some(key) = key(device, Protocol::Http) else { return };
        let Table { devices, changed, .. } = &mut *self.table.lock();
        if let Some(entry) = devices.get_mut(&key) {
            entry.has_reported = true;
            changed.insert(key);
        }
    }

    /// Adds an event to the history of the device that a resource represents. Ignores a resource that is no device. `detail` must
    /// not contain a secret.
    pub fn record(&self, device: &Path, cause: Cause, detail: &str, source: Option<SocketAddr>) {
        if let Some(key) = key(device, Protocol::Http).or_else(|| key(device, Protocol::Tr069)) {
            self.events.lock().add(key, event(cause, detail, source, clock::now_ms()));
        }
    }

    /// Like [`Presence::record`], for the device with this address.
    pub fn record_for(&self, entity: &str, cause: Cause, detail: &str, source: SocketAddr) {
        let device = self.client.map().borrow().as_ref().and_then(|map| map.scl.local_path(entity));
        device.inspect(|device| self.record(device, cause, detail, Some(source)));
    }

    /// Reports until the edge stops, and then tells the leaders that its devices are gone.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut reported: HashMap<Slots, Reported> = HashMap::new();
        let rounds = async {
            for round in 0_u64.. {
                sleep(TICK).await;
                if !self.registry.is_in_use() {
                    self.table.lock().changed.clear();
                    *self.events.lock() = EventQueue::default();
                }
                if round % 30 == 0 {
                    self.table.lock().forget_old();
                    if let events @ 1.. = std::mem::take(&mut self.events.lock().dropped) {
                        warn!(
                            events,
                            "dropped device events, because the cluster did not take them; check the nodes"
                        );
                    }
                }
                let report = |slots| {
                    let last = reported.get(&slots).copied();
                    let presence = &self;
                    async move { (slots, presence.report(slots, last).await) }
                };
                let results: Vec<_> =
                    stream::iter(self.shards()).map(report).buffer_unordered(SHARDS_MAX).collect().await;
                reported = results.into_iter().filter_map(|(slots, last)| Some((slots, last?))).collect();
            }
        };
        stop.run_until_cancelled(rounds).await;
        // A report without an epoch replaces all earlier ones.
        let farewells = stream::iter(reported.into_keys()).for_each_concurrent(SHARDS_MAX, |slots| {
            let presence = &self;
            let events = events::message(&self.events.lock().take(slots));
            async move {
                _ = presence
                    .send(slots, v1::PresenceReport { events, is_last: true, ..Default::default() })
                    .await
            }
        });
        if timeout(TICK / 2, farewells).await.is_err() {
            debug!("some shards were not told that this edge stops");
        }
    }

    /// Returns the shards that have devices here.
    fn shards(&self) -> Vec<Slots> {
        let map = self.client.map().borrow().clone().filter(|_| self.registry.is_in_use());
        let table = self.table.lock();
        let shards = map.iter().flat_map(|map| &map.shards.shards).map(|shard| (shard.first, shard.last));
        let events = self.events.lock();
        shards
            .filter(|slots| table.devices.range(range(*slots)).next().is_some() || events.has_any(*slots))
            .collect()
    }

    /// Sends a shard its changes, or a heartbeat if one is due.
    async fn report(&self, slots: Slots, mut last: Option<Reported>) -> Option<Reported> {
        loop {
            let (keys, contacts) = self.table.lock().take_changes(slots);
            let is_full = contacts.len() == CONTACTS_MAX;
            // Contacts go first, because the first one creates the record that a history needs.
            let batch = if is_full { Vec::new() } else { self.events.lock().take(slots) };
            if contacts.is_empty()
                && batch.is_empty()
                && last.is_some_and(|last| last.at.elapsed() < HEARTBEAT)
            {
                return last;
            }
            let is_full = is_full || events::is_full(&batch);
            let epoch = last.map_or(0, |last| last.epoch);
            let has_reported: Vec<bool> = contacts.iter().map(|contact| contact.has_reported).collect();
            let report =
                v1::PresenceReport { epoch, contacts, events: events::message(&batch), ..Default::default() };
            let response = self.send(slots, report).await;
            let mut table = self.table.lock();
            let Some(new_epoch) = response else {
                for (key, has_reported) in keys.into_iter().zip(has_reported) {
                    table
                        .devices
                        .get_mut(&key)
                        .into_iter()
                        .for_each(|entry| entry.has_reported |= has_reported);
                    table.changed.insert(key);
                }
                self.events.lock().put_back(batch);
                return last;
            };
            last = Some(Reported { epoch: new_epoch, at: Instant::now() });
            if new_epoch != epoch {
                let Table { devices, changed, .. } = &mut *table;
                let unsent = devices
                    .range(range(slots))
                    .map(|(key, _)| key)
                    .filter(|key| keys.binary_search(key).is_err());
                changed.extend(unsent.cloned());
            } else if !is_full {
                return last;
            }
        }
    }

    async fn send(&self, (first, last): Slots, report: v1::PresenceReport) -> Option<u64> {
        let edge_name = self.name.clone();
        let report = v1::PresenceReport {
            edge: self.edge,
            edge_name,
            last_slot: last.0,
            sent_ms: clock::now_ms(),
            ..report
        };
        let response = self.registry.report_presence(first, report).await;
        response
            .inspect_err(|error| debug!(%error, "failed to report the presence of devices; retrying"))
            .ok()
    }
}

impl Table {
    fn unconnected(&self) -> usize {
        self.devices.len() - self.connected
    }

    fn touch(&mut self, key: DeviceKey, protocol: Protocol) -> &mut Entry {
        self.changed.insert(key.clone());
        let contact_at = Instant::now();
        let new =
            Entry { protocol, connections: 0, contact_at, online_for: Duration::ZERO, has_reported: false };
        let entry = self.devices.entry(key).or_insert(new);
        entry.contact_at = contact_at;
        entry
    }

    /// Removes and returns the next changes of a shard, in the order of their keys.
    fn take_changes(&mut self, slots: Slots) -> (Vec<DeviceKey>, Vec<v1::PresenceContact>) {
        let keys: Vec<DeviceKey> =
            self.changed.extract_if(range(slots), |_| true).take(CONTACTS_MAX).collect();
        let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let contact = |key: DeviceKey| {
            let entry = self.devices.get_mut(&key)?;
            let contact = v1::PresenceContact {
                name: key.1.to_string(),
                protocol: entry.protocol.name().to_owned(),
                is_connected: entry.connections > 0,
                ago_ms: if entry.connections > 0 { 0 } else { millis(entry.contact_at.elapsed()) },
                online_ms: millis(entry.online_for),
                has_reported: std::mem::take(&mut entry.has_reported),
            };
            Some((key, contact))
        };
        keys.into_iter().filter_map(contact).unzip()
    }

    /// Keeps a device for as long as a new leader could use it, if there is room.
    fn forget_old(&mut self) {
        if let contacts @ 1.. = std::mem::take(&mut self.dropped) {
            warn!(
                contacts,
                "dropped device contacts, so these devices may appear offline; check the nodes, or add edges"
            );
        }
        let is_full = self.unconnected() > UNCONNECTED_MAX;
        self.devices.retain(|key, entry| {
            let is_recent = entry.contact_at.elapsed() < entry.online_for.max(SESSION_ONLINE_FOR);
            entry.connections > 0 || is_recent && !is_full || self.changed.contains(key)
        });
    }
}

impl Connected {
    /// Adds an event at a time to the device's history.
    pub fn record(&self, cause: Cause, detail: &str, source: SocketAddr, at_ms: i64) {
        self.presence.events.lock().add(self.key.clone(), event(cause, detail, Some(source), at_ms));
    }

    /// Records that the device has stored a message on `reported`.
    pub fn has_reported(&self) {
        self.presence.table.lock().touch(self.key.clone(), Protocol::Mqtt).has_reported = true;
    }
}

impl Drop for Connected {
    fn drop(&mut self) {
        let mut table = self.presence.table.lock();
        // The entry exists while it has a connection, so it keeps its protocol.
        let entry = table.touch(self.key.clone(), Protocol::Mqtt);
        entry.connections -= 1;
        table.connected -= usize::from(entry.connections == 0);
    }
}

fn event(cause: Cause, detail: &str, source: Option<SocketAddr>, at_ms: i64) -> v1::DeviceEvent {
    let source = source.map(|source| source.ip().to_canonical().to_string());
    history::event(cause, detail, source.unwrap_or_default(), at_ms)
}

fn key(device: &Path, protocol: Protocol) -> Option<DeviceKey> {
    let name = device::name_at(device).filter(|name| protocol.path(name) == *device)?;
    Some((device::slot(name), name.into(), protocol.is_managed()))
}

fn range((first, last): Slots) -> (Bound<DeviceKey>, Bound<DeviceKey>) {
    let start = |slot: u64| (Slot(slot), Arc::from(""), false);
    (
        Bound::Included(start(first.0)),
        last.0.checked_add(1).map_or(Bound::Unbounded, |next| Bound::Excluded(start(next))),
    )
}
