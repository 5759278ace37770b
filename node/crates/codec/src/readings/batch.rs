//! Parses a batch of readings, both on arrival and from storage.

use super::{
    Reading,
    builder::{AHEAD_MAX, Arrival, Builder},
    origin::{set_origin, split_origin},
    regular::Regular,
    shape::{self, Shape},
    sparkplug,
};
use banyan_model::{
    Refusal, Timestamp,
    readings::{MeasuredInstance, MeasuredSpan},
};
use std::sync::Arc;

/// A batch that has arrived and will be stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewBatch {
    /// Media type of the content: the declared type, or the detected type if the declared one is missing or
    /// uninformative. If the span does not determine the times of all readings, a parameter with the arrival time follows.
    pub media_type: String,
    /// Number of readings. 0 for any other content.
    pub count: usize,
    /// Times of the oldest and the newest reading; `None` if every reading has the arrival time.
    pub span: Option<MeasuredSpan>,
}

impl NewBatch {
    /// Reads the content of a request or message.
    ///
    /// # Errors
    /// The content looks like a batch but is malformed. The error gives the location of the problem.
    pub fn read(media_type: Option<&str>, bytes: &[u8], arrival: Arrival) -> Result<NewBatch, Refusal> {
        NewBatch::read_ahead(media_type, bytes, arrival, AHEAD_MAX)
    }

    /// Like [`NewBatch::read`], for readings that may be up to `ahead_ms` in the future, such as prices or forecasts.
    ///
    /// # Errors
    /// As for [`NewBatch::read`].
    pub fn read_ahead(
        media_type: Option<&str>,
        bytes: &[u8],
        arrival: Arrival,
        ahead_ms: i64,
    ) -> Result<NewBatch, Refusal> {
        let mut builder = Builder { ahead_ms, ..Builder::new(arrival.at, Some(arrival)) };
        NewBatch::read_into(&mut builder, media_type, bytes, arrival)
    }

    pub(super) fn read_into(
        builder: &mut Builder,
        media_type: Option<&str>,
        bytes: &[u8],
        arrival: Arrival,
    ) -> Result<NewBatch, Refusal> {
        if arrival.time.is_some_and(|time| builder.is_too_new(time)) {
            return Err(Refusal::attribute("time", builder.too_new()));
        }
        let mut media_type = match shape::read(media_type, bytes, builder) {
            Ok(media_type) => media_type,
            Err(mut refusal) => {
                crate::interface::shorten(&mut refusal.info);
                return Err(refusal);
            }
        };
        let (span, origin) = builder.span(arrival)?;
        if builder.needs_time_rules {
            builder.time_rules.add_to(&mut media_type);
        }
        set_origin(&mut media_type, origin);
        Ok(NewBatch { media_type, count: builder.len(), span })
    }
}

/// Reads content that is stored even if it comes from a wrong clock, such as an MQTT message. A reading that is too far ahead
/// counts as having no timestamp.
///
/// # Errors
/// The content is not a valid batch for another reason.
pub fn read_message(media_type: Option<&str>, bytes: &[u8], arrival: Arrival) -> Result<NewBatch, Refusal> {
    let mut builder = Builder { accepts_future: true, ..Builder::new(arrival.at, Some(arrival)) };
    NewBatch::read_into(&mut builder, media_type, bytes, arrival)
}

/// Returns the readings in stored content, oldest first. `created` is the arrival time, which also applies to all
/// readings if no `span` was stored.
pub fn stored(
    media_type: Option<&str>,
    bytes: &[u8],
    created: Timestamp,
    span: Option<MeasuredSpan>,
) -> Vec<Reading> {
    read_stored(Builder::new(created, None), media_type, bytes, created, span)
}

/// Like [`stored`], for readings that go to a [`Writer`](super::Writer). The unit of a binary value carries a marker,
/// which the writer removes; in SenML it writes such values as `vd`.
pub fn stored_for_writer(
    media_type: Option<&str>,
    bytes: &[u8],
    created: Timestamp,
    span: Option<MeasuredSpan>,
) -> Vec<Reading> {
    read_stored(
        Builder { marks_binary: true, ..Builder::new(created, None) },
        media_type,
        bytes,
        created,
        span,
    )
}

/// Like [`stored_for_writer`], but may leave out readings that have none of these names. No names stand for all names.
pub fn stored_selection(instance: &MeasuredInstance, names: &Arc<[String]>) -> Vec<Reading> {
    let MeasuredInstance { creation_time, span, content, .. } = instance;
    let selected_names = (!names.is_empty()).then(|| Arc::clone(names));
    let builder = Builder { marks_binary: true, selected_names, ..Builder::new(*creation_time, None) };
    read_stored(builder, content.content_type.as_deref(), &content.bytes, *creation_time, *span)
}

fn read_stored(
    mut builder: Builder,
    media_type: Option<&str>,
    bytes: &[u8],
    created: Timestamp,
    span: Option<MeasuredSpan>,
) -> Vec<Reading> {
    let origin = media_type.and_then(|media_type| split_origin(media_type).1);
    if span.is_some()
        && origin.is_none()
        && media_type.is_some_and(|declared| Shape::of(declared) == Shape::Csv)
        && let Some(table) = Regular::read(bytes)
    {
        return table.readings;
    }
    if shape::read(media_type, bytes, &mut builder).is_err() {
        return Vec::new();
    }
    let Some(span) = span else { return builder.readings_at(created) };
    if let Some(origin) = origin {
        builder.date_from(origin, span);
    }
    // For a compressed payload, release 0.4.0 stored the span of the envelope.
    if media_type.is_some_and(sparkplug::is_media_type) && sparkplug::is_compressed(bytes) {
        for reading in &mut builder.dated {
            reading.time = reading.time.max(span.first).min(span.last);
        }
    }
    builder.readings(span.last)
}

#[cfg(test)]
mod tests;
