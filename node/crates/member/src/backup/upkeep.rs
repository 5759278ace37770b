//! Detects snapshots that have disappeared from the archive, and prunes it on the metadata leader.

use super::{Backups, Config};
use crate::clock;
use banyan_backup::{Archive, ArchiveError};
use std::{
    error::Error,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_secs(600);

impl Backups {
    pub(super) async fn maintain(self: Arc<Self>, config: Config, archive: Archive) {
        // Pruning reads every header, and finds little to delete before the next snapshots.
        let prune_interval = Duration::from_millis(config.snapshot_after_ms.cast_unsigned());
        let mut next_prune = Instant::now();
        loop {
            sleep(CHECK_INTERVAL.min(prune_interval)).await;
            let leads = self.node.directory.group().is_some_and(|group| group.leadership().borrow().ready);
            let mut result = self.find_lost_snapshots(&archive).await;
            // A clock that is ahead would delete times that are still within the retention.
            let may_prune = leads && config.retention_ms > 0 && clock::is_confirmed();
            if result.is_ok() && may_prune && Instant::now() >= next_prune {
                result = archive.prune(config.retention_ms, clock::now().0).await.map(|deleted| {
                    tracing::info!(deleted, "archive pruned");
                    next_prune = Instant::now() + prune_interval;
                });
            }
            if let Err(error) = result {
                tracing::warn!(
                    error = &error as &dyn Error,
                    "failed to check or prune the archive; will retry"
                );
                self.counters.failures.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// An idle group keeps its snapshot indefinitely, so a lifecycle rule of the bucket can delete one that is still needed.
    async fn find_lost_snapshots(&self, archive: &Archive) -> Result<(), ArchiveError> {
        let cursors = self.state.lock().cursors.clone();
        let is_stored = archive.stored_snapshots().await?;
        let snapshots = cursors.into_iter().filter_map(|(group, cursor)| Some((group, cursor.snapshot?)));
        self.state.lock().lost = snapshots.filter(|(group, snapshot)| !is_stored(*group, snapshot)).collect();
        Ok(())
    }
}
