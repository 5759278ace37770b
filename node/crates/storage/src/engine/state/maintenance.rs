//! Background work on sled's file: checkpoints, which bound what a restart reads, the verification of the pages that a
//! restart has therefore not read (docs/decisions/0121), and the compaction of old segments (docs/decisions/0130).

use std::ops::Range;

use super::{EngineError, SledState};

/// Bytes that sled writes between two checkpoints: at least this many, and this many for each fragment of a page. A
/// checkpoint takes 20 bytes for a fragment.
const CHECKPOINT_AFTER_BYTES_MIN: u64 = 24 << 20;
const CHECKPOINT_AFTER_BYTES_PER_FRAGMENT: u64 = 320;
/// Bytes that sled writes between two compactions, each of which moves less than a tenth of this.
const COMPACT_AFTER_BYTES: u64 = 64 << 20;
/// Bytes that are verified in one step. The steps are a second apart.
const VERIFY_STEP_BYTES: u64 = 4 << 20;

/// The progress of the background work.
pub(super) struct Maintenance {
    conversion: Vec<u8>,
    unverified_pages: Range<u64>,
    /// The positions in sled's log at the last checkpoint and compaction.
    checkpoint_lsn: i64,
    compaction_lsn: i64,
    unpublished: Option<sled::Checkpoint>,
}

impl Maintenance {
    /// sled writes a checkpoint whenever it opens its file.
    pub(super) fn new(db: &sled::Db) -> Maintenance {
        let pages = &db.context.pagecache;
        Maintenance {
            conversion: Vec::new(),
            unverified_pages: 0..pages.page_count(),
            checkpoint_lsn: pages.log.stable_offset(),
            compaction_lsn: pages.log.stable_offset(),
            unpublished: None,
        }
    }

    /// See [`StateEngine::maintain`](crate::engine::StateEngine::maintain).
    pub(super) fn step(&mut self, state: &SledState, has_space: bool) -> Result<bool, EngineError> {
        if has_space {
            if let Err(error) = self.checkpoint(&state.db) {
                tracing::warn!(%error, "failed to write a checkpoint of the state; the next start may take longer");
            }
            self.compact(&state.db)?;
            if state.convert(&mut self.conversion)? {
                return Ok(true);
            }
        }
        let mut bytes = 0;
        while bytes < VERIFY_STEP_BYTES
            && let Some(page) = self.unverified_pages.next()
        {
            bytes += state.db.context.pagecache.verify(page)?;
        }
        Ok(false)
    }

    fn compact(&mut self, db: &sled::Db) -> sled::Result<()> {
        let pages = &db.context.pagecache;
        let lsn = pages.log.stable_offset();
        if lsn.abs_diff(self.compaction_lsn) < COMPACT_AFTER_BYTES {
            return Ok(());
        }
        self.compaction_lsn = lsn;
        pages.compact()
    }

    fn checkpoint(&mut self, db: &sled::Db) -> sled::Result<()> {
        let pages = &db.context.pagecache;
        if let Some(checkpoint) = self.unpublished.take() {
            self.unpublished = pages.publish(checkpoint)?;
        }
        let lsn = pages.log.stable_offset();
        let interval =
            CHECKPOINT_AFTER_BYTES_MIN.max(CHECKPOINT_AFTER_BYTES_PER_FRAGMENT * pages.fragment_count());
        if self.unpublished.is_none() && lsn.abs_diff(self.checkpoint_lsn) >= interval {
            self.checkpoint_lsn = lsn;
            self.unpublished = Some(pages.checkpoint()?);
        }
        Ok(())
    }
}
