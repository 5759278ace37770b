//! Detects a setback of the cluster's time that has no record, because release 0.4.0 wrote the archive or the record was lost.
//!
//! Without a record, a reader cannot tell which dates are wrong. It can only reject a state that lacks entries with earlier dates.

use super::{
    Archive, ArchiveError, SETBACKS,
    catalog::{Catalog, Mark},
    segment::{self, Depth},
    setback::TOLERANCE_MS,
    timeline::Timeline,
};
use crate::Fault;
use banyan_model::Timestamp;
use banyan_proto::v1::SegmentHeader;
use std::collections::BTreeMap;

/// Returns true if a header continues a segment that has a later date and is not superseded.
pub(super) fn shows_setback(header: &SegmentHeader, timeline: &Timeline) -> bool {
    let continued = header.runs.iter().filter_map(|run| run.previous).chain(header.previous);
    continued.map(segment::id).any(|id| id.0 > header.complete_ms + TOLERANCE_MS && timeline.is_dated(id))
}

impl Archive {
    /// Rejects the state at a time if it lacks writes that an unrecorded setback has dated earlier. `ends` has the mark
    /// of each group in that state. Reads all headers, unless a setback would have a record.
    pub(super) async fn reject_overtaken(
        &self,
        timeline: &Timeline,
        time: i64,
        ends: BTreeMap<u64, Mark>,
    ) -> Result<(), ArchiveError> {
        if let Some(next) = timeline.listed.range((time, 0)..).find(|id| timeline.is_dated(**id))
            && self.records_setbacks_at(*next).await?
        {
            return Ok(());
        }
        let catalog = Catalog::default().read(self, timeline, 0..=i64::MAX, Depth::Header, || {}).await?;
        match catalog.overtaken(time, &ends) {
            None => Ok(()),
            Some(last_ms) => Err(ArchiveError::Rejected(format!("{}: {}", self.place, fault(time, last_ms)))),
        }
    }
}

impl Catalog {
    /// If a setback has left logs longer at earlier dates than at `time`, returns the last date that they all reach. All groups
    /// count, because the shards in `ends` may have been merged into others.
    pub(super) fn overtaken(&self, time: i64, ends: &BTreeMap<u64, Mark>) -> Option<i64> {
        // A history that was abandoned after a quorum loss can also be the longer one, and rarely even has a later term.
        if !self.may_have_unrecorded_setback {
            return None;
        }
        let valid = self.chains.values().filter(|chain| chain.times.contains(&time));
        let mut all: BTreeMap<_, _> =
            valid.map(|chain| (chain.snapshot.group, chain.mark_at(time))).collect();
        all.extend(ends);
        let longer = self.chains.values().filter_map(|chain| {
            let end = all.get(&chain.snapshot.group)?;
            let mut earlier = chain.marks.iter().filter(|mark| mark.complete_ms <= time);
            let mark = earlier.rfind(|mark| mark.term >= end.term && mark.index > end.index)?;
            Some((chain.snapshot.group, mark.complete_ms))
        });
        let mut latest = BTreeMap::new();
        for (group, complete_ms) in longer {
            let known = latest.entry(group).or_insert(complete_ms);
            *known = complete_ms.max(*known);
        }
        latest.into_values().min()
    }
}

/// Describes a state that lacks the writes up to an earlier date.
pub(super) fn fault(time: i64, last_ms: i64) -> Fault {
    let why = format!(
        "lacks a record, so the state at {} omits the writes from after the cluster's time was set back; name a time up to {}",
        Timestamp(time),
        Timestamp(last_ms),
    );
    Fault { file: format!("{SETBACKS}/"), why }
}
