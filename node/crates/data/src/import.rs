//! The import options of `banyan put`, and its report of how a file was read.

use crate::DataError;
use banyan_codec::readings::import::{Import, OptionSyntax, Options};
use banyan_program::output::note;
use clap::Args;
use serde_json::{Value, json};

/// Number of series that the report lists.
const SERIES_MAX: usize = 20;

/// Options that resolve what a file leaves ambiguous.
#[derive(Args, Debug)]
#[command(next_help_heading = "Import options")]
pub(crate) struct ImportOptions {
    /// Time zone of times that have none: Europe/Berlin, UTC, +01:00
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    zone: Option<String>,
    /// Column with the time, by name or by position from 1. Repeat it for a time in several columns. none: the time of arrival
    #[arg(long, value_name = "COLUMN")]
    time_column: Vec<String>,
    /// strftime pattern of the time, such as '%m/%d/%Y %H:%M', or excel for serial dates
    #[arg(long, value_name = "PATTERN", conflicts_with = "value")]
    time_format: Option<String>,
    /// Column whose values separate the series. Can be repeated
    #[arg(long, value_name = "COLUMN", conflicts_with = "value")]
    name_column: Vec<String>,
    /// Decimal sign, if all numbers look like 1,250 or 1.250: point or comma
    #[arg(long, value_name = "SIGN", conflicts_with = "value")]
    decimal: Option<String>,
    /// Text encoding, if it is not UTF-8, UTF-16 or Western European: windows-1251, shift_jis
    #[arg(long, value_name = "NAME", conflicts_with = "value")]
    encoding: Option<String>,
    /// Which pass through the repeated hour of an autumn night the file has, if it has only one: first or second
    #[arg(long, value_name = "PASS", conflicts_with = "value")]
    repeated_hour: Option<String>,
    /// Unit of line protocol timestamps: ns, us, ms or s [default: judged by their size]
    #[arg(long, value_name = "UNIT", conflicts_with = "value")]
    precision: Option<String>,
    /// Accept times up to this far in the future, for prices and forecasts: 7d [default: 1d]
    #[arg(long, value_name = "SPAN")]
    pub(crate) ahead: Option<String>,
    /// Number of lines above the table that are not part of it
    #[arg(long, value_name = "COUNT", conflicts_with = "value")]
    skip_lines: Option<String>,
    /// Length of the periods of a day, if columns or rows number them: 30m
    #[arg(long, value_name = "SPAN", conflicts_with = "value")]
    period: Option<String>,
    /// Each time is the end of an interval of this length, and its readings get the start: 15m
    #[arg(long, value_name = "SPAN", conflicts_with = "value")]
    interval_end: Option<String>,
    /// flat reads each member of JSON as a reading, without a search for records [default: auto]
    #[arg(long, value_name = "LAYOUT")]
    layout: Option<String>,
    /// Show how the input is read, without storing it
    #[arg(long)]
    pub(crate) dry_run: bool,
}

impl ImportOptions {
    /// Returns the name and the value of each option that is given.
    pub(crate) fn given(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let given: [(&str, &[String]); 13] = [
            ("zone", self.zone.as_slice()),
            ("time-column", &self.time_column),
            ("time-format", self.time_format.as_slice()),
            ("name-column", &self.name_column),
            ("decimal", self.decimal.as_slice()),
            ("encoding", self.encoding.as_slice()),
            ("repeated-hour", self.repeated_hour.as_slice()),
            ("precision", self.precision.as_slice()),
            ("ahead", self.ahead.as_slice()),
            ("skip-lines", self.skip_lines.as_slice()),
            ("period", self.period.as_slice()),
            ("interval-end", self.interval_end.as_slice()),
            ("layout", self.layout.as_slice()),
        ];
        given.into_iter().flat_map(|(name, values)| values.iter().map(move |value| (name, value)))
    }

    pub(crate) fn parse(&self) -> Result<Options, DataError> {
        let mut options = Options::new(OptionSyntax::CommandLine);
        for (name, value) in self.given() {
            options.set(name, value).map_err(|reason| DataError::Usage(format!("--{name}: {reason}")))?;
        }
        Ok(options)
    }
}

/// Writes how a file was read to standard error.
pub(crate) fn describe(import: &Import) {
    let report = import.report();
    let layout: Vec<String> =
        report.layout.iter().map(|(property, value)| format!("{property} {value:?}")).collect();
    note(format_args!("read with {}", layout.join(", ")));
    for (name, count) in import.series().take(SERIES_MAX) {
        note(format_args!("series {name:?}: {count} readings"));
    }
    if let more @ 1.. = import.series().skip(SERIES_MAX).count() {
        note(format_args!("and {more} more series"));
    }
    report.notes.iter().for_each(note);
}

/// Returns the receipt for a whole file, with the members that an edge returns.
pub(crate) fn receipt(import: &Import) -> Value {
    let report = import.report();
    let layout: Value = report.layout.iter().map(|(property, value)| (*property, value.as_str())).collect();
    json!({
        "readings": import.count(),
        "first": import.span().map(|span| span.first.to_string()),
        "last": import.span().map(|span| span.last.to_string()),
        "layout": layout,
        "series": import.series().collect::<Value>(),
        "notes": report.notes,
    })
}
