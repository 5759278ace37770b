//! The packets to a client other than CONNACK and PUBLISH.

use super::*;
use banyan_model::Refusal;
use banyan_mqtt::protocol::{
    DisconnectReason, LoginRefusal, MessageRefusal, QoS, RefusalCause,
    SubscriptionAnswer::{Granted, Refused},
};

/// Returns what a client receives whose CONNECT had these properties.
fn written(level: u8, list: &[u8], write: impl Fn(&mut Wire)) -> Vec<u8> {
    let mut bench = Bench::accepted(level, list);
    write(&mut bench.wire);
    bench.sent()
}

#[track_caller]
fn check(write: impl Fn(&mut Wire), three: &[u8], five: &[u8]) {
    assert_eq!(VERSIONS.map(|level| written(level, &[], &write)), [three, three, five]);
}

#[test]
fn responses_have_the_form_of_their_version() {
    check(|wire| wire.puback(id(258), None), &[0x40, 2, 1, 2], &[0x40, 2, 1, 2]);
    check(|wire| wire.pubrec(id(7), None), &[0x50, 2, 0, 7], &[0x50, 2, 0, 7]);
    check(|wire| wire.pubrel(id(7)), &[0x62, 2, 0, 7], &[0x62, 2, 0, 7]);
    check(|wire| wire.pubcomp(id(7), true), &[0x70, 2, 0, 7], &[0x70, 2, 0, 7]);
    check(|wire| wire.pubcomp(id(7), false), &[0x70, 2, 0, 7], &[0x70, 3, 0, 7, 0x92]);
    check(|wire| wire.unsuback(id(7), &[true, false]), &[0xb0, 2, 0, 7], &[0xb0, 5, 0, 7, 0, 0, 0x11]);
    check(Wire::pingresp, &[0xd0, 0], &[0xd0, 0]);
    let granted = [QoS::ExactlyOnce, QoS::AtMostOnce, QoS::AtLeastOnce].map(Granted);
    check(|wire| wire.suback(id(7), &granted, ""), &[0x90, 5, 0, 7, 2, 0, 1], &[0x90, 6, 0, 7, 0, 2, 0, 1]);
}

#[test]
fn only_mqtt_5_gets_the_cause_of_a_rejection() {
    for (cause, message, filter) in [
        (RefusalCause::Topic, 0x90, 0x8f),
        (RefusalCause::Right, 0x87, 0x87),
        (RefusalCause::Quota, 0x97, 0x97),
        (RefusalCause::Shared, 0x80, 0x9e),
        (RefusalCause::Other, 0x80, 0x83),
    ] {
        let refusal = MessageRefusal::new(cause, "no");
        let reason = b"\x05\x1f\0\x02no";
        check(
            |wire| wire.puback(id(7), Some(&refusal)),
            &[0x40, 2, 0, 7],
            &packet(0x40, &[&[0, 7, message], reason]),
        );
        check(
            |wire| wire.pubrec(id(7), Some(&refusal)),
            &[0x50, 2, 0, 7],
            &packet(0x50, &[&[0, 7, message], reason]),
        );
        let suback = |wire: &mut Wire| wire.suback(id(7), &[Refused(cause), Granted(QoS::AtMostOnce)], "no");
        check(suback, &[0x90, 4, 0, 7, 0x80, 0], &packet(0x90, &[&[0, 7], reason, &[filter, 0]]));
    }
}

#[test]
fn only_mqtt_5_gets_the_reason_for_a_disconnect() {
    for (reason, code) in [
        (DisconnectReason::ServerShuttingDown, 0x8b),
        (DisconnectReason::SessionTakenOver, 0x8e),
        (DisconnectReason::KeepAliveTimeout, 0x8d),
        (DisconnectReason::NotAuthorized, 0x87),
        (DisconnectReason::ReceiveMaximumExceeded, 0x93),
        (DisconnectReason::QuotaExceeded, 0x97),
        (DisconnectReason::AdministrativeAction, 0x98),
        (DisconnectReason::ServerBusy, 0x89),
        (DisconnectReason::ImplementationSpecific, 0x83),
    ] {
        check(|wire| wire.disconnect(reason, ""), &[], &[0xe0, 1, code]);
        check(|wire| wire.disconnect(reason, "no"), &[], &packet(0xe0, &[&[code], b"\x05\x1f\0\x02no"]));
    }
}

#[test]
fn nothing_follows_a_disconnect() {
    let close = |wire: &mut Wire| {
        wire.disconnect(DisconnectReason::ServerBusy, "");
        wire.puback(id(7), None);
        wire.disconnect(DisconnectReason::ServerBusy, "");
        wire.protocol_error("no");
    };
    check(close, &[0x40, 2, 0, 7], &[0xe0, 1, 0x89]);

    let mut bench = Bench::accepted(V5, &[]);
    let fault = bench.read(&[0xd0, 0, 0xc0, 0]).unwrap_err();
    assert_eq!(bench.read(&[0xc0, 0]), Err(fault));
    bench.wire.pingresp();
    assert_eq!(bench.response().unwrap().0, 0xe0);
}

#[test]
fn a_reason_is_a_short_valid_string() {
    for (why, expected) in
        [("a\r\n\u{ffff}b\u{85}c".to_owned(), "a   b c".to_owned()), ("é".repeat(70_000), "é".repeat(200))]
    {
        let sent = written(V5, &[], |wire| wire.disconnect(DisconnectReason::ServerBusy, &why));
        assert_eq!(sent, packet(0xe0, &[&[0x89], &properties(V5, &[&[0x1f], &text(&expected)])]));
    }
}

#[test]
fn a_reason_is_sent_only_if_it_fits() {
    type Write = fn(&mut Wire, &str);
    let cases: [Write; 3] = [
        |wire, why| wire.puback(id(7), Some(&MessageRefusal::new(RefusalCause::Right, why))),
        |wire, why| wire.suback(id(7), &[Refused(RefusalCause::Right)], why),
        |wire, why| wire.disconnect(DisconnectReason::ServerBusy, why),
    ];
    for write in cases {
        let limited = |max: usize, why| written(V5, &[0x27, 0, 0, 0, max as u8], |wire| write(wire, why));
        let whole = limited(255, "not allowed");
        assert!(whole.len() > limited(255, "").len());
        assert_eq!(limited(whole.len(), "not allowed"), whole);
        assert_eq!(limited(whole.len() - 1, "not allowed"), limited(255, ""));
    }
    let mut bench = Bench::connecting(V5, b"\x27\0\0\0\x09");
    bench.wire.reject(&LoginRefusal::Credentials("no".to_owned()));
    assert_eq!(bench.sent(), [0x20, 3, 0, 0x86, 0]);
    let many = |wire: &mut Wire| wire.suback(id(7), &[Granted(QoS::AtMostOnce); 20], "");
    assert!(written(V5, b"\x27\0\0\0\x14", many).is_empty());
}

#[test]
fn without_problem_information_only_connack_and_disconnect_have_a_reason() {
    let sent = written(V5, b"\x17\0", |wire| {
        wire.puback(id(7), Some(&MessageRefusal::new(RefusalCause::Right, "no")));
        wire.suback(id(7), &[Refused(RefusalCause::Right)], "no");
        wire.disconnect(DisconnectReason::ServerBusy, "no");
    });
    assert_eq!(sent, b"\x40\x03\0\x07\x87\x90\x04\0\x07\0\x87\xe0\x07\x89\x05\x1f\0\x02no");
}

#[test]
fn content_above_a_size_limit_of_the_cluster_exceeds_a_quota() {
    let cause = |attribute, why| MessageRefusal::from(Refusal::attribute(attribute, why)).cause;
    assert_eq!(cause("content", "larger than maxByteSize"), RefusalCause::Quota);
    assert_eq!(cause("contentType", "must not contain control characters"), RefusalCause::Other);
}

#[test]
fn invalid_content_is_not_reported_as_an_exceeded_quota() {
    for (why, code) in [
        ("a timeSeries needs exactly one timestamp in each request or message", 0x99),
        ("has 8 bytes, but this SCL allows at most 4", 0x97),
        ("larger than maxByteSize", 0x97),
    ] {
        let refusal = MessageRefusal::from(Refusal::attribute("content", why));
        assert_eq!(written(V5, &[], |wire| wire.puback(id(7), Some(&refusal)))[4], code, "{why}");
        assert_eq!(written(V5, &[], |wire| wire.pubrec(id(7), Some(&refusal)))[4], code, "{why}");
    }
}
