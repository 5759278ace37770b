//! The properties of MQTT 5 (2.2.2): their identifiers, where a client may send them, and their valid values.

use super::{Fault, code, reader::Reader};
use std::num::{NonZeroU16, NonZeroU32};

const PAYLOAD_FORMAT: u8 = 0x01;
pub(super) const MESSAGE_EXPIRY: u8 = 0x02;
pub(super) const CONTENT_TYPE: u8 = 0x03;
const RESPONSE_TOPIC: u8 = 0x08;
const CORRELATION_DATA: u8 = 0x09;
pub(super) const SUBSCRIPTION_ID: u8 = 0x0b;
pub(super) const SESSION_EXPIRY: u8 = 0x11;
pub(super) const ASSIGNED_CLIENT_ID: u8 = 0x12;
const AUTHENTICATION_METHOD: u8 = 0x15;
const AUTHENTICATION_DATA: u8 = 0x16;
const REQUEST_PROBLEM_INFORMATION: u8 = 0x17;
const WILL_DELAY: u8 = 0x18;
const REQUEST_RESPONSE_INFORMATION: u8 = 0x19;
const SERVER_REFERENCE: u8 = 0x1c;
pub(super) const REASON_STRING: u8 = 0x1f;
pub(super) const RECEIVE_MAXIMUM: u8 = 0x21;
pub(super) const TOPIC_ALIAS_MAXIMUM: u8 = 0x22;
const TOPIC_ALIAS: u8 = 0x23;
const USER_PROPERTY: u8 = 0x26;
pub(super) const MAXIMUM_PACKET_SIZE: u8 = 0x27;
pub(super) const SHARED_SUBSCRIPTION_AVAILABLE: u8 = 0x2a;

/// The part of a packet that a list of properties belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Owner {
    Connect,
    Will,
    Publish,
    /// PUBACK, PUBREC, PUBREL or PUBCOMP.
    Acknowledgement,
    Subscribe,
    Unsubscribe,
    Disconnect,
}

/// The values that the server uses. The other properties are only validated.
#[derive(Default)]
pub(super) struct Properties<'a> {
    /// The encoded properties that are forwarded with a message.
    pub(super) forwarded: Vec<u8>,
    pub(super) message_expiry_seconds: Option<u32>,
    pub(super) content_type: Option<&'a str>,
    pub(super) topic_alias: Option<NonZeroU16>,
    pub(super) will_delay_seconds: u32,
    pub(super) subscription_id: Option<NonZeroU32>,
    pub(super) session_expiry_seconds: Option<u32>,
    pub(super) receive_max: Option<NonZeroU16>,
    pub(super) packet_bytes_max: Option<NonZeroU32>,
    pub(super) wants_reasons: Option<bool>,
    pub(super) authentication_method: Option<&'a str>,
    pub(super) has_authentication_data: bool,
}

impl<'a> Properties<'a> {
    /// Reads the length of a list of properties, and the list.
    pub(super) fn read(body: &mut Reader<'a>, owner: Owner) -> Result<Properties<'a>, Fault> {
        let length = body.integer()?;
        let mut list = Reader::new(body.take(length)?);
        let mut properties = Properties::default();
        // One bit for each identifier. All valid identifiers are below 64.
        let mut seen = 0_u64;
        while !list.is_empty() {
            let start = list.rest();
            let id = list.u8()?;
            properties.read_value(id, &mut list, owner)?;
            if seen & (1 << id) != 0 && id != USER_PROPERTY {
                return Err(Fault::protocol(format!("property {id:#04x} occurs more than once")));
            }
            seen |= 1 << id;
            let is_message = matches!(owner, Owner::Publish | Owner::Will);
            if is_message && !matches!(id, MESSAGE_EXPIRY | TOPIC_ALIAS | WILL_DELAY) {
                // Only the first reservation allocates.
                properties.forwarded.reserve_exact(start.len());
                properties.forwarded.extend_from_slice(&start[..start.len() - list.rest().len()]);
            }
        }
        Ok(properties)
    }

    fn read_value(&mut self, id: u8, list: &mut Reader<'a>, owner: Owner) -> Result<(), Fault> {
        use Owner::{Acknowledgement, Connect, Disconnect, Publish, Subscribe, Will};
        let zero = || Fault::protocol(format!("property {id:#04x} must not be 0"));
        match (id, owner) {
            (USER_PROPERTY, _) => {
                list.string("the name of a user property")?;
                list.string("the value of a user property")?;
            }
            (PAYLOAD_FORMAT, Publish | Will) | (REQUEST_RESPONSE_INFORMATION, Connect) => _ = flag(id, list)?,
            (MESSAGE_EXPIRY, Publish | Will) => self.message_expiry_seconds = Some(list.u32()?),
            (CONTENT_TYPE, Publish | Will) => self.content_type = Some(list.string("the content type")?),
            (RESPONSE_TOPIC, Publish | Will) => _ = list.topic("the response topic")?,
            (CORRELATION_DATA, Publish | Will) => _ = list.binary()?,
            (WILL_DELAY, Will) => self.will_delay_seconds = list.u32()?,
            (TOPIC_ALIAS, Publish) => {
                let invalid = || Fault::new(code::TOPIC_ALIAS_INVALID, "the topic alias is 0");
                self.topic_alias = Some(NonZeroU16::new(list.u16()?).ok_or_else(invalid)?);
            }
            (SUBSCRIPTION_ID, Publish) => {
                return Err(Fault::protocol(
                    "a PUBLISH from a client must not have a subscription identifier",
                ));
            }
            (SUBSCRIPTION_ID, Subscribe) => {
                // A Variable Byte Integer has 28 bits.
                self.subscription_id = Some(NonZeroU32::new(list.integer()? as u32).ok_or_else(zero)?);
            }
            (SESSION_EXPIRY, Connect | Disconnect) => self.session_expiry_seconds = Some(list.u32()?),
            (RECEIVE_MAXIMUM, Connect) => {
                self.receive_max = Some(NonZeroU16::new(list.u16()?).ok_or_else(zero)?)
            }
            (MAXIMUM_PACKET_SIZE, Connect) => {
                self.packet_bytes_max = Some(NonZeroU32::new(list.u32()?).ok_or_else(zero)?);
            }
            (TOPIC_ALIAS_MAXIMUM, Connect) => _ = list.u16()?,
            (REQUEST_PROBLEM_INFORMATION, Connect) => self.wants_reasons = Some(flag(id, list)?),
            (AUTHENTICATION_METHOD, Connect) => {
                self.authentication_method = Some(list.string("the authentication method")?);
            }
            (AUTHENTICATION_DATA, Connect) => {
                list.binary()?;
                self.has_authentication_data = true;
            }
            (REASON_STRING, Acknowledgement | Disconnect) => _ = list.string("the reason string")?,
            (SERVER_REFERENCE, Disconnect) => _ = list.string("the server reference")?,
            _ => return Err(Fault::malformed(format!("property {id:#04x} is not valid in this packet"))),
        }
        Ok(())
    }
}

fn flag(id: u8, list: &mut Reader<'_>) -> Result<bool, Fault> {
    match list.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        value => Err(Fault::protocol(format!("property {id:#04x} must be 0 or 1, not {value}"))),
    }
}
