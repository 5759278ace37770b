//! What remains of a deleted container for a week, so that the feed can report its unread readings as missing
//! (docs/decisions/0092).

use crate::{
    Path, Timestamp, TreeView, Value,
    key::{Key, Term},
    readings::READINGS,
    record::{Record, Resource},
};
use std::ops::Range;

/// Tombstones are entries of the discovery index, so they have the order of the containers and move with their slots.
/// [`Term`] is released and cannot gain a variant, so they use a name that no accessRight can have.
pub(crate) const TERM: Term<'static> = Term::Governs("\0tombstone");

/// How long a tombstone is kept: one week.
const LIFETIME_MS: i64 = 7 * 86_400_000;

/// A deleted container. A path has at most one tombstone, which also covers the earlier containers there.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Tombstone {
    /// The container, with the searchStrings and the accessRight that it inherited.
    pub(crate) container: Resource,
    /// The period in which its instances arrived.
    pub arrivals: Range<Timestamp>,
    /// The time of the deletion.
    pub removed: Timestamp,
}

impl Tombstone {
    /// Returns the tombstone at a container's path.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn at<V: TreeView>(view: &V, container: &Path) -> Result<Option<Tombstone>, V::Error> {
        let key = Tombstone::key(container);
        let read = |record| Tombstone::from_record(record).ok_or_else(|| view.corrupt(&key.bytes));
        view.get(&key)?.map(read).transpose()
    }

    pub(crate) fn key(container: &Path) -> Key {
        Key::index(TERM, container)
    }

    /// Returns the path of the entry in the expiry index. A new container may have its own entry at the same time.
    pub(crate) fn expiry_path(&self) -> Path {
        self.container.path.child(READINGS)
    }

    pub(crate) fn expires(&self) -> Timestamp {
        Timestamp(self.removed.0 + LIFETIME_MS)
    }

    /// The record is the container, whose three times are replaced.
    pub(crate) fn into_record(self) -> Record {
        let Tombstone { mut container, arrivals, removed } = self;
        container.representation.set("creationTime", Value::Datetime(arrivals.start));
        container.representation.set("lastModifiedTime", Value::Datetime(arrivals.end));
        container.representation.set("expirationTime", Value::Datetime(removed));
        Record::Resource(container)
    }

    fn from_record(record: Record) -> Option<Tombstone> {
        let Record::Resource(container) = record else { return None };
        let time = |name| container.representation.datetime(name);
        Some(Tombstone {
            arrivals: time("creationTime")?..time("lastModifiedTime")?,
            removed: time("expirationTime")?,
            container,
        })
    }
}
