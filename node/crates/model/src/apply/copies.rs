//! Queues the changes to the copies of an announced oneM2M resource (docs/decisions/0105).

use super::{queue, subscription::event, writer::CommandContext};
use crate::{
    Path, Refusal, Representation, StatusCode, TreeView,
    onem2m::{
        copies,
        event::{Event, EventKind},
        extra, remote, view,
    },
    outbox::{ENTRIES_MAX, Message},
    record::{Instance, Resource},
    waiting,
};

/// Rejects a write whose change to a copy would not fit into its queue. Deletions are always queued.
pub(super) fn check_room<V: TreeView>(
    writer: &CommandContext<'_, V>,
    path: &Path,
    resource: &Representation,
) -> Result<Result<(), Refusal>, V::Error> {
    for address in copies::of(resource) {
        if waiting::has(&writer.staged, &copies::queue(path, address), ENTRIES_MAX)? {
            let cse = remote::cse_of(address);
            let why = format!(
                "at: {ENTRIES_MAX} changes are waiting for /{cse}; retry later, or remove it from at"
            );
            return Ok(Err(Refusal::new(StatusCode::ServiceUnavailable, why)));
        }
    }
    Ok(Ok(()))
}

/// Creates, updates and deletes copies after a resource was written. `named`: see [`event::updated`].
pub(super) fn written<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    before: Option<&Resource>,
    after: &Resource,
    named: &[&str],
) -> Result<(), V::Error> {
    let earlier = before.map_or(&[][..], |before| copies::of(&before.representation));
    let current = copies::of(&after.representation);
    if earlier.is_empty() && current.is_empty() {
        return Ok(());
    }
    let view = view::of_resource(&writer.tree(), after.clone())?;
    delete(writer, &after.path, earlier.iter().filter(|address| !current.contains(address)), &view)?;
    for address in current {
        let event = match before.filter(|_| earlier.contains(address)) {
            None => copies::event(writer.scl, address, EventKind::ChildCreated, view.clone()),
            Some(before) => {
                // An attribute that is no longer announced has to be removed from the copy.
                let mut changed = event::changed_attributes((before, after), named);
                changed.extend_from_slice(extra::texts(&before.representation, copies::ATTRIBUTES));
                Event { changed, ..copies::event(writer.scl, address, EventKind::Updated, view.clone()) }
            }
        };
        queue::enqueue(writer, &copies::queue(&after.path, address), Message::Event(event), None)?;
    }
    Ok(())
}

/// Deletes the copies of a resource that is being deleted.
pub(super) fn deleted<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
) -> Result<(), V::Error> {
    let addresses @ [_, ..] = copies::of(&resource.representation) else { return Ok(()) };
    let view = view::of_resource(&writer.tree(), resource.clone())?;
    delete(writer, &resource.path, addresses, &view)
}

/// Creates (`ChildCreated`) or deletes the copies of an instance.
pub(super) fn of_instance<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    instance: &Instance,
    kind: EventKind,
) -> Result<(), V::Error> {
    if instance.extras.iter().all(|(name, _)| *name != copies::ADDRESSES) {
        return Ok(());
    }
    let view = view::of_instance(writer.scl, container, instance);
    if kind == EventKind::Deleted {
        return delete(writer, container, copies::of(&view), &view);
    }
    copies::of(&view).iter().try_for_each(|address| {
        let event = copies::event(writer.scl, address, kind, view.clone());
        queue::enqueue(writer, &copies::queue(container, address), Message::Event(event), None)
    })
}

fn delete<'a, V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    original: &Path,
    addresses: impl IntoIterator<Item = &'a String>,
    view: &Representation,
) -> Result<(), V::Error> {
    addresses.into_iter().try_for_each(|address| {
        let event = copies::event(writer.scl, address, EventKind::Deleted, view::reduced(view, &[]));
        queue::enqueue(writer, &copies::queue(original, address), Message::Event(event), None)
    })
}
