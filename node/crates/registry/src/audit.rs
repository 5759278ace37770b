//! The audit log. A record is stored in the Raft group that stores its change, and a reader merges all groups.

use crate::records::{self, AUDIT};
use banyan_model::{
    TreeView,
    apply::Transaction,
    key::{Key, Range},
    path::Slot,
};
use banyan_proto::v1;
use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet, hash_map::Entry},
    ops::ControlFlow,
};

/// Time for which a record is kept.
pub const RETENTION_MS: i64 = 400 * 24 * 3_600_000;
/// Number of old records that each new one deletes, at most.
pub const DELETIONS_MAX: usize = 4;
/// Maximum number of changes in a response.
pub const LIMIT_MAX: u32 = 1_000;
/// Number of records after which one group's search responds with what it has.
const SCANNED_MAX: usize = 2_000;
/// Number of device names that a response has for one change.
const DEVICES_SHOWN: usize = 3;

fn key(at_ms: i64, slot: Slot, id: &[u8]) -> Key {
    Key::registry(AUDIT, at_ms.max(0).cast_unsigned(), slot, id)
}

fn range(since_ms: i64, until_ms: i64) -> Range {
    let at = |time| key(time, Slot(0), &[]).bytes;
    Range { from: at(since_ms), to: at(until_ms), ..Range::registry(AUDIT, None) }
}

/// Stores a record with the time of its log entry.
pub(crate) fn store<V: TreeView>(
    tree: &mut Transaction<'_, V>,
    slot: Slot,
    record: v1::AuditRecord,
) -> Result<(), V::Error> {
    let at_ms = tree.at().0;
    let mut expired = Vec::new();
    let old = range(0, at_ms.saturating_sub(RETENTION_MS));
    tree.view().scan(&old, false, &mut |bytes, _| {
        expired.push(Key { space: old.space, bytes: bytes.to_vec() });
        if expired.len() < DELETIONS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    expired.into_iter().for_each(|key| tree.delete(key));
    tree.put(
        key(at_ms, slot, &record.id.to_be_bytes()),
        records::encode(&v1::AuditRecord { at_ms, ..record }),
    );
    Ok(())
}

/// Searches the records of a shard.
///
/// # Errors
/// The state cannot be read.
pub fn search<V: TreeView>(view: &V, search: &v1::AuditSearch) -> Result<v1::AuditPage, V::Error> {
    let mut collector = Collector::new(search);
    records::scan(view, &range(search.since_ms, search.until_ms), true, |_, record| collector.visit(record))?;
    Ok(collector.page)
}

/// Builds the response to a search from one group's records, which it must visit from the newest to the oldest.
pub struct Collector<'a> {
    search: &'a v1::AuditSearch,
    /// The response so far.
    pub page: v1::AuditPage,
    changes: HashSet<u64>,
    scanned: usize,
    last_ms: i64,
}

impl<'a> Collector<'a> {
    /// Starts an empty response.
    pub fn new(search: &'a v1::AuditSearch) -> Collector<'a> {
        let page = v1::AuditPage { since_ms: search.since_ms, ..v1::AuditPage::default() };
        Collector { search, page, changes: HashSet::new(), scanned: 0, last_ms: search.until_ms }
    }

    /// Adds a record if it matches. A response ends only between two milliseconds, so that a time is a cursor.
    pub fn visit(&mut self, mut record: v1::AuditRecord) -> ControlFlow<()> {
        let v1::AuditSearch { device, actor, limit, campaigns, .. } = self.search;
        let is_full =
            self.changes.len() >= (*limit).clamp(1, LIMIT_MAX) as usize || self.scanned >= SCANNED_MAX;
        if is_full && record.at_ms < self.last_ms {
            self.page.since_ms = self.last_ms;
            return ControlFlow::Break(());
        }
        (self.scanned, self.last_ms) = (self.scanned + 1, record.at_ms);
        if !device.is_empty() {
            record.devices.retain(|name| name == device);
        }
        let is_by_actor = actor.is_empty() || record.actor.as_ref().is_some_and(|known| known.name == *actor);
        if is_by_actor
            && (device.is_empty() || !record.devices.is_empty() || campaigns.contains(&record.target))
        {
            record.device_count = record.devices.len() as u64;
            record.devices.truncate(DEVICES_SHOWN);
            self.changes.insert(record.id);
            self.page.records.push(record);
        }
        ControlFlow::Continue(())
    }
}

/// Adds the responses of all groups to `changes`, newest first, and joins the parts of each change. Returns the time from
/// which the changes are complete.
pub fn merge(changes: &mut Vec<v1::AuditRecord>, pages: Vec<v1::AuditPage>, limit: usize) -> i64 {
    let since_ms = pages.iter().map(|page| page.since_ms).max().unwrap_or_default();
    let mut records: Vec<_> =
        pages.into_iter().flat_map(|page| page.records).filter(|record| record.at_ms >= since_ms).collect();
    records.sort_by_key(|record| (Reverse(record.at_ms), record.id));
    let mut positions: HashMap<u64, usize> =
        changes.iter().enumerate().map(|(at, change)| (change.id, at)).collect();
    let mut last_ms = i64::MAX;
    for record in records {
        let at_ms = record.at_ms;
        match positions.entry(record.id) {
            Entry::Occupied(position) => {
                let change = &mut changes[*position.get()];
                change.device_count += record.device_count;
                change.devices.extend(record.devices);
                change.devices.truncate(DEVICES_SHOWN);
            }
            Entry::Vacant(_) if changes.len() >= limit && at_ms < last_ms => return at_ms + 1,
            Entry::Vacant(position) => {
                position.insert(changes.len());
                changes.push(record);
            }
        }
        last_ms = at_ms;
    }
    since_ms
}
