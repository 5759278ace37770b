//! Events for oneM2M subscriptions (docs/standard/onem2m/procedures.md 4). A change and its events are one write set.
//!
//! An event queue has the same limits as a notification queue: above `COPIES_MAX` entries a new instance is queued by
//! reference, and at `ENTRIES_MAX` the subscription is terminated.

use super::monitor::of_change;
use crate::apply::{
    Effect, queue, subscription,
    writer::{CommandContext, SUBSCRIPTIONS},
};
use crate::{
    Path, Representation, ResourceType, StatusCode, TreeView, Value,
    key::Key,
    onem2m::{
        address, device,
        event::{self, Event, EventKind, EventResource},
        expiry, extra, generic, monitor, rate_limit, statistics,
        types::{ADDED, Type},
        view,
    },
    outbox::{COPIES_MAX, ENTRIES_MAX, Message, OutboxEntry},
    record::{Record, Resource},
    waiting,
};
use std::borrow::Cow;

/// Queues the events of an update. `named`: attributes that count as changed even if they have their old value.
pub(in crate::apply) fn updated<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    (before, after): (&Resource, &Resource),
    named: &[&str],
) -> Result<(), V::Error> {
    if after.subscriptions == 0 || Type::of(&after.representation).is_none() {
        return Ok(());
    }
    let view = view::of_resource(&writer.tree(), after.clone())?;
    notify_all(writer, &after.path, EventKind::Updated, &view, &changed_attributes((before, after), named))
}

/// Queues the events for the management object of a device, if a change of its current part or list entry changes its attributes.
pub(in crate::apply) fn part_updated<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    before: &Representation,
    part: &Resource,
) -> Result<(), V::Error> {
    let Some((path, changed)) = device::changes(&part.path, before, &part.representation) else {
        return Ok(());
    };
    let Some(object) = writer.tree().resource(&path)?.filter(|object| object.subscriptions > 0) else {
        return Ok(());
    };
    let view = device::present(&writer.tree(), view::of_resource(&writer.tree(), object)?)?;
    notify_of_device(writer, &path, EventKind::Updated, &view, &changed)
}

/// Like [`notify_all`], for an event that only the parts of a device's management objects have.
fn notify_of_device<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    watched: &Path,
    kind: EventKind,
    view: &Representation,
    changed: &[String],
) -> Result<(), V::Error> {
    for subscription in writer.tree().children(&watched.child(SUBSCRIPTIONS))? {
        let terms = &subscription.representation;
        // Replicas of release 0.3.0 queue no such events.
        if terms.get(extra::RELEASE).is_some() && event::asks_for(terms, kind) {
            notify_if_selected(writer, subscription, kind, view, changed)?;
        }
    }
    Ok(())
}

/// Returns the short names of the attributes that an update has changed.
pub(in crate::apply) fn changed_attributes(
    (before, after): (&Resource, &Resource),
    named: &[&str],
) -> Vec<String> {
    let attributes = Type::of(&after.representation).into_iter().flat_map(|of| of.attributes);
    let attributes = attributes.filter(|attribute| Type::added(attribute.name).is_none()).chain(ADDED);
    let is_changed = |name: &str| {
        named.contains(&name) || before.representation.get(name) != after.representation.get(name)
    };
    let changed = attributes.filter(|attribute| is_changed(attribute.stored) || is_changed(attribute.name));
    let mut changed: Vec<String> = changed.map(|attribute| attribute.name.to_owned()).collect();
    let is_named_attribute = |name: &&&str| {
        let mut stored = generic::named(&before.representation).chain(generic::named(&after.representation));
        stored.any(|(stored, _)| stored == **name)
    };
    changed.extend(named.iter().filter(is_named_attribute).map(|name| (*name).to_owned()));
    changed
}

/// Queues the events for a child that was created or is about to be deleted. The module `collection` handles the
/// children of CSEBase.
pub(in crate::apply) fn child<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    kind: EventKind,
    child: &Resource,
) -> Result<(), V::Error> {
    let is_list_entry = device::is_list_entry(child.representation.resource_type);
    if !is_list_entry && Type::of(&child.representation).is_none() || address::steps(&child.path).is_none() {
        return Ok(());
    }
    let parent = address::parent(&child.path);
    if parent.slot() != child.path.slot()
        || writer.tree().resource(&parent)?.is_none_or(|parent| parent.subscriptions == 0)
    {
        return Ok(());
    }
    let view = view::of_resource(&writer.tree(), child.clone())?;
    if is_list_entry {
        return notify_of_device(writer, &parent, kind, &device::retyped(&view), &[]);
    }
    notify_all(writer, &parent, kind, &view, &[])
}

/// Queues an event for each matching subscription of a resource.
pub(in crate::apply) fn notify_all<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    watched: &Path,
    kind: EventKind,
    view: &Representation,
    changed: &[String],
) -> Result<(), V::Error> {
    for subscription in writer.tree().children(&watched.child(SUBSCRIPTIONS))? {
        let is_itself = || view.text(extra::ADDRESS) == Some(&writer.scl.address(&subscription.path));
        let monitored = of_change(writer, &subscription.representation, kind, view);
        if (monitored.is_some() || event::asks_for(&subscription.representation, kind)) && !is_itself() {
            notify_if_selected(writer, subscription, kind, monitored.as_ref().unwrap_or(view), changed)?;
        }
    }
    Ok(())
}

/// Queues an event for one subscription if its resource meets the subscription's conditions.
fn notify_if_selected<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: Resource,
    kind: EventKind,
    view: &Representation,
    changed: &[String],
) -> Result<(), V::Error> {
    let view = with_inherited_expiry(writer, &subscription, view)?;
    if !event::selects(writer.scl, &subscription.representation, kind, &view, changed) {
        return Ok(());
    }
    notify(writer, subscription, kind, &view, changed)
}

/// Returns a view with the `et` that a RETRIEVE shows.
pub(super) fn with_inherited_expiry<'a, V: TreeView>(
    writer: &CommandContext<'_, V>,
    subscription: &Resource,
    view: &'a Representation,
) -> Result<Cow<'a, Representation>, V::Error> {
    // Replicas of release 0.3.0 queue the stored value.
    if subscription.representation.get(extra::RELEASE).is_none() {
        return Ok(Cow::Borrowed(view));
    }
    expiry::inherit(&writer.tree(), view.clone()).map(Cow::Owned)
}

/// Queues the events for the newest instances that existed before a subscription (`psn`).
pub(in crate::apply) fn earlier<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    new: &Resource,
) -> Result<(), V::Error> {
    let Some(count @ 1..) = new.representation.long(extra::EARLIER_EVENTS) else { return Ok(()) };
    let container = address::parent(&new.path);
    if view::hides_instances(&writer.tree(), &container)? {
        return Ok(());
    }
    for instance in writer.tree().newest_instances(&container, count.try_into().unwrap_or_default())? {
        let view = view::of_instance(writer.scl, &container, &instance);
        // A notification may be the subscription's last.
        let Some(subscription) = writer.tree().resource(&new.path)? else { break };
        notify_if_selected(writer, subscription, EventKind::ChildCreated, &view, &[])?;
    }
    Ok(())
}

/// Queues an event for one subscription, and counts it.
pub(in crate::apply) fn notify<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: Resource,
    kind: EventKind,
    view: &Representation,
    changed: &[String],
) -> Result<(), V::Error> {
    let has_room = notify_one(writer, &subscription, kind, view, changed)?;
    count(writer, subscription, has_room)
}

/// Counts the delivery of the entry `sequence` of a queue for the rate limit and the statistics of its subscription.
pub(in crate::apply) fn delivered<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    queue: &Path,
    sequence: u64,
) -> Result<(), V::Error> {
    let Some(Record::Outbox(OutboxEntry { message: Message::Event(event), .. })) =
        writer.staged.get(&Key::outbox(queue, sequence))?
    else {
        return Ok(());
    };
    let is_counted = event.subscription.get(extra::PAUSE).is_some()
        || extra::is_set(&event.subscription, statistics::IS_ENABLED);
    let address = event.subscription.text(extra::ADDRESS).filter(|_| is_counted);
    let path = address.and_then(|address| writer.scl.local_path(address));
    if let Some(mut subscription) = path.map(|path| writer.tree().resource(&path)).transpose()?.flatten() {
        let is_limited =
            rate_limit::count(&subscription.path, &mut subscription.representation, queue, writer.at);
        if statistics::count(&mut subscription.representation, Some(&event.target)) || is_limited {
            writer.put_resource(subscription)?;
        }
    }
    Ok(())
}

/// Queues the final events of a subscription that was terminated with this status.
pub(in crate::apply) fn enqueue_final<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
    status: Option<StatusCode>,
) -> Result<(), V::Error> {
    match status {
        None => drop_undelivered(writer, subscription)?,
        Some(StatusCode::PermissionDenied) => drop_queues(writer, subscription, &[])?,
        Some(StatusCode::Deleted) => {
            let terms = &subscription.representation;
            let view = view::at(&writer.tree(), &address::parent(&subscription.path))?;
            let monitored = view.as_ref().and_then(|view| of_change(writer, terms, EventKind::Deleted, view));
            if let Some(view) = monitored.or(view.filter(|_| event::asks_for(terms, EventKind::Deleted))) {
                let view = with_inherited_expiry(writer, subscription, &view)?;
                notify_one(writer, subscription, EventKind::Deleted, &view, &[])?;
            }
        }
        Some(_) => {}
    }
    close_batches(writer, subscription)?;
    for target in event::targets(&subscription.representation, extra::END_TARGET) {
        let end = event_of(writer, subscription, target, EventKind::End)?;
        let queue = event::queue(&subscription.path, &subscription.representation, target);
        queue::enqueue(writer, &queue, Message::Event(end), None)?;
    }
    Ok(())
}

/// Returns the size of a subscription's batches, if an incomplete one is sent when the subscription ends.
fn final_batch_size(subscription: &Representation) -> Option<u64> {
    // Replicas of release 0.3.0 do not do that.
    subscription.get(extra::RELEASE)?;
    subscription.long(extra::BATCH_SIZE)?.try_into().ok()
}

/// Removes the pending events of a deleted subscription, unless they only wait for their batch to fill.
fn drop_undelivered<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
) -> Result<(), V::Error> {
    let Resource { path, representation, .. } = subscription;
    let Some(size) = final_batch_size(representation) else { return drop_queues(writer, subscription, &[]) };
    for target in event::targets(representation, extra::TARGETS) {
        let queue = event::queue(path, representation, target);
        if waiting::has(&writer.staged, &queue, size)? {
            queue::drop_queue(writer, &queue)?;
        }
    }
    Ok(())
}

/// Sends the incomplete batches of a terminated subscription without further delay, because no event can follow.
fn close_batches<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
) -> Result<(), V::Error> {
    let Resource { path, representation, .. } = subscription;
    let Some(size) = final_batch_size(representation) else { return Ok(()) };
    for target in event::targets(representation, extra::TARGETS) {
        let queue = event::queue(path, representation, target);
        // A complete batch may be in flight, and would be sent again if it changed.
        if waiting::has(&writer.staged, &queue, size)? {
            continue;
        }
        let Some(mut last) = waiting::last(&writer.staged, &queue)? else { continue };
        if let Message::Event(event) = &mut last.message {
            event.subscription.set(extra::BATCH_DELAY, Value::Long(0));
            queue::amend(writer, last, None)?;
        }
    }
    Ok(())
}

/// Removes the pending events for a subscription's targets, except for `kept_targets`.
pub(in crate::apply) fn drop_queues<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
    kept_targets: &[&str],
) -> Result<(), V::Error> {
    let Resource { path, representation, .. } = subscription;
    let mut targets =
        event::targets(representation, extra::TARGETS).filter(|target| !kept_targets.contains(target));
    targets.try_for_each(|target| queue::drop_queue(writer, &event::queue(path, representation, target)))
}

/// Removes a queue whose target accepts no deliveries, and terminates its subscription if that still exists.
pub(in crate::apply) fn give_up<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    queue: &Path,
) -> Result<(), V::Error> {
    let Some(Message::Event(last)) = waiting::last(&writer.staged, queue)?.map(|entry| entry.message) else {
        return Ok(());
    };
    queue::drop_queue(writer, queue)?;
    let path = last.subscription.text(extra::ADDRESS).and_then(|address| writer.scl.local_path(address));
    match path.map(|path| writer.tree().resource(&path)).transpose()?.flatten() {
        Some(owner) if event::queue(&owner.path, &owner.representation, &last.target) == *queue => {
            subscription::end(writer, &owner, Some(StatusCode::GatewayTimeout))
        }
        _ => Ok(()),
    }
}

/// Queues an event for each target. Returns false if a queue is full.
fn notify_one<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
    kind: EventKind,
    view: &Representation,
    changed: &[String],
) -> Result<bool, V::Error> {
    let Resource { path, representation, .. } = subscription;
    let mut has_room = true;
    for target in event::targets(representation, extra::TARGETS) {
        let queue = event::queue(path, representation, target);
        if event::replaces_pending(representation) {
            queue::remove_until(writer, &queue, u64::MAX)?;
        }
        let is_long = waiting::has(&writer.staged, &queue, COPIES_MAX)?;
        if is_long && waiting::has(&writer.staged, &queue, ENTRIES_MAX)? {
            has_room = false;
            continue;
        }
        let is_new_instance =
            kind == EventKind::ChildCreated && view.resource_type == ResourceType::ContentInstance;
        let place = view.text(extra::ADDRESS).filter(|_| is_long && is_new_instance);
        let resource = match place.and_then(|address| writer.scl.local_path(address)) {
            // The subscription requests only the address.
            _ if representation.long("nct") == Some(3) => EventResource::View(view::reduced(view, &[])),
            Some(instance) => EventResource::Stored(instance),
            None => EventResource::View(view.clone()),
        };
        let mut event =
            Event { resource, changed: changed.to_vec(), ..event_of(writer, subscription, target, kind)? };
        // The view may be reduced, or read again when the event is sent.
        let marks = view
            .attributes
            .iter()
            .filter(|(name, _)| [monitor::OPERATION, monitor::ORIGINATOR].contains(name));
        event.subscription.attributes.extend(marks.cloned());
        queue::enqueue(writer, &queue, Message::Event(event), None)?;
    }
    Ok(has_room)
}

/// Decrements the subscription's expiration counter. Terminates the subscription if the counter runs out or a queue is
/// full.
fn count<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    mut subscription: Resource,
    has_room: bool,
) -> Result<(), V::Error> {
    let has_statistics = statistics::count(&mut subscription.representation, None);
    match subscription.representation.long(extra::COUNTER) {
        _ if !has_room => {
            writer.effect(Effect::SubscriptionEnded(subscription.path.clone()));
            subscription::end(writer, &subscription, Some(StatusCode::ServiceUnavailable))
        }
        Some(..=1) => subscription::end(writer, &subscription, Some(StatusCode::Expired)),
        Some(count) => {
            subscription.representation.set(extra::COUNTER, Value::Long(count - 1));
            writer.put_resource(subscription)
        }
        None if has_statistics => writer.put_resource(subscription),
        None => Ok(()),
    }
}

/// Returns an event without a resource.
fn event_of<V: TreeView>(
    writer: &CommandContext<'_, V>,
    subscription: &Resource,
    target: &str,
    kind: EventKind,
) -> Result<Event, V::Error> {
    let mut terms = event::terms(&subscription.representation);
    terms.set(extra::ADDRESS, Value::Text(writer.scl.address(&subscription.path)));
    // A notification has one `cr`, in which the creator of the subscription takes precedence.
    if extra::is_set(&subscription.representation, extra::NAMES_ORIGINATOR)
        && terms.get("cr").is_none()
        && let Some(originator) = writer.originator()
    {
        terms.set("cr", Value::Text(originator));
    }
    if let Some(name) = view::root_name(&writer.before(), &subscription.path)? {
        terms.set(extra::ROOT_NAME, Value::Text(name));
    }
    Ok(Event {
        target: target.to_owned(),
        subscriber: subscription.creator.clone(),
        subscription: terms,
        kind,
        resource: EventResource::None,
        changed: Vec::new(),
    })
}
