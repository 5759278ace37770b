//! Extracts readings from Sparkplug B payloads (Eclipse Sparkplug 3.0, chapter 6).
//!
//! A data message may omit the names, datatypes and units of its metrics, because the preceding birth message defines
//! them. Stored content must be readable without other instances, so the [`Definitions`] that a payload needs are a
//! parameter of its media type: `application/x-sparkplug-b; metrics=<base64url>`. Missing definitions are never guessed.

mod compression;
mod definitions;
mod metric;
mod parameter;
mod payload;
mod wire;

pub use definitions::Definitions;
pub(super) use payload::is_compressed;

use super::{
    builder::{Builder, NAME_MAX},
    place::ErrorLocation,
    time::{self, MeasurementTime, ON_ARRIVAL},
};
use banyan_model::{Refusal, Timestamp};

/// The media type of a Sparkplug B payload.
pub const MEDIA_TYPE: &str = "application/x-sparkplug-b";

/// Returns true for [`MEDIA_TYPE`], with or without parameters.
pub fn is_media_type(media_type: &str) -> bool {
    media_type.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case(MEDIA_TYPE)
}

/// Adds the readings of a payload.
pub(super) fn read(media_type: &str, bytes: &[u8], builder: &mut Builder) -> Result<(), Refusal> {
    let definitions = parameter::decode(media_type).map_err(|wire::Malformed| {
        Refusal::attribute(
            "Content-Type",
            "the parameter metrics is not a valid list of Sparkplug B definitions",
        )
    })?;
    let place = ErrorLocation::Top;
    payload::visit(bytes, &definitions, &mut |metric| {
        let Some(value) = metric.value().filter(|_| is_measurement(metric.name)) else { return Ok(()) };
        let name = builder.name(&place, [metric.name, ""])?;
        let unit = metric.unit().filter(|unit| unit.len() <= NAME_MAX).unwrap_or_default();
        let unit = builder.name(&place, [unit, ""])?;
        let time = metric.time.map_or(ON_ARRIVAL, MeasurementTime::At);
        builder.add(&ErrorLocation::Member(&place, metric.name), time, name, value, unit)
    })
}

/// Returns false for the session number and for the commands that a node or device accepts.
fn is_measurement(name: &str) -> bool {
    name != "bdSeq" && !name.starts_with("Node Control/") && !name.starts_with("Device Control/")
}

/// Converts a timestamp field. Returns `None` if the field is missing or comes from a clock that has not been set.
fn measurement_time(millis: Option<u64>) -> Option<Timestamp> {
    let time = Timestamp(i64::try_from(millis?).unwrap_or(i64::MAX)).min(Timestamp::LAST);
    (!time::is_unset(time)).then_some(time)
}

#[cfg(test)]
mod tests;
