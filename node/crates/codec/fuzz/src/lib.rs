//! Properties that the fuzz targets check: anything that decodes can be encoded in every format and decoded unchanged.

pub mod import;
pub mod influxql;
pub mod onem2m;

use banyan_codec::{
    Edition, Expect, Format, Limits, Style, decode, encode_body,
    readings::{self, Arrival, NewBatch, Writer, sparkplug, stored},
};
use banyan_model::{Body, Timestamp};

/// Decodes the input as a body in `format`. Panics if the result does not survive a round trip.
pub fn read(format: Format, bytes: &[u8]) {
    let limits = Limits::default();
    let body = decode(format, bytes, &limits, Expect::Any);
    if matches!(body, Body::None | Body::Malformed(_)) {
        return;
    }
    for format in [Format::Xml, Format::Json] {
        let Some(written) = encode_body(format, &body) else { continue };
        let again = decode(format, &written, &limits, Expect::Any);
        // The encoded form may be longer or deeper and exceed a limit. Anything else must round-trip.
        if matches!(again, Body::Malformed(_)) && exceeds(&limits, &written) {
            continue;
        }
        // XML allows fewer characters and content forms than JSON, so the first conversion may be lossy. Later ones
        // must not be.
        let settled = encode_body(format, &again).map(|written| decode(format, &written, &limits, Expect::Any));
        assert_eq!(settled.as_ref(), Some(&again), "{}", String::from_utf8_lossy(&written));
        let _ = encode_body(Style { format, edition: Edition::V1 }, &body);
    }
}

fn exceeds(limits: &Limits, written: &[u8]) -> bool {
    let opened = written.iter().filter(|byte| matches!(byte, b'<' | b'{' | b'[' | b',')).count();
    written.len() > limits.bytes_max || opened > limits.depth_max
}

/// Parses the input as a batch of readings; the first byte selects the media type. Panics if the stored batch differs,
/// or if its readings do not survive a round trip.
pub fn readings(bytes: &[u8]) {
    const MEDIA_TYPES: [Option<&str>; 7] = [
        None,
        Some("text/plain"),
        Some("application/json"),
        Some("application/senml+json"),
        Some("application/x-ndjson"),
        Some("text/csv"),
        Some(sparkplug::MEDIA_TYPE),
    ];
    let Some((choice, content)) = bytes.split_first() else { return };
    let media_type = MEDIA_TYPES[usize::from(*choice) % MEDIA_TYPES.len()];
    // A Sparkplug B payload is its own birth message, so that its metrics can refer to each other's definitions.
    let birth = media_type.filter(|media_type| sparkplug::is_media_type(media_type));
    let definitions = birth.and_then(|_| sparkplug::Definitions::of_birth(content));
    let resolved =
        definitions.map(|definitions| definitions.media_type_for(content).expect("a valid payload"));
    let media_type = resolved.as_deref().or(media_type);
    let arrival = Arrival { at: Timestamp(1_798_027_200_000), time: None, zone: None };
    let Ok(batch) = NewBatch::read(media_type, content, arrival) else { return };
    let readings = stored(Some(&batch.media_type), content, arrival.at, batch.span);
    assert_eq!(readings.len(), batch.count);
    if let Some(span) = batch.span {
        assert_eq!(readings.first().map(|reading| reading.time), Some(span.first));
        assert_eq!(readings.last().map(|reading| reading.time), Some(span.last));
    }
    if let Some(samples) = readings::Samples::stored(Some(&batch.media_type), content, batch.span) {
        let mut sorted = readings.clone();
        sorted.sort_by_key(|reading| (reading.time, reading.name.clone(), reading.unit.clone()));
        assert_eq!(samples.readings(), sorted);
    }
    // Some formats cannot represent earlier times.
    if readings.first().is_none_or(|oldest| oldest.time < Timestamp(300_000_000_000)) {
        return;
    }
    for format in [
        readings::Format::Json,
        readings::Format::JsonLines,
        readings::Format::Csv,
        readings::Format::SenMl,
        readings::Format::Excel { has_decimal_comma: true },
    ] {
        let mut writer = Writer::new(format, false);
        let written = [writer.begin(), writer.readings(&readings), writer.end().to_vec()].concat();
        let again = NewBatch::read(Some(format.media_type()), &written, arrival).expect("a batch");
        let again = stored(Some(format.media_type()), &written, arrival.at, again.span);
        // Excel gets a long integer as text.
        let is_same = |(again, sent): (&readings::Reading, &readings::Reading)| {
            again == sent
                || matches!(format, readings::Format::Excel { .. })
                    && again.value.number().is_some_and(|number| number.as_str().len() > 15)
                    && (again.time, &again.name, again.value.number()) == (sent.time, &sent.name, sent.value.number())
        };
        let is_same = again.len() == readings.len() && again.iter().zip(&readings).all(is_same);
        assert!(is_same, "{format:?} {}: {again:?} {readings:?}", String::from_utf8_lossy(&written));
    }
}
