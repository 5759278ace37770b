//! A protocol-independent representation of rejections.

use std::{fmt, io};

use cluster_tests::http;

pub(super) const STALLED_HANDSHAKE: &str = "the handshake does not complete";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// 400.
    Invalid,
    /// 401, 403, or a rejected login or handshake.
    Denied,
    NotFound,
    /// 408: a poll timed out without a message.
    Idle,
    Conflict,
    TooLarge,
    /// 429.
    Throttled,
    /// 503, or MQTT's "quota exceeded".
    Busy,
    /// The server has closed the connection, stream or observation.
    Closed,
    /// The server has violated the protocol.
    Malformed,
    Timeout,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) reason: Reason,
    /// The protocol's own code, and the body.
    pub(crate) text: String,
}

impl Failure {
    pub(crate) fn new(reason: Reason, text: impl Into<String>) -> Failure {
        Failure { reason, text: text.into() }
    }

    /// Returns true if a handshake has failed without an alert that blames the credential.
    pub(crate) fn is_unfinished_handshake(&self) -> bool {
        [STALLED_HANDSHAKE, "InternalError", "internal error"].iter().any(|text| self.text.contains(text))
    }

    pub(super) fn malformed(what: &str, bytes: &[u8]) -> Failure {
        Failure::new(Reason::Malformed, format!("{what}: {}", shortened(bytes)))
    }

    /// Classifies an HTTP status, or a CoAP code with the same digits.
    pub(super) fn of_status(status: u16, body: &[u8]) -> Failure {
        let reason = match status {
            400 | 415 => Reason::Invalid,
            401 | 403 | 407 => Reason::Denied,
            404 => Reason::NotFound,
            408 => Reason::Idle,
            409 => Reason::Conflict,
            413 => Reason::TooLarge,
            429 => Reason::Throttled,
            503 => Reason::Busy,
            _ => Reason::Other,
        };
        Failure::new(reason, format!("{status} {}", shortened(body)))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} ({})", self.reason, self.text)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        let text = error.to_string();
        let reason = match error.kind() {
            // With TLS 1.3 the alert for a client certificate arrives after the handshake.
            _ if text.contains("alert") => Reason::Denied,
            io::ErrorKind::PermissionDenied => Reason::Denied,
            io::ErrorKind::InvalidData => Reason::Malformed,
            _ => Reason::Closed,
        };
        Failure { reason, text }
    }
}

impl From<http::Error> for Failure {
    fn from(error: http::Error) -> Failure {
        match error {
            http::Error::Connect { source, .. } | http::Error::Broken(source) => source.into(),
            http::Error::Closed => Failure::new(Reason::Closed, error.to_string()),
            http::Error::Malformed(_) => Failure::new(Reason::Malformed, error.to_string()),
            http::Error::TimedOut(_) => Failure::new(Reason::Timeout, error.to_string()),
        }
    }
}

/// Returns the start of some bytes as one printable line.
pub(crate) fn shortened(bytes: &[u8]) -> String {
    bytes[..bytes.len().min(200)].escape_ascii().to_string().replace("\\\"", "\"")
}
