//! Acknowledge: removes delivered entries from a queue.

use super::{Answer, queue, subscription::event, writer::CommandContext};
use crate::{
    Path, ResourceType, ResponsePrimitive, StatusCode, TreeView, deferred, dependent::Dependent, key::Key,
    onem2m::event::is_queue, record::Resource,
};

/// Removes the delivered entries. If that empties the queue, also removes its sequence counter, unless the queue
/// belongs to an existing subscription, to a dependent shard (which the counter registers), or to a root collection
/// (sclBase's subtree stores the last sequence number that it received).
pub(super) fn acknowledge<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    queue: &Path,
    up_to: u64,
) -> Answer<V> {
    if is_queue(queue) {
        event::delivered(writer, queue, up_to)?;
    }
    let entries_remain = queue::remove_until(writer, queue, up_to)?;
    if let Some(place) = deferred::answered(queue).filter(|_| !entries_remain) {
        super::deferred::handle_delivery(writer, &place)?;
    }
    let counter = Key::outbox_next(queue);
    let is_subscription =
        |resource: &Resource| resource.representation.resource_type == ResourceType::Subscription;
    if !entries_remain
        && queue.root_collection().is_none()
        && Dependent::of_queue(queue).is_none()
        && writer.tree().inspect(queue, is_subscription)? != Some(true)
        && writer.tree().pointer(&counter)?.is_some()
    {
        writer.staged.delete(counter);
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}
