//! Writes a set of files, either all or none, and never replaces existing files.

use std::{
    fs::{self, DirBuilder, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

/// Modes of a world-readable file and of a file with a secret.
pub(crate) const PUBLIC: u32 = 0o644;
pub(crate) const SECRET: u32 = 0o600;
/// Modes of a new directory that services of several users read, and of a data directory. The umask also applies.
pub(crate) const SHARED_DIRECTORY_MODE: u32 = 0o777;
pub(crate) const PRIVATE_DIRECTORY_MODE: u32 = 0o700;

/// A file to write.
pub(crate) struct NewFile {
    pub(crate) path: PathBuf,
    pub(crate) mode: u32,
    pub(crate) content: String,
}

/// Failure to write the files; none of them was kept.
#[derive(Debug, thiserror::Error)]
pub enum NewFilesError {
    /// A file from an earlier run exists.
    #[error("{} already exists; choose another directory, or delete the files there if they are no longer in use", .0.display())]
    Exists(PathBuf),
    /// A file or directory cannot be written.
    #[error("failed to write {}", file.display())]
    Write {
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

/// Writes the files. Missing directories are created with `folder_mode`.
pub(crate) fn write(files: &[NewFile], folder_mode: u32) -> Result<(), NewFilesError> {
    if let Some(file) = files.iter().find(|file| file.path.exists()) {
        return Err(NewFilesError::Exists(file.path.clone()));
    }
    for (count, file) in files.iter().enumerate() {
        if let Err(source) = write_one(file, folder_mode) {
            // Remove the files written so far, or the next run would fail because they exist.
            files[..count].iter().for_each(|written| remove(&written.path));
            return Err(NewFilesError::Write { file: file.path.clone(), source });
        }
    }
    Ok(())
}

fn write_one(file: &NewFile, folder_mode: u32) -> io::Result<()> {
    if let Some(dir) = file.path.parent() {
        DirBuilder::new().recursive(true).mode(folder_mode).create(dir)?;
    }
    let mut options = OpenOptions::new();
    let mut written = options.write(true).create_new(true).mode(file.mode).open(&file.path)?;
    written
        .write_all(file.content.as_bytes())
        .and_then(|()| written.sync_all())
        .inspect_err(|_| remove(&file.path))
}

fn remove(file: &Path) {
    if let Err(error) = fs::remove_file(file) {
        tracing::warn!(file = %file.display(), %error, "failed to remove a file after a failed write");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_leaves_no_files_behind() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let file = |name: &str| NewFile { path: at(name), mode: SECRET, content: "text".to_owned() };
        fs::write(at("taken"), "").unwrap();
        let written = write(&[file("a"), file("taken/b")], PRIVATE_DIRECTORY_MODE);
        assert!(matches!(written, Err(NewFilesError::Write { .. })), "{written:?}");
        assert!(!at("a").exists());
        write(&[file("a"), file("new/b")], PRIVATE_DIRECTORY_MODE).unwrap();
        let again = write(&[file("c"), file("new/b")], PRIVATE_DIRECTORY_MODE);
        assert!(matches!(again, Err(NewFilesError::Exists(_))), "{again:?}");
        assert!(!at("c").exists());
    }
}
