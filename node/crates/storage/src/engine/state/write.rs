//! Turns changes into one batch for sled: compresses and splits large values, and packs and unpacks blocks.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::block::{self, Rows};
use super::{
    CHUNK_BYTES, CHUNKED, CHUNKED_DEFLATED, Change, DEFLATED, EngineError, SledState, WHOLE, block_key,
    chunk_count, chunk_key, deflate, head_key,
};

/// Instances up to this size are packed, and larger ones are compressed separately.
const SMALL_BYTES_MAX: usize = 512;
/// Number of rows that show whether a block is worth reading and compressing.
const SAMPLE_ROWS: usize = 4;

pub(super) struct BatchBuilder<'a> {
    state: &'a SledState,
    is_compact: bool,
    pub(super) batch: sled::Batch,
    /// True if the batch moves rows into or out of a block.
    pub(super) moves_rows: bool,
}

#[derive(Default)]
struct BlockChanges<'a> {
    changes: Vec<Change<'a>>,
    /// True if the batch starts the next block.
    is_complete: bool,
}

impl<'a> BatchBuilder<'a> {
    pub(super) fn new(
        state: &'a SledState,
        changes: &mut dyn Iterator<Item = Change<'_>>,
    ) -> Result<BatchBuilder<'a>, EngineError> {
        let is_compact = state.is_compact.load(Ordering::Acquire);
        let mut builder =
            BatchBuilder { state, is_compact, batch: sled::Batch::default(), moves_rows: false };
        let mut blocks: BTreeMap<Vec<u8>, BlockChanges<'_>> = BTreeMap::new();
        for change in changes {
            let Some(key) = block::key_of(change.key) else {
                builder.change(&change, false)?;
                continue;
            };
            if is_compact
                && change.value.is_some()
                && key == change.key
                && let Some(previous) = block::key_before(&key)
            {
                blocks.entry(previous).or_default().is_complete = true;
            }
            blocks.entry(key).or_default().changes.push(change);
        }
        for (key, changes) in blocks {
            builder.change_block(&key, &changes)?;
        }
        Ok(builder)
    }

    /// A block is either packed or has separate rows. A change unpacks it, because evictions would otherwise compress it
    /// again for each instance.
    fn change_block(&mut self, key: &[u8], block: &BlockChanges<'_>) -> Result<(), EngineError> {
        if let Some(rows) = self.state.block(key)? {
            if !block.changes.is_empty() {
                self.moves_rows = true;
                self.batch.remove(block_key(key));
                for (row, value) in rows.iter() {
                    self.batch
                        .insert(head_key(&block::row_key(key, *row)), [&[WHOLE], value.as_ref()].concat());
                }
            }
        } else if block.is_complete && self.pack(key, &block.changes)? {
            return Ok(());
        }
        block.changes.iter().try_for_each(|change| self.change(change, self.is_compact))
    }

    /// Replaces the rows of a block, including the changes, with their packed form. Returns false if that does not pay.
    fn pack(&mut self, key: &[u8], changes: &[Change<'_>]) -> Result<bool, EngineError> {
        let last_byte = |key: &[u8]| key[key.len() - 1];
        let mut heads = self.state.db.range(head_key(key)..=head_key(&block::last_key(key)));
        let first: Vec<_> = heads.by_ref().take(SAMPLE_ROWS).collect::<Result<_, _>>()?;
        let values = first.iter().filter_map(|(_, head)| head.get(1..));
        let values = values.chain(changes.iter().filter_map(|change| Some(change.value?.as_ref())));
        let sample: Vec<&[u8]> = values.take(SAMPLE_ROWS).collect();
        if sample.iter().any(|value| value.len() > SMALL_BYTES_MAX) || !block::may_fit(&sample) {
            return Ok(false);
        }
        let mut rows = Rows::new();
        let mut stored = Vec::new();
        for row in first.into_iter().map(Ok).chain(heads) {
            let (row_key, head) = row?;
            match head.split_first() {
                Some((&WHOLE, value)) if row_key.len() == 1 + key.len() => {
                    rows.insert(last_byte(&row_key), Bytes::copy_from_slice(value))
                }
                _ => return Ok(false),
            };
            stored.push(row_key);
        }
        for Change { key, value, .. } in changes {
            match value {
                Some(value) => rows.insert(last_byte(key), (*value).clone()),
                None => rows.remove(&last_byte(key)),
            };
        }
        let is_small = rows.values().all(|value| value.len() <= SMALL_BYTES_MAX);
        let Some(packed) = is_small.then(|| block::pack(&rows)).flatten() else { return Ok(false) };
        stored.into_iter().for_each(|row_key| self.batch.remove(row_key));
        self.batch.insert(block_key(key), packed);
        self.moves_rows = true;
        Ok(true)
    }

    fn change(
        &mut self,
        &Change { key, value, new }: &Change<'_>,
        may_compress: bool,
    ) -> Result<(), EngineError> {
        if !new && self.state.has_chunks.load(Ordering::Acquire) {
            self.remove_chunks(key)?;
        }
        let Some(value) = value else {
            self.batch.remove(head_key(key));
            return Ok(());
        };
        let compressed =
            (may_compress && value.len() > SMALL_BYTES_MAX).then(|| deflate::compress_value(value)).flatten();
        let (value, whole, chunked) = match &compressed {
            Some(compressed) => (compressed.as_slice(), DEFLATED, CHUNKED_DEFLATED),
            None => (value.as_ref(), WHOLE, CHUNKED),
        };
        if value.len() <= CHUNK_BYTES {
            self.batch.insert(head_key(key), [&[whole], value].concat());
            return Ok(());
        }
        self.state.has_chunks.store(true, Ordering::Release);
        let mut count = 0_u32;
        for chunk in value.chunks(CHUNK_BYTES) {
            self.batch.insert(chunk_key(key, count), chunk);
            count += 1;
        }
        self.batch.insert(head_key(key), [&[chunked], count.to_be_bytes().as_slice()].concat());
        Ok(())
    }

    fn remove_chunks(&mut self, key: &[u8]) -> Result<(), EngineError> {
        if let Some((&(CHUNKED | CHUNKED_DEFLATED), count)) =
            self.state.db.get(head_key(key))?.as_deref().and_then(<[u8]>::split_first)
        {
            for number in 0..chunk_count(count)? {
                self.batch.remove(chunk_key(key, number));
            }
        }
        Ok(())
    }
}
