//! The location of a backup: a directory, or a prefix in a bucket of an S3-compatible store.
//!
//! A location holds files with plain names. In a directory, the manifest appears atomically through a rename; in a
//! bucket, every object appears when its upload completes. The store's credentials, endpoint and region come from the
//! usual environment variables (`AWS_ACCESS_KEY_ID`, `AWS_ENDPOINT_URL`, ...), never from the address.
//!
//! Invariants: memory use does not grow with the file size; files in a directory are readable only by their owner.

mod tree;

pub(crate) use tree::Version;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use object_store::{
    ClientConfigKey, GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt, WriteMultipart,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey},
};
use std::{
    error::Error,
    fmt,
    fs::{self, File, OpenOptions},
    io::{self, Read, Write},
    ops::Range,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

/// URL scheme of object store addresses.
const SCHEME: &str = "s3://";
const READ_BYTES: usize = 256 << 10;
/// Minimum part size of a multipart upload; S3 requires at least 5 MiB.
const PART_BYTES_MIN: u64 = 8 << 20;
/// Maximum number of parts per upload; S3 accepts 10,000.
const PARTS_MAX: u64 = 9_000;
/// Size of one range request, and the number of attempts for it; the library backs off between attempts.
const RANGE_BYTES: u64 = 8 << 20;
const RANGE_TRIES: u32 = 5;
/// Default request and read timeouts, unless the environment sets them. Stores can take minutes to assemble the parts
/// of a large upload.
const DEFAULT_TIMEOUTS: [(&str, ClientConfigKey, &str); 2] = [
    ("AWS_TIMEOUT", ClientConfigKey::Timeout, "10 minutes"),
    ("AWS_READ_TIMEOUT", ClientConfigKey::ReadTimeout, "2 minutes"),
];
/// Number of parts that are uploaded concurrently.
const PARTS_IN_FLIGHT: usize = 3;

pub(crate) type Cause = Box<dyn Error + Send + Sync>;

/// An address that is not a valid backup location.
#[derive(Debug, thiserror::Error)]
#[error("{address} is not a valid backup location")]
pub struct PlaceError {
    /// The address.
    pub address: String,
    /// The cause.
    #[source]
    source: Cause,
}

/// The location of a backup.
#[derive(Clone, Debug)]
pub enum Place {
    /// A local directory.
    Folder(PathBuf),
    /// A prefix in an object store.
    Bucket(Bucket),
}

/// A prefix in a bucket.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<AmazonS3>,
    /// The settings of `store`.
    builder: Arc<AmazonS3Builder>,
    prefix: object_store::path::Path,
    address: String,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Folder(dir) => write!(f, "{}", dir.display()),
            Place::Bucket(bucket) => f.write_str(&bucket.address),
        }
    }
}

impl Place {
    /// Parses a directory path or `s3://bucket/prefix`, without accessing the location.
    ///
    /// # Errors
    /// [`PlaceError`] for an invalid address, or invalid environment variables for the store.
    pub fn at(address: &Path) -> Result<Place, PlaceError> {
        let Some(rest) = address.to_str().and_then(|address| address.strip_prefix(SCHEME)) else {
            return Ok(Place::Folder(address.to_owned()));
        };
        let address = format!("{SCHEME}{}", rest.trim_end_matches('/'));
        let refused = |source: Cause| PlaceError { address: address.clone(), source };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = object_store::path::Path::parse(prefix).map_err(|error| refused(error.into()))?;
        let mut store = AmazonS3Builder::from_env().with_bucket_name(bucket);
        for (variable, key, timeout) in DEFAULT_TIMEOUTS {
            if std::env::var_os(variable).is_none() {
                store = store.with_config(AmazonS3ConfigKey::Client(key), timeout);
            }
        }
        let bucket = Bucket::new(store, prefix, address.clone());
        bucket.map(Place::Bucket).map_err(|error| refused(error.into()))
    }

    /// Returns the full name of a file, for messages.
    pub(crate) fn name(&self, file: &str) -> String {
        format!("{self}/{file}")
    }

    /// Creates the directory if it is missing.
    pub(crate) fn prepare(&self) -> Result<(), Cause> {
        match self {
            Place::Folder(dir) => Ok(fs::create_dir_all(dir)?),
            // Buckets are created by the store's owner.
            Place::Bucket(_) => Ok(()),
        }
    }

    /// Returns the size of a file; `None` if it does not exist.
    pub(crate) async fn size(&self, file: &str) -> Result<Option<u64>, Cause> {
        match self {
            Place::Folder(dir) => match fs::metadata(dir.join(file)) {
                Ok(meta) => Ok(Some(meta.len())),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error.into()),
            },
            Place::Bucket(bucket) => match bucket.store.head(&bucket.prefix.clone().join(file)).await {
                Ok(meta) => Ok(Some(meta.size)),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                Err(error) => Err(error.into()),
            },
        }
    }

    /// Streams the content of a file. The stream ends only after the whole file has been read.
    pub(crate) async fn read(
        &self,
        file: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, Cause>> + Send + Unpin + use<>, Cause> {
        Ok(match self {
            Place::Folder(dir) => {
                let file = File::open(dir.join(file))?;
                stream::unfold(Some(file), |file| async {
                    let mut file = file?;
                    let mut buffer = vec![0; READ_BYTES];
                    match file.read(&mut buffer) {
                        Ok(0) => None,
                        Ok(read) => {
                            buffer.truncate(read);
                            Some((Ok(Bytes::from(buffer)), Some(file)))
                        }
                        Err(error) => Some((Err(error.into()), None)),
                    }
                })
                .boxed()
            }
            Place::Bucket(bucket) => bucket.ranges(bucket.prefix.clone().join(file)).await?.boxed(),
        })
    }

    /// Opens a file for writing `bytes` bytes, replacing any existing file.
    pub(crate) async fn write(&self, file: &str, bytes: u64) -> Result<Sink, Cause> {
        Ok(match self {
            Place::Folder(dir) => {
                let file = create_private(&dir.join(file))?;
                File::open(dir)?.sync_all()?;
                Sink::File(file)
            }
            Place::Bucket(bucket) => {
                let upload = bucket.store.put_multipart(&bucket.prefix.clone().join(file)).await?;
                let part = PART_BYTES_MIN.max(bytes.div_ceil(PARTS_MAX));
                Sink::Upload(WriteMultipart::new_with_chunk_size(upload, usize::try_from(part)?))
            }
        })
    }

    /// Writes a file atomically and durably, and creates the directory if it is missing.
    ///
    /// # Errors
    /// The error of the file system or the object store.
    pub async fn put(&self, file: &str, bytes: Vec<u8>) -> Result<(), Box<dyn Error + Send + Sync>> {
        self.prepare()?;
        self.publish(file, bytes).await
    }

    /// Reads a small file; `None` if it does not exist.
    ///
    /// # Errors
    /// The error of the file system or the object store.
    pub async fn get(&self, file: &str) -> Result<Option<Vec<u8>>, Box<dyn Error + Send + Sync>> {
        if self.size(file).await?.is_none() {
            return Ok(None);
        }
        let parts: Vec<Bytes> = self.read(file).await?.try_collect().await?;
        Ok(Some(parts.concat()))
    }

    /// Writes a small file atomically, after everything that was written before.
    pub(crate) async fn publish(&self, file: &str, bytes: Vec<u8>) -> Result<(), Cause> {
        match self {
            Place::Folder(dir) => {
                let path = dir.join(file);
                let draft = path.with_extension("draft");
                let mut file = create_private(&draft)?;
                file.write_all(&bytes)?;
                file.sync_all()?;
                // Sync the directory first, so that the other files exist when the manifest appears.
                File::open(dir)?.sync_all()?;
                fs::rename(&draft, &path)?;
                File::open(dir)?.sync_all()?;
            }
            Place::Bucket(bucket) => {
                bucket.store.put(&bucket.prefix.clone().join(file), bytes.into()).await?;
            }
        }
        Ok(())
    }
}

impl Bucket {
    fn new(
        builder: AmazonS3Builder,
        prefix: object_store::path::Path,
        address: String,
    ) -> object_store::Result<Bucket> {
        Ok(Bucket { store: Arc::new(builder.clone().build()?), builder: Arc::new(builder), prefix, address })
    }

    /// Reads an object with one request per range, so that each range gets the full timeout on a slow store and an
    /// interrupted request loses at most one range.
    async fn ranges(
        &self,
        path: object_store::path::Path,
    ) -> Result<impl Stream<Item = Result<Bytes, Cause>> + Send + use<>, Cause> {
        let store = Arc::clone(&self.store);
        let meta = self.store.head(&path).await?;
        Ok(stream::try_unfold(0, move |from| {
            let store = Arc::clone(&store);
            let meta = meta.clone();
            async move {
                let to = meta.size.min(from + RANGE_BYTES);
                if from < to { Ok(Some((range(&store, &meta, from..to).await?, to))) } else { Ok(None) }
            }
        }))
    }
}

async fn range(store: &AmazonS3, of: &ObjectMeta, range: Range<u64>) -> Result<Bytes, Cause> {
    let options = || GetOptions {
        range: Some(range.clone().into()),
        // All ranges must come from the same version of the object.
        if_match: of.e_tag.clone(),
        ..GetOptions::default()
    };
    let mut tries = 1;
    loop {
        let response = async { store.get_opts(&of.location, options()).await?.bytes().await };
        match response.await {
            Err(error) if tries < RANGE_TRIES && !is_permanent(&error) => {
                tracing::debug!(%error, ?range, tries, "retrying a range request for a backup file");
                tries += 1;
            }
            result => return Ok(result?),
        }
    }
}

/// Returns true if a retry would fail in the same way.
fn is_permanent(error: &object_store::Error) -> bool {
    use object_store::Error::{NotFound, PermissionDenied, Precondition, Unauthenticated};
    matches!(error, NotFound { .. } | Precondition { .. } | PermissionDenied { .. } | Unauthenticated { .. })
}

/// A file that is being written.
#[derive(Debug)]
pub(crate) enum Sink {
    File(File),
    Upload(WriteMultipart),
}

impl Sink {
    pub(crate) async fn write(&mut self, bytes: Bytes) -> Result<(), Cause> {
        match self {
            Sink::File(file) => file.write_all(&bytes)?,
            Sink::Upload(upload) => {
                upload.wait_for_capacity(PARTS_IN_FLIGHT).await?;
                upload.put(bytes);
            }
        }
        Ok(())
    }

    /// Completes the file, which is durable once this returns.
    pub(crate) async fn finish(self) -> Result<(), Cause> {
        match self {
            Sink::File(file) => file.sync_all()?,
            Sink::Upload(upload) => drop(upload.finish().await?),
        }
        Ok(())
    }

    /// Aborts an unfinished upload, whose parts would otherwise remain invisible in the store and cost money.
    pub(crate) async fn give_up(self) {
        if let Sink::Upload(upload) = self
            && let Err(error) = upload.abort().await
        {
            tracing::warn!(%error, "failed to abort an upload; its parts remain in the object store");
        }
    }
}

/// Creates a file that only its owner can read: the state contains data that access rights protect.
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpStream},
    };

    fn place_at(endpoint: String) -> Place {
        let builder = AmazonS3Builder::new()
            .with_endpoint(endpoint)
            .with_allow_http(true)
            .with_skip_signature(true)
            .with_region("test")
            .with_bucket_name("b");
        Place::Bucket(Bucket::new(builder, "monday".into(), "s3://b".to_owned()).expect("a store"))
    }

    /// Returns the next part of a request, in lower case.
    async fn read_until(stream: &mut TcpStream, end: &str) -> io::Result<String> {
        let mut received = Vec::new();
        while !received.ends_with(end.as_bytes()) {
            received.push(stream.read_u8().await?);
        }
        Ok(String::from_utf8_lossy(&received).to_ascii_lowercase())
    }

    #[tokio::test]
    async fn a_store_without_bulk_deletes_gets_single_ones_and_a_locked_object_stops_no_other() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let place = place_at(format!("http://{}", listener.local_addr().expect("bound")));
        let deleted = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&deleted);
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let head = read_until(&mut stream, "\r\n\r\n").await.expect("a request");
                let status = match head.strip_prefix("delete /b/monday/") {
                    None => read_until(&mut stream, "</Delete>").await.map(|_| 400).expect("a bulk delete"),
                    Some(name) if name.starts_with("locked") => 403,
                    Some(name) if name.starts_with("missing") => 404,
                    Some(_) => 204,
                };
                counted.fetch_add(usize::from(status == 204), Ordering::Relaxed);
                let response =
                    format!("HTTP/1.1 {status} X\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
                stream.write_all(response.as_bytes()).await.expect("the client listens");
            }
        });
        for (first, succeeds) in [("missing", true), ("locked", false)] {
            let files = (0..50).map(|number| format!("segment-{number}")).chain([first.to_owned()]);
            let result = place.delete(files.collect()).await;
            assert_eq!((result.is_ok(), deleted.swap(0, Ordering::Relaxed)), (succeeds, 50), "{result:?}");
        }
    }

    /// Serves HEAD and range requests for one object, and truncates the third range response.
    async fn answer(mut stream: TcpStream, object: &[u8], ranges: &AtomicUsize) -> io::Result<()> {
        let head = read_until(&mut stream, "\r\n\r\n").await?;
        let size = object.len();
        let common = "last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\netag: \"one\"\r\nconnection: close\r\n";
        if head.starts_with("head") {
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {size}\r\n{common}\r\n");
            return stream.write_all(head.as_bytes()).await;
        }
        let range =
            head.lines().find_map(|line| line.strip_prefix("range: bytes=")).expect("a range is asked for");
        assert!(head.contains("if-match: \"one\""), "of the same object: {head}");
        let (from, last) = range.split_once('-').expect("both ends");
        let (from, last): (usize, usize) = (from.parse().expect("a number"), last.parse().expect("a number"));
        let part = &object[from..=last];
        let head = format!(
            "HTTP/1.1 206 Partial Content\r\ncontent-range: bytes {from}-{last}/{size}\r\ncontent-length: {}\r\n{common}\r\n",
            part.len()
        );
        stream.write_all(head.as_bytes()).await?;
        let is_broken = ranges.fetch_add(1, Ordering::Relaxed) == 2;
        stream.write_all(if is_broken { &part[..part.len() / 2] } else { part }).await
    }

    #[tokio::test]
    async fn a_large_object_is_read_in_ranges_and_an_interrupted_range_is_retried() {
        let object: Arc<Vec<u8>> = Arc::new((0..3 * RANGE_BYTES + 5).map(|at| (at % 251) as u8).collect());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let endpoint = format!("http://{}", listener.local_addr().expect("bound"));
        let ranges = Arc::new(AtomicUsize::new(0));
        let served = Arc::clone(&object);
        let counted = Arc::clone(&ranges);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let object = Arc::clone(&served);
                let ranges = Arc::clone(&counted);
                tokio::spawn(
                    async move { answer(stream, &object, &ranges).await.expect("the client listens") },
                );
            }
        });
        let place = place_at(endpoint);
        let mut read = Vec::new();
        let mut pieces = place.read("shard-1").await.expect("it is there");
        while let Some(piece) = pieces.next().await {
            read.extend_from_slice(&piece.expect("a range"));
        }
        assert!(read == *object, "{} bytes of {}", read.len(), object.len());
        assert!(ranges.load(Ordering::Relaxed) >= 5, "four ranges, and one of them again");
    }
}
