//! What an edge remembers about the devices that have contacted it. Losing it loses no value and no task.

use super::{
    LwM2m,
    identity::Clue,
    order::Sequences,
    record::{Observation, Record, State},
    requester::Traits,
};
use banyan_coap::{IdleSessions, protocol::Link};
use banyan_model::Path;
use banyan_registry::{Protocol, profile::Profile};
use lru::LruCache;
use parking_lot::Mutex;
use std::{
    mem,
    net::SocketAddr,
    num::NonZeroUsize,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{sync::Semaphore, time::Instant};
use tokio_util::sync::CancellationToken;

/// Maximum number of devices that this edge tracks. The least recently active device is evicted first.
const DEVICES_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("more than 0");
const CLUES_MAX: NonZeroUsize = NonZeroUsize::new(2 * DEVICES_MAX.get()).expect("more than 0");
/// Minimum interval at which notifications are reported as contacts.
const REPORT_EVERY: Duration = Duration::from_secs(60);
/// Minimum interval between sessions that renew an observation that ended during its own setup.
const SETUP_RETRY_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct DeviceCache {
    pub(super) devices: LruCache<Path, Arc<Device>>,
    /// The devices whose DTLS session has left this edge. Only the expiry of their registrations remains to be done.
    pub(super) absent: LruCache<Path, Absence>,
    /// The devices without a key.
    pub(super) keyless: LruCache<Clue, Weak<Device>>,
}

#[derive(Clone, Copy)]
pub(super) struct Absence {
    pub(super) last_heard: Instant,
    pub(super) valid_for: Duration,
    address: SocketAddr,
}

impl DeviceCache {
    pub(super) fn new() -> DeviceCache {
        DeviceCache {
            devices: LruCache::sparse(DEVICES_MAX),
            absent: LruCache::sparse(DEVICES_MAX),
            keyless: LruCache::sparse(CLUES_MAX),
        }
    }

    /// Forgets most of a device whose DTLS session is closed, unless it is in use.
    pub(super) fn shrink(&mut self, device: &Arc<Device>) {
        let contact = device.contact.lock();
        // The cache and the caller have one reference each.
        let is_unused = Arc::strong_count(device) == 2
            && self.devices.peek(&device.path).is_some_and(|known| Arc::ptr_eq(known, device));
        if is_unused && contact.has_closed_session() {
            let absence = Absence {
                last_heard: contact.last_heard,
                valid_for: contact.record.valid_for(),
                address: contact.address,
            };
            self.devices.pop(&device.path);
            self.absent.put(device.path.clone(), absence);
        }
    }
}

/// A device that has contacted this edge. Its size is part of the cost of a sleeping session (docs/dtls.md#costs).
pub(super) struct Device {
    /// The device's scl or attachedDevice.
    pub(super) path: Path,
    pub(super) contact: Mutex<Contact>,
    /// Queues the device's messages, so that their values are stored in the order of arrival.
    pub(super) turn: Semaphore,
}

pub(super) struct Contact {
    pub(super) link: Link,
    /// The source of the last message. A DTLS link already has the new address when a message arrives from there.
    address: SocketAddr,
    pub(super) last_heard: Instant,
    /// The registration as this edge last read or wrote it.
    pub(super) record: Arc<Record>,
    pub(super) profile: Arc<Profile>,
    pub(super) traits: Traits,
    pub(super) sequences: Sequences,
    pub(super) needs: PendingWork,
    /// True if the tree may have tasks that the device has not received.
    pub(super) has_tasks: bool,
    pub(super) is_in_session: bool,
    /// Ends the running session when the device appears on another link, or registers again.
    pub(super) interrupt: Option<CancellationToken>,
    /// When the values of its presets were last read.
    pub(super) checked_at: Instant,
    reported_at: Instant,
    setup_retried_at: Option<Instant>,
}

/// Pending work for a device that has no corresponding task in the tree.
#[derive(Default)]
pub(super) struct PendingWork {
    /// A session is due at the next message, even if that is only a notification.
    pub(super) is_unchecked: bool,
    /// A node has requested the session from all edges, so the device may be at another one by now.
    pub(super) may_have_moved: bool,
    /// The device may have lost all its observations.
    pub(super) observations: bool,
    /// The numbers of the observations that have ended.
    pub(super) ended: Vec<u16>,
    /// Objects that already have parameters must be read again.
    pub(super) objects: bool,
}

impl Contact {
    /// Returns true if the device's DTLS session is closed, and no observation waits for its renewal.
    pub(super) fn has_closed_session(&self) -> bool {
        self.link.owner().is_some()
            && self.link.is_closed()
            && !self.needs.observations
            && self.needs.ended.is_empty()
    }

    pub(super) fn is_on(&self, link: &Link) -> bool {
        self.link.session() == link.session() && self.address == link.address() && !self.link.is_closed()
    }

    /// Replaces the cached registration, unless a concurrent request has already brought a newer one.
    pub(super) fn cache(&mut self, record: &Arc<Record>) {
        if record.tag == self.record.tag && record.revision < self.record.revision {
            return;
        }
        if !record.is_same_registration(&self.record) {
            self.interrupt_session();
            self.sequences = Sequences::default();
            self.traits.accepted_format = None;
            self.needs.is_unchecked = true;
        }
        self.record = Arc::clone(record);
    }

    /// Schedules the renewal of an observation that has ended on the device.
    pub(super) fn renew(&mut self, observation: &Observation) {
        match observation.state {
            State::Active => self.has_tasks = true,
            // The running session is about to store it as active. A device may end it after every request, so a repeated
            // renewal waits for the next session.
            State::Pending => {
                if self.setup_retried_at.is_none_or(|at| at.elapsed() >= SETUP_RETRY_INTERVAL) {
                    self.setup_retried_at = Some(Instant::now());
                    self.has_tasks = true;
                }
            }
            State::Rejected(_) | State::Cancelled => return,
        }
        if !self.needs.ended.contains(&observation.number) {
            self.needs.ended.push(observation.number);
        }
    }

    pub(super) fn interrupt_session(&self) {
        self.interrupt.iter().for_each(CancellationToken::cancel);
    }
}

impl Device {
    pub(super) fn record(&self) -> Arc<Record> {
        Arc::clone(&self.contact.lock().record)
    }

    /// Returns the work for another session, if anything has happened since the last one started.
    pub(super) fn next_session(&self, is_reachable: bool) -> Option<PendingWork> {
        let mut contact = self.contact.lock();
        contact.is_in_session = is_reachable && mem::take(&mut contact.has_tasks);
        contact.is_in_session.then(|| mem::take(&mut contact.needs))
    }
}

impl LwM2m {
    /// Records a message from a device whose registration has just been read or written, and returns the device.
    pub(super) async fn record_contact(
        &self,
        path: Path,
        link: &Link,
        record: Record,
    ) -> Result<Arc<Device>, String> {
        self.guard.presence().contact(&path, Protocol::Lwm2m, record.valid_for());
        self.attach(path, link, record).await
    }

    /// Returns a device with an open link. For one that is always listening, this may continue a stored DTLS session.
    pub(super) async fn reachable_device(
        &self,
        path: Path,
        idle: &IdleSessions,
    ) -> Result<Option<Arc<Device>>, String> {
        let known = self.memory.lock().devices.peek(&path).cloned();
        let link = known.as_ref().map(|device| device.contact.lock().link.clone());
        if link.as_ref().is_some_and(|link| !link.is_closed()) {
            return Ok(known);
        }
        if !idle.may_exist() {
            return Ok(None);
        }
        let record = self.load_record(&path).await?;
        let Some(record) = record.filter(|record| !record.is_keyless && !record.registration.is_queued)
        else {
            return Ok(None);
        };
        let remembered = self.memory.lock().absent.peek(&path).map(|absence| absence.address);
        let Some(address) = link.map(|link| link.address()).or(remembered).or(record.address) else {
            return Ok(None);
        };
        let Some(link) = idle.link_to(&self.scl.address(&path), address.ip()).await else { return Ok(None) };
        if banyan_coap::is_bootstrap_login(&link) {
            return Ok(None);
        }
        self.attach(path, &link, record).await.map(Some)
    }

    /// Makes a link that of a device.
    async fn attach(&self, path: Path, link: &Link, record: Record) -> Result<Arc<Device>, String> {
        let record = self.share(record);
        let known = self.memory.lock().devices.get(&path).cloned();
        let is_new = known.is_none();
        let device = match known {
            Some(device) => device,
            None => Box::pin(self.add_device(path, link, &record)).await?,
        };
        let mut contact = device.contact.lock();
        contact.cache(&record);
        if !contact.is_on(link) {
            contact.interrupt_session();
            // Another edge may have left tasks unfinished.
            contact.needs.is_unchecked = true;
        }
        let is_new_session = contact.link.session() != link.session();
        // Observations end with a connection, and with a DTLS session that is not resumed (RFC 7641 7, RFC 8323 7.4).
        contact.needs.observations |=
            (is_new || is_new_session) && link.session().is_some() && !link.is_resumed();
        contact.address = link.address();
        let older = mem::replace(&mut contact.link, link.clone());
        contact.last_heard = Instant::now();
        contact.reported_at = contact.last_heard;
        drop(contact);
        if is_new_session {
            older.close();
        }
        if record.is_keyless {
            let keyless = &mut self.memory.lock().keyless;
            keyless.pop(&Clue::Address(older.address()));
            keyless.put(Clue::Address(link.address()), Arc::downgrade(&device));
            keyless.put(Clue::Tag(record.tag), Arc::downgrade(&device));
        }
        Ok(device)
    }

    /// Records a notification that has arrived on the device's known link.
    pub(super) fn record_notification(&self, device: &Device, link: &Link) {
        let mut contact = device.contact.lock();
        // The newest link has the unused allowance for requests to an unverified address.
        contact.link = link.clone();
        contact.last_heard = Instant::now();
        contact.has_tasks |= contact.needs.is_unchecked;
        if contact.last_heard - contact.reported_at >= REPORT_EVERY {
            contact.reported_at = contact.last_heard;
            self.guard.presence().contact(&device.path, Protocol::Lwm2m, contact.record.valid_for());
        }
    }

    async fn add_device(&self, path: Path, link: &Link, record: &Arc<Record>) -> Result<Arc<Device>, String> {
        let contact = Contact {
            profile: self.load_profile(&path).await?.0,
            link: link.clone(),
            address: link.address(),
            last_heard: Instant::now(),
            record: Arc::clone(record),
            traits: Traits::default(),
            sequences: Sequences::default(),
            needs: PendingWork { is_unchecked: true, ..PendingWork::default() },
            has_tasks: false,
            is_in_session: false,
            interrupt: None,
            checked_at: Instant::now(),
            reported_at: Instant::now(),
            setup_retried_at: None,
        };
        let device = Device { path: path.clone(), contact: Mutex::new(contact), turn: Semaphore::new(1) };
        let mut memory = self.memory.lock();
        memory.absent.pop(&path);
        Ok(Arc::clone(memory.devices.get_or_insert(path, || Arc::new(device))))
    }
}
