//! The possible readers of ranges of containers and applications, with which a query skips those of other customers
//! (docs/decisions/0142). A change to a resource drops the ranges whose permissions may depend on it.

use super::{
    cache_budget::CacheBudget,
    view::{model_bytes, slot_of},
};
use banyan_model::{
    Path,
    internal::{RangeKind, Readers, is_resource_key, resource_path},
    path::Slot,
    query::Position,
};
use std::{collections::BTreeMap, ops::Bound, sync::Arc};

/// Memory of a range in addition to its ends and its readers.
const ENTRY_BYTES: usize = 320;

/// A point in the order in which queries visit the resources of a kind. The slot can be one above the highest.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Rank {
    kind: RangeKind,
    slot: u128,
    segments: Vec<String>,
}

/// The resources of a kind after `start`, up to and including `end`.
pub(crate) struct ReaderRange {
    pub(crate) start: Rank,
    pub(crate) end: Rank,
    pub(crate) readers: Readers,
}

pub(super) struct ReaderCache {
    /// By their ends. They do not overlap.
    ranges: BTreeMap<Rank, Arc<ReaderRange>>,
    /// True from before the commit of a batch that changes resources until after it.
    pub(super) is_changing: bool,
    bytes: usize,
    budget: Arc<CacheBudget>,
}

impl Rank {
    pub(crate) fn of(kind: RangeKind, position: &Position) -> Rank {
        let segments = position.after.as_ref().map_or_else(Vec::new, |after| after.segments().to_vec());
        Rank { kind, slot: position.slot.0.into(), segments }
    }

    pub(crate) fn of_path(kind: RangeKind, path: &Path) -> Rank {
        Rank { kind, slot: path.slot().0.into(), segments: path.segments().to_vec() }
    }

    pub(crate) fn after_slot(kind: RangeKind, slot: Slot) -> Rank {
        Rank { kind, slot: u128::from(slot.0) + 1, segments: Vec::new() }
    }

    /// Returns the position after this point, unless it is beyond the slot `last`.
    pub(crate) fn position(&self, last: Slot) -> Option<Position> {
        let slot = u64::try_from(self.slot).ok().filter(|slot| *slot <= last.0)?;
        Some(if self.segments.is_empty() {
            Position::start(Slot(slot))
        } else {
            Position::after(Path::from_segments(self.segments.clone()), 0)
        })
    }
}

impl ReaderCache {
    pub(super) fn new(budget: &Arc<CacheBudget>) -> ReaderCache {
        ReaderCache { ranges: BTreeMap::new(), is_changing: false, bytes: 0, budget: Arc::clone(budget) }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the first range that ends after a point.
    pub(super) fn next(&self, after: &Rank) -> Option<&Arc<ReaderRange>> {
        self.ranges.range((Bound::Excluded(after), Bound::Unbounded)).next().map(|(_, range)| range)
    }

    /// Adds a range that a live view has read, unless a batch may be about to change it or another query was faster.
    pub(super) fn offer(&mut self, range: &Arc<ReaderRange>) {
        if !self.is_changing && self.next(&range.start).is_none_or(|next| next.start >= range.end) {
            self.bytes += size(range);
            self.budget.charge(size(range));
            self.ranges.insert(range.end.clone(), Arc::clone(range));
        }
    }

    /// Drops the ranges that depend on the record with this physical key.
    pub(super) fn forget(&mut self, key: &[u8]) {
        let Some(slot) = slot_of(key).filter(|_| is_resource_key(model_bytes(key))) else { return };
        self.is_changing = true;
        if self.ranges.is_empty() {
            return;
        }
        let path = resource_path(model_bytes(key)).unwrap_or_default();
        let Some(segments) = dependents(path.segments()) else { return };
        let rank = |kind| Rank { kind, slot: slot.0.into(), segments: segments.to_vec() };
        self.forget_below(&rank(RangeKind::Containers));
        if segments.len() <= 2 {
            self.forget_below(&rank(RangeKind::Applications));
        }
    }

    /// Drops the ranges that have paths at or below that of a point.
    fn forget_below(&mut self, first: &Rank) {
        let overlaps = |ReaderRange { start, .. }: &ReaderRange| {
            start < first
                || (start.kind, start.slot) == (first.kind, first.slot)
                    && start.segments.starts_with(&first.segments)
        };
        while let Some((end, _)) = self.ranges.range(first..).next().filter(|(_, range)| overlaps(range)) {
            let range = self.ranges.remove(&end.clone());
            self.release(range.as_deref().map_or(0, size));
        }
    }

    /// Evicts the highest ranges. Evicting the least recently used ones would leave nothing for a repeated scan that does
    /// not fit.
    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max
            && let Some((_, range)) = self.ranges.pop_last()
        {
            self.release(size(&range));
        }
    }

    fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.budget.release(bytes);
    }
}

impl Drop for ReaderCache {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

/// Returns the start of the paths of those containers in its slot whose governing right may depend on a resource.
fn dependents(resource: &[String]) -> Option<&[String]> {
    match resource {
        // Each new container changes its collection, whose accessRightID applies only to the collection.
        [_, _, .., name] if resource.len() % 2 == 1 && (name == "containers" || name == "subcontainers") => {
            None
        }
        [collection, ..] if collection == "applications" => Some(resource),
        // The containers of a managed device depend on its management objects too.
        _ => Some(&[]),
    }
}

fn size(ReaderRange { start, end, readers }: &ReaderRange) -> usize {
    let segments = [start, end, end].into_iter().flat_map(|rank| &rank.segments);
    ENTRY_BYTES
        + segments.map(|segment| size_of::<String>() + segment.len()).sum::<usize>()
        + readers.heap_bytes()
}
