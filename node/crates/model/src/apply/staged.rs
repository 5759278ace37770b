//! The write set of one command, readable as a view on top of the stored state.

use super::Change;
use crate::{
    TreeView,
    key::{Key, Range},
    record::Record,
};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::ControlFlow,
};

/// The changes of a command so far, on top of the state before it.
pub(super) struct WriteSet<'a, V> {
    view: &'a V,
    changes: BTreeMap<Key, PendingChange>,
}

// Nearly all changes are puts, so boxing would save little.
#[allow(clippy::large_enum_variant)]
enum PendingChange {
    Put { record: Record, new: bool },
    Delete,
}

impl<'a, V: TreeView> WriteSet<'a, V> {
    pub(super) fn new(view: &'a V) -> WriteSet<'a, V> {
        WriteSet { view, changes: BTreeMap::new() }
    }

    /// Returns the state before the command.
    pub(super) fn below(&self) -> &'a V {
        self.view
    }

    /// Writes a record under a key that may already exist.
    pub(super) fn put(&mut self, key: Key, record: Record) {
        // A record that was new when it was first staged is still new.
        let new = matches!(self.changes.get(&key), Some(PendingChange::Put { new: true, .. }));
        self.changes.insert(key, PendingChange::Put { record, new });
    }

    /// Writes a record under a key that does not exist, or that this command has deleted.
    pub(super) fn put_new(&mut self, key: Key, record: Record) {
        let entry = self.changes.entry(key);
        let new = match &entry {
            Entry::Vacant(_) => true,
            Entry::Occupied(known) => matches!(known.get(), PendingChange::Put { new: true, .. }),
        };
        entry.insert_entry(PendingChange::Put { record, new });
    }

    pub(super) fn delete(&mut self, key: Key) {
        match self.changes.get(&key) {
            Some(PendingChange::Put { new: true, .. }) => {
                self.changes.remove(&key);
            }
            _ => {
                self.changes.insert(key, PendingChange::Delete);
            }
        }
    }

    /// Returns the number of changed keys.
    pub(super) fn len(&self) -> usize {
        self.changes.len()
    }

    /// Returns the write set in key order.
    pub(super) fn into_changes(self) -> Vec<Change> {
        let change = |(key, staging)| match staging {
            PendingChange::Put { record, new } => Change::Put { key, record, new },
            PendingChange::Delete => Change::Delete(key),
        };
        self.changes.into_iter().map(change).collect()
    }
}

impl<V: TreeView> TreeView for WriteSet<'_, V> {
    type Error = V::Error;

    fn get(&self, key: &Key) -> Result<Option<Record>, V::Error> {
        match self.changes.get(key) {
            Some(PendingChange::Put { record, .. }) => Ok(Some(record.clone())),
            Some(PendingChange::Delete) => Ok(None),
            None => self.view.get(key),
        }
    }

    fn inspect<T>(&self, key: &Key, read: impl FnOnce(Option<&Record>) -> T) -> Result<T, V::Error> {
        match self.changes.get(key) {
            Some(PendingChange::Put { record, .. }) => Ok(read(Some(record))),
            Some(PendingChange::Delete) => Ok(read(None)),
            None => self.view.inspect(key, read),
        }
    }

    fn has(&self, key: &Key) -> Result<bool, V::Error> {
        match self.changes.get(key) {
            Some(change) => Ok(matches!(change, PendingChange::Put { .. })),
            None => self.view.has(key),
        }
    }

    fn scan(
        &self,
        range: &Range,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], Record) -> ControlFlow<()>,
    ) -> Result<(), V::Error> {
        if range.from >= range.to {
            return Ok(());
        }
        let key = |bytes: &Vec<u8>| Key { space: range.space, bytes: bytes.clone() };
        let inside = self.changes.range(key(&range.from)..key(&range.to));
        let mut staged: Box<dyn Iterator<Item = (&Key, &PendingChange)>> =
            if reverse { Box::new(inside.rev()) } else { Box::new(inside) };
        let mut next = staged.next();
        let mut flow = ControlFlow::Continue(());
        self.view.scan(range, reverse, &mut |below, record| {
            while let Some((key, staging)) = next {
                let order = key.bytes.as_slice().cmp(below);
                let order = if reverse { order.reverse() } else { order };
                if order.is_gt() {
                    break;
                }
                next = staged.next();
                if let PendingChange::Put { record, .. } = staging {
                    flow = visit(&key.bytes, record.clone());
                }
                if flow.is_break() || order.is_eq() {
                    return flow;
                }
            }
            flow = visit(below, record);
            flow
        })?;
        while let (ControlFlow::Continue(()), Some((key, staging))) = (flow, next) {
            if let PendingChange::Put { record, .. } = staging {
                flow = visit(&key.bytes, record.clone());
            }
            next = staged.next();
        }
        Ok(())
    }

    fn corrupt(&self, key: &[u8]) -> V::Error {
        self.view.corrupt(key)
    }
}
