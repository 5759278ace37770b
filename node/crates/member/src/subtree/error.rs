//! Reasons why a shard gives no answer, grouped by what the caller should do next.

use banyan_model::placement::NodeId;
use banyan_raft::{NotLeader, ProposeError};
use std::time::Duration;

/// Pause after which a busy shard may be tried again.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Reason why a shard gave no answer. A refusal by the tree is an answer, not an error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ShardError {
    /// Nothing was changed. Ask the leader, or look for one.
    #[error("not the leader")]
    NotLeader {
        /// The leader, as known to this replica. If it is this node, it was elected and is not ready yet.
        leader: Option<NodeId>,
    },
    /// Nothing was changed. Try again after a while.
    #[error("busy: {why}")]
    Busy {
        /// Time after which to try again.
        retry_after: Duration,
        /// The exhausted resource.
        why: &'static str,
    },
    /// The change may or may not happen: only repeat it with the same request id.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(&'static str),
    /// The request triggered a defect of this program. Nothing was changed, and a retry would fail in the same way.
    #[error("the request could not be handled")]
    Defect,
}

impl ShardError {
    pub(super) fn busy(why: &'static str) -> ShardError {
        ShardError::Busy { retry_after: RETRY_AFTER, why }
    }
}

impl From<ProposeError> for ShardError {
    fn from(error: ProposeError) -> ShardError {
        match error {
            ProposeError::NotLeader { leader } => ShardError::NotLeader { leader },
            ProposeError::Busy => ShardError::busy("too many proposals in flight"),
            ProposeError::Unknown => ShardError::OutcomeUnknown("the entry may still be committed"),
            ProposeError::Stopped => ShardError::NotLeader { leader: None },
        }
    }
}

impl From<NotLeader> for ShardError {
    fn from(NotLeader { leader }: NotLeader) -> ShardError {
        ShardError::NotLeader { leader }
    }
}

/// Reason why the replica of a shard does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Its Raft group could not start.
    #[error("the replica's group cannot start")]
    Raft(#[from] banyan_raft::StartError),
    /// The stored slots of the shard are unreadable.
    #[error("the slots of the shard are not readable: {0}")]
    Territory(String),
    /// [`super::Shards::stop`] was called.
    #[error("the shards of this node are stopping")]
    Stopping,
    /// Its actor could not be started.
    #[error("the shard's actor cannot start: {0}")]
    Actor(String),
}
