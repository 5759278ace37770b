//! Extracts readings from JSON: a bare value, the members of an object, ThingsBoard messages, SenML, and arrays of
//! these.

mod senml;

pub(super) use senml::is_record;

use super::{
    Number, Value,
    builder::{Builder, StopReason, TimeRules},
    json::{self, Json, Member},
    place::ErrorLocation,
    time::{self, MeasurementTime, ON_ARRIVAL},
};
use banyan_model::Refusal;
use senml::BaseFields;
use serde_json::value::RawValue;

/// Maximum nesting depth of objects whose members are readings.
const DEPTH_MAX: usize = 16;

/// How objects are interpreted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonDialect {
    Any,
    /// Objects are RFC 8428 records.
    SenMl,
    /// The member `tst` is the time.
    OwnTracks,
}

/// Reads JSON documents into a batch.
pub(super) struct Members<'b> {
    dialect: JsonDialect,
    pub(super) builder: &'b mut Builder,
    /// Base fields of the SenML records so far.
    pub(super) base: BaseFields,
}

/// The time of a message, shared by all its values.
struct MessageTime<'a> {
    time: MeasurementTime,
    /// The member that holds the time, and is therefore not a reading.
    member: Option<&'a RawValue>,
    place: ErrorLocation<'a>,
    /// True if a nested object can have another time.
    is_default: bool,
}

impl<'a> MessageTime<'a> {
    fn on_arrival(place: &ErrorLocation<'a>) -> MessageTime<'a> {
        MessageTime { time: ON_ARRIVAL, member: None, place: *place, is_default: false }
    }
}

impl<'b> Members<'b> {
    pub(super) fn new(dialect: JsonDialect, builder: &'b mut Builder) -> Members<'b> {
        Members { dialect, builder, base: BaseFields::default() }
    }

    /// Adds the readings of a message, or of a list of messages.
    pub(super) fn document(&mut self, value: &RawValue, place: &ErrorLocation<'_>) -> Result<(), StopReason> {
        match open(value, place)? {
            Json::List(messages) => self.list(&messages, place),
            Json::Object(members) => {
                // Telegraf's batches: {"metrics": [{"timestamp": ...}]}.
                if let [(name, list)] = &members[..]
                    && let Json::List(messages) = open(list, place)?
                    && is_message(messages.first(), place)?
                {
                    return self.list(&messages, &ErrorLocation::Member(place, name));
                }
                if self.builder.time_rules != TimeRules::Released && self.has_value_named_t(&members) {
                    self.builder.needs_time_rules = true;
                    return self.values(&members, false, place);
                }
                self.message(Json::Object(members), place)
            }
            value => self.message(value, place),
        }
    }

    /// Adds the members of a record whose time the caller determines. If `may_be_single`, they may describe one reading.
    pub(super) fn values(
        &mut self,
        members: &[Member<'_>],
        may_be_single: bool,
        place: &ErrorLocation<'_>,
    ) -> Result<(), StopReason> {
        if may_be_single && is_record(members) {
            return self.record(members, false, place);
        }
        self.members(members, &MessageTime::on_arrival(place), "", place, DEPTH_MAX)
    }

    fn list(&mut self, messages: &[&RawValue], place: &ErrorLocation<'_>) -> Result<(), StopReason> {
        for (at, message) in messages.iter().enumerate() {
            let place = ErrorLocation::Item(place, at);
            match open(message, &place)? {
                // A nested array has unnamed columns.
                Json::List(_) => return Err(StopReason::NoReadings),
                message => self.message(message, &place)?,
            }
        }
        Ok(())
    }

    fn message(&mut self, value: Json<'_>, place: &ErrorLocation<'_>) -> Result<(), StopReason> {
        let members = match value {
            Json::Object(members) => members,
            _ if self.dialect == JsonDialect::SenMl => return Err(place.reject("not a SenML record").into()),
            value => return self.scalar(value, place, &MessageTime::on_arrival(place), [""; 2]),
        };
        let rules = self.builder.time_rules;
        if rules == TimeRules::None && self.dialect != JsonDialect::SenMl {
            self.builder.needs_time_rules = true;
            let has_time = members.iter().any(|member| is_time(member) || member.0 == "t");
            return self.values(&members, !has_time, place);
        }
        if self.dialect == JsonDialect::SenMl || is_record(&members) {
            return self.record(&members, self.dialect == JsonDialect::SenMl, place);
        }
        let is_own_time = |(name, _): &Member<'_>| self.dialect == JsonDialect::OwnTracks && name == "tst";
        let time = match members
            .iter()
            .find(|member| is_own_time(member))
            .or(members.iter().find(|member| is_time(member)))
        {
            Some((name, value)) => {
                let place = ErrorLocation::Member(place, name);
                let time = time_of(value, &place)?;
                self.check_number(time, name, value, &place)?;
                MessageTime { time, member: Some(value), place, is_default: false }
            }
            None if rules == TimeRules::Own => {
                let has_nested_time = self.time_below(&members, place, DEPTH_MAX).is_some();
                self.builder.needs_time_rules |= has_nested_time;
                MessageTime { is_default: has_nested_time, ..MessageTime::on_arrival(place) }
            }
            None => {
                let (time, member) = self.time_below(&members, place, DEPTH_MAX).unzip();
                MessageTime { time: time.unwrap_or(ON_ARRIVAL), member, place: *place, is_default: false }
            }
        };
        // ThingsBoard: {"ts": ..., "values": {...}}.
        let is_values = |(name, value): &&Member<'_>| name == "values" && json::is_object(value);
        match members.iter().find(is_values).filter(|_| members.len() == 2 && members.iter().any(is_time)) {
            Some((name, values)) => {
                let place = ErrorLocation::Member(place, name);
                let Json::Object(values) = open(values, &place)? else { return Ok(()) };
                self.members(&values, &time, "", &place, DEPTH_MAX)
            }
            None => self.members(&members, &time, "", place, DEPTH_MAX),
        }
    }

    /// Rejects a number that would be a time before 2000. In a new message, it is an uptime or a date without separators.
    fn check_number(
        &self,
        time: MeasurementTime,
        name: &str,
        value: &RawValue,
        place: &ErrorLocation<'_>,
    ) -> Result<(), Refusal> {
        let is_new = self.builder.arrival.is_some() && self.builder.time_rules == TimeRules::Own;
        let is_number = || value.get().bytes().all(|byte| byte.is_ascii_digit() || b"\".".contains(&byte));
        match time {
            MeasurementTime::At(at) if is_new && at.0 < time::NEW_YEAR_2000 && is_number() => Err(place.reject(format_args!(
                "{} would be {at}; if it is a time, add the option time-column={name}, and otherwise time-column=none",
                value.get()
            ))),
            _ => Ok(()),
        }
    }

    /// Returns the time of a nested object's values, if it has its own. Unlike the time of arrival, it needs no zone.
    fn own_time<'a>(&self, members: &[Member<'a>], place: &ErrorLocation<'a>) -> Option<MessageTime<'a>> {
        members.iter().filter(|member| is_time(member) && members.len() > 1).find_map(|(_, value)| {
            let time = time_of(value, place).ok()?;
            (matches!(time, MeasurementTime::At(_)) && self.builder.is_past(time)).then_some(MessageTime {
                time,
                member: Some(value),
                place: *place,
                is_default: true,
            })
        })
    }

    /// Returns the first plausible time in the nested objects of a message that has no top-level time, as in Shelly's
    /// `params`. Implausible values are skipped, because counters may be named like timestamps.
    fn time_below<'a>(
        &self,
        members: &[Member<'a>],
        place: &ErrorLocation<'_>,
        depth: usize,
    ) -> Option<(MeasurementTime, &'a RawValue)> {
        let depth = depth.checked_sub(1)?;
        members.iter().filter(|(_, value)| json::is_object(value)).find_map(|(_, value)| {
            let Json::Object(members) = open(value, place).ok()? else { return None };
            let own = members.iter().filter(|member| is_time(member)).find_map(|(_, value)| {
                let time = time_of(value, place).ok().filter(|time| self.builder.is_past(*time))?;
                Some((time, *value))
            });
            own.or_else(|| self.time_below(&members, place, depth))
        })
    }

    /// Adds each member as a reading. Nested values get dotted names such as `ENERGY.Power`; `above` is the name
    /// prefix.
    fn members(
        &mut self,
        members: &[Member<'_>],
        time: &MessageTime<'_>,
        above: &str,
        place: &ErrorLocation<'_>,
        depth: usize,
    ) -> Result<(), StopReason> {
        let is_time =
            |value: &RawValue| time.member.is_some_and(|time| std::ptr::eq(time.get(), value.get()));
        for (name, value) in members.iter().filter(|(_, value)| !is_time(value)) {
            self.member([above, name], value, time, &ErrorLocation::Member(place, name), depth)?;
        }
        Ok(())
    }

    fn member(
        &mut self,
        name: [&str; 2],
        value: &RawValue,
        time: &MessageTime<'_>,
        place: &ErrorLocation<'_>,
        depth: usize,
    ) -> Result<(), StopReason> {
        let value = open(value, place)?;
        if !matches!(value, Json::Object(_) | Json::List(_)) {
            return self.scalar(value, place, time, name);
        }
        let depth = depth.checked_sub(1).ok_or(StopReason::NoReadings)?;
        let above = self.builder.name(place, name)?.map(|name| format!("{name}.")).unwrap_or_default();
        match value {
            Json::Object(members) => {
                let own = time.is_default.then(|| self.own_time(&members, place)).flatten();
                self.members(&members, own.as_ref().unwrap_or(time), &above, place, depth)
            }
            Json::List(values) => values.iter().enumerate().try_for_each(|(at, value)| {
                self.member([&above, &at.to_string()], value, time, &ErrorLocation::Item(place, at), depth)
            }),
            _ => Ok(()),
        }
    }

    fn scalar(
        &mut self,
        value: Json<'_>,
        place: &ErrorLocation<'_>,
        time: &MessageTime<'_>,
        name: [&str; 2],
    ) -> Result<(), StopReason> {
        let Some(value) = scalar(value, place)? else { return Ok(()) };
        if self.builder.skip(time.time, name) {
            return Ok(());
        }
        let name = self.builder.name(place, name)?;
        Ok(self.builder.add(&time.place, time.time, name, value, None)?)
    }
}

/// Returns the value of a reading, or `None` for null and an empty string.
pub(super) fn scalar(value: Json<'_>, place: &ErrorLocation<'_>) -> Result<Option<Value>, Refusal> {
    Ok(match value {
        Json::Bool(value) => Some(Value::Bool(value)),
        Json::Number(digits) => Some(Value::Number(number(digits, place)?)),
        Json::Text(text) if !text.is_empty() => Some(Value::Text(text.into())),
        _ => None,
    })
}

pub(super) fn number(digits: &str, place: &ErrorLocation<'_>) -> Result<Number, Refusal> {
    Number::from_json(digits).ok_or_else(|| place.reject(format_args!("{digits} is too large")))
}

pub(super) fn open<'a>(value: &'a RawValue, place: &ErrorLocation<'_>) -> Result<Json<'a>, Refusal> {
    json::open(value).map_err(|broken| place.reject(broken))
}

/// Parses the time in a member's value.
pub(super) fn time_of(value: &RawValue, place: &ErrorLocation<'_>) -> Result<MeasurementTime, Refusal> {
    match open(value, place)? {
        Json::Null => Ok(ON_ARRIVAL),
        Json::Number(digits) => Ok(time::since_1970(number(digits, place)?.to_f64())),
        Json::Text(text) => time::read(&text).map_err(|reason| place.reject(reason)),
        _ => Err(place.reject("invalid time; expected a string or a number")),
    }
}

/// Returns true if a value is an object with a time.
fn is_message(value: Option<&&RawValue>, place: &ErrorLocation<'_>) -> Result<bool, Refusal> {
    let Some(value) = value else { return Ok(false) };
    let Json::Object(members) = open(value, place)? else { return Ok(false) };
    Ok(members.iter().any(is_time))
}

/// Returns true for a scalar member that is named like a timestamp.
fn is_time((name, value): &Member<'_>) -> bool {
    time::is_name(name) && !json::has_members(value)
}
