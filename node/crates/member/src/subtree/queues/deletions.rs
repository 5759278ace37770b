//! The leader's task that continues large deletions (docs/decisions/0114).
//!
//! One step is in flight at a time, and the deletions take turns. A deletion for which a request waits gets larger steps.

use crate::subtree::{ShardError, ShardHandle, handle::Inner};
use banyan_model::{Path, TreeView, internal::deletion};
use banyan_proto::{internal::deletion::step_to_bytes, release::LaterFeature, v1};
use std::{
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

/// The size of a step, in small records.
const RECORDS_MAX: u32 = 64;
const AWAITED_RECORDS_MAX: u32 = 2_048;
/// The delay after a step, as a multiple of its duration, and its maximum. A busy shard gets more time for its requests.
const DELAY_FACTOR: u32 = 4;
const DELAY_MAX: Duration = Duration::from_millis(50);
/// Delay after a failed step.
const RETRY_DELAY: Duration = Duration::from_millis(200);
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a waiting request checks whether a deletion has finished.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// Maximum number of deletions that are counted in a shard.
const COUNTED_MAX: u64 = 10_000;

/// Runs while the replica is the leader. The caller cancels the task.
pub(crate) async fn run(shard: Arc<Inner>) {
    let shard = ShardHandle { inner: shard, is_confirmed: false };
    let mut previous = None;
    loop {
        shard.inner.gate.opened().await;
        if let Err(error) = shard.deletion_turn(&mut previous).await {
            tracing::debug!(
                shard = shard.id().0,
                error = &error as &dyn std::error::Error,
                "cannot continue a deletion, will retry"
            );
            sleep(RETRY_DELAY).await;
        }
    }
}

impl ShardHandle {
    /// Returns the number of unfinished deletions and evictions. Does not wake the shard.
    pub(crate) fn pending_deletions(&self) -> Result<u64, ShardError> {
        self.inner.report(|view| {
            let mut count = 0;
            view.scan(&deletion::markers(&Path::scl_base()), false, &mut |_, _| {
                count += 1;
                if count < COUNTED_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            Ok(count)
        })
    }

    /// Waits until no deletion at or below a path is pending.
    pub(crate) async fn finish_deletions(&self, path: &Path) -> Result<(), ShardError> {
        while self.has_deletion(path)? {
            self.inner.signals.awaited_deletion.lock().get_or_insert_with(|| path.clone());
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn has_deletion(&self, below: &Path) -> Result<bool, ShardError> {
        Ok(self.inner.report(|view| deletion::last_marked(view, &deletion::markers(below)))?.is_some())
    }

    /// Continues the deletion that precedes `previous`, or waits until there is one.
    async fn deletion_turn(&self, previous: &mut Option<Path>) -> Result<(), ShardError> {
        let mut range = deletion::markers(&Path::scl_base());
        if let Some(previous) = previous {
            range.to = deletion::marker(previous).bytes;
        }
        let Some(path) = self.inner.report(|view| deletion::last_marked(view, &range))? else {
            if previous.take().is_none() {
                *self.inner.signals.awaited_deletion.lock() = None;
                self.inner.read_cache.deletions.started.notified().await;
            }
            return Ok(());
        };
        let started = Instant::now();
        self.deletion_step(previous.insert(path), RECORDS_MAX).await?;
        let awaited = self.inner.signals.awaited_deletion.lock().clone();
        match awaited {
            Some(path) if self.has_deletion(&path)? => self.deletion_step(&path, AWAITED_RECORDS_MAX).await?,
            Some(_) => *self.inner.signals.awaited_deletion.lock() = None,
            None => sleep((started.elapsed() * DELAY_FACTOR).min(DELAY_MAX)).await,
        }
        Ok(())
    }

    async fn deletion_step(&self, path: &Path, records_max: u32) -> Result<(), ShardError> {
        // A merge can bring a marker into a shard that is about to record the feature.
        if !self.group().uses_later(LaterFeature::SteppedDeletion) {
            return Err(ShardError::busy("the upgrade of the cluster is not finished"));
        }
        self.group().wake().await;
        let step =
            v1::DeletionStep { at_ms: self.inner.signals.stamp().0, path: Some(path.into()), records_max };
        let outcome = timeout(STEP_TIMEOUT, self.propose(step_to_bytes(step))).await;
        outcome.unwrap_or(Err(ShardError::OutcomeUnknown("the step timed out"))).map(drop)
    }
}
