//! A PUBLISH to a client.

use super::*;
use banyan_mqtt::protocol::{DisconnectReason, Outgoing, QoS};
use std::num::NonZeroU32;

const PLAIN: Outgoing<'static> = Outgoing {
    topic: "t",
    payload: b"21.5",
    qos: QoS::AtMostOnce,
    id: None,
    is_retained: false,
    is_duplicate: false,
    expiry_seconds: None,
    properties: &[],
    content_type: None,
    subscription_ids: &[],
};

/// Returns the packet for a client whose CONNECT had these properties, or `None` if the message is too large.
#[track_caller]
fn delivered(level: u8, list: &[u8], message: &Outgoing<'_>) -> Option<Vec<u8>> {
    let mut bench = Bench::accepted(level, list);
    let fits = bench.wire.fits(&Outgoing { id: None, ..*message });
    assert_eq!(bench.wire.publish(message), fits);
    let sent = bench.sent();
    assert_eq!(sent.is_empty(), !fits);
    fits.then_some(sent)
}

/// Returns the packet of MQTT 5 for [`PLAIN`] with these properties.
fn with_properties(parts: &[&[u8]]) -> Option<Vec<u8>> {
    Some(packet(0x30, &[&text("t"), &properties(V5, parts), b"21.5"]))
}

#[test]
fn a_message_has_its_flags_and_a_packet_id_unless_the_qos_is_0() {
    let numbered = Outgoing { id: Some(id(7)), ..PLAIN };
    for level in VERSIONS {
        for (message, first, number) in [
            (PLAIN, 0x30, &[][..]),
            (Outgoing { is_duplicate: true, is_retained: true, ..numbered }, 0x31, &[]),
            (Outgoing { qos: QoS::AtLeastOnce, ..numbered }, 0x32, &[0, 7]),
            (
                Outgoing { qos: QoS::ExactlyOnce, is_duplicate: true, is_retained: true, ..numbered },
                0x3d,
                &[0, 7],
            ),
        ] {
            let expected = packet(first, &[&text("t"), number, &properties(level, &[]), b"21.5"]);
            assert_eq!(delivered(level, &[], &message), Some(expected));
        }
    }
}

#[test]
fn only_mqtt_5_gets_the_properties() {
    let ids = [7, 128, 268_435_455].map(|id| NonZeroU32::new(id).unwrap());
    let message = Outgoing {
        expiry_seconds: Some(0),
        properties: b"\x26\0\x01k\0\x01v\x03\0\x01a",
        content_type: Some("a"),
        subscription_ids: &ids,
        ..PLAIN
    };
    let expected =
        with_properties(&[b"\x02\0\0\0\0", message.properties, b"\x0b\x07\x0b\x80\x01\x0b\xff\xff\xff\x7f"]);
    assert_eq!(delivered(V5, &[], &message), expected);
    assert_eq!(delivered(V3_1_1, &[], &message), delivered(V3_1_1, &[], &PLAIN));
}

#[test]
fn a_content_type_that_is_not_an_mqtt_string_is_omitted() {
    let typed =
        |content_type: &str| delivered(V5, &[], &Outgoing { content_type: Some(content_type), ..PLAIN });
    for content_type in
        [&"a".repeat(65_536), "text/plain\n", "a\0", "a\u{7f}", "a\u{9f}", "a\u{fdd0}", "a\u{1ffff}"]
    {
        assert!(
            typed(content_type) == with_properties(&[]),
            "{:.20}",
            content_type.escape_debug().to_string()
        );
    }
    // The length of the properties grows by a byte at 128 and at 16,384.
    for length in [0, 124, 125, 16_380, 16_381, 65_535] {
        let content_type = "a".repeat(length);
        assert!(typed(&content_type) == with_properties(&[&[0x03], &text(&content_type)]), "{length}");
    }
}

#[test]
fn a_message_above_the_maximum_packet_size_is_not_sent() {
    // The Remaining Length grows by a byte at 128, 16,384 and 2,097,152.
    for length in [20, 121, 122, 16_377, 16_378, 2_097_145, 2_097_146] {
        let payload = vec![b'x'; length];
        let message = Outgoing { payload: &payload, qos: QoS::AtLeastOnce, id: Some(id(7)), ..PLAIN };
        let expected = packet(0x32, &[&text("t"), &[0, 7, 0], &payload]);
        let limited =
            |max: usize| delivered(V5, &[&[0x27][..], &(max as u32).to_be_bytes()].concat(), &message);
        assert!(limited(expected.len() - 1).is_none(), "{length}");
        assert!(limited(expected.len()) == Some(expected), "{length}");
    }
}

#[test]
fn a_message_that_no_packet_can_carry_is_not_sent() {
    // Zeroed pages that are never touched use no memory.
    let payload = vec![0; 268_435_455 - 2];
    for level in VERSIONS {
        assert!(delivered(level, &[], &Outgoing { payload: &payload, ..PLAIN }).is_none());
        assert!(delivered(level, &[], &Outgoing { topic: &"t".repeat(65_536), ..PLAIN }).is_none());
    }
    assert!(Bench::accepted(V3_1_1, &[]).wire.fits(&Outgoing { payload: &payload[1..], ..PLAIN }));
    assert!(delivered(V5, &[], &Outgoing { subscription_ids: &[NonZeroU32::MAX], ..PLAIN }).is_none());
}

#[test]
fn a_message_after_a_disconnect_is_not_reported_as_too_large() {
    let mut bench = Bench::accepted(V5, &[]);
    bench.wire.disconnect(DisconnectReason::ServerBusy, "");
    assert!(bench.wire.publish(&PLAIN));
    assert_eq!(bench.sent(), [0xe0, 1, 0x89]);
}
