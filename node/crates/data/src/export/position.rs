//! The file that records how far an export has come.

use super::{ExportError, failed};
use crate::DataError;
use banyan_backup::Place;
use banyan_http::internal::ClusterHistory;
use banyan_model::Timestamp;
use serde_json::{Value, json};
use std::path::Path;

/// The name of the file among Parquet files. Query engines skip names that start with an underscore.
const NAME: &str = "_position.json";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Position {
    /// The path and query that select the containers.
    pub(super) readings: String,
    /// Everything that arrived before this time is exported.
    pub(super) exported: Timestamp,
    /// The end of the window that is being exported.
    pub(super) started: Option<Timestamp>,
    /// The cluster from which the rows came; `None` until an edge of release 0.5.0 or later has named it.
    pub(super) cluster: Option<u64>,
}

impl Position {
    /// Returns the position from which an export continues in another cluster. Arrivals after the fork are exported again,
    /// because the new cluster has others than the old one.
    pub(super) fn moved_to(&self, history: &ClusterHistory) -> Position {
        let fork = history
            .fork
            .filter(|fork| self.cluster.is_some() && history.parent == self.cluster && *fork < self.exported);
        Position {
            readings: self.readings.clone(),
            exported: fork.unwrap_or(self.exported),
            started: self.started.filter(|_| fork.is_none()),
            cluster: Some(history.cluster),
        }
    }
}

pub(super) struct PositionFile {
    place: Place,
    name: String,
}

impl PositionFile {
    pub(super) fn within(place: Place) -> PositionFile {
        PositionFile { place, name: NAME.to_owned() }
    }

    pub(super) fn at(file: &Path) -> Result<PositionFile, DataError> {
        let name = file.file_name().and_then(|name| name.to_str());
        let name = name.ok_or_else(|| DataError::Usage("--position must name a file".to_owned()))?.to_owned();
        let directory =
            file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        Ok(PositionFile { place: Place::Folder(directory.to_owned()), name })
    }

    /// Returns the position of an earlier run, which must have exported the same readings.
    pub(super) async fn read(&self, readings: &str) -> Result<Option<Position>, ExportError> {
        let file = format!("{}/{}", self.place, self.name);
        let bytes =
            self.place.get(&self.name).await.map_err(|error| failed(format!("read {file}"), error))?;
        let Some(bytes) = bytes else { return Ok(None) };
        let position = decode(&bytes).ok_or_else(|| {
            DataError::Usage(format!("{file} is not the position of an export; choose another file"))
        })?;
        if position.readings != readings {
            let why = format!(
                "{file} belongs to an export of {}; use another destination, or delete the file to start again",
                position.readings
            );
            return Err(DataError::Usage(why).into());
        }
        Ok(Some(position))
    }

    pub(super) async fn write(
        &self,
        Position { readings, exported, started, cluster }: &Position,
    ) -> Result<(), ExportError> {
        let document = json!({ "readings": readings, "exported": exported.to_string(), "started": started.map(|time| time.to_string()), "cluster": cluster.map(|id| format!("{id:016x}")) });
        let written = self.place.put(&self.name, format!("{document}\n").into_bytes()).await;
        written.map_err(|error| failed(format!("write {}/{}", self.place, self.name), error))
    }
}

fn decode(bytes: &[u8]) -> Option<Position> {
    let document: Value = serde_json::from_slice(bytes).ok()?;
    let time = |name: &str| Timestamp::parse(document[name].as_str()?);
    let started = if document["started"].is_null() { None } else { Some(time("started")?) };
    let cluster = document["cluster"].as_str().map(|id| u64::from_str_radix(id, 16)).transpose().ok()?;
    Some(Position {
        cluster,
        readings: document["readings"].as_str()?.to_owned(),
        exported: time("exported")?,
        started,
    })
}
