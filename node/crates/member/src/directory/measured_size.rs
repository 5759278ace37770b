//! Decides when a shard's size is measured again. A measurement reads the whole shard, so the interval grows with its size.

use banyan_model::path::Slot;
use banyan_proto::v1;
use std::time::{Duration, Instant};

const INTERVAL_MIN: Duration = Duration::from_secs(600);
/// This covers a snapshot, which changes a shard without commits.
const INTERVAL_MAX: Duration = Duration::from_secs(7 * 86_400);

/// What is known about a shard without reading it.
#[derive(Clone, Copy)]
pub(super) struct ShardProgress {
    pub(super) at: Instant,
    pub(super) slots: (Slot, Slot),
    pub(super) committed_bytes: u64,
}

pub(super) struct MeasuredSize {
    pub(super) size: v1::Halves,
    pub(super) progress: ShardProgress,
}

impl MeasuredSize {
    /// Returns true if the shard may have changed by half, or by an eighth and beyond `bytes_max`.
    pub(super) fn is_outdated(&self, now: ShardProgress, bytes_max: u64) -> bool {
        let (size, age) = (self.size.amount, now.at - self.progress.at);
        let tolerance = bytes_max.saturating_sub(size).clamp(size / 8, size / 2);
        // The count starts again if the replica has left this node in the meantime.
        let changed = now.committed_bytes.checked_sub(self.progress.committed_bytes);
        let has_changed = changed.is_none_or(|bytes| bytes > tolerance) || now.slots != self.progress.slots;
        age >= if has_changed { INTERVAL_MIN } else { INTERVAL_MAX }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_is_read_again_only_after_enough_changes() {
        let progress = ShardProgress { at: Instant::now(), slots: (Slot(0), Slot(9)), committed_bytes: 0 };
        let measured = MeasuredSize { size: v1::Halves { amount: 800, ..Default::default() }, progress };
        let later = ShardProgress { at: progress.at + INTERVAL_MIN, ..progress };
        for (bytes_max, tolerance) in [(500, 100), (1_000, 200), (9_000, 400)] {
            let is_outdated =
                |committed_bytes| measured.is_outdated(ShardProgress { committed_bytes, ..later }, bytes_max);
            assert_eq!([tolerance, tolerance + 1].map(is_outdated), [false, true]);
        }
        assert!(!measured.is_outdated(ShardProgress { committed_bytes: 900, ..progress }, 500));
        assert!(measured.is_outdated(ShardProgress { slots: (Slot(0), Slot(4)), ..later }, 500));
        assert!(measured.is_outdated(ShardProgress { at: progress.at + INTERVAL_MAX, ..later }, 500));
    }
}
