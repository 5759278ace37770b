//! MQTT 3.1.1 clients. The caller decides when a message is acknowledged, and sets all timeouts.
//!
//! An operation fails if the connection closes, or if the server rejects the operation or sends an unexpected packet.

use std::collections::VecDeque;
use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{
    CONNACK, PUBACK, PUBLISH, SUBACK, connect_packet, packet, publish_packet, split_publish,
    subscribe_packet, take_packet,
};

const PUBREC: u8 = 0x50;
const PUBREL: u8 = 0x62;
const PUBCOMP: u8 = 0x70;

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
        let [high, low] = self.keep_alive_s.to_be_bytes();
        connect_packet(&[4, flags, high, low], &[self.client_id])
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

/// An accepted connection with QoS 1 and 2.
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
    pub async fn open(stream: TcpStream, login: Login<'_>) -> io::Result<Connection> {
        Connection::start(stream, &login.to_packet()).await
    }

    /// Connects with a clean session and a password. The user name is also the client identifier.
    pub async fn log_in(address: &str, user: &str, password: &str) -> io::Result<Connection> {
        let connect = connect_packet(&[4, 0xc2, 0, 0], &[user, user, password]);
        Connection::start(TcpStream::connect(address).await?, &connect).await
    }

    /// Sends this CONNECT packet and waits for CONNACK.
    pub async fn start(stream: TcpStream, connect: &[u8]) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        let mut connection =
            Connection { has_session: false, stream, id: 0, input: Vec::new(), messages: VecDeque::new() };
        connection.stream.write_all(connect).await?;
        let (first, body) = connection.read().await?;
        match (first, &body[..]) {
            (CONNACK, &[flags @ (0 | 1), 0]) => Ok(Connection { has_session: flags == 1, ..connection }),
            _ => Err(unexpected(first, &body)),
        }
    }

    /// Returns a SUBSCRIBE packet with the identifier 1.
    pub fn subscribe_packet(filter: &str, qos: QoS) -> Vec<u8> {
        subscribe_packet(&[0, 1], filter, qos as u8)
    }

    /// Subscribes and waits for SUBACK.
    pub async fn subscribe(&mut self, filter: &str, qos: QoS) -> io::Result<()> {
        self.stream.write_all(&Connection::subscribe_packet(filter, qos)).await?;
        self.expect(SUBACK, &[0, 1, qos as u8]).await
    }

    /// Publishes a message and waits for PUBACK or PUBCOMP.
    pub async fn publish(&mut self, topic: &str, payload: &str, qos: QoS) -> io::Result<()> {
        let id = self.send_publish(topic, payload, qos).await?;
        if qos == QoS::AtLeastOnce {
            return self.expect(PUBACK, &id).await;
        }
        self.expect(PUBREC, &id).await?;
        self.stream.write_all(&packet(PUBREL, &[&id])).await?;
        self.expect(PUBCOMP, &id).await
    }

    /// Sends PINGREQ and waits for PINGRESP.
    pub async fn ping(&mut self) -> io::Result<()> {
        self.stream.write_all(&[0xc0, 0]).await?;
        self.expect(0xd0, &[]).await
    }

    /// Waits for the next message, without acknowledging it.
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
    pub async fn acknowledge(&mut self, message: &Message) -> io::Result<()> {
        let first = if message.qos == QoS::AtLeastOnce { PUBACK } else { PUBREC };
        self.stream.write_all(&packet(first, &[&message.id])).await
    }

    /// Sends a PUBLISH and returns its packet identifier.
    async fn send_publish(&mut self, topic: &str, payload: &str, qos: QoS) -> io::Result<[u8; 2]> {
        self.id = self.id.checked_add(1).unwrap_or(1);
        let id = self.id.to_be_bytes();
        self.stream.write_all(&publish_packet(qos as u8, topic, &id, payload.as_bytes())).await?;
        Ok(id)
    }

    /// Waits for the response to the client's last packet, and checks its first byte and body. Messages from the server
    /// may arrive before it.
    async fn expect(&mut self, first: u8, body: &[u8]) -> io::Result<()> {
        loop {
            if let Some(received) = self.handle_packet().await? {
                return check(received, first, body);
            }
        }
    }

    async fn read(&mut self) -> io::Result<(u8, Vec<u8>)> {
        read_packet(&mut self.stream, &mut self.input).await
    }

    /// Reads one packet. Returns it unless it is part of a delivery to the client.
    async fn handle_packet(&mut self) -> io::Result<Option<(u8, Vec<u8>)>> {
        let (first, body) = self.read().await?;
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

/// A client with a clean session that only publishes. Any delivery to it is an error.
#[derive(Debug)]
pub struct Publisher(Connection);

impl Publisher {
    /// Connects without credentials.
    pub async fn connect(address: &str, client_id: &str) -> io::Result<Publisher> {
        let login = Login { client_id, is_persistent: false, keep_alive_s: 0 };
        let connection = Connection::open(TcpStream::connect(address).await?, login).await?;
        if connection.has_session { Err(unexpected(CONNACK, &[1, 0])) } else { Ok(Publisher(connection)) }
    }

    /// Publishes a message with QoS 1 and waits for PUBACK.
    pub async fn publish(&mut self, topic: &str, value: &str) -> io::Result<()> {
        let id = self.0.send_publish(topic, value, QoS::AtLeastOnce).await?;
        check(self.0.read().await?, PUBACK, &id)
    }

    /// Publishes a message with QoS 0.
    pub async fn send(&mut self, topic: &str, value: &str) -> io::Result<()> {
        self.0.stream.write_all(&publish_packet(0, topic, &[], value.as_bytes())).await
    }
}

/// A client with a persistent session, which publishes and subscribes with QoS 1.
#[derive(Debug)]
pub struct Peer {
    /// True if the server had its session.
    pub is_known: bool,
    connection: Connection,
}

/// A packet that a [`Peer`] has received.
#[derive(Debug, PartialEq, Eq)]
pub enum ServerPacket {
    /// A message: its content, and its id for [`Peer::acknowledge`].
    Message(String, [u8; 2]),
    /// The acknowledgement of the last message that was sent.
    Acknowledged,
}

impl Peer {
    /// Connects, and subscribes unless the server has the session. No message may come before the SUBACK.
    pub async fn connect(address: &str, client_id: &str, filter: &str) -> io::Result<Peer> {
        let login = Login { client_id, is_persistent: true, keep_alive_s: 0 };
        let mut connection = Connection::open(TcpStream::connect(address).await?, login).await?;
        if !connection.has_session {
            connection.stream.write_all(&subscribe_packet(&[0, 1], filter, 1)).await?;
            check(connection.read().await?, SUBACK, &[0, 1, 1])?;
        }
        Ok(Peer { is_known: connection.has_session, connection })
    }

    /// Sends a message with QoS 1. [`Peer::receive`] returns its acknowledgement.
    pub async fn send(&mut self, topic: &str, value: &str) -> io::Result<()> {
        self.connection.send_publish(topic, value, QoS::AtLeastOnce).await.map(drop)
    }

    /// Waits for the next packet. It is cancel-safe.
    pub async fn receive(&mut self) -> io::Result<ServerPacket> {
        let (first, body) = self.connection.read().await?;
        let received = match first & 0xf6 {
            PUBACK => Some(ServerPacket::Acknowledged),
            0x32 => {
                parse_publish(first, &body).map(|message| ServerPacket::Message(message.payload, message.id))
            }
            _ => None,
        };
        received.ok_or_else(|| unexpected(first, &body))
    }

    /// Acknowledges a message.
    pub async fn acknowledge(&mut self, id: [u8; 2]) -> io::Result<()> {
        self.connection.stream.write_all(&packet(PUBACK, &[&id])).await
    }
}

/// Returns the first byte and the body of the next packet. It is cancel-safe: `input` keeps all other received bytes.
pub async fn read_packet(stream: &mut TcpStream, input: &mut Vec<u8>) -> io::Result<(u8, Vec<u8>)> {
    loop {
        if let Some(packet) = take_packet(input) {
            return Ok(packet);
        }
        if stream.read_buf(input).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

fn check(received: (u8, Vec<u8>), first: u8, body: &[u8]) -> io::Result<()> {
    if received.0 == first && received.1 == body { Ok(()) } else { Err(unexpected(received.0, &received.1)) }
}

fn parse_publish(first: u8, body: &[u8]) -> Option<Message> {
    let qos = [QoS::AtLeastOnce, QoS::ExactlyOnce].into_iter().find(|qos| *qos as u8 == (first >> 1) & 3)?;
    let [topic, id, payload] = split_publish(first, body)?;
    let [topic, payload] = [topic, payload].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    Some(Message { topic, payload, qos, id: id.try_into().ok()? })
}

fn unexpected(first: u8, body: &[u8]) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("unexpected packet {first:02x} {body:02x?}"))
}
