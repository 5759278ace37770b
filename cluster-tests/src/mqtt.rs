//! Clients of MQTT 3.1.1 by octets: one that waits for each acknowledgement, one with a kept session, and a
//! [`Connection`] with QoS 1 and 2.

mod connection;

use banyan_testkit::mqtt::{packet, text};
use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub use connection::{Connection, Login, Message, QoS};

/// A client that publishes.
#[derive(Debug)]
pub struct Publisher {
    stream: TcpStream,
    id: u16,
}

impl Publisher {
    /// Logs in, without a name or a password, for as long as the connection lasts.
    ///
    /// # Errors
    /// The connection ended, or the client was refused.
    pub async fn connect(address: &str, client_id: &str) -> io::Result<Publisher> {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let head = [text("MQTT"), vec![4, 2, 0, 0]].concat();
        stream.write_all(&packet(0x10, &[&head, &text(client_id)])).await?;
        let publisher = Publisher { stream, id: 0 };
        publisher.answered([0x20, 2, 0, 0]).await
    }

    /// Publishes a message with QoS 1, and waits until it is acknowledged.
    ///
    /// # Errors
    /// The connection ended.
    pub async fn publish(&mut self, topic: &str, value: &str) -> io::Result<()> {
        self.id = self.id.checked_add(1).unwrap_or(1);
        let id = self.id.to_be_bytes();
        self.stream.write_all(&packet(0x32, &[&text(topic), &id, value.as_bytes()])).await?;
        self.expect([0x40, 2, id[0], id[1]]).await
    }

    /// Publishes a message with QoS 0.
    ///
    /// # Errors
    /// The connection ended.
    pub async fn send(&mut self, topic: &str, value: &str) -> io::Result<()> {
        self.stream.write_all(&packet(0x30, &[&text(topic), value.as_bytes()])).await
    }

    async fn answered(mut self, expected: [u8; 4]) -> io::Result<Publisher> {
        self.expect(expected).await?;
        Ok(self)
    }

    async fn expect(&mut self, expected: [u8; 4]) -> io::Result<()> {
        let mut answer = [0; 4];
        self.stream.read_exact(&mut answer).await?;
        if answer == expected { Ok(()) } else { Err(io::Error::other(format!("{answer:02x?}"))) }
    }
}

/// A client with a kept session, which publishes and subscribes with QoS 1.
#[derive(Debug)]
pub struct Peer {
    stream: TcpStream,
    /// True if the server had its session.
    pub is_known: bool,
    id: u16,
    input: Vec<u8>,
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
    /// Logs in, and subscribes unless the server has the session.
    ///
    /// # Errors
    /// The connection ended, or the client was refused.
    pub async fn connect(address: &str, client_id: &str, filter: &str) -> io::Result<Peer> {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let head = [text("MQTT"), vec![4, 0, 0, 0]].concat();
        stream.write_all(&packet(0x10, &[&head, &text(client_id)])).await?;
        let mut answer = [0; 4];
        stream.read_exact(&mut answer).await?;
        let [0x20, 2, is_known, 0] = answer else { return Err(io::Error::other(format!("{answer:02x?}"))) };
        let mut peer = Peer { stream, is_known: is_known == 1, id: 0, input: Vec::new() };
        if !peer.is_known {
            peer.stream.write_all(&packet(0x82, &[&[0, 1], &text(filter), &[1]])).await?;
            let mut answer = [0; 5];
            peer.stream.read_exact(&mut answer).await?;
            if answer != [0x90, 3, 0, 1, 1] {
                return Err(io::Error::other(format!("{answer:02x?}")));
            }
        }
        Ok(peer)
    }

    /// Sends a message with QoS 1; its acknowledgement is among what [`Peer::receive`] returns.
    ///
    /// # Errors
    /// The connection ended.
    pub async fn send(&mut self, topic: &str, value: &str) -> io::Result<()> {
        self.id = self.id.checked_add(1).unwrap_or(1);
        let id = self.id.to_be_bytes();
        self.stream.write_all(&packet(0x32, &[&text(topic), &id, value.as_bytes()])).await
    }

    /// Waits for the next packet. If the future is dropped, nothing is lost.
    ///
    /// # Errors
    /// The connection ended.
    pub async fn receive(&mut self) -> io::Result<ServerPacket> {
        loop {
            if let [kind, length, rest @ ..] = self.input.as_slice()
                && let Some(body) = rest.get(..usize::from(*length))
            {
                let received = match kind & 0xf6 {
                    0x40 => ServerPacket::Acknowledged,
                    0x32 => {
                        let topic = usize::from(u16::from_be_bytes([body[0], body[1]]));
                        let (head, payload) = body.split_at(2 + topic + 2);
                        let id = [head[topic + 2], head[topic + 3]];
                        ServerPacket::Message(String::from_utf8_lossy(payload).into_owned(), id)
                    }
                    _ => return Err(io::Error::other(format!("{:02x?}", self.input))),
                };
                let length = 2 + body.len();
                self.input.drain(..length);
                return Ok(received);
            }
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Acknowledges a message.
    ///
    /// # Errors
    /// The connection ended.
    pub async fn acknowledge(&mut self, id: [u8; 2]) -> io::Result<()> {
        self.stream.write_all(&[0x40, 2, id[0], id[1]]).await
    }
}
