//! Both engines in memory, on a disk that loses unsynced data when its power is cut.
//!
//! The test double behaves like the real engines: a write interrupted by the power cut may or may not survive; any
//! prefix of the unsynced state batches may survive; compacted entries may reappear. It also has the same requirements:
//! an append must neither leave a gap nor start before the first entry that was not compacted.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Change, EngineError, LogEngine, LogWrite, StateEngine, Visit};
use crate::GroupId;

/// The disk; clones share it.
#[derive(Clone)]
pub struct SimulatedDisk(Arc<Mutex<Inner>>);

struct Inner {
    logs: BTreeMap<GroupId, Log>,
    state: Rows,
    synced: Rows,
    unsynced: Vec<Vec<(Vec<u8>, Option<Bytes>)>>,
    /// Number of writes and syncs until the power fails.
    fuse: Option<u64>,
    dead: bool,
    /// Number of writes and syncs so far.
    calls: u64,
    rng: StdRng,
}

type Rows = BTreeMap<Vec<u8>, Bytes>;

#[derive(Default)]
struct Log {
    /// Includes compacted entries until others are appended in their place.
    entries: BTreeMap<u64, Bytes>,
    first: u64,
    values: BTreeMap<String, Bytes>,
}

impl Log {
    fn span(&self) -> Option<(u64, u64)> {
        let mut indices = self.entries.range(self.first..).map(|(index, _)| *index);
        let first = indices.next()?;
        Some((first, indices.next_back().unwrap_or(first)))
    }

    fn apply(&mut self, write: LogWrite) {
        match write {
            LogWrite::Append { entries, .. } => {
                let from = entries[0].0;
                if let Some((first, last)) = self.span() {
                    assert!((first..=last + 1).contains(&from), "{from} appended to {first}..={last}");
                }
                self.entries.split_off(&from);
                if self.entries.last_key_value().is_some_and(|(last, _)| last + 1 != from) {
                    self.entries.clear();
                }
                self.first = self.first.min(from);
                self.entries.extend(entries);
            }
            LogWrite::Put { key, value, .. } => drop(self.values.insert(key, value)),
            LogWrite::Compact { first, .. } => self.first = self.first.max(first),
            LogWrite::Clean { .. } => *self = Log::default(),
        }
    }
}

impl Inner {
    /// Counts a write or sync. `Ok(false)`: the power fails during it, and it has no effect.
    fn call(&mut self) -> Result<bool, EngineError> {
        if self.dead {
            return Err("there is no power".into());
        }
        self.calls += 1;
        match &mut self.fuse {
            Some(0) => {
                self.dead = true;
                Ok(self.rng.random())
            }
            Some(left) => {
                *left -= 1;
                Ok(true)
            }
            None => Ok(true),
        }
    }

    fn result(&self) -> Result<(), EngineError> {
        if self.dead { Err("the power was cut".into()) } else { Ok(()) }
    }
}

impl SimulatedDisk {
    /// Creates an empty disk; `seed` determines what survives a cut.
    pub fn new(seed: u64) -> SimulatedDisk {
        SimulatedDisk(Arc::new(Mutex::new(Inner {
            logs: BTreeMap::new(),
            state: BTreeMap::new(),
            synced: BTreeMap::new(),
            unsynced: Vec::new(),
            fuse: None,
            dead: false,
            calls: 0,
            rng: StdRng::seed_from_u64(seed),
        })))
    }

    /// Cuts the power of this disk permanently, so that all calls through existing handles fail. Returns a disk with
    /// the surviving data.
    #[cfg(debug_assertions)]
    pub fn cut(&self) -> SimulatedDisk {
        self.reboot();
        let inner = &mut *self.0.lock();
        let survivor = Inner {
            logs: std::mem::take(&mut inner.logs),
            state: std::mem::take(&mut inner.state),
            synced: std::mem::take(&mut inner.synced),
            unsynced: Vec::new(),
            fuse: None,
            dead: false,
            calls: inner.calls,
            rng: StdRng::seed_from_u64(inner.rng.random()),
        };
        inner.dead = true;
        SimulatedDisk(Arc::new(Mutex::new(survivor)))
    }

    /// Returns true if nothing was ever stored on this disk.
    #[cfg(debug_assertions)]
    pub(crate) fn is_new(&self) -> bool {
        let inner = self.0.lock();
        inner.logs.is_empty() && inner.synced.is_empty()
    }

    /// Cuts the power, if it is still on, and restores it.
    pub(crate) fn reboot(&self) {
        let inner = &mut *self.0.lock();
        let survive = inner.rng.random_range(0..=inner.unsynced.len());
        for (key, value) in inner.unsynced.drain(..).take(survive).flatten() {
            match value {
                Some(value) => drop(inner.synced.insert(key, value)),
                None => drop(inner.synced.remove(&key)),
            }
        }
        inner.state = inner.synced.clone();
        for log in inner.logs.values_mut() {
            let lowest = log.entries.first_key_value().map_or(log.first, |(index, _)| *index);
            log.first = inner.rng.random_range(lowest.min(log.first)..=log.first);
        }
        (inner.fuse, inner.dead) = (None, false);
    }
}

#[cfg(test)]
impl SimulatedDisk {
    /// Cuts the power during the write or sync after the next `calls`.
    pub(crate) fn cut_after(&self, calls: u64) {
        self.0.lock().fuse = Some(calls);
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.0.lock().dead
    }

    pub(crate) fn calls(&self) -> u64 {
        self.0.lock().calls
    }

    /// Clears the disk, as if the directories of both engines were removed and re-created.
    pub(crate) fn wipe(&self) {
        let inner = &mut *self.0.lock();
        inner.logs.clear();
        inner.state.clear();
        inner.synced.clear();
        inner.unsynced.clear();
    }
}

impl LogEngine for SimulatedDisk {
    fn groups(&self) -> Vec<GroupId> {
        self.0.lock().logs.keys().copied().collect()
    }

    fn span(&self, group: GroupId) -> Option<(u64, u64)> {
        self.0.lock().logs.get(&group)?.span()
    }

    fn values(&self, group: GroupId) -> Vec<(String, Bytes)> {
        let inner = self.0.lock();
        let values = inner.logs.get(&group).into_iter().flat_map(|log| &log.values);
        values.map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    fn write(&self, writes: Vec<LogWrite>) -> Result<(), EngineError> {
        let mut inner = self.0.lock();
        if inner.call()? {
            for write in writes {
                let (LogWrite::Append { group, .. }
                | LogWrite::Put { group, .. }
                | LogWrite::Compact { group, .. }
                | LogWrite::Clean { group }) = &write;
                inner.logs.entry(*group).or_default().apply(write);
            }
        }
        inner.result()
    }

    fn read(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> Result<Vec<(u64, Bytes)>, EngineError> {
        let inner = self.0.lock();
        inner.result()?;
        let log = inner.logs.get(&group).ok_or("no such group")?;
        let mut bytes = 0;
        let mut read = Vec::new();
        for index in from..to {
            let entry = log.entries.get(&index).filter(|_| index >= log.first).ok_or("no such entry")?;
            bytes += entry.len();
            if bytes > bytes_max && !read.is_empty() {
                break;
            }
            read.push((index, entry.clone()));
        }
        Ok(read)
    }

    fn reclaim(&self, _: u64) -> Result<(), EngineError> {
        self.0.lock().result()
    }
}

impl StateEngine for SimulatedDisk {
    fn check(&self) -> Result<(), EngineError> {
        self.0.lock().result()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let inner = self.0.lock();
        inner.result()?;
        Ok(inner.state.get(key).cloned())
    }

    /// Reads row by row, so that a scan sees concurrent writes.
    fn scan(&self, from: &[u8], to: &[u8], reverse: bool, visit: Visit<'_>) -> Result<(), EngineError> {
        let mut from = Bound::Included(from.to_vec());
        let mut to = Bound::Excluded(to.to_vec());
        loop {
            let inner = self.0.lock();
            inner.result()?;
            let mut range = inner.state.range((from.clone(), to.clone()));
            let row = if reverse { range.next_back() } else { range.next() };
            let Some((key, value)) = row.map(|(key, value)| (key.clone(), value.clone())) else {
                return Ok(());
            };
            drop(inner);
            if visit(&key, &value).is_break() {
                return Ok(());
            }
            if reverse {
                to = Bound::Excluded(key);
            } else {
                // The next possible key, so that the range never starts after its end.
                from = Bound::Included([key.as_slice(), &[0]].concat());
            }
        }
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change<'_>>) -> Result<(), EngineError> {
        let mut inner = self.0.lock();
        if inner.call()? {
            let changes: Vec<_> =
                changes.map(|change| (change.key.to_vec(), change.value.cloned())).collect();
            for (key, value) in &changes {
                match value {
                    Some(value) => drop(inner.state.insert(key.clone(), value.clone())),
                    None => drop(inner.state.remove(key)),
                }
            }
            inner.unsynced.push(changes);
        }
        inner.result()
    }

    fn sync(&self) -> Result<(), EngineError> {
        let inner = &mut *self.0.lock();
        if inner.call()? {
            inner.synced = inner.state.clone();
            inner.unsynced.clear();
        }
        inner.result()
    }
}
