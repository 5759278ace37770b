//! Resolves notifications that refer to stored data (a collection's members, or instances that are stored anyway) when
//! they are sent. References keep the cost of queueing a notification constant.
//!
//! The data is read under the current accessRight, so nothing is read for a subscription that no longer exists.

use super::{listing, members};
use crate::{
    Path, Scl, TreeView,
    filter::FilterCriteria,
    forwarded,
    key::Range,
    outbox::{NOTIFY_BYTES_MAX, NOTIFY_INSTANCES_MAX, Notification},
    record::{Instance, Record},
    represent,
    tree::Tree,
};
use std::ops::ControlFlow;

/// Maximum number of instances read for a subscription's first notification, selected or not.
const VISITED_MAX: usize = 10_000;

/// Reads the data that a notification refers to; other notifications are returned unchanged.
///
/// A collection is shown in its current state, or without a representation if it was deleted or its members exceed one
/// page. Deleted instances are omitted; if none remain, the notification is void (`outbox::is_void`), unless it is the
/// subscription's first.
pub fn resolve_references<V: TreeView>(
    view: &V,
    scl: &Scl,
    subscription: &Path,
    notification: Notification,
) -> Result<Notification, V::Error> {
    let by_reference = matches!(
        notification,
        Notification::Collection | Notification::Stored { .. } | Notification::Present { .. }
    );
    // `<watched>/subscriptions/<s>`
    let watched = subscription.parent().and_then(|collection| collection.parent()).unwrap_or_default();
    if !by_reference {
        return Ok(notification);
    }
    let tree = Tree::new(view, scl);
    let stored = tree.resource(subscription)?.map(|found| found.representation);
    let criteria = stored.as_ref().map(FilterCriteria::of_subscription);
    let contact = stored.as_ref().and_then(|stored| stored.text("contact")).unwrap_or_default();
    match (notification, criteria) {
        (Notification::Collection, Some(criteria)) => collection(&tree, &watched, &criteria),
        (Notification::Collection, None) => Ok(Notification::Bare),
        (Notification::Stored { sequences, .. }, Some(criteria)) => {
            let container = watched.parent().unwrap_or_default();
            let mut existing = Vec::with_capacity(sequences.len());
            for sequence in sequences {
                existing.extend(tree.instance(&container, sequence)?);
            }
            if existing.is_empty() {
                Ok(void())
            } else {
                instances(&tree, &container, existing, &criteria, contact)
            }
        }
        (Notification::Present { up_to }, Some(criteria)) => {
            let container = watched.parent().unwrap_or_default();
            let present = present(&tree, &container, up_to, &criteria)?;
            instances(&tree, &container, present, &criteria, contact)
        }
        _ => Ok(void()),
    }
}

fn void() -> Notification {
    Notification::Stored { sequences: Vec::new(), octets: 0 }
}

fn collection<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
    criteria: &FilterCriteria,
) -> Result<Notification, V::Error> {
    let Some(resource) = tree.resource(path)? else { return Ok(Notification::Bare) };
    let page = tree.members(path, None, members::PAGE)?;
    if page.more {
        return Ok(Notification::Bare);
    }
    let whole = represent::resource(tree.scl, &resource, page.members);
    let accessor = criteria.accessor().unwrap_or_default();
    let part = represent::part(whole, represent::accessor(&accessor));
    Ok(part.map_or(Notification::Bare, Notification::from))
}

fn instances<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    listed_instances: Vec<Instance>,
    criteria: &FilterCriteria,
    contact: &str,
) -> Result<Notification, V::Error> {
    let Some(state) = tree.instances(container)? else { return Ok(void()) };
    let sent: Vec<Instance> =
        listed_instances.into_iter().map(|instance| forwarded::for_contact(instance, contact)).collect();
    let representation = represent::instances(tree.scl, container, &state, &sent, !criteria.meta_data_only);
    Ok(Notification::Representation(representation))
}

/// Returns the newest instances that fit into one notification, oldest first.
fn present<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    up_to: u64,
    criteria: &FilterCriteria,
) -> Result<Vec<Instance>, V::Error> {
    let Some(state) = tree.instances(container)? else { return Ok(Vec::new()) };
    let to = state.next.min(up_to.saturating_add(1));
    let all = Range::instances(container, state.oldest, to);
    let mut newest = Vec::new();
    let mut bytes = 0_u64;
    let mut visited = 0_usize;
    let mut corrupt = None;
    tree.view.scan(&all, true, &mut |key, record| {
        let Record::Instance(instance) = record else {
            corrupt = Some(tree.view.corrupt(key));
            return ControlFlow::Break(());
        };
        visited += 1;
        if criteria.selects(&instance) {
            let cost = listing::cost(&instance, !criteria.meta_data_only) + forwarded::added_bytes(&instance);
            bytes = bytes.saturating_add(cost);
            if bytes > NOTIFY_BYTES_MAX && !newest.is_empty() {
                return ControlFlow::Break(());
            }
            newest.push(instance);
        }
        if newest.len() >= NOTIFY_INSTANCES_MAX || visited >= VISITED_MAX {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    })?;
    newest.reverse();
    corrupt.map_or(Ok(newest), Err)
}
