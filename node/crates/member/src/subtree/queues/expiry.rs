//! The leader's expiry timer, which proposes `Expire` when a resource expires.

use crate::{
    clock,
    subtree::{ShardHandle, handle::Inner},
};
use banyan_model::{Timestamp, apply};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// Minimum delay between two steps, so that resources which expire at nearly the same time share one.
const DELAY_MIN: Duration = Duration::from_millis(20);
/// Maximum delay between two steps, so that one slow step does not postpone the next for long.
const DELAY_MAX: Duration = Duration::from_secs(2);
/// Delay after a failed proposal.
const PAUSE: Duration = Duration::from_millis(500);
/// Maximum sleep time. The wall clock may be adjusted in the meantime, so it is read again.
const SLEEP_MAX: Duration = Duration::from_secs(60);
/// Timeout for the outcome of a proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of a node's shards that have more expired data than one step removes.
#[derive(Default)]
pub(crate) struct Backlogs(AtomicU32);

/// One of the [`Backlogs`], until it is dropped.
struct Backlog<'a>(&'a Backlogs);

impl Backlogs {
    fn add(&self) -> Backlog<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Backlog(self)
    }
}

impl Backlog<'_> {
    /// Returns the delay after a step that took this long. Unless [`DELAY_MAX`] applies, the node has a step in flight
    /// for less than half of the time. No shard waits for another, so one without a quorum stops only itself.
    fn delay_after(&self, step: Duration) -> Duration {
        (step * 2 * self.0.0.load(Ordering::Relaxed)).clamp(DELAY_MIN, DELAY_MAX)
    }
}

impl Drop for Backlog<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Runs while the replica is the leader. The caller cancels the task.
pub(crate) async fn run(shard: Arc<Inner>) {
    let mut checked = None;
    loop {
        // Clear the signal first, so that any later signal is newer than the following read.
        let signal = shard.signals.take_due();
        let Ok(stored) = shard.read(|view| apply::next_due(view)) else {
            // The lease is not confirmed, or the leadership is about to end.
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let mut due = [stored, signal].into_iter().flatten().min();
        // A new, earlier expiry time arrives as a signal; later ones do not affect this wait.
        while due.is_none_or(|due| clock::now() < due) {
            checked = None;
            tokio::select! {
                () = clock::jump() => {}
                () = shard.signals.due_sooner() => {
                    due = [due, shard.signals.take_due()].into_iter().flatten().min();
                }
                () = tokio::time::sleep(due.map_or(SLEEP_MAX, until).min(SLEEP_MAX)) => {}
            }
        }
        while is_time_suspect(&shard) {
            tokio::time::sleep(PAUSE).await;
        }
        shard.group.wake().await;
        // The resource may have been deleted or changed.
        let now = clock::now();
        if !has_due(&shard, now) {
            continue;
        }
        let backlog = shard.expiry_backlogs.add();
        let started = Instant::now();
        let is_applied = expire(&shard, &mut checked).await;
        if is_applied && has_due(&shard, now) {
            tokio::time::sleep(backlog.delay_after(started.elapsed())).await;
        } else {
            drop(backlog);
            tokio::time::sleep(if is_applied { DELAY_MIN } else { PAUSE }).await;
        }
    }
}

/// Returns true if the shard is known to have something that expires at this time or earlier.
fn has_due(shard: &Inner, until: Timestamp) -> bool {
    shard.read(|view| apply::next_due(view)).is_ok_and(|due| due.is_some_and(|due| due <= until))
}

/// Returns true if `Expire` would get a time that may be far in the future.
fn is_time_suspect(shard: &Inner) -> bool {
    let time = shard.signals.time();
    time.ahead_ms(clock::now()) > clock::SUSPECT_MS.unsigned_abs() || time.is_start_suspect()
}

async fn expire(shard: &Arc<Inner>, checked: &mut Option<Vec<u8>>) -> bool {
    let handle = ShardHandle { inner: shard.clone(), is_confirmed: false };
    match tokio::time::timeout(PROPOSAL_TIMEOUT, handle.expire(checked)).await {
        Ok(Ok(())) => true,
        Ok(Err(error)) => {
            let error = &error as &dyn std::error::Error;
            tracing::debug!(shard = shard.shard.id.0, error, "cannot expire resources, will retry");
            false
        }
        Err(_) => false,
    }
}

fn until(due: Timestamp) -> Duration {
    let ms_left = due.0.saturating_sub(clock::now().0);
    Duration::from_millis(u64::try_from(ms_left).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_with_the_number_of_shards_that_have_a_backlog() {
        let backlogs = Backlogs::default();
        let own = backlogs.add();
        let delay_ms = |step_ms| own.delay_after(Duration::from_millis(step_ms)).as_millis();
        let others: Vec<_> = (0..9).map(|_| backlogs.add()).collect();
        assert_eq!([15, 1_000].map(delay_ms), [300, 2_000]);
        drop(others);
        assert_eq!([1, 15].map(delay_ms), [20, 30]);
    }
}
