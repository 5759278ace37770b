//! The released MQTT interface. The packets themselves are tested in `banyan-mqtt`.

use banyan_binding::{
    identity::{OpenMode, Peer},
    mqtt::{
        Acceptance, Closing, Connection, Delivery, End, Event, Fault, Limits, Login, Message, MessageRefusal,
        QoS, log_in, value,
    },
};
use banyan_model::{
    Body, Entity, Path, Scl, StatusCode, Timestamp, Value, readings::ReadingsRequest, value::ContentForm,
};
use banyan_testkit::mqtt::{packet, text};
use std::{
    num::{NonZeroU16, NonZeroU32},
    time::{Duration, Instant},
};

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
    assert!(bench.events(&[0x40, 2, 0, 3]).unwrap().is_empty());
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
fn a_topic_that_is_not_an_mqtt_string_is_not_sent() {
    let mut bench = Bench::with(&THREE());
    assert!(!bench.connection.deliver(&delivery("a\nb", QoS::AtLeastOnce)));
    assert_eq!((bench.sent(), bench.connection.delivered()), (Vec::new(), 0));
}

#[test]
fn an_oversized_packet_and_a_binary_password_are_faults() {
    Bench::with(&THREE()).events(&publish(0, "t", &[], &[0; PACKET_BYTES_MAX])).unwrap_err();
    let hello =
        packet(0x10, &[&text("MQTT"), &[4, 0xc2, 0, 60], &text("plug"), &text("user"), &[0, 1, 0xff]]);
    assert_eq!(Bench::new().events(&hello).unwrap_err().to_string(), "the password is not valid UTF-8");
}

#[tokio::test]
async fn a_login_is_authenticated() {
    let scl = Scl {
        id: "nscl".to_owned(),
        base: "/m2m".to_owned(),
        authorities: Vec::new(),
        founded_at: Timestamp(0),
    };
    let peer =
        Peer { address: ([127, 0, 0, 1], 1).into(), certificates: Vec::new(), secure: true, session: None };
    let login = Bench::new().login(&connect(4, 0xc2, &[], &["plug", "home", "secret"]));
    let client = log_in(&OpenMode { scl }, &peer, &login, None).await.unwrap();
    assert_eq!(client.entity, Entity("/m2m/applications/home".to_owned()));
}

#[test]
fn a_value_keeps_its_bytes_and_gets_a_media_type() {
    let container = Path::parse("containers/c").unwrap();
    for (bytes, media_type, expected, form) in [
        (&b"21.5"[..], None, "text/plain", ContentForm::Text),
        (b" {\"a\":1}\n", None, "application/json", ContentForm::Text),
        (b"[1]", None, "application/json", ContentForm::Text),
        (b"{", None, "text/plain", ContentForm::Text),
        (&[0xff, 0], None, "application/octet-stream", ContentForm::Binary),
        (b"a;b", Some("text/csv"), "text/csv", ContentForm::Text),
    ] {
        let message = Message {
            topic: "c".to_owned(),
            payload: bytes.to_vec().into(),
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
        assert_eq!(content.bytes, bytes);
    }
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
