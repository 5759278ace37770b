//! The buffers and timeouts of one connection, and the order of its packets.
//!
//! Nothing follows a DISCONNECT or a CONNACK with an error, a DISCONNECT never precedes the CONNACK, and there is only one
//! CONNACK. A call that would violate these rules writes nothing.

use super::{
    Accept, DisconnectReason, Fault, Limits, LoginRefusal, MessageRefusal, Outgoing, Packet,
    SESSION_EXPIRY_MAX, SubscriptionAnswer, Version,
    aliases::Aliases,
    code,
    connect::Dialect,
    decode,
    describe::{self, Description, Tap},
    encode::{self, Encoder, Layout},
    frame::{self, Header},
};
use banyan_proto::v1::TraceDirection;
use bytes::{Buf, BytesMut};
use std::{
    fmt, mem,
    num::NonZeroU16,
    time::{Duration, Instant},
};

/// Read size for an idle client. It is small because thousands of clients may be idle.
const READ_MIN: usize = 256;
/// Read size for a client that sends faster than the server reads.
const READ_MAX: usize = 16 << 10;

/// Size of the output buffer at which no further messages are delivered.
const OUTPUT_MAX: usize = 16 << 10;

/// The packet layer of a connection, from its first byte.
pub struct Wire {
    limits: Limits,
    session_expiry_max: Duration,
    stage: Stage,
    /// `None` until the client has sent a CONNECT with a supported version.
    dialect: Option<Dialect>,
    /// The reason why nothing more is decoded.
    fault: Option<Box<Fault>>,
    aliases: Aliases,
    input: BytesMut,
    output: BytesMut,
    /// Longest time between two packets. `None` disables the timeout.
    silence_max: Option<Duration>,
    heard_at: Instant,
    /// When the incomplete packet at the start of the input was first seen.
    incomplete_since: Option<Instant>,
    /// True if the caller may have added input since the last call of [`Wire::read`].
    has_new_input: bool,
    /// True if the last read from the socket filled the buffer, so that more data is expected.
    is_busy: bool,
    /// Set only while a trace selects the client.
    tap: Option<Box<dyn Tap>>,
}

/// What the server has sent so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    BeforeConnack,
    Accepted,
    /// The last packet has been written.
    Finished,
}

impl Wire {
    /// Creates the connection of a client that has sent nothing.
    pub fn new(limits: Limits, now: Instant) -> Wire {
        Wire {
            limits,
            session_expiry_max: SESSION_EXPIRY_MAX,
            stage: Stage::BeforeConnack,
            dialect: None,
            fault: None,
            aliases: Aliases::default(),
            input: BytesMut::new(),
            output: BytesMut::new(),
            silence_max: None,
            heard_at: now,
            incomplete_since: None,
            has_new_input: false,
            is_busy: false,
            tap: None,
        }
    }

    /// Sets the longest session expiry interval that the server grants.
    pub(crate) fn with_session_expiry_max(self, session_expiry_max: Duration) -> Wire {
        Wire { session_expiry_max, ..self }
    }

    /// Passes all further packets to a tap.
    pub(crate) fn set_tap(&mut self, tap: Option<Box<dyn Tap>>) {
        self.tap = tap;
    }

    /// Adds a line to the trace, if there is one.
    pub(crate) fn trace<'a>(&self, direction: TraceDirection, describe: impl FnOnce() -> Description<'a>) {
        if let Some(tap) = &self.tap {
            tap.record(direction, describe());
        }
    }

    /// Traces the packet that starts at this position of the output, if one was written.
    fn trace_sent(&mut self, start: usize) {
        self.tap.take_if(|tap| !tap.is_active());
        if self.tap.is_some() && self.output.len() > start {
            let is_v5 = self.version() == Some(Version::V5);
            self.trace(TraceDirection::Out, || describe::sent(&self.output[start..], is_v5));
        }
    }

    /// Returns the client's keep-alive, or zero if it has none.
    pub(crate) fn keep_alive(&self) -> Duration {
        self.silence_max.unwrap_or_default() * 2 / 3
    }

    /// Returns the input buffer, with spare capacity for a read. The capacity is small while the client is idle, and grows
    /// with the bytes that arrive, not with the length that a header announces.
    pub fn input(&mut self) -> &mut BytesMut {
        release_if_empty(&mut self.output);
        let wanted = match Header::read(&self.input) {
            _ if self.is_busy => READ_MAX,
            Ok(Some(header)) => header.packet_length().saturating_sub(self.input.len()),
            // `read` reports an invalid header.
            Ok(None) | Err(_) => 0,
        };
        self.input.reserve(wanted.clamp(READ_MIN, READ_MAX));
        self.has_new_input = true;
        &mut self.input
    }

    /// Returns the output buffer. The caller removes the bytes that it has sent. The memory of an empty buffer is released by
    /// the next call of this method or of [`Wire::input`].
    pub fn output(&mut self) -> &mut BytesMut {
        release_if_empty(&mut self.output);
        &mut self.output
    }

    /// Returns the number of bytes that were received but not yet decoded.
    pub fn unread(&self) -> usize {
        self.input.len()
    }

    /// Returns the time at which an idle client counts as lost: after 1.5 times its keep-alive, or earlier if it stalls
    /// within a packet.
    pub fn lost_at(&self) -> Option<Instant> {
        let silent = self.silence_max.map(|silence_max| self.heard_at + silence_max);
        let incomplete = self.incomplete_since.map(|since| since + self.limits.packet_timeout);
        [silent, incomplete].into_iter().flatten().min()
    }

    /// Restarts the timeouts after a period in which the server did not read from the client.
    pub fn resume(&mut self, now: Instant) {
        self.heard_at = now;
        self.incomplete_since = self.incomplete_since.map(|_| now);
    }

    /// Returns true while the output buffer has capacity for more messages, which means that the client keeps up.
    pub fn has_room(&self) -> bool {
        self.output.len() < OUTPUT_MAX
    }

    /// Returns false while so many responses are buffered that nothing more should be read from the client.
    pub fn has_room_for_responses(&self) -> bool {
        self.output.len() < 4 * OUTPUT_MAX
    }

    /// Returns the client's protocol version, once its CONNECT has arrived.
    pub fn version(&self) -> Option<Version> {
        self.dialect.map(|dialect| dialect.version)
    }

    /// Decodes the next packet. Returns `None` if more bytes are needed.
    ///
    /// # Errors
    /// The connection must be closed. A CONNACK or DISCONNECT with the reason has been written to the output if the client's
    /// version has one. Every later call returns the same error, and so does a call after the client was rejected.
    pub fn read(&mut self, now: Instant) -> Result<Option<Packet>, Fault> {
        if let Some(fault) = &self.fault {
            self.input = BytesMut::new();
            return Err(Fault::clone(fault));
        }
        if mem::take(&mut self.has_new_input) {
            self.is_busy = self.input.len() == self.input.capacity();
        }
        let packet = self.next_packet().map_err(|fault| self.close(fault))?;
        if let Some(packet) = &packet {
            self.tap.take_if(|tap| !tap.is_active());
            self.trace(TraceDirection::In, || describe::received(packet));
            self.heard_at = now;
            self.incomplete_since = None;
        } else if !self.input.is_empty() {
            self.incomplete_since.get_or_insert(now);
        }
        release_if_empty(&mut self.input);
        Ok(packet)
    }

    fn next_packet(&mut self) -> Result<Option<Packet>, Fault> {
        let Some(&first) = self.input.first() else { return Ok(None) };
        if self.dialect.is_none() && frame::packet_type(first) != frame::CONNECT {
            return Err(Fault::protocol("the first packet is not a CONNECT"));
        }
        let Some(header) = Header::read(&self.input)? else { return Ok(None) };
        let length = header.packet_length();
        let allowed = self.limits.packet_bytes_max;
        if length > allowed {
            let why = format!("packet of {length} bytes exceeds the limit of {allowed} bytes");
            return Err(Fault::new(code::PACKET_TOO_LARGE, why));
        }
        if self.input.len() < length {
            return Ok(None);
        }
        let packet = if let Some(dialect) = &self.dialect {
            decode::packet(header, &mut self.input, dialect, &mut self.aliases)?
        } else {
            let connect = decode::connect(
                header,
                &self.input[header.length..length],
                &mut self.dialect,
                self.session_expiry_max,
            )?;
            self.input.advance(length);
            self.silence_max = connect.keep_alive.map(|keep_alive| keep_alive * 3 / 2);
            Packet::Connect(Box::new(connect))
        };
        if length > READ_MAX && self.input.len() <= READ_MAX {
            // The start of the next packet must not keep the large buffer alive.
            self.input = BytesMut::from(&self.input[..]);
        }
        Ok(Some(packet))
    }

    /// Accepts the client with a CONNACK. If the client's Maximum Packet Size is too small for the CONNACK, the result is
    /// false and the connection must be closed.
    pub fn accept(&mut self, accept: &Accept<'_>) -> bool {
        let limits = self.limits;
        let start = self.output.len();
        if self.stage == Stage::BeforeConnack
            && let Some(mut encoder) = self.encoder()
        {
            if encoder.accept(accept, &limits) {
                self.stage = Stage::Accepted;
                self.trace_sent(start);
            } else {
                let why = "the client's maximum packet size is too small for the CONNACK";
                self.close(Fault::new(code::IMPLEMENTATION_SPECIFIC_ERROR, why));
            }
        }
        self.stage == Stage::Accepted
    }

    /// Rejects the client with a CONNACK. The connection must be closed.
    pub fn reject(&mut self, refusal: &LoginRefusal) {
        let code = match refusal {
            LoginRefusal::Credentials(_) => code::BAD_USER_NAME_OR_PASSWORD,
            LoginRefusal::NotAuthorized(_) => code::NOT_AUTHORIZED,
        };
        self.reject_with(code, refusal.why());
    }

    /// Rejects a client that exceeds a limit and may retry later. Only MQTT 5 gets a CONNACK. The connection must be closed.
    pub fn reject_over_quota(&mut self, why: &str) {
        self.reject_with(code::QUOTA_EXCEEDED, why);
    }

    fn reject_with(&mut self, code: u8, why: &str) {
        if self.stage == Stage::BeforeConnack {
            self.close(Fault::new(code, why));
        }
    }

    /// Reports a protocol error that the caller has detected, in the same way as [`Wire::read`] reports its own.
    pub fn protocol_error(&mut self, why: &str) -> Fault {
        self.close(Fault::protocol(why))
    }

    /// Writes a PUBACK. Only MQTT 5 can report a rejection.
    pub fn puback(&mut self, id: NonZeroU16, refusal: Option<&MessageRefusal>) {
        self.write(|encoder| encoder.publish_response(frame::PUBACK, id, refusal));
    }

    /// Writes a PUBREC. Only MQTT 5 can report a rejection, and then no PUBREL follows.
    pub fn pubrec(&mut self, id: NonZeroU16, refusal: Option<&MessageRefusal>) {
        self.write(|encoder| encoder.publish_response(frame::PUBREC, id, refusal));
    }

    /// Writes a PUBREL.
    pub fn pubrel(&mut self, id: NonZeroU16) {
        self.write(|encoder| encoder.acknowledgement(frame::PUBREL, id, code::SUCCESS, ""));
    }

    /// Writes a PUBCOMP. Only MQTT 5 can report that the packet ID is unknown.
    pub fn pubcomp(&mut self, id: NonZeroU16, is_known: bool) {
        let code = if is_known { code::SUCCESS } else { code::PACKET_IDENTIFIER_NOT_FOUND };
        self.write(|encoder| encoder.acknowledgement(frame::PUBCOMP, id, code, ""));
    }

    /// Writes a SUBACK with one result per filter. `why` is the reason if a filter was rejected, and otherwise empty.
    pub fn suback(&mut self, id: NonZeroU16, results: &[SubscriptionAnswer], why: &str) {
        self.write(|encoder| encoder.suback(id, results, why));
    }

    /// Writes an UNSUBACK. `existed` has true for each filter that was subscribed.
    pub fn unsuback(&mut self, id: NonZeroU16, existed: &[bool]) {
        self.write(|encoder| encoder.unsuback(id, existed));
    }

    /// Writes a PINGRESP.
    pub fn pingresp(&mut self) {
        self.write(|encoder| encoder.pingresp());
    }

    /// Returns what [`Wire::publish`] would return. The message needs no packet ID yet.
    pub fn fits(&self, message: &Outgoing<'_>) -> bool {
        self.layout(message).is_some()
    }

    /// Writes a PUBLISH. Returns false, and writes nothing, if the packet would exceed the client's Maximum Packet Size or a
    /// limit of the protocol.
    ///
    /// After a DISCONNECT, the result is the same, but nothing is written: the message is lost as on a broken connection.
    ///
    /// # Panics
    /// The message has QoS 1 or 2 but no packet ID.
    pub fn publish(&mut self, message: &Outgoing<'_>) -> bool {
        let Some(layout) = self.layout(message) else { return false };
        self.write(|encoder| encoder.publish(message, &layout));
        true
    }

    fn layout<'a>(&self, message: &Outgoing<'a>) -> Option<Layout<'a>> {
        Layout::of(message, self.dialect.as_ref()?)
    }

    /// Writes a DISCONNECT if the client uses MQTT 5 and has been accepted. The connection must be closed.
    pub fn disconnect(&mut self, reason: DisconnectReason, why: &str) {
        self.disconnect_with(reason as u8, why);
    }

    fn disconnect_with(&mut self, code: u8, why: &str) {
        if self.stage == Stage::Accepted {
            // MQTT 3 has no last packet, so earlier messages can still be acknowledged.
            if self.version() != Some(Version::V5) {
                return;
            }
            self.write(|encoder| encoder.disconnect(code, why));
        }
        self.stage = Stage::Finished;
    }

    /// Reports an error to the client, and stops decoding.
    fn close(&mut self, fault: Fault) -> Fault {
        if self.stage == Stage::BeforeConnack {
            // Only a packet that overtakes the CONNACK can have an invalid alias, and a CONNACK has no code for that.
            let code =
                if fault.code == code::TOPIC_ALIAS_INVALID { code::PROTOCOL_ERROR } else { fault.code };
            let start = self.output.len();
            match self.encoder() {
                Some(mut encoder) => encoder.reject(code, &fault.why),
                // Return code 1 of MQTT 3 makes a Mosquitto bridge try another version.
                None => encode::reject_v3(&mut self.output, code),
            }
            self.trace_sent(start);
        }
        self.disconnect_with(fault.code, &fault.why);
        self.input = BytesMut::new();
        self.fault.get_or_insert_with(|| Box::new(fault.clone()));
        fault
    }

    fn write(&mut self, packet: impl FnOnce(&mut Encoder<'_>)) {
        let start = self.output.len();
        if let Some(mut encoder) = self.encoder() {
            packet(&mut encoder);
        }
        self.trace_sent(start);
    }

    /// Returns `None` before the CONNECT and after the last packet.
    fn encoder(&mut self) -> Option<Encoder<'_>> {
        let dialect = self.dialect.as_ref().filter(|_| self.stage != Stage::Finished)?;
        Some(Encoder { dialect, output: &mut self.output })
    }
}

/// The buffers are omitted, because the input may contain a password.
impl fmt::Debug for Wire {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Wire")
            .field("stage", &self.stage)
            .field("dialect", &self.dialect)
            .field("fault", &self.fault)
            .field("input_bytes", &self.input.len())
            .field("output_bytes", &self.output.len())
            .finish_non_exhaustive()
    }
}

/// Frees the memory of an empty buffer. Its capacity does not show how large its allocation has grown.
fn release_if_empty(buffer: &mut BytesMut) {
    if buffer.is_empty() {
        *buffer = BytesMut::new();
    }
}
