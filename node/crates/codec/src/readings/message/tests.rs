use super::*;
use crate::readings::{
    Samples, Value,
    import::{OptionSyntax, options::message_options},
    stored, stored_names,
};

/// 2026-02-01T00:00:00Z.
const NOW: Timestamp = Timestamp(1_769_904_000_000);
const JSON: &str = "application/json";

fn line(reading: &crate::readings::Reading) -> String {
    let time = if reading.time == NOW { "now".to_owned() } else { reading.time.to_string() };
    let value = match &reading.value {
        Value::Number(number) => number.as_str().to_owned(),
        Value::Text(text) => text.to_string(),
        Value::Bool(value) => value.to_string(),
    };
    format!("{time} {}={value}", reading.name.as_deref().unwrap_or_default())
}

/// Returns the readings that a query finds in the stored message.
fn read(options: &str, media_type: &str, message: &str) -> Result<Vec<String>, String> {
    let options = message_options(options).unwrap();
    let bytes = message.as_bytes();
    let ReadMessage { batch, names, .. } =
        import_message(Some(media_type), bytes, &options, NOW).map_err(|refusal| refusal.info)?;
    let readings_type = Some(batch.media_type.as_str());
    assert!(batch.media_type.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()));
    assert_eq!(names, stored_names(readings_type, bytes, NOW, batch.span));
    let readings = stored(readings_type, bytes, NOW, batch.span);
    assert_eq!(readings.len(), batch.count);
    if let Some(samples) = Samples::stored(readings_type, bytes, batch.span) {
        assert_eq!(samples.readings(), readings);
    }
    Ok(readings.iter().map(line).collect())
}

#[test]
fn messages_give_the_readings_of_their_layout_and_options() {
    const TEN: &str = "2026-01-05T10:00:00Z";
    let telegraf = r#"{"name":"cpu","tags":{"host":"a"},"fields":{"idle":5},"timestamp":1767607200}"#;
    let cases: [(&str, &str, &str, &[&str]); 15] = [
        ("", JSON, r#"{"meter":"m1","data":[{"time":"@","kWh":1}]}"#, &["@ kWh=1"]),
        ("zone=Europe/Berlin", JSON, r#"[{"date":"2026-01-05 11:00","kWh":1}]"#, &["@ kWh=1"]),
        ("", "text/plain", "power,meter=m;1% kW=1.5 1767607200000000000", &["@ power.kW{meter=m;1%}=1.5"]),
        ("zone=UTC", "text/plain", "date;Zähler\n05.01.2026 10:00;1,5\n", &["@ Zähler=1.5"]),
        ("interval-end=1h", "text/csv", "time,kWh\n2026-01-05T11:00:00Z,2\n", &["@ kWh=2"]),
        ("", JSON, "{\"time\":\"@\",\"a\":1}\n{\"time\":\"@\",\"b\":2}", &["@ a=1", "@ b=2"]),
        ("", JSON, telegraf, &["@ cpu.idle{host=a}=5"]),
        ("layout=flat", JSON, telegraf, &["@ name=cpu", "@ tags.host=a", "@ fields.idle=5"]),
        (
            "",
            JSON,
            r#"{"kWh":1234.5,"alarms":[{"time":"@","code":3}]}"#,
            &["now kWh=1234.5", "now alarms.0.time=@", "now alarms.0.code=3"],
        ),
        ("", JSON, r#"{"kWh":1,"last_reset":{"time":"@"}}"#, &["now kWh=1", "now last_reset.time=@"]),
        (
            "",
            JSON,
            r#"{"rssi":-9,"params":{"ts":1767607200,"sw":{"W":5}}}"#,
            &["@ params.sw.W=5", "now rssi=-9"],
        ),
        ("", JSON, r#"{"t":21.5,"v":3.3}"#, &["now t=21.5", "now v=3.3"]),
        ("time-column=none", JSON, r#"{"ts":400000000,"kWh":1}"#, &["now ts=400000000", "now kWh=1"]),
        ("time-column=timestamp&zone=+01:00", JSON, r#"{"timestamp":"202601051100","kWh":1}"#, &["@ kWh=1"]),
        (
            "time-column=meta.at&name-column=meta.id",
            JSON,
            r#"{"meta":{"at":"@","id":"W-17"},"m3":41.5}"#,
            &["@ W-17.m3=41.5"],
        ),
    ];
    for (options, media_type, message, expected) in cases {
        let expected: Vec<String> = expected.iter().map(|line| line.replace('@', TEN)).collect();
        assert_eq!(
            read(options, media_type, &message.replace('@', TEN)),
            Ok(expected),
            "{options} {message}"
        );
    }
}

#[test]
fn an_unreadable_message_has_a_reason_with_the_remedy() {
    for (message, remedy) in [
        (r#"{"timestamp":"202601051100","kWh":1}"#, "time-column=timestamp"),
        (r#"{"ts":400000000,"kWh":1}"#, "time-column=none"),
        (r#"{"timestamp":"260105110000W","kWh":1}"#, "invalid time"),
        (r#"[{"date":"2026-01-05 11:00","kWh":1},{"date":"2026-01-05 12:00","kWh":2}]"#, "zone="),
        (r#"{"kWh":}"#, "invalid JSON"),
    ] {
        let reason = read("", JSON, message).unwrap_err();
        assert!(reason.contains(remedy), "{message}: {reason}");
    }
    assert!(stored(Some(&unreadable_type(JSON)), br#"{"kWh":1}"#, NOW, None).is_empty());
    assert_eq!(content_type_of(&unreadable_type(JSON)), JSON);
}

#[test]
fn the_delay_of_a_message_does_not_change_its_layout() {
    let uplink = |at: i64| {
        format!(
            r#"{{"reported_at":{at},"decoded":{{"m3":41.5}},"hotspots":[{{"reported_at":{at},"rssi":-91}}]}}"#
        )
    };
    for delay in [0, 90_000, 86_400_000] {
        let readings = read("", JSON, &uplink(NOW.0 - delay)).unwrap();
        let time = if delay == 0 { "now".to_owned() } else { Timestamp(NOW.0 - delay).to_string() };
        assert!(readings.contains(&format!("{time} decoded.m3=41.5")), "{readings:?}");
    }
}

#[test]
fn stored_content_without_rules_keeps_its_readings() {
    let message = br#"{"kWh":1,"last_reset":{"time":"2026-01-05T10:00:00Z"}}"#;
    let arrival = Arrival { at: NOW, time: None, zone: None };
    let batch = read_with_options(Some(JSON), message, &Options::new(OptionSyntax::Query), arrival).unwrap();
    let readings = stored(Some(&batch.media_type), message, NOW, batch.span);
    assert_eq!(
        (batch.media_type.as_str(), line(&readings[0])),
        (JSON, "2026-01-05T10:00:00Z kWh=1".to_owned())
    );
}

#[test]
fn converted_readings_cannot_be_much_larger_than_their_message() {
    let fields: Vec<String> = (0..200).map(|index| format!("f{index}=1")).collect();
    let message = format!("m,tag={} {} 1767607200000000000", "ä".repeat(110), fields.join(","));
    assert!(read("", "text/plain", &message).unwrap_err().contains("too many for one message"));
}
