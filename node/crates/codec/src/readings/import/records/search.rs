//! Finds the lists of records in a JSON document.

use super::{
    MESSAGE_TIMES, scalar_text,
    tables::{self, INDEX_TIME},
};
use crate::readings::{
    builder::NAME_MAX,
    import::{
        Options,
        stamp::{DAY, Date, Stamp},
        summaries, time_columns, words,
    },
    json::{self, Json, Member},
    members, time,
};
use banyan_model::Timestamp;
use serde_json::value::RawValue;
use std::borrow::Cow;

const DEPTH_MAX: usize = 8;
/// Maximum number of skipped values whose names are kept for the report.
const SKIPPED_MAX: usize = 16;
/// Names of members that say nothing about the series below them.
const GENERIC: [&str; 14] = [
    "data",
    "values",
    "result",
    "results",
    "items",
    "records",
    "readings",
    "metrics",
    "points",
    "datapoints",
    "series",
    "feeds",
    "body",
    "measurements",
];
/// Members that name the item of a list, in the order of preference.
const LABELS: [&str; 6] = ["name", "type", "target", "id", "key", "label"];
/// Records whose times are this close to the time of their message describe that message, like the receivers of a
/// LoRaWAN uplink.
const LIVE_WITHIN: u64 = 60_000;

/// Records that have their time in the same member.
pub(super) struct List<'j> {
    /// The start of the names of the list's series.
    pub(super) prefix: String,
    /// The unit that the document gives next to the list.
    pub(super) unit: String,
    /// The name of the time member.
    pub(super) time: String,
    pub(super) records: Vec<Vec<Member<'j>>>,
    /// True if the list is the whole document.
    pub(super) is_top: bool,
    /// True if the only record is a message, and not an item of a list.
    pub(super) is_message: bool,
}

#[derive(Default)]
pub(super) struct Found<'j> {
    pub(super) lists: Vec<List<'j>>,
    /// The names of the values outside the lists.
    pub(super) skipped: Vec<String>,
    /// True if one of those values is a number.
    pub(super) has_numbers: bool,
    /// True in a message, whose keys are names even if they look like times.
    keeps_keys: bool,
}

/// Returns the records of a SenML pack.
pub(super) fn senml(document: &RawValue) -> Option<Vec<&RawValue>> {
    let records = items(document)?;
    let first = object(records.first()?)?;
    let has_label = first.iter().any(|(name, _)| matches!(&**name, "t" | "bt" | "bn"));
    (has_label && members::is_record(&first)).then_some(records)
}

/// Returns the lists of a document. There are none in a live message whose time needs no import.
pub(super) fn lists<'j>(document: &'j RawValue, options: &Options, now: Timestamp) -> Found<'j> {
    let mut found = Found::default();
    let Some(members) = object(document) else {
        found.visit(document, &[], "", options, 0);
        return found;
    };
    if found.add_table(document, &members, "", options) {
        return found;
    }
    let keeps_keys = members.iter().any(|(_, value)| matches!(json::open(value), Ok(Json::Number(_))));
    let is_message_time = |name: &String| {
        time::is_name(name)
            || MESSAGE_TIMES.contains(&name.to_lowercase().as_str())
            || !options.time_columns.is_empty()
    };
    let any_time = time_member(&members, options);
    let own_time = any_time.clone().filter(is_message_time);
    let unit = unit(&members);
    // The members without a list, and their values.
    let mut rest = Vec::new();
    let mut outside = Found::default();
    for member in members.iter().cloned() {
        let mut own = Found { keeps_keys: keeps_keys || own_time.is_some(), ..Found::default() };
        own.visit(member.1, &[&member.0], &unit, options, 1);
        let target = if own.lists.is_empty() { &mut outside } else { &mut found };
        rest.extend(own.lists.is_empty().then_some(member));
        target.lists.extend(own.lists);
        target.skipped.extend(own.skipped);
        target.has_numbers |= own.has_numbers;
    }
    let has_numbers = found.has_numbers || outside.has_numbers;
    let are_live = |lists: &[List<'_>], time: Option<&String>| {
        let own_instant = time.and_then(|name| instant(&rest, name, options));
        has_numbers && lists.iter().all(|list| is_live(list, own_instant, options, now))
    };
    // A member that is named like the time of the records is that of their message. Without import options, it counts only if
    // the message would otherwise lose its own values for being late.
    let is_late = |name: &String| {
        let are_all_close =
            |time| found.lists.iter().all(|list| count_close(list, time, options) == list.records.len());
        has_numbers
            && !are_live(&found.lists, None)
            && instant(&rest, name, options).is_some_and(are_all_close)
    };
    let is_shared = |name: &String| {
        found.lists.iter().any(|list| list.time == *name) && (options.is_message || is_late(name))
    };
    let own_time = own_time.or(any_time.filter(is_shared));
    if own_time.is_none() {
        match columns(&members, String::new(), options).filter(|_| found.lists.is_empty()) {
            Some(list) => return Found { lists: vec![list], ..Found::default() },
            None => found.skipped.extend(outside.skipped),
        }
    }
    // The measurements of a message may be next to a list, deep inside it.
    let is_message = found.has_numbers && own_time.is_some();
    if is_message || are_live(&found.lists, own_time.as_ref()) {
        found = Found::default();
        rest = members;
    } else {
        found.has_numbers = has_numbers && own_time.is_none();
    }
    if let Some(time) = own_time {
        let is_metric = rest.iter().any(|(name, _)| name == "tags");
        let is_summary =
            summaries::has_columns(rest.iter().map(|(name, _)| &**name).filter(|name| *name != time));
        let is_standard = time::is_name(&time)
            && options.zone.is_none()
            && !options.describes_table()
            && !is_metric
            && !is_summary;
        if !found.lists.is_empty() || !is_standard {
            let is_message = found.lists.is_empty();
            let (prefix, unit) = Default::default();
            found.lists.push(List { prefix, unit, time, records: vec![rest], is_top: true, is_message });
        }
    }
    found
}

/// Returns true if the records of a list describe their message, which may have its own time.
fn is_live(list: &List<'_>, own_instant: Option<i64>, options: &Options, now: Timestamp) -> bool {
    // The layout of a message must not depend on its delay, so its records are compared with each other.
    let first = || instant(list.records.first()?, &list.time, options);
    let message_time = own_instant.or_else(|| options.is_message.then(first)?).unwrap_or(now.0);
    let close = count_close(list, message_time, options);
    if options.is_message && own_instant.is_none() {
        close == list.records.len()
    } else {
        close * 2 >= list.records.len()
    }
}

/// Returns the number of records within [`LIVE_WITHIN`] of a time.
fn count_close(list: &List<'_>, time: i64, options: &Options) -> usize {
    let times = list.records.iter().filter_map(|record| instant(record, &list.time, options));
    times.filter(|own| own.abs_diff(time) <= LIVE_WITHIN).count()
}

impl<'j> Found<'j> {
    /// Adds the records of an object that is one of the [`tables`]. Returns false for any other object.
    fn add_table(
        &mut self,
        value: &'j RawValue,
        members: &[Member<'j>],
        prefix: &str,
        options: &Options,
    ) -> bool {
        let keyed = || {
            (!self.keeps_keys).then(|| tables::keyed(value, options))?.map(|records| (records, Vec::new()))
        };
        let Some((records, skipped)) = tables::with_header(members, options).or_else(keyed) else {
            return false;
        };
        let time = records.first().and_then(|first| match first.last() {
            Some((name, _)) if name == INDEX_TIME => Some(INDEX_TIME.to_owned()),
            _ => time_member(first, options),
        });
        let Some(time) = time else { return false };
        self.skipped.extend(
            skipped.into_iter().take(SKIPPED_MAX.saturating_sub(self.skipped.len())).map(str::to_owned),
        );
        let (prefix, unit) = (prefix.to_owned(), String::new());
        self.lists.push(List { prefix, unit, time, records, is_top: false, is_message: false });
        true
    }

    fn visit(
        &mut self,
        value: &'j RawValue,
        path: &[&str],
        outer_unit: &str,
        options: &Options,
        depth: usize,
    ) {
        let named: Vec<&str> = path.iter().copied().filter(|name| !GENERIC.contains(name)).collect();
        let is_searched = depth < DEPTH_MAX && named.iter().map(|name| name.len()).sum::<usize>() <= NAME_MAX;
        let prefix = if is_searched { named.join(".") } else { String::new() };
        let members = object(value).filter(|_| is_searched);
        // A table may have more keys than any other object.
        if is_searched && self.add_table(value, members.as_deref().unwrap_or_default(), &prefix, options) {
            return;
        }
        if let Some(members) = members {
            let own_unit = Some(unit(&members)).filter(|unit| !unit.is_empty());
            match columns(&members, prefix, options) {
                Some(list) => self.lists.push(list),
                None => members.iter().for_each(|(name, value)| {
                    let unit = own_unit.as_deref().unwrap_or(outer_unit);
                    self.visit(value, &[path, &[name]].concat(), unit, options, depth + 1);
                }),
            }
        } else if let Some(items) = items(value).filter(|_| is_searched) {
            if let Some((time, records)) = records(&items, depth == 0, options) {
                self.lists.push(List {
                    prefix,
                    unit: outer_unit.to_owned(),
                    time,
                    records,
                    is_top: depth == 0,
                    is_message: false,
                });
                return;
            }
            for (index, item) in items.iter().enumerate() {
                let members = object(item).unwrap_or_default();
                let label = LABELS
                    .iter()
                    .find_map(|label| scalar_text(members.iter().find(|(name, _)| name == label)?.1));
                let label = label.unwrap_or_else(|| {
                    if items.len() == 1 { GENERIC[0].into() } else { index.to_string().into() }
                });
                self.visit(item, &[path, &[&label]].concat(), outer_unit, options, depth + 1);
            }
        } else if value.get() != "null" {
            self.has_numbers |= !value.get().starts_with('"');
            if self.skipped.len() < SKIPPED_MAX {
                self.skipped.push(path.join("."));
            }
        }
    }
}

/// Returns the records of a list of objects or of `[time, value]` pairs, with the name of their time member.
fn records<'j>(
    list: &[&'j RawValue],
    is_top: bool,
    options: &Options,
) -> Option<(String, Vec<Vec<Member<'j>>>)> {
    if let Some(first) = object(list.first()?) {
        let unusual = || unusual_time(&first).filter(|_| is_top && list.len() > 1);
        let Some(time) = time_member(&first, options).or_else(unusual) else {
            return with_nested_time(list, &first, options).filter(|_| list.len() > 1);
        };
        // An item that has its own list of records only describes that list.
        let has_records = |(_, value): &Member<'_>| {
            items(value)
                .and_then(|items| object(items.first()?))
                .is_some_and(|inner| time_member(&inner, options).is_some())
        };
        let is_outer = first.iter().any(has_records) && !time::is_name(&time);
        return list
            .iter()
            .map(|item| object(item).filter(|_| !is_outer))
            .collect::<Option<_>>()
            .map(|records| (time, records));
    }
    let first = items(list[0]).filter(|cells| cells.len() > 1)?;
    let position = first.iter().position(|cell| is_time(cell, true, options))?;
    let name = |index: usize, length: usize| match index {
        _ if index == position => Cow::Borrowed("time"),
        _ if length == 2 => Cow::Borrowed("value"),
        _ => Cow::Owned(format!("column {}", index + 1)),
    };
    let record = |item: &&'j RawValue| {
        let cells = items(item)?;
        Some(cells.iter().enumerate().map(|(index, cell)| (name(index, cells.len()), *cell)).collect())
    };
    Some(("time".to_owned(), list.iter().map(record).collect::<Option<_>>()?))
}

/// Returns the member that must be the time of a record in a file, so that the record does not get the time of arrival: a
/// year before its month and day, the `x` of a chart, or a time with an unknown spelling.
fn unusual_time(record: &[Member<'_>]) -> Option<String> {
    let names: Vec<&str> = record.iter().map(|(name, _)| name.as_ref()).collect();
    let is_time = |(name, value): &Member<'_>| {
        let digits = value.get().bytes().filter(u8::is_ascii_digit).count();
        name == "x" && tables::is_millis(value.get())
            || words::is_numeric_time(name) && value.get().starts_with('"') && digits >= 8
    };
    let position =
        words::date_parts(&names).map(|parts| parts[0]).or_else(|| record.iter().position(is_time));
    position.map(|position| names[position].to_owned())
}

/// Returns records whose time is inside one of their members, as in GeoJSON. Each record gets a copy of its time.
fn with_nested_time<'j>(
    list: &[&'j RawValue],
    first: &[Member<'j>],
    options: &Options,
) -> Option<(String, Vec<Vec<Member<'j>>>)> {
    let has_time = |(outer, value): &Member<'j>| {
        let members = object(value)?;
        let inner = time_member(&members, options)?;
        let (_, time) = members.iter().find(|(name, _)| *name == inner)?;
        is_time(time, true, options).then(|| (outer.clone(), inner))
    };
    let (outer, inner) = first.iter().find_map(has_time)?;
    let time = format!("{outer}.{inner}");
    let record = |item: &&'j RawValue| {
        let mut members = object(item)?;
        let nested = object(members.iter().find(|(name, _)| *name == outer)?.1)?;
        members.push((time.clone().into(), nested.into_iter().find(|(name, _)| *name == inner)?.1));
        Some(members)
    };
    let records = list.iter().map(record).collect::<Option<_>>()?;
    Some((time, records))
}

/// Returns the list for an object whose members are columns of equal length, one of which has the times.
fn columns<'j>(members: &[Member<'j>], prefix: String, options: &Options) -> Option<List<'j>> {
    let is_name =
        |name: &str| words::is_numeric_time(name) || options.time_columns.iter().any(|wanted| wanted == name);
    let (time, times) = members.iter().filter(|(name, _)| is_name(name)).find_map(|(name, value)| {
        Some((
            name,
            items(value).filter(|times| times.first().is_some_and(|first| is_time(first, true, options)))?,
        ))
    })?;
    // Each record gets a copy of the names.
    let columns = members.iter().map(|(name, value)| {
        Some((name, items(value).filter(|cells| cells.len() == times.len() && name.len() <= NAME_MAX)?))
    });
    let columns: Vec<_> = columns.collect::<Option<_>>()?;
    let record = |index: usize| columns.iter().map(|(name, cells)| ((*name).clone(), cells[index])).collect();
    let records = (0..times.len()).map(record).collect();
    Some(List {
        prefix,
        unit: String::new(),
        time: time.to_string(),
        records,
        is_top: false,
        is_message: false,
    })
}

/// Returns the name of the member that has the time of a record.
fn time_member(members: &[Member<'_>], options: &Options) -> Option<String> {
    let scalars = || members.iter().filter(|(_, value)| !json::has_members(value));
    if let Some(wanted) = options.time_columns.first() {
        return member_at(members, wanted).filter(|value| !json::has_members(value)).map(|_| wanted.clone());
    }
    let times = || scalars().filter(|(name, value)| is_time(value, words::is_numeric_time(name), options));
    let found = scalars()
        .find(|(name, _)| time::is_name(name))
        .or_else(|| times().find(|(name, _)| words::is_start(name)))
        .or_else(|| times().find(|(name, _)| !words::is_end(name)))
        .or_else(|| times().next());
    found.map(|(name, _)| name.to_string())
}

fn is_time(value: &RawValue, allows_numbers: bool, options: &Options) -> bool {
    scalar_text(value).is_some_and(|text| time_columns::parse(&text, allows_numbers, options).is_some())
}

/// Returns the time of a record in milliseconds, if it has a zone.
fn instant(record: &[Member<'_>], time: &str, options: &Options) -> Option<i64> {
    let text = scalar_text(member_at(record, time)?)?;
    let Stamp { date: Date::Known(day), clock, offset } = time_columns::parse(&text, true, options)? else {
        return None;
    };
    Some(day * DAY + clock? - offset?)
}

fn unit(members: &[Member<'_>]) -> String {
    members
        .iter()
        .find(|(name, _)| words::is_unit(name))
        .and_then(|(_, value)| scalar_text(value))
        .filter(|unit| unit.len() <= NAME_MAX)
        .unwrap_or_default()
        .into_owned()
}

/// Returns a member by its name, or a nested one by its path, such as `deviceInfo.devEui`.
pub(super) fn member_at<'j>(members: &[Member<'j>], path: &str) -> Option<&'j RawValue> {
    let nested = |(name, value): &Member<'j>| {
        let rest = path.strip_prefix(&**name)?.strip_prefix('.')?;
        member_at(&object(value)?, rest)
    };
    members
        .iter()
        .find(|(name, _)| name == path)
        .map(|(_, value)| *value)
        .or_else(|| members.iter().find_map(nested))
}

pub(super) fn object(value: &RawValue) -> Option<Vec<Member<'_>>> {
    match json::open(Some(value).filter(|value| json::is_object(value))?) {
        Ok(Json::Object(members)) => Some(members),
        _ => None,
    }
}

/// Returns the items of an array of any length.
pub(super) fn items(value: &RawValue) -> Option<Vec<&RawValue>> {
    serde_json::from_str(Some(value.get()).filter(|text| text.starts_with('['))?).ok()
}
