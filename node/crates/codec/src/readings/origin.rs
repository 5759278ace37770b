//! The *origin* of a batch: the arrival time from which its readings without a usable timestamp count (docs/decisions/0124).
//!
//! Usually the newest of these readings ends the span, which therefore determines the origin. Otherwise the origin is the
//! last parameter of the media type as which the readings are decoded.

use banyan_model::Timestamp;

const PARAMETER: &str = "; banyan-origin=";

/// Returns a media type without its origin, and that origin.
pub fn split_origin(media_type: &str) -> (&str, Option<Timestamp>) {
    let mut rest = media_type;
    let mut origin = None;
    while let Some((before, value)) = rest.rsplit_once(PARAMETER)
        && let Ok(millis) = value.parse()
    {
        rest = before;
        origin = origin.or(Some(Timestamp(millis)));
    }
    (rest, origin)
}

/// Replaces or removes the origin in a media type.
pub fn set_origin(media_type: &mut String, origin: Option<Timestamp>) {
    media_type.truncate(split_origin(media_type).0.len());
    if let Some(origin) = origin {
        media_type.extend([PARAMETER, &origin.0.to_string()]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::readings::{Arrival, NewBatch, batch::read_message, stored};
    use proptest::prelude::*;

    const SENML: &str = "application/senml+json";
    const AT: i64 = 1_767_607_200;
    const DAY: i64 = 86_400;
    const OFFSETS: &[i64] = &[-900_000, -3_600, -60, 0, 1, 50_000, DAY, DAY + 1, 900_000];

    proptest! {
        #[test]
        fn each_reading_keeps_its_time_in_every_mix_and_in_every_copy(
            times in prop::collection::vec((prop::sample::select(OFFSETS), any::<bool>()), 1..5),
            delay in 0..30 * DAY,
            sent_origins in 0..3_usize,
        ) {
            let records = times.iter().enumerate().map(|(index, (offset, is_absolute))| {
                format!(r#"{{"n": "x{index}", "t": {}, "v": 1}}"#, offset + if *is_absolute { AT } else { 0 })
            });
            let payload = format!("[{}]", records.collect::<Vec<_>>().join(","));
            let declared = SENML.to_owned() + &format!("{PARAMETER}1").repeat(sent_origins);
            let at = Timestamp(AT * 1000);
            let arrival = Arrival { at, time: None, zone: None };
            let forecast = NewBatch::read_ahead(Some(&declared), payload.as_bytes(), arrival, 20 * DAY * 1000).unwrap();
            let message = read_message(Some(&declared), payload.as_bytes(), arrival).unwrap();

            for (NewBatch { media_type, span, .. }, offset_max) in [(forecast, 20 * DAY), (message, DAY)] {
                prop_assert_eq!(split_origin(&media_type).0, SENML);
                let created = if span.is_some() { Timestamp((AT + delay) * 1000) } else { at };
                let mut readings = stored(Some(&media_type), payload.as_bytes(), created, span);
                let ends = (readings[0].time, readings[times.len() - 1].time);
                prop_assert_eq!(span.map_or((at, at), |span| (span.first, span.last)), ends);
                readings.sort_by_key(|reading| reading.name.clone());
                for (reading, (offset, _)) in readings.iter().zip(&times) {
                    prop_assert_eq!(reading.time.0, 1000 * if *offset > offset_max { AT } else { AT + offset });
                }
            }
        }
    }
}
