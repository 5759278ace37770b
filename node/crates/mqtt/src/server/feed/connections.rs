//! The connections that the cluster may end: by a takeover at another edge, or because it considers this edge gone.

use crate::server::inbox::{Dismissal, Inbox};
use banyan_broker::Slots;
use banyan_model::path::Slot;
use banyan_proto::v1;
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

/// Time without contact with a session's shard after which a client with a will is closed. The leader publishes the will
/// a few seconds later.
const WILL_UNCONFIRMED_MAX: Duration = Duration::from_secs(10);
/// The same for other clients. It is well below the time for which a replaced connection is fenced.
pub(super) const UNCONFIRMED_MAX: Duration = Duration::from_secs(5 * 60);

/// By the slot of the session, and by serial number.
#[derive(Default)]
pub(super) struct Connections(BTreeMap<(Slot, u64), Connection>);

pub(super) struct Connection {
    inbox: Arc<Inbox>,
    /// `None` while the cluster has no record of the connection, as far as this edge knows.
    number: Option<u64>,
    has_will: bool,
    /// The connection has been ended if its number turns out to be at most this.
    ended_up_to: u64,
}

impl Connections {
    pub(super) fn add(&mut self, slot: Slot, serial: u64, inbox: &Arc<Inbox>) {
        let connection =
            Connection { inbox: Arc::clone(inbox), number: None, has_will: false, ended_up_to: 0 };
        self.0.insert((slot, serial), connection);
    }

    pub(super) fn confirm(&mut self, slot: Slot, serial: u64, number: u64, has_will: bool) {
        let Some(connection) = self.0.get_mut(&(slot, serial)) else { return };
        connection.number = Some(number);
        connection.has_will = has_will;
        if number <= connection.ended_up_to {
            connection.inbox.dismiss(Dismissal::Ended);
        }
    }

    pub(super) fn remove(&mut self, slot: Slot, serial: u64) {
        self.0.remove(&(slot, serial));
    }

    pub(super) fn close(&self, v1::FeedClose { slot, serial, is_takeover }: v1::FeedClose) {
        if let Some(connection) = self.0.get(&(Slot(slot), serial)) {
            connection.inbox.dismiss(if is_takeover { Dismissal::TakenOver } else { Dismissal::Ended });
        }
    }

    /// Closes the connections that a shard has ended while it was not attached.
    pub(super) fn compare(&mut self, slots: Slots, known: v1::FeedConnections) {
        let serials: HashSet<u64> = known.serials.into_iter().collect();
        for ((_, serial), connection) in self.0.range_mut((slots.first, 0)..=(slots.last, u64::MAX)) {
            if !serials.contains(serial) {
                connection.ended_up_to = known.order;
                if connection.number.is_some_and(|number| number <= known.order) {
                    connection.inbox.dismiss(Dismissal::Ended);
                }
            }
        }
    }

    /// Closes the connections that cannot continue after this much time without contact with their shard.
    pub(super) fn check(&self, slots: Slots, silence: Duration) {
        if silence > WILL_UNCONFIRMED_MAX {
            self.dismiss(slots, Dismissal::Unconfirmed, |connection| {
                connection.has_will || silence > UNCONFIRMED_MAX
            });
        }
    }

    /// Closes recorded connections.
    pub(super) fn dismiss(
        &self,
        slots: Slots,
        dismissal: Dismissal,
        is_selected: impl Fn(&Connection) -> bool,
    ) {
        for (_, connection) in self.0.range((slots.first, 0)..=(slots.last, u64::MAX)) {
            if connection.number.is_some() && is_selected(connection) {
                connection.inbox.dismiss(dismissal);
            }
        }
    }
}
