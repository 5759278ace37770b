//! Positions in the stream of messages.
//!
//! Each shard counts its own orders. A split or a merge gives a slot to another shard, whose orders continue above those
//! of the previous one. A position therefore assigns an order to ranges of slots, not to shards, and stays valid forever.

use banyan_model::path::Slot;
use banyan_proto::v1;

/// A range of slots, including both ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Slots {
    /// The lowest slot.
    pub first: Slot,
    /// The highest slot.
    pub last: Slot,
}

impl Slots {
    /// All slots.
    pub const ALL: Slots = Slots { first: Slot(0), last: Slot(u64::MAX) };

    /// Returns the range of one slot.
    pub fn only(slot: Slot) -> Slots {
        Slots { first: slot, last: slot }
    }

    /// Returns true if the slot is in the range.
    pub fn contains(self, slot: Slot) -> bool {
        self.first <= slot && slot <= self.last
    }

    /// Returns the slots that are in both ranges.
    pub fn overlap(self, other: Slots) -> Option<Slots> {
        let both = Slots { first: self.first.max(other.first), last: self.last.min(other.last) };
        (both.first <= both.last).then_some(both)
    }
}

/// An order for every slot; by default 0.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Position {
    /// The last slot and the order of consecutive ranges from slot 0. The slots above the last range have the order 0.
    pieces: Vec<(Slot, u64)>,
}

impl Position {
    /// Returns the order of a slot.
    pub fn at(&self, slot: Slot) -> u64 {
        let index = self.pieces.partition_point(|(last, _)| *last < slot);
        self.pieces.get(index).map_or(0, |(_, order)| *order)
    }

    /// Returns true if every slot has the order 0.
    pub fn is_zero(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Divides a range into the parts that have one order.
    pub fn pieces(&self, slots: Slots) -> impl Iterator<Item = (Slots, u64)> {
        let index = self.pieces.partition_point(|(last, _)| *last < slots.first);
        let mut ends = self.pieces[index..].iter().copied();
        let mut next = Some(slots.first);
        std::iter::from_fn(move || {
            let first = next?;
            let (last, order) = ends.next().unwrap_or((slots.last, 0));
            next = (last < slots.last).then(|| Slot(last.0 + 1));
            Some((Slots { first, last: last.min(slots.last) }, order))
        })
    }

    /// Changes the orders of a range.
    pub fn update(&mut self, slots: Slots, change: impl Fn(u64) -> u64) {
        let below = slots.first.0.checked_sub(1).map(|last| Slots { last: Slot(last), ..Slots::ALL });
        let above = slots.last.0.checked_add(1).map(|first| Slots { first: Slot(first), ..Slots::ALL });
        let unchanged = |slots: Option<Slots>| slots.into_iter().flat_map(|slots| self.pieces(slots));
        let changed = self.pieces(slots).map(|(slots, order)| (slots, change(order)));
        *self = unchanged(below).chain(changed).chain(unchanged(above)).collect();
    }

    /// Raises each order to at least that of `other`.
    pub fn raise(&mut self, other: &Position) {
        let higher =
            |(slots, order): (Slots, u64)| other.pieces(slots).map(move |(part, of)| (part, of.max(order)));
        *self = self.pieces(Slots::ALL).flat_map(higher).collect();
    }
}

/// Collects ranges that are in ascending order and do not overlap. The slots between them get the order 0.
impl FromIterator<(Slots, u64)> for Position {
    fn from_iter<I: IntoIterator<Item = (Slots, u64)>>(ranges: I) -> Position {
        let mut pieces: Vec<(Slot, u64)> = Vec::new();
        for (slots, order) in ranges {
            let before = slots.first.0.checked_sub(1).map(Slot);
            let hole = before.filter(|before| pieces.last().is_none_or(|(last, _)| last < before));
            for (last, order) in hole.map(|last| (last, 0)).into_iter().chain([(slots.last, order)]) {
                pieces.pop_if(|(_, previous)| *previous == order);
                pieces.push((last, order));
            }
        }
        pieces.pop_if(|(_, order)| *order == 0);
        pieces.shrink_to_fit();
        Position { pieces }
    }
}

impl From<&Position> for v1::TopicPosition {
    fn from(position: &Position) -> v1::TopicPosition {
        let (last_slots, orders) = position.pieces.iter().map(|(last, order)| (last.0, *order)).unzip();
        v1::TopicPosition { last_slots, orders }
    }
}

impl From<Option<&v1::TopicPosition>> for Position {
    fn from(position: Option<&v1::TopicPosition>) -> Position {
        let Some(v1::TopicPosition { last_slots, orders }) = position else { return Position::default() };
        let mut pieces: Vec<_> = last_slots.iter().copied().map(Slot).zip(orders.iter().copied()).collect();
        // A malformed position must not break the binary searches.
        pieces.dedup_by(|next, previous| next.0 <= previous.0);
        Position { pieces }
    }
}

impl From<Slots> for v1::SlotRange {
    fn from(slots: Slots) -> v1::SlotRange {
        v1::SlotRange { first: slots.first.0, last: slots.last.0 }
    }
}

impl From<Option<v1::SlotRange>> for Slots {
    fn from(range: Option<v1::SlotRange>) -> Slots {
        let v1::SlotRange { first, last } = range.unwrap_or_default();
        Slots { first: Slot(first), last: Slot(last.max(first)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SLOTS: [u64; 7] = [0, 1, 2, 3, 4, u64::MAX - 1, u64::MAX];

    fn changes() -> impl Strategy<Value = Vec<(usize, usize, u64)>> {
        prop::collection::vec((0..SLOTS.len(), 0..SLOTS.len(), 0..3_u64), 0..6)
    }

    fn built(changes: Vec<(usize, usize, u64)>) -> (Position, [u64; SLOTS.len()]) {
        let mut position = Position::default();
        let mut expected = [0; SLOTS.len()];
        for (one, other, order) in changes {
            let (first, last) = (one.min(other), one.max(other));
            position.update(Slots { first: Slot(SLOTS[first]), last: Slot(SLOTS[last]) }, |_| order);
            expected[first..=last].fill(order);
        }
        (position, expected)
    }

    proptest! {
        #[test]
        fn a_position_behaves_like_an_array_of_orders(one in changes(), other in changes()) {
            let (mut position, expected) = built(one);
            prop_assert_eq!(SLOTS.map(|slot| position.at(Slot(slot))), expected);
            prop_assert_eq!(&Position::from(Some(&(&position).into())), &position);
            let (other, others) = built(other);
            position.raise(&other);
            for (index, slot) in SLOTS.into_iter().enumerate() {
                prop_assert_eq!(position.at(Slot(slot)), expected[index].max(others[index]));
            }
        }
    }
}
