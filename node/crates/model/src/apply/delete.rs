//! DELETE of a resource with everything below it (docs/standard/procedures.md 1.6, 5.4, 8.5).

use super::{
    Answer, Effect, announcement, collection, copies, create,
    deletion_budget::{INLINE_RECORDS_MAX, scan_within, weight},
    dependent,
    instances::{self, Limits},
    online, retained,
    subscription::{self, ResourceChange, event},
    tombstone,
    writer::{CommandContext, INSTANCES, expiry, instances_of},
};
use crate::{
    Path, Refusal, ResourceType, ResponsePrimitive, StatusCode, SubtreeRoot, Timestamp, TreeView, Value,
    channel, conditions, deferred, deletion, envelope, index,
    key::{Key, Range},
    onem2m::{address, condition, event::EventKind, extra, options, view},
    primitive::Conditions,
    record::{Record, Resource},
    represent,
    tables::{Category, MethodSupport},
};

/// Deletes a resource or one contentInstance.
pub(super) fn delete<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    conditions: &Conditions,
) -> Answer<V> {
    if deferred::is_place(path) {
        return super::deferred::recall(writer, path, conditions.if_unmodified_since);
    }
    if let criteria @ [first, ..] = condition::in_tags(&conditions.if_match).as_slice() {
        if first.starts_with(options::COUNTED_READ) {
            return count_read(writer, path);
        }
        return match condition::check(&writer.tree(), path, criteria)? {
            Ok(()) => delete(writer, path, &Conditions::default()),
            Err(refusal) => Ok(Err(refusal)),
        };
    }
    if let Some(resource) = writer.tree().resource(path)? {
        if resource.representation.resource_type.def().delete != MethodSupport::Yes {
            return Ok(Err(Refusal::new(StatusCode::MethodNotAllowed, "")));
        }
        let modified = resource.representation.datetime("lastModifiedTime");
        if let Err(refusal) = conditions::for_write(conditions, &represent::etag(&resource), modified) {
            return Ok(Err(refusal));
        }
        // A subscriber that deletes its subscription needs neither a final notification nor the pending ones.
        if resource.representation.resource_type == ResourceType::Subscription {
            subscription::end(writer, &resource, None)?;
        } else {
            remove(writer, &resource)?;
        }
        return Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)));
    }
    let instances = path.parent().filter(|parent| parent.name() == Some(INSTANCES));
    match instances.as_ref().and_then(instances_of).zip(path.name()) {
        Some((container, id)) => delete_instance(writer, &container, id, conditions),
        None => Ok(Err(Refusal::not_found())),
    }
}

/// Counts one of the reads that an instance allows, and deletes the instance with the last one.
fn count_read<V: TreeView>(writer: &mut CommandContext<'_, V>, path: &Path) -> Answer<V> {
    let Some((container, id)) = address::in_container(path) else { return Ok(Err(Refusal::not_found())) };
    let Some(mut instance) = instances::find(writer, &container, id)? else {
        return Ok(Err(Refusal::not_found()));
    };
    match instance.extras.iter_mut().find(|(name, _)| *name == extra::READS_LEFT) {
        Some((_, Value::Long(left @ 2..))) => *left -= 1,
        Some(_) => return delete_instance(writer, &container, id, &Conditions::default()),
        // Another instance has taken the name.
        None => return Ok(Err(Refusal::not_found())),
    }
    writer.staged.put(Key::instance(&container, instance.sequence), Record::Instance(instance));
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

pub(super) fn delete_instance<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    id: &str,
    conditions: &Conditions,
) -> Answer<V> {
    let (Some(resource), Some(mut state), Some(instance)) = (
        writer.tree().resource(container)?,
        writer.tree().instances(container)?,
        instances::find(writer, container, id)?,
    ) else {
        return Ok(Err(Refusal::not_found()));
    };
    let etag = represent::instance_etag(&instance);
    if let Err(refusal) = conditions::for_write(conditions, &etag, Some(instance.last_modified_time)) {
        return Ok(Err(refusal));
    }
    let limits = Limits::of(&resource.representation);
    let due_before = instances::due(writer, container, &state, &limits)?;
    instances::take(writer, container, &mut state, &instance)?;
    retained::after_deletion(writer, container, &instance)?;
    let due_after = instances::due(writer, container, &state, &limits)?;
    instances::reschedule_expiry(writer, container, due_before, due_after);
    writer.journal.change(&mut state, writer.at);
    writer.put_instances(container, state);
    subscription::notify(writer, &container.child(INSTANCES), ResourceChange::Changed)?;
    if resource.subscriptions > 0 {
        let view = view::of_instance(writer.scl, container, &instance);
        event::notify_all(writer, container, EventKind::ChildDeleted, &view, &[])?;
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

/// Removes a resource other than a subscription, with everything below it. Subscribers there are notified with
/// STATUS_DELETED; the queues outlive their subscriptions until they are acknowledged.
///
/// A large tree is only marked as deleted, so the command must not read it again.
pub(super) fn remove<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
) -> Result<(), V::Error> {
    if !writer.journal.deletes_in_steps {
        return remove_whole(writer, resource);
    }
    event::child(writer, EventKind::ChildDeleted, resource)?;
    // The steps of an earlier deletion in the tree still read their ancestors.
    let has_pending = deletion::last_marked(&writer.staged, &deletion::markers(&resource.path))?.is_some();
    if has_pending || !erase_tree(writer, resource, INLINE_RECORDS_MAX)? {
        mark_deleted(writer, resource);
    }
    update_parent(writer, resource)
}

/// Like [`remove`], but always within this command.
pub(super) fn remove_whole<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
) -> Result<(), V::Error> {
    event::child(writer, EventKind::ChildDeleted, resource)?;
    erase_tree(writer, resource, usize::MAX)?;
    update_parent(writer, resource)
}

/// Marks a tree as deleted. The tree stays visible to the rest of this command.
fn mark_deleted<V: TreeView>(writer: &mut CommandContext<'_, V>, root: &Resource) {
    let entity = writer.entity.cloned();
    let tree =
        deletion::DeletedTree { at: writer.at, hops: writer.hops, pass: 0, cursor: Vec::new(), entity };
    writer.staged.put(deletion::marker(&root.path), tree.to_record());
    writer.reschedule_expiry(&root.path, root.representation.datetime("expirationTime"), None);
}

/// Deletes all records of a tree. Returns false, and changes nothing, if they exceed the budget.
fn erase_tree<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    root: &Resource,
    mut budget: usize,
) -> Result<bool, V::Error> {
    let mut keys = Vec::new();
    let mut resources = vec![root.clone()];
    for range in Range::subtree(&root.path).into_iter().chain([Range::broker_subtree(&root.path)]) {
        let next = scan_within(&writer.staged, &range, &mut budget, weight, |key, record| {
            match record {
                Record::Resource(resource) => resources.push(resource),
                record => keys.extend(keys_of(&writer.staged, key, &record)?),
            }
            Ok(())
        })?;
        if next.is_some() {
            return Ok(false);
        }
    }
    for resource in &resources {
        retire(writer, resource, writer.at)?;
    }
    for resource in &resources {
        writer.delete_resource(resource);
    }
    for key in keys {
        writer.staged.delete(key);
    }
    Ok(true)
}

/// Returns the key of a record other than a resource, with those of its entries in the shard's indexes.
pub(super) fn keys_of<V: TreeView>(view: &V, key: Key, record: &Record) -> Result<Vec<Key>, V::Error> {
    let mut keys = Vec::new();
    match record {
        Record::Instance(instance) => {
            if !(instance.search_strings.is_empty() && envelope::attributes(instance).is_empty())
                && let Some(container) = Key::container(&key.bytes)
            {
                keys.extend(index::of_instance(&container, instance));
                keys.extend(expiry(&container, instance).map(|(at, path)| Key::due(at, &path)));
            }
        }
        Record::Instances(_)
        | Record::Pointer(_)
        | Record::Channel(_)
        | Record::Queued(_)
        | Record::Reply(_) => {}
        _ => return Err(view.corrupt(&key.bytes)),
    }
    keys.push(key);
    Ok(keys)
}

/// Does what the deletion of one resource at the time `removed` owes to others. The tree must still be intact.
pub(super) fn retire<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
    removed: Timestamp,
) -> Result<(), V::Error> {
    let Resource { path, representation, .. } = resource;
    writer.reschedule_expiry(path, representation.datetime("expirationTime"), None);
    match representation.resource_type {
        ResourceType::Subscription => subscription::enqueue_final(writer, resource, StatusCode::Deleted)?,
        ResourceType::AccessRight => writer.effect(Effect::AccessRightChanged(path.clone())),
        of if channel::is_channel(of) => writer.effect(Effect::ChannelChanged(path.clone())),
        _ => {}
    }
    dependent::notify_all(writer, Some(resource), None)?;
    announcement::handle_deletion(writer, resource)?;
    copies::deleted(writer, resource)?;
    if representation.resource_type.def().category == Category::Collection {
        return Ok(());
    }
    if let Some(state) = writer.tree().instances(path)? {
        let due = instances::due(writer, path, &state, &Limits::of(representation))?;
        instances::reschedule_expiry(writer, path, due, None);
        writer.effect(Effect::ContainerDeleted(path.clone()));
        let name_index = Key::name_index(path);
        // The index shows that all replicas support tombstones, because one feature gates both.
        if writer.staged.has(&name_index)? {
            tombstone::create(writer, resource, &state, removed)?;
            writer.staged.delete(name_index);
        }
    }
    writer.count_resources(path, -1)
}

fn update_parent<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
) -> Result<(), V::Error> {
    let path = &resource.path;
    if let (ResourceType::M2mPoc, Some(m2m_pocs)) = (resource.representation.resource_type, path.parent()) {
        online::refresh(writer, &m2m_pocs)?;
    }
    match (path.subtree(), path.parent()) {
        (SubtreeRoot::Named { collection, .. }, _) if path.segments().len() == 2 => {
            collection::member_changed(writer, collection, resource, false)
        }
        (_, Some(parent)) => create::member_changed(writer, &parent),
        (_, None) => Ok(()),
    }
}
