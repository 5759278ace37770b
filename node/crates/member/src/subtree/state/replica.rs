//! The state machine of a shard: decodes commands, applies them on top of the changes staged by the batch, and encodes
//! the result.
//!
//! The leader decodes even the commands that it proposed itself; caching them until they are applied would avoid that.

use super::{
    clock::Clock,
    merge_state,
    read_cache::ReadCache,
    restore_entry::RestoreEntry,
    split_state::{self, ELSEWHERE},
    territory::{OwnedSlots, Territory},
    view::{self, StagedView, View, ViewError},
};
use crate::subtree::queues::{observer::NewInstances, signals::Signals};
use banyan_broker::records::Hints;
use banyan_codec::status_name;
use banyan_model::{
    Command, Operation, Path, RequestId, ResponsePrimitive, Scl, StatusCode, Timestamp,
    apply::{Change, Effect, Journal, Outcome},
    internal::binding::{BoundTarget, apply_bound},
    internal::{deletion, merging::renew_versions, operation_target},
    key::Key,
    path::Slot,
    placement::ShardId,
    record::Record,
};
use banyan_program::error_chain::with_causes;
use banyan_proto::{
    convert::{self, ConversionError, Entry},
    v1,
};
use banyan_raft::{Replica, Stop, internal::catch_panic};
use banyan_registry::apply::Place;
use banyan_storage::{
    Batch, GroupState, KeyRange, ReadView,
    internal::has_planted_panic,
    planted::{self, Bug},
};
use bytes::Bytes;
use parking_lot::Mutex;
use std::{mem, sync::Arc};

pub(crate) struct ShardReplica {
    shard: ShardId,
    owned_slots: Arc<OwnedSlots>,
    scl: Arc<Scl>,
    state: GroupState,
    read_cache: Arc<ReadCache>,
    signals: Arc<Signals>,
    applied: Mutex<AppliedState>,
}

#[derive(Default)]
struct AppliedState {
    /// `None` until it is read from the state.
    clock: Option<Clock>,
    /// The instances of the last batch for MQTT subscribers, and its hints for the broker, until it is visible.
    journal: Journal,
    hints: Hints,
    /// See [`Clock::set_back_from`].
    set_back_from: Option<Timestamp>,
    /// True if the journal has the state's features. Only a batch without commands can enable one.
    knows_features: bool,
    /// True if the last batch had commands, until it is visible.
    has_commands: bool,
    /// True if the current batch has a step of a deletion, or of an expiry that has a backlog.
    has_background_step: bool,
    /// True if the last batch may have stored instances that are not in the journal.
    is_unrecorded: bool,
    /// Effects of the last batch, until it is visible.
    effects: Vec<Effect>,
    /// New instances in the last batch, until it is visible. The allocation is reused, because nearly all entries
    /// create instances.
    arrivals: Vec<NewInstances>,
    /// Slots of the shard after the last batch, until it is visible.
    territory: Option<Territory>,
    /// True if the last batch took over records of another shard, until it is visible.
    has_taken: bool,
    /// Reason why the slots or the time cannot be read from the state. If set, no entry can be applied.
    unreadable: Option<String>,
}

impl ShardReplica {
    pub(crate) fn new(
        shard: ShardId,
        owned_slots: Arc<OwnedSlots>,
        scl: Arc<Scl>,
        state: GroupState,
        read_cache: Arc<ReadCache>,
        signals: Arc<Signals>,
    ) -> ShardReplica {
        ShardReplica { shard, owned_slots, scl, state, read_cache, signals, applied: Mutex::default() }
    }

    fn apply_one(
        &self,
        staged: &mut StagedView<'_>,
        newest: &mut Timestamp,
        applied: &mut AppliedState,
        slots: &mut Vec<Slot>,
        bytes: Bytes,
    ) -> Result<Bytes, String> {
        let (entry, companion) = ShardEntry::decode(bytes).map_err(|error| with_causes(&error))?;
        // The subtree moved to another shard before this entry, or is about to. The client must resend the request
        // there with the same id.
        let slot = entry.slot();
        if staged.below().is_closed() || slot.is_some_and(|slot| !staged.below().answers_for(slot)) {
            return Ok(Bytes::from_static(ELSEWHERE));
        }
        slots.extend(slot);
        // The clock of a new leader may be behind that of its predecessor.
        *newest = entry.at().max(*newest);
        if matches!(&entry, ShardEntry::Restore(step) if step.sets_time_back) {
            applied.set_back_from = applied.set_back_from.max(Some(*newest));
            // MQTT sessions have positions up to the old time, so the orders must not go back.
            applied
                .journal
                .order
                .get_or_insert(banyan_model::envelope::order_at(Timestamp(newest.0.saturating_add(1))));
            *newest = entry.at();
        }
        applied.has_background_step |= matches!(entry, ShardEntry::Deletion { .. });
        let AppliedState { effects, arrivals, journal, hints, has_background_step, .. } = applied;
        journal.names = journal.names.at(*newest);
        staged.below().show_deleted(matches!(entry, ShardEntry::Deletion { .. }));
        let outcome = match entry {
            ShardEntry::Command(mut command, targets) => {
                if planted::has(Bug::DropsDedup) {
                    command.id = RequestId::default();
                }
                assert!(
                    !(has_planted_panic()
                        && matches!(operation_target(&command.operation), Some(path) if path.name() == Some("poison"))),
                    "a planted bug"
                );
                apply_bound(&*staged, &self.scl, *newest, (&command, &targets), journal).and_then(|outcome| {
                    // The changes are not staged yet, so the records of deleted sessions can still be read.
                    hints.add_deleted_sessions(&*staged, &outcome.effects)?;
                    *has_background_step |= matches!(command.operation, Operation::Expire)
                        && is_expiry_due(&outcome.effects, *newest);
                    if let Operation::CreateInstance { container, .. }
                    | Operation::StoreNotify { container, .. } = command.operation
                        && let Some(first) = outcome.changes.iter().find_map(first_instance)
                    {
                        arrivals.push(NewInstances { container, first });
                    }
                    Ok(outcome)
                })
            }
            ShardEntry::Broker(v1::BrokerEntry { id, batch, .. }) => {
                let batch = (id.map(RequestId::from).unwrap_or_default(), batch.unwrap_or_default());
                let outcome =
                    banyan_broker::apply::apply(&*staged, &self.scl, *newest, batch, journal, hints);
                let stored = hints.stored.drain(..);
                arrivals.extend(stored.map(|(container, first)| NewInstances { container, first }));
                outcome
            }
            ShardEntry::Deletion { path, records_max, .. } => {
                deletion::apply_step(&*staged, &self.scl, *newest, (&path, records_max), journal).and_then(
                    |outcome| {
                        hints.add_erased_clients(&*staged, &path, &outcome.changes)?;
                        Ok(outcome)
                    },
                )
            }
            ShardEntry::Restore(entry) => entry.apply(staged, &self.scl, *newest, journal),
            ShardEntry::Registry(entry) => {
                let v1::RegistryEntry { session, sequence, acked_below, batch, .. } = *entry;
                let id = RequestId { session, sequence, acked_below };
                let below = staged.below();
                let place = Place { scl: &self.scl, at: *newest, owns: &|slot| below.answers_for(slot) };
                banyan_registry::apply::apply(&*staged, place, id, batch.unwrap_or_default(), journal)
            }
        };
        let Outcome { response, replayed, reply: recorded, changes, effects: caused } =
            outcome.map_err(|error| with_causes(&error))?;
        stage(staged, changes);
        if let Some((batch, slot)) = companion.zip(slot).filter(|_| replayed.is_none()) {
            let subtree = caused.iter().find_map(|effect| match effect {
                Effect::SubtreeChanged(path) => Some(path),
                _ => None,
            });
            let audit = batch.audit.map(|record| v1::AuditRecord { failure: failure(&response), ..record });
            let place = Place { scl: &self.scl, at: *newest, owns: &|owned| owned == slot };
            let outcome = banyan_registry::apply::follow(&*staged, place, (slot, subtree), audit, journal);
            stage(staged, outcome.map_err(|error| with_causes(&error))?.changes);
        }
        effects.extend(caused);
        let reply = replayed.unwrap_or_else(|| convert::response_into_bytes(response));
        if let Some(key) = recorded {
            staged.put(&key, Record::Reply(reply.clone()), true);
        }
        Ok(reply)
    }

    /// Describes an entry for the operator, who must decide whether to reject it. The text has no content or secret.
    fn describe(&self, bytes: &Bytes) -> String {
        let address = |path: &Path| self.scl.address(path);
        match ShardEntry::decode(bytes.clone()).map(|(entry, _)| entry) {
            Ok(ShardEntry::Command(Command { operation, entity, .. }, _)) => {
                let operation = match operation {
                    Operation::NamingMembers(inner) => *inner,
                    operation => operation,
                };
                let kind: String =
                    format!("{operation:?}").chars().take_while(char::is_ascii_alphabetic).collect();
                let target = operation_target(&operation).map(|path| format!(" at {}", address(path)));
                format!("the operation {kind}{}, requested by {:?}", target.unwrap_or_default(), entity.0)
            }
            Ok(ShardEntry::Broker(entry)) => {
                let subtree = entry.batch.and_then(|batch| batch.subtree).map(Path::from).unwrap_or_default();
                format!("MQTT operations at {}", address(&subtree))
            }
            Ok(ShardEntry::Registry(_)) => "changes to device records".to_owned(),
            Ok(ShardEntry::Restore(_)) => "a step of a restore".to_owned(),
            Ok(ShardEntry::Deletion { path, .. }) => format!("a step of deleting {}", address(&path)),
            Err(_) => "an unreadable entry".to_owned(),
        }
    }

    /// Reads the clock. A new leader needs it even if no command was applied since a restart or a merge.
    fn stored_clock(&self) -> Result<Clock, ViewError> {
        View::new(&self.state, self.shard, &self.owned_slots, &self.read_cache).clock()
    }

    /// Applies a step of a split or merge. The proposer reads the result from the state.
    fn part(&self, part: &v1::Part, batch: &mut Batch) -> Result<Vec<Bytes>, Stop> {
        let apply = if part.merge.is_some() { merge_state::apply } else { split_state::apply };
        let next = apply(self.shard, &self.owned_slots.now(), &self.state, part, batch);
        let next = next.map_err(|error| Stop { reason: with_causes(&error), command: Some(0) })?;
        let mut applied = self.applied.lock();
        if part.merge.is_some() && next.is_some() {
            // The other shard's time may be newer.
            (applied.has_taken, applied.clock) = (true, None);
        }
        applied.territory = next;
        Ok(vec![Bytes::new()])
    }
}

/// A log entry that changes the tree.
#[allow(clippy::large_enum_variant)] // It lives only while it is applied.
pub(super) enum ShardEntry {
    Command(Command, Vec<BoundTarget>),
    Broker(v1::BrokerEntry),
    Registry(Box<v1::RegistryEntry>),
    Restore(RestoreEntry),
    Deletion { at: Timestamp, path: Path, records_max: usize },
}

impl ShardEntry {
    /// Returns the entry and, for a command that the device registry has wrapped, the batch with its audit record.
    pub(super) fn decode(
        bytes: Bytes,
    ) -> Result<(ShardEntry, Option<Box<v1::RegistryBatch>>), ConversionError> {
        if let Some(entry) = convert::broker_entry_from_bytes(&bytes)? {
            return Ok((ShardEntry::Broker(entry), None));
        }
        if let Some(step) = banyan_proto::internal::deletion::step_from_bytes(&bytes)? {
            let path = step.path.ok_or(ConversionError::Missing("path"))?.into();
            let records_max = step.records_max as usize;
            return Ok((ShardEntry::Deletion { at: Timestamp(step.at_ms), path, records_max }, None));
        }
        if let Some(mut entry) = convert::restore_entry_from_bytes(&bytes)? {
            let companion = v1::RegistryBatch { audit: entry.audit.take(), ..Default::default() };
            return Ok((ShardEntry::Restore(RestoreEntry::decode(*entry)?), Some(Box::new(companion))));
        }
        let (command, companion) = match convert::registry_entry_from_bytes(&bytes)? {
            Some(entry) if entry.command.is_empty() => return Ok((ShardEntry::Registry(entry), None)),
            Some(entry) => (entry.command, entry.batch.map(Box::new)),
            None => (bytes, None),
        };
        let (command, targets) = banyan_proto::internal::binding::split_targets(command)?;
        Ok((ShardEntry::Command(convert::command_from_bytes(command)?, targets), companion))
    }

    fn slot(&self) -> Option<Slot> {
        match self {
            ShardEntry::Command(command, _) => command.operation.slot(),
            ShardEntry::Restore(entry) => entry.slot(),
            ShardEntry::Deletion { path, .. } => Some(path.slot()),
            ShardEntry::Broker(entry) => entry
                .batch
                .as_ref()
                .map(|batch| batch.subtree.clone().map(Path::from).unwrap_or_default().slot()),
            ShardEntry::Registry(entry) => {
                entry.batch.as_ref()?.operations.first().map(banyan_registry::apply::slot)
            }
        }
    }

    pub(super) fn at(&self) -> Timestamp {
        match self {
            ShardEntry::Command(command, _) => command.at,
            ShardEntry::Restore(entry) => entry.at,
            ShardEntry::Deletion { at, .. } => *at,
            ShardEntry::Broker(entry) => Timestamp(entry.at_ms),
            ShardEntry::Registry(entry) => Timestamp(entry.at_ms),
        }
    }
}

fn stage(staged: &mut StagedView<'_>, changes: Vec<Change>) {
    for change in changes {
        match change {
            Change::Put { key, record, new } => staged.put(&key, record, new),
            Change::Delete(_) if planted::has(Bug::Diverges) && planted::turn(7) => {}
            Change::Delete(key) => staged.delete(&key),
        }
    }
}

/// Returns the name of a rejection's status, which is the same in every release, unlike its wording.
fn failure(response: &ResponsePrimitive) -> String {
    match response.status {
        StatusCode::Ok | StatusCode::Created | StatusCode::Accepted | StatusCode::Deleted => String::new(),
        status => status_name(status).to_owned(),
    }
}

/// Returns true if a command has left something that has already expired.
fn is_expiry_due(effects: &[Effect], now: Timestamp) -> bool {
    effects.iter().any(|effect| matches!(effect, Effect::Due(due) if *due <= now))
}

/// Returns the sequence of a new instance.
fn first_instance(change: &Change) -> Option<u64> {
    match change {
        Change::Put { key, new: true, .. } if key.is_instance() => Key::number(&key.bytes),
        _ => None,
    }
}

impl Replica for ShardReplica {
    fn is_alone(&self, command: &Bytes) -> bool {
        convert::is_part(command)
    }

    fn apply(&self, commands: &[Bytes], batch: &mut Batch) -> Result<Vec<Bytes>, Stop> {
        if let Some(reason) = self.applied.lock().unreadable.clone() {
            return Err(Stop { reason, command: None });
        }
        if let [only] = commands
            && convert::is_part(only)
        {
            let entry = convert::entry_from_bytes(only.clone());
            match entry.map_err(|error| Stop::at(0, with_causes(&error)))? {
                Entry::Part(part) => return self.part(&part, batch),
                // The entry is marked as a split step but holds a command. This release never writes such an entry.
                Entry::Command(_) => {
                    return Err(Stop::at(0, "entry is marked as a split step but holds a command"));
                }
            }
        }
        let mut applied = self.applied.lock();
        let view = View::new(&self.state, self.shard, &self.owned_slots, &self.read_cache);
        let unreadable = |error: ViewError| Stop { reason: with_causes(&error), command: None };
        let Clock { mut newest, order, set_back_from, names } = match applied.clock {
            Some(clock) => clock,
            None => view.clock().map_err(unreadable)?,
        };
        applied.has_commands = !commands.is_empty();
        if !mem::replace(&mut applied.knows_features, true) {
            if view.deletes_in_steps().map_err(unreadable)? {
                deletion::enable_steps(&mut applied.journal);
            }
            if view.renews_versions().map_err(unreadable)? {
                renew_versions(&mut applied.journal);
            }
        }
        self.signals.time().start_from(newest);
        applied.set_back_from = set_back_from;
        applied.journal.order = order;
        applied.journal.names = names;
        applied.journal.instances = self.signals.feeds().has_filters().then(Vec::new);
        applied.is_unrecorded = applied.journal.instances.is_none();
        let mut staged = StagedView::new(&view);
        let mut slots = Vec::with_capacity(commands.len());
        let mut replies = Vec::with_capacity(commands.len());
        for (at, command) in commands.iter().enumerate() {
            let apply =
                || self.apply_one(&mut staged, &mut newest, &mut applied, &mut slots, command.clone());
            let reply = catch_panic(apply).flatten();
            replies.push(
                reply.map_err(|reason| Stop::at(at, format!("{reason} ({})", self.describe(command))))?,
            );
        }
        let clock = Clock {
            newest,
            order: applied.journal.order,
            set_back_from: applied.set_back_from,
            names: applied.journal.names,
        };
        if !commands.is_empty() {
            staged.write(clock, batch);
        }
        if mem::take(&mut applied.has_background_step) {
            banyan_storage::internal::mark_background(batch);
        }
        applied.clock = Some(clock);
        self.owned_slots.wrote(&slots);
        Ok(replies)
    }

    fn may_sleep(&self) -> bool {
        true
    }

    fn is_read_by_followers(&self) -> bool {
        false
    }

    fn applied(&self) {
        let mut applied = self.applied.lock();
        applied.knows_features = mem::take(&mut applied.has_commands);
        if mem::take(&mut applied.has_taken) {
            // The cache does not know the replies that the merge has copied.
            self.read_cache.clear();
        } else {
            self.read_cache.open();
        }
        let clock = applied.clock;
        let effects = mem::take(&mut applied.effects);
        let mut arrivals = mem::take(&mut applied.arrivals);
        let territory = applied.territory.take();
        let is_complete = !mem::take(&mut applied.is_unrecorded) || arrivals.is_empty();
        let instances = is_complete.then(|| applied.journal.instances.take().unwrap_or_default());
        let hints = mem::take(&mut applied.hints);
        drop(applied);
        let is_reshaped = territory.as_ref().is_some_and(|next| next.last != self.owned_slots.now().last);
        let has_parted = territory.is_some_and(|territory| self.owned_slots.set(territory));
        if has_parted {
            tracing::info!(shard = self.shard.0, "slots moved to another shard");
            self.signals.parted();
        }
        match clock.map_or_else(|| self.stored_clock(), Ok) {
            Ok(Clock { newest, order, .. }) => {
                self.signals.publish(newest, effects, &arrivals);
                self.signals.feeds().publish(newest, order, instances, hints);
            }
            Err(error) => self.applied.lock().unreadable = Some(with_causes(&error)),
        }
        if is_reshaped {
            // After the clock was published, so that the next attachments start from that of a merged shard.
            self.signals.feeds().release();
        }
        arrivals.clear();
        self.applied.lock().arrivals = arrivals;
    }

    fn ranges(&self) -> Vec<KeyRange> {
        view::ranges(self.shard, &self.owned_slots.now())
    }

    fn is_whole(&self, ranges: &[KeyRange], state: &ReadView<'_>) -> bool {
        match Territory::read(self.shard, state) {
            Ok(None) => true,
            Ok(Some(territory)) => territory.is_whole() && view::ranges(self.shard, &territory) == ranges,
            // Another replica could not read a copy of this state, either.
            Err(_) => false,
        }
    }

    fn restored(&self) {
        self.read_cache.clear();
        *self.applied.lock() = AppliedState::default();
        match Territory::read(self.shard, &self.state.view()) {
            // A shard that was never split keeps its original slots.
            Ok(None) => {}
            Ok(Some(territory)) => {
                self.owned_slots.set(territory);
            }
            Err(error) => self.applied.lock().unreadable = Some(with_causes(&error)),
        }
    }
}
