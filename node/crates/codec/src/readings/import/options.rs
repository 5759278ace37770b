//! The options of an import, which are both command-line flags and query parameters.

use crate::readings::{
    FORECAST_MAX_MS, TimeZone,
    builder::{AHEAD_MAX, TimeRules},
    duration,
};
use banyan_model::{Refusal, Timestamp, internal::percent_decode};
use encoding_rs::Encoding;

/// How an error message spells an option.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum OptionSyntax {
    /// `--zone UTC`
    CommandLine,
    /// `?zone=UTC`
    Query,
}

/// Resolves what a file leaves ambiguous.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Time zone for times that have none.
    pub zone: Option<TimeZone>,
    /// Time for lines of line protocol that have none. The default is the time of arrival.
    pub time: Option<Timestamp>,
    /// The import is rejected as soon as it has more readings than this.
    pub readings_max: usize,
    /// True if content without a recognizable table is left to the caller instead of being rejected.
    pub allows_opaque: bool,
    pub(super) ahead_ms: Option<i64>,
    pub(super) time_columns: Vec<String>,
    pub(super) time_format: Option<String>,
    pub(super) name_columns: Vec<String>,
    pub(super) decimal: Option<u8>,
    pub(super) encoding: Option<&'static Encoding>,
    /// True if a lone pass through a repeated hour is the second one.
    pub(super) is_second_pass: Option<bool>,
    /// Nanoseconds per unit of a line protocol timestamp.
    pub(super) precision: Option<i128>,
    pub(super) skipped_lines: Option<usize>,
    /// The length of the numbered periods of a day.
    pub(super) period_ms: Option<i64>,
    /// The length of the intervals whose ends the times are.
    pub(super) interval_end_ms: Option<i64>,
    /// True if JSON is read member by member, without a search for records.
    pub(super) is_flat: bool,
    is_untimed: bool,
    /// True for a message to a container that has options.
    pub(super) is_message: bool,
    /// The names of the options that are set.
    given: Vec<String>,
    syntax: OptionSyntax,
}

/// The names that [`Options::set`] accepts. New ones go at the end.
pub const IMPORT_OPTIONS: [&str; 13] = [
    "zone",
    "time-column",
    "time-format",
    "name-column",
    "decimal",
    "encoding",
    "repeated-hour",
    "precision",
    "ahead",
    "skip-lines",
    "period",
    "interval-end",
    "layout",
];

/// Maximum size of an upload that counts as a message, whose bytes are kept.
const MESSAGE_BYTES_MAX: usize = 32 << 10;
/// The start of Banyan's own exports, and of the parts in which `banyan put` sends a file.
const EXPORT_HEADER: &[u8] = b"time,name,value,unit\n";

const PRECISIONS: [(&str, i128); 9] = [
    ("n", 1),
    ("ns", 1),
    ("u", 1_000),
    ("us", 1_000),
    ("µ", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

impl Options {
    /// The names that [`Options::set`] accepts in every release.
    pub const NAMES: [&str; 9] = *IMPORT_OPTIONS.first_chunk().expect("it starts with these");

    /// Returns the options for a file that is not ambiguous.
    pub fn new(syntax: OptionSyntax) -> Options {
        Options {
            zone: None,
            time: None,
            readings_max: usize::MAX,
            allows_opaque: false,
            ahead_ms: None,
            time_columns: Vec::new(),
            time_format: None,
            name_columns: Vec::new(),
            decimal: None,
            encoding: None,
            is_second_pass: None,
            precision: None,
            skipped_lines: None,
            period_ms: None,
            interval_end_ms: None,
            is_flat: false,
            is_untimed: false,
            is_message: false,
            given: Vec::new(),
            syntax,
        }
    }

    /// Sets an option. `time-column` and `name-column` can be set several times.
    ///
    /// # Errors
    /// The name or the value is invalid, or the option is already set. The error does not repeat the name.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let invalid = |what: &str, expected: &str| {
            format!("invalid {what} {}; expected {expected}", super::quoted(value))
        };
        let column = || Some(value.trim().to_owned()).filter(|name| !name.is_empty());
        let invalid_column = || invalid("column", "a name, or a position counted from 1");
        let length = || {
            let span = duration(value).filter(|span| span.months == 0 && !span.negative);
            let millis = span.and_then(|span| i64::try_from(span.millis).ok());
            millis
                .filter(|millis| (60_000..=AHEAD_MAX / 2).contains(millis))
                .ok_or_else(|| invalid("duration", "one from 1m to 12h"))
        };
        if !self.given.iter().any(|given| given == name) {
            self.given.push(name.to_owned());
        }
        match name {
            "skip-lines" => {
                once(&mut self.skipped_lines, value.parse().map_err(|_| invalid("count", "a whole number"))?)
            }
            "period" => once(&mut self.period_ms, length()?),
            "interval-end" => once(&mut self.interval_end_ms, length()?),
            "layout" => {
                self.is_flat = value == "flat";
                if self.is_flat || value == "auto" { Ok(()) } else { Err(invalid("layout", "auto or flat")) }
            }
            "time-column" if value == "none" => {
                self.is_untimed = true;
                Ok(())
            }
            "zone" => {
                // In a query, a space can only come from an unescaped `+`.
                let zone = TimeZone::parse(&value.replace(' ', "+"));
                let expected = "a name such as Europe/Berlin, or an offset such as +01:00";
                once(&mut self.zone, zone.ok_or_else(|| invalid("time zone", expected))?)
            }
            "time-column" => column().map(|name| self.time_columns.push(name)).ok_or_else(invalid_column),
            "name-column" => column().map(|name| self.name_columns.push(name)).ok_or_else(invalid_column),
            "time-format" if value.contains('%') || value == "excel" => {
                once(&mut self.time_format, value.to_owned())
            }
            "time-format" => Err(invalid("pattern", "a strftime pattern such as %d/%m/%Y %H:%M, or excel")),
            "decimal" => match value {
                "point" | "." => once(&mut self.decimal, b'.'),
                "comma" | "," => once(&mut self.decimal, b','),
                _ => Err(invalid("decimal sign", "point or comma")),
            },
            "encoding" => {
                let encoding = Encoding::for_label_no_replacement(value.as_bytes());
                once(
                    &mut self.encoding,
                    encoding.ok_or_else(|| invalid("encoding", "a name such as windows-1251"))?,
                )
            }
            "repeated-hour" => match value {
                "first" | "second" => once(&mut self.is_second_pass, value == "second"),
                _ => Err(invalid("value", "first or second")),
            },
            "precision" => {
                let precision = PRECISIONS.iter().find(|(unit, _)| *unit == value);
                once(&mut self.precision, precision.ok_or_else(|| invalid("precision", "ns, us, ms or s"))?.1)
            }
            "ahead" => {
                let span = duration(value).filter(|span| span.months == 0 && !span.negative);
                let millis = span.and_then(|span| i64::try_from(span.millis).ok());
                let millis = millis.filter(|millis| (AHEAD_MAX..=FORECAST_MAX_MS).contains(millis));
                once(&mut self.ahead_ms, millis.ok_or_else(|| invalid("duration", "one from 1d to 366d"))?)
            }
            _ => Err("unknown option".to_owned()),
        }
    }

    /// Returns how far a reading may be in the future, in milliseconds.
    pub fn ahead_ms(&self) -> i64 {
        self.ahead_ms.unwrap_or(AHEAD_MAX)
    }

    /// Returns true if an option is set that applies only to a file with columns.
    pub fn describes_table(&self) -> bool {
        !self.time_columns.is_empty()
            || !self.name_columns.is_empty()
            || self.time_format.is_some()
            || self.decimal.is_some()
            || self.skipped_lines.is_some()
            || self.period_ms.is_some()
            || self.interval_end_ms.is_some()
    }

    pub(crate) fn changes_times(&self) -> bool {
        self.zone.is_some() || self.ahead_ms.is_some()
    }

    pub(in crate::readings) fn time_rules(&self) -> TimeRules {
        match (self.is_untimed, self.is_message) {
            (true, _) => TimeRules::None,
            (false, true) => TimeRules::Own,
            (false, false) => TimeRules::Released,
        }
    }

    /// Sets the options in a query that are not set yet.
    fn inherit(&mut self, query: &str) -> Result<(), Refusal> {
        let own = self.given.clone();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            // A pattern such as `%d/%m/%Y` need not be escaped.
            let value = percent_decode(value, false).unwrap_or_else(|| value.to_owned());
            if !own.iter().any(|own| own == name) {
                self.set(name, &value).map_err(|why| {
                    Refusal::attribute("import-options", format_args!("{}: {why}", super::quoted(name)))
                })?;
            }
        }
        Ok(())
    }

    /// Returns an option with an example value, as the user would write it.
    pub(super) fn spelled(&self, name: &str, value: &str) -> String {
        let value = &value[..value.floor_char_boundary(64)];
        match self.syntax {
            OptionSyntax::CommandLine
                if value.contains(|c: char| !c.is_alphanumeric() && !"/_+-:".contains(c)) =>
            {
                format!("--{name} '{value}'")
            }
            OptionSyntax::CommandLine => format!("--{name} {value}"),
            OptionSyntax::Query => format!("?{name}={}", value.replace('%', "%25").replace(' ', "%20")),
        }
    }
}

/// Returns the options for the messages of a container.
///
/// # Errors
/// An option is unknown or invalid.
pub fn message_options(of_container: &str) -> Result<Options, Refusal> {
    let mut options = Options { allows_opaque: true, is_message: true, ..Options::new(OptionSyntax::Query) };
    options.readings_max = crate::readings::READINGS_MAX;
    options.inherit(of_container).map(|()| options)
}

/// Adds the options of a container to those of an upload, which take precedence. They do not apply to Banyan's own CSV.
/// `may_be_message` is false if the upload cannot be stored with a readings type.
///
/// # Errors
/// As for [`message_options`].
pub fn inherit_options(
    options: &mut Options,
    of_container: &str,
    bytes: &[u8],
    may_be_message: bool,
) -> Result<(), Refusal> {
    if bytes.starts_with(EXPORT_HEADER) {
        return Ok(());
    }
    options.is_message = may_be_message && bytes.len() <= MESSAGE_BYTES_MAX;
    options.inherit(of_container)
}

/// Returns true if an upload with these options is read as a message.
pub fn is_message(options: &Options) -> bool {
    options.is_message
}

/// Returns true if the original bytes of an imported upload are kept: those of a message, and those of a short document with
/// numbers that are no readings.
pub fn keeps_original(import: &super::Import, options: &Options, bytes: &[u8]) -> bool {
    options.is_message || import.omits_numbers && bytes.len() <= MESSAGE_BYTES_MAX
}

fn once<T>(option: &mut Option<T>, value: T) -> Result<(), String> {
    option.replace(value).map_or(Ok(()), |_| Err("given twice".to_owned()))
}
