//! The metrics of full and continuous backups (docs/metrics.md).

use super::Backups;
use crate::clock;
use banyan_metrics::Page;
use banyan_storage::Fatal;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    fmt,
    sync::atomic::{AtomicU64, Ordering},
};

/// Storage key of the start time of the last `banyan ctl backup`.
const LAST_BACKUP: &str = "backup/last";

#[derive(Default)]
pub(super) struct Counters {
    uploads: AtomicU64,
    uploaded_bytes: AtomicU64,
    pub(super) failures: AtomicU64,
    pub(super) gaps: AtomicU64,
    pub(super) backlog_bytes: AtomicU64,
    /// For each replica, the latest time to which its group can be restored, or else when the replica started.
    complete_ms: Mutex<BTreeMap<u64, i64>>,
}

impl Counters {
    pub(super) fn count_upload(&self, bytes: u64) {
        self.uploads.fetch_add(1, Ordering::Relaxed);
        self.uploaded_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Backups {
    /// Records the start time of a completed full backup. Blocks.
    pub(crate) fn record_backup(&self, begun_ms: i64) -> Result<(), Fatal> {
        self.node.store.put_meta(LAST_BACKUP, begun_ms.to_be_bytes().to_vec().into())
    }

    /// Followers count too, so that a leader that ships nothing at all is noticed.
    pub(super) fn measure_lag(&self) {
        let replicas = self.replicas();
        let state = self.state.lock();
        let mut times = self.counters.complete_ms.lock();
        let time = |group: u64| {
            let complete =
                state.cursors.get(&group).map(|cursor| cursor.complete_ms).filter(|time| *time != 0);
            (group, complete.or(times.get(&group).copied()).unwrap_or_else(|| clock::now().0))
        };
        *times = replicas.iter().map(|group| time(group.id().0)).collect();
    }

    pub(crate) fn write_metrics(&self, page: &mut Page<'_>) -> fmt::Result {
        let age = |since: Option<i64>| since.map_or(0, |since| (clock::now().0 - since).max(0)) as f64 / 1e3;
        let last = self.node.store.meta(LAST_BACKUP).and_then(|bytes| bytes.first_chunk().copied());
        let help =
            "Start of the last completed `banyan ctl backup`, in Unix seconds; 0 if this node knows of none.";
        page.gauge("backup_full_timestamp_seconds", help, last.map_or(0, i64::from_be_bytes) / 1_000)?;
        let Counters { uploads, uploaded_bytes, failures, gaps, backlog_bytes, complete_ms } = &self.counters;
        let help = "Time since the latest moment to which all groups on this node can be restored.";
        page.gauge("backup_lag_seconds", help, age(complete_ms.lock().values().min().copied()))?;
        let check = self.last_check().unwrap_or_default();
        let help = "Latest time that reading the archive back has shown to be restorable, in Unix seconds; 0 if there is none.";
        page.gauge("backup_restorable_timestamp_seconds", help, check.until_ms / 1_000)?;
        let help = "Problems that keep the current time from being restorable.";
        page.gauge("backup_problems", help, check.problems.len())?;
        let help = "Key-encryption keys that restorable times need, and that the nodes do not have.";
        page.gauge("backup_missing_keys", help, check.keys.iter().filter(|key| key.is_missing).count())?;
        let help = "Whether the cluster rejects writes because it is restored, demoted or fenced.";
        page.gauge("read_only", help, u64::from(self.gate().is_read_only()))?;
        let value = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        page.gauge(
            "backup_backlog_bytes",
            "Bytes of log entries that are not known to be shipped.",
            value(backlog_bytes),
        )?;
        page.counter("backup_uploads", "Segments and snapshots stored in the archive.", value(uploads))?;
        page.counter(
            "backup_uploaded_bytes",
            "Bytes of log entries and snapshots stored in the archive.",
            value(uploaded_bytes),
        )?;
        page.counter(
            "backup_failures",
            "Failed attempts to upload to, check or prune the archive.",
            value(failures),
        )?;
        page.counter("backup_gaps", "Times that a group's archived log could not be continued.", value(gaps))
    }
}
