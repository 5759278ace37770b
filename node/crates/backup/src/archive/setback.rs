//! Reads an archive whose cluster's time was ahead and has been set back (docs/clocks.md).
//!
//! The segments from before the correction claim to be complete up to times at which later writes were acknowledged. The
//! positions in the log then decide what is newer. They must not decide otherwise, because a history that was abandoned after a
//! quorum loss can have higher positions than the current one.

use super::catalog::Chain;
use banyan_proto::v1::{SegmentHeader, ShippingCursor};
use std::time::{SystemTime, UNIX_EPOCH};

/// The difference between the times of two nodes that is no setback.
const TOLERANCE_MS: i64 = 5_000;

/// How far a group's log was shipped: the generation, the term and the index.
pub(super) type Position = (i64, u64, u64);

pub(super) fn position(cursor: &ShippingCursor) -> Position {
    (cursor.generation, cursor.term, cursor.index)
}

/// Returns true if a segment refers to something that has a later date than its own.
pub(super) fn is_shown_by(header: &SegmentHeader) -> bool {
    let segments = header.runs.iter().filter_map(|run| run.previous).chain(header.previous);
    let generations = header.cursors.iter().map(|cursor| cursor.generation);
    segments.map(|id| id.written_ms).chain(generations).any(|time| time > header.complete_ms + TOLERANCE_MS)
}

/// Returns true if this machine's clock has not reached a time yet.
pub(super) fn is_in_future(time_ms: i64) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u128::try_from(time_ms - TOLERANCE_MS).is_ok_and(|time| time > now.as_millis())
}

/// Ends each chain where a chain of its group starts that has got further in the log.
pub(super) fn end_overtaken<'a>(chains: impl Iterator<Item = &'a mut Chain>) {
    let mut chains: Vec<&mut Chain> = chains.collect();
    chains.sort_by_key(|chain| (chain.snapshot.group, chain.position, chain.snapshot.index));
    for group in chains.chunk_by_mut(|one, next| one.snapshot.group == next.snapshot.group) {
        let mut end_max = i64::MAX;
        for chain in group.iter_mut().rev() {
            let (start, end) = chain.times.clone().into_inner();
            chain.times = start..=end.min(end_max);
            end_max = end_max.min(start - 1);
        }
    }
}
