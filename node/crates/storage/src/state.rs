//! The state of one group.

mod overlay;
mod view;
mod writer;

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::snapshot::{self, Export};
use crate::store::StoreContext;
use crate::{Fatal, SnapshotError};
pub(crate) use overlay::{Capture, Overlay};
pub use view::ReadView;
#[cfg(debug_assertions)]
pub(crate) use writer::round;
pub(crate) use writer::{OverlayBudget, run};

/// Keys that one batch of [`GroupState::clear`] removes.
const CLEAR_BATCH_KEYS: usize = 1_000;

/// Keys from the first (inclusive) to the second (exclusive), ordered by their bytes.
pub type KeyRange = (Vec<u8>, Vec<u8>);

/// The state written by one group; cheap to clone. Keys of different groups must not overlap.
#[derive(Clone)]
pub struct GroupState {
    shared: Arc<StoreContext>,
    overlay: Arc<Overlay>,
}

/// Changes that become visible together and reach the disk together. A later change of a key replaces an earlier one.
#[derive(Debug, Default)]
pub struct Batch {
    changes: Vec<BatchChange>,
    is_background: bool,
}

/// Marks a batch as a step of long background work, whose changes reach the disk in smaller parts than usual.
pub fn mark_background(batch: &mut Batch) {
    batch.is_background = true;
}

/// Returns true if [`mark_background`] has marked a batch.
pub fn is_background(batch: &Batch) -> bool {
    batch.is_background
}

/// Returns the size of all keys and values that a group has committed in this process, which bounds its growth by commits.
pub fn committed_bytes(state: &GroupState) -> u64 {
    state.overlay.committed_bytes.load(std::sync::atomic::Ordering::Relaxed)
}

#[derive(Debug)]
struct BatchChange {
    key: Vec<u8>,
    value: Option<Bytes>,
    new: bool,
}

impl Batch {
    /// Sets `key`. `new` promises that the key does not exist, or is deleted earlier in this batch; if it is deleted
    /// again soon, neither change reaches the disk. If the promise is wrong, the old value stays on disk.
    pub fn put(&mut self, key: Vec<u8>, value: Bytes, new: bool) {
        self.changes.push(BatchChange { key, value: Some(value), new });
    }

    /// Deletes `key`; it need not exist.
    pub fn delete(&mut self, key: Vec<u8>) {
        self.changes.push(BatchChange { key, value: None, new: false });
    }

    /// Returns the number of changes in the batch.
    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// Returns true if the batch has no changes.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }
}

impl GroupState {
    pub(crate) fn new(shared: Arc<StoreContext>, overlay: Arc<Overlay>) -> GroupState {
        GroupState { shared, overlay }
    }

    /// Makes the whole batch visible atomically. It reaches the disk later ([`GroupState::make_durable`]).
    ///
    /// Blocks while a [`ReadView`] of this group exists, and while more than [`crate::Config::overlay_bytes_max`] bytes
    /// wait for the disk. Batches are never split, so the limit may be exceeded by one batch for each committing
    /// thread. If storage has failed or is closed, this does not wait for the disk.
    pub fn commit(&self, batch: Batch) {
        let budget = &self.shared.budget;
        budget.admit();
        let change = self.overlay.commit(batch);
        budget.changed(change);
    }

    /// Returns a view of the current state. The view blocks commits to this group: keep it short-lived, never hold it
    /// across an await, and never take a second view of the same group in the same thread.
    pub fn view(&self) -> ReadView<'_> {
        ReadView::new(&self.overlay, &*self.shared.state_engine, &self.shared.failure)
    }

    /// Returns when everything that any group committed before the call is on disk. Blocks for a write and a sync,
    /// which simultaneous calls share.
    ///
    /// # Errors
    /// [`Fatal`].
    pub fn make_durable(&self) -> Result<(), Fatal> {
        self.shared.make_durable()
    }

    /// Removes every key in `ranges`, a limited number at a time, so that memory is bounded and readers and other
    /// groups can continue. The changes are on disk when this returns; after a crash call it again. Blocks.
    ///
    /// # Errors
    /// [`Fatal`].
    pub fn clear(&self, ranges: &[KeyRange]) -> Result<(), Fatal> {
        for (from, to) in ranges {
            loop {
                let mut batch = Batch::default();
                self.view().scan(from, to, false, &mut |key, _| {
                    batch.delete(key.to_vec());
                    if batch.len() < CLEAR_BATCH_KEYS {
                        ControlFlow::Continue(())
                    } else {
                        ControlFlow::Break(())
                    }
                })?;
                if batch.is_empty() {
                    break;
                }
                self.commit(batch);
            }
        }
        self.make_durable()
    }

    /// Prepares a snapshot of `ranges`, which [`Export::write`] writes.
    pub fn export(&self, ranges: Vec<KeyRange>) -> Export {
        Export::new(self.clone(), ranges)
    }

    /// Replaces everything in `ranges` by the contents of `file`, which [`Export::write`] wrote for the same ranges.
    /// The result is on disk when this returns; after a crash the next open starts the import again. Nothing may be
    /// committed to this group meanwhile; views wait. The file is not needed afterwards.
    ///
    /// # Errors
    /// [`SnapshotError`]; unless it is `Fatal`, the state is unchanged.
    pub fn import(&self, ranges: Vec<KeyRange>, file: &Path) -> Result<(), SnapshotError> {
        snapshot::import(&self.shared, &self.overlay, ranges, file)
    }

    pub(crate) fn shared(&self) -> &StoreContext {
        &self.shared
    }

    pub(crate) fn overlay(&self) -> &Overlay {
        &self.overlay
    }
}
