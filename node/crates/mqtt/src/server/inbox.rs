//! What a connection has to deliver next, in order.
//!
//! An item is a message, or a [`Backlog`]: a range of stored messages that the connection must read. Once the inbox is full,
//! new messages only extend a backlog, so a slow client costs a fixed amount of memory and still misses nothing.

use super::message::{ActiveSubscription, Delivery, Message};
use banyan_broker::Slots;
use banyan_net::{Share, TenantMemory};
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Waker},
};

/// Size of the queued messages at which an inbox is full, and the lower limit that applies while the inboxes of the edge
/// hold more than `EDGE_BYTES_MAX` together.
const BYTES_MAX: usize = 2 << 20;
const BYTES_MAX_UNDER_PRESSURE: usize = 16 << 10;
const EDGE_BYTES_MAX: usize = 128 << 20;
/// More items than the messages of a full inbox.
const ITEMS_MAX: usize = 16_384;
/// Capacity that an empty inbox keeps.
const IDLE_ITEMS: usize = 4;

pub(super) struct Inbox {
    state: Mutex<State>,
    edge_bytes: Arc<AtomicUsize>,
    /// The memory of the client's tenant.
    pub(super) memory: TenantMemory,
}

#[derive(Default)]
struct State {
    items: VecDeque<Item>,
    bytes: usize,
    /// The missed messages that follow `items`, at most one backlog for each shard.
    missed: Vec<Backlog>,
    dismissal: Option<Dismissal>,
    /// True if the operator has sent the connection a command.
    has_commands: bool,
    waker: Option<Waker>,
}

pub(super) enum Item {
    Delivery(Delivery),
    Backlog(Backlog),
}

/// The stored messages with `after < order <= until` in some slots.
#[derive(Clone)]
pub(super) struct Backlog {
    pub(super) slots: Slots,
    pub(super) after: u64,
    pub(super) until: u64,
    pub(super) kind: BacklogKind,
}

#[derive(Clone)]
pub(super) enum BacklogKind {
    /// Messages that the feed could not deliver while the client was connected.
    Missed,
    /// Messages that these subscriptions have missed while the client was offline.
    Offline(Arc<[Arc<ActiveSubscription>]>),
    /// The retained messages for a subscription.
    Retained(Arc<ActiveSubscription>),
}

/// The reason why a connection must close.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Dismissal {
    /// The client has connected again.
    TakenOver,
    /// The cluster has ended the connection, because it considered this edge gone or the session was deleted.
    Ended,
    /// The edge has had no contact with the session's shard for so long that the cluster may end the connection.
    Unconfirmed,
    /// Nothing of this connection may be stored any more: the edge was suspended for longer than a fence lasts, or the cluster
    /// is read-only.
    Stale,
    /// An operator has disconnected the client.
    ByOperator,
}

impl Inbox {
    /// Creates an inbox. All inboxes of an edge share `edge_bytes`.
    pub(super) fn new(edge_bytes: Arc<AtomicUsize>, memory: TenantMemory) -> Arc<Inbox> {
        Arc::new(Inbox { state: Mutex::default(), edge_bytes, memory })
    }

    /// Queues the deliveries of one message, or records the message as missed if there is no room.
    pub(super) fn deliver(&self, message: &Message, deliveries: impl IntoIterator<Item = Delivery>) {
        let is_under_pressure = self.edge_bytes.load(Ordering::Relaxed) > EDGE_BYTES_MAX;
        let bytes_max = if is_under_pressure { BYTES_MAX_UNDER_PRESSURE } else { BYTES_MAX };
        self.change(|state| {
            let has_memory = || state.admits(message, |bytes| self.memory.reserve_queued(bytes));
            if state.bytes >= bytes_max || !state.missed.is_empty() || !has_memory() {
                let order = message.instance.order;
                return state.miss(message.slots, order.saturating_sub(1), order);
            }
            deliveries.into_iter().for_each(|delivery| self.push(state, delivery));
        });
    }

    /// Queues a message of a shared subscription, for which no backlog can stand. Returns false if there is no memory for it.
    pub(super) fn deliver_shared(&self, delivery: Delivery) -> bool {
        self.change(|state| {
            let is_admitted = state.admits(&delivery.message, |bytes| self.memory.reserve_incoming(bytes));
            if is_admitted {
                self.push(state, delivery);
            }
            is_admitted
        })
    }

    /// Returns true if a message of a shared subscription is queued.
    pub(super) fn has_shared(&self) -> bool {
        let is_shared = |item: &Item| matches!(item, Item::Delivery(Delivery { shared: Some(_), .. }));
        self.state.lock().items.iter().any(is_shared)
    }

    fn push(&self, state: &mut State, delivery: Delivery) {
        let bytes = delivery.message.bytes();
        state.bytes += bytes;
        self.edge_bytes.fetch_add(bytes, Ordering::Relaxed);
        state.items.push_back(Item::Delivery(delivery));
    }

    /// Records that the feed has not delivered the messages with `after < order <= until`.
    pub(super) fn miss(&self, slots: Slots, after: u64, until: u64) {
        self.change(|state| state.miss(slots, after, until));
    }

    /// Queues a backlog after everything else.
    pub(super) fn push_backlog(&self, backlog: Backlog) {
        self.change(|state| {
            state.close_missed();
            state.items.push_back(Item::Backlog(backlog));
        });
    }

    /// Puts the unread part of a backlog back.
    pub(super) fn return_backlog(&self, backlog: Backlog) {
        self.state.lock().items.push_front(Item::Backlog(backlog));
    }

    /// Tells the connection to close. The first reason counts.
    pub(super) fn dismiss(&self, dismissal: Dismissal) {
        self.change(|state| {
            state.dismissal.get_or_insert(dismissal);
        });
    }

    pub(super) fn signal_commands(&self) {
        self.change(|state| state.has_commands = true);
    }

    /// Returns true if the operator has sent new commands, and wakes the task at the next change of the inbox.
    ///
    /// # Errors
    /// The connection must close.
    pub(super) fn watch(&self, context: &Context<'_>) -> Result<bool, Dismissal> {
        let mut state = self.state.lock();
        if !state.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            state.waker = Some(context.waker().clone());
        }
        state.dismissal.map_or(Ok(std::mem::take(&mut state.has_commands)), Err)
    }

    /// Takes the next item. A delivery is taken only if `is_wanted` accepts it.
    pub(super) fn pop(&self, is_wanted: impl FnOnce(&Delivery) -> bool) -> Option<Item> {
        let mut state = self.state.lock();
        if state.items.is_empty() {
            state.items.shrink_to(IDLE_ITEMS);
            state.close_missed();
        }
        let item = state.items.pop_front_if(|item| match item {
            Item::Delivery(delivery) => is_wanted(delivery),
            Item::Backlog(_) => true,
        })?;
        if let Item::Delivery(delivery) = &item {
            let bytes = delivery.message.bytes();
            state.bytes -= bytes;
            self.edge_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        Some(item)
    }

    /// Returns backlogs that cover everything in the inbox, except the messages of shared subscriptions.
    pub(super) fn undelivered(&self) -> Vec<Backlog> {
        let state = self.state.lock();
        let mut queued = State { missed: state.missed.clone(), ..State::default() };
        for item in &state.items {
            match item {
                Item::Backlog(backlog) => queued.items.push_back(Item::Backlog(backlog.clone())),
                Item::Delivery(Delivery { message, shared: None, .. }) => {
                    queued.miss(
                        message.slots,
                        message.instance.order.saturating_sub(1),
                        message.instance.order,
                    );
                }
                Item::Delivery(_) => {}
            }
        }
        queued.close_missed();
        let backlog = |item| if let Item::Backlog(backlog) = item { Some(backlog) } else { None };
        queued.items.into_iter().filter_map(backlog).collect()
    }

    /// Returns the number of queued messages, and the backlogs.
    pub(super) fn waiting(&self) -> (usize, Vec<Backlog>) {
        let state = self.state.lock();
        let backlog =
            |item: &Item| if let Item::Backlog(backlog) = item { Some(backlog.clone()) } else { None };
        let mut backlogs: Vec<_> = state.items.iter().filter_map(backlog).collect();
        let messages = state.items.len() - backlogs.len();
        backlogs.extend_from_slice(&state.missed);
        (messages, backlogs)
    }

    /// Returns true while so many items are queued that no subscription may add its retained messages.
    pub(super) fn is_crowded(&self) -> bool {
        self.state.lock().items.len() >= ITEMS_MAX
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        result
    }
}

impl State {
    fn admits(&self, message: &Message, reserve: impl FnOnce(usize) -> Option<Share>) -> bool {
        self.bytes + message.bytes() <= TenantMemory::UNCHARGED_BYTES_MAX || message.charge(reserve)
    }

    fn miss(&mut self, slots: Slots, after: u64, until: u64) {
        // A backlog for other slots of the same shard, from before a split or a merge, must not grow past this one.
        if self.missed.iter().any(|known| known.slots != slots && known.slots.overlap(slots).is_some()) {
            self.close_missed();
        }
        match self.missed.iter_mut().find(|known| known.slots == slots) {
            Some(known) => {
                known.after = known.after.min(after);
                known.until = known.until.max(until);
            }
            None => self.missed.push(Backlog { slots, after, until, kind: BacklogKind::Missed }),
        }
    }

    /// Turns the missed messages into items, so that further items follow them.
    fn close_missed(&mut self) {
        self.items.extend(self.missed.drain(..).map(Item::Backlog));
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.edge_bytes.fetch_sub(self.state.get_mut().bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::QoS;
    use banyan_net::{Budget, TenantId};
    use banyan_proto::v1;

    #[test]
    fn members_of_shared_subscriptions_stay_within_the_budget() {
        let memory = TenantMemory::new(&Budget::new(8 << 20), TenantId::named("workers"));
        let edge_bytes = Arc::new(AtomicUsize::new(0));
        let inboxes = [(); 20].map(|()| Inbox::new(Arc::clone(&edge_bytes), memory.clone()));
        for inbox in &inboxes {
            let message = v1::TopicMessage { payload: vec![0; 1 << 20].into(), ..Default::default() };
            let is_queued = inbox.deliver_shared(Delivery {
                message: Message::new(message, Slots::ALL),
                topic: "jobs".into(),
                filter: None,
                qos: QoS::AtLeastOnce,
                is_retained: false,
                subscription_ids: None.into_iter().collect(),
                shared: None,
            });
            assert_eq!(is_queued, !inbox.state.lock().items.is_empty());
        }
        assert!((4 << 20..8 << 20).contains(&edge_bytes.load(Ordering::Relaxed)));
    }
}
