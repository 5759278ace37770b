//! The events of a connection do not depend on how its input is fragmented, and it buffers no more than one packet.
//! `fuzz` searches for inputs that violate this.

use banyan_mqtt::protocol::{Acceptance, Connection, Delivery, Event, Limits, QoS, SubscriptionAnswer};
use bytes::Bytes;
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

/// Input prefixes: none, and a minimal CONNECT for versions 3.1.1 and 5, which lets more inputs get past the CONNECT.
const BEGINNINGS: [&[u8]; 3] =
    [b"", b"\x10\x10\0\x04MQTT\x04\x02\0\x3c\0\x04plug", b"\x10\x11\0\x04MQTT\x05\x02\0\x3c\0\0\x04plug"];

/// Checks a client's byte stream. The first two bytes select the prefix and the fragment length.
pub(crate) fn check(bytes: &[u8]) {
    let [beginning, length, bytes @ ..] = bytes else { return };
    let sent = [BEGINNINGS[usize::from(*beginning) % BEGINNINGS.len()], bytes].concat();
    let whole = conversation(&sent, sent.len().max(1));
    let pieces = conversation(&sent, usize::from(*length).max(1));
    assert_eq!(whole, pieces);
}

/// Returns the events, and the bytes that the client receives.
fn conversation(sent: &[u8], piece_length: usize) -> (Vec<String>, Vec<u8>) {
    let now = Instant::now();
    let mut connection = Connection::new(LIMITS, now);
    let mut events = Vec::new();
    let mut received = Vec::new();
    for piece in sent.chunks(piece_length) {
        connection.input().extend_from_slice(piece);
        loop {
            let event = match connection.read(now) {
                Ok(Some(event)) => event,
                Ok(None) => break,
                Err(fault) => {
                    events.push(format!("{fault:?}"));
                    received.extend_from_slice(&connection.output().split());
                    return (events, received);
                }
            };
            events.push(format!("{event:?}"));
            let is_end = matches!(event, Event::End(..));
            answer(&mut connection, event);
            received.extend_from_slice(&connection.output().split());
            if is_end {
                return (events, received);
            }
        }
        assert!(connection.unread() <= PACKET_BYTES_MAX + piece_length, "{} unread", connection.unread());
        assert!(connection.input().capacity() <= 2 * (PACKET_BYTES_MAX + piece_length + ROOM));
        received.extend_from_slice(&connection.output().split());
    }
    (events, received)
}

fn answer(connection: &mut Connection, event: Event) {
    match event {
        Event::Login(_) => connection.accept(&Acceptance::default(), NonZeroU16::MAX),
        Event::Publish(_, receipt) | Event::TooLarge { receipt, .. } => connection.acknowledge(receipt, None),
        Event::Subscribe { id, subscriptions } => {
            let responses: Vec<_> =
                subscriptions.iter().map(|wanted| SubscriptionAnswer::Granted(wanted.qos)).collect();
            connection.answer_subscribe(id, &responses, "");
            for wanted in subscriptions {
                if connection.may_deliver(wanted.qos) {
                    connection.deliver(&Delivery {
                        topic: "home/power",
                        payload: Bytes::from_static(b"21.5"),
                        media_type: Some("text/plain"),
                        qos: wanted.qos,
                        is_retained: false,
                        is_again: wanted.qos > QoS::AtMostOnce,
                        subscription: wanted.identifier,
                    });
                }
            }
        }
        Event::Unsubscribe { id, filters } => connection.answer_unsubscribe(id, &vec![true; filters.len()]),
        Event::End(..) => {}
    }
}
