//! Access to the applied entries of a log, for continuous backup.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use banyan_storage::GroupId;
use bytes::Bytes;
use openraft::EntryPayload;

use crate::group::Group;
use crate::groups::Groups;
use crate::types::{Entry, LogId};
use crate::{log, wire};

/// The term and the index of a log entry.
pub type LogPosition = (u64, u64);

/// Precision of [`Group::log_bytes_after`].
const SAMPLE_BYTES: u64 = 64 << 10;

/// The applied part of a log.
#[derive(Debug, Default)]
pub(crate) struct AppliedLog {
    pub(crate) last: Option<LogId>,
    /// The log may differ from the state up to this index, because a snapshot has replaced it.
    pub(crate) installed: u64,
    /// Bytes applied since the replica started.
    bytes: u64,
    /// Indexes with the value of `bytes` before them, in ascending order.
    samples: VecDeque<(u64, u64)>,
}

impl AppliedLog {
    pub(crate) fn add(&mut self, last: u64, bytes: usize) {
        if self.samples.back().is_none_or(|(_, before)| self.bytes - before >= SAMPLE_BYTES) {
            self.samples.push_back((last, self.bytes));
        }
        self.bytes += bytes as u64;
    }

    pub(crate) fn forget(&mut self, purged: Option<u64>) {
        let count = self.samples.partition_point(|(index, _)| Some(*index) <= purged);
        self.samples.drain(..count);
    }
}

fn position(id: LogId) -> LogPosition {
    (*id.leader_id, id.index)
}

/// Returns a blank entry for a rejected one, so that no replay applies it.
fn without_rejected(group: &Group, index: u64, encoded: Bytes) -> io::Result<Bytes> {
    let shared = &group.inner.shared;
    if shared.rejected.iter().all(|rejected| rejected.index != index) {
        return Ok(encoded);
    }
    let entry = wire::entry_from(encoded)?;
    let blank = Entry { log_id: entry.log_id, payload: EntryPayload::Blank, encoded: Bytes::new() };
    Ok(wire::entry_to(if shared.is_rejected(&entry) { blank } else { entry }))
}

impl Group {
    /// Returns the last applied entry. On a ready leader, no later entry has been acknowledged.
    pub fn applied(&self) -> Option<LogPosition> {
        self.inner.shared.applied_log.lock().last.map(position)
    }

    /// Returns the approximate size of the entries after `index` that were applied since the replica started.
    pub fn log_bytes_after(&self, index: u64) -> u64 {
        let log = self.inner.shared.applied_log.lock();
        let first = log.samples.partition_point(|(sampled, _)| *sampled <= index);
        log.samples.get(first).map_or(0, |(_, before)| log.bytes - before)
    }
}

impl Groups {
    /// Keeps the entries after these indexes from being purged, regardless of the size limits, and releases those of all other
    /// groups. The caller must limit their size.
    pub fn hold_logs(&self, after: BTreeMap<GroupId, u64>) {
        *self.held_logs.lock() = after;
    }

    /// Reads the encoded entries that follow `after`, up to the applied entry `last` or about `bytes_max`, and returns them with
    /// the position of the last one. Returns `None` if this log does not continue from `after`. Blocks.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn read_applied(
        &self,
        group: &Group,
        after: LogPosition,
        last: LogPosition,
        bytes_max: usize,
    ) -> io::Result<Option<(Vec<Bytes>, LogPosition)>> {
        if after.1 >= last.1 || after.1 < group.inner.shared.applied_log.lock().installed {
            return Ok((after == last).then(|| (Vec::new(), last)));
        }
        let log = self.store().log(group.id());
        let id_of = |entry: &Bytes| wire::entry_from(entry.clone()).map(|entry| entry.log_id);
        let known = match log.read(after.1, after.1 + 1, 0).map_err(io::Error::other)?.first() {
            Some((_, entry)) => Some(id_of(entry)?),
            None => log::purged_id(&log)?,
        };
        if known.map(position) != Some(after) {
            return Ok(None);
        }
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut next = after.1 + 1;
        while next <= last.1 && bytes <= bytes_max {
            let read = log.read(next, last.1 + 1, bytes_max - bytes).map_err(io::Error::other)?;
            if read.first().is_none_or(|(index, _)| *index != next) {
                return Ok(None);
            }
            for (index, entry) in read {
                next = index + 1;
                bytes += entry.len();
                entries.push(without_rejected(group, index, entry)?);
            }
        }
        let reached = entries.last().map(id_of).transpose()?.map_or(after, position);
        Ok(Some((entries, reached)))
    }
}
