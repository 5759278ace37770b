//! Monitors the disk. A node whose disk is nearly full or hangs reports the problem and gives up its leaderships until
//! the disk recovers. The node stays a follower so that its groups keep their quorum, and exits only when a write
//! fails. If too many other disks are full as well, no node can replace it, so it keeps serving.

use crate::{
    directory::Directory,
    subtree::{ShardHandle, Shards},
};
use banyan_raft::{Groups, internal::exchange_disk_levels};
use banyan_storage::{DiskHealth, Store};
use std::{convert::Infallible, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{Instant, timeout},
};

/// Interval between checks.
const PERIOD: Duration = Duration::from_secs(1);
/// Timeout for the free-space query, after which the disk counts as hung.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for transferring all leaderships.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// While the disk is unhealthy: the interval and the timeout for transferring regained leaderships.
const TRANSFER_RETRY_INTERVAL: Duration = Duration::from_secs(10);
const TRANSFER_RETRY_TIMEOUT: Duration = Duration::from_secs(1);

/// The remedy shown in the log.
const MORE_SPACE: &str = "free disk space, or lower storage.free_bytes_min";

/// Checks the disk forever and reports its health to `seen` and to the metadata group.
pub(super) async fn monitor(
    store: Store,
    groups: Arc<Groups>,
    shards: Shards,
    directory: Directory,
    seen: watch::Sender<DiskHealth>,
) -> Infallible {
    let mut handed_over = Instant::now();
    loop {
        let disk = look(&store).await;
        let before = seen.send_replace(disk);
        let was_well = before == DiskHealth::Well;
        let is_well = disk == DiskHealth::Well;
        directory.set_unwell(!is_well);
        exchange_disk_levels(&groups);
        let keeps_serving = keeps_serving(disk, &shards);
        if was_well && !is_well {
            match disk {
                DiskHealth::Short { free_bytes } => {
                    let free_bytes_min = store.room().free_bytes_min();
                    tracing::error!(
                        free_bytes,
                        free_bytes_min,
                        advice = MORE_SPACE,
                        "the disk is nearly full"
                    );
                }
                _ => tracing::error!("the disk is unresponsive"),
            }
            // Transfer leaderships immediately; the metadata group does not move them back.
            if !keeps_serving && !directory.peers().borrow().is_empty() {
                let groups_led = groups.step_down_all(TRANSFER_TIMEOUT).await;
                tracing::info!(left = groups_led, "transferred leaderships because the disk is unhealthy");
            }
            handed_over = Instant::now();
        } else if !keeps_serving && handed_over.elapsed() >= TRANSFER_RETRY_INTERVAL {
            groups.hand_over_what_can(TRANSFER_RETRY_TIMEOUT).await;
            handed_over = Instant::now();
        } else if is_well && !was_well {
            tracing::info!("the disk is healthy again");
        }
        tokio::time::sleep(PERIOD).await;
    }
}

/// Returns false if the node should leave its clients to the other nodes.
pub(super) fn keeps_serving(disk: DiskHealth, shards: &Shards) -> bool {
    match disk {
        DiskHealth::Well => true,
        DiskHealth::Short { .. } => shards.all().iter().any(ShardHandle::is_full),
        DiskHealth::Silent => false,
    }
}

async fn look(store: &Store) -> DiskHealth {
    let store = store.clone();
    // The task fails only if the runtime, and so the caller, is shutting down.
    match timeout(CHECK_TIMEOUT, spawn_blocking(move || store.disk())).await {
        Ok(disk) => disk.unwrap_or(DiskHealth::Well),
        Err(_) => DiskHealth::Silent,
    }
}
