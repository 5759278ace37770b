//! The CONNECT packet.

use super::{Message, fault::Fault};
use banyan_http::identity::Secret;
use std::{num::NonZeroU16, time::Duration};

/// Maximum session expiry interval. It also applies to MQTT 3 clients, which cannot specify one.
pub const SESSION_EXPIRY_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Set by Mosquitto in the protocol level of its bridges.
const BRIDGE: u8 = 0x80;
/// The Clean Session (Clean Start) flag.
const IS_CLEAN: u8 = 0b10;

/// The contents of a client's CONNECT.
#[derive(Clone, Debug)]
pub struct Login {
    /// Empty if the server is to assign the id.
    pub client_id: String,
    /// The user name, if there is one.
    pub user: Option<String>,
    /// The password, if there is one.
    pub password: Option<Secret>,
    /// True if the client wants a new session.
    pub is_clean: bool,
    /// How long the session persists without a connection. With zero, it ends with the connection.
    pub session_expiry: Duration,
    /// `None` disables the keep-alive timeout.
    pub keep_alive: Option<Duration>,
    /// The client's Receive Maximum: the number of unacknowledged messages that it accepts.
    pub in_flight_max: Option<NonZeroU16>,
    /// The message to publish if the connection is lost.
    pub will: Option<Will>,
}

/// A message that is published if the client's connection is lost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Will {
    /// The message.
    pub message: Message,
    /// The will delay, during which the client can reconnect to cancel the will.
    pub delay: Duration,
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

/// MQTT versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Version {
    /// 3.1 and 3.1.1.
    Three,
    Five,
}

/// Properties of a CONNECT that the decoder does not report.
#[derive(Clone, Copy, Debug)]
pub(super) struct Prepared {
    pub(super) version: Version,
    pub(super) is_clean: bool,
    pub(super) is_bridge: bool,
    pub(super) is_version_3_1: bool,
}

/// Reads the version of a complete CONNECT, and patches legal packets that the decoder would reject: those of bridges,
/// and those of MQTT 5 clients that resume a session with an empty client id, as paho does when it reconnects.
pub(super) fn prepare(packet: &mut [u8]) -> Result<Prepared, Fault> {
    let malformed = || Fault::malformed("a CONNECT");
    let length_bytes = packet.iter().skip(1).take_while(|byte| **byte & 0x80 != 0).count() + 1;
    let header = packet.get_mut(1 + length_bytes..).ok_or_else(malformed)?;
    let name_length = match header {
        [high, low, ..] => usize::from(u16::from_be_bytes([*high, *low])),
        _ => return Err(malformed()),
    };
    let (name, rest) = header[2..].split_at_mut_checked(name_length).ok_or_else(malformed)?;
    let [level, flags, ..] = rest else { return Err(malformed()) };
    let is_bridge = *level & BRIDGE != 0;
    *level &= !BRIDGE;
    let version = match (&*name, *level) {
        (b"MQIsdp", 3) | (b"MQTT", 4) => Version::Three,
        (b"MQTT", 5) => Version::Five,
        (b"MQTT" | b"MQIsdp", _) => return Err(Fault::unsupported_version()),
        _ => return Err(malformed()),
    };
    let is_clean = *flags & IS_CLEAN != 0;
    *flags |= IS_CLEAN;
    Ok(Prepared { version, is_clean, is_bridge, is_version_3_1: *level == 3 })
}
