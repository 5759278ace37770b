//! A node's data directory.
//!
//! ```text
//! lock         held by the process that uses the directory
//! FORMAT       format and identity, see `header.rs`
//! ballast      space that is freed to start on a full disk, see `ballast.rs`
//! log/         raft-engine: the logs of all groups, and the node's own values
//! state/       sled: the applied state
//! snapshots/   snapshots in transfer to or from other nodes; nothing in it outlives a transfer
//! ```

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

use crate::ballast;
use crate::disk;
use crate::engine::{self, Change, EngineError, LogEngine, RaftLog, SledState, StateEngine, StateStatus};
use crate::failure::FailureLatch;
use crate::header::{self, Header, corrupt, io};
use crate::log::{self, GroupIndex, LogQueue};
use crate::progress::EngineProgress;
use crate::snapshot::{self, Permits};
use crate::space::{self, DiskGauge, DiskLevel};
use crate::state::{self, Overlay, OverlayBudget};
use crate::{
    Config, DiskHealth, DiskReserve, Fatal, GroupId, GroupLog, GroupState, Histograms, OpenError, Stats,
};

/// The group under which the node keeps its own values.
const NODE: GroupId = GroupId(u64::MAX);

/// Keys of the directory's identity in both engines. In the state, all group keys sort before the identity key.
const IDENTITY: &str = "identity";
const IDENTITY_KEY: &[u8] = b"\xff/identity";

/// Timeout for the threads to write the remaining data, so that an unresponsive disk cannot keep the process alive.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for the threads to exit after storage has failed.
const CLOSE_TIMEOUT_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// Bytes of log entries after which the free space is measured again, so that fast writers cannot outrun the check.
const MEASURE_AFTER_BYTES: u64 = 512 << 10;
/// Free space that a step of shrinking the state may need.
const SHRINK_STEP_BYTES: u64 = 4 << 20;
/// The interval of the state's background work, and the delay after a step of a conversion as a multiple of its duration.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
const MAINTENANCE_DELAY_FACTOR: u32 = 3;
/// Polling interval while waiting for a thread to exit.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A node's data directory, opened exclusively by this process; cheap to clone. The directory is unlocked when the last
/// handle is dropped, including [`GroupLog`] and [`GroupState`]; close the store first.
#[derive(Clone)]
pub struct Store {
    shared: Arc<StoreContext>,
    threads: Arc<Threads>,
}

/// The data shared by all handles and threads.
pub(crate) struct StoreContext {
    pub(crate) config: Config,
    pub(crate) failure: FailureLatch,
    pub(crate) progress: EngineProgress,
    pub(crate) log_engine: Arc<dyn LogEngine>,
    pub(crate) log_queue: LogQueue,
    pub(crate) state_engine: Arc<dyn StateEngine>,
    pub(crate) budget: OverlayBudget,
    pub(crate) permits: Permits,
    pub(crate) snapshot_dir: PathBuf,
    gauge: DiskGauge,
    dir: PathBuf,
    identity: u64,
    logs: Mutex<BTreeMap<GroupId, Arc<GroupIndex>>>,
    overlays: Mutex<BTreeMap<GroupId, Arc<Overlay>>>,
    closing: Mutex<bool>,
    close: Condvar,
    _lock: Option<File>,
}

/// Stops the threads when the last [`Store`] is dropped.
struct Threads {
    shared: Arc<StoreContext>,
    running: Mutex<Vec<JoinHandle<()>>>,
}

impl Store {
    /// Opens the data directory `dir`, or creates it. Finishes an import that a crash interrupted. Blocks; loading a
    /// large directory takes seconds.
    ///
    /// # Errors
    /// [`OpenError`] gives the reason and the remedy; the directory is unchanged.
    pub fn open(dir: &Path, config: Config) -> Result<Store, OpenError> {
        config.validate()?;
        let lock = header::lock(dir)?;
        let header = match Header::read(dir)? {
            Some(header) if header.ready => header,
            _ => create(dir)?,
        };
        let log_dir = dir.join("log");
        let state_dir = dir.join("state");
        for folder in [&log_dir, &state_dir] {
            // The engines would create an empty directory and start without data.
            if header.ready && !folder.is_dir() {
                return Err(corrupt(dir, &format!("{} is missing", folder.display())));
            }
        }
        ballast::release_if_needed(dir, config.free_bytes_min)
            .map_err(|source| io("delete the ballast file in", dir, source))?;
        let available_bytes = disk::free_bytes(dir).map_or(u64::MAX, |free| free.saturating_add(size(dir)));
        let log = RaftLog::open(&log_dir, &space::fit_log(&config, available_bytes));
        let log = log.map_err(|error| refused(dir, &log_dir, "cannot open the log", &*error))?;
        let state = SledState::open(&state_dir, &config);
        let state = state.map_err(|error| refused(dir, &state_dir, "cannot open the state", &*error))?;
        Store::start(dir, lock, header, Arc::new(log), Arc::new(state), config)
    }

    /// Checks the contents of the engines and starts the threads.
    pub(crate) fn start(
        dir: &Path,
        lock: File,
        header: Header,
        log_engine: Arc<dyn LogEngine>,
        state_engine: Arc<dyn StateEngine>,
        config: Config,
    ) -> Result<Store, OpenError> {
        let shared = Store::load(dir, Some(lock), header, log_engine, state_engine, config)?;
        if !header.ready {
            Header { ready: true, ..header }.write(dir)?;
        }
        shared.measure_free_bytes();
        let store = Store::without_threads(shared);
        let threads = &store.threads;
        threads.start("log-writer", |shared| {
            let StoreContext { log_queue, log_engine, progress, budget, config, .. } = shared;
            let measured_at = Cell::new(0);
            log::run(log_queue, &**log_engine, progress, config.log_cache_bytes_max, &|| {
                budget.schedule_round();
                let written = log_queue.counters().entry_bytes.load(Ordering::Relaxed);
                if written - measured_at.get() >= MEASURE_AFTER_BYTES {
                    measured_at.set(written);
                    shared.measure_free_bytes();
                }
            });
        })?;
        threads.start("state-writer", |shared| {
            state::run(&shared.budget, &*shared.state_engine, &shared.progress, &|| shared.overlays());
        })?;
        threads.start("log-reclaim", |shared| shared.reclaim())?;
        threads.start("state-upkeep", |shared| shared.maintain())?;
        Ok(store)
    }

    pub(crate) fn without_threads(shared: Arc<StoreContext>) -> Store {
        let threads = Arc::new(Threads { shared: shared.clone(), running: Mutex::default() });
        Store { shared, threads }
    }

    /// Checks the contents of the engines.
    pub(crate) fn load(
        dir: &Path,
        lock: Option<File>,
        header: Header,
        log_engine: Arc<dyn LogEngine>,
        state_engine: Arc<dyn StateEngine>,
        config: Config,
    ) -> Result<Arc<StoreContext>, OpenError> {
        let damaged = |what: &'static str| move |error: EngineError| refused(dir, dir, what, &*error);
        let (mut logs, mut writes) = load(&*log_engine).map_err(|error| corrupt(dir, &error))?;
        let node = logs.entry(NODE).or_insert_with(|| Arc::new(GroupIndex::empty(NODE)));
        let identity = Bytes::copy_from_slice(&header.identity.to_be_bytes());
        if header.ready {
            let in_state = state_engine.get(IDENTITY_KEY).map_err(damaged("cannot read the state"))?;
            for (what, found) in [("log", node.value(IDENTITY)), ("state", in_state)] {
                if found.as_ref() != Some(&identity) {
                    return Err(corrupt(
                        dir,
                        &format!("the identity of the {what} does not match the header"),
                    ));
                }
            }
        } else {
            writes.extend(node.put(IDENTITY, identity.clone()));
            let change = Change { key: IDENTITY_KEY, value: Some(&identity), new: true };
            state_engine
                .write(&mut std::iter::once(change))
                .and_then(|()| state_engine.sync())
                .map_err(damaged("failed to initialize the state store"))?;
        }
        let progress = EngineProgress::read(NODE, &*log_engine, &*state_engine);
        let progress = progress.map_err(damaged("cannot read the progress records"))?;
        let progress = progress.map_err(|lost| corrupt(dir, &lost))?;
        if !writes.is_empty() {
            log_engine.write(writes).map_err(damaged("the first write to the log failed"))?;
        }
        let snapshot_dir = dir.join("snapshots");
        fs::create_dir_all(&snapshot_dir).map_err(|source| io("create", &snapshot_dir, source))?;
        snapshot::resume(&*state_engine, &snapshot_dir)
            .map_err(damaged("cannot finish an interrupted snapshot installation"))?;

        let failure = FailureLatch::new();
        Ok(Arc::new(StoreContext {
            log_queue: LogQueue::new(config.log_queue_bytes_max, failure.clone()),
            budget: OverlayBudget::new(config.overlay_bytes_max, config.write_behind, failure.clone()),
            permits: Permits::new(config.exports_max),
            config,
            failure,
            progress,
            log_engine,
            state_engine,
            snapshot_dir,
            gauge: DiskGauge::default(),
            dir: dir.to_owned(),
            identity: header.identity,
            logs: Mutex::new(logs),
            overlays: Mutex::default(),
            closing: Mutex::new(false),
            close: Condvar::new(),
            _lock: lock,
        }))
    }

    /// Returns the identity of the data directory: a random number that is created with it and never changes. A copy of
    /// the directory has the same identity.
    pub fn identity(&self) -> u64 {
        self.shared.identity
    }

    /// Returns the directory for snapshot files. It is on the same file system as the state, so that a file can be
    /// installed without copying it. Names that start with `import-` are reserved.
    pub fn snapshot_dir(&self) -> PathBuf {
        self.shared.snapshot_dir.clone()
    }

    /// Returns a node-level metadata value, from memory.
    pub fn meta(&self, key: &str) -> Option<Bytes> {
        self.log(NODE).get_meta(key)
    }

    /// Stores a node-level metadata value, such as the node's id or cluster. The value is on disk on return; blocks for
    /// one sync.
    ///
    /// # Errors
    /// [`Fatal`].
    pub fn put_meta(&self, key: &str, value: Bytes) -> Result<(), Fatal> {
        self.log(NODE).put_meta_blocking(key, value)
    }

    /// Compresses the instances that are written from now on. Releases before 0.4.0 cannot read them.
    pub fn enable_compression(&self) {
        self.shared.state_engine.enable_compression();
    }

    /// Returns the groups that have data in the log, in order.
    pub fn groups(&self) -> Vec<GroupId> {
        let logs = self.shared.logs.lock();
        logs.iter()
            .filter(|(group, log)| **group != NODE && !log.is_empty())
            .map(|(group, _)| *group)
            .collect()
    }

    /// Returns the log of `group`; empty if there is none yet. `u64::MAX` is reserved for the node itself.
    pub fn log(&self, group: impl Into<GroupId>) -> GroupLog {
        let group = group.into();
        let mut logs = self.shared.logs.lock();
        let index = logs.entry(group).or_insert_with(|| Arc::new(GroupIndex::empty(group)));
        GroupLog::new(self.shared.clone(), index.clone())
    }

    /// Returns the state written by `group`.
    pub fn state(&self, group: impl Into<GroupId>) -> GroupState {
        let group = group.into();
        let mut overlays = self.shared.overlays.lock();
        let overlay = overlays.entry(group).or_insert_with(|| Arc::new(Overlay::new(group)));
        GroupState::new(self.shared.clone(), overlay.clone())
    }

    /// Returns counters and sizes. Walks the data directory, so do not call it often.
    pub fn stats(&self) -> Stats {
        let StoreContext { log_queue, budget, dir, .. } = &*self.shared;
        let log = log_queue.counters();
        let state = &budget.counters;
        let of = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
        let (log_syncs, log_entries) = log.batch.total();
        Stats {
            log_syncs,
            log_entries,
            log_entry_bytes: of(&log.entry_bytes),
            log_other_writes: of(&log.other),
            log_write: log.write.timing(),
            log_queue_bytes: log_queue.waiting_bytes() as u64,
            log_cache_bytes: log_queue.cached_bytes() as u64,
            log_disk_bytes: size(&dir.join("log")),
            log_entries_read_from_disk: of(&log.from_disk),
            state_changes: of(&state.changes),
            state_changes_saved: of(&state.saved),
            state_write: state.round.timing(),
            overlay_bytes: budget.bytes() as u64,
            overlay_waits: of(&state.waits),
            state_disk_bytes: size(&dir.join("state")),
            disk_bytes: size(dir).saturating_sub(ballast::bytes(dir)),
            free_bytes: disk::free_bytes(dir),
        }
    }

    /// Returns the histograms.
    pub fn histograms(&self) -> Histograms<'_> {
        let StoreContext { log_queue, budget, .. } = &*self.shared;
        let log = log_queue.counters();
        Histograms {
            log_write: &log.write.times,
            log_batch: &log.batch,
            state_write: &budget.counters.round.times,
        }
    }

    /// Returns the health of the disk. Queries the file system. A failure in the state engine's background maintenance
    /// becomes [fatal](Store::fatal) here, because an idle node would otherwise detect it only at its next write.
    pub fn disk(&self) -> DiskHealth {
        let StoreContext { log_queue, budget, config, state_engine, failure, .. } = &*self.shared;
        if let Err(error) = state_engine.check() {
            failure.record("maintain the state in the background", error);
        }
        let busy = [log_queue.counters().busy.elapsed(), budget.counters.busy.elapsed()];
        disk::classify(self.shared.measure_free_bytes(), config.free_bytes_min, busy)
    }

    /// Returns the measurement of CPU contention, which the log writer keeps up to date.
    pub fn cpu_contention(&self) -> crate::CpuContention {
        self.shared.log_queue.contention.clone()
    }

    /// Returns the disk space that snapshots must leave free.
    pub fn room(&self) -> DiskReserve {
        self.shared.room()
    }

    /// Returns a watch that permanently becomes `Some` when storage has failed. The process must then exit.
    pub fn fatal(&self) -> watch::Receiver<Option<Fatal>> {
        self.shared.failure.watch()
    }

    /// Writes and syncs everything and stops the threads. Later calls fail. Blocks.
    ///
    /// # Errors
    /// [`Fatal`] if something may be missing from the state; everything acknowledged is in the log.
    pub fn close(&self) -> Result<(), Fatal> {
        self.threads.end();
        self.shared.failure.check()
    }

    /// Closes the store and discards its log and state with a single write: the next open re-creates them with a new
    /// identity. Other files are kept. Call on the last handle. Blocks.
    ///
    /// # Errors
    /// [`OpenError::Io`].
    pub fn discard(self) -> Result<(), OpenError> {
        self.threads.end();
        // Mark the directory as if it had never been ready.
        Header { ready: false, identity: self.shared.identity }.write(&self.shared.dir)
    }
}

/// Returns the gauge of a store's free space, which [`Store::disk`] and the log writer keep up to date.
pub fn disk_gauge(store: &Store) -> DiskGauge {
    store.shared.gauge.clone()
}

/// Stores records and snapshots in forms that releases before 0.5.0 cannot read. Blocks until all earlier commits are on
/// disk, so that such a release finds the feature that it lacks before it misses any record.
///
/// # Errors
/// [`Fatal`].
pub fn enable_compact_records(store: &Store) -> Result<(), Fatal> {
    store.shared.make_durable()?;
    store.shared.state_engine.enable_runs();
    Ok(())
}

/// Returns the form and the memory of a store's state.
pub fn state_status(store: &Store) -> StateStatus {
    store.shared.state_engine.status()
}

/// Classifies an engine error: the directory is corrupt, unless the operating system caused the error.
fn refused(
    dir: &Path,
    path: &Path,
    what: &'static str,
    error: &(dyn std::error::Error + 'static),
) -> OpenError {
    match engine::denied(error) {
        Some(kind) => io("open", path, std::io::Error::new(kind, error.to_string())),
        None => corrupt(dir, &format!("{what}: {error}")),
    }
}

/// Creates a new data directory, or re-creates one that was never ready, up to the point where the engines are opened.
fn create(dir: &Path) -> Result<Header, OpenError> {
    let header = Header { ready: false, identity: rand::random() };
    header.write(dir)?;
    for part in ["log", "state", "snapshots"] {
        let path = dir.join(part);
        if path.exists() {
            fs::remove_dir_all(&path).map_err(|source| io("remove", &path, source))?;
        }
        fs::create_dir(&path).map_err(|source| io("create", &path, source))?;
    }
    header::sync_directory(dir).map_err(|source| io("sync", dir, source))?;
    Ok(header)
}

type Logs = BTreeMap<GroupId, Arc<GroupIndex>>;

/// Loads the logs of all groups; also returns the writes that are needed before they are used.
fn load(engine: &dyn LogEngine) -> Result<(Logs, Vec<crate::engine::LogWrite>), String> {
    let mut logs = Logs::new();
    let mut writes = Vec::new();
    for group in engine.groups() {
        let (log, corrections) = GroupIndex::load(group, engine)?;
        writes.extend(corrections);
        logs.insert(group, Arc::new(log));
    }
    Ok((logs, writes))
}

/// Returns the size of the files below `path`. Files that disappear meanwhile are skipped.
fn size(path: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(path) else {
        return 0;
    };
    entries
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(meta) if meta.is_dir() => size(&entry.path()),
            Ok(meta) => meta.len(),
            Err(_) => 0,
        })
        .sum()
}

impl StoreContext {
    pub(crate) fn overlays(&self) -> Vec<Arc<Overlay>> {
        self.overlays.lock().values().cloned().collect()
    }

    pub(crate) fn room(&self) -> DiskReserve {
        DiskReserve { dir: self.dir.clone(), free_bytes_min: self.config.free_bytes_min }
    }

    /// Returns when everything committed before is on disk.
    pub(crate) fn make_durable(&self) -> Result<(), Fatal> {
        #[cfg(debug_assertions)]
        if self._lock.is_none() {
            return crate::simulation::write_state(self);
        }
        self.budget.make_durable()
    }

    /// Waits until the log has recorded the state writer's last synced round (see `progress.rs`).
    pub(crate) fn record_rounds(&self) -> Result<(), Fatal> {
        // A simulated store has no log writer thread to wait for; its next batch records the round.
        #[cfg(debug_assertions)]
        if self._lock.is_none() {
            return Ok(());
        }
        self.log_queue.record_rounds()
    }

    /// Queries the file system, and updates the gauge and the limit on unwritten changes.
    fn measure_free_bytes(&self) -> Option<u64> {
        // Read first, so that changes that are being written count twice rather than not at all.
        let unwritten = self.budget.bytes() as u64;
        let free = disk::free_bytes(&self.dir)?;
        let remaining = free.saturating_sub(unwritten);
        self.gauge.set_level(DiskLevel::of(remaining, self.config.free_bytes_min));
        self.budget.set_limit(space::overlay_bytes_max(&self.config, remaining));
        Some(free)
    }

    /// Shrinks the log, and the state for at most one interval, if the disk is about to reach its reserve.
    fn shrink_if_tight(&self) -> Result<(), EngineError> {
        let is_tight = !self.room().has(size(&self.dir.join("log")));
        self.gauge.set_tight(is_tight);
        if !is_tight {
            return Ok(());
        }
        // The other half remains for concurrent writes.
        self.log_engine.shrink(self.measure_free_bytes().unwrap_or_default() / 2)?;
        let begin = Instant::now();
        self.state_engine.shrink(&|| {
            begin.elapsed() < self.config.log_reclaim_interval
                && self.measure_free_bytes().is_some_and(|free| free >= SHRINK_STEP_BYTES)
                && !*self.closing.lock()
        })
    }

    /// Returns true if the ballast needs no further attempt.
    fn allocate_ballast(&self, uptime: Duration) -> bool {
        ballast::allocate_if_due(&self.dir, self.config.free_bytes_min, uptime).unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to allocate the ballast file; the node may not start on a full disk");
            true
        })
    }

    /// Returns false if the store is closed or fails instead.
    fn sleep(&self, delay: Duration) -> bool {
        let mut closing = self.closing.lock();
        self.close.wait_while_for(&mut closing, |closing| !*closing, delay);
        !*closing && !self.failure.is_set()
    }

    fn reclaim(&self) {
        let started = Instant::now();
        let mut is_ballast_done = self.allocate_ballast(Duration::ZERO);
        while self.sleep(self.config.log_reclaim_interval) {
            if let Err(error) = self.log_engine.reclaim(self.measure_free_bytes().unwrap_or(u64::MAX)) {
                self.failure.record("reclaim log files", error);
            } else if let Err(error) = self.shrink_if_tight() {
                self.failure.record("shrink its files", error);
            }
            is_ballast_done = is_ballast_done || self.allocate_ballast(started.elapsed());
        }
    }

    fn maintain(&self) {
        let mut delay = Duration::ZERO;
        while self.sleep(delay) {
            let begin = Instant::now();
            delay = match self.state_engine.maintain(self.room().has(0)) {
                Ok(true) => (begin.elapsed() * MAINTENANCE_DELAY_FACTOR).min(MAINTENANCE_INTERVAL),
                Ok(false) => MAINTENANCE_INTERVAL,
                Err(error) => {
                    return drop(self.failure.record("maintain the state in the background", error));
                }
            };
        }
    }
}

impl Threads {
    fn start(&self, name: &str, work: impl FnOnce(&StoreContext) + Send + 'static) -> Result<(), OpenError> {
        let shared = self.shared.clone();
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            // Callers that wait for a dead thread would wait forever.
            if catch_unwind(AssertUnwindSafe(|| work(&shared))).is_err() {
                shared.failure.record("run its threads", "a thread panicked".into());
                shared.log_queue.abandon();
                shared.budget.abandon();
            }
        });
        let thread = thread.map_err(|source| io("start a thread for", &self.shared.dir, source))?;
        self.running.lock().push(thread);
        Ok(())
    }

    fn end(&self) {
        *self.shared.closing.lock() = true;
        self.shared.close.notify_all();
        let StoreContext { log_queue, budget, failure, progress, log_engine, state_engine, .. } =
            &*self.shared;
        let begin = Instant::now();
        // The log writer exits first, so that the state's last round records the log's last batch.
        for (at, thread) in mem::take(&mut *self.running.lock()).into_iter().enumerate() {
            match at {
                0 => log_queue.close(),
                _ => budget.close(),
            }
            // A callback may drop the last handle on the very thread that would be waited for.
            while !thread.is_finished() && thread.thread().id() != std::thread::current().id() {
                let within = if failure.is_set() { CLOSE_TIMEOUT_AFTER_FAILURE } else { CLOSE_TIMEOUT };
                if begin.elapsed() > within {
                    failure.record("close the data directory", "the disk is unresponsive".into());
                    break;
                }
                std::thread::sleep(EXIT_POLL_INTERVAL);
            }
        }
        if failure.is_set() {
            // raft-engine syncs when it is dropped, and panics if that fails; sled waits for data that it cannot write.
            // The process is about to exit anyway.
            mem::forget(log_engine.clone());
            mem::forget(state_engine.clone());
        } else if progress.has_unrecorded_round() {
            let (writes, batch) = progress.of_batch();
            match log_engine.write(writes) {
                Ok(()) => progress.batch_synced(&batch),
                Err(error) => drop(failure.record("write and sync the log", error)),
            }
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.end();
    }
}
