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
    builder.clear_far_offsets();
    builder.span(arrival)
}
