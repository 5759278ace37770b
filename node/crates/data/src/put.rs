//! `banyan put`: stores a value, or imports a file from standard input.
//!
//! The file is read here and not at the edge, because it may be larger than a request, and its date order, decimal signs
//! and repeated hours must be decided for the whole file before any part is stored.

use crate::{
    DataError,
    address::Address,
    edge::{CSV, Content, Edge, JSON, Options},
    import::{self, ImportOptions},
    print::{self, Output},
};
use banyan_codec::internal::{inherit_options, is_message, keeps_original, with_converted_readings};
use banyan_codec::readings::{Format, TimeZone, Writer, duration, import::Import, point_in_time_in};
use banyan_http::request::readings::now;
use banyan_program::output::note;
use bytes::Bytes;
use clap::Args;
use flate2::read::MultiGzDecoder;
use http::{Method, StatusCode};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Number, Value, json};
use std::{
    io::{self, IsTerminal, Read},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long to retry while the cluster is busy. The shards of a new cluster accept readings slightly later than other
/// requests.
const BUSY_MAX: Duration = Duration::from_secs(5);
/// How long to retry a part of a file. A repeated part is stored only once, so it is also retried after a lost connection.
const PART_BUSY_MAX: Duration = Duration::from_secs(30);
/// Delay between retries.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Maximum size of a file that is sent unchanged.
const UNCHANGED_BYTES_MAX: usize = 512 << 10;
/// Number of readings that a dry run shows.
const PREVIEW_READINGS: usize = 10;

/// Options of `banyan put`.
#[derive(Args, Debug)]
pub struct Put {
    /// Container, such as meter/power, which is created if missing; or the path of a container, starting with /
    #[arg(value_name = "PATH", value_parser = Address::parse)]
    address: Address,
    /// Value to store. If omitted, reads standard input: CSV, JSON, JSON Lines, SenML, line protocol or text, also gzipped
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Time of measurement [default: now]
    #[arg(long, value_name = "TIME")]
    time: Option<String>,
    /// Unit of the value
    #[arg(long, value_name = "UNIT", requires = "value")]
    unit: Option<String>,
    /// Set the container's retention period, measured from arrival: 90d, P2Y
    #[arg(long, value_name = "SPAN", value_parser = retention, conflicts_with = "dry_run")]
    keep: Option<Box<str>>,
    #[command(flatten)]
    pub(crate) options: Options,
    #[command(flatten)]
    import: Box<ImportOptions>,
}

/// The edge's response to one batch.
struct Stored {
    is_new: bool,
    body: Bytes,
    receipt: Value,
}

impl Put {
    pub(crate) async fn run(self) -> Result<(), DataError> {
        if !self.address.is_container() {
            let why = format!(
                "only containers store values, and {} is not a container; try a name such as {0}/power",
                self.address
            );
            return Err(DataError::Usage(why));
        }
        let edge = self.options.open()?;
        let mut options = self.import.parse()?;
        let content = self.content()?;
        let zone = options.zone.unwrap_or(TimeZone::UTC);
        let parse = |time: &String| {
            point_in_time_in(time, now(), zone).ok_or_else(|| {
                self.rejected(format!(
                    "time: invalid time {time:?}; expected a time such as 2026-12-23T12:00:00Z"
                ))
            })
        };
        options.time = self.time.as_ref().map(parse).transpose()?;
        let mut import = Import::read(content.0, &content.1, &options, now());
        // The edge applies the container's options to a message that it reads itself.
        if !matches!(import, Ok(None))
            && let Some(inherited) = self.container_options(&edge, import.is_ok()).await?
        {
            inherit_options(&mut options, &inherited, &content.1, true)
                .map_err(|refusal| self.rejected(refusal.info))?;
            if !inherited.is_empty() || is_message(&options) {
                import = Import::read(content.0, &content.1, &options, now());
            }
        }
        let import = import.map_err(|refusal| self.rejected(refusal.info))?;
        if let Some(keep) = &self.keep {
            self.set_retention(&edge, keep).await?;
        }
        match import {
            Some(import) if self.import.dry_run => self.preview(&import),
            Some(import) => {
                let original = if keeps_original(&import, &options, &content.1)
                    && with_converted_readings(&import, content.0, &content.1).is_some()
                {
                    Some(self.path_with_options(&edge))
                } else {
                    let is_small = !options.describes_table() && content.1.len() <= UNCHANGED_BYTES_MAX;
                    let unchanged =
                        is_small.then(|| import.unchanged(content.0, &content.1, now())).flatten();
                    unchanged.map(|(_, zone)| self.path(&edge, zone))
                };
                self.store_file(&edge, &import, original.map(|path| (path, content))).await
            }
            None if self.import.dry_run => {
                note("dry run: the input is not a file with times; it would be stored as one message");
                Ok(())
            }
            None => {
                let stored = self.store(&edge, &self.path_with_options(&edge), content, false).await?;
                match stored.receipt["readings"].as_u64() {
                    Some(0) => note("stored the content, but it has no readings"),
                    Some(count) if self.value.is_none() && count > 1 => {
                        note(format_args!("stored {count} readings"))
                    }
                    _ => {}
                }
                self.print(&stored.body)
            }
        }
    }

    /// Returns the import options of the container, or `None` if it imports no messages. Unless the input `is_valid` and will be
    /// stored, nothing is created, and a failed request causes only a warning, so that a file can be previewed without an edge.
    async fn container_options(&self, edge: &Edge, is_valid: bool) -> Result<Option<String>, DataError> {
        let path = edge.readings(&self.address, [("dry-run", Some("true".to_owned()))]);
        // No options apply to an export, so they cannot make the edge reject it.
        let probe = (Some(CSV), Bytes::from_static(b"time,name,value,unit\n2000-01-01T00:00:00Z,,0,\n"));
        let receipt = if is_valid && !self.import.dry_run {
            self.store(edge, &path, probe, false).await?.receipt
        } else {
            let response = edge.ask(Method::POST, &path, probe).await;
            match response
                .and_then(|body| serde_json::from_slice(&body).map_err(|error| edge.unexpected(error)))
            {
                Ok(receipt) => receipt,
                Err(DataError::Missing(_)) => return Ok(None),
                Err(error) => {
                    note(format_args!("the container's import options, if any, are not applied: {error}"));
                    return Ok(None);
                }
            }
        };
        Ok(receipt["importOptions"].as_str().map(str::to_owned))
    }

    /// Returns the path for input that the edge reads with all options.
    fn path_with_options(&self, edge: &Edge) -> String {
        let options = self.import.given().map(|(name, value)| (name, Some(value.clone())));
        edge.readings(&self.address, options.chain([("time", self.time.clone())]))
    }

    /// Returns the path for readings that need no other option than a UTC offset.
    fn path(&self, edge: &Edge, zone: Option<TimeZone>) -> String {
        let zone = zone.map(|zone| zone.to_string());
        edge.readings(&self.address, [("zone", zone), ("ahead", self.import.ahead.clone())])
    }

    /// Sets the maxInstanceAge of the container, and creates the container if it is missing.
    async fn set_retention(&self, edge: &Edge, keep: &str) -> Result<(), DataError> {
        let path = format!("{}/maxInstanceAge", self.address.path(&edge.base));
        let set = async || {
            edge.ask(Method::PUT, &path, (Some(JSON), json!({ "maxInstanceAge": keep }).to_string().into()))
                .await
        };
        match set().await {
            Err(DataError::Missing(_)) if make(edge, &self.address).await? => set().await.map(drop),
            result => result.map(drop),
        }
    }

    /// Stores a file in parts, or sends its `original` bytes to a path at which the edge finds the same readings.
    async fn store_file(
        &self,
        edge: &Edge,
        import: &Import,
        original: Option<(String, Content)>,
    ) -> Result<(), DataError> {
        import::describe(import);
        let (path, original) = original.unzip();
        let path = path.unwrap_or_else(|| self.path(edge, None));
        let parts = import.parts().take(if original.is_some() { 0 } else { usize::MAX });
        let parts = parts.map(|part| (part.batch.count, (Some(CSV), part.bytes.into())));

        let progress = ProgressBar::new(import.count() as u64);
        let template = "{wide_bar} {human_pos} of {human_len} readings, {eta} left";
        progress.set_style(ProgressStyle::with_template(template).expect("the template is a valid constant"));
        let mut receipt = import::receipt(import);
        let mut replaced = 0;
        let mut known = 0;
        for (count, content) in original.map(|content| (import.count(), content)).into_iter().chain(parts) {
            let stored = self.store(edge, &path, content, progress.position() > 0).await.and_then(|stored| {
                let is_complete = stored.receipt["readings"] == count;
                is_complete
                    .then_some(stored)
                    .ok_or_else(|| edge.unexpected(format_args!("it did not confirm {count} readings")))
            });
            let stored = stored.inspect_err(|_| {
                progress.finish_and_clear();
                if receipt.get("address").is_some() {
                    note("only the oldest readings are stored; run the same command again to store the rest");
                }
            })?;
            known += if stored.is_new { 0 } else { count };
            replaced += stored.receipt["replaced"].as_u64().unwrap_or(0);
            receipt["address"] = stored.receipt["address"].clone();
            progress.inc(count as u64);
        }
        progress.finish_and_clear();
        let time = |name: &str| receipt[name].as_str().unwrap_or_default().to_owned();
        note(format_args!("stored {} readings from {} to {}", import.count(), time("first"), time("last")));
        if known > 0 {
            note(format_args!("{known} of them were already stored"));
        }
        if replaced > 0 {
            receipt["replaced"] = replaced.into();
            note(format_args!(
                "replaced {replaced} stored readings that had the same name and time, but other values or units"
            ));
        }
        self.print(receipt.to_string().as_bytes())
    }

    fn preview(&self, import: &Import) -> Result<(), DataError> {
        import::describe(import);
        let mut receipt = import::receipt(import);
        receipt["dryRun"] = true.into();
        let time = |name: &str| receipt[name].as_str().unwrap_or_default();
        note(format_args!(
            "dry run: would store {} readings from {} to {}",
            import.count(),
            time("first"),
            time("last")
        ));
        if self.options.output != Output::Table {
            return self.print(receipt.to_string().as_bytes());
        }
        let mut writer = Writer::new(Format::Csv, false);
        let readings: Vec<_> = import.readings().take(PREVIEW_READINGS).collect();
        print::write(&[writer.begin(), writer.readings(&readings)].concat())
    }

    /// Stores one batch, and creates its container if that is missing. `is_later_part` is true once the edge has stored
    /// a part of the same file.
    async fn store(
        &self,
        edge: &Edge,
        path: &str,
        content: Content,
        is_later_part: bool,
    ) -> Result<Stored, DataError> {
        let send = async || {
            let response = edge.open(Method::POST, path, JSON, content.clone()).await?;
            let is_new = response.status() == StatusCode::CREATED;
            let body = response.into_body().collect().await.map_err(|source| edge.silent(source))?;
            let receipt = serde_json::from_slice(&body).map_err(|error| edge.unexpected(error))?;
            Ok(Stored { is_new, body, receipt })
        };
        let mut stored = send().await;
        if matches!(stored, Err(DataError::Missing(_))) && !is_later_part && make(edge, &self.address).await?
        {
            stored = send().await;
        }
        let until = Instant::now() + if is_later_part { PART_BUSY_MAX } else { BUSY_MAX };
        loop {
            let error = match stored {
                Ok(stored) => return Ok(stored),
                Err(error) => edge.explained(&self.address, error).await,
            };
            let may_retry = matches!(error, DataError::NoReadings | DataError::Busy { .. })
                || is_later_part && matches!(error, DataError::Silent { .. });
            if !may_retry || Instant::now() >= until {
                return Err(error);
            }
            sleep(RETRY_DELAY).await;
            stored = send().await;
        }
    }

    fn print(&self, receipt: &[u8]) -> Result<(), DataError> {
        match self.options.output {
            Output::Table => Ok(()),
            Output::Json => print::write(&print::indented(receipt)),
            _ => print::write(&[receipt.trim_ascii_end(), b"\n"].concat()),
        }
    }

    /// Returns the error that an edge would return for the same input.
    fn rejected(&self, why: String) -> DataError {
        DataError::Refused { address: self.address.to_string(), status: 400, why }
    }

    /// Returns the request body. The edge detects the format if no media type is given.
    fn content(&self) -> Result<Content, DataError> {
        let Some(value) = &self.value else { return Ok((None, standard_input()?)) };
        let Some(unit) = &self.unit else { return Ok((None, value.clone().into())) };
        let unit = json!(unit);
        let is_number = serde_json::from_str::<Number>(value).is_ok();
        let value = if is_number { value.clone() } else { json!(value).to_string() };
        Ok((Some(JSON), format!("{{\"value\":{value},\"unit\":{unit}}}").into()))
    }
}

/// Parses a retention period, and returns it as an xsd:duration.
pub(crate) fn retention(text: &str) -> Result<Box<str>, &'static str> {
    match duration(text).filter(|span| !span.negative && (span.months > 0 || span.millis >= 1_000)) {
        Some(_) if text.starts_with('P') => Ok(text.into()),
        Some(span) => Ok(format!("PT{}S", span.millis / 1_000).into()),
        None => Err("must be a duration such as 12h, 90d or P2Y"),
    }
}

/// Reads standard input, and decompresses it if it is gzipped.
fn standard_input() -> Result<Bytes, DataError> {
    let mut input = io::stdin().lock();
    if input.is_terminal() {
        note("enter the values, then press Ctrl-D");
    }
    let failure = |source| DataError::File { file: "standard input".into(), source };
    let mut bytes = Vec::new();
    input.read_to_end(&mut bytes).map_err(failure)?;
    if bytes.starts_with(b"\x1f\x8b") {
        let compressed = std::mem::take(&mut bytes);
        MultiGzDecoder::new(&compressed[..]).read_to_end(&mut bytes).map_err(failure)?;
    }
    Ok(bytes.into())
}

/// Creates the application and its containers if they are missing. Returns true if any was created.
async fn make(edge: &Edge, address: &Address) -> Result<bool, DataError> {
    let Some(names) = address.names() else { return Ok(false) };
    let mut has_made = false;
    for (depth, name) in names.iter().enumerate() {
        let (collection, kind, document) = match depth {
            0 => ("applications", "application", json!({ "application": { "appId": name } })),
            1 => ("containers", "container", json!({ "container": { "id": name } })),
            _ => ("subcontainers", "container", json!({ "container": { "id": name } })),
        };
        let parent = Address::of(&names[..depth]).path(&edge.base);
        let content = (Some(JSON), document.to_string().into());
        match edge.ask(Method::POST, &format!("{parent}/{collection}"), content).await {
            Ok(_) => {
                note(format_args!("created {kind} {}", names[..=depth].join("/")));
                has_made = true;
            }
            // The resource already exists.
            Err(DataError::Refused { status: 409, .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(has_made)
}
