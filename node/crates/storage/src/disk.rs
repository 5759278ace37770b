//! Health of the disk that holds the data directory. A failed write is fatal, but there are earlier warning signs.

use std::path::{Path, PathBuf};
use std::time::Duration;

/// A write or sync that takes longer than this may never return.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(5);

/// The health of the disk, judged without writing to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskHealth {
    /// No problem is known.
    Well,
    /// Fewer bytes are free than [`crate::Config::free_bytes_min`].
    Short {
        /// Number of free bytes.
        free_bytes: u64,
    },
    /// A write or sync has not returned for a while.
    Silent,
}

/// Returns the bytes available to this process on the file system that holds `dir`; `None` if unknown.
pub(crate) fn free_bytes(dir: &Path) -> Option<u64> {
    let stats = rustix::fs::statvfs(dir).ok()?;
    Some(stats.f_bavail.saturating_mul(stats.f_frsize))
}

/// The space that must stay free on a file system when snapshots are written to it.
#[derive(Debug, Clone)]
pub struct DiskReserve {
    pub(crate) dir: PathBuf,
    pub(crate) free_bytes_min: u64,
}

impl DiskReserve {
    /// Returns the number of bytes that must stay free; 0 means no limit.
    pub fn free_bytes_min(&self) -> u64 {
        self.free_bytes_min
    }

    /// Returns true if this many bytes may be written. Queries the file system.
    pub fn has(&self, bytes: u64) -> bool {
        let free = free_bytes(&self.dir);
        self.free_bytes_min == 0 || free.is_none_or(|free| free >= self.free_bytes_min.saturating_add(bytes))
    }
}

/// Classifies the disk's health. `busy` is how long the current writes and syncs have been running.
pub(crate) fn classify(free_bytes: Option<u64>, free_bytes_min: u64, busy: [Duration; 2]) -> DiskHealth {
    if busy.iter().any(|busy| *busy > UNRESPONSIVE_AFTER) {
        return DiskHealth::Silent;
    }
    match free_bytes {
        Some(free_bytes) if free_bytes < free_bytes_min => DiskHealth::Short { free_bytes },
        _ => DiskHealth::Well,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_healthy_low_on_space_or_unresponsive() {
        let now = Duration::ZERO;
        let long = Duration::from_secs(6);
        assert_eq!(classify(Some(100), 100, [now, now]), DiskHealth::Well);
        assert_eq!(classify(None, 100, [now, now]), DiskHealth::Well);
        assert_eq!(classify(Some(99), 100, [now, now]), DiskHealth::Short { free_bytes: 99 });
        assert_eq!(classify(Some(99), 0, [now, now]), DiskHealth::Well);
        assert_eq!(classify(Some(99), 100, [now, long]), DiskHealth::Silent);
        let dir = tempfile::tempdir().unwrap();
        assert!(free_bytes(dir.path()).is_some_and(|free| free > 0));
        let room = |free_bytes_min| DiskReserve { dir: dir.path().to_owned(), free_bytes_min };
        assert!(room(1).has(0) && !room(1).has(u64::MAX) && room(0).has(u64::MAX));
    }
}
