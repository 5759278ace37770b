//! Creates and expires the [tombstones](crate::tombstone) of containers.

use super::writer::CommandContext;
use crate::{
    Path, Timestamp, TreeView, Value, admit,
    record::{InstancesState, Resource},
    tombstone::Tombstone,
};

/// Stores the tombstone of a container that is about to be deleted.
pub(super) fn create<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
    state: &InstancesState,
) -> Result<(), V::Error> {
    let path = &resource.path;
    let mut container = resource.clone();
    container.representation.set("searchStrings", Value::List(writer.tree().inherited_search_strings(path)?));
    if let Some(uri) = admit::governing_of(&writer.tree(), path, resource)?.access_right_uri() {
        container.representation.set("accessRightID", Value::Text(uri.to_owned()));
    }
    let earlier = Tombstone::at(&writer.staged, path)?;
    let mut arrivals = state.creation_time..Timestamp(state.last_modified_time.0 + 1);
    if let Some(earlier) = &earlier {
        // The instances of a busy container can be ahead of the clock.
        arrivals = earlier.arrivals.start..arrivals.end.max(earlier.arrivals.end);
    }
    let tombstone = Tombstone { container, arrivals, removed: writer.at };
    let before = earlier.as_ref().map(Tombstone::expires);
    writer.reschedule_expiry(&tombstone.expiry_path(), before, Some(tombstone.expires()));
    writer.staged.put(Tombstone::key(path), tombstone.into_record());
    Ok(())
}

/// Deletes the tombstone that an entry of the expiry index refers to, if there is one.
pub(super) fn expire<V: TreeView>(writer: &mut CommandContext<'_, V>, path: &Path) -> Result<(), V::Error> {
    let container = path.parent().unwrap_or_default();
    if Tombstone::at(&writer.staged, &container)?.is_some_and(|tombstone| tombstone.expiry_path() == *path) {
        writer.staged.delete(Tombstone::key(&container));
    }
    Ok(())
}
