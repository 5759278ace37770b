//! Properties that hold for any input: the result does not depend on fragmentation, no more than one packet is buffered, and
//! a forwarded message is a valid packet with the same contents. The fuzz target `mqtt` searches for inputs that violate them.

use banyan_mqtt::protocol::{
    Accept, Fault, Limits, MessageRefusal, Outgoing, Packet, Publication, QoS, RefusalCause,
    SubscriptionAnswer, Wire,
};
use std::{
    num::NonZeroU16,
    time::{Duration, Instant},
};

const PACKET_BYTES_MAX: usize = 500;
const LIMITS: Limits = Limits {
    packet_bytes_max: PACKET_BYTES_MAX,
    in_flight_max: NonZeroU16::new(3).expect("not zero"),
    packet_timeout: Duration::from_secs(30),
};
/// The number of bytes that a connection may reserve beyond one packet, for the next packets.
const ROOM: usize = 16 << 10;

const CONNECT_V3_1: &[u8] = b"\x10\x12\0\x06MQIsdp\x03\x02\0\x3c\0\x04plug";
const CONNECT_V3_1_1: &[u8] = b"\x10\x10\0\x04MQTT\x04\x02\0\x3c\0\x04plug";
const CONNECT_V5: &[u8] = b"\x10\x11\0\x04MQTT\x05\x02\0\x3c\0\0\x04plug";
/// The prefixes let more inputs get past the CONNECT.
const PREFIXES: [&[u8]; 4] = [b"", CONNECT_V3_1_1, CONNECT_V5, CONNECT_V3_1];

/// Checks a client's byte stream, and returns the number of valid packets. The first two bytes select the prefix and the
/// fragment length.
pub(crate) fn check(bytes: &[u8]) -> usize {
    let [prefix, length, bytes @ ..] = bytes else { return 0 };
    let sent = [PREFIXES[usize::from(*prefix) % PREFIXES.len()], bytes].concat();
    let whole = outcome(&sent, sent.len().max(1));
    assert_eq!(whole, outcome(&sent, usize::from(*length).max(1)));
    for packet in &whole.packets {
        match packet {
            Packet::Publish(message, _) => check_forwarding(message),
            Packet::Connect(connect) => connect.will.iter().for_each(|will| check_forwarding(&will.message)),
            _ => {}
        }
    }
    whole.packets.len()
}

#[derive(PartialEq, Debug, Default)]
struct Outcome {
    packets: Vec<Packet>,
    fault: Option<Fault>,
    /// The bytes that the client receives.
    received: Vec<u8>,
}

fn outcome(sent: &[u8], piece_length: usize) -> Outcome {
    let now = Instant::now();
    let mut wire = Wire::new(LIMITS, now);
    let mut outcome = Outcome::default();
    for piece in sent.chunks(piece_length) {
        wire.input().extend_from_slice(piece);
        while outcome.fault.is_none() {
            match wire.read(now) {
                Ok(Some(packet)) => {
                    respond(&mut wire, &packet);
                    outcome.packets.push(packet);
                }
                Ok(None) => break,
                Err(fault) => outcome.fault = Some(fault),
            }
        }
        outcome.received.extend_from_slice(&wire.output().split());
        if outcome.fault.is_some() {
            break;
        }
        assert!(wire.unread() < PACKET_BYTES_MAX, "{} bytes are unread", wire.unread());
        assert!(wire.input().capacity() <= 4 * (PACKET_BYTES_MAX + piece_length + ROOM));
    }
    outcome
}

fn respond(wire: &mut Wire, packet: &Packet) {
    match packet {
        Packet::Connect(_) => _ = wire.accept(&Accept::default()),
        Packet::Publish(message, id) => {
            match *id {
                Some(id) if message.qos == QoS::ExactlyOnce => wire.pubrec(id, None),
                Some(id) => wire.puback(id, Some(&MessageRefusal::new(RefusalCause::Topic, &message.topic))),
                None => {}
            }
            assert_eq!(wire.fits(&outgoing(message)), wire.publish(&outgoing(message)));
        }
        Packet::PubRec { id, .. } => wire.pubrel(*id),
        Packet::PubRel(id) => wire.pubcomp(*id, false),
        Packet::Subscribe { id, subscriptions } => {
            let results: Vec<_> =
                subscriptions.iter().map(|wanted| SubscriptionAnswer::Granted(wanted.qos)).collect();
            wire.suback(*id, &results, "");
        }
        Packet::Unsubscribe { id, filters } => wire.unsuback(*id, &vec![true; filters.len()]),
        Packet::PingRequest => wire.pingresp(),
        Packet::PubAck(_) | Packet::PubComp(_) | Packet::Disconnect { .. } => {}
    }
}

fn outgoing(message: &Publication) -> Outgoing<'_> {
    Outgoing {
        topic: &message.topic,
        payload: &message.payload,
        qos: message.qos,
        id: Some(NonZeroU16::MIN),
        is_retained: message.is_retained,
        is_duplicate: false,
        expiry_seconds: message.expiry_seconds,
        properties: &message.properties,
        content_type: None,
        subscription_ids: &[],
    }
}

/// Encodes a message for a client of MQTT 5, and decodes the packet again.
fn check_forwarding(message: &Publication) {
    let now = Instant::now();
    // A resolved alias can make the packet longer than the one that was received.
    let mut wire = Wire::new(Limits { packet_bytes_max: usize::MAX, ..LIMITS }, now);
    wire.input().extend_from_slice(CONNECT_V5);
    wire.read(now).expect("the CONNECT is valid");
    wire.accept(&Accept::default());
    wire.output().clear();
    assert!(wire.publish(&outgoing(message)));
    let packet = wire.output().split();
    wire.input().extend_from_slice(&packet);
    let id = (message.qos != QoS::AtMostOnce).then_some(NonZeroU16::MIN);
    assert_eq!(wire.read(now), Ok(Some(Packet::Publish(message.clone(), id))));
    assert_eq!(wire.unread(), 0);
}
