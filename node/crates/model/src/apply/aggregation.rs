//! Group aggregations: creating them, and queuing the notifications that arrive at their endpoint
//! (docs/standard/procedures.md 8.7).

use super::{Answer, queue, writer::CommandContext};
use crate::{
    Entity, Path, Refusal, Representation, ResourceType, ResponsePrimitive, StatusCode, TreeView,
    aggregation::{self, AGGREGATIONS},
    channel,
    command::QueueLimits,
    outbox::{Message, Notification},
    primitive::NotifyMedia,
    record::Resource,
    value::Struct,
};

/// Delay after which a member may retry a notification that a full aggregation rejected, in milliseconds.
const FULL_RETRY_AFTER_MS: u32 = 5_000;

/// Creates an aggregation. Idempotent.
pub(super) fn begin<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    representation: &Representation,
    creator: &Entity,
    notify_media: NotifyMedia,
) -> Answer<V> {
    let group = path.parent().filter(|of| of.name() == Some(AGGREGATIONS)).and_then(|of| of.parent());
    let group = match group {
        Some(group) => writer.tree().resource(&group)?,
        None => None,
    };
    if group.is_none_or(|group| group.representation.resource_type != ResourceType::Group) {
        return Ok(Err(Refusal::not_found()));
    }
    if writer.tree().resource(path)?.is_none() {
        let representation = representation.clone();
        writer.reschedule_expiry(path, None, representation.datetime("expirationTime"));
        let path = path.clone();
        let creator = creator.0.clone();
        writer.count_resources(&path, 1)?;
        writer.put_resource(Resource {
            path,
            representation,
            creator,
            version: 1,
            subscriptions: 0,
            notify_media,
        })?;
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

/// Queues a member's notification for forwarding. A notification that does not fit is rejected, so the member keeps it
/// and retries. An empty aggregation accepts a notification of any size.
pub(super) fn collect<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    message: &Struct,
    limits: QueueLimits,
) -> Answer<V> {
    let Some(subscription) = writer.tree().resource(path)? else { return Ok(Err(Refusal::not_found())) };
    if subscription.representation.resource_type != ResourceType::Subscription {
        return Ok(Err(Refusal::not_found()));
    }
    let notifies = aggregation::with_subscription_defaults(message, &subscription);
    let bytes: u64 = notifies.iter().map(channel::octets).sum();
    let waiting = aggregation::waiting(&writer.staged, path)?;
    let entries = waiting.entries.saturating_add(notifies.len() as u64);
    let is_full = entries > limits.entries_max || waiting.octets.saturating_add(bytes) > limits.octets_max;
    if waiting.entries > 0 && is_full {
        return Ok(Ok(ResponsePrimitive {
            info: "the aggregation is full: its receiver is not accepting the queued notifications"
                .to_owned(),
            retry_after_ms: Some(FULL_RETRY_AFTER_MS),
            ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
        }));
    }
    let mut octets_before = waiting.octets_before;
    for notify in notifies {
        let bytes = channel::octets(&notify);
        let message = Message::Notify {
            contact: aggregation::receiver(&subscription).to_owned(),
            creator: Some(subscription.creator.clone()),
            media: subscription.notify_media,
            hops: writer.hops,
            notification: Notification::Member { notify, octets_before },
        };
        octets_before += bytes;
        queue::enqueue(writer, path, message, subscription.representation.datetime("delayTolerance"))?;
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}
