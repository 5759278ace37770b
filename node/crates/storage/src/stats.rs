//! Statistics for operators and benchmarks.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use banyan_metrics::Histogram;
use parking_lot::Mutex;

/// Counters since the data directory was opened, and current sizes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// Number of log syncs.
    pub log_syncs: u64,
    /// Number of entries written by these syncs. `log_entries / log_syncs` shows the effect of group commit.
    pub log_entries: u64,
    /// Bytes of these entries.
    pub log_entry_bytes: u64,
    /// Number of votes, pointers, truncations and purges written by these syncs.
    pub log_other_writes: u64,
    /// Time for writing and syncing one batch of the log.
    pub log_write: Timing,
    /// Bytes of log writes that are waiting for the disk.
    pub log_queue_bytes: u64,
    /// Bytes of recent entries in memory.
    pub log_cache_bytes: u64,
    /// Bytes of the log files.
    pub log_disk_bytes: u64,
    /// Number of entries that had to be read from the log files.
    pub log_entries_read_from_disk: u64,
    /// Number of changes written to the state's file.
    pub state_changes: u64,
    /// Number of keys that were put and deleted again before they had to be written.
    pub state_changes_saved: u64,
    /// Time for one round of the state writer: write, flush, sync.
    pub state_write: Timing,
    /// Bytes of applied changes in memory.
    pub overlay_bytes: u64,
    /// Number of commits that had to wait for the disk.
    pub overlay_waits: u64,
    /// Bytes of the state's files.
    pub state_disk_bytes: u64,
    /// Total size of the data directory in bytes.
    pub disk_bytes: u64,
    /// Free bytes of the file system, if known.
    pub free_bytes: Option<u64>,
}

/// Histograms of disk latency and batch sizes since the data directory was opened.
#[derive(Debug, Clone, Copy)]
pub struct Histograms<'a> {
    /// Time for writing and syncing a batch of the log.
    pub log_write: &'a Histogram,
    /// Number of entries in such a batch.
    pub log_batch: &'a Histogram,
    /// Time for a round of the state writer: write, flush, sync.
    pub state_write: &'a Histogram,
}

/// Number and duration of operations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Timing {
    /// Number of operations.
    pub count: u64,
    /// Total duration.
    pub total: Duration,
    /// Longest duration.
    pub max: Duration,
}

/// The time at which a thread started waiting for the disk, if it is waiting.
#[derive(Default)]
pub(crate) struct WaitTimer(Mutex<Option<Instant>>);

impl WaitTimer {
    pub(crate) fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        *self.0.lock() = Some(Instant::now());
        let result = work();
        *self.0.lock() = None;
        result
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.0.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// A [`Timing`] and a histogram that several threads update.
pub(crate) struct TimingRecorder {
    pub(crate) times: Histogram,
    max_ns: AtomicU64,
}

impl Default for TimingRecorder {
    fn default() -> TimingRecorder {
        TimingRecorder { times: Histogram::of_times(), max_ns: AtomicU64::new(0) }
    }
}

impl TimingRecorder {
    pub(crate) fn add(&self, took: Duration) {
        let ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.times.took(took);
        self.max_ns.fetch_max(ns, Ordering::Relaxed);
    }

    pub(crate) fn timing(&self) -> Timing {
        let (count, total_ns) = self.times.total();
        Timing {
            count,
            total: Duration::from_nanos(total_ns),
            max: Duration::from_nanos(self.max_ns.load(Ordering::Relaxed)),
        }
    }
}
