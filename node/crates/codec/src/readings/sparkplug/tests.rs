//! The payloads in hexadecimal were encoded by pysparkplug 0.6.1.

use super::{wire::*, *};
use crate::readings::{Arrival, NewBatch, READINGS_MAX, Reading, Value, stored};
use banyan_model::StatusCode;
use proptest::{collection::vec, prelude::*, sample::Index};

/// 2026-12-23T12:00:00Z.
const NOON: Timestamp = Timestamp(1_798_027_200_000);
const ARRIVAL: Arrival = Arrival { at: NOON, time: None, zone: None };

/// One metric of each scalar datatype, then a null, bytes, a file and an array.
const DATATYPES: &str = "\
    0898849796aa3412090a0269382001508001120b0a03693136200250feff03120d0a0369333220035090ddfbff0f12120a036936\
    342004588080808080808080800112090a027538200550ff01120b0a03753136200650ffff03120d0a03753332200750ffffffff\
    0f12120a03753634200858ffffffffffffffffff01120a0a01662009659a99ad41120e0a0164200a69343333333333d33f12070a\
    0162200b700112090a0173200c7a026f6e120b0a0174200e7a0454c3bc72120b0a026964200f7a03312d32120d0a026174200d58\
    80d2e5ecb833120a0a046e756c6c20033801120c0a0372617720118201026162120d0a0466696c6520128201026162120d0a046c\
    697374201682010201021800";
/// `bdSeq`, `Node Control/Rebirth`, the Float `hall/temp` (alias 1, with a unit) and the Int8 `hall/tilt` (alias 2).
const BIRTH: &str = "\
    08a0b79396aa34120b0a05626453657120045803121c0a144e6f646520436f6e74726f6c2f526562697274681009200b7000123e\
    0a0968616c6c2f74656d70100120094a280a07656e67486967680a07656e67556e6974120b080a3100000000008056401207080c\
    4203c2b043650000ac4112120a0968616c6c2f74696c741002200150ff011800";
/// Only aliases and values. The first metric is historical and has its own timestamp.
const DATA: &str = "\
    0898849796aa341210100118d0a19596aa34280165cdccac4112071001659a99ad411205100250fb011801";
/// The definition `Motor` and its instance `m1` (alias 4), which has an Int16 and a nested template.
const TEMPLATE_BIRTH: &str = "\
    08a0b79396aa3412190a054d6f746f72201392010d12090a0372706d20025000280112360a026d311004201392012b120a0a0372\
    706d200250840712140a0366616e201392010a12080a026f6e200b700122054d6f746f722800";
/// The instance by alias, with members that have no datatypes.
const TEMPLATE_DATA: &str = "\
    0898849796aa341232100418b0fc9696aa3492012612090a0372706d50fcf80312100a0366616e92010812060a026f6e70012205\
    4d6f746f722800";

fn hex(text: &str) -> Vec<u8> {
    data_encoding::HEXLOWER.decode(text.as_bytes()).unwrap()
}

fn varint(number: u64, value: u64) -> Vec<u8> {
    let mut out = Vec::new();
    write_varint(&mut out, number << 3);
    write_varint(&mut out, value);
    out
}

fn bytes(number: u64, value: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    write_varint(&mut out, number << 3 | 2);
    write_bytes(&mut out, value.as_ref());
    out
}

fn metric(fields: &[Vec<u8>]) -> Vec<u8> {
    bytes(2, fields.concat())
}

/// Returns a metric with the value `true` and these other fields.
fn flag(fields: &[Vec<u8>]) -> Vec<u8> {
    metric(&[fields.concat(), varint(14, 1)])
}

fn resolve(birth: &[u8], data: &[u8]) -> String {
    Definitions::of_birth(birth).unwrap().media_type_for(data).unwrap()
}

/// Parses a payload as on arrival and again as from storage, and formats each reading as `12:00:00 name=value unit`.
fn read(media_type: &str, payload: &[u8]) -> Result<Vec<String>, Refusal> {
    let batch = NewBatch::read(Some(media_type), payload, ARRIVAL)?;
    let readings = stored(Some(&batch.media_type), payload, NOON, batch.span);
    assert_eq!(readings.len(), batch.count);
    if let Some(span) = batch.span {
        assert_eq!((readings[0].time, readings[batch.count - 1].time), (span.first, span.last));
    }
    let format = |Reading { time, name, value, unit }| {
        let time = time.to_string().replace("2026-12-23T", "").replace('Z', "");
        let value = match value {
            Value::Number(number) => number.to_string(),
            Value::Text(text) => format!("'{text}'"),
            Value::Bool(flag) => flag.to_string(),
        };
        format!("{time} {}={value} {}", name.unwrap_or_default(), unit.unwrap_or_default()).trim().to_owned()
    };
    Ok(readings.into_iter().map(format).collect())
}

/// Checks the readings of a payload that follows a birth message.
#[track_caller]
fn check(birth: &[u8], payload: &[u8], expected: &[&str]) {
    assert_eq!(read(&resolve(birth, payload), payload).unwrap(), expected);
}

#[test]
fn every_scalar_datatype_is_a_reading() {
    let expected = [
        "11:59:59 i8=-128",
        "11:59:59 i16=-2",
        "11:59:59 i32=-70000",
        "11:59:59 i64=-9223372036854775808",
        "11:59:59 u8=255",
        "11:59:59 u16=65535",
        "11:59:59 u32=4294967295",
        "11:59:59 u64=18446744073709551615",
        "11:59:59 f=21.7",
        "11:59:59 d=0.30000000000000004",
        "11:59:59 b=true",
        "11:59:59 s='on'",
        "11:59:59 t='Tür'",
        "11:59:59 id='1-2'",
        "11:59:59 at='2026-01-05T10:00:00Z'",
    ];
    check(&[], &hex(DATATYPES), &expected);
}

#[test]
fn integers_may_be_sign_extended_or_in_either_field() {
    for (datatype, field, bits, expected) in [
        (1, 10, 0xfb, "12:00:00 n=-5"),
        (1, 10, 0xffff_fffb, "12:00:00 n=-5"),
        (3, 10, u64::MAX, "12:00:00 n=-1"),
        (7, 11, 0xffff_ffff, "12:00:00 n=4294967295"),
    ] {
        check(&[], &metric(&[bytes(1, "n"), varint(4, datatype), varint(field, bits)]), &[expected]);
    }
}

#[test]
fn floating_point_numbers_are_short_and_finite() {
    let double = |number: f64| metric(&[bytes(1, "n"), vec![13 << 3 | 1], number.to_le_bytes().to_vec()]);
    let payload = [20.0, -0.0, 1e300, f64::NAN, f64::NEG_INFINITY].map(double).concat();
    check(&[], &payload, &["12:00:00 n=20", "12:00:00 n=0", "12:00:00 n=1e300"]);
}

#[test]
fn metrics_without_a_usable_name_or_value_are_skipped() {
    let payload = [
        flag(&[]),
        flag(&[bytes(1, "n".repeat(NAME_MAX + 1))]),
        flag(&[bytes(1, "null"), varint(7, 1)]),
        flag(&[bytes(1, "Device Control/Reboot")]),
        metric(&[bytes(1, "empty"), bytes(15, "")]),
        metric(&[bytes(1, "table"), varint(4, 16), bytes(17, varint(1, 0))]),
        metric(&[bytes(1, "year"), varint(4, 13), varint(11, 1 << 62)]),
        flag(&[bytes(1, b"T\xfcr"), varint(99, 1)]),
    ];
    check(&[], &payload.concat(), &["12:00:00 T\u{fffd}r=true"]);
}

#[test]
fn a_birth_message_has_readings_except_for_its_protocol_metrics() {
    check(&[], &hex(BIRTH), &["11:59:00 hall/temp=21.5 °C", "11:59:00 hall/tilt=-1"]);
}

#[test]
fn aliases_get_their_names_datatypes_and_units_from_the_birth_message() {
    let expected = ["11:59:30 hall/temp=21.6 °C", "11:59:59 hall/temp=21.7 °C", "11:59:59 hall/tilt=-5"];
    check(&hex(BIRTH), &hex(DATA), &expected);
}

#[test]
fn names_get_their_datatypes_and_units_from_the_birth_message() {
    let payload = [metric(&[bytes(1, "hall/tilt"), varint(10, 0xfb)]), flag(&[bytes(1, "hall/temp")])];
    check(&hex(BIRTH), &payload.concat(), &["12:00:00 hall/tilt=-5", "12:00:00 hall/temp=true °C"]);
}

#[test]
fn the_media_type_has_a_stable_format_and_only_the_needed_definitions() {
    let expected = "application/x-sparkplug-b; metrics=EwEACWhhbGwvdGVtcAPCsEMDAgYDaWx0AA";
    assert_eq!(resolve(&hex(BIRTH), &hex(DATA)), expected);
    let complete = metric(&[bytes(1, "hall/tilt"), varint(4, 1), varint(10, 1)]);
    assert_eq!(resolve(&hex(BIRTH), &complete), MEDIA_TYPE);
    let respelled = "Application/X-Sparkplug-B;a=b;METRICS=\"EwEACWhhbGwvdGVtcAPCsEMDAgYDaWx0AA\"";
    assert_eq!(read(respelled, &hex(DATA)), read(expected, &hex(DATA)));
}

#[test]
fn unknown_and_ambiguous_aliases_are_not_guessed() {
    check(&[], &hex(DATA), &["11:59:30 alias 1=21.6", "11:59:59 alias 1=21.7"]);
    let birth = ["a", "b"].map(|name| metric(&[bytes(1, name), varint(2, 0), varint(4, 3)])).concat();
    let payload = [metric(&[bytes(1, "b"), varint(2, 0), varint(10, 7)]), flag(&[varint(2, 0)])];
    check(&birth, &payload.concat(), &["12:00:00 b=7", "12:00:00 alias 0=true"]);
}

#[test]
fn members_of_templates_are_named_after_their_instance() {
    check(&[], &hex(TEMPLATE_BIRTH), &["11:59:00 m1/rpm=900", "11:59:00 m1/fan/on=true"]);
    check(&hex(TEMPLATE_BIRTH), &hex(TEMPLATE_DATA), &["11:59:58 m1/rpm=-900", "11:59:58 m1/fan/on=true"]);
    check(&[], &hex(TEMPLATE_DATA), &["11:59:58 alias 4/fan/on=true"]);
}

#[test]
fn deeply_nested_templates_are_skipped() {
    let nested = |depth| {
        (0..depth).fold(flag(&[bytes(1, "n")]), |members, _| metric(&[bytes(1, "t"), bytes(18, members)]))
    };
    let counts = [payload::DEPTH_MAX, payload::DEPTH_MAX + 1, 2_000]
        .map(|depth| read(MEDIA_TYPE, &nested(depth)).unwrap().len());
    assert_eq!(counts, [1, 0, 0]);
}

#[test]
fn a_missing_or_unset_timestamp_falls_back_to_the_payload_and_then_to_the_arrival() {
    let at = |millis: i64| varint(3, millis as u64);
    let metrics = [flag(&[bytes(1, "a"), at(NOON.0 - 5_000)]), flag(&[bytes(1, "b"), at(7_000)])].concat();
    check(&[], &metrics, &["11:59:55 a=true", "12:00:00 b=true"]);
    let dated = [metrics, varint(1, NOON.0 as u64 - 1_000)].concat();
    check(&[], &dated, &["11:59:55 a=true", "11:59:59 b=true"]);
    let refusal = read(MEDIA_TYPE, &flag(&[bytes(1, "a"), at(-1)])).unwrap_err();
    assert_eq!(
        refusal.info,
        "a: more than a day ahead of the server clock; send prices or forecasts over HTTP with enough time, as in ?ahead=7d"
    );
}

#[test]
fn other_content_is_not_a_payload() {
    let data = hex(DATA);
    for payload in [b"85", &b"21.5"[..], br#"{"online":true}"#, &[0xff; 11], &data[..20], &varint(2, 1)] {
        assert_eq!(read(MEDIA_TYPE, payload).unwrap_err().info, "readings: not a valid Sparkplug B payload");
        assert!(Definitions::of_birth(payload).is_none());
        assert_eq!(Definitions::default().media_type_for(payload), None);
    }
    for value in ["!", "Ew", "EwEFAWEA", "EwEAAAA"] {
        let refusal = read(&format!("{MEDIA_TYPE}; metrics={value}"), &data).unwrap_err();
        assert!(refusal.info.starts_with("Content-Type: "), "{value}");
    }
}

#[test]
fn a_payload_has_the_size_limit_of_a_batch() {
    let payload = |count| flag(&[bytes(1, "n")]).repeat(count);
    assert_eq!(read(MEDIA_TYPE, &payload(READINGS_MAX)).unwrap().len(), READINGS_MAX);
    assert_eq!(read(MEDIA_TYPE, &payload(READINGS_MAX + 1)).unwrap_err().status, StatusCode::PayloadTooLarge);
}

#[test]
fn definitions_and_media_types_have_a_bounded_size() {
    let defined = |alias| metric(&[bytes(1, format!("{alias:x<NAME_MAX$}")), varint(2, alias)]);
    let definitions = Definitions::of_birth(&(0..20_000).flat_map(defined).collect::<Vec<u8>>()).unwrap();
    assert!(definitions.memory_bytes() < definitions::BYTES_MAX + 1_000);
    let data: Vec<u8> = (0..2_000).flat_map(|alias| flag(&[varint(2, alias)])).collect();
    let media_type = definitions.media_type_for(&data).unwrap();
    assert!(media_type.len() < parameter::BYTES_MAX / 3 * 4 + 1_000);
    let readings = read(&media_type, &data).unwrap();
    assert!(readings[0].starts_with("12:00:00 0xxx"));
    assert_eq!(readings[999], "12:00:00 alias 999=true");
}

/// Returns the envelopes that Eclipse Tahu writes for GZIP and for its default, DEFLATE.
fn compressed(payload: &[u8]) -> [Vec<u8>; 2] {
    let envelope = |encoder: &mut dyn std::io::Read, metrics: Vec<u8>| {
        let mut body = Vec::new();
        encoder.read_to_end(&mut body).unwrap();
        [metrics, bytes(4, "SPBV1.0_COMPRESSED"), bytes(5, body)].concat()
    };
    let level = flate2::Compression::default();
    let algorithm = metric(&[bytes(1, "algorithm"), varint(4, 12), bytes(15, "GZIP")]);
    [
        envelope(&mut flate2::read::GzEncoder::new(payload, level), algorithm),
        envelope(&mut flate2::read::ZlibEncoder::new(payload, level), Vec::new()),
    ]
}

#[test]
fn a_compressed_payload_has_the_readings_of_its_body() {
    let expected = ["11:59:30 hall/temp=21.6 °C", "11:59:59 hall/temp=21.7 °C", "11:59:59 hall/tilt=-5"];
    for (birth, mut data) in compressed(&hex(BIRTH)).into_iter().zip(compressed(&hex(DATA))) {
        check(&birth, &data, &expected);
        // Release 0.4.0 stored the span of the envelope.
        let span = banyan_model::readings::MeasuredSpan::at(NOON);
        let readings = stored(Some(MEDIA_TYPE), &data, NOON, Some(span));
        assert_eq!(readings.iter().map(|reading| reading.time).collect::<Vec<_>>(), [NOON; 2]);
        *data.last_mut().unwrap() ^= 1;
        assert_eq!(read(MEDIA_TYPE, &data).unwrap_err().info, "readings: not a valid Sparkplug B payload");
    }
}

#[test]
fn a_compressed_payload_expands_in_proportion_to_its_size() {
    let long = metric(&[bytes(1, "n"), bytes(15, "x".repeat(100_000))]);
    for payload in [compressed(&long), compressed(&flag(&[bytes(1, "n")]).repeat(150))].concat() {
        assert!(read(MEDIA_TYPE, &payload).unwrap_err().info.contains("send it uncompressed"));
    }
    let numbered: Vec<u8> =
        (0..READINGS_MAX).flat_map(|at| flag(&[bytes(1, format!("hall/door {at}"))])).collect();
    assert_eq!(read(MEDIA_TYPE, &compressed(&numbered)[0]).unwrap().len(), READINGS_MAX);
}

proptest! {
    #[test]
    fn corrupted_payloads_never_panic_or_give_an_invalid_media_type(
        pair in prop::sample::select(vec![[BIRTH, DATA], [TEMPLATE_BIRTH, TEMPLATE_DATA], [DATATYPES, DATATYPES]]),
        changes in vec((0..2_usize, any::<Index>(), any::<u8>()), 1..4),
    ) {
        let mut pair = pair.map(hex);
        for (payload, at, byte) in changes {
            *at.get_mut(&mut pair[payload]) = byte;
        }
        let [birth, data] = pair;
        let media_type = Definitions::of_birth(&birth).unwrap_or_default().media_type_for(&data);
        if let Some(Err(refusal)) = media_type.map(|media_type| read(&media_type, &data)) {
            prop_assert!(refusal.info.contains("ahead of the server clock"), "{}", refusal.info);
        }
    }
}
