//! The replica of the key group: applies commands record by record and keeps the newest revocations in memory.

use super::{
    closures::{NONE_YET, RevocationHistory},
    ledger::{self, Records, find},
    storage_keys,
};
use banyan_proto::{convert::ConversionError, v1};
use banyan_raft::{Replica, Stop};
use banyan_storage::{Batch, GroupState, KeyRange, ReadView};
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

pub(super) struct KeysReplica {
    state: GroupState,
    ring: Arc<RevocationHistory>,
    /// Revocations of the last batch, held until the batch is visible, with the number of the first.
    closed: Mutex<Option<(u64, Vec<v1::Closed>)>>,
}

impl KeysReplica {
    pub(super) fn new(state: GroupState, ring: Arc<RevocationHistory>) -> KeysReplica {
        KeysReplica { state, ring, closed: Mutex::default() }
    }

    fn apply_all(
        &self,
        commands: &[Bytes],
        batch: &mut Batch,
    ) -> Result<Vec<Bytes>, (usize, ConversionError)> {
        let view = self.state.view();
        let mut staged = StagedRecords { view: &view, changes: BTreeMap::new() };
        let count: Option<v1::ClosureCount> =
            find(&staged, &storage_keys::closures()).map_err(|error| (0, error))?;
        let count = count.map_or(NONE_YET, |count| count.number);
        let mut closed = Vec::new();
        let mut outcomes = Vec::with_capacity(commands.len());
        for (at, command) in commands.iter().enumerate() {
            let outcome = ledger::apply(&mut staged, command.clone()).map_err(|error| (at, error))?;
            closed.extend(outcome.closed);
            outcomes.push(outcome.said.encode_to_vec().into());
        }
        if !closed.is_empty() {
            let number = count + closed.len() as u64;
            staged.put(storage_keys::closures(), v1::ClosureCount { number }.encode_to_vec().into());
        }
        for (key, value) in staged.changes {
            match value {
                Some(value) => batch.put(key, value, false),
                None => batch.delete(key),
            }
        }
        *self.closed.lock() = (!closed.is_empty()).then_some((count + 1, closed));
        Ok(outcomes)
    }
}

impl Replica for KeysReplica {
    fn apply(&self, commands: &[Bytes], batch: &mut Batch) -> Result<Vec<Bytes>, Stop> {
        self.apply_all(commands, batch).map_err(|(at, error)| Stop::at(at, error.to_string()))
    }

    fn applied(&self) {
        if let Some((first, closed)) = self.closed.lock().take() {
            self.ring.add(first, closed);
        }
    }

    fn ranges(&self) -> Vec<KeyRange> {
        vec![storage_keys::everything()]
    }

    fn restored(&self) {
        *self.closed.lock() = None;
        self.ring.forget();
    }
}

/// Returns the outcome that a command would have, and changes nothing.
pub(super) fn dry_run(view: &ReadView<'_>, command: Bytes) -> Result<ledger::Outcome, ConversionError> {
    ledger::apply(&mut StagedRecords { view, changes: BTreeMap::new() }, command)
}

/// A view that includes the changes of the current batch.
struct StagedRecords<'a> {
    view: &'a ReadView<'a>,
    changes: BTreeMap<Vec<u8>, Option<Bytes>>,
}

impl Records for StagedRecords<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ConversionError> {
        match self.changes.get(key) {
            Some(changed) => Ok(changed.clone()),
            None => self.view.get(key).map_err(unreadable),
        }
    }

    fn keys(&self, (from, to): KeyRange, limit: usize) -> Result<Vec<Vec<u8>>, ConversionError> {
        let changed = || self.changes.range(from.clone()..to.clone());
        let deletions = changed().filter(|(_, value)| value.is_none()).count();
        let mut keys = scan(self.view, &from, &to, limit.saturating_add(deletions))?;
        keys.retain(|key| !self.changes.contains_key(key));
        keys.extend(changed().filter(|(_, value)| value.is_some()).map(|(key, _)| key.clone()));
        keys.sort_unstable();
        keys.truncate(limit);
        Ok(keys)
    }

    fn put(&mut self, key: Vec<u8>, value: Bytes) {
        self.changes.insert(key, Some(value));
    }

    fn delete(&mut self, key: Vec<u8>) {
        self.changes.insert(key, None);
    }
}

/// Returns the first keys of a range.
pub(super) fn scan(
    view: &ReadView<'_>,
    from: &[u8],
    to: &[u8],
    limit: usize,
) -> Result<Vec<Vec<u8>>, ConversionError> {
    let mut keys = Vec::new();
    if limit == 0 {
        return Ok(keys);
    }
    view.scan(from, to, false, &mut |key, _| {
        keys.push(key.to_vec());
        if keys.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })
    .map_err(unreadable)?;
    Ok(keys)
}

pub(super) fn unreadable(error: banyan_storage::Fatal) -> ConversionError {
    ConversionError::Unknown { what: "state", value: error.to_string() }
}
