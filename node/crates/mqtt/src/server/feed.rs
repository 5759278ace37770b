//! The edge's feeds: one stream to each node, over which the leaders send the messages that match this edge's filters.
//!
//! `shards` keeps every shard attached to its leader, `filters` routes the messages to the inboxes of their subscribers,
//! `connections` closes the connections that the cluster has ended, and `stream` runs the stream to one node. All of them
//! share one lock, so that each subscriber sees the events of a shard in the order in which its leader has sent them.

mod connections;
mod filters;
mod members;
mod shards;
mod stream;

pub(super) use filters::{Handle, Start};
pub(super) use shards::Leader;

use super::{
    inbox::{Backlog, Dismissal, Inbox},
    message::{ActiveSubscription, Message, SharedTicket},
};
use banyan_broker::{Position, Slots};
use banyan_client::Client;
use banyan_metrics::Gauge;
use banyan_model::{path::Slot, placement::NodeId};
use banyan_net::{FairQueue, TenantMemory};
use banyan_proto::v1::{self, feed_event::Kind as Event, feed_request::Kind as Request};
use connections::{Connections, UNCONFIRMED_MAX};
use filters::Filters;
use parking_lot::Mutex;
use shards::Shards;
use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::sync::{Notify, oneshot};

/// Interval of the checks normally, and while a shard is detached or a member is paused.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const ATTACH_INTERVAL: Duration = Duration::from_millis(30);
/// Maximum number of reads that wait for their first page. After a leader change, all subscribers start one.
/// A read can wait for a customer's server, so each tenant gets only a share.
const READS_OPENING_MAX: usize = 128;

/// The feeds of an edge.
pub(super) struct Feeds {
    pub(super) client: Client,
    /// Identifies this process in the records of its connections.
    pub(super) edge: u64,
    pub(super) reads_opening: FairQueue,
    state: Mutex<State>,
    /// Notified when a shard needs a new attachment.
    detached: Arc<Notify>,
    inbox_bytes: Arc<AtomicUsize>,
    serials: AtomicU64,
    started: Instant,
    /// The time of the last check, in seconds since `started`.
    checked_s: AtomicU64,
}

#[derive(Default)]
struct State {
    shards: Shards,
    filters: Filters,
    connections: Connections,
}

/// A connection's place in the feeds. Dropping it stops the dismissals.
pub(super) struct Registration {
    pub(super) feeds: Arc<Feeds>,
    pub(super) serial: u64,
    pub(super) inbox: Arc<Inbox>,
    slot: Slot,
}

impl Feeds {
    /// Starts the feeds. They run until the result is dropped.
    pub(super) fn start(client: Client, filter_count: Gauge) -> Arc<Feeds> {
        let feeds = Arc::new(Feeds {
            client,
            edge: rand::random(),
            reads_opening: FairQueue::new(READS_OPENING_MAX),
            state: Mutex::new(State { filters: Filters::new(filter_count), ..State::default() }),
            detached: Arc::default(),
            inbox_bytes: Arc::default(),
            serials: AtomicU64::new(1),
            started: Instant::now(),
            checked_s: AtomicU64::new(0),
        });
        feeds.check();
        tokio::spawn(keep_attached(
            Arc::downgrade(&feeds),
            feeds.client.clone(),
            Arc::clone(&feeds.detached),
        ));
        feeds
    }

    /// Creates the inbox of a connection whose session is in `slot`.
    pub(super) fn register(self: &Arc<Self>, slot: Slot, memory: TenantMemory) -> Registration {
        let serial = self.serials.fetch_add(1, Ordering::Relaxed);
        let inbox = Inbox::new(Arc::clone(&self.inbox_bytes), memory);
        self.state.lock().connections.add(slot, serial, &inbox);
        Registration { feeds: Arc::clone(self), serial, inbox, slot }
    }

    /// Returns true if the process was suspended for a long time and has not yet closed its connections.
    pub(super) fn was_suspended(&self, now: Instant) -> bool {
        let checked = self.started + Duration::from_secs(self.checked_s.load(Ordering::Acquire));
        now.saturating_duration_since(checked) > UNCONFIRMED_MAX
    }

    /// Returns the leader from which the messages of a slot can be read.
    pub(super) fn leader(&self, slot: Slot) -> Option<Leader> {
        self.state.lock().shards.leader(slot)
    }

    /// Tells the leader that a member has received a message of its shared subscription.
    pub(super) fn acknowledge(&self, SharedTicket { attachment, ack }: SharedTicket) {
        let mut state = self.state.lock();
        state.filters.members.acknowledge(ack.member);
        state.shards.send_to(attachment, Request::Ack(ack));
    }

    /// Attaches the shards that need it, closes unconfirmed connections and resumes members. Returns true if nothing remains.
    fn check(self: &Arc<Self>) -> bool {
        let now = Instant::now();
        let map = self.client.map().borrow().clone();
        let mut state = self.state.lock();
        let State { shards, filters, connections } = &mut *state;
        if self.was_suspended(now) || banyan_client::internal::is_read_only(&self.client) {
            connections.dismiss(Slots::ALL, Dismissal::Stale, |_| true);
        }
        self.checked_s.store((now - self.started).as_secs(), Ordering::Release);
        let Some(map) = map else { return false };
        shards.follow(&map);
        for (slots, silence) in shards.silences(now) {
            connections.check(slots, silence);
        }
        for (node, requests) in shards.attach(&self.client, &map, now, |slots| filters.requests(slots)) {
            tokio::spawn(stream::run(Arc::downgrade(self), self.client.clone(), self.edge, node, requests));
        }
        filters.resume_members(shards, now);
        shards.are_attached() && !filters.members.has_paused()
    }

    fn receive(&self, node: NodeId, events: Vec<v1::FeedEvent>) {
        let mut state = self.state.lock();
        let State { shards, filters, connections } = &mut *state;
        shards.hear(node);
        for v1::FeedEvent { attachment, kind } in events {
            // Events of an attachment that this edge has given up may still arrive.
            let Some((shard, kind)) = shards.attached(attachment).zip(kind) else { continue };
            let slots = shard.slots;
            match kind {
                // Before `Synced`, the filters were incomplete. The subscribers read these messages instead.
                Event::Message(_) if !shard.is_synced() => {}
                Event::Message(v1::FeedMessage { message, filters: matched, missed }) => {
                    let Some(message) = message else { continue };
                    shard.pass(message.order);
                    filters.deliver(&Message::new(message, slots), &matched, &missed);
                }
                Event::Shared(v1::FeedShared { message, member, ticket }) => {
                    let ticket = SharedTicket { attachment, ack: v1::FeedAck { member, ticket } };
                    if !message
                        .is_some_and(|message| filters.deliver_shared(&Message::new(message, slots), ticket))
                    {
                        shards.send_to(attachment, Request::Ack(ticket.ack));
                    }
                }
                Event::Progress(order) => shard.reach(order),
                Event::Synced(v1::FeedSynced { sync, order }) => {
                    for (slots, after) in shard.gaps(order) {
                        filters.miss(slots, after, order);
                    }
                    filters.activate(slots, sync, order);
                    shards.synced(attachment, order);
                }
                Event::Detached(redirect) => {
                    let leader = (redirect.leader != 0).then_some(NodeId(redirect.leader));
                    self.client.redirect(shard.id, node, leader);
                    shards.detach(attachment);
                    self.detached.notify_one();
                }
                Event::Close(close) => connections.close(close),
                Event::Connections(known) => connections.compare(slots, known),
            }
        }
    }

    fn lose(&self, node: NodeId) {
        for shard in self.state.lock().shards.lose(node) {
            self.client.redirect(shard, node, None);
        }
        self.detached.notify_one();
    }
}

impl Registration {
    /// Returns the connection's identity in the cluster.
    pub(super) fn id(&self) -> v1::MqttConnectionId {
        v1::MqttConnectionId { edge: self.feeds.edge, serial: self.serial }
    }

    /// Records that the cluster has accepted the connection under this number.
    pub(super) fn confirm(&self, number: u64, has_will: bool) {
        self.feeds.state.lock().connections.confirm(self.slot, self.serial, number, has_will);
    }

    /// Adds or changes subscriptions. The receiver gets the position after which their new messages reach the inbox.
    pub(super) fn subscribe(
        &self,
        subscriptions: &[Arc<ActiveSubscription>],
        start: Start,
    ) -> (Vec<Handle>, oneshot::Receiver<Position>) {
        let State { shards, filters, .. } = &mut *self.feeds.state.lock();
        filters.subscribe(shards, (self.serial, &self.inbox), subscriptions, start)
    }

    /// Makes the connection a member of a shared subscription's group.
    pub(super) fn join(&self, handle: Handle, join: v1::FeedJoin) {
        let State { shards, filters, .. } = &mut *self.feeds.state.lock();
        filters.join(shards, self.serial, handle, join);
    }

    pub(super) fn unsubscribe(&self, handle: Handle) {
        let State { shards, filters, .. } = &mut *self.feeds.state.lock();
        filters.unsubscribe(shards, self.serial, handle);
    }

    /// Returns the position up to which the messages of these subscriptions have reached the inbox, and what is still in it.
    pub(super) fn progress(&self, handles: impl Iterator<Item = Handle>) -> (Position, Vec<Backlog>) {
        let state = self.feeds.state.lock();
        (state.filters.position(&state.shards, self.serial, handles), self.inbox.undelivered())
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.feeds.state.lock().connections.remove(self.slot, self.serial);
    }
}

async fn keep_attached(feeds: Weak<Feeds>, client: Client, detached: Arc<Notify>) {
    let mut maps = client.map();
    while let Some(is_idle) = feeds.upgrade().map(|feeds| feeds.check()) {
        tokio::select! {
            () = tokio::time::sleep(if is_idle { IDLE_INTERVAL } else { ATTACH_INTERVAL }) => {}
            () = detached.notified() => {}
            Ok(()) = maps.changed() => {}
        }
    }
}
