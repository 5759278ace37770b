//! What a restore copies of a resource, and how instances are named afterwards (docs/decisions/0101).

use super::{
    envelope::retained_key,
    key::Key,
    record::{Instance, InstancesState, Record, Resource},
    tree::{self, Tree},
    view::TreeView,
};
use crate::{Path, ResourceType, Timestamp};

/// A resource with the records that are created together with it, but without its named children.
#[derive(Clone, Debug)]
pub struct ResourceCopy {
    /// The resource.
    pub resource: Resource,
    pub(crate) collections: Vec<Resource>,
    pub(crate) state: Option<InstancesState>,
    pub(crate) newest: Option<Instance>,
    pub(crate) name_index: Option<Record>,
    pub(crate) retained: Option<Record>,
}

impl ResourceCopy {
    /// Reads the records that belong to a resource.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn read<V: TreeView>(tree: &Tree<'_, V>, resource: Resource) -> Result<ResourceCopy, V::Error> {
        let path = &resource.path;
        let mut collections = Vec::new();
        let mut parents = vec![(path.clone(), resource.representation.resource_type)];
        while let Some((parent, of)) = parents.pop() {
            for collection in of.def().collections() {
                let child = parent.child(collection.name());
                if collection != ResourceType::ContentInstances {
                    collections.extend(tree.resource(&child)?);
                }
                parents.push((child, collection));
            }
        }
        let state = tree.instances(path)?;
        let newest = state.as_ref().map(|state| tree.instance(path, state.latest)).transpose()?.flatten();
        let name_index = tree.view.get(&Key::name_index(path))?;
        let retained = tree.view.get(&retained_key(path))?;
        Ok(ResourceCopy { resource, collections, state, newest, name_index, retained })
    }

    /// Returns the paths that can have named children: the resource and its collections.
    pub fn parents(&self) -> impl Iterator<Item = &Path> {
        self.collections.iter().chain([&self.resource]).map(|parent| &parent.path)
    }

    /// Returns the counters of a container.
    pub fn instances(&self) -> Option<&InstancesState> {
        self.state.as_ref()
    }

    /// Returns true if `existing` is this resource, and not one that was created at the same path later.
    pub fn is_of(&self, existing: &Resource) -> bool {
        is_same(&self.resource, existing)
    }

    /// Returns the records for a log entry. The retained message is separate, because it can also be an instance.
    pub fn into_records(self) -> (Vec<Record>, Option<Record>) {
        let resources = [self.resource].into_iter().chain(self.collections).map(Record::Resource);
        let others = [self.state.map(Record::Instances), self.newest.map(Record::Instance), self.name_index];
        (resources.chain(others.into_iter().flatten()).collect(), self.retained)
    }

    /// Reverses [`ResourceCopy::into_records`]; `None` for any other records.
    pub fn from_records(records: Vec<Record>, retained: Option<Record>) -> Option<ResourceCopy> {
        let mut records = records.into_iter();
        let Record::Resource(resource) = records.next()? else { return None };
        let collections = Vec::new();
        let mut copy =
            ResourceCopy { resource, collections, state: None, newest: None, name_index: None, retained };
        for record in records {
            match record {
                Record::Resource(collection) => copy.collections.push(collection),
                Record::Instances(state) => copy.state = Some(state),
                Record::Instance(newest) => copy.newest = Some(newest),
                Record::Reply(_) => copy.name_index = Some(record),
                _ => return None,
            }
        }
        Some(copy)
    }
}

/// See [`ResourceCopy::is_of`].
pub(crate) fn is_same(earlier: &Resource, existing: &Resource) -> bool {
    let created = |resource: &Resource| resource.representation.datetime("creationTime");
    created(existing) == created(earlier) && existing.creator == earlier.creator
}

/// Returns the sequence below which a container's instances are still to be restored; `None` if none are missing.
///
/// # Errors
/// The state cannot be read.
pub fn progress<V: TreeView>(view: &V, container: &Path) -> Result<Option<u64>, V::Error> {
    tree::pointer(view, &progress_key(container))
}

/// The record is among the MQTT broker's, because those are deleted with their container.
pub(crate) fn progress_key(container: &Path) -> Key {
    Key::broker(container, b"b")
}

/// The high bits of the sequences that a shard generates. A restore raises the value to the current minute, because clients
/// may have seen sequences that the backup does not know. It is 0 in a shard that was never restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct NameEpoch(u64);

/// The low bits, which keep counting a container's instances. Sequences stay below 2^48, the limit for adopting the names of
/// forwarded instances, until 2057.
const COUNTER_BITS: u32 = 24;
const COUNTER_MASK: u64 = (1 << COUNTER_BITS) - 1;
/// The lowest epoch after a restore; no container counts that far.
const FIRST: u64 = 1 << 16;
/// 2026-01-01T00:00:00Z.
const ORIGIN_MS: i64 = 1_767_225_600_000;
/// Marks an epoch that the next log entry raises, because only an entry has a time on which all replicas agree.
const EXPIRED: u64 = 1 << 63;

impl NameEpoch {
    /// Returns the epoch of a shard that was just restored.
    #[must_use]
    pub fn expired(self) -> NameEpoch {
        NameEpoch(self.0 | EXPIRED)
    }

    /// Returns the epoch for a log entry with this time.
    #[must_use]
    pub fn at(self, time: Timestamp) -> NameEpoch {
        if self.0 & EXPIRED == 0 {
            return self;
        }
        let minute = u64::try_from(time.0.saturating_sub(ORIGIN_MS) / 60_000).unwrap_or(0);
        NameEpoch(minute.max(FIRST).max((self.0 & !EXPIRED) + 1))
    }

    /// Returns the sequence for a new instance in a container whose counter is at `next`.
    pub(crate) fn sequence(self, next: u64) -> u64 {
        next.max((self.0 << COUNTER_BITS) | (next & COUNTER_MASK))
    }

    /// Returns a container's counter without the epoch.
    pub(crate) fn counter(next: u64) -> u64 {
        if next >> COUNTER_BITS < FIRST { next } else { next & COUNTER_MASK }
    }

    /// Returns the number of instances between two sequences of a container; `None` if its counter went back.
    pub fn between(earlier: u64, later: u64) -> Option<u64> {
        let distance = later.checked_sub(earlier)?;
        if distance <= COUNTER_MASK / 2 {
            return distance.checked_sub(1);
        }
        NameEpoch::counter(later).checked_sub(NameEpoch::counter(earlier))?.checked_sub(1)
    }

    /// Returns the stored form.
    pub fn to_bytes(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }

    /// Reverses [`NameEpoch::to_bytes`].
    pub const fn from_bytes(bytes: [u8; 8]) -> NameEpoch {
        NameEpoch(u64::from_be_bytes(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_restore_generates_higher_sequences_and_keeps_the_counter() {
        let now = Timestamp::parse("2027-01-01T00:00:00Z").unwrap();
        let never = NameEpoch::default().at(now);
        assert_eq!([never.sequence(7), never.sequence(1 << 30)], [7, 1 << 30]);
        let first = never.expired().at(now);
        assert_eq!(first.sequence(7), 0x0805_2000_0007);
        assert_eq!(first.at(Timestamp::LAST).sequence(0x0805_2000_0008), 0x0805_2000_0008);
        assert_eq!(first.expired().at(now).sequence(7), 0x0805_2100_0007, "in the same minute");
        let again = never.expired().at(Timestamp(now.0 + 120_000));
        assert_eq!(again.sequence(7), 0x0805_2200_0007, "from the same backup");
        let between = |earlier| NameEpoch::between(earlier, again.sequence(7));
        assert_eq!(
            [6, first.sequence(4), again.sequence(3), 9].map(between),
            [Some(0), Some(2), Some(3), None]
        );
        assert_eq!([NameEpoch::counter(again.sequence(7)), NameEpoch::counter(1 << 30)], [7, 1 << 30]);
    }
}
