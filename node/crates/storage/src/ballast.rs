//! The ballast: a file without contents that is deleted when a node starts on a full disk.
//!
//! A running node keeps it, because whatever is filling the disk would take that space too.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate};

use crate::disk;

const NAME: &str = "ballast";
/// With this much free space above the reserve, a short-lived process does not allocate the file.
const AMPLE_BYTES: u64 = 1 << 30;
const SHORT_LIFE: Duration = Duration::from_secs(60);

pub(crate) fn wanted_bytes(free_bytes_min: u64) -> u64 {
    free_bytes_min / 4
}

/// Returns the size of the ballast; 0 if there is none.
pub(crate) fn bytes(dir: &Path) -> u64 {
    fs::metadata(dir.join(NAME)).map_or(0, |file| file.len())
}

/// Deletes the ballast if less than its size is free, or if the reserve was lowered.
pub(crate) fn release_if_needed(dir: &Path, free_bytes_min: u64) -> io::Result<()> {
    let bytes = bytes(dir);
    let is_full = disk::free_bytes(dir).is_some_and(|free| free < bytes);
    if is_full {
        tracing::warn!(bytes, "deleting the ballast file to start on a full disk");
    }
    if is_full || bytes > wanted_bytes(free_bytes_min) {
        fs::remove_file(dir.join(NAME))?;
        // A journaling file system reuses the blocks only after the deletion is committed.
        File::open(dir)?.sync_all()?;
    }
    Ok(())
}

/// Allocates the ballast if it is due and leaves as much again above the reserve. Returns true once it exists.
pub(crate) fn allocate_if_due(dir: &Path, free_bytes_min: u64, uptime: Duration) -> io::Result<bool> {
    let wanted = wanted_bytes(free_bytes_min);
    if bytes(dir) >= wanted {
        return Ok(true);
    }
    let spare = disk::free_bytes(dir).unwrap_or_default().saturating_sub(free_bytes_min);
    if spare < 2 * wanted || (spare >= AMPLE_BYTES && uptime < SHORT_LIFE) {
        return Ok(false);
    }
    let allocate = |file| Ok(fallocate(file, FallocateFlags::empty(), 0, wanted)?);
    match File::create(dir.join(NAME)).and_then(allocate) {
        Err(error) if error.kind() == ErrorKind::StorageFull => Ok(false),
        allocated => allocated.map(|()| true),
    }
}
