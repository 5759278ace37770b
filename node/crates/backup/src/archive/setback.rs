//! Records that the cluster's time was set back (docs/decisions/0127).
//!
//! The segments from before a setback claim to be complete up to times at which later writes are acknowledged. A record lists
//! the names of these *superseded* segments, one on each line, after a line with their CRC-32. Its own name is that of the
//! writer's next segment.
//!
//! Each check for a setback also leaves an empty marker. It tells readers that a setback at that time would have a record.
//! An empty *receipt* has the name of a record in its own name, so that readers notice the loss of that record.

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
/// Ends the name of a receipt. It starts with the record's last segment, so that no deletion by prefix matches both.
const RECEIPT_SUFFIX: &str = ".receipt";

/// The superseded segments, each with the time to which the clock was set back.
pub(super) type Superseded = BTreeMap<Id, i64>;

/// The objects in `setbacks/`.
#[derive(Clone, Debug, Default)]
pub(super) struct Setbacks {
    records: BTreeMap<Id, Vec<Id>>,
    markers: BTreeSet<Id>,
    /// The last segment of each record that has a receipt.
    receipts: BTreeMap<Id, Id>,
}

impl Setbacks {
    /// If several nodes have listed a segment, the first one counts.
    pub(super) fn superseded(&self) -> Superseded {
        self.records.iter().rev().flat_map(|(at, segments)| segments.iter().map(|id| (*id, at.0))).collect()
    }

    /// Returns true if the writer of a segment records setbacks, and no record has been lost.
    pub(super) fn are_recorded_at(&self, (time, node): Id) -> bool {
        let mut markers = self.markers.range((time - CHECKPOINT_MS, 0)..=(time, u64::MAX));
        markers.any(|marker| marker.1 == node) && self.receipts.keys().all(|at| self.records.contains_key(at))
    }

    /// Returns the names of the objects that concern only segments with dates before a time.
    pub(super) fn names_before(&self, since_ms: i64) -> BTreeSet<String> {
        let markers = self.markers.range(..(since_ms - CHECKPOINT_MS, 0)).map(|id| marker_name(*id));
        let receipts = self.receipts.iter().filter(|(_, last)| last.0 < since_ms);
        let records = self.records.iter().filter(|(_, segments)| segments.iter().all(|id| id.0 < since_ms));
        markers
            .chain(receipts.map(|(at, last)| receipt_name(*at, *last)))
            .chain(records.map(|(at, _)| segment::name(*at)))
            .collect()
    }

    fn missing_receipts(&self) -> Vec<String> {
        let records = self.records.iter().filter(|(at, _)| !self.receipts.contains_key(at));
        records.filter_map(|(at, segments)| Some(receipt_name(*at, *segments.last()?))).collect()
    }
}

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
            let mut setbacks = self.setbacks().await?;
            let known = setbacks.superseded();
            let new: Vec<Id> =
                later.iter().copied().filter(|id| id.0 > present && !known.contains_key(id)).collect();
            if !new.is_empty() {
                self.record_setback(next, &new).await?;
                setbacks.records.insert(next, new);
            }
            for receipt in setbacks.missing_receipts() {
                self.put_in_setbacks(&receipt, Vec::new()).await?;
            }
        }
        self.put_in_setbacks(&marker_name(next), Vec::new()).await?;
        Ok(later)
    }

    async fn put_in_setbacks(&self, name: &str, content: Vec<u8>) -> Result<(), ArchiveError> {
        let place = self.place.child(SETBACKS);
        place.put(name, content).await.map_err(store_error(&place, name))
    }

    async fn record_setback(&self, at: Id, segments: &[Id]) -> Result<(), ArchiveError> {
        // If the archive was pruned at the wrong time, its horizon would hide everything that is written from now on.
        if self.horizon().await? > at.0 {
            self.set_horizon(at.0).await?;
        }
        let name = segment::name(at);
        let lines: String = segments.iter().map(|id| segment::name(*id) + "\n").collect();
        self.put_in_setbacks(&name, format!("{}\n{lines}", checksum(&lines)).into()).await?;
        let record = self.place.child(SETBACKS).name(&name);
        tracing::warn!(record, "the archive has segments that are dated in the future");
        Ok(())
    }

    /// Lists `setbacks/`, and reads all records.
    pub(super) async fn setbacks(&self) -> Result<Setbacks, ArchiveError> {
        let place = self.place.child(SETBACKS);
        let mut setbacks = Setbacks::default();
        for name in self.list(SETBACKS).await? {
            setbacks.markers.extend(parse_marker(&name));
            setbacks.receipts.extend(parse_receipt(&name));
            let Some(at) = segment::parse_name(&name) else { continue };
            let Some(bytes) = place.get(&name).await.map_err(store_error(&place, &name))? else { continue };
            let why = || {
                format!("{} is corrupt; replace it with a copy, or delete all of {place}", place.name(&name))
            };
            setbacks.records.insert(at, parse_record(&bytes).ok_or_else(|| ArchiveError::Rejected(why()))?);
        }
        Ok(setbacks)
    }
}

fn marker_name(next: Id) -> String {
    segment::name(next) + MARKER_SUFFIX
}

fn parse_marker(name: &str) -> Option<Id> {
    segment::parse_name(name.strip_suffix(MARKER_SUFFIX)?)
}

fn receipt_name(at: Id, last: Id) -> String {
    format!("{}_{}{RECEIPT_SUFFIX}", segment::name(last), segment::name(at))
}

fn parse_receipt(name: &str) -> Option<(Id, Id)> {
    let (last, at) = name.strip_suffix(RECEIPT_SUFFIX)?.split_once('_')?;
    segment::parse_name(at).zip(segment::parse_name(last))
}

fn checksum(lines: &str) -> String {
    format!("{:08x}", crc32fast::hash(lines.as_bytes()))
}

fn parse_record(record: &[u8]) -> Option<Vec<Id>> {
    let parts = str::from_utf8(record).ok()?.split_once('\n');
    let (_, lines) = parts.filter(|(first, lines)| *first == checksum(lines))?;
    lines.lines().map(segment::parse_name).collect()
}
