//! Finds the snapshots and log entries that make up the state at one time.

use super::{
    Archive, ArchiveError, SNAPSHOTS,
    catalog::{Catalog, Run, SEGMENT_READS},
    segment::{CHECKPOINT_MS, Depth, Id},
    spans::{cover, spans},
    timeline::Timeline,
    unrecorded,
};
use crate::{About, Backup, Manifest, Place, Settings, digest::sha256};
use banyan_model::Timestamp;
use bytes::Bytes;
use futures_util::{StreamExt, stream, stream::BoxStream};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    ops::RangeInclusive,
};

/// Limits for the runs that are read ahead.
const READ_AHEAD_BYTES: usize = 16 << 20;
const READ_AHEAD_RUNS: usize = 32;

/// A state that can be restored: a full backup, or snapshots from an archive with the logs up to a time.
#[derive(Debug)]
pub struct RestorePoint {
    snapshots: Backup,
    logs: Option<Logs>,
}

#[derive(Debug)]
struct Logs {
    archive: Archive,
    slot: Option<u64>,
    until_ms: i64,
    timeline: Timeline,
    groups: BTreeMap<u64, GroupLog>,
}

#[derive(Debug)]
struct GroupLog {
    runs: Vec<Run>,
    last_index: u64,
    /// The entries up to this index were archived by the chosen time.
    archived_index: u64,
}

/// Consecutive log entries to replay.
#[derive(Debug)]
#[non_exhaustive]
pub struct LogRun {
    /// The encoded entries.
    pub entries: Vec<Bytes>,
    /// The replay ends before the first entry with a later time. `None` if the entries were archived before the chosen
    /// time: they are then all applied, even if their shard's clock was ahead.
    pub until: Option<Timestamp>,
}

impl RestorePoint {
    /// Opens the full backup or the archive at a location. `until` defaults to the latest time in an archive. With `slot`,
    /// only the shard with that slot is required. `cluster` selects among several archives.
    ///
    /// # Errors
    /// [`ArchiveError`], which names the nearest times that can be restored.
    pub async fn open(
        place: Place,
        cluster: Option<u64>,
        until: Option<Timestamp>,
        slot: Option<u64>,
    ) -> Result<RestorePoint, ArchiveError> {
        if let Some(archive) = Archive::find(&place, cluster).await? {
            return archive.point(until, slot).await;
        }
        let snapshots = Backup::open(place.clone()).await?;
        if until.is_some() {
            let why = format!("{place} is a full backup, which has only one state; omit the time");
            return Err(ArchiveError::Rejected(why));
        }
        Ok(RestorePoint { snapshots, logs: None })
    }

    /// Returns the snapshots. Their digest also identifies the entries that follow.
    pub fn snapshots(&self) -> &Backup {
        &self.snapshots
    }

    /// Returns the time of the state; `None` for a full backup.
    pub fn until(&self) -> Option<Timestamp> {
        self.logs.as_ref().map(|logs| Timestamp(logs.until_ms))
    }

    /// Returns the last index that [`RestorePoint::log`] yields; `None` for a full backup.
    pub fn last_index(&self, group: u64) -> Option<u64> {
        Some(self.logs.as_ref()?.groups.get(&group)?.last_index)
    }

    /// Streams the log of a group, starting with the run that follows the entry `after`.
    pub fn log(&self, group: u64, after: u64) -> BoxStream<'_, Result<LogRun, ArchiveError>> {
        let Some(logs) = &self.logs else { return stream::empty().boxed() };
        let Some(GroupLog { runs, archived_index, .. }) = logs.groups.get(&group) else {
            return stream::empty().boxed();
        };
        let runs = runs[runs.partition_point(|run| run.after <= after).saturating_sub(1)..].to_vec();
        let largest = runs.iter().map(|run| run.location.bytes as usize).fold(1, usize::max);
        let read = move |run: Run| async move {
            let is_later = run.after >= *archived_index
                && logs.timeline.written_by(run.location.segment) > logs.until_ms;
            let until = is_later.then_some(Timestamp(logs.until_ms));
            Ok(LogRun { entries: logs.archive.read_run(run.location).await?, until })
        };
        stream::iter(runs).map(read).buffered((READ_AHEAD_BYTES / largest).clamp(1, READ_AHEAD_RUNS)).boxed()
    }

    /// Reads all objects that the restore needs.
    ///
    /// # Errors
    /// [`ArchiveError`], which names the damaged objects and, for an archive, the nearest times that can be restored.
    pub async fn check(&self) -> Result<(), ArchiveError> {
        let Some(Logs { archive, slot, until_ms, groups, .. }) = &self.logs else {
            let faults = self.snapshots.faults().await;
            return if faults.is_empty() { Ok(()) } else { Err(ArchiveError::Damaged(faults)) };
        };
        let mut faults = Vec::new();
        for part in &self.snapshots.manifest().parts {
            faults.extend(archive.check_snapshot(part).await);
        }
        let segments: BTreeSet<Id> =
            groups.values().flat_map(|log| &log.runs).map(|run| run.location.segment).collect();
        let mut reads =
            stream::iter(segments).map(|id| archive.read_header(id, Depth::Whole)).buffered(SEGMENT_READS);
        while let Some(read) = reads.next().await {
            match read {
                Ok(_) => {}
                Err(ArchiveError::Damaged(more)) => faults.extend(more),
                Err(error) => return Err(error),
            }
        }
        if faults.is_empty() {
            Ok(())
        } else {
            Err(archive.unrestorable(*slot, Some(*until_ms), faults).await)
        }
    }
}

/// Returns the archive from which a state is restored; `None` for a full backup.
pub fn restored_archive(point: &RestorePoint) -> Option<&Archive> {
    point.logs.as_ref().map(|logs| &logs.archive)
}

impl Archive {
    /// Like [`RestorePoint::open`], for this archive.
    ///
    /// # Errors
    /// [`ArchiveError`].
    pub async fn point(
        &self,
        until: Option<Timestamp>,
        slot: Option<u64>,
    ) -> Result<RestorePoint, ArchiveError> {
        let timeline = self.timeline().await?;
        let horizon = self.horizon().await?;
        let time = match until {
            Some(Timestamp(time)) => self.reject_ambiguous(&timeline, time).map(|()| time)?,
            None => self.latest(&timeline, slot, horizon).await?,
        };
        let mut faults = Vec::new();
        // Only all headers together can rule out a setback that has no record.
        let is_checked = timeline.is_checked_at(time);
        let windows = if is_checked { windows(&timeline.listed, time) } else { vec![0..=i64::MAX] };
        for window in windows.into_iter().filter(|_| time >= horizon) {
            let catalog = Catalog::default().read(self, &timeline, window, Depth::Header, || {}).await?;
            let Some(chains) = cover(&catalog.chains_at(time), slot) else { continue };
            faults.clear();
            let mut groups = BTreeMap::new();
            for chain in &chains {
                let mark = chain.mark_at(time);
                match catalog.runs(chain, mark, &HashSet::new()) {
                    Ok(mut runs) => {
                        runs.reverse();
                        let archived_index = chain.archived_at(time, &runs);
                        groups.insert(
                            chain.snapshot.group,
                            GroupLog { runs, last_index: mark.index, archived_index },
                        );
                    }
                    Err(fault) if faults.contains(&fault) => {}
                    Err(fault) => faults.push(fault),
                }
            }
            if faults.is_empty() {
                if !is_checked && let Some(last_ms) = catalog.overtaken(time, &chains) {
                    let fault = unrecorded::fault(time, last_ms);
                    return Err(ArchiveError::Rejected(format!("{}: {fault}", self.place)));
                }
                let about = About::new(
                    catalog.cluster,
                    "",
                    Timestamp(time),
                    Settings::from(catalog.settings.clone()),
                );
                let manifest =
                    Manifest { about, parts: chains.iter().map(|chain| chain.snapshot.clone()).collect() };
                let mut identity = manifest.encode();
                identity.extend(groups.values().flat_map(|log| log.last_index.to_be_bytes()));
                let snapshots =
                    Backup { place: self.place.child(SNAPSHOTS), manifest, digest: sha256(&identity) };
                let logs = Logs { archive: self.clone(), slot, until_ms: time, timeline, groups };
                return Ok(RestorePoint { snapshots, logs: Some(logs) });
            }
        }
        Err(self.unrestorable(slot, Some(time), faults).await)
    }

    /// Returns the latest time that the headers cover. Fails if a damaged segment may have covered a later one.
    async fn latest(
        &self,
        timeline: &Timeline,
        slot: Option<u64>,
        horizon: i64,
    ) -> Result<i64, ArchiveError> {
        for window in windows(&timeline.listed, timeline.last().map_or(0, |id| id.0)) {
            let catalog = Catalog::outline().read(self, timeline, window, Depth::Header, || {}).await?;
            let Some(last) = spans(catalog.chains.values(), slot, horizon).pop() else { continue };
            let later = catalog.faults.range((*last.end(), 0)..).filter(|(id, _)| timeline.is_dated(**id));
            let faults: Vec<_> = later.map(|(_, fault)| fault.clone()).collect();
            return if faults.is_empty() {
                Ok(*last.end())
            } else {
                Err(self.unrestorable(slot, None, faults).await)
            };
        }
        Err(self.unrestorable(slot, None, Vec::new()).await)
    }
}

/// Returns growing periods around a time; the last one includes all segments. A restore usually needs only the segments since
/// the last snapshots, and the next one of each node.
fn windows(listed: &BTreeSet<Id>, time: i64) -> Vec<RangeInclusive<i64>> {
    let Some((first, last)) = listed.first().zip(listed.last()) else { return Vec::new() };
    let lengths = [3, 30, 160].map(|checkpoints| checkpoints * CHECKPOINT_MS);
    let windows = lengths.map(|length| time.saturating_sub(length)..=time.saturating_add(length / 16));
    let partial =
        windows.into_iter().filter(|window| !(window.contains(&first.0) && window.contains(&last.0)));
    partial.chain([0..=i64::MAX]).collect()
}
