//! Comparison of the members' clocks, which date the resources: a clock that is a day off dates them wrongly.
//!
//! The directory's leader asks every member for its replicas again and again, and the answers carry the time. What most
//! members say is taken to be right. The leader's own clock may be the one that is wrong.

use super::Directory;
use banyan_model::{Timestamp, placement::NodeId};
use std::{collections::BTreeMap, time::Duration};

/// Difference from which on a clock counts as wrong.
const WRONG_FROM: Duration = Duration::from_secs(1);

/// How far each member's clock is ahead of most others, in milliseconds; negative: behind them.
pub type ClockOffsets = BTreeMap<NodeId, i64>;

/// Returns how far the clock in an answer is ahead of this node's. Nobody knows when exactly between question and answer
/// it was read, so a slow answer is no difference.
pub(super) fn ahead_of_mine(sent_at: Timestamp, their_clock: i64, received_at: Timestamp) -> i64 {
    their_clock - their_clock.clamp(sent_at.0, received_at.0.max(sent_at.0))
}

/// Returns the offsets from what most members say, out of those from one clock. Where the members are divided into equal
/// halves, that clock is taken to be right.
fn from_most(offsets: &ClockOffsets) -> ClockOffsets {
    let mut sorted: Vec<i64> = offsets.values().copied().collect();
    sorted.sort_unstable();
    let middle = [sorted.len().saturating_sub(1) / 2, sorted.len() / 2];
    let middle = middle.into_iter().filter_map(|at| sorted.get(at)).min_by_key(|offset| offset.abs());
    let right = middle.copied().unwrap_or_default();
    offsets.iter().map(|(node, offset)| (*node, offset - right)).collect()
}

/// Returns true if a clock with this offset is wrong.
pub fn is_wrong(offset_ms: i64) -> bool {
    u128::from(offset_ms.unsigned_abs()) >= WRONG_FROM.as_millis()
}

impl Directory {
    /// Returns the offsets of the members' clocks when they were last compared; empty unless this node leads the
    /// directory.
    pub fn clock_offsets(&self) -> ClockOffsets {
        self.inner.clocks.lock().clone()
    }

    /// Keeps the offsets from this node's clock, and warns of each clock that has become wrong.
    pub(super) fn compare_clocks(&self, from_mine: &ClockOffsets) {
        let new = from_most(from_mine);
        let old = std::mem::replace(&mut *self.inner.clocks.lock(), new.clone());
        let was_wrong = |node: &NodeId| old.get(node).is_some_and(|offset| is_wrong(*offset));
        for (node, offset_ms) in &new {
            match (was_wrong(node), is_wrong(*offset_ms)) {
                (false, true) => tracing::warn!(
                    %node,
                    address = self.address_of(*node),
                    offset_ms,
                    "the clock of a member differs from the others: new resources get its time"
                ),
                (true, false) => tracing::info!(%node, "the clock of a member is right again"),
                (false, false) | (true, true) => {}
            }
        }
    }

    /// Returns the address of a member, this node included; empty if it is no member any more.
    pub fn address_of(&self, node: NodeId) -> String {
        if node == self.node() {
            self.inner.config.address.clone()
        } else {
            self.peers().borrow().get(&node).cloned().unwrap_or_default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_that_an_answer_took_is_no_difference() {
        let offset = |said| ahead_of_mine(Timestamp(1_000), said, Timestamp(4_000));
        assert_eq!([1_000, 2_500, 4_000].map(offset), [0; 3]);
        assert_eq!([5_500, 0].map(offset), [1_500, -1_000]);
        assert_eq!(ahead_of_mine(Timestamp(9), 9, Timestamp(5)), 0, "this clock was set back meanwhile");
    }

    #[test]
    fn the_clock_that_differs_from_most_is_wrong() {
        const DAY: i64 = 86_400_000;
        let wrong = |offsets: &[i64]| {
            let offsets = (1..).map(NodeId).zip(offsets.iter().copied()).collect();
            from_most(&offsets).into_values().collect::<Vec<_>>()
        };
        assert_eq!(wrong(&[0, 3, DAY]), [-3, 0, DAY - 3]);
        assert_eq!(wrong(&[0, -DAY, -DAY]), [DAY, 0, 0], "the one who asks");
        assert_eq!(wrong(&[0, 0, DAY, 0]), [0, 0, DAY, 0]);
        assert_eq!(wrong(&[0, DAY]), [0, DAY], "nobody can tell");
        assert_eq!(wrong(&[0]), [0]);
        assert_eq!([999, 1_000, -1_000].map(is_wrong), [false, true, true]);
    }
}
