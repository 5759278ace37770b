//! An MQTT 3.1.1 client that keeps its side of the session across connections, as exactly-once delivery requires.
//!
//! Packets are queued, and sent when the caller next waits for the server, so the caller can end a connection at any
//! step of an acknowledgement. The caller sets all timeouts, and every operation is cancel-safe.

use std::collections::{HashSet, VecDeque};
use std::io;
use std::net::SocketAddr;

use banyan_testkit::mqtt::clients::{QoS, read_packet};
use banyan_testkit::mqtt::{
    CONNACK, PUBACK, PUBLISH, SUBACK, connect_packet, packet, publish_packet, split_publish, subscribe_packet,
};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const PUBREC: u8 = 0x50;
const PUBREL: u8 = 0x62;
const PUBCOMP: u8 = 0x70;
const PINGREQ: u8 = 0xc0;
const PINGRESP: u8 = 0xd0;
/// The flags of PUBLISH.
const RETAIN: u8 = 0x01;
const DUP: u8 = 0x08;
/// The flags of CONNECT.
const CLEAN_SESSION: u8 = 0x02;
const RETAINED_QOS_1_WILL: u8 = 0x2c;
/// The packet identifier of SUBSCRIBE, which no message uses.
const SUBSCRIBE_ID: [u8; 2] = [0xff, 0xff];

/// A client and its session state.
///
/// An operation that fails closes the connection. An error of the kind [`io::ErrorKind::InvalidData`] means that the
/// server has violated the protocol or lost the session.
#[derive(Debug)]
pub struct Session {
    client_id: String,
    is_persistent: bool,
    link: Option<Link>,
    /// True if the server has confirmed a persistent session, and must therefore still have it.
    is_established: bool,
    /// Published messages that are not completely acknowledged, oldest first.
    in_flight: VecDeque<InFlight>,
    /// Identifiers of the accepted QoS 2 messages that the server has not released.
    unreleased: HashSet<[u8; 2]>,
    resent: usize,
}

/// A retained will with QoS 1.
#[derive(Clone, Copy, Debug)]
pub struct Will<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The payload.
    pub payload: &'a str,
}

/// A received message.
#[derive(Debug)]
pub struct Delivery {
    /// The topic.
    pub topic: String,
    /// The payload.
    pub payload: String,
    /// True if the server has set the retain flag.
    pub is_retained: bool,
    qos: QoS,
    id: [u8; 2],
}

/// The state that ends with a connection.
#[derive(Debug)]
struct Link {
    stream: TcpStream,
    input: Vec<u8>,
    output: Vec<u8>,
    /// Messages that the caller has not received yet. The server's window limits their number.
    deliveries: VecDeque<Delivery>,
}

#[derive(Debug)]
struct InFlight {
    id: [u8; 2],
    /// The first byte of the server's next response.
    response: u8,
    /// The packet that a new connection resends: PUBLISH with the DUP flag, or PUBREL.
    retransmission: Vec<u8>,
}

impl Session {
    /// Creates a client with a persistent session.
    pub fn persistent(client_id: &str) -> Session {
        Session { is_persistent: true, ..Session::clean(client_id) }
    }

    /// Creates a client that starts a new session with each connection.
    pub fn clean(client_id: &str) -> Session {
        Session {
            client_id: client_id.to_owned(),
            is_persistent: false,
            link: None,
            is_established: false,
            in_flight: VecDeque::new(),
            unreleased: HashSet::new(),
            resent: 0,
        }
    }

    /// Returns the client identifier.
    pub fn client_id(&self) -> &str {
        &self.client_id
    }

    /// Returns true if the session outlasts its connections.
    pub fn is_persistent(&self) -> bool {
        self.is_persistent
    }

    /// Returns true if the client has a connection that has not failed yet.
    pub fn is_connected(&self) -> bool {
        self.link.is_some()
    }

    /// Returns the number of PUBLISH and PUBREL packets that the client has resent after reconnecting.
    pub fn resent(&self) -> usize {
        self.resent
    }

    /// Closes any current connection, and connects without a will or a keep-alive.
    pub async fn connect(&mut self, server: SocketAddr) -> io::Result<()> {
        self.connect_with(server, None, 0).await
    }

    /// Closes any current connection, connects, and queues the unacknowledged packets again. The caller is responsible
    /// for the keep-alive: see [`Session::ping`].
    pub async fn connect_with(
        &mut self,
        server: SocketAddr,
        will: Option<Will<'_>>,
        keep_alive_s: u16,
    ) -> io::Result<()> {
        self.link = None;
        let mut flags = if self.is_persistent { 0 } else { CLEAN_SESSION };
        let mut fields = vec![self.client_id.as_str()];
        if let Some(Will { topic, payload }) = will {
            flags |= RETAINED_QOS_1_WILL;
            fields.extend([topic, payload]);
        }
        let [high, low] = keep_alive_s.to_be_bytes();
        let output = connect_packet(&[4, flags, high, low], &fields);
        let stream = TcpStream::connect(server).await?;
        stream.set_nodelay(true)?;
        let mut link = Link { stream, input: Vec::new(), output, deliveries: VecDeque::new() };
        let (first, body) = link.exchange().await?;
        let has_session = match (first, &body[..]) {
            (CONNACK, [0, 0]) => false,
            (CONNACK, [1, 0]) if self.is_persistent => true,
            (CONNACK, [0, code]) => return Err(io::Error::other(format!("CONNACK with return code {code}"))),
            _ => return Err(unexpected(first, &body)),
        };
        if self.is_established && !has_session {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the server has lost the session"));
        }
        self.is_established = self.is_persistent;
        if !self.is_persistent {
            self.in_flight.clear();
            self.unreleased.clear();
        }
        link.output.extend(self.in_flight.iter().flat_map(|message| &message.retransmission));
        self.resent += self.in_flight.len();
        self.link = Some(link);
        Ok(())
    }

    /// Ends the connection without DISCONNECT, and discards the queued packets. The server does not notice until the
    /// caller drops the returned socket.
    pub fn detach(&mut self) -> Option<TcpStream> {
        self.link.take().map(|link| link.stream)
    }

    /// Subscribes and waits for SUBACK.
    pub async fn subscribe(&mut self, filter: &str, qos: QoS) -> io::Result<()> {
        self.link()?.output.extend(subscribe_packet(&SUBSCRIBE_ID, filter, qos as u8));
        let body = self.expect(SUBACK).await?;
        match body.strip_prefix(&SUBSCRIBE_ID) {
            Some([granted]) if *granted == qos as u8 => Ok(()),
            Some([0x80]) => Err(self.close(io::Error::other("the server rejected the subscription"))),
            _ => Err(self.close(unexpected(SUBACK, &body))),
        }
    }

    /// Sends PINGREQ and waits for PINGRESP.
    pub async fn ping(&mut self) -> io::Result<()> {
        self.link()?.output.extend(packet(PINGREQ, &[]));
        self.expect(PINGRESP).await.map(drop)
    }

    /// Queues a message. The message has the lowest free packet identifier, which exposes a server that remembers an
    /// identifier for too long.
    pub fn publish(&mut self, topic: &str, payload: &str, qos: QoS, is_retained: bool) -> io::Result<()> {
        let is_free = |id: &[u8; 2]| self.in_flight.iter().all(|message| message.id != *id);
        let id = (1..u16::MAX).map(u16::to_be_bytes).find(is_free);
        let id = id.ok_or_else(|| io::Error::other("all packet identifiers are in use"))?;
        let mut publish = publish_packet(qos as u8, topic, &id, payload.as_bytes());
        if is_retained {
            publish[0] |= RETAIN;
        }
        self.link()?.output.extend(&publish);
        publish[0] |= DUP;
        let response = if qos == QoS::AtLeastOnce { PUBACK } else { PUBREC };
        self.in_flight.push_back(InFlight { id, response, retransmission: publish });
        Ok(())
    }

    /// Waits until every published message has its PUBACK or PUBCOMP.
    pub async fn wait_until_acknowledged(&mut self) -> io::Result<()> {
        self.wait_for_responses(usize::MAX).await
    }

    /// Like [`Session::wait_until_acknowledged`], but returns after at most this number of packets from the server.
    pub async fn wait_for_responses(&mut self, packets_max: usize) -> io::Result<()> {
        self.link()?.flush().await.map_err(|error| self.close(error))?;
        for _ in 0..packets_max {
            if self.in_flight.is_empty() {
                break;
            }
            self.advance().await?;
        }
        Ok(())
    }

    /// Waits for the next message, without acknowledging it. The client itself responds to the retransmission of a
    /// QoS 2 message that the caller has accepted.
    pub async fn receive(&mut self) -> io::Result<Delivery> {
        loop {
            if let Some(delivery) = self.link()?.deliveries.pop_front() {
                return Ok(delivery);
            }
            self.advance().await?;
        }
    }

    /// Records that the caller has processed a message, and queues its PUBACK or PUBREC.
    pub fn accept(&mut self, delivery: &Delivery) -> io::Result<()> {
        let response = match delivery.qos {
            QoS::AtLeastOnce => PUBACK,
            QoS::ExactlyOnce => {
                self.unreleased.insert(delivery.id);
                PUBREC
            }
        };
        self.link()?.output.extend(packet(response, &[&delivery.id]));
        Ok(())
    }

    fn link(&mut self) -> io::Result<&mut Link> {
        self.link.as_mut().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    fn close(&mut self, error: io::Error) -> io::Error {
        self.link = None;
        error
    }

    /// Handles packets until one with this first byte arrives, and returns its body.
    async fn expect(&mut self, expected: u8) -> io::Result<Vec<u8>> {
        loop {
            let (first, body) = self.exchange().await?;
            if first == expected {
                return Ok(body);
            }
            self.handle(first, &body).map_err(|error| self.close(error))?;
        }
    }

    /// Handles the next packet.
    async fn advance(&mut self) -> io::Result<()> {
        let (first, body) = self.exchange().await?;
        self.handle(first, &body).map_err(|error| self.close(error))
    }

    async fn exchange(&mut self) -> io::Result<(u8, Vec<u8>)> {
        self.link()?.exchange().await.map_err(|error| self.close(error))
    }

    fn handle(&mut self, first: u8, body: &[u8]) -> io::Result<()> {
        if first & 0xf0 == PUBLISH {
            let delivery = parse_publish(first, body).ok_or_else(|| unexpected(first, body))?;
            if delivery.qos == QoS::ExactlyOnce && self.unreleased.contains(&delivery.id) {
                return self.accept(&delivery);
            }
            self.link()?.deliveries.push_back(delivery);
            return Ok(());
        }
        let id: [u8; 2] = body.try_into().map_err(|_| unexpected(first, body))?;
        if first == PUBREL {
            self.unreleased.remove(&id);
            self.link()?.output.extend(packet(PUBCOMP, &[&id]));
            return Ok(());
        }
        let position =
            self.in_flight.iter().position(|message| message.id == id && message.response == first);
        let position = position.ok_or_else(|| unexpected(first, body))?;
        if first == PUBREC {
            let release = packet(PUBREL, &[&id]);
            self.link()?.output.extend(&release);
            self.in_flight[position] = InFlight { id, response: PUBCOMP, retransmission: release };
        } else {
            self.in_flight.remove(position);
        }
        Ok(())
    }
}

impl Link {
    async fn flush(&mut self) -> io::Result<()> {
        while !self.output.is_empty() {
            let written = self.stream.write(&self.output).await?;
            self.output.drain(..written);
        }
        Ok(())
    }

    /// Sends the queued packets, and returns the first byte and the body of the server's next packet.
    async fn exchange(&mut self) -> io::Result<(u8, Vec<u8>)> {
        self.flush().await?;
        read_packet(&mut self.stream, &mut self.input).await
    }
}

fn parse_publish(first: u8, body: &[u8]) -> Option<Delivery> {
    let qos = [QoS::AtLeastOnce, QoS::ExactlyOnce].into_iter().find(|qos| *qos as u8 == (first >> 1) & 3)?;
    let [topic, id, payload] = split_publish(first, body)?;
    let [topic, payload] = [topic, payload].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    Some(Delivery { topic, payload, is_retained: first & RETAIN != 0, qos, id: id.try_into().ok()? })
}

fn unexpected(first: u8, body: &[u8]) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("unexpected packet {first:02x} {body:02x?}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    /// Connects the client to a server that sends CONNACK and these packets, and returns the server's socket.
    async fn connect(session: &mut Session, has_session: u8, packets: &[Vec<u8>]) -> io::Result<TcpStream> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let serve = async {
            let (mut stream, _) = listener.accept().await?;
            read_packet(&mut stream, &mut Vec::new()).await?;
            stream.write_all(&[packet(CONNACK, &[&[has_session, 0]]), packets.concat()].concat()).await?;
            Ok(stream)
        };
        Ok(tokio::try_join!(session.connect(listener.local_addr()?), serve)?.1)
    }

    /// Closes the client's connection, and returns the bytes that the client has sent after CONNECT.
    async fn sent(session: &mut Session, mut server: TcpStream) -> Vec<u8> {
        drop(session.detach());
        let mut bytes = Vec::new();
        server.read_to_end(&mut bytes).await.unwrap();
        bytes
    }

    fn message(flags: u8, id: u8, payload: &str) -> Vec<u8> {
        packet(PUBLISH | 4 | flags, &[&[0, 1, b't', 0, id], payload.as_bytes()])
    }

    fn response(first: u8, id: u8) -> Vec<u8> {
        packet(first, &[&[0, id]])
    }

    #[tokio::test]
    async fn a_publisher_continues_each_handshake_where_it_ended() {
        let mut session = Session::persistent("c");
        let _first = connect(&mut session, 0, &[response(PUBREC, 1)]).await.unwrap();
        session.publish("t", "a", QoS::ExactlyOnce, false).unwrap();
        session.publish("t", "b", QoS::ExactlyOnce, false).unwrap();
        session.wait_for_responses(1).await.unwrap();

        let responses = [response(PUBCOMP, 1), response(PUBREC, 2), response(PUBCOMP, 2)];
        let server = connect(&mut session, 1, &responses).await.unwrap();
        session.wait_until_acknowledged().await.unwrap();
        let expected = [response(PUBREL, 1), message(DUP, 2, "b"), response(PUBREL, 2)];
        assert_eq!(sent(&mut session, server).await, expected.concat());
        assert_eq!(session.resent(), 2);
    }

    #[tokio::test]
    async fn a_subscriber_ignores_a_retransmission_only_until_its_identifier_is_released() {
        let mut session = Session::persistent("c");
        let _first = connect(&mut session, 0, &[message(0, 1, "a")]).await.unwrap();
        let delivery = session.receive().await.unwrap();
        session.accept(&delivery).unwrap();

        let packets = [message(DUP, 1, "a"), response(PUBREL, 1), message(DUP, 1, "b")];
        let server = connect(&mut session, 1, &packets).await.unwrap();
        assert_eq!(session.receive().await.unwrap().payload, "b");
        assert_eq!(sent(&mut session, server).await, [response(PUBREC, 1), response(PUBCOMP, 1)].concat());
    }

    #[tokio::test]
    async fn a_lost_session_is_a_protocol_violation() {
        let mut session = Session::persistent("c");
        connect(&mut session, 0, &[]).await.unwrap();
        assert_eq!(connect(&mut session, 0, &[]).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
