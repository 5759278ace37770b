//! An MQTT 5 client with QoS 1, over TCP or WebSocket. It rejects malformed packets as strictly as Mosquitto does.

use banyan_testkit::mqtt::{
    CONNACK, PUBACK, PUBLISH, SUBACK, connect_packet, packet, publish_packet, split_publish,
    subscribe_packet, take_bytes, take_packet, take_variable_integer, text, variable_integer,
};
use std::collections::VecDeque;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::transport::Stream;
use super::{Endpoint, Failure, Login, Reason, Target, Value, shortened, websocket};
use crate::guards::columns::AccessMethod;

const DISCONNECT: u8 = 0xe0;
const CLEAN_START: u8 = 0x02;
const CONTENT_TYPE: u8 = 3;
const SESSION_EXPIRY: u8 = 0x11;

pub(super) struct Mqtt {
    endpoint: Endpoint,
    client_id: String,
    pub(super) is_session_present: bool,
    stream: Box<dyn Stream>,
    /// Received bytes of incomplete WebSocket frames.
    frames: Vec<u8>,
    /// Received bytes of incomplete packets.
    input: Vec<u8>,
    id: u16,
    /// Messages that the test has not consumed yet.
    messages: VecDeque<Vec<u8>>,
}

impl Mqtt {
    pub(super) async fn connect(endpoint: Endpoint) -> Result<Mqtt, Failure> {
        let mut stream = endpoint.open_stream().await?;
        if endpoint.column.is_websocket() {
            websocket::handshake(&mut stream, &endpoint, "mqtt", "").await?;
        }
        let client_id = endpoint.session.clone().unwrap_or_else(|| format!("{:x}", rand::random::<u64>()));
        // The flags announce the user and the password.
        let (flags, fields): (u8, &[&str]) = match &endpoint.login {
            Login::Token(token) => (0xc0, &[&client_id, "token", token]),
            Login::Password { user, password } => (0xc0, &[&client_id, user, password]),
            Login::Certificate { .. } => (0, &[&client_id]),
            login => unreachable!("MQTT has no {login:?}"),
        };
        // Version 5; no keep-alive; a persistent session lasts for 65,536 seconds.
        let connect = match endpoint.session {
            Some(_) => connect_packet(&[5, flags, 0, 0, 5, SESSION_EXPIRY, 0, 1, 0, 0], fields),
            None => connect_packet(&[5, flags | CLEAN_START, 0, 0, 0], fields),
        };
        let mut mqtt = Mqtt {
            endpoint,
            client_id,
            is_session_present: false,
            stream,
            frames: Vec::new(),
            input: Vec::new(),
            id: 0,
            messages: VecDeque::new(),
        };
        let response = mqtt.exchange(connect, CONNACK).await?;
        check("CONNACK", response.get(1), &response)?;
        mqtt.is_session_present = response[0] == 1;
        Ok(mqtt)
    }

    pub(super) async fn publish(&mut self, target: &Target, value: &Value) -> Result<(), Failure> {
        let mut properties = Vec::new();
        if value.media_type.len() <= u16::MAX.into() && is_valid_text(&value.media_type) {
            properties = [vec![CONTENT_TYPE], text(&value.media_type)].concat();
        }
        self.publish_to(&self.topic(target), properties, &value.bytes).await
    }

    pub(super) async fn publish_to(
        &mut self,
        topic: &str,
        properties: Vec<u8>,
        payload: &[u8],
    ) -> Result<(), Failure> {
        let header = [self.next_id(), variable_integer(properties.len()), properties].concat();
        let publish = publish_packet(1, topic, &header, payload);
        let response = self.exchange(publish, PUBACK).await?;
        check("PUBACK", response.get(2).or(Some(&0)), &response[2..])
    }

    pub(super) async fn subscribe(&mut self, target: &Target) -> Result<(), Failure> {
        let mut filter = self.topic(target);
        if self.endpoint.column.way == AccessMethod::MqttShare {
            // The client is the only member of its group, so it receives every message.
            filter = format!("$share/{}/{filter}", self.client_id);
        }
        self.subscribe_to(&filter).await
    }

    pub(super) async fn subscribe_to(&mut self, filter: &str) -> Result<(), Failure> {
        let subscribe = subscribe_packet(&[self.next_id(), vec![0]].concat(), filter, 1);
        let response = self.exchange(subscribe, SUBACK).await?;
        check("SUBACK", response.last(), &response[2..])
    }

    pub(super) async fn next(&mut self) -> Result<Vec<u8>, Failure> {
        loop {
            if let Some(message) = self.messages.pop_front() {
                return Ok(message);
            }
            if let Some((kind, body)) = self.receive().await? {
                return Err(Failure::malformed(&format!("unexpected packet {kind:#x}"), &body));
            }
        }
    }

    fn topic(&self, target: &Target) -> String {
        let prefix = if self.endpoint.is_open {
            format!("{}/", target.owner_name())
        } else if target.owner == self.endpoint.entity {
            String::new()
        } else {
            format!("$apps/{}/", target.owner_name())
        };
        prefix + &target.name
    }

    fn next_id(&mut self) -> Vec<u8> {
        self.id += 1;
        self.id.to_be_bytes().to_vec()
    }

    /// Sends a packet and returns the body of its acknowledgement.
    async fn exchange(&mut self, packet: Vec<u8>, expected: u8) -> Result<Vec<u8>, Failure> {
        self.send(packet).await?;
        loop {
            match self.receive().await? {
                Some((kind, body)) if kind == expected && body.len() >= 2 => return Ok(body),
                Some((kind, body)) => return Err(Failure::malformed(&format!("packet {kind:#x}"), &body)),
                None => {}
            }
        }
    }

    async fn send(&mut self, mut packet: Vec<u8>) -> Result<(), Failure> {
        if self.endpoint.column.is_websocket() {
            packet = websocket::frame(&packet);
        }
        self.stream.write_all(&packet).await?;
        Ok(self.stream.flush().await?)
    }

    /// Waits for a packet. Returns `None` for a message, which is acknowledged and queued.
    async fn receive(&mut self) -> Result<Option<(u8, Vec<u8>)>, Failure> {
        let (first, body) = loop {
            if let Some(packet) = take_packet(&mut self.input) {
                break packet;
            }
            if let Some(payload) = websocket::take_payload(&mut self.frames)? {
                self.input.extend(payload);
                continue;
            }
            let buffer = if self.endpoint.column.is_websocket() { &mut self.frames } else { &mut self.input };
            buffer.reserve(4_096);
            if self.stream.read_buf(buffer).await? == 0 {
                return Err(Failure::new(Reason::Closed, "the connection ended"));
            }
        };
        if first == DISCONNECT {
            let failure = check("DISCONNECT", body.first(), &body).err();
            let failure = failure.filter(|failure| failure.reason != Reason::Other);
            return Err(
                failure.unwrap_or_else(|| Failure::new(Reason::Closed, format!("DISCONNECT {body:x?}")))
            );
        }
        if first & 0xf0 != PUBLISH {
            return Ok(Some((first, body)));
        }
        let message = parse_publish(first, &body);
        let (id, payload) = message.ok_or_else(|| Failure::malformed("a malformed PUBLISH", &body))?;
        self.messages.push_back(payload.to_vec());
        if !id.is_empty() {
            self.send(packet(PUBACK, &[id])).await?;
        }
        Ok(None)
    }
}

/// Classifies a reason code (MQTT 5, 2.4).
fn check(packet: &str, code: Option<&u8>, body: &[u8]) -> Result<(), Failure> {
    let code = *code.ok_or_else(|| Failure::new(Reason::Closed, format!("{packet} without a reason")))?;
    let reason = match code {
        ..0x80 => return Ok(()),
        0x86 | 0x87 => Reason::Denied,
        0x83 | 0x90 | 0x99 => Reason::Invalid,
        0x95 => Reason::TooLarge,
        0x96 | 0x9f => Reason::Throttled,
        0x89 | 0x97 => Reason::Busy,
        _ => Reason::Other,
    };
    Err(Failure::new(reason, format!("{packet} {code:#x} {}", shortened(body))))
}

/// Returns the packet identifier and the payload of a well-formed PUBLISH (MQTT 5, 3.3).
fn parse_publish(first: u8, body: &[u8]) -> Option<(&[u8], &[u8])> {
    let [topic, id, mut body] = split_publish(first, body)?;
    let topic = str::from_utf8(topic).ok()?;
    if topic.is_empty() || topic.contains(['+', '#']) || !is_valid_text(topic) {
        return None;
    }
    let length = take_variable_integer(&mut body)?;
    let mut properties = body.split_off(..length)?;
    while let Some(property) = properties.split_off_first() {
        let is_valid = match property {
            // Payload format indicator: 1 means that the payload must be UTF-8.
            0x01 => *properties.split_off_first()? == 0 || str::from_utf8(body).is_ok(),
            0x02 => properties.split_off(..4).is_some(),
            0x03 | 0x08 => take_text(&mut properties).is_some(),
            0x09 => take_bytes(&mut properties).is_some(),
            0x0b => take_variable_integer(&mut properties).is_some(),
            0x26 => take_text(&mut properties).and(take_text(&mut properties)).is_some(),
            _ => false,
        };
        if !is_valid {
            return None;
        }
    }
    Some((id, body))
}

/// Returns true for a string without control characters and noncharacters (MQTT 5, 1.5.4).
fn is_valid_text(text: &str) -> bool {
    let is_noncharacter = |c: char| matches!(c, '\u{fdd0}'..='\u{fdef}') || u32::from(c) & 0xfffe == 0xfffe;
    !text.contains(|c: char| c.is_control() || is_noncharacter(c))
}

fn take_text<'a>(input: &mut &'a [u8]) -> Option<&'a str> {
    str::from_utf8(take_bytes(input)?).ok().filter(|text| is_valid_text(text))
}
