//! The state writer: one thread that writes the overlays of all groups to disk, some time after the changes were
//! applied.
//!
//! Groups with few changes share a batch, because each batch costs two syncs. Batches are small, because readers wait
//! while the engine writes one, but the changes of a group are never split, or its counters would be applied twice
//! after a crash. Each round ends with a sync, even if none was requested: sled reuses the space of moved data as soon
//! as the new location is *written*, and only a sync keeps the file system from losing that data. At one round per
//! second, this costs little.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use super::Overlay;
use super::overlay::{Change, Changes};
use crate::Fatal;
use crate::engine::{self, StateEngine};
use crate::failure::FailureLatch;
use crate::progress::{self, EngineProgress};
use crate::stats::{TimingRecorder, WaitTimer};

/// Number of changes that several groups may write as one batch.
const SHARED_CHANGES_MAX: usize = 512;

/// Number of pending changes in one group that triggers an immediate write, because all readers wait while its batch is
/// written.
const WAITING_CHANGES_MAX: usize = 4_096;
/// The same for background work, which must not slow requests down. Groups share batches, so the changes of all count.
const BACKGROUND_CHANGES_MAX: usize = 128;

/// The memory used by overlays, and the callers that wait for the disk.
pub(crate) struct OverlayBudget {
    state: Mutex<State>,
    work: Condvar,
    done: Condvar,
    write_behind: Duration,
    failure: FailureLatch,
    pub(crate) counters: Counters,
}

#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) changes: AtomicU64,
    pub(crate) saved: AtomicU64,
    pub(crate) waits: AtomicU64,
    pub(crate) round: TimingRecorder,
    /// Time of the current sync. Writes are not included, because a large one may take long without a problem.
    pub(crate) busy: WaitTimer,
}

#[derive(Default)]
struct State {
    /// Bytes of all overlays, including frozen generations. Briefly negative if a change is written before its
    /// committer has counted it.
    bytes: i64,
    bytes_max: i64,
    /// Time at which the oldest waiting change was committed.
    dirty_since: Option<Instant>,
    /// Number of waiting changes that background work has made.
    background_changes: usize,
    /// True if there are so many changes that they must not wait longer.
    urgent: bool,
    /// Number of rounds requested, and number finished.
    rounds_requested: u64,
    rounds_finished: u64,
    closed: bool,
    writer_gone: bool,
}

impl OverlayBudget {
    pub(crate) fn new(bytes_max: usize, write_behind: Duration, failure: FailureLatch) -> OverlayBudget {
        OverlayBudget {
            state: Mutex::new(State { bytes_max: bytes_max as i64, ..State::default() }),
            work: Condvar::new(),
            done: Condvar::new(),
            write_behind,
            failure,
            counters: Counters::default(),
        }
    }

    /// Changes the memory limit.
    pub(crate) fn set_limit(&self, bytes_max: usize) {
        let bytes_max = bytes_max as i64;
        if std::mem::replace(&mut self.state.lock().bytes_max, bytes_max) != bytes_max {
            self.work.notify_one();
            self.done.notify_all();
        }
    }

    /// Waits until the overlays are below their memory limit. Does not wait if storage has failed or is closed, because
    /// no memory will be freed then.
    pub(crate) fn admit(&self) {
        let mut state = self.state.lock();
        let full =
            |state: &State| state.bytes >= state.bytes_max && !state.writer_gone && !self.failure.is_set();
        if full(&state) {
            self.counters.waits.fetch_add(1, Ordering::Relaxed);
        }
        while full(&state) {
            self.done.wait(&mut state);
        }
    }

    pub(crate) fn changed(&self, change: Change) {
        self.counters.saved.fetch_add(change.saved, Ordering::Relaxed);
        let mut state = self.state.lock();
        state.bytes += change.added as i64 - change.freed as i64;
        let first = state.dirty_since.is_none();
        if first {
            state.dirty_since = Some(Instant::now());
        }
        let many = state.bytes >= state.bytes_max / 2;
        state.background_changes += change.background;
        let is_full =
            change.waiting >= WAITING_CHANGES_MAX || state.background_changes >= BACKGROUND_CHANGES_MAX;
        let urgent = is_full && !state.urgent;
        state.urgent |= urgent;
        drop(state);
        if first || many || urgent {
            self.work.notify_one();
        }
    }

    /// Schedules a round although nothing was applied.
    pub(crate) fn schedule_round(&self) {
        let mut state = self.state.lock();
        if state.dirty_since.is_none() {
            state.dirty_since = Some(Instant::now());
            drop(state);
            self.work.notify_one();
        }
    }

    pub(crate) fn make_durable(&self) -> Result<(), Fatal> {
        let mut state = self.state.lock();
        state.rounds_requested += 1;
        let mine = state.rounds_requested;
        self.work.notify_one();
        loop {
            self.failure.check()?;
            if state.rounds_finished >= mine {
                return Ok(());
            }
            if state.writer_gone {
                return Err(Fatal::new("write the state", "the store was closed"));
            }
            self.done.wait(&mut state);
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.state.lock().bytes.max(0) as usize
    }

    /// Lets the writer write the remaining changes and exit.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.work.notify_all();
    }

    /// Releases all waiting callers, because the writer has exited.
    pub(crate) fn abandon(&self) {
        self.state.lock().writer_gone = true;
        self.done.notify_all();
    }

    /// Waits for the next round. Returns the number of requested rounds that it completes, and true if it is the last.
    fn next_round(&self) -> (u64, bool) {
        let mut state = self.state.lock();
        loop {
            let due = state.dirty_since.map(|since| since + self.write_behind);
            let many = state.bytes >= state.bytes_max / 2;
            let over = due.is_some_and(|due| due <= Instant::now());
            if state.closed || state.rounds_requested > state.rounds_finished || many || over || state.urgent
            {
                state.dirty_since = None;
                state.background_changes = 0;
                state.urgent = false;
                return (state.rounds_requested, state.closed);
            }
            match due {
                Some(due) => drop(self.work.wait_until(&mut state, due)),
                None => self.work.wait(&mut state),
            }
        }
    }

    fn written(&self, bytes: usize) {
        self.state.lock().bytes -= bytes as i64;
        self.done.notify_all();
    }
}

/// Runs the state writer's thread. `overlays` returns the overlays of all groups.
pub(crate) fn run(
    budget: &OverlayBudget,
    engine: &dyn StateEngine,
    progress: &EngineProgress,
    overlays: &dyn Fn() -> Vec<Arc<Overlay>>,
) {
    loop {
        let (requested, is_last) = budget.next_round();
        let begin = Instant::now();
        let synced = round(budget, engine, progress, &overlays());
        budget.counters.round.add(begin.elapsed());
        let mut state = budget.state.lock();
        if synced.is_ok() {
            state.rounds_finished = requested;
        }
        state.writer_gone = is_last || synced.is_err();
        drop(state);
        budget.done.notify_all();
        if is_last || synced.is_err() {
            return;
        }
    }
}

pub(crate) fn round(
    budget: &OverlayBudget,
    engine: &dyn StateEngine,
    progress: &EngineProgress,
    overlays: &[Arc<Overlay>],
) -> Result<(), Fatal> {
    budget.failure.check()?;
    let mut batch = SharedBatch::default();
    let mut has_changes = false;
    for overlay in overlays {
        let Some(changes) = overlay.freeze() else {
            continue;
        };
        if !batch.has_room(&changes) {
            batch.write(budget, engine, None)?;
        }
        batch.add(overlay, changes);
        has_changes = true;
    }
    if !has_changes && !progress.is_due() {
        // The previous round has synced its writes.
        return Ok(());
    }
    let (record, round) = progress.of_round(has_changes);
    batch.write(budget, engine, Some(&record))?;
    let synced = budget.counters.busy.during(|| engine.sync());
    synced.map_err(|error| budget.failure.record("sync the state", error))?;
    progress.round_synced(&round);
    Ok(())
}

/// Frozen generations that are written together.
#[derive(Default)]
struct SharedBatch<'a> {
    groups: Vec<(&'a Overlay, Arc<Changes>)>,
    changes: usize,
}

impl<'a> SharedBatch<'a> {
    fn has_room(&self, frozen: &Changes) -> bool {
        self.groups.is_empty() || self.changes + frozen.len() <= SHARED_CHANGES_MAX
    }

    fn add(&mut self, overlay: &'a Overlay, frozen: Arc<Changes>) {
        self.changes += frozen.len();
        self.groups.push((overlay, frozen));
    }

    /// Writes the batch, with the record of the round if it is the last one, and empties it.
    fn write(
        &mut self,
        budget: &OverlayBudget,
        engine: &dyn StateEngine,
        record: Option<&Bytes>,
    ) -> Result<(), Fatal> {
        let changes = self
            .groups
            .iter()
            .flat_map(|(_, frozen)| frozen.iter())
            .map(|(key, value)| engine::Change { key, value: value.value.as_ref(), new: value.new });
        let record =
            record.map(|record| engine::Change { key: progress::KEY, value: Some(record), new: false });
        // If the write fails, the frozen generations stay, so that their changes can be read until the process exits.
        engine
            .write(&mut changes.chain(record))
            .map_err(|error| budget.failure.record("write the state", error))?;
        budget.counters.changes.fetch_add(self.changes as u64, Ordering::Relaxed);
        for (overlay, frozen) in self.groups.drain(..) {
            overlay.drop_frozen();
            budget.written(frozen.bytes());
        }
        self.changes = 0;
        Ok(())
    }
}
