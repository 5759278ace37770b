//! Reads values in all their stored forms.
//!
//! A batch can move rows that no overlay hides from a reader, between runs and blocks. A reader therefore checks that none was
//! written while it fetched a row, and otherwise fetches the row again. It never makes the writer wait.

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::block::{self, Block};
use super::cursor::{self, Entry};
use super::{
    CHUNKED, CHUNKED_DEFLATED, DEFLATED, EngineError, SledState, Stored, VisitStored, block_key, chunk_count,
    chunk_key, deflate, head,
};

/// Number of attempts to read the chunks of a value that is being replaced concurrently.
const READ_ATTEMPTS: u32 = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ScanMode {
    Forward,
    Reverse,
    /// Forward, without unpacking the blocks that are wholly in the range. Only this mode visits a [`Stored::Block`].
    Packed,
}

/// Counts the batches.
pub(super) struct Moves {
    /// Odd while a batch is being written.
    version: AtomicU64,
    writing: Mutex<()>,
}

impl Default for Moves {
    /// The versions of two states in one process never coincide, so a version also identifies its state.
    fn default() -> Moves {
        static FIRST_VERSION: AtomicU64 = AtomicU64::new(0);
        Moves {
            version: FIRST_VERSION.fetch_add(1 << 44, Ordering::Relaxed).into(),
            writing: Mutex::default(),
        }
    }
}

impl Moves {
    pub(super) fn begin(&self) -> Move<'_> {
        let _writing = self.writing.lock();
        self.version.fetch_add(1, Ordering::SeqCst);
        Move { version: &self.version, _writing }
    }

    /// Returns the version once no batch is being written.
    pub(super) fn settled(&self) -> u64 {
        let version = self.version.load(Ordering::SeqCst);
        if version.is_multiple_of(2) {
            return version;
        }
        let _writing = self.writing.lock();
        self.version.load(Ordering::SeqCst)
    }

    fn is_at(&self, version: u64) -> bool {
        self.version.load(Ordering::SeqCst) == version
    }
}

/// Exists while a batch is being written.
pub(super) struct Move<'a> {
    version: &'a AtomicU64,
    _writing: MutexGuard<'a, ()>,
}

impl Drop for Move<'_> {
    fn drop(&mut self) {
        self.version.fetch_add(1, Ordering::SeqCst);
    }
}

impl SledState {
    pub(super) fn read(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        loop {
            let version = self.moves.settled();
            if let Some(head) = self.head(key)? {
                return self.value(key, head.bytes()).map(Some);
            }
            if let Some(block) = block::key_of(key).map(|block| self.block(&block)).transpose()?.flatten()
                && let Some(row) = key.last().and_then(|last| block.rows.get(last))
            {
                return Ok(Some(block.value(key, row)?.into_owned().into()));
            }
            if self.moves.is_at(version) {
                return Ok(None);
            }
        }
    }

    /// Returns a block, if it is packed.
    pub(super) fn block(&self, key: &[u8]) -> Result<Option<Block>, EngineError> {
        let key = block_key(key);
        self.db.first_in(&key, &key)?.map(|(_, stored, _)| Block::decode(&stored)).transpose()
    }

    pub(super) fn read_range(
        &self,
        from: &[u8],
        to: &[u8],
        mode: ScanMode,
        visit: VisitStored<'_>,
    ) -> Result<(), EngineError> {
        let (mut from, mut to) = (Cow::Borrowed(from), Cow::Borrowed(to));
        while from < to {
            match self.read_until_moved(&from, &to, mode, visit)? {
                ControlFlow::Break(()) => break,
                ControlFlow::Continue(None) => {}
                ControlFlow::Continue(Some(done)) if mode == ScanMode::Reverse => to = done.into(),
                ControlFlow::Continue(Some(done)) => from = [done.as_slice(), &[0]].concat().into(),
            }
        }
        Ok(())
    }

    /// Visits a range. If rows are moved meanwhile, returns the last key that is done.
    fn read_until_moved(
        &self,
        from: &[u8],
        to: &[u8],
        mode: ScanMode,
        visit: VisitStored<'_>,
    ) -> Result<ControlFlow<(), Option<Vec<u8>>>, EngineError> {
        let version = self.moves.settled();
        let reverse = mode == ScanMode::Reverse;
        let mut cursors = self.heads(from, to, reverse);
        if block::may_have_instances(from, to) {
            let first = block::instance_key(from).and_then(block::key_of);
            let blocks = self.db.range(block_key(first.as_deref().unwrap_or(from))..block_key(to));
            cursors.push(cursor::rows(blocks, reverse, Entry::Block));
        }
        let mut entries = cursor::merge(cursors, reverse);
        let mut done: Option<Entry> = None;
        loop {
            let next = entries.next().transpose()?;
            if !self.moves.is_at(version) {
                return Ok(ControlFlow::Continue(done.map(|entry| match entry {
                    Entry::Block(..) if !reverse => block::last_key(entry.key()),
                    _ => entry.key().to_vec(),
                })));
            }
            let Some(entry) = next else { return Ok(ControlFlow::Break(())) };
            let key = entry.key();
            let stored = entry.bytes();
            let flow = match entry {
                Entry::Block(..)
                    if mode == ScanMode::Packed && from <= key && *block::last_key(key) < *to =>
                {
                    visit(key, Stored::Block(stored))
                }
                Entry::Block(..) => visit_block(key, &Block::decode(stored)?, from..to, reverse, visit)?,
                _ if head::has_value(stored) => visit(key, Stored::Value(&head::value(key, stored)?)),
                _ => self
                    .scanned(key, stored)?
                    .map_or(ControlFlow::Continue(()), |value| visit(key, Stored::Value(&value))),
            };
            if flow.is_break() {
                return Ok(ControlFlow::Break(()));
            }
            done = Some(entry);
        }
    }

    /// Returns the value that a head stands for.
    fn value(&self, key: &[u8], head: &[u8]) -> Result<Bytes, EngineError> {
        match head.split_first() {
            Some((&DEFLATED, compressed)) => Ok(deflate::decompress(compressed)?.into()),
            Some((&tag @ (CHUNKED | CHUNKED_DEFLATED), count)) => {
                let mut value = Vec::new();
                for number in 0..chunk_count(count)? {
                    let chunk = self.db.get(chunk_key(key, number))?;
                    value.extend_from_slice(&chunk.ok_or("a chunk of a value is missing")?);
                }
                Ok(if tag == CHUNKED { value } else { deflate::decompress(&value)? }.into())
            }
            _ => Ok(head::value(key, head)?.into_owned().into()),
        }
    }

    /// Returns the value of a row found by a scan; `None` if the row was deleted meanwhile. The writer may replace the
    /// chunks while they are being read, so a failed read is retried from the row.
    fn scanned(&self, key: &[u8], head: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let mut read = self.value(key, head).map(Some);
        for _ in 0..READ_ATTEMPTS {
            if read.is_ok() {
                break;
            }
            read = self.read(key);
        }
        read
    }
}

fn visit_block(
    first_key: &[u8],
    block: &Block,
    range: std::ops::Range<&[u8]>,
    reverse: bool,
    visit: VisitStored<'_>,
) -> Result<ControlFlow<()>, EngineError> {
    let mut key = first_key.to_vec();
    let mut rows = block.rows.iter();
    while let Some((last, row)) = if reverse { rows.next_back() } else { rows.next() } {
        key[first_key.len() - 1] = *last;
        if range.contains(&key.as_slice()) && visit(&key, Stored::Value(&block.value(&key, row)?)).is_break()
        {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}
