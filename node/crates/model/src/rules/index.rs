//! The discovery index: finds resources by searchString and by type.
//!
//! `apply` updates the entries in the write set of the change that causes them (`CommandContext::put_resource` and related
//! functions), so a search finds exactly the committed state. The keys are in the shard's own space, ordered by term,
//! then slot, then path. All entries of a term are one range, and those below one resource are a part of it, so the
//! cost of a search depends only on the number of entries found. When a shard is split, the entries of the departing
//! slots are copied, like those of the other indexes in this space; the indexed records stay where they are.
//!
//! Collections are not indexed, because discovery does not report them. A contentInstance is indexed only by its
//! searchStrings, so one without them costs nothing.

pub use crate::key::Term;

use crate::{
    Path, Representation, ResourceType, Scl, Value,
    key::Key,
    record::{Instance, Resource},
    route,
    tables::Category,
};
use std::collections::BTreeSet;

/// Returns true if discovery reports resources of this type.
pub fn is_indexed(resource_type: ResourceType) -> bool {
    // Searches start at sclBase, which exists even if it is not stored.
    let stored = !matches!(
        resource_type,
        ResourceType::SclBase | ResourceType::Discovery | ResourceType::ContentInstance
    );
    stored && !matches!(resource_type.def().category, Category::Collection | Category::Virtual)
}

/// Returns the index entries of a resource.
pub fn of_resource(resource: &Resource) -> BTreeSet<Key> {
    entries(resource, |_| true)
}

/// Returns the index entries of an scl whose link encodes its name, so that `route` finds it without entries for the link.
pub(crate) fn of_device_scl(scl: &Resource) -> BTreeSet<Key> {
    entries(scl, |term| !matches!(term, Term::Link(_) | Term::Within(_)))
}

fn entries(resource: &Resource, is_needed: fn(Term<'_>) -> bool) -> BTreeSet<Key> {
    let Resource { path, representation, .. } = resource;
    if !is_indexed(representation.resource_type) {
        return BTreeSet::new();
    }
    let strings = search_strings(representation).iter().map(|text| Term::SearchString(text));
    let terms = strings.chain([Term::Type(representation.resource_type)]);
    let mut keys: BTreeSet<Key> = terms.map(|term| Key::index(term, path)).collect();
    route::index(representation, |term| keys.extend(is_needed(term).then(|| Key::index(term, path))));
    keys
}

/// Returns the name of an accessRight in the index.
pub fn right(scl: &Scl, uri: &str) -> String {
    scl.local_path(uri).map_or_else(|| uri.trim().to_owned(), |path| path.to_string())
}

/// Returns the index entries of a contentInstance. `container` is the path of the container, not of its
/// contentInstances.
pub fn of_instance(container: &Path, instance: &Instance) -> BTreeSet<Key> {
    if instance.search_strings.is_empty() {
        return BTreeSet::new();
    }
    let path = container.child("contentInstances").child(instance.id.as_str());
    let strings = instance.search_strings.iter();
    strings.map(|text| Key::index(Term::InstanceSearchString(text), &path)).collect()
}

/// Returns the searchStrings of a stored resource.
pub fn search_strings(representation: &Representation) -> &[String] {
    match representation.get("searchStrings") {
        Some(Value::List(strings)) => strings,
        _ => &[],
    }
}
