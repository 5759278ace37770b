//! Inserts instances from a backup into a container that exists (docs/decisions/0135).
//!
//! An instance keeps its sequence and its times. It is inserted only where the container stays sorted by arrival and by
//! measurement (`crate::late`), and only within the limits, so a restore evicts nothing.

use super::claim_id;
use crate::{
    Path, Representation, Timestamp, TreeView,
    apply::{
        Transaction,
        instances::{self, Limits},
        redate::read,
    },
    key::{Key, Range},
    late_group::LateGroup,
    onem2m::view::hides_instances,
    record::{Instance, InstancesState},
    repetition,
    tree::Tree,
};

/// How an instance from a backup relates to a running container.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// The container has the instance, or the device has sent the same readings again.
    Present,
    /// The instance is older than all current ones, which may have to be renumbered first.
    Older,
    /// The instance was deleted, and its place is still free.
    Vacant,
    /// Another instance has taken its place.
    Displaced,
}

/// What a container can still hold.
pub struct Room {
    limits: Limits,
    state: InstancesState,
    now: Timestamp,
    is_full: bool,
}

/// The instances that a step has inserted.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Insertion {
    /// Their number.
    pub count: u64,
    /// The size of their contents.
    pub bytes: u64,
    /// The number of other instances, for which the container had no room.
    pub above_limits: u64,
}

impl Room {
    /// Returns the room in a container with these attributes and counters.
    pub fn new(container: &Representation, state: InstancesState, now: Timestamp) -> Room {
        Room { limits: Limits::of(container), state, now, is_full: false }
    }

    /// Returns false if the limits would evict an instance, or would have evicted a newer one.
    pub fn has(&self, instance: &Instance) -> bool {
        !self.is_full
            && !self.limits.exceeded_by(&self.with(instance))
            && self.limits.due(instance.creation_time).is_none_or(|due| due > self.now)
    }

    /// Takes the room for an instance, if there is any.
    pub fn take(&mut self, instance: &Instance) -> bool {
        self.is_full = !self.has(instance);
        self.state = self.with(instance);
        !self.is_full
    }

    fn with(&self, instance: &Instance) -> InstancesState {
        InstancesState {
            count: self.state.count + 1,
            bytes: self.state.bytes + instance.content_size,
            ..self.state
        }
    }
}

/// Compares an instance from a backup with a container.
///
/// # Errors
/// The state cannot be read.
pub fn standing<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    instance: &Instance,
) -> Result<Standing, V::Error> {
    let is_it = |other: Instance| {
        other.creation_time == instance.creation_time && other.content.bytes == instance.content.bytes
    };
    if tree.instance(container, instance.sequence)?.is_some_and(is_it) {
        return Ok(Standing::Present);
    }
    let Some(state) = tree.instances(container)? else { return Ok(Standing::Displaced) };
    if let Some(span) = instance.span
        && repetition::newest(tree, container, span, &instance.content)?.is_some()
    {
        return Ok(Standing::Present);
    }
    if tree
        .instance(container, state.oldest)?
        .is_none_or(|oldest| instance.creation_time < oldest.creation_time)
    {
        return Ok(Standing::Older);
    }
    // An earlier restore may have renumbered the instance.
    let is_before = |other: &Instance| other.creation_time < instance.creation_time;
    let sequence = tree.first_instance_not(container, (state.oldest, state.next), is_before)?;
    Ok(if tree.instance(container, sequence)?.is_some_and(is_it) {
        Standing::Present
    } else if fits(tree, container, instance)? {
        Standing::Vacant
    } else {
        Standing::Displaced
    })
}

/// Inserts the instances, newest first, that fit into a container. Subscribers are not notified.
///
/// # Errors
/// The state cannot be read.
pub fn insert<V: TreeView>(
    transaction: &mut Transaction<'_, V>,
    container: &Path,
    missing: Vec<Instance>,
) -> Result<Insertion, V::Error> {
    let writer = &mut transaction.writer;
    let mut done = Insertion::default();
    let tree = writer.tree();
    let (Some(resource), Some(mut state)) = (tree.resource(container)?, tree.instances(container)?) else {
        return Ok(done);
    };
    let mut room = Room::new(&resource.representation, state.clone(), writer.at);
    room.is_full = hides_instances(&tree, container)?;
    let due_before = instances::due(writer, container, &state, &room.limits)?;
    for mut instance in missing {
        if !fits(&writer.tree(), container, &instance)? {
            continue;
        }
        if !room.take(&instance) {
            done.above_limits += 1;
            continue;
        }
        done.count += 1;
        done.bytes += instance.content_size;
        add_to(&mut state, &instance);
        claim_id(writer, container, &mut instance)?;
        writer.put_instance(container, instance);
    }
    if done.count > 0 {
        // The index lacks the names of these instances. The next instance starts a new one.
        writer.staged.delete(Key::name_index(container));
        let due_after = instances::due(writer, container, &state, &room.limits)?;
        instances::reschedule_expiry(writer, container, due_before, due_after);
        writer.journal.change(&mut state, writer.at);
        writer.put_instances(container, state);
    }
    Ok(done)
}

/// Returns true if a container stays sorted with this instance at its sequence.
pub(super) fn fits<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    instance: &Instance,
) -> Result<bool, V::Error> {
    let previous = read(tree.view, &Range::instances(container, 0, instance.sequence), true, 1)?.pop();
    let next = tree.next_instance(container, instance.sequence, u64::MAX)?;
    Ok(previous.is_none_or(|previous| may_follow(&previous, instance))
        && next.is_none_or(|next| may_follow(instance, &next)))
}

fn may_follow(earlier: &Instance, later: &Instance) -> bool {
    let newest = earlier.newest_reading();
    let is_in_order = match later.behind {
        Some(behind) => behind >= newest,
        // Release 0.2.0 gave several instances the same creationTime.
        None if later.span.is_none() => later.creation_time >= newest,
        None => later.measured().first > newest,
    };
    is_in_order && earlier.sequence < later.sequence && earlier.creation_time <= later.creation_time
}

/// Raises the time of a container's newest on-time reading, and starts to track its measurement order.
pub(super) fn raise_newest_reading(state: &mut InstancesState, time: Timestamp) {
    let untracked = (state.count > 0).then_some(state.last_modified_time);
    state.newest_reading = state.newest_reading.or(untracked).max(Some(time));
}

fn add_to(state: &mut InstancesState, instance: &Instance) {
    if instance.span.is_some() || instance.behind.is_some() || state.newest_reading.is_some() {
        raise_newest_reading(state, instance.newest_reading());
    }
    if instance.behind.is_some() {
        state.late.insert(LateGroup::of(instance.measured()));
    }
    state.oldest = if state.count == 0 { instance.sequence } else { state.oldest.min(instance.sequence) };
    state.latest = state.latest.max(instance.sequence);
    state.next = state.next.max(instance.sequence + 1);
    state.count += 1;
    state.bytes += instance.content_size;
    state.last_modified_time = state.last_modified_time.max(instance.creation_time);
}
