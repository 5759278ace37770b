//! The protocol error that closes a connection.

use super::code;

/// A protocol error, after which the connection must be closed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{why}")]
pub struct Fault {
    pub(super) why: String,
    /// The reason code of MQTT 5.
    pub(super) code: u8,
}

impl Fault {
    #[cold]
    pub(super) fn new(code: u8, why: impl Into<String>) -> Fault {
        Fault { why: why.into(), code }
    }

    /// Returns the error for a packet that cannot be parsed.
    pub(super) fn malformed(why: impl Into<String>) -> Fault {
        Fault::new(code::MALFORMED_PACKET, why)
    }

    /// Returns the error for a packet that can be parsed but is not allowed.
    pub(super) fn protocol(why: impl Into<String>) -> Fault {
        Fault::new(code::PROTOCOL_ERROR, why)
    }
}
