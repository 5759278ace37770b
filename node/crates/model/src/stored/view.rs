//! The view through which `apply` and `query` read (an in-memory map in tests, the overlay and sled on a replica), and
//! the changes that `apply` returns.

use crate::{
    key::{Key, Range},
    record::Record,
};
use std::ops::ControlFlow;

/// A consistent view of one shard's state, which does not change while it is borrowed.
pub trait TreeView {
    /// The error when this replica cannot read its own state. The replica must then stop serving.
    type Error: std::fmt::Debug;

    /// Returns the record under a key.
    fn get(&self, key: &Key) -> Result<Option<Record>, Self::Error>;

    /// Applies `read` to the record under a key. A view that has the record in memory can avoid copying it.
    fn inspect<T>(&self, key: &Key, read: impl FnOnce(Option<&Record>) -> T) -> Result<T, Self::Error>
    where
        Self: Sized,
    {
        Ok(read(self.get(key)?.as_ref()))
    }

    /// Returns true if there is a record under a key.
    fn has(&self, key: &Key) -> Result<bool, Self::Error> {
        Ok(self.get(key)?.is_some())
    }

    /// Visits the records of a range in key order (backwards when `reverse`), until `visit` breaks.
    fn scan(
        &self,
        range: &Range,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], Record) -> ControlFlow<()>,
    ) -> Result<(), Self::Error>;

    /// Returns the error for a key that holds the wrong kind of record.
    fn corrupt(&self, key: &[u8]) -> Self::Error;
}

/// A change of one key.
#[derive(Clone, PartialEq, Debug)]
#[allow(clippy::large_enum_variant)] // Nearly all changes are puts.
pub enum Change {
    /// Writes a record. If `new` is set and the record is deleted before it is flushed, an overlay may drop it without
    /// writing a tombstone.
    Put {
        /// The key.
        key: Key,
        /// The record.
        record: Record,
        /// True if the key was never used before.
        new: bool,
    },
    /// Removes a record.
    Delete(Key),
}
