//! An MQTT 3.1.1 connection with QoS 1 and 2. The caller decides when a message is acknowledged, and sets all timeouts.

use std::collections::VecDeque;
use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{packet, text};

const CONNECT: u8 = 0x10;
const CONNACK: u8 = 0x20;
const PUBLISH: u8 = 0x30;
const PUBACK: u8 = 0x40;
const PUBREC: u8 = 0x50;
const PUBREL: u8 = 0x62;
const PUBCOMP: u8 = 0x70;
const SUBSCRIBE: u8 = 0x82;
const SUBACK: u8 = 0x90;

/// A quality of service with acknowledgements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QoS {
    /// QoS 1.
    AtLeastOnce = 1,
    /// QoS 2.
    ExactlyOnce = 2,
}

/// The content of a CONNECT without credentials.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a> {
    /// The client identifier.
    pub client_id: &'a str,
    /// True if the session outlasts the connection.
    pub is_persistent: bool,
    /// The keep-alive in seconds, or 0 for none. The connection itself sends no PINGREQ.
    pub keep_alive_s: u16,
}

impl Login<'_> {
    /// Returns the CONNECT packet.
    pub fn to_packet(&self) -> Vec<u8> {
        let flags = if self.is_persistent { 0 } else { 2 };
        packet(
            CONNECT,
            &[&text("MQTT"), &[4, flags], &self.keep_alive_s.to_be_bytes(), &text(self.client_id)],
        )
    }
}

/// A received PUBLISH.
#[derive(Debug)]
pub struct Message {
    /// The topic.
    pub topic: String,
    /// The payload.
    pub payload: String,
    qos: QoS,
    id: [u8; 2],
}

/// An accepted connection.
#[derive(Debug)]
pub struct Connection {
    /// True if the server had a session for the client.
    pub has_session: bool,
    stream: TcpStream,
    id: u16,
    input: Vec<u8>,
    /// Messages that arrived while the client waited for an acknowledgement.
    messages: VecDeque<Message>,
}

impl Connection {
    /// Sends CONNECT and waits for CONNACK.
    ///
    /// # Errors
    /// The connection ended, or the server rejected the client.
    pub async fn open(stream: TcpStream, login: Login<'_>) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        let mut connection =
            Connection { has_session: false, stream, id: 0, input: Vec::new(), messages: VecDeque::new() };
        connection.stream.write_all(&login.to_packet()).await?;
        match connection.response(CONNACK).await?[..] {
            [flags, 0] => Ok(Connection { has_session: flags == 1, ..connection }),
            ref body => Err(unexpected(CONNACK, body)),
        }
    }

    /// Returns a SUBSCRIBE packet with the identifier 1.
    pub fn subscribe_packet(filter: &str, qos: QoS) -> Vec<u8> {
        packet(SUBSCRIBE, &[&[0, 1], &text(filter), &[qos as u8]])
    }

    /// Subscribes and waits for SUBACK.
    ///
    /// # Errors
    /// The connection ended, or the server did not grant this QoS.
    pub async fn subscribe(&mut self, filter: &str, qos: QoS) -> io::Result<()> {
        self.stream.write_all(&Connection::subscribe_packet(filter, qos)).await?;
        self.expect(SUBACK, &[0, 1, qos as u8]).await
    }

    /// Publishes a message and waits for PUBACK or PUBCOMP.
    ///
    /// # Errors
    /// The connection ended.
    pub async fn publish(&mut self, topic: &str, payload: &str, qos: QoS) -> io::Result<()> {
        self.id = self.id.checked_add(1).unwrap_or(1);
        let id = self.id.to_be_bytes();
        let first = PUBLISH | ((qos as u8) << 1);
        self.stream.write_all(&packet(first, &[&text(topic), &id, payload.as_bytes()])).await?;
        if qos == QoS::AtLeastOnce {
            return self.expect(PUBACK, &id).await;
        }
        self.expect(PUBREC, &id).await?;
        self.stream.write_all(&packet(PUBREL, &[&id])).await?;
        self.expect(PUBCOMP, &id).await
    }

    /// Waits for the next message, without acknowledging it.
    ///
    /// # Errors
    /// The connection ended, or the server sent an unexpected packet.
    pub async fn receive(&mut self) -> io::Result<Message> {
        loop {
            if let Some(message) = self.messages.pop_front() {
                return Ok(message);
            }
            if let Some((first, body)) = self.handle_packet().await? {
                return Err(unexpected(first, &body));
            }
        }
    }

    /// Sends PUBACK or PUBREC. A later call of [`Connection::receive`] responds to PUBREL.
    ///
    /// # Errors
    /// The connection ended.
    pub async fn acknowledge(&mut self, message: &Message) -> io::Result<()> {
        let first = if message.qos == QoS::AtLeastOnce { PUBACK } else { PUBREC };
        self.stream.write_all(&packet(first, &[&message.id])).await
    }

    async fn expect(&mut self, first: u8, expected: &[u8]) -> io::Result<()> {
        let body = self.response(first).await?;
        if body == expected { Ok(()) } else { Err(unexpected(first, &body)) }
    }

    /// Waits for the response to the client's last packet, and returns its body.
    async fn response(&mut self, expected: u8) -> io::Result<Vec<u8>> {
        loop {
            if let Some((first, body)) = self.handle_packet().await? {
                return if first == expected { Ok(body) } else { Err(unexpected(first, &body)) };
            }
        }
    }

    /// Reads one packet. Returns it unless it is part of a delivery to the client.
    async fn handle_packet(&mut self) -> io::Result<Option<(u8, Vec<u8>)>> {
        let (first, body) = loop {
            if let Some(packet) = take_packet(&mut self.input) {
                break packet;
            }
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        };
        if first & 0xf0 == PUBLISH {
            self.messages.push_back(parse_publish(first, &body).ok_or_else(|| unexpected(first, &body))?);
        } else if first == PUBREL {
            self.stream.write_all(&packet(PUBCOMP, &[&body])).await?;
        } else {
            return Ok(Some((first, body)));
        }
        Ok(None)
    }
}

/// Removes the first packet from the input if it is complete, and returns its first byte and its body.
fn take_packet(input: &mut Vec<u8>) -> Option<(u8, Vec<u8>)> {
    let (&first, rest) = input.split_first()?;
    let digits = rest.iter().position(|byte| byte & 0x80 == 0)? + 1;
    let length = rest[..digits].iter().rev().fold(0, |length, byte| (length << 7) | usize::from(byte & 0x7f));
    let body = rest.get(digits..digits + length)?.to_vec();
    input.drain(..1 + digits + length);
    Some((first, body))
}

fn parse_publish(first: u8, body: &[u8]) -> Option<Message> {
    let qos = [QoS::AtLeastOnce, QoS::ExactlyOnce].into_iter().find(|qos| *qos as u8 == (first >> 1) & 3)?;
    let (length, rest) = body.split_first_chunk()?;
    let (topic, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
    let (id, payload) = rest.split_first_chunk()?;
    let [topic, payload] = [topic, payload].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    Some(Message { topic, payload, qos, id: *id })
}

fn unexpected(first: u8, body: &[u8]) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("unexpected packet {first:02x} {body:02x?}"))
}
