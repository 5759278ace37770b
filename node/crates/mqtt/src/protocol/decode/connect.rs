//! Decodes a CONNECT (3.1).

use super::{check_header, properties, publish};
use crate::protocol::{
    Connect, Fault, LastWill, Version, code,
    connect::Dialect,
    frame::Header,
    properties::{Owner, Properties},
    reader::Reader,
};
use bytes::Bytes;
use std::time::Duration;

/// Set by Mosquitto in the protocol level of its bridges.
const BRIDGE: u8 = 0x80;

// The connect flags.
const RESERVED: u8 = 0x01;
const CLEAN: u8 = 0x02;
const WILL: u8 = 0x04;
const WILL_QOS: u8 = 0x18;
const WILL_RETAIN: u8 = 0x20;
const PASSWORD: u8 = 0x40;
const USER: u8 = 0x80;

/// The size of a CONNACK of MQTT 5 without properties.
const CONNACK_BYTES_MIN: usize = 5;

/// Decodes the body of a CONNECT. `dialect` is set as soon as the version is known, so that an error in a later field can be
/// reported in that version.
pub(in crate::protocol) fn connect(
    header: Header,
    body: &[u8],
    dialect: &mut Option<Dialect>,
    session_expiry_max: Duration,
) -> Result<Connect, Fault> {
    let body = &mut Reader::new(body);
    let dialect = dialect.insert(protocol(body, session_expiry_max)?);
    let version = dialect.version;
    check_header(header, version)?;
    let flags = body.u8()?;
    let keep_alive_seconds = body.u16()?;
    let properties = properties(body, dialect, Owner::Connect)?;
    dialect.packet_bytes_max =
        properties.packet_bytes_max.and_then(|max| max.get().try_into().ok()).unwrap_or(usize::MAX);
    dialect.wants_reasons = properties.wants_reasons.unwrap_or(true);
    dialect.session_expiry_seconds = properties.session_expiry_seconds.unwrap_or(0);
    check_flags(flags, version)?;

    let client_id = body.string("the client ID")?;
    let will = if flags & WILL == 0 { None } else { Some(will(body, flags, dialect)?) };
    // In MQTT 3.1, the packet may end before the user name or password that a flag announces.
    let has =
        |flag: u8, body: &Reader<'_>| flags & flag != 0 && !(version == Version::V3_1 && body.is_empty());
    let user = if has(USER, body) { Some(body.string("the user name")?) } else { None };
    let password = if has(PASSWORD, body) { Some(body.binary()?) } else { None };
    body.finish()?;

    let is_clean = flags & CLEAN != 0;
    check_client_id(client_id, is_clean, version)?;
    check_authentication(&properties)?;
    Ok(Connect {
        version,
        client_id: client_id.to_owned(),
        user: user.map(str::to_owned),
        password: password.map(Bytes::copy_from_slice),
        is_clean,
        session_expiry: if is_clean || dialect.is_v5() {
            dialect.granted_expiry(dialect.session_expiry_seconds)
        } else {
            dialect.session_expiry_max
        },
        keep_alive: (keep_alive_seconds > 0).then(|| Duration::from_secs(keep_alive_seconds.into())),
        receive_max: properties.receive_max,
        will,
    })
}

/// Reads the protocol name and level.
fn protocol(body: &mut Reader<'_>, session_expiry_max: Duration) -> Result<Dialect, Fault> {
    let name = body.binary()?;
    let level = body.u8()?;
    let version = match (name, level & !BRIDGE) {
        (b"MQIsdp", 3) => Version::V3_1,
        (b"MQTT", 4) => Version::V3_1_1,
        (b"MQTT", 5) => Version::V5,
        (b"MQTT" | b"MQIsdp", _) => {
            let why = format!("unsupported protocol level {level}; use MQTT 3.1, 3.1.1 or 5");
            return Err(Fault::new(code::UNSUPPORTED_PROTOCOL_VERSION, why));
        }
        _ => return Err(Fault::malformed("the protocol name is not MQTT")),
    };
    Ok(Dialect {
        version,
        is_bridge: level & BRIDGE != 0,
        // Until the client's limit is known, a CONNACK has no reason string.
        packet_bytes_max: CONNACK_BYTES_MIN,
        wants_reasons: true,
        session_expiry_seconds: 0,
        session_expiry_max,
    })
}

fn check_flags(flags: u8, version: Version) -> Result<(), Fault> {
    // MQTT 3.1 prescribes no value for unused flags.
    let is_strict = version != Version::V3_1;
    if is_strict && flags & RESERVED != 0 {
        return Err(Fault::malformed("the reserved connect flag is set"));
    }
    if is_strict && flags & WILL == 0 && flags & (WILL_QOS | WILL_RETAIN) != 0 {
        return Err(Fault::malformed("a CONNECT without a will has a will QoS or will retain flag"));
    }
    if version != Version::V5 && flags & (USER | PASSWORD) == PASSWORD {
        return Err(Fault::malformed("a password requires a user name in MQTT 3"));
    }
    Ok(())
}

fn will(body: &mut Reader<'_>, flags: u8, dialect: &Dialect) -> Result<LastWill, Fault> {
    let qos = publish::qos((flags & WILL_QOS) >> 3)?;
    let properties = properties(body, dialect, Owner::Will)?;
    let delay = Duration::from_secs(properties.will_delay_seconds.into());
    let topic = body.topic("the will topic")?;
    let mut message = publish::without_payload(topic, qos, flags & WILL_RETAIN != 0, properties);
    message.payload = Bytes::copy_from_slice(body.binary()?);
    Ok(LastWill { message, delay })
}

fn check_client_id(client_id: &str, is_clean: bool, version: Version) -> Result<(), Fault> {
    let why = match version {
        Version::V3_1 if client_id.is_empty() => "MQTT 3.1 requires a client ID",
        Version::V3_1_1 if client_id.is_empty() && !is_clean => "an empty client ID requires a clean session",
        // With MQTT 5, paho reconnects without an ID and without Clean Start.
        _ => return Ok(()),
    };
    Err(Fault::new(code::CLIENT_IDENTIFIER_NOT_VALID, why))
}

/// Rejects enhanced authentication (4.12).
fn check_authentication(properties: &Properties<'_>) -> Result<(), Fault> {
    if let Some(method) = properties.authentication_method {
        let why = format!("unsupported authentication method: {method:.100}");
        return Err(Fault::new(code::BAD_AUTHENTICATION_METHOD, why));
    }
    if properties.has_authentication_data {
        return Err(Fault::protocol("authentication data requires an authentication method"));
    }
    Ok(())
}
