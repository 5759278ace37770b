//! Prunes the archive on the metadata leader.

use super::{Backups, Config};
use crate::clock;
use banyan_backup::Archive;
use std::{
    error::Error,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::time::{Instant, sleep};

const ATTEMPT_INTERVAL: Duration = Duration::from_secs(600);

impl Backups {
    pub(super) async fn prune(self: Arc<Self>, config: Config, archive: Archive) {
        // Pruning reads every header, and finds little to delete before the next snapshots.
        let prune_interval = Duration::from_millis(config.snapshot_after_ms.cast_unsigned());
        let mut next_prune = Instant::now();
        loop {
            sleep(ATTEMPT_INTERVAL.min(prune_interval)).await;
            let leads = self.node.directory.view_as_leader().is_some() && !self.gate().is_read_only();
            // A clock that is ahead would delete times that are still within the retention.
            if !leads || config.retention_ms == 0 || !clock::is_confirmed() || Instant::now() < next_prune {
                continue;
            }
            match archive.prune(config.retention_ms, clock::now().0).await {
                Ok(deleted) => {
                    tracing::info!(deleted, "archive pruned");
                    next_prune = Instant::now() + prune_interval;
                }
                Err(error) => {
                    tracing::warn!(error = &error as &dyn Error, "failed to prune the archive; will retry");
                    self.counters.failures.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }
}
