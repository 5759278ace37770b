//! The leader's expiry timer, which proposes `Expire` when a resource expires.

use super::deletions::delay_after;
use crate::{
    clock,
    subtree::{ShardHandle, handle::Inner},
};
use banyan_model::{Timestamp, apply};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Minimum delay between two batches of resources that expired together, so that other writes can proceed.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// Delay after a failed proposal.
const PAUSE: Duration = Duration::from_millis(500);
/// Maximum sleep time. The wall clock may be adjusted in the meantime, so it is read again.
const SLEEP_MAX: Duration = Duration::from_secs(60);
/// Timeout for the outcome of a proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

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
        let is_due = |due: Option<Timestamp>| due.is_some_and(|due| due <= clock::now());
        if shard.read(|view| apply::next_due(view)).is_ok_and(is_due) {
            let started = Instant::now();
            let delay = if expire(&shard, &mut checked).await {
                delay_after(started.elapsed()).max(BATCH_DELAY)
            } else {
                PAUSE
            };
            tokio::time::sleep(delay).await;
        }
    }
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
