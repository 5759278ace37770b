//! Summaries of ranges of containers, with which MQTT searches skip the topics that have no message for them
//! (docs/decisions/0129).
//!
//! Every new message changes the state of its container, and that change drops the summaries that include the container.
//! The ranges of the same [`Levels`] do not overlap, so a change needs two lookups.

use super::cache_budget::CacheBudget;
use banyan_broker::search::{Levels, RangeSummary};
use banyan_model::internal::state_depth;
use std::{
    collections::{BTreeMap, btree_map::Range},
    ops::Bound,
    sync::Arc,
};

/// Memory of a summary in addition to its two keys.
const ENTRY_BYTES: usize = 160;
/// Maximum number of ranges that a search skips while it has locked the cache.
const SKIPPED_MAX: usize = 2_048;

pub(super) struct SummaryCache {
    /// The summaries by their last key.
    ranges: BTreeMap<Levels, BTreeMap<Vec<u8>, RangeSummary>>,
    bytes: usize,
    budget: Arc<CacheBudget>,
}

impl SummaryCache {
    pub(super) fn new(budget: &Arc<CacheBudget>) -> SummaryCache {
        SummaryCache { ranges: BTreeMap::new(), bytes: 0, budget: Arc::clone(budget) }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// See [`banyan_broker::search::Summaries::skip`].
    pub(super) fn skip(
        &self,
        levels: Levels,
        after: &[u8],
        test: &dyn Fn(&RangeSummary) -> bool,
    ) -> Option<Vec<u8>> {
        let mut reached = after;
        for (last, summary) in self.ending_from(levels, Bound::Excluded(after)).take(SKIPPED_MAX) {
            if *summary.after > *reached || !test(summary) {
                break;
            }
            reached = last;
        }
        (reached != after).then(|| reached.to_vec())
    }

    /// Adds a summary in place of those that overlap it.
    pub(super) fn put(&mut self, levels: Levels, last: Vec<u8>, mut summary: RangeSummary) {
        while let Some((end, replaced)) = self.take(levels, Bound::Excluded(&summary.after), &last) {
            if end == last && replaced.after == summary.after {
                summary.has_retained = summary.has_retained.or(replaced.has_retained);
            }
        }
        let bytes = size(&last, &summary);
        self.bytes += bytes;
        self.budget.charge(bytes);
        self.ranges.entry(levels).or_default().insert(last, summary);
    }

    /// Drops the summaries that depend on a record, which is given by the model's part of its key.
    pub(super) fn forget(&mut self, key: &[u8]) {
        if self.bytes > 0
            && let Some(depth) = state_depth(key)
        {
            for levels in [Levels::All, Levels::Only(depth)] {
                self.take(levels, Bound::Included(key), key);
            }
        }
    }

    /// Evicts the highest ranges. Evicting the least recently used ones would leave nothing for a repeated scan that does
    /// not fit.
    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max
            && let Some((last, summary)) =
                self.ranges.values_mut().max_by_key(|ranges| ranges.len()).and_then(BTreeMap::pop_last)
        {
            self.release(size(&last, &summary));
        }
    }

    /// Removes the first summary whose range has a key between `from` and `last`.
    fn take(&mut self, levels: Levels, from: Bound<&[u8]>, last: &[u8]) -> Option<(Vec<u8>, RangeSummary)> {
        let end = self.ending_from(levels, from).next().filter(|(_, next)| *next.after < *last)?.0.clone();
        let summary = self.ranges.get_mut(&levels)?.remove(&end)?;
        self.release(size(&end, &summary));
        Some((end, summary))
    }

    fn ending_from(&self, levels: Levels, from: Bound<&[u8]>) -> Range<'_, Vec<u8>, RangeSummary> {
        let ranges = self.ranges.get(&levels);
        ranges.map(|ranges| ranges.range::<[u8], _>((from, Bound::Unbounded))).unwrap_or_default()
    }

    fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.budget.release(bytes);
    }
}

impl Drop for SummaryCache {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

fn size(last: &[u8], summary: &RangeSummary) -> usize {
    ENTRY_BYTES + last.len() + summary.after.len()
}

#[cfg(test)]
mod tests;
