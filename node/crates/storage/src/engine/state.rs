//! The state engine: sled, with additions for surviving power cuts.
//!
//! - sled itself is patched (decision 52): it syncs each write, propagates every disk error, and cannot deadlock when
//!   its file shrinks. It also writes a leaf only once per batch (decision 57).
//! - Anything larger than a quarter of a segment, such as a leaf of 16 values, becomes a file under `blobs/`, which
//!   sled never syncs and rarely frees. Values are therefore split into chunks of [`CHUNK_BYTES`]. If a blob is created
//!   anyway (for hundreds of long keys in one inner page), it is synced before the page that refers to it.
//! - sled silently ignores corruption, so [`segments::check`] runs first.
//! - If sled is killed while it writes one of its own snapshots, it fails to reopen; see
//!   [`remove_unfinished_snapshots`].
//! - All readers wait while a batch is written, so each batch should contain the changes of one group only.
//!
//! Keys: `0 | key` holds `0 | value`, or `1 | chunks (u32)`; in the latter case `1 | key | number (u32)` hold the
//! chunks. Numbers are big-endian.

#[cfg(test)]
mod batches;
#[cfg(test)]
mod mounted;
mod segments;

use std::collections::HashSet;
use std::error::Error;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Change, EngineError, StateEngine, Visit, contain};

/// 17 chunks with their keys are well below the 128 KiB at which sled stores a leaf as a blob.
const CHUNK_BYTES: usize = 4 << 10;

const HEAD: u8 = 0;
const CHUNK: u8 = 1;

const WHOLE: u8 = 0;
const CHUNKED: u8 = 1;

/// Number of attempts to read the chunks of a value that is being replaced concurrently.
const READ_ATTEMPTS: u32 = 8;

/// How long a dropped handle in this process may still hold sled's lock.
const LOCK_WAIT: Duration = Duration::from_secs(5);

pub(crate) struct SledState {
    db: sled::Db,
    blobs: PathBuf,
    blobs_synced: Mutex<HashSet<OsString>>,
    /// True if any value is chunked; otherwise removing a value needs no chunk lookup.
    has_chunks: AtomicBool,
}

impl SledState {
    /// Opens the state in `dir`, or creates it.
    pub(crate) fn open(dir: &Path, config: &crate::Config) -> Result<SledState, EngineError> {
        remove_unfinished_snapshots(dir)?;
        segments::check(dir)?;
        let sled = sled::Config::new()
            .path(dir)
            .segment_size(segments::SEGMENT_BYTES)
            .cache_capacity(config.state_cache_bytes);
        let db = contain(|| open_with_retry(&sled))?;
        let blobs = dir.join("blobs");
        for file in ["db", "conf"] {
            File::open(dir.join(file))?.sync_all()?;
        }
        for folder in [Some(blobs.as_path()), Some(dir), dir.parent()].into_iter().flatten() {
            File::open(folder)?.sync_all()?;
        }
        let has_chunks = db.range([CHUNK]..[CHUNK + 1]).next().transpose()?.is_some();
        Ok(SledState { db, blobs, blobs_synced: Mutex::default(), has_chunks: AtomicBool::new(has_chunks) })
    }

    /// Returns the value that the record under `0 | key` represents.
    fn value(&self, key: &[u8], head: &[u8]) -> Result<Bytes, EngineError> {
        match head.split_first() {
            Some((&WHOLE, value)) => Ok(Bytes::copy_from_slice(value)),
            Some((&CHUNKED, count)) => {
                let mut value = Vec::new();
                for number in 0..chunk_count(count)? {
                    let chunk = self.db.get(chunk_key(key, number))?;
                    value.extend_from_slice(&chunk.ok_or("a chunk of a value is missing")?);
                }
                Ok(value.into())
            }
            _ => Err("a value has an unknown tag byte".into()),
        }
    }

    /// Returns the value of a row found by a scan; `None` if the row was deleted meanwhile. The writer may replace the
    /// chunks while they are being read, so a failed read is retried from the row.
    fn scanned(&self, key: &[u8], head: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let mut read = self.value(key, head);
        let mut attempts = 0;
        while read.is_err() && attempts < READ_ATTEMPTS {
            attempts += 1;
            let Some(head) = self.db.get(head_key(key))? else {
                return Ok(None);
            };
            read = self.value(key, &head);
        }
        read.map(Some)
    }

    fn remove_chunks(&self, key: &[u8], batch: &mut sled::Batch) -> Result<(), EngineError> {
        if let Some((&CHUNKED, count)) = self.db.get(head_key(key))?.as_deref().and_then(<[u8]>::split_first)
        {
            for number in 0..chunk_count(count)? {
                batch.remove(chunk_key(key, number));
            }
        }
        Ok(())
    }

    fn sync_blobs(&self) -> Result<(), EngineError> {
        let mut synced = self.blobs_synced.lock();
        let mut present = HashSet::new();
        for blob in fs::read_dir(&self.blobs)? {
            let blob = blob?;
            if !synced.contains(&blob.file_name()) {
                match File::open(blob.path()) {
                    Ok(file) => file.sync_all()?,
                    // The file was replaced and removed meanwhile.
                    Err(error) if error.kind() == ErrorKind::NotFound => continue,
                    Err(error) => return Err(error.into()),
                }
            }
            present.insert(blob.file_name());
        }
        if *synced != present {
            File::open(&self.blobs)?.sync_all()?;
            *synced = present;
        }
        Ok(())
    }
}

/// Returns the kind of an I/O error of sled or the standard library.
pub(super) fn io_kind(error: &(dyn Error + 'static)) -> Option<ErrorKind> {
    match error.downcast_ref::<sled::Error>() {
        Some(sled::Error::Io(error)) => Some(error.kind()),
        _ => error.downcast_ref::<std::io::Error>().map(std::io::Error::kind),
    }
}

/// Removes a snapshot that sled did not finish, which sled would treat as the newest one and reject. Nothing depends on
/// the file, because it is used only after it gets its final name.
fn remove_unfinished_snapshots(dir: &Path) -> Result<(), EngineError> {
    let files = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        files => files?,
    };
    for file in files {
        let name = file?.file_name();
        if name.to_str().is_some_and(|name| name.starts_with("snap.") && name.ends_with(".generating")) {
            fs::remove_file(dir.join(name))?;
        }
    }
    Ok(())
}

/// Opens sled, and retries while the lock is held, because sled's threads release it shortly after the last handle is
/// dropped. The store's own lock, one level up, prevents a second process from opening the directory.
fn open_with_retry(config: &sled::Config) -> Result<sled::Db, EngineError> {
    let begin = Instant::now();
    loop {
        match config.open() {
            Err(sled::Error::Io(error))
                if error.to_string().contains("could not acquire lock") && begin.elapsed() < LOCK_WAIT =>
            {
                std::thread::sleep(Duration::from_millis(10));
            }
            opened => return Ok(opened?),
        }
    }
}

fn head_key(key: &[u8]) -> Vec<u8> {
    [&[HEAD], key].concat()
}

fn chunk_key(key: &[u8], number: u32) -> Vec<u8> {
    [&[CHUNK], key, &number.to_be_bytes()].concat()
}

fn chunk_count(bytes: &[u8]) -> Result<u32, EngineError> {
    Ok(u32::from_be_bytes(bytes.try_into().map_err(|_| "the chunk count is not 4 bytes long")?))
}

impl StateEngine for SledState {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        contain(|| self.db.get(head_key(key))?.map(|head| self.value(key, &head)).transpose())
    }

    fn scan(&self, from: &[u8], to: &[u8], reverse: bool, visit: Visit<'_>) -> Result<(), EngineError> {
        contain(|| {
            let mut range = self.db.range(head_key(from)..head_key(to));
            while let Some(row) = if reverse { range.next_back() } else { range.next() } {
                let (key, head) = row?;
                let key = &key[1..];
                let flow = match head.split_first() {
                    Some((&WHOLE, value)) => visit(key, value),
                    _ => match self.scanned(key, &head)? {
                        Some(value) => visit(key, &value),
                        None => ControlFlow::Continue(()),
                    },
                };
                if flow.is_break() {
                    break;
                }
            }
            Ok(())
        })
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change<'_>>) -> Result<(), EngineError> {
        let mut batch = sled::Batch::default();
        for Change { key, value, new } in changes {
            if !new && self.has_chunks.load(Ordering::Acquire) {
                self.remove_chunks(key, &mut batch)?;
            }
            let Some(value) = value else {
                batch.remove(head_key(key));
                continue;
            };
            if value.len() <= CHUNK_BYTES {
                batch.insert(head_key(key), [&[WHOLE], value.as_ref()].concat());
                continue;
            }
            self.has_chunks.store(true, Ordering::Release);
            let mut count = 0_u32;
            for chunk in value.chunks(CHUNK_BYTES) {
                batch.insert(chunk_key(key, count), chunk);
                count += 1;
            }
            batch.insert(head_key(key), [&[CHUNKED], count.to_be_bytes().as_slice()].concat());
        }
        contain(|| Ok(self.db.apply_batch(batch)?))
    }

    fn sync(&self) -> Result<(), EngineError> {
        contain(|| {
            self.db.flush()?;
            self.sync_blobs()
        })
    }

    fn check(&self) -> Result<(), EngineError> {
        Ok(self.db.context.global_error()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(state: &SledState, key: &[u8], value: Option<&Bytes>) {
        state.write(&mut std::iter::once(Change { key, value, new: false })).unwrap();
    }

    fn rows(state: &SledState) -> Vec<(Vec<u8>, usize)> {
        let mut rows = Vec::new();
        state
            .scan(&[], &[255], false, &mut |key, value| {
                rows.push((key.to_vec(), value.len()));
                ControlFlow::Continue(())
            })
            .unwrap();
        rows
    }

    #[test]
    fn a_snapshot_that_was_being_written_does_not_keep_the_state_from_opening() {
        let dir = tempfile::tempdir().unwrap();
        let open = || SledState::open(dir.path(), &crate::Config::default());
        put(&open().unwrap(), b"a", Some(&Bytes::from_static(b"1")));
        for written in [&[][..], &[7; 40]] {
            let unfinished = dir.path().join("snap.00000000000FFFFF.generating");
            fs::write(&unfinished, written).unwrap();
            assert_eq!(open().unwrap().get(b"a").unwrap().as_deref(), Some(&b"1"[..]));
            assert!(!unfinished.exists());
        }
    }

    #[test]
    fn a_large_value_is_read_whole_and_leaves_no_chunks_behind() {
        let dir = tempfile::tempdir().unwrap();
        let state = SledState::open(&dir.path().join("state"), &crate::Config::default()).unwrap();
        let large: Bytes = (0..300_000_u32).map(|number| number as u8).collect::<Vec<_>>().into();
        put(&state, b"a", Some(&large));
        put(&state, b"b", Some(&large.slice(..CHUNK_BYTES)));
        put(&state, b"c", Some(&large.slice(..CHUNK_BYTES + 1)));
        assert_eq!(state.get(b"a").unwrap(), Some(large.clone()));
        assert_eq!(rows(&state), [(b"a".to_vec(), 300_000), (b"b".to_vec(), 4_096), (b"c".to_vec(), 4_097)]);
        state.sync().unwrap();
        assert_eq!(fs::read_dir(dir.path().join("state/blobs")).unwrap().count(), 0);

        put(&state, b"a", Some(&large.slice(..5_000)));
        assert_eq!(state.db.range([CHUNK]..).count(), 4);
        put(&state, b"a", Some(&Bytes::from_static(b"small")));
        put(&state, b"c", None);
        assert_eq!(state.get(b"a").unwrap().as_deref(), Some(b"small".as_slice()));
        assert_eq!(rows(&state), [(b"a".to_vec(), 5), (b"b".to_vec(), 4_096)]);
        assert_eq!(state.db.range([CHUNK]..).count(), 0);
    }
}
