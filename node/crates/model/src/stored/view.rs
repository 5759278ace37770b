//! The view that `apply` and `query` read through (an in-memory map in tests, overlay and sled on a replica), and the
//! changes that `apply` returns.

use crate::{
    key::{Key, Range},
    record::Record,
};
use std::ops::ControlFlow;

/// A consistent view of one shard's state, which does not change while it is borrowed.
pub trait TreeView {
    /// The reason why this replica could not read its own state. It must stop serving.
    type Error: std::fmt::Debug;

    /// Returns the record under a key.
    fn get(&self, key: &Key) -> Result<Option<Record>, Self::Error>;

    /// Returns what `read` makes of the record under a key. A view that has the record in memory need not copy it.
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
#[allow(clippy::large_enum_variant)] // Nearly all are puts.
pub enum Change {
    /// Writes a record. `new`: the key was never used before, so an overlay may drop the record without a trace if it
    /// is deleted before it reaches the storage below.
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
