//! One connection: octets in, events out, and answers as octets.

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

/// Octets to read at once from a client that is silent: thousands of these wait.
const READ_MIN: usize = 256;
/// Octets to read at once.
const READ_MAX: usize = 16 << 10;

/// Octets for the client that are waiting while it gets no further messages.
const OUTPUT_MAX: usize = 16 << 10;

/// Limit for all topics of a client that have numbers, in octets.
const ALIAS_BYTES_MAX: usize = 16 << 10;

/// A connection from its first octet on.
#[derive(Debug)]
pub struct Connection {
    limits: Limits,
    frames: Frames,
    /// `None` until the client has sent its CONNECT.
    codec: Option<Codec>,
    input: BytesMut,
    output: BytesMut,
    /// Topics for which the client uses numbers, by these.
    aliases: Vec<Option<String>>,
    /// Most messages that the client takes at once, if it has named a number.
    in_flight_max: Option<NonZeroU16>,
    /// Messages to the client.
    window: Window,
    /// Longest time between two packets; `None`: no limit.
    silence_max: Option<Duration>,
    heard_at: Instant,
    /// Time since which the packet at the beginning of the input is incomplete.
    incomplete_since: Option<Instant>,
    /// True if the last octets filled the buffer, so that more are expected.
    is_busy: bool,
}

/// What a client wants.
#[derive(Debug)]
pub enum Event {
    /// To log in. Next come [`Connection::accept`] or [`Connection::refuse`]; until then nothing else is read.
    Login(Box<Login>),
    /// To publish a message, which [`Connection::acknowledge`] answers.
    Publish(Message, Receipt),
    /// To publish a message that was larger than [`Limits::packet_bytes_max`], and was skipped.
    TooLarge {
        /// Its topic.
        topic: String,
        /// For [`Connection::acknowledge`].
        receipt: Receipt,
    },
    /// To get the messages of topics, which [`Connection::answer_subscribe`] answers.
    Subscribe {
        /// For the answer.
        id: NonZeroU16,
        /// One for each filter.
        subscriptions: Vec<Subscription>,
    },
    /// To get no more of them, which [`Connection::answer_unsubscribe`] answers.
    Unsubscribe {
        /// For the answer.
        id: NonZeroU16,
        /// The filters, as sent with the subscriptions.
        filters: Vec<String>,
    },
    /// To end the connection. `session_expiry`: a new one.
    End(End, Option<Duration>),
}

/// How a client ended its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// It needs its will no more.
    WithoutWill,
    /// It wants its will to be published.
    WithWill,
}

/// Reason why this end closes a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Closing {
    /// The server stops. Another one may take the client.
    Stop,
    /// The same client has another connection.
    Replaced,
    /// The client has been silent for too long.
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

    /// Returns the buffer for octets from the client, with room for some. It has hardly any while the client is silent.
    pub fn input(&mut self) -> &mut BytesMut {
        let wanted = match self.frames.missing(&self.input) {
            _ if self.input.is_empty() && !self.is_busy => READ_MIN,
            Some(missing) => missing.clamp(READ_MIN, READ_MAX),
            None => READ_MAX,
        };
        self.input.reserve(wanted);
        &mut self.input
    }

    /// Returns the number of octets that were received and not read.
    pub fn unread(&self) -> usize {
        self.input.len()
    }

    /// Returns the octets that are to be sent; who sends them removes them.
    pub fn output(&mut self) -> &mut BytesMut {
        &mut self.output
    }

    /// Returns the time at which a client that stays silent counts as lost: after one and a half times what it promised, or
    /// earlier if it breaks off within a packet.
    pub fn lost_at(&self) -> Option<Instant> {
        let silent = self.silence_max.map(|silence_max| self.heard_at + silence_max);
        let incomplete = self.incomplete_since.map(|since| since + self.limits.packet_timeout);
        [silent, incomplete].into_iter().flatten().min()
    }

    /// Nothing was read from the client for a while, so its silence did not count.
    pub fn resume(&mut self, now: Instant) {
        self.heard_at = now;
        self.incomplete_since = self.incomplete_since.map(|_| now);
    }

    /// Reads the next packet. `None`: more octets are needed.
    ///
    /// # Errors
    /// The connection must end; the client has been told if its version allows that.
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
                Packet::Arrived(id) => self.window.remove(id),
                Packet::Received(id) => self.write(&Answer::Released(id)),
                Packet::Ping => self.write(&Answer::Pong),
            }
        }
    }

    fn first_packet(&mut self, frame: &Frame) -> Result<Event, Fault> {
        let Frame::Whole(length) = *frame else {
            return Err(Fault::protocol("the first packet is no CONNECT"));
        };
        let prepared = connect::prepare(&mut self.input[..length])?;
        let (codec, login) = Codec::connect(prepared, &mut self.input, length)?;
        self.codec = Some(codec);
        self.silence_max = login.keep_alive.map(|keep_alive| keep_alive * 3 / 2);
        self.in_flight_max = login.in_flight_max;
        Ok(Event::Login(Box::new(login)))
    }

    /// Puts the topic for which a number stands into a message, or remembers the number.
    fn resolve(&mut self, alias: NonZeroU16, topic: &mut String) -> Result<(), Fault> {
        let invalid = |why: &str| Fault::new(DisconnectReasonCode::TopicAliasInvalid, why);
        if alias.get() > ALIASES_MAX {
            return Err(invalid("the number of a topic is larger than the server allows"));
        }
        let position = usize::from(alias.get()) - 1;
        if topic.is_empty() {
            let known = self.aliases.get(position).cloned().flatten();
            *topic = known.ok_or_else(|| invalid("the number of a topic is unknown"))?;
        } else {
            if self.aliases.len() <= position {
                self.aliases.resize(position + 1, None);
            }
            self.aliases[position] = Some(topic.clone());
            if self.aliases.iter().flatten().map(String::len).sum::<usize>() > ALIAS_BYTES_MAX {
                let why = format!("the topics with numbers have more than {ALIAS_BYTES_MAX} octets");
                return Err(Fault::new(DisconnectReasonCode::QuotaExceeded, why));
            }
        }
        Ok(())
    }

    /// Lets the client in. `last_id`: the ids of messages to the client begin after it. An earlier connection should not have
    /// used the same ones, because the client may remember them from there.
    pub fn accept(&mut self, acceptance: &Acceptance<'_>, last_id: NonZeroU16) {
        let window_size =
            self.in_flight_max.unwrap_or(self.limits.in_flight_max).min(self.limits.in_flight_max);
        self.window = Window::new(window_size, last_id);
        let limits = self.limits;
        self.write(&Answer::Accepted { acceptance, limits });
    }

    /// Refuses the client. The connection must end.
    pub fn refuse(&mut self, refusal: &LoginRefusal) {
        self.write(&Answer::Refused(refusal));
    }

    /// Rejects a client that is above a limit and may try again later. Only version 5 gets a CONNACK. The connection must close.
    pub fn reject_over_quota(&mut self, why: &str) {
        self.write(&Answer::OverQuota(why));
    }

    /// Confirms that a message is stored or refused. The answers must have the order of the messages (MQTT 3.1.1, 4.6).
    pub fn acknowledge(&mut self, receipt: Receipt, refusal: Option<&MessageRefusal>) {
        if receipt.id.is_some() {
            self.write(&Answer::Acknowledged { receipt, refusal });
        }
    }

    /// Answers a SUBSCRIBE, with an answer to each of its filters. `why`: the reason if one was refused.
    pub fn answer_subscribe(&mut self, id: NonZeroU16, answers: &[SubscriptionAnswer], why: &str) {
        self.write(&Answer::Subscribed { id, answers, why });
    }

    /// Answers an UNSUBSCRIBE: true for each filter that the client had.
    pub fn answer_unsubscribe(&mut self, id: NonZeroU16, answers: &[bool]) {
        self.write(&Answer::Unsubscribed { id, answers });
    }

    /// Returns true while there is room for further messages to the client: it reads what it gets.
    pub fn has_room(&self) -> bool {
        self.output.len() < OUTPUT_MAX
    }

    /// Returns false while so many answers are waiting for the client that nothing more should be read from it.
    pub fn has_room_for_answers(&self) -> bool {
        self.output.len() < 4 * OUTPUT_MAX
    }

    /// Returns true if a message of this kind can be sent now, without more messages under way than the client takes.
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

    /// Makes room for messages if the client has acknowledged newer ones, but not the oldest. Returns the topic of that one.
    pub fn give_up(&mut self) -> Option<String> {
        self.window.give_up()
    }

    /// Returns the number of messages with QoS 1 or 2 that were sent to the client.
    pub fn delivered(&self) -> u64 {
        self.window.sent()
    }

    /// Returns how many of them are settled, counted up to the oldest one that is not.
    pub fn settled(&self) -> u64 {
        self.window.settled()
    }

    /// Tells the client why the connection ends now, if its version allows that.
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

    fn write(&mut self, answer: &Answer<'_>) {
        // Only messages can be too long for a client.
        self.write_if_short(answer);
    }

    /// Returns false if the packet is longer than the client allows.
    fn write_if_short(&mut self, answer: &Answer<'_>) -> bool {
        self.codec.as_mut().is_none_or(|codec| codec.write(answer, &mut self.output))
    }
}
