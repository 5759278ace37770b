//! Log compaction: decides how much of its log a group retains.
//!
//! openraft ensures that the log is purged only up to the durable state. More entries are retained for followers,
//! because sending entries is far cheaper than sending a snapshot. A group retains the last
//! [`crate::Config::log_keep_entries`] entries. The leader also retains the entries that a responsive member still
//! lacks, even if that member is slow or new. The size is limited to about [`crate::Config::log_bytes_max`]. While a
//! snapshot is being sent to a member, the log may grow to the size of the snapshot, and nothing is purged, because the
//! member would otherwise need another snapshot right away.
//!
//! The initial entry is purged as soon as the state includes it. A node that joins with an empty state therefore gets a
//! snapshot and never replays the log from the start: the effect of an old entry may depend on records that the group
//! has since moved to another group.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::group::{Group, Inner};

/// Number of parts into which the log size limit is divided; log sizes are tracked at this granularity.
const PARTS: usize = 16;
/// Number of parts that may wait for the state to be made durable.
const PARTS_IN_MEMORY_MAX: usize = PARTS / 4;

/// The index of the initial entry.
const INITIAL_INDEX: u64 = 0;

/// The ends of the parts of a log, recorded as entries are applied.
#[derive(Debug, Default)]
pub(crate) struct LogParts {
    /// The last entry of each part, the newest last.
    ends: VecDeque<u64>,
    /// Bytes applied since the newest end.
    bytes: usize,
}

impl LogParts {
    /// Records that entries with this many bytes were applied, up to `last`.
    pub(crate) fn add(&mut self, last: u64, bytes: usize, log_bytes_max: usize) {
        self.bytes += bytes;
        if self.bytes >= log_bytes_max / PARTS {
            self.bytes = 0;
            self.ends.push_back(last);
        }
    }

    /// Returns the last entry that is followed by this many parts.
    fn before(&self, parts: usize) -> Option<u64> {
        self.ends.iter().rev().nth(parts).copied()
    }

    fn forget(&mut self, purged: Option<u64>) {
        while self.ends.front().is_some_and(|end| Some(*end) <= purged) {
            self.ends.pop_front();
        }
    }
}

/// Tracks the snapshot transfers to members.
#[derive(Debug, Default)]
pub(crate) struct CopyTransfers {
    on_their_way: AtomicUsize,
    /// Time at which the last transfer ended, and true if it succeeded.
    ended: Mutex<Option<(Instant, bool)>>,
    /// Size of the last snapshot in bytes.
    pub(crate) bytes: AtomicU64,
    /// Bytes of that snapshot that the member has received.
    pub(crate) arrived: AtomicU64,
}

/// Time within which a member's next append response arrives after a transfer. A member does not respond to appends
/// while it installs a snapshot.
const HEARD_WITHIN: Duration = Duration::from_secs(5);
/// How long the snapshot of an interrupted transfer is kept. The next transfer starts immediately and can resume it.
const RESUMED_WITHIN: Duration = Duration::from_secs(60);

/// A snapshot transfer in progress; dropping the guard ends the transfer.
pub(crate) struct TransferGuard<'a> {
    sent: &'a CopyTransfers,
    has_arrived: bool,
}

impl CopyTransfers {
    pub(crate) fn begin(&self) -> TransferGuard<'_> {
        self.arrived.store(0, Ordering::Relaxed);
        self.on_their_way.fetch_add(1, Ordering::Relaxed);
        TransferGuard { sent: self, has_arrived: false }
    }

    /// Returns the bytes received and the snapshot size, during a transfer.
    pub(crate) fn progress(&self) -> Option<(u64, u64)> {
        let of = |bytes: &AtomicU64| bytes.load(Ordering::Relaxed);
        (of(&self.bytes) > 0 && self.on_their_way.load(Ordering::Relaxed) > 0)
            .then(|| (of(&self.arrived), of(&self.bytes)))
    }

    /// Returns true if all new entries must be retained, because the receiver of a snapshot needs them.
    fn is_followed(&self) -> bool {
        self.on_their_way.load(Ordering::Relaxed) > 0
            || matches!(*self.ended.lock(), Some((at, true)) if at.elapsed() < HEARD_WITHIN)
    }

    /// Returns true if an interrupted transfer will not be resumed.
    fn is_over(&self) -> bool {
        self.on_their_way.load(Ordering::Relaxed) == 0
            && matches!(*self.ended.lock(), Some((at, _)) if at.elapsed() >= RESUMED_WITHIN)
    }

    /// Returns the number of log parts that fit into the size of the snapshot.
    fn parts(&self, part_bytes: usize) -> usize {
        usize::try_from(self.bytes.load(Ordering::Relaxed)).unwrap_or(usize::MAX) / part_bytes.max(1)
    }
}

impl TransferGuard<'_> {
    /// Records that the receiver has installed the snapshot.
    pub(crate) fn arrived(mut self) {
        self.has_arrived = true;
    }
}

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        *self.sent.ended.lock() = Some((Instant::now(), self.has_arrived));
        self.sent.on_their_way.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns the last entry that may be purged. `lacking` is the last entry that all members relying on the log have.
/// Entries up to `beyond` exceed the size limit, and may be purged regardless.
fn up_to(last: u64, keep: u64, lacking: Option<u64>, beyond: Option<u64>) -> Option<u64> {
    let unneeded = last.checked_sub(keep).map(|up_to| up_to.min(lacking.unwrap_or(u64::MAX)));
    unneeded.max(beyond)
}

impl Group {
    /// Removes a snapshot file that is no longer needed.
    pub(crate) fn drop_copy(&self) {
        let shared = &self.inner.shared;
        if shared.sent.is_over()
            && let Ok(mut last_copy) = shared.outbound.try_lock()
        {
            *last_copy = None;
        }
    }

    /// Returns true while the log contains the group's initial entry; no member can join until it is purged.
    pub(crate) fn has_founding_entry(&self) -> bool {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.purged.is_none() && metrics.last_applied.is_some()
    }

    /// Purges log entries that no member needs, or that exceed the limit, but none after `held_after`. `keep_max` lowers the
    /// number of entries that are retained as a precaution.
    pub(crate) async fn reclaim(&self, held_after: Option<u64>, keep_max: Option<u64>) {
        let Inner { raft, shared, config, .. } = &*self.inner;
        let has_founding_entry = self.has_founding_entry();
        let (durable, purged, last, lacking) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            let index = |id: Option<crate::types::LogId>| id.map(|id| id.index);
            let answering = self.answering(&metrics);
            let slow = metrics.replication.iter().flatten().filter(|(node, _)| answering.contains(node));
            let lacking = slow.map(|(_, matched)| index(*matched).unwrap_or_default()).min();
            (index(metrics.snapshot), index(metrics.purged), metrics.last_log_index, lacking)
        };
        // The triggers fail only if the replica has stopped, and then the log stays as it is.
        if has_founding_entry {
            let _ = match durable {
                Some(_) => raft.trigger().purge_log(INITIAL_INDEX).await,
                None => raft.trigger().snapshot().await,
            };
            return;
        }
        let (due, beyond) = {
            let mut parts = shared.log_parts.lock();
            parts.forget(purged);
            let beyond =
                parts.before(PARTS).filter(|beyond| lacking.is_none_or(|lacking| lacking >= *beyond));
            let copy = shared.sent.parts(config.log_bytes_max / PARTS);
            (parts.before(PARTS_IN_MEMORY_MAX), beyond.or_else(|| parts.before(copy.max(PARTS))))
        };
        let over_budget = last.zip(keep_max).map(|(last, keep)| last.saturating_sub(keep));
        if due.max(over_budget) > durable {
            let _ = raft.trigger().snapshot().await;
        }
        if shared.sent.is_followed() {
            return;
        }
        let keep = config.log_keep_entries.min(keep_max.unwrap_or(u64::MAX));
        let up_to = last.and_then(|last| up_to(last, keep, lacking, beyond)).min(durable);
        shared.applied_log.lock().forget(purged);
        // Entries that no longer follow the held index are of no use to the backup.
        let up_to = up_to.min(held_after.filter(|held| Some(*held) >= purged).or(up_to));
        // Each purge costs an fsync, so purges are batched unless the log is too long.
        let begins = purged.map_or(0, |purged| purged + 1);
        let worth = if beyond.max(over_budget) >= Some(begins) { 0 } else { config.purge_batch() };
        if let Some(up_to) = up_to.filter(|up_to| *up_to >= begins + worth) {
            let _ = raft.trigger().purge_log(up_to).await;
            shared.surplus.fetch_max(up_to, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_size_is_tracked_in_parts() {
        let mut parts = LogParts::default();
        for last in 0..100 {
            parts.add(last, 50, 1_600);
        }
        // Two entries fill a part of 100 bytes.
        assert_eq!(parts.before(PARTS), Some(67));
        assert_eq!(parts.before(PARTS_IN_MEMORY_MAX), Some(91));
        parts.add(100, 2_000, 1_600);
        assert_eq!(parts.before(PARTS), Some(69), "a large entry counts as one part");
        parts.forget(Some(69));
        assert_eq!((parts.before(PARTS), parts.before(PARTS - 1)), (None, Some(71)));
    }

    #[test]
    fn the_log_may_grow_to_the_size_of_the_snapshot_being_sent() {
        let sent = CopyTransfers::default();
        assert_eq!(sent.parts(100), 0, "no snapshot raises the limit");
        sent.bytes.store(5_050, Ordering::Relaxed);
        assert_eq!(sent.parts(100), 50);
    }

    #[test]
    fn snapshot_progress_is_reported_during_the_transfer() {
        let sent = CopyTransfers::default();
        let copy = sent.begin();
        assert_eq!(sent.progress(), None, "the snapshot is still being written");
        sent.bytes.store(100, Ordering::Relaxed);
        sent.arrived.store(30, Ordering::Relaxed);
        assert_eq!(sent.progress(), Some((30, 100)));
        copy.arrived();
        assert_eq!(sent.progress(), None);
        let _next = sent.begin();
        assert_eq!(sent.progress(), Some((0, 100)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_log_after_a_snapshot_is_retained_until_the_receiver_can_respond_again() {
        let sent = CopyTransfers::default();
        assert!(!sent.is_followed() && !sent.is_over());
        let broken = sent.begin();
        assert!(sent.is_followed());
        drop(broken);
        assert!(!sent.is_followed(), "a receiver with a full disk must not block compaction");
        sent.begin().arrived();
        assert!(sent.is_followed() && !sent.is_over());
        tokio::time::advance(HEARD_WITHIN).await;
        assert!(!sent.is_followed() && !sent.is_over());
        tokio::time::advance(RESUMED_WITHIN).await;
        assert!(sent.is_over());
        let _again = sent.begin();
        assert!(!sent.is_over());
    }

    #[test]
    fn entries_that_a_member_lacks_are_retained_up_to_the_size_limit() {
        assert_eq!(up_to(100, 200, None, None), None);
        assert_eq!(up_to(1_000, 200, None, None), Some(800));
        assert_eq!(up_to(1_000, 200, Some(900), None), Some(800));
        assert_eq!(up_to(1_000, 200, Some(300), None), Some(300));
        assert_eq!(up_to(1_000, 200, Some(300), Some(500)), Some(500));
        assert_eq!(up_to(100, 200, Some(0), Some(50)), Some(50));
    }
}
