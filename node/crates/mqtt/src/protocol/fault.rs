//! The error that ends a connection whose packets cannot be understood.

use rmqtt_codec::{
    error::DecodeError,
    v5::{DisconnectReasonCode, ToReasonCode},
};

/// Reason why a connection ends: it cannot be understood any more.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{why}")]
pub struct Fault {
    pub(super) why: String,
    pub(super) code: DisconnectReasonCode,
    /// Answer to the CONNECT that had the fault, if there is one for it.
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
        let why = format!("a packet has {length} octets, {allowed} are allowed");
        Fault::new(DisconnectReasonCode::PacketTooLarge, why)
    }

    pub(super) fn unsupported_version() -> Fault {
        // Code 1 in version 3: a bridge of Mosquitto learns by it to try another version.
        Fault { connect_ack: &[0x20, 2, 0, 1], ..Fault::protocol("neither MQTT 3.1, 3.1.1 nor 5") }
    }

    pub(crate) fn second_connect() -> Fault {
        Fault::protocol("a second CONNECT")
    }

    pub(crate) fn unexpected() -> Fault {
        Fault::protocol("no client sends such a packet now")
    }
}

impl From<DecodeError> for Fault {
    fn from(error: DecodeError) -> Fault {
        Fault::new(error.to_reason_code(), error.to_string())
    }
}
