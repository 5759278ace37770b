//! Readings survive a round trip through every output format.

use banyan_codec::readings::{Arrival, Format, NewBatch, Reading, Value, Writer, stored, stored_for_writer};
use banyan_model::Timestamp;
use proptest::{collection::vec, option, prelude::*, sample::select};
use std::sync::Arc;

const FORMATS: [Format; 6] = [
    Format::Json,
    Format::JsonLines,
    Format::Csv,
    Format::SenMl,
    Format::Excel { has_decimal_comma: false },
    Format::Excel { has_decimal_comma: true },
];

proptest! {
    #![proptest_config(ProptestConfig { cases: banyan_testkit::form::size(24, 64), ..ProptestConfig::default() })]

    #[test]
    fn readings_round_trip(mut readings in vec(reading(), 1..20)) {
        readings.sort_by_key(|reading| reading.time);
        for format in FORMATS {
            let mut writer = Writer::new(format, false);
            let mut document = writer.begin();
            for page in readings.chunks(7) {
                document.extend(writer.readings(page));
            }
            document.extend(writer.end());
            // Once with the declared media type, and once with format detection.
            for media_type in [Some(format.media_type()), None] {
                let arrival = Arrival { at: Timestamp(4_102_444_800_000), time: None, zone: None };
                let batch = NewBatch::read(media_type, &document, arrival);
                let batch = batch.map_err(|refusal| TestCaseError::fail(format!("{format:?}: {}", refusal.info)))?;
                let read = stored(Some(&batch.media_type), &document, arrival.at, batch.span);
                prop_assert_eq!(&read, &readings, "{:?} {}", format, String::from_utf8_lossy(&document));
            }
        }
    }
}

fn reading() -> impl Strategy<Value = Reading> {
    // From 1978, the earliest absolute time in SenML, to 2099.
    let time = 268_435_456_000_i64..4_102_444_800_000;
    (time.prop_map(Timestamp), option::of(name()), value(), option::of(name()))
        .prop_map(|(time, name, value, unit)| Reading { time, name, value, unit })
}

fn name() -> impl Strategy<Value = Arc<str>> {
    prop_oneof![3 => "[a-z]{1,4}", 1 => "[ -~°é\n]{1,8}", 1 => select(vec!["=1+1", "'=1", "value", "5", "''"]).prop_map(str::to_owned)]
        .prop_map(|name| name.trim().to_owned())
        .prop_filter("names are not empty", |name| !name.is_empty())
        .prop_map(Arc::from)
}

/// Generates values, including strings that look like numbers, formulas or escaped text.
fn value() -> impl Strategy<Value = Value> {
    let texts = [
        "21.5",
        "21,5",
        "1,000",
        "007",
        "'007",
        "true",
        "FALSE",
        "nan",
        "=1+1",
        "'=1+1",
        "''5",
        "'",
        " ",
        "-",
        "+49 30",
        "@",
        "\t",
        "é\r\n",
        "2026-12-23",
        "a;b,c\"d",
    ];
    let text = prop_oneof![
        select(texts.to_vec()).prop_map(Box::from),
        "[ -~°é\r\n\t]{1,12}".prop_map(String::into_boxed_str),
    ];
    prop_oneof![
        3 => "-?(0|[1-9][0-9]{0,8})(\\.[0-9]{1,6})?([eE][+-]?[0-9]{1,2})?".prop_map(|digits| number(&digits)),
        2 => text.prop_map(Value::Text),
        1 => any::<bool>().prop_map(Value::Bool),
    ]
}

fn number(digits: &str) -> Value {
    let readings = stored(Some("application/json"), digits.as_bytes(), Timestamp(0), None);
    let [Reading { value: value @ Value::Number(_), .. }] = &readings[..] else {
        panic!("{digits}: {readings:?}")
    };
    value.clone()
}

/// Writes the same three readings in a format.
fn written(format: Format) -> String {
    let document = r#"[{"time":"2026-12-23T12:00:00.5Z","name":"power","value":21.50,"unit":"kW"},
        {"time":"2026-12-23T12:15:00Z","name":"state","value":"=1+1"},{"time":"2026-12-23T12:30:00Z","value":true}]"#;
    let arrival = Arrival { at: Timestamp(1_798_027_200_000), time: None, zone: None };
    let batch = NewBatch::read(None, document.as_bytes(), arrival).expect("a batch");
    let readings = stored(None, document.as_bytes(), arrival.at, batch.span);
    let mut writer = Writer::new(format, false);
    let parts = [writer.begin(), writer.readings(&readings), writer.end().to_vec()];
    String::from_utf8(parts.concat()).expect("text")
}

#[test]
fn each_format_produces_the_expected_output() {
    for (format, expected) in [
        (
            Format::Json,
            r#"[
{"time":"2026-12-23T12:00:00.5Z","name":"power","value":21.50,"unit":"kW"},
{"time":"2026-12-23T12:15:00Z","name":"state","value":"=1+1"},
{"time":"2026-12-23T12:30:00Z","value":true}
]
"#,
        ),
        (
            Format::SenMl,
            r#"[
{"t":1798027200.5,"n":"power","v":21.50,"u":"kW"},
{"t":1798028100,"n":"state","vs":"=1+1"},
{"t":1798029000,"n":"value","name":"","vb":true}
]
"#,
        ),
        (
            Format::Csv,
            "time,name,value,unit\n2026-12-23T12:00:00.5Z,power,21.50,kW\n2026-12-23T12:15:00Z,state,'=1+1,\n\
             2026-12-23T12:30:00Z,,true,\n",
        ),
        (
            Format::Excel { has_decimal_comma: true },
            "\u{FEFF}time (UTC);name;value;unit\r\n2026-12-23 12:00:00,5;power;21,50;kW\r\n\
             2026-12-23 12:15:00;state;'=1+1;\r\n2026-12-23 12:30:00;;true;\r\n",
        ),
    ] {
        assert_eq!(written(format), expected, "{format:?}");
    }
    assert_eq!(written(Format::JsonLines).lines().count(), 3);
    for (format, expected) in
        [(Format::Json, "[]\n"), (Format::JsonLines, ""), (Format::Csv, "time,name,value,unit\n")]
    {
        let writer = Writer::new(format, false);
        assert_eq!(String::from_utf8([&writer.begin(), writer.end()].concat()).unwrap(), expected);
    }
}

#[test]
fn senml_has_valid_names_and_keeps_binary_values() {
    let document = r#"[{"t":1798027200,"n":"Außen Temp","v":1},{"t":1798027200,"n":"/3/0","vs":"aGk"},
        {"t":1798027200,"n":"tag","vd":"aGk"},{"t":1798027200,"n":"raw","vd":"aGk","u":"B"}]"#;
    let at = Timestamp(1_798_027_200_000);
    let written = |format, read: fn(Option<&str>, &[u8], Timestamp, _) -> Vec<Reading>| {
        let readings = read(Some("application/senml+json"), document.as_bytes(), at, None);
        String::from_utf8(Writer::new(format, false).readings(&readings)).unwrap()
    };
    let expected = r#"
{"t":1798027200,"n":"Au_C3_9Fen_20Temp","name":"Außen Temp","v":1},
{"t":1798027200,"n":"value/3/0","name":"/3/0","vs":"aGk"},
{"t":1798027200,"n":"tag","vd":"aGk"},
{"t":1798027200,"n":"raw","vd":"aGk","u":"B"}"#;
    assert_eq!(written(Format::SenMl, stored_for_writer), expected);
    for format in FORMATS.into_iter().filter(|format| *format != Format::SenMl) {
        assert_eq!(written(format, stored_for_writer), written(format, stored), "{format:?}");
    }
}

#[test]
fn excel_gets_as_text_what_it_would_round_or_convert() {
    let values = [
        Value::Text("007".into()),
        Value::Text("1/2".into()),
        number("123456789012345678"),
        number("123456789012345"),
    ];
    let reading = |value| Reading {
        time: Timestamp(1_798_027_200_000),
        name: Some("1-0:1.8.0".into()),
        value,
        unit: None,
    };
    let rows = Writer::new(Format::Excel { has_decimal_comma: false }, false).readings(&values.map(reading));
    assert_eq!(
        String::from_utf8(rows).unwrap().replace("2026-12-23 12:00:00,", ""),
        "'1-0:1.8.0,'007,\r\n'1-0:1.8.0,'1/2,\r\n'1-0:1.8.0,'123456789012345678,\r\n'1-0:1.8.0,123456789012345,\r\n"
    );
}
