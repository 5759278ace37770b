//! The disk space of a running server's files.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

/// Returns the space that is allocated to the files below a directory, without holes and files that are deleted meanwhile.
pub(crate) fn allocated(directory: &Path) -> io::Result<u64> {
    let size = |entry: fs::DirEntry| {
        let metadata = entry.metadata()?;
        if metadata.is_dir() { allocated(&entry.path()) } else { Ok(512 * metadata.blocks()) }
    };
    fs::read_dir(directory)?
        .map(|entry| match entry.and_then(size) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            result => result,
        })
        .sum()
}
