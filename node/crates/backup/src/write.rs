//! Writes a backup: the snapshot files first, and the manifest last.

use crate::{
    digest::Sha256,
    manifest::{About, MANIFEST, Manifest, Part},
    place::{Cause, Place, Sink},
};
use banyan_model::Timestamp;
use bytes::Bytes;

/// Failure to write a backup.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The location already contains a backup.
    #[error("{place} already contains a backup; choose another location")]
    Taken {
        /// The backup location.
        place: String,
    },
    /// A file cannot be written.
    #[error("failed to write {file}")]
    Io {
        /// The file.
        file: String,
        /// The cause.
        #[source]
        source: Cause,
    },
}

/// A backup in progress. The location holds no valid backup until [`Draft::finish`] succeeds.
#[derive(Debug)]
pub struct Draft {
    place: Place,
    parts: Vec<Part>,
}

/// A file that is being written.
#[derive(Debug)]
pub struct PartFile {
    name: String,
    sink: Sink,
    sha256: Hasher,
    content: ContentSummary,
}

struct Hasher(Sha256);

impl std::fmt::Debug for Hasher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Sha256")
    }
}

/// Size and checksum of the content written so far.
#[derive(Clone, Debug, Default)]
pub struct ContentSummary {
    /// Number of bytes.
    pub bytes: u64,
    crc32: crc32fast::Hasher,
}

impl ContentSummary {
    /// Returns the CRC-32 of the content.
    pub fn crc32(&self) -> u32 {
        self.crc32.clone().finalize()
    }
}

impl Draft {
    /// Starts a backup. Creates a missing directory, and replaces the files of an interrupted backup.
    ///
    /// # Errors
    /// [`WriteError::Taken`], or the location is not writable.
    pub async fn begin(place: Place) -> Result<Draft, WriteError> {
        place.prepare().map_err(write_error(place.to_string()))?;
        match place.size(MANIFEST).await.map_err(write_error(place.name(MANIFEST)))? {
            Some(_) => Err(WriteError::Taken { place: place.to_string() }),
            None => Ok(Draft { place, parts: Vec::new() }),
        }
    }

    /// Starts a file of `bytes` bytes, replacing any existing file.
    ///
    /// # Errors
    /// [`WriteError::Io`].
    pub async fn file(&self, name: &str, bytes: u64) -> Result<PartFile, WriteError> {
        PartFile::create(&self.place, name, bytes).await
    }

    /// Completes a file and adds it to the manifest; `part` describes it, except for size and digest.
    ///
    /// # Errors
    /// [`WriteError::Io`].
    pub async fn add(&mut self, file: PartFile, part: Part) -> Result<(), WriteError> {
        let part = file.complete(part).await?;
        self.include([part]);
        Ok(())
    }

    /// Adds completed files to the manifest.
    pub fn include(&mut self, parts: impl IntoIterator<Item = Part>) {
        self.parts.extend(parts);
    }

    /// Completes the backup: writes the manifest atomically.
    ///
    /// # Errors
    /// [`WriteError::Io`], in which case there is no backup.
    pub async fn finish(self, about: About, ended: Timestamp) -> Result<Manifest, WriteError> {
        let manifest = Manifest { about: About { ended: ended.to_string(), ..about }, parts: self.parts };
        let result = self.place.publish(MANIFEST, manifest.encode()).await;
        result.map_err(write_error(self.place.name(MANIFEST)))?;
        Ok(manifest)
    }
}

impl PartFile {
    pub(crate) async fn create(place: &Place, name: &str, bytes: u64) -> Result<PartFile, WriteError> {
        place.prepare().map_err(write_error(place.to_string()))?;
        let sink = place.write(name, bytes).await;
        let name = place.name(name);
        let sink = sink.map_err(write_error(name.clone()))?;
        Ok(PartFile { name, sink, sha256: Hasher(Sha256::new()), content: ContentSummary::default() })
    }

    /// Appends bytes to the file.
    ///
    /// # Errors
    /// [`WriteError::Io`].
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), WriteError> {
        self.sha256.0.update(&bytes);
        self.content.crc32.update(&bytes);
        self.content.bytes += bytes.len() as u64;
        self.sink.write(bytes).await.map_err(write_error(self.name.clone()))
    }

    /// Completes the file; `part` describes it, except for size and digest. [`Draft::include`] adds it to the manifest.
    ///
    /// # Errors
    /// [`WriteError::Io`].
    pub async fn complete(self, part: Part) -> Result<Part, WriteError> {
        Ok(Part { bytes: self.content.bytes, sha256: self.finish().await?, ..part })
    }

    /// Completes the file, and returns its SHA-256.
    ///
    /// # Errors
    /// [`WriteError::Io`].
    pub async fn finish(self) -> Result<String, WriteError> {
        self.sink.finish().await.map_err(write_error(self.name))?;
        Ok(self.sha256.0.finish())
    }

    /// Returns the size and checksum of the content written so far.
    pub fn written(&self) -> &ContentSummary {
        &self.content
    }

    /// Discards the unfinished file.
    pub async fn give_up(self) {
        self.sink.give_up().await;
    }
}

fn write_error(file: String) -> impl FnOnce(Cause) -> WriteError {
    |source| WriteError::Io { file, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Backup, OpenError,
        manifest::tests::{part, settings},
    };

    #[tokio::test]
    async fn a_backup_exists_once_its_manifest_is_written_and_is_never_overwritten() {
        let parent = tempfile::tempdir().expect("writable");
        let place = || Place::Folder(parent.path().join("monday"));
        let about = || About::new(7, "0.1.0", Timestamp(0), settings());
        let write = async |text: &'static [u8]| {
            let mut draft = Draft::begin(place()).await.expect("no backup yet");
            let mut file = draft.file("shard-1.snapshot", text.len() as u64).await.expect("writable");
            for piece in text.chunks(3) {
                file.write(Bytes::from_static(piece)).await.expect("writable");
            }
            assert_eq!(
                (file.written().bytes, file.written().crc32()),
                (text.len() as u64, crc32fast::hash(text))
            );
            draft.add(file, part(1, Some((0, u64::MAX)), "shard-1.snapshot")).await.expect("writable");
            draft
        };
        drop(write(b"longer than the next one").await);
        assert!(matches!(Backup::open(place()).await, Err(OpenError::None { .. })), "interrupted");

        let manifest = write(b"the state").await.finish(about(), Timestamp(1)).await.expect("writable");
        let backup = Backup::open(place()).await.expect("a backup");
        assert_eq!((backup.manifest(), backup.faults().await), (&manifest, Vec::new()));
        assert_eq!(manifest.parts[0].bytes, 9);
        assert!(matches!(Draft::begin(place()).await, Err(WriteError::Taken { .. })));
    }
}
