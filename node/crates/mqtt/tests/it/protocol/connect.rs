//! CONNECT and CONNACK.

use super::*;
use banyan_mqtt::protocol::{
    Connect, DisconnectReason, LastWill, LoginRefusal, Publication, QoS, SESSION_EXPIRY_MAX, Version,
};
use bytes::Bytes;

#[track_caller]
fn decoded(bytes: &[u8]) -> Connect {
    match Bench::new().packet(bytes) {
        Packet::Connect(connect) => *connect,
        other => panic!("{other:?}"),
    }
}

/// Returns the code of the CONNACK that rejects the bytes, or `None` if the connection closes silently.
#[track_caller]
fn rejection(bytes: &[u8]) -> Option<u8> {
    let mut bench = Bench::new();
    bench.read(bytes).expect_err(&format!("{bytes:02x?}"));
    let (first, body) = bench.response()?;
    assert_eq!((first, body[0]), (0x20, 0));
    Some(body[1])
}

#[test]
fn a_connect_of_each_version_is_decoded() {
    let versions = [(V3_1, Version::V3_1), (V3_1_1, Version::V3_1_1), (V5, Version::V5)];
    // Mosquitto's bridges set the high bit of the level.
    for (level, version) in
        versions.into_iter().chain(versions.map(|(level, version)| (level | 0x80, version)))
    {
        let will = [properties(level, &[]), text("state"), binary(b"\xff")].concat();
        // A will with QoS 2, which Home Assistant allows.
        let bytes = connect(level, 0xf6, &[], &[&text("plug"), &will, &text("user"), &binary(b"secret\xff")]);
        let message = Publication {
            topic: "state".to_owned(),
            payload: Bytes::from_static(b"\xff"),
            qos: QoS::ExactlyOnce,
            is_retained: true,
            expiry_seconds: None,
            content_type: None,
            properties: Bytes::new(),
        };
        let expected = Connect {
            version,
            client_id: "plug".to_owned(),
            user: Some("user".to_owned()),
            password: Some(Bytes::from_static(b"secret\xff")),
            is_clean: true,
            session_expiry: Duration::ZERO,
            keep_alive: Some(Duration::from_secs(60)),
            receive_max: None,
            will: Some(LastWill { message, delay: Duration::ZERO }),
        };
        assert_eq!(decoded(&bytes), expected);
        assert!(!format!("{expected:?}").contains("secret"));
        assert_eq!(Bench::connecting(level, &[]).wire.version(), Some(version));
    }
}

#[test]
fn the_properties_of_a_connect_and_its_will_are_decoded() {
    let list =
        b"\x11\0\0\0\x0a\x21\0\x07\x27\0\0\x10\0\x22\0\x05\x19\x01\x17\0\x26\0\x01k\0\0\x26\0\x01k\0\0";
    let forwarded: [&[u8]; 2] =
        [b"\x26\0\x01b\0\x011\x03\0\x03a/b\x01\x01", b"\x08\0\x01r\x09\0\x01\xff\x26\0\x01a\0\0"];
    let will = properties(V5, &[forwarded[0], b"\x18\0\0\0\x1e\x02\0\0\0\0", forwarded[1]]);
    let connect = decoded(&connect(V5, 0x04, list, &[&text("plug"), &will, &text("state"), &text("off")]));
    assert_eq!((connect.session_expiry, connect.receive_max), (Duration::from_secs(10), Some(id(7))));
    let LastWill { message, delay } = connect.will.unwrap();
    assert_eq!(delay, Duration::from_secs(30));
    assert_eq!((message.expiry_seconds, message.content_type.as_deref()), (Some(0), Some("a/b")));
    assert_eq!(message.properties, forwarded.concat());
    assert!(message.payload.is_unique() && message.properties.is_unique());
}

#[test]
fn the_session_expiry_is_capped() {
    for (level, list, expected) in [
        (V3_1, &b""[..], SESSION_EXPIRY_MAX),
        (V3_1_1, b"", SESSION_EXPIRY_MAX),
        (V5, b"", Duration::ZERO),
        (V5, b"\x11\xff\xff\xff\xff", SESSION_EXPIRY_MAX),
    ] {
        assert_eq!(decoded(&connect(level, 0, list, &[&text("plug")])).session_expiry, expected);
    }
}

#[test]
fn an_empty_client_id_is_accepted_where_the_version_allows_it() {
    let empty = |level, flags| connect(level, flags, &[], &[&text("")]);
    // paho reconnects with MQTT 5 without an ID and without Clean Start.
    for bytes in [empty(V3_1_1, 0x02), empty(V5, 0x02), empty(V5, 0)] {
        assert_eq!(decoded(&bytes).client_id, "");
    }
    for bytes in [empty(V3_1, 0x02), empty(V3_1, 0), empty(V3_1_1, 0)] {
        assert_eq!(rejection(&bytes), Some(2));
    }
    for level in VERSIONS {
        let long = "é-1".repeat(30);
        assert_eq!(decoded(&connect(level, 0x02, &[], &[&text(&long)])).client_id, long);
    }
}

#[test]
fn the_first_packet_must_be_a_connect_of_a_supported_protocol() {
    let named = |name, level| packet(0x10, &[&text(name), &[level, 2, 0, 60], &text("plug")]);
    for (bytes, code) in [
        (named("MQTT", 6), Some(1)),
        (named("MQTT", 3), Some(1)),
        (named("MQIsdp", 4), Some(1)),
        (named("HTTP", 4), None),
        (packet(0x10, &[&text("MQTT")]), None),
        (packet(0x10, &[]), None),
        // The first byte of an HTTP request, of a TLS handshake and of a PUBLISH.
        (b"G".to_vec(), None),
        (vec![0x16, 3, 1, 0, 1], None),
        (vec![0x30], None),
        (vec![0x10, 0xff, 0xff, 0xff, 0xff], None),
        // The version of a CONNECT that is too large is not known.
        (vec![0x10, 0xff, 0xff, 0x7f], None),
    ] {
        assert_eq!(rejection(&bytes), code, "{bytes:02x?}");
    }
}

#[test]
fn an_invalid_connect_gets_a_connack_only_in_mqtt_5() {
    let plug = &text("plug")[..];
    for level in [V3_1_1, V5] {
        let will = |topic: &[u8]| [properties(level, &[]), binary(topic), text("off")].concat();
        let mut cases = vec![
            ([&[0x12], &hello(level, &[])[1..]].concat(), MALFORMED),
            // The reserved flag, and will flags without a will.
            (connect(level, 0x03, &[], &[plug]), MALFORMED),
            (connect(level, 0x0a, &[], &[plug]), MALFORMED),
            (connect(level, 0x22, &[], &[plug]), MALFORMED),
            // Will QoS 3.
            (connect(level, 0x1e, &[], &[plug, &will(b"t")]), MALFORMED),
            // Missing fields, and fields without their flag.
            (connect(level, 0x02, &[], &[]), MALFORMED),
            (connect(level, 0x06, &[], &[plug]), MALFORMED),
            (connect(level, 0x82, &[], &[plug]), MALFORMED),
            (connect(level, 0xc2, &[], &[plug, &text("user")]), MALFORMED),
            (connect(level, 0x02, &[], &[plug, &text("user")]), MALFORMED),
            (connect(level, 0x82, &[], &[plug, &text("user"), &text("secret")]), MALFORMED),
            (connect(level, 0x06, &[], &[plug, &will(b"")]), PROTOCOL_ERROR),
            (connect(level, 0x06, &[], &[plug, &will(b"a/#")]), PROTOCOL_ERROR),
            (connect(level, 0x06, &[], &[plug, &will(b"a+")]), PROTOCOL_ERROR),
        ];
        for invalid in INVALID_STRINGS {
            cases.push((connect(level, 0x02, &[], &[&binary(invalid)]), MALFORMED));
            cases.push((connect(level, 0x06, &[], &[plug, &will(invalid)]), MALFORMED));
            cases.push((connect(level, 0x82, &[], &[plug, &binary(invalid)]), MALFORMED));
        }
        for (bytes, code) in cases {
            assert_eq!(rejection(&bytes), (level == V5).then_some(code), "{bytes:02x?}");
        }
    }
}

#[test]
fn only_mqtt_5_allows_a_password_without_a_user_name() {
    let bytes = |level| connect(level, 0x42, &[], &[&text("plug"), &text("token")]);
    assert_eq!((rejection(&bytes(V3_1)), rejection(&bytes(V3_1_1))), (None, None));
    assert_eq!(decoded(&bytes(V5)).password.unwrap(), "token");
}

#[test]
fn mqtt_3_1_may_set_unused_connect_flags_and_omit_announced_credentials() {
    for flags in [0x03, 0x0a, 0x22, 0x82, 0xc2] {
        assert_eq!(decoded(&connect(V3_1, flags, &[], &[&text("plug")])), decoded(&hello(V3_1, &[])));
    }
}

#[test]
fn invalid_connect_and_will_properties_are_rejected() {
    for (list, code) in [
        (&b"\x11\0\0\0\x01\x11\0\0\0\x01"[..], PROTOCOL_ERROR),
        (b"\x21\0\0", PROTOCOL_ERROR),
        (b"\x27\0\0\0\0", PROTOCOL_ERROR),
        (b"\x17\x02", PROTOCOL_ERROR),
        (b"\x19\x02", PROTOCOL_ERROR),
        (b"\x16\0\0", PROTOCOL_ERROR),
        (b"\x15\0\x01x", 0x8c),
        (b"\x16\0\0\x15\0\x01x", 0x8c),
        (b"\x18\0\0\0\x01", MALFORMED),
        (b"\x12\0\x01x", MALFORMED),
        (b"\x11\0\0", MALFORMED),
    ] {
        assert_eq!(rejection(&hello(V5, list)), Some(code), "{list:02x?}");
    }
    for (list, code) in [
        (&b"\x18\0\0\0\x01\x18\0\0\0\x01"[..], PROTOCOL_ERROR),
        (b"\x08\0\x01#", PROTOCOL_ERROR),
        (b"\x01\x02", PROTOCOL_ERROR),
        (b"\x23\0\x01", MALFORMED),
        (b"\x0b\x01", MALFORMED),
    ] {
        let bytes = connect(V5, 0x06, &[], &[&text("plug"), &properties(V5, &[list]), &text("t"), &text("")]);
        assert_eq!(rejection(&bytes), Some(code), "{list:02x?}");
    }
}

#[test]
fn a_connack_has_the_form_of_its_version() {
    let resumed = Accept { is_session_present: true, has_shared_subscriptions: true, ..Accept::default() };
    let minute = Accept { session_expiry: Duration::from_secs(60), ..resumed };
    let assigned = Accept { assigned_client_id: Some("id"), ..Accept::default() };
    // No Maximum QoS is announced, because some clients send QoS 2 anyway.
    let five = |flags: u8, list: &[u8]| {
        packet(0x20, &[&[flags, 0], &properties(V5, &[list, b"\x27\0\x01\x86\xa0\x22\0\x20"])])
    };
    for (level, list, accept, expected) in [
        (V3_1, &b""[..], resumed, vec![0x20, 2, 0, 0]),
        (V3_1_1, b"", resumed, vec![0x20, 2, 1, 0]),
        (V3_1_1, b"", assigned, vec![0x20, 2, 0, 0]),
        (V5, b"", resumed, five(1, b"\x21\0\x14")),
        (V5, b"", assigned, five(0, b"\x12\0\x02id\x21\0\x14\x2a\0")),
        (V5, b"\x11\0\0\0\x3c", minute, five(1, b"\x21\0\x14")),
        (V5, b"\x11\xff\xff\xff\xff", minute, five(1, b"\x11\0\0\0\x3c\x21\0\x14")),
        // A Maximum Packet Size of 8.
        (V5, b"\x27\0\0\0\x08", resumed, vec![0x20, 6, 1, 0, 3, 0x21, 0, 20]),
    ] {
        let mut bench = Bench::connecting(level, list);
        bench.wire.accept(&accept);
        assert_eq!(bench.sent(), expected);
        bench.wire.accept(&accept);
        bench.wire.reject_over_quota("late");
        assert!(bench.sent().is_empty(), "there is only one CONNACK");
    }
}

#[test]
fn a_client_that_cannot_receive_its_connack_is_closed() {
    let mut bench = Bench::connecting(V5, b"\x27\0\0\0\x07");
    bench.wire.accept(&Accept::default());
    assert_eq!(bench.sent(), [0x20, 3, 0, 0x83, 0]);
    bench.read(&[]).unwrap_err();
}

#[test]
fn a_rejected_client_gets_its_code_and_nothing_more_is_read() {
    type Reject = fn(&mut Wire);
    let cases: [(Reject, &[u8], u8); 3] = [
        (|wire| wire.reject(&LoginRefusal::Credentials("no".to_owned())), &[0x20, 2, 0, 4], 0x86),
        (|wire| wire.reject(&LoginRefusal::NotAuthorized("no".to_owned())), &[0x20, 2, 0, 5], 0x87),
        (|wire| wire.reject_over_quota("no"), &[], 0x97),
    ];
    for (reject, three, code) in cases {
        let five = packet(0x20, &[&[0, code], b"\x05\x1f\0\x02no"]);
        for (level, expected) in [(V3_1, three), (V3_1_1, three), (V5, &five)] {
            let mut bench = Bench::connecting(level, &[]);
            reject(&mut bench.wire);
            bench.read(&[0xc0, 0]).unwrap_err();
            bench.wire.accept(&Accept::default());
            bench.wire.disconnect(DisconnectReason::NotAuthorized, "");
            assert_eq!(bench.sent(), expected);
        }
    }
}

#[test]
fn a_disconnect_never_precedes_the_connack() {
    let mut bench = Bench::connecting(V5, &[]);
    bench.wire.disconnect(DisconnectReason::ServerShuttingDown, "");
    assert!(bench.sent().is_empty());
    // A client need not wait for the CONNACK before it sends more packets.
    let mut bench = Bench::connecting(V5, &[]);
    assert_eq!(bench.packet(&[0xc0, 0]), Packet::PingRequest);
    bench.read(&packet(0x30, &[b"\0\x01t\x03\x23\0\0"])).unwrap_err();
    bench.wire.accept(&Accept::default());
    assert_eq!(bench.response().map(|(first, body)| (first, body[1])), Some((0x20, PROTOCOL_ERROR)));
}
