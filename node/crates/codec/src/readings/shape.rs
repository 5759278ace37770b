//! Detects the content format from the media type and the first characters.

use super::{
    Value,
    builder::{Builder, LONG_NAME_MAX, StopReason, TimeRules},
    json,
    members::{JsonDialect, Members},
    message,
    number::{CommaMeaning, NumberText},
    place::ErrorLocation,
    sparkplug, table,
    time::ON_ARRIVAL,
};
use banyan_model::Refusal;

/// Maximum length of a text reading, in bytes. Longer text is treated as a document.
const TEXT_MAX: usize = 256;

const JSON: &str = "application/json";
/// The media type as which a message of OwnTracks is decoded. In other JSON, `tst` has always been an ordinary reading.
pub const OWNTRACKS: &str = "application/json; banyan-time=tst";
const JSON_LINES: &str = "application/x-ndjson";
const CSV: &str = "text/csv";
/// The media type of a batch with long names. Other CSV with such names has never had readings.
pub const LONG_NAMES: &str = "text/csv; banyan-names=long";
const TEXT: &str = "text/plain";
const OCTET_STREAM: &str = "application/octet-stream";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Json,
    SenMl,
    JsonLines,
    Csv,
    Sparkplug,
    /// Plain text. The format is detected from the content.
    Text,
    /// No useful media type. Both the format and the media type are detected from the content.
    Unknown,
    Other,
}

/// Adds the readings of content and returns its media type.
pub(super) fn read(media_type: Option<&str>, bytes: &[u8], builder: &mut Builder) -> Result<String, Refusal> {
    let shape = media_type.map_or(Shape::Unknown, Shape::of);
    let as_sent = media_type.filter(|_| shape != Shape::Unknown);
    let type_for = |form: &str| as_sent.unwrap_or(form).to_owned();
    if shape == Shape::Other {
        let converted = media_type.and_then(message::converted_readings);
        if let Some(Err(StopReason::Refused(refusal))) = converted.map(|csv| table::read(&csv, builder)) {
            return Err(refusal);
        }
        return Ok(type_for(OCTET_STREAM));
    }
    if let Some(rules) = media_type.and_then(TimeRules::of) {
        builder.time_rules = rules;
    }
    if let (Shape::Sparkplug, Some(media_type)) = (shape, media_type) {
        return sparkplug::read(media_type, bytes, builder).map(|()| media_type.to_owned());
    }
    let bytes = bytes.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(bytes);
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(_) if shape == Shape::Csv && table::is_non_utf8_csv(bytes) => {
            return Err(ErrorLocation::Top.reject("not valid UTF-8; save the file as \"CSV UTF-8\""));
        }
        Err(_) => return Ok(type_for(OCTET_STREAM)),
    };
    let form = match shape {
        Shape::Json if media_type.is_some_and(|declared| declared.starts_with(OWNTRACKS)) => {
            json(text, JsonDialect::OwnTracks, builder).map(|()| JSON)
        }
        Shape::Json => json(text, JsonDialect::Any, builder).map(|()| JSON),
        Shape::SenMl => json(text, JsonDialect::SenMl, builder).map(|()| JSON),
        Shape::JsonLines => json_lines(text, builder).map(|()| JSON_LINES),
        Shape::Csv => {
            if media_type.is_some_and(|declared| declared.starts_with(LONG_NAMES)) {
                builder.row_name_max = LONG_NAME_MAX;
            }
            table::read(text, builder).map(|()| CSV)
        }
        _ => any(text, shape, builder),
    };
    match form {
        Ok(form) => Ok(type_for(form)),
        Err(StopReason::NoReadings) => {
            builder.clear();
            Ok(type_for(if text.trim_start().starts_with(['{', '[']) { JSON } else { TEXT }))
        }
        Err(StopReason::Refused(refusal)) => Err(refusal),
    }
}

impl Shape {
    pub(super) fn of(media_type: &str) -> Shape {
        if message::ignores_content(media_type) {
            return Shape::Other;
        }
        let essence = media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        match essence.as_str() {
            // `curl -d` sends this type regardless of the content.
            "" | "application/x-www-form-urlencoded" => Shape::Unknown,
            "text/plain" => Shape::Text,
            "application/json" | "text/json" => Shape::Json,
            "application/senml+json" | "application/sensml+json" => Shape::SenMl,
            "application/x-ndjson"
            | "application/ndjson"
            | "application/jsonl"
            | "application/x-jsonlines" => Shape::JsonLines,
            // Browsers on Windows send CSV files as `application/vnd.ms-excel`.
            "text/csv" | "application/csv" | "text/tab-separated-values" | "application/vnd.ms-excel" => {
                Shape::Csv
            }
            sparkplug::MEDIA_TYPE => Shape::Sparkplug,
            _ => Shape::Other,
        }
    }
}

/// Parses text whose format is not declared.
fn any(text: &str, shape: Shape, builder: &mut Builder) -> Result<&'static str, StopReason> {
    let trimmed = text.trim();
    if trimmed.starts_with(['{', '[']) {
        let mut lines = trimmed.lines();
        let is_lines = lines.next().is_some_and(json::is_whole) && lines.next().is_some();
        if is_lines {
            return json_lines(text, builder).map(|()| JSON_LINES);
        }
        // Plain text may also start with a bracket.
        if shape == Shape::Unknown || json::is_whole(text) {
            return json(text, JsonDialect::Any, builder).map(|()| JSON);
        }
    }
    if table::has_times(text) {
        return table::read(text, builder).map(|()| CSV);
    }
    value(trimmed, builder).map(|()| TEXT)
}

/// Parses a bare value.
fn value(text: &str, builder: &mut Builder) -> Result<(), StopReason> {
    let value = match NumberText::read(text, CommaMeaning::Unclear) {
        NumberText::Number(number) => Value::Number(number),
        NumberText::TooLarge => {
            return Err(ErrorLocation::Top.reject(format_args!("{text} is too large")).into());
        }
        NumberText::NoValue => return Err(StopReason::NoReadings),
        NumberText::Other if text == "true" => Value::Bool(true),
        NumberText::Other if text == "false" => Value::Bool(false),
        NumberText::Other if text.is_empty() || text.len() > TEXT_MAX || text.contains(char::is_control) => {
            return Err(StopReason::NoReadings);
        }
        NumberText::Other => Value::Text(text.into()),
    };
    Ok(builder.add(&ErrorLocation::Top, ON_ARRIVAL, None, value, None)?)
}

fn json(text: &str, dialect: JsonDialect, builder: &mut Builder) -> Result<(), StopReason> {
    document(text, &mut Members::new(dialect, builder), &ErrorLocation::Top)
}

/// Parses one JSON document per line.
fn json_lines(text: &str, builder: &mut Builder) -> Result<(), StopReason> {
    let mut members = Members::new(JsonDialect::Any, builder);
    let mut lines = (1..).zip(text.lines()).filter(|(_, text)| !text.trim().is_empty());
    lines.try_for_each(|(line, text)| document(text, &mut members, &ErrorLocation::Line(line)))
}

fn document(text: &str, members: &mut Members<'_>, place: &ErrorLocation<'_>) -> Result<(), StopReason> {
    json::with_value(text, |value| members.document(value, place))
        .map_err(|broken| place.reject(format_args!("invalid JSON: {broken}")))?
}
