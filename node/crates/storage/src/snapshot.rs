//! Snapshots for transfer: copying ranges of the state to a file, and installing them from it.
//!
//! The engine has no snapshots, so the copy is made in steps while writes continue. Commits record the keys that they
//! change in the part already copied; these keys are copied again until the remaining ones fit into one read view. The
//! copy ends there, exactly between two batches.

mod file;
mod marker;
mod step;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, File};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use crate::engine::{Change, EngineError, StateEngine, Stored, block};
use crate::state::{Capture, Overlay};
use crate::store::StoreContext;
use crate::{DiskReserve, Fatal, GroupState, KeyRange, ReadView, SnapshotError};
use file::{Reader, Record, SnapshotFileWriter, failed};
use marker::{Marker, file_path};
use step::{STEP_KEYS, Step};

/// Rounds of copying changed keys again; after them the remaining keys are copied in one view, however many there are.
const CATCH_UP_ROUNDS: u32 = 16;
/// Number of attempts when writes are faster than the copy.
const PASSES: u32 = 3;

/// Keys that an import removes in one write.
const CLEAR_KEYS: usize = 1_024;

/// A prepared snapshot, ready to be written.
pub struct Export {
    state: GroupState,
    ranges: Vec<KeyRange>,
}

/// The size of a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExportSize {
    /// Number of changes in the file; a key that changed during the copy occurs more than once, and a packed
    /// block counts as one.
    pub records: u64,
    /// Size of the file.
    pub bytes: u64,
}

impl Export {
    pub(crate) fn new(state: GroupState, ranges: Vec<KeyRange>) -> Export {
        Export { state, ranges }
    }

    /// Writes the snapshot to `file`, replacing it, while writes to the group continue. The snapshot reflects the state
    /// at the end of the export. `at_end` gets a view of exactly that state, from which to read the applied log id.
    /// Blocks until the export is finished, including the wait for a permit while other exports run. The file is not
    /// synced.
    ///
    /// # Errors
    /// [`SnapshotError`]; the caller should remove the file then.
    pub fn write<R>(
        self,
        file: &Path,
        at_end: impl FnOnce(&ReadView<'_>) -> R,
    ) -> Result<(ExportSize, R), SnapshotError> {
        let shared = self.state.shared();
        let _permit = shared.permits.take();
        let dirty_max = shared.config.export_dirty_keys_max;
        let capturing = CaptureGuard::begin(self.state.overlay(), Capture::new(self.ranges, dirty_max));
        let mut copy = Copy {
            state: &self.state,
            capture: &capturing.capture,
            throttle: Throttle::new(shared.config.export_bytes_per_second_max),
            room: shared.room(),
            dirty_max,
        };
        for _ in 0..PASSES {
            let mut out = SnapshotFileWriter::create(file, shared.state_engine.status().has_runs)?;
            if let Some(end) = copy.make(&mut out)? {
                let result = at_end(&end);
                drop(end);
                let (records, bytes) = out.finish()?;
                return Ok((ExportSize { records, bytes }, result));
            }
            capturing.capture.restart();
        }
        Err(SnapshotError::Overrun { passes: PASSES })
    }
}

/// One attempt to copy the ranges.
struct Copy<'a> {
    state: &'a GroupState,
    capture: &'a Capture,
    throttle: Throttle,
    room: DiskReserve,
    dirty_max: usize,
}

impl<'a> Copy<'a> {
    /// Copies everything and returns the view that corresponds to the copy; `None` if writes were faster.
    fn make(&mut self, out: &mut SnapshotFileWriter) -> Result<Option<ReadView<'a>>, SnapshotError> {
        for (number, (from, to)) in self.capture.ranges().iter().enumerate() {
            let mut next = Some(from.clone());
            while let Some(from) = next {
                let step = self.step(number, (&from, to), out.is_compact)?;
                step.records.iter().try_for_each(|record| out.add(record))?;
                if self.capture.overrun() {
                    return Ok(None);
                }
                if self.capture.dirty_len() > self.dirty_max / 4 {
                    self.copy_again(self.capture.take_dirty(), out)?;
                }
                if !self.room.has(0) {
                    return Err(out.full());
                }
                self.throttle.wait(out.bytes);
                next = step.next_key();
            }
        }
        self.catch_up(out)
    }

    /// Reads the next records of a range. Later changes of their keys are recorded.
    fn step(&self, number: usize, range: (&[u8], &[u8]), keeps_blocks: bool) -> Result<Step, Fatal> {
        let (shared, view) = (self.state.shared(), self.state.view());
        let step = Step::read(&view, &*shared.state_engine, range, keeps_blocks);
        let step = step.map_err(|error| shared.failure.record("read the state", error))?;
        self.capture.advance(step.last.clone().map_or((number + 1, Vec::new()), |last| (number, last)));
        Ok(step)
    }

    fn catch_up(&mut self, out: &mut SnapshotFileWriter) -> Result<Option<ReadView<'a>>, SnapshotError> {
        let mut rounds = 0;
        loop {
            let view = self.state.view();
            if self.capture.overrun() {
                return Ok(None);
            }
            let dirty = self.capture.take_dirty();
            if dirty.len() <= STEP_KEYS || rounds == CATCH_UP_ROUNDS {
                for key in &dirty {
                    write(out, key, view.get(key)?)?;
                }
                return Ok(Some(view));
            }
            drop(view);
            self.copy_again(dirty, out)?;
            self.throttle.wait(out.bytes);
            rounds += 1;
        }
    }

    fn copy_again(
        &self,
        dirty: BTreeSet<Vec<u8>>,
        out: &mut SnapshotFileWriter,
    ) -> Result<(), SnapshotError> {
        let dirty: Vec<_> = dirty.into_iter().collect();
        for keys in dirty.chunks(STEP_KEYS) {
            let view = self.state.view();
            let values = keys.iter().map(|key| view.get(key)).collect::<Result<Vec<_>, _>>()?;
            drop(view);
            for (key, value) in keys.iter().zip(values) {
                write(out, key, value)?;
            }
        }
        Ok(())
    }
}

fn write(out: &mut SnapshotFileWriter, key: &[u8], value: Option<Bytes>) -> Result<(), SnapshotError> {
    match value {
        Some(value) => out.put(key, &value),
        None => out.delete(key),
    }
}

/// Tracks the keys that change during a copy, and stops tracking when dropped.
struct CaptureGuard<'a> {
    overlay: &'a Overlay,
    capture: Arc<Capture>,
}

impl<'a> CaptureGuard<'a> {
    fn begin(overlay: &'a Overlay, capture: Capture) -> CaptureGuard<'a> {
        let capture = Arc::new(capture);
        overlay.add_capture(capture.clone());
        CaptureGuard { overlay, capture }
    }
}

impl Drop for CaptureGuard<'_> {
    fn drop(&mut self) {
        self.overlay.remove_capture(&self.capture);
    }
}

struct Throttle {
    begin: Instant,
    bytes_per_second: u64,
}

impl Throttle {
    fn new(bytes_per_second: u64) -> Throttle {
        Throttle { begin: Instant::now(), bytes_per_second }
    }

    /// Waits until the rate limit allows `bytes` to have been written since the start.
    fn wait(&mut self, bytes: u64) {
        let due = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        if let Some(early) = due.checked_sub(self.begin.elapsed()) {
            std::thread::sleep(early);
        }
    }
}

/// Limits the number of simultaneous exports.
pub(crate) struct Permits {
    free: Mutex<usize>,
    returned: Condvar,
}

pub(crate) struct Permit<'a>(&'a Permits);

impl Permits {
    pub(crate) fn new(count: usize) -> Permits {
        Permits { free: Mutex::new(count), returned: Condvar::new() }
    }

    fn take(&self) -> Permit<'_> {
        let mut free = self.free.lock();
        while *free == 0 {
            self.returned.wait(&mut free);
        }
        *free -= 1;
        Permit(self)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *self.0.free.lock() += 1;
        self.0.returned.notify_one();
    }
}

/// Replaces the contents of `ranges` by those of `file`.
pub(crate) fn import(
    shared: &StoreContext,
    overlay: &Overlay,
    ranges: Vec<KeyRange>,
    file: &Path,
) -> Result<(), SnapshotError> {
    shared.failure.check()?;
    check(file, &ranges)?;
    let _closed = overlay.close_for_import();
    // A copy in progress has read the old state, so it must start again.
    overlay.invalidate_captures();
    // Changes in the overlay would otherwise be written over the imported state.
    shared.make_durable()?;

    let dir = &shared.snapshot_dir;
    let marker = Marker { group: overlay.group(), ranges };
    let copy = file_path(dir, marker.group);
    keep(file, &copy).map_err(|source| failed("keep a copy of", file, source))?;
    // Any failure from here on is fatal: until the import is finished, the state is neither the old nor the new one,
    // and it is unknown whether the next open would install the file.
    let result = marker.write(dir).map_err(Into::into);
    let result = result.and_then(|()| finish(&*shared.state_engine, dir, &marker));
    result.map_err(|error| shared.failure.record("install a snapshot", error))?;
    // The log cannot repair a partly installed snapshot, so losing part of it must not go unnoticed.
    shared.progress.written_aside();
    shared.make_durable()?;
    Ok(shared.record_rounds()?)
}

/// Finishes imports that a crash interrupted. Must run before anything else reads or writes the state.
pub(crate) fn resume(engine: &dyn StateEngine, dir: &Path) -> Result<(), EngineError> {
    for marker in Marker::find(dir)? {
        tracing::info!(group = marker.group.0, "restarting an interrupted snapshot installation");
        finish(engine, dir, &marker)?;
    }
    Ok(())
}

fn finish(engine: &dyn StateEngine, dir: &Path, marker: &Marker) -> Result<(), EngineError> {
    install(engine, &file_path(dir, marker.group), &marker.ranges)?;
    engine.sync()?;
    Ok(marker.remove(dir)?)
}

/// Checks that the file is complete and only contains keys in `ranges`.
fn check(file: &Path, ranges: &[KeyRange]) -> Result<(), SnapshotError> {
    let mut reader = Reader::open(file)?;
    while let Some(block) = reader.block()? {
        let inside =
            |key: &[u8]| ranges.iter().any(|(from, to)| from.as_slice() <= key && key < to.as_slice());
        let fits = |Record { key, value }: &Record| {
            inside(key) && (!matches!(value, Some(Stored::Block(_))) || inside(&block::last_key(key)))
        };
        if !block.iter().all(fits) {
            return Err(reader.malformed("it contains keys outside the expected ranges"));
        }
    }
    Ok(())
}

/// Reads all keys and values of a snapshot into memory. Equal states can have different files, so tests compare these.
///
/// # Errors
/// [`SnapshotError`].
pub fn snapshot_rows(file: &Path) -> Result<BTreeMap<Bytes, Bytes>, SnapshotError> {
    let mut reader = Reader::open(file)?;
    let mut rows = BTreeMap::new();
    while let Some(records) = reader.block()? {
        for Record { key, value } in records {
            match value {
                Some(Stored::Block(packed)) => {
                    let unpacked = block::unpacked_rows(&key, &packed);
                    rows.extend(unpacked.map_err(|error| reader.malformed(&error.to_string()))?);
                }
                Some(Stored::Value(value)) => rows.extend([(key, value)]),
                None => drop(rows.remove(&key)),
            }
        }
    }
    Ok(rows)
}

/// Creates `copy` as a hard link to `file`, or as a copy if that fails, and syncs its contents.
fn keep(file: &Path, copy: &Path) -> std::io::Result<()> {
    match fs::remove_file(copy) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    if fs::hard_link(file, copy).is_err() {
        fs::copy(file, copy)?;
    }
    File::open(copy)?.sync_all()
}

fn install(engine: &dyn StateEngine, file: &Path, ranges: &[KeyRange]) -> Result<(), EngineError> {
    let mut reader = Reader::open(file)?;
    for (from, to) in ranges {
        clear(engine, from, to)?;
    }
    while let Some(block) = reader.block()? {
        // A later change of a key in the same block replaces the earlier one.
        let mut changes = HashMap::new();
        let mut packed = Vec::new();
        for Record { key, value } in block {
            match value {
                Some(Stored::Block(bytes)) => packed.push((key, bytes)),
                Some(Stored::Value(bytes)) => changes.extend([(key, Some(bytes))]),
                None => changes.extend([(key, None)]),
            }
        }
        // Packed instances precede all changes of their keys.
        if !packed.is_empty() {
            engine.write_packed(&packed)?;
        }
        let mut changes =
            changes.iter().map(|(key, value)| Change { key, value: value.as_ref(), new: false });
        engine.write(&mut changes)?;
    }
    Ok(())
}

fn clear(engine: &dyn StateEngine, from: &[u8], to: &[u8]) -> Result<(), EngineError> {
    loop {
        let mut keys = Vec::new();
        engine.scan(from, to, false, &mut |key, _| {
            keys.push(key.to_vec());
            if keys.len() < CLEAR_KEYS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if keys.is_empty() {
            return Ok(());
        }
        engine.write(&mut keys.iter().map(|key| Change { key, value: None, new: false }))?;
    }
}
