//! Subscriptions: their creation, their termination, and the notifications that a change causes
//! (docs/standard/procedures.md 8).
//!
//! The dispatcher checks before each delivery that the subscriber still has read permission, and enforces the interval
//! between notifications. This module queues every change, within the queue's limits:
//!
//! - If the subscription specifies a delay (minimalTimeBetweenNotifications, delayTolerance), and always above
//!   `STATES_MAX` entries, notifications of a resource's state are coalesced: the newest replaces the previous one.
//! - New instances are never dropped by coalescing. Above `COPIES_MAX` entries they are queued by reference, up to a
//!   full notification per entry.
//! - A subscription that still reaches `ENTRIES_MAX` entries is terminated, and a final entry reports this. The exception
//!   is a gateway's subscription that forwards instances to its NSCL: the container's retention limits that queue.

pub(super) mod event;
pub(super) mod monitor;

use super::{
    Answer, Effect, queue,
    resource_change::{NotifyDecision, SelectedInstances, notify_decision},
    writer::{CommandContext, EXEC_INSTANCES, INSTANCES, SUBSCRIPTIONS, SubscriptionTarget},
};
use crate::{
    Path, ResourceType, ResponsePrimitive, StatusCode, Timestamp, TreeView, admit, aggregation,
    key::{Key, Term},
    onem2m::event::{EventKind, is_queue, is_subscription},
    outbox::{self, COPIES_MAX, ENTRIES_MAX, Message, Notification, STATES_MAX},
    record::{Record, Resource},
    tree::Tree,
    uplink, waiting,
};

pub(super) use super::resource_change::ResourceChange;

/// Queues a notification for every subscription on this path whose criteria select the change. The tree must already
/// include the change. Without subscriptions this costs one read.
pub(super) fn notify<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    news: ResourceChange<'_>,
) -> Result<(), V::Error> {
    let Some(watched) = writer.subscription_target(path)? else { return Ok(()) };
    let count = match &watched {
        SubscriptionTarget::Resource(resource) => resource.subscriptions,
        SubscriptionTarget::Instances { state, .. } => state.subscriptions,
    };
    if count == 0 {
        return Ok(());
    }
    let mut selected = SelectedInstances::default();
    for subscription in writer.tree().children(&path.child(SUBSCRIPTIONS))? {
        notify_one(writer, &watched, &subscription, news, &mut selected)?;
    }
    Ok(())
}

/// Increments the subscription count of the subscribed-to resource, and queues the new subscription's first
/// notification unless its criteria exclude the current state.
pub(super) fn begin<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
) -> Result<(), V::Error> {
    let Some(path) = watched_path(&subscription.path) else { return Ok(()) };
    register(writer, subscription)?;
    event::earlier(writer, subscription)?;
    match writer.subscription_target(&path)? {
        Some(watched) => notify_one(
            writer,
            &watched,
            subscription,
            ResourceChange::First,
            &mut SelectedInstances::default(),
        ),
        None => Ok(()),
    }
}

/// Counts and indexes a subscription, without a first notification.
pub(super) fn register<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
) -> Result<(), V::Error> {
    let Some(path) = watched_path(&subscription.path) else { return Ok(()) };
    writer.count_subscription(&path, true)?;
    monitor::refresh(writer, subscription)?;
    for key in right_entries(&writer.tree(), &subscription.path)? {
        writer.staged.put(key, Record::Pointer(0));
        writer.effect(Effect::SubscriptionGoverned(subscription.path.clone()));
    }
    Ok(())
}

/// Removes a subscription. With a status, a final notification is queued; without one, the queue is removed and the
/// subscriber is not notified.
pub(super) fn end<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
    last: Option<StatusCode>,
) -> Result<(), V::Error> {
    let path = &subscription.path;
    writer.reschedule_expiry(path, subscription.representation.datetime("expirationTime"), None);
    writer.delete_resource(subscription);
    writer.count_resources(path, -1)?;
    if let Some(parent) = path.parent()
        && let Some(mut collection) = writer.tree().resource(&parent)?
    {
        writer.touch(&mut collection);
        writer.put_resource(collection)?;
    }
    if let Some(watched) = watched_path(path) {
        writer.count_subscription(&watched, false)?;
    }
    monitor::refresh(writer, subscription)?;
    // Only a DELETE raises a oneM2M child-deleted event. If a termination raised one, that event could terminate a
    // second subscription for which the original change is still queuing events.
    if last.is_none() {
        event::child(writer, EventKind::ChildDeleted, subscription)?;
    }
    match last {
        _ if is_subscription(&subscription.representation) => {
            unindex_subscription(writer, path)?;
            event::enqueue_final(writer, subscription, last)
        }
        // The subscriber is no longer allowed to read the pending notifications.
        Some(status @ StatusCode::PermissionDenied) => {
            queue::remove_until(writer, path, u64::MAX)?;
            enqueue_final(writer, subscription, status)
        }
        Some(status) => enqueue_final(writer, subscription, status),
        None => {
            unindex_subscription(writer, path)?;
            queue::drop_queue(writer, path)
        }
    }
}

fn unindex_subscription<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Path,
) -> Result<(), V::Error> {
    for keys in [
        right_entries(&writer.before(), subscription)?,
        // The subscription may have been created by this very command.
        right_entries(&writer.tree(), subscription)?,
    ] {
        keys.into_iter().for_each(|key| writer.staged.delete(key));
    }
    Ok(())
}

/// Updates the index of subscriptions by governing accessRight, after a change of the accessRight that governs the
/// resource at this path and those of its collections that have no accessRightID.
pub(super) fn reindex_subscriptions<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
) -> Result<(), V::Error> {
    for watched in [path.clone(), path.child(INSTANCES), path.child(EXEC_INSTANCES)] {
        let count = match writer.subscription_target(&watched)? {
            Some(SubscriptionTarget::Resource(resource)) => resource.subscriptions,
            Some(SubscriptionTarget::Instances { state, .. }) => state.subscriptions,
            None => 0,
        };
        if count == 0 {
            continue;
        }
        for subscription in writer.tree().children(&watched.child(SUBSCRIPTIONS))? {
            unindex_subscription(writer, &subscription.path)?;
            for key in right_entries(&writer.tree(), &subscription.path)? {
                writer.staged.put(key, Record::Pointer(0));
            }
            writer.effect(Effect::SubscriptionGoverned(subscription.path));
        }
    }
    Ok(())
}

/// Returns a subscription's index keys under the accessRights that govern the subscribed-to resource.
fn right_entries<V: TreeView>(tree: &Tree<'_, V>, subscription: &Path) -> Result<Vec<Key>, V::Error> {
    // `<watched>/subscriptions/<s>`
    let Some(watched) = subscription.parent().and_then(|collection| collection.parent()) else {
        return Ok(Vec::new());
    };
    let rights = admit::rights_over(tree, &watched)?;
    Ok(rights.iter().map(|right| Key::index(Term::Governs(right), subscription)).collect())
}

/// Queues the final notification. The queue allows one entry above `ENTRIES_MAX`; if subscriptions are repeatedly
/// created and deleted while the queue is not drained, no further entries are added.
pub(super) fn enqueue_final<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
    status: StatusCode,
) -> Result<(), V::Error> {
    unindex_subscription(writer, &subscription.path)?;
    if is_subscription(&subscription.representation) {
        return event::enqueue_final(writer, subscription, Some(status));
    }
    if waiting::has(&writer.staged, &subscription.path, ENTRIES_MAX + 1)? {
        return Ok(());
    }
    let reason = subscription.representation.text("timeoutReason");
    let last = match reason.filter(|_| status == StatusCode::Expired) {
        Some(reason) => Notification::TimedOut(reason.to_owned()),
        None => Notification::Final(status),
    };
    enqueue(writer, subscription, last)
}

/// EndSubscription: terminates a subscription because its contact permanently rejects notifications or its creator has
/// lost read permission. Idempotent.
pub(super) fn end_subscription<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    last: Option<StatusCode>,
) -> Answer<V> {
    if is_queue(path) {
        event::give_up(writer, path)?;
    } else if let Some(subscription) = writer.tree().resource(path)?
        && subscription.representation.resource_type == ResourceType::Subscription
    {
        end(writer, &subscription, last)?;
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

fn notify_one<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    watched: &SubscriptionTarget,
    subscription: &Resource,
    news: ResourceChange<'_>,
    selected: &mut SelectedInstances,
) -> Result<(), V::Error> {
    if is_subscription(&subscription.representation) {
        return Ok(());
    }
    match notify_decision(writer, watched, subscription, news, selected)? {
        NotifyDecision::Nothing => Ok(()),
        NotifyDecision::Over(status) => end(writer, subscription, Some(status)),
        NotifyDecision::This(notification) => enqueue_or_coalesce(writer, subscription, notification),
    }
}

/// Queues a notification, or replaces the newest pending one if the new one supersedes it.
fn enqueue_or_coalesce<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
    notification: Notification,
) -> Result<(), V::Error> {
    let path = &subscription.path;
    let Some(last) = waiting::last(&writer.staged, path)? else {
        return enqueue(writer, subscription, notification);
    };
    let is_long = waiting::has(&writer.staged, path, STATES_MAX)?;
    let is_copied = !(is_long && waiting::has(&writer.staged, path, COPIES_MAX)?);
    if !is_copied && waiting::has(&writer.staged, path, ENTRIES_MAX)? && !extend_queue(writer, subscription)?
    {
        writer.effect(Effect::SubscriptionEnded(path.clone()));
        return end(writer, subscription, Some(StatusCode::ServiceUnavailable));
    }
    if !is_long && !is_coalescing(subscription) {
        return enqueue(writer, subscription, notification);
    }
    let mut notification = if is_copied { notification } else { notification.by_reference() };
    if let Message::Notify { notification: newest, .. } = &last.message
        && newest.is_superseded(&mut notification)
    {
        let by = outbox::due(&notification, tolerance(subscription));
        let message = notify_of(writer.hops, subscription, notification);
        return queue::replace(writer, last, message, by);
    }
    enqueue(writer, subscription, notification)
}

/// Returns true if a full queue may grow, because it holds a gateway's instances for its NSCL. Removes the oldest entry
/// if the container has evicted its instances, so that the queue grows only with the container.
fn extend_queue<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
) -> Result<bool, V::Error> {
    let path = &subscription.path;
    let contact = subscription.representation.text("contact").unwrap_or_default();
    if !uplink::is_at_nscl(writer.staged.below(), contact)? {
        return Ok(false);
    }
    let watched = path.parent().and_then(|collection| collection.parent()).unwrap_or_default();
    let Some(SubscriptionTarget::Instances { state, .. }) = writer.subscription_target(&watched)? else {
        return Ok(false);
    };
    let head = waiting::sequences(&writer.staged, path)?.start;
    let newest = match waiting::entry(&writer.staged, path, head)?.map(|entry| entry.message) {
        Some(Message::Notify { notification, .. }) => match notification.by_reference() {
            Notification::Stored { sequences, .. } => sequences.last().copied(),
            _ => None,
        },
        _ => None,
    };
    if newest.is_none_or(|newest| newest < state.oldest) {
        queue::remove_until(writer, path, head)?;
    }
    Ok(true)
}

/// Returns true if notifications may be delayed and coalesced.
fn is_coalescing(subscription: &Resource) -> bool {
    let least = subscription.representation.long("minimalTimeBetweenNotifications");
    least.is_some_and(|ms| ms > 0) || tolerance(subscription).is_some()
}

fn tolerance(subscription: &Resource) -> Option<Timestamp> {
    subscription.representation.datetime("delayTolerance")
}

fn enqueue<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
    notification: Notification,
) -> Result<(), V::Error> {
    let by = if notification.is_last() {
        Some(writer.at)
    } else {
        outbox::due(&notification, tolerance(subscription))
    };
    let message = notify_of(writer.hops, subscription, notification);
    queue::enqueue(writer, &subscription.path, message, by)
}

fn notify_of(hops: u32, subscription: &Resource, notification: Notification) -> Message {
    Message::Notify {
        contact: aggregation::receiver(subscription).to_owned(),
        creator: Some(subscription.creator.clone()),
        media: subscription.notify_media,
        hops,
        notification,
    }
}

/// Returns the path of the subscribed-to resource; `None` for an aggregation, which has none.
fn watched_path(subscription: &Path) -> Option<Path> {
    if aggregation::is_aggregation(subscription) {
        return None;
    }
    subscription.parent()?.parent()
}
