//! The protocol error that closes a connection.

use rmqtt_codec::{
    error::DecodeError,
    v5::{DisconnectReasonCode, ToReasonCode},
};

/// A protocol error, after which the connection must be closed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{why}")]
pub struct Fault {
    pub(super) why: String,
    pub(super) code: DisconnectReasonCode,
    /// The CONNACK to send if the error was in a CONNECT; may be empty.
    pub(super) connect_ack: &'static [u8],
}

impl Fault {
    pub(super) fn new(code: DisconnectReasonCode, why: impl Into<String>) -> Fault {
        Fault { why: why.into(), code, connect_ack: &[] }
    }

    pub(super) fn malformed(what: &str) -> Fault {
        Fault::new(DisconnectReasonCode::MalformedPacket, format!("{what} is malformed"))
    }

    pub(super) fn protocol(why: &str) -> Fault {
        Fault::new(DisconnectReasonCode::ProtocolError, why)
    }

    pub(super) fn too_large(length: usize, allowed: usize) -> Fault {
        let why = format!("packet of {length} bytes exceeds the limit of {allowed} bytes");
        Fault::new(DisconnectReasonCode::PacketTooLarge, why)
    }

    pub(super) fn unsupported_version() -> Fault {
        // Return code 1 of version 3, which makes a Mosquitto bridge try another version.
        Fault {
            connect_ack: &[0x20, 2, 0, 1],
            ..Fault::protocol("unsupported protocol version; use MQTT 3.1, 3.1.1 or 5")
        }
    }

    pub(crate) fn second_connect() -> Fault {
        Fault::protocol("received a second CONNECT")
    }

    pub(crate) fn unexpected() -> Fault {
        Fault::protocol("unexpected packet type")
    }
}

impl From<DecodeError> for Fault {
    fn from(error: DecodeError) -> Fault {
        Fault::new(error.to_reason_code(), error.to_string())
    }
}
