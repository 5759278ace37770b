//! Reads a message in the same way on every protocol, and keeps its bytes (docs/decisions/0140).
//!
//! Whatever [`stored`](super::stored) cannot derive from these bytes is a parameter of the *readings type*, the media type as
//! which they are decoded. Clients see the content type before that parameter.

use super::{
    Arrival, NewBatch, READINGS_MAX,
    builder::{Builder, TimeRules},
    import::{Import, Options},
    json,
};
use banyan_model::{
    Refusal, Timestamp,
    internal::percent_decode,
    name_index::{NameHash, NameSet},
};
use std::fmt::Write as _;

/// The converted readings follow, as CSV with percent escapes.
const CONVERTED: &str = "; banyan-readings=";
const TIME_RULES: &str = "; banyan-times=";
const UNREADABLE: &str = "; banyan-unreadable";
/// Maximum size of converted readings: what a forwarded instance can carry.
const CONVERTED_BYTES_MAX: usize = 380 << 10;
/// Maximum size of converted readings for each byte of their message, because only the message counts against limits.
const GROWTH_MAX: usize = 32;

/// How a message is stored.
#[derive(Clone, Debug)]
pub struct ReadMessage {
    /// Its `media_type` is the readings type.
    pub batch: NewBatch,
    /// The names of the readings.
    pub names: NameSet,
    /// True if a container without options would have the same readings.
    pub is_standard: bool,
}

/// Reads a message that is stored even if it comes from a wrong clock.
///
/// # Errors
/// The message is meant to have readings, but they cannot be read. The error has the remedy.
pub fn import_message(
    media_type: Option<&str>,
    bytes: &[u8],
    options: &Options,
    now: Timestamp,
) -> Result<ReadMessage, Refusal> {
    let media_type = declared_type(media_type, bytes);
    let Some(import) = Import::read(media_type, bytes, options, now)? else {
        let arrival = Arrival { at: now, time: None, zone: options.zone.map(|zone| zone.offset_at(now)) };
        let mut builder = Builder { accepts_future: true, ..builder(options, arrival) };
        let batch = NewBatch::read_into(&mut builder, media_type, bytes, arrival)?;
        let names = builder.dated.iter().chain(&builder.undated);
        let names = names.map(|reading| NameHash::of(reading.name.as_deref().unwrap_or_default())).collect();
        let is_standard = !builder.needs_time_rules && !options.changes_times();
        return Ok(ReadMessage { batch, names, is_standard });
    };
    let batch = import.unchanged(media_type, bytes, now).map(|(batch, _)| batch);
    let batch = batch.or_else(|| with_converted_readings(&import, media_type, bytes)).ok_or_else(|| {
        let remedy = "POST it to the container's readings, or use banyan put";
        Refusal::attribute("readings", format_args!("too many for one message; {remedy}"))
    })?;
    let names = import.series().map(|(name, _)| NameHash::of(name)).collect();
    Ok(ReadMessage { batch, names, is_standard: false })
}

/// Like [`NewBatch::read_ahead`], for content that [`Import::read`] has left to its caller.
///
/// # Errors
/// As for [`NewBatch::read`].
pub fn read_with_options(
    media_type: Option<&str>,
    bytes: &[u8],
    options: &Options,
    arrival: Arrival,
) -> Result<NewBatch, Refusal> {
    NewBatch::read_into(&mut builder(options, arrival), media_type, bytes, arrival)
}

fn builder(options: &Options, arrival: Arrival) -> Builder {
    let (ahead_ms, time_rules) = (options.ahead_ms(), options.time_rules());
    Builder { ahead_ms, time_rules, ..Builder::new(arrival.at, Some(arrival)) }
}

/// Ignores `application/json` for JSON Lines, because that type is guessed for protocols without content types.
pub fn declared_type<'t>(media_type: Option<&'t str>, bytes: &[u8]) -> Option<&'t str> {
    let is_lines = || {
        let text = bytes.trim_ascii();
        let first = text.iter().position(|byte| *byte == b'\n').map(|end| &text[..end]);
        first.and_then(|line| std::str::from_utf8(line).ok()).is_some_and(json::is_whole)
    };
    media_type.filter(|declared| *declared != "application/json" || !is_lines())
}

/// Returns the batch that stores the original bytes together with their imported readings, unless these are too large.
pub fn with_converted_readings(import: &Import, media_type: Option<&str>, bytes: &[u8]) -> Option<NewBatch> {
    let part = import.parts().next().filter(|part| part.batch.count == import.count())?;
    let guessed = match bytes.trim_ascii() {
        [b'{' | b'[', ..] => "application/json",
        _ => "text/plain",
    };
    // A forwarded readings type must be ASCII.
    let is_declared =
        |declared: &&str| declared.is_ascii() && !declared.starts_with("application/x-www-form-urlencoded");
    let mut readings_type = [media_type.filter(is_declared).unwrap_or(guessed), CONVERTED].concat();
    for byte in part.bytes {
        if byte.is_ascii_graphic() && !matches!(byte, b'%' | b';') {
            readings_type.push(byte.into());
        } else {
            // Writing to a string cannot fail.
            _ = write!(readings_type, "%{byte:02X}");
        }
    }
    let bytes_max = CONVERTED_BYTES_MAX.min(1_024 + GROWTH_MAX * bytes.len());
    (readings_type.len() <= bytes_max && part.batch.count <= READINGS_MAX)
        .then_some(NewBatch { media_type: readings_type, ..part.batch })
}

/// Returns the readings type of a message whose readings cannot be read.
pub fn unreadable_type(content_type: &str) -> String {
    [content_type, UNREADABLE].concat()
}

/// Returns a readings type without the parameters of this module.
pub fn content_type_of(readings_type: &str) -> &str {
    let start = [CONVERTED, TIME_RULES, UNREADABLE].into_iter().filter_map(|name| readings_type.find(name));
    &readings_type[..start.min().unwrap_or(readings_type.len())]
}

/// Returns true if the readings of a readings type are not in the content.
pub(super) fn ignores_content(readings_type: &str) -> bool {
    readings_type.contains(';') && (readings_type.contains(CONVERTED) || readings_type.contains(UNREADABLE))
}

/// Returns the CSV in a readings type.
pub(super) fn converted_readings(readings_type: &str) -> Option<String> {
    percent_decode(readings_type.split_once(CONVERTED)?.1.split(';').next()?, false)
}

impl TimeRules {
    /// Returns the rules that a readings type names.
    pub(super) fn of(readings_type: &str) -> Option<TimeRules> {
        readings_type.contains(';').then_some(())?;
        match readings_type.split_once(TIME_RULES)?.1.split(';').next()? {
            "own" => Some(TimeRules::Own),
            "none" => Some(TimeRules::None),
            _ => None,
        }
    }

    /// Adds the rules to a readings type.
    pub(super) fn add_to(self, readings_type: &mut String) {
        match self {
            TimeRules::Released => {}
            _ if TimeRules::of(readings_type).is_some() => {}
            TimeRules::Own => readings_type.extend([TIME_RULES, "own"]),
            TimeRules::None => readings_type.extend([TIME_RULES, "none"]),
        }
    }
}

#[cfg(test)]
mod tests;
