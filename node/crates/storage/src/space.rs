//! The free space of the data directory's file system, relative to the reserve ([`Config::free_bytes_min`]).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use crate::{Config, ballast};

/// The log's size limit is at most one in this many bytes of the space that is available to the node. raft-engine keeps up
/// to half as much again for reuse.
const LOG_SHARE: u64 = 16;
const LOG_FILES_MIN: u64 = 4;
const LOG_FILE_BYTES_MIN: u64 = 1 << 20;
const OVERLAY_BYTES_MIN: u64 = 1 << 20;

/// How full a disk is. Nodes exchange the numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskLevel {
    /// The whole reserve is free.
    Available = 0,
    /// The reserve is in use.
    Reserve = 1,
    /// Less than an eighth of the reserve is left.
    Exhausted = 2,
}

impl DiskLevel {
    /// Returns the level with this number.
    pub fn from_number(number: u32) -> DiskLevel {
        match number {
            0 => DiskLevel::Available,
            1 => DiskLevel::Reserve,
            _ => DiskLevel::Exhausted,
        }
    }

    pub(crate) fn of(free_bytes: u64, free_bytes_min: u64) -> DiskLevel {
        if free_bytes >= free_bytes_min {
            DiskLevel::Available
        } else if free_bytes >= free_bytes_min / 8 {
            DiskLevel::Reserve
        } else {
            DiskLevel::Exhausted
        }
    }
}

/// The last measurement of a store's free space; cheap to clone and to read.
#[derive(Debug, Clone, Default)]
pub struct DiskGauge {
    level: Arc<AtomicU8>,
    is_tight: Arc<AtomicBool>,
}

impl DiskGauge {
    /// Returns the level that the disk has once the applied changes are written.
    pub fn level(&self) -> DiskLevel {
        DiskLevel::from_number(self.level.load(Ordering::Relaxed).into())
    }

    /// Returns true if a copy of the log would not fit above the reserve. raft-engine copies the entries in its old
    /// files, so the groups should then purge all that they can.
    pub fn is_tight(&self) -> bool {
        self.is_tight.load(Ordering::Relaxed)
    }

    pub(crate) fn set_level(&self, level: DiskLevel) {
        self.level.store(level as u8, Ordering::Relaxed);
    }

    pub(crate) fn set_tight(&self, is_tight: bool) {
        self.is_tight.store(is_tight, Ordering::Relaxed);
    }
}

/// Lowers the size of the log on a small disk. raft-engine never frees a file below that size, so the log would take
/// over the space of all deleted data.
pub(crate) fn fit_log(config: &Config, available_bytes: u64) -> Config {
    let share = (available_bytes / LOG_SHARE).max(LOG_FILES_MIN * LOG_FILE_BYTES_MIN);
    let log_bytes_max = config.log_bytes_max.min(share);
    let log_file_bytes = config.log_file_bytes.min(log_bytes_max / LOG_FILES_MIN);
    Config { log_bytes_max, log_file_bytes, ..config.clone() }
}

/// Returns the limit on unwritten changes, given the space that remains once they are written. It falls as the disk
/// approaches its reserve, because the replay after a crash on a full disk must fit into the ballast.
pub(crate) fn overlay_bytes_max(config: &Config, remaining_bytes: u64) -> usize {
    let lowest = (ballast::wanted_bytes(config.free_bytes_min) / 8).max(OVERLAY_BYTES_MIN);
    let spare = remaining_bytes.saturating_sub(config.free_bytes_min).max(lowest);
    config.overlay_bytes_max.min(usize::try_from(spare).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::{DiskLevel::*, *};

    #[test]
    fn the_level_follows_the_free_part_of_the_reserve() {
        assert_eq!(
            [80, 79, 10, 9].map(|free| DiskLevel::of(free, 80)),
            [Available, Reserve, Reserve, Exhausted]
        );
        assert_eq!(DiskLevel::of(0, 0), Available);
    }

    #[test]
    fn fewer_changes_stay_unwritten_near_the_reserve() {
        let limit = |mib: u64| overlay_bytes_max(&Config::default(), mib << 20) >> 20;
        assert_eq!([8_000, 300, 256, 0].map(limit), [128, 44, 8, 8]);
    }

    #[test]
    fn the_log_is_smaller_only_on_a_small_disk() {
        let config = Config::default();
        assert_eq!(fit_log(&config, 8 << 30), config);
        assert_eq!(fit_log(&config, 400 << 20).log_bytes_max, 25 << 20);
        assert_eq!(fit_log(&config, 0).validate(), Ok(()));
    }
}
