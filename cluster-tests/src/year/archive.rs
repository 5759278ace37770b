//! The size of the continuous backup.
//!
//! A node takes another snapshot whenever a simulated day has lasted `backup.snapshot_after_ms`, so their number follows
//! the machine's speed. Only one snapshot per group and day counts, as many as the default settings produce.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::DAY_S;

/// Returns the bytes of the archive in a directory.
pub(super) fn bytes(directory: &Path) -> io::Result<u64> {
    let mut largest = BTreeMap::new();
    let mut others = 0;
    for (path, bytes) in files(directory)? {
        match day_and_group(&path) {
            Some(key) => {
                let kept = largest.entry(key).or_default();
                *kept = bytes.max(*kept);
            }
            None => others += bytes,
        }
    }
    Ok(others + largest.values().sum::<u64>())
}

/// Parses the name of a snapshot: `MILLISECONDS-GROUP-INDEX.snapshot`.
fn day_and_group(path: &Path) -> Option<(u64, u64)> {
    let mut numbers =
        path.file_name()?.to_str()?.strip_suffix(".snapshot")?.split('-').map(str::parse::<u64>);
    Some((numbers.next()?.ok()? / 1_000 / u64::from(DAY_S), numbers.next()?.ok()?))
}

/// Returns the files at and below a path, with their sizes. They may be deleted concurrently.
fn files(path: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let found = fs::metadata(path).and_then(|metadata| {
        if !metadata.is_dir() {
            return Ok(vec![(path.to_owned(), metadata.len())]);
        }
        let mut found = Vec::new();
        for entry in fs::read_dir(path)? {
            found.extend(files(&entry?.path())?);
        }
        Ok(found)
    });
    found.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(Vec::new()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_further_snapshots_of_the_same_group_and_day_are_left_out() {
        let archive = tempfile::tempdir().unwrap();
        for (name, size) in [
            ("snapshots/1767571200000-1-10.snapshot", 1),
            ("snapshots/1767571210000-1-20.snapshot", 2),
            ("snapshots/1767571210000-2-20.snapshot", 10),
            ("snapshots/1767657600000-1-30.snapshot", 100),
            ("snapshots/1767657610000-1-40.snapshot#1", 1_000),
            ("log/1767571200000-1-1", 10_000),
        ] {
            let path = archive.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, vec![0; size]).unwrap();
        }
        assert_eq!(bytes(archive.path()).unwrap(), 11_112);
    }
}
