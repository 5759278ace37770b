//! Typed reads of one shard's tree, by path.

pub use crate::renamed::tree::*;

use super::implicit;
use crate::{
    Path, ResourceType, Scl, TreeView, Value,
    key::{Key, Range},
    record::{AnnouncementRecord, Instance, InstancesState, Record, Resource},
    value::NamedReference,
};
use std::ops::ControlFlow;

/// The attribute that marks a generic oneM2M resource (docs/decisions/0103).
pub(crate) const GENERIC_ELEMENT: &str = "element";

/// One shard's view of the tree.
#[derive(Clone, Copy)]
pub struct Tree<'a, V> {
    /// The stored records.
    pub view: &'a V,
    /// The names of this SCL.
    pub scl: &'a Scl,
}

/// Members of a collection, in name order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Members {
    /// Type and reference of each member.
    pub members: Vec<Member>,
    /// True if more members may follow.
    pub more: bool,
}

/// A member's type, and the reference that appears in listings.
pub type Member = (ResourceType, NamedReference);

/// Limits for one page of members.
#[derive(Clone, Copy, Debug)]
pub struct PageLimits {
    /// Maximum number of members.
    pub members: usize,
    /// Maximum total size of names and addresses in bytes. A single member never reaches this limit.
    pub bytes: usize,
}

/// Returns a stored number (`Record::Pointer`).
pub(crate) fn pointer<V: TreeView>(view: &V, key: &Key) -> Result<Option<u64>, V::Error> {
    match view.get(key)? {
        Some(Record::Pointer(to)) => Ok(Some(to)),
        Some(_) => Err(view.corrupt(&key.bytes)),
        None => Ok(None),
    }
}

impl<'a, V: TreeView> Tree<'a, V> {
    /// Creates a tree over a view.
    pub fn new(view: &'a V, scl: &'a Scl) -> Tree<'a, V> {
        Tree { view, scl }
    }

    /// Returns the resource or collection at a path. For contentInstances see [`Tree::instances`]. sclBase, its collections
    /// and those of an scl exist even if they are not stored.
    pub fn resource(&self, path: &Path) -> Result<Option<Resource>, V::Error> {
        let key = Key::resource(path);
        match self.view.get(&key)? {
            Some(Record::Resource(resource)) => Ok(Some(resource)),
            Some(_) => Err(self.view.corrupt(&key.bytes)),
            None => self.unstored(path),
        }
    }

    /// Applies `read` to the result of [`Tree::resource`] without copying the resource.
    pub(crate) fn inspect<T>(
        &self,
        path: &Path,
        read: impl FnOnce(&Resource) -> T,
    ) -> Result<Option<T>, V::Error> {
        let key = Key::resource(path);
        self.view.inspect(&key, |record| match record {
            Some(Record::Resource(resource)) => Ok(Some(read(resource))),
            Some(_) => Err(self.view.corrupt(&key.bytes)),
            None => Ok(self.unstored(path)?.as_ref().map(read)),
        })?
    }

    /// Returns the searchStrings of a resource and of those above it in its subtree.
    pub(crate) fn inherited_search_strings(&self, path: &Path) -> Result<Vec<String>, V::Error> {
        let mut all = Vec::new();
        let mut next = Some(path.clone());
        while let Some(path) = next.filter(|path| !path.holds_subtrees()) {
            self.inspect(&path, |resource| {
                if let Some(Value::List(own)) = resource.representation.get("searchStrings") {
                    all.extend_from_slice(own);
                }
            })?;
            // Every second segment is a collection.
            next = path.parent().and_then(|collection| collection.parent());
        }
        Ok(all)
    }

    /// Returns the state of a container's contentInstances.
    pub fn instances(&self, container: &Path) -> Result<Option<InstancesState>, V::Error> {
        let key = Key::instances(container);
        match self.view.get(&key)? {
            Some(Record::Instances(state)) => Ok(Some(state)),
            Some(_) => Err(self.view.corrupt(&key.bytes)),
            None => Ok(None),
        }
    }

    /// Returns an instance by its sequence.
    pub fn instance(&self, container: &Path, sequence: u64) -> Result<Option<Instance>, V::Error> {
        let key = Key::instance(container, sequence);
        match self.view.get(&key)? {
            Some(Record::Instance(instance)) => Ok(Some(instance)),
            Some(_) => Err(self.view.corrupt(&key.bytes)),
            None => Ok(None),
        }
    }

    /// Returns the first existing instance in `from..to`.
    pub fn next_instance(&self, container: &Path, from: u64, to: u64) -> Result<Option<Instance>, V::Error> {
        let mut first = None;
        let mut corrupt = None;
        self.view.scan(&Range::instances(container, from, to), false, &mut |key, record| {
            match record {
                Record::Instance(instance) => first = Some(instance),
                _ => corrupt = Some(self.view.corrupt(key)),
            }
            ControlFlow::Break(())
        })?;
        corrupt.map_or(Ok(first), Err)
    }

    /// Returns the newest instances of a container, at most `count`, oldest first.
    pub(crate) fn newest_instances(&self, container: &Path, count: usize) -> Result<Vec<Instance>, V::Error> {
        let mut newest = Vec::new();
        let mut corrupt = None;
        self.view.scan(&Range::instances(container, 0, u64::MAX), true, &mut |key, record| {
            match record {
                Record::Instance(instance) => newest.push(instance),
                _ => corrupt = Some(self.view.corrupt(key)),
            }
            if newest.len() < count && corrupt.is_none() {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        newest.reverse();
        corrupt.map_or(Ok(newest), Err)
    }

    /// Returns the sequence of the first instance in `from..to` for which `is_before` is false, or `to` if there is
    /// none. Uses binary search, so all instances for which `is_before` is true must come first.
    pub fn first_instance_not(
        &self,
        container: &Path,
        (from, to): (u64, u64),
        is_before: impl Fn(&Instance) -> bool,
    ) -> Result<u64, V::Error> {
        let mut low = from;
        let mut high = to;
        let mut found = to;
        while low < high {
            let middle = low + (high - low) / 2;
            // If the instance at `middle` was deleted, compare the next existing instance.
            match self.next_instance(container, middle, high)? {
                Some(instance) if is_before(&instance) => low = instance.sequence + 1,
                Some(instance) => (found, high) = (instance.sequence, middle),
                None => high = middle,
            }
        }
        Ok(found)
    }

    /// Returns the record of a resource's announcements.
    pub fn announced(&self, path: &Path) -> Result<Option<AnnouncementRecord>, V::Error> {
        let key = Key::announced(path);
        match self.view.get(&key)? {
            Some(Record::Announced(announced)) => Ok(Some(announced)),
            Some(_) => Err(self.view.corrupt(&key.bytes)),
            None => Ok(None),
        }
    }

    /// Returns a stored number (`Record::Pointer`).
    pub fn pointer(&self, key: &Key) -> Result<Option<u64>, V::Error> {
        pointer(self.view, key)
    }

    /// Returns the direct children of a collection in this subtree, in name order.
    pub fn children(&self, collection: &Path) -> Result<Vec<Resource>, V::Error> {
        let mut resources = Vec::new();
        let mut corrupt = None;
        self.view.scan(&Range::children(collection), false, &mut |key, record| match record {
            Record::Resource(resource) => {
                resources.push(resource);
                ControlFlow::Continue(())
            }
            _ => {
                corrupt = Some(self.view.corrupt(key));
                ControlFlow::Break(())
            }
        })?;
        corrupt.map_or(Ok(()), Err)?;
        for child in implicit::type_in_scl(collection).into_iter().flat_map(|of| of.def().collections()) {
            let name = Some(child.name());
            if let Err(at) = resources.binary_search_by(|stored| stored.path.name().cmp(&name))
                && let Some(unstored) = self.unstored(&collection.child(child.name()))?
            {
                resources.insert(at, unstored);
            }
        }
        Ok(resources)
    }

    /// Lists the members of a collection in this subtree, starting after `after` and within `limits`. Returns nothing
    /// for root collections, whose members are spread over all shards.
    pub fn members(
        &self,
        collection: &Path,
        after: Option<&str>,
        limits: PageLimits,
    ) -> Result<Members, V::Error> {
        let mut members = Members::default();
        if collection.root_collection().is_some() {
            return Ok(members);
        }
        let range = match after {
            Some(after) => Range::children_after(collection, after),
            None => Range::children(collection),
        };
        let mut bytes = 0;
        let mut corrupt = None;
        self.view.scan(&range, false, &mut |key, record| match (Key::name(key), record) {
            // Only oneM2M sees generic resources.
            (_, Record::Resource(resource)) if resource.representation.get(GENERIC_ELEMENT).is_some() => {
                ControlFlow::Continue(())
            }
            (Some(name), Record::Resource(resource)) => {
                let uri = self.scl.address(&resource.path);
                bytes += name.len() + uri.len();
                members.more = members.members.len() >= limits.members || bytes > limits.bytes;
                if members.more {
                    return ControlFlow::Break(());
                }
                let reference = NamedReference { id: name.to_owned(), uri };
                members.members.push((resource.representation.resource_type, reference));
                ControlFlow::Continue(())
            }
            _ => {
                corrupt = Some(self.view.corrupt(key));
                ControlFlow::Break(())
            }
        })?;
        corrupt.map_or(Ok(members), Err)
    }

    /// Returns what exists at a path that has no record.
    fn unstored(&self, path: &Path) -> Result<Option<Resource>, V::Error> {
        if let Some(of) = implicit::type_below(ResourceType::SclBase, path.segments()) {
            let initial = implicit::initial(path.clone(), of, self.scl.founded_at, self.scl.base.clone());
            return Ok(Some(Resource { version: 0, ..initial }));
        }
        let Some(of) = implicit::type_in_scl(path).filter(|of| *of != ResourceType::Scl) else {
            return Ok(None);
        };
        self.view.inspect(&Key::resource(&path.subtree_root()), |record| match record {
            Some(Record::Resource(scl)) if scl.representation.resource_type == ResourceType::Scl => {
                let created = scl.representation.datetime("creationTime").unwrap_or_default();
                Some(implicit::initial(path.clone(), of, created, scl.creator.clone()))
            }
            _ => None,
        })
    }
}
