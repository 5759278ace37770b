//! Detects a setback of the cluster's time that has no record, because release 0.4.0 wrote the archive or the record was lost.
//!
//! Without a record, a reader cannot tell which dates are wrong. It can only reject a state that lacks entries with earlier dates.

use super::{
    Archive, ArchiveError,
    catalog::Catalog,
    segment::{self, CHECKPOINT_MS, Depth},
    setback::TOLERANCE_MS,
    timeline::Timeline,
};
use banyan_model::Timestamp;
use banyan_proto::v1::SegmentHeader;

/// Returns true if a header continues a segment that has a later date and is not superseded.
pub(super) fn shows_setback(header: &SegmentHeader, timeline: &Timeline) -> bool {
    let continued = header.runs.iter().filter_map(|run| run.previous).chain(header.previous);
    continued.map(segment::id).any(|id| id.0 > header.complete_ms + TOLERANCE_MS && timeline.is_dated(id))
}

impl Archive {
    /// Rejects the state at a time if an unrecorded setback has given later entries an earlier date. `last_index` returns
    /// the end of a group's log in that state.
    pub(super) async fn reject_overtaken(
        &self,
        timeline: &Timeline,
        time: i64,
        last_index: impl Fn(u64) -> Option<u64>,
    ) -> Result<(), ArchiveError> {
        let mut overtaken_ms = None;
        for end in possible_ends(timeline, time) {
            let period = end - CHECKPOINT_MS..=end + CHECKPOINT_MS;
            let catalog = Catalog::default().read(self, timeline, period, Depth::Header, || {}).await?;
            for chain in catalog.chains.values() {
                let Some(last) = last_index(chain.snapshot.group) else { continue };
                let further = chain.marks.iter().rfind(|mark| mark.complete_ms < time && mark.index > last);
                overtaken_ms = overtaken_ms.max(further.map(|mark| mark.complete_ms));
            }
        }
        let Some(overtaken_ms) = overtaken_ms else { return Ok(()) };
        // A history that was abandoned after a quorum loss can also be the longer one.
        let all = Catalog::outline().read(self, timeline, 0..=i64::MAX, Depth::Header, || {}).await?;
        if !all.has_unrecorded_setback {
            return Ok(());
        }
        Err(ArchiveError::Rejected(format!(
            "the state of {} at {} lacks the writes from after the cluster's time was set back; name a time up to {}",
            self.place,
            Timestamp(time),
            Timestamp(overtaken_ms),
        )))
    }
}

/// Returns the times up to `time` near which the corrected history may end: that time, and the start of each long pause.
fn possible_ends(timeline: &Timeline, time: i64) -> Vec<i64> {
    let times = timeline.listed.range(..(time, 0)).map(|id| id.0).chain([time]);
    let pauses = times.clone().zip(times.skip(1)).filter(|(start, end)| end - start > CHECKPOINT_MS);
    pauses.map(|(start, _)| start).chain([time]).collect()
}
