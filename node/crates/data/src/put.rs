//! `banyan put`: stores a value, or standard input as one batch of readings.

use crate::{
    DataError,
    address::Address,
    edge::{Content, Edge, JSON, Options},
    print::{self, Output},
};
use banyan_program::output::note;
use bytes::Bytes;
use clap::Args;
use http::Method;
use serde_json::{Number, json};
use std::{
    io::{self, IsTerminal, Read},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long to retry while the cluster is busy. The shards of a new cluster accept readings slightly later than other
/// requests.
const BUSY_MAX: Duration = Duration::from_secs(5);
/// Delay between retries.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Options of `banyan put`.
#[derive(Args, Debug)]
pub struct Put {
    /// Container, such as meter/power, which is created if missing; or the path of a container, starting with /
    #[arg(value_name = "PATH", value_parser = Address::parse)]
    address: Address,
    /// Value to store. If omitted, reads standard input: JSON, JSON Lines, SenML, CSV or text
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Time of measurement [default: now]
    #[arg(long, value_name = "TIME")]
    time: Option<String>,
    /// Unit of the value
    #[arg(long, value_name = "UNIT", requires = "value")]
    unit: Option<String>,
    #[command(flatten)]
    pub(crate) options: Options,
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
        let content = self.content()?;
        let path = edge.readings(&self.address, [("time", self.time.clone())]);
        let mut stored = edge.ask(Method::POST, &path, content.clone()).await;
        if matches!(stored, Err(DataError::Missing(_))) && make(&edge, &self.address).await? {
            stored = edge.ask(Method::POST, &path, content.clone()).await;
        }
        let until = Instant::now() + BUSY_MAX;
        let stored = loop {
            match stored {
                Ok(stored) => break stored,
                Err(error) => match edge.explained(&self.address, error).await {
                    DataError::NoReadings | DataError::Busy { .. } if Instant::now() < until => {
                        sleep(RETRY_DELAY).await
                    }
                    error => return Err(error),
                },
            }
            stored = edge.ask(Method::POST, &path, content.clone()).await;
        };
        match self.options.output {
            Output::Table => Ok(()),
            Output::Json => print::write(&print::indented(&stored)),
            _ => print::write(&[&stored[..], b"\n"].concat()),
        }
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

fn standard_input() -> Result<Bytes, DataError> {
    let mut input = io::stdin().lock();
    if input.is_terminal() {
        note("enter the values, then press Ctrl-D");
    }
    let mut bytes = Vec::new();
    let read = input.read_to_end(&mut bytes);
    read.map_err(|source| DataError::File { file: "standard input".into(), source })?;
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
