use super::*;
use banyan_codec::readings::stored;
use banyan_model::Timestamp;

/// 2026-01-05T10:00:00Z.
const TIME: Timestamp = Timestamp(1_767_607_200_000);
const SPAN: Option<MeasuredSpan> = Some(MeasuredSpan { first: TIME, last: TIME });

/// The timestamp field of a Sparkplug B payload, with [`TIME`].
const TIMESTAMP: &[u8] = b"\x08\x80\xd2\xe5\xec\xb8\x33";

const NBIRTH: &str = "spBv1.0/plant/NBIRTH/line";
const NDATA: &str = "spBv1.0/plant/NDATA/line";

/// Returns a birth message that defines an Int8 with the alias 1.
fn birth(name: &str) -> Vec<u8> {
    let length = u8::try_from(name.len()).unwrap();
    [TIMESTAMP, &[0x12, length + 8, 0x0a, length], name.as_bytes(), b"\x10\x01\x20\x01\x50\x00"].concat()
}

/// Returns a data message with a value for the alias 1, without a datatype.
fn data() -> Vec<u8> {
    [TIMESTAMP, b"\x12\x04\x10\x01\x50\x05"].concat()
}

fn classify(content_type: Option<&str>, payload: impl AsRef<[u8]>) -> Classification {
    Classifier::default().classify("hall", content_type, &Bytes::copy_from_slice(payload.as_ref()), true)
}

fn publish(classifier: &mut Classifier, topic: &str, payload: &[u8], has_readings: bool) -> Classification {
    classifier.classify(topic, None, &Bytes::copy_from_slice(payload), has_readings)
}

/// Publishes a message and returns the names of the readings that a query finds in its instance.
fn names(classifier: &mut Classifier, topic: &str, payload: &[u8]) -> Vec<String> {
    let Classification { content_type, readings_type, span, .. } = publish(classifier, topic, payload, true);
    let readings = stored(Some(&readings_type.unwrap_or(content_type)), payload, TIME, span);
    readings.iter().map(|reading| reading.name.as_deref().unwrap_or_default().to_owned()).collect()
}

#[test]
fn the_content_type_is_the_publishers_if_the_tree_accepts_it() {
    let longest = "a".repeat(CONTENT_TYPE_BYTES_MAX);
    let too_long = format!("{longest}a");
    for (declared, payload, expected) in [
        (None, &b"21.5"[..], "text/plain"),
        (None, b"{}", "application/json"),
        (None, b"\xff", "application/octet-stream"),
        (Some("image/png"), b"{}", "image/png"),
        (Some(&*longest), b"{}", &*longest),
        (Some(&*too_long), b"{}", "application/json"),
        (Some(" "), b"21.5", "text/plain"),
        (Some("a\n"), b"21.5", "text/plain"),
        (Some("a\u{ffff}"), b"21.5", "text/plain"),
    ] {
        let expected = Classification {
            content_type: expected.to_owned(),
            readings_type: None,
            span: None,
            has_too_many_readings: false,
        };
        assert_eq!(classify(declared, payload), expected);
    }
}

#[test]
fn every_kind_of_timestamp_gives_a_span() {
    for name in ["time", "TS", "timeStamp", "datetime", "received_at", "t", "bt", r"t\u0073"] {
        assert_eq!(classify(None, format!(r#"{{"v":1,"{name}":1767607200}}"#)).span, SPAN, "{name}");
    }
    for (content_type, payload, expected) in [
        (None, &br#"{"a":"\"","b":{"ts":1767607200,"c":1}}"#[..], SPAN),
        (Some("text/csv"), b"time,a\n1767607200,1\n", SPAN),
        (Some("application/senml+json"), br#"[{"t":1767607200,"v":1}]"#, SPAN),
        (Some(sparkplug::MEDIA_TYPE), &birth("tilt"), SPAN),
        (None, br#"{"uptime":1767607200}"#, None),
        (None, br#"{"time":"yesterday","a":1}"#, None),
    ] {
        assert_eq!(classify(content_type, payload).span, expected, "{}", payload.escape_ascii());
    }
}

#[test]
fn a_payload_with_too_many_readings_has_none() {
    for reading in ["1", r#"{"ts":1767607200,"v":1}"#] {
        let list = |count| format!("[{}]", vec![reading; count].join(","));
        let largest = classify(None, list(READINGS_MAX));
        assert_eq!((largest.readings_type, largest.has_too_many_readings), (None, false));
        let too_many = list(READINGS_MAX + 1);
        let without_readings = Classification::untimed("application/json", "");
        assert_eq!(publish(&mut Classifier::default(), "hall", too_many.as_bytes(), false), without_readings);
        assert_eq!(
            classify(None, too_many),
            Classification { has_too_many_readings: true, ..without_readings }
        );
    }
}

#[test]
fn empty_payloads_deaths_and_commands_have_no_readings() {
    for (topic, payload) in [
        ("hall", Vec::new()),
        (NDATA, Vec::new()),
        ("spBv1.0/plant/NDEATH/line", birth("tilt")),
        ("spBv1.0/plant/NCMD/line", birth("tilt")),
        ("spBv1.0/plant/DDEATH/line/pump", birth("tilt")),
        ("spBv1.0/plant/DCMD/line/pump", birth("tilt")),
    ] {
        let classification = publish(&mut Classifier::default(), topic, &payload, true);
        assert_eq!(
            (classification.readings_type.as_deref(), classification.span),
            (Some(""), None),
            "{topic}"
        );
    }
}

#[test]
fn data_messages_use_the_latest_birth_message_of_their_node_or_device() {
    for prefix in ["", "factory/", "$apps/factory/", "$apps/"] {
        let classifier = &mut Classifier::default();
        let mut names = |topic, payload: Vec<u8>| names(classifier, &format!("{prefix}{topic}"), &payload);
        assert_eq!(names(NBIRTH, birth("tilt")), ["tilt"]);
        assert_eq!(names("spBv1.0/plant/DBIRTH/line/pump", birth("flow")), ["flow"]);
        assert_eq!(names(NDATA, data()), ["tilt"]);
        assert_eq!(names("spBv1.0/plant/DDATA/line/pump", data()), ["flow"]);
        assert_eq!(names("spBv1.0/plant/DDATA/line/fan", data()), [""; 0]);
        names(NBIRTH, birth("level"));
        assert_eq!(names(NDATA, data()), ["level"]);
        names(NBIRTH, b"invalid".to_vec());
        assert_eq!(names(NDATA, data()), [""; 0]);
    }
}

#[test]
fn the_readings_type_is_omitted_if_it_equals_the_content_type() {
    let mut classifier = Classifier::default();
    let content_type = sparkplug::MEDIA_TYPE.to_owned();
    let expected =
        Classification { content_type, readings_type: None, span: SPAN, has_too_many_readings: false };
    assert_eq!(publish(&mut classifier, NBIRTH, &birth("tilt"), true), expected);
    let readings_type = Some("application/x-sparkplug-b; metrics=AwEABHRpbHQA".to_owned());
    let expected = Classification {
        content_type: "application/protobuf".to_owned(),
        readings_type,
        span: SPAN,
        has_too_many_readings: false,
    };
    assert_eq!(classifier.classify(NDATA, Some("application/protobuf"), &data().into(), true), expected);
}

#[test]
fn other_payloads_below_the_sparkplug_namespace_are_ordinary() {
    for topic in ["spBv1.0/STATE/host", NDATA, NBIRTH] {
        let state = br#"{"online":true,"timestamp":1767607200000}"#;
        assert_eq!(names(&mut Classifier::default(), topic, state), ["online"], "{topic}");
    }
}

#[test]
fn a_missing_birth_message_is_requested_once() {
    for (stored, expected) in [(Some(birth("tilt")), vec!["tilt"]), (None, vec![])] {
        let mut classifier = Classifier::default();
        assert_eq!(classifier.missing_birth(NBIRTH), None);
        assert_eq!(classifier.missing_birth(NDATA).as_deref(), Some(NBIRTH));
        classifier.learn_birth(NBIRTH, stored.as_deref());
        assert_eq!(classifier.missing_birth(NDATA), None);
        assert_eq!(names(&mut classifier, NDATA, &data()), expected);
        // This birth message is not parsed, but makes the previous one obsolete.
        publish(&mut classifier, NBIRTH, &birth("level"), false);
        assert_eq!(classifier.missing_birth(NDATA).as_deref(), Some(NBIRTH));
    }
}

#[test]
fn birth_messages_are_evicted_when_they_exceed_their_memory_limit() {
    let mut classifier = Classifier::default();
    let topic = |kind: &str, node: usize| format!("spBv1.0/plant/{kind}/{node:x<1000}");
    let capacity = births::BYTES_MAX / 1_000;
    for node in 0..capacity + 100 {
        classifier.learn_birth(&topic("NBIRTH", node), None);
        assert_eq!(classifier.missing_birth(&topic("NDATA", node)), None);
    }
    let known = (0..capacity + 100).filter(|node| classifier.missing_birth(&topic("NDATA", *node)).is_none());
    assert!((capacity / 2..capacity).contains(&known.count()));
}

#[test]
fn only_birth_messages_have_a_certificate() {
    for topic in [NBIRTH, "spBv1.0/plant/DBIRTH/line/pump", "spBv1.0/spBv1.0/plant/NBIRTH/line"] {
        assert_eq!(certificate_topic(topic), Some(format!("$sparkplug/certificates/{topic}")));
    }
    for topic in [
        NDATA,
        "",
        "spBv1.0/plant/NBIRTH",
        "spBv1.0/plant/NBIRTH/",
        "spBv1.0//NBIRTH/line",
        "spBv1.0/plant/NBIRTH/line/pump",
        "spBv1.0/plant/DBIRTH/line",
        "spBv1.0/STATE/NBIRTH/line",
        "a/b/spBv1.0/plant/NBIRTH/line",
        "$SYS/spBv1.0/plant/NBIRTH/line",
        "$sparkplug/certificates/spBv1.0/plant/NBIRTH/line",
    ] {
        assert_eq!(certificate_topic(topic), None, "{topic}");
    }
}

#[test]
fn a_metric_that_is_far_ahead_gets_the_arrival_time_and_the_others_keep_theirs() {
    // The boolean `x`, with a timestamp in the year 2109.
    let payload = [&birth("tilt")[..], b"\x12\x0c\x0a\x01x\x18\xff\xff\xff\xff\xff\x7f\x70\x01"].concat();
    let before = now();
    let Classification { readings_type, span, .. } =
        publish(&mut Classifier::default(), NBIRTH, &payload, true);
    let readings = stored(readings_type.as_deref(), &payload, now(), span);
    assert_eq!((readings[0].name.as_deref(), readings[0].time), (Some("tilt"), TIME));
    assert!((before..=now()).contains(&readings[1].time), "{readings:?}");
}

#[test]
fn a_row_that_is_far_ahead_gets_the_arrival_time_and_the_others_keep_theirs() {
    for (media_type, payload) in [
        ("text/csv", "time,value\n2026-01-05T10:00:00Z,1\n2090-01-05T10:00:00Z,2\n"),
        ("application/json", r#"[{"time": "2090-01-05T10:00:00Z", "x": 2}, {"time": 1767607200, "x": 1}]"#),
        (
            "application/senml+json",
            r#"[{"n": "x", "t": 1767607200, "v": 1}, {"n": "x", "t": 3767607200, "v": 2}]"#,
        ),
    ] {
        let before = now();
        let Classification { content_type, readings_type, span, .. } = classify(Some(media_type), payload);
        assert_eq!(content_type, media_type);
        let readings = stored(readings_type.as_deref(), payload.as_bytes(), now(), span);
        assert_eq!(readings[0].time, TIME, "{payload}");
        assert!((before..=now()).contains(&readings[1].time), "{readings:?}");
    }
}

#[test]
fn an_offset_that_is_far_ahead_does_not_move_the_other_readings() {
    let media_type = Some("application/senml+json");
    for dated in ["", r#"{"n": "x", "t": 1767607200, "v": 0},"#] {
        let payload =
            format!(r#"[{dated} {{"n": "x", "t": -60, "v": 1}}, {{"n": "x", "t": 900000, "v": 2}}]"#);
        let before = now();
        let Classification { readings_type, span, .. } = classify(media_type, &payload);
        let readings = stored(readings_type.as_deref(), payload.as_bytes(), now(), span);
        let [earlier @ .., near, far] = &readings[..] else { panic!("{readings:?}") };
        assert!((before..=now()).contains(&far.time), "{readings:?}");
        assert_eq!(far.time.0 - near.time.0, 60_000);
        assert!(earlier.iter().all(|reading| reading.time == TIME));
    }
}
