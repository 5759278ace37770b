//! The interface between a group and its state, implemented by the owner of the state.

use banyan_storage::{Batch, ReadView};
use bytes::Bytes;

/// One replica's state machine. Deterministic: the same commands in the same order give the same writes and replies.
pub trait Replica: Send + Sync + 'static {
    /// Applies committed commands in order: returns one reply for each, and puts the writes into `batch`.
    ///
    /// The batch is committed afterwards, together with the applied log id and the membership; nothing is visible
    /// before. Must not block on anything except the state.
    ///
    /// # Errors
    /// [`Stop`], or a panic: this replica cannot read its own state and stops permanently at this entry.
    fn apply(&self, commands: &[Bytes], batch: &mut Batch) -> Result<Vec<Bytes>, Stop>;

    /// Returns true if this command must be applied in a batch of its own, so that its effect cannot depend on other
    /// commands in the batch.
    fn is_alone(&self, _command: &Bytes) -> bool {
        false
    }

    /// Publishes the effects of the last batch. Called on every replica after the batch becomes visible and before its
    /// replies are sent.
    fn applied(&self) {}

    /// Returns the key ranges `[from, to)` that a snapshot of this group contains.
    fn ranges(&self) -> Vec<(Vec<u8>, Vec<u8>)>;

    /// Returns true if a snapshot of these ranges, in this state, is complete. While the group is being split it is
    /// not, and the snapshot is retried later.
    fn is_whole(&self, _ranges: &[(Vec<u8>, Vec<u8>)], _state: &ReadView<'_>) -> bool {
        true
    }

    /// Returns true if the group may sleep when it is idle. Not useful for a group that is read all the time.
    fn may_sleep(&self) -> bool {
        false
    }

    /// Returns true if followers also read their state, and so must learn of each commit immediately. Otherwise commits
    /// are announced in batches, which saves messages and makes applying cheaper, and under CPU contention a follower that the
    /// quorum does not need gets its entries in batches.
    fn is_read_by_followers(&self) -> bool {
        true
    }

    /// Called when a snapshot has replaced the state: drop all cached data.
    fn restored(&self) {}
}

/// The reason why a replica cannot continue.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
#[error("{reason}")]
pub struct Stop {
    /// A description for the log and the operator.
    pub reason: String,
    /// The zero-based position of the failed command in the call, if known; the group reports the matching log entry.
    pub command: Option<usize>,
}

impl Stop {
    /// Creates the error for the command `command` (counted from 0) of the call to [`Replica::apply`].
    pub fn at(command: usize, reason: impl Into<String>) -> Stop {
        Stop { reason: reason.into(), command: Some(command) }
    }
}
