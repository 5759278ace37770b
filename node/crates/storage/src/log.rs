//! The log of one group.

mod cache;
mod cores;
mod writer;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::engine::{LogEngine, LogWrite};
use crate::planted::{self, Bug};
use crate::store::StoreContext;
use crate::{Fatal, GroupId};
use cache::{Index, LogLookup};
pub use cores::CpuContention;
use writer::{Op, WriteCallback};

#[cfg(debug_assertions)]
pub(crate) use writer::LogWriter;
pub(crate) use writer::{LogQueue, run};

/// The log of one group; cheap to clone. The calls for one group take effect in the order in which they are made.
#[derive(Clone)]
pub struct GroupLog {
    shared: Arc<StoreContext>,
    group: Arc<GroupIndex>,
}

/// Number of attempts to read entries that may be removed meanwhile.
const READ_ATTEMPTS: u32 = 3;

/// The first and last index of a log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogBounds {
    /// The last purged entry; the log starts after it.
    pub purged: Option<u64>,
    /// The last entry, or `purged` if there is none after it.
    pub last: Option<u64>,
}

pub(crate) struct GroupIndex {
    id: GroupId,
    index: Mutex<Index>,
}

impl GroupIndex {
    /// Loads the group's log; also returns the engine writes that must be applied before the log is used.
    pub(crate) fn load(id: GroupId, engine: &dyn LogEngine) -> Result<(GroupIndex, Vec<LogWrite>), String> {
        let (index, writes) = Index::load(id, engine)?;
        Ok((GroupIndex { id, index: Mutex::new(index) }, writes))
    }

    /// Creates the index of a group that has no data in the engine.
    pub(crate) fn empty(id: GroupId) -> GroupIndex {
        GroupIndex { id, index: Mutex::new(Index::empty(id)) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.index.lock().is_empty()
    }

    pub(crate) fn value(&self, key: &str) -> Option<Bytes> {
        self.index.lock().value(&name(key))
    }

    /// Sets a metadata value and returns the engine writes that persist it.
    pub(crate) fn put(&self, key: &str, value: Bytes) -> Vec<LogWrite> {
        self.index.lock().put(&name(key), value)
    }
}

impl GroupLog {
    pub(crate) fn new(shared: Arc<StoreContext>, group: Arc<GroupIndex>) -> GroupLog {
        GroupLog { shared, group }
    }

    /// Returns the current bounds of the log, including writes that are not on disk yet.
    pub fn bounds(&self) -> LogBounds {
        self.group.index.lock().bounds()
    }

    /// Appends entries with consecutive indices. The first one must follow the last existing entry; in a log that has
    /// never had an entry it may have any index. The entries can be read when this returns. `callback` is called exactly
    /// once, when they are on disk or have failed, in the order of the appends of all groups. It runs on the log
    /// writer's thread and must not block.
    ///
    /// Blocks while more than [`crate::Config::log_queue_bytes_max`] bytes wait for the disk. If the append is
    /// rejected, because of a gap or because storage has failed, `callback` is called before this returns.
    pub fn append(
        &self,
        entries: Vec<(u64, Bytes)>,
        callback: impl FnOnce(Result<(), Fatal>) + Send + 'static,
    ) {
        let queue = &self.shared.log_queue;
        let bytes: usize = entries.iter().map(|(_, entry)| entry.len()).sum();
        let cost: usize = entries.iter().map(|(_, entry)| cache::cost(entry)).sum();
        if let Err(refused) = queue.admit() {
            return callback(Err(refused));
        }
        // The lock is held until the operation is queued, so that the queue has the order of the calls.
        let mut index = self.group.index.lock();
        let (append, writes) = match index.append(entries) {
            Ok(accepted) => accepted,
            Err(refused) => {
                drop(index);
                return callback(Err(refused));
            }
        };
        queue.cached.fetch_add(cost, Ordering::Relaxed);
        let append = Some((self.group.clone(), append, bytes));
        let mut callback: Option<WriteCallback> = Some(Box::new(callback));
        let early_callback = if planted::has(Bug::AcknowledgesBeforeFlush) { callback.take() } else { None };
        let pushed = queue.push(Op { writes, bytes: cost, append, callback });
        drop(index);
        if let Some(callback) = early_callback {
            callback(Ok(()));
        }
        if let Err((Some(callback), refused)) = pushed {
            callback(Err(refused));
        }
    }

    /// Removes all entries after `index`; `None` removes all. They are gone from the disk when this returns.
    ///
    /// # Errors
    /// [`Fatal`], also if the index was purged.
    pub async fn truncate_after(&self, index: Option<u64>) -> Result<(), Fatal> {
        self.wait(|log| {
            let (freed, writes) = log.truncate_after(index)?;
            Ok((freed, writes, 0))
        })
        .await
    }

    /// Removes all entries up to and including `up_to`. If that is beyond the last entry, the log continues after it.
    /// Does not wait for the disk; if the node crashes before, the entries appear again.
    ///
    /// Before the call, the state that includes these entries must be durable ([`crate::GroupState::make_durable`]).
    pub fn purge(&self, up_to: u64) {
        // On failure the entries stay, as they would after a crash.
        let _ = self.queue(
            |log| {
                let (freed, writes) = log.purge(up_to);
                Ok((freed, writes, 0))
            },
            None,
        );
    }

    /// Deletes everything in this log: entries, values and bounds. When this returns, the group is like a new one, also
    /// on disk.
    ///
    /// # Errors
    /// [`Fatal`].
    pub async fn clean(&self) -> Result<(), Fatal> {
        self.wait(|log| {
            let (freed, writes) = log.clean();
            Ok((freed, writes, 0))
        })
        .await
    }

    /// Stores a small value with the log, such as a vote or a pointer. It is ordered with the appends, on disk when
    /// this returns, and also kept in memory.
    ///
    /// # Errors
    /// [`Fatal`].
    pub async fn put_meta(&self, key: &'static str, value: Bytes) -> Result<(), Fatal> {
        self.wait(|log| {
            let bytes = key.len() + value.len();
            Ok((0, log.put(&name(key), value), bytes))
        })
        .await
    }

    /// Like [`GroupLog::put_meta`], for threads that may block.
    pub(crate) fn put_meta_blocking(&self, key: &str, value: Bytes) -> Result<(), Fatal> {
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let callback: WriteCallback = Box::new(move |written| {
            let _ = sender.send(written);
        });
        self.queue(|log| Ok((0, log.put(&name(key), value), 0)), Some(callback))?;
        receiver.recv().unwrap_or_else(|_| Err(gone()))
    }

    /// Returns the last value passed to [`GroupLog::put_meta`], from memory.
    pub fn get_meta(&self, key: &str) -> Option<Bytes> {
        self.group.index.lock().value(&name(key))
    }

    /// Returns the existing entries of `from..to`, in order and without gaps: at most `bytes_max` bytes, but at least
    /// the first entry if it exists. The result may be shorter at the boundary between disk and cache, and is empty if
    /// `from` is purged. If nothing was ever purged, indices before the first entry are skipped.
    ///
    /// # Errors
    /// [`Fatal`].
    pub fn read(&self, from: u64, to: u64, bytes_max: usize) -> Result<Vec<(u64, Bytes)>, Fatal> {
        self.shared.failure.check()?;
        let mut attempts = 0;
        loop {
            let lookup = self.group.index.lock().find(from, to, bytes_max);
            let Some(lookup) = lookup else {
                return Ok(Vec::new());
            };
            if lookup.disk_to == lookup.from {
                return Ok(lookup.recent);
            }
            // The disk is read without the lock, which would delay the group's appends. The entries may therefore be
            // purged or truncated before they are read; the next lookup in memory detects that.
            match self.shared.log_engine.read(self.group.id, lookup.from, lookup.disk_to, bytes_max) {
                Ok(entries) => return Ok(self.extend(entries, &lookup, to, bytes_max)),
                Err(_) if attempts < READ_ATTEMPTS => attempts += 1,
                Err(error) => return Err(self.shared.failure.record("read the log", error)),
            }
        }
    }

    /// Appends the cached entries to the entries read from disk, if the two are contiguous.
    fn extend(
        &self,
        mut entries: Vec<(u64, Bytes)>,
        lookup: &LogLookup,
        to: u64,
        bytes_max: usize,
    ) -> Vec<(u64, Bytes)> {
        self.shared.log_queue.counters().from_disk.fetch_add(entries.len() as u64, Ordering::Relaxed);
        if entries.last().is_some_and(|(last, _)| last + 1 == lookup.disk_to) && lookup.disk_to < to {
            let bytes: usize = entries.iter().map(|(_, entry)| entry.len()).sum();
            // A first entry may exceed the limit on its own; then nothing may follow, not even an empty entry.
            if let Some(bytes_left) = bytes_max.checked_sub(bytes) {
                entries.extend(self.recent_after(lookup, to, bytes_left));
            }
        }
        entries
    }

    /// Returns the entries in memory that follow those found on disk. Returns none if they were evicted from memory, do
    /// not fit, or belong to a different history after a truncation.
    fn recent_after(&self, before: &LogLookup, to: u64, bytes_max: usize) -> Vec<(u64, Bytes)> {
        let from = before.disk_to;
        let lookup = self.group.index.lock().find(from, to, bytes_max);
        let follows = |lookup: &LogLookup| lookup.disk_to == from && lookup.truncations == before.truncations;
        let recent = lookup.filter(follows).map(|lookup| lookup.recent).unwrap_or_default();
        match recent.first() {
            Some((_, entry)) if entry.len() <= bytes_max => recent,
            _ => Vec::new(),
        }
    }

    async fn wait(
        &self,
        change: impl FnOnce(&mut Index) -> Result<(usize, Vec<LogWrite>, usize), Fatal>,
    ) -> Result<(), Fatal> {
        let (sender, receiver) = oneshot::channel();
        let callback: WriteCallback = Box::new(move |written| {
            // The caller may have stopped waiting; the write happens anyway.
            let _ = sender.send(written);
        });
        self.queue(change, Some(callback))?;
        receiver.await.unwrap_or_else(|_| Err(gone()))
    }

    /// Changes the index in memory and queues the writes. `change` returns the bytes freed in memory, the writes, and
    /// the bytes added to the queue.
    fn queue(
        &self,
        change: impl FnOnce(&mut Index) -> Result<(usize, Vec<LogWrite>, usize), Fatal>,
        callback: Option<WriteCallback>,
    ) -> Result<(), Fatal> {
        let queue = &self.shared.log_queue;
        queue.admit()?;
        let mut index = self.group.index.lock();
        let (freed, writes, bytes) = change(&mut index)?;
        queue.cached.fetch_sub(freed, Ordering::Relaxed);
        // The error is returned to the caller, so `callback` need not be called.
        queue.push(Op { writes, bytes, append: None, callback }).map_err(|(_, refused)| refused)
    }
}

/// Like [`GroupLog::put_meta`], without waiting for the disk. No later change of the log is on disk before the value.
///
/// # Errors
/// [`Fatal`].
pub fn queue_meta(log: &GroupLog, key: &'static str, value: Bytes) -> Result<(), Fatal> {
    let bytes = key.len() + value.len();
    log.queue(|index| Ok((0, index.put(&name(key), value), bytes)), None)
}

/// Prefixes a caller's key. Internal keys start with a slash, so the two cannot collide.
fn name(key: &str) -> String {
    ["m/", key].concat()
}

fn gone() -> Fatal {
    Fatal::new("write the log", "the log writer has exited")
}
