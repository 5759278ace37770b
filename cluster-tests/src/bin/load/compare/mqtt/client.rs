//! An MQTT 3.1.1 client that uses little CPU, because it shares the machine with the servers. It copies no payload that
//! it receives, and sends all queued packets in one write.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::failure::Failure;

/// Longer than any load, so that idle clients do not have to send PINGREQ.
const KEEP_ALIVE_S: u16 = 36_000;
/// Number of connections that are opened concurrently; less than Mosquitto's listen backlog.
const OPENING_MAX: usize = 64;
const READ_BYTES: usize = 16 << 10;

/// The QoS levels that the loads use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QoS {
    AtMostOnce = 0,
    AtLeastOnce = 1,
}

/// A packet from the server.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Packet {
    ConnAck { code: u8 },
    Publish(Message),
    PubAck,
    SubAck { codes: Bytes },
    UnsubAck,
    PingResp,
}

/// A delivered message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) topic: Bytes,
    pub(super) payload: Bytes,
    pub(super) retain: bool,
    /// Present if the message has QoS 1.
    pub(super) packet_id: Option<u16>,
}

/// A connection with a clean session. [`Client::flush`] and [`Client::receive`] are cancel safe.
pub(super) struct Client {
    stream: TcpStream,
    incoming: BytesMut,
    outgoing: BytesMut,
    packet_id: u16,
}

impl Client {
    /// Connects and waits for CONNACK.
    pub(super) async fn connect(address: &str, client_id: &str) -> Result<Client, Failure> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut client =
            Client { stream, incoming: BytesMut::new(), outgoing: BytesMut::new(), packet_id: 0 };
        client.put_header(0x10, 12 + client_id.len());
        client.put_string("MQTT");
        // The protocol level, and the flag for a clean session.
        client.outgoing.put_slice(&[4, 0x02]);
        client.outgoing.put_u16(KEEP_ALIVE_S);
        client.put_string(client_id);
        client.expect(&Packet::ConnAck { code: 0 }).await?;
        Ok(client)
    }

    /// Connects `count` clients, whose IDs are `name` and a number.
    pub(super) async fn connect_many(
        address: &str,
        name: &str,
        count: usize,
    ) -> Result<Vec<Client>, Failure> {
        let connect = async |number| Client::connect(address, &format!("{name}{number}")).await;
        stream::iter(0..count).map(connect).buffered(OPENING_MAX).try_collect().await
    }

    /// Subscribes each client to the filters that `filters` returns for its index.
    pub(super) async fn subscribe_many(
        clients: &mut [Client],
        qos: QoS,
        filters: impl Fn(usize) -> Vec<String>,
    ) -> Result<(), Failure> {
        let filters = &filters;
        stream::iter(clients.iter_mut().enumerate())
            .map(|(index, client)| async move {
                let filters = filters(index);
                client.queue_subscribe(&filters, qos);
                client.expect(&Packet::SubAck { codes: vec![qos as u8; filters.len()].into() }).await
            })
            .buffer_unordered(OPENING_MAX)
            .try_collect()
            .await
    }

    /// Checks that every client is still connected and has received no message.
    pub(super) async fn ping_many(clients: &mut [Client]) -> Result<(), Failure> {
        stream::iter(clients)
            .map(|client| {
                client.put_header(0xC0, 0);
                client.expect(&Packet::PingResp)
            })
            .buffer_unordered(OPENING_MAX)
            .try_collect()
            .await
    }

    /// Checks that this client receives a message that another client publishes to `topic`.
    pub(super) async fn probe(&mut self, address: &str, topic: &str) -> Result<(), Failure> {
        let mut publisher = Client::connect(address, "probe").await?;
        publisher.queue_publish(topic, b"probe", false);
        publisher.expect(&Packet::PubAck).await?;
        match self.receive().await? {
            Packet::Publish(message) if message.topic == topic => self.flush().await,
            other => Err(unexpected(&other, &format!("a message to {topic}"))),
        }
    }

    /// Queues a PUBLISH with QoS 1.
    pub(super) fn queue_publish(&mut self, topic: &str, payload: &[u8], retain: bool) {
        self.put_header(0x32 | u8::from(retain), 4 + topic.len() + payload.len());
        self.put_string(topic);
        self.put_packet_id();
        self.outgoing.put_slice(payload);
    }

    /// Queues a SUBSCRIBE.
    pub(super) fn queue_subscribe(&mut self, filters: &[String], qos: QoS) {
        self.put_header(0x82, 2 + filters.iter().map(|filter| 3 + filter.len()).sum::<usize>());
        self.put_packet_id();
        for filter in filters {
            self.put_string(filter);
            self.outgoing.put_u8(qos as u8);
        }
    }

    /// Queues an UNSUBSCRIBE.
    pub(super) fn queue_unsubscribe(&mut self, filter: &str) {
        self.put_header(0xA2, 4 + filter.len());
        self.put_packet_id();
        self.put_string(filter);
    }

    /// Sends the queued packets.
    pub(super) async fn flush(&mut self) -> Result<(), Failure> {
        Ok(self.stream.write_all_buf(&mut self.outgoing).await?)
    }

    /// Returns the next packet. Sends the queued packets before it waits for the server.
    pub(super) async fn receive(&mut self) -> Result<Packet, Failure> {
        loop {
            if let Some(packet) = self.receive_buffered()? {
                return Ok(packet);
            }
            self.flush().await?;
            self.incoming.reserve(READ_BYTES);
            if self.stream.read_buf(&mut self.incoming).await? == 0 {
                return Err(Failure::Failed("the server closed a connection".to_owned()));
            }
        }
    }

    /// Returns the next packet if it has already been read, and queues the PUBACK for a message with QoS 1.
    pub(super) fn receive_buffered(&mut self) -> Result<Option<Packet>, Failure> {
        let packet = decode(&mut self.incoming)?;
        if let Some(Packet::Publish(Message { packet_id: Some(packet_id), .. })) = packet {
            self.put_header(0x40, 2);
            self.outgoing.put_u16(packet_id);
        }
        Ok(packet)
    }

    /// Fails unless the next packet is the expected one.
    pub(super) async fn expect(&mut self, expected: &Packet) -> Result<(), Failure> {
        let packet = self.receive().await?;
        if packet == *expected { Ok(()) } else { Err(unexpected(&packet, &format!("{expected:?}"))) }
    }

    fn put_header(&mut self, first_byte: u8, mut length: usize) {
        self.outgoing.put_u8(first_byte);
        while length >= 0x80 {
            self.outgoing.put_u8(length as u8 | 0x80);
            length >>= 7;
        }
        self.outgoing.put_u8(length as u8);
    }

    fn put_string(&mut self, text: &str) {
        self.outgoing.put_u16(text.len() as u16);
        self.outgoing.put_slice(text.as_bytes());
    }

    fn put_packet_id(&mut self) {
        self.packet_id = self.packet_id % u16::MAX + 1;
        self.outgoing.put_u16(self.packet_id);
    }
}

/// Returns the failure for a packet that the server should not have sent.
pub(super) fn unexpected(packet: &Packet, expected: &str) -> Failure {
    Failure::Failed(format!("expected {expected}, but received {packet:?}"))
}

/// Removes the first packet from the buffer; returns `None` if the packet is incomplete.
fn decode(buffer: &mut BytesMut) -> Result<Option<Packet>, Failure> {
    let Some(&first_byte) = buffer.first() else { return Ok(None) };
    let malformed = || Failure::Failed(format!("received a malformed packet of type {first_byte:#04x}"));
    let Some(last) = buffer[1..].iter().take(4).position(|byte| byte & 0x80 == 0) else {
        return if buffer.len() > 4 { Err(malformed()) } else { Ok(None) };
    };
    let header = last + 2;
    let length =
        buffer[1..header].iter().rev().fold(0, |length, byte| length << 7 | usize::from(byte & 0x7F));
    if buffer.len() < header + length {
        return Ok(None);
    }
    buffer.advance(header);
    let body = buffer.split_to(length).freeze();
    Ok(Some(match (first_byte, length) {
        (0x20, 2) => Packet::ConnAck { code: body[1] },
        (0x30..=0x33 | 0x3A | 0x3B, _) => Packet::Publish(message(first_byte, body).ok_or_else(malformed)?),
        (0x40, 2) => Packet::PubAck,
        (0x90, 3..) => Packet::SubAck { codes: body.slice(2..) },
        (0xB0, 2) => Packet::UnsubAck,
        (0xD0, 0) => Packet::PingResp,
        _ => return Err(malformed()),
    }))
}

fn message(first_byte: u8, mut body: Bytes) -> Option<Message> {
    let topic_bytes = usize::from(body.try_get_u16().ok()?);
    let topic = (topic_bytes <= body.len()).then(|| body.split_to(topic_bytes))?;
    let packet_id = if first_byte & 0x02 == 0 { None } else { Some(body.try_get_u16().ok()?) };
    Some(Message { topic, payload: body, retain: first_byte & 0x01 != 0, packet_id })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packet_is_decoded_when_its_last_byte_arrives() {
        let packet = [&[0x33, 0xCD, 0x01, 0, 1, b't', 0, 7][..], &[b'x'; 200]].concat();
        let mut buffer = BytesMut::new();
        for byte in packet {
            assert_eq!(decode(&mut buffer), Ok(None));
            buffer.put_u8(byte);
        }
        let payload = vec![b'x'; 200].into();
        let message = Message { topic: "t".into(), payload, retain: true, packet_id: Some(7) };
        assert_eq!(decode(&mut buffer), Ok(Some(Packet::Publish(message))));
        assert!(buffer.is_empty());
    }

    #[test]
    fn malformed_packets_fail() {
        for packet in [&[0x30, 0x80, 0x80, 0x80, 0x80][..], &[0x30, 2, 0, 9], &[0x32, 2, 0, 0], &[0x20, 0]] {
            assert!(decode(&mut BytesMut::from(packet)).is_err(), "{packet:?}");
        }
    }
}
