//! An in-memory tree for tests and benchmarks, with the same key order as a replica.

use crate::{
    TreeView,
    key::{Key, Range},
    record::Record,
    view::Change,
};
use std::{collections::BTreeMap, ops::ControlFlow};

/// All records of one shard.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Memory {
    /// The records in key order.
    pub records: BTreeMap<Key, Record>,
}

impl Memory {
    /// Writes the changes returned by `apply`.
    pub fn write(&mut self, changes: Vec<Change>) {
        for change in changes {
            match change {
                Change::Put { key, record, .. } => self.records.insert(key, record),
                Change::Delete(key) => self.records.remove(&key),
            };
        }
    }
}

impl TreeView for Memory {
    type Error = String;

    fn get(&self, key: &Key) -> Result<Option<Record>, String> {
        Ok(self.records.get(key).cloned())
    }

    fn scan(
        &self,
        range: &Range,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], Record) -> ControlFlow<()>,
    ) -> Result<(), String> {
        let key = |bytes: &[u8]| Key { space: range.space, bytes: bytes.to_vec() };
        if range.from >= range.to {
            return Ok(());
        }
        let mut within = self.records.range(key(&range.from)..key(&range.to));
        while let Some((key, record)) = if reverse { within.next_back() } else { within.next() } {
            if visit(&key.bytes, record.clone()).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn corrupt(&self, key: &[u8]) -> String {
        format!("unexpected record type at key {key:02x?}")
    }
}
