//! Instances in arrival order, for watches (docs/decisions/0071) and for the feed of readings (docs/decisions/0092).
//!
//! All times here are arrival times in this container. A forwarded instance arrives later than its creationTime.

use super::readings::measured;
use crate::{
    Path, ResourceType, Scl, Timestamp, TreeView,
    apply::Limits,
    envelope,
    index::Term,
    key::{Key, Range},
    readings::MeasuredInstance,
    record::{Instance, InstancesState, Record},
    tree::Tree,
};
use std::ops::ControlFlow;

/// Maximum number of containers examined in one call. The limit is needed because the replica applies no log entries
/// during the call.
const CONTAINERS_MAX: usize = 500;
/// Maximum number of instances in a page.
const INSTANCES_MAX: usize = 100;
const WINDOW_INSTANCES_MAX: usize = 1_000;
/// Content size in bytes at which a page is full.
const BYTES_MAX: u64 = 256 << 10;

/// A page of a container's instances, in arrival order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ArrivalsPage {
    /// The instances, each with its arrival time as `creation_time`.
    pub instances: Vec<MeasuredInstance>,
    /// Sequence numbers of the instances that are MQTT retained messages.
    pub retained: Vec<u64>,
    /// Sequence number of the next instance, if there are more.
    pub next: Option<u64>,
}

/// The instances with which a watch starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Beginning {
    /// Instances that arrived at or after this time.
    Since(Timestamp),
    /// The last instance added to each container, if it still exists, has content and is retained.
    Retained,
}

/// A page of the containers that have initial instances for a watch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ContainersPage {
    /// The containers, each with the sequence number of its first such instance.
    pub containers: Vec<(Path, u64)>,
    /// The cursor for the next page, if the search is incomplete.
    pub after: Option<Vec<u8>>,
}

/// Returns a container's instances starting at sequence number `from`; `None` if there is no such container.
///
/// # Errors
/// The state cannot be read.
pub fn arrivals<V: TreeView>(
    view: &V,
    scl: &Scl,
    container: &Path,
    from: u64,
) -> Result<Option<ArrivalsPage>, V::Error> {
    let mut page = ArrivalsPage::default();
    let Some(state) = Tree::new(view, scl).instances(container)? else { return Ok(None) };
    let mut bytes = 0;
    let mut corrupt = None;
    let range = Range::instances(container, from.max(state.oldest), state.next);
    view.scan(&range, false, &mut |key, record| {
        let Record::Instance(instance) = record else {
            corrupt = Some(view.corrupt(key));
            return ControlFlow::Break(());
        };
        if page.instances.len() >= INSTANCES_MAX || bytes >= BYTES_MAX {
            page.next = Some(instance.sequence);
            return ControlFlow::Break(());
        }
        bytes += instance.content_size;
        page.retained.extend(instance.is_retained.then_some(instance.sequence));
        let next = instance.sequence + 1;
        page.instances.push(as_arrived(instance));
        // Without gaps, the next sequence number is known. Reading that instance could cost as much as the page.
        if bytes >= BYTES_MAX && state.oldest + state.count == state.next {
            page.next = (next < state.next).then_some(next);
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    })?;
    corrupt.map_or(Ok(Some(page)), Err)
}

/// A page of the instances that a container received within a period.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct WindowPage {
    /// The instances, each with its arrival time as `creation_time`.
    pub instances: Vec<MeasuredInstance>,
    /// True if instances of the period may have been evicted before the first one of this page.
    pub has_gap: bool,
    /// Sequence number of the next instance, if there may be more.
    pub next: Option<u64>,
}

/// Returns the instances that arrived within a period. `from` is 0, or [`WindowPage::next`] of the previous page.
///
/// # Errors
/// The state cannot be read.
pub fn window<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    period: &std::ops::Range<Timestamp>,
    from: u64,
    now: Timestamp,
) -> Result<WindowPage, V::Error> {
    let mut page = WindowPage::default();
    let state = tree.instances(container)?;
    let Some(state) = state.filter(|state| state.last_modified_time >= period.start) else { return Ok(page) };
    let first = match from {
        _ if state.count == 0 => state.next,
        0 => tree.first_instance_not(container, (state.oldest, state.next), |one| {
            arrival_time(one) < period.start
        })?,
        from => from.max(state.oldest),
    };
    let is_oldest = state.count == 0 || first <= state.oldest;
    page.has_gap = match from {
        0 => is_oldest && first > 1 && may_have_evicted(tree, container, &state, period, now)?,
        from => is_oldest && first > from,
    };
    let mut bytes = 0;
    let mut corrupt = None;
    tree.view.scan(&Range::instances(container, first, state.next), false, &mut |key, record| {
        let Record::Instance(instance) = record else {
            corrupt = Some(tree.view.corrupt(key));
            return ControlFlow::Break(());
        };
        if arrival_time(&instance) >= period.end {
            return ControlFlow::Break(());
        }
        if page.instances.len() >= WINDOW_INSTANCES_MAX || bytes >= BYTES_MAX {
            page.next = Some(instance.sequence);
            return ControlFlow::Break(());
        }
        bytes += instance.content_size + crate::forwarded::added_bytes(&instance);
        let has_readings = envelope::readings_type(&instance) != Some("");
        let mut instance = as_arrived(instance);
        if !has_readings {
            instance.content.bytes.clear();
        }
        page.instances.push(instance);
        ControlFlow::Continue(())
    })?;
    corrupt.map_or(Ok(page), Err)
}

/// Returns true if the limits of a container may have evicted an instance of the period. The times of evicted instances
/// are not stored.
fn may_have_evicted<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    state: &InstancesState,
    period: &std::ops::Range<Timestamp>,
    now: Timestamp,
) -> Result<bool, V::Error> {
    let evicts = tree.inspect(container, |resource| {
        let created = resource.representation.datetime("creationTime");
        created.is_none_or(|created| created < period.end)
            && Limits::of(&resource.representation).may_have_evicted(state, period.start, now)
    })?;
    Ok(evicts.unwrap_or_default())
}

fn arrival_time(instance: &Instance) -> Timestamp {
    instance.creation_time.max(instance.last_modified_time)
}

/// Converts an instance so that its creation time is its arrival time. Its readings keep their times.
fn as_arrived(instance: Instance) -> MeasuredInstance {
    let arrived = arrival_time(&instance);
    let span = if arrived == instance.creation_time { instance.span } else { Some(instance.measured()) };
    MeasuredInstance { creation_time: arrived, span, ..measured(instance) }
}

/// Returns the arrival time of the first of the last `count` instances of a container; `None` if it has none.
///
/// # Errors
/// The state cannot be read.
pub fn time_of_last<V: TreeView>(
    view: &V,
    scl: &Scl,
    container: &Path,
    count: u64,
) -> Result<Option<Timestamp>, V::Error> {
    let Some(state) = Tree::new(view, scl).instances(container)? else { return Ok(None) };
    let mut time = Ok(None);
    // Deletions and restores leave gaps in the sequences, and the instances must then be counted.
    let has_gaps = (1..state.count).contains(&count) && state.next - state.oldest != state.count;
    let from = if has_gaps || count >= state.count { state.oldest } else { state.next - count };
    let mut remaining = if has_gaps { count } else { 1 };
    view.scan(&Range::instances(container, from, state.next), has_gaps, &mut |key, record| {
        remaining -= 1;
        if remaining > 0 {
            return ControlFlow::Continue(());
        }
        time = match record {
            Record::Instance(instance) => Ok(Some(arrival_time(&instance))),
            _ => Err(view.corrupt(key)),
        };
        ControlFlow::Break(())
    })?;
    time
}

/// Returns the containers at or below `scope` that have initial instances for a watch. `after` is the cursor from the
/// previous page.
///
/// # Errors
/// The state cannot be read.
pub fn containers_with<V: TreeView>(
    view: &V,
    scl: &Scl,
    scope: &Path,
    beginning: Beginning,
    after: Option<&[u8]>,
) -> Result<ContainersPage, V::Error> {
    let mut page = ContainersPage::default();
    let mut found = Vec::new();
    let mut corrupt = None;
    let types = [ResourceType::Container, ResourceType::LocationContainer];
    let mut ranges = types.map(|resource_type| Range::index(Term::Type(resource_type), scope, after));
    ranges.sort_by(|one, other| one.to.cmp(&other.to));
    for range in ranges {
        if page.after.is_some() || range.from >= range.to {
            continue;
        }
        view.scan(&range, false, &mut |key, _| {
            let Some(container) = Key::indexed_path(key) else {
                corrupt = Some(view.corrupt(key));
                return ControlFlow::Break(());
            };
            found.push(container);
            if found.len() < CONTAINERS_MAX {
                return ControlFlow::Continue(());
            }
            page.after = Some(key.to_vec());
            ControlFlow::Break(())
        })?;
    }
    if let Some(corrupt) = corrupt {
        return Err(corrupt);
    }
    let tree = Tree::new(view, scl);
    for container in found.into_iter().filter(|container| container.is_below_or_at(scope)) {
        if let Some(first) = first_instance(&tree, &container, beginning)? {
            page.containers.push((container, first));
        }
    }
    Ok(page)
}

/// Returns the sequence number of the instance at which a watch on the container starts.
fn first_instance<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    beginning: Beginning,
) -> Result<Option<u64>, V::Error> {
    let Some(state) = tree.instances(container)?.filter(|state| state.count > 0) else { return Ok(None) };
    match beginning {
        Beginning::Since(since) if state.last_modified_time < since => Ok(None),
        Beginning::Since(since) => {
            let range = (state.oldest, state.next);
            let first =
                tree.first_instance_not(container, range, |instance| arrival_time(instance) < since)?;
            Ok((first < state.next).then_some(first))
        }
        Beginning::Retained => {
            let newest = tree.instance(container, state.next - 1)?;
            let retained = newest.filter(|newest| newest.is_retained && newest.content_size > 0);
            Ok(retained.map(|retained| retained.sequence))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{path, scl, tree};

    #[test]
    fn the_last_instances_are_counted_across_a_gap_in_the_sequences() {
        let mut memory = tree();
        let container = path("applications/a/containers/c");
        memory.records.remove(&Key::instance(&container, 4));
        let Some(Record::Instances(state)) = memory.records.get_mut(&Key::instances(&container)) else {
            panic!("the fixture has this container")
        };
        state.count -= 1;
        for (count, time) in [(1, 1_005_000), (2, 1_003_000), (3, 1_002_000), (4, 1_001_000), (9, 1_001_000)]
        {
            let found = time_of_last(&memory, &scl(), &container, count).unwrap();
            assert_eq!(found, Some(Timestamp(time)), "the last {count}");
        }
    }
}
