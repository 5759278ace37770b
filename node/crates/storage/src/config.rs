//! The storage settings and their rationale.

use std::time::Duration;

/// Settings for one data directory. All limits apply to the whole node, not to a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Time for which applied changes stay in memory before they are written to the state's file. A longer time merges
    /// more writes of the same page; changes lost in a crash are replayed from the log. Default 1 s.
    pub write_behind: Duration,
    /// Bytes of applied changes in memory above which [`crate::GroupState::commit`] waits for the disk. At half of this
    /// limit, the writer starts early. Default 128 MiB.
    pub overlay_bytes_max: usize,
    /// Bytes of recent log entries kept for followers and for apply. Entries that are not on disk yet are always kept;
    /// `log_queue_bytes_max` limits them. Default 8 MiB.
    pub log_cache_bytes_max: usize,
    /// Bytes of log writes that may wait for the disk; above it [`crate::GroupLog::append`] blocks. Default 64 MiB.
    pub log_queue_bytes_max: usize,
    /// Size at which the log starts a new file. Default 16 MiB.
    pub log_file_bytes: u64,
    /// Total size of the log files above which old files are reclaimed; entries in them that are still needed are
    /// rewritten. Default 512 MiB.
    pub log_bytes_max: u64,
    /// Interval between searches for old log files. Default 5 s.
    pub log_reclaim_interval: Duration,
    /// Log writes of at least this size are compressed with LZ4; 0 disables compression. Default 0: log writes are
    /// mostly small, and CPU time is scarcer than disk bandwidth.
    pub log_compression_bytes_min: u64,
    /// Free bytes on the file system below which [`crate::DiskHealth`] reports low disk space. Default 256 MiB.
    pub free_bytes_min: u64,
    /// Memory for the state's page cache. Default 32 MiB.
    pub state_cache_bytes: u64,
    /// Exports that may run at the same time, for all groups together. Default 1.
    pub exports_max: usize,
    /// Bytes per second that one export may copy, so that it does not starve other disk I/O. Default 64 MiB/s.
    pub export_bytes_per_second_max: u64,
    /// Keys that may change during an export before it must start again. Default 100,000.
    pub export_dirty_keys_max: usize,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            write_behind: Duration::from_secs(1),
            overlay_bytes_max: 128 << 20,
            log_cache_bytes_max: 8 << 20,
            log_queue_bytes_max: 64 << 20,
            log_file_bytes: 16 << 20,
            log_bytes_max: 512 << 20,
            log_reclaim_interval: Duration::from_secs(5),
            log_compression_bytes_min: 0,
            free_bytes_min: 256 << 20,
            state_cache_bytes: 32 << 20,
            exports_max: 1,
            export_bytes_per_second_max: 64 << 20,
            export_dirty_keys_max: 100_000,
        }
    }
}

impl Config {
    /// Validates the settings.
    ///
    /// # Errors
    /// Names the invalid setting and its requirement.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let least = [
            ("overlay_bytes_max", self.overlay_bytes_max as u64, 1 << 20),
            ("log_cache_bytes_max", self.log_cache_bytes_max as u64, 0),
            ("log_queue_bytes_max", self.log_queue_bytes_max as u64, 1 << 20),
            ("log_file_bytes", self.log_file_bytes, 1 << 20),
            ("log_bytes_max", self.log_bytes_max, 4 * self.log_file_bytes),
            ("state_cache_bytes", self.state_cache_bytes, 1 << 20),
            ("exports_max", self.exports_max as u64, 1),
            ("export_bytes_per_second_max", self.export_bytes_per_second_max, 1 << 16),
            ("export_dirty_keys_max", self.export_dirty_keys_max as u64, 1_024),
        ];
        for (setting, value, least) in least {
            if value < least {
                return Err(ConfigError { setting, reason: format!("is {value}, must be at least {least}") });
            }
        }
        for (setting, value) in
            [("write_behind", self.write_behind), ("log_reclaim_interval", self.log_reclaim_interval)]
        {
            if value < Duration::from_millis(1) || value > Duration::from_secs(60) {
                return Err(ConfigError { setting, reason: "must be between 1 ms and 60 s".to_owned() });
            }
        }
        Ok(())
    }
}

/// An invalid setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{setting}: {reason}")]
pub struct ConfigError {
    /// The setting.
    pub setting: &'static str,
    /// The requirement that it violates.
    pub reason: String,
}
