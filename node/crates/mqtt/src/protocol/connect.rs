//! CONNECT, with which a client logs in.

use super::{Message, fault::Fault};
use banyan_http::identity::Secret;
use std::{num::NonZeroU16, time::Duration};

/// Longest time for which a session is kept without a connection, and that for clients of version 3, which name none.
pub const SESSION_EXPIRY_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Set by Mosquitto in the protocol level of its bridges.
const BRIDGE: u8 = 0x80;
/// Flag of a client that wants a new session.
const IS_CLEAN: u8 = 0b10;

/// Request of a client to log in.
#[derive(Clone, Debug)]
pub struct Login {
    /// Empty if the client leaves the choice to the server.
    pub client_id: String,
    /// The user, if the client names one.
    pub user: Option<String>,
    /// The password, if there is one.
    pub password: Option<Secret>,
    /// True if the client wants a new session.
    pub is_clean: bool,
    /// Time for which the session is kept without a connection; zero: it ends with the connection.
    pub session_expiry: Duration,
    /// `None`: the client may be silent forever.
    pub keep_alive: Option<Duration>,
    /// Most messages to the client that it has not acknowledged, if it names a number.
    pub in_flight_max: Option<NonZeroU16>,
    /// Message to publish if the client disappears.
    pub will: Option<Will>,
}

/// Message that is published if the client disappears.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Will {
    /// The message.
    pub message: Message,
    /// Time in which the client may come back first.
    pub delay: Duration,
}

/// Refusal of a login.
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

/// Versions of MQTT.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Version {
    /// 3.1 and 3.1.1.
    Three,
    Five,
}

/// Facts of a CONNECT that its decoder does not tell.
#[derive(Clone, Copy, Debug)]
pub(super) struct Prepared {
    pub(super) version: Version,
    pub(super) is_clean: bool,
    pub(super) is_bridge: bool,
    pub(super) is_version_3_1: bool,
}

/// Reads the version of a whole CONNECT, and makes legal ones decodable: the decoder knows no bridges, and no client of
/// version 5 that leaves its id to the server and continues a session, as paho does when it reconnects.
pub(super) fn prepare(packet: &mut [u8]) -> Result<Prepared, Fault> {
    let malformed = || Fault::malformed("a CONNECT");
    let length_bytes = packet.iter().skip(1).take_while(|octet| **octet & 0x80 != 0).count() + 1;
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
