//! Values at the limits of the protocol: legal packets are accepted, and no stored value produces a malformed packet.

use super::{Bench, FIVE, THREE, connect, delivery, packet, publish, text};
use banyan_model::{Body, Entity, Path, Refusal, StatusCode};
use banyan_mqtt::protocol::{Delivery, Event, Message, MessageRefusal, QoS, RefusalCause, value};
use proptest::prelude::*;

/// Returns the properties of a packet, preceded by their length.
fn properties(parts: &[&[u8]]) -> Vec<u8> {
    packet(0, parts)[1..].to_vec()
}

/// Returns the packet with which a version 5 client receives a value of this media type.
fn delivered_with(media_type: &str) -> Vec<u8> {
    let mut bench = Bench::with(&FIVE());
    let typed = Delivery { media_type: Some(media_type), ..delivery("t", QoS::AtMostOnce) };
    assert!(bench.connection.deliver(&typed));
    bench.sent()
}

#[test]
fn a_media_type_that_is_not_an_mqtt_string_is_omitted() {
    let untyped = packet(0x30, &[&text("t"), &[0], b"21.5"]);
    let too_long = "a".repeat(65_536);
    for media_type in [&too_long, "text/plain\n", "a\0", "a\u{7f}", "a\u{9f}", "a\u{fdd0}", "a\u{1ffff}"] {
        assert!(delivered_with(media_type) == untyped, "{:.20}", media_type.escape_debug().to_string());
    }
    // The length of the properties grows by a byte at 128 and at 16,384.
    for length in [0, 124, 125, 16_380, 16_381, 65_535] {
        let media_type = "a".repeat(length);
        let typed = packet(0x30, &[&text("t"), &properties(&[&[0x03], &text(&media_type)]), b"21.5"]);
        assert!(delivered_with(&media_type) == typed, "{length}");
    }
}

#[test]
fn a_message_that_no_packet_can_carry_is_not_sent() {
    let long_topic = "t".repeat(65_536);
    // Zeroed pages that are never touched use no memory.
    let huge = Delivery { payload: vec![0; 268_435_455].into(), ..delivery("t", QoS::AtLeastOnce) };
    for hello in [THREE(), FIVE()] {
        let mut bench = Bench::with(&hello);
        for topic in [&long_topic, "a\nb", "a\u{fffe}"] {
            assert!(!bench.connection.deliver(&delivery(topic, QoS::AtLeastOnce)));
        }
        assert!(!bench.connection.deliver(&huge));
        assert!(bench.sent().is_empty());
        assert_eq!(bench.connection.settled(), bench.connection.delivered());
        assert!(bench.connection.deliver(&delivery("t", QoS::AtLeastOnce)));
    }
}

#[test]
fn a_message_that_is_too_long_does_not_displace_an_unacknowledged_one() {
    // Receive Maximum 2, Maximum Packet Size 30.
    let mut bench = Bench::with(&connect(5, 0x02, &[8, 0x21, 0, 2, 0x27, 0, 0, 0, 30], &["plug"]));
    let long = Delivery { payload: vec![b'x'; 30].into(), ..delivery("t", QoS::AtLeastOnce) };
    assert!(bench.connection.deliver(&delivery("first", QoS::AtLeastOnce)));
    assert!(!bench.connection.deliver(&long));
    assert!(bench.connection.deliver(&delivery("second", QoS::AtLeastOnce)));
    assert_eq!(bench.connection.give_up(), None, "the client has acknowledged nothing");
}

#[test]
fn a_reason_is_a_valid_mqtt_string() {
    let refusal = MessageRefusal::new(RefusalCause::Other, "a\u{ffff}b\u{85}c");
    let message = packet(0x32, &[&text("t"), &[0, 7], &[0], b"1"]);
    let response = Bench::with(&FIVE()).publish(&message, Some(&refusal)).1;
    assert!(response.ends_with(b"a b c"), "{}", response.escape_ascii());
}

proptest! {
    #[test]
    fn any_topic_and_media_type_give_a_valid_packet_or_none(
        topic in "[a-z/]{1,4}(?s:.)?",
        media_type in "[a-z/]{0,4}(?s:.)?",
    ) {
        let is_valid = |text: &str| {
            text.chars().map(u32::from).all(|code| {
                !matches!(code, 0..=0x1f | 0x7f..=0x9f | 0xfdd0..=0xfdef) && code % 0x1_0000 < 0xfffe
            })
        };
        let mut bench = Bench::with(&FIVE());
        let typed = Delivery { media_type: Some(&media_type), ..delivery(&topic, QoS::AtMostOnce) };
        prop_assert_eq!(bench.connection.deliver(&typed), is_valid(&topic));
        let content_type = if is_valid(&media_type) { [vec![0x03], text(&media_type)].concat() } else { Vec::new() };
        let message = packet(0x30, &[&text(&topic), &properties(&[&content_type]), b"21.5"]);
        prop_assert_eq!(bench.sent(), if is_valid(&topic) { message } else { Vec::new() });
    }
}

#[test]
fn a_message_expiry_interval_of_zero_is_accepted() {
    let zero: &[u8] = &[0x02, 0, 0, 0, 0];
    // Correlation data and a payload that look like the property must not be changed.
    let common = [
        &[0x01, 0, 0x09, 0, 5][..],
        zero,
        &[0x03],
        &text("a/b"),
        &[0x08],
        &text("reply"),
        &[0x26],
        &text("key"),
        &text(&"v".repeat(200)),
    ]
    .concat();
    let alias: &[u8] = &[0x23, 0, 1];
    for list in [properties(&[zero]), properties(&[&common, alias, zero]), properties(&[&common]), vec![0]] {
        for (first, id) in [(0x30, &[][..]), (0x32, &[0, 7])] {
            let events = Bench::with(&FIVE()).events(&packet(first, &[&text("e"), id, &list, zero])).unwrap();
            let [Event::Publish(message, _)] = &events[..] else { panic!("{events:?}") };
            assert_eq!(message.payload, zero);
        }
    }
    let will = [properties(&[&[0x18, 0, 0, 0, 9], &common, zero]), text("state"), text("offline")].concat();
    let session = properties(&[&[0x11, 0, 0, 0, 60]]);
    let login = Bench::new()
        .login(&packet(0x10, &[&text("MQTT"), &[5, 0x06, 0, 60], &session, &text("plug"), &will]));
    assert_eq!(login.will.unwrap().message.payload, "offline");
}

#[test]
fn only_mqtt_3_1_may_set_the_dup_flag_on_packets_other_than_publish() {
    let mut bench = Bench::with(&connect(3, 0x02, &[], &["plug"]));
    bench.publish(&publish(4, "t", &[0, 7], b"1"), None);
    assert!(bench.events(&[0x6a, 2, 0, 7]).unwrap().is_empty());
    assert_eq!(bench.sent(), [0x70, 2, 0, 7]);
    let events = bench.events(&packet(0x8a, &[&[0, 9], &text("#"), &[1]])).unwrap();
    assert!(matches!(events[..], [Event::Subscribe { .. }]));
    let events = bench.events(&packet(0xaa, &[&[0, 10], &text("#")])).unwrap();
    assert!(matches!(events[..], [Event::Unsubscribe { .. }]));
    Bench::with(&THREE()).events(&[0x6a, 2, 0, 7]).unwrap_err();
}

#[test]
fn a_message_with_too_many_readings_is_rejected() {
    let rejection = |payload: String| {
        let message =
            Message { topic: "c".to_owned(), payload: payload.into(), media_type: None, is_retained: false };
        match value::store(&Path::parse("containers/c").unwrap(), &message, Entity("a".to_owned())).body {
            Body::Malformed(refusal) => Some(refusal.status),
            _ => None,
        }
    };
    let times = |count: u64| (0..count).map(|number| 1_700_000_000 + number);
    let json = |count| {
        let readings: Vec<String> =
            times(count).map(|time| format!(r#"{{"time":{time},"value":1}}"#)).collect();
        format!("[{}]", readings.join(","))
    };
    let csv =
        |count| times(count).fold("time,value\n".to_owned(), |rows, time| rows + &format!("{time},1\n"));
    assert_eq!(rejection(json(10_000)), None);
    assert_eq!(rejection(json(10_001)), Some(StatusCode::PayloadTooLarge));
    assert_eq!(rejection(csv(10_000)), None);
    assert_eq!(rejection(csv(10_001)), Some(StatusCode::PayloadTooLarge));
    assert_eq!(rejection(format!("{{{}}}", "not JSON ".repeat(2_000))), None, "any other payload is stored");
}

#[test]
fn content_above_a_size_limit_of_the_cluster_exceeds_a_quota() {
    let cause = |attribute, why| MessageRefusal::from(Refusal::attribute(attribute, why)).cause;
    assert_eq!(cause("content", "larger than maxByteSize"), RefusalCause::Quota);
    assert_eq!(cause("contentType", "must not contain control characters"), RefusalCause::Other);
}
