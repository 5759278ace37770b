//! The objects with which one cluster hands over to another (docs/decisions/0134).
//!
//! `demoted` has the time after which the cluster has acknowledged no write, and is empty if it accepts writes again.
//! `successor` names the cluster that has replaced it. That object is written at most once.

use super::{Archive, ArchiveError, LOG, segment, setback::TOLERANCE_MS, store_error};
use banyan_model::Timestamp;
use serde_json::{Value, json};

const DEMOTED: &str = "demoted";
const SUCCESSOR: &str = "successor";

/// The handover objects of an archive.
#[derive(Clone, Debug)]
pub struct Lineage(pub Archive);

/// The cluster that has replaced another one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Successor {
    /// Its ID.
    pub cluster: u64,
    /// The `backup.log` to which it ships; `None` if it has no continuous backup.
    pub log: Option<String>,
    /// The time of the state from which it has started; `None` for a full backup.
    pub fork: Option<Timestamp>,
}

impl Lineage {
    /// Returns the archive at the location that [`Archive::place`] has returned.
    pub fn at(place: crate::Place) -> Lineage {
        Lineage(Archive { place, setback_ms: None })
    }

    /// Returns false if the archive has no objects at all.
    ///
    /// # Errors
    /// [`ArchiveError::Store`].
    pub async fn exists(&self) -> Result<bool, ArchiveError> {
        Ok(!self.0.place.list().await.map_err(store_error(&self.0.place, ""))?.is_empty())
    }

    /// Returns the cluster that has replaced this one.
    ///
    /// # Errors
    /// The store has failed, or the object is corrupt.
    pub async fn successor(&self) -> Result<Option<Successor>, ArchiveError> {
        let Some(bytes) = self.get(SUCCESSOR).await? else { return Ok(None) };
        let decode = || {
            let document: Value = serde_json::from_slice(&bytes).ok()?;
            Some(Successor {
                cluster: u64::from_str_radix(document["cluster"].as_str()?, 16).ok()?,
                log: document["log"].as_str().map(str::to_owned),
                fork: document["fork"].as_str().and_then(Timestamp::parse),
            })
        };
        decode().map(Some).ok_or_else(|| self.corrupt(SUCCESSOR))
    }

    /// Names the successor, unless there is one already. Returns the one that counts.
    ///
    /// # Errors
    /// The store has failed. The successor may have been recorded nevertheless.
    pub async fn claim(&self, claimant: &Successor) -> Result<Successor, ArchiveError> {
        let Successor { cluster, log, fork } = claimant;
        let fork = fork.map(|time| time.to_string());
        let document = json!({ "cluster": format!("{cluster:016x}"), "log": log, "fork": fork });
        let place = &self.0.place;
        let created = place.create(SUCCESSOR, format!("{document}\n").into(), *cluster).await;
        created.map_err(store_error(place, SUCCESSOR))?;
        let lost = || store_error(place, SUCCESSOR)("the store has not kept the object".into());
        self.successor().await?.ok_or_else(lost)
    }

    /// Returns the time from which a restore has all writes of a demoted cluster.
    ///
    /// # Errors
    /// The store has failed, or the object is corrupt.
    pub async fn demotion(&self) -> Result<Option<Timestamp>, ArchiveError> {
        let Some(bytes) = self.get(DEMOTED).await?.filter(|bytes| !bytes.is_empty()) else { return Ok(None) };
        Timestamp::parse(&String::from_utf8_lossy(&bytes)).map(Some).ok_or_else(|| self.corrupt(DEMOTED))
    }

    /// Records a demotion, or its end.
    ///
    /// # Errors
    /// [`ArchiveError::Store`].
    pub async fn set_demotion(&self, time: Option<Timestamp>) -> Result<(), ArchiveError> {
        let text = time.map(|time| format!("{time}\n")).unwrap_or_default();
        self.0.place.put(DEMOTED, text.into()).await.map_err(store_error(&self.0.place, DEMOTED))
    }

    /// Returns the time of the newest segment, if it is at most `within_ms` old.
    ///
    /// # Errors
    /// [`ArchiveError::Store`].
    pub async fn recent_upload(
        &self,
        now_ms: i64,
        within_ms: i64,
    ) -> Result<Option<Timestamp>, ArchiveError> {
        let names = self.0.place.child(LOG).list_after(&segment::name((now_ms - within_ms, 0))).await;
        let names = names.map_err(store_error(&self.0.place, LOG))?;
        let times = names.iter().filter_map(|name| segment::parse_name(name)).map(|id| id.0);
        Ok(times.filter(|time| *time <= now_ms + TOLERANCE_MS).max().map(Timestamp))
    }

    async fn get(&self, file: &str) -> Result<Option<Vec<u8>>, ArchiveError> {
        self.0.place.get(file).await.map_err(store_error(&self.0.place, file))
    }

    fn corrupt(&self, file: &str) -> ArchiveError {
        ArchiveError::Rejected(format!(
            "{} is corrupt; replace it with a copy, or delete it",
            self.0.place.name(file)
        ))
    }
}
