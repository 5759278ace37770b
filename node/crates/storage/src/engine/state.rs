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
//! - All readers wait while a batch changes its leaves, so each batch should contain the changes of one group only.
//!
//! Each key has a *head*: a tag byte, and the value in the form that the tag names. The head is under `0 | key`, or in a
//! [`run`] of the lanes 4 and 5. The chunks of a large value are under `1 | key | number (u32)`. Numbers are big-endian. A
//! [`block`] of values is under `2 | key`, apart from the leaves that each new instance rewrites.

#[cfg(test)]
mod batches;
pub(crate) mod block;
mod columns;
#[cfg(test)]
mod compact_tests;
mod conversion;
mod cursor;
pub(crate) mod deflate;
mod dictionary;
mod head;
mod heads;
#[cfg(test)]
mod leaf_tests;
mod lz;
mod maintenance;
#[cfg(test)]
mod mounted;
mod read;
mod recent_runs;
#[cfg(test)]
mod restart_tests;
mod run;
#[cfg(test)]
mod run_tests;
mod segments;
mod shrink;
mod small_table;
pub(crate) mod trimmed;
mod varint;
mod write;

use std::collections::HashSet;
use std::error::Error;
use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Change, EngineError, StateEngine, StateStatus, Stored, Visit, VisitStored, contain};
use maintenance::Maintenance;
use read::{Moves, ScanMode};
use write::BatchBuilder;

/// 17 chunks with their keys are well below the 128 KiB at which sled stores a leaf as a blob.
const CHUNK_BYTES: usize = 4 << 10;

const HEAD: u8 = 0;
const CHUNK: u8 = 1;
const BLOCK: u8 = 2;
/// The only key of its kind, which [`shrink`] writes and nothing reads.
const PADDING: u8 = 3;
const RECORDS_LANE: u8 = 4;
const VALUES_LANE: u8 = 5;
/// The only key of its kind, which exists once the [`conversion`] is complete.
const CONVERTED: u8 = 6;

/// The value itself.
const WHOLE: u8 = 0;
/// The number of the value's chunks (u32).
const CHUNKED: u8 = 1;
/// Like the first two, for the compressed form of the value.
const DEFLATED: u8 = 2;
const CHUNKED_DEFLATED: u8 = 3;
/// The [`trimmed`] form of the value.
const TRIMMED: u8 = 4;

/// How long a dropped handle in this process may still hold sled's lock.
const LOCK_WAIT: Duration = Duration::from_secs(5);

pub(crate) struct SledState {
    db: sled::Db,
    blobs: PathBuf,
    blobs_synced: Mutex<HashSet<OsString>>,
    /// True if any value is chunked; otherwise removing a value needs no chunk lookup.
    has_chunks: AtomicBool,
    /// True once instances may be written in a form that earlier releases cannot read.
    is_compact: AtomicBool,
    /// True once heads are written to runs, and once all that belong there have been moved.
    has_runs: AtomicBool,
    is_converted: AtomicBool,
    /// Held while a batch is built and written, because it rewrites the runs and blocks that it has read.
    writer: Mutex<()>,
    moves: Moves,
    maintenance: Mutex<Maintenance>,
}

impl SledState {
    /// Opens the state in `dir`, or creates it.
    pub(crate) fn open(dir: &Path, config: &crate::Config) -> Result<SledState, EngineError> {
        wait_until_closed(dir)?;
        remove_unfinished_snapshots(dir)?;
        segments::check(dir)?;
        let sled = sled::Config::new()
            .path(dir)
            .segment_size(segments::SEGMENT_BYTES)
            .large_leaves(Some(BLOCK))
            .cache_capacity(config.state_cache_bytes);
        let db = contain(|| Ok(sled.open()?))?;
        let blobs = dir.join("blobs");
        for file in ["db", "conf"] {
            File::open(dir.join(file))?.sync_all()?;
        }
        for folder in [Some(blobs.as_path()), Some(dir), dir.parent()].into_iter().flatten() {
            File::open(folder)?.sync_all()?;
        }
        let has_chunks = db.range([CHUNK]..[CHUNK + 1]).next().transpose()?.is_some();
        let is_converted = db.contains_key([CONVERTED])?;
        let has_runs = is_converted || db.first_in(&[RECORDS_LANE], &[VALUES_LANE + 1])?.is_some();
        Ok(SledState {
            maintenance: Mutex::new(Maintenance::new(&db)),
            db,
            blobs,
            blobs_synced: Mutex::default(),
            has_chunks: AtomicBool::new(has_chunks),
            is_compact: AtomicBool::new(has_runs),
            has_runs: AtomicBool::new(has_runs),
            is_converted: AtomicBool::new(is_converted),
            writer: Mutex::default(),
            moves: Moves::default(),
        })
    }

    fn apply(&self, batch: sled::Batch) -> Result<(), EngineError> {
        contain(|| Ok(self.db.apply_batch_within(batch, || self.moves.begin())?))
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

/// Waits for sled's lock. After the last handle is dropped, sled's threads hold it briefly, and may still write to the file
/// or truncate it. The store's own lock, one level up, prevents a second process from opening the directory.
fn wait_until_closed(dir: &Path) -> Result<(), EngineError> {
    let file = match File::open(dir.join("db")) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    let begin = Instant::now();
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file.unlock()?),
            Err(TryLockError::WouldBlock) if begin.elapsed() < LOCK_WAIT => {
                std::thread::sleep(Duration::from_millis(10));
            }
            Err(TryLockError::WouldBlock) => return Err(format!("{} is still open", dir.display()).into()),
            Err(TryLockError::Error(error)) => return Err(error.into()),
        }
    }
}

fn head_key(key: &[u8]) -> Vec<u8> {
    [&[HEAD], key].concat()
}

fn block_key(key: &[u8]) -> Vec<u8> {
    [&[BLOCK], key].concat()
}

fn chunk_key(key: &[u8], number: u32) -> Vec<u8> {
    [&[CHUNK], key, &number.to_be_bytes()].concat()
}

fn chunk_count(bytes: &[u8]) -> Result<u32, EngineError> {
    Ok(u32::from_be_bytes(bytes.try_into().map_err(|_| "the chunk count is not 4 bytes long")?))
}

impl StateEngine for SledState {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        contain(|| self.read(key))
    }

    fn scan(&self, from: &[u8], to: &[u8], reverse: bool, visit: Visit<'_>) -> Result<(), EngineError> {
        let mode = if reverse { ScanMode::Reverse } else { ScanMode::Forward };
        contain(|| {
            self.read_range(from, to, mode, &mut |key, (Stored::Value(value) | Stored::Block(value))| {
                visit(key, value)
            })
        })
    }

    fn scan_packed(&self, from: &[u8], to: &[u8], visit: VisitStored<'_>) -> Result<(), EngineError> {
        contain(|| self.read_range(from, to, ScanMode::Packed, visit))
    }

    fn write_packed(&self, blocks: &[(Bytes, Bytes)]) -> Result<(), EngineError> {
        if !self.has_runs.load(Ordering::Acquire) {
            return block::write_rows(self, blocks);
        }
        let mut batch = sled::Batch::default();
        blocks.iter().for_each(|(key, packed)| batch.insert(block_key(key), &packed[..]));
        let _writer = self.writer.lock();
        self.apply(batch)
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change<'_>>) -> Result<(), EngineError> {
        let _writer = self.writer.lock();
        self.apply(contain(|| BatchBuilder::build(self, changes))?)
    }

    fn enable_compression(&self) {
        self.is_compact.store(true, Ordering::Release);
    }

    fn enable_runs(&self) {
        let _writer = self.writer.lock();
        self.enable_compression();
        self.has_runs.store(true, Ordering::Release);
    }

    fn maintain(&self, has_space: bool) -> Result<bool, EngineError> {
        contain(|| self.maintenance.lock().step(self, has_space))
    }

    fn status(&self) -> StateStatus {
        let pages = &self.db.context.pagecache;
        StateStatus {
            has_runs: self.has_runs.load(Ordering::Acquire),
            is_converted: self.is_converted.load(Ordering::Acquire),
            cache_bytes: pages.cached_bytes(),
            page_table_bytes: pages.page_table_bytes(),
        }
    }

    fn sync(&self) -> Result<(), EngineError> {
        contain(|| {
            self.db.flush()?;
            self.sync_blobs()
        })
    }

    fn shrink(&self, may_continue: &dyn Fn() -> bool) -> Result<(), EngineError> {
        contain(|| Ok(shrink::shrink(&self.db, may_continue)?))
    }

    fn check(&self) -> Result<(), EngineError> {
        Ok(self.db.context.global_error()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::ControlFlow;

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
