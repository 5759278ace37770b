//! The operations on a location that only an archive needs: subdirectories, listing, partial reads, conditional writes and
//! deletion.

use super::{Bucket, Cause, Place, RANGE_TRIES, create_private, is_permanent};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::{GetOptions, ObjectStore, PutMode, aws::AmazonS3, path::Path};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom, Write},
    ops::Range,
    os::unix::fs::MetadataExt,
};

/// What a listing shows of a file. It changes when the file is written again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Version {
    pub(crate) bytes: u64,
    /// The time of the last change in a directory, and a digest of the ETag in a bucket.
    tag: i64,
}

impl Place {
    /// Returns a subdirectory.
    pub(crate) fn child(&self, name: &str) -> Place {
        match self {
            Place::Folder(dir) => Place::Folder(dir.join(name)),
            Place::Bucket(bucket) => Place::Bucket(Bucket {
                store: bucket.store.clone(),
                builder: bucket.builder.clone(),
                prefix: bucket.prefix.clone().join(name),
                address: self.name(name),
            }),
        }
    }

    /// Returns the parent directory, and the name in it.
    pub(crate) fn split_last(&self) -> Option<(Place, &str)> {
        match self {
            Place::Folder(dir) => Some((Place::Folder(dir.parent()?.to_owned()), dir.file_name()?.to_str()?)),
            Place::Bucket(bucket) => {
                let (address, name) = bucket.address.rsplit_once('/')?;
                let prefix = bucket.prefix.parent()?;
                Some((Place::Bucket(Bucket { prefix, address: address.to_owned(), ..bucket.clone() }), name))
            }
        }
    }

    /// Returns the names of the files and subdirectories; none if the directory does not exist.
    pub(crate) async fn list(&self) -> Result<BTreeSet<String>, Cause> {
        match self {
            Place::Folder(dir) => {
                let entries = if_found(fs::read_dir(dir))?.into_iter().flatten();
                entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
            }
            Place::Bucket(bucket) => {
                let listed = bucket.store.list_with_delimiter(Some(&bucket.prefix)).await?;
                let paths =
                    listed.objects.iter().map(|object| &object.location).chain(&listed.common_prefixes);
                Ok(paths.filter_map(|path| path.filename()).map(str::to_owned).collect())
            }
        }
    }

    /// Returns the names of the files that sort after a name. A bucket does not transfer the others.
    pub(crate) async fn list_after(&self, name: &str) -> Result<BTreeSet<String>, Cause> {
        let Place::Bucket(bucket) = self else {
            return Ok(self.list().await?.into_iter().filter(|other| other.as_str() > name).collect());
        };
        let listed = bucket.store.list_with_offset(Some(&bucket.prefix), &bucket.prefix.clone().join(name));
        let names = listed.map_ok(|object| object.location.filename().unwrap_or_default().to_owned());
        Ok(names.try_collect().await?)
    }

    /// Like [`Place::list_after`], with the version of each file.
    pub(crate) async fn versions_after(&self, name: &str) -> Result<BTreeMap<String, Version>, Cause> {
        match self {
            Place::Folder(dir) => {
                let mut versions = BTreeMap::new();
                for file in self.list_after(name).await? {
                    if let Some(meta) = if_found(fs::metadata(dir.join(&file)))? {
                        let tag = meta.mtime().wrapping_mul(1_000_000_000).wrapping_add(meta.mtime_nsec());
                        versions.insert(file, Version { bytes: meta.len(), tag });
                    }
                }
                Ok(versions)
            }
            Place::Bucket(bucket) => {
                let listed =
                    bucket.store.list_with_offset(Some(&bucket.prefix), &bucket.prefix.clone().join(name));
                let versions = listed.map_ok(|object| {
                    let tag = crc32fast::hash(object.e_tag.unwrap_or_default().as_bytes()).into();
                    let file = object.location.filename().unwrap_or_default().to_owned();
                    (file, Version { bytes: object.size, tag })
                });
                Ok(versions.try_collect().await?)
            }
        }
    }

    /// Writes a small file atomically, unless it exists. `writer` distinguishes concurrent callers.
    pub(crate) async fn create(&self, file: &str, bytes: Vec<u8>, writer: u64) -> Result<(), Cause> {
        match self {
            Place::Folder(dir) => {
                let draft = dir.join(format!("{file}.{writer:016x}.draft"));
                let mut content = create_private(&draft)?;
                content.write_all(&bytes)?;
                content.sync_all()?;
                // Unlike a rename, a link never replaces a file.
                let linked = fs::hard_link(&draft, dir.join(file));
                fs::remove_file(&draft)?;
                File::open(dir)?.sync_all()?;
                match linked {
                    Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error.into()),
                    _ => Ok(()),
                }
            }
            Place::Bucket(bucket) => {
                let path = bucket.prefix.clone().join(file);
                match bucket.store.put_opts(&path, bytes.into(), PutMode::Create.into()).await {
                    Ok(_) | Err(object_store::Error::AlreadyExists { .. }) => Ok(()),
                    Err(error) => Err(error.into()),
                }
            }
        }
    }

    /// Returns the part of a range that a file has, and the size of the file; `None` if it does not exist.
    pub(crate) async fn read_range(
        &self,
        file: &str,
        range: Range<u64>,
    ) -> Result<Option<(Bytes, u64)>, Cause> {
        let bucket = match self {
            Place::Bucket(bucket) => bucket,
            Place::Folder(dir) => {
                let Some(mut file) = if_found(File::open(dir.join(file)))? else { return Ok(None) };
                let size = file.metadata()?.len();
                let mut bytes = vec![0; usize::try_from(range.end.min(size).saturating_sub(range.start))?];
                file.seek(SeekFrom::Start(range.start))?;
                file.read_exact(&mut bytes)?;
                return Ok(Some((bytes.into(), size)));
            }
        };
        let path = bucket.prefix.clone().join(file);
        let mut tries = 1;
        loop {
            let options = GetOptions { range: Some(range.clone().into()), ..GetOptions::default() };
            let read = async {
                let response = bucket.store.get_opts(&path, options).await?;
                let size = response.meta.size;
                Ok((response.bytes().await?, size))
            };
            let error = match read.await {
                Ok(read) => return Ok(Some(read)),
                Err(error) => error,
            };
            // S3 also rejects a range that starts at or after the end.
            match self.size(file).await? {
                None => return Ok(None),
                Some(size) if size <= range.start => return Ok(Some((Bytes::new(), size))),
                Some(_) if tries < RANGE_TRIES && !is_permanent(&error) => tries += 1,
                Some(_) => return Err(error.into()),
            }
        }
    }

    /// Deletes files, which need not exist.
    pub(crate) async fn delete(&self, files: BTreeSet<String>) -> Result<(), Cause> {
        match self {
            Place::Folder(dir) => {
                for file in files {
                    if_found(fs::remove_file(dir.join(file)))?;
                }
            }
            Place::Bucket(bucket) => {
                let paths: Vec<Path> =
                    files.into_iter().map(|file| bucket.prefix.clone().join(file)).collect();
                // Stores that lack DeleteObjects do not agree on an error for it.
                if let Err(error) = delete_objects(&bucket.store, paths.clone()).await {
                    tracing::debug!(%error, "a bulk delete failed; deleting the objects one by one");
                    let store = (*bucket.builder).clone().with_disable_bulk_delete(true).build()?;
                    delete_objects(&store, paths).await?;
                }
            }
        }
        Ok(())
    }
}

/// Deletes objects. An object that may not be deleted fails the call, but does not keep the others.
async fn delete_objects(store: &AmazonS3, paths: Vec<Path>) -> object_store::Result<()> {
    let mut results = store.delete_stream(stream::iter(paths).map(Ok).boxed());
    let mut outcome = Ok(());
    while let Some(result) = results.next().await {
        match result {
            Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
            Err(error @ object_store::Error::PermissionDenied { .. }) => outcome = Err(error),
            Err(error) => return Err(error),
        }
    }
    outcome
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
