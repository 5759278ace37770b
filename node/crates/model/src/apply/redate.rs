//! Corrects stored times: those from a shard's future, and the start of a scheduled request (docs/decisions/0113).
//!
//! Instances from the future arrive again, oldest first, so that their times stay sorted after every step, and an export
//! that has passed their true times still gets them.

use super::{
    Transaction,
    instances::{self, Limits},
    writer::CommandContext,
};
use crate::{
    Path, Timestamp, TreeView, Value,
    key::{Key, Range},
    late,
    late_group::LateGroup,
    record::{Instance, InstancesState, OutboxEntry, Record},
    tombstone::Tombstone,
    tree::Tree,
};
use std::ops::ControlFlow;

/// The number of instances, and the size of their contents, at which a step ends.
pub(super) const INSTANCES_MAX: usize = 1_000;
const BYTES_MAX: u64 = 1 << 20;

/// Returns true if a container or its tombstone has a time after `now`.
///
/// # Errors
/// The state cannot be read.
pub fn needs_redating<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    now: Timestamp,
) -> Result<bool, V::Error> {
    Ok(tree.instances(container)?.is_some_and(|state| state.last_modified_time > now)
        || Tombstone::at(tree.view, container)?
            .is_some_and(|tombstone| tombstone.removed.max(tombstone.arrivals.end) > now))
}

/// Returns true if [`redate`] has further steps for a container.
///
/// # Errors
/// The state cannot be read.
pub fn is_being_redated<V: TreeView>(view: &V, container: &Path) -> Result<bool, V::Error> {
    view.has(&cursor_key(container))
}

/// Moves the next instances of a container from the future to the time of the entry.
///
/// # Errors
/// The state cannot be read.
pub fn redate<V: TreeView>(transaction: &mut Transaction<'_, V>, container: &Path) -> Result<(), V::Error> {
    let writer = &mut transaction.writer;
    let now = writer.at;
    redate_tombstone(writer, container)?;
    let tree = writer.tree();
    let (Some(mut resource), Some(mut state)) = (tree.resource(container)?, tree.instances(container)?)
    else {
        return Ok(());
    };
    let from = match tree.pointer(&cursor_key(container))? {
        Some(cursor) => cursor,
        None => tree.first_instance_not(container, (state.oldest, state.next), |one| arrival(one) <= now)?,
    };
    let limits = Limits::of(&resource.representation);
    let due_before = instances::due(writer, container, &state, &limits)?;
    let mut previous = read(&writer.staged, &Range::instances(container, state.oldest, from), true, 1)?.pop();
    for old in read(&writer.staged, &Range::instances(container, from, state.next), false, INSTANCES_MAX)? {
        previous = Some(redate_instance(writer, container, &mut state, previous.as_ref(), old));
    }
    let due_after = instances::due(writer, container, &state, &limits)?;
    instances::reschedule_expiry(writer, container, due_before, due_after);

    if let Some(last) = previous.as_ref().filter(|last| last.sequence < state.latest) {
        writer.staged.put(cursor_key(container), Record::Pointer(last.sequence + 1));
    } else {
        writer.staged.delete(cursor_key(container));
        // The next instance starts a new index.
        writer.staged.delete(Key::name_index(container));
        state.creation_time = state.creation_time.min(now);
        state.last_modified_time = previous.as_ref().map_or(now, arrival).max(now);
        state.newest_reading = state.newest_reading.and(previous.as_ref().map(Instance::newest_reading));
        // An export reports no gap before the creationTime of a container.
        for name in ["creationTime", "lastModifiedTime"] {
            if resource.representation.datetime(name) > Some(now) {
                resource.representation.set(name, Value::Datetime(now));
                resource.version = writer.journal.next_version(resource.version);
            }
        }
        writer.put_resource(resource)?;
    }
    state.version = writer.journal.next_version(state.version);
    writer.put_instances(container, state);
    Ok(())
}

/// Records the time of a scheduled request's first attempt in its outbox entry. The retry period counts from that time.
///
/// # Errors
/// The state cannot be read.
pub fn start_request<V: TreeView>(
    transaction: &mut Transaction<'_, V>,
    place: &Path,
    sequence: u64,
    scheduled: Timestamp,
) -> Result<(), V::Error> {
    let key = Key::outbox(place, sequence);
    let record = transaction.view().get(&key)?;
    if let Some(Record::Outbox(entry)) = record
        && entry.at < scheduled
    {
        let at = transaction.at().max(scheduled);
        transaction.put(key, Record::Outbox(OutboxEntry { at, ..entry }));
    }
    Ok(())
}

fn redate_instance<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    state: &mut InstancesState,
    previous: Option<&Instance>,
    mut instance: Instance,
) -> Instance {
    if let Some((key, _)) = late::entry(container, &instance) {
        writer.staged.delete(key);
    }
    let arrived = previous.map_or(writer.at, |previous| Timestamp(arrival(previous).0 + 1).max(writer.at));
    instance.creation_time = instance.creation_time.min(arrived);
    instance.last_modified_time = instance.last_modified_time.min(arrived);
    if state.newest_reading.is_some() {
        let first = instance.measured().first;
        instance.behind = previous.map(Instance::newest_reading).filter(|newest| first <= *newest);
    }
    if let Some((key, record)) = late::entry(container, &instance) {
        state.late.insert(LateGroup::of(instance.measured()));
        writer.staged.put(key, record);
    }
    writer.staged.put(Key::instance(container, instance.sequence), Record::Instance(instance.clone()));
    instance
}

/// Without this step, every window of an export would report a gap until the tombstone's time.
fn redate_tombstone<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
) -> Result<(), V::Error> {
    let Some(mut tombstone) = Tombstone::at(&writer.staged, container)? else { return Ok(()) };
    let before = tombstone.expires();
    tombstone.removed = tombstone.removed.min(writer.at);
    tombstone.arrivals.start = tombstone.arrivals.start.min(writer.at);
    tombstone.arrivals.end = tombstone.arrivals.end.min(Timestamp(writer.at.0 + 1));
    writer.reschedule_expiry(&tombstone.expiry_path(), Some(before), Some(tombstone.expires()));
    writer.staged.put(Tombstone::key(container), tombstone.into_record());
    Ok(())
}

/// Returns the first `count` instances of a range, or fewer if they are large.
pub(super) fn read<V: TreeView>(
    view: &V,
    range: &Range,
    reverse: bool,
    count: usize,
) -> Result<Vec<Instance>, V::Error> {
    let mut instances = Vec::new();
    let mut bytes = 0;
    let mut corrupt = None;
    view.scan(range, reverse, &mut |key, record| {
        let Record::Instance(instance) = record else {
            corrupt = Some(view.corrupt(key));
            return ControlFlow::Break(());
        };
        bytes += instance.content_size;
        instances.push(instance);
        if instances.len() < count && bytes < BYTES_MAX {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    corrupt.map_or(Ok(instances), Err)
}

fn arrival(instance: &Instance) -> Timestamp {
    instance.creation_time.max(instance.last_modified_time)
}

/// The sequence at which the next step starts. The MQTT broker's records are deleted with their container.
fn cursor_key(container: &Path) -> Key {
    Key::broker(container, b"T")
}

#[cfg(test)]
mod tests;
