//! SenML records (RFC 8428) and their short forms: `{"v": 5, "u": "kW"}` or `{"value": 5, "unit": "kW"}`.

use super::{JsonDialect, Members, number, open, scalar, time_of};
use crate::readings::{
    Number, Value,
    builder::StopReason,
    json::{self, Json, Member},
    place::ErrorLocation,
    time::{self, MeasurementTime, SECONDS_MIN, from_millis},
};
use banyan_model::Refusal;
use serde_json::value::RawValue;
use std::borrow::Cow;

/// Labels of a record. `ut`, the time until the next update, does not affect the reading.
const LABELS: [&str; 15] =
    ["n", "u", "v", "vs", "vb", "vd", "s", "t", "ut", "bn", "bt", "bu", "bv", "bs", "bver"];
/// Latest supported SenML version (`bver`).
const VERSION: f64 = 10.0;
/// Times from this value on must be in milliseconds, because as seconds they would be after the year 5000.
const MILLISECONDS_MIN: f64 = 1e11;

/// Base fields, which apply to all following records.
#[derive(Default)]
pub(crate) struct BaseFields {
    name: String,
    time: f64,
    unit: String,
    value: Option<Number>,
    sum: Option<Number>,
}

/// Returns true if an object is a single reading rather than one reading per member. `{"v": 230, "i": 5}` is two
/// readings.
pub(in crate::readings) fn is_record(members: &[Member<'_>]) -> bool {
    let has = |label: &str| members.iter().any(|(name, _)| name == label);
    let has_value =
        ["v", "vs", "vb", "vd", "value", "bn", "bt", "bu", "bv", "bs", "bver"].into_iter().any(has);
    (has_value || has("s") && has("n"))
        && members.iter().all(|(name, value)| match &**name {
            "n" | "name" | "u" | "unit" | "bn" | "bu" => {
                matches!(value.get().as_bytes(), [b'"', ..] | b"null")
            }
            "value" => !json::has_members(value),
            name if LABELS.contains(&name) => !json::has_members(value),
            name => name.ends_with('_') || time::is_name(name),
        })
}

impl Members<'_> {
    /// Returns true for a message such as `{"t": 21.5, "v": 3.3}`, which only resembles a record with a relative time.
    pub(super) fn has_value_named_t(&self, members: &[Member<'_>]) -> bool {
        let is_small = |(name, value): &Member<'_>| {
            name == "t" && value.get().parse().is_ok_and(|seconds: f64| seconds < SECONDS_MIN)
        };
        let is_label = |(name, _): &Member<'_>| matches!(&**name, "n" | "bn" | "bt" | "u");
        self.dialect != JsonDialect::SenMl
            && self.base.time == 0.0
            && members.iter().any(is_small)
            && is_record(members)
            && !members.iter().any(is_label)
    }

    /// Adds the readings of a record. `is_strict` is true if the media type is SenML.
    pub(super) fn record(
        &mut self,
        members: &[Member<'_>],
        is_strict: bool,
        record: &ErrorLocation<'_>,
    ) -> Result<(), StopReason> {
        let mut name = Cow::default();
        let mut unit = None;
        let mut time: Option<(&str, &RawValue)> = None;
        for (label, value) in members {
            let place = ErrorLocation::Member(record, label);
            match &**label {
                "n" | "name" => name = text(value, &place)?,
                "u" | "unit" => unit = Some(text(value, &place)?),
                "bn" => self.base.name = text(value, &place)?.into_owned(),
                "bu" => self.base.unit = text(value, &place)?.into_owned(),
                "bt" => self.base.time = digits(value, &place)?.to_f64(),
                "bv" => self.base.value = Some(digits(value, &place)?),
                "bs" => self.base.sum = Some(digits(value, &place)?),
                "bver" if digits(value, &place)?.to_f64() > VERSION => {
                    return Err(place
                        .reject(format_args!(
                            "unsupported SenML version; the latest supported version is {VERSION}"
                        ))
                        .into());
                }
                label if is_value(label) => {}
                label if label == "t" || time::is_name(label) => time = Some((label, value)),
                // RFC 8428 4.4: a receiver that does not understand such a label must not use the record.
                label if label.ends_with('_') => {
                    return Err(place.reject("unsupported must-understand label (ends in '_')").into());
                }
                _ => {}
            }
        }
        let time_place = time.map_or(*record, |(label, _)| ErrorLocation::Member(record, label));
        let time = match time {
            Some(("t", seconds)) => self.seconds(seconds, &time_place)?,
            Some((_, time)) => time_of(time, &time_place)?,
            None => self.after_base(0.0, record)?,
        };
        let unit = unit.as_deref().filter(|unit| !unit.is_empty()).unwrap_or(&self.base.unit);
        let unit = self.builder.name(record, [unit, ""])?;
        let name = self.builder.name(record, [&self.base.name, &name])?;
        for (label, value) in members.iter().filter(|(label, _)| is_value(label)) {
            let place = ErrorLocation::Member(record, label);
            let value = match (&**label, open(value, &place)?) {
                ("v" | "s", Json::Number(digits)) => {
                    let base = if label == "v" { &self.base.value } else { &self.base.sum };
                    Some(Value::Number(sum(base.as_ref(), number(digits, &place)?, &place)?))
                }
                ("v" | "s", _) if is_strict => return Err(place.reject("not a number").into()),
                (_, value) => scalar(value, &place)?,
            };
            let Some(value) = value else { continue };
            let name = match &**label {
                "s" => self.builder.name(record, [name.as_deref().unwrap_or_default(), ".sum"])?,
                _ => name.clone(),
            };
            let unit = if label == "vd" { self.builder.binary_unit(unit.clone()) } else { unit.clone() };
            self.builder.add(&time_place, time, name, value, unit)?;
        }
        Ok(())
    }

    /// Parses `t`: seconds added to the base time. A small total is relative to now.
    fn seconds(&self, value: &RawValue, place: &ErrorLocation<'_>) -> Result<MeasurementTime, Refusal> {
        match open(value, place)? {
            Json::Number(digits) => self.after_base(number(digits, place)?.to_f64(), place),
            _ => time_of(value, place),
        }
    }

    fn after_base(&self, seconds: f64, place: &ErrorLocation<'_>) -> Result<MeasurementTime, Refusal> {
        let seconds = self.base.time + seconds;
        if seconds >= MILLISECONDS_MIN {
            return Err(
                place.reject(format_args!("{seconds} looks like milliseconds; expected seconds since 1970"))
            );
        }
        let at = from_millis(seconds * 1e3);
        Ok(if seconds < SECONDS_MIN { MeasurementTime::AfterArrival(at.0) } else { MeasurementTime::At(at) })
    }
}

/// Returns true for a value label. Each value becomes a reading.
fn is_value(label: &str) -> bool {
    matches!(label, "v" | "vs" | "vb" | "vd" | "s" | "value")
}

fn text<'a>(value: &'a RawValue, place: &ErrorLocation<'_>) -> Result<Cow<'a, str>, Refusal> {
    match open(value, place)? {
        Json::Text(text) => Ok(text),
        Json::Null => Ok(Cow::default()),
        _ => Err(place.reject("not a string")),
    }
}

fn digits(value: &RawValue, place: &ErrorLocation<'_>) -> Result<Number, Refusal> {
    match open(value, place)? {
        Json::Number(digits) => number(digits, place),
        _ => Err(place.reject("not a number")),
    }
}

fn sum(base: Option<&Number>, number: Number, place: &ErrorLocation<'_>) -> Result<Number, Refusal> {
    let Some(base) = base else { return Ok(number) };
    base.plus(&number).ok_or_else(|| place.reject("too large after adding the base value"))
}
