//! The errors of all transports.

/// The reason why a message got no response.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LinkError {
    /// The peer did not respond.
    #[error("no response")]
    Silent,
    /// The peer has sent a Reset.
    #[error("the peer rejected the message")]
    Rejected,
    /// The session or connection is closed.
    #[error("the session is closed")]
    Closed,
    /// The blocks of the response are inconsistent, or there are too many.
    #[error("{0}")]
    Blocks(&'static str),
}
