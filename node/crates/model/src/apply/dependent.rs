//! Dependent shards of accessRights and permission holders, which recheck their subscriptions after a change
//! (docs/standard/procedures.md 8.5).

use super::{Answer, queue, writer::CommandContext};
use crate::{
    Path, ResourceType, ResponsePrimitive, StatusCode, TreeView,
    dependent::{self, Dependent},
    key::{Key, Range},
    onem2m::extra,
    outbox::Message,
    record::Resource,
};
use std::ops::ControlFlow;

/// Records a dependent and notifies it immediately, because the resource may have changed since its shard read it.
/// Idempotent.
pub(super) fn add<V: TreeView>(writer: &mut CommandContext<'_, V>, dependent: &Dependent) -> Answer<V> {
    let queue = dependent.queue();
    if writer.tree().pointer(&Key::outbox_next(&queue))?.is_none() {
        notify_one(writer, &queue)?;
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

/// Notifies the dependents of a resource that was created, updated or deleted, unless the change cannot affect them.
pub(super) fn notify_all<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    before: Option<&Resource>,
    after: Option<&Resource>,
) -> Result<(), V::Error> {
    let Some(resource) = after.or(before) else { return Ok(()) };
    let decisive = decisive_attributes(resource.representation.resource_type);
    let is_decisive = match (before, after) {
        (Some(before), Some(after)) => {
            decisive.iter().any(|name| before.representation.get(name) != after.representation.get(name))
        }
        _ => !decisive.is_empty(),
    };
    if !is_decisive {
        return Ok(());
    }
    let mut queues: Vec<Path> = Vec::new();
    let mut corrupt = None;
    let counters = Range::outbox_nexts_below(&dependent::queues(&resource.path));
    writer.staged.scan(&counters, false, &mut |key, _| match Key::queue(key) {
        Some(queue) => {
            queues.push(queue);
            ControlFlow::Continue(())
        }
        None => {
            corrupt = Some(writer.staged.corrupt(key));
            ControlFlow::Break(())
        }
    })?;
    if let Some(corrupt) = corrupt {
        return Err(corrupt);
    }
    queues.iter().try_for_each(|queue| notify_one(writer, queue))
}

/// Returns the attributes that determine who may read the resources that an accessRight governs.
fn decisive_attributes(of: ResourceType) -> &'static [&'static str] {
    match of {
        ResourceType::AccessRight => &["permissions", "selfPermissions", extra::RULES, extra::SELF_RULES],
        ResourceType::Group => &["members"],
        ResourceType::Scl => &["link"],
        _ => &[],
    }
}

/// Queues an entry for the dispatcher. The entry replaces any pending one, so that an acknowledgment of the older entry
/// cannot remove the newer one.
fn notify_one<V: TreeView>(writer: &mut CommandContext<'_, V>, queue: &Path) -> Result<(), V::Error> {
    queue::remove_until(writer, queue, u64::MAX)?;
    queue::enqueue(writer, queue, Message::RightChanged, None)
}
