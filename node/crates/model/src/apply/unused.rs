//! Removes a container that MQTT has created, if nothing would be lost with it (docs/decisions/0115).

use super::{Transaction, instances::Limits};
use crate::{
    Path, Timestamp, TreeView, envelope,
    key::{Key, Range},
    record::{Record, Resource},
    tables::Category,
};
use std::ops::ControlFlow;

pub use super::retained::REMOVABLE;

/// Why a container must stay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ContainerUse {
    /// Somebody has configured the container, or its instances never expire.
    Permanent,
    /// The newest instance expires at this time.
    Until(Timestamp),
    /// The container has a subscription, a nested container, a retained message or the records of a client.
    Indefinite,
}

/// Removes a container, or returns why it must stay. The cost does not depend on what is below the container.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn remove_if_unused<V: TreeView>(
    transaction: &mut Transaction<'_, V>,
    path: &Path,
) -> Result<Option<ContainerUse>, V::Error> {
    let writer = &mut transaction.writer;
    let Some((container, mut state)) = writer.tree().resource(path)?.zip(writer.tree().instances(path)?)
    else {
        return Ok(None);
    };
    if container.version > 1 {
        return Ok(Some(ContainerUse::Permanent));
    }
    let limits = Limits::of(&container.representation);
    if state.count > 0 {
        let newest = writer.tree().instance(path, state.latest)?;
        let due = newest.and_then(|newest| limits.due(newest.creation_time));
        return Ok(Some(due.map_or(ContainerUse::Permanent, ContainerUse::Until)));
    }
    if has_contents(&writer.staged, &container)? {
        return Ok(Some(ContainerUse::Indefinite));
    }
    // The tombstone reports a gap up to the last change. That change was an eviction, one retention period after the last
    // arrival, and an exporter that has read the arrival has missed nothing.
    if let Some(due) = limits.due(state.last_modified_time) {
        let retention_ms = due.0 - state.last_modified_time.0;
        state.last_modified_time =
            Timestamp(state.last_modified_time.0 - retention_ms).max(state.creation_time);
        writer.put_instances(path, state);
    }
    writer.names_members = true;
    transaction.delete_container(path)?;
    Ok(None)
}

/// Returns true if a container keeps fewer instances, fewer bytes or fewer seconds of them than given.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn keeps_less<V: TreeView>(
    transaction: &Transaction<'_, V>,
    path: &Path,
    limits: (u64, u64, u64),
) -> Result<bool, V::Error> {
    let writer = &transaction.writer;
    let is_below = |container: &Resource| Limits::of(&container.representation).are_below(limits, writer.at);
    Ok(writer.tree().inspect(path, is_below)?.unwrap_or(false))
}

/// Returns when an instance that arrives now would expire; `None` if the container has no age limit.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn retention_end<V: TreeView>(
    transaction: &Transaction<'_, V>,
    path: &Path,
) -> Result<Option<Timestamp>, V::Error> {
    let writer = &transaction.writer;
    Ok(writer
        .tree()
        .inspect(path, |container| Limits::of(&container.representation).due(writer.at))?
        .flatten())
}

/// Returns true if an empty container holds anything that it was not created with.
fn has_contents<V: TreeView>(view: &V, container: &Resource) -> Result<bool, V::Error> {
    let path = &container.path;
    let access_right = container.representation.text("accessRightID");
    let is_initial_collection = |_: &[u8], record: &Record| {
        let Record::Resource(Resource { representation, .. }) = record else { return false };
        representation.resource_type.def().category == Category::Collection
            && representation.text("accessRightID").is_none_or(|own| Some(own) == access_right)
    };
    let mark = Key::broker(path, REMOVABLE).bytes;
    let retained = envelope::retained_key(path).bytes;
    let is_bookkeeping =
        |key: &[u8], record: &Record| key == mark || key == retained && matches!(record, Record::Pointer(_));
    Ok(!(all(view, &Range::descendants(path), is_initial_collection)?
        && all(view, &Range::broker_subtree(path), is_bookkeeping)?))
}

/// Returns true if all records of a range pass a test. Reads up to the first one that fails.
fn all<V: TreeView>(
    view: &V,
    range: &Range,
    test: impl Fn(&[u8], &Record) -> bool,
) -> Result<bool, V::Error> {
    let mut passes = true;
    view.scan(range, false, &mut |key, record| {
        passes = test(key, &record);
        if passes { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(passes)
}
