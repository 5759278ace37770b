//! Moves the plain rows of earlier releases into runs. Each step is one batch, so a crash leaves every row in one form.

use std::sync::atomic::Ordering;

use super::heads::HeadChanges;
use super::run::Lane;
use super::{CONVERTED, EngineError, SledState, WHOLE, head, head_key};

/// The size of a step, during whose batch all readers wait.
const STEP_BYTES: usize = 128 << 10;
/// No key from here on belongs in a run.
const END: &[u8] = &[2];

impl SledState {
    /// Converts the rows from `position` on, for one step. Returns true if more may remain.
    pub(super) fn convert(&self, position: &mut Vec<u8>) -> Result<bool, EngineError> {
        if !self.has_runs.load(Ordering::Acquire) || self.is_converted.load(Ordering::Acquire) {
            return Ok(false);
        }
        let _writer = self.writer.lock();
        let mut changes = HeadChanges::new();
        let mut bytes = 0;
        let mut is_complete = true;
        for row in self.db.range(head_key(position)..head_key(END)) {
            let (stored_key, stored) = row?;
            let key = &stored_key[1..];
            if bytes >= STEP_BYTES {
                *position = key.to_vec();
                is_complete = false;
                break;
            }
            bytes += key.len() + stored.len();
            if Lane::of(key).is_some() {
                let head = stored
                    .strip_prefix(&[WHOLE])
                    .map_or_else(|| stored.to_vec(), |value| head::shortest(key, value));
                changes.insert(key.to_vec(), Some(head));
            }
        }
        if !changes.is_empty() || is_complete {
            let mut batch = sled::Batch::default();
            if is_complete {
                batch.insert(&[CONVERTED], &[]);
            }
            self.write_heads(&changes, &mut batch)?;
            self.apply(batch)?;
            // An idle node has no round of the state writer that would do this.
            self.sync_blobs()?;
        }
        self.is_converted.store(is_complete, Ordering::Release);
        Ok(!is_complete)
    }
}
