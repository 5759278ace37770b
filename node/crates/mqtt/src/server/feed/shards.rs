//! Keeps each shard attached to its leader, and tracks how far its messages have arrived.

use banyan_broker::{Position, Slots};
use banyan_client::{Client, Map};
use banyan_model::{
    envelope,
    path::Slot,
    placement::{NodeId, ShardId},
};
use banyan_program::backoff::doubled;
use banyan_proto::v1::{self, feed_request::Kind as Request};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::{Duration, Instant},
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Delay after a failed attempt to attach.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(300);

#[derive(Default)]
pub(super) struct Shards {
    /// By their last slot.
    shards: BTreeMap<Slot, Shard>,
    /// The last slot of the shard of each attachment.
    attachments: HashMap<u64, Slot>,
    nodes: HashMap<NodeId, Node>,
    epoch: Option<u64>,
    attachment_count: u64,
    /// The number of the latest `Sync`.
    syncs: u64,
}

struct Node {
    /// Requests accumulate only until the stream times out.
    requests: UnboundedSender<v1::FeedRequest>,
    heard_at: Instant,
}

pub(super) struct Shard {
    pub(super) id: ShardId,
    pub(super) slots: Slots,
    /// The messages have arrived up to `order`, and up to `inherited`, which comes from the shards that had these slots.
    order: u64,
    inherited: Position,
    attachment: Option<Attachment>,
    /// The last time at which the shard is known to have been attached.
    confirmed_at: Instant,
    failures: u32,
    retry_at: Instant,
}

struct Attachment {
    id: u64,
    node: NodeId,
    is_synced: bool,
    /// True while a `Sync` is under way, and true if another one must follow it.
    is_syncing: bool,
    needs_sync: bool,
}

/// The node that leads a shard.
#[derive(Clone, Copy)]
pub(in crate::server) struct Leader {
    pub(in crate::server) node: NodeId,
    pub(in crate::server) shard: ShardId,
    pub(in crate::server) slots: Slots,
}

impl Shard {
    pub(super) fn is_synced(&self) -> bool {
        self.attachment.as_ref().is_some_and(|attachment| attachment.is_synced)
    }

    /// Records that a message has arrived.
    pub(super) fn pass(&mut self, order: u64) {
        if envelope::is_exact(order) {
            self.reach(order);
        }
    }

    /// Records that all messages up to an order have arrived.
    pub(super) fn reach(&mut self, order: u64) {
        if self.is_synced() {
            self.order = self.order.max(order);
        }
    }

    fn reached(&self) -> impl Iterator<Item = (Slots, u64)> {
        self.inherited.pieces(self.slots).map(|(slots, order)| (slots, order.max(self.order)))
    }

    /// Returns the slots whose messages have not arrived up to the start of a new attachment, each with its last order.
    pub(super) fn gaps(&self, start: u64) -> Vec<(Slots, u64)> {
        self.reached().filter(|(_, order)| !self.is_synced() && *order < start).collect()
    }
}

impl Shards {
    /// Adopts the shards of a map. Shards whose slots have changed are attached again.
    pub(super) fn follow(&mut self, map: &Map) {
        if self.epoch.replace(map.shards.epoch) == Some(map.shards.epoch) {
            return;
        }
        let now = Instant::now();
        let reached: Position = self.shards.values().flat_map(Shard::reached).collect();
        let mut before = std::mem::take(&mut self.shards);
        for wanted in &map.shards.shards {
            let slots = Slots { first: wanted.first, last: wanted.last };
            let is_same =
                before.get(&slots.last).is_some_and(|known| known.id == wanted.id && known.slots == slots);
            let known = if is_same { before.remove(&slots.last) } else { None };
            let shard = known.unwrap_or_else(|| {
                let previous = before.range(slots.first..).next().map(|(_, previous)| previous.confirmed_at);
                Shard {
                    id: wanted.id,
                    slots,
                    order: 0,
                    inherited: reached.pieces(slots).collect(),
                    attachment: None,
                    confirmed_at: previous.unwrap_or(now),
                    failures: 0,
                    retry_at: now,
                }
            });
            self.shards.insert(slots.last, shard);
        }
        for attachment in before.into_values().filter_map(|shard| shard.attachment) {
            self.attachments.remove(&attachment.id);
            send(&self.nodes, &attachment, Request::Detach(true));
        }
    }

    /// Attaches the shards that are due. `requests` returns the filters and members for some slots. Returns the nodes whose
    /// streams must be started.
    pub(super) fn attach(
        &mut self,
        client: &Client,
        map: &Map,
        now: Instant,
        requests: impl Fn(Slots) -> Vec<Request>,
    ) -> Vec<(NodeId, UnboundedReceiver<v1::FeedRequest>)> {
        let mut streams = Vec::new();
        for shard in
            self.shards.values_mut().filter(|shard| shard.attachment.is_none() && shard.retry_at <= now)
        {
            let leader = map.shards.shard_of(shard.slots.last);
            let Some(node) = leader.and_then(|placed| client.likely_leader(placed, shard.failures as usize))
            else {
                continue;
            };
            self.nodes.entry(node).or_insert_with(|| {
                let (requests, receiver) = unbounded_channel();
                streams.push((node, receiver));
                Node { requests, heard_at: now }
            });
            shard.failures = shard.failures.wrapping_add(1);
            shard.retry_at = now + doubled(BACKOFF_MIN, BACKOFF_MAX, shard.failures);
            self.attachment_count += 1;
            let id = self.attachment_count;
            let attachment = Attachment { id, node, is_synced: false, is_syncing: true, needs_sync: false };
            let attach =
                Request::Attach(v1::FeedAttach { shard: shard.id.0, slots: Some(shard.slots.into()) });
            for request in
                [attach].into_iter().chain(requests(shard.slots)).chain([Request::Sync(self.syncs)])
            {
                send(&self.nodes, &attachment, request);
            }
            self.attachments.insert(id, shard.slots.last);
            shard.attachment = Some(attachment);
        }
        streams
    }

    pub(super) fn are_attached(&self) -> bool {
        self.shards.values().all(Shard::is_synced)
    }

    /// Returns for how long each shard has not been confirmed as attached.
    pub(super) fn silences(&mut self, now: Instant) -> impl Iterator<Item = (Slots, Duration)> {
        let nodes = &self.nodes;
        self.shards.values_mut().map(move |shard| {
            let attachment = shard.attachment.as_ref().filter(|attachment| attachment.is_synced);
            if let Some(node) = attachment.and_then(|attachment| nodes.get(&attachment.node)) {
                shard.confirmed_at = node.heard_at;
            }
            (shard.slots, now.saturating_duration_since(shard.confirmed_at))
        })
    }

    pub(super) fn hear(&mut self, node: NodeId) {
        if let Some(node) = self.nodes.get_mut(&node) {
            node.heard_at = Instant::now();
        }
    }

    pub(super) fn attached(&mut self, attachment: u64) -> Option<&mut Shard> {
        self.shards.get_mut(self.attachments.get(&attachment)?)
    }

    pub(super) fn leader(&self, slot: Slot) -> Option<Leader> {
        let shard =
            self.shards.range(slot..).next().map(|(_, shard)| shard).filter(|shard| shard.is_synced())?;
        Some(Leader { node: shard.attachment.as_ref()?.node, shard: shard.id, slots: shard.slots })
    }

    /// Handles the response to a `Sync`, and sends the next one if it was requested in the meantime.
    pub(super) fn synced(&mut self, attachment: u64, order: u64) {
        let shard = self.attachments.get(&attachment).and_then(|last| self.shards.get_mut(last));
        let Some(Shard { attachment: Some(attachment), order: reached, failures, .. }) = shard else {
            return;
        };
        *reached = order.max(*reached);
        *failures = 0;
        attachment.is_synced = true;
        attachment.is_syncing = std::mem::take(&mut attachment.needs_sync);
        if attachment.is_syncing {
            send(&self.nodes, attachment, Request::Sync(self.syncs));
        }
    }

    pub(super) fn detach(&mut self, attachment: u64) {
        if let Some(shard) = self.attachments.remove(&attachment).and_then(|last| self.shards.get_mut(&last))
        {
            shard.attachment = None;
        }
    }

    /// Forgets a node's stream, and returns the shards that were attached to it.
    pub(super) fn lose(&mut self, node: NodeId) -> Vec<ShardId> {
        self.nodes.remove(&node);
        let mut lost = Vec::new();
        for shard in self.shards.values_mut() {
            if let Some(attachment) = shard.attachment.take_if(|attachment| attachment.node == node) {
                self.attachments.remove(&attachment.id);
                lost.push(shard.id);
            }
        }
        lost
    }

    /// Returns the last slots of the shards that own some scopes.
    fn owners(&self, scopes: impl IntoIterator<Item = Option<Slot>>) -> BTreeSet<Slot> {
        let mut owners = BTreeSet::new();
        for scope in scopes {
            let Some(slot) = scope else { return self.shards.keys().copied().collect() };
            owners.extend(self.shards.range(slot..).next().map(|(last, _)| *last));
        }
        owners
    }

    /// Sends a request to the attached shards that own some scopes. The others get the whole state when they attach.
    pub(super) fn send(&self, scopes: &[Option<Slot>], request: impl Fn(Slots) -> Request) {
        for shard in self.owners(scopes.iter().copied()).iter().filter_map(|last| self.shards.get(last)) {
            if let Some(attachment) = &shard.attachment {
                send(&self.nodes, attachment, request(shard.slots));
            }
        }
    }

    pub(super) fn send_to(&self, attachment: u64, request: Request) {
        let shard = self.attachments.get(&attachment).and_then(|last| self.shards.get(last));
        if let Some(attachment) = shard.and_then(|shard| shard.attachment.as_ref()) {
            send(&self.nodes, attachment, request);
        }
    }

    /// Asks the owners of some scopes to confirm all earlier requests. Their `Synced` has at least the returned number.
    pub(super) fn sync(&mut self, scopes: &[Option<Slot>]) -> u64 {
        self.syncs += 1;
        for last in self.owners(scopes.iter().copied()) {
            let Some(attachment) = self.shards.get_mut(&last).and_then(|shard| shard.attachment.as_mut())
            else {
                continue;
            };
            attachment.needs_sync = attachment.is_syncing;
            if !std::mem::replace(&mut attachment.is_syncing, true) {
                send(&self.nodes, attachment, Request::Sync(self.syncs));
            }
        }
        self.syncs
    }

    /// Returns how far the messages have arrived in the shards that own some scopes.
    pub(super) fn position(&self, scopes: impl IntoIterator<Item = Option<Slot>>) -> Position {
        self.owners(scopes).iter().filter_map(|last| self.shards.get(last)).flat_map(Shard::reached).collect()
    }
}

fn send(nodes: &HashMap<NodeId, Node>, attachment: &Attachment, request: Request) {
    if let Some(node) = nodes.get(&attachment.node) {
        // If the stream has ended, the shard is about to be attached again with the whole state.
        let _ = node.requests.send(v1::FeedRequest { attachment: attachment.id, kind: Some(request) });
    }
}
