//! Partitions the late instance index (`late`) by span length.

use crate::readings::MeasuredSpan;

/// A group of late instances. Group `n` contains the spans that are shorter than 2^n milliseconds and in no lower
/// group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LateGroup(u8);

/// A bit set of groups.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LateGroups(pub u64);

impl LateGroup {
    const LAST: u8 = 63;

    /// Returns the group of a span.
    pub fn of(span: MeasuredSpan) -> LateGroup {
        let bits = u64::BITS - span.length().leading_zeros();
        LateGroup(u8::try_from(bits).map_or(LateGroup::LAST, |bits| bits.min(LateGroup::LAST)))
    }

    /// Returns the group's number.
    pub fn number(self) -> u8 {
        self.0
    }

    /// Returns the maximum span length in this group.
    pub fn length_max(self) -> u64 {
        if self.0 == LateGroup::LAST { u64::MAX } else { (1 << self.0) - 1 }
    }
}

impl LateGroups {
    /// Adds a group.
    pub fn insert(&mut self, group: LateGroup) {
        self.0 |= 1 << group.0;
    }

    /// Returns true if the set contains the group.
    pub fn contains(self, group: LateGroup) -> bool {
        self.0 & 1 << group.0 != 0
    }

    /// Returns the groups in order of increasing span length.
    pub fn iter(self) -> impl Iterator<Item = LateGroup> {
        (0..=LateGroup::LAST).map(LateGroup).filter(move |group| self.contains(*group))
    }
}
