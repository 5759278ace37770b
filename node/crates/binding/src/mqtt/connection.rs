//! One connection: decodes bytes into events, and encodes responses.

use super::{
    Acceptance, Closing, Delivery, Fault, Limits, Login, LoginRefusal, Message, MessageRefusal, QoS, Receipt,
    Subscription, SubscriptionAnswer, window::Window,
};
use banyan_mqtt::protocol::{Accept, DisconnectReason, Outgoing, Packet, Wire, string};
use bytes::BytesMut;
use std::{
    num::NonZeroU16,
    time::{Duration, Instant},
};

/// The state of a connection, from its first byte.
#[derive(Debug)]
pub struct Connection {
    wire: Wire,
    /// The lower of the server's limit and the client's Receive Maximum.
    in_flight_max: NonZeroU16,
    /// Messages to the client.
    window: Window,
}

/// A request from a client.
#[derive(Debug)]
pub enum Event {
    /// A CONNECT. Call [`Connection::accept`] or [`Connection::refuse`] before reading anything else.
    Login(Box<Login>),
    /// A PUBLISH. Respond with [`Connection::acknowledge`].
    Publish(Message, Receipt),
    /// Never returned: a packet that exceeds [`Limits::packet_bytes_max`] is a [`Fault`].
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

impl Connection {
    /// Creates the connection of a client that has sent nothing.
    pub fn new(limits: Limits, now: Instant) -> Connection {
        Connection {
            wire: Wire::new(limits, now),
            in_flight_max: limits.in_flight_max,
            window: Window::new(limits.in_flight_max, NonZeroU16::MAX),
        }
    }

    /// Returns the input buffer, with spare capacity for a read. The capacity is small while the client is idle.
    pub fn input(&mut self) -> &mut BytesMut {
        self.wire.input()
    }

    /// Returns the number of bytes that were received but not yet decoded.
    pub fn unread(&self) -> usize {
        self.wire.unread()
    }

    /// Returns the output buffer. The caller removes the bytes that it has sent.
    pub fn output(&mut self) -> &mut BytesMut {
        self.wire.output()
    }

    /// Returns the time at which an idle client counts as lost: after 1.5 times its keep-alive, or earlier if it stalls
    /// within a packet.
    pub fn lost_at(&self) -> Option<Instant> {
        self.wire.lost_at()
    }

    /// Restarts the timeouts after a period in which the server did not read from the client.
    pub fn resume(&mut self, now: Instant) {
        self.wire.resume(now);
    }

    /// Decodes the next packet. Returns `None` if more bytes are needed.
    ///
    /// # Errors
    /// The connection must be closed. The reason has been written to the output if the client's version supports that.
    pub fn read(&mut self, now: Instant) -> Result<Option<Event>, Fault> {
        while let Some(packet) = self.wire.read(now)? {
            match packet {
                Packet::Connect(connect) => {
                    let Some(login) = Login::new(*connect) else {
                        return Err(self.wire.protocol_error("the password is not valid UTF-8"));
                    };
                    self.in_flight_max =
                        self.in_flight_max.min(login.in_flight_max.unwrap_or(NonZeroU16::MAX));
                    return Ok(Some(Event::Login(Box::new(login))));
                }
                Packet::Publish(publication, id) => {
                    let receipt = Receipt { id, has_release: publication.qos == QoS::ExactlyOnce };
                    return Ok(Some(Event::Publish(Message::new(publication), receipt)));
                }
                Packet::Subscribe { id, subscriptions } => {
                    return Ok(Some(Event::Subscribe { id, subscriptions }));
                }
                Packet::Unsubscribe { id, filters } => return Ok(Some(Event::Unsubscribe { id, filters })),
                Packet::Disconnect { wants_will, session_expiry } => {
                    let end = if wants_will { End::WithWill } else { End::WithoutWill };
                    return Ok(Some(Event::End(end, session_expiry)));
                }
                Packet::PubAck(id) | Packet::PubComp(id) | Packet::PubRec { id, is_rejected: true } => {
                    self.window.remove(id);
                }
                Packet::PubRec { id, is_rejected: false } => self.wire.pubrel(id),
                Packet::PubRel(id) => self.wire.pubcomp(id, true),
                Packet::PingRequest => self.wire.pingresp(),
            }
        }
        Ok(None)
    }

    /// Accepts the client. Outgoing packet ids start after `last_id`. They should differ from those of an earlier
    /// connection, which the client may still remember.
    pub fn accept(&mut self, acceptance: &Acceptance<'_>, last_id: NonZeroU16) {
        self.window = Window::new(self.in_flight_max, last_id);
        self.wire.accept(&Accept {
            assigned_client_id: acceptance.client_id,
            is_session_present: acceptance.is_session_present,
            session_expiry: acceptance.session_expiry,
            has_shared_subscriptions: false,
        });
    }

    /// Rejects the client. The connection must be closed.
    pub fn refuse(&mut self, refusal: &LoginRefusal) {
        self.wire.reject(refusal);
    }

    /// Acknowledges a stored or rejected message. Acknowledgements must be in message order (MQTT 3.1.1, 4.6).
    pub fn acknowledge(&mut self, receipt: Receipt, refusal: Option<&MessageRefusal>) {
        match receipt.id {
            Some(id) if receipt.has_release => self.wire.pubrec(id, refusal),
            Some(id) => self.wire.puback(id, refusal),
            None => {}
        }
    }

    /// Sends a SUBACK with one result per filter. `why` is the reason if a filter was rejected.
    pub fn answer_subscribe(&mut self, id: NonZeroU16, answers: &[SubscriptionAnswer], why: &str) {
        self.wire.suback(id, answers, why);
    }

    /// Sends an UNSUBACK. `answers` has true for each filter that was subscribed.
    pub fn answer_unsubscribe(&mut self, id: NonZeroU16, answers: &[bool]) {
        self.wire.unsuback(id, answers);
    }

    /// Returns true while the output buffer has capacity for more messages, which means that the client keeps up.
    pub fn has_room(&self) -> bool {
        self.wire.has_room()
    }

    /// Returns false while so many responses are buffered that nothing more should be read from the client.
    pub fn has_room_for_answers(&self) -> bool {
        self.wire.has_room_for_responses()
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
        let mut message = Outgoing {
            topic: delivery.topic,
            payload: &delivery.payload,
            qos: delivery.qos,
            id: None,
            is_retained: delivery.is_retained,
            is_duplicate: delivery.is_again,
            expiry_seconds: None,
            properties: &[],
            content_type: delivery.media_type,
            subscription_ids: delivery.subscription.as_slice(),
        };
        if !string::is_valid(delivery.topic) || !self.wire.fits(&message) {
            return false;
        }
        message.id = (delivery.qos > QoS::AtMostOnce).then(|| self.window.add(delivery.topic));
        self.wire.publish(&message)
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
        let (reason, why) = match closing {
            Closing::Stop => (DisconnectReason::ServerShuttingDown, ""),
            Closing::Replaced => (DisconnectReason::SessionTakenOver, ""),
            Closing::Silence => (DisconnectReason::KeepAliveTimeout, ""),
            Closing::Revoked => (
                DisconnectReason::NotAuthorized,
                "the credential is no longer valid, or the application was deleted",
            ),
        };
        self.wire.disconnect(reason, why);
    }
}
