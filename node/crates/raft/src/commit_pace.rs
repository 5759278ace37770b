//! Decides when a follower that serves no reads learns that entries are committed (docs/decisions/0099).
//!
//! Such a follower applies entries in batches, which costs much less than applying each one as soon as possible. It
//! receives and syncs the entries without any delay.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Context;
use std::time::Duration;

use openraft::LogIdOptionExt;
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, Sleep};

use crate::types::{LogId, Types};

/// Number of committed entries that are announced without waiting, because a long batch would delay other work.
const BATCH_ENTRIES: u64 = 64;

/// The commit announcements of one append stream.
///
/// openraft's input yields a request without entries as soon as the commit index advances. Each request reflects the
/// latest state at the time when it is polled, so polling later is enough.
pub(crate) struct CommitPace {
    /// The index after the last entry of the leader's log.
    log_end: Arc<AtomicU64>,
    /// The index after the last step of background work. A batch of such steps would delay the follower's other shards.
    background_end: Arc<AtomicU64>,
    /// The index after the last entry that was sent.
    sent_end: u64,
    announced: Option<LogId>,
    /// True if the input was drained when it was last polled. Any entries that it yields next are then new in the log.
    has_all: bool,
    is_waiting: bool,
    delay: Duration,
    due: Pin<Box<Sleep>>,
}

impl CommitPace {
    pub(crate) fn new(
        log_end: Arc<AtomicU64>,
        background_end: Arc<AtomicU64>,
        delay: Duration,
    ) -> CommitPace {
        let due = Box::pin(tokio::time::sleep(Duration::ZERO));
        CommitPace {
            log_end,
            background_end,
            sent_end: 0,
            announced: None,
            has_all: false,
            is_waiting: false,
            delay,
            due,
        }
    }

    /// Records a request that is about to be sent, and lowers its commit index to the last announced one if that can wait.
    pub(crate) fn prepare(&mut self, request: &mut AppendEntriesRequest<Types>) {
        let last = request.entries.last().map(|entry| entry.log_id);
        self.sent_end = last.or(request.prev_log_id).next_index();
        self.has_all = false;
        let committed_end = request.leader_commit.next_index();
        // openraft announces each commit index once. Only an uncommitted entry guarantees that another one follows.
        let can_wait = committed_end < last.next_index()
            && committed_end < self.announced.next_index() + BATCH_ENTRIES
            && self.background_end.load(Ordering::Acquire) <= self.announced.next_index()
            && Instant::now() < self.due.deadline();
        if can_wait {
            request.leader_commit = self.announced;
        } else {
            self.announced = request.leader_commit;
        }
    }

    /// Records that the input has no further request.
    pub(crate) fn drained(&mut self) {
        self.has_all = true;
    }

    /// Returns true if the log has entries that were not sent.
    pub(crate) fn has_new_entries(&self) -> bool {
        self.log_end.load(Ordering::Acquire) > self.sent_end
    }

    /// Returns true if the input need not be polled yet; the task is woken when it must be.
    pub(crate) fn waits(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.has_all || self.has_new_entries() {
            self.is_waiting = false;
            return false;
        }
        // A timer that is already set may fire early, but resetting it costs more than the extra request.
        if !self.is_waiting && self.due.deadline() <= Instant::now() {
            self.due.as_mut().reset(Instant::now() + self.delay);
        }
        self.is_waiting = self.due.as_mut().poll(cx).is_pending();
        self.is_waiting
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Poll, Waker};

    use banyan_model::placement::NodeId;
    use banyan_proto::v1;
    use openraft::EntryPayload;
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::types::{Entry, Vote};
    use crate::wire;

    const DELAY: Duration = Duration::from_millis(50);

    /// Sends a request with at most one entry, and returns the commit index that the follower receives.
    fn send(pace: &mut CommitPace, entry: Option<u64>, committed: u64) -> Option<u64> {
        let id = |index| wire::log_id_from(v1::LogId { term: 1, index });
        let mut request = AppendEntriesRequest {
            vote: Vote::new(1, NodeId(1)),
            prev_log_id: pace.sent_end.checked_sub(1).map(id),
            entries: entry.map(|index| Entry::new(id(index), EntryPayload::Blank)).into_iter().collect(),
            leader_commit: Some(id(committed)),
        };
        pace.prepare(&mut request);
        pace.drained();
        assert!(waits(pace), "only a commit announcement can be pending");
        request.leader_commit.map(|id| id.index)
    }

    fn waits(pace: &mut CommitPace) -> bool {
        pace.waits(&mut Context::from_waker(Waker::noop()))
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_without_entries_waits_for_the_delay_and_a_new_entry_does_not() {
        let log_end = Arc::new(AtomicU64::new(5));
        let mut pace = CommitPace::new(log_end.clone(), Arc::default(), DELAY);
        assert!(!waits(&mut pace), "the input was not polled yet");
        send(&mut pace, Some(4), 3);
        log_end.store(6, Ordering::Release);
        assert!(!waits(&mut pace));
        send(&mut pace, Some(5), 4);
        let begin = Instant::now();
        std::future::poll_fn(|cx| if pace.waits(cx) { Poll::Pending } else { Poll::Ready(()) }).await;
        assert_eq!(begin.elapsed(), DELAY);
    }

    #[tokio::test(start_paused = true)]
    async fn commits_are_announced_in_batches_and_the_last_one_is_never_withheld() {
        let mut pace = CommitPace::new(Arc::default(), Arc::default(), DELAY);
        for (entry, committed, announced, why) in [
            (Some(2), 1, 1, "the first request"),
            (Some(3), 2, 1, "a small batch"),
            (Some(66), 65, 65, "a full batch"),
            (Some(67), 67, 67, "the other voters have committed everything"),
            (Some(69), 68, 67, "a small batch"),
            (None, 69, 69, "a request without entries"),
        ] {
            assert_eq!(send(&mut pace, entry, committed), Some(announced), "{why}");
        }
        tokio::time::advance(DELAY).await;
        pace.is_waiting = false;
        assert_eq!(send(&mut pace, Some(71), 70), Some(70), "the delay has passed");
    }

    #[tokio::test(start_paused = true)]
    async fn a_background_step_is_announced_with_the_next_entry() {
        let background_end = Arc::new(AtomicU64::new(0));
        let mut pace = CommitPace::new(Arc::default(), background_end.clone(), DELAY);
        send(&mut pace, Some(2), 1);
        background_end.store(3, Ordering::Release);
        assert_eq!(send(&mut pace, Some(3), 2), Some(2));
        assert_eq!(send(&mut pace, Some(4), 3), Some(2), "later entries form batches again");
    }
}
