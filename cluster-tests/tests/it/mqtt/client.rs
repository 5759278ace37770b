//! An MQTT 3.1.1 and 5 client that sends only the packets that the test requests. An unexpected packet or a timeout
//! fails the test.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use banyan_testkit::mqtt::clients::read_packet;
use banyan_testkit::mqtt::{
    CONNACK, PUBACK, PUBLISH, SUBACK, packet, split_publish, take_variable_integer, text,
};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

pub(super) const PUBREC: u8 = 0x50;
pub(super) const PUBREL: u8 = 0x62;
pub(super) const PUBCOMP: u8 = 0x70;
const DISCONNECT: u8 = 0xe0;

/// Flags of a PUBLISH.
pub(super) const RETAIN: u8 = 0x01;
pub(super) const QOS_1: u8 = 0x02;
pub(super) const QOS_2: u8 = 0x04;
pub(super) const DUP: u8 = 0x08;

/// Reason codes of MQTT 5.
pub(super) const NOT_AUTHORIZED: u8 = 0x87;
pub(super) const SHUTTING_DOWN: u8 = 0x8b;
pub(super) const KEEP_ALIVE_TIMEOUT: u8 = 0x8d;
pub(super) const TAKEN_OVER: u8 = 0x8e;
pub(super) const RECEIVE_MAXIMUM_EXCEEDED: u8 = 0x93;
pub(super) const PACKET_TOO_LARGE: u8 = 0x95;
pub(super) const QUOTA_EXCEEDED: u8 = 0x97;

/// Timeout for a packet. The cluster needs about 15 s to notice that an edge has failed.
const PACKET_TIMEOUT: Duration = Duration::from_secs(45);
/// How long a test waits for something that must not happen.
pub(super) const QUIET: Duration = Duration::from_millis(500);
/// The default of `mqtt.in_flight_max`.
pub(super) const IN_FLIGHT_MAX: usize = 100;

/// A received PUBLISH. It is displayed as its topic and its payload, separated by a space.
#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) flags: u8,
    /// The packet ID, which is empty with QoS 0.
    pub(super) id: Vec<u8>,
    pub(super) topic: String,
    pub(super) payload: Vec<u8>,
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.topic, String::from_utf8_lossy(&self.payload))
    }
}

/// A connection. Dropping it closes the socket without a DISCONNECT.
#[derive(Debug)]
pub(super) struct Client {
    /// The "session present" flag of the CONNACK.
    pub(super) has_session: bool,
    client_id: String,
    is_version_3: bool,
    stream: TcpStream,
    input: Vec<u8>,
    last_id: u16,
    /// Messages that arrived while the client waited for another packet.
    messages: VecDeque<Message>,
}

impl Client {
    /// Opens a socket and sends nothing.
    pub(super) async fn open(address: &str, client_id: &str, is_version_3: bool) -> Client {
        let stream = TcpStream::connect(address).await.expect("the edge listens");
        stream.set_nodelay(true).expect("the socket is open");
        Client {
            has_session: false,
            client_id: client_id.to_owned(),
            is_version_3,
            stream,
            input: Vec::new(),
            last_id: 0,
            messages: VecDeque::new(),
        }
    }

    /// Waits for the CONNACK. The error is its reason code.
    pub(super) async fn connack(mut self) -> Result<Client, u8> {
        match self.expect(CONNACK).await[..2] {
            [flags, 0] => Ok(Client { has_session: flags == 1, ..self }),
            ref rejection => Err(rejection[1]),
        }
    }

    pub(super) async fn send(&mut self, bytes: &[u8]) {
        let result = self.stream.write_all(bytes).await;
        result.unwrap_or_else(|error| panic!("{} failed to send: {error}", self.client_id));
    }

    /// Sends a PUBLISH with this packet ID, which QoS 0 ignores.
    pub(super) async fn send_publish(&mut self, flags: u8, id: u16, topic: &str, payload: &[u8]) {
        let id = if flags & (QOS_1 | QOS_2) == 0 { &[][..] } else { &id.to_be_bytes() };
        self.send(&packet(PUBLISH | flags, &[&text(topic), id, self.no_properties(), payload])).await;
    }

    /// Publishes with QoS 1 and these additional flags, and returns the reason code of the PUBACK.
    pub(super) async fn try_publish(&mut self, flags: u8, topic: &str, payload: &[u8]) -> u8 {
        let id = self.next_id();
        self.send_publish(QOS_1 | flags, id, topic, payload).await;
        self.acknowledgement(PUBACK, id).await
    }

    /// Publishes with QoS 1, and asserts that the message is accepted.
    pub(super) async fn publish(&mut self, topic: &str, payload: &str) {
        assert_eq!(self.try_publish(0, topic, payload.as_bytes()).await, 0, "{topic} {payload}");
    }

    /// Like [`Client::publish`], with the retain flag.
    pub(super) async fn retain(&mut self, topic: &str, payload: &str) {
        assert_eq!(self.try_publish(RETAIN, topic, payload.as_bytes()).await, 0, "{topic} {payload}");
    }

    /// Publishes messages in their displayed form with QoS 1, with as many in flight as the server allows.
    pub(super) async fn publish_all(&mut self, flags: u8, messages: &[String]) {
        for window in messages.chunks(IN_FLIGHT_MAX) {
            let ids: Vec<u16> = window.iter().map(|_| self.next_id()).collect();
            for (message, id) in window.iter().zip(&ids) {
                let (topic, payload) = message.split_once(' ').expect("a topic and a payload");
                self.send_publish(QOS_1 | flags, *id, topic, payload.as_bytes()).await;
            }
            for (message, id) in window.iter().zip(ids) {
                assert_eq!(self.acknowledgement(PUBACK, id).await, 0, "{message}");
            }
        }
    }

    /// Sends PUBREL and waits for PUBCOMP.
    pub(super) async fn release(&mut self, id: u16) {
        self.send(&packet(PUBREL, &[&id.to_be_bytes()])).await;
        assert_eq!(self.acknowledgement(PUBCOMP, id).await, 0);
    }

    /// Sends one SUBSCRIBE, and returns the reason code of each filter.
    pub(super) async fn try_subscribe(&mut self, filters: &[impl AsRef<str>], qos: u8) -> Vec<u8> {
        let id = self.next_id().to_be_bytes();
        let options = filters.iter().flat_map(|filter| [text(filter.as_ref()), vec![qos]].concat());
        self.send(&packet(0x82, &[&id, self.no_properties(), &options.collect::<Vec<u8>>()])).await;
        let suback = self.expect(SUBACK).await;
        assert_eq!(suback[..2], id);
        suback[suback.len() - filters.len()..].to_vec()
    }

    /// Subscribes, and asserts that QoS 1 is granted.
    pub(super) async fn subscribe(&mut self, filter: &str) {
        assert_eq!(self.try_subscribe(&[filter], 1).await, [1], "{} subscribes to {filter}", self.client_id);
    }

    pub(super) async fn unsubscribe(&mut self, filter: &str) {
        let id = self.next_id().to_be_bytes();
        self.send(&packet(0xa2, &[&id, self.no_properties(), &text(filter)])).await;
        assert_eq!(self.expect(0xb0).await[..2], id);
    }

    /// Sends PINGREQ and waits for PINGRESP.
    pub(super) async fn ping(&mut self) {
        self.send(&[0xc0, 0]).await;
        self.expect(0xd0).await;
    }

    /// Waits for the next message, without acknowledging it.
    pub(super) async fn receive(&mut self) -> Message {
        if let Some(message) = self.messages.pop_front() {
            return message;
        }
        match self.read("a message").await {
            Some((first, body)) if first & 0xf0 == PUBLISH => self.parse(first, &body),
            other => panic!("{} expected a message, got {other:02x?}", self.client_id),
        }
    }

    /// Completes the exchange for a message with any QoS.
    pub(super) async fn acknowledge(&mut self, message: &Message) {
        if message.flags & QOS_1 != 0 {
            self.send(&packet(PUBACK, &[&message.id])).await;
        } else if message.flags & QOS_2 != 0 {
            self.send(&packet(PUBREC, &[&message.id])).await;
            assert_eq!(self.expect(PUBREL).await[..2], message.id);
            self.send(&packet(PUBCOMP, &[&message.id])).await;
        }
    }

    /// Responds to a QoS 1 message with the reason code "unspecified error".
    pub(super) async fn reject(&mut self, message: &Message) {
        self.send(&packet(PUBACK, &[&message.id, &[0x80]])).await;
    }

    /// Receives and acknowledges this many messages, and returns their displayed form.
    pub(super) async fn take(&mut self, count: usize) -> Vec<String> {
        let mut messages = Vec::new();
        for _ in 0..count {
            let message = self.receive().await;
            self.acknowledge(&message).await;
            messages.push(message.to_string());
        }
        messages
    }

    /// Asserts that exactly these messages arrive, in this order.
    pub(super) async fn expect_only(&mut self, expected: &[impl AsRef<str>]) {
        for (number, message) in expected.iter().enumerate() {
            assert_eq!(self.take(1).await, [message.as_ref()], "message {number} to {}", self.client_id);
        }
        self.expect_nothing().await;
    }

    /// Asserts that exactly these messages arrive, in any order.
    pub(super) async fn expect_unordered(&mut self, expected: &[impl AsRef<str>]) {
        let mut expected: Vec<&str> = expected.iter().map(AsRef::as_ref).collect();
        let mut received = self.take(expected.len()).await;
        expected.sort_unstable();
        received.sort_unstable();
        assert_eq!(received, expected, "messages to {}", self.client_id);
        self.expect_nothing().await;
    }

    /// Asserts that the connection stays open and silent for [`QUIET`].
    pub(super) async fn expect_nothing(&mut self) {
        if let Ok(message) = timeout(QUIET, self.receive()).await {
            panic!("{} expected nothing, got {message}", self.client_id);
        }
    }

    /// Waits for a PUBACK, PUBREC or PUBCOMP, and returns its reason code.
    pub(super) async fn acknowledgement(&mut self, first: u8, id: u16) -> u8 {
        let body = self.expect(first).await;
        assert_eq!(body[..2], id.to_be_bytes(), "the packet ID of {first:#x} to {}", self.client_id);
        body.get(2).copied().unwrap_or(0)
    }

    /// Waits for a packet with this first byte, and returns its body. Messages may arrive before it.
    pub(super) async fn expect(&mut self, expected: u8) -> Vec<u8> {
        loop {
            match self.read(&format!("the packet {expected:#x}")).await {
                Some((first, body)) if first == expected => return body,
                Some((first, body)) if first & 0xf0 == PUBLISH => {
                    self.messages.push_back(self.parse(first, &body));
                }
                other => panic!("{} expected the packet {expected:#x}, got {other:02x?}", self.client_id),
            }
        }
    }

    /// Asserts that the server closes the connection without sending anything but a DISCONNECT, and returns the reason
    /// code of the DISCONNECT.
    pub(super) async fn closed(mut self) -> Option<u8> {
        assert!(self.messages.is_empty(), "{} got {:?}", self.client_id, self.messages);
        let mut code = None;
        while let Some((first, body)) = self.read("the end of the connection").await {
            assert_eq!(first, DISCONNECT, "{} expected the end, got {body:02x?}", self.client_id);
            code = Some(body.first().copied().unwrap_or(0));
        }
        code
    }

    /// Sends DISCONNECT and waits until the server has closed the connection.
    pub(super) async fn disconnect(mut self) {
        self.send(&[DISCONNECT, 0]).await;
        while self.read("the end of the connection").await.is_some() {}
    }

    /// Returns the first byte and the body of the next packet, or `None` if the connection has closed.
    async fn read(&mut self, expected: &str) -> Option<(u8, Vec<u8>)> {
        let result = timeout(PACKET_TIMEOUT, read_packet(&mut self.stream, &mut self.input)).await;
        result.unwrap_or_else(|_| panic!("{} timed out waiting for {expected}", self.client_id)).ok()
    }

    fn parse(&self, first: u8, body: &[u8]) -> Message {
        let [topic, id, mut payload] = split_publish(first, body).expect("a well-formed PUBLISH");
        if !self.is_version_3 {
            let length = take_variable_integer(&mut payload).expect("the length of the properties");
            payload = &payload[length..];
        }
        let topic = String::from_utf8(topic.to_vec()).expect("a topic is UTF-8");
        Message { flags: first & 0x0f, id: id.to_vec(), topic, payload: payload.to_vec() }
    }

    fn no_properties(&self) -> &'static [u8] {
        if self.is_version_3 { &[] } else { &[0] }
    }

    fn next_id(&mut self) -> u16 {
        self.last_id = self.last_id.checked_add(1).unwrap_or(1);
        self.last_id
    }
}
