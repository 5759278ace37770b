//! Fair shares of a listener's connections (docs/decisions/0118).
//!
//! One tenant may use all connections while no other needs one. A full listener therefore accepts a few more, to learn
//! whose they are. Each of those displaces the newest connection of the largest tenant, or is displaced itself if that
//! would not make the shares more equal.

use crate::{Source, TenantId};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::{Notify, SetOnce};

/// The number of connections above the limit is the limit divided by this number, but at most [`EXTRA_MAX`].
const EXTRA_DIVISOR: usize = 4;
const EXTRA_MAX: usize = 256;

tokio::task_local! {
    static CURRENT: ConnectionSlot;
}

/// The connections of one listener.
#[derive(Debug)]
pub(crate) struct Slots {
    capacity: usize,
    table: Mutex<Table>,
    changed: Notify,
}

/// A handle to the slot of a connection. The default stands for a client without a connection, which is never displaced.
#[derive(Clone, Debug, Default)]
pub struct ConnectionSlot(Option<Arc<Slot>>);

/// Why a connection must close.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlotDismissal {
    /// The listener is full, and another tenant needs the slot.
    Displaced,
    /// The edge is stopping.
    Drained,
}

/// Frees a slot when it is dropped.
pub(crate) struct SlotGuard(Arc<Slot>);

#[derive(Debug)]
struct Slot {
    slots: Arc<Slots>,
    serial: u64,
    source: Mutex<Option<Source>>,
    is_authenticated: AtomicBool,
    dismissal: SetOnce<SlotDismissal>,
}

#[derive(Debug)]
struct Entry {
    slot: Weak<Slot>,
    /// A connection has no tenant before its first request, and after it was dismissed.
    tenant: Option<TenantId>,
}

#[derive(Debug, Default)]
struct Table {
    next_serial: u64,
    /// Every open connection.
    open: HashMap<u64, Entry>,
    /// The connections that have a tenant. Their number never exceeds the capacity.
    assigned: BTreeMap<(TenantId, u64), Arc<Slot>>,
    counts: HashMap<TenantId, usize>,
    by_count: BTreeSet<(usize, TenantId)>,
}

impl Slots {
    pub(crate) fn new(capacity: usize) -> Arc<Slots> {
        Arc::new(Slots { capacity, table: Mutex::default(), changed: Notify::new() })
    }

    /// Waits until the listener may accept a connection. Only one task may call this method.
    pub(crate) async fn wait_for_room(&self) {
        while !self.has_room() {
            self.changed.notified().await;
        }
    }

    fn has_room(&self) -> bool {
        let table = self.table.lock();
        let can_displace = table.by_count.last().is_some_and(|(count, _)| *count > 1);
        let extra = if can_displace { self.capacity.div_ceil(EXTRA_DIVISOR).min(EXTRA_MAX) } else { 0 };
        table.open.len() < self.capacity.saturating_add(extra)
    }

    pub(crate) fn open(self: &Arc<Slots>) -> SlotGuard {
        let mut table = self.table.lock();
        let serial = table.next_serial;
        table.next_serial += 1;
        let slot = Arc::new(Slot {
            slots: Arc::clone(self),
            serial,
            source: Mutex::default(),
            is_authenticated: AtomicBool::new(false),
            dismissal: SetOnce::new(),
        });
        table.open.insert(serial, Entry { slot: Arc::downgrade(&slot), tenant: None });
        SlotGuard(slot)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.table.lock().open.len() >= self.capacity
    }

    /// Returns the serial numbers of the open connections.
    pub(crate) fn oldest_first(&self) -> Vec<u64> {
        let mut serials: Vec<u64> = self.table.lock().open.keys().copied().collect();
        serials.sort_unstable();
        serials
    }

    /// Tells a connection that the edge is stopping. Returns false if it has closed or is closing already.
    pub(crate) fn drain(&self, serial: u64) -> bool {
        let mut table = self.table.lock();
        table.unassign(serial);
        let slot = table.open.get(&serial).and_then(|entry| entry.slot.upgrade());
        slot.is_some_and(|slot| slot.dismissal.set(SlotDismissal::Drained).is_ok())
    }
}

impl SlotGuard {
    pub(crate) fn handle(&self) -> ConnectionSlot {
        ConnectionSlot(Some(Arc::clone(&self.0)))
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        let Slot { slots, serial, .. } = &*self.0;
        let mut table = slots.table.lock();
        table.unassign(*serial);
        table.open.remove(serial);
        slots.changed.notify_one();
    }
}

impl ConnectionSlot {
    /// The reason that a displaced client gets.
    pub const DISPLACED: &str =
        "the listener is full, and this client exceeds its share (limits.connections_max); reconnect later";

    /// Returns the slot of the connection that the current task serves.
    pub fn current() -> ConnectionSlot {
        CURRENT.try_with(ConnectionSlot::clone).unwrap_or_default()
    }

    /// Makes this the current slot of a future.
    pub fn scope<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, future)
    }

    /// Returns the source of the connection's client.
    pub fn source(&self) -> Option<Source> {
        *self.0.as_ref()?.source.lock()
    }

    pub(crate) fn set_source(&self, source: Source) {
        if let Some(slot) = &self.0 {
            *slot.source.lock() = Some(source);
        }
    }

    /// Counts the connection toward the share of the first tenant that authenticates on it.
    pub fn claim(&self, tenant: impl FnOnce() -> TenantId) {
        if let Some(slot) = self.unauthenticated() {
            slot.assign(tenant(), true);
        }
    }

    /// Counts the connection toward the share of its source until a tenant claims it. It displaces no other connection.
    pub fn claim_for_source(&self, source: Source) {
        if let Some(slot) = self.unauthenticated() {
            slot.assign(TenantId::named(source), false);
        }
    }

    /// Returns true if the connection must close.
    pub fn is_dismissed(&self) -> bool {
        self.0.as_ref().is_some_and(|slot| slot.dismissal.initialized())
    }

    /// Returns true if the connection must make room for another.
    pub fn is_displaced(&self) -> bool {
        self.0.as_ref().is_some_and(|slot| slot.dismissal.get() == Some(&SlotDismissal::Displaced))
    }

    /// Resolves when the connection must close.
    pub async fn dismissed(&self) -> SlotDismissal {
        match &self.0 {
            Some(slot) => *slot.dismissal.wait().await,
            None => std::future::pending().await,
        }
    }

    /// Resolves when the connection must close because the edge is stopping.
    pub async fn drained(self) {
        if self.dismissed().await != SlotDismissal::Drained {
            std::future::pending().await
        }
    }

    fn unauthenticated(&self) -> Option<&Arc<Slot>> {
        self.0.as_ref().filter(|slot| !slot.is_authenticated.load(Ordering::Relaxed))
    }
}

impl Slot {
    fn assign(self: &Arc<Slot>, tenant: TenantId, is_authenticated: bool) {
        let mut table = self.slots.table.lock();
        // A request can outlive its connection.
        let is_closing = self.dismissal.initialized() || !table.open.contains_key(&self.serial);
        if is_closing || self.is_authenticated.fetch_or(is_authenticated, Ordering::Relaxed) {
            return;
        }
        table.unassign(self.serial);
        table.open.insert(self.serial, Entry { slot: Arc::downgrade(self), tenant: Some(tenant) });
        table.assigned.insert((tenant, self.serial), Arc::clone(self));
        let own = table.count(tenant, 1);
        if table.assigned.len() > self.slots.capacity {
            let larger = table.newest_of_largest(own).filter(|_| is_authenticated);
            let displaced = Arc::clone(larger.unwrap_or(self));
            table.unassign(displaced.serial);
            displaced
                .dismissal
                .set(SlotDismissal::Displaced)
                .expect("a dismissed connection is never assigned again");
        }
        self.slots.changed.notify_one();
    }
}

impl Table {
    /// Returns the newest connection of the largest tenant, if that tenant has more than `above` connections.
    fn newest_of_largest(&self, above: usize) -> Option<&Arc<Slot>> {
        let (_, largest) = self.by_count.last().filter(|(count, _)| *count > above)?;
        self.assigned.range(..=(*largest, u64::MAX)).next_back().map(|(_, slot)| slot)
    }

    fn unassign(&mut self, serial: u64) {
        if let Some(tenant) = self.open.get_mut(&serial).and_then(|entry| entry.tenant.take()) {
            self.assigned.remove(&(tenant, serial));
            self.count(tenant, -1);
        }
    }

    /// Changes the number of a tenant's connections, and returns the result.
    fn count(&mut self, tenant: TenantId, change: isize) -> usize {
        let old = self.counts.remove(&tenant).unwrap_or(0);
        self.by_count.remove(&(old, tenant));
        let new = old.saturating_add_signed(change);
        if new > 0 {
            self.counts.insert(tenant, new);
            self.by_count.insert((new, tenant));
        }
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Connects a client for each letter, and returns those that stay. The client `?` does not authenticate.
    fn remaining(capacity: usize, clients: &str) -> String {
        let slots = Slots::new(capacity);
        let mut open = Vec::new();
        for client in clients.chars().take_while(|_| slots.has_room()) {
            let guard = slots.open();
            if client != '?' {
                guard.handle().claim(|| TenantId::named(client));
            }
            guard.handle().claim_for_source(Source::V4(1));
            open.push((client, guard));
            open.retain(|(_, guard)| !guard.handle().is_displaced());
        }
        let remaining = open.into_iter().map(|(client, _)| client).collect();
        let table = slots.table.lock();
        assert_eq!(
            [table.open.len(), table.assigned.len(), table.counts.len(), table.by_count.len()],
            [0; 4]
        );
        remaining
    }

    #[test]
    fn a_tenant_has_all_connections_until_others_need_their_share() {
        assert_eq!(remaining(5, "bbbbbbb"), "bbbbb");
        assert_eq!(remaining(5, "bbbbbabb"), "bbbba");
        assert_eq!(remaining(5, "bbbbbaaaaa"), "bbbaa");
        assert_eq!(remaining(5, "bbbbbaaaaac"), "bbaac");
    }

    #[test]
    fn a_client_without_a_credential_is_displaced_but_displaces_nobody() {
        assert_eq!(remaining(3, "bbb?"), "bbb");
        assert_eq!(remaining(3, "???a"), "??a");
    }

    #[test]
    fn a_drained_connection_is_not_displaced_as_well() {
        let slots = Slots::new(2);
        let open = [slots.open(), slots.open(), slots.open()];
        open[..2].iter().for_each(|guard| guard.handle().claim(|| TenantId::named("b")));
        assert_eq!([slots.drain(1), slots.drain(1)], [true, false]);
        open[2].handle().claim(|| TenantId::named("a"));
        assert_eq!(open.each_ref().map(|guard| guard.handle().is_dismissed()), [false, true, false]);
    }

    #[test]
    fn further_connections_wait_if_none_can_be_displaced_or_enough_are_being_identified() {
        for (tenants, expected) in [("abcd", 0), ("abbb", 1)] {
            let slots = Slots::new(4);
            let open: Vec<_> = tenants.chars().map(|tenant| (tenant, slots.open())).collect();
            open.iter().for_each(|(tenant, guard)| guard.handle().claim(|| TenantId::named(tenant)));
            let extra: Vec<_> = std::iter::from_fn(|| slots.has_room().then(|| slots.open())).collect();
            assert_eq!(extra.len(), expected, "{tenants}");
        }
    }
}
