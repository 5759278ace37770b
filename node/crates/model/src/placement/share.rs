//! Finds the slot at which to split a shard in half, by the amount of data or load in its slots.

use crate::path::Slot;
use std::sync::{Arc, OnceLock};

/// Number of histogram buckets.
const BUCKETS: usize = 1_024;

/// A histogram of a shard's slots. It has a fixed number of equal buckets, so its size is bounded.
#[derive(Clone, Debug)]
pub struct SlotHistogram {
    first: Slot,
    last: Slot,
    /// Shared between clones, so that inspecting an idle shard neither copies nor computes anything.
    counts: Arc<Counts>,
}

#[derive(Clone, Debug)]
struct Counts {
    parts: Vec<u64>,
    total: u64,
    middle: OnceLock<(Slot, u32)>,
}

impl SlotHistogram {
    /// Creates an empty histogram for a shard with these slots.
    pub fn new(first: Slot, last: Slot) -> SlotHistogram {
        let counts = Counts { parts: vec![0; BUCKETS], total: 0, middle: OnceLock::new() };
        SlotHistogram { first, last, counts: Arc::new(counts) }
    }

    /// Returns true if the histogram is for these slots.
    pub fn is_of(&self, first: Slot, last: Slot) -> bool {
        (self.first, self.last) == (first, last)
    }

    /// Adds an amount to a slot. Slots of other shards are ignored.
    pub fn add(&mut self, slot: Slot, amount: u64) {
        if self.first <= slot && slot <= self.last {
            let at = u128::from(slot.0 - self.first.0) * BUCKETS as u128 / self.width();
            let counts = self.counts_mut();
            counts.parts[usize::try_from(at).unwrap_or(BUCKETS).min(BUCKETS - 1)] += amount;
            counts.total += amount;
        }
    }

    /// Halves all counts, so that older values weigh less.
    pub fn fade(&mut self) {
        let counts = self.counts_mut();
        counts.parts.iter_mut().for_each(|part| *part /= 2);
        counts.total = counts.parts.iter().sum();
    }

    /// Returns the sum of all counts.
    pub fn total(&self) -> u64 {
        self.counts.total
    }

    /// Returns the slot that best divides the total into halves, and the percentage below it. If the shard has at least
    /// two slots, there are slots on both sides.
    pub fn middle(&self) -> (Slot, u32) {
        *self.counts.middle.get_or_init(|| self.find_middle())
    }

    fn counts_mut(&mut self) -> &mut Counts {
        let counts = Arc::make_mut(&mut self.counts);
        counts.middle.take();
        counts
    }

    fn find_middle(&self) -> (Slot, u32) {
        let total = u128::from(self.total());
        let mut below = 0;
        let mut best = None::<((u128, usize), usize, u128)>;
        for (at, part) in self.counts.parts.iter().enumerate().take(BUCKETS - 1) {
            below += u128::from(*part);
            let off = (2 * below).abs_diff(total);
            let cut = at + 1;
            let center = BUCKETS / 2;
            // Ties go to the split point nearest the middle of the slot range.
            let rank = (off, cut.abs_diff(center));
            if best.is_none_or(|(best_rank, ..)| rank < best_rank) {
                best = Some((rank, cut, below));
            }
        }
        let (_, cut, below) = best.unwrap_or(((0, 0), BUCKETS / 2, 0));
        let offset = (self.width() * cut as u128).div_ceil(BUCKETS as u128);
        let middle = self.first.0.saturating_add(u64::try_from(offset).unwrap_or(u64::MAX));
        let percent = (below * 100).checked_div(total).unwrap_or(50);
        (Slot(middle.min(self.last.0)), u32::try_from(percent).unwrap_or(100))
    }

    fn width(&self) -> u128 {
        u128::from(self.last.0 - self.first.0) + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_is_split_at_the_weighted_median() {
        let whole = || SlotHistogram::new(Slot(0), Slot(u64::MAX));
        assert_eq!(whole().middle(), (Slot(1 << 63), 50), "the histogram is empty");
        let mut heavy_end = whole();
        for slot in (0..100).map(|at| u64::MAX / 100 * at) {
            heavy_end.add(Slot(slot), if slot < u64::MAX / 2 { 1 } else { 3 });
        }
        let (middle, below) = heavy_end.middle();
        assert!((49..=51).contains(&below), "{below}");
        assert!(middle > Slot(u64::MAX / 100 * 65) && middle < Slot(u64::MAX / 100 * 69), "{middle:?}");
    }

    #[test]
    fn a_single_heavy_slot_is_reported_as_an_uneven_split() {
        let mut one = SlotHistogram::new(Slot(0), Slot(u64::MAX));
        assert_eq!(one.middle().1, 50);
        let before = one.clone();
        one.add(Slot(7), 1_000);
        assert_eq!((before.middle().1, one.middle().1), (50, 100));
    }

    #[test]
    fn a_small_range_is_split_with_slots_on_both_sides() {
        for (first, last) in [(4, 5), (4, 6), (0, 1_500), (u64::MAX - 1, u64::MAX)] {
            let mut share = SlotHistogram::new(Slot(first), Slot(last));
            share.add(Slot(first), 5);
            share.add(Slot(last), 5);
            let (Slot(middle), _) = share.middle();
            assert!(first < middle && middle <= last, "{first} to {last} at {middle}");
        }
    }
}
