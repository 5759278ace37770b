//! The errors of all transports.

/// The reason why a message has no answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LinkError {
    /// Nothing came back.
    #[error("no answer")]
    Silent,
    /// The peer has sent a Reset.
    #[error("the peer rejects the message")]
    Rejected,
    /// The session or connection has ended.
    #[error("the session has ended")]
    Closed,
    /// The blocks of its answer do not fit together, or are too many.
    #[error("{0}")]
    Blocks(&'static str),
}
