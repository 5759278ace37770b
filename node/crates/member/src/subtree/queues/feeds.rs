//! Matches the new instances of a shard against the filters of MQTT subscribers (docs/decisions/0090).
//!
//! A consumer, such as the feed of an edge, *attaches* to the leader and adds filters. Each applied batch is looked up in
//! one trie, and the matches are queued for their consumers. Nothing is read from the store.
//!
//! Invariants: between `Synced` and `Detached`, a consumer gets every matching instance, in order. A consumer that cannot be
//! served is detached, never skipped, so that it reads what it has missed.

use super::shard_time::ShardTime;
use crate::subtree::{ShardError, ShardHandle, TopicFilter};
use banyan_broker::{
    Slots, Trie, address,
    records::{ClosedConnection, Hints},
    search,
};
use banyan_model::{Entity, Path, Timestamp, envelope, record::Instance};
use banyan_proto::v1;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};

/// What a queued event counts for besides its payloads, in bytes.
const EVENT_BYTES: usize = 256;
/// Size up to which a payload is copied, so that it does not keep its whole log entry in memory.
const COPIED_BYTES_MAX: usize = 16 << 10;
/// Time within which the edges attach to a new leader.
const ATTACH_TIME: Duration = Duration::from_secs(3);
/// Delay after which the timers' task must have noticed a new connection, in milliseconds.
const CONNECTION_NOTICE_MS: i64 = 1_000;

/// The consumers of one shard.
#[derive(Default)]
pub(crate) struct ShardFeeds {
    state: Mutex<State>,
    has_filters: AtomicBool,
    due_sooner: Notify,
}

#[derive(Default)]
struct State {
    leading_since: Option<Instant>,
    /// All instances up to this order have been published, and all later ones have a higher order.
    order: u64,
    /// The time of the newest entry, while the shard does not record orders.
    unordered_time: Option<Timestamp>,
    trie: Trie<Route>,
    consumers: HashMap<u64, Consumer>,
    attachments: u64,
    /// The earliest time at which the timers' task has work, since it last checked.
    due: Option<Timestamp>,
}

struct Consumer {
    edge: Option<u64>,
    /// The consumer's own number for the attachment.
    tag: u64,
    queue: EventQueue,
}

/// A filter that matches.
#[derive(Clone)]
pub(crate) struct Route {
    consumer: u64,
    pub(crate) filter: u64,
    pub(crate) kind: TopicFilter,
    /// The entity that must be allowed to read the container.
    pub(crate) entity: Arc<Entity>,
}

/// A new instance with the filters of one consumer that match it.
pub(crate) struct Match {
    pub(crate) container: Path,
    pub(crate) message: v1::TopicMessage,
    pub(crate) routes: Vec<Route>,
}

/// An event of an attachment.
pub(crate) enum ShardEvent {
    Matches(Vec<Match>),
    /// An event that needs no permission check.
    Plain(v1::feed_event::Kind),
    Detached,
}

/// An event with the tag of its attachment, and its share of the queue.
pub(crate) type QueuedEvent = (u64, ShardEvent, Option<OwnedSemaphorePermit>);

/// The queue of a consumer. It is limited in bytes.
#[derive(Clone)]
pub(crate) struct EventQueue {
    events: mpsc::UnboundedSender<QueuedEvent>,
    bytes: Arc<Semaphore>,
}

impl EventQueue {
    pub(crate) fn new(bytes_max: usize) -> (EventQueue, mpsc::UnboundedReceiver<QueuedEvent>) {
        let (events, receiver) = mpsc::unbounded_channel();
        (EventQueue { events, bytes: Arc::new(Semaphore::new(bytes_max)) }, receiver)
    }

    /// Queues an event whose number the caller limits.
    pub(crate) fn push_unmetered(&self, tag: u64, event: ShardEvent) {
        // A consumer that has ended drops its attachments.
        let _ = self.events.send((tag, event, None));
    }

    /// Returns false if the queue is full.
    fn push(&self, tag: u64, event: ShardEvent) -> bool {
        let payloads = match &event {
            ShardEvent::Matches(matches) => {
                matches.iter().map(|one| EVENT_BYTES + one.message.encoded_len()).sum()
            }
            ShardEvent::Plain(_) | ShardEvent::Detached => 0,
        };
        let bytes = u32::try_from(EVENT_BYTES + payloads).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.bytes).try_acquire_many_owned(bytes);
        permit.is_ok_and(|permit| self.events.send((tag, event, Some(permit))).is_ok())
    }
}

impl ShardFeeds {
    /// Returns true if the next batch should record its instances.
    pub(crate) fn has_filters(&self) -> bool {
        self.has_filters.load(Ordering::Acquire)
    }

    /// Publishes an applied batch. `instances` is `None` if they were not recorded.
    pub(crate) fn publish(
        &self,
        newest: Timestamp,
        order: Option<u64>,
        instances: Option<Vec<(Path, Instance)>>,
        hints: Hints,
    ) {
        let mut state = self.state.lock();
        state.order = state.order.max(order.unwrap_or_else(|| envelope::order_at(newest).saturating_sub(1)));
        state.unordered_time = order.is_none().then_some(newest);
        if state.leading_since.is_none() {
            return;
        }
        match instances {
            Some(instances) => state.send_matches(instances),
            None if state.trie.is_empty() => {}
            // The first filter was added while the batch was being applied.
            None => state.detach_all(),
        }
        for closed in hints.closed {
            state.close(closed);
        }
        let notice = hints.has_connected.then(|| Timestamp(newest.0.saturating_add(CONNECTION_NOTICE_MS)));
        if let Some(due) = hints.due.into_iter().chain(notice).min()
            && state.due.is_none_or(|known| due < known)
        {
            state.due = Some(due);
            self.due_sooner.notify_one();
        }
    }

    pub(crate) fn lead(&self) {
        self.state.lock().leading_since = Some(Instant::now());
    }

    pub(crate) fn follow(&self) {
        let mut state = self.state.lock();
        state.leading_since = None;
        state.detach_all();
    }

    /// Detaches all consumers, because the shard's slots have changed.
    pub(crate) fn release(&self) {
        self.state.lock().detach_all();
    }

    pub(crate) fn order(&self) -> u64 {
        self.state.lock().order
    }

    /// Asks an edge to close a connection. Returns false if that edge is certainly not listening.
    pub(crate) fn request_close(&self, connection: ClosedConnection) -> bool {
        let mut state = self.state.lock();
        state.close(connection) || state.leading_since.is_none_or(|since| since.elapsed() < ATTACH_TIME)
    }

    /// Returns the earliest time signaled since the last call.
    pub(crate) fn take_due(&self) -> Option<Timestamp> {
        self.state.lock().due.take()
    }

    /// Waits until a time is signaled that is earlier than the known one, and returns it.
    pub(crate) async fn due_sooner(&self) -> Option<Timestamp> {
        self.due_sooner.notified().await;
        self.state.lock().due
    }
}

impl State {
    fn send_matches(&mut self, instances: Vec<(Path, Instance)>) {
        let mut by_consumer: HashMap<u64, Vec<Match>> = HashMap::new();
        let mut routes: Vec<&Route> = Vec::new();
        for (container, instance) in instances {
            let Some(address) = address::of(&container) else { continue };
            routes.clear();
            self.trie.visit(&address, |route| routes.push(route));
            if routes.is_empty() {
                continue;
            }
            routes.sort_by_key(|route| (route.consumer, route.filter));
            routes.dedup_by_key(|route| (route.consumer, route.filter));
            let mut message = search::message(address, instance, Timestamp(0));
            let parts = message.envelope.iter_mut().chain([&mut message.payload]);
            parts
                .filter(|part| part.len() <= COPIED_BYTES_MAX)
                .for_each(|part| *part = Bytes::copy_from_slice(part));
            let consumers = routes.chunk_by(|one, other| one.consumer == other.consumer);
            let messages = std::iter::repeat_n(message, consumers.clone().count());
            for (routes, message) in consumers.zip(messages) {
                let matches = by_consumer.entry(routes[0].consumer).or_default();
                let routes = routes.iter().copied().cloned().collect();
                matches.push(Match { container: container.clone(), message, routes });
            }
        }
        for (consumer, matches) in by_consumer {
            self.send(consumer, ShardEvent::Matches(matches));
        }
    }

    fn send(&mut self, id: u64, event: ShardEvent) {
        if self.consumers.get(&id).is_some_and(|consumer| !consumer.queue.push(consumer.tag, event)) {
            self.detach(id);
        }
    }

    /// Returns true if the connection's edge is attached.
    fn close(&mut self, ClosedConnection { id, slot, is_takeover }: ClosedConnection) -> bool {
        let of_edge = self.consumers.iter().filter(|(_, consumer)| consumer.edge == Some(id.edge));
        let Some(consumer) = of_edge.map(|(consumer, _)| *consumer).max() else { return false };
        let close = v1::FeedClose { slot: slot.0, serial: id.serial, is_takeover };
        self.send(consumer, ShardEvent::Plain(v1::feed_event::Kind::Close(close)));
        true
    }

    fn detach(&mut self, id: u64) {
        if let Some(consumer) = self.consumers.remove(&id) {
            consumer.queue.push_unmetered(consumer.tag, ShardEvent::Detached);
        }
    }

    fn detach_all(&mut self) {
        for (_, consumer) in self.consumers.drain() {
            consumer.queue.push_unmetered(consumer.tag, ShardEvent::Detached);
        }
    }

    /// Returns the order. Without exact orders, it first ensures that the next instances get a later time.
    fn settled_order(&mut self, time: &ShardTime) -> u64 {
        if let Some(newest) = self.unordered_time {
            self.order = self.order.max(envelope::order_at(time.pass(newest)).saturating_sub(1));
        }
        self.order
    }
}

/// A consumer's connection to a shard. Dropping it removes its filters.
pub(crate) struct Attachment {
    pub(crate) shard: ShardHandle,
    pub(crate) slots: Slots,
    id: u64,
    patterns: HashMap<u64, Box<[Box<str>]>>,
    /// The last order that was reported, and the shard's order at the previous report.
    reported: u64,
    observed: u64,
}

impl ShardHandle {
    /// Attaches a consumer, if this replica leads exactly these slots. The events carry `tag`.
    pub(crate) fn attach(
        &self,
        slots: Slots,
        edge: Option<u64>,
        tag: u64,
        queue: EventQueue,
    ) -> Result<Attachment, ShardError> {
        self.read_slots(slots, |_| Ok(()))?;
        let mut state = self.inner.signals.feeds().state.lock();
        // Checked under the lock, because a later change of the slots detaches this consumer.
        let owned = self.inner.owned_slots.now();
        if state.leading_since.is_none() || (owned.first, owned.last) != (slots.first, slots.last) {
            return Err(ShardError::NotLeader { leader: self.group().leader() });
        }
        state.attachments += 1;
        let id = state.attachments;
        state.consumers.insert(id, Consumer { edge, tag, queue });
        Ok(Attachment { shard: self.clone(), slots, id, patterns: HashMap::new(), reported: 0, observed: 0 })
    }

    /// Returns true once the shard records the order of its instances.
    pub(crate) fn is_ordered(&self) -> bool {
        self.inner.signals.feeds().state.lock().unordered_time.is_none()
    }
}

impl Attachment {
    /// Adds a filter, or replaces the one with this number.
    pub(crate) fn add(&mut self, filter: u64, selectors: Vec<v1::TopicSelector>) {
        self.remove(filter);
        let feeds = self.shard.inner.signals.feeds();
        let mut state = feeds.state.lock();
        let mut patterns = Vec::with_capacity(selectors.len());
        for v1::TopicSelector { pattern, entity, .. } in selectors {
            // No container is nested this deeply, and the trie's recursion must be limited.
            if address::names(&pattern).count() <= banyan_model::path::SEGMENTS_MAX {
                state.trie.insert(
                    &pattern,
                    Route {
                        consumer: self.id,
                        filter,
                        kind: TopicFilter::of(&pattern),
                        entity: Arc::new(Entity(entity)),
                    },
                );
                patterns.push(pattern.into());
            }
        }
        feeds.has_filters.store(!state.trie.is_empty(), Ordering::Release);
        self.patterns.insert(filter, patterns.into());
    }

    pub(crate) fn remove(&mut self, filter: u64) {
        let Some(patterns) = self.patterns.remove(&filter) else { return };
        let feeds = self.shard.inner.signals.feeds();
        let mut state = feeds.state.lock();
        for pattern in patterns {
            state.trie.remove(&pattern, |route| route.consumer == self.id && route.filter == filter);
        }
        feeds.has_filters.store(!state.trie.is_empty(), Ordering::Release);
    }

    /// Queues `Synced` with the order after which the current filters apply.
    pub(crate) fn sync(&mut self, sync: u64) {
        let signals = &self.shard.inner.signals;
        let mut state = signals.feeds().state.lock();
        self.reported = state.settled_order(signals.time());
        let synced = v1::FeedSynced { sync, order: self.reported };
        state.send(self.id, ShardEvent::Plain(v1::feed_event::Kind::Synced(synced)));
    }

    /// Queues the shard's order if it has advanced.
    pub(crate) fn report_progress(&mut self) {
        let signals = &self.shard.inner.signals;
        let mut state = signals.feeds().state.lock();
        // In a busy shard, proposals with the newest time may still be under way.
        let order =
            if state.order == self.observed { state.settled_order(signals.time()) } else { state.order };
        self.observed = order;
        if order > self.reported {
            self.reported = order;
            state.send(self.id, ShardEvent::Plain(v1::feed_event::Kind::Progress(order)));
        }
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        self.shard.inner.signals.feeds().state.lock().consumers.remove(&self.id);
        for filter in self.patterns.keys().copied().collect::<Vec<_>>() {
            self.remove(filter);
        }
    }
}
