//! Byte-level MQTT tests: what real clients send, and how they react to responses. The connection has no socket, so the
//! test controls time.

mod limits;
mod pieces;

use banyan_http::identity::{Credential, Credentials, OpenMode, Secret};
use banyan_model::{Body, Entity, Path, Value, readings::ReadingsRequest, value::ContentForm};
use banyan_mqtt::protocol::{
    Acceptance, Client, Closing, Connection, Delivery, End, Event, Fault, Limits, Login, LoginRefusal,
    Message, MessageRefusal, QoS, RefusalCause, RetainedWanted, Subscription, SubscriptionAnswer, log_in,
    value,
};
use banyan_net::Peer;
use banyan_testkit::mqtt::{packet, text};
use std::{
    num::{NonZeroU16, NonZeroU32},
    time::{Duration, Instant},
};

fn scl() -> banyan_model::Scl {
    let founded_at = banyan_model::Timestamp(0);
    banyan_model::Scl { id: "nscl".to_owned(), base: "/m2m".to_owned(), authorities: Vec::new(), founded_at }
}

const PACKET_BYTES_MAX: usize = 1_000;
const LIMITS: Limits = Limits {
    packet_bytes_max: PACKET_BYTES_MAX,
    in_flight_max: NonZeroU16::new(20).unwrap(),
    packet_timeout: Duration::from_secs(30),
};

/// A CONNECT with a keep-alive of 60 s. `properties` are those of version 5.
fn connect(level: u8, flags: u8, properties: &[u8], payload: &[&str]) -> Vec<u8> {
    let name = if level & 0x7f == 3 { "MQIsdp" } else { "MQTT" };
    let payload: Vec<u8> = payload.iter().flat_map(|field| text(field)).collect();
    packet(0x10, &[&text(name), &[level, flags, 0, 60], properties, &payload])
}

const THREE: fn() -> Vec<u8> = || connect(4, 0x02, &[], &["plug"]);
const FIVE: fn() -> Vec<u8> = || connect(5, 0x02, &[0], &["plug"]);

/// A PUBLISH. `flags`: QoS and retain.
fn publish(flags: u8, topic: &str, id: &[u8], payload: &[u8]) -> Vec<u8> {
    packet(0x30 | flags, &[&text(topic), id, payload])
}

/// A client, and the connection at the other end.
struct Bench {
    connection: Connection,
    now: Instant,
}

impl Bench {
    fn new() -> Bench {
        let now = Instant::now();
        Bench { connection: Connection::new(LIMITS, now), now }
    }

    /// Logs a client in.
    fn with(connect: &[u8]) -> Bench {
        let mut bench = Bench::new();
        bench.login(connect);
        bench.accept();
        bench.sent();
        bench
    }

    fn login(&mut self, connect: &[u8]) -> Login {
        match self.events(connect).as_deref_mut() {
            Ok([Event::Login(login)]) => (**login).clone(),
            other => panic!("{other:?}"),
        }
    }

    fn accept(&mut self) {
        self.connection.accept(&Acceptance::default(), NonZeroU16::MIN);
    }

    /// Feeds bytes to the connection, and returns the resulting events.
    fn events(&mut self, bytes: &[u8]) -> Result<Vec<Event>, Fault> {
        self.connection.input().extend_from_slice(bytes);
        let mut events = Vec::new();
        while let Some(event) = self.connection.read(self.now)? {
            events.push(event);
            if matches!(events.last(), Some(Event::Login(_) | Event::End(..))) {
                break;
            }
        }
        Ok(events)
    }

    /// Returns the bytes that were sent to the client.
    fn sent(&mut self) -> Vec<u8> {
        self.connection.output().split().to_vec()
    }

    /// Publishes a message and acknowledges it.
    fn publish(&mut self, bytes: &[u8], refusal: Option<&MessageRefusal>) -> (String, Vec<u8>) {
        match self.events(bytes).unwrap().as_slice() {
            [Event::Publish(message, receipt)] => {
                self.connection.acknowledge(*receipt, refusal);
                (message.topic.clone(), self.sent())
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn clients_of_all_versions_log_in_and_publish() {
    for (hello, accepted) in [
        (connect(3, 0x02, &[], &["plug"]), vec![0x20, 2, 0, 0]),
        (connect(4, 0xc2, &[], &["plug", "user", "secret"]), vec![0x20, 2, 0, 0]),
        // Mosquitto as a bridge.
        (connect(0x84, 0x02, &[], &["plug"]), vec![0x20, 2, 0, 0]),
        (connect(0x83, 0x02, &[], &["plug"]), vec![0x20, 2, 0, 0]),
    ] {
        let mut bench = Bench::new();
        let login = bench.login(&hello);
        assert_eq!((login.client_id.as_str(), login.is_clean), ("plug", true));
        assert_eq!(login.keep_alive, Some(Duration::from_secs(60)));
        assert!(!format!("{login:?}").contains("secret"));
        bench.accept();
        assert_eq!(bench.sent(), accepted);
        assert_eq!(bench.publish(&publish(0, "t", &[], b"21.5"), None), ("t".to_owned(), Vec::new()));
        assert_eq!(bench.publish(&publish(2, "t", &[0, 7], b"21.5"), None).1, [0x40, 2, 0, 7]);
        assert_eq!(bench.publish(&publish(4, "t", &[0, 8], b"21.5"), None).1, [0x50, 2, 0, 8]);
        assert!(bench.events(&[0x62, 2, 0, 8]).unwrap().is_empty());
        assert_eq!(bench.sent(), [0x70, 2, 0, 8]);
        assert!(bench.events(&[0xc0, 0]).unwrap().is_empty());
        assert_eq!(bench.sent(), [0xd0, 0]);
        assert!(matches!(bench.events(&[0xe0, 0]).unwrap()[..], [Event::End(End::WithoutWill, None)]));
    }
}

#[test]
fn version_5_supports_qos_2_and_announces_the_limits() {
    let mut bench = Bench::new();
    bench.login(&FIVE());
    bench.accept();
    let accepted = bench.sent();
    // Session expiry 0, receive maximum, packet size and topic aliases. No lower maximum QoS is announced, because some
    // clients send QoS 2 anyway.
    for property in [&[0x11, 0, 0, 0, 0][..], &[0x21, 0, 20], &[0x27, 0, 0, 3, 0xe8], &[0x22, 0, 32]] {
        assert!(accepted.windows(property.len()).any(|part| part == property), "{property:?}: {accepted:?}");
    }
    assert!(!accepted.contains(&0x24), "{accepted:?}");
    let message = |flags: u8, id: u8| packet(0x30 | flags, &[&text("t"), &[0, id], &[0], b"21.5"]);
    assert_eq!(bench.publish(&message(2, 7), None).1, [0x40, 4, 0, 7, 0, 0]);
    assert_eq!(bench.publish(&message(4, 8), None).1, [0x50, 4, 0, 8, 0, 0]);
    assert!(bench.events(&[0x62, 2, 0, 8]).unwrap().is_empty());
    assert_eq!(bench.sent(), [0x70, 4, 0, 8, 0, 0]);
    // With its will, and without.
    assert!(matches!(bench.events(&[0xe0, 2, 4, 0]).unwrap()[..], [Event::End(End::WithWill, None)]));
}

#[test]
fn the_server_assigns_an_id_to_a_client_without_one() {
    // paho reconnects like this with MQTT 5: without an id, and without Clean Start.
    let mut bench = Bench::new();
    let login = bench.login(&connect(5, 0, &[0], &[""]));
    assert!(login.client_id.is_empty() && !login.is_clean);
    bench
        .connection
        .accept(&Acceptance { client_id: Some("0123"), ..Acceptance::default() }, NonZeroU16::MIN);
    let accepted = bench.sent();
    assert!(accepted.windows(7).any(|part| part == [0x12, 0, 4, b'0', b'1', b'2', b'3']), "{accepted:?}");

    assert!(Bench::new().login(&connect(4, 0x02, &[], &[""])).client_id.is_empty());
    let mut bench = Bench::new();
    bench.events(&connect(4, 0, &[], &[""])).unwrap_err();
    assert_eq!(bench.sent(), [0x20, 2, 0, 2], "identifier rejected");
}

#[test]
fn an_invalid_first_packet_closes_the_connection_with_a_connack_where_one_applies() {
    for (bytes, response) in [
        (connect(6, 0x02, &[0], &["plug"]), &[0x20, 2, 0, 1][..]),
        // An authentication method.
        (connect(5, 0x02, &[4, 0x15, 0, 1, b'x'], &["plug"]), &[0x20, 3, 0, 0x8c, 0]),
        (b"GET / HTTP/1.1\r\nHost: h\r\n\r\n".to_vec(), &[]),
        (vec![0x16, 3, 1, 0, 1, 0], &[]),
        (publish(0, "t", &[], b"1"), &[]),
        (publish(0, "t", &[], &[0; 2 * PACKET_BYTES_MAX]), &[]),
        (vec![0x10, 0xff, 0xff, 0xff, 0xff, 0x7f], &[]),
        (packet(0x10, &[&text("MQTT")]), &[]),
        (packet(0x10, &[&text("HTTP"), &[4, 2, 0, 60], &text("plug")]), &[]),
    ] {
        let mut bench = Bench::new();
        let result = bench.events(&bytes);
        // An HTTP request looks like a long, incomplete packet, and runs into the timeout.
        let is_incomplete = matches!(&result, Ok(events) if events.is_empty());
        assert!(result.is_err() || is_incomplete && bytes.starts_with(b"GET"), "{bytes:?}: {result:?}");
        assert_eq!(bench.sent(), response, "{bytes:?}");
    }
    for hello in [THREE(), FIVE()] {
        let mut bench = Bench::with(&hello);
        assert_eq!(bench.events(&hello).unwrap_err().to_string(), "received a second CONNECT");
    }
}

#[test]
fn a_rejected_message_is_acknowledged_and_version_5_gets_the_reason_in_one_line() {
    let refusal = MessageRefusal::new(RefusalCause::Right, "no right\r\nto write there");
    let mut three = Bench::with(&THREE());
    assert_eq!(three.publish(&publish(2, "t", &[0, 7], b"1"), Some(&refusal)).1, [0x40, 2, 0, 7]);
    assert_eq!(
        three.publish(&publish(2, "t", &[0, 8], b"1"), None).1,
        [0x40, 2, 0, 8],
        "the connection stays open"
    );

    let message = packet(0x32, &[&text("t"), &[0, 7], &[0], b"1"]);
    let response = Bench::with(&FIVE()).publish(&message, Some(&refusal)).1;
    assert_eq!(response[..5], [0x40, response.len() as u8 - 2, 0, 7, 0x87]);
    assert!(response.ends_with(b"no right  to write there"), "{}", response.escape_ascii());
    // A client with a small maximum packet size gets no reason string.
    let mut bench = Bench::with(&connect(5, 0x02, &[5, 0x27, 0, 0, 0, 20], &["plug"]));
    assert_eq!(bench.publish(&message, Some(&refusal)).1, [0x40, 4, 0, 7, 0x87, 0]);
}

#[test]
fn a_message_that_is_too_large_is_skipped_however_it_is_fragmented() {
    let large = publish(2, "bridge/devices", &[0, 7], &vec![b'x'; 3 * PACKET_BYTES_MAX]);
    let bytes = [large, publish(2, "t", &[0, 8], b"1")].concat();
    for piece in [1, 7, 100, bytes.len()] {
        let mut bench = Bench::with(&THREE());
        let mut events = Vec::new();
        for bytes in bytes.chunks(piece) {
            events.extend(bench.events(bytes).unwrap());
            assert!(bench.connection.unread() <= PACKET_BYTES_MAX);
        }
        let [Event::TooLarge { topic, receipt }, Event::Publish(message, _)] = events.as_slice() else {
            panic!("{events:?}");
        };
        assert_eq!((topic.as_str(), message.topic.as_str()), ("bridge/devices", "t"));
        bench.connection.acknowledge(*receipt, None);
        assert_eq!(bench.sent(), [0x40, 2, 0, 7]);
    }
}

#[test]
fn a_reused_packet_id_is_a_new_message() {
    // MicroPython counts from 1 again after each restart.
    let mut bench = Bench::with(&connect(4, 0, &[], &["plug"]));
    for value in [b"1", b"2"] {
        assert_eq!(bench.publish(&publish(2, "t", &[0, 1], value), None).1, [0x40, 2, 0, 1]);
    }
}

#[test]
fn a_topic_alias_resolves_once_it_is_set() {
    let message = |topic: &str, alias: u8| packet(0x30, &[&text(topic), &[3, 0x23, 0, alias], b"1"]);
    let mut bench = Bench::with(&FIVE());
    assert_eq!(bench.publish(&message("tele/plug", 32), None).0, "tele/plug");
    assert_eq!(bench.publish(&message("", 32), None).0, "tele/plug");
    assert_eq!(bench.publish(&message("other", 32), None).0, "other");
    assert_eq!(bench.publish(&message("", 32), None).0, "other");
    for bytes in [message("", 1), message("t", 33), message("", 33)] {
        let mut bench = Bench::with(&FIVE());
        bench.events(&bytes).unwrap_err();
        assert_eq!(bench.sent()[..1], [0xe0], "DISCONNECT");
    }
    // Without an alias, the topic is empty and is rejected like any other invalid topic.
    let empty = packet(0x30, &[&text(""), &[0], b"1"]);
    assert_eq!(bench.publish(&empty, None).0, "");
}

#[test]
fn a_client_may_be_idle_for_one_and_a_half_times_its_keep_alive() {
    let mut bench = Bench::with(&THREE());
    let seconds = |bench: &Bench| bench.connection.lost_at().map(|at| (at - bench.now).as_secs());
    assert_eq!(seconds(&bench), Some(90));
    bench.now += Duration::from_secs(89);
    bench.events(&publish(0, "t", &[], b"1")).unwrap();
    assert_eq!(seconds(&bench), Some(90), "any packet counts");
    bench.events(&[0x30]).unwrap();
    assert_eq!(seconds(&bench), Some(30), "a packet must end in time");
    bench.now += Duration::from_secs(20);
    bench.connection.resume(bench.now);
    assert_eq!(seconds(&bench), Some(30), "nothing was read meanwhile");

    let forever = packet(0x10, &[&text("MQTT"), &[4, 2, 0, 0], &text("plug")]);
    assert_eq!(Bench::with(&forever).connection.lost_at(), None);
}

#[test]
fn each_filter_of_a_subscription_gets_its_own_result() {
    let filters = [&text("#")[..], &[1], &text("$SYS/#"), &[0]].concat();
    let mut bench = Bench::with(&THREE());
    let responses =
        [SubscriptionAnswer::Refused(RefusalCause::Quota), SubscriptionAnswer::Granted(QoS::AtMostOnce)];
    match &bench.events(&packet(0x82, &[&[0, 9], &filters])).unwrap()[..] {
        [Event::Subscribe { id, subscriptions }] => {
            let asked: Vec<_> = subscriptions.iter().map(|one| (one.filter.as_str(), one.qos)).collect();
            assert_eq!(asked, [("#", QoS::AtLeastOnce), ("$SYS/#", QoS::AtMostOnce)]);
            assert!(subscriptions.iter().all(|one| !one.leaves_out_own && !one.keeps_retain_flag));
            bench.connection.answer_subscribe(*id, &responses, "too many");
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(bench.sent(), [0x90, 4, 0, 9, 0x80, 0]);
    match &bench.events(&packet(0xa2, &[&[0, 10], &text("#")])).unwrap()[..] {
        [Event::Unsubscribe { id, filters }] => {
            assert_eq!(filters, &["#"]);
            bench.connection.answer_unsubscribe(*id, &[true]);
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(bench.sent(), [0xb0, 2, 0, 10]);

    // QoS 2 with No Local, Retain As Published, and retained messages only for a new subscription.
    let mut bench = Bench::with(&FIVE());
    let events = bench.events(&packet(0x82, &[&[0, 9], &[2, 0x0b, 7], &text("#"), &[0x1e]])).unwrap();
    let [Event::Subscribe { id, subscriptions }] = &events[..] else { panic!("{events:?}") };
    let expected = Subscription {
        filter: "#".to_owned(),
        qos: QoS::ExactlyOnce,
        leaves_out_own: true,
        keeps_retain_flag: true,
        retained: RetainedWanted::IfNew,
        identifier: NonZeroU32::new(7),
    };
    assert_eq!(subscriptions[..], [expected]);
    bench.connection.answer_subscribe(*id, &responses, "too many");
    let response = bench.sent();
    assert!(response.ends_with(&[b'y', 0x97, 0]), "{}", response.escape_ascii());
    bench.connection.answer_unsubscribe(NonZeroU16::MIN, &[true, false]);
    assert_eq!(bench.sent(), [0xb0, 5, 0, 1, 0, 0, 0x11]);
    // A Mosquitto bridge would otherwise send every message back in an endless loop.
    let events =
        Bench::with(&connect(0x84, 0x02, &[], &["bridge"])).events(&packet(0x82, &[&[0, 9], &filters]));
    let Ok([Event::Subscribe { subscriptions, .. }]) = events.as_deref() else { panic!("{events:?}") };
    assert!(subscriptions.iter().all(|one| one.leaves_out_own && one.keeps_retain_flag));
}

fn delivery(topic: &str, qos: QoS) -> Delivery<'_> {
    Delivery {
        topic,
        payload: b"21.5"[..].into(),
        media_type: None,
        qos,
        is_retained: false,
        is_again: false,
        subscription: None,
    }
}

#[test]
fn a_message_reaches_a_subscriber_with_each_qos() {
    let mut bench = Bench::with(&THREE());
    assert!(bench.connection.deliver(&delivery("t", QoS::AtMostOnce)));
    assert_eq!(bench.sent(), publish(0, "t", &[], b"21.5"));
    assert!(bench.connection.deliver(&delivery("t", QoS::AtLeastOnce)));
    assert_eq!(bench.sent(), publish(2, "t", &[0, 2], b"21.5"));
    assert_eq!((bench.connection.delivered(), bench.connection.settled()), (1, 0));
    assert!(bench.events(&[0x40, 2, 0, 2]).unwrap().is_empty());
    assert_eq!(bench.connection.settled(), 1);
    let again = Delivery { is_again: true, is_retained: true, ..delivery("t", QoS::ExactlyOnce) };
    assert!(bench.connection.deliver(&again));
    assert_eq!(bench.sent(), publish(0x0d, "t", &[0, 3], b"21.5"));
    assert!(bench.events(&[0x50, 2, 0, 3]).unwrap().is_empty());
    assert_eq!(bench.sent(), [0x62, 2, 0, 3]);
    assert_eq!(bench.connection.settled(), 1, "its last packet is missing");
    assert!(bench.events(&[0x70, 2, 0, 3]).unwrap().is_empty());
    assert_eq!(bench.connection.settled(), 2);

    let mut bench = Bench::with(&FIVE());
    let numbered = Delivery {
        subscription: NonZeroU32::new(7),
        media_type: Some("a/b"),
        ..delivery("t", QoS::AtMostOnce)
    };
    assert!(bench.connection.deliver(&numbered));
    let properties = [8, 0x03, 0, 3, b'a', b'/', b'b', 0x0b, 7];
    assert_eq!(bench.sent(), packet(0x30, &[&text("t"), &properties, b"21.5"]));
}

#[test]
fn deliveries_respect_receive_maximum_and_maximum_packet_size() {
    // Receive Maximum 2, Maximum Packet Size 30.
    let hello = connect(5, 0x02, &[8, 0x21, 0, 2, 0x27, 0, 0, 0, 30], &["plug"]);
    let mut bench = Bench::with(&hello);
    let long = Delivery { payload: vec![b'x'; 30].into(), ..delivery("t", QoS::AtLeastOnce) };
    assert!(!bench.connection.deliver(&long));
    assert!(bench.sent().is_empty());
    for _ in 0..2 {
        assert!(bench.connection.may_deliver(QoS::ExactlyOnce));
        assert!(bench.connection.deliver(&delivery("t", QoS::AtLeastOnce)));
    }
    assert!(!bench.connection.may_deliver(QoS::AtLeastOnce) && bench.connection.may_deliver(QoS::AtMostOnce));
    assert_eq!(bench.connection.give_up(), None);
    // The client has acknowledged only the second message, and will never acknowledge the first.
    assert!(bench.events(&[0x40, 2, 0, 4]).unwrap().is_empty());
    assert!(bench.connection.deliver(&delivery("u", QoS::AtLeastOnce)));
    assert_eq!(bench.connection.give_up().as_deref(), Some("t"));
    assert!(bench.connection.may_deliver(QoS::AtLeastOnce));
}

#[test]
fn version_5_gets_the_reason_for_a_disconnect() {
    for (closing, code) in
        [(Closing::Stop, 0x8b), (Closing::Replaced, 0x8e), (Closing::Silence, 0x8d), (Closing::Revoked, 0x87)]
    {
        let mut bench = Bench::with(&FIVE());
        bench.connection.close(closing);
        let sent = bench.sent();
        assert_eq!((sent[0], sent[2]), (0xe0, code));
        let mut bench = Bench::with(&THREE());
        bench.connection.close(closing);
        assert!(bench.sent().is_empty());
    }
}

#[test]
fn the_will_delay_is_capped_by_the_session_expiry() {
    let properties = |expiry: u8| [5, 0x11, 0, 0, 0, expiry];
    let will = [&[5, 0x18, 0, 0, 0, 30][..], &text("state"), &text("offline")].concat();
    for (expiry, delay) in [(0, 0), (10, 10), (60, 30)] {
        let bytes =
            packet(0x10, &[&text("MQTT"), &[5, 0x26, 0, 60], &properties(expiry), &text("plug"), &will]);
        let login = Bench::new().login(&bytes);
        let will = login.will.unwrap();
        assert_eq!(will.delay, Duration::from_secs(delay));
        assert_eq!((will.message.topic.as_str(), &will.message.payload[..]), ("state", &b"offline"[..]));
        assert!(will.message.is_retained);
    }
    // A will with QoS 2, which Home Assistant allows.
    let login = Bench::new().login(&connect(4, 0x16, &[], &["plug", "state", "offline"]));
    assert_eq!(login.will.unwrap().delay, Duration::ZERO);
}

#[test]
fn no_corrupt_packet_causes_a_panic() {
    let will = [&[0][..], &text("state"), &text("offline")].concat();
    let three = [
        publish(0, "t", &[], b"21.5"),
        publish(3, "tele/plug", &[0, 7], b"{}"),
        publish(4, "t", &[0, 8], b""),
        vec![0x62, 2, 0, 8],
        packet(0x82, &[&[0, 9], &text("#"), &[1]]),
        packet(0xa2, &[&[0, 10], &text("#")]),
        vec![0xc0, 0],
        vec![0xe0, 0],
        vec![0x40, 2, 0, 1],
    ];
    let five = [
        packet(0x32, &[&text("t"), &[0, 7], &[8, 0x01, 1, 0x23, 0, 1, 0x03, 0, 0], b"1"]),
        packet(0x30, &[&text(""), &[3, 0x23, 0, 1], b"1"]),
        packet(0x82, &[&[0, 9], &[2, 0x0b, 1], &text("#"), &[0x2d]]),
        packet(0xa2, &[&[0, 10], &[0], &text("#")]),
        packet(0xe0, &[&[4, 5, 0x11, 0, 0, 0, 1]]),
        packet(0xf0, &[&[0x18, 4, 0x15, 0, 1, b'x']]),
        packet(0x62, &[&[0, 8, 0x92, 0]]),
    ];
    let connects = [
        THREE(),
        FIVE(),
        connect(3, 0xce, &[], &["plug", "state", "offline", "user", "secret"]),
        packet(0x10, &[&text("MQTT"), &[5, 0x26, 0, 60], &[5, 0x27, 0, 0, 0, 1], &text("plug"), &will]),
    ];
    let logged_in = |hello: fn() -> Vec<u8>| move || Bench::with(&hello());
    let mut tried = 0;
    let mut try_all = |bench: &dyn Fn() -> Bench, sound: &[u8]| {
        for position in 0..sound.len() {
            for byte in 0..=u8::MAX {
                let mut broken = sound.to_vec();
                broken[position] = byte;
                let mut bench = bench();
                // Trailing bytes may complete a packet whose length grew.
                let events = bench.events(&[&broken[..], &[0; 300]].concat()).unwrap_or_default();
                for event in &events {
                    match event {
                        Event::Login(_) => bench.accept(),
                        Event::Publish(_, receipt) | Event::TooLarge { receipt, .. } => {
                            let refusal = MessageRefusal::new(RefusalCause::Other, "x".repeat(100_000));
                            bench.connection.acknowledge(*receipt, Some(&refusal));
                        }
                        Event::Subscribe { id, subscriptions } => {
                            let refused = SubscriptionAnswer::Refused(RefusalCause::Other);
                            bench.connection.answer_subscribe(*id, &vec![refused; subscriptions.len()], "no");
                        }
                        Event::Unsubscribe { id, filters } => {
                            bench.connection.answer_unsubscribe(*id, &vec![true; filters.len()]);
                        }
                        Event::End(..) => {}
                    }
                }
                assert!(bench.sent().len() < 4_096);
                tried += 1;
            }
        }
    };
    three.iter().for_each(|sound| try_all(&logged_in(THREE), sound));
    five.iter().for_each(|sound| try_all(&logged_in(FIVE), sound));
    connects.iter().for_each(|sound| try_all(&Bench::new, sound));
    assert!(tried > 50_000, "{tried}");
}

#[tokio::test]
async fn a_client_is_authenticated_by_password_token_or_user_name() {
    let secret = |text: &str| Secret(text.to_owned());
    let credentials = vec![
        Credential::Basic { user: "http://a".to_owned(), password: secret("p"), entity: "home".to_owned() },
        Credential::Bearer { token: secret("t0ken"), entity: "meter".to_owned() },
    ];
    let credentials = Credentials::new(scl(), credentials).unwrap();
    let peer = |secure| Peer {
        address: ([127, 0, 0, 1], 1).into(),
        certificates: Vec::new(),
        secure,
        session: None,
    };
    let login = |user: &str, password: &str| {
        let flags =
            0x02 | if user.is_empty() { 0 } else { 0x80 } | if password.is_empty() { 0 } else { 0x40 };
        let fields: Vec<&str> =
            ["plug", user, password].into_iter().filter(|field| !field.is_empty()).collect();
        Bench::new().login(&connect(5, flags, &[0], &fields))
    };
    let entity =
        |id: &str| Ok(Client { entity: Entity(format!("{}/applications/{id}", scl().base)), token: None });
    for (user, password, expected) in [
        ("http://a", "p", Some("home")),
        ("anybody", "t0ken", Some("meter")),
        ("", "t0ken", Some("meter")),
        // As ThingsBoard's devices do.
        ("t0ken", "", Some("meter")),
        ("http://a", "wrong", None),
        ("http://a", "", None),
        ("", "", None),
    ] {
        let client = log_in(&credentials, &peer(true), &login(user, password), None).await;
        match expected {
            Some(id) => assert_eq!(client, entity(id), "{user}"),
            None => assert!(matches!(client, Err(Some(LoginRefusal::Credentials(_)))), "{user}: {client:?}"),
        }
    }
    let in_plain = log_in(&credentials, &peer(false), &login("http://a", "p"), None).await;
    assert!(matches!(in_plain, Err(Some(LoginRefusal::NotAuthorized(_)))), "{in_plain:?}");

    let open = OpenMode { scl: scl() };
    let operator = log_in(&open, &peer(false), &login("DVES_USER", "x"), Some(&scl())).await;
    assert_eq!(operator, Ok(Client { entity: Entity(scl().base), token: None }));
}

#[test]
fn a_value_keeps_its_bytes_and_gets_a_media_type() {
    let container = Path::parse("containers/c").unwrap();
    for (octets, media_type, expected, form) in [
        (&b"21.5"[..], None, "text/plain", ContentForm::Text),
        (b" {\"a\":1}\n", None, "application/json", ContentForm::Text),
        (b"[1]", None, "application/json", ContentForm::Text),
        (b"{", None, "text/plain", ContentForm::Text),
        (&[0xff, 0], None, "application/octet-stream", ContentForm::Binary),
        (b"a;b", Some("text/csv"), "text/csv", ContentForm::Text),
    ] {
        let message = Message {
            topic: "c".to_owned(),
            payload: octets.to_vec().into(),
            media_type: media_type.map(str::to_owned),
            is_retained: false,
        };
        let request = value::store(&container, &message, Entity("a".to_owned()));
        assert_eq!(request.target.to_string(), "/containers/c/contentInstances");
        let Body::Representation(instance) = request.body else { panic!("no instance") };
        let Some(Value::Content(content)) = instance.get("content") else { panic!("no content") };
        // Resent readings with their own timestamps are deduplicated.
        assert!(matches!(
            request.readings,
            Some(ReadingsRequest::Store { once: true, is_retained: false, .. })
        ));
        assert_eq!((content.content_type.as_deref(), content.form), (Some(expected), form));
        assert_eq!(content.bytes, octets);
    }
}

#[test]
fn decoding_does_not_depend_on_fragmentation() {
    let packets = [
        publish(0x02, "home/power", &[0, 1], b"21.5"),
        publish(0x04, "home/power", &[0, 2], b"21.6"),
        packet(0x62, &[&[0, 2]]),
        publish(0x00, "home/log", &[], &[b'x'; 2_000]),
        packet(0x82, &[&[0, 3], &text("home/#"), &[1], &text("tele/+/STATE"), &[2]]),
        packet(0xA2, &[&[0, 4], &text("home/#")]),
        packet(0xC0, &[]),
        packet(0xE0, &[]),
    ];
    for count in 1..=packets.len() {
        for length in [1, 2, 7, 64, 255] {
            // The first byte selects version 3.1.1.
            pieces::check(&[&[1, length], packets[..count].concat().as_slice()].concat());
        }
    }
    // The bytes after an empty packet are not part of it.
    pieces::check(b"\x00\x01\x10\x00\x00\x04MQTT\x04\x02\x00\x3c");
    pieces::check(b"i\t~\x00\x00\x04MQTT\x04TT\xABi\t");
}
