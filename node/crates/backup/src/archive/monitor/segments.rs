//! The segments that a monitor watches.

use crate::{
    Archive, ArchiveError, Fault,
    archive::{
        LOG,
        catalog::{Catalog, HEADER_READS, SEGMENT_READS},
        segment::{self, CHECKPOINT_MS, Depth, Id},
        setback::Superseded,
        store_error,
    },
    place::Version,
};
use banyan_proto::v1::SegmentHeader;
use futures_util::{StreamExt, stream};
use std::{collections::BTreeMap, ops::RangeInclusive};

/// A period that has a checkpoint of every running node, and within which an upload ends.
const RECENT_MS: i64 = 2 * CHECKPOINT_MS;

pub(super) struct Segments {
    pub(super) catalog: Catalog,
    known: BTreeMap<Id, Segment>,
    superseded: Superseded,
    start_ms: i64,
    /// The segments from this date on are watched.
    floor_ms: i64,
}

struct Segment {
    /// The version that was read; `None` if the segment is missing.
    version: Option<Version>,
    /// The date of the checkpoint that the segment continues, or its fault.
    checkpoint_ms: Result<i64, Box<Fault>>,
}

impl Segment {
    fn missing(id: Id) -> Segment {
        Segment { version: None, checkpoint_ms: Err(Box::new(segment::fault(id, "is missing"))) }
    }
}

impl Segments {
    pub(super) fn new(now_ms: i64) -> Segments {
        let start_ms = now_ms - RECENT_MS;
        let catalog = Catalog::outline();
        Segments {
            catalog,
            known: BTreeMap::new(),
            superseded: Superseded::new(),
            start_ms,
            floor_ms: start_ms,
        }
    }

    /// Returns the date from which segments are read whole.
    pub(super) fn start_ms(&self) -> i64 {
        self.start_ms
    }

    pub(super) fn has_setbacks(&self, superseded: &Superseded) -> bool {
        self.superseded == *superseded
    }

    pub(super) fn set_setbacks(&mut self, superseded: Superseded) {
        self.superseded = superseded;
    }

    /// Returns the date from which a segment may still appear.
    pub(super) fn recent_ms(&self) -> i64 {
        self.dated(i64::MIN).next_back().map_or(self.start_ms, |(id, _)| self.start_ms.max(id.0 - RECENT_MS))
    }

    /// Returns the dates of the segments whose cursors a restore to a time may need.
    pub(super) fn needed_at(&self, time_ms: i64) -> RangeInclusive<i64> {
        let checkpoints = self.dated(time_ms).filter_map(|(_, segment)| segment.checkpoint_ms.as_ref().ok());
        let last_ms = self.dated(time_ms).next_back().map_or(time_ms, |(id, _)| id.0);
        checkpoints.copied().fold(time_ms, i64::min)..=last_ms
    }

    /// Returns the missing and damaged segments, each with a time by which it was written.
    pub(super) fn faults(&self) -> impl Iterator<Item = (i64, &Fault)> {
        self.known.iter().filter(|(id, _)| id.0 >= self.floor_ms).filter_map(|(id, segment)| {
            let written_ms = self.superseded.get(id).copied().unwrap_or(id.0);
            Some((written_ms, &**segment.checkpoint_ms.as_ref().err()?))
        })
    }

    /// Reads the watched segments that are new or have changed, and notes those that have disappeared.
    pub(super) async fn read_new(&mut self, archive: &Archive) -> Result<(), ArchiveError> {
        let listed = list(archive, self.floor_ms).await?;
        for (id, segment) in self.known.range_mut((self.floor_ms, 0)..) {
            if !listed.contains_key(id) {
                *segment = Segment::missing(*id);
            }
        }
        self.read(archive, listed, Depth::Whole).await
    }

    /// Starts to watch older segments, and reads their headers.
    pub(super) async fn read_back_to(
        &mut self,
        archive: &Archive,
        since_ms: i64,
    ) -> Result<(), ArchiveError> {
        if since_ms < self.floor_ms {
            let mut listed = list(archive, since_ms).await?;
            listed.retain(|id, _| id.0 < self.floor_ms);
            self.read(archive, listed, Depth::Header).await?;
            self.floor_ms = since_ms;
        }
        Ok(())
    }

    pub(super) fn forget_before(&mut self, since_ms: i64) {
        self.floor_ms = self.floor_ms.max(since_ms);
        self.known = self.known.split_off(&(self.floor_ms, 0));
    }

    async fn read(
        &mut self,
        archive: &Archive,
        mut listed: BTreeMap<Id, Version>,
        depth: Depth,
    ) -> Result<(), ArchiveError> {
        listed.retain(|id, version| self.known.get(id).is_none_or(|known| known.version != Some(*version)));
        let mut headers = stream::iter(listed)
            .map(|(id, version)| async move { (id, version, archive.read_header(id, depth).await) })
            .buffered(if depth == Depth::Whole { SEGMENT_READS } else { HEADER_READS });
        while let Some((id, version, header)) = headers.next().await {
            let checkpoint_ms = match header {
                Ok((mut header, offset)) => {
                    if !self.note_references(archive, id, &header).await? {
                        break;
                    }
                    if self.superseded.contains_key(&id) {
                        header.complete.clear();
                    }
                    let checkpoint_ms = header.checkpoint_ms;
                    self.catalog.add(id, id.0, header, offset);
                    Ok(checkpoint_ms)
                }
                Err(ArchiveError::Damaged(mut faults)) if !faults.is_empty() => {
                    Err(Box::new(faults.remove(0)))
                }
                Err(error) => return Err(error),
            };
            self.known.insert(id, Segment { version: Some(version), checkpoint_ms });
        }
        Ok(())
    }

    /// Counts the unknown segments that a header refers to as missing, until they are read. Returns false if one was stored
    /// during the listing; the next check then reads both in their order.
    async fn note_references(
        &mut self,
        archive: &Archive,
        id: Id,
        header: &SegmentHeader,
    ) -> Result<bool, ArchiveError> {
        let runs = header.runs.iter().filter_map(|run| run.previous);
        let tails = header.cursors.iter().filter_map(|cursor| cursor.tail);
        for other in runs.chain(tails).chain(header.previous).map(segment::id) {
            if other == id || self.known.contains_key(&other) {
                continue;
            }
            if (self.floor_ms..id.0).contains(&other.0) {
                let log = archive.place.child(LOG);
                let name = segment::name(other);
                if log.size(&name).await.map_err(store_error(&log, &name))?.is_some() {
                    return Ok(false);
                }
            }
            self.known.insert(other, Segment::missing(other));
        }
        Ok(true)
    }

    /// Returns the segments with valid dates from a time on.
    fn dated(&self, since_ms: i64) -> impl DoubleEndedIterator<Item = (&Id, &Segment)> {
        self.known.range((since_ms, 0)..).filter(|(id, _)| !self.superseded.contains_key(id))
    }
}

async fn list(archive: &Archive, since_ms: i64) -> Result<BTreeMap<Id, Version>, ArchiveError> {
    let log = archive.place.child(LOG);
    let versions = log.versions_after(&segment::name((since_ms - 1, u64::MAX))).await;
    let versions = versions.map_err(store_error(&archive.place, LOG))?.into_iter();
    Ok(versions.filter_map(|(name, version)| Some((segment::parse_name(&name)?, version))).collect())
}
