//! Distributes the messages of one shard among the members of a shared subscription (MQTT 5, 4.8.2).
//!
//! The group has no queue. Its dispatcher takes the next message only when a member has credit, so the backlog stays in the
//! containers. The group's position is stored with the members' sessions, and the next leader starts from there. Messages
//! that stay unacknowledged are stored beside the position, so that they do not hold it back.

mod report;
mod source;

use super::Broker;
use crate::{
    request::SharedLag,
    subtree::{EventQueue, ShardEvent, ShardHandle},
};
use banyan_broker::{Position, Slots};
use banyan_client::Client;
use banyan_model::{Path, envelope, path::Slot, placement::ShardId};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, broker_operation::Kind},
};
use futures_util::{
    FutureExt,
    future::{BoxFuture, OptionFuture},
};
use parking_lot::Mutex;
use source::Output;
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    future::pending,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};

/// Minimum time between two saves of the position.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Size of a member's unacknowledged messages at which it gets no more.
const MEMBER_BYTES_MAX: usize = 1 << 20;

/// Maximum number of unacknowledged messages that are stored beside the position. Further ones hold it back.
const LISTED_MAX: usize = 1_000;

/// The dispatchers of a node.
#[derive(Clone, Default)]
pub(super) struct Groups {
    /// The commands are limited by the number of members and their credit. An operator's request adds one at a time.
    dispatchers: Arc<Mutex<HashMap<GroupKey, mpsc::UnboundedSender<Command>>>>,
    members: Arc<AtomicU64>,
}

/// The shard with its first and last slot, and the group's container, name and number.
type GroupKey = (ShardId, u64, u64, Path, String, u64);

enum Command {
    Join(Member),
    Leave(u64),
    Ack { member: u64, ticket: u64 },
    Report(oneshot::Sender<report::Report>),
}

struct Member {
    id: u64,
    /// The edge's number for the member, its feed, and the tag of its attachment.
    number: u64,
    feed: (EventQueue, u64),
    client_id: String,
    credit: u32,
    unacknowledged_bytes: usize,
}

/// A member's place in a group. Dropping it gives the unacknowledged messages to the other members.
pub(super) struct Membership {
    id: u64,
    commands: mpsc::UnboundedSender<Command>,
}

impl Membership {
    pub(super) fn acknowledge(&self, ticket: u64) {
        self.send(Command::Ack { member: self.id, ticket });
    }

    fn send(&self, command: Command) {
        // A dispatcher runs until its last member has left, unless the process is exiting.
        let _ = self.commands.send(command);
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.send(Command::Leave(self.id));
    }
}

impl Broker {
    pub(super) fn join(
        &self,
        shard: &ShardHandle,
        slots: Slots,
        join: v1::FeedJoin,
        feed: (EventQueue, u64),
    ) -> Membership {
        let v1::FeedJoin { member: number, group, selectors, credit, client_id } = join;
        let group = group.unwrap_or_default();
        let sessions = group.sessions.clone().map(Path::from).unwrap_or_default();
        let key = (shard.id(), slots.first.0, slots.last.0, sessions, group.name.clone(), group.number);
        let mut dispatchers = self.groups.dispatchers.lock();
        let commands = dispatchers.entry(key.clone()).or_insert_with(|| {
            let (commands, receiver) = mpsc::unbounded_channel();
            let store = Store { client: self.router.client().clone(), group };
            let dispatcher = Dispatcher::new(shard.clone(), self.router.new_shared_lag());
            crate::task::spawn(dispatcher.run(self.groups.clone(), key, store, slots, selectors, receiver));
            commands
        });
        let id = self.groups.members.fetch_add(1, Ordering::Relaxed);
        let membership = Membership { id, commands: commands.clone() };
        membership.send(Command::Join(Member {
            id,
            number,
            feed,
            client_id,
            credit,
            unacknowledged_bytes: 0,
        }));
        membership
    }
}

/// What a group has received: all messages up to the position, except the listed ones.
#[derive(Clone, PartialEq, Default)]
struct Progress {
    position: Position,
    unacknowledged: Vec<v1::InstanceRef>,
}

/// The stored progress of a group.
#[derive(Clone)]
struct Store {
    client: Client,
    group: v1::MqttGroupId,
}

impl Store {
    /// Advances the progress, and returns it. Returns `None` if the group no longer exists.
    async fn advance(self, Progress { position, unacknowledged }: Progress) -> Option<Progress> {
        let subtree = self.group.sessions.clone().map(Path::from).unwrap_or_default().subtree().path();
        let progress = v1::MqttGroupProgress {
            group: Some(self.group),
            position: Some((&position).into()),
            unacknowledged,
        };
        loop {
            match self.client.write_batch(&subtree, vec![Kind::GroupProgress(progress.clone())], |_| ()).await
            {
                Ok(mut results) => {
                    let v1::BrokerResult { position, unacknowledged, .. } = results.pop()?;
                    return Some(Progress { position: Some(&position?).into(), unacknowledged });
                }
                Err(error) => tracing::warn!(%error, "failed to store the position of a shared subscription"),
            }
            sleep(SAVE_INTERVAL).await;
        }
    }
}

struct Dispatcher {
    shard: ShardHandle,
    /// In the order of their turns.
    members: VecDeque<Member>,
    /// Messages that wait for a member, and sent messages with their members, by ticket.
    waiting: BTreeMap<u64, v1::TopicMessage>,
    sent: BTreeMap<u64, (u64, v1::TopicMessage)>,
    tickets: u64,
    /// The last ticket at the previous save.
    saved_tickets: u64,
    /// The order up to which messages were taken, and the same for each deferred slot.
    taken: u64,
    deferred: BTreeMap<Slot, u64>,
    lag: Arc<SharedLag>,
}

impl Dispatcher {
    fn new(shard: ShardHandle, lag: Arc<SharedLag>) -> Dispatcher {
        let (members, waiting, sent, deferred) = Default::default();
        Dispatcher { shard, members, waiting, sent, tickets: 0, saved_tickets: 0, taken: 0, deferred, lag }
    }

    /// Runs until the last member has left and the position is saved.
    async fn run(
        mut self,
        groups: Groups,
        key: GroupKey,
        store: Store,
        slots: Slots,
        selectors: Vec<v1::TopicSelector>,
        mut commands: mpsc::UnboundedReceiver<Command>,
    ) {
        let (output, mut messages) = mpsc::channel(16);
        let shard = self.shard.clone();
        let start = store.clone().advance(Progress::default());
        let start_position = OnceLock::new();
        let mut source = std::pin::pin!(async {
            if let Some(progress) = start.await {
                start_position.get_or_init(|| progress.position.clone());
                source::run(shard, slots, selectors.clone(), progress, output).await;
            }
            pending::<()>().await;
        });
        let mut saved = Progress::default();
        let mut has_changed = false;
        let mut saving: Option<BoxFuture<'static, ()>> = None;
        loop {
            self.dispatch();
            let oldest =
                self.waiting.values().take(1).chain(self.sent.values().take(1).map(|(_, sent)| sent));
            self.lag.set(oldest.map(|message| message.order).min());
            if saving.is_none() && std::mem::take(&mut has_changed) {
                let previous = std::mem::replace(&mut saved, self.progress(slots));
                // The next save lists the messages that are new now, if they are still unacknowledged.
                has_changed = self.open().any(|(ticket, _)| ticket > self.saved_tickets);
                self.saved_tickets = self.tickets;
                let save = (saved != previous).then(|| store.clone().advance(saved.clone()));
                saving = Some(OptionFuture::from(save).then(|_| sleep(SAVE_INTERVAL)).boxed());
            }
            if self.members.is_empty() && saving.is_none() {
                let mut dispatchers = groups.dispatchers.lock();
                if commands.is_empty() {
                    dispatchers.remove(&key);
                    return;
                }
            }
            let has_credit = self.waiting.is_empty() && self.members.iter().any(Member::has_credit);
            let save = async {
                match &mut saving {
                    Some(saving) => saving.await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                Some(command) = commands.recv() => {
                    has_changed |= matches!(command, Command::Ack { .. });
                    self.handle(command, |dispatcher| dispatcher.report(slots, &selectors, start_position.get()));
                }
                () = save => saving = None,
                Some(output) = messages.recv(), if has_credit => {
                    has_changed = true;
                    self.take(output);
                }
                () = &mut source => {}
            }
        }
    }

    fn take(&mut self, output: Output) {
        match output {
            Output::Message(message) => {
                self.tickets += 1;
                self.taken = self.taken.max(message.order);
                self.waiting.insert(self.tickets, message);
            }
            Output::Deferred(slot, order) => self.deferred.extend([(slot, order)]),
            Output::Resumed(slot) => {
                self.deferred.remove(&slot);
            }
        }
    }

    /// Returns the unacknowledged messages with their tickets.
    fn open(&self) -> impl Iterator<Item = (u64, &v1::TopicMessage)> {
        let sent = self.sent.iter().map(|(ticket, (_, message))| (*ticket, message));
        self.waiting.iter().map(|(ticket, message)| (*ticket, message)).chain(sent)
    }

    fn progress(&self, slots: Slots) -> Progress {
        let listed_max = if self.shard.group().uses_later(LaterFeature::MqttQueues) { LISTED_MAX } else { 0 };
        let mut open: Vec<_> = self.open().collect();
        open.sort_unstable_by_key(|(ticket, _)| *ticket);
        let old = open.partition_point(|(ticket, _)| *ticket <= self.saved_tickets);
        let (listed, others) = open.split_at(old.min(listed_max));
        let order =
            others.iter().map(|(_, message)| message.order.saturating_sub(1)).min().unwrap_or(self.taken);
        let mut position: Position = [(slots, order)].into_iter().collect();
        for (slot, taken) in &self.deferred {
            position.update(Slots::only(*slot), |order| order.min(*taken));
        }
        let reference = |(_, message): &(u64, &v1::TopicMessage)| v1::InstanceRef {
            address: message.address.clone(),
            sequence: message.sequence,
            order: message.order,
        };
        Progress { position, unacknowledged: listed.iter().map(reference).collect() }
    }

    fn handle(&mut self, command: Command, report: impl FnOnce(&Dispatcher) -> report::Report) {
        match command {
            // The operator may have stopped waiting.
            Command::Report(reply) => drop(reply.send(report(self))),
            Command::Join(member) => self.members.push_back(member),
            Command::Leave(id) => {
                self.members.retain(|member| member.id != id);
                let lost = self.sent.extract_if(.., |_, (member, _)| *member == id);
                self.waiting.extend(lost.map(|(ticket, (_, message))| (ticket, message)));
            }
            Command::Ack { member, ticket } => {
                let mut acknowledged =
                    self.sent.extract_if(ticket..=ticket, |_, (owner, _)| *owner == member);
                let member = self.members.iter_mut().find(|known| known.id == member);
                if let Some(((_, (_, message)), member)) = acknowledged.next().zip(member) {
                    member.credit += 1;
                    member.unacknowledged_bytes -= size(&message);
                }
            }
        }
    }

    /// Sends the waiting messages to the members that have credit, in turn.
    fn dispatch(&mut self) {
        while let Some(turn) = self.members.iter().position(Member::has_credit)
            && let Some((ticket, mut message)) = self.waiting.pop_first()
        {
            let member = &mut self.members[turn];
            member.credit -= 1;
            member.unacknowledged_bytes += size(&message);
            let age_ms = self.shard.now().0.saturating_sub(envelope::time_of(message.order).0);
            message.age_ms = u64::try_from(age_ms).unwrap_or(message.age_ms);
            let shared = v1::FeedShared { message: Some(message.clone()), member: member.number, ticket };
            let (feed, tag) = &member.feed;
            feed.push_unmetered(*tag, ShardEvent::Plain(v1::feed_event::Kind::Shared(shared)));
            self.sent.insert(ticket, (member.id, message));
            self.members.rotate_left(turn + 1);
        }
    }
}

impl Member {
    fn has_credit(&self) -> bool {
        self.credit > 0 && self.unacknowledged_bytes < MEMBER_BYTES_MAX
    }
}

fn size(message: &v1::TopicMessage) -> usize {
    message.payload.len() + message.envelope.as_ref().map_or(0, bytes::Bytes::len)
}
