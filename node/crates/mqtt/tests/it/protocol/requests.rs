//! The fixed header, and the packets from a client other than CONNECT and PUBLISH.

use super::*;
use banyan_mqtt::protocol::{QoS, RetainedWanted, SESSION_EXPIRY_MAX, Subscription};
use std::num::NonZeroU32;

fn subscribe(level: u8, filter: &[u8], options: u8) -> Vec<u8> {
    packet(0x82, &[&[0, 9], &properties(level, &[]), &binary(filter), &[options]])
}

fn unsubscribe(level: u8, filter: &[u8]) -> Vec<u8> {
    packet(0xa2, &[&[0, 9], &properties(level, &[]), &binary(filter)])
}

fn subscription(filter: &str, qos: QoS) -> Subscription {
    Subscription {
        filter: filter.to_owned(),
        qos,
        leaves_out_own: false,
        keeps_retain_flag: false,
        retained: RetainedWanted::Always,
        identifier: None,
    }
}

fn subscribed(subscriptions: &[Subscription]) -> Packet {
    Packet::Subscribe { id: id(9), subscriptions: subscriptions.to_vec() }
}

/// Returns a valid packet of each type that has reserved flags.
fn valid(level: u8) -> [(Vec<u8>, Packet); 8] {
    [
        (vec![0x40, 2, 1, 2], Packet::PubAck(id(258))),
        (vec![0x50, 2, 0, 7], Packet::PubRec { id: id(7), is_rejected: false }),
        (vec![0x62, 2, 0, 7], Packet::PubRel(id(7))),
        (vec![0x70, 2, 0, 7], Packet::PubComp(id(7))),
        (subscribe(level, b"#", 1), subscribed(&[subscription("#", QoS::AtLeastOnce)])),
        (unsubscribe(level, b"#"), Packet::Unsubscribe { id: id(9), filters: vec!["#".to_owned()] }),
        (vec![0xc0, 0], Packet::PingRequest),
        (vec![0xe0, 0], Packet::Disconnect { wants_will: false, session_expiry: None }),
    ]
}

#[test]
fn reserved_header_flags_are_checked_except_in_mqtt_3_1() {
    for level in VERSIONS {
        for (mut bytes, expected) in valid(level) {
            let required = bytes[0];
            for flags in 0..16 {
                bytes[0] = required & 0xf0 | flags;
                let mut bench = Bench::accepted(level, &[]);
                if bytes[0] == required || level == V3_1 {
                    assert_eq!(bench.packet(&bytes), expected);
                } else {
                    bench.check_fault(level, &bytes, MALFORMED);
                }
            }
        }
    }
}

#[test]
fn only_mqtt_5_requires_a_minimal_remaining_length() {
    let padded = |bytes: &[u8]| [&[bytes[0], bytes[1] | 0x80, 0], &bytes[2..]].concat();
    for level in [V3_1, V3_1_1] {
        Bench::new().packet(&padded(&hello(level, &[])));
        assert_eq!(Bench::accepted(level, &[]).packet(&padded(&[0xc0, 0])), Packet::PingRequest);
    }
    Bench::new().read(&padded(&hello(V5, &[]))).unwrap_err();
    check_faults(V5, &valid(V5).map(|(bytes, _)| (padded(&bytes), MALFORMED)));
    for level in VERSIONS {
        check_faults(level, &[(vec![0x30, 0x80, 0x80, 0x80, 0x80], MALFORMED)]);
    }
}

#[test]
fn a_packet_that_a_client_must_not_send_closes_the_connection() {
    for level in VERSIONS {
        let packets = [
            hello(level, &[]),
            vec![0x00, 0],
            vec![0x20, 2, 0, 0],
            vec![0x90, 3, 0, 1, 0],
            vec![0xb0, 2, 0, 1],
            vec![0xd0, 0],
            vec![0xf0, 0],
            packet(0xf0, &[b"\x19\x04\x15\0\x01x"]),
        ];
        check_faults(level, &packets.map(|bytes| (bytes, PROTOCOL_ERROR)));
    }
}

#[test]
fn packet_id_0_and_a_wrong_length_close_the_connection() {
    for level in VERSIONS {
        for (mut bytes, _) in valid(level).into_iter().filter(|(bytes, _)| bytes.len() > 2) {
            let short = packet(bytes[0], &[&bytes[2..bytes.len() - 1]]);
            bytes[2..4].fill(0);
            check_faults(level, &[(short, MALFORMED), (bytes, PROTOCOL_ERROR)]);
        }
        // In MQTT 5, a reason code and an empty list of properties come first.
        let extra: &[u8] = if level == V5 { &[0, 0, 0] } else { &[0] };
        check_faults(
            level,
            &[0x40, 0x50, 0x62, 0x70].map(|first| (packet(first, &[&[0, 1], extra]), MALFORMED)),
        );
        check_faults(level, &[(packet(0xc0, &[&[0]]), MALFORMED), (packet(0xe0, &[extra]), MALFORMED)]);
    }
}

#[test]
fn only_the_listed_reason_codes_are_accepted() {
    let publish = [0x00, 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99];
    let release = [0x00, 0x92];
    let mut disconnect =
        vec![0x00, 0x04, 0x80, 0x81, 0x82, 0x83, 0x87, 0x89, 0x8b, 0x8c, 0x8d, 0x8e, 0x8f, 0x90];
    disconnect.extend(0x93..=0xa2);
    for code in 0..=u8::MAX {
        for (first, head, codes, expected) in [
            (0x40, &[0, 7, code][..], &publish[..], Packet::PubAck(id(7))),
            (0x50, &[0, 7, code], &publish, Packet::PubRec { id: id(7), is_rejected: code >= 0x80 }),
            (0x62, &[0, 7, code], &release, Packet::PubRel(id(7))),
            (0x70, &[0, 7, code], &release, Packet::PubComp(id(7))),
            (0xe0, &[code], &disconnect, Packet::Disconnect { wants_will: code != 0, session_expiry: None }),
        ] {
            if !codes.contains(&code) {
                check_faults(V5, &[(packet(first, &[head]), PROTOCOL_ERROR)]);
                continue;
            }
            for list in [&b""[..], b"\0", b"\x09\x1f\0\x01r\x26\0\0\0\0"] {
                assert_eq!(Bench::accepted(V5, &[]).packet(&packet(first, &[head, list])), expected);
            }
            let twice = packet(first, &[head, b"\x06\x1f\0\0\x1f\0\0"]);
            check_faults(V5, &[(twice, PROTOCOL_ERROR), (packet(first, &[head, b"\x02\x01\0"]), MALFORMED)]);
        }
    }
}

#[test]
fn a_disconnect_may_change_the_session_expiry_unless_it_was_zero() {
    let disconnect = |seconds: u32| packet(0xe0, &[b"\0\x05\x11", &seconds.to_be_bytes()]);
    for (list, seconds, expected) in [
        (&b""[..], 0, Duration::ZERO),
        (b"\x11\0\0\0\x01", 0, Duration::ZERO),
        (b"\x11\0\0\0\x01", u32::MAX, SESSION_EXPIRY_MAX),
    ] {
        let expected = Packet::Disconnect { wants_will: false, session_expiry: Some(expected) };
        assert_eq!(Bench::accepted(V5, list).packet(&disconnect(seconds)), expected);
    }
    check_faults(V5, &[(disconnect(1), PROTOCOL_ERROR)]);
}

#[test]
fn subscription_options_are_decoded() {
    let filters = [&text("#")[..], &[0x1e], &text("a"), &[0x21], &text("$share/g/+"), &[0]].concat();
    let bytes = packet(0x82, &[&[0, 9], &properties(V5, &[b"\x0b\xff\xff\xff\x7f\x26\0\0\0\0"]), &filters]);
    let identified =
        |filter, qos| Subscription { identifier: NonZeroU32::new(268_435_455), ..subscription(filter, qos) };
    let expected = [
        Subscription {
            leaves_out_own: true,
            keeps_retain_flag: true,
            retained: RetainedWanted::IfNew,
            ..identified("#", QoS::ExactlyOnce)
        },
        Subscription { retained: RetainedWanted::Never, ..identified("a", QoS::AtLeastOnce) },
        identified("$share/g/+", QoS::AtMostOnce),
    ];
    assert_eq!(Bench::accepted(V5, &[]).packet(&bytes), subscribed(&expected));
}

#[test]
fn a_mosquitto_bridge_does_not_get_its_own_messages_back() {
    for level in [V3_1 | 0x80, V3_1_1 | 0x80] {
        for (filter, leaves_out_own) in [("#", true), ("$share/g/#", false)] {
            let expected = Subscription {
                leaves_out_own,
                keeps_retain_flag: true,
                ..subscription(filter, QoS::AtMostOnce)
            };
            assert_eq!(
                Bench::accepted(level, &[]).packet(&subscribe(level, filter.as_bytes(), 0)),
                subscribed(&[expected])
            );
        }
    }
}

#[test]
fn a_filter_with_invalid_syntax_closes_the_connection() {
    for level in VERSIONS {
        for filter in ["#", "+", "/", "/#", "+/+", "a/+/b/#", "a//b", "+/#", "$SYS/#", " "] {
            Bench::accepted(level, &[]).packet(&subscribe(level, filter.as_bytes(), 0));
            Bench::accepted(level, &[]).packet(&unsubscribe(level, filter.as_bytes()));
        }
        let misplaced =
            ["", "a#", "#/a", "#/", "#/#", "a/##", "a+", "+a/b", "a/++", "a/#/b"].map(str::as_bytes);
        for filter in misplaced.into_iter().chain(INVALID_STRINGS) {
            check_faults(
                level,
                &[(subscribe(level, filter, 0), MALFORMED), (unsubscribe(level, filter), MALFORMED)],
            );
        }
    }
}

#[test]
fn an_invalid_subscribe_or_unsubscribe_closes_the_connection() {
    for level in VERSIONS {
        check_faults(
            level,
            &[0x82, 0xa2].map(|first| (packet(first, &[&[0, 9], &properties(level, &[])]), PROTOCOL_ERROR)),
        );
        check_faults(level, &[(subscribe(level, b"a", 3), PROTOCOL_ERROR)]);
        let reserved = if level == V5 { 6..8 } else { 2..8 };
        check_faults(
            level,
            &reserved.map(|bit| (subscribe(level, b"a", 1 << bit), MALFORMED)).collect::<Vec<_>>(),
        );
    }
    let with = |list: &[u8]| packet(0x82, &[&[0, 9], &properties(V5, &[list]), &text("a"), &[0]]);
    check_faults(
        V5,
        &[
            (subscribe(V5, b"a", 0x30), PROTOCOL_ERROR),
            (with(b"\x0b\0"), PROTOCOL_ERROR),
            (with(b"\x0b\x01\x0b\x02"), PROTOCOL_ERROR),
            (with(b"\x0b\x81\0"), MALFORMED),
            (with(b"\x1f\0\0"), MALFORMED),
            (packet(0xa2, &[b"\0\x09\x02\x0b\x01", &text("a")]), MALFORMED),
        ],
    );
}

#[test]
fn mqtt_5_requires_a_valid_shared_subscription_without_no_local() {
    for filter in
        ["$share/", "$share/g", "$share/g/", "$share//a", "$share/+/a", "$share/#"].map(str::as_bytes)
    {
        check_faults(V5, &[(subscribe(V5, filter, 0), PROTOCOL_ERROR)]);
        // MQTT 3 does not define these filters, so the SUBACK reports the error.
        Bench::accepted(V3_1_1, &[]).packet(&subscribe(V3_1_1, filter, 0));
    }
    check_faults(V5, &[(subscribe(V5, b"$share/g/a", 0x04), PROTOCOL_ERROR)]);
}
