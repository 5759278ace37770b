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
        "20250314:1609",
        "20250314 160900",
        "14. 3. 2025 16:09",
        "2025.03.14. 16:09",
        "2025. 3. 14. 16:09",
        "2025年3月14日 16時09分",
        "2025年03月14日16:09:00",
        "2025년 3월 14일 16시 9분",
        "3/14/25 4:09p",
        "14/Mar/2025:16:09:00 +0100",
        "Fri Mar 14 16:09:00 2025",
        "Fri Mar 14 15:09:00 UTC 2025",
        "2025-03-14_16-09-00",
        "/Date(1741964940000+0100)/",
        "2025-03-14 16:09-16:24",
        "2025-03-14 16:09–16:24",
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
fn a_time_may_have_a_column_for_each_number() {
    check("zone=UTC", "Year,Month,Day,mm\n2025,03,14,1.5\n", "2025-03-14T00:00 mm=1.5");
    check("zone=UTC", "Day,Month,Year,Hour,Minute,W\n14,3,2025,10,30,5\n", "2025-03-14T10:30 W=5");
    check("zone=UTC", "Year,Month,Day,Time,W\n2025,3,14,10:30,5\n", "2025-03-14T10:30 W=5");
    check(
        "zone=UTC",
        "YEAR,MO,DY,HR,Min,Max\n2025,3,14,10,5,7\n",
        "2025-03-14T10:00 Min=5, 2025-03-14T10:00 Max=7",
    );
    check("zone=UTC", "#YY  MM DD hh mm WSPD\n2025 03 14 10 50  5.0\n", "2025-03-14T10:50 WSPD=5.0");
    check("zone=UTC", "Year,Month,kWh\n2025,3,120\n", "2025-03-01T00:00 kWh=120");
    check("zone=UTC", "Month,kWh\n03/2025,120\n", "2025-03-01T00:00 kWh=120");
    let hours = "Fecha;Hora;kWh\n14/03/2025;1;0,5\n14/03/2025;24;0,25\n";
    check(
        "zone=UTC&time-column=Fecha&time-column=Hora",
        hours,
        "2025-03-14T01:00 kWh=0.5, 2025-03-15T00:00 kWh=0.25",
    );
    check_rejection("zone=UTC", "Year,Month,Day,W\n2025,2,28,1\n2025,2,30,2\n", "line 3: Year: invalid time");
}

#[test]
fn the_end_of_an_interval_is_not_a_utc_offset() {
    let file = |intervals: [&str; 2]| {
        format!("Datum;Zeit;kWh\n14.03.2025;{};1\n14.03.2025;{};2\n", intervals[0], intervals[1])
    };
    for (intervals, [first, second]) in [
        (["10:00-11:00", "11:00-12:00"], ["09:00", "10:00"]),
        (["10:00-10:15", "10:15-10:30"], ["09:00", "09:15"]),
        (["13:00-14:00", "14:00-15:00"], ["12:00", "13:00"]),
        (["8:00-9:00", "9:00-10:00"], ["07:00", "08:00"]),
        (["23:00-23:30", "23:30-00:00"], ["22:00", "22:30"]),
        (["10:00:00-11:00:00", "11:00:00-12:00:00"], ["09:00", "10:00"]),
        // The same offset in each row.
        (["03:00-05:00", "04:00-05:00"], ["08:00", "09:00"]),
    ] {
        check(
            "zone=Europe/Berlin",
            file(intervals),
            &format!("2025-03-14T{first} kWh=1, 2025-03-14T{second} kWh=2"),
        );
    }
    let autumn = "time,a\n2025-11-02T01:00-04:00,1\n2025-11-02T01:00-05:00,2\n2025-11-02T02:00-05:00,3\n";
    check("", autumn, "2025-11-02T05:00 a=1, 2025-11-02T06:00 a=2, 2025-11-02T07:00 a=3");
}

#[test]
fn columns_with_the_half_of_the_day_or_the_zone_belong_to_the_time() {
    check("zone=UTC", "Date,Time,AM/PM,kW\n2025-03-14,2:00,PM,2\n", "2025-03-14T14:00 kW=2");
    check(
        "zone=UTC",
        "3/14/2025 2:00 PM 22.5\n3/14/2025 3:00 PM 23\n",
        "2025-03-14T14:00 column 4=22.5, 2025-03-14T15:00 column 4=23",
    );
    check("", "Local time,kW,UTC offset\n2025-03-14 10:00,1,-05:00\n", "2025-03-14T15:00 kW=1");
    let autumn = "datetime,tz_cd,kW\n2025-11-02 01:00,PDT,1\n2025-11-02 01:00,PST,2\n";
    check("", autumn, "2025-11-02T08:00 kW=1, 2025-11-02T09:00 kW=2");
    check("zone=UTC", "time,Offset\n2025-03-14 10:00,-10\n", "2025-03-14T10:00 Offset=-10");
    check("zone=UTC", "time,Zone\n2025-03-14 10:00,West\n", "2025-03-14T10:00 Zone=\"West\"");
    // CST is also a zone in China.
    check_rejection(
        "",
        "datetime,tz_cd,kW\n2025-03-01 10:00,CST,1\n2025-03-14 10:00,CDT,2\n",
        "has no time zone",
    );
    check_rejection(
        "zone=UTC",
        "Zeit;kWh\n26.10.2025 2A:00;1\n26.10.2025 2B:00;2\n",
        "line 2: Zeit: invalid time",
    );
    let side_by_side =
        "Time,A,Time,B\n2025-03-14 10:00,1,2025-03-14 10:07,5\n2025-03-14 11:00,2,2025-03-14 11:09,6\n";
    check_rejection("zone=UTC", side_by_side, "several columns have times");
}

#[test]
fn the_rows_of_different_meters_are_not_merged() {
    let file = |[a, b, c]: [&str; 3]| {
        format!("Date,meter_id,kWh\n2025-03-14,{a},1\n2025-03-15,{b},500\n2025-03-16,{c},2\n")
    };
    check_rejection("zone=UTC", file(["7", "8", "7"]), "separate them with --name-column meter_id");
    let separated = "2025-03-14T00:00 7.kWh=1, 2025-03-15T00:00 8.kWh=500, 2025-03-16T00:00 7.kWh=2";
    check("zone=UTC&name-column=meter_id", file(["7", "8", "7"]), separated);
    let replaced = import("zone=UTC", file(["7", "7", "8"]).as_bytes()).unwrap().unwrap();
    assert_eq!(replaced.series().collect::<Vec<_>>(), [("meter_id", 3), ("kWh", 3)]);
}

#[test]
fn the_time_of_a_json_record_may_be_nested_or_in_several_members() {
    for (options, record) in [
        ("zone=UTC", r#""date": "2025-03-14", "time": "HH:00""#),
        ("zone=UTC", r#""year": 2025, "month": 3, "day": 14, "hour": HH"#),
        ("zone=UTC&time-column=date&time-column=hour", r#""date": "2025-03-14", "hour": HH"#),
        ("", r#""ts": {"$date": "2025-03-14THH:00:00Z"}"#),
        ("", r#""period": {"start": "2025-03-14THH:00:00Z"}"#),
    ] {
        let [first, second] = ["10", "11"].map(|hour| record.replace("HH", hour));
        let list = format!(r#"[{{{first}, "kW": 1}}, {{{second}, "kW": 2}}]"#);
        check(options, list, "2025-03-14T10:00 kW=1, 2025-03-14T11:00 kW=2");
    }
    let chart = r#"[{"x": 1741946400000, "y": 1}, {"x": 1741950000000, "y": 2}]"#;
    check("", chart, "2025-03-14T10:00 y=1, 2025-03-14T11:00 y=2");
}

#[test]
fn the_header_may_state_the_order_of_day_and_month() {
    check("zone=UTC", "Time(DD/MM/YYYY H:mm:ss),ppm\n03/04/2025 9:00:00,612\n", "2025-04-03T09:00 ppm=612");
    check("zone=UTC", "DATE (MM/DD/YY),ppm\n03/04/25,612\n", "2025-03-04T00:00 ppm=612");
    // The rows prove the header wrong.
    check("zone=UTC", "DATE (MM/DD/YYYY),ppm\n13/04/2025,612\n", "2025-04-13T00:00 ppm=612");
}

#[test]
fn the_json_of_data_frames_keeps_its_times() {
    for (name, document) in [
        ("", r#"{"2025-03-14T10:00:00Z": 1.5, "2025-03-14T10:01:00Z": 2.5}"#),
        ("kW", r#"{"kW": {"1741946400000": 1.5, "1741946460000": 2.5}}"#),
        ("kW", r#"{"1741946400000": {"kW": 1.5}, "1741946460000": {"kW": 2.5}}"#),
        ("kW", r#"{"columns": ["kW"], "index": [1741946400000, 1741946460000], "data": [[1.5], [2.5]]}"#),
        ("kW", r#"{"columns": ["time", "kW"], "values": [[1741946400, 1.5], [1741946460, 2.5]]}"#),
        (
            "kW",
            r#"[{"Date": "\/Date(1741946400000)\/", "kW": 1.5}, {"Date": "\/Date(1741946460000)\/", "kW": 2.5}]"#,
        ),
    ] {
        check("", document, &format!("2025-03-14T10:00 {name}=1.5, 2025-03-14T10:01 {name}=2.5"));
    }
    check_rejection("", r#"{"2025-03-14 10:00": 1.5}"#, "has no time zone");
    check_rejection(
        "",
        r#"[{"Date": "2025:073 1000", "kW": 1}, {"Date": "2025:073 1001", "kW": 2}]"#,
        "[0].Date: invalid time",
    );
    for message in [r#"{"1.8.10": 5}"#, r#"{"1741946400": 5}"#, r#"{"kW": 5, "days": {"2025-03-14": 7}}"#] {
        assert!(import("zone=UTC", message.as_bytes()).unwrap().is_none(), "{message}");
    }
}

#[test]
fn a_negative_amount_may_have_its_sign_before_the_currency() {
    let file = "Date,Cost\n2025-03-14,$0.04\n2025-03-15,-$0.03\n";
    check("zone=UTC", file, "2025-03-14T00:00 Cost=0.04 $, 2025-03-15T00:00 Cost=-0.03 $");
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
        ("zone=UTC", "time,a\n2025-03-14-10:15:00,1\n", "line 2: time: invalid time"),
        ("zone=UTC", "time,a\n2025-03-14 10:00:00-03:45,1\n", "line 2: time: invalid time"),
        ("zone=UTC", "Year,Month,DOM,a\n2025,3,14,1\n", "is not clearly a time"),
        ("zone=UTC", "Year,Month,Day of month,a\n2025,3,14,1\n", "is not clearly a time"),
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
fn each_pattern_that_an_ambiguous_date_suggests_reads_the_file() {
    let (day_first, month_first) = ("2025-04-03T15:30", "2025-03-04T15:30");
    for (time, expected) in [
        ("03/04/2025 15:30", [day_first, month_first].as_slice()),
        ("03/04/2025 16:30:00+01:00", &[day_first, month_first]),
        ("3/4/2025 3:30:00.000 PM", &[day_first, month_first]),
        ("03-04-2025T15:30:00Z", &[day_first, month_first]),
        ("03/04/2025\u{a0}15:30", &[day_first, month_first]),
        ("15:30 03/04/2025", &[day_first, month_first]),
        ("Thu 03/04/2025 15:30", &[day_first, month_first]),
        ("03/04/2025\t15:30", &[day_first, month_first]),
        ("03/04/25 15:30", &[day_first, month_first, "2003-04-25T15:30"]),
        ("25-03-14 15:30", &["2014-03-25T15:30", "2025-03-14T15:30"]),
    ] {
        let header = if time.contains('\t') { "Date\tTime" } else { "Date" };
        let file = format!("{header}\tkW\n{time}\t1\n");
        let error = import("zone=UTC", file.as_bytes()).expect_err(time);
        let patterns: Vec<&str> = error.split('\'').skip(1).step_by(2).collect();
        assert_eq!(patterns.len(), expected.len(), "{error}");
        for (pattern, expected) in patterns.into_iter().zip(expected) {
            check(&format!("zone=UTC&time-format={pattern}"), &file, &format!("{expected} kW=1"));
        }
    }
}

#[test]
fn a_wrong_pattern_is_reported_for_a_row_and_not_for_the_units() {
    let file = "Timestamp,Wind\nTS,m/s\n,Avg\n03/04/2025 15:30,1\n";
    check_rejection("zone=UTC&time-format=%d.%m.%Y", file, "line 4: Timestamp: invalid time \"03/04/2025");
}

#[test]
fn spaces_separate_the_columns_of_a_table_but_not_the_words_of_a_sentence() {
    let station = "53131 20250314 1610 3.5 C\n53131 20250314 1615 3.7 C\n";
    check_rejection("zone=UTC", station, "give its name or position with --time-column");
    check(
        "zone=UTC&time-column=2&time-column=3",
        station.lines().next().unwrap(),
        "2025-03-14T16:10 column 1=53131, 2025-03-14T16:10 column 4=3.5, 2025-03-14T16:10 column 5=\"C\"",
    );
    for title in ["// exported 2025-03-14", "Exported on 2025-03-14"] {
        let file = format!("{title}\n{{\n\"energy\": [\n{{\"date\": \"2025-03-13\", \"value\": 1}}\n]\n}}\n");
        check_rejection("zone=UTC", file, "invalid time");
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
    let czech = import("zone=UTC", b"date;Plze\xF2\n2025-03-14;1\n").unwrap().unwrap();
    assert!(czech.report().notes[0].starts_with("\"Plzeò\" suggests another encoding"));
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
