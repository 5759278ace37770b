//! Reads a backup and checks that it is complete and unchanged.

use crate::{
    digest::{Sha256, sha256},
    manifest::{MANIFEST, Manifest, ManifestError, Part},
    place::{self, Cause, Place},
};
use bytes::Bytes;
use futures_util::StreamExt;
use std::{
    fmt, fs, io,
    io::Write,
    path::{Path, PathBuf},
};

/// Maximum manifest size, far above that of the largest possible cluster.
const MANIFEST_BYTES_MAX: usize = 64 << 20;
/// Temporary name of a file downloaded from an object store, until it is loaded.
const FETCHED: &str = "fetched.part";

/// A backup whose manifest was read. [`Backup::faults`] checks its files.
#[derive(Clone, Debug)]
pub struct Backup {
    pub(crate) place: Place,
    pub(crate) manifest: Manifest,
    pub(crate) digest: String,
}

/// Failure to open a backup.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// There is no manifest.
    #[error(
        "{place} has no {MANIFEST}, so it is not a backup or the backup was interrupted; use another backup"
    )]
    None {
        /// The backup location.
        place: String,
    },
    /// The manifest cannot be read.
    #[error("failed to read {file}")]
    Read {
        /// The file.
        file: String,
        /// The cause.
        #[source]
        source: Cause,
    },
    /// The manifest is invalid.
    #[error("cannot use {file}: {why}")]
    Unreadable {
        /// The file.
        file: String,
        /// The reason.
        why: String,
    },
}

/// A defect in a backup file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The file.
    pub file: String,
    /// Description of the fault.
    pub why: String,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.file, self.why)
    }
}

/// A backup file on the local disk. A downloaded copy is deleted on drop.
#[derive(Debug)]
pub struct Local {
    path: PathBuf,
    is_fetched: bool,
}

impl Local {
    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        // If this fails, the file is deleted together with its directory.
        if self.is_fetched
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::debug!(%error, file = %self.path.display(), "failed to delete a downloaded backup file");
        }
    }
}

impl Backup {
    /// Reads the manifest.
    ///
    /// # Errors
    /// [`OpenError`].
    pub async fn open(place: Place) -> Result<Backup, OpenError> {
        let file = place.name(MANIFEST);
        let read = async {
            if place.size(MANIFEST).await?.is_none() {
                return Ok(None);
            }
            let mut bytes = Vec::new();
            let mut pieces = place.read(MANIFEST).await?;
            while let Some(piece) = pieces.next().await.filter(|_| bytes.len() < MANIFEST_BYTES_MAX) {
                bytes.extend_from_slice(&piece?);
            }
            Ok::<_, Cause>(Some(bytes))
        };
        let bytes = match read.await {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return Err(OpenError::None { place: place.to_string() }),
            Err(source) => return Err(OpenError::Read { file, source }),
        };
        let unreadable =
            |why: ManifestError| OpenError::Unreadable { file: file.clone(), why: why.to_string() };
        let manifest = Manifest::decode(&bytes).map_err(unreadable)?;
        Ok(Backup { place, manifest, digest: sha256(&bytes) })
    }

    /// Returns the manifest.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Returns the identity of the backup: the SHA-256 of the manifest, which contains the digests of all files.
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// Returns the full name of a file, for messages.
    pub fn name(&self, part: &Part) -> String {
        self.place.name(&part.file)
    }

    /// Returns a backup file on the local disk. A file in an object store is downloaded into `dir` and verified
    /// against the manifest; a local file is used in place.
    ///
    /// # Errors
    /// The file cannot be downloaded or written, or is corrupt.
    pub async fn fetch(
        &self,
        part: &Part,
        dir: &Path,
    ) -> Result<Local, Box<dyn std::error::Error + Send + Sync>> {
        if let Place::Folder(here) = &self.place {
            return Ok(Local { path: here.join(&part.file), is_fetched: false });
        }
        // Download one file at a time under a fixed name, because the name from the manifest may be in use in that
        // directory.
        let local = Local { path: dir.join(FETCHED), is_fetched: true };
        let mut file = place::create_private(&local.path)?;
        match check(&self.place, part, |bytes| file.write_all(bytes)).await {
            None => Ok(local),
            Some(why) => Err(why.into()),
        }
    }

    /// Like [`Backup::fetch`], but also verifies a local file.
    ///
    /// # Errors
    /// The file is damaged or cannot be downloaded.
    pub async fn fetch_checked(
        &self,
        part: &Part,
        dir: &Path,
    ) -> Result<Local, Box<dyn std::error::Error + Send + Sync>> {
        if !crate::manifest::is_plain(&part.file) {
            return Err(format!("{} is not a plain file name", part.file).into());
        }
        if matches!(self.place, Place::Folder(_))
            && let Some(why) = check(&self.place, part, |_| Ok(())).await
        {
            return Err(why.into());
        }
        self.fetch(part, dir).await
    }

    /// Reads all files and returns their faults; a backup without faults is valid.
    pub async fn faults(&self) -> Vec<Fault> {
        self.faults_told(|_| {}).await
    }

    /// Like [`Backup::faults`], but calls `read` with the size of each chunk that is read.
    pub async fn faults_told(&self, mut read: impl FnMut(u64)) -> Vec<Fault> {
        let contradictions = self.manifest.contradictions();
        // Do not open files whose names may escape the directory.
        if !contradictions.is_empty() {
            return contradictions.into_iter().map(|(file, why)| Fault { file, why }).collect();
        }
        let mut faults = Vec::new();
        for part in &self.manifest.parts {
            let why = check(&self.place, part, |bytes| {
                read(bytes.len() as u64);
                Ok(())
            });
            faults.extend(why.await.map(|why| Fault { file: part.file.clone(), why }));
        }
        faults
    }
}

/// Verifies a file and returns its fault, if any. `take` receives each chunk before the result is known.
pub(crate) async fn check(
    place: &Place,
    part: &Part,
    mut take: impl FnMut(&Bytes) -> io::Result<()>,
) -> Option<String> {
    let unreadable = |error: Cause| format!("cannot be read: {error}");
    match place.size(&part.file).await {
        Ok(None) => return Some("is missing".to_owned()),
        Ok(Some(size)) if size != part.bytes => {
            return Some(format!("has {size} bytes, but the manifest lists {}", part.bytes));
        }
        Ok(Some(_)) => {}
        Err(error) => return Some(unreadable(error)),
    }
    let mut pieces = match place.read(&part.file).await {
        Ok(pieces) => pieces,
        Err(error) => return Some(unreadable(error)),
    };
    let mut sha256 = Sha256::new();
    while let Some(piece) = pieces.next().await {
        let piece = match piece {
            Ok(piece) => piece,
            Err(error) => return Some(unreadable(error)),
        };
        sha256.update(&piece);
        if let Err(error) = take(&piece) {
            return Some(format!("cannot be saved locally: {error}"));
        }
    }
    (sha256.finish() != part.sha256).then(|| "is corrupt: SHA-256 does not match the manifest".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::tests::manifest;
    use std::fs;

    async fn open(dir: &Path) -> Result<Backup, OpenError> {
        Backup::open(Place::Folder(dir.to_owned())).await
    }

    /// Modifies a valid backup, whose files contain `state`, and checks which faults are reported.
    async fn check(change: impl FnOnce(&Path), expected: &[&str]) {
        let dir = tempfile::tempdir().expect("writable");
        let manifest = manifest();
        for part in &manifest.parts {
            fs::write(dir.path().join(&part.file), "state").expect("writable");
        }
        fs::write(dir.path().join(MANIFEST), manifest.encode()).expect("writable");
        change(dir.path());
        let faults = open(dir.path()).await.expect("a manifest").faults().await;
        let faults: Vec<String> = faults.iter().map(Fault::to_string).collect();
        assert_eq!(faults, expected);
    }

    #[tokio::test]
    async fn every_file_must_match_the_manifest() {
        let write = |name: &'static str, text: &'static str| {
            move |folder: &Path| fs::write(folder.join(name), text).expect("writable")
        };
        check(|_| {}, &[]).await;
        check(
            write("shard-2.snapshot", "stale"),
            &["shard-2.snapshot: is corrupt: SHA-256 does not match the manifest"],
        )
        .await;
        check(write("keys.snapshot", "stat"), &["keys.snapshot: has 4 bytes, but the manifest lists 5"])
            .await;
        check(
            |folder| fs::remove_file(folder.join("shard-1.snapshot")).expect("there"),
            &["shard-1.snapshot: is missing"],
        )
        .await;
        check(
            |folder| {
                write("shard-1.snapshot", "")(folder);
                write("shard-2.snapshot", "statE")(folder);
            },
            &[
                "shard-1.snapshot: has 0 bytes, but the manifest lists 5",
                "shard-2.snapshot: is corrupt: SHA-256 does not match the manifest",
            ],
        )
        .await;
    }

    #[tokio::test]
    async fn without_a_manifest_there_is_no_backup() {
        let dir = tempfile::tempdir().expect("writable");
        assert!(matches!(open(dir.path()).await, Err(OpenError::None { .. })));
        fs::write(dir.path().join(MANIFEST), "{\"format\":2,\"release\":\"0.9.0\"}\n").expect("writable");
        let refused = open(dir.path()).await.expect_err("a newer one").to_string();
        assert!(refused.contains("format 2, but this release supports formats up to 1"), "{refused}");
        let bytes = manifest().encode();
        fs::write(dir.path().join(MANIFEST), &bytes[..bytes.len() - 9]).expect("writable");
        assert!(matches!(open(dir.path()).await, Err(OpenError::Unreadable { .. })));
    }
}
