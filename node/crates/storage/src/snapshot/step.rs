//! Reads the next part of a range for a snapshot.
//!
//! The engine's rows come first, and then the overlay's changes of the same keys. A packed block can therefore be copied as
//! it is, even if the overlay has changed some of its rows.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::file::Record;
use crate::ReadView;
use crate::engine::{EngineError, StateEngine, Stored, block};

/// Limits for reading in one view, so that commits do not wait long.
const STEP_BYTES: usize = 256 << 10;
pub(super) const STEP_KEYS: usize = 512;

#[derive(Default)]
pub(super) struct Step {
    pub(super) records: Vec<Record>,
    /// The last key that the records cover; `None` if they cover the whole range.
    pub(super) last: Option<Vec<u8>>,
    bytes: usize,
}

impl Step {
    pub(super) fn read(
        view: &ReadView<'_>,
        engine: &dyn StateEngine,
        (from, to): (&[u8], &[u8]),
        keeps_blocks: bool,
    ) -> Result<Step, EngineError> {
        let (mut written, mut unwritten) = (Step::default(), Step::default());
        if from >= to {
            return Ok(written);
        }
        let _ = view
            .unwritten(from, to)
            .try_for_each(|(key, value)| unwritten.add(key, value.cloned().map(Stored::Value)));
        let end = unwritten.next_key().unwrap_or_else(|| to.to_vec());
        let mut add = |key: &[u8], stored: Stored<&[u8]>| match stored {
            Stored::Value(_) if view.is_in_memory(key) => ControlFlow::Continue(()),
            Stored::Value(value) => written.add(key, Some(Stored::Value(Bytes::copy_from_slice(value)))),
            Stored::Block(packed) => written.add(key, Some(Stored::Block(Bytes::copy_from_slice(packed)))),
        };
        if keeps_blocks {
            engine.scan_packed(from, &end, &mut add)?;
        } else {
            engine.scan(from, &end, false, &mut |key, value| add(key, Stored::Value(value)))?;
        }
        let last = written.last.or(unwritten.last);
        let is_covered = |record: &Record| last.as_ref().is_none_or(|last| record.key <= *last);
        written.records.extend(unwritten.records.into_iter().take_while(is_covered));
        Ok(Step { last, ..written })
    }

    /// Returns the key at which the next step starts.
    pub(super) fn next_key(&self) -> Option<Vec<u8>> {
        self.last.as_deref().map(|last| [last, &[0]].concat())
    }

    fn add(&mut self, key: &[u8], value: Option<Stored<Bytes>>) -> ControlFlow<()> {
        let is_block = matches!(value, Some(Stored::Block(_)));
        self.bytes +=
            key.len() + value.as_ref().map_or(0, |(Stored::Value(bytes) | Stored::Block(bytes))| bytes.len());
        self.records.push(Record { key: Bytes::copy_from_slice(key), value });
        if self.bytes < STEP_BYTES && self.records.len() < STEP_KEYS {
            return ControlFlow::Continue(());
        }
        self.last = Some(if is_block { block::last_key(key) } else { key.to_vec() });
        ControlFlow::Break(())
    }
}
