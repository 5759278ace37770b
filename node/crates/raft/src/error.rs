//! Errors; each variant tells the caller how to react.

use banyan_model::placement::NodeId;
use banyan_storage::GroupId;

/// The reason why a proposal has no reply.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub enum ProposeError {
    /// Nothing was appended here. Retry at `leader`, or search for the leader. Safe to retry.
    #[error("not the leader")]
    NotLeader {
        /// The leader as this replica knows it.
        leader: Option<NodeId>,
    },
    /// Too many proposals are in flight, and nothing was appended. Safe to retry after a short delay.
    #[error("too many proposals in flight")]
    Busy,
    /// The proposal may or may not be committed. Retry only if the command is idempotent.
    #[error("outcome unknown")]
    Unknown,
    /// This replica has stopped; nothing was appended here.
    #[error("replica stopped")]
    Stopped,
}

/// The error for a replica that cannot currently serve reads.
#[derive(Debug, Clone, Copy, thiserror::Error, PartialEq, Eq)]
#[error("not the leader, or its lease is not confirmed")]
pub struct NotLeader {
    /// The leader as this replica knows it. `Some(self)` if only the lease or the first entry of the term is missing.
    pub leader: Option<NodeId>,
}

/// The reason why the state of a group was not copied.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub enum CopyError {
    /// Retry at the leader.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// The copy failed, for the reason in the text.
    #[error("cannot copy the state: {0}")]
    Failed(String),
}

impl CopyError {
    pub(crate) fn failed(error: impl std::fmt::Display) -> CopyError {
        CopyError::Failed(error.to_string())
    }
}

/// The reason why a group did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// This group is already running on this node.
    #[error("group {0} is already started")]
    AlreadyStarted(GroupId),
    /// [`crate::Groups::shutdown`] was called.
    #[error("the node is shutting down")]
    ShuttingDown,
    /// A setting is invalid or conflicts with another.
    #[error("invalid raft setting")]
    Config(#[from] crate::ConfigError),
    /// The stored log, vote or state cannot be read.
    #[error("group {group} cannot start: {reason}")]
    Storage {
        /// The group.
        group: GroupId,
        /// The problem.
        reason: String,
    },
}

/// The reason why a membership change failed.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub enum ChangeError {
    /// Retry at the leader.
    #[error("not the leader")]
    NotLeader {
        /// The leader as this replica knows it.
        leader: Option<NodeId>,
    },
    /// Another change is in progress: wait, then retry.
    #[error("another membership change is in progress")]
    InProgress,
    /// The change is not possible, for the reason in the text.
    #[error("membership change rejected: {0}")]
    Refused(String),
    /// This replica has stopped.
    #[error("replica stopped")]
    Stopped,
}
