//! The log writer: one thread for all groups of the node.
//!
//! The writer takes all waiting operations, writes them as one batch, syncs once, and then runs the callbacks in order
//! of arrival. Under load, operations accumulate during the previous sync. The writer waits for more operations only
//! under CPU contention, because larger batches use less CPU time.

use std::collections::VecDeque;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use banyan_metrics::Histogram;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::GroupIndex;
use super::cores::{CoreGauge, CpuContention};
use crate::Fatal;
use crate::engine::{LogEngine, LogWrite};
use crate::failure::FailureLatch;
use crate::progress::EngineProgress;
use crate::stats::{TimingRecorder, WaitTimer};

/// Limits of one batch.
const BATCH_OPS: usize = 4_096;
const BATCH_BYTES: usize = 16 << 20;

/// How long to wait for more operations under CPU contention, and the size of the last batch above which more are
/// expected.
const LINGER: Duration = Duration::from_millis(3);
const LINGER_ABOVE: usize = 2;
/// How long contention still counts. On a busy machine, single samples often miss it.
const CONTENTION_LASTS: Duration = Duration::from_secs(1);

/// The writer's `evictable` list may have one element per this many bytes of cache. The limit is needed because
/// elements stay in the list when their entries leave the cache through a purge or truncation.
const CACHE_BYTES_PER_RECORD: usize = 256;

/// Bytes that a queued operation costs in addition to its entries.
const OP_OVERHEAD: usize = 128;

pub(super) type WriteCallback = Box<dyn FnOnce(Result<(), Fatal>) + Send>;

/// One write of one group, with the callback of the waiting caller.
pub(crate) struct Op {
    pub(super) writes: Vec<LogWrite>,
    pub(super) bytes: usize,
    /// For an append: the group, the number of the append and its bytes in memory.
    pub(super) append: Option<(Arc<GroupIndex>, u64, usize)>,
    pub(super) callback: Option<WriteCallback>,
}

/// The queue of the log writer.
pub(crate) struct LogQueue {
    state: Mutex<State>,
    work: Condvar,
    room: Condvar,
    #[cfg(debug_assertions)]
    op_arrived: tokio::sync::Notify,
    bytes_max: usize,
    failure: FailureLatch,
    pub(super) cached: AtomicUsize,
    pub(super) counters: Counters,
    pub(crate) contention: CpuContention,
}

pub(crate) struct Counters {
    pub(crate) entry_bytes: AtomicU64,
    pub(crate) other: AtomicU64,
    pub(crate) from_disk: AtomicU64,
    pub(crate) write: TimingRecorder,
    /// Number of entries in each write.
    pub(crate) batch: Histogram,
    pub(crate) busy: WaitTimer,
}

impl Default for Counters {
    fn default() -> Counters {
        Counters {
            entry_bytes: AtomicU64::new(0),
            other: AtomicU64::new(0),
            from_disk: AtomicU64::new(0),
            write: TimingRecorder::default(),
            batch: Histogram::of_numbers(),
            busy: WaitTimer::default(),
        }
    }
}

#[derive(Default)]
struct State {
    ops: VecDeque<Op>,
    /// Bytes of all writes that are not on disk yet, including the current one.
    bytes: usize,
    closed: bool,
    writer: Option<ThreadId>,
}

impl LogQueue {
    pub(crate) fn new(bytes_max: usize, failure: FailureLatch) -> LogQueue {
        LogQueue {
            state: Mutex::default(),
            work: Condvar::new(),
            room: Condvar::new(),
            #[cfg(debug_assertions)]
            op_arrived: tokio::sync::Notify::new(),
            bytes_max,
            failure,
            cached: AtomicUsize::new(0),
            counters: Counters::default(),
            contention: CpuContention::default(),
        }
    }

    /// Waits until the queue has capacity; fails if nothing more will be written. Call without holding a group's lock,
    /// which the writer needs in order to free capacity.
    pub(super) fn admit(&self) -> Result<(), Fatal> {
        let mut state = self.state.lock();
        // A callback must not wait for the thread that it runs on.
        let waits = state.writer != Some(std::thread::current().id());
        while waits && state.bytes >= self.bytes_max && !state.closed && !self.failure.is_set() {
            self.room.wait(&mut state);
        }
        self.failure.check()?;
        if state.closed { Err(closed()) } else { Ok(()) }
    }

    /// Queues an operation. If nothing will be written any more, returns the callback and the reason; the caller runs
    /// the callback after releasing its locks.
    pub(super) fn push(&self, mut op: Op) -> Result<(), (Option<WriteCallback>, Fatal)> {
        op.bytes += OP_OVERHEAD;
        let mut state = self.state.lock();
        if let Err(refused) = self.failure.check() {
            return Err((op.callback, refused));
        }
        if state.closed {
            return Err((op.callback, closed()));
        }
        state.bytes += op.bytes;
        state.ops.push_back(op);
        drop(state);
        self.work.notify_one();
        #[cfg(debug_assertions)]
        self.op_arrived.notify_one();
        Ok(())
    }

    /// Waits until the log has recorded the state writer's last synced round (see `progress.rs`). Blocks for one sync.
    pub(crate) fn record_rounds(&self) -> Result<(), Fatal> {
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let callback: WriteCallback = Box::new(move |written| {
            // The send cannot fail, because the caller waits below.
            let _ = sender.send(written);
        });
        let op = Op { writes: Vec::new(), bytes: 0, append: None, callback: Some(callback) };
        self.push(op).map_err(|(_, refused)| refused)?;
        receiver.recv().unwrap_or_else(|_| Err(closed()))
    }

    /// Lets the writer finish the queued operations and exit.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.work.notify_all();
        self.room.notify_all();
    }

    /// Fails all waiting operations, because the writer has exited.
    pub(crate) fn abandon(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        let ops = mem::take(&mut state.ops);
        drop(state);
        self.room.notify_all();
        for callback in ops.into_iter().filter_map(|op| op.callback) {
            callback(Err(self.failure.check().err().unwrap_or_else(closed)));
        }
    }

    pub(crate) fn waiting_bytes(&self) -> usize {
        self.state.lock().bytes
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached.load(Ordering::Relaxed)
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Returns the next batch, or `None` if the queue is closed and empty. Once an operation has arrived, waits
    /// `gather` for more.
    fn take(&self, gather: Duration) -> Option<Vec<Op>> {
        let mut state = self.state.lock();
        while state.ops.is_empty() {
            if state.closed {
                return None;
            }
            self.work.wait(&mut state);
        }
        if !gather.is_zero() {
            MutexGuard::unlocked(&mut state, || std::thread::sleep(gather));
        }
        Some(state.cut())
    }

    /// Returns the next batch, if there is one.
    #[cfg(debug_assertions)]
    pub(crate) fn try_take(&self) -> Option<Vec<Op>> {
        let mut state = self.state.lock();
        (!state.ops.is_empty()).then(|| state.cut())
    }

    /// Returns when an operation has arrived since the last call.
    #[cfg(debug_assertions)]
    pub(crate) async fn op_arrived(&self) {
        self.op_arrived.notified().await;
    }
}

impl State {
    /// Removes and returns the operations for one batch.
    fn cut(&mut self) -> Vec<Op> {
        let mut bytes = 0;
        let fits = self.ops.iter().take(BATCH_OPS).take_while(|op| {
            bytes += op.bytes;
            bytes <= BATCH_BYTES
        });
        let count = fits.count().max(1);
        self.ops.drain(..count).collect()
    }
}

fn closed() -> Fatal {
    Fatal::new("write the log", "the store was closed")
}

/// Runs the log writer's thread. `cache_bytes_max` limits the entries of all groups in memory; `written` is called
/// after each batch on disk.
pub(crate) fn run(
    queue: &LogQueue,
    engine: &dyn LogEngine,
    progress: &EngineProgress,
    cache_bytes_max: usize,
    written: &dyn Fn(),
) {
    queue.state.lock().writer = Some(std::thread::current().id());
    let mut writer = LogWriter::new(cache_bytes_max);
    let mut cores = CoreGauge::new();
    let mut gather = Duration::ZERO;
    let mut contended_until = Instant::now();
    while let Some(ops) = queue.take(gather) {
        let is_contended = cores.are_short();
        queue.contention.set(is_contended);
        let now = Instant::now();
        if is_contended {
            contended_until = now + CONTENTION_LASTS;
        }
        gather = if now < contended_until && ops.len() > LINGER_ABOVE { LINGER } else { Duration::ZERO };
        writer.round(queue, engine, progress, ops);
        written();
    }
    queue.room.notify_all();
}

/// The state of the writer between batches.
pub(crate) struct LogWriter {
    cache_bytes_max: usize,
    /// Appends in the order in which they reached the disk, which is the order in which they may leave memory.
    evictable: VecDeque<(Arc<GroupIndex>, u64)>,
}

impl LogWriter {
    pub(crate) fn new(cache_bytes_max: usize) -> LogWriter {
        LogWriter { cache_bytes_max, evictable: VecDeque::new() }
    }

    pub(crate) fn round(
        &mut self,
        queue: &LogQueue,
        engine: &dyn LogEngine,
        progress: &EngineProgress,
        mut ops: Vec<Op>,
    ) {
        let outcome = queue.failure.check().and_then(|()| write(queue, engine, progress, &mut ops));
        let mut bytes = 0;
        for op in ops {
            bytes += op.bytes;
            let call =
                op.callback.map(|callback| catch_unwind(AssertUnwindSafe(|| callback(outcome.clone()))));
            if call.is_some_and(|call| call.is_err()) {
                // The other callbacks are still called, so that no caller waits forever.
                queue.failure.record("acknowledge a log write", "a callback panicked".into());
            }
            if let Some((group, append, _)) = op.append {
                self.evictable.push_back((group, append));
            }
        }
        queue.state.lock().bytes -= bytes;
        queue.room.notify_all();
        let records_max = self.cache_bytes_max / CACHE_BYTES_PER_RECORD;
        while queue.cached_bytes() > self.cache_bytes_max || self.evictable.len() > records_max {
            let Some((group, append)) = self.evictable.pop_front() else {
                break;
            };
            let freed = group.index.lock().evict(append);
            queue.cached.fetch_sub(freed, Ordering::Relaxed);
        }
    }
}

fn write(
    queue: &LogQueue,
    engine: &dyn LogEngine,
    progress: &EngineProgress,
    ops: &mut [Op],
) -> Result<(), Fatal> {
    let begin = Instant::now();
    let counters = &queue.counters;
    let mut writes: Vec<LogWrite> = ops.iter_mut().flat_map(|op| op.writes.drain(..)).collect();
    if writes.is_empty() && !progress.has_unrecorded_round() {
        return Ok(());
    }
    let mut entries_count = 0;
    let mut other = 0;
    for write in &writes {
        match write {
            LogWrite::Append { entries, .. } => entries_count += entries.len() as u64,
            _ => other += 1,
        }
    }
    let (progress_writes, batch) = progress.of_batch();
    writes.extend(progress_writes);
    let result = counters.busy.during(|| engine.write(writes));
    result.map_err(|error| queue.failure.record("write and sync the log", error))?;
    progress.batch_synced(&batch);
    counters.write.add(begin.elapsed());
    counters.batch.add(entries_count);
    let entry_bytes: usize = ops.iter().filter_map(|op| op.append.as_ref()).map(|(.., bytes)| bytes).sum();
    counters.entry_bytes.fetch_add(entry_bytes as u64, Ordering::Relaxed);
    counters.other.fetch_add(other, Ordering::Relaxed);
    Ok(())
}
