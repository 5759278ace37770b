//! Restores resources from a backup into a running shard (docs/decisions/0101).
//!
//! Every step leaves a valid tree and can be repeated. A resource follows its parent. A container starts with its newest
//! instance and is filled from there toward the oldest, so that clients can already append to it.

pub(crate) mod amend;
pub(crate) mod insert;
pub(crate) mod renumber;

use super::{
    Effect, announcement, collection, create, dependent,
    instances::{self, Limits},
    online,
    subscription::{self, event},
    writer::CommandContext,
};
use crate::{
    Path, Refusal, ResourceType, StatusCode, SubtreeRoot, TreeView,
    envelope::retained_key,
    key::Key,
    onem2m::event::EventKind,
    record::{Instance, InstancesState, Record, Resource, instance_sequence},
    restored::{ResourceCopy, progress_key},
};

/// Stores a resource with its collections, unless it is already there.
pub(super) fn resource<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    copy: ResourceCopy,
) -> Result<Result<(), Refusal>, V::Error> {
    let path = &copy.resource.path.clone();
    let conflict = |why| Refusal::new(StatusCode::Conflict, format!("{} {why}", writer.scl.address(path)));
    if let Some(existing) = writer.tree().resource(path)? {
        return Ok(if copy.is_of(&existing) { Ok(()) } else { Err(conflict("was created again")) });
    }
    let parent = path.parent().unwrap_or_default();
    if !parent.holds_subtrees() && writer.tree().resource(&parent)?.is_none() {
        return Ok(Err(conflict("has no parent")));
    }
    if let Err(refusal) = crate::deletion::check_vacant(&writer.staged, path)? {
        return Ok(Err(refusal));
    }
    let ResourceCopy { resource, collections, state, newest, name_index, retained } = copy;
    for one in collections.into_iter().chain([resource.clone()]) {
        // The subscriptions count themselves when they are restored.
        writer.put_resource(Resource { subscriptions: 0, ..one })?;
    }
    writer.reschedule_expiry(path, None, resource.representation.datetime("expirationTime"));
    writer.count_resources(path, 1)?;
    if let Some(state) = state {
        let is_last = state.count <= 1;
        let empty = InstancesState { count: 0, bytes: 0, subscriptions: 0, ..state };
        for (key, record) in [(Key::name_index(path), name_index), (retained_key(path), retained)] {
            if let Some(record) = record {
                writer.staged.put(key, record);
            }
        }
        prepend(writer, &resource, empty, newest.into_iter().collect(), is_last)?;
    }
    match resource.representation.resource_type {
        ResourceType::AccessRight => writer.effect(Effect::AccessRightChanged(path.clone())),
        ResourceType::Scl => online::refresh(writer, &path.child("m2mPocs"))?,
        ResourceType::M2mPoc => online::refresh(writer, &parent)?,
        _ => {}
    }
    dependent::notify_all(writer, None, Some(&resource))?;
    announcement::handle_change(writer, None, &resource)?;
    match path.subtree() {
        SubtreeRoot::Named { collection, .. } if parent.holds_subtrees() => {
            writer.names_members = true;
            collection::member_changed(writer, collection, &resource, true)?;
        }
        _ => create::member_changed(writer, &parent)?,
    }
    event::child(writer, EventKind::ChildCreated, &resource)?;
    if resource.representation.resource_type == ResourceType::Subscription {
        subscription::register(writer, &resource)?;
    }
    Ok(Ok(()))
}

/// Adds the next older instances, newest first, to a container that is being restored.
pub(super) fn older_instances<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    mut older: Vec<Instance>,
    is_last: bool,
) -> Result<Result<(), Refusal>, V::Error> {
    let tree = writer.tree();
    let (Some(resource), Some(state), Some(reached)) =
        (tree.resource(container)?, tree.instances(container)?, tree.pointer(&progress_key(container))?)
    else {
        let why = format!("{} was deleted or restored concurrently", writer.scl.address(container));
        return Ok(Err(Refusal::new(StatusCode::Conflict, why)));
    };
    older.retain(|instance| instance.sequence < reached);
    if state.count == 0 {
        // An empty container has forgotten the order of its readings, so nothing can be added before them.
        let limits = Limits::of(&resource.representation);
        older.retain(|instance| limits.due(instance.creation_time).is_none_or(|due| due > writer.at));
        if !older.is_empty() {
            let address = writer.scl.address(container);
            let why = format!("{address} was emptied during the restore; stop its clients and use --replace");
            return Ok(Err(Refusal::new(StatusCode::Conflict, why)));
        }
    }
    prepend(writer, &resource, state, older, is_last).map(Ok)
}

fn prepend<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Resource,
    mut state: InstancesState,
    older: Vec<Instance>,
    is_last: bool,
) -> Result<(), V::Error> {
    let path = &container.path;
    let limits = Limits::of(&container.representation);
    let due_before = instances::due(writer, path, &state, &limits)?;
    if is_last {
        writer.staged.delete(progress_key(path));
    } else if let Some(oldest) = older.last() {
        writer.staged.put(progress_key(path), Record::Pointer(oldest.sequence));
    }
    for mut instance in older {
        claim_id(writer, path, &mut instance)?;
        state.count += 1;
        state.bytes += instance.content_size;
        state.oldest = instance.sequence;
        writer.put_instance(path, instance);
    }
    instances::evict(writer, path, &mut state, &limits)?;
    let due_after = instances::due(writer, path, &state, &limits)?;
    instances::reschedule_expiry(writer, path, due_before, due_after);
    writer.journal.change(&mut state, writer.at);
    writer.put_instances(path, state);
    Ok(())
}

/// Indexes the id that a client chose for an instance. If another instance has taken the id since, the restored one gets a
/// generated id.
fn claim_id<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    instance: &mut Instance,
) -> Result<(), V::Error> {
    if instance_sequence(&instance.id).is_none() {
        let key = Key::instance_id(container, &instance.id);
        if writer.staged.has(&key)? {
            instance.id = crate::record::instance_id(instance.sequence);
        } else {
            writer.staged.put(key, Record::Pointer(instance.sequence));
        }
    }
    Ok(())
}

#[cfg(test)]
mod merge_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Timestamp, Value,
        apply::{Journal, Transaction},
        fixture::{path, put, scl, tree},
        time::XsdDuration,
        tree::Tree,
    };

    #[test]
    fn an_emptied_container_rejects_older_instances_unless_they_have_expired() {
        let (mut memory, scl, journal) = (tree(), scl(), Journal::default());
        let emptied = "applications/a/containers/emptied";
        let age = Value::Duration(XsdDuration { millis: 60_000, ..XsdDuration::default() });
        put(&mut memory, emptied, ResourceType::Container, &[("maxInstanceAge", age)]);
        memory.records.insert(progress_key(&path(emptied)), Record::Pointer(2));
        let source = path("applications/a/containers/c");
        let older = Tree::new(&memory, &scl).instance(&source, 1).unwrap().unwrap();
        let restore_after = |millis: i64| {
            Transaction::unordered(&memory, &scl, Timestamp(older.creation_time.0 + millis), &journal)
                .restore_instances(&path(emptied), vec![older.clone()], true)
                .unwrap()
        };
        let why =
            format!("/m2m/{emptied} was emptied during the restore; stop its clients and use --replace");
        assert_eq!(restore_after(59_999), Err(Refusal::new(StatusCode::Conflict, why)));
        assert_eq!(restore_after(60_000), Ok(()));
    }
}
