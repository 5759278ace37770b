//! The partitions `<root>-<n>` of an MQTT space, which belong to the application `<root>` (docs/mqtt.md).
//!
//! Only the edges know the spaces, so a partition's leader marks its application when the first message arrives.

use crate::{Entity, Path, Representation, ResourceType, TreeView, Value, onem2m::extra, tree::Tree};

/// Returns the changes that mark an application as a partition. They need the feature `access-context`.
pub fn partition_mark() -> Representation {
    let mut changes = Representation::new(ResourceType::Application);
    changes.set(extra::IS_PARTITION, Value::Bool(true));
    changes
}

/// Returns true if an application is marked as a partition.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn is_marked_partition<V: TreeView>(tree: &Tree<'_, V>, application: &Path) -> Result<bool, V::Error> {
    let is_marked =
        tree.inspect(application, |own| extra::is_set(&own.representation, extra::IS_PARTITION))?;
    Ok(is_marked == Some(true))
}

/// Returns the root of the space if a path is in a partition. If the requester is known and is another entity, returns
/// `None` without reading the application.
pub(crate) fn root<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
    requester: Option<&Entity>,
) -> Result<Option<Entity>, V::Error> {
    let [collection, name, ..] = path.segments() else { return Ok(None) };
    let Some((root, number)) = name.rsplit_once('-') else { return Ok(None) };
    if collection != "applications" || number.parse::<u16>().is_err() {
        return Ok(None);
    }
    let root = Entity(tree.scl.address_of([collection.as_str(), root].into_iter()));
    if requester
        .is_some_and(|requester| crate::remote_entity::normalized_entity(tree.scl, &requester.0) != root)
    {
        return Ok(None);
    }
    Ok(is_marked_partition(tree, &path.subtree_root())?.then_some(root))
}
