//! Byte-level tests of the packet layer. The connection has no socket, so the tests control time.

mod buffers;
mod connect;
mod identify;
mod outgoing;
mod pieces;
mod publish;
mod requests;
mod responses;

use banyan_mqtt::protocol::{Accept, Fault, Limits, Packet, Wire};
use banyan_testkit::mqtt::{packet, text, variable_integer};
use std::{
    num::NonZeroU16,
    time::{Duration, Instant},
};

const PACKET_BYTES_MAX: usize = 100_000;
const LIMITS: Limits = Limits {
    packet_bytes_max: PACKET_BYTES_MAX,
    in_flight_max: NonZeroU16::new(20).unwrap(),
    packet_timeout: Duration::from_secs(30),
};

// The protocol levels.
const V3_1: u8 = 3;
const V3_1_1: u8 = 4;
const V5: u8 = 5;
const VERSIONS: [u8; 3] = [V3_1, V3_1_1, V5];

const MALFORMED: u8 = 0x81;
const PROTOCOL_ERROR: u8 = 0x82;

/// Byte sequences that no string may contain: ill-formed UTF-8, a surrogate, an overlong encoding, U+0000, control characters and
/// noncharacters.
const INVALID_STRINGS: [&[u8]; 10] = [
    b"a\xff",
    b"\xed\xa0\x80",
    b"\xc0\x80",
    b"a\0",
    b"a\x1f",
    b"\x7f",
    "\u{9f}".as_bytes(),
    "\u{fdd0}".as_bytes(),
    "\u{ffff}".as_bytes(),
    "\u{1fffe}".as_bytes(),
];

fn id(number: u16) -> NonZeroU16 {
    NonZeroU16::new(number).unwrap()
}

/// Returns bytes with their length.
fn binary(bytes: &[u8]) -> Vec<u8> {
    [&u16::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

/// Returns a list of properties with its length in MQTT 5, and nothing in MQTT 3.
fn properties(level: u8, parts: &[&[u8]]) -> Vec<u8> {
    let list = parts.concat();
    if level & 0x7f == V5 { [variable_integer(list.len()), list].concat() } else { Vec::new() }
}

/// Returns a CONNECT with a keep-alive of 60 s.
fn connect(level: u8, flags: u8, list: &[u8], payload: &[&[u8]]) -> Vec<u8> {
    let name = if level & 0x7f == V3_1 { "MQIsdp" } else { "MQTT" };
    packet(0x10, &[&text(name), &[level, flags, 0, 60], &properties(level, &[list]), &payload.concat()])
}

/// Returns a CONNECT for a clean session.
fn hello(level: u8, list: &[u8]) -> Vec<u8> {
    connect(level, 0x02, list, &[&text("plug")])
}

/// A client, and the connection at the other end.
struct Bench {
    wire: Wire,
    now: Instant,
}

impl Bench {
    fn new() -> Bench {
        let now = Instant::now();
        Bench { wire: Wire::new(LIMITS, now), now }
    }

    /// Returns a connection that has read a CONNECT with these properties.
    fn connecting(level: u8, list: &[u8]) -> Bench {
        let mut bench = Bench::new();
        assert!(matches!(bench.packet(&hello(level, list)), Packet::Connect(_)));
        bench
    }

    /// Returns a connection that has sent its CONNACK.
    fn accepted(level: u8, list: &[u8]) -> Bench {
        let mut bench = Bench::connecting(level, list);
        bench.wire.accept(&Accept::default());
        assert_eq!(bench.sent()[0], 0x20);
        bench
    }

    fn read(&mut self, bytes: &[u8]) -> Result<Option<Packet>, Fault> {
        self.wire.input().extend_from_slice(bytes);
        self.wire.read(self.now)
    }

    /// Decodes one valid packet, to which the connection must not respond by itself.
    #[track_caller]
    fn packet(&mut self, bytes: &[u8]) -> Packet {
        let packet = self.read(bytes).unwrap().unwrap();
        assert_eq!((self.wire.unread(), self.sent()), (0, Vec::new()));
        packet
    }

    /// Returns the bytes that were sent to the client.
    fn sent(&mut self) -> Vec<u8> {
        self.wire.output().split().to_vec()
    }

    /// Returns the first byte and the body of the only packet that was sent, if there is one.
    #[track_caller]
    fn response(&mut self) -> Option<(u8, Vec<u8>)> {
        let sent = self.sent();
        let first = *sent.first()?;
        let body = &sent[2 + sent[1..].iter().take_while(|byte| **byte >= 0x80).count()..];
        assert_eq!(packet(first, &[body]), sent);
        Some((first, body.to_vec()))
    }

    /// Checks that the bytes close the connection: with a DISCONNECT in MQTT 5, and silently in MQTT 3.
    #[track_caller]
    fn check_fault(mut self, level: u8, bytes: &[u8], code: u8) {
        let context = format!("level {level}: {bytes:02x?}");
        self.read(bytes).expect_err(&context);
        let response = self.response().map(|(first, body)| (first, body[0]));
        assert_eq!(response, (level == V5).then_some((0xe0, code)), "{context}");
    }
}

/// Checks that each packet closes a new connection with its reason code.
#[track_caller]
fn check_faults(level: u8, cases: &[(Vec<u8>, u8)]) {
    for (bytes, code) in cases {
        Bench::accepted(level, &[]).check_fault(level, bytes, *code);
    }
}
