//! Turns changes into one batch for sled: compresses and splits large values, and packs and unpacks blocks.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::block::{self, Block, Rows};
use super::heads::HeadChanges;
use super::{
    CHUNK_BYTES, CHUNKED, CHUNKED_DEFLATED, Change, DEFLATED, EngineError, SledState, block_key, chunk_count,
    chunk_key, cursor, deflate, head, run,
};

/// Instances up to this size are packed, and larger ones are compressed separately.
const SMALL_BYTES_MAX: usize = 512;
/// Number of rows that show whether a block is worth reading and compressing.
const SAMPLE_ROWS: usize = 4;

pub(super) struct BatchBuilder<'a> {
    state: &'a SledState,
    is_compact: bool,
    has_runs: bool,
    heads: HeadChanges,
    /// The changes of chunks and blocks.
    batch: sled::Batch,
}

#[derive(Default)]
struct BlockChanges<'a> {
    changes: Vec<Change<'a>>,
    /// True if the batch starts the next block.
    is_complete: bool,
}

impl<'a> BatchBuilder<'a> {
    pub(super) fn build(
        state: &'a SledState,
        changes: &mut dyn Iterator<Item = Change<'_>>,
    ) -> Result<sled::Batch, EngineError> {
        let is_compact = state.is_compact.load(Ordering::Acquire);
        let mut builder = BatchBuilder {
            state,
            is_compact,
            has_runs: state.has_runs.load(Ordering::Acquire),
            heads: HeadChanges::new(),
            batch: sled::Batch::default(),
        };
        let mut changes: Vec<_> = changes.collect();
        changes.sort_by_key(|change| run::prefix(change.key));
        for part in changes.chunk_by(|one, next| run::prefix(one.key) == run::prefix(next.key)) {
            builder.add(part)?;
        }
        Ok(builder.batch)
    }

    /// Adds all changes of one slot or shard, whose runs are then read only once.
    fn add(&mut self, changes: &[Change<'_>]) -> Result<(), EngineError> {
        let mut blocks: BTreeMap<Vec<u8>, BlockChanges<'_>> = BTreeMap::new();
        for &change in changes {
            let Some(key) = block::key_of(change.key) else {
                self.change(&change, false)?;
                continue;
            };
            if self.is_compact
                && change.value.is_some()
                && key == change.key
                && let Some(previous) = block::key_before(&key)
            {
                blocks.entry(previous).or_default().is_complete = true;
            }
            blocks.entry(key).or_default().changes.push(change);
        }
        for (key, changes) in blocks {
            self.change_block(&key, &changes)?;
        }
        self.state.write_heads(&std::mem::take(&mut self.heads), &mut self.batch)
    }

    /// A block is either packed or has separate rows. A change unpacks it, because evictions would otherwise compress it
    /// again for each instance.
    fn change_block(&mut self, key: &[u8], block: &BlockChanges<'_>) -> Result<(), EngineError> {
        if !self.has_separate_row(key, &block.changes)?
            && let Some(packed) = self.state.block(key)?
        {
            if !block.changes.is_empty() {
                self.batch.remove(block_key(key));
                for (last, row) in packed.rows.iter() {
                    let key = block::row_key(key, *last);
                    let head = self.head(&key, &packed.value(&key, row)?);
                    self.heads.insert(key, Some(head));
                }
            }
        } else if block.is_complete && self.pack(key, &block.changes)? {
            return Ok(());
        }
        block.changes.iter().try_for_each(|change| self.change(change, self.is_compact))
    }

    /// Returns true if the row at or before the first change shows that a block is not packed. That row is in the leaf that
    /// the change needs anyway.
    fn has_separate_row(&self, key: &[u8], changes: &[Change<'_>]) -> Result<bool, EngineError> {
        let Some(first) = changes.first() else { return Ok(false) };
        let row = last_byte(first.key).saturating_sub(u8::from(first.value.is_some())).max(last_byte(key));
        Ok(self.state.head(&block::row_key(key, row))?.is_some())
    }

    /// Replaces the rows of a block, including the changes, with their packed form. Returns false if that does not pay.
    fn pack(&mut self, key: &[u8], changes: &[Change<'_>]) -> Result<bool, EngineError> {
        let end = [block::last_key(key).as_slice(), &[0]].concat();
        let mut entries = cursor::merge(self.state.heads(key, &end, false), false);
        let first: Vec<_> = entries.by_ref().take(SAMPLE_ROWS).collect::<Result<_, _>>()?;
        let added = || changes.iter().filter_map(|change| Some((change.key, change.value?)));
        if added().any(|(_, value)| value.len() > SMALL_BYTES_MAX) {
            return Ok(false);
        }
        let more: Vec<_> =
            added().take(SAMPLE_ROWS - first.len()).map(|(key, value)| self.head(key, value)).collect();
        let sample: Vec<_> =
            first.iter().map(cursor::Entry::bytes).chain(more.iter().map(Vec::as_slice)).collect();
        let is_small = |head: &[u8]| head::has_value(head) && head.len() <= 1 + SMALL_BYTES_MAX;
        if !sample.iter().copied().all(is_small) || !block::may_fit(&sample) {
            return Ok(false);
        }
        let mut rows = Rows::new();
        for entry in first.into_iter().map(Ok).chain(entries) {
            let entry = entry?;
            if entry.key().len() != key.len() || !is_small(entry.bytes()) {
                return Ok(false);
            }
            rows.insert(last_byte(entry.key()), Bytes::copy_from_slice(entry.bytes()));
        }
        let stored: Vec<u8> = rows.keys().copied().collect();
        for Change { key, value, .. } in changes {
            match value {
                Some(value) => rows.insert(last_byte(key), self.head(key, value).into()),
                None => rows.remove(&last_byte(key)),
            };
        }
        let Some(packed) = Block::encode(rows, self.has_runs) else { return Ok(false) };
        self.heads.extend(stored.into_iter().map(|last| (block::row_key(key, last), None)));
        self.batch.insert(block_key(key), packed);
        Ok(true)
    }

    fn head(&self, key: &[u8], value: &[u8]) -> Vec<u8> {
        if self.has_runs { head::shortest(key, value) } else { head::whole(value) }
    }

    fn change(
        &mut self,
        &Change { key, value, new }: &Change<'_>,
        may_compress: bool,
    ) -> Result<(), EngineError> {
        if !new && self.state.has_chunks.load(Ordering::Acquire) {
            self.remove_chunks(key)?;
        }
        let head = value.map(|value| {
            let compressed =
                (may_compress && value.len() > SMALL_BYTES_MAX).then(|| deflate::compress_value(value));
            match compressed.flatten() {
                Some(bytes) if bytes.len() <= CHUNK_BYTES => [&[DEFLATED], bytes.as_slice()].concat(),
                Some(bytes) => self.add_chunks(key, CHUNKED_DEFLATED, &bytes),
                None if value.len() <= CHUNK_BYTES => self.head(key, value),
                None => self.add_chunks(key, CHUNKED, value),
            }
        });
        self.heads.insert(key.to_vec(), head);
        Ok(())
    }

    /// Returns the head that refers to the chunks.
    fn add_chunks(&mut self, key: &[u8], tag: u8, bytes: &[u8]) -> Vec<u8> {
        self.state.has_chunks.store(true, Ordering::Release);
        let mut count = 0_u32;
        for chunk in bytes.chunks(CHUNK_BYTES) {
            self.batch.insert(chunk_key(key, count), chunk);
            count += 1;
        }
        [&[tag], count.to_be_bytes().as_slice()].concat()
    }

    fn remove_chunks(&mut self, key: &[u8]) -> Result<(), EngineError> {
        if let Some(head) = self.state.head(key)?
            && let Some((&(CHUNKED | CHUNKED_DEFLATED), count)) = head.bytes().split_first()
        {
            for number in 0..chunk_count(count)? {
                self.batch.remove(chunk_key(key, number));
            }
        }
        Ok(())
    }
}

fn last_byte(key: &[u8]) -> u8 {
    key[key.len() - 1]
}
