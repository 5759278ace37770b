//! Makes room below the instances of a container for those of its predecessor (docs/decisions/0135).
//!
//! Both containers have counted their instances from 1, so the current ones move to higher sequences. Those that overlap the
//! predecessor's readings also become late (`crate::late`). The steps go from the newest instance to the oldest, so the container is
//! sorted after each, and clients can append to it.

use super::insert::{fits, raise_newest_reading};
use crate::{
    Path, Refusal, StatusCode, Timestamp, TreeView,
    apply::{
        Transaction,
        redate::{INSTANCES_MAX, read},
        writer::{CommandContext, InstanceRemoval},
    },
    envelope::retained_key,
    key::{Key, Range},
    late_group::LateGroup,
    record::{Instance, InstancesState, Record, instance_id, instance_sequence},
    tree::Tree,
};

/// One step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Renumbering {
    /// The amount that is added to each sequence.
    pub offset: u64,
    /// The step handles the next instances below this sequence. It is `None` in the first step, and 0 after the last.
    pub below: Option<u64>,
    /// The newest on-time reading of the older instances.
    pub reading: Timestamp,
}

/// Returns the first step, if `older` cannot be inserted below the instances of a container. `first_queued` is the lowest
/// sequence in the container's MQTT queue, whose messages move too.
///
/// # Errors
/// The state cannot be read.
pub fn first_renumbering<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    older: &Instance,
    first_queued: Option<u64>,
) -> Result<Option<Renumbering>, V::Error> {
    let Some(state) = tree.instances(container)? else { return Ok(None) };
    // The queue of the same container has copies of its evicted instances under their own sequences.
    let first_queued = first_queued.filter(|_| state.creation_time > older.creation_time);
    let lowest = first_queued.into_iter().chain((state.count > 0).then_some(state.oldest)).min();
    let offset = lowest.map_or(0, |lowest| (older.sequence + 1).saturating_sub(lowest));
    let is_needed = offset > 0 || !fits(tree, container, older)?;
    Ok(is_needed.then_some(Renumbering { offset, below: None, reading: older.newest_reading() }))
}

/// Takes a step, and returns the next one. A rejection changes nothing.
///
/// # Errors
/// The state cannot be read.
pub fn renumber<V: TreeView>(
    transaction: &mut Transaction<'_, V>,
    container: &Path,
    step: Renumbering,
) -> Result<Result<Renumbering, Refusal>, V::Error> {
    let writer = &mut transaction.writer;
    let changed = || {
        let why = format!("{} was deleted during the restore; run it again", writer.scl.address(container));
        Ok(Err(Refusal::new(StatusCode::Conflict, why)))
    };
    let Some(mut state) = writer.tree().instances(container)? else { return changed() };
    let below = step.below.unwrap_or(state.next);
    if step.below.is_none() {
        state.next += step.offset;
        move_retained(writer, container, step.offset)?;
    } else if below + step.offset > state.next
        || writer.tree().next_instance(container, below, below + step.offset)?.is_some()
    {
        return changed();
    }
    let instances = read(&writer.staged, &Range::instances(container, 0, below), true, INSTANCES_MAX)?;
    let lowest = instances.last().map(|last| last.sequence).filter(|lowest| *lowest > state.oldest);
    if let Some((newest, oldest)) = instances.first().zip(instances.last()) {
        state.latest = state.latest.max(newest.sequence + step.offset);
        if oldest.sequence == state.oldest {
            state.oldest += step.offset;
        }
    }
    for instance in instances {
        move_instance(writer, container, &mut state, instance, step);
    }
    writer.journal.change(&mut state, writer.at);
    writer.put_instances(container, state);
    Ok(Ok(Renumbering { below: Some(lowest.unwrap_or(0)), ..step }))
}

fn move_instance<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    state: &mut InstancesState,
    mut instance: Instance,
    step: Renumbering,
) {
    let becomes_later = match instance.behind {
        Some(behind) => behind < step.reading,
        None => instance.measured().first <= step.reading,
    };
    if step.offset == 0 && !becomes_later {
        return;
    }
    writer.delete_instance(container, &InstanceRemoval::new(container, &instance));
    if becomes_later {
        instance.behind = Some(step.reading);
        state.late.insert(LateGroup::of(instance.measured()));
        raise_newest_reading(state, step.reading);
    }
    shift(&mut instance, step.offset);
    if instance_sequence(&instance.id).is_none() {
        writer.staged.put(Key::instance_id(container, &instance.id), Record::Pointer(instance.sequence));
    }
    writer.put_instance(container, instance);
}

/// Keeps the copy of the retained message linked to its instance.
fn move_retained<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    offset: u64,
) -> Result<(), V::Error> {
    let key = retained_key(container);
    if let Some(Record::Instance(mut copy)) = writer.staged.get(&key)? {
        shift(&mut copy, offset);
        writer.staged.put(key, Record::Instance(copy));
    }
    Ok(())
}

/// Adds to the sequence of an instance, and to its id if that is generated.
pub fn shift(instance: &mut Instance, offset: u64) {
    instance.sequence += offset;
    if instance_sequence(&instance.id).is_some() {
        instance.id = instance_id(instance.sequence);
    }
}
