//! Hides the trees that are deleted but still stored (docs/decisions/0114).
//!
//! A view decides by the markers in its own state. [`MarkerFilter`] only spares it the lookups of absent markers, so
//! that a read in a shard without pending deletions costs one atomic load more.

use super::view::ViewError;
use banyan_model::key::Range;
use parking_lot::Mutex;
use std::{
    collections::HashSet,
    mem,
    sync::atomic::{AtomicBool, Ordering},
};
use tokio::sync::Notify;

/// A superset of the markers in all views of a shard: a marker is added before its commit, and removed after the commit
/// that deletes it.
#[derive(Default)]
pub(crate) struct MarkerFilter {
    is_empty: AtomicBool,
    state: Mutex<State>,
    /// Notified when a new marker has become visible.
    pub(crate) started: Notify,
}

#[derive(Default)]
struct State {
    /// True if `markers` includes the stored ones.
    is_loaded: bool,
    markers: HashSet<Vec<u8>>,
    /// The markers that the current batch deletes.
    finished: HashSet<Vec<u8>>,
    /// True if the current batch writes a marker.
    has_written: bool,
}

impl MarkerFilter {
    /// Returns true if the shard is known to have no marker.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_empty.load(Ordering::Acquire)
    }

    /// Returns false if no view has this marker. `load` reads the stored markers from a live view.
    pub(super) fn may_have(
        &self,
        marker: &[u8],
        load: impl FnOnce(&mut HashSet<Vec<u8>>) -> Result<(), ViewError>,
    ) -> Result<bool, ViewError> {
        if self.is_empty() {
            return Ok(false);
        }
        self.change(|state| {
            if !state.is_loaded {
                load(&mut state.markers)?;
                state.is_loaded = true;
            }
            Ok(state.markers.contains(marker))
        })
    }

    /// Records that the current batch writes or deletes a marker.
    pub(super) fn stage(&self, marker: &[u8], exists: bool) {
        self.change(|state| {
            if exists {
                state.markers.insert(marker.to_vec());
                state.finished.remove(marker);
                state.has_written = true;
            } else {
                state.finished.insert(marker.to_vec());
            }
        });
    }

    /// Records that the current batch is visible.
    pub(super) fn open(&self) {
        self.change(|state| {
            for marker in state.finished.drain() {
                state.markers.remove(&marker);
            }
            if mem::take(&mut state.has_written) {
                self.started.notify_one();
            }
        });
    }

    pub(super) fn clear(&self) {
        self.change(mem::take);
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        self.is_empty.store(state.is_loaded && state.markers.is_empty(), Ordering::Release);
        result
    }
}

/// Receives the key of a record, and returns true if the scan must stop before that record.
pub(super) type StopsAt<'a> = dyn FnMut(&[u8]) -> bool + 'a;

/// Scans the parts of a range between the deleted trees. Skipping a tree costs one seek, whatever its size.
pub(super) fn scan_visible(
    range: &Range,
    reverse: bool,
    hidden_range: impl Fn(&[u8]) -> Result<Option<Range>, ViewError>,
    mut scan: impl FnMut(&Range, &mut StopsAt<'_>) -> Result<(), ViewError>,
) -> Result<(), ViewError> {
    let mut rest = None;
    loop {
        let mut hidden = Ok(None);
        scan(rest.as_ref().unwrap_or(range), &mut |key| {
            hidden = hidden_range(key);
            !matches!(hidden, Ok(None))
        })?;
        let Some(hidden) = hidden? else { return Ok(()) };
        rest = Some(if reverse {
            Range { to: hidden.from, ..range.clone() }
        } else {
            Range { from: hidden.to, ..range.clone() }
        });
    }
}

#[cfg(test)]
mod tests;
