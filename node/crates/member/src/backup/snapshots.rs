//! Uploads snapshots of the groups that this node leads, one at a time.

use super::{
    Backups, Cause, Config,
    cursors::{State, UploadedSnapshot},
};
use crate::clock;
use banyan_backup::{Archive, PartFile};
use banyan_model::placement::ShardId;
use banyan_program::backoff;
use banyan_proto::v1::{ArchivedSnapshot, ShippingCursor};
use banyan_raft::{Copy, Group};
use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::time::sleep;

/// A log that is larger than this and than its snapshot is replaced by a new snapshot. The time of a restore therefore
/// depends on the size of the data, not on the number of writes.
const LOG_BYTES_MIN: u64 = 256 << 20;
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

impl Backups {
    pub(super) async fn ship_snapshots(self: Arc<Self>, config: Config, archive: Archive) {
        let mut failures = 0;
        loop {
            sleep(backoff::doubled(config.tick() / 2, RETRY_DELAY_MAX, failures)).await;
            let mut failed = BTreeSet::new();
            while let Some((group, cursor)) = self.next_due(&config, &failed) {
                if let Err(error) = self.ship_snapshot(&archive, &group, &cursor).await {
                    tracing::warn!(group = cursor.group, error, "failed to ship a snapshot; will retry");
                    self.counters.failures.fetch_add(1, Ordering::Relaxed);
                    failed.insert(cursor.group);
                }
            }
            failures = if failed.is_empty() { 0 } else { failures + 1 };
        }
    }

    /// Returns a group without a snapshot, or else the one with the oldest log that should be replaced.
    fn next_due(&self, config: &Config, failed: &BTreeSet<u64>) -> Option<(Group, ShippingCursor)> {
        let state = self.state.lock();
        let oldest_ms = clock::now().0 - config.snapshot_after_ms;
        let is_due = |cursor: &&ShippingCursor| {
            let is_outdated = |snapshot: &ArchivedSnapshot| {
                cursor.index > snapshot.index
                    && (cursor.log_since_ms < oldest_ms
                        || cursor.log_bytes > snapshot.bytes.max(LOG_BYTES_MIN))
            };
            state.is_store_available
                && cursor.snapshot.as_ref().is_none_or(is_outdated)
                && !state.uploaded.contains_key(&cursor.group)
                && !failed.contains(&cursor.group)
                && self.extent(cursor.group) == Some(cursor.extent)
                && self.node.shards.get(ShardId(cursor.group)).is_none_or(|shard| shard.is_whole())
        };
        let due = state
            .cursors
            .values()
            .filter(is_due)
            .filter_map(|cursor| Some((self.led(cursor.group)?, cursor)));
        let (group, cursor) =
            due.min_by_key(|(_, cursor)| (cursor.snapshot.is_some(), cursor.log_since_ms))?;
        Some((group, cursor.clone()))
    }

    fn led(&self, group: u64) -> Option<Group> {
        self.node.groups.get(group).filter(|group| group.leadership().borrow().ready)
    }

    async fn ship_snapshot(
        &self,
        archive: &Archive,
        group: &Group,
        cursor: &ShippingCursor,
    ) -> Result<(), Cause> {
        let begun_ms = clock::now().0;
        let copy = group.copy_own().await?;
        let (term, index) = copy.at();
        if self.extent(cursor.group) != Some(cursor.extent) || index < cursor.index {
            return Err("the slots or the leader of the group have changed".into());
        }
        let mut snapshot = ArchivedSnapshot {
            // Rounded up, so that the snapshot has nothing from after this time.
            taken_ms: clock::now().0 + 2,
            term,
            index,
            bytes: copy.bytes(),
            sha256: String::new(),
        };
        let mut file = archive.snapshot_file(cursor.group, &snapshot).await?;
        if let Err(error) = fill(&mut file, &copy).await {
            file.give_up().await;
            return Err(error);
        }
        snapshot.sha256 = file.finish().await?;
        self.counters.count_upload(snapshot.bytes);
        let uploaded = UploadedSnapshot {
            generation: cursor.generation,
            begun_ms,
            log_bytes: cursor.log_bytes,
            snapshot,
        };
        self.state.lock().uploaded.insert(cursor.group, uploaded);
        Ok(())
    }

    /// Forgets the uploaded snapshots that a cursor has adopted, or never will.
    pub(super) fn drop_settled_uploads(&self) {
        let State { cursors, uploaded, .. } = &mut *self.state.lock();
        uploaded.retain(|group, uploaded| {
            let awaits = |cursor: &ShippingCursor| {
                cursor.generation == uploaded.generation
                    && cursor.snapshot.as_ref() != Some(&uploaded.snapshot)
            };
            cursors.get(group).is_some_and(awaits)
                && self.led(*group).is_some()
                && !is_from_the_future(&uploaded.snapshot, clock::now().0)
        });
    }
}

/// Returns true for a snapshot that a wrong clock has dated, and that cannot be restored before that date.
pub(super) fn is_from_the_future(snapshot: &ArchivedSnapshot, now_ms: i64) -> bool {
    snapshot.taken_ms > now_ms + banyan_backup::internal::TOLERANCE_MS
}

async fn fill(file: &mut PartFile, copy: &Arc<Copy>) -> Result<(), Cause> {
    loop {
        let chunk = copy.read(file.written().bytes).await?;
        if chunk.is_empty() {
            let is_intact = file.written().crc32() == copy.checksum();
            return if is_intact { Ok(()) } else { Err("the local snapshot file is corrupt".into()) };
        }
        file.write(chunk).await?;
    }
}
