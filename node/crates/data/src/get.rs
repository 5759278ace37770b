//! `banyan get`: readings of a container, or any other resource.

use crate::{
    DataError,
    address::Address,
    answer::Answer,
    edge::{Edge, JSON, NOTHING, Options},
    print::{self, Output, Table},
};
use banyan_program::output::note;
use clap::Args;
use http::{Method, header};
use std::io::{self, IsTerminal};

/// Number of readings to print without `--newest` or `--since`, unless the command is an export.
const NEWEST: u64 = 10;

/// Options of `banyan get`.
#[derive(Args, Debug)]
pub struct Get {
    /// Container, such as meter/power, or the path of any resource, starting with /
    #[arg(value_name = "PATH", value_parser = Address::parse)]
    address: Address,
    /// Number of newest readings [default: 10; all with --since, --columns or -o csv, and with --every unless the output is a table]
    #[arg(long, short, value_name = "N")]
    newest: Option<u64>,
    /// Only readings measured at or after this time: 2026-12-01, 7d
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only readings measured before this time
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Aggregate into intervals of this length: min, max, mean, last, count
    #[arg(long, value_name = "SPAN")]
    every: Option<String>,
    /// Add these columns to the aggregates, separated by commas: first, sum, increase
    #[arg(long, value_name = "LIST", requires = "every", conflicts_with = "newest")]
    columns: Option<String>,
    /// Time zone for days, weeks and months, and for --since and --until [default: UTC]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    zone: Option<String>,
    /// Only readings with this name. Can be repeated
    #[arg(long, value_name = "NAME")]
    name: Vec<String>,
    #[command(flatten)]
    pub(crate) options: Options,
}

impl Get {
    pub(crate) async fn run(self) -> Result<(), DataError> {
        let edge = self.options.open()?;
        if self.address.is_container() { self.readings(&edge).await } else { self.resource(&edge).await }
    }

    async fn readings(&self, edge: &Edge) -> Result<(), DataError> {
        let output = self.options.output;
        let is_export = output == Output::Csv || self.every.is_some() && output != Output::Table;
        let is_shortened =
            self.newest.is_none() && self.since.is_none() && self.columns.is_none() && !is_export;
        let newest = self.newest.or(is_shortened.then_some(NEWEST));
        let criteria = [
            ("newest", newest.map(|newest| newest.to_string())),
            ("since", self.since.clone()),
            ("until", self.until.clone()),
            ("every", self.every.clone()),
            ("columns", self.columns.clone()),
            ("zone", self.zone.clone()),
        ];
        let names = self.name.iter().map(|name| ("name", Some(name.clone())));
        let path = edge.readings(&self.address, criteria.into_iter().chain(names));
        let response = match edge.open(Method::GET, &path, self.options.output.media_type(), NOTHING).await {
            Ok(response) => response,
            Err(error) => return Err(edge.explained(&self.address, error).await),
        };
        let mut response = Answer::new(edge, response.into_body());
        match self.options.output {
            Output::Json | Output::Jsonl | Output::Csv => {
                while let Some(part) = response.next().await? {
                    print::write(&part)?;
                }
            }
            Output::Table => {
                let mut table = Table::default();
                let mut count = 0;
                while let Some(rows) = response.rows().await? {
                    count += rows.len() as u64;
                    print::write(table.page(&rows).as_bytes())?;
                }
                if is_shortened && count == NEWEST {
                    note(format_args!(
                        "showing only the newest {NEWEST} rows; for more, use --newest, --since or -o csv"
                    ));
                }
            }
            Output::Raw => {
                while let Some(rows) = response.rows().await? {
                    let values: String = rows.iter().map(print::value_line).collect();
                    print::write(values.as_bytes())?;
                }
            }
        }
        Ok(())
    }

    /// Prints a resource as JSON, or its content unchanged.
    async fn resource(&self, edge: &Edge) -> Result<(), DataError> {
        let criteria = [&self.since, &self.until, &self.every, &self.zone].into_iter().any(Option::is_some)
            || !self.name.is_empty();
        if criteria || self.newest.is_some() || self.options.output == Output::Csv {
            let why = format!("only containers have readings, and {} is not a container", self.address);
            return Err(DataError::Usage(why));
        }
        let path = self.address.path(&edge.base);
        let response = edge.open(Method::GET, &path, "application/json, */*;q=0.5", NOTHING).await?;
        let media_type = response.headers().get(header::CONTENT_TYPE);
        let is_json = media_type.is_some_and(|media_type| media_type == JSON);
        let mut response = Answer::new(edge, response.into_body());
        if is_json && matches!(self.options.output, Output::Table | Output::Json) {
            let mut document = Vec::new();
            while let Some(part) = response.next().await? {
                document.extend_from_slice(&part);
            }
            return print::write(&print::indented(&document));
        }
        let mut last = None;
        while let Some(part) = response.next().await? {
            print::write(&part)?;
            last = part.last().copied().or(last);
        }
        // Without a newline, the shell prompt would follow the content on the same line.
        if last != Some(b'\n') && (io::stdout().is_terminal() || self.options.output == Output::Jsonl) {
            print::write(b"\n")?;
        }
        Ok(())
    }
}
