use super::*;
use crate::readings::{READINGS_MAX, Value, Zone, builder::AHEAD_MAX};

/// 2026-12-23T12:00:00Z.
const NOON: Timestamp = Timestamp(1_798_027_200_000);

fn arrival() -> Arrival {
    Arrival { at: NOON, time: None, zone: None }
}

/// Formats a reading as `12:00:00 name=value unit`. The date is included if it differs from the arrival date.
fn shown(reading: &Reading) -> String {
    let Reading { time, name, value, unit } = reading;
    let time = time.to_string().replace("2026-12-23T", "").replace('Z', "");
    let name = name.as_ref().map(|name| format!("{name}=")).unwrap_or_default();
    let unit = unit.as_ref().map(|unit| format!(" {unit}")).unwrap_or_default();
    match value {
        Value::Number(number) => format!("{time} {name}{number}{unit}"),
        Value::Text(text) => format!("{time} {name}{text:?}{unit}"),
        Value::Bool(value) => format!("{time} {name}{value}{unit}"),
    }
}

/// Parses content as on arrival, and again as from storage.
fn read(media_type: Option<&str>, bytes: &[u8], arrival: Arrival) -> Result<Vec<String>, String> {
    let batch = NewBatch::read(media_type, bytes, arrival).map_err(|refusal| refusal.info)?;
    let readings = stored(Some(&batch.media_type), bytes, arrival.at, batch.span);
    assert_eq!(readings.len(), batch.count);
    if let Some(span) = batch.span {
        assert_eq!(readings.first().map(|reading| reading.time), Some(span.first));
        assert_eq!(readings.last().map(|reading| reading.time), Some(span.last));
    }
    for name in readings.iter().take(20).map(|reading| &reading.name) {
        let with_name =
            |all: Vec<Reading>| all.into_iter().filter(|one| one.name == *name).collect::<Vec<_>>();
        let selection = selected(&batch, bytes, arrival.at, name.as_deref().unwrap_or_default());
        let all = stored_for_writer(Some(&batch.media_type), bytes, arrival.at, batch.span);
        assert_eq!(with_name(selection), with_name(all));
    }
    Ok(readings.iter().map(shown).collect())
}

fn selected(batch: &NewBatch, bytes: &[u8], creation_time: Timestamp, name: &str) -> Vec<Reading> {
    let content = banyan_model::Content {
        content_type: Some(batch.media_type.clone()),
        bytes: bytes.to_vec().into(),
        form: banyan_model::value::ContentForm::Text,
    };
    let instance =
        MeasuredInstance { id: String::new(), sequence: 1, creation_time, span: batch.span, content };
    stored_selection(&instance, &[name.to_owned()].into())
}

#[test]
fn a_selection_skips_other_names_unless_they_make_the_content_invalid() {
    let batch = NewBatch { media_type: "application/json".to_owned(), count: 0, span: None };
    let values =
        |json: &str| selected(&batch, json.as_bytes(), NOON, "c.d").iter().map(shown).collect::<Vec<_>>();
    assert_eq!(values(r#"{"a":1,"b":2,"c":{"d":3,"e":4}}"#), ["12:00:00 a=1", "12:00:00 c.d=3"]);
    let many: String = (0..READINGS_MAX).map(|index| format!(r#""x{index}":1,"#)).collect();
    for others in [r#""a":1,"b":1e999,"#.to_owned(), format!(r#""a":1,"{}":1,"#, "b".repeat(300)), many] {
        assert_eq!(values(&format!(r#"{{{others}"c.d":3}}"#)), [""; 0]);
    }
}

#[track_caller]
fn check(media_type: &str, content: &str, expected: &[&str]) {
    let media_type = Some(media_type).filter(|media_type| !media_type.is_empty());
    assert_eq!(read(media_type, content.as_bytes(), arrival()).unwrap(), expected, "{content}");
}

#[track_caller]
fn check_rejection(media_type: &str, content: &str, expected: &str) {
    let media_type = Some(media_type).filter(|media_type| !media_type.is_empty());
    let refusal = read(media_type, content.as_bytes(), arrival()).unwrap_err();
    assert!(refusal.starts_with(expected), "{content}: {refusal}");
}

#[test]
fn a_bare_value_is_a_reading() {
    check("", "21.50\n", &["12:00:00 21.50"]);
    check("text/plain; charset=utf-8", "21,5", &["12:00:00 21.5"]);
    check("application/x-www-form-urlencoded", "1,000", &["12:00:00 \"1,000\""]);
    check("", "ON", &["12:00:00 \"ON\""]);
    check("application/json", "true", &["12:00:00 true"]);
    check("", "[21.5, 21.6]", &["12:00:00 21.5", "12:00:00 21.6"]);
    for (media_type, content) in [
        ("", ""),
        ("", "nan"),
        ("", "two\nlines"),
        ("application/json", "null"),
        ("application/json", "{}"),
        ("application/xml", "<value>21.5</value>"),
        ("image/png", "21.5"),
    ] {
        check(media_type, content, &[]);
    }
}

#[test]
fn an_object_is_one_reading_or_one_reading_per_member() {
    check("", r#"{"v":5,"u":"kW"}"#, &["12:00:00 5 kW"]);
    check("", r#"{"value":"on","name":"pump","time":"2026-12-23T11:00:00Z"}"#, &["11:00:00 pump=\"on\""]);
    check(
        "",
        r#"{"temperature":21.50,"humidity":40}"#,
        &["12:00:00 temperature=21.50", "12:00:00 humidity=40"],
    );
    check("", r#"{"v":230,"i":5}"#, &["12:00:00 v=230", "12:00:00 i=5"]);
    check("", r#"{"v":{"x":1}}"#, &["12:00:00 v.x=1"]);
    // One broken sensor does not hide the others.
    check("", r#"{"Temperature":nan,"Humidity":40}"#, &["12:00:00 Humidity=40"]);
    check("application/json", r#"[{"n":"a","v":NaN},{"n":"b","v":1}]"#, &["12:00:00 b=1"]);
}

#[test]
fn values_and_times_are_extracted_from_real_device_messages() {
    // Tasmota, with the clock set to local time, and before it is set.
    check(
        "",
        r#"{"Time":"2026-12-23T17:00:00","ENERGY":{"Power":[420,1]},"TempUnit":"C"}"#,
        &["12:00:00 ENERGY.Power.0=420", "12:00:00 ENERGY.Power.1=1", "12:00:00 TempUnit=\"C\""],
    );
    check("", r#"{"Time":"1970-01-01T00:00:07","POWER":"ON"}"#, &["12:00:00 POWER=\"ON\""]);
    // Shelly.
    check(
        "",
        r#"{"method":"NotifyStatus","params":{"ts":1798023600.12,"switch:0":{"apower":50.1}}}"#,
        &["11:00:00.12 method=\"NotifyStatus\"", "11:00:00.12 params.switch:0.apower=50.1"],
    );
    // ChirpStack and The Things Stack, whose receivers report counters that are named like timestamps.
    check(
        "",
        r#"{"time":"2026-12-23T11:00:00.1+00:00","deviceInfo":{"deviceName":"tank"},"object":{"level":63.5}}"#,
        &["11:00:00.1 deviceInfo.deviceName=\"tank\"", "11:00:00.1 object.level=63.5"],
    );
    check(
        "",
        r#"{"received_at":"2026-12-23T11:00:00.123456789Z","uplink_message":{"decoded_payload":{"level":63.5}}}"#,
        &["11:00:00.123 uplink_message.decoded_payload.level=63.5"],
    );
    check(
        "",
        r#"{"rx":{"timestamp":2463457000},"level":63.5}"#,
        &["12:00:00 rx.timestamp=2463457000", "12:00:00 level=63.5"],
    );
    // ThingsBoard.
    check("", r#"{"ts":1798023600000,"values":{"level":63.5}}"#, &["11:00:00 level=63.5"]);
    check(
        "",
        r#"[{"ts":1798023600000,"values":{"level":1}},{"ts":1798022700000,"values":{"level":2}}]"#,
        &["10:45:00 level=2", "11:00:00 level=1"],
    );
    // Telegraf.
    check(
        "",
        r#"{"metrics":[{"fields":{"level":1},"timestamp":1798022700},{"fields":{"level":2},"timestamp":1798023600}]}"#,
        &["10:45:00 fields.level=1", "11:00:00 fields.level=2"],
    );
}

#[test]
fn senml_has_base_fields_and_relative_times() {
    check(
        "application/senml+json",
        r#"[{"bn":"urn:dev:1:","bt":1798023600,"bu":"Cel","bv":20,"n":"a","v":1.5},{"n":"b","u":"%RH","t":900,"v":0.25},
            {"n":"c","vs":"on","vb":null},{"n":"d","vb":true,"s":7}]"#,
        &[
            "11:00:00 urn:dev:1:a=21.5 Cel",
            "11:00:00 urn:dev:1:c=\"on\" Cel",
            "11:00:00 urn:dev:1:d=true Cel",
            "11:00:00 urn:dev:1:d.sum=7 Cel",
            "11:15:00 urn:dev:1:b=20.25 %RH",
        ],
    );
    check("", r#"[{"n":"a","v":1,"t":-10},{"n":"a","v":2,"t":-5}]"#, &["11:59:50 a=1", "11:59:55 a=2"]);
    check_rejection(
        "",
        r#"[{"n":"a","v":1},{"n":"a","v":1,"t":1798027200000}]"#,
        "[1].t: 1798027200000 looks like milliseconds",
    );
    check_rejection("", r#"[{"n":"a","v":1,"x_":1}]"#, "[0].x_: unsupported must-understand label");
    check_rejection("application/senml+json", r#"[{"n":"a","v":NaN}]"#, "[0].v: not a number");
    check_rejection(
        "application/senml+json",
        r#"[{"n":"a","v":1,"bver":11}]"#,
        "[0].bver: unsupported SenML version; the latest supported version is 10",
    );
}

#[test]
fn csv_exported_by_spreadsheets_is_parsed() {
    let expected = ["11:00:00 level=63.5", "11:00:00 state=\"on\"", "11:15:00 level=1000.125"];
    check(
        "text/csv",
        "time,level,state\n2026-12-23T11:00:00Z,63.5,on\n2026-12-23T11:15:00Z,1000.125,\n",
        &expected,
    );
    check(
        "text/csv",
        "\u{FEFF}time (UTC);level;state;\r\n\r\n23.12.2026 11:00;63,5;\"on\";\r\n;;;\r\n23.12.2026 11:15;1000,125;;\r\n",
        &expected,
    );
    check("", "sep=\t\nlevel\tTIME\tstate\n\"63,5\"\t1798023600\ton\n1000.125\t1798024500\t\n", &expected);
    check(
        "text/csv",
        "time,name,value,unit\n2026-12-23T11:00:00Z,level,nan,m\n2026-12-23T11:00:00Z,,5,m",
        &["11:00:00 5 m"],
    );
    check("text/csv", "a,b\n1,2\n", &[]);
    check_rejection(
        "text/csv",
        "time,a,b\n\n2026-12-23T11:00:00Z,1\n",
        "line 3: 2 fields, but the header has 3",
    );
    check_rejection("text/csv", "time,a\n2026-12-23T11:00:00Z,1,2\n", "line 2: field 3 has no name");
    check_rejection("text/csv", "time,a\n,1\n", "line 2: time: must not be empty");
    check_rejection("text/csv", "time,a\n12/11/2026,1\n", "line 2: time: ambiguous date 12/11/2026");
    check_rejection("text/csv", "time,a\n2026-12-23T11:00:00Z,1e999\n", "line 2: a: 1e999 is too large");
    let latin = read(Some("text/csv"), b"time;t in \xB0C\n1798023600;1\n", arrival());
    assert!(latin.unwrap_err().contains("CSV UTF-8"));
}

#[test]
fn json_lines_are_parsed_and_errors_give_the_line_number() {
    let lines = "{\"level\":1,\"ts\":1798022700}\r\n\r\n{\"level\":2,\"ts\":1798023600}\n";
    check("application/x-ndjson", lines, &["10:45:00 level=1", "11:00:00 level=2"]);
    check("", lines, &["10:45:00 level=1", "11:00:00 level=2"]);
    check_rejection("application/jsonl", "{\"a\":1}\n{\"a\":", "line 2: invalid JSON");
    check_rejection(
        "application/jsonl",
        "{\"a\":1}\n{\"a\":1,\"ts\":\"noon\"}",
        "line 2: ts: invalid time \"noon\"",
    );
}

#[test]
fn a_malformed_batch_is_rejected_with_the_error_location() {
    check_rejection("", r#"{"v":5"#, "readings: invalid JSON");
    check_rejection("application/json", "[1,1e999]", "[1]: 1e999 is too large");
    check_rejection("", r#"{"time":"2026-12-24T12:00:01Z","v":5}"#, "time: more than a day ahead");
    check_rejection(
        "",
        r#"[{"v":5},{"v":5,"time":"2026-12-24T12:00:01Z"}]"#,
        "[1].time: more than a day ahead",
    );
    let many = format!("[{}1]", "1,".repeat(READINGS_MAX));
    check_rejection("", &many, "[10000]: more than 10000 readings");
    assert_eq!(read(None, many.replacen("1,", "", 1).as_bytes(), arrival()).unwrap().len(), READINGS_MAX);
    // Plain text may start with a bracket.
    check("text/plain", "[12:00] started", &["12:00:00 \"[12:00] started\""]);
}

#[test]
fn a_time_parameter_applies_to_values_without_a_time() {
    let eleven = Timestamp(NOON.0 - 3_600_000);
    let with_time = Arrival { time: Some(eleven), ..arrival() };
    assert_eq!(read(None, b"21.5", with_time).unwrap(), ["11:00:00 21.5"]);
    assert_eq!(read(None, br#"{"Time":"2026-12-23T17:00:00","a":1}"#, with_time).unwrap(), ["11:00:00 a=1"]);
    assert_eq!(read(None, br#"{"v":1,"t":1798022700}"#, with_time).unwrap(), ["10:45:00 1"]);
    let mixed = br#"[{"v":1,"t":1798022700},{"v":2}]"#;
    assert_eq!(
        read(None, mixed, with_time).unwrap_err(),
        "time: cannot be used when only some readings have their own time"
    );
    let tomorrow = Arrival { time: Some(Timestamp(NOON.0 + AHEAD_MAX + 1)), ..arrival() };
    assert!(read(None, b"21.5", tomorrow).unwrap_err().starts_with("time: more than a day ahead"));
}

#[test]
fn readings_without_a_time_get_the_arrival_time_beside_other_times() {
    let content = br#"[{"v":1,"t":1798022700},{"v":2}]"#;
    assert_eq!(read(None, content, arrival()).unwrap(), ["10:45:00 1", "12:00:00 2"]);
    // The device's clock is ahead of ours.
    let content = br#"[{"v":1,"t":1798029000},{"v":2}]"#;
    assert_eq!(read(None, content, arrival()).unwrap(), ["12:00:00 2", "12:30:00 1"]);
}

#[test]
fn different_local_times_in_a_batch_need_a_zone() {
    let table = "time,level\n2026-12-23 11:00,1\n2026-12-23 11:15,2\n";
    check_rejection("text/csv", table, "line 3: time: has no time zone");
    let with_zone = Arrival { zone: Zone::parse("+01:00"), ..arrival() };
    assert_eq!(
        read(Some("text/csv"), table.as_bytes(), with_zone).unwrap(),
        ["10:00:00 level=1", "10:15:00 level=2"]
    );
    check("text/csv", "time,level,x\n2026-12-23 11:00,1,2\n", &["12:00:00 level=1", "12:00:00 x=2"]);
    check_rejection(
        "",
        r#"[{"v":1,"time":"2026-12-23T11:00:00"},{"v":1,"time":"2026-12-23T11:00:00Z"}]"#,
        "[1].time: cannot mix times with and without a time zone",
    );
}

#[test]
fn a_batch_without_a_span_uses_its_arrival_time() {
    let content = br#"[{"v":1,"t":1798022700},{"v":2,"t":1798023600}]"#;
    let readings = stored(Some("application/senml+json"), content, NOON, None);
    assert_eq!(readings.iter().map(shown).collect::<Vec<_>>(), ["12:00:00 1", "12:00:00 2"]);
}

#[test]
fn parsing_stops_early_for_deep_or_wide_documents() {
    check("", &format!("{}1{}", "[".repeat(100_000), "]".repeat(100_000)), &[]);
    check("", &format!("{}1{}", r#"{"a":"#.repeat(100_000), "}".repeat(100_000)), &[]);
    check("", &format!("{}1{}", r#"{"ts":["#.repeat(100_000), "]}".repeat(100_000)), &[]);
    check_rejection(
        "",
        &format!("[{}1]", "null,".repeat(3 * READINGS_MAX)),
        "readings: more than 20000 values",
    );
}

#[test]
fn the_error_for_a_time_beyond_a_forecast_states_the_limit_of_the_request() {
    let arrival = Arrival { at: Timestamp::parse("2026-01-01T00:00:00Z").unwrap(), time: None, zone: None };
    let message = br#"{"time": "2026-01-05T00:00:00Z", "price": 0.31}"#;
    let error = NewBatch::read_ahead(None, message, arrival, 2 * AHEAD_MAX).unwrap_err();
    assert!(error.info.starts_with("time: more than 48 hours ahead"), "{}", error.info);
}
