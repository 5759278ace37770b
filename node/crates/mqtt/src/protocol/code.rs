//! The reason codes of MQTT 5 (2.4), and the return codes of MQTT 3.

pub(super) const SUCCESS: u8 = 0x00;
pub(super) const NO_SUBSCRIPTION_EXISTED: u8 = 0x11;
/// The lowest error code. It is also the only error in a SUBACK of MQTT 3.
pub(super) const UNSPECIFIED_ERROR: u8 = 0x80;
pub(super) const MALFORMED_PACKET: u8 = 0x81;
pub(super) const PROTOCOL_ERROR: u8 = 0x82;
pub(super) const IMPLEMENTATION_SPECIFIC_ERROR: u8 = 0x83;
pub(super) const UNSUPPORTED_PROTOCOL_VERSION: u8 = 0x84;
pub(super) const CLIENT_IDENTIFIER_NOT_VALID: u8 = 0x85;
pub(super) const BAD_USER_NAME_OR_PASSWORD: u8 = 0x86;
pub(super) const NOT_AUTHORIZED: u8 = 0x87;
pub(super) const BAD_AUTHENTICATION_METHOD: u8 = 0x8c;
pub(super) const TOPIC_FILTER_INVALID: u8 = 0x8f;
pub(super) const TOPIC_NAME_INVALID: u8 = 0x90;
pub(super) const PACKET_IDENTIFIER_NOT_FOUND: u8 = 0x92;
pub(super) const TOPIC_ALIAS_INVALID: u8 = 0x94;
pub(super) const PACKET_TOO_LARGE: u8 = 0x95;
pub(super) const QUOTA_EXCEEDED: u8 = 0x97;
pub(super) const PAYLOAD_FORMAT_INVALID: u8 = 0x99;
pub(super) const SHARED_SUBSCRIPTIONS_NOT_SUPPORTED: u8 = 0x9e;

/// The reason code with which the server closes a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum DisconnectReason {
    /// The server is shutting down. The client can connect to another one.
    ServerShuttingDown = 0x8b,
    /// Another connection has the same client ID.
    SessionTakenOver = 0x8e,
    /// The keep-alive or packet timeout has expired.
    KeepAliveTimeout = 0x8d,
    /// The client's credential is no longer valid.
    NotAuthorized = NOT_AUTHORIZED,
    /// The client has more unacknowledged messages than the server's Receive Maximum.
    ReceiveMaximumExceeded = 0x93,
    /// The client has exceeded a limit.
    QuotaExceeded = QUOTA_EXCEEDED,
    /// An operator has ended the session.
    AdministrativeAction = 0x98,
    /// The server cannot serve the client now.
    ServerBusy = 0x89,
    /// The client has sent a packet that is not allowed now.
    ProtocolError = PROTOCOL_ERROR,
    /// Any other reason.
    ImplementationSpecific = IMPLEMENTATION_SPECIFIC_ERROR,
}

/// Returns true for the codes of PUBACK and PUBREC (3.4.2.1, 3.5.2.1).
pub(super) fn is_for_publish(code: u8) -> bool {
    matches!(code, 0x00 | 0x10 | 0x80 | 0x83 | 0x87 | 0x90 | 0x91 | 0x97 | 0x99)
}

/// Returns true for the codes of PUBREL and PUBCOMP (3.6.2.1, 3.7.2.1).
pub(super) fn is_for_release(code: u8) -> bool {
    matches!(code, SUCCESS | PACKET_IDENTIFIER_NOT_FOUND)
}

/// Returns true for the codes of DISCONNECT (2.4), whichever side usually sends them.
pub(super) fn is_for_disconnect(code: u8) -> bool {
    matches!(code, 0x00 | 0x04 | 0x80..=0x83 | 0x87 | 0x89 | 0x8b..=0x90 | 0x93..=0xa2)
}

/// Returns the CONNACK return code of MQTT 3 for an error, or `None` if the connection closes without a CONNACK.
///
/// Return code 3 (server unavailable) is never used, because some clients do not reconnect after it.
pub(super) fn return_code(code: u8) -> Option<u8> {
    match code {
        UNSUPPORTED_PROTOCOL_VERSION => Some(1),
        CLIENT_IDENTIFIER_NOT_VALID => Some(2),
        BAD_USER_NAME_OR_PASSWORD => Some(4),
        NOT_AUTHORIZED => Some(5),
        _ => None,
    }
}
