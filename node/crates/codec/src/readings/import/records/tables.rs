//! Finds records in the forms that data frames and databases write: an object with times as its keys, and a list of rows
//! next to the names of their columns.

use super::search::{items, object};
use crate::readings::{
    builder::NAME_MAX,
    import::{Options, stamp::Stamp},
    json::{self, Member},
};
use serde::{
    Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;
use std::{borrow::Cow, fmt};

/// The name of the time in a record that has its time from a key or an index.
pub(super) const INDEX_TIME: &str = "index time";

/// Returns true if a text seems to have a key that is a time, without parsing it.
pub(super) fn has_time_key(text: &str) -> bool {
    text.split("\":").filter_map(|before| before.rsplit_once('"')).any(|(_, key)| is_index_time(key, None))
}

/// Returns the records of an object such as `{"2026-01-05T10:00:00Z": 1.5}`, whose values may also be objects.
pub(super) fn keyed<'j>(value: &'j RawValue, options: &Options) -> Option<Vec<Vec<Member<'j>>>> {
    let first_key = value.get().strip_prefix('{')?.trim_start().strip_prefix('"')?;
    if !first_key.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let entries = serde_json::Deserializer::from_str(value.get()).deserialize_map(Entries).ok()?;
    let is_time = |(key, _): &(&RawValue, &RawValue)| is_index(key, options);
    if !entries.iter().all(is_time) {
        return None;
    }
    let record = |(key, value): (&'j RawValue, &'j RawValue)| {
        let scalar = || (!json::has_members(value)).then(|| vec![(Cow::Borrowed("value"), value)]);
        let mut members = object(value).or_else(scalar)?;
        members.push((Cow::Borrowed(INDEX_TIME), key));
        Some(members)
    };
    entries.into_iter().map(record).collect()
}

/// Returns the records of an object such as `{"columns": ["time", "power"], "values": [["...", 1.5]]}`, and the names of its
/// other members. The times may be in a list `index` instead of a column.
pub(super) fn with_header<'j, 'm>(
    members: &'m [Member<'j>],
    options: &Options,
) -> Option<(Vec<Vec<Member<'j>>>, Vec<&'m str>)> {
    const ROWS: [&str; 3] = ["data", "values", "rows"];
    let list = |wanted: &str| items(members.iter().find(|(name, _)| name == wanted)?.1);
    // Each record gets a copy of the names.
    let name = |cell| super::scalar_text(cell).filter(|name| name.len() <= NAME_MAX);
    let names: Vec<Cow<'j, str>> = list("columns")?.into_iter().map(name).collect::<Option<_>>()?;
    let (rows_name, rows) = ROWS.into_iter().find_map(|name| Some((name, list(name)?)))?;
    let index = list("index")
        .filter(|index| index.len() == rows.len() && index.iter().all(|key| is_index(key, options)));
    let record = |(number, row): (usize, &'j RawValue)| {
        let cells = items(row).filter(|cells| cells.len() == names.len())?;
        let time = index.as_ref().map(|index| (Cow::Borrowed(INDEX_TIME), index[number]));
        Some(names.iter().cloned().zip(cells).chain(time).collect())
    };
    let records = rows.into_iter().enumerate().map(record).collect::<Option<_>>()?;
    let is_used = |name: &&str| ["columns", rows_name].contains(name) || *name == "index" && index.is_some();
    Some((records, members.iter().map(|(name, _)| name.as_ref()).filter(|name| !is_used(name)).collect()))
}

fn is_index(key: &RawValue, options: &Options) -> bool {
    super::scalar_text(key).is_some_and(|text| is_index_time(&text, options.time_format.as_deref()))
}

/// Returns true for Unix milliseconds between 2001 and 2033. Other numbers may be serial numbers.
pub(super) fn is_millis(text: &str) -> bool {
    text.len() == 13 && text.starts_with('1') && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_index_time(text: &str, pattern: Option<&str>) -> bool {
    match pattern {
        Some(pattern) => Stamp::parse_with(pattern, text).is_some(),
        // A shorter key may be a version or an OBIS code such as `1.8.10`.
        None => {
            is_millis(text)
                || text.len() >= 10
                    && text.starts_with(|c: char| c.is_ascii_digit())
                    && Stamp::parse(text).is_some()
        }
    }
}

/// Reads the members of an object with their keys as JSON.
struct Entries;

impl<'j> Visitor<'j> for Entries {
    type Value = Vec<(&'j RawValue, &'j RawValue)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'j>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
