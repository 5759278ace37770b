//! A PUBLISH from a client.

use super::*;
use banyan_mqtt::protocol::{Publication, QoS};
use bytes::Bytes;

/// Returns a PUBLISH of MQTT 5 with QoS 0.
fn message(topic: &str, list: &[u8]) -> Vec<u8> {
    packet(0x30, &[&text(topic), &properties(V5, &[list]), b"21.5"])
}

#[track_caller]
fn publication(bench: &mut Bench, bytes: &[u8]) -> Publication {
    match bench.packet(bytes) {
        Packet::Publish(publication, _) => publication,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_publish_is_decoded_with_its_flags() {
    for level in VERSIONS {
        let mut bench = Bench::accepted(level, &[]);
        for (first, topic, packet_id, payload, qos, is_retained) in [
            (0x30, "t", None, "21.5", QoS::AtMostOnce, false),
            (0x31, "/", None, "", QoS::AtMostOnce, true),
            (0x30, "$SYS/a b", None, "1", QoS::AtMostOnce, false),
            // A byte order mark is part of the topic.
            (0x32, "\u{feff}é//\u{2a6d4}", Some(id(7)), "1", QoS::AtLeastOnce, false),
            // MicroPython reuses packet IDs after each restart.
            (0x3d, "t", Some(id(7)), "1", QoS::ExactlyOnce, true),
        ] {
            let number = packet_id.map_or(Vec::new(), |id| id.get().to_be_bytes().to_vec());
            let bytes = packet(first, &[&text(topic), &number, &properties(level, &[]), payload.as_bytes()]);
            let expected = Publication {
                topic: topic.to_owned(),
                payload: payload.into(),
                qos,
                is_retained,
                expiry_seconds: None,
                content_type: None,
                properties: Bytes::new(),
            };
            assert_eq!(bench.packet(&bytes), Packet::Publish(expected, packet_id));
            assert_eq!((qos as u8, QoS::from_number(qos as u32)), ((first >> 1) & 3, qos));
        }
    }
    assert_eq!(QoS::from_number(u32::MAX), QoS::ExactlyOnce);
}

#[test]
fn the_properties_to_forward_keep_their_order() {
    // The correlation data looks like an expiry interval.
    let before = &b"\x26\0\x01z\0\x011\x01\x01\x09\0\x05\x02\0\0\0\0"[..];
    let after = [b"\x03\0\x03a/b\x08\0\x01r\x26\0\x01a\0\0\x26\0\x01z", &text(&"v".repeat(200))[..]].concat();
    for (middle, expiry_seconds) in
        [(&b""[..], None), (b"\x02\0\0\0\0", Some(0)), (b"\x23\0\x01\x02\0\0\x01\0", Some(256))]
    {
        let publication =
            publication(&mut Bench::accepted(V5, &[]), &message("t", &[before, middle, &after].concat()));
        assert_eq!(publication.properties, [before, &after].concat());
        assert_eq!(
            (publication.expiry_seconds, publication.content_type.as_deref()),
            (expiry_seconds, Some("a/b"))
        );
        assert_eq!(publication.payload, "21.5");
    }
}

#[test]
fn an_invalid_publish_closes_the_connection() {
    for level in VERSIONS {
        let publish =
            |first, topic: &[u8], id: &[u8]| packet(first, &[&binary(topic), id, &properties(level, &[])]);
        check_faults(
            level,
            &[
                (publish(0x36, b"t", &[0, 1]), MALFORMED),
                (publish(0x32, b"t", &[0, 0]), PROTOCOL_ERROR),
                (publish(0x34, b"t", &[0, 0]), PROTOCOL_ERROR),
                (publish(0x30, b"", &[]), PROTOCOL_ERROR),
                (publish(0x30, b"a/+", &[]), PROTOCOL_ERROR),
                (publish(0x30, b"a#b", &[]), PROTOCOL_ERROR),
                (packet(0x32, &[&text("t"), &[0]]), MALFORMED),
                (packet(0x30, &[&[0, 2, b't']]), MALFORMED),
                (packet(0x30, &[]), MALFORMED),
            ],
        );
        check_faults(level, &INVALID_STRINGS.map(|topic| (publish(0x30, topic, &[]), MALFORMED)));
    }
}

#[test]
fn invalid_publish_properties_close_the_connection() {
    let cases = [
        (&b"\x01\x02"[..], PROTOCOL_ERROR),
        (b"\x08\0\x03a/#", PROTOCOL_ERROR),
        (b"\x08\0\x01+", PROTOCOL_ERROR),
        (b"\x08\0\0", PROTOCOL_ERROR),
        (b"\x0b\x01", PROTOCOL_ERROR),
        // Properties of other packets, unknown properties, and values that exceed the list.
        (b"\x11\0\0\0\0", MALFORMED),
        (b"\x18\0\0\0\0", MALFORMED),
        (b"\x1f\0\0", MALFORMED),
        (b"\0", MALFORMED),
        (b"\x7f\0", MALFORMED),
        (b"\x81\0\0", MALFORMED),
        (b"\x02\0", MALFORMED),
        (b"\x26\0\x01k", MALFORMED),
    ];
    check_faults(V5, &cases.map(|(list, code)| (message("t", list), code)));
    let once = [&b"\x01\0"[..], b"\x02\0\0\0\x01", b"\x03\0\0", b"\x08\0\x01r", b"\x09\0\0", b"\x23\0\x01"];
    check_faults(V5, &once.map(|property| (message("t", &property.repeat(2)), PROTOCOL_ERROR)));
    for invalid in INVALID_STRINGS.map(binary) {
        let lists = [[&b"\x03"[..], b""], [b"\x08", b""], [b"\x26", b"\0\0"], [b"\x26\0\0", b""]];
        check_faults(
            V5,
            &lists.map(|[start, end]| (message("t", &[start, &invalid, end].concat()), MALFORMED)),
        );
    }
    // The length of the list is missing, too large or padded.
    let lengths = [&b""[..], b"\x01", b"\x80\0"];
    check_faults(V5, &lengths.map(|length| (packet(0x30, &[&text("t"), length]), MALFORMED)));
}

#[test]
fn a_topic_alias_resolves_once_it_is_set() {
    let aliased = |topic: &str, alias: u8| message(topic, &[0x23, 0, alias]);
    let mut bench = Bench::accepted(V5, &[]);
    for alias in 1..=32 {
        for (sent, resolved) in
            [("tele/plug", "tele/plug"), ("", "tele/plug"), ("other", "other"), ("", "other")]
        {
            assert_eq!(publication(&mut bench, &aliased(sent, alias)).topic, resolved);
        }
    }
    bench.check_fault(V5, &aliased(&"t".repeat(16 << 10), 1), 0x97);
    check_faults(
        V5,
        &[
            (aliased("", 1), PROTOCOL_ERROR),
            (aliased("t", 0), 0x94),
            (aliased("t", 33), 0x94),
            (aliased("", 33), 0x94),
        ],
    );
}
