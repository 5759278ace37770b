//! `banyan export`: copies consecutive arrival windows of the feed to a destination (docs/decisions/0092).
//!
//! Invariant: the position records a window before any of its rows is written, and advances only once all of them are. An
//! interrupted window is therefore repeated with the same bounds, and so with the same rows.

mod command;
mod metrics;
mod parquet_files;
mod position;

use crate::{
    DataError,
    answer::Answer,
    edge::{self, Edge, NOTHING, Options},
    print::Output,
    selector::Selector,
};
use banyan_backup::Place;
use banyan_codec::readings::{duration, point_in_time};
use banyan_http::{internal::ClusterHistory, request::readings::now};
use banyan_model::{Timestamp, internal::Reason};
use banyan_program::{backoff::Backoff, error_chain::with_causes, output::note, signals};
use clap::{ArgGroup, Args};
use futures_util::future::LocalBoxFuture;
use http::Method;
use metrics::Metrics;
use position::{Position, PositionFile};
use std::{error::Error, net::SocketAddr, ops::Range, path::PathBuf, sync::Arc, time::Duration};
use tokio::time::sleep;

/// Time by which a continuous export stays behind its clock, in case the cluster's clocks are slightly slower.
const CLOCK_MARGIN_MS: i64 = 500;
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// Options of `banyan export`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("destination").required(true))]
#[command(mut_arg("output", |output| output.default_value("jsonl").help("Format of the command's input: jsonl, json or csv").hide_possible_values(true)))]
pub struct Export {
    /// Containers to export: a pattern such as '#' or +/energy, an application, a container or the path of a group
    #[arg(value_name = "PATH", value_parser = Selector::parse)]
    selector: Selector,
    /// Write Parquet files to this directory, or to s3://bucket/prefix
    #[arg(long, value_name = "LOCATION", group = "destination")]
    to: Option<PathBuf>,
    /// Run this shell command for each window that has rows, with the rows as its input
    #[arg(long, value_name = "COMMAND", group = "destination", requires = "position")]
    run: Option<String>,
    /// File in which --run keeps its position
    #[arg(long, value_name = "FILE", conflicts_with = "to")]
    position: Option<PathBuf>,
    /// Keep running, and export a window at this interval: 10s, 1h [default: export what has arrived, then exit]
    #[arg(long, value_name = "SPAN", value_parser = interval)]
    every: Option<i64>,
    /// Where a new export starts: a time of arrival such as 2026-12-01 or 7d [default: the oldest readings]
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<Timestamp>,
    /// Continue a position that another cluster has written, from --since if that is given
    #[arg(long)]
    adopt: bool,
    /// Serve the position and counters for Prometheus at this address
    #[arg(long, value_name = "ADDRESS", requires = "every")]
    metrics: Option<SocketAddr>,
    #[command(flatten)]
    options: Options,
}

/// Failure of an export.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The arguments are invalid, or the rows cannot be fetched.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The rows or the position cannot be stored.
    #[error("failed to {action}")]
    Destination {
        /// What was attempted.
        action: String,
        /// The cause.
        #[source]
        source: Box<dyn Error + Send + Sync>,
    },
}

enum Destination {
    Parquet(Place),
    Command(String),
}

/// The rows of a window.
#[derive(Clone, Copy, Default)]
struct Counts {
    rows: u64,
    gaps: u64,
}

struct Exporter {
    edge: Edge,
    selector: Selector,
    output: Output,
    destination: Destination,
    file: PositionFile,
    position: Position,
    /// Set by `--adopt`, with the time of `--since`.
    adoption: Option<Option<Timestamp>>,
    /// True for the single run of a new export, which may read a copy that is not promoted.
    is_separate: bool,
    metrics: Arc<Metrics>,
}

impl Export {
    /// Exports what has arrived. With `--every`, continues until the process is asked to stop.
    ///
    /// # Errors
    /// [`ExportError`]. With `--every`, errors that may be temporary are retried instead.
    pub fn run(self) -> LocalBoxFuture<'static, Result<(), ExportError>> {
        Box::pin(async move {
            let (every, address) = (self.every, self.metrics);
            let mut exporter = self.open().await?;
            let Some(every) = every else {
                let until = now();
                while exporter.position.exported < until {
                    exporter.export(until).await?;
                }
                return Ok(());
            };
            if let Some(address) = address {
                let serving = metrics::serve(address, Arc::clone(&exporter.metrics)).await;
                serving.map_err(|error| failed(format!("listen on {address}"), error))?;
            }
            let stop = signals::stop().map_err(|error| failed("handle signals", error))?;
            tokio::select! {
                error = exporter.follow(every) => Err(error),
                () = stop => Ok(()),
            }
        })
    }

    async fn open(self) -> Result<Exporter, ExportError> {
        let output = self.options.output;
        if matches!(output, Output::Table | Output::Raw) || self.to.is_some() && output != Output::Jsonl {
            return Err(DataError::Usage(
                "--output applies only to --run, and must be jsonl, json or csv".to_owned(),
            )
            .into());
        }
        let (destination, file) = match (self.to, self.run.zip(self.position)) {
            (Some(to), _) => {
                let place = Place::at(&to).map_err(|error| failed(format!("use {}", to.display()), error))?;
                (Destination::Parquet(place.clone()), PositionFile::within(place))
            }
            (None, Some((command, file))) => (Destination::Command(command), PositionFile::at(&file)?),
            (None, None) => {
                return Err(DataError::Usage("specify --to, or --run and --position".to_owned()).into());
            }
        };
        let edge = self.options.open()?;
        let readings = self.selector.readings(&edge, []);
        let position = file.read(&readings).await?;
        let is_separate = position.is_none() && self.every.is_none();
        let position = position.unwrap_or(Position {
            readings,
            exported: self.since.unwrap_or_default(),
            started: None,
            cluster: None,
        });
        let metrics = Arc::new(Metrics::new(position.exported));
        let adoption = self.adopt.then_some(self.since);
        Ok(Exporter {
            edge,
            selector: self.selector,
            output,
            destination,
            file,
            position,
            adoption,
            is_separate,
            metrics,
        })
    }
}

impl Exporter {
    /// Exports windows that end at multiples of `every` milliseconds, until an error is permanent.
    async fn follow(&mut self, every: i64) -> ExportError {
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            let settled = now().0 - CLOCK_MARGIN_MS;
            let until = Timestamp(settled - settled.rem_euclid(every));
            if until <= self.position.exported {
                sleep(Duration::from_millis((until.0 + every - settled).unsigned_abs())).await;
                continue;
            }
            match self.export(until).await {
                Ok(()) => backoff.succeeded(),
                Err(error) if error.is_permanent() => return error,
                Err(error) => {
                    self.metrics.count_failure();
                    let delay = backoff.failed(rand::random());
                    note(format_args!("{}; retrying in {:.1} s", with_causes(&error), delay.as_secs_f32()));
                    sleep(delay).await;
                }
            }
        }
    }

    /// Exports the interrupted window if there is one, and otherwise the window that ends at `until`.
    async fn export(&mut self, until: Timestamp) -> Result<(), ExportError> {
        let window = self.position.exported..self.position.started.unwrap_or(until);
        let bounds = [("arrivedSince", window.start), ("arrivedUntil", window.end)];
        let path =
            self.selector.readings(&self.edge, bounds.map(|(name, time)| (name, Some(time.to_string()))));
        let media_type = if let Destination::Command(_) = self.destination {
            self.output.media_type()
        } else {
            edge::JSON_LINES
        };
        let response = self.edge.open(Method::GET, &path, media_type, NOTHING).await?;
        if let Some(history) = ClusterHistory::of(response.headers())
            && let Some(position) = self.check_cluster(&history)?
        {
            self.file.write(&position).await?;
            self.position = position;
            return Ok(());
        }
        self.position.started = Some(window.end);
        self.file.write(&self.position).await?;
        let rows = Answer::without_progress(&self.edge, response.into_body());
        let counts = match &self.destination {
            Destination::Parquet(place) => parquet_files::write(place, window.start, rows).await?,
            Destination::Command(command) => command::run(command, self.output, rows).await?,
        };
        let position = Position { exported: window.end, started: None, ..self.position.clone() };
        self.file.write(&position).await?;
        self.position = position;
        self.metrics.count_window(window.end, counts);
        report(&window, counts);
        Ok(())
    }

    /// Returns the position from which to continue if the edge belongs to another cluster than the position does.
    fn check_cluster(&self, history: &ClusterHistory) -> Result<Option<Position>, ExportError> {
        let cluster = history.cluster;
        if self.position.cluster == Some(cluster) {
            return Ok(None);
        }
        if history.is_unpromoted && !self.is_separate {
            let why = "it is a read-only copy; promote it, or export it once to a new destination";
            return Err(failed(format!("export from cluster {cluster:016x}"), why));
        }
        let mut position = self.position.moved_to(history);
        match (self.position.cluster, self.adoption) {
            (None, _) => {}
            (Some(old), _) if history.parent == Some(old) => note(format_args!(
                "cluster {cluster:016x} was restored from cluster {old:016x}; the destination keeps the rows that only that \
                 cluster had, and the export continues at {}",
                position.exported
            )),
            (Some(_), Some(None)) => {}
            (Some(_), Some(Some(since))) => {
                position = Position { exported: since, started: None, ..position }
            }
            (Some(old), None) => {
                return Err(DataError::Usage(format!(
                    "the position belongs to cluster {old:016x}, but the edge to cluster {cluster:016x}; use another \
                     destination, or pass --adopt to continue at {} or at --since",
                    position.exported
                ))
                .into());
            }
        }
        Ok(Some(position))
    }
}

fn report(window: &Range<Timestamp>, Counts { rows, gaps }: Counts) {
    if rows > 0 {
        note(format_args!("exported {rows} rows that arrived before {}", window.end));
    }
    if gaps > 0 {
        note(format_args!(
            "{gaps} containers may have lost readings to eviction or deletion before the export; see the rows whose event is gap"
        ));
    }
}

impl ExportError {
    /// Returns the process exit code, as [`DataError::exit_code`] does.
    pub fn exit_code(&self) -> u8 {
        if let ExportError::Data(error) = self { error.exit_code() } else { 1 }
    }

    fn is_permanent(&self) -> bool {
        match self {
            // This clock is ahead of the edge's.
            ExportError::Data(DataError::Refused { why, .. }) => !Reason::WindowInFuture.matches(why),
            ExportError::Data(DataError::Silent { .. } | DataError::Busy { .. })
            | ExportError::Destination { .. } => false,
            ExportError::Data(_) => true,
        }
    }
}

fn failed(action: impl Into<String>, source: impl Into<Box<dyn Error + Send + Sync>>) -> ExportError {
    ExportError::Destination { action: action.into(), source: source.into() }
}

/// Parses `--every`, and returns it in milliseconds.
fn interval(text: &str) -> Result<i64, &'static str> {
    let span = duration(text)
        .filter(|span| !span.negative && span.months == 0 && (1_000..1 << 40).contains(&span.millis));
    span.map(|span| span.millis.cast_signed())
        .ok_or("must be a duration of at least a second, such as 10s or 1h")
}

fn time(text: &str) -> Result<Timestamp, &'static str> {
    point_in_time(text, now()).ok_or("must be a time such as 2026-12-01T00:00:00Z, 2026-12-01 or 7d")
}
