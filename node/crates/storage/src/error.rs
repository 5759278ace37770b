//! Errors; each type tells the caller how to react.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::ConfigError;

/// The remedy for a full disk.
const DISK_FULL: &str =
    "the disk is full; free up space or move the data directory to a larger disk, then restart";

/// Storage has failed and no longer guarantees its contents. Nothing can be retried: the process must exit, and the
/// next start finds out what is on the disk.
#[derive(Debug, Clone, thiserror::Error)]
#[error("storage failed to {action}{}", self.advice().map(|advice| format!(": {advice}")).unwrap_or_default())]
pub struct Fatal {
    pub(crate) action: &'static str,
    #[source]
    pub(crate) source: Arc<dyn Error + Send + Sync>,
}

impl Fatal {
    pub(crate) fn new(action: &'static str, source: impl Into<Box<dyn Error + Send + Sync>>) -> Fatal {
        Fatal { action, source: Arc::from(source.into()) }
    }

    /// Returns the action that failed.
    pub fn action(&self) -> &'static str {
        self.action
    }

    /// Returns what to do about the cause, if that is known.
    pub(crate) fn advice(&self) -> Option<&'static str> {
        // The engines wrap the operating system's error, and one of them keeps only its text.
        self.source.to_string().contains("No space left on device").then_some(DISK_FULL)
    }
}

/// The reason why a data directory could not be opened. The directory is unchanged in all cases.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Invalid settings.
    #[error("invalid storage setting")]
    Config(#[from] ConfigError),
    /// Another process is using the directory and must be stopped first.
    #[error("{} is in use by another process: stop it first; two nodes cannot share a data directory", .dir.display())]
    Locked {
        /// The data directory.
        dir: PathBuf,
    },
    /// A newer release wrote the directory; start that release again.
    #[error(
        "{} has format {found} of release {release}, but this release ({}) supports up to format {known}: \
         start release {release} or a newer one",
        .dir.display(),
        env!("CARGO_PKG_VERSION")
    )]
    Newer {
        /// The data directory.
        dir: PathBuf,
        /// The format of the directory.
        found: u32,
        /// The release that wrote it.
        release: String,
        /// The newest format that this release reads.
        known: u32,
    },
    /// The contents of the directory are corrupt or incomplete.
    #[error(
        "{} is corrupt ({what}): move the directory aside, start the node with an empty one and `join`, then run \
         `banyan ctl node replace`; do not delete parts of the directory",
        .dir.display()
    )]
    Corrupt {
        /// The data directory.
        dir: PathBuf,
        /// The problem.
        what: String,
    },
    /// The directory contains files that do not belong to a node.
    #[error("{} is not empty and is not a Banyan data directory: choose another directory", .dir.display())]
    Foreign {
        /// The directory.
        dir: PathBuf,
    },
    /// An operating system error, such as missing permissions or a full or read-only disk.
    #[error("cannot {action} {}", .path.display())]
    Io {
        /// The action that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
}

/// The reason why a snapshot was not written or not installed.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// Storage has failed.
    #[error(transparent)]
    Fatal(#[from] Fatal),
    /// The snapshot file could not be read or written; the state is unchanged, and another file may work.
    #[error("cannot {action} snapshot file {}", .path.display())]
    File {
        /// The action that failed.
        action: &'static str,
        /// The snapshot file.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// The file is not a complete snapshot of these ranges; the state is unchanged. Request the file again.
    #[error("invalid snapshot file {}: {reason}", .path.display())]
    Malformed {
        /// The snapshot file.
        path: PathBuf,
        /// The problem.
        reason: String,
    },
    /// Keys changed faster than the copy could catch up, several times in a row. Try again later.
    #[error("the snapshot could not keep up with writes in {passes} attempts; retry later")]
    Overrun {
        /// Number of attempts.
        passes: u32,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_reported_with_advice() {
        let full = io::Error::from_raw_os_error(28);
        let fatal = Fatal::new("write the log", full);
        assert!(
            fatal.to_string().starts_with("storage failed to write the log: the disk is full"),
            "{fatal}"
        );
        let other = Fatal::new("write the log", io::Error::from_raw_os_error(5));
        assert_eq!(other.to_string(), "storage failed to write the log");
    }
}
