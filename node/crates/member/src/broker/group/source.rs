//! The messages of a shared subscription in one shard: first the stored ones, then new ones as they are applied.
//!
//! A slot with a container whose accessRight is unreachable is *deferred*: its messages stay in the containers and are read
//! later, so that all others are still delivered (docs/decisions/0117).

use super::Progress;
use crate::{
    broker::read::Reader,
    subtree::{EventQueue, ShardError, ShardEvent, ShardHandle, TopicFilter},
};
use banyan_broker::{Position, Slots, address};
use banyan_model::{Entity, Path, path::Slot};
use banyan_proto::v1::{self, feed_event::Kind};
use std::{
    collections::BTreeMap,
    ops::Bound,
    time::{Duration, Instant},
};
use tokio::{sync::mpsc, task::JoinSet};

/// Maximum size of the new messages that wait for the members. Beyond it, they are read from the containers later.
const QUEUE_BYTES_MAX: usize = 8 << 20;
const RIGHTS_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Number of deferred slots at which all messages wait.
const DEFERRED_MAX: usize = 1_000;
/// Interval at which each deferred slot is checked, unless there are too many for [`RETRY_DELAY`].
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// What the dispatcher receives.
pub(super) enum Output {
    /// All earlier messages have been sent, except those of deferred slots.
    Message(v1::TopicMessage),
    /// The messages of this slot have been sent only up to this order.
    Deferred(Slot, u64),
    /// The slot has caught up with the others.
    Resumed(Slot),
}

struct Source {
    shard: ShardHandle,
    slots: Slots,
    selectors: Vec<v1::TopicSelector>,
    start: Position,
    /// The order up to which messages have been sent, and the same for each deferred slot.
    sent: u64,
    deferred: BTreeMap<Slot, u64>,
    /// At most one check of a deferred slot, which results in true if its messages can be read.
    check: JoinSet<(Slot, bool)>,
    output: mpsc::Sender<Output>,
}

/// Sends every message that the group has not received to `output`, in the order of its slot. The caller cancels it.
pub(super) async fn run(
    shard: ShardHandle,
    slots: Slots,
    selectors: Vec<v1::TopicSelector>,
    Progress { position: start, mut unacknowledged }: Progress,
    output: mpsc::Sender<Output>,
) {
    let (deferred, check) = Default::default();
    let mut source = Source { shard, slots, selectors, start, sent: 0, deferred, check, output };
    unacknowledged.retain(|message| address::slot(&message.address).is_some_and(|slot| slots.contains(slot)));
    unacknowledged.sort_by_key(|message| std::cmp::Reverse(message.order));
    loop {
        let result = match source.resend(&mut unacknowledged).await {
            Ok(()) => source.follow().await,
            failure => failure,
        };
        if let Err(error) = result {
            tracing::debug!(shard = source.shard.id().0, %error, "shared subscription was interrupted");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

impl Source {
    /// Sends and removes the messages that an earlier leader has left unacknowledged, starting with the last in the list.
    async fn resend(&self, unacknowledged: &mut Vec<v1::InstanceRef>) -> Result<(), ShardError> {
        while let Some(next) = unacknowledged.last() {
            if let Some(index) =
                self.selectors.iter().position(|one| address::matches(&one.pattern, &next.address))
                && let Some(message) =
                    self.reader(self.slots, Position::default(), 0).instance(index, next.clone()).await?
            {
                self.send(Output::Message(message)).await;
            }
            unacknowledged.pop();
        }
        Ok(())
    }

    /// Follows the shard until the source is detached.
    async fn follow(&mut self) -> Result<(), ShardError> {
        let (queue, mut events) = EventQueue::new(QUEUE_BYTES_MAX);
        let mut attachment = self.shard.attach(self.slots, None, 0, queue)?;
        attachment.add(0, self.selectors.clone());
        attachment.sync(0);
        let mut is_synced = false;
        loop {
            self.start_check(Bound::Unbounded);
            let received = tokio::select! {
                biased;
                Some(checked) = self.check.join_next() => {
                    let (slot, is_readable) = checked.map_err(|_| ShardError::Defect)?;
                    let result = if is_readable { self.resume(slot).await } else { Ok(()) };
                    self.start_check(Bound::Excluded(slot));
                    result?;
                    continue;
                }
                received = events.recv() => received,
            };
            let Some((_, event, _permit)) = received else { return Ok(()) };
            match event {
                ShardEvent::Plain(Kind::Synced(synced)) => {
                    self.catch_up(synced.order).await?;
                    is_synced = true;
                }
                ShardEvent::Matches(matches) if is_synced => {
                    for one in matches {
                        let route = &one.routes[0];
                        self.forward(one.message, &one.container, &route.entity, route.kind).await?;
                    }
                }
                ShardEvent::Detached => return Ok(()),
                ShardEvent::Plain(_) | ShardEvent::Matches(_) => {}
            }
        }
    }

    /// Sends a new message, if the entity may read it and its slot is not deferred.
    async fn forward(
        &mut self,
        message: v1::TopicMessage,
        container: &Path,
        entity: &Entity,
        filter: TopicFilter,
    ) -> Result<(), ShardError> {
        let order = message.order;
        if !self.deferred.contains_key(&container.slot()) {
            let deadline = Instant::now() + RIGHTS_TIMEOUT;
            match self.shard.try_receive_permission(entity, container, filter, deadline).await? {
                Some(true) => self.send(Output::Message(message)).await,
                Some(false) => {}
                None => self.defer(container.slot()).await?,
            }
        }
        self.sent = order;
        Ok(())
    }

    /// Sends the stored messages of the slots that are not deferred.
    async fn catch_up(&mut self, until: u64) -> Result<(), ShardError> {
        let reader = |source: &Source| {
            let mut after: Position =
                source.deferred.keys().map(|slot| (Slots::only(*slot), u64::MAX)).collect();
            after.update(source.slots, |order| order.max(source.sent));
            source.reader(source.slots, after, until)
        };
        let mut current = reader(self);
        loop {
            let page = current.page().await?;
            for message in page.messages {
                self.sent = message.order;
                self.send(Output::Message(message)).await;
            }
            if !page.undecided_slots.is_empty() {
                for slot in page.undecided_slots {
                    self.defer(Slot(slot)).await?;
                }
                current = reader(self);
            } else if page.is_last {
                self.sent = self.sent.max(until);
                return Ok(());
            }
        }
    }

    async fn defer(&mut self, slot: Slot) -> Result<(), ShardError> {
        if self.deferred.len() >= DEFERRED_MAX {
            return Err(ShardError::undecided());
        }
        self.set_deferred(slot, self.sent).await;
        Ok(())
    }

    async fn set_deferred(&mut self, slot: Slot, order: u64) {
        self.deferred.insert(slot, order);
        self.send(Output::Deferred(slot, order)).await;
    }

    /// Starts to check the next deferred slot, unless a check is running.
    fn start_check(&mut self, previous: Bound<Slot>) {
        let next = self.deferred.range((previous, Bound::Unbounded)).chain(&self.deferred).next();
        let Some((&slot, _)) = next.filter(|_| self.check.is_empty()) else { return };
        let delay = (CHECK_INTERVAL / self.deferred.len() as u32).max(RETRY_DELAY);
        let mut reader = self.deferred_reader(slot, self.shard.order());
        crate::task::spawn_in(&mut self.check, async move {
            tokio::time::sleep(delay).await;
            (slot, reader.page().await.is_ok_and(|page| page.undecided_slots.is_empty()))
        });
    }

    /// Sends the messages that a deferred slot has held back. It stays deferred if they must wait again.
    async fn resume(&mut self, slot: Slot) -> Result<(), ShardError> {
        let mut reader = self.deferred_reader(slot, self.sent);
        loop {
            let page = reader.page().await?;
            if !page.undecided_slots.is_empty() {
                return Ok(());
            }
            for message in page.messages {
                let order = message.order;
                self.send(Output::Message(message)).await;
                self.set_deferred(slot, order).await;
            }
            if page.is_last {
                self.deferred.remove(&slot);
                self.send(Output::Resumed(slot)).await;
                return Ok(());
            }
        }
    }

    fn deferred_reader(&self, slot: Slot, until: u64) -> Reader {
        let slots = Slots::only(slot);
        self.reader(slots, self.deferred.get(&slot).map(|order| (slots, *order)).into_iter().collect(), until)
    }

    fn reader(&self, slots: Slots, mut after: Position, until: u64) -> Reader {
        after.raise(&self.start);
        let selector =
            |one: &v1::TopicSelector| v1::TopicSelector { after: Some((&after).into()), ..one.clone() };
        Reader::new(self.shard.clone(), slots, self.selectors.iter().map(selector).collect(), until, false)
    }

    async fn send(&self, output: Output) {
        // The dispatcher owns both the receiver and this future.
        let _ = self.output.send(output).await;
    }
}
