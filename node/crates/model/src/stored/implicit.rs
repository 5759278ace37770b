//! Collections that exist without a record: those of sclBase, and those of an imported device's scl (docs/decisions/0147).
//!
//! Invariant: a collection is deleted only with its owner. If the owner exists, a collection without a record has therefore never
//! changed, and has no access right.

use super::record::Resource;
use crate::{Path, Representation, ResourceType, Timestamp, Value, primitive::NotifyMedia};

/// Returns the type at the end of a chain of collections below a resource; `None` if a segment names anything else.
pub(super) fn type_below(owner: ResourceType, segments: &[String]) -> Option<ResourceType> {
    segments.iter().try_fold(owner, |parent, segment| {
        let child = ResourceType::from_name(segment)?;
        parent.def().collections().find(|collection| *collection == child)
    })
}

/// Returns the type at a path that addresses an scl or one of the collections that are created with it.
pub(super) fn type_in_scl(path: &Path) -> Option<ResourceType> {
    let [collection, name, below @ ..] = path.segments() else { return None };
    if collection != "scls" {
        return None;
    }
    let is_named = || type_below(ResourceType::Scls, std::slice::from_ref(name)).is_none();
    type_below(ResourceType::Scl, below).filter(|_| is_named())
}

/// Returns a resource or collection that has only the times of its creation.
pub(super) fn initial(path: Path, of: ResourceType, created: Timestamp, creator: String) -> Resource {
    let mut representation = Representation::new(of);
    for attribute in ["creationTime", "lastModifiedTime"].into_iter().filter_map(|name| of.attribute(name)) {
        representation.set(attribute.field.name, Value::Datetime(created));
    }
    let notify_media = NotifyMedia::default();
    Resource { path, representation, creator, version: 1, subscriptions: 0, notify_media }
}
