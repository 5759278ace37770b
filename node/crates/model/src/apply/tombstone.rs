//! Creates and expires the [tombstones](crate::tombstone) of containers.

use super::writer::CommandContext;
use crate::{
    Path, Timestamp, TreeView, Value, binding,
    deletion::{self, DeletedTree},
    key::Key,
    onem2m::extra,
    record::{InstancesState, Resource},
    tombstone::Tombstone,
    tree::Tree,
};

/// Stores the tombstone of a container that is about to be deleted.
pub(super) fn create<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
    state: &InstancesState,
    removed: Timestamp,
) -> Result<(), V::Error> {
    let earlier = Tombstone::at(&writer.staged, &resource.path)?;
    let tombstone = build(&writer.tree(), resource, state, removed, earlier.as_ref())?;
    let before = earlier.as_ref().map(Tombstone::expires);
    writer.reschedule_expiry(&tombstone.expiry_path(), before, Some(tombstone.expires()));
    writer.staged.put(Tombstone::key(&resource.path), tombstone.into_record());
    Ok(())
}

/// Returns the tombstone that a later step of a deletion will store at a path. The view must hide nothing.
pub(crate) fn pending<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Option<Tombstone>, V::Error> {
    let Some(root) = deletion::deleted_root(tree.view, path)? else { return Ok(None) };
    let (true, Some(resource), Some(state)) =
        (tree.view.has(&Key::name_index(path))?, tree.resource(path)?, tree.instances(path)?)
    else {
        return Ok(None);
    };
    let marker = deletion::marker(&root);
    let deleted = tree.view.get(&marker)?.and_then(DeletedTree::from_record);
    let removed = deleted.ok_or_else(|| tree.view.corrupt(&marker.bytes))?.at;
    build(tree, &resource, &state, removed, Tombstone::at(tree.view, path)?.as_ref()).map(Some)
}

fn build<V: TreeView>(
    tree: &Tree<'_, V>,
    resource: &Resource,
    state: &InstancesState,
    removed: Timestamp,
    earlier: Option<&Tombstone>,
) -> Result<Tombstone, V::Error> {
    let path = &resource.path;
    let mut container = resource.clone();
    container.representation.set("searchStrings", Value::List(tree.inherited_search_strings(path)?));
    if tree.inherits_device_right(resource)
        && let Some(Resource { representation: device, .. }) = tree.managed_device_above(path)?
        && let Some(uri) = device.text("accessRightID")
        && extra::references(&device, extra::POLICIES).len() <= 1
    {
        container.representation.set("accessRightID", Value::Text(uri.to_owned()));
        binding::inherit(&mut container.representation, &device);
    }
    let mut arrivals = state.creation_time..Timestamp(state.last_modified_time.0 + 1);
    if let Some(earlier) = earlier {
        // The instances of a busy container can be ahead of the clock.
        arrivals = earlier.arrivals.start..arrivals.end.max(earlier.arrivals.end);
    }
    Ok(Tombstone { container, arrivals, removed })
}

/// Deletes the tombstone that an entry of the expiry index refers to, if there is one.
pub(super) fn expire<V: TreeView>(writer: &mut CommandContext<'_, V>, path: &Path) -> Result<(), V::Error> {
    let container = path.parent().unwrap_or_default();
    if Tombstone::at(&writer.staged, &container)?.is_some_and(|tombstone| tombstone.expiry_path() == *path) {
        writer.staged.delete(Tombstone::key(&container));
    }
    Ok(())
}
