//! `banyan tail`: prints readings as they arrive. `live` reads them from an edge's live stream, and `polling` polls
//! older edges. If the container does not exist yet, the command waits for it.

mod live;
mod polling;

use crate::{
    DataError,
    address::Address,
    answer::Answer,
    edge::{Edge, JSON_LINES, NOTHING, Options},
    print::{self, Output, Row},
};
use banyan_program::output::note;
use clap::Args;
use http::Method;
use live::LiveReadings;
use std::{collections::HashSet, time::Duration};
use tokio::time::sleep;

/// Polling interval while the container does not exist.
const PAUSE: Duration = Duration::from_secs(1);
/// Number of existing readings to print after waiting for the container, because readings may have arrived between its
/// creation and the next poll.
const WAITED_FOR: u64 = 1_000;
/// Columns in CSV.
const COLUMNS: [&str; 4] = ["time", "name", "value", "unit"];

/// Options of `banyan tail`.
#[derive(Args, Debug)]
pub struct Tail {
    /// Container, such as meter/power, or its path, starting with /
    #[arg(value_name = "PATH", value_parser = Address::parse)]
    address: Address,
    /// Number of existing readings to print first
    #[arg(long, short, default_value_t = 1, value_name = "N")]
    newest: u64,
    #[command(flatten)]
    pub(crate) options: Options,
}

impl Tail {
    pub(crate) async fn run(mut self) -> Result<(), DataError> {
        if !self.address.is_container() {
            let why = format!("only containers have readings, and {} is not a container", self.address);
            return Err(DataError::Usage(why));
        }
        let edge = self.options.open()?;
        if self.wait_for_container(&edge).await? {
            self.newest = self.newest.max(WAITED_FOR);
        }
        let Some(mut live) = LiveReadings::open(&edge, &self.address).await? else {
            return self.poll_for_readings(&edge).await;
        };
        // Readings that arrive before the existing ones are fetched are received twice, so deduplicate them.
        let older = self.older(&edge).await?;
        let mut printed = self.print_older(&older)?;
        loop {
            let mut rows = live.next().await?;
            rows.retain(|row| !printed.remove(&print::json_line(row)));
            self.print(&rows)?;
        }
    }

    /// Waits until the container exists. Returns false if no wait was needed.
    async fn wait_for_container(&self, edge: &Edge) -> Result<bool, DataError> {
        let path = self.address.path(&edge.base);
        let mut has_waited = false;
        loop {
            match edge.document(&path).await {
                Ok(_) => return Ok(has_waited),
                Err(missing @ DataError::Missing(_)) if !has_waited => {
                    note(format_args!("{missing}; waiting for it to be created"));
                    has_waited = true;
                }
                Err(DataError::Missing(_)) => {}
                Err(error) => return Err(error),
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns the existing readings to print first, oldest first.
    async fn older(&self, edge: &Edge) -> Result<Vec<Row>, DataError> {
        if self.newest == 0 {
            return Ok(Vec::new());
        }
        let path = edge.readings(&self.address, [("newest", Some(self.newest.to_string()))]);
        let response = edge.open(Method::GET, &path, JSON_LINES, NOTHING).await?;
        let mut response = Answer::new(edge, response.into_body());
        let mut rows = Vec::new();
        while let Some(page) = response.rows().await? {
            rows.extend(page);
        }
        rows.reverse();
        // Readings with the same timestamp were already in the right order, so undo the reversal among them.
        let time = |row: &Row| row.get("time").map(|time| time.get().to_owned());
        rows.chunk_by_mut(|one, next| time(one) == time(next)).for_each(<[Row]>::reverse);
        Ok(rows)
    }

    /// Prints the existing rows, and returns them as JSON lines for deduplication.
    fn print_older(&self, rows: &[Row]) -> Result<HashSet<String>, DataError> {
        if self.options.output == Output::Csv {
            print::write(format!("{}\n", COLUMNS.join(",")).as_bytes())?;
        }
        self.print(rows)?;
        Ok(rows.iter().map(print::json_line).collect())
    }

    fn print(&self, rows: &[Row]) -> Result<(), DataError> {
        let lines = |line: fn(&Row) -> String| rows.iter().map(line).collect::<String>().into_bytes();
        print::write(&match self.options.output {
            Output::Table => lines(print::line),
            Output::Json | Output::Jsonl => lines(print::json_line),
            Output::Csv => print::csv_lines(&COLUMNS, rows)?,
            Output::Raw => lines(print::value_line),
        })
    }
}
