//! Polls edges without live streams for new instances, and decodes their content as an edge would.

use super::Tail;
use crate::{
    DataError,
    edge::Edge,
    print::{self, Row},
};
use banyan_codec::readings::{Format, Writer, stored};
use banyan_model::Timestamp;
use banyan_program::{exit_reason, output::note};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::Value;
use std::time::Duration;
use tokio::time::sleep;

/// Polling interval for new instances.
const PAUSE: Duration = Duration::from_secs(1);

impl Tail {
    pub(super) async fn poll_for_readings(&self, edge: &Edge) -> Result<(), DataError> {
        let container = self.address.path(&edge.base);
        // Readings that arrive before the existing ones are printed are polled again, and deduplicated below.
        let newest = newest_instance(edge, &container).await?;
        let older = match self.older(edge).await {
            // An older edge has no route for readings.
            Err(DataError::Missing(_)) => match &newest {
                Some(newest) => readings(edge, newest)?,
                None => Vec::new(),
            },
            older => older?,
        };
        let mut last = newest.as_ref().and_then(creation_time);
        let mut printed = self.print_older(&older)?;
        let mut has_trouble = false;
        loop {
            sleep(PAUSE).await;
            match instances_after(edge, &container, last.as_deref()).await {
                Ok(instances) => {
                    has_trouble = false;
                    for instance in instances {
                        let mut rows = readings(edge, &instance)?;
                        rows.retain(|row| !printed.contains(&print::json_line(row)));
                        self.print(&rows)?;
                        last = creation_time(&instance).or(last);
                    }
                    printed.clear();
                }
                Err(error) if error.exit_code() != 3 => return Err(error),
                Err(_) if has_trouble => {}
                // The edge may be restarting.
                Err(error) => {
                    note(format_args!("retrying: {}", exit_reason::sentence(&error)));
                    has_trouble = true;
                }
            }
        }
    }
}

fn creation_time(instance: &Value) -> Option<String> {
    Some(instance["creationTime"].as_str()?.to_owned())
}

/// Returns the instance that arrived last; `None` if there is none.
async fn newest_instance(edge: &Edge, container: &str) -> Result<Option<Value>, DataError> {
    match edge.document(&format!("{container}/contentInstances/latest")).await {
        Ok(mut document) => Ok(Some(document["contentInstance"].take())),
        // Distinguish an empty container from a missing one.
        Err(DataError::Missing(_)) => edge.document(container).await.map(|_| None),
        Err(error) => Err(error),
    }
}

/// Returns the instances created after `last`, oldest first.
async fn instances_after(edge: &Edge, container: &str, last: Option<&str>) -> Result<Vec<Value>, DataError> {
    let query = last.map(|last| format!("?createdAfter={last}")).unwrap_or_default();
    let mut document = edge.document(&format!("{container}/contentInstances{query}")).await?;
    match document["contentInstances"]["contentInstanceCollection"]["contentInstance"].take() {
        Value::Array(instances) => Ok(instances),
        _ => Err(edge.unexpected("the response has no list of contentInstances")),
    }
}

/// Returns the readings in an instance.
fn readings(edge: &Edge, instance: &Value) -> Result<Vec<Row>, DataError> {
    let content = &instance["content"];
    let bytes = match (&content["textContent"], &content["binaryContent"]) {
        (Value::String(text), _) => text.clone().into_bytes(),
        (_, Value::String(text)) => BASE64_STANDARD.decode(text).map_err(|error| edge.unexpected(error))?,
        _ => Vec::new(),
    };
    let created = instance["creationTime"].as_str().and_then(Timestamp::parse);
    let created = created.ok_or_else(|| edge.unexpected("a contentInstance has no valid creationTime"))?;
    let readings = stored(content["contentType"].as_str(), &bytes, created, None);
    let lines = Writer::new(Format::JsonLines, false).readings(&readings);
    let lines = lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    lines.map(|line| serde_json::from_slice(line).map_err(|error| edge.unexpected(error))).collect()
}
