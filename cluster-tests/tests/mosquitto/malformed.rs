//! Packets for which a server must close the connection, with the reason codes that the standard allows.

use crate::packet::Version::{self, V5, V31, V311};
use crate::packet::{Message, frame};
use crate::wire::{
    CONTENT_TYPE, MAXIMUM_PACKET_SIZE, Property, RECEIVE_MAXIMUM, RESPONSE_TOPIC, SESSION_EXPIRY,
    SUBSCRIPTION_ID, TOPIC_ALIAS, prefixed, varint,
};

/// A packet that is malformed, violates the protocol or exceeds a limit.
pub(crate) struct Violation {
    pub(crate) name: &'static str,
    pub(crate) versions: &'static [Version],
    /// The reason codes of which the server sends one. Before MQTT 5, only a code below 0x80 is sent, in CONNACK.
    pub(crate) codes: &'static [u8],
    /// Encodes the packet, with a unique name that serves as its topic or client ID.
    pub(crate) encode: fn(Version, &str) -> Vec<u8>,
    /// Mosquitto 2.0 accepts the packet or discards the will, so its client closes the socket instead.
    pub(crate) is_missed_by_mosquitto: bool,
}

const ALL: &[Version] = &[V31, V311, V5];
/// MQTT 3.1 does not define how a server treats reserved bits and invalid strings.
const STRICT: &[Version] = &[V311, V5];

const MALFORMED: &[u8] = &[0x81];
const PROTOCOL_ERROR: &[u8] = &[0x82];
/// The standard forbids the packet without classifying the error.
const EITHER: &[u8] = &[0x81, 0x82];
const BAD_TOPIC: &[u8] = &[0x81, 0x82, 0x90];
const BAD_FILTER: &[u8] = &[0x81, 0x82, 0x8f];
const BAD_CLIENT_ID: &[u8] = &[0x81, 0x85];

/// Violations on an established connection.
pub(crate) static AFTER_CONNECT: &[Violation] = &[
    case("a packet of type 0", ALL, EITHER, |_, _| vec![0, 0]),
    case("a Remaining Length of five bytes", ALL, MALFORMED, |_, _| vec![0x30, 0x80, 0x80, 0x80, 0x80, 0x01]),
    case("the header of a PUBLISH of 8 MiB", ALL, &[0x95], |_, _| [vec![0x30], varint(8 << 20)].concat()),
    case("a second CONNECT", STRICT, PROTOCOL_ERROR, |v, name| v.connect(name, true, &[], None)).missed(),
    case("a CONNACK", STRICT, EITHER, |v, _| frame(0x20, &[&[0, 0], &v.properties(&[])])),
    case("an AUTH without a method", &[V5], EITHER, |_, _| vec![0xf0, 2, 0x19, 0]),
    case("a PUBLISH with QoS 3", ALL, MALFORMED, |v, name| v.publish(&message(name, 3), 1, false)),
    case("a PUBLISH with packet identifier 0", STRICT, EITHER, |v, name| {
        v.publish(&message(name, 1), 0, false)
    }),
    case("a PUBLISH with QoS 0 and DUP", STRICT, EITHER, |v, name| v.publish(&message(name, 0), 0, true))
        .missed(),
    case("a PUBLISH with a truncated topic", ALL, MALFORMED, |_, _| vec![0x30, 3, 0, 9, b'a']),
    case("a PUBLISH with an empty topic", ALL, BAD_TOPIC, |v, _| publish_to(v, "", b"")),
    case("a PUBLISH with + in its topic", ALL, BAD_TOPIC, |v, name| publish_to(v, name, b"/+")),
    case("a PUBLISH with # in its topic", ALL, BAD_TOPIC, |v, name| publish_to(v, name, b"/a#")),
    case("a PUBLISH with U+0000 in its topic", STRICT, MALFORMED, |v, name| publish_to(v, name, b"/\0")),
    case("a PUBLISH with invalid UTF-8", STRICT, MALFORMED, |v, name| publish_to(v, name, b"/\xc0\xaf")),
    case("a PUBLISH with a surrogate", STRICT, MALFORMED, |v, name| publish_to(v, name, b"/\xed\xa0\x80")),
    case("a PUBLISH with topic alias 0", &[V5], &[0x82, 0x94], |_, name| {
        publish_with(name, &[Property::number(TOPIC_ALIAS, 0_u16)])
    }),
    case("a PUBLISH with topic alias 65535", &[V5], &[0x94], |_, name| {
        publish_with(name, &[Property::number(TOPIC_ALIAS, u16::MAX)])
    }),
    case("a PUBLISH with an unknown topic alias", &[V5], &[0x82, 0x94], |_, _| {
        publish_with("", &[Property::number(TOPIC_ALIAS, 3_u16)])
    }),
    case("a PUBLISH with two content types", &[V5], EITHER, |_, name| {
        publish_with(name, &[Property::bytes(CONTENT_TYPE, "a"), Property::bytes(CONTENT_TYPE, "b")])
    }),
    case("a PUBLISH with a property of CONNECT", &[V5], EITHER, |_, name| {
        publish_with(name, &[Property::number(SESSION_EXPIRY, 1_u32)])
    }),
    case("a PUBLISH with an unknown property", &[V5], MALFORMED, |_, name| {
        publish_with(name, &[Property::number(0x7f, 1_u32)])
    }),
    case("a PUBLISH with U+0000 in a user property", &[V5], MALFORMED, |_, name| {
        publish_with(name, &[Property::user("k", "\0")])
    }),
    case("a PUBLISH with a subscription identifier", &[V5], EITHER, |_, name| {
        publish_with(name, &[Property::number(SUBSCRIPTION_ID, 1_u32)])
    })
    .missed(),
    case("a PUBLISH with a wildcard in its response topic", &[V5], BAD_TOPIC, |_, name| {
        publish_with(name, &[Property::bytes(RESPONSE_TOPIC, "a/#")])
    })
    .missed(),
    case("a PUBREL with flags 0", STRICT, MALFORMED, |_, _| vec![0x60, 2, 0, 1]),
    case("a PUBACK with flags 2", STRICT, MALFORMED, |_, _| vec![0x42, 2, 0xff, 0xf0]).missed(),
    case("a PINGREQ with flags 1", STRICT, MALFORMED, |_, _| vec![0xc1, 0]).missed(),
    case("a DISCONNECT with flags 1", STRICT, MALFORMED, |_, _| vec![0xe1, 0]),
    case("a SUBSCRIBE with flags 0", STRICT, MALFORMED, |v, name| with_first(0x80, subscribe(v, name, 0))),
    case("a SUBSCRIBE without a filter", STRICT, EITHER, |v, _| v.subscribe(1, &[], &[])),
    case("a SUBSCRIBE with QoS 3", ALL, EITHER, |v, name| subscribe(v, name, 3)),
    case("a SUBSCRIBE with reserved options", STRICT, MALFORMED, |v, name| subscribe(v, name, 0x40)),
    case("a SUBSCRIBE with Retain Handling 3", &[V5], EITHER, |v, name| subscribe(v, name, 0x30)),
    case("a SUBSCRIBE with an empty filter", STRICT, BAD_FILTER, |v, _| subscribe(v, "", 0)),
    case("a SUBSCRIBE with a level after #", STRICT, BAD_FILTER, |v, name| {
        subscribe(v, &format!("{name}/#/a"), 0)
    }),
    case("a SUBSCRIBE with + in a level", STRICT, BAD_FILTER, |v, name| {
        subscribe(v, &format!("{name}/a+"), 0)
    }),
    case("a SUBSCRIBE with U+0000", STRICT, MALFORMED, |v, name| subscribe(v, &format!("{name}/\0"), 0)),
    case("a SUBSCRIBE with subscription identifier 0", &[V5], EITHER, |v, name| {
        v.subscribe(1, &[Property::number(SUBSCRIPTION_ID, 0_u32)], &[(name.to_owned(), 0)])
    }),
    case("a shared SUBSCRIBE with No Local", &[V5], PROTOCOL_ERROR, |v, name| {
        subscribe(v, &format!("$share/g/{name}"), 0x04)
    })
    .missed(),
    case("an UNSUBSCRIBE with flags 0", STRICT, MALFORMED, |v, name| {
        with_first(0xa0, v.unsubscribe(1, &[name.to_owned()]))
    }),
    case("an UNSUBSCRIBE without a filter", STRICT, EITHER, |v, _| v.unsubscribe(1, &[])),
];

/// Violations in the first packet of a connection.
pub(crate) static FIRST_PACKET: &[Violation] = &[
    case("a PINGREQ", ALL, EITHER, |_, _| vec![0xc0, 0]),
    case("a PUBLISH", ALL, EITHER, |v, name| publish_to(v, name, b"/a")),
    case("a CONNECT with flags 1", STRICT, MALFORMED, |v, name| {
        with_first(0x11, v.connect(name, true, &[], None))
    }),
    case("a CONNECT with protocol level 2", &[V311], &[0x01], |_, name| {
        frame(0x10, &[b"\0\x04MQTT\x02\x02\0\0", &prefixed(name)])
    }),
    case("a CONNECT with the reserved flag", STRICT, MALFORMED, |v, name| {
        v.raw_connect(0x03, &[], &prefixed(name))
    }),
    case("a CONNECT with a will QoS but no will", STRICT, EITHER, |v, name| {
        v.raw_connect(0x0a, &[], &prefixed(name))
    }),
    case("a CONNECT with Will Retain but no will", STRICT, EITHER, |v, name| {
        v.raw_connect(0x22, &[], &prefixed(name))
    }),
    case("a CONNECT with only a password", &[V311], EITHER, |v, name| {
        v.raw_connect(0x42, &[], &[prefixed(name), prefixed("p")].concat())
    }),
    case("a CONNECT with surplus bytes", STRICT, EITHER, |v, name| {
        v.raw_connect(0x02, &[], &[prefixed(name), vec![0]].concat())
    }),
    case("a CONNECT with U+0000 in its client ID", STRICT, BAD_CLIENT_ID, |v, name| {
        v.connect(&format!("{name}\0"), true, &[], None)
    }),
    case("a persistent session without a client ID", &[V31, V311], &[0x02], |v, _| {
        v.connect("", false, &[], None)
    }),
    case("a will with QoS 3", STRICT, MALFORMED, |v, name| {
        v.connect(name, true, &[], Some(&message(name, 3)))
    }),
    case("a will with an empty topic", STRICT, BAD_TOPIC, |v, name| {
        v.connect(name, true, &[], Some(&message("", 0)))
    }),
    case("a will with a wildcard", STRICT, BAD_TOPIC, |v, name| {
        v.connect(name, true, &[], Some(&message(&format!("{name}/#"), 0)))
    }),
    case("a CONNECT with Receive Maximum 0", &[V5], EITHER, |v, name| {
        v.connect(name, true, &[Property::number(RECEIVE_MAXIMUM, 0_u16)], None)
    }),
    case("a CONNECT with Maximum Packet Size 0", &[V5], EITHER, |v, name| {
        v.connect(name, true, &[Property::number(MAXIMUM_PACKET_SIZE, 0_u32)], None)
    }),
];

const fn case(
    name: &'static str,
    versions: &'static [Version],
    codes: &'static [u8],
    encode: fn(Version, &str) -> Vec<u8>,
) -> Violation {
    Violation { name, versions, codes, encode, is_missed_by_mosquitto: false }
}

impl Violation {
    const fn missed(self) -> Violation {
        Violation { is_missed_by_mosquitto: true, ..self }
    }
}

fn message(topic: &str, qos: u8) -> Message {
    Message { topic: topic.to_owned(), payload: b"invalid".to_vec(), qos, ..Message::default() }
}

fn publish_to(version: Version, name: &str, suffix: &[u8]) -> Vec<u8> {
    frame(0x30, &[&prefixed([name.as_bytes(), suffix].concat()), &version.properties(&[]), b"invalid"])
}

fn publish_with(topic: &str, properties: &[Property]) -> Vec<u8> {
    V5.publish(&Message { properties: properties.to_vec(), ..message(topic, 0) }, 0, false)
}

fn subscribe(version: Version, filter: &str, options: u8) -> Vec<u8> {
    version.subscribe(1, &[], &[(filter.to_owned(), options)])
}

fn with_first(first: u8, mut packet: Vec<u8>) -> Vec<u8> {
    packet[0] = first;
    packet
}
