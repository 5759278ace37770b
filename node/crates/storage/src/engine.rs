//! The interface that the store needs from its two engines. Only the submodules use the real engines directly.

#[cfg(any(test, debug_assertions))]
#[cfg_attr(not(debug_assertions), allow(unreachable_pub, reason = "only the simulation exports the disk"))]
pub(crate) mod double;
mod log;
mod state;

use std::error::Error;
use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

pub(crate) use log::RaftLog;
pub(crate) use state::{SledState, block, deflate, trimmed};

use crate::GroupId;

pub(crate) type EngineError = Box<dyn Error + Send + Sync>;

/// One write to the log of one group.
#[derive(Debug, Clone)]
pub(crate) enum LogWrite {
    /// Appends entries with consecutive indices. Existing entries with the index of the first one or a higher one are
    /// replaced.
    Append { group: GroupId, entries: Vec<(u64, Bytes)> },
    /// Sets a small value, which is also kept in memory.
    Put { group: GroupId, key: String, value: Bytes },
    /// Removes the entries before `first`. They may appear again after the next open.
    Compact { group: GroupId, first: u64 },
    /// Deletes the entries and values of the group. Later writes belong to a new group.
    Clean { group: GroupId },
}

/// The log of all groups. Calls come from several threads, `write` from one.
pub(crate) trait LogEngine: Send + Sync + 'static {
    /// Returns all groups that were ever written to.
    fn groups(&self) -> Vec<GroupId>;
    /// Returns the index of the first and the last entry.
    fn span(&self, group: GroupId) -> Option<(u64, u64)>;
    fn values(&self, group: GroupId) -> Vec<(String, Bytes)>;
    /// Writes everything or nothing, in order, and syncs before it returns. After an error either may be on disk.
    fn write(&self, writes: Vec<LogWrite>) -> Result<(), EngineError>;
    /// Reads the entries `from..to`, which must all exist. Returns fewer to stay within `bytes_max`, but at least one.
    fn read(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> Result<Vec<(u64, Bytes)>, EngineError>;
    /// Frees the space of compacted entries, unless that may copy more than `free_bytes`. Runs concurrently with `write`.
    fn reclaim(&self, free_bytes: u64) -> Result<(), EngineError>;
    /// Frees more than `reclaim`, by copying at most `free_bytes`. Must not run concurrently with `reclaim`.
    fn shrink(&self, _free_bytes: u64) -> Result<(), EngineError> {
        Ok(())
    }
}

/// One change of the state.
#[derive(Clone, Copy)]
pub(crate) struct Change<'a> {
    pub(crate) key: &'a [u8],
    /// `None` deletes the key.
    pub(crate) value: Option<&'a Bytes>,
    /// True if the key does not exist in the engine yet.
    pub(crate) new: bool,
}

/// The form and the memory of the stored state.
#[derive(Debug, Clone, Copy, Default)]
pub struct StateStatus {
    /// True if records are written in their compact form.
    pub has_runs: bool,
    /// True if no record has an older form.
    pub is_converted: bool,
    /// Bytes of cached pages.
    pub cache_bytes: u64,
    /// Estimated bytes of the table of all pages.
    pub page_table_bytes: u64,
}

/// The ordered state of all groups.
pub(crate) trait StateEngine: Send + Sync + 'static {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError>;
    /// Like [`crate::ReadView::scan`], but may or may not show concurrent writes.
    fn scan(&self, from: &[u8], to: &[u8], reverse: bool, visit: Visit<'_>) -> Result<(), EngineError>;
    /// Writes everything or nothing; only durable after `sync`.
    fn write(&self, changes: &mut dyn Iterator<Item = Change<'_>>) -> Result<(), EngineError>;
    /// Like `scan` in ascending order, but may visit a packed block instead of its rows.
    fn scan_packed(&self, from: &[u8], to: &[u8], visit: VisitStored<'_>) -> Result<(), EngineError> {
        self.scan(from, to, false, &mut |key, value| visit(key, Stored::Value(value)))
    }
    /// Writes blocks of `scan_packed`, none of whose rows may exist.
    fn write_packed(&self, blocks: &[(Bytes, Bytes)]) -> Result<(), EngineError> {
        block::write_rows(self, blocks)
    }
    /// Allows further writes to compress instances. Reading them never depends on this.
    fn enable_compression(&self) {}
    /// Allows the forms of the feature `compact-records`, for new and existing records.
    fn enable_runs(&self) {}
    /// Takes one step of the background work, and writes only if the disk `has_space`. Returns true if the next step should
    /// follow soon. Runs concurrently with `write`.
    fn maintain(&self, _has_space: bool) -> Result<bool, EngineError> {
        Ok(false)
    }
    fn status(&self) -> StateStatus {
        StateStatus::default()
    }
    /// Returns when everything written before is on disk.
    fn sync(&self) -> Result<(), EngineError>;
    /// Returns the space of deleted keys to the file system, in short steps while `may_continue` returns true. Runs
    /// concurrently with `write`.
    fn shrink(&self, _may_continue: &dyn Fn() -> bool) -> Result<(), EngineError> {
        Ok(())
    }
    /// Returns the error, if one of the engine's background threads has failed.
    fn check(&self) -> Result<(), EngineError>;
}

pub(crate) type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;
pub(crate) type VisitStored<'a> = &'a mut dyn FnMut(&[u8], Stored<&[u8]>) -> ControlFlow<()>;

/// What is stored under a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stored<B> {
    Value(B),
    /// A packed [`block`] that starts at the key.
    Block(B),
}

/// Returns the error kind if an engine failed because of the operating system, not because of the directory's contents.
pub(crate) fn denied(error: &(dyn Error + 'static)) -> Option<ErrorKind> {
    let kind = state::io_kind(error).or_else(|| log::io_kind(error))?;
    let denied = [
        ErrorKind::PermissionDenied,
        ErrorKind::StorageFull,
        ErrorKind::QuotaExceeded,
        ErrorKind::ReadOnlyFilesystem,
        ErrorKind::OutOfMemory,
    ];
    denied.contains(&kind).then_some(kind)
}

/// Turns a panic of an engine into an error; raft-engine panics when a sync fails.
fn contain<T>(work: impl FnOnce() -> Result<T, EngineError>) -> Result<T, EngineError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        Err(format!("the engine panicked: {text}").into())
    })
}
