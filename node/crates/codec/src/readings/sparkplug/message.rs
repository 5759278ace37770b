//! The times of a published message, which is stored even if a metric comes from a wrong clock.

use crate::readings::{Arrival, Reading, builder::Builder};
use banyan_model::{Refusal, Timestamp, readings::MeasuredSpan};

/// Returns the span of a Sparkplug B payload that has arrived at `at`. A metric that is too far ahead counts as having no
/// timestamp, so queries return it at the end of the span.
///
/// # Errors
/// The payload is not a valid batch for another reason.
pub fn sparkplug_span(
    media_type: &str,
    payload: &[u8],
    at: Timestamp,
) -> Result<Option<MeasuredSpan>, Refusal> {
    let mut builder = Builder::new(at, None);
    super::read(media_type, payload, &mut builder)?;
    let latest = Timestamp(at.0.saturating_add(builder.ahead_ms));
    let ahead = builder.dated.extract_if(.., |reading| reading.time > latest);
    builder.undated.extend(ahead.map(|reading| Reading { time: Timestamp(0), ..reading }));
    builder.span(Arrival { at, time: None, zone: None })
}
