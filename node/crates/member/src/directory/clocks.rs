//! Clock skew detection. The other members outvote a skewed clock, but only while they are the majority.
//!
//! The metadata leader polls every member for its replicas, and each response contains the member's time. The median is
//! assumed to be correct, so the leader's own clock may be the skewed one.

use super::Directory;
use banyan_model::{Timestamp, placement::NodeId};
use std::{collections::BTreeMap, time::Duration};

/// Smallest offset at which a clock counts as skewed.
const WRONG_FROM: Duration = Duration::from_secs(1);

/// Offset of each member's clock from the median, in milliseconds; negative if the clock is behind.
pub type ClockOffsets = BTreeMap<NodeId, i64>;

/// Returns how far the clock in a response is ahead of this node's. The remote clock may have been read at any time
/// between request and response, so latency does not count as an offset.
pub(super) fn ahead_of_mine(sent_at: Timestamp, their_clock: i64, received_at: Timestamp) -> i64 {
    their_clock - their_clock.clamp(sent_at.0, received_at.0.max(sent_at.0))
}

/// Converts offsets from one reference clock into offsets from the median. If the members form two equal halves, the
/// reference clock is assumed to be correct.
fn from_most(offsets: &ClockOffsets) -> ClockOffsets {
    let mut sorted: Vec<i64> = offsets.values().copied().collect();
    sorted.sort_unstable();
    let middle = [sorted.len().saturating_sub(1) / 2, sorted.len() / 2];
    let middle = middle.into_iter().filter_map(|at| sorted.get(at)).min_by_key(|offset| offset.abs());
    let right = middle.copied().unwrap_or_default();
    offsets.iter().map(|(node, offset)| (*node, offset - right)).collect()
}

/// Returns true if a clock with this offset counts as skewed.
pub fn is_wrong(offset_ms: i64) -> bool {
    u128::from(offset_ms.unsigned_abs()) >= WRONG_FROM.as_millis()
}

impl Directory {
    /// Returns the members' clock offsets from the last comparison; empty unless this node is the metadata leader.
    pub fn clock_offsets(&self) -> ClockOffsets {
        self.inner.clocks.lock().clone()
    }

    /// Records the offsets, given relative to this node's clock, and logs a warning for each clock that has become
    /// skewed.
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
                    "member's clock differs from the other members; synchronize it"
                ),
                (true, false) => tracing::info!(%node, "member's clock is in sync again"),
                (false, false) | (true, true) => {}
            }
        }
    }

    /// Returns the address of a member, including this node; empty if the node is no longer a member.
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
    fn latency_does_not_count_as_clock_offset() {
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
        assert_eq!(wrong(&[0, -DAY, -DAY]), [DAY, 0, 0], "the leader's own clock");
        assert_eq!(wrong(&[0, 0, DAY, 0]), [0, 0, DAY, 0]);
        assert_eq!(wrong(&[0, DAY]), [0, DAY], "there is no majority");
        assert_eq!(wrong(&[0]), [0]);
        assert_eq!([999, 1_000, -1_000].map(is_wrong), [false, true, true]);
    }
}
