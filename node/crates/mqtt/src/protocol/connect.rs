//! The contents of CONNECT and CONNACK.

use super::Publication;
use bytes::Bytes;
use std::{fmt, num::NonZeroU16, time::Duration};

/// The default for the maximum session expiry interval. It also applies to MQTT 3 clients, which cannot specify one.
pub const SESSION_EXPIRY_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// MQTT versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Version {
    /// MQTT 3.1.
    V3_1,
    /// MQTT 3.1.1.
    V3_1_1,
    /// MQTT 5.
    V5,
}

/// The contents of a client's CONNECT.
#[derive(Clone, PartialEq, Eq)]
pub struct Connect {
    /// The protocol version of the connection.
    pub version: Version,
    /// Empty if the server is to assign the ID.
    pub client_id: String,
    /// The user name, if there is one.
    pub user: Option<String>,
    /// The password, if there is one. It is binary data.
    pub password: Option<Bytes>,
    /// True if the client wants a new session.
    pub is_clean: bool,
    /// How long the session persists without a connection, at most the server's maximum. With zero, it ends with the
    /// connection.
    pub session_expiry: Duration,
    /// `None` disables the keep-alive timeout.
    pub keep_alive: Option<Duration>,
    /// The client's Receive Maximum: the number of unacknowledged messages that it accepts.
    pub receive_max: Option<NonZeroU16>,
    /// The message to publish if the connection is lost.
    pub will: Option<LastWill>,
}

impl fmt::Debug for Connect {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Connect")
            .field("version", &self.version)
            .field("client_id", &self.client_id)
            .field("user", &self.user)
            .field("has_password", &self.password.is_some())
            .field("is_clean", &self.is_clean)
            .field("session_expiry", &self.session_expiry)
            .field("keep_alive", &self.keep_alive)
            .field("receive_max", &self.receive_max)
            .field("will", &self.will)
            .finish()
    }
}

/// A message that is published if the client's connection is lost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LastWill {
    /// The message. It shares no memory with the input buffer.
    pub message: Publication,
    /// The Will Delay Interval as requested. The will is due earlier if the session expires first.
    pub delay: Duration,
}

/// The response to an accepted CONNECT.
#[derive(Clone, Copy, Debug, Default)]
pub struct Accept<'a> {
    /// The assigned client ID, if the client sent none.
    pub assigned_client_id: Option<&'a str>,
    /// True if an existing session is resumed. MQTT 3.1 has no such flag.
    pub is_session_present: bool,
    /// The session expiry interval. It is sent only if it differs from the requested one.
    pub session_expiry: Duration,
    /// True if the server supports shared subscriptions.
    pub has_shared_subscriptions: bool,
}

/// The rejection of a CONNECT.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LoginRefusal {
    /// The password or token is not accepted.
    Credentials(String),
    /// The client may not log in this way.
    NotAuthorized(String),
}

impl LoginRefusal {
    /// Returns the reason.
    pub fn why(&self) -> &str {
        let (LoginRefusal::Credentials(why) | LoginRefusal::NotAuthorized(why)) = self;
        why
    }
}

/// The options of a CONNECT that determine how the other packets of the connection are read and written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dialect {
    pub(super) version: Version,
    /// True for a Mosquitto bridge.
    pub(super) is_bridge: bool,
    /// The client's Maximum Packet Size.
    pub(super) packet_bytes_max: usize,
    /// Request Problem Information. If it is false, only CONNACK and DISCONNECT may have a reason string.
    pub(super) wants_reasons: bool,
    /// The Session Expiry Interval as requested.
    pub(super) session_expiry_seconds: u32,
    /// The longest interval that the server grants.
    pub(super) session_expiry_max: Duration,
}

impl Dialect {
    /// Returns the session expiry interval that the server grants for a request.
    pub(super) fn granted_expiry(&self, seconds: u32) -> Duration {
        Duration::from_secs(seconds.into()).min(self.session_expiry_max)
    }

    pub(super) fn is_v5(&self) -> bool {
        self.version == Version::V5
    }
}
