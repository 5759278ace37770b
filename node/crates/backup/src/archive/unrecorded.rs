//! Detects a setback of the cluster's time that has no record, because release 0.4.0 wrote the archive or the record was lost.
//!
//! Without a record, a reader cannot tell which dates are wrong. It can only reject a state that lacks entries with earlier dates.

use super::{
    SETBACKS,
    catalog::{Catalog, Chain, Mark},
    segment,
    setback::TOLERANCE_MS,
    spans::{Spans, merged, without},
    timeline::{PAUSE_MS, Timeline},
};
use crate::Fault;
use banyan_model::Timestamp;
use banyan_proto::v1::{SegmentHeader, ShippingCursor};
use std::collections::{BTreeMap, HashMap};

/// Returns true if a header continues a segment that has a later date, and that no record had superseded by then.
pub(super) fn shows_setback(header: &SegmentHeader, timeline: &Timeline) -> bool {
    let continued = header.runs.iter().filter_map(|run| run.previous).chain(header.previous);
    continued.map(segment::id).any(|id| timeline.written_by(id) > header.complete_ms + TOLERANCE_MS)
}

/// The date, the term and the index at which each node has last stated that a group's log ends.
///
/// A node that restarts from a cursor with a correct date continues no misdated segment, so [`shows_setback`] misses it. But one
/// node's log never gets shorter, not even after a quorum loss.
#[derive(Default)]
pub(super) struct LogEnds(HashMap<(u64, u64), (i64, (u64, u64))>);

impl LogEnds {
    /// Adds the end of a log. Returns true if the node has stated a longer one for an earlier date.
    pub(super) fn add(&mut self, node: u64, cursor: &ShippingCursor, complete_ms: i64) -> bool {
        let end = (cursor.term, cursor.index);
        let earlier = self.0.insert((node, cursor.group), (complete_ms, end));
        earlier.is_some_and(|(earlier_ms, earlier_end)| {
            earlier_ms + TOLERANCE_MS < complete_ms && earlier_end > end
        })
    }
}

impl Catalog {
    /// Returns the chains from which the state at a time may be taken. A shard that was split or merged after a setback still
    /// claims the later dates, and is omitted.
    pub(super) fn chains_at(&self, time: i64) -> Vec<&Chain> {
        let valid: Vec<_> = self.chains.values().filter(|chain| chain.times.contains(&time)).collect();
        if !self.may_have_unrecorded_setback {
            return valid;
        }
        valid.iter().copied().filter(|old| !valid.iter().any(|new| replaces(new, old))).collect()
    }

    /// If a setback has left logs longer at earlier dates than at `time`, returns the last date that they all reach. All groups
    /// count, because the `selected` shards may have been merged into others.
    pub(super) fn overtaken(&self, time: i64, selected: &[&Chain]) -> Option<i64> {
        // A history that was abandoned after a quorum loss can also be the longer one, and rarely even has a later term.
        if !self.may_have_unrecorded_setback {
            return None;
        }
        let valid = self.chains_at(time).into_iter().chain(selected.iter().copied());
        let all: BTreeMap<_, _> = valid.map(|chain| (chain.snapshot.group, chain.mark_at(time))).collect();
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

    /// Returns the times that are [overtaken](Catalog::overtaken). Where the dates of both histories alternate, a period
    /// includes the short times in between.
    pub(super) fn overtaken_periods(&self) -> Spans {
        if !self.may_have_unrecorded_setback {
            return Spans::new();
        }
        let chains: Vec<&Chain> = self.chains.values().collect();
        let mut periods = Spans::new();
        for group in chains.chunk_by(|one, other| one.snapshot.group == other.snapshot.group) {
            let growth = LogGrowth::new(group);
            for (position, chain) in group.iter().enumerate() {
                let replacements = chains.iter().filter(|new| replaces(new, chain));
                let preferred = group[position + 1..].iter().chain(replacements);
                let unused = preferred.map(|other| other.times.clone()).collect();
                periods.extend(without(growth.ahead_of(chain), unused));
            }
        }
        let widened = periods.into_iter().map(|period| *period.start()..=period.end() + PAUSE_MS);
        merged(widened.collect()).iter().map(|period| *period.start()..=period.end() - PAUSE_MS).collect()
    }
}

/// For each term of a group, the marks whose index exceeds those of all earlier dates.
struct LogGrowth(BTreeMap<u64, Vec<Mark>>);

impl LogGrowth {
    fn new(group: &[&Chain]) -> LogGrowth {
        let mut terms: BTreeMap<u64, Vec<Mark>> = BTreeMap::new();
        for mark in group.iter().flat_map(|chain| &chain.marks) {
            terms.entry(mark.term).or_default().push(*mark);
        }
        for marks in terms.values_mut() {
            marks.sort_by_key(|mark| mark.complete_ms);
            marks.dedup_by(|later, earlier| later.index <= earlier.index);
        }
        LogGrowth(terms)
    }

    /// Returns the times at which the group's log was already longer than a chain states.
    fn ahead_of(&self, chain: &Chain) -> Spans {
        let (mut start, end) = chain.times.clone().into_inner();
        let mut periods = Spans::new();
        for mark in &chain.marks {
            let longer = self
                .0
                .range(mark.term..)
                .filter_map(|(_, marks)| marks.get(marks.partition_point(|other| other.index <= mark.index)));
            let since = longer.map(|other| other.complete_ms).min();
            periods.extend(since.map(|since| since.max(start)..=mark.complete_ms.min(end)));
            start = start.max(mark.complete_ms + 1);
        }
        merged(periods)
    }
}

/// Returns true if a chain starts later than another one, and has some of its slots after a split or merge.
fn replaces(new: &Chain, old: &Chain) -> bool {
    let Some((one, other)) = new.snapshot.slots.zip(old.snapshot.slots) else { return false };
    let overlap = one.first_slot <= other.last_slot && other.first_slot <= one.last_slot;
    overlap && one != other && new.times.start() > old.times.start()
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
