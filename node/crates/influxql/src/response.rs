//! Writes the JSON of a response.

use crate::{Budget, Error, database::Tags, value::Value};
use banyan_codec::readings::TimeZone;
use banyan_model::Timestamp;
use std::fmt::Write as _;

/// The unit of the times in a response, in nanoseconds. Without one, they are RFC 3339 text.
#[derive(Clone, Copy, Debug, Default)]
pub struct Epoch(Option<i128>);

/// The results of a query's statements.
pub struct Response {
    json: String,
    epoch: Epoch,
    statements: usize,
    /// Where the series of the current statement start.
    start: usize,
}

/// The header of a series in a result.
pub(crate) struct Table<'a> {
    pub(crate) name: Option<&'a str>,
    pub(crate) tags: &'a Tags,
    pub(crate) columns: &'a [String],
    /// The zone of the first column, if that has the time.
    pub(crate) zone: Option<TimeZone>,
}

impl Epoch {
    /// Parses the parameter `epoch`.
    ///
    /// # Errors
    /// The unit is unknown.
    pub fn parse(unit: &str) -> Result<Epoch, Error> {
        Ok(Epoch(Some(match unit {
            "n" | "ns" => 1,
            "u" | "us" | "µ" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            "rfc3339" => return Ok(Epoch(None)),
            _ => return Err(Error::invalid("epoch: expected ns, u, ms, s, m or h")),
        })))
    }
}

impl Response {
    /// Creates a response without results.
    pub fn new(epoch: Epoch) -> Response {
        Response { json: r#"{"results":["#.to_owned(), epoch, statements: 0, start: 0 }
    }

    /// Adds the result of a statement that has no series.
    pub fn add_success(&mut self) {
        self.begin_statement();
        self.end_statement();
    }

    /// Adds the result of a statement that has failed.
    pub fn add_error(&mut self, reason: &str) {
        self.begin_statement();
        self.json.push_str(r#","error":"#);
        self.text(reason);
        self.json.push('}');
    }

    /// Takes the document.
    pub fn finish(&mut self) -> String {
        std::mem::take(&mut self.json) + "]}\n"
    }

    /// Adds the result whose series `write` adds. If that fails, nothing is added.
    pub(crate) fn add_result(
        &mut self,
        write: impl FnOnce(&mut Response) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let length = self.json.len();
        self.begin_statement();
        write(self).map(|()| self.end_statement()).inspect_err(|_| {
            self.json.truncate(length);
            self.statements -= 1;
        })
    }

    /// Adds a series unless it has no rows. The time of a row is in nanoseconds.
    pub(crate) fn add_series<R: IntoIterator<Item = Option<Value>>>(
        &mut self,
        table: &Table<'_>,
        rows: impl Iterator<Item = (i128, R)>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let mut is_empty = true;
        for (time, values) in rows {
            let mut charged = self.json.len();
            if std::mem::take(&mut is_empty) {
                self.header(table);
            }
            self.json.push('[');
            if let Some(zone) = table.zone {
                self.time(time, zone);
                self.json.push(',');
            }
            for value in values {
                self.value(value.as_ref());
                self.json.push(',');
                budget.charge(self.json.len() - std::mem::replace(&mut charged, self.json.len()))?;
            }
            self.close("],");
        }
        if !is_empty {
            self.close("]}");
        }
        Ok(())
    }

    pub(crate) fn len(&self) -> usize {
        self.json.len()
    }

    fn begin_statement(&mut self) {
        let separator = if self.statements > 0 { "," } else { "" };
        self.write(format_args!(r#"{separator}{{"statement_id":{}"#, { self.statements }));
        self.statements += 1;
        self.start = self.json.len();
    }

    fn end_statement(&mut self) {
        self.json.push_str(if self.json.len() > self.start { "]}" } else { "}" });
    }

    fn header(&mut self, table: &Table<'_>) {
        self.json.push_str(if self.json.len() > self.start { ",{" } else { r#","series":[{"# });
        if let Some(name) = table.name {
            self.json.push_str(r#""name":"#);
            self.text(name);
            self.json.push(',');
        }
        if !table.tags.is_empty() {
            self.write(format_args!(r#""tags":{},"#, serde_json::json!(table.tags)));
        }
        self.write(format_args!(r#""columns":{},"values":["#, serde_json::json!(table.columns)));
    }

    /// Replaces the comma after the last item of a list.
    fn close(&mut self, end: &str) {
        self.json.pop();
        self.json.push_str(end);
    }

    fn time(&mut self, nanos: i128, zone: TimeZone) {
        if let Some(unit) = self.epoch.0 {
            return self.write(format_args!("{}", nanos / unit));
        }
        let time = Timestamp(nanos.div_euclid(1_000_000) as i64);
        let ahead = banyan_codec::internal::local_millis(zone, time) - time.0;
        let seconds = Timestamp((time.0 + ahead).div_euclid(1_000) * 1_000).to_string();
        let fraction = format!(".{:09}", nanos.rem_euclid(1_000_000_000));
        let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
        self.write(format_args!("\"{}{fraction}", seconds.trim_end_matches('Z')));
        match (ahead.abs() / 60_000, if ahead < 0 { '-' } else { '+' }) {
            (0, _) => self.json.push_str("Z\""),
            (minutes, sign) => self.write(format_args!("{sign}{:02}:{:02}\"", minutes / 60, minutes % 60)),
        }
    }

    fn value(&mut self, value: Option<&Value>) {
        match value {
            Some(Value::Stored(number)) => self.json.push_str(number.as_str()),
            Some(Value::Computed(number)) if number.fract() == 0.0 && number.abs() < 1e21 => {
                self.write(format_args!("{number}"));
            }
            // A number that has overflowed is null.
            Some(Value::Computed(number)) => self.write(format_args!("{}", serde_json::json!(number))),
            Some(Value::Text(text)) => self.text(text),
            Some(Value::Bool(value)) => self.write(format_args!("{value}")),
            None => self.json.push_str("null"),
        }
    }

    fn text(&mut self, text: &str) {
        self.write(format_args!("{}", serde_json::json!(text)));
    }

    fn write(&mut self, text: std::fmt::Arguments<'_>) {
        self.json.write_fmt(text).expect("writing to a String cannot fail");
    }
}
