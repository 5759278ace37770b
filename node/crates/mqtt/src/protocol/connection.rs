//! One connection: decodes bytes into events, and encodes responses.

use super::{
    Acceptance, Delivery, Message, MessageRefusal, QoS, Receipt, Subscription, SubscriptionAnswer,
    codec::{ALIASES_MAX, Answer, Codec, Packet},
    connect::{self, Login, LoginRefusal},
    fault::Fault,
    frame::{Frame, Frames},
    limits::Limits,
    window::Window,
};
use bytes::BytesMut;
use rmqtt_codec::v5::DisconnectReasonCode;
use std::{
    num::NonZeroU16,
    time::{Duration, Instant},
};

/// Read size for an idle client. It is small because thousands of clients may be idle.
const READ_MIN: usize = 256;
/// Maximum read size.
const READ_MAX: usize = 16 << 10;

/// Size of the output buffer at which no further messages are delivered.
const OUTPUT_MAX: usize = 16 << 10;

/// Maximum total size of a client's aliased topics, in bytes.
const ALIAS_BYTES_MAX: usize = 16 << 10;

/// The state of a connection, from its first byte.
#[derive(Debug)]
pub struct Connection {
    limits: Limits,
    frames: Frames,
    /// `None` until the client has sent its CONNECT.
    codec: Option<Codec>,
    input: BytesMut,
    output: BytesMut,
    /// The topics, indexed by alias.
    aliases: Vec<Option<String>>,
    /// The client's Receive Maximum, if it has sent one.
    in_flight_max: Option<NonZeroU16>,
    /// Messages to the client.
    window: Window,
    /// Longest time between two packets; `None`: no limit.
    silence_max: Option<Duration>,
    heard_at: Instant,
    /// When the incomplete packet at the start of the input was first seen.
    incomplete_since: Option<Instant>,
    /// True if the last read filled the buffer, so that more data is expected.
    is_busy: bool,
}

/// A request from a client.
#[derive(Debug)]
pub enum Event {
    /// A CONNECT. Call [`Connection::accept`] or [`Connection::refuse`] before reading anything else.
    Login(Box<Login>),
    /// A PUBLISH. Respond with [`Connection::acknowledge`].
    Publish(Message, Receipt),
    /// A PUBLISH that exceeded [`Limits::packet_bytes_max`] and was skipped.
    TooLarge {
        /// The message's topic.
        topic: String,
        /// For [`Connection::acknowledge`].
        receipt: Receipt,
    },
    /// A SUBSCRIBE. Respond with [`Connection::answer_subscribe`].
    Subscribe {
        /// The packet id for the response.
        id: NonZeroU16,
        /// One for each filter.
        subscriptions: Vec<Subscription>,
    },
    /// An UNSUBSCRIBE. Respond with [`Connection::answer_unsubscribe`].
    Unsubscribe {
        /// The packet id for the response.
        id: NonZeroU16,
        /// The filters, as sent with the subscriptions.
        filters: Vec<String>,
    },
    /// A DISCONNECT, optionally with a new session expiry interval.
    End(End, Option<Duration>),
}

/// How a client disconnected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// The will is discarded.
    WithoutWill,
    /// The will is published.
    WithWill,
}

/// The reason why the server closes a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Closing {
    /// The server is shutting down. The client can connect to another one.
    Stop,
    /// The same client has another connection.
    Replaced,
    /// The keep-alive or packet timeout has expired.
    Silence,
    /// The client's credential is no longer valid, or its application was deleted.
    Revoked,
}

impl Connection {
    /// Creates the connection of a client that has sent nothing.
    pub fn new(limits: Limits, now: Instant) -> Connection {
        Connection {
            limits,
            frames: Frames::new(limits.packet_bytes_max),
            codec: None,
            input: BytesMut::new(),
            output: BytesMut::new(),
            aliases: Vec::new(),
            in_flight_max: None,
            window: Window::new(limits.in_flight_max, NonZeroU16::MAX),
            silence_max: None,
            heard_at: now,
            incomplete_since: None,
            is_busy: false,
        }
    }

    /// Returns the input buffer, with spare capacity for a read. The capacity is small while the client is idle.
    pub fn input(&mut self) -> &mut BytesMut {
        let wanted = match self.frames.missing(&self.input) {
            _ if self.input.is_empty() && !self.is_busy => READ_MIN,
            Some(missing) => missing.clamp(READ_MIN, READ_MAX),
            None => READ_MAX,
        };
        self.input.reserve(wanted);
        &mut self.input
    }

    /// Returns the number of bytes that were received but not yet decoded.
    pub fn unread(&self) -> usize {
        self.input.len()
    }

    /// Returns the output buffer. The caller removes the bytes that it has sent.
    pub fn output(&mut self) -> &mut BytesMut {
        &mut self.output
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

    /// Decodes the next packet. Returns `None` if more bytes are needed.
    ///
    /// # Errors
    /// The connection must be closed. The reason has been written to the output if the client's version supports that.
    pub fn read(&mut self, now: Instant) -> Result<Option<Event>, Fault> {
        self.is_busy = !self.input.is_empty() && self.input.len() == self.input.capacity();
        let event = self.next_event(now);
        if let Err(fault) = &event {
            match &mut self.codec {
                Some(_) => self.write(&Answer::Closed { code: fault.code, why: &fault.why }),
                None => self.output.extend_from_slice(fault.connect_ack),
            }
        }
        if self.input.is_empty() {
            // The buffer may have grown for a large packet.
            self.input = BytesMut::new();
            self.incomplete_since = None;
        } else {
            self.incomplete_since.get_or_insert(now);
        }
        event
    }

    fn next_event(&mut self, now: Instant) -> Result<Option<Event>, Fault> {
        loop {
            let Some(frame) = self.frames.next(&mut self.input)? else { return Ok(None) };
            self.heard_at = now;
            self.incomplete_since = None;
            let Some(codec) = &mut self.codec else { return self.first_packet(&frame).map(Some) };
            let packet = match frame {
                Frame::Whole(length) => codec.read(&mut self.input, length)?,
                Frame::Skipped { topic, receipt } => return Ok(Some(Event::TooLarge { topic, receipt })),
            };
            match packet {
                Packet::Publish { mut message, alias, receipt } => {
                    if let Some(alias) = alias {
                        self.resolve(alias, &mut message.topic)?;
                    }
                    return Ok(Some(Event::Publish(message, receipt)));
                }
                Packet::Subscribe { id, subscriptions } => {
                    return Ok(Some(Event::Subscribe { id, subscriptions }));
                }
                Packet::Unsubscribe { id, filters } => return Ok(Some(Event::Unsubscribe { id, filters })),
                Packet::Disconnect { wants_will, session_expiry } => {
                    let end = if wants_will { End::WithWill } else { End::WithoutWill };
                    return Ok(Some(Event::End(end, session_expiry)));
                }
                Packet::Release(id) => self.write(&Answer::Completed(id)),
                Packet::Ack(id) => self.window.remove(id),
                Packet::Received(id) => self.write(&Answer::Released(id)),
                Packet::Ping => self.write(&Answer::Pong),
            }
        }
    }

    fn first_packet(&mut self, frame: &Frame) -> Result<Event, Fault> {
        let Frame::Whole(length) = *frame else {
            return Err(Fault::protocol("the first packet is not a CONNECT"));
        };
        let prepared = connect::prepare(&mut self.input[..length])?;
        let (codec, login) = Codec::connect(prepared, &mut self.input, length)?;
        self.codec = Some(codec);
        self.silence_max = login.keep_alive.map(|keep_alive| keep_alive * 3 / 2);
        self.in_flight_max = login.in_flight_max;
        Ok(Event::Login(Box::new(login)))
    }

    /// Replaces an empty topic with the topic of `alias`, or records a new alias.
    fn resolve(&mut self, alias: NonZeroU16, topic: &mut String) -> Result<(), Fault> {
        let invalid = |why: &str| Fault::new(DisconnectReasonCode::TopicAliasInvalid, why);
        if alias.get() > ALIASES_MAX {
            return Err(invalid(&format!("topic alias {alias} exceeds the maximum of {ALIASES_MAX}")));
        }
        let position = usize::from(alias.get()) - 1;
        if topic.is_empty() {
            let known = self.aliases.get(position).cloned().flatten();
            *topic = known.ok_or_else(|| invalid(&format!("unknown topic alias {alias}")))?;
        } else {
            if self.aliases.len() <= position {
                self.aliases.resize(position + 1, None);
            }
            self.aliases[position] = Some(topic.clone());
            if self.aliases.iter().flatten().map(String::len).sum::<usize>() > ALIAS_BYTES_MAX {
                let why = format!("the aliased topics exceed {ALIAS_BYTES_MAX} bytes in total");
                return Err(Fault::new(DisconnectReasonCode::QuotaExceeded, why));
            }
        }
        Ok(())
    }

    /// Accepts the client. Outgoing packet ids start after `last_id`. They should differ from those of an earlier
    /// connection, which the client may still remember.
    pub fn accept(&mut self, acceptance: &Acceptance<'_>, last_id: NonZeroU16) {
        let window_size =
            self.in_flight_max.unwrap_or(self.limits.in_flight_max).min(self.limits.in_flight_max);
        self.window = Window::new(window_size, last_id);
        let limits = self.limits;
        self.write(&Answer::Accepted { acceptance, limits });
    }

    /// Rejects the client. The connection must be closed.
    pub fn refuse(&mut self, refusal: &LoginRefusal) {
        self.write(&Answer::Refused(refusal));
    }

    /// Rejects a client that exceeds a limit and may retry later. Only version 5 gets a CONNACK. The connection must be
    /// closed.
    pub fn reject_over_quota(&mut self, why: &str) {
        self.write(&Answer::OverQuota(why));
    }

    /// Acknowledges a stored or rejected message. Acknowledgements must be in message order (MQTT 3.1.1, 4.6).
    pub fn acknowledge(&mut self, receipt: Receipt, refusal: Option<&MessageRefusal>) {
        if receipt.id.is_some() {
            self.write(&Answer::Acknowledged { receipt, refusal });
        }
    }

    /// Sends a SUBACK with one result per filter. `why` is the reason if a filter was rejected.
    pub fn answer_subscribe(&mut self, id: NonZeroU16, answers: &[SubscriptionAnswer], why: &str) {
        self.write(&Answer::Subscribed { id, answers, why });
    }

    /// Sends an UNSUBACK. `answers` has true for each filter that was subscribed.
    pub fn answer_unsubscribe(&mut self, id: NonZeroU16, answers: &[bool]) {
        self.write(&Answer::Unsubscribed { id, answers });
    }

    /// Returns true while the output buffer has capacity for more messages, which means that the client keeps up.
    pub fn has_room(&self) -> bool {
        self.output.len() < OUTPUT_MAX
    }

    /// Returns false while so many responses are buffered that nothing more should be read from the client.
    pub fn has_room_for_answers(&self) -> bool {
        self.output.len() < 4 * OUTPUT_MAX
    }

    /// Returns true if a message with this QoS can be sent now without exceeding the in-flight limit.
    pub fn may_deliver(&self, qos: QoS) -> bool {
        qos == QoS::AtMostOnce || !self.window.is_full()
    }

    /// Sends a message to the client. A media type that is not a valid MQTT string is omitted.
    ///
    /// Returns false, and sends nothing, if the packet is longer than the client or the protocol allows, or if the topic is
    /// not a valid MQTT string.
    pub fn deliver(&mut self, delivery: &Delivery<'_>) -> bool {
        let id = (delivery.qos > QoS::AtMostOnce).then(|| self.window.add(delivery.topic));
        let is_sent = self.write_if_short(&Answer::Deliver(delivery, id));
        if id.is_some() && !is_sent {
            self.window.discard_newest();
        }
        is_sent
    }

    /// If the window is full and the client has acknowledged newer messages but not the oldest, drops the oldest and
    /// returns its topic.
    pub fn give_up(&mut self) -> Option<String> {
        self.window.give_up()
    }

    /// Returns the number of messages with QoS 1 or 2 that were sent to the client.
    pub fn delivered(&self) -> u64 {
        self.window.sent()
    }

    /// Returns how many of the delivered messages are settled (acknowledged or dropped), counted up to the oldest
    /// unsettled one.
    pub fn settled(&self) -> u64 {
        self.window.settled()
    }

    /// Sends the reason for closing the connection, if the client's version supports that.
    pub fn close(&mut self, closing: Closing) {
        let (code, why) = match closing {
            Closing::Stop => (DisconnectReasonCode::ServerShuttingDown, ""),
            Closing::Replaced => (DisconnectReasonCode::SessionTakenOver, ""),
            Closing::Silence => (DisconnectReasonCode::KeepAliveTimeout, ""),
            Closing::Revoked => (
                DisconnectReasonCode::NotAuthorized,
                "the credential is no longer valid, or the application was deleted",
            ),
        };
        self.write(&Answer::Closed { code, why });
    }

    fn write(&mut self, response: &Answer<'_>) {
        // Only messages can be too long for a client.
        self.write_if_short(response);
    }

    /// Returns false if the packet is longer than the client allows.
    fn write_if_short(&mut self, response: &Answer<'_>) -> bool {
        self.codec.as_mut().is_none_or(|codec| codec.write(response, &mut self.output))
    }
}
