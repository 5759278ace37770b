//! Records that the cluster's time was set back (docs/decisions/0127).
//!
//! The segments from before a setback claim to be complete up to times at which later writes are acknowledged. A record lists
//! the names of these *superseded* segments, one on each line, after a line with their CRC-32. Its own name is that of the
//! writer's next segment.
//!
//! Each check for a setback also leaves an empty marker. It tells readers that a setback at that time would have a record.

use super::{
    Archive, ArchiveError, LOG, SETBACKS,
    segment::{self, CHECKPOINT_MS, Id},
    store_error,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

/// The difference between the times of two nodes that is no setback.
pub const TOLERANCE_MS: i64 = 5_000;

/// Follows the name of the writer's next segment in the name of a marker.
const MARKER_SUFFIX: &str = ".checked";

/// The superseded segments, each with the time to which the clock was set back.
pub(super) type Superseded = BTreeMap<Id, i64>;

impl Archive {
    /// Returns the segments that are not dated before the one that a node is about to write, and supersedes those in the future.
    pub(super) async fn supersede_after(&self, next: Id) -> Result<BTreeSet<Id>, ArchiveError> {
        let started = Instant::now();
        let names = self.place.child(LOG).list_after(&segment::name((next.0 - 1, u64::MAX))).await;
        let names = names.map_err(store_error(&self.place, LOG))?;
        let later: BTreeSet<Id> = names.iter().filter_map(|name| segment::parse_name(name)).collect();
        // The other nodes have continued to write during the listing.
        let present = next.0 + TOLERANCE_MS + started.elapsed().as_secs().cast_signed() * 1_000;
        if later.last().is_some_and(|last| last.0 > present) {
            let known = self.superseded().await?;
            let new = later.iter().filter(|id| id.0 > present && !known.contains_key(id));
            let lines: String = new.map(|id| segment::name(*id) + "\n").collect();
            if !lines.is_empty() {
                self.record_setback(next, &lines).await?;
            }
        }
        let place = self.place.child(SETBACKS);
        let marker = segment::name(next) + MARKER_SUFFIX;
        place.put(&marker, Vec::new()).await.map_err(store_error(&place, &marker))?;
        Ok(later)
    }

    /// Returns true if the writer of a segment records setbacks, and its records have not been lost.
    pub(super) async fn records_setbacks_at(&self, (time, node): Id) -> Result<bool, ArchiveError> {
        let names = self.list(SETBACKS).await?;
        let mut markers = names.iter().filter_map(|name| parse_marker(name));
        Ok(markers.any(|marker| marker.1 == node && (time - CHECKPOINT_MS..=time).contains(&marker.0)))
    }

    async fn record_setback(&self, at: Id, lines: &str) -> Result<(), ArchiveError> {
        // If the archive was pruned at the wrong time, its horizon would hide everything that is written from now on.
        if self.horizon().await? > at.0 {
            self.set_horizon(at.0).await?;
        }
        let place = self.place.child(SETBACKS);
        let name = segment::name(at);
        let record = format!("{}\n{lines}", checksum(lines));
        place.put(&name, record.into()).await.map_err(store_error(&place, &name))?;
        tracing::warn!(record = place.name(&name), "the archive has segments that are dated in the future");
        Ok(())
    }

    /// Reads all records. If several nodes have listed a segment, the first one counts.
    pub(super) async fn superseded(&self) -> Result<Superseded, ArchiveError> {
        let records = self.setbacks().await?.into_iter().rev();
        Ok(records.flat_map(|(at, segments)| segments.into_iter().map(move |id| (id, at.0))).collect())
    }

    /// Deletes the markers and records whose segments are all dated before a time, and returns their number.
    pub(super) async fn prune_setbacks(&self, since_ms: i64) -> Result<usize, ArchiveError> {
        let mut records = self.setbacks().await?;
        records.retain(|_, segments| segments.iter().all(|id| id.0 < since_ms));
        let mut names = self.list(SETBACKS).await?;
        names.retain(|name| parse_marker(name).is_some_and(|id| id.0 < since_ms));
        names.extend(records.into_keys().map(segment::name));
        let count = names.len();
        self.place.child(SETBACKS).delete(names).await.map_err(store_error(&self.place, SETBACKS))?;
        Ok(count)
    }

    async fn setbacks(&self) -> Result<BTreeMap<Id, Vec<Id>>, ArchiveError> {
        let place = self.place.child(SETBACKS);
        let mut records = BTreeMap::new();
        for name in self.list(SETBACKS).await? {
            let Some(at) = segment::parse_name(&name) else { continue };
            let Some(bytes) = place.get(&name).await.map_err(store_error(&place, &name))? else { continue };
            let why = || {
                format!("{} is corrupt; replace it with a copy, or delete all of {place}", place.name(&name))
            };
            records.insert(at, parse_record(&bytes).ok_or_else(|| ArchiveError::Rejected(why()))?);
        }
        Ok(records)
    }
}

fn parse_marker(name: &str) -> Option<Id> {
    segment::parse_name(name.strip_suffix(MARKER_SUFFIX)?)
}

fn checksum(lines: &str) -> String {
    format!("{:08x}", crc32fast::hash(lines.as_bytes()))
}

fn parse_record(record: &[u8]) -> Option<Vec<Id>> {
    let parts = str::from_utf8(record).ok()?.split_once('\n');
    let (_, lines) = parts.filter(|(first, lines)| *first == checksum(lines))?;
    lines.lines().map(segment::parse_name).collect()
}
