//! The archive of a continuous backup: snapshots of each group, and the logs that follow them (docs/decisions/0100).
//!
//! ```text
//! CLUSTER/log/TIME-NODE.segment               the new entries of the groups that a node leads; see `segment`
//! CLUSTER/snapshots/TIME-GROUP-INDEX.snapshot as in a full backup
//! CLUSTER/setbacks/TIME-NODE.segment          the segments that were dated in the future at that time; see `setback`
//! CLUSTER/setbacks/TIME-NODE.segment.checked  empty; the node has checked for such segments at that time
//! CLUSTER/horizon                             the time before which the archive was pruned
//! CLUSTER/keys/TIME-ID.key                    the key-encryption key that restores need from that time on; see `keys`
//! CLUSTER/demoted, CLUSTER/successor          the end of the cluster's writes, and its replacement; see `lineage`
//! ```
//!
//! Times are Unix milliseconds. Nodes write without coordination, and never change a segment or a snapshot. A segment
//! refers only to objects that were stored before it, so a reference that cannot be followed is a fault.

mod catalog;
mod inspect;
mod keys;
mod lineage;
mod monitor;
mod point;
mod prune;
mod segment;
mod setback;
mod spans;
#[cfg(test)]
mod tests;
mod timeline;
mod unrecorded;

pub use inspect::Inspection;
pub use keys::{key_id, needed_keys, record_key};
pub use lineage::{Lineage, Successor};
pub use monitor::{Findings, Monitor};
pub use point::{LogRun, RestorePoint, restored_archive};
pub use segment::{NewRun, SegmentWriter, checkpoint_after};
pub use setback::TOLERANCE_MS;

use crate::{Fault, OpenError, PartFile, Place, WriteError, place::Cause};
use banyan_model::Timestamp;
use banyan_proto::v1::ArchivedSnapshot;
use std::collections::BTreeSet;

const LOG: &str = "log";
const SNAPSHOTS: &str = "snapshots";
const SETBACKS: &str = "setbacks";
const HORIZON: &str = "horizon";
/// With the time of a setback, the last part of a location that selects the archive as it was before.
const BEFORE_SETBACK: &str = "before-setback-";

/// The archive of one cluster. With a directory, all methods block.
#[derive(Clone, Debug)]
pub struct Archive {
    place: Place,
    /// The setback at which the history ends, if the location names one.
    setback_ms: Option<i64>,
}

/// Failure to read or write an archive.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// The store has failed; a retry may succeed.
    #[error("failed to access {object}")]
    Store {
        /// The object or directory.
        object: String,
        /// The cause.
        #[source]
        source: Cause,
    },
    /// The location has no archive, and no valid full backup either.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Objects that are needed are missing or damaged.
    #[error("{}", .0.iter().map(Fault::to_string).collect::<Vec<_>>().join("; "))]
    Damaged(Vec<Fault>),
    /// The request cannot be met; the text has the reason and the remedy.
    #[error("{0}")]
    Rejected(String),
}

fn store_error(place: &Place, file: &str) -> impl FnOnce(Cause) -> ArchiveError + use<> {
    let object = place.name(file);
    |source| ArchiveError::Store { object, source }
}

impl Archive {
    /// Returns the archive of a cluster below a location that several clusters may share.
    pub fn of_cluster(root: &Place, cluster: u64) -> Archive {
        Archive { place: root.child(&format!("{cluster:016x}")), setback_ms: None }
    }

    /// Finds the archive at a location, or the only one below it. Among several, `cluster` selects one, and those whose
    /// successor is there too are omitted.
    ///
    /// # Errors
    /// The location cannot be listed, or is ambiguous.
    pub async fn find(place: &Place, cluster: Option<u64>) -> Result<Option<Archive>, ArchiveError> {
        if place.size(crate::MANIFEST).await.map_err(store_error(place, crate::MANIFEST))?.is_some() {
            return Ok(None);
        }
        if let Some((place, name)) = place.split_last()
            && let Some(Ok(setback_ms)) = name.strip_prefix(BEFORE_SETBACK).map(str::parse)
        {
            return Ok(Some(Archive { place, setback_ms: Some(setback_ms) }));
        }
        let names = place.list().await.map_err(store_error(place, ""))?;
        if names.iter().any(|name| name == LOG) {
            return Ok(Some(Archive { place: place.clone(), setback_ms: None }));
        }
        let ids = names.iter().filter(|name| name.len() == 16);
        let ids: Vec<u64> = ids.filter_map(|name| u64::from_str_radix(name, 16).ok()).collect();
        if let Some(id) = ids.iter().find(|id| ids.len() == 1 || Some(**id) == cluster) {
            return Ok(Some(Archive::of_cluster(place, *id)));
        }
        let mut current = Vec::new();
        for archive in ids.iter().map(|id| Archive::of_cluster(place, *id)) {
            let successor = Lineage(archive.clone()).successor().await?;
            if successor.is_none_or(|successor| !ids.contains(&successor.cluster)) {
                current.push(archive);
            }
        }
        if current.len() == 1 {
            return Ok(current.pop());
        }
        let mut choices = Vec::new();
        for archive in current {
            if let Some((written_ms, _)) = archive.timeline().await?.last() {
                choices.push(format!("{} (last written {})", archive.place, Timestamp(written_ms)));
            }
        }
        if choices.is_empty() {
            return Ok(None);
        }
        let why = format!("{place} has the archives of several clusters; use one of {}", choices.join(", "));
        Err(ArchiveError::Rejected(why))
    }

    /// Returns the location.
    pub fn place(&self) -> &Place {
        &self.place
    }

    /// Starts the upload of a snapshot, whose digest is not known yet.
    ///
    /// # Errors
    /// [`WriteError::Io`].
    pub async fn snapshot_file(
        &self,
        group: u64,
        snapshot: &ArchivedSnapshot,
    ) -> Result<PartFile, WriteError> {
        PartFile::create(&self.place.child(SNAPSHOTS), &snapshot_name(group, snapshot), snapshot.bytes).await
    }

    /// Returns a function that reports whether a group's snapshot was in the archive at the time of this call.
    ///
    /// # Errors
    /// [`ArchiveError::Store`].
    pub async fn stored_snapshots(
        &self,
    ) -> Result<impl Fn(u64, &ArchivedSnapshot) -> bool + use<>, ArchiveError> {
        let names = self.list(SNAPSHOTS).await?;
        Ok(move |group, snapshot: &ArchivedSnapshot| names.contains(&snapshot_name(group, snapshot)))
    }

    async fn list(&self, directory: &str) -> Result<BTreeSet<String>, ArchiveError> {
        self.place.child(directory).list().await.map_err(store_error(&self.place, directory))
    }

    async fn set_horizon(&self, time_ms: i64) -> Result<(), ArchiveError> {
        let text = format!("{}\n", Timestamp(time_ms));
        self.place.put(HORIZON, text.into()).await.map_err(store_error(&self.place, HORIZON))
    }

    /// Returns the time before which nothing can be restored because of pruning.
    async fn horizon(&self) -> Result<i64, ArchiveError> {
        let Some(bytes) = self.place.get(HORIZON).await.map_err(store_error(&self.place, HORIZON))? else {
            return Ok(0);
        };
        let why = || format!("{} does not contain a time; delete it", self.place.name(HORIZON));
        let time = Timestamp::parse(&String::from_utf8_lossy(&bytes));
        Ok(time.ok_or_else(|| ArchiveError::Rejected(why()))?.0)
    }
}

fn snapshot_name(group: u64, snapshot: &ArchivedSnapshot) -> String {
    format!("{:013}-{group}-{}.snapshot", snapshot.taken_ms, snapshot.index)
}
