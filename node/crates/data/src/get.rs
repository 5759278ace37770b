//! `banyan get`: readings of one or many containers, or any other resource.

use crate::{
    DataError,
    address::Address,
    answer::Answer,
    edge::{Edge, JSON, NOTHING, Options},
    print::{self, Output, Table},
    selector::Selector,
};
use banyan_codec::readings::TimeZone;
use banyan_program::output::note;
use clap::Args;
use http::{Method, header};
use std::io::{self, IsTerminal};

/// Number of readings to print without `--newest` or `--since`, unless the command is an export.
const NEWEST: u64 = 10;

/// Options of `banyan get`.
#[derive(Args, Debug)]
pub struct Get {
    /// Container, such as meter/power; a pattern, such as +/energy; or the path of any resource, starting with /
    #[arg(value_name = "PATH", value_parser = Selector::parse)]
    selector: Selector,
    /// Number of newest readings [default: 10, or 1 of each name in many containers; all with --since, --columns or -o csv, and with --every unless the output is a table]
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
    /// Add these columns to the aggregates, separated by commas: first, sum, consumption, increase
    #[arg(long, value_name = "LIST", requires = "every", conflicts_with = "newest")]
    columns: Option<String>,
    /// Start the intervals this much later, such as 6h for gas days
    #[arg(long, value_name = "SPAN", requires = "every")]
    offset: Option<String>,
    /// Time zone for days, weeks and months, for --since and --until, and for the times in a table [default: UTC]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    zone: Option<String>,
    /// Only readings with this name. Can be repeated
    #[arg(long, value_name = "NAME")]
    name: Vec<String>,
    /// Only containers that have this searchString, or whose application has it. Can be repeated
    #[arg(long, value_name = "TEXT")]
    search_string: Vec<String>,
    /// Combine the aggregates of all containers: sum, mean, min or max
    #[arg(long, value_name = "FUNCTION", requires = "every", conflicts_with = "newest")]
    combine: Option<String>,
    /// Leave out containers whose accessRight is on an SCL that does not respond
    #[arg(long)]
    skip_unreachable: bool,
    #[command(flatten)]
    pub(crate) options: Options,
}

impl Get {
    pub(crate) async fn run(self) -> Result<(), DataError> {
        let edge = self.options.open()?;
        let has_criteria =
            [&self.since, &self.until, &self.every, &self.zone].into_iter().any(Option::is_some)
                || !self.name.is_empty()
                || !self.search_string.is_empty()
                || self.newest.is_some()
                || self.skip_unreachable
                || self.options.output == Output::Csv;
        match &self.selector {
            Selector::Resource(address) if address.is_container() => {
                self.readings(&edge, Some(address)).await
            }
            Selector::Resource(address) if !has_criteria => self.resource(&edge, address).await,
            Selector::Resource(address) if !address.has_containers(&edge.base) => {
                Err(DataError::Usage(format!(
                    "only containers, applications, gateways and groups have readings, and {address} is none of these"
                )))
            }
            Selector::Resource(_) | Selector::Pattern(_) => self.readings(&edge, None).await,
        }
    }

    /// Prints the readings of one container, or else of many.
    async fn readings(&self, edge: &Edge, container: Option<&Address>) -> Result<(), DataError> {
        let output = self.options.output;
        let is_single = container.is_some() && self.combine.is_none() && self.search_string.is_empty();
        if is_single && self.skip_unreachable {
            let reason = "--skip-unreachable applies only to many containers; remove it, or use a pattern such as +/energy";
            return Err(DataError::Usage(reason.to_owned()));
        }
        let is_export =
            output == Output::Csv || self.every.is_some() && (output != Output::Table || !is_single);
        let is_shortened =
            self.newest.is_none() && self.since.is_none() && self.columns.is_none() && !is_export;
        let newest = self.newest.or(is_shortened.then_some(if is_single { NEWEST } else { 1 }));
        let criteria = [
            ("newest", newest.map(|newest| newest.to_string())),
            ("since", self.since.clone()),
            ("until", self.until.clone()),
            ("every", self.every.clone()),
            ("offset", self.offset.clone()),
            ("columns", self.columns.clone()),
            ("zone", self.zone.clone()),
            ("combine", self.combine.clone()),
            ("unreachable", self.skip_unreachable.then(|| "skip".to_owned())),
        ];
        let names = self.name.iter().map(|name| ("name", Some(name.clone())));
        let search_strings = self.search_string.iter().map(|text| ("searchString", Some(text.clone())));
        let path = self.selector.readings(edge, criteria.into_iter().chain(names).chain(search_strings));
        let open = || edge.open(Method::GET, &path, output.media_type(), NOTHING);
        let response = match (open().await, container) {
            (Ok(response), _) => response,
            (Err(error), Some(container)) => match edge.explained(container, error).await {
                // The container may have been created between the two requests.
                DataError::NoReadings => open().await.map_err(|error| match error {
                    DataError::Missing(_) => DataError::NoReadings,
                    other => other,
                })?,
                other => return Err(other),
            },
            (Err(error), None) => return Err(error),
        };
        let mut response = Answer::new(edge, response.into_body());
        let mut count = 0;
        match self.options.output {
            Output::Json | Output::Jsonl | Output::Csv => {
                let mut previous = b'\n';
                while let Some(part) = response.next().await? {
                    // Each row in JSON starts a line.
                    for &byte in part.iter().filter(|_| is_shortened) {
                        count += u64::from((previous, byte) == (b'\n', b'{'));
                        previous = byte;
                    }
                    print::write(&part)?;
                }
            }
            Output::Table => {
                let mut table = Table::default();
                table.zone = self.zone.as_deref().and_then(TimeZone::parse);
                while let Some(rows) = response.rows().await? {
                    count += rows.len() as u64;
                    print::write(table.page(&rows).as_bytes())?;
                }
            }
            Output::Raw => {
                while let Some(rows) = response.rows().await? {
                    count += rows.len() as u64;
                    let values: String = rows.iter().map(print::value_line).collect();
                    print::write(values.as_bytes())?;
                }
            }
        }
        if is_shortened && is_single && count == NEWEST {
            note(format_args!(
                "showing only the newest {NEWEST} rows; for more, use --newest, --since or -o csv"
            ));
        }
        Ok(())
    }

    /// Prints a resource as JSON, or its content unchanged.
    async fn resource(&self, edge: &Edge, address: &Address) -> Result<(), DataError> {
        let path = address.path(&edge.base);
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
