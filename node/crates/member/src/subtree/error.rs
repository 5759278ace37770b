//! Shard errors, grouped by what the caller should do next.

use crate::write_gate::Closed;
use banyan_model::placement::NodeId;
use banyan_raft::{NotLeader, ProposeError};
use std::time::Duration;

/// Delay after which a request to a busy shard may be retried.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Reason why a shard produced no response. A rejection by the tree is a response, not an error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ShardError {
    /// Nothing was changed. Send the request to the leader, or find the leader first.
    #[error("not the leader")]
    NotLeader {
        /// The leader, as known to this replica. If the leader is this node, it was elected but is not ready yet.
        leader: Option<NodeId>,
    },
    /// Nothing was changed. Retry later.
    #[error("busy: {why}")]
    Busy {
        /// Delay before a retry.
        retry_after: Duration,
        /// The exhausted resource.
        why: &'static str,
    },
    /// The change may or may not be applied. Retry only with the same request id.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(&'static str),
    /// The request triggered a bug in the server. Nothing was changed, and a retry would fail in the same way.
    #[error("internal error while handling the request")]
    Defect,
}

impl ShardError {
    pub(crate) fn busy(why: &'static str) -> ShardError {
        ShardError::Busy { retry_after: RETRY_AFTER, why }
    }
}

impl From<ProposeError> for ShardError {
    fn from(error: ProposeError) -> ShardError {
        match error {
            ProposeError::NotLeader { leader } => ShardError::NotLeader { leader },
            ProposeError::Busy => ShardError::busy("too many proposals in flight"),
            ProposeError::Unknown => {
                ShardError::OutcomeUnknown("the write was not confirmed but may still be committed")
            }
            ProposeError::Stopped => ShardError::NotLeader { leader: None },
        }
    }
}

impl From<Closed> for ShardError {
    fn from(Closed { why, retry_after }: Closed) -> ShardError {
        ShardError::Busy { retry_after, why }
    }
}

impl From<NotLeader> for ShardError {
    fn from(NotLeader { leader }: NotLeader) -> ShardError {
        ShardError::NotLeader { leader }
    }
}

/// Reason why a shard's replica failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The replica's Raft group could not start.
    #[error("cannot start the replica's Raft group")]
    Raft(#[from] banyan_raft::StartError),
    /// The stored slots of the shard are unreadable.
    #[error("cannot read the shard's slots: {0}")]
    Territory(String),
    /// [`super::Shards::stop`] was called.
    #[error("the shards of this node are stopping")]
    Stopping,
    /// The shard's actor could not be started.
    #[error("cannot start the shard's actor: {0}")]
    Actor(String),
}
