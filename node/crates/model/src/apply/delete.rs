//! DELETE of a resource with everything below it (docs/standard/procedures.md 1.6, 5.4, 8.5).

use super::{
    Answer, Effect, announcement, collection, copies, create, dependent,
    instances::{self, Limits},
    online, retained,
    subscription::{self, ResourceChange, event},
    tombstone,
    writer::{CommandContext, INSTANCES, expiry, instances_of},
};
use crate::{
    Path, Refusal, ResourceType, ResponsePrimitive, StatusCode, SubtreeRoot, TreeView, Value, channel,
    conditions, deferred, envelope, index,
    key::{Key, Range},
    onem2m::{address, condition, event::EventKind, extra, options, view},
    primitive::Conditions,
    record::{Record, Resource},
    represent,
    tables::{Category, MethodSupport},
};
use std::ops::ControlFlow;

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
    state.change(writer.at);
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
pub(super) fn remove<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
) -> Result<(), V::Error> {
    let path = &resource.path;
    event::child(writer, EventKind::ChildDeleted, resource)?;
    let mut keys = Vec::new();
    let mut resources = vec![resource.clone()];
    let mut corrupt = None;
    for range in Range::subtree(path) {
        writer.staged.scan(&range, false, &mut |key, record| {
            match record {
                Record::Resource(resource) => resources.push(resource),
                Record::Instances(_) | Record::Pointer(_) | Record::Channel(_) | Record::Queued(_) => {
                    keys.push(Key { space: range.space, bytes: key.to_vec() });
                }
                Record::Instance(instance) => {
                    if !(instance.search_strings.is_empty() && envelope::attributes(&instance).is_empty())
                        && let Some(container) = Key::container(key)
                    {
                        keys.extend(index::of_instance(&container, &instance));
                        keys.extend(expiry(&container, &instance).map(|(at, path)| Key::due(at, &path)));
                    }
                    keys.push(Key { space: range.space, bytes: key.to_vec() });
                }
                _ => {
                    corrupt = Some(writer.staged.corrupt(key));
                    return ControlFlow::Break(());
                }
            }
            ControlFlow::Continue(())
        })?;
    }
    if let Some(corrupt) = corrupt {
        return Err(corrupt);
    }
    let range = Range::broker_subtree(path);
    writer.staged.scan(&range, false, &mut |key, _| {
        keys.push(Key { space: range.space, bytes: key.to_vec() });
        ControlFlow::Continue(())
    })?;
    for below in &resources {
        writer.reschedule_expiry(&below.path, below.representation.datetime("expirationTime"), None);
        match below.representation.resource_type {
            ResourceType::Subscription => subscription::enqueue_final(writer, below, StatusCode::Deleted)?,
            ResourceType::AccessRight => writer.effect(Effect::AccessRightChanged(below.path.clone())),
            of if channel::is_channel(of) => writer.effect(Effect::ChannelChanged(below.path.clone())),
            _ => {}
        }
        dependent::notify_all(writer, Some(below), None)?;
        announcement::handle_deletion(writer, below)?;
        copies::deleted(writer, below)?;
        if let Some(state) = writer.tree().instances(&below.path)? {
            let due = instances::due(writer, &below.path, &state, &Limits::of(&below.representation))?;
            instances::reschedule_expiry(writer, &below.path, due, None);
            writer.effect(Effect::ContainerDeleted(below.path.clone()));
            let name_index = Key::name_index(&below.path);
            // The index shows that all replicas support tombstones, because one feature gates both.
            if writer.staged.has(&name_index)? {
                tombstone::create(writer, below, &state)?;
                keys.push(name_index);
            }
        }
    }
    for below in &resources {
        writer.delete_resource(below);
    }
    let is_counted = |of: ResourceType| of.def().category != Category::Collection;
    let counted = resources.iter().filter(|one| is_counted(one.representation.resource_type)).count();
    writer.count_resources(path, -i64::try_from(counted).unwrap_or(i64::MAX))?;
    for key in keys {
        writer.staged.delete(key);
    }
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
