//! Imports JSON that has a list of records with times: at the top, one per line, or anywhere inside a document.
//!
//! A live message, and a short list in a standard form, are left to [`NewBatch::read`](crate::readings::NewBatch::read).

mod search;
mod tables;

use super::{
    Context, Options, Outcome,
    line_protocol::series_name,
    listed, numbers, periods,
    points::Repeats,
    quoted,
    stamp::{self, Stamp},
    summaries, time_columns, timeline, words,
};
use crate::readings::{
    Reading, Value,
    builder::{Builder, StopReason},
    json::{self, Json, Member},
    members::{self, JsonDialect, Members},
    place::ErrorLocation,
    time,
};
use banyan_model::Refusal;
use search::List;
use serde_json::value::RawValue;
use std::{borrow::Cow, collections::HashMap};

/// A text of at most this size has fewer readings than a batch may have.
const SHORT_BYTES: usize = 48 << 10;
/// Names other than the standard ones that mean the time of measurement even in a single message.
const MESSAGE_TIMES: [&str; 6] = ["date", "date_time", "_time", "created_at", "measured_at", "datum"];

/// Returns true if a text is JSON, and not a table whose first line starts with a bracket.
pub(super) fn is_json(text: &str) -> bool {
    let is_list = text.strip_prefix('[').is_some_and(|rest| {
        rest.trim_start().starts_with(['{', '[']) || !text.contains('\n') || json::is_whole(text)
    });
    is_list || text.starts_with('{')
}

pub(super) fn read(text: &str, is_senml: bool, context: &mut Context<'_>) -> Result<Outcome, Refusal> {
    let is_transcoded = !context.report.layout.is_empty();
    let is_forced = text.len() > SHORT_BYTES || is_transcoded || context.options.describes_table();
    if !is_forced && (is_senml || is_standard(text, context.options)) {
        return Ok(Outcome::Unrecognized);
    }
    context.understood("format", "JSON");
    context.points.position_name = "record";
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    let is_lines = lines.next().is_some_and(json::is_whole) && lines.next().is_some();
    let list = if is_lines {
        Cow::Owned(format!(
            "[{}]",
            text.lines().filter(|line| !line.trim().is_empty()).collect::<Vec<_>>().join(",")
        ))
    } else {
        Cow::Borrowed(text)
    };
    // The caller reports invalid JSON.
    json::with_value(&list, |document| read_document(document, context)).unwrap_or(Ok(Outcome::Unrecognized))
}

/// Returns true for JSON that needs no import, judging by its start. Almost every request takes this path.
fn is_standard(text: &str, options: &Options) -> bool {
    let is_list = text.starts_with('[');
    let is_lines =
        !is_list && text.split_once('\n').is_some_and(|(first, _)| first.trim_end().ends_with('}'));
    if !is_list && !is_lines {
        let has_time = || MESSAGE_TIMES.iter().any(|name| text.contains(name));
        return !text.contains('[')
            && !text.contains("\"tags\"")
            && options.zone.is_none()
            && !has_time()
            && !text.contains("\"mean\":")
            && !tables::has_time_key(text);
    }
    let first =
        serde_json::Deserializer::from_str(&text[usize::from(is_list)..]).into_iter::<&RawValue>().next();
    let Some(Ok(Json::Object(members))) = first.and_then(Result::ok).map(json::open) else { return false };
    let is_absolute = |value: &RawValue| {
        matches!(members::time_of(value, &ErrorLocation::Top), Ok(time::MeasurementTime::At(_)))
            && scalar_text(value).is_some_and(|text| text.len() != 12 && text.len() != 14)
    };
    let is_time = |(name, value): &Member<'_>| time::is_name(name) && is_absolute(value);
    let is_label = |member: &Member<'_>| {
        !is_time(member)
            && (member.1.get().starts_with('"')
                || has_nested_text(member.1)
                || words::is_identifier(&member.0)
                || member.0 == "tags")
    };
    members::is_record(&members) && !members.iter().any(|member| time::is_name(&member.0) && !is_time(member))
        || members.iter().any(is_time) && !members.iter().any(is_label)
}

fn has_nested_text(value: &RawValue) -> bool {
    search::object(value).is_some_and(|members| members.iter().any(|(_, value)| value.get().starts_with('"')))
}

fn read_document(document: &RawValue, context: &mut Context<'_>) -> Result<Outcome, Refusal> {
    let options = context.options;
    if let Some(records) = search::senml(document) {
        return read_senml(&records, context);
    }
    let found = search::lists(document, options, context.now);
    if found.lists.is_empty() {
        if options.describes_table() {
            return Err(ErrorLocation::Top.reject(format_args!(
                "found no records with a time; check {} and {}",
                options.spelled("time-column", options.time_columns.first().map_or("NAME", String::as_str)),
                options.spelled("time-format", options.time_format.as_deref().unwrap_or("PATTERN")),
            )));
        }
        if document.get().strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with('[')) {
            return Err(ErrorLocation::Top
                .reject("found no time in the nested lists; send [time, value] pairs, or objects"));
        }
        return Ok(Outcome::Unrecognized);
    }
    if !found.skipped.is_empty() {
        context.report.note(format!("skipped members outside the records: {}", listed(&found.skipped)));
    }
    context.omits_numbers = found.has_numbers;
    let mut position = 0;
    for list in &found.lists {
        if read_list(list, &mut position, context)? == Outcome::Unrecognized {
            return Ok(Outcome::Unrecognized);
        }
    }
    Ok(Outcome::Imported)
}

/// Imports SenML, unless it has relative times.
fn read_senml(records: &[&RawValue], context: &mut Context<'_>) -> Result<Outcome, Refusal> {
    context.points.repeats = Repeats::Keep;
    let mut builder = Builder::new(context.now, None);
    let mut parser = Members::new(JsonDialect::Any, &mut builder);
    for (index, record) in records.iter().enumerate() {
        let place = ErrorLocation::Item(&ErrorLocation::Top, index);
        match parser.document(record, &place) {
            Ok(()) if parser.builder.undated.is_empty() => {}
            Ok(()) | Err(StopReason::NoReadings) => return Ok(Outcome::Unrecognized),
            Err(StopReason::Refused(refusal)) => return Err(refusal),
        }
        for Reading { time, name, value, unit } in parser.builder.dated.drain(..) {
            let time = timeline::check(time, context)
                .map_err(|problem| place.reject(problem.explain(&time.to_string(), context.options)))?;
            let series = context.points.series_id(name.as_deref().unwrap_or_default(), "v")?;
            let unit = context.points.unit_id(unit.as_deref().unwrap_or_default())?;
            context.points.add(index as u64 + 1, time, series, value, unit)?;
        }
    }
    Ok(Outcome::Imported)
}

/// Imports one list. `position` counts the records of the document.
fn read_list(list: &List<'_>, position: &mut u64, context: &mut Context<'_>) -> Result<Outcome, Refusal> {
    let options = context.options;
    let time_members = time_members(list, options);
    context.understood("time", time_members.join(" + "));
    let is_standard = list.is_top && time::is_name(&list.time) && time_members.len() == 1;
    let text_of = |record: &[Member<'_>]| {
        time_members.iter().map(|name| member_text(record, name)).collect::<Vec<_>>().join(" ")
    };
    if is_standard && list.records.iter().any(|record| text_of(record).is_empty()) {
        // Records without a time were measured on arrival.
        return Ok(Outcome::Unrecognized);
    }
    let stamps: Vec<Option<Stamp>> =
        list.records.iter().map(|record| time_columns::parse(&text_of(record), true, options)).collect();
    let is_summary = is_standard
        && options.name_columns.is_empty()
        && summaries::has_columns(
            list.records.iter().flatten().map(|(name, _)| &**name).filter(|name| *name != list.time),
        );
    let label_of = |record: &Vec<Member<'_>>| {
        if is_summary { Ok(member_text(record, "name")) } else { label(record, options) }
    };
    let labels = list.records.iter().map(label_of).collect::<Result<Vec<_>, _>>()?;
    let mut numbers: HashMap<(&str, Option<Cow<'_, str>>), usize> = HashMap::new();
    let series = labels.iter().zip(&list.records).map(|(label, record)| {
        let name = record.iter().find(|(name, _)| name == "name").and_then(|(_, value)| scalar_text(value));
        let count = numbers.len();
        *numbers.entry((label, name)).or_insert(count)
    });
    let series: Vec<usize> = series.collect();
    let zone = stamp::offset_in_name(&list.time).map(crate::readings::TimeZone::fixed).or(options.zone);
    let times = timeline::resolve(&list.time, &stamps, |index| series[index], zone, context);
    if list.is_message
        && times.iter().any(|time| matches!(time, Err(problem) if problem.allows_arrival_time()))
    {
        return Ok(Outcome::Unrecognized);
    }
    if is_standard && list.records.iter().all(|record| members::is_record(record)) {
        context.points.repeats = Repeats::Keep;
    } else if let Some(first) = list.records.first().filter(|_| !is_summary) {
        let names = first.iter().map(|(name, _)| &**name).filter(|name| !time_members.contains(name));
        if !list.is_message && stamps.iter().flatten().all(|stamp| stamp.clock.is_none()) {
            periods::check_absent(names.clone(), options)?;
        }
        context.columns.extend(names.map(str::to_owned));
    }

    let mut builder = Builder::new(context.now, None);
    for ((record, time), label) in list.records.iter().zip(times).zip(&labels) {
        *position += 1;
        let place = ErrorLocation::Item(&ErrorLocation::Top, *position as usize - 1);
        let is_value = |(name, _): &&Member<'_>| {
            let is_label = options.name_columns.iter().any(|column| column == name)
                || is_summary && matches!(&**name, "name" | "unit");
            !is_label && !time_members.contains(&name.as_ref())
        };
        let values: Vec<Member<'_>> = record.iter().filter(is_value).cloned().collect();
        for Reading { name, value, unit, .. } in readings(&values, &place, &mut builder)? {
            let column = name.as_deref().unwrap_or_default();
            if column == list.time || options.name_columns.iter().any(|nested| nested == column) {
                // The original of a nested time or name.
                continue;
            }
            // Many web APIs put numbers in strings. In the standard forms, a string is text.
            let value = match value {
                Value::Text(text) if !is_standard && numbers::is_missing(&text, false) => continue,
                Value::Text(text) if !is_standard && !words::is_identifier(column) => {
                    numbers::from_text(&text).map_or(Value::Text(text), Value::Number)
                }
                value => value,
            };
            let time = time.map_err(|problem| {
                ErrorLocation::Member(&place, &list.time).reject(problem.explain(&text_of(record), options))
            })?;
            let own = if !label.is_empty() && matches!(column, "value" | "state") { "" } else { column };
            let name: Vec<&str> =
                [list.prefix.as_str(), label, own].into_iter().filter(|part| !part.is_empty()).collect();
            let series = context.points.series_id(&name.join("."), column)?;
            let unit = unit.or_else(|| {
                (is_summary && summaries::has_unit(column)).then(|| member_text(record, "unit").into())
            });
            let unit = context.points.unit_id(unit.as_deref().unwrap_or(if own.is_empty() {
                &list.unit
            } else {
                ""
            }))?;
            context.points.add(*position, time, series, value, unit)?;
        }
    }
    Ok(Outcome::Imported)
}

/// Returns the names of the members whose texts, joined by spaces, form the time of a record.
fn time_members<'l>(list: &'l List<'_>, options: &'l Options) -> Vec<&'l str> {
    if options.time_columns.len() > 1 {
        return options.time_columns.iter().map(String::as_str).collect();
    }
    let first = list.records.first().filter(|_| !list.is_message && options.time_columns.is_empty());
    let first = first.map_or(&[][..], Vec::as_slice);
    let names: Vec<&str> = first.iter().map(|(name, _)| name.as_ref()).collect();
    if let Some(parts) = words::date_parts(&names).filter(|parts| names[parts[0]] == list.time) {
        return parts.into_iter().map(|part| names[part]).collect();
    }
    let find = |matches: &dyn Fn(&str, &str) -> bool| {
        names.iter().copied().find(|name| words::is_time(name) && matches(name, &member_text(first, name)))
    };
    let date =
        find(&|_, text| time_columns::parse(text, false, options).is_some_and(|stamp| stamp.clock.is_none()));
    let clock = find(&|name, text| words::is_time_of_day(name) && stamp::is_clock(text));
    let both = date.zip(clock).map(|(date, clock)| vec![date, clock]);
    both.filter(|both| both.contains(&list.time.as_str())).unwrap_or_else(|| vec![&list.time])
}

/// Returns the values of a record without its time.
fn readings(
    values: &[Member<'_>],
    place: &ErrorLocation<'_>,
    builder: &mut Builder,
) -> Result<Vec<Reading>, Refusal> {
    let object =
        |name: &str| match values.iter().find(|(own, _)| own == name).map(|(_, value)| json::open(value)) {
            Some(Ok(Json::Object(members))) => Some(members),
            _ => None,
        };
    // ThingsBoard wraps the values, and Telegraf separates them from the tags that identify the series.
    let metric = object("fields").zip(object("tags"));
    let wrapped = object("values").filter(|_| values.len() == 1);
    let members = metric.as_ref().map(|(fields, _)| fields).or(wrapped.as_ref());
    match Members::new(JsonDialect::Any, builder).values(
        members.map_or(values, Vec::as_slice),
        members.is_none(),
        place,
    ) {
        Ok(()) => {}
        Err(StopReason::NoReadings) => return Err(place.reject("the record is nested too deeply")),
        Err(StopReason::Refused(refusal)) => return Err(refusal),
    }
    let mut readings: Vec<Reading> = builder.dated.drain(..).chain(builder.undated.drain(..)).collect();
    if let Some((_, tags)) = metric {
        let measurement =
            values.iter().find(|(name, _)| name == "name").and_then(|(_, value)| scalar_text(value));
        let tags: Vec<_> = tags.iter().filter_map(|(key, value)| Some((key, scalar_text(value)?))).collect();
        for reading in &mut readings {
            let tags = tags.iter().map(|(key, value)| (key.as_ref(), value.as_ref()));
            let field = reading.name.as_deref().unwrap_or_default();
            let name = series_name(measurement.as_deref().unwrap_or_default(), field, tags);
            reading.name = builder.name(place, [&name, ""])?;
        }
    }
    Ok(readings)
}

/// Returns the values of the name columns, joined by dots.
fn label(record: &[Member<'_>], options: &Options) -> Result<String, Refusal> {
    let value = |column: &String| {
        search::member_at(record, column).and_then(scalar_text).ok_or_else(|| {
            let names = listed(record.iter().map(|(name, _)| name));
            Refusal::attribute(
                "name-column",
                format_args!("a record has no member {} among {names}", quoted(column)),
            )
        })
    };
    Ok(options.name_columns.iter().map(value).collect::<Result<Vec<_>, _>>()?.join("."))
}

/// Returns the text of a record's member, which is empty if the member is missing.
fn member_text(record: &[Member<'_>], wanted: &str) -> String {
    search::member_at(record, wanted).and_then(scalar_text).unwrap_or_default().into_owned()
}

/// Returns the text of a string, or the digits of a number.
fn scalar_text(value: &RawValue) -> Option<Cow<'_, str>> {
    match json::open(Some(value).filter(|value| !json::has_members(value))?).ok()? {
        Json::Text(text) => Some(text),
        Json::Number(digits) => Some(digits.into()),
        _ => None,
    }
}
