mod definitions;
mod formats;
mod fuzz;
mod round_trip;

use super::*;
use firmware::Progress;

fn octets(hex: &str) -> Vec<u8> {
    data_encoding::HEXLOWER.decode(hex.replace(' ', "").as_bytes()).unwrap()
}

fn entries(format: u32, path: &str, payload: &[u8]) -> Result<Vec<Entry>, PayloadError> {
    read(Some(format), &ResourcePath::parse(path).unwrap(), payload, &Resources::default())
}

fn check(format: u32, path: &str, payload: &[u8], expected: &str) {
    let line = |entry: &Entry| {
        let time = entry.time.map(|time| format!("@{time}")).unwrap_or_default();
        format!("{}={:?}{time}", entry.path, entry.value)
    };
    let lines =
        entries(format, path, payload).map(|entries| entries.iter().map(line).collect::<Vec<_>>().join(" "));
    assert_eq!(lines.unwrap_or_else(|error| error.to_string()), expected);
}

#[test]
fn tlv_is_read_with_the_defined_resource_types() {
    let recorded = octets("c800144f70656e204d6f62696c6520416c6c69616e6365 8606410001410105 c10964");
    let expected =
        r#"/3/0/0=Text("Open Mobile Alliance") /3/0/6/0=Integer(1) /3/0/6/1=Integer(5) /3/0/9=Integer(100)"#;
    check(TLV, "/3/0", &recorded, expected);
    check(1_542, "/3303", &octets("0701 e4164441a8cccd"), "/3303/1/5700=Float(21.1)");
    check(TLV, "/4/0/2", &octets("c102a5"), "/4/0/2=Integer(-91)");
    for broken in ["c8", "c80014 4f", "0200 0000", "8206 8006"] {
        check(TLV, "/3", &octets(broken), "the payload is not valid TLV");
    }
}

#[test]
fn tlv_round_trips() {
    let values = [
        (1, Value::Integer(-129)),
        (2, Value::Integer(128)),
        (6, Value::Boolean(true)),
        (7, Value::Text("U".repeat(300))),
        (5_700, Value::Float(0.1)),
    ];
    let read = entries(TLV, "/1/0", &tlv::write(&values)).unwrap();
    assert!(read.iter().map(|entry| (entry.path.ids()[2], entry.value.clone())).eq(values));
}

#[test]
fn senml_base_values_are_resolved_before_names_are_parsed() {
    let json = br#"[{"bn":"/3/","bt":1700000000,"n":"0/9","v":5.0},{"n":"0/0","vs":"ACME","t":-5},{"n":"x","v":1},{"bn":"","n":"/3303/0/5700","v":"21.5"}]"#;
    let expected =
        r#"/3/0/9=Integer(5)@1700000000 /3/0/0=Text("ACME")@1699999995 /3303/0/5700=Float(21.5)@1700000000"#;
    check(110, "", json, expected);
    check(
        11_543,
        "/1/0",
        br#"{"e":[{"n":"6","bv":true},{"n":"7","sv":"U"}]}"#,
        r#"/1/0/6=Boolean(true) /1/0/7=Text("U")"#,
    );
    // [{-2: "/3303/0/", 0: "5700", 2: 21.5 in half precision}], with and without lengths.
    for cbor in [
        "81 a3 21 682f333330332f302f 00 6435373030 02 f94d60",
        "9f bf 21 682f333330332f302f 00 6435373030 02 f94d60 ff ff",
    ] {
        check(112, "", &octets(cbor), "/3303/0/5700=Float(21.5)");
    }
    check(
        112,
        "",
        &octets("9b00ffffffffffffff a1 00 7b00ffffffffffffff"),
        "the payload is not valid SenML in CBOR",
    );
    check(0, "/3/0/9", b"100", "/3/0/9=Integer(100)");
    check(41, "/3/0", b"<a/>", "Content-Format 41 is not supported");
}

#[test]
fn cbor_numbers_keep_their_decimal_digits() {
    for (number, expected) in [
        ("fa41accccd", "Float(21.6)"),
        ("fa4f000000", "Float(2147483648.0)"),
        ("fb40359999a0000000", "Float(21.600000381469727)"),
        ("c4 82 20 18d8", "Float(21.6)"),
        ("c4 82 21 396ab2", "Float(-273.15)"),
        ("c4 9f 02 03 ff", "Float(300.0)"),
    ] {
        let cbor = format!("81 a3 21 682f333330332f302f 02 {number} 00 6435373030");
        check(112, "", &octets(&cbor), &format!("/3303/0/5700={expected}"));
    }
}

#[test]
fn registrations_are_read_as_devices_write_them() {
    let register = |query: &str, links: &str| {
        let mut registration = Registration::default();
        let query: Vec<String> = query.split('&').map(str::to_owned).collect();
        registration.update(&query, links.as_bytes()).map(|()| registration)
    };
    for (query, is_queued) in
        [("ep=a&b=UQ", true), ("lwm2m=1.1&ep=a&b=U&Q", true), ("Q&lwm2m=1.1&b=U", true), ("ep=a", false)]
    {
        assert_eq!(register(query, "").unwrap().is_queued, is_queued, "{query}");
    }
    for (links, root, objects) in [
        (r#"</>;rt="oma.lwm2m";ct=110,</1>;ver=1.1,</1/0>,</10>;ver="1.1""#, "", "/1 /1/0 /10"),
        ("</2>,</3/0>,</3/0>,</>;ct=11543;hb", "", "/2 /3/0"),
        (r#"</lw>;rt="oma.lwm2m", </lw/3/0>"#, "/lw", "/3/0"),
    ] {
        let registration = register("ep=a&lt=60", links).unwrap();
        let parameters = registration.parameters();
        let parameter =
            |wanted: &str| parameters.iter().find(|(name, _)| *name == wanted).unwrap().1.as_str();
        assert_eq!((parameter("root"), parameter("objects")), (root, objects));
        assert_eq!(Registration::of_parameters(parameter), registration);
    }
    assert_eq!(register("lt=soon", ""), Err(RegistrationError::Lifetime));
    assert_eq!(register("ep=a", &"</3303/0>,".repeat(10_000)), Err(RegistrationError::TooManyObjects));
}

#[test]
fn update_progress_follows_from_the_last_state() {
    for (state, result, has_new_version, expected) in [
        (1, 0, false, Progress::Running),
        (2, 0, false, Progress::Downloaded),
        (0, 1, false, Progress::Done),
        (0, 0, true, Progress::Done),
        (0, 0, false, Progress::Running),
        (2, 8, false, Progress::Failed(8, "the update has failed")),
    ] {
        let values = entries(TLV, "/5/0", &[0xc1, 3, state, 0xc1, 5, result]).unwrap();
        assert_eq!(firmware::progress(&values, has_new_version), expected);
    }
}

#[test]
fn a_csv_file_is_read_as_spreadsheets_save_it() {
    let table = Resources::default()
        .with("\u{feff}\r\nResource;Type;Unit;Container\r\n\r\n/3303/0/5700; Float ;K;heat\r\n;;;\r\n")
        .unwrap();
    let container = |path| table.container(&ResourcePath::parse(path).unwrap()).unwrap();
    let heat =
        Container { name: "heat-2".to_owned(), reading: "heat".to_owned(), unit: Some("K".to_owned()) };
    assert_eq!(container("/3303/2/5700"), heat);
    assert_eq!(
        container("/9/0/1"),
        Container { name: "object9".to_owned(), reading: "r1".to_owned(), unit: None }
    );
    let error = Resources::default().with("resource,type\n3303/5700,real").unwrap_err();
    assert!(error.to_string().starts_with("line 2: \"real\" is not a valid type"), "{error}");
}
