//! Encodes the packets that a server sends.
//!
//! The length of a packet is computed first. A packet that exceeds the client's Maximum Packet Size loses its optional
//! properties, and is discarded if it is still too large (3.1.2.11.4).

use super::{
    Accept, Limits, MessageRefusal, Outgoing, QoS, RefusalCause, SubscriptionAnswer, Version,
    aliases::ALIASES_MAX,
    code,
    connect::Dialect,
    frame::{self, INTEGER_MAX, integer_length, put_integer},
    properties, string,
};
use banyan_model::internal::Reason;
use bytes::{BufMut, BytesMut};
use std::num::NonZeroU16;

/// Maximum number of characters in a reason string.
const REASON_MAX: usize = 200;

/// Writes packets for one client.
pub(super) struct Encoder<'a> {
    pub(super) dialect: &'a Dialect,
    pub(super) output: &'a mut BytesMut,
}

impl Encoder<'_> {
    /// Writes a successful CONNACK. Returns false if it is too large for the client.
    pub(super) fn accept(&mut self, accept: &Accept<'_>, limits: &Limits) -> bool {
        let is_present = accept.is_session_present && self.dialect.version != Version::V3_1;
        let head = [is_present.into(), code::SUCCESS];
        if !self.dialect.is_v5() {
            return self.plain(frame::CONNACK, &head, &[]);
        }
        let mut list = BytesMut::new();
        let seconds = u32::try_from(accept.session_expiry.as_secs()).unwrap_or(u32::MAX);
        if seconds != self.dialect.session_expiry_seconds {
            list.put_u8(properties::SESSION_EXPIRY);
            list.put_u32(seconds);
        }
        if let Some(id) = accept.assigned_client_id.filter(|id| string::is_valid(id)) {
            list.put_u8(properties::ASSIGNED_CLIENT_ID);
            put_string(&mut list, id);
        }
        list.put_u8(properties::RECEIVE_MAXIMUM);
        list.put_u16(limits.in_flight_max.get());
        if !accept.has_shared_subscriptions {
            list.put_slice(&[properties::SHARED_SUBSCRIPTION_AVAILABLE, 0]);
        }
        let required = list.len();
        list.put_u8(properties::MAXIMUM_PACKET_SIZE);
        list.put_u32(limits.packet_bytes_max.min(packet_length(INTEGER_MAX)) as u32);
        list.put_u8(properties::TOPIC_ALIAS_MAXIMUM);
        list.put_u16(ALIASES_MAX);
        self.with_properties(frame::CONNACK, &head, &list, &[])
            || self.with_properties(frame::CONNACK, &head, &list[..required], &[])
    }

    /// Writes a CONNACK with an error, unless the client's version has no code for it.
    pub(super) fn reject(&mut self, code: u8, why: &str) {
        if !self.dialect.is_v5() {
            reject_v3(self.output, code);
        } else if !self.with_reason(frame::CONNACK, &[0, code], why, &[]) {
            self.with_properties(frame::CONNACK, &[0, code], &[], &[]);
        }
    }

    /// Writes a PUBACK or PUBREC.
    pub(super) fn publish_response(&mut self, first: u8, id: NonZeroU16, refusal: Option<&MessageRefusal>) {
        let Some(refusal) = refusal else { return self.acknowledgement(first, id, code::SUCCESS, "") };
        let code = match refusal.cause {
            RefusalCause::Topic => code::TOPIC_NAME_INVALID,
            RefusalCause::Right => code::NOT_AUTHORIZED,
            RefusalCause::Quota => code::QUOTA_EXCEEDED,
            // `RefusalCause` is released and cannot get a variant for this reason.
            RefusalCause::Other if Reason::InvalidContent.matches(&refusal.why) => {
                code::PAYLOAD_FORMAT_INVALID
            }
            RefusalCause::Shared | RefusalCause::Other => code::UNSPECIFIED_ERROR,
        };
        self.acknowledgement(first, id, code, &refusal.why);
    }

    /// Writes a PUBACK, PUBREC, PUBREL or PUBCOMP in its shortest form.
    pub(super) fn acknowledgement(&mut self, first: u8, id: NonZeroU16, code: u8, why: &str) {
        let [high, low] = id.get().to_be_bytes();
        if code == code::SUCCESS || !self.dialect.is_v5() {
            self.plain(first, &[high, low], &[]);
        } else if !(self.dialect.wants_reasons && self.with_reason(first, &[high, low, code], why, &[])) {
            self.plain(first, &[high, low, code], &[]);
        }
    }

    pub(super) fn suback(&mut self, id: NonZeroU16, results: &[SubscriptionAnswer], why: &str) {
        let code = |result: &SubscriptionAnswer| match *result {
            SubscriptionAnswer::Granted(qos) => qos as u8,
            SubscriptionAnswer::Refused(_) if !self.dialect.is_v5() => code::UNSPECIFIED_ERROR,
            SubscriptionAnswer::Refused(RefusalCause::Topic) => code::TOPIC_FILTER_INVALID,
            SubscriptionAnswer::Refused(RefusalCause::Right) => code::NOT_AUTHORIZED,
            SubscriptionAnswer::Refused(RefusalCause::Quota) => code::QUOTA_EXCEEDED,
            SubscriptionAnswer::Refused(RefusalCause::Shared) => code::SHARED_SUBSCRIPTIONS_NOT_SUPPORTED,
            SubscriptionAnswer::Refused(RefusalCause::Other) => code::IMPLEMENTATION_SPECIFIC_ERROR,
        };
        let codes: Vec<u8> = results.iter().map(code).collect();
        let id = id.get().to_be_bytes();
        if !self.dialect.is_v5() {
            self.plain(frame::SUBACK, &id, &codes);
        } else if !(self.dialect.wants_reasons && self.with_reason(frame::SUBACK, &id, why, &codes)) {
            self.with_properties(frame::SUBACK, &id, &[], &codes);
        }
    }

    pub(super) fn unsuback(&mut self, id: NonZeroU16, existed: &[bool]) {
        let id = id.get().to_be_bytes();
        if self.dialect.is_v5() {
            let code = |existed: &bool| if *existed { code::SUCCESS } else { code::NO_SUBSCRIPTION_EXISTED };
            self.with_properties(frame::UNSUBACK, &id, &[], &existed.iter().map(code).collect::<Vec<_>>());
        } else {
            self.plain(frame::UNSUBACK, &id, &[]);
        }
    }

    pub(super) fn pingresp(&mut self) {
        self.plain(frame::PINGRESP, &[], &[]);
    }

    /// Writes a DISCONNECT, which only a server of MQTT 5 may send.
    pub(super) fn disconnect(&mut self, code: u8, why: &str) {
        if !self.with_reason(frame::DISCONNECT, &[code], why, &[]) {
            self.plain(frame::DISCONNECT, &[code], &[]);
        }
    }

    /// Writes a PUBLISH whose layout was computed for the same message and client.
    pub(super) fn publish(&mut self, message: &Outgoing<'_>, layout: &Layout<'_>) {
        let id = (message.qos != QoS::AtMostOnce).then(|| message.id.expect("QoS 1 and 2 have a packet ID"));
        let dup = if message.is_duplicate && id.is_some() { frame::DUP } else { 0 };
        let retain = if message.is_retained { frame::RETAIN } else { 0 };
        self.header(frame::PUBLISH | dup | ((message.qos as u8) << 1) | retain, layout.body_length);
        let output = &mut *self.output;
        put_string(output, message.topic);
        if let Some(id) = id {
            output.put_u16(id.get());
        }
        if self.dialect.is_v5() {
            put_integer(output, layout.properties_length);
            if let Some(seconds) = message.expiry_seconds {
                output.put_u8(properties::MESSAGE_EXPIRY);
                output.put_u32(seconds);
            }
            output.put_slice(message.properties);
            if let Some(content_type) = layout.content_type {
                output.put_u8(properties::CONTENT_TYPE);
                put_string(output, content_type);
            }
            for id in message.subscription_ids {
                output.put_u8(properties::SUBSCRIPTION_ID);
                put_integer(output, id.get() as usize);
            }
        }
        output.put_slice(message.payload);
    }

    /// Writes a packet with a reason string. Returns false if there is no reason or the packet is too large.
    fn with_reason(&mut self, first: u8, head: &[u8], why: &str, payload: &[u8]) -> bool {
        if why.is_empty() {
            return false;
        }
        // A reason may quote stored or received text.
        let allowed = |character| if string::is_allowed(character) { character } else { ' ' };
        let why: String = why.chars().map(allowed).take(REASON_MAX).collect();
        let mut list = BytesMut::new();
        list.put_u8(properties::REASON_STRING);
        put_string(&mut list, &why);
        self.with_properties(first, head, &list, payload)
    }

    /// Writes a packet with a list of properties. Returns false if the packet is too large.
    fn with_properties(&mut self, first: u8, head: &[u8], list: &[u8], payload: &[u8]) -> bool {
        let body_length = head.len() + integer_length(list.len()) + list.len() + payload.len();
        let fits = fits(body_length, self.dialect);
        if fits {
            self.header(first, body_length);
            self.output.put_slice(head);
            put_integer(self.output, list.len());
            self.output.put_slice(list);
            self.output.put_slice(payload);
        }
        fits
    }

    /// Writes a packet without a list of properties. Returns false if the packet is too large.
    fn plain(&mut self, first: u8, head: &[u8], payload: &[u8]) -> bool {
        let body_length = head.len() + payload.len();
        let fits = fits(body_length, self.dialect);
        if fits {
            self.header(first, body_length);
            self.output.put_slice(head);
            self.output.put_slice(payload);
        }
        fits
    }

    fn header(&mut self, first: u8, body_length: usize) {
        self.output.reserve(packet_length(body_length));
        self.output.put_u8(first);
        put_integer(self.output, body_length);
    }
}

/// Writes a CONNACK of MQTT 3 with an error, unless that version has no code for it.
pub(super) fn reject_v3(output: &mut BytesMut, code: u8) {
    if let Some(return_code) = code::return_code(code) {
        output.put_slice(&[frame::CONNACK, 2, 0, return_code]);
    }
}

/// The lengths in a PUBLISH that a client can receive.
#[derive(Default)]
pub(super) struct Layout<'a> {
    body_length: usize,
    properties_length: usize,
    /// [`Outgoing::content_type`], if it is sent.
    content_type: Option<&'a str>,
}

impl<'a> Layout<'a> {
    /// Returns `None` if the packet would exceed a limit of the client or of the protocol.
    pub(super) fn of(message: &Outgoing<'a>, dialect: &Dialect) -> Option<Layout<'a>> {
        let id_length = if message.qos == QoS::AtMostOnce { 0 } else { 2 };
        let body_length = 2 + message.topic.len() + id_length + message.payload.len();
        let mut layout = Layout { body_length, ..Layout::default() };
        if dialect.is_v5() {
            // The properties may already include a content type, and a second one is a protocol error.
            layout.content_type =
                message.content_type.filter(|text| message.properties.is_empty() && string::is_valid(text));
            let mut length = message.properties.len();
            length += message.expiry_seconds.map_or(0, |_| 1 + 4);
            length += layout.content_type.map_or(0, |text| 1 + 2 + text.len());
            for id in message.subscription_ids {
                let id = usize::try_from(id.get()).ok().filter(|id| *id <= INTEGER_MAX)?;
                length += 1 + integer_length(id);
            }
            layout.properties_length = length;
            layout.body_length += integer_length(length) + length;
        }
        (u16::try_from(message.topic.len()).is_ok() && fits(layout.body_length, dialect)).then_some(layout)
    }
}

fn fits(body_length: usize, dialect: &Dialect) -> bool {
    body_length <= INTEGER_MAX && packet_length(body_length) <= dialect.packet_bytes_max
}

fn packet_length(body_length: usize) -> usize {
    1 + integer_length(body_length) + body_length
}

/// Writes a string, which must have at most 65,535 bytes.
fn put_string(output: &mut BytesMut, text: &str) {
    output.put_u16(text.len() as u16);
    output.put_slice(text.as_bytes());
}
