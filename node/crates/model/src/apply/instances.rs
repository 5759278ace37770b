//! The instances of one container: limits, eviction, and the references to the oldest and latest instance.

use super::{
    copies,
    deletion_budget::{INLINE_RECORDS_MAX, instance_weight},
    retained,
    subscription::{self, ResourceChange},
    writer::{CommandContext, INSTANCES, InstanceRemoval},
};
use crate::{
    Path, Representation, Timestamp, TreeView, Value, deletion,
    key::{Key, Range},
    onem2m::{event::EventKind, extra, generic},
    record::{Instance, InstancesState, Record, instance_sequence},
    time::XsdDuration,
};
use std::ops::ControlFlow;

/// Delay after which only the expiry evicts an instance that is too old. Replicas must agree on it.
const OVERDUE_MS: i64 = 60_000;

/// The limits set by a container's attributes; zero, negative and absent mean no limit
/// (docs/standard/procedures.md 5.2).
pub(crate) struct Limits {
    pub(super) count: Option<u64>,
    pub(super) bytes: Option<u64>,
    age: Option<XsdDuration>,
    /// The lowest sequence that may stay.
    sequence_min: u64,
}

impl Limits {
    pub(crate) fn of(container: &Representation) -> Limits {
        let positive = |name| container.long(name).and_then(|n| u64::try_from(n).ok()).filter(|n| *n > 0);
        let age = match container.get("maxInstanceAge") {
            Some(Value::Duration(age)) if !age.negative && (age.months > 0 || age.millis > 0) => Some(*age),
            _ => None,
        };
        let count = match container.get(extra::KEEPS_HISTORY) {
            Some(Value::Bool(false)) => Some(1),
            None if extra::is_set(container, generic::HAS_STATE) => Some(0),
            _ => positive("maxNrOfInstances"),
        };
        Limits { count, bytes: positive("maxByteSize"), age, sequence_min: 0 }
    }

    /// Returns limits that also evict all instances below a sequence.
    pub(super) fn clearing_below(self, sequence_min: u64) -> Limits {
        Limits { sequence_min, ..self }
    }

    /// Returns the limits that a write enforces if the oldest instance expires at `due`. If that was long ago, the leader may
    /// have paused the expiry because it doubts its clock, so the age limit does not apply (docs/decisions/0113).
    pub(super) fn for_write<V: TreeView>(
        &self,
        writer: &CommandContext<'_, V>,
        due: Option<Timestamp>,
    ) -> Limits {
        let is_overdue = due.is_some_and(|due| writer.at.0.saturating_sub(due.0) > OVERDUE_MS);
        Limits { age: self.age.filter(|_| !(is_overdue && writer.journal.deletes_in_steps)), ..*self }
    }

    /// Returns the time at which an instance created at `creation_time` exceeds maxInstanceAge.
    pub(super) fn due(&self, creation_time: Timestamp) -> Option<Timestamp> {
        self.age.and_then(|age| creation_time.checked_add(age))
    }

    /// Returns true if an instance that arrived at `since` or later may have been evicted by `now`.
    pub(crate) fn may_have_evicted(&self, state: &InstancesState, since: Timestamp, now: Timestamp) -> bool {
        /// No request, and so no evicted instance, is larger.
        const INSTANCE_BYTES_MAX: u64 = 32 << 20;
        self.count.is_some_and(|max| state.count >= max)
            || self.bytes.is_some_and(|max| state.bytes + INSTANCE_BYTES_MAX > max)
            || self.due(since).is_some_and(|due| due <= now)
    }

    /// Returns true if the limits can evict an instance that these other limits would keep.
    pub(super) fn are_below(&self, (count, bytes, seconds): (u64, u64, u64), now: Timestamp) -> bool {
        self.count.is_some_and(|max| max < count)
            || self.bytes.is_some_and(|max| max < bytes)
            || self
                .due(now)
                .is_some_and(|due| due.0 < now.0.saturating_add_unsigned(seconds.saturating_mul(1_000)))
    }

    pub(super) fn exceeded_by(&self, state: &InstancesState) -> bool {
        self.count.is_some_and(|max| state.count > max) || self.bytes.is_some_and(|max| state.bytes > max)
    }
}

/// Returns when the oldest instance expires. This is the container's only entry in the expiry index.
pub(super) fn due<V: TreeView>(
    writer: &CommandContext<'_, V>,
    container: &Path,
    state: &InstancesState,
    limits: &Limits,
) -> Result<Option<Timestamp>, V::Error> {
    if limits.age.is_none() || state.count == 0 {
        return Ok(None);
    }
    let oldest = writer.tree().instance(container, state.oldest)?;
    Ok(oldest.and_then(|oldest| limits.due(oldest.creation_time)))
}

/// Moves the container's entry in the expiry index.
pub(super) fn reschedule_expiry<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    before: Option<Timestamp>,
    after: Option<Timestamp>,
) {
    if before != after {
        writer.reschedule_expiry(&container.child(INSTANCES), before, after);
    }
}

/// The work, in small records, that a write spends on evictions while steps evict from its container.
const ROUTINE_RECORDS_MAX: usize = 16;

/// Evicts the oldest instances until the container is within its limits; returns their number. If there are too many, later
/// steps evict the rest.
pub(super) fn evict<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    state: &mut InstancesState,
    limits: &Limits,
) -> Result<usize, V::Error> {
    let budget = if writer.journal.deletes_in_steps { ROUTINE_RECORDS_MAX } else { usize::MAX };
    let first = evict_some(writer, container, state, limits, budget)?;
    if first.is_complete {
        return Ok(first.count);
    }
    let pending = deletion::pending_eviction(&writer.staged, container)?;
    // One entry can write to many containers.
    let budget = if pending.is_some() { 0 } else { INLINE_RECORDS_MAX.saturating_sub(writer.change_count()) };
    let second = evict_some(writer, container, state, limits, budget)?;
    if !second.is_complete && pending < Some(limits.sequence_min) {
        writer.staged.put(deletion::eviction_marker(container), Record::Pointer(limits.sequence_min));
    }
    Ok(first.count + second.count)
}

/// Takes one step of an eviction, under the container's current limits. Subscribers are notified of the last step.
pub(super) fn continue_eviction<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    sequence_min: u64,
    budget: usize,
) -> Result<(), V::Error> {
    let tree = writer.tree();
    if let (Some(resource), Some(mut state)) = (tree.resource(container)?, tree.instances(container)?) {
        let limits = Limits::of(&resource.representation).clearing_below(sequence_min);
        let due_before = due(writer, container, &state, &limits)?;
        let eviction =
            evict_some(writer, container, &mut state, &limits.for_write(writer, due_before), budget)?;
        let due_after = due(writer, container, &state, &limits)?;
        reschedule_expiry(writer, container, due_before, due_after);
        writer.journal.change(&mut state, writer.at);
        writer.put_instances(container, state);
        if !eviction.is_complete {
            return Ok(());
        }
        subscription::notify(writer, &container.child(INSTANCES), ResourceChange::Changed)?;
    }
    writer.staged.delete(deletion::eviction_marker(container));
    Ok(())
}

/// The result of [`evict_some`].
pub(super) struct Eviction {
    pub(super) count: usize,
    /// True if the container is within its limits.
    is_complete: bool,
}

/// Evicts the oldest instances until the container is within its limits or the budget is used up. Reads only the evicted
/// instances and the one after them, however many the container holds.
pub(super) fn evict_some<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    state: &mut InstancesState,
    limits: &Limits,
    mut budget: usize,
) -> Result<Eviction, V::Error> {
    let mut is_complete = true;
    if state.count == 0
        || (limits.age.is_none() && !limits.exceeded_by(state) && state.oldest >= limits.sequence_min)
    {
        return Ok(Eviction { count: 0, is_complete });
    }
    let mut removals = Vec::new();
    let mut first_kept = None;
    let mut next = Some(state.oldest);
    while let Some(sequence) = next {
        let Some(instance) = writer.tree().instance(container, sequence)? else {
            // The instance was deleted individually.
            next = first(writer, &Range::instances(container, sequence, state.next), false)?;
            continue;
        };
        let too_old = limits.due(instance.creation_time).is_some_and(|due| due <= writer.at);
        let may_stay = !(too_old || limits.exceeded_by(state) || sequence < limits.sequence_min);
        if may_stay || budget == 0 {
            is_complete = may_stay;
            first_kept = Some(sequence);
            break;
        }
        // Release 0.4.0 counts instances regardless of their size.
        budget = budget.saturating_sub(if writer.journal.deletes_in_steps {
            instance_weight(&instance)
        } else {
            1
        });
        release(state, &instance);
        copies::of_instance(writer, container, &instance, EventKind::Deleted)?;
        removals.push(InstanceRemoval::new(container, &instance));
        if sequence + 1 == state.next {
            retained::before_eviction(writer, container, instance);
        }
        next = (state.count > 0).then_some(sequence + 1);
    }
    state.oldest = first_kept.unwrap_or(0);
    state.reset_if_empty();
    for removal in &removals {
        writer.delete_instance(container, removal);
    }
    Ok(Eviction { count: removals.len(), is_complete })
}

/// Removes one instance, at any position.
pub(super) fn take<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    state: &mut InstancesState,
    instance: &Instance,
) -> Result<(), V::Error> {
    release(state, instance);
    copies::of_instance(writer, container, instance, EventKind::Deleted)?;
    writer.delete_instance(container, &InstanceRemoval::new(container, instance));
    state.reset_if_empty();
    if state.count == 0 {
        return Ok(());
    }
    let rest = Range::instances(container, state.oldest, state.next);
    if instance.sequence == state.oldest {
        state.oldest = first(writer, &rest, false)?.unwrap_or(0);
    } else if instance.sequence == state.latest {
        state.latest = first(writer, &rest, true)?.unwrap_or(0);
    }
    Ok(())
}

/// Returns the sequence number of the first instance in a range.
fn first<V: TreeView>(
    writer: &CommandContext<'_, V>,
    range: &Range,
    reverse: bool,
) -> Result<Option<u64>, V::Error> {
    let mut sequence = None;
    writer.staged.scan(range, reverse, &mut |key, _| {
        sequence = Key::number(key);
        ControlFlow::Break(())
    })?;
    Ok(sequence)
}

/// Returns the instance with this id.
pub(super) fn find<V: TreeView>(
    writer: &CommandContext<'_, V>,
    container: &Path,
    id: &str,
) -> Result<Option<Instance>, V::Error> {
    let sequence = match instance_sequence(id) {
        Some(sequence) => Some(sequence),
        None => writer.tree().pointer(&Key::instance_id(container, id))?,
    };
    match sequence {
        Some(sequence) => {
            Ok(writer.tree().instance(container, sequence)?.filter(|instance| instance.id == id))
        }
        None => Ok(None),
    }
}

fn release(state: &mut InstancesState, instance: &Instance) {
    state.count -= 1;
    state.bytes -= instance.content_size;
}
