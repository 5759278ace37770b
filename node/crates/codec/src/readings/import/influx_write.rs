//! Reads the body of an InfluxDB write request (docs/decisions/0137). Unlike a file, it has the lines of many senders, so an
//! invalid line does not affect the others.

use super::{
    Context, Import, Options,
    line_protocol::{Line, Lines, series_name},
    points::Repeats,
    quoted, shortened,
};
use crate::readings::{
    builder::{LONG_NAME_MAX, NAME_MAX},
    place::ErrorLocation,
};
use banyan_model::{Refusal, StatusCode, Timestamp};
use std::{borrow::Cow, collections::BTreeMap};

/// Maximum number of containers that one request writes to.
const CONTAINERS_MAX: usize = 5_000;

/// The lines of a request.
#[derive(Debug)]
pub struct InfluxWrite {
    /// The valid lines, sorted by their value of the tag.
    pub groups: Vec<LineGroup>,
    /// The other lines.
    pub dropped: DroppedLines,
    /// The size of the names of all readings, in bytes.
    pub name_bytes: usize,
}

/// The valid lines for one container.
#[derive(Debug)]
pub struct LineGroup {
    /// The value of the tag; empty if no tag selects the container.
    pub tag_value: String,
    /// The number of lines.
    pub lines: u64,
    /// Their readings.
    pub import: Import,
}

/// Lines that are not stored.
#[derive(Debug, Default)]
pub struct DroppedLines {
    /// Their number.
    pub count: u64,
    /// Why the first one is not stored.
    pub first: Option<Refusal>,
}

struct Reader<'a> {
    options: &'a Options,
    now: Timestamp,
    tag: Option<&'a str>,
    groups: BTreeMap<String, (u64, Context<'a>)>,
    readings: usize,
    name_bytes: usize,
}

impl InfluxWrite {
    /// Reads a body. With `tag`, the lines are grouped by its value, and the names do not have that tag.
    ///
    /// # Errors
    /// The request is too large, and must be split.
    pub fn read(
        bytes: &[u8],
        tag: Option<&str>,
        options: &Options,
        now: Timestamp,
    ) -> Result<InfluxWrite, Refusal> {
        let text = String::from_utf8_lossy(bytes);
        let is_damaged = matches!(text, Cow::Owned(_));
        let mut reader = Reader { options, now, tag, groups: BTreeMap::new(), readings: 0, name_bytes: 0 };
        let mut dropped = DroppedLines::default();
        for (number, source, line) in Lines::new(&text) {
            let place = ErrorLocation::Line(number);
            let result = match line {
                _ if is_damaged && source.contains(char::REPLACEMENT_CHARACTER) => {
                    Err(place.reject("not valid UTF-8"))
                }
                Ok(line) => reader.add(number, line),
                Err(reason) => Err(place.reject(reason)),
            };
            match result {
                Err(refusal) if refusal.status == StatusCode::PayloadTooLarge => return Err(refusal),
                Err(refusal) => dropped.add(1, || shortened(refusal)),
                Ok(()) => {}
            }
        }
        let finish = |(tag_value, (lines, context)): (String, (u64, Context<'_>))| {
            Ok(LineGroup { tag_value, lines, import: context.finish()? })
        };
        let groups = reader.groups.into_iter().map(finish).collect::<Result<_, Refusal>>()?;
        Ok(InfluxWrite { groups, dropped, name_bytes: reader.name_bytes })
    }
}

impl DroppedLines {
    /// Counts lines that are not stored for the same reason.
    pub fn add(&mut self, count: u64, reason: impl FnOnce() -> Refusal) {
        self.count += count;
        self.first.get_or_insert_with(reason);
    }
}

impl Reader<'_> {
    /// Adds all fields of a line, or none.
    fn add(&mut self, number: u64, mut line: Line<'_>) -> Result<(), Refusal> {
        let place = ErrorLocation::Line(number);
        let time = line.time(self.options, self.now).map_err(|reason| place.reject(reason))?;
        let tag_value = self.take_tag(&mut line).map_err(|reason| place.reject(reason))?;
        let known = self.groups.get(&tag_value).map(|(_, context)| &context.points);
        let mut names = Vec::new();
        for (field, _) in line.fields.iter().filter(|(_, value)| value.is_some()) {
            // A bucket with a tag has no containers from before this escape, whose names would change.
            let escaped = self.tag.map(|_| field.replace('\\', "\\\\").replace('.', "\\."));
            let name = series_name(&line.measurement, escaped.as_deref().unwrap_or(field), line.tags());
            // Every field repeats the tags, so a small line can have large names.
            self.name_bytes += name.len();
            if name.len() > LONG_NAME_MAX {
                let name = quoted(&name);
                return Err(place.reject(format_args!(
                    "the name {name} with its tags is longer than {LONG_NAME_MAX} bytes"
                )));
            }
            if self.name_bytes > self.options.readings_max.saturating_mul(NAME_MAX) {
                return Err(too_large("the names with their tags are too large for one request"));
            }
            if let Some(other) =
                known.and_then(|points| points.column_of(&name)).filter(|other| other != field)
            {
                let (name, other) = (quoted(&name), quoted(other));
                return Err(place.reject(format_args!(
                    "the name {name} is also that of the field {other}; rename one of them"
                )));
            }
            names.push(name);
        }
        self.readings += names.len();
        if self.readings > self.options.readings_max {
            return Err(too_large(&format!(
                "more than {} readings in one request",
                self.options.readings_max
            )));
        }
        if known.is_none() && self.groups.len() == CONTAINERS_MAX {
            return Err(too_large(&format!("more than {CONTAINERS_MAX} containers in one request")));
        }
        let (lines, context) = self.groups.entry(tag_value).or_insert_with(|| {
            let mut context = Context::new(self.options, self.now);
            (context.points.repeats, context.points.name_max) = (Repeats::Replace, LONG_NAME_MAX);
            (0, context)
        });
        *lines += 1;
        let values = line.fields.into_iter().filter_map(|(field, value)| Some((field, value?)));
        for (name, (field, value)) in names.iter().zip(values) {
            let series = context.points.series_id(name, &field)?;
            context.points.add(number, time, series, value, Default::default())?;
        }
        Ok(())
    }

    /// Removes the tag that selects the container, and returns its value.
    fn take_tag(&self, line: &mut Line<'_>) -> Result<String, String> {
        let Some(tag) = self.tag else { return Ok(String::new()) };
        let mut values = line.tags.extract_if(.., |(key, _)| key == tag);
        match (values.next(), values.next()) {
            (Some((_, value)), None) if crate::lexical::is_nmtoken(&value) => Ok(value),
            (Some((_, value)), None) => Err(format!(
                "{} cannot name a container; use only letters, digits, '.', '-', '_' and ':'",
                quoted(&value)
            )),
            _ => Err(format!("expected one tag {}, which names the container", quoted(tag))),
        }
    }
}

fn too_large(reason: &str) -> Refusal {
    Refusal {
        status: StatusCode::PayloadTooLarge,
        ..ErrorLocation::Top.reject(format_args!("{reason}; split it"))
    }
}
