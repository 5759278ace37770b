//! The index of one group's log, and its recent entries in memory.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;

use super::LogBounds;
use crate::engine::{LogEngine, LogWrite};
use crate::{Fatal, GroupId};

/// Key of the last purged index, 8 bytes big-endian. The index is stored in addition to the compaction, which the
/// engine may forget when it is reopened.
const PURGED: &str = "/purged";
/// Key of the index after the last entry, 8 bytes big-endian, or [`NO_END`] if the log ends at the engine's last entry.
/// raft-engine cannot truncate: entries disappear only when others overwrite them, and until then this value hides
/// them.
const END: &str = "/end";
const NO_END: u64 = u64::MAX;

/// Memory that an entry needs in addition to its bytes.
const ENTRY_OVERHEAD: usize = 64;

/// The log of one group as its callers see it, including writes that are not on disk yet.
pub(super) struct Index {
    group: GroupId,
    purged: Option<u64>,
    /// The first entry ever, which need not be 0. Once entries are purged, `purged` determines the start of the log.
    first: Option<u64>,
    last: Option<u64>,
    /// Number of truncations.
    truncations: u64,
    /// The value of [`END`].
    end: Option<u64>,
    /// The highest entry that the engine may contain, including hidden ones.
    high: Option<u64>,
    values: HashMap<String, Bytes>,
    /// The most recent entries, contiguous; always includes the entries that are not on disk yet.
    recent: VecDeque<Recent>,
    appends: u64,
}

struct Recent {
    index: u64,
    entry: Bytes,
    /// The sequence number of the append that added this entry; never decreases along `recent`.
    append: u64,
}

/// The result of a lookup in memory.
pub(super) struct LogLookup {
    /// The start of the read, raised to the first entry if the log has never had an earlier one.
    pub(super) from: u64,
    /// Entries `from..disk_to` are on disk only.
    pub(super) disk_to: u64,
    /// Number of truncations at this time; a result with another number belongs to a different history.
    pub(super) truncations: u64,
    pub(super) recent: Vec<(u64, Bytes)>,
}

pub(super) fn cost(entry: &Bytes) -> usize {
    entry.len() + ENTRY_OVERHEAD
}

fn put(group: GroupId, key: &str, value: u64) -> LogWrite {
    LogWrite::Put { group, key: key.to_owned(), value: value.to_be_bytes().to_vec().into() }
}

impl Index {
    pub(super) fn empty(group: GroupId) -> Index {
        Index {
            group,
            purged: None,
            first: None,
            last: None,
            truncations: 0,
            end: None,
            high: None,
            values: HashMap::new(),
            recent: VecDeque::new(),
            appends: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.last.is_none() && self.values.is_empty()
    }

    /// Loads the data that the engine has for `group`; also returns the writes that are needed before anything else.
    pub(super) fn load(group: GroupId, engine: &dyn LogEngine) -> Result<(Index, Vec<LogWrite>), String> {
        let mut values: HashMap<String, Bytes> = engine.values(group).into_iter().collect();
        let mut number = |key: &str| match values.remove(key) {
            None => Ok(None),
            Some(bytes) => match <[u8; 8]>::try_from(bytes.as_ref()) {
                Ok(bytes) => Ok(Some(u64::from_be_bytes(bytes))),
                Err(_) => Err(format!("group {group}: {key} is not 8 bytes")),
            },
        };
        let purged = number(PURGED)?;
        let end = number(END)?.filter(|end| *end != NO_END);
        let mut index = Index { purged, last: purged, end, values, ..Index::empty(group) };
        let Some((first, last)) = engine.span(group) else {
            return Ok((index, Vec::new()));
        };
        index.high = Some(last);
        let mut writes = Vec::new();
        let start = purged.map_or(first, |purged| purged + 1);
        let stop = end.map_or(last + 1, |end| end.min(last + 1));
        if stop > start {
            if first > start {
                return Err(format!(
                    "group {group}: the log starts at entry {first}, but was purged only up to entry {}",
                    start - 1
                ));
            }
            index.first = Some(start);
            index.last = Some(stop - 1);
            if first < start {
                writes.push(LogWrite::Compact { group, first: start });
            }
        } else {
            // The log is empty, but old entries have reappeared in the engine, possibly not starting at the first one.
            writes.push(LogWrite::Compact { group, first: last + 1 });
        }
        Ok((index, writes))
    }

    pub(super) fn bounds(&self) -> LogBounds {
        LogBounds { purged: self.purged, last: self.last }
    }

    pub(super) fn value(&self, key: &str) -> Option<Bytes> {
        self.values.get(key).cloned()
    }

    /// Appends the entries and returns the writes. The number identifies this append for [`Index::evict`].
    pub(super) fn append(&mut self, entries: Vec<(u64, Bytes)>) -> Result<(u64, Vec<LogWrite>), Fatal> {
        let mut next = self.last.map(|last| last + 1);
        for (index, _) in &entries {
            if next.is_some_and(|next| next != *index) {
                let reason = format!("group {}: got entry {index}, expected {next:?}", self.group);
                return Err(Fatal::new("append to the log", reason));
            }
            next = Some(index + 1);
        }
        self.appends += 1;
        let Some((last, _)) = entries.last() else {
            return Ok((self.appends, Vec::new()));
        };
        if self.last.is_none() {
            self.first = entries.first().map(|(first, _)| *first);
        }
        self.last = Some(*last);
        self.high = self.high.max(Some(*last));
        let append = self.appends;
        self.recent.extend(entries.iter().map(|(index, entry)| Recent {
            index: *index,
            entry: entry.clone(),
            append,
        }));
        let mut writes = vec![LogWrite::Append { group: self.group, entries }];
        if self.end.take().is_some() {
            writes.push(put(self.group, END, NO_END));
        }
        Ok((append, writes))
    }

    /// Removes the entries after `index`; returns the bytes freed in memory.
    pub(super) fn truncate_after(&mut self, index: Option<u64>) -> Result<(usize, Vec<LogWrite>), Fatal> {
        if index < self.purged {
            let reason = format!(
                "group {}: cannot truncate after {index:?}, purged up to {:?}",
                self.group, self.purged
            );
            return Err(Fatal::new("truncate the log", reason));
        }
        if index >= self.last {
            return Ok((0, Vec::new()));
        }
        let mut freed = 0;
        while let Some(recent) = self.recent.pop_back_if(|recent| Some(recent.index) > index) {
            freed += cost(&recent.entry);
        }
        self.last = index;
        self.truncations += 1;
        let end = index.map_or(0, |index| index + 1);
        self.end = Some(end);
        let mut writes = vec![put(self.group, END, end)];
        if let Some(high) = self.high.filter(|_| index == self.purged) {
            // The log is empty and the next entry may have any index, but the engine allows no gap before it.
            writes.push(LogWrite::Compact { group: self.group, first: high + 1 });
        }
        Ok((freed, writes))
    }

    /// Removes the entries up to `up_to`; returns the bytes freed in memory.
    pub(super) fn purge(&mut self, up_to: u64) -> (usize, Vec<LogWrite>) {
        if self.purged >= Some(up_to) {
            return (0, Vec::new());
        }
        let mut freed = 0;
        while let Some(recent) = self.recent.pop_front_if(|recent| recent.index <= up_to) {
            freed += cost(&recent.entry);
        }
        self.purged = Some(up_to);
        self.last = self.last.max(Some(up_to));
        let group = self.group;
        let mut writes = vec![LogWrite::Compact { group, first: up_to + 1 }, put(group, PURGED, up_to)];
        if let Some(end) = self.end.as_mut().filter(|end| **end <= up_to) {
            // Hidden entries after the purged ones stay hidden.
            *end = up_to + 1;
            writes.push(put(group, END, *end));
        }
        (freed, writes)
    }

    /// Deletes everything; returns the bytes freed in memory. The next entry may have any index.
    pub(super) fn clean(&mut self) -> (usize, Vec<LogWrite>) {
        let freed = self.recent.iter().map(|recent| cost(&recent.entry)).sum();
        // The counters are preserved, because appends and reads in progress compare them.
        let truncations = self.truncations + 1;
        let appends = self.appends;
        *self = Index { truncations, appends, ..Index::empty(self.group) };
        (freed, vec![LogWrite::Clean { group: self.group }])
    }

    pub(super) fn put(&mut self, key: &str, value: Bytes) -> Vec<LogWrite> {
        self.values.insert(key.to_owned(), value.clone());
        vec![LogWrite::Put { group: self.group, key: key.to_owned(), value }]
    }

    /// Looks up `from..to`, limited to existing entries, in memory; `None` if there are none.
    pub(super) fn find(&self, from: u64, to: u64, bytes_max: usize) -> Option<LogLookup> {
        let to = to.min(self.last? + 1);
        let from =
            if self.purged.is_none() { self.first.map_or(from, |first| from.max(first)) } else { from };
        if from >= to || self.purged >= Some(from) {
            return None;
        }
        let start = self.recent.front().map_or(to, |recent| recent.index).min(to);
        if from < start {
            // Entries on disk are read first; a later lookup checks whether more entries fit.
            return Some(LogLookup {
                from,
                disk_to: start,
                truncations: self.truncations,
                recent: Vec::new(),
            });
        }
        let mut bytes = 0;
        let skip = usize::try_from(from - start).unwrap_or(usize::MAX);
        let mut recent = Vec::new();
        for entry in self.recent.iter().skip(skip) {
            bytes += entry.entry.len();
            if entry.index >= to || (bytes > bytes_max && !recent.is_empty()) {
                break;
            }
            recent.push((entry.index, entry.entry.clone()));
        }
        Some(LogLookup { from, disk_to: from, truncations: self.truncations, recent })
    }

    /// Drops the entries of appends up to `append`, which must be on disk, from memory; returns the freed bytes.
    pub(super) fn evict(&mut self, append: u64) -> usize {
        let mut freed = 0;
        while let Some(recent) = self.recent.pop_front_if(|recent| recent.append <= append) {
            freed += cost(&recent.entry);
        }
        freed
    }
}
