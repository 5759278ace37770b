//! Files are imported as they were meant, or rejected with the reason and the remedy.

use banyan_codec::readings::{
    Arrival, Format, NewBatch, Reading, Value, Writer,
    import::{Import, OptionSyntax, Options, senml_json},
    stored,
};
use banyan_model::Timestamp;

/// 2026-12-23T12:00:00Z.
const NOW: Timestamp = Timestamp(1_798_027_200_000);

/// Imports a file with options such as `zone=UTC&decimal=comma`.
fn import(options: &str, file: &[u8]) -> Result<Option<Import>, String> {
    let mut parsed = Options::new(OptionSyntax::CommandLine);
    for (name, value) in options.split('&').filter_map(|option| option.split_once('=')) {
        parsed.set(name, value)?;
    }
    Import::read(None, file, &parsed, NOW).map_err(|refusal| refusal.info)
}

/// Returns the readings that the parts of an import have once they are stored.
fn stored_readings(import: &Import) -> Vec<Reading> {
    let read = |part: banyan_codec::readings::import::Part| {
        let batch =
            NewBatch::read(Some("text/csv"), &part.bytes, Arrival { at: NOW, time: None, zone: None });
        assert_eq!(batch.as_ref(), Ok(&part.batch));
        stored(Some("text/csv"), &part.bytes, NOW, part.batch.span)
    };
    let readings: Vec<Reading> = import.parts().flat_map(read).collect();
    assert_eq!(readings, import.readings().collect::<Vec<_>>());
    readings
}

/// Checks the readings of a file, each written as `2025-01-05T10:00 name=value unit`.
#[track_caller]
fn check(options: &str, file: impl AsRef<[u8]>, expected: &str) {
    let text = String::from_utf8_lossy(file.as_ref());
    let import = import(options, file.as_ref()).unwrap_or_else(|error| panic!("{text}: {error}"));
    let shown = |Reading { time, name, value, unit }: Reading| {
        let time = time.to_string().replace(":00Z", "");
        let value = match value {
            Value::Number(number) => number.to_string(),
            Value::Text(text) => format!("{text:?}"),
            Value::Bool(value) => value.to_string(),
        };
        format!(
            "{time} {}={value} {}",
            name.as_deref().unwrap_or_default(),
            unit.as_deref().unwrap_or_default()
        )
    };
    let readings = stored_readings(&import.unwrap_or_else(|| panic!("{text} is not imported")));
    let readings: Vec<String> =
        readings.into_iter().map(|reading| shown(reading).trim_end().to_owned()).collect();
    assert_eq!(readings.join(", "), expected, "{text}");
}

#[track_caller]
fn check_rejection(options: &str, file: impl AsRef<[u8]>, expected: &str) {
    let text = String::from_utf8_lossy(file.as_ref());
    match import(options, file.as_ref()) {
        Ok(import) => panic!("{text} is accepted: {import:?}"),
        Err(error) => assert!(error.contains(expected), "{text}: {error}"),
    }
}

#[test]
fn the_time_is_read_in_the_spellings_of_common_software() {
    for time in [
        "2025-03-14T15:09:00Z",
        "2025-03-14 16:09",
        "2025/3/14 16:09:00.000",
        "14.03.2025 16:09",
        "14.3.25 16.09.00",
        "14.03.2025 - 16:09 Uhr",
        "14/03/2025 16h09",
        "3/14/2025 4:09 PM",
        "3/14/25 4:09:00\u{202f}p.m.",
        "14-Mar-25 16:09",
        "14. März 2025 16:09",
        "March 14th 2025 at 4:09pm",
        "Fri Mar 14 2025 10:09:00 GMT-0500 (Central Daylight Time)",
        "Fri 14 Mar 2025 15:09:00 GMT",
        "2025-03-14\u{a0}15:09\u{a0}UTC",
        "2025-03-14 16:09 CET",
        "2025-03-14 20:39:00 +0530",
        "2025-03-14T16:09:00+01:00[Europe/Berlin]",
        "16:09 14.03.2025",
        "14.03.2025 16:09 - 14.03.2025 17:09",
        "2025-03-14 16:09 - 17:09",
        "20250314T150900Z",
        "202503141609",
        "20250314160900",
        "1741964940",
        "1741964940000",
        "1741964940000000000",
    ] {
        check("zone=Europe/Berlin", format!("Date\tkW\n{time}\t1\n"), "2025-03-14T15:09 kW=1");
    }
    check("zone=UTC", "Date;Time;kW\n2025-03-14;24:00;1\n", "2025-03-15T00:00 kW=1");
    check("zone=UTC", "Date;Time;kW\n2025-03-14 00:00:00;10:15;1\n", "2025-03-14T10:15 kW=1");
    check("zone=UTC", "time,kWh\n20250401,1\n20250402,2\n", "2025-04-01T00:00 kWh=1, 2025-04-02T00:00 kWh=2");
    check("zone=Asia/Tokyo", "\"Time, GMT-05:00\",C\n2025-03-14 10:00,1\n", "2025-03-14T15:00 C=1");
    check("zone=UTC&time-format=excel", "Date,kW\n45730.5,1\n", "2025-03-14T12:00 kW=1");
    check("zone=UTC&time-format=%m/%d/%Y", "Date,Time,kW\n03/04/2025,10:15,1\n", "2025-03-04T10:15 kW=1");
    check(
        "zone=UTC&time-format=%d/%m/%Y %H:%M",
        "Date,Time,kW\n03/04/2025,10:15,1\n",
        "2025-04-03T10:15 kW=1",
    );
    check(
        "zone=UTC&time-column=Date",
        "Date,Sunrise\n2025-03-14,06:15\n",
        "2025-03-14T00:00 Sunrise=\"06:15\"",
    );
    let columns = "zone=UTC&time-column=Y&time-column=M&time-column=D&time-format=%Y %m %d";
    check(columns, "Y,M,D,mm\n2025,3,14,1\n", "2025-03-14T00:00 mm=1");
}

#[test]
fn a_time_is_never_guessed() {
    for (options, file, reason) in [
        ("", "time,a\n2025-03-14 10:00,1\n", "line 2: time: has no time zone"),
        (
            "zone=UTC",
            "time,a\n03/04/2025,1\n03/05/2025,1\n",
            "--time-format '%d/%m/%Y' or --time-format '%m/%d/%Y'",
        ),
        ("zone=UTC", "time,a\n25-03-14,1\n25-03-15,1\n", "ambiguous date"),
        ("zone=UTC", "time,a\n13/04/2025,1\n14/04/2025,1\n04/15/2025,1\n", "line 4: time: invalid time"),
        ("zone=UTC", "time,a\n2025031410,1\n", "--time-format '%Y%m%d%H'"),
        ("zone=UTC", "time,a\n35,1\n36,2\n", "is not clearly a time"),
        ("zone=UTC", "time,a\n10:00,1\n10:15,2\n", "line 2: time: invalid time \"10:00\""),
        ("zone=UTC", "time,a\n1970-01-01 00:07,1\n", "the clock was not set"),
        ("zone=UTC", "time,a\n2027-01-01,1\n", "more than a day ahead"),
        ("", "counter,a\n1741964940,1\n", "found no time column among \"counter\", \"a\"; give its name"),
        (
            "zone=UTC",
            "read,billed,a\n2025-03-14,2025-04-01,1\n2025-03-15,2025-04-02,1\n",
            "--time-column read",
        ),
        ("zone=UTC", "Day,00:00,01:00,02:00\n2025-03-14,1,2,3\n", "one column per time of day"),
        ("zone=UTC", "Date,Hour,a\n2025-03-14,1,5\n2025-03-14,2,6\n", "\"Hour\" may have the time of day"),
        ("zone=UTC", "Date,n,a\n2025-03-14,1,5\n2025-03-14,2,6\n", "another column completes the time"),
        (
            "zone=UTC",
            "Datum;Uhrzeit;a\n14.03.2025;10.15;1\n",
            "--time-column Datum and --time-column Uhrzeit",
        ),
        ("zone=UTC", "Date,Sunrise,a\n2025-03-14,06:15,1\n", "If not, add only --time-column Date"),
    ] {
        check_rejection(options, file, reason);
    }
}

#[test]
fn both_daylight_saving_nights_are_right() {
    let berlin = "zone=Europe/Berlin";
    let file = |clocks: &[&str]| {
        let rows = clocks.iter().zip(1..).map(|(clock, value)| format!("2025-10-26 {clock},{value}\n"));
        "time,a\n".to_owned() + &rows.collect::<String>()
    };
    let night = |values: [u8; 4]| {
        let clocks = ["00:00", "00:30", "01:00", "01:30"].into_iter().zip(values);
        clocks.map(|(clock, value)| format!("2025-10-26T{clock} a={value}")).collect::<Vec<_>>().join(", ")
    };
    check(berlin, file(&["02:00", "02:30", "02:00", "02:30"]), &night([1, 2, 3, 4]));
    check(berlin, file(&["02:30", "02:00", "02:30", "02:00"]), &night([4, 3, 2, 1]));
    check(berlin, file(&["02:00", "02:00", "02:30", "02:30"]), &night([1, 3, 2, 4]));
    check_rejection(
        berlin,
        file(&["01:30", "02:30", "03:30"]),
        "line 3: time: \"2025-10-26 02:30\" occurs twice",
    );
    check("zone=Europe/Berlin&repeated-hour=second", file(&["02:30"]), "2025-10-26T01:30 a=1");
    // A row without a value still shows which pass the next one is in.
    check(berlin, "time,a\n2025-10-26 02:00,\n2025-10-26 02:00,2\n", "2025-10-26T01:00 a=2");
    check(
        "zone=Europe/Berlin&name-column=m",
        "time,m,state\n2025-10-26 02:00,x,1\n2025-10-26 02:00,y,2\n2025-10-26 02:00,x,3\n2025-10-26 02:00,y,4\n",
        "2025-10-26T00:00 x=1, 2025-10-26T00:00 y=2, 2025-10-26T01:00 x=3, 2025-10-26T01:00 y=4",
    );
    check_rejection(berlin, "time,a\n2025-03-30 02:15,1\n", "does not exist in this time zone");
    check(berlin, "time,a\n2025-03-30 02:15,\n2025-03-30 03:00,2\n", "2025-03-30T01:00 a=2");
    // In Chile, the clocks skip midnight.
    check("zone=America/Santiago", "time,a\n2025-09-07,1\n", "2025-09-07T04:00 a=1");
}

#[test]
fn the_decimal_sign_is_decided_for_each_column() {
    let file = |separator: char, cells: &[&str]| {
        let rows = cells.iter().zip(1..).map(|(cell, day)| format!("2025-03-0{day}{separator}\"{cell}\"\n"));
        format!("date{separator}a\n{}", rows.collect::<String>())
    };
    let readings = |values: &[&str]| {
        let readings = values.iter().zip(1..).filter(|(value, _)| !value.is_empty());
        readings.map(|(value, day)| format!("2025-03-0{day}T00:00 a={value}")).collect::<Vec<_>>().join(", ")
    };
    for (separator, cells, values) in [
        (',', &["0,950", "1,250"][..], &["0.950", "1.250"][..]),
        (',', &["1,250.5", "1,250"], &["1250.5", "1250"]),
        (';', &["999,5", "1.250", "1.250,5"], &["999.5", "1250", "1250.5"]),
        (';', &["1 250,5", "1'250", "−3"], &["1250.5", "1250", "-3"]),
        (';', &["214,230", "215,810"], &["214.230", "215.810"]),
        (',', &["001234.567", "1.5e3"], &["1234.567", "1.5e3"]),
        (',', &["1", "n/a", "Null", "?", "--"], &["1", "", "", "", ""]),
        (',', &["21.5 °C", "$0.40", "3kW"], &["21.5 °C", "0.40 $", "3 kW"]),
        (',', &["007", "123"], &["\"007\"", "\"123\""]),
        (',', &["12E34567", "1"], &["\"12E34567\"", "1"]),
        (',', &["1", "error", "=1+1", "2"], &["1", "\"error\"", "\"=1+1\"", "2"]),
    ] {
        check("zone=UTC", file(separator, cells), &readings(values));
    }
    for (separator, cells, reason) in [
        (',', &["1,250", "2,500"][..], "line 2: a: \"1,250\" is ambiguous"),
        (';', &["1.250", "999"], "--decimal point or --decimal comma"),
        (';', &["1.5", "2,5"], "line 3: a: the column has both"),
        (',', &["1.5", "2.5", "1.2.3"], "line 4: a: \"1.2.3\" is not a number"),
    ] {
        check_rejection("zone=UTC", file(separator, cells), reason);
    }
    check("zone=UTC&decimal=point", file(',', &["1,250"]), &readings(&["1250"]));
    check_rejection("zone=UTC", "Datum;a\n01.03.2025;12.345\n", "is ambiguous");
}

#[test]
fn distinct_series_stay_distinct() {
    let long = "time,type,use\n2025-03-14T10:00Z,power,1.4\n2025-03-14T10:00Z,gas,0.2\n";
    check_rejection(
        "",
        long,
        "lines 2 and 3 both have the time 2025-03-14T10:00:00Z, and they differ in \"type\"",
    );
    check("name-column=type", long, "2025-03-14T10:00 power.use=1.4, 2025-03-14T10:00 gas.use=0.2");
    check_rejection("name-column=kind", long, "no column \"kind\" among \"time\", \"type\", \"use\"");
    check_rejection(
        "",
        "time,sensor_id,a\n2025-03-14T10:00Z,1,5\n2025-03-14T10:00Z,2,5\n",
        "--name-column sensor_id",
    );
    check_rejection(
        "",
        "time,a\n2025-03-14T10:00Z,1\n2025-03-14T11:00Z,1\n2025-03-14T10:00Z,2\n",
        "lines 2 and 4",
    );
    check("", "time,a,a\n2025-03-14T10:00Z,1,2\n", "2025-03-14T10:00 a=1, 2025-03-14T10:00 a (2)=2");
    // A clock that is coarser than the measurements, and a row that occurs twice.
    check(
        "",
        "time,a\n2025-03-14T10:00Z,1\n2025-03-14T10:00Z,2\n",
        "2025-03-14T10:00 a=1, 2025-03-14T10:00 a=2",
    );
    check("", "time,a\n2025-03-14T10:00Z,1\ntime,a\n2025-03-14T10:00Z,1\n", "2025-03-14T10:00 a=1");
}

#[test]
fn lines_around_the_table_are_skipped_but_damaged_rows_are_rejected() {
    let expected = "2025-03-14T00:00 kWh=1, 2025-03-15T00:00 kWh=2";
    for (above, below) in [
        ("Report,\nCreated,2025-04-01\n\n", "\nTotal,3\nPage 1 of 1\n"),
        ("2025-04-01,Export\n", "# end\n"),
        ("sep=,\n# ", ",,\n"),
    ] {
        check("zone=UTC", format!("{above}Date,kWh\n2025-03-14,1\n2025-03-15,2\n{below}"), expected);
    }
    check("zone=UTC", "Date,kWh\r2025-03-14,1\r2025-03-15,2\r", expected);
    check("zone=UTC", ",Date,kWh\n0,2025-03-14,1\n1,2025-03-15,2\n", expected);
    check("zone=UTC", "Date,a\n,[kWh]\n2025-03-14,1\n", "2025-03-14T00:00 a=1 kWh");
    check("zone=UTC", "Date,a,Unit\n2025-03-14,1,m3\n", "2025-03-14T00:00 a=1 m3");
    check("zone=UTC", "2025-03-14,1", "2025-03-14T00:00 column 2=1");
    for (rows, reason) in [
        ("<b>2025-03-13 UTC</b>,1,2\n2025-03-14,1,2\n", "line 2: Date: invalid time"),
        ("#REF!,1,2\n2025-03-14,1,2\n", "line 2: Date: invalid time"),
        ("2025-03-13,1,2\nnoon,1,2\n2025-03-14,1,2\n", "line 3: Date: invalid time \"noon\""),
        ("2025-03-13,1,2\n2025-03-1x,1,2\n", "line 3: Date: invalid time"),
        ("2025-03-13,1,2\n2025-03-14,1\n", "line 3: 2 fields, but the header has 3"),
        ("2025-03-13,1,2,5\n", "line 2: field 4 has no name"),
        ("2025-03-13,1,\"x\n2025-03-14,1,y\n", "line 2: a quote is not closed"),
        ("2025-03-12,1,2\nDate,c,d\n2025-03-13,1,2\n2025-03-14,1,2\n", "line 3: Date: invalid time"),
        ("2025-03-13,,\n", "all their values are missing"),
        ("", "has no rows below it"),
    ] {
        check_rejection("zone=UTC", format!("Date,a,b\n{rows}"), reason);
    }
    let import = import("zone=UTC", b"Title\nDate,a\n2025-03-14,1\nSum,1\n").unwrap().unwrap();
    assert_eq!(import.report().notes, ["skipped lines outside the table, such as \"Title\": 1, 4"]);
}

#[test]
fn the_encoding_is_detected_or_requested() {
    let text = "Datum;Zähler °C\n14.03.2025;1,5\n";
    let expected = "2025-03-14T00:00 Zähler °C=1.5";
    let utf_16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    check("zone=UTC", text.chars().map(|letter| letter as u8).collect::<Vec<_>>(), expected);
    check("zone=UTC", utf_16(&format!("\u{feff}{text}"), u16::to_be_bytes), expected);
    check("zone=UTC", utf_16(text, u16::to_le_bytes), expected);
    let cyrillic = b"date;\xe2\xee\xe4\xe0\n2025-03-14;1\n";
    check_rejection("zone=UTC", cyrillic, "--encoding windows-1251");
    check("zone=UTC&encoding=windows-1251", cyrillic, "2025-03-14T00:00 вода=1");
    check_rejection("", b"PK\x03\x04\0\0", "save the sheet as CSV");
    check_rejection("", "<?xml version='1.0'?><feed/>", "XML or HTML");
}

#[test]
fn records_are_found_anywhere_in_json() {
    for (options, json, expected) in [
        ("", r#"{"meter":"m1","data":[{"time":"2025-03-14T10:00Z","kWh":1}]}"#, "kWh=1"),
        ("", r#"[{"interval_start":"2025-03-14T10:00Z","kWh":"1.5","note":"-"}]"#, "kWh=1.5"),
        ("", r#"{"hourly":{"time":[1741946400],"rain":[1]},"lat":50}"#, "hourly.rain=1"),
        ("", r#"[{"target":"power","datapoints":[[1,1741946400000]]}]"#, "power=1"),
        (
            "",
            r#"{"meters":[{"type":"Sun","values":[{"date":"2025-03-14T10:00Z","value":1}]}],"unit":"Wh"}"#,
            "meters.Sun=1 Wh",
        ),
        (
            "",
            r#"{"fields":{"p":1},"name":"m","tags":{"b":"2","a":"1"},"timestamp":1741946400}"#,
            "m.p{a=1,b=2}=1",
        ),
        ("zone=Europe/Berlin", r#"{"Time":"2025-03-14T11:00:00","ENERGY":{"Power":1}}"#, "ENERGY.Power=1"),
        ("name-column=id", r#"[{"time":"2025-03-14T10:00Z","id":"x","state":1}]"#, "x=1"),
        (
            "",
            "{\"date\":\"2025-03-14T10:00Z\",\"a\":1}\n{\"date\":\"2025-03-14T11:00Z\",\"a\":null}\n",
            "a=1",
        ),
    ] {
        check(options, json, &format!("2025-03-14T10:00 {expected}"));
    }
    check_rejection("", r#"[{"time":"2025-03-14 10:00","a":1}]"#, "[0].time: has no time zone");
    check_rejection(
        "",
        r#"[{"time":1741946400,"meter":"x","a":1},{"time":1741946400,"meter":"y","a":2}]"#,
        "--name-column meter",
    );
    check_rejection("", "[[1,2],[3,4]]", "found no time in the nested lists");
}

#[test]
fn values_and_live_messages_are_not_files() {
    for content in [
        &b"21,5"[..],
        b"set level=5",
        b"two\nlines",
        b"\x89PNG\r\n\x1a\n\0\0\0\r",
        b"[1, 2]",
        br#"{"Time":"2026-12-23T17:00:00","ENERGY":{"Power":[420,1]}}"#,
        br#"{"last_seen":"2025-03-14T10:00:00Z","battery":80}"#,
        br#"{"object":{"level":1},"rxInfo":[{"time":"2026-12-23T11:59:59Z","rssi":-50}]}"#,
        br#"{"received_at":"2026-12-23T11:59:59Z","up":{"level":1,"rx":[{"time":"2020-01-01T00:00:00Z","rssi":-50}]}}"#,
        br#"[{"bn":"a","t":-10,"v":1}]"#,
        br#"[{"ts":1741946400000,"values":{"level":1}}]"#,
    ] {
        assert!(import("", content).unwrap().is_none(), "{}", String::from_utf8_lossy(content));
    }
}

#[test]
fn line_protocol_has_the_escapes_and_types_of_influxdb() {
    check(
        "",
        "# comment\nair\\ flow,b=x\\,y,a=1 i=-5i,u=7u,f=1.50,on=t,s=\"a \\\"b\\\",\nc\" 1741946400000000000\r\n",
        "2025-03-14T10:00 air flow.i{a=1,b=x\\,y}=-5, 2025-03-14T10:00 air flow.u{a=1,b=x\\,y}=7, \
         2025-03-14T10:00 air flow.f{a=1,b=x\\,y}=1.50, 2025-03-14T10:00 air flow.on{a=1,b=x\\,y}=true, \
         2025-03-14T10:00 air flow.s{a=1,b=x\\,y}=\"a \\\"b\\\",\\nc\"",
    );
    check(
        "",
        "m f=1 1741946400\nm f=2 1741946400\nm g=3\n",
        "2025-03-14T10:00 m.f=2, 2026-12-23T12:00 m.g=3",
    );
    check_rejection(
        "precision=ns",
        "m f=1 1741946400",
        "line 1: invalid timestamp \"1741946400\"; check its unit",
    );
    check_rejection("", "m f=1 1741946400\n\nm f=on\n", "line 3: \"f\": invalid value \"on\"");
}

#[test]
fn senml_is_converted_from_cbor() {
    // [{bn: "a", bt: 1741946400, v: 21.1 as a 32-bit float}, {v: 27315e-2, vd: h'ff'}]
    let cbor = b"\x82\xa3\x21\x61a\x22\x1a\x67\xd3\xfe\x20\x02\xfa\x41\xa8\xcc\xcd\xbf\x02\xc4\x82\x21\x19\x6a\xb3\x08\x41\xff\xff";
    assert_eq!(
        senml_json(cbor).unwrap(),
        r#"[{"bn":"a","bt":1741946400,"v":21.1},{"v":27315e-2,"vd":"_w"}]"#
    );
    for length in 0..cbor.len() {
        assert!(senml_json(&cbor[..length]).unwrap_err().info.contains("invalid SenML CBOR"), "{length}");
    }
}

#[test]
fn a_file_is_stored_unchanged_only_if_every_release_reads_it_correctly() {
    for (options, file, is_unchanged) in [
        ("", "time,a,b\n2025-03-14T10:00Z,1,on\n", true),
        ("zone=Europe/Berlin", "time;a\n14.03.2025 10:00;1,5\n14.03.2025 11:00;2\n", true),
        ("zone=Europe/Berlin", "time;a\n14.03.2025 10:00;1,5\n14.04.2025 11:00;2\n", false),
        ("", "date,a\n2025-03-14T10:00Z,1\n", false),
        ("", "time,a\n2025-03-14T10:00Z,1\n2025-03-14T11:00Z,?\n", false),
    ] {
        let import = import(options, file.as_bytes()).unwrap().unwrap();
        assert_eq!(import.unchanged(None, file.as_bytes(), NOW).is_some(), is_unchanged, "{file}");
    }
}

#[test]
fn an_export_of_any_size_can_be_imported_again() {
    let values = [
        Value::Text("21.5".into()),
        Value::Text("007".into()),
        Value::Text("n/a".into()),
        Value::Bool(true),
        Value::Number(7.into()),
    ];
    let reading = |index: usize| Reading {
        time: Timestamp(1_741_946_400_000 + index as i64 / 3 * 1_500),
        name: [None, Some("=a".into()), Some("b,c".into())][index % 3].clone(),
        value: values[index % values.len()].clone(),
        unit: (index.is_multiple_of(5)).then(|| "°C".into()),
    };
    let readings: Vec<Reading> = (0..10_500).map(reading).collect();
    for format in [
        Format::Csv,
        Format::Json,
        Format::JsonLines,
        Format::SenMl,
        Format::Excel { has_decimal_comma: true },
    ] {
        let mut writer = Writer::new(format, false);
        let file = [writer.begin(), writer.readings(&readings), writer.end().to_vec()].concat();
        let import = import("", &file).unwrap_or_else(|error| panic!("{format:?}: {error}")).unwrap();
        assert_eq!(import.parts().count(), 2);
        assert!(stored_readings(&import) == readings, "{format:?}");
    }
}

#[test]
fn summaries_become_readings_with_the_names_of_their_columns() {
    let expected = "2026-01-05T10:00 power.min=1 kW, 2026-01-05T10:00 power.max=3 kW, 2026-01-05T10:00 power.mean=2.5 kW, \
                    2026-01-05T10:00 power.last=3 kW, 2026-01-05T10:00 power.count=4";
    check(
        "",
        "time,name,unit,min,max,mean,last,count\n2026-01-05T10:00:00Z,power,kW,1,3,2.5,3,4\n",
        expected,
    );
    let record = r#"{"time":"2026-01-05T10:00:00Z","name":"power","unit":"kW","min":1,"max":3,"mean":2.5,"last":3,"count":4}"#;
    check("", format!("[{record}]"), expected);
    check("", format!("{record}\n"), expected);
}

#[test]
fn times_more_than_a_day_ahead_need_an_option() {
    for file in ["time,price\n2026-12-26T00:00:00Z,0.3\n", "Datum;price\n26.12.2026;0,3\n"] {
        check_rejection("zone=UTC", file, "--ahead 7d");
        check_rejection("zone=UTC&ahead=2d", file, "more than 48 hours ahead");
        assert_eq!(import("zone=UTC&ahead=3d", file.as_bytes()).unwrap().unwrap().count(), 1);
    }
    check_rejection("ahead=367d", "", "from 1d to 366d");
}
