//! The distinct filters of this edge, and their subscribers.
//!
//! A node gets each filter once, and reports which filters a message matches. A new subscription becomes active in a shard
//! when that shard's `Synced` arrives. Its retained messages, or those that it has missed while offline, are queued at that
//! point, so that they end exactly where the feed starts.

use super::{members::Members, shards::Shards};
use crate::{
    server::{
        inbox::{Backlog, BacklogKind, Inbox},
        message::{ActiveSubscription, Delivery, Message, SharedTicket, scopes, selectors, slots_of},
    },
    topics::Filter,
};
use banyan_broker::{Position, Slots};
use banyan_edge_core::metrics::GaugeGuard;
use banyan_metrics::Gauge;
use banyan_model::{Entity, path::Slot};
use banyan_proto::v1::{self, feed_request::Kind as Request};
use std::{
    collections::{BTreeSet, HashMap, hash_map::Entry},
    sync::Arc,
    time::Instant,
};
use tokio::sync::oneshot;

/// Identifies a filter at this edge.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(in crate::server) struct Handle(u64);

/// The stored messages with which subscriptions start.
pub(in crate::server) enum Start {
    /// The retained messages of these subscriptions.
    Retained(Vec<Arc<ActiveSubscription>>),
    /// The messages that these subscriptions have missed while their client was offline.
    Offline(Arc<[Arc<ActiveSubscription>]>),
}

/// A scope, and the number of something in it.
type ScopeIndex = BTreeSet<(Option<Slot>, u64)>;

#[derive(Default)]
pub(super) struct Filters {
    filters: HashMap<u64, FilterEntry>,
    /// By the owner of the topics, and by the filter as sent.
    numbers: HashMap<Arc<(Entity, String)>, u64>,
    filters_by_scope: ScopeIndex,
    /// By the number of their `Sync`.
    activations: HashMap<u64, Activation>,
    activations_by_scope: ScopeIndex,
    pub(super) members: Members,
    count: u64,
    /// The number of filters, for the metrics.
    gauge: Gauge,
}

struct FilterEntry {
    key: Arc<(Entity, String)>,
    filter: Arc<Filter>,
    scopes: Vec<Option<Slot>>,
    /// By the serial number of their connections.
    subscribers: HashMap<u64, Subscriber>,
    _counted: GaugeGuard<Gauge>,
}

struct Subscriber {
    inbox: Arc<Inbox>,
    subscription: Arc<ActiveSubscription>,
    /// The activation that has added the subscriber.
    activation: u64,
    membership: Option<Box<v1::FeedJoin>>,
}

/// The subscriptions of one SUBSCRIBE or one resumed session, until all their shards have confirmed them.
struct Activation {
    inbox: Arc<Inbox>,
    scopes: Vec<Option<Slot>>,
    /// Not 0 in the slots that are not confirmed yet.
    waiting: Position,
    since: Position,
    start: Start,
    done: oneshot::Sender<Position>,
}

/// Returns the numbers in the scopes that overlap some slots.
fn within(index: &ScopeIndex, slots: Slots) -> BTreeSet<u64> {
    let everywhere = index.range((None, 0)..=(None, u64::MAX));
    let here = index.range((Some(slots.first), 0)..=(Some(slots.last), u64::MAX));
    everywhere.chain(here).map(|(_, number)| *number).collect()
}

impl FilterEntry {
    fn add_request(&self, id: u64, slots: Slots) -> Request {
        Request::Add(v1::FeedFilter { id, selectors: selectors(&self.filter, slots).collect() })
    }

    fn join_request(&self, join: &v1::FeedJoin, slots: Slots) -> Request {
        Request::Join(v1::FeedJoin { selectors: selectors(&self.filter, slots).collect(), ..join.clone() })
    }

    fn is_shared(&self) -> bool {
        self.filter.share().is_some()
    }
}

impl Filters {
    pub(super) fn new(gauge: Gauge) -> Filters {
        Filters { gauge, ..Filters::default() }
    }

    pub(super) fn subscribe(
        &mut self,
        shards: &mut Shards,
        (serial, inbox): (u64, &Arc<Inbox>),
        subscriptions: &[Arc<ActiveSubscription>],
        start: Start,
    ) -> (Vec<Handle>, oneshot::Receiver<Position>) {
        let handles: Vec<Handle> = subscriptions.iter().map(|one| self.add_filter(shards, one)).collect();
        let all = handles.iter().flat_map(|handle| &self.filters[&handle.0].scopes).copied();
        let mut scopes: Vec<Option<Slot>> = all.collect::<BTreeSet<_>>().into_iter().collect();
        if scopes.first() == Some(&None) {
            scopes.truncate(1);
        }
        let activation = shards.sync(&scopes);
        for (handle, subscription) in handles.iter().zip(subscriptions) {
            let Some(entry) = self.filters.get_mut(&handle.0) else { continue };
            let subscription = Arc::clone(subscription);
            match entry.subscribers.entry(serial) {
                Entry::Occupied(mut known) => known.get_mut().subscription = subscription,
                Entry::Vacant(new) => {
                    new.insert(Subscriber {
                        inbox: Arc::clone(inbox),
                        subscription,
                        activation,
                        membership: None,
                    });
                }
            }
        }
        let (done, since) = oneshot::channel();
        if scopes.is_empty() {
            // The receiver is returned below.
            let _ = done.send(Position::default());
        } else {
            self.activations_by_scope.extend(scopes.iter().map(|scope| (*scope, activation)));
            let waiting = scopes.iter().map(|scope| (slots_of(*scope), 1)).collect();
            let inbox = Arc::clone(inbox);
            let since = Position::default();
            self.activations.insert(activation, Activation { inbox, scopes, waiting, since, start, done });
        }
        (handles, since)
    }

    fn add_filter(&mut self, shards: &Shards, subscription: &ActiveSubscription) -> Handle {
        let key = (subscription.filter.owner().clone(), subscription.options.filter.clone());
        if let Some(number) = self.numbers.get(&key) {
            return Handle(*number);
        }
        self.count += 1;
        let id = self.count;
        let filter = Arc::clone(&subscription.filter);
        let entry = FilterEntry {
            key: Arc::new(key),
            scopes: scopes(&filter),
            filter,
            subscribers: HashMap::new(),
            _counted: GaugeGuard::of(self.gauge.clone()),
        };
        if !entry.is_shared() {
            shards.send(&entry.scopes, |slots| entry.add_request(id, slots));
        }
        self.filters_by_scope.extend(entry.scopes.iter().map(|scope| (*scope, id)));
        self.numbers.insert(Arc::clone(&entry.key), id);
        self.filters.insert(id, entry);
        Handle(id)
    }

    pub(super) fn join(&mut self, shards: &Shards, serial: u64, handle: Handle, join: v1::FeedJoin) {
        let Some(entry) = self.filters.get_mut(&handle.0) else { return };
        let Some(subscriber) = entry.subscribers.get_mut(&serial).filter(|one| one.membership.is_none())
        else {
            return;
        };
        self.count += 1;
        let join = v1::FeedJoin { member: self.count, ..join };
        subscriber.membership = Some(Box::new(join.clone()));
        self.members.add(join.member, (handle.0, serial), Arc::clone(&subscriber.inbox));
        shards.send(&entry.scopes, |slots| entry.join_request(&join, slots));
    }

    /// Resumes the paused members that have memory again.
    pub(super) fn resume_members(&mut self, shards: &Shards, now: Instant) {
        for (id, serial) in self.members.resumable(now) {
            let Some(entry) = self.filters.get_mut(&id) else { continue };
            let membership = entry.subscribers.get_mut(&serial).and_then(|one| one.membership.take());
            let Some(join) = membership else { continue };
            self.members.remove(join.member);
            shards.send(&entry.scopes, |_| Request::Leave(join.member));
            self.join(shards, serial, Handle(id), *join);
        }
    }

    pub(super) fn unsubscribe(&mut self, shards: &Shards, serial: u64, Handle(id): Handle) {
        let Entry::Occupied(mut entry) = self.filters.entry(id) else { return };
        let Some(subscriber) = entry.get_mut().subscribers.remove(&serial) else { return };
        if let Some(join) = subscriber.membership {
            self.members.remove(join.member);
            shards.send(&entry.get().scopes, |_| Request::Leave(join.member));
        }
        if entry.get().subscribers.is_empty() {
            let entry = entry.remove();
            if !entry.is_shared() {
                shards.send(&entry.scopes, |_| Request::Remove(id));
            }
            self.numbers.remove(&entry.key);
            for scope in entry.scopes {
                self.filters_by_scope.remove(&(scope, id));
            }
        }
        if self.activations.get(&subscriber.activation).is_some_and(|activation| activation.done.is_closed())
        {
            self.remove_activation(subscriber.activation);
        }
    }

    /// Returns the requests that tell a new leader all filters and members for its slots.
    pub(super) fn requests(&self, slots: Slots) -> Vec<Request> {
        let mut requests = Vec::new();
        for id in within(&self.filters_by_scope, slots) {
            let entry = &self.filters[&id];
            if entry.is_shared() {
                let joins =
                    entry.subscribers.values().filter_map(|subscriber| subscriber.membership.as_ref());
                requests.extend(joins.map(|join| entry.join_request(join, slots)));
            } else {
                requests.push(entry.add_request(id, slots));
            }
        }
        requests
    }

    /// Starts, in the slots of one shard, the subscriptions that a `Synced` confirms.
    pub(super) fn activate(&mut self, slots: Slots, sync: u64, order: u64) {
        for number in
            within(&self.activations_by_scope, slots).into_iter().take_while(|number| *number <= sync)
        {
            let Some(activation) = self.activations.get_mut(&number) else { continue };
            let started: Vec<Slots> = activation
                .waiting
                .pieces(slots)
                .filter(|(_, waits)| *waits > 0)
                .map(|(slots, _)| slots)
                .collect();
            activation.waiting.update(slots, |_| 0);
            activation.since.raise(&started.iter().map(|slots| (*slots, order)).collect());
            let push =
                |slots, kind| activation.inbox.push_backlog(Backlog { slots, after: 0, until: order, kind });
            for slots in started {
                match &activation.start {
                    Start::Offline(subscriptions) => {
                        push(slots, BacklogKind::Offline(Arc::clone(subscriptions)))
                    }
                    Start::Retained(subscriptions) => {
                        let here =
                            subscriptions.iter().filter(|one| selectors(&one.filter, slots).next().is_some());
                        here.for_each(|one| push(slots, BacklogKind::Retained(Arc::clone(one))));
                    }
                }
            }
            if activation.waiting.is_zero()
                && let Some(activation) = self.remove_activation(number)
            {
                // The connection may have closed.
                let _ = activation.done.send(activation.since);
            }
        }
    }

    fn remove_activation(&mut self, number: u64) -> Option<Activation> {
        let activation = self.activations.remove(&number)?;
        for scope in &activation.scopes {
            self.activations_by_scope.remove(&(*scope, number));
        }
        Some(activation)
    }

    /// Returns the slots in which a subscriber is not active yet, unless there are none.
    fn waiting(&self, subscriber: &Subscriber) -> Option<&Position> {
        if self.activations.is_empty() {
            return None;
        }
        self.activations.get(&subscriber.activation).map(|activation| &activation.waiting)
    }

    /// Returns the subscribers of a filter that are active in the slot of a message.
    fn active<'a>(
        &'a self,
        entry: &'a FilterEntry,
        message: &'a Message,
    ) -> impl Iterator<Item = (&'a u64, &'a Subscriber)> {
        let subscribers = entry.subscribers.iter();
        subscribers.filter(|(_, one)| self.waiting(one).is_none_or(|waiting| waiting.at(message.slot()) == 0))
    }

    /// Queues a new message for the subscribers of the filters that match it. Those of `missed` must read it.
    pub(super) fn deliver(&self, message: &Arc<Message>, matched: &[u64], missed: &[u64]) {
        let order = message.instance.order;
        let reading =
            missed.iter().filter_map(|id| self.filters.get(id)).flat_map(|entry| self.active(entry, message));
        let reading: HashMap<&u64, &Subscriber> = reading.collect();
        reading.values().for_each(|one| one.inbox.miss(message.slots, order.saturating_sub(1), order));
        let mut overlapping: HashMap<u64, (&Inbox, Vec<Delivery>)> = HashMap::new();
        for entry in matched.iter().filter_map(|id| self.filters.get(id)) {
            let Some(topic) = message.topic(&entry.filter) else { continue };
            for (serial, Subscriber { inbox, subscription, .. }) in self.active(entry, message) {
                let delivery =
                    subscription.delivery(message, &topic).filter(|_| !reading.contains_key(serial));
                let Some(delivery) = delivery else { continue };
                if matched.len() == 1 {
                    inbox.deliver(message, [delivery]);
                } else {
                    delivery.add_to(&mut overlapping.entry(*serial).or_insert((inbox, Vec::new())).1);
                }
            }
        }
        for (inbox, deliveries) in overlapping.into_values() {
            inbox.deliver(message, deliveries);
        }
    }

    /// Queues a message for a member. Returns false if the message does not match the filter exactly, so that no member
    /// needs it.
    pub(super) fn deliver_shared(&mut self, message: &Arc<Message>, ticket: SharedTicket) -> bool {
        let member = self.members.subscriber(ticket.ack.member);
        let subscriber = member.and_then(|(id, serial)| self.filters.get(&id)?.subscribers.get(&serial));
        // The leader gives the messages of a member that has left to another one.
        let Some(Subscriber { subscription, .. }) = subscriber else { return true };
        let topic = message.topic(&subscription.filter);
        let Some(delivery) = topic.and_then(|topic| subscription.delivery(message, &topic)) else {
            return false;
        };
        self.members.deliver(ticket.ack.member, Delivery { shared: Some(ticket), ..delivery });
        true
    }

    /// Makes the active subscribers in some slots read the messages that no feed has delivered.
    pub(super) fn miss(&self, slots: Slots, after: u64, until: u64) {
        let entries = within(&self.filters_by_scope, slots).into_iter().map(|id| &self.filters[&id]);
        let mut inboxes = HashMap::new();
        for entry in entries.filter(|entry| !entry.is_shared()) {
            let here = || entry.scopes.iter().filter_map(|scope| slots_of(*scope).overlap(slots));
            let is_started = |waiting: &Position| {
                here().flat_map(|slots| waiting.pieces(slots)).any(|(_, waits)| waits == 0)
            };
            let active = entry.subscribers.iter().filter(|(_, one)| self.waiting(one).is_none_or(is_started));
            inboxes.extend(active.map(|(serial, one)| (serial, &one.inbox)));
        }
        inboxes.into_values().for_each(|inbox| inbox.miss(slots, after, until));
    }

    /// Returns the position up to which the messages of a connection's subscriptions have reached its inbox.
    pub(super) fn position(
        &self,
        shards: &Shards,
        serial: u64,
        handles: impl Iterator<Item = Handle>,
    ) -> Position {
        let entries: Vec<&FilterEntry> = handles.filter_map(|handle| self.filters.get(&handle.0)).collect();
        let mut position = shards.position(entries.iter().flat_map(|entry| &entry.scopes).copied());
        let subscribers = entries.iter().filter_map(|entry| entry.subscribers.get(&serial));
        let activations: BTreeSet<u64> = subscribers.map(|subscriber| subscriber.activation).collect();
        for activation in activations.iter().filter_map(|number| self.activations.get(number)) {
            for (slots, _) in activation.waiting.pieces(Slots::ALL).filter(|(_, waits)| *waits > 0) {
                position.update(slots, |_| 0);
            }
        }
        position
    }
}
