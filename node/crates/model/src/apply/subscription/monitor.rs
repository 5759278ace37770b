//! The events of subscriptions that watch requests, and their marks on the subscribed-to resource (docs/decisions/0108).

use super::event;
use crate::apply::{
    Answer,
    writer::{CommandContext, SUBSCRIPTIONS},
};
use crate::{
    Path, Representation, ResponsePrimitive, StatusCode, TreeView, Value,
    onem2m::{
        address,
        event::{EventKind, asks_for_number, selects},
        monitor, view,
    },
    record::Resource,
};

/// Recomputes the marks on the parent of a subscription that was created, changed or removed.
pub(in crate::apply) fn refresh<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    subscription: &Resource,
) -> Result<(), V::Error> {
    if !monitor::watches_requests(&subscription.representation) {
        return Ok(());
    }
    let Some(mut watched) = writer.tree().resource(&address::parent(&subscription.path))? else {
        return Ok(());
    };
    let all = writer.tree().children(&watched.path.child(SUBSCRIPTIONS))?;
    let with_event = |net| all.iter().find(|own| asks_for_number(&own.representation, net));
    let has_monitor =
        all.iter().any(|own| monitor::originators(&own.representation, monitor::RETRIEVE).next().is_some());
    let marks = &mut watched.representation;
    marks.attributes.retain(|(name, _)| ![monitor::REPORTS_READS, monitor::APPROVER].contains(name));
    if has_monitor || with_event(monitor::EMPTY_READ).is_some() {
        marks.set(monitor::REPORTS_READS, Value::Bool(has_monitor));
    }
    if let Some(name) = with_event(monitor::APPROVAL).and_then(|approver| approver.path.name()) {
        marks.set(monitor::APPROVER, Value::Text(name.to_owned()));
    }
    writer.put_resource(watched)
}

/// Returns the view for the event of a subscription that monitors the operation of this command.
pub(super) fn of_change<V: TreeView>(
    writer: &CommandContext<'_, V>,
    subscription: &Representation,
    kind: EventKind,
    view: &Representation,
) -> Option<Representation> {
    subscription.get(monitor::MONITORS)?;
    monitored(subscription, monitor::operation_of(kind)?, &writer.originator()?, view)
}

/// Queues the events for a read that an edge reports.
pub(in crate::apply) fn read<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    reader: &str,
) -> Answer<V> {
    if let Some(view) = view::at(&writer.tree(), path)? {
        for subscription in writer.tree().children(&path.child(SUBSCRIPTIONS))? {
            let terms = &subscription.representation;
            let is_empty_read = asks_for_number(terms, monitor::EMPTY_READ) && view.long("cni") == Some(0);
            let event = if is_empty_read {
                Some(marked(&view, monitor::RETRIEVE))
            } else {
                monitored(terms, monitor::RETRIEVE, reader, &view)
            };
            let Some(event) = event else { continue };
            let event = event::with_inherited_expiry(writer, &subscription, &event)?;
            if selects(writer.scl, terms, EventKind::Deleted, &event, &[]) {
                event::notify(writer, subscription, EventKind::Updated, &event, &[])?;
            }
        }
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

fn monitored(
    subscription: &Representation,
    operation: i64,
    originator: &str,
    view: &Representation,
) -> Option<Representation> {
    monitor::originators(subscription, operation).find(|own| own.is_empty() || *own == originator)?;
    let mut view = marked(view, operation);
    view.set(monitor::ORIGINATOR, Value::Text(originator.to_owned()));
    Some(view)
}

fn marked(view: &Representation, operation: i64) -> Representation {
    let mut view = view.clone();
    view.set(monitor::OPERATION, Value::Long(operation));
    view
}
