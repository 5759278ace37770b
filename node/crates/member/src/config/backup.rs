//! Settings for continuous backup.

use super::{ConfigError, setting_error};
use crate::backup;
use banyan_backup::Place;
use banyan_program::error_chain::with_causes;
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::{path::PathBuf, time::Duration};

const DAY_MS: u64 = 86_400_000;

/// Continuous backup; use the same values on every node.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct BackupSettings {
    /// `s3://bucket/prefix`, or a directory that all nodes share, to which the logs and snapshots are shipped. Default: no
    /// continuous backup.
    pub log: Option<PathBuf>,
    /// Time between two uploads of a node. Default 10,000.
    pub interval_ms: u64,
    /// Age of a group's shipped log at which a new snapshot replaces it. Default 86,400,000 (one day).
    pub snapshot_after_ms: u64,
    /// Length of the period that can be restored; older objects are deleted. 0: delete nothing. Default 604,800,000 (one week).
    pub retention_ms: u64,
    /// Size of the log entries that a node keeps until they are shipped. Default 1,073,741,824 (1 GiB).
    pub backlog_bytes_max: u64,
}

impl Default for BackupSettings {
    fn default() -> BackupSettings {
        BackupSettings {
            log: None,
            interval_ms: 10_000,
            snapshot_after_ms: DAY_MS,
            retention_ms: 7 * DAY_MS,
            backlog_bytes_max: 1 << 30,
        }
    }
}

impl BackupSettings {
    pub(super) fn checked(&self) -> Result<Option<backup::Config>, ConfigError> {
        let ranges = [
            ("backup.interval_ms", self.interval_ms, 100, 300_000),
            ("backup.snapshot_after_ms", self.snapshot_after_ms, 1_000, 365 * DAY_MS),
            ("backup.retention_ms", self.retention_ms, 0, 36_500 * DAY_MS),
        ];
        for (setting, value, min, max) in ranges {
            if !(min..=max).contains(&value) {
                return Err(setting_error(
                    setting,
                    &format!("must be between {min} and {max}, but is {value}"),
                ));
            }
        }
        let Some(log) = &self.log else { return Ok(None) };
        let place = Place::at(log).map_err(|error| setting_error("backup.log", &with_causes(&error)))?;
        // Any other URL would silently become a directory on this node.
        if matches!(place, Place::Folder(_)) && !log.is_absolute() {
            let why = format!("must be s3://bucket/prefix or an absolute path, but is {log:?}");
            return Err(setting_error("backup.log", &why));
        }
        Ok(Some(backup::Config {
            place,
            interval: Duration::from_millis(self.interval_ms),
            snapshot_after_ms: self.snapshot_after_ms.cast_signed(),
            retention_ms: self.retention_ms.cast_signed(),
            backlog_bytes_max: self.backlog_bytes_max,
        }))
    }
}
