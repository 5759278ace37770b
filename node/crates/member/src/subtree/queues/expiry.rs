//! The leader's expiry timer, which proposes `Expire` when a resource expires.

use crate::{
    clock,
    subtree::{ShardHandle, handle::Inner},
};
use banyan_model::{Timestamp, apply};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Delay after a step that leaves no backlog, so that resources which expire at nearly the same time share one.
const DELAY_MIN: Duration = Duration::from_millis(20);
/// Maximum wait for a turn, which a node with many shards can reach.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The length of a turn, as a multiple of a step's duration. A node also applies the steps of the shards that others lead.
const TURN_FACTOR: u32 = 4;
/// The same for a backlog that the longest turns have not cleared within [`SLOW_START`].
const CATCH_UP_FACTOR: u32 = 2;
/// The time for which a new backlog gets the longest turns, so that a burst of expiries does not delay requests.
const SLOW_START: Duration = Duration::from_secs(60);
/// Minimum length of a turn. It also applies before any step has been measured.
const TURN_MIN: Duration = Duration::from_millis(8);
/// Maximum length of a turn, so that the expiry keeps up when steps wait for a slow disk or network.
const TURN_MAX: Duration = Duration::from_millis(50);
/// Delay after a failed proposal.
const PAUSE: Duration = Duration::from_millis(500);
/// Maximum sleep time. The wall clock may be adjusted in the meantime, so it is read again.
const SLEEP_MAX: Duration = Duration::from_secs(60);
/// Timeout for the outcome of a proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Spreads the steps of a node's shards over time. A turn ends at a fixed time and not with its step, so a shard without a
/// quorum stops only itself.
#[derive(Default)]
pub(crate) struct Turns {
    /// The end of the last reserved turn.
    reserved_until: Mutex<Option<Instant>>,
    /// The duration of the last successful step.
    step: Mutex<Duration>,
}

impl Turns {
    /// Reserves the next turn, and returns its start. `backlog_since` is set if the shard's last step has left a backlog.
    fn reserve(&self, now: Instant, backlog_since: Option<Instant>) -> Instant {
        let step = *self.step.lock();
        let length = match backlog_since {
            None => step * TURN_FACTOR,
            Some(since) if now < since + SLOW_START => TURN_MAX,
            Some(_) => step * CATCH_UP_FACTOR,
        };
        let mut reserved_until = self.reserved_until.lock();
        let start = reserved_until.unwrap_or(now).clamp(now, now + WAIT_MAX);
        *reserved_until = Some(start + length.clamp(TURN_MIN, TURN_MAX));
        start
    }

    fn record(&self, step: Duration) {
        *self.step.lock() = step;
    }
}

/// Runs while the replica is the leader. The caller cancels the task.
pub(crate) async fn run(shard: Arc<Inner>) {
    let mut checked = None;
    let mut backlog_since = None;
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
            backlog_since = None;
            tokio::select! {
                () = clock::jump() => {}
                () = shard.signals.due_sooner() => {
                    due = [due, shard.signals.take_due()].into_iter().flatten().min();
                }
                () = tokio::time::sleep(due.map_or(SLEEP_MAX, until).min(SLEEP_MAX)) => {}
            }
        }
        shard.gate.opened().await;
        tokio::time::sleep_until(shard.expiry_turns.reserve(Instant::now(), backlog_since)).await;
        while is_time_suspect(&shard) {
            tokio::time::sleep(PAUSE).await;
        }
        shard.group.wake().await;
        // The resource may have been deleted or changed.
        if !has_due(&shard, clock::now()) {
            continue;
        }
        let started = Instant::now();
        let at = clock::now();
        if !expire(&shard, &mut checked).await {
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        shard.expiry_turns.record(started.elapsed());
        if has_due(&shard, at) {
            backlog_since.get_or_insert(started);
        } else {
            backlog_since = None;
            tokio::time::sleep(DELAY_MIN).await;
        }
    }
}

/// Returns true if the shard is known to have something that has expired by this time.
fn has_due(shard: &Inner, time: Timestamp) -> bool {
    shard.read(|view| apply::next_due(view)).is_ok_and(|due| due.is_some_and(|due| due <= time))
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

    /// Returns the milliseconds that four shards wait if they all become due at this time.
    fn waits_ms(turns: &Turns, now: Instant, backlog_since: Option<Instant>) -> [u128; 4] {
        [(); 4].map(|()| (turns.reserve(now, backlog_since) - now).as_millis())
    }

    #[test]
    fn shards_that_are_due_together_take_turns() {
        let turns = Turns::default();
        let start = Instant::now();
        assert_eq!(waits_ms(&turns, start, None), [0, 8, 16, 24]);
        turns.record(Duration::from_millis(10));
        assert_eq!(waits_ms(&turns, start + Duration::from_millis(30), None), [2, 42, 82, 122]);
        assert_eq!(waits_ms(&turns, start + Duration::from_secs(1), None), [0, 40, 80, 120]);
    }

    #[test]
    fn a_backlog_starts_slowly_and_catches_up_after_a_minute() {
        let turns = Turns::default();
        let start = Instant::now();
        turns.record(Duration::from_millis(5));
        let waits =
            [0, 59, 60].map(|seconds| waits_ms(&turns, start + Duration::from_secs(seconds), Some(start)));
        assert_eq!(waits, [[0, 50, 100, 150], [0, 50, 100, 150], [0, 10, 20, 30]]);
    }

    #[test]
    fn slow_steps_and_many_shards_cause_a_limited_wait() {
        let turns = Turns::default();
        let start = Instant::now();
        turns.record(Duration::from_secs(9));
        let waits = [(); 12].map(|()| waits_ms(&turns, start, None));
        assert_eq!([waits[0], waits[11]], [[0, 50, 100, 150], [2_000; 4]]);
        assert_eq!(waits_ms(&turns, start + Duration::from_secs(2), None), [50, 100, 150, 200]);
    }
}
