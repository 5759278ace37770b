//! Imports files of readings as meters, portals and databases export them (docs/decisions/0091).
//!
//! The importer decides things that depend on the whole file, such as the order of day and month, and on options, such as
//! the time zone. It runs once, on arrival. If [`stored`] would not return the same readings for the
//! original bytes, they are stored as CSV with UTC times instead. A later change to the importer or to the time zone
//! database therefore never changes stored readings.
//!
//! Invariant: every value is imported, reported in a note, or the cause of an error.

mod annotated;
mod cbor;
mod encoding;
mod grid;
pub(crate) mod influx_write;
mod interleaved;
mod layout;
mod line_protocol;
mod numbers;
pub(crate) mod options;
mod periods;
mod points;
mod records;
mod regular;
mod sources;
mod stamp;
mod summaries;
mod table;
mod time_columns;
mod timeline;
mod words;

pub use cbor::senml_json;
pub use options::{OptionSyntax, Options};

use super::{
    Arrival, Format, NewBatch, READINGS_MAX, Reading, TimeZone, Value, Writer,
    builder::TimeRules,
    place::ErrorLocation,
    shape::{LONG_NAMES, Shape},
    stored,
};
use banyan_model::{Refusal, Timestamp, readings::MeasuredSpan};
use points::Points;
use std::iter;

const CSV: &str = "text/csv";
/// Size at which a part ends: half of the default limit for a request body.
const PART_BYTES_MAX: usize = 512 << 10;
/// Size of a CSV row without its name, value and unit.
const ROW_BYTES: usize = 32;

/// The readings of a file, oldest first.
#[derive(Debug)]
pub struct Import {
    points: Points,
    report: Report,
    /// The zone of the file's local times, if it has any.
    zone: Option<TimeZone>,
    /// True for a regular table, which is known to be stored unchanged.
    is_regular: bool,
    /// True if the content has numbers outside its records.
    omits_numbers: bool,
    ahead_ms: i64,
}

/// How a file was interpreted.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Report {
    /// Properties of the file with their values, such as `separator` and `;`.
    pub layout: Vec<(&'static str, String)>,
    /// What was skipped, or may have been stored differently than expected.
    pub notes: Vec<String>,
}

/// A batch that can be stored as one contentInstance.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Part {
    /// The readings as CSV.
    pub bytes: Vec<u8>,
    /// The media type, the number of readings and their times.
    pub batch: NewBatch,
}

/// The state that all steps of an import share.
struct Context<'a> {
    options: &'a Options,
    now: Timestamp,
    points: Points,
    report: Report,
    /// The zone of the file's local times, once one has been read.
    zone: Option<TimeZone>,
    /// The names of the columns if rows can come from different meters.
    columns: Vec<String>,
    omits_numbers: bool,
}

/// The result of reading text in one format.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Imported,
    /// The text is in another format.
    Unrecognized,
}

impl Import {
    /// Imports a table, a list of JSON records, or InfluxDB line protocol. Returns `None` for other content, such as a
    /// single value, a live message or an image, which [`NewBatch::read`] reads.
    ///
    /// # Errors
    /// The content is a file of readings that is malformed or ambiguous. The error names the line and the remedy.
    pub fn read(
        media_type: Option<&str>,
        bytes: &[u8],
        options: &Options,
        now: Timestamp,
    ) -> Result<Option<Import>, Refusal> {
        let mut context = Context::new(options, now);
        if matches!(media_type.map_or(Shape::Unknown, Shape::of), Shape::Csv | Shape::Unknown)
            && regular::read(bytes, &mut context)?
        {
            return Ok(Some(Import { is_regular: true, ..context.finish()? }));
        }
        let import = match context.read(media_type, bytes) {
            // Like a message, a JSON record may have only missing values.
            Ok(Outcome::Imported)
                if context.points.len() == 0 && context.points.position_name == "record" =>
            {
                Ok(None)
            }
            Ok(Outcome::Imported) if context.points.len() == 0 => {
                Err(ErrorLocation::Top.reject("the rows have times, but all their values are missing"))
            }
            Ok(Outcome::Imported) => context.finish().map(Some),
            Ok(Outcome::Unrecognized) => Ok(None),
            Err(refusal) => Err(refusal),
        };
        import.map_err(shortened)
    }

    /// Imports line protocol, all of whose lines must be valid.
    ///
    /// # Errors
    /// The body is not line protocol.
    pub fn read_line_protocol(bytes: &[u8], options: &Options, now: Timestamp) -> Result<Import, Refusal> {
        let text = std::str::from_utf8(bytes).map_err(|_| ErrorLocation::Top.reject("not valid UTF-8"))?;
        let mut context = Context::new(options, now);
        line_protocol::read(text, &mut context).and_then(|()| context.finish()).map_err(shortened)
    }

    /// Returns the number of readings.
    pub fn count(&self) -> usize {
        self.points.len()
    }

    /// Returns the times of the first and the last reading.
    pub fn span(&self) -> Option<MeasuredSpan> {
        self.points.span()
    }

    /// Returns the readings, oldest first.
    pub fn readings(&self) -> impl Iterator<Item = Reading> {
        self.points.readings()
    }

    /// Returns the name of each series that has readings, with their number. A series may have the empty name.
    pub fn series(&self) -> impl Iterator<Item = (&str, usize)> {
        self.points.series()
    }

    /// Returns true if storing the import would replace this reading with a different value or unit.
    pub fn replaces(&self, stored: &Reading) -> bool {
        self.points.replaces(stored)
    }

    /// Returns how the file was interpreted.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Returns the batch for the original bytes if they can be stored unchanged, and the UTC offset that they need.
    pub fn unchanged(
        &self,
        media_type: Option<&str>,
        bytes: &[u8],
        now: Timestamp,
    ) -> Option<(NewBatch, Option<TimeZone>)> {
        let span = self.span().filter(|_| self.count() <= READINGS_MAX)?;
        if self.is_regular {
            let media_type = media_type.filter(|declared| Shape::of(declared) == Shape::Csv).unwrap_or(CSV);
            return Some((
                NewBatch { media_type: media_type.to_owned(), count: self.count(), span: Some(span) },
                None,
            ));
        }
        let offset = self.zone.map(|zone| zone.offset_at(span.first));
        let arrival = Arrival { at: now, time: None, zone: offset };
        let batch = NewBatch::read_ahead(media_type, bytes, arrival, self.ahead_ms).ok()?;
        let batch = Some(batch).filter(|batch| batch.span == Some(span) && batch.count == self.count())?;
        let mut theirs = stored(Some(&batch.media_type), bytes, now, batch.span);
        let mut ours: Vec<Reading> = self.readings().collect();
        for readings in [&mut theirs, &mut ours] {
            readings.sort_by(|one, other| (one.time, &one.name).cmp(&(other.time, &other.name)));
        }
        (ours == theirs).then(|| (batch, offset.map(TimeZone::from)))
    }

    /// Returns the readings as batches. The same file always gives the same batches, so a repeated import stores nothing.
    pub fn parts(&self) -> impl Iterator<Item = Part> {
        self.parts_of(false).chain(self.parts_of(true))
    }

    /// Long names have batches of their own, which release 0.4.0 cannot read.
    fn parts_of(&self, has_long_names: bool) -> impl Iterator<Item = Part> {
        let media_type = if has_long_names { LONG_NAMES } else { CSV };
        // Readings with the same name and time stay together, because a later batch would replace them.
        let mut groups = self.points.groups(has_long_names).peekable();
        iter::from_fn(move || {
            let mut readings: Vec<Reading> = groups.next()?;
            let mut bytes = size(&readings);
            while let Some(group) = groups.next_if(|group| {
                readings.len() + group.len() <= READINGS_MAX && bytes + size(group) <= PART_BYTES_MAX
            }) {
                bytes += size(&group);
                readings.extend(group);
            }
            let span = MeasuredSpan { first: readings.first()?.time, last: readings.last()?.time };
            let mut writer = Writer::new(Format::Csv, false);
            let batch =
                NewBatch { media_type: media_type.to_owned(), count: readings.len(), span: Some(span) };
            Some(Part { bytes: [writer.begin(), writer.readings(&readings)].concat(), batch })
        })
    }
}

impl<'a> Context<'a> {
    fn new(options: &'a Options, now: Timestamp) -> Context<'a> {
        let points = Points::new(options.readings_max);
        Context {
            options,
            now,
            points,
            report: Report::default(),
            zone: None,
            columns: Vec::new(),
            omits_numbers: false,
        }
    }

    fn read(&mut self, media_type: Option<&str>, bytes: &[u8]) -> Result<Outcome, Refusal> {
        let shape = media_type.map_or(Shape::Unknown, Shape::of);
        let is_binary = media_type.is_some_and(|declared| declared.starts_with("application/octet-stream"));
        let is_opaque = self.options.allows_opaque || is_binary;
        if !is_opaque && let Some(remedy) = encoding::unsupported_format(media_type, bytes) {
            return Err(ErrorLocation::Top.reject(remedy));
        }
        if matches!(shape, Shape::Sparkplug | Shape::Other) && !is_binary {
            return Ok(Outcome::Unrecognized);
        }
        let Some(text) = encoding::decode(media_type, bytes, self)? else {
            return match shape {
                Shape::Csv => Err(ErrorLocation::Top.reject("the content is not text; save it as CSV")),
                _ => Ok(Outcome::Unrecognized),
            };
        };
        let text = match self.options.skipped_lines {
            Some(count) => without_lines(&text, count).into(),
            None => text,
        };
        let trimmed = text.trim();
        let is_json = matches!(shape, Shape::Json | Shape::SenMl | Shape::JsonLines);
        if shape != Shape::Csv && (is_json || records::is_json(trimmed)) {
            if self.options.is_flat || self.options.time_rules() == TimeRules::None {
                return Ok(Outcome::Unrecognized);
            }
            return records::read(trimmed, shape == Shape::SenMl, self);
        }
        if shape != Shape::Csv && line_protocol::is_line_protocol(trimmed) {
            return line_protocol::read(&text, self).map(|()| Outcome::Imported);
        }
        let is_declared = shape == Shape::Csv || self.options.describes_table() || table::is_header(&text);
        let is_one_line = !trimmed.contains(['\n', '\r']);
        if is_one_line && !is_declared && !table::is_row(trimmed) {
            return Ok(Outcome::Unrecognized);
        }
        // Prose is stored without readings.
        let is_data = is_declared || trimmed.contains(|c: char| c.is_ascii_digit());
        let is_expected = self.options.is_message && is_declared && !is_binary;
        table::read(&text, is_data && !is_opaque || is_expected, self)
    }

    fn finish(mut self) -> Result<Import, Refusal> {
        periods::apply(&mut self)?;
        self.points.finish(self.options, &mut self.report)?;
        if !self.columns.is_empty() && self.options.name_columns.is_empty() {
            interleaved::check(&self.points, self.options)?;
        }
        if let Some(zone) = self.zone {
            self.understood("zone", zone);
        }
        let Context { points, report, zone, options, omits_numbers, .. } = self;
        Ok(Import { points, report, zone, is_regular: false, omits_numbers, ahead_ms: options.ahead_ms() })
    }

    fn understood(&mut self, property: &'static str, value: impl ToString) {
        if !self.report.layout.iter().any(|(known, _)| *known == property) {
            self.report.layout.push((property, value.to_string()));
        }
    }
}

impl Report {
    /// Maximum number of notes. A file can have thousands of columns.
    const NOTES_MAX: usize = 20;

    fn note(&mut self, mut note: String) {
        crate::interface::shorten(&mut note);
        match self.notes.len() {
            ..Report::NOTES_MAX => self.notes.push(note),
            Report::NOTES_MAX => self.notes.push("further notes are omitted".to_owned()),
            _ => {}
        }
    }
}

/// Empties the first lines of a text, so that the others keep their numbers.
fn without_lines(text: &str, count: usize) -> String {
    let mut lines = text.split_inclusive('\n');
    let skipped = lines.by_ref().take(count).count();
    "\n".repeat(skipped) + &lines.collect::<String>()
}

fn size(readings: &[Reading]) -> usize {
    let length = |text: &Option<std::sync::Arc<str>>| text.as_deref().map_or(0, str::len);
    let value = |reading: &Reading| match &reading.value {
        Value::Number(number) => number.as_str().len(),
        Value::Text(text) => text.len(),
        Value::Bool(_) => "false".len(),
    };
    readings.iter().map(|one| ROW_BYTES + length(&one.name) + length(&one.unit) + value(one)).sum()
}

fn shortened(mut refusal: Refusal) -> Refusal {
    crate::interface::shorten(&mut refusal.info);
    refusal
}

/// Quotes a cell or name for a message, shortened to a readable length.
fn quoted(text: &str) -> String {
    let text = text.trim();
    let end = text.floor_char_boundary(48);
    format!("{:?}", if end < text.len() { format!("{}...", &text[..end]) } else { text.to_owned() })
}

/// Lists the first few names for a message.
fn listed<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    const LISTED_MAX: usize = 8;
    let mut names: Vec<String> =
        names.into_iter().take(LISTED_MAX + 1).map(|name| quoted(name.as_ref())).collect();
    if let Some(last) = names.get_mut(LISTED_MAX) {
        "...".clone_into(last);
    }
    names.join(", ")
}
