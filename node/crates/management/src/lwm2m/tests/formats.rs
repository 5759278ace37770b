//! Payloads as devices send them, and as they expect them.

use super::{fuzz::RESOURCES, *};
use Format::{Cbor, Json, Link, Lwm2mCbor, Opaque, SenmlCbor, SenmlJson, Text, Tlv};

fn path(text: &str) -> ResourcePath {
    ResourcePath::parse(text).unwrap()
}

/// Binary formats are written in hexadecimal.
fn bytes(format: Format, payload: &str) -> Vec<u8> {
    if matches!(format, Text | Link | Json | SenmlJson) { payload.into() } else { octets(payload) }
}

/// Compares the values, followed by the rejections, or else the error.
#[track_caller]
fn reads(format: Format, at: &str, payload: &str, expected: &str) {
    let line = |entry: &Entry| {
        let time = entry.time.map(|time| format!("@{time}")).unwrap_or_default();
        format!("{}={:?}{}{time}", entry.path, entry.value, entry.unit.as_deref().unwrap_or_default())
    };
    let lines = match decode(Some(format.number()), "/lw", &path(at), &bytes(format, payload), &RESOURCES) {
        Ok(Decoded { entries, rejected }) => entries.iter().map(line).chain(rejected).collect(),
        Err(error) => vec![error.to_string()],
    };
    assert_eq!(lines.join(" "), expected);
}

fn write(format: Format, at: &str, values: &str) -> Result<Vec<u8>, CodecError> {
    let entry = |(name, text)| Entry::new(path(name), RESOURCES.parse_value(&path(name), text).unwrap());
    let entries: Vec<_> = values.split(' ').filter_map(|pair| pair.split_once('=')).map(entry).collect();
    encode(format, "/lw", &path(at), &entries, &RESOURCES)
}

#[test]
fn types_come_from_the_registry_and_are_never_guessed() {
    reads(Tlv, "/3424/0", "c401449a5000 c2043039", "/3424/0/1=Float(1234.5) /3424/0/4=Integer(12345)");
    reads(Tlv, "/33000/0", "c2016f6b", "/33000/0/1=Opaque([111, 107])");
    reads(Tlv, "/3442/0", "c178ff c17dff", "/3442/0/120=Integer(-1) /3442/0/125=Integer(255)");
    reads(Text, "/33000/0/1", "0123", r#"/33000/0/1=Text("0123")"#);
    reads(Text, "/5/0/0", "+/8=", "/5/0/0=Opaque([251, 255])");
    reads(Cbor, "/3/0/9", "f93e00", "/3/0/9=Float(1.5)");
    for text in ["0123", "1.10", "+4917012345", "12e4"] {
        for at in ["/11/0/1", "/33000/0/1"] {
            assert_eq!(write(Text, at, &format!("{at}={text}")).unwrap(), text.as_bytes());
        }
    }
}

#[test]
fn all_cbor_encodings_of_a_value_are_read() {
    for (item, expected) in [
        ("1bffffffffffffffff", r#"Text("18446744073709551615")"#),
        ("3b7fffffffffffffff", "Integer(-9223372036854775808)"),
        ("c2 420100", "Integer(256)"),
        ("c3 420100", "Integer(-257)"),
        ("f9c400", "Float(-4.0)"),
        ("c0 74323031332d30332d32315432303a30343a30305a", "Integer(1363896240)"),
        ("c1 fb41d452d9ec200000", "Float(1363896240.5)"),
        ("d9d9f7 c1 1a514b67b0", "Integer(1363896240)"),
        ("5f 420102 4103 ff", "Opaque([1, 2, 3])"),
        ("7f 6161 60 6162 ff", r#"Text("ab")"#),
    ] {
        let expected = format!("/99/0/1={expected}");
        reads(Cbor, "/99/0/1", item, &expected);
        reads(Lwm2mCbor, "", &format!("a1 8318630001 {item}"), &expected);
    }
}

#[test]
fn lwm2m_cbor_keys_are_ids_or_arrays() {
    for payload in
        ["bf03bf00bf 0905 06bf0101ff ffffff", "a1820300a2 0905 9f0601ff01", "a2 03a182000905 03a18300060101"]
    {
        reads(Lwm2mCbor, "/3", payload, "/3/0/9=Integer(5) /3/0/6/1=Integer(1)");
    }
}

#[test]
fn names_may_be_relative_or_have_the_alternate_path() {
    for name in ["/lw/3/0/9", "/3/0/9", "3/0/9", "0/9"] {
        reads(SenmlJson, "/3", &format!(r#"[{{"n":"{name}","v":5}}]"#), "/3/0/9=Integer(5)");
    }
    reads(Json, "/2", r#"{"e":[{"n":"2/2/101","v":5}]}"#, "/2/2/2/101=Integer(5)");
    reads(
        Json,
        "/3",
        r#"{"e":[{"n":"2/0","ov":"1:2","t":-5}],"bn":"/3/0/2","bt":9}"#,
        "/3/0/22/0=Link(1, 2)@4",
    );
    let based = r#"[{"bn":"/3/0/9","bv":9007199254740992,"bu":"A"},{"v":1,"x":[]},{"bv":0,"v":2,"u":"B"}]"#;
    reads(SenmlJson, "", based, "/3/0/9=Integer(9007199254740993)A /3/0/9=Integer(2)B");
}

#[test]
fn empty_instances_have_no_values() {
    let named = r#"[{"n":"/3/0"},{"n":"/3/0/6"}]"#;
    for (format, payload) in
        [(Text, ""), (Json, "{}"), (Tlv, "0000"), (SenmlCbor, "80"), (Lwm2mCbor, "bfff"), (SenmlJson, named)]
    {
        reads(format, "/3", payload, "");
    }
}

#[test]
fn an_unusable_value_is_rejected_and_the_others_are_kept() {
    let check =
        |format, payload: String, why| reads(format, "/3/0", &payload, &format!("/3/0/9=Integer(5) {why}"));
    for (record, why) in [
        (
            r#""n":"/d1/3/0/9","v":1"#,
            r#""/d1/3/0/9": not a path such as /3303/0/5700; gateway prefixes are not supported"#,
        ),
        (r#""n":"/4/0/2","v":1"#, "/4/0/2: outside the requested path /3/0"),
        (r#""v":1"#, "/3/0: only a resource or a resource instance can have a value"),
        (r#""n":"9""#, "/3/0/9: the record has no value"),
        (r#""n":"9","v":1,"vs":"a""#, "/3/0/9: the record has more than one value"),
        (r#""n":"9","v":null"#, r#"/3/0/9: "null" is not a valid value"#),
        (r#""n":"9","v":1e999"#, "/3/0/9: inf is not a finite number"),
        (r#""n":"9","v":1,"t":"now""#, "/3/0/9: field t is not a number"),
        (r#""n":"9","vd":"?""#, r#"/3/0/9: "?" is not valid Base64"#),
        (r#""n":"9","v":1,"x_":1"#, r#"/3/0/9: the mandatory field "x_" is not supported"#),
    ] {
        check(SenmlJson, format!(r#"[{{{record}}},{{"n":"9","v":5}}]"#), why);
    }
    for (pair, why) in [
        ("626431 a1 83030009 01", r#""d1": gateway prefixes are not supported"#),
        ("83030009 f6", "/3/0/9: the value is null or undefined"),
        ("83030009 f97e00", "/3/0/9: NaN is not a finite number"),
        ("83030009 c48120", "/3/0/9: the content of CBOR tag 4 is not valid"),
        ("8303001a00010000 01", "/3/0/: a key is not a valid id"),
        ("850300060000 01", "/3/0/6/0/: the path has more than four ids"),
    ] {
        check(Lwm2mCbor, format!("a2 {pair} 83030009 05"), why);
    }
    reads(SenmlJson, "", r#"[{"v":1}]"#, "a record has no name");
    check(Tlv, "c30a010203 c10905".to_owned(), "/3/0/10: 3 is not a valid length for the type Integer");
    check(Tlv, "c20061ff c10905".to_owned(), "/3/0/0: the text is not valid UTF-8 at byte 1");
}

#[test]
fn a_malformed_payload_gets_its_cause() {
    for (format, payload, cause) in [
        (Tlv, "c80914 4f", "in /3/0/9, element 9 has only 1 of 20 bytes"),
        (Tlv, "8206 8006", "in /3/0/6, element 6 is at the wrong level"),
        (Cbor, "0101", "data follows the last item at byte 1"),
        (Cbor, "7b00ffffffffffffff", "a string is longer than the payload at byte 9"),
        (Cbor, &"81".repeat(100_000), "the nesting is too deep at byte 16"),
        (Lwm2mCbor, "bf03", "the payload is truncated at byte 2"),
        (SenmlCbor, "8101", "record 1 is not a map"),
        (SenmlJson, "[{", "EOF while parsing an object at line 1 column 2"),
        (Json, r#"{"v":1}"#, "expected an array of records"),
    ] {
        reads(format, "/3/0/9", payload, &format!("the payload is not valid {format}: {cause}"));
    }
    reads(Tlv, "/3/0", &"c009".repeat(10_001), "the payload has more than 10000 values");
}

#[test]
fn requests_have_the_layout_that_devices_expect() {
    for (format, at, values, expected) in [
        (Text, "/1/0/6", "/1/0/6=true", "1"),
        (Cbor, "/3/0/13", "/3/0/13=2013-03-21T21:04:00+01:00", "c1 1a514b67b0"),
        (Tlv, "/2", "/2/5/2/101=15 /2/5/0=3", "080508 c10003 830241650f"),
        (Tlv, "/3/0/6", "/3/0/6/0=1 /3/0/6/1=5", "8606 410001 410105"),
        (Tlv, "/3/0/6/1", "/3/0/6/1=5", "410105"),
        (Json, "/5/0", "/5/0/0=fbff", r#"{"bn":"/5/0/","e":[{"n":"0","sv":"+/8="}]}"#),
        (SenmlJson, "/5/0/0", "/5/0/0=fbff", r#"[{"bn":"/lw/5/0/0","vd":"-_8"}]"#),
        (SenmlCbor, "/3", "/3/0/22/0=1:2", "81a3 21662f6c772f332f 0066302f32322f30 63766c6f63313a32"),
        (Lwm2mCbor, "", "/6/0/0=1.5 /1/0/1=60", "a2 01a100a101183c 06a100a100fb3ff8000000000000"),
    ] {
        assert_eq!(write(format, at, values), Ok(bytes(format, expected)), "{format} {values}");
    }
    let paths = [path("/3/0"), path("")];
    assert_eq!(encode_paths(SenmlJson, "/lw", &paths).unwrap(), br#"[{"n":"/lw/3/0"},{"n":"/lw/"}]"#);
    assert_eq!(encode_paths(SenmlCbor, "", &paths), Ok(octets("82 a100642f332f30 a100612f")));
}

#[test]
fn a_request_that_a_device_could_misread_is_not_encoded() {
    for (format, at, values, cause) in [
        (Tlv, "/33000/0", "/33000/0/1=60", "the type of /33000/0/1 is unknown"),
        (Lwm2mCbor, "/3", "/3/0/6=1 /3/0/6/0=1", "/3/0/6 has more than one value"),
        (Tlv, "/3/0", "/1/0/1=60", "outside the requested path"),
        (Opaque, "/1/0/1", "/1/0/1=60", "is not Opaque"),
    ] {
        let error = write(format, at, values).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    for (at, text, name) in [
        ("/1/0/1", "1.5", "Integer"),
        ("/1/0/1", "9007199254740993.0", "Integer"),
        ("/3442/0/125", "-1", "Unsigned Integer"),
        ("/3/0/13", "2026-01-31T12:00:00", "Time"),
    ] {
        let error = RESOURCES.parse_value(&path(at), text).unwrap_err();
        assert!(error.starts_with(&format!("{at}: {text:?} is not a valid {name}; expected")), "{error}");
    }
}
