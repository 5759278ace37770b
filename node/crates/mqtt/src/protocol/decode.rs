//! Decodes and validates the packets that a client sends.

mod connect;
mod publish;
mod subscribe;

pub(super) use connect::connect;

use super::{
    Fault, Packet, Version,
    aliases::Aliases,
    code,
    connect::Dialect,
    frame::{self, Header},
    properties::{Owner, Properties},
    reader::Reader,
};
use bytes::{Buf, BytesMut};
use std::num::NonZeroU16;

/// Decodes and removes the complete packet at the start of `input`, which follows the CONNECT.
pub(super) fn packet(
    header: Header,
    input: &mut BytesMut,
    dialect: &Dialect,
    aliases: &mut Aliases,
) -> Result<Packet, Fault> {
    check_header(header, dialect.version)?;
    let mut body = Reader::new(&input[header.length..header.packet_length()]);
    let packet = match frame::packet_type(header.first) {
        frame::PUBLISH => return publish::publish(header, input, dialect, aliases),
        frame::PUBACK => Packet::PubAck(acknowledgement(&mut body, dialect, code::is_for_publish)?.0),
        frame::PUBREC => {
            let (id, code) = acknowledgement(&mut body, dialect, code::is_for_publish)?;
            Packet::PubRec { id, is_rejected: code >= code::UNSPECIFIED_ERROR }
        }
        frame::PUBREL => Packet::PubRel(acknowledgement(&mut body, dialect, code::is_for_release)?.0),
        frame::PUBCOMP => Packet::PubComp(acknowledgement(&mut body, dialect, code::is_for_release)?.0),
        frame::SUBSCRIBE => subscribe::subscribe(&mut body, dialect)?,
        frame::UNSUBSCRIBE => subscribe::unsubscribe(&mut body, dialect)?,
        frame::PINGREQ => Packet::PingRequest,
        frame::DISCONNECT => disconnect(&mut body, dialect)?,
        frame::CONNECT => return Err(Fault::protocol("received a second CONNECT")),
        frame::AUTH if dialect.is_v5() => {
            return Err(Fault::protocol("received an AUTH, but the CONNECT had no authentication method"));
        }
        other => return Err(Fault::protocol(format!("a client must not send packet type {}", other >> 4))),
    };
    body.finish()?;
    input.advance(header.packet_length());
    Ok(packet)
}

fn check_header(header: Header, version: Version) -> Result<(), Fault> {
    let required = frame::packet_type(header.first);
    // MQTT 3.1 sets DUP on a retransmitted PUBREL, SUBSCRIBE or UNSUBSCRIBE, and prescribes no value for unused flags.
    if header.first != required && required != frame::PUBLISH && version != Version::V3_1 {
        return Err(Fault::malformed(format!("the fixed header {:#04x} has invalid flags", header.first)));
    }
    if version == Version::V5 {
        frame::check_minimal(header.body_length, header.length - 1)?;
    }
    Ok(())
}

/// Reads the properties in MQTT 5, and nothing in MQTT 3.
fn properties<'a>(body: &mut Reader<'a>, dialect: &Dialect, owner: Owner) -> Result<Properties<'a>, Fault> {
    if dialect.is_v5() { Properties::read(body, owner) } else { Ok(Properties::default()) }
}

/// Reads the reason code of an acknowledgement or a DISCONNECT, which may be omitted.
fn reason_code(body: &mut Reader<'_>, dialect: &Dialect, is_valid: fn(u8) -> bool) -> Result<u8, Fault> {
    if body.is_empty() || !dialect.is_v5() {
        return Ok(code::SUCCESS);
    }
    match body.u8()? {
        code if is_valid(code) => Ok(code),
        code => Err(Fault::protocol(format!("reason code {code:#04x} is not valid in this packet"))),
    }
}

/// Returns the packet ID and the reason code of a PUBACK, PUBREC, PUBREL or PUBCOMP.
fn acknowledgement(
    body: &mut Reader<'_>,
    dialect: &Dialect,
    is_valid: fn(u8) -> bool,
) -> Result<(NonZeroU16, u8), Fault> {
    let id = body.packet_id()?;
    let code = reason_code(body, dialect, is_valid)?;
    if !body.is_empty() {
        properties(body, dialect, Owner::Acknowledgement)?;
    }
    Ok((id, code))
}

fn disconnect(body: &mut Reader<'_>, dialect: &Dialect) -> Result<Packet, Fault> {
    let code = reason_code(body, dialect, code::is_for_disconnect)?;
    let seconds = if body.is_empty() {
        None
    } else {
        properties(body, dialect, Owner::Disconnect)?.session_expiry_seconds
    };
    if dialect.session_expiry_seconds == 0 && seconds.is_some_and(|seconds| seconds > 0) {
        return Err(Fault::protocol("a DISCONNECT must not raise a session expiry interval of 0"));
    }
    Ok(Packet::Disconnect {
        wants_will: code != code::SUCCESS,
        session_expiry: seconds.map(|seconds| dialect.granted_expiry(seconds)),
    })
}
