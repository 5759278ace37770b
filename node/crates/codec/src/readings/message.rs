//! The times of a published message, which is stored even if a reading comes from a wrong clock.

use super::{Arrival, builder::Builder, shape};
use banyan_model::{Refusal, Timestamp, readings::MeasuredSpan};

/// Returns the span of a payload that has arrived at `at`. A reading whose timestamp is too far ahead counts as having none,
/// so queries return it at the end of the span.
///
/// # Errors
/// The payload is not a valid batch for another reason.
pub fn message_span(
    media_type: &str,
    payload: &[u8],
    at: Timestamp,
) -> Result<Option<MeasuredSpan>, Refusal> {
    let arrival = Arrival { at, time: None, zone: None };
    let mut builder = Builder { accepts_future: true, ..Builder::new(at, Some(arrival)) };
    shape::read(Some(media_type), payload, &mut builder)?;
    builder.undate_after(Timestamp(at.0.saturating_add(builder.ahead_ms)));
    if !builder.has_far_offsets() {
        return builder.span(arrival);
    }
    let as_written = builder.clone();
    builder.clear_far_offsets();
    // A forecast keeps its offsets, and only the span tells readers which of the two they have. Where the spans would be
    // equal, that of the message starts one millisecond early.
    Ok(builder.span(arrival)?.map(|span| {
        let is_ambiguous = as_written.start_as_written(span.last) == Some(span.first);
        MeasuredSpan { first: Timestamp(span.first.0 - i64::from(is_ambiguous)), ..span }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::readings::{NewBatch, stored};
    use proptest::prelude::*;

    const SENML: &str = "application/senml+json";
    const AT: i64 = 1_767_607_200;
    const DAY: i64 = 86_400;

    proptest! {
        #[test]
        fn the_times_of_a_batch_do_not_depend_on_when_it_was_copied(
            offsets in prop::collection::vec(prop::sample::select(&[-60, 0, 50_000, 80_000, 100_000, 900_000][..]), 1..4),
            age in prop::option::of(DAY..30 * DAY),
            delay in 0..30 * DAY,
        ) {
            let absolute = age.map(|age| AT - age);
            let record = |time: &i64| format!(r#"{{"n": "x", "t": {time}, "v": 1}}"#);
            let records: Vec<String> = offsets.iter().chain(&absolute).map(record).collect();
            let payload = format!("[{}]", records.join(","));
            let at = Timestamp(AT * 1000);
            let arrival = Arrival { at, time: None, zone: None };
            let forecast = NewBatch::read_ahead(Some(SENML), payload.as_bytes(), arrival, 20 * DAY * 1000).unwrap();
            let message = message_span(SENML, payload.as_bytes(), at).unwrap();

            for (span, offset_max) in [(forecast.span, 20 * DAY), (message, DAY)] {
                let created = if span.is_some() { Timestamp((AT + delay) * 1000) } else { at };
                let readings = stored(Some(SENML), payload.as_bytes(), created, span);
                let times = offsets.iter().map(|offset| if *offset > offset_max { AT } else { AT + offset });
                let mut expected: Vec<i64> = times.chain(absolute).map(|seconds| seconds * 1000).collect();
                expected.sort_unstable();
                prop_assert_eq!(readings.iter().map(|reading| reading.time.0).collect::<Vec<_>>(), expected);
            }
        }
    }
}
