//! Instances in the order of their arrival, for observers (docs/decisions/0071).
//!
//! All times here are those of the arrival in this container. For a forwarded instance that is later than its creationTime.

use super::readings::measured;
use crate::{
    Path, ResourceType, Scl, Timestamp, TreeView,
    index::Term,
    key::{Key, Range},
    readings::MeasuredInstance,
    record::{Instance, Record},
    tree::Tree,
};
use std::ops::ControlFlow;

/// Maximum number of containers that are looked at in one call: no entry is applied meanwhile.
const CONTAINERS_MAX: usize = 500;
/// Maximum number of instances in a page.
const INSTANCES_MAX: usize = 100;
/// Number of octets of content that ends a page.
const OCTETS_MAX: u64 = 256 << 10;

/// Instances of a container in the order of their arrival.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ArrivalsPage {
    /// The instances, each with the time of its arrival as `creation_time`.
    pub instances: Vec<MeasuredInstance>,
    /// Sequences of those that later subscribers of MQTT get.
    pub retained: Vec<u64>,
    /// Sequence of the next one, if there are more.
    pub next: Option<u64>,
}

/// Instances with which an observer begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Beginning {
    /// Those that arrived at this time or later.
    Since(Timestamp),
    /// The newest one that each container ever got, if it is there, has content and is retained.
    Retained,
}

/// Containers with instances for an observer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ContainersPage {
    /// Each with the sequence of the first one.
    pub containers: Vec<(Path, u64)>,
    /// The place of the next page, if the search is not complete.
    pub after: Option<Vec<u8>>,
}

/// Returns the instances of a container from a sequence on; `None` if there is no such container.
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
    let mut octets = 0;
    let mut corrupt = None;
    let range = Range::instances(container, from.max(state.oldest), state.next);
    view.scan(&range, false, &mut |key, record| {
        let Record::Instance(instance) = record else {
            corrupt = Some(view.corrupt(key));
            return ControlFlow::Break(());
        };
        if page.instances.len() >= INSTANCES_MAX || octets >= OCTETS_MAX {
            page.next = Some(instance.sequence);
            return ControlFlow::Break(());
        }
        octets += instance.content_size;
        page.retained.extend(instance.is_retained.then_some(instance.sequence));
        page.instances.push(as_arrived(instance));
        ControlFlow::Continue(())
    })?;
    corrupt.map_or(Ok(Some(page)), Err)
}

fn arrival_time(instance: &Instance) -> Timestamp {
    instance.creation_time.max(instance.last_modified_time)
}

/// Returns an instance with the time of its arrival; its readings keep their times.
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
    let range = Range::instances(container, state.next.saturating_sub(count).max(state.oldest), state.next);
    view.scan(&range, false, &mut |key, record| {
        time = match record {
            Record::Instance(instance) => Ok(Some(arrival_time(&instance))),
            _ => Err(view.corrupt(key)),
        };
        ControlFlow::Break(())
    })?;
    time
}

/// Returns containers at or below `scope` that have instances with which an observer begins. `after` is the place that the page
/// before has named.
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

/// Returns the sequence of the first instance of a container with which an observer begins.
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
