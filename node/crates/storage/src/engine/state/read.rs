//! Reads values in all their stored forms.
//!
//! Packing and unpacking move rows that no overlay hides from a reader. A reader therefore checks that no such batch was
//! written while it fetched a row, and otherwise fetches the row again. It never makes the writer wait.

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use super::block::{self, Rows};
use super::{
    BLOCK, CHUNKED, CHUNKED_DEFLATED, DEFLATED, EngineError, SledState, Visit, WHOLE, block_key, chunk_count,
    chunk_key, deflate, head_key,
};

/// Number of attempts to read the chunks of a value that is being replaced concurrently.
const READ_ATTEMPTS: u32 = 8;

/// Counts the batches that move rows.
#[derive(Default)]
pub(super) struct Moves {
    /// Odd while such a batch is being written.
    version: AtomicU64,
    writing: Mutex<()>,
}

impl Moves {
    pub(super) fn during<T>(&self, write: impl FnOnce() -> T) -> T {
        let _writing = self.writing.lock();
        self.version.fetch_add(1, Ordering::SeqCst);
        let result = write();
        self.version.fetch_add(1, Ordering::SeqCst);
        result
    }

    /// Returns the version once no batch is being written.
    fn settled(&self) -> u64 {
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

impl SledState {
    pub(super) fn read(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let is_instance = block::instance_key(key).is_some();
        loop {
            let version = is_instance.then(|| self.moves.settled());
            let rows = match self.db.get(head_key(key))? {
                Some(head) => return self.value(key, &head).map(Some),
                None => block::key_of(key).map(|block| self.block(&block)).transpose()?.flatten(),
            };
            if version.is_none_or(|version| self.moves.is_at(version)) {
                // The value is copied, so that a cache does not keep the whole block in memory.
                return Ok(rows.and_then(|rows| Some(Bytes::copy_from_slice(rows.get(key.last()?)?))));
            }
        }
    }

    /// Returns the rows of a block, if it is packed.
    pub(super) fn block(&self, key: &[u8]) -> Result<Option<Rc<Rows>>, EngineError> {
        self.db.get(block_key(key))?.map(|packed| block::unpack(&packed)).transpose()
    }

    pub(super) fn read_range(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: Visit<'_>,
    ) -> Result<(), EngineError> {
        let (mut from, mut to) = (Cow::Borrowed(from), Cow::Borrowed(to));
        while from < to {
            match self.read_until_moved(&from, &to, reverse, visit)? {
                ControlFlow::Break(()) => break,
                ControlFlow::Continue(None) => {}
                ControlFlow::Continue(Some(done)) if reverse => to = done.into(),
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
        reverse: bool,
        visit: Visit<'_>,
    ) -> Result<ControlFlow<(), Option<Vec<u8>>>, EngineError> {
        let version = self.moves.settled();
        let step =
            |range: &mut sled::Iter| if reverse { range.next_back() } else { range.next() }.transpose();
        let mut heads = self.db.range(head_key(from)..head_key(to));
        let mut blocks = block::may_have_instances(from, to).then(|| {
            let first = block::instance_key(from).and_then(block::key_of);
            self.db.range(block_key(first.as_deref().unwrap_or(from))..block_key(to))
        });
        let mut next_head = step(&mut heads)?;
        let mut next_block = blocks.as_mut().map(step).transpose()?.flatten();
        let mut done: Option<sled::IVec> = None;
        loop {
            if !self.moves.is_at(version) {
                let end = |key: sled::IVec| {
                    if key[0] == BLOCK && !reverse { block::last_key(&key[1..]) } else { key[1..].to_vec() }
                };
                return Ok(ControlFlow::Continue(done.map(end)));
            }
            let is_block = next_block.as_ref().is_some_and(|(block, _)| {
                next_head.as_ref().is_none_or(|(head, _)| (block[1..] < head[1..]) != reverse)
            });
            let next = if is_block { next_block.take() } else { next_head.take() };
            let Some((stored_key, stored)) = next else {
                return Ok(ControlFlow::Break(()));
            };
            let key = &stored_key[1..];
            let flow = match stored.split_first() {
                _ if is_block => visit_block(key, &*block::unpack(&stored)?, from..to, reverse, visit),
                Some((&WHOLE, value)) => visit(key, value),
                _ => {
                    self.scanned(key, &stored)?.map_or(ControlFlow::Continue(()), |value| visit(key, &value))
                }
            };
            if flow.is_break() {
                return Ok(ControlFlow::Break(()));
            }
            match &mut blocks {
                Some(blocks) if is_block => next_block = step(blocks)?,
                _ => next_head = step(&mut heads)?,
            }
            done = Some(stored_key);
        }
    }

    /// Returns the value that the record under `0 | key` represents.
    fn value(&self, key: &[u8], head: &[u8]) -> Result<Bytes, EngineError> {
        match head.split_first() {
            Some((&WHOLE, value)) => Ok(Bytes::copy_from_slice(value)),
            Some((&DEFLATED, compressed)) => Ok(deflate::decompress(compressed)?.into()),
            Some((&tag @ (CHUNKED | CHUNKED_DEFLATED), count)) => {
                let mut value = Vec::new();
                for number in 0..chunk_count(count)? {
                    let chunk = self.db.get(chunk_key(key, number))?;
                    value.extend_from_slice(&chunk.ok_or("a chunk of a value is missing")?);
                }
                Ok(if tag == CHUNKED { value } else { deflate::decompress(&value)? }.into())
            }
            _ => Err("a value has an unknown tag byte".into()),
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
    block: &[u8],
    rows: &Rows,
    range: std::ops::Range<&[u8]>,
    reverse: bool,
    visit: Visit<'_>,
) -> ControlFlow<()> {
    let mut key = block.to_vec();
    let mut rows = rows.iter();
    while let Some((row, value)) = if reverse { rows.next_back() } else { rows.next() } {
        key[block.len() - 1] = *row;
        if range.contains(&key.as_slice()) {
            visit(&key, value)?;
        }
    }
    ControlFlow::Continue(())
}
