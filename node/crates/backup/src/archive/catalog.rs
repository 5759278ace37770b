//! What the headers of some segments state: which times of which group can be restored, and from which objects.

use super::{
    Archive, ArchiveError,
    segment::{self, CHECKPOINT_MS, Depth, Id, RunLocation},
    setback::TOLERANCE_MS,
    snapshot_name,
    timeline::Timeline,
    unrecorded::{LogEnds, shows_setback},
};
use crate::{Fault, Part, Slots};
use banyan_proto::v1::{SegmentHeader, Settings, ShippingCursor};
use futures_util::{StreamExt, stream};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    ops::RangeInclusive,
};

/// Number of concurrent reads of headers, and of whole segments.
pub(super) const HEADER_READS: usize = 32;
pub(super) const SEGMENT_READS: usize = 4;

/// A snapshot and the log that follows it.
pub(super) struct Chain {
    pub(super) snapshot: Part,
    /// The times that can be restored if no object is damaged.
    pub(super) times: RangeInclusive<i64>,
    /// In the order of their times.
    pub(super) marks: Vec<Mark>,
    /// No earlier segment has entries of the chain.
    pub(super) log_since_ms: i64,
}

impl Chain {
    /// Returns the first mark that includes one of the chain's times.
    pub(super) fn mark_at(&self, time: i64) -> Mark {
        self.marks[self.marks.partition_point(|mark| mark.complete_ms < time)]
    }

    /// Returns an index up to which these runs were in the archive at a time, whatever the dates of their segments.
    pub(super) fn archived_at(&self, time: i64, runs: &[Run]) -> u64 {
        let written = self.marks.iter().filter(|mark| mark.written_ms <= time);
        let last = written.max_by_key(|mark| mark.written_ms);
        last.filter(|mark| runs.iter().any(|run| run.location.segment == mark.tail))
            .map_or(0, |mark| mark.index)
    }
}

/// The log up to `index`, which ends in the segment `tail`, has every write that was acknowledged up to `complete_ms`.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub(super) complete_ms: i64,
    pub(super) index: u64,
    pub(super) term: u64,
    tail: Id,
    /// When a segment first stated this end of the log.
    written_ms: i64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) location: RunLocation,
    pub(super) after: u64,
    previous: Id,
}

#[derive(Default)]
pub(super) struct Catalog {
    pub(super) cluster: u64,
    pub(super) settings: Settings,
    /// By group, and by time and index of the snapshot.
    pub(super) chains: BTreeMap<(u64, i64, u64), Chain>,
    /// Segments that are damaged, or missing although the next segment of their node refers to them.
    pub(super) faults: BTreeMap<Id, Fault>,
    /// True if a header shows a setback of the time that no record covers, or is unreadable and could show one.
    pub(super) may_have_unrecorded_setback: bool,
    log_ends: LogEnds,
    runs: HashMap<(u64, Id), Run>,
    /// The cursors after each segment that another one may continue. After a setback, a node can have two such segments.
    writers: BTreeMap<Id, HashMap<u64, ShippingCursor>>,
    /// Omits marks and runs, so that the size does not depend on the length of the logs.
    is_outline: bool,
}

impl Catalog {
    /// Returns an empty catalog that can only report the times and the oldest objects of its chains.
    pub(super) fn outline() -> Catalog {
        Catalog { is_outline: true, ..Catalog::default() }
    }

    /// Reads the listed segments that were written in a period. Calls `progress` for each one.
    pub(super) async fn read(
        mut self,
        archive: &Archive,
        timeline: &Timeline,
        written: RangeInclusive<i64>,
        depth: Depth,
        mut progress: impl FnMut(),
    ) -> Result<Catalog, ArchiveError> {
        let listed = &timeline.listed;
        let ids: Vec<Id> =
            listed.range((*written.start(), 0)..=(*written.end(), u64::MAX)).copied().collect();
        let mut headers = stream::iter(ids)
            .map(|id| async move { (id, archive.read_header(id, depth).await) })
            .buffered(if depth == Depth::Whole { SEGMENT_READS } else { HEADER_READS });
        while let Some((id, header)) = headers.next().await {
            match header {
                Ok((mut header, offset)) => {
                    let mut written_ms = id.0;
                    if !timeline.is_dated(id) {
                        header.complete.clear();
                    } else if shows_setback(&header, timeline) {
                        self.may_have_unrecorded_setback = true;
                        // Until it restarts, release 0.4.0 continues with names in the future.
                        written_ms = header.complete_ms;
                    }
                    let missing = header.previous.map(segment::id).filter(|id| !listed.contains(id));
                    self.faults.extend(missing.map(|id| (id, segment::fault(id, "is missing"))));
                    self.add(id, written_ms, header, offset);
                }
                Err(ArchiveError::Damaged(faults)) => {
                    self.may_have_unrecorded_setback |= !timeline.setbacks.are_recorded_at(id);
                    self.faults.extend(faults.into_iter().map(|one| (id, one)));
                }
                Err(error) => return Err(error),
            }
            progress();
        }
        self.finish();
        Ok(self)
    }

    /// Adds a header. Those of one node must arrive in the order in which it has written them.
    pub(super) fn add(&mut self, id: Id, written_ms: i64, header: SegmentHeader, mut offset: u64) {
        self.cluster = header.cluster;
        self.settings = header.settings.unwrap_or_default();
        for run in header.runs.iter().filter(|_| !self.is_outline) {
            let location = RunLocation { segment: id, offset, bytes: run.bytes, crc32: run.crc32 };
            let previous = segment::id(run.previous.unwrap_or_default());
            self.runs.insert((run.group, id), Run { location, after: run.after, previous });
            offset += u64::from(run.bytes);
        }
        self.writers.retain(|last, _| id.0 - last.0 < CHECKPOINT_MS);
        let continued = header.previous.and_then(|previous| self.writers.remove(&segment::id(previous)));
        let continued = continued.filter(|_| header.checkpoint_ms != id.0).unwrap_or_default();
        let cursors = self.writers.entry(id).or_insert(continued);
        cursors.extend(header.cursors.into_iter().map(|cursor| (cursor.group, cursor)));
        for cursor in header.complete.iter().filter_map(|group| cursors.get(group)) {
            self.may_have_unrecorded_setback |= self.log_ends.add(id.1, cursor, header.complete_ms);
            let Some(snapshot) = &cursor.snapshot else { continue };
            let key = (cursor.group, snapshot.taken_ms, snapshot.index);
            let chain = self.chains.entry(key).or_insert_with(|| Chain {
                snapshot: Part {
                    group: cursor.group,
                    slots: cursor
                        .extent
                        .map(|of| Slots { first_slot: of.first_slot, last_slot: of.last_slot }),
                    term: snapshot.term,
                    index: snapshot.index,
                    file: snapshot_name(cursor.group, snapshot),
                    bytes: snapshot.bytes,
                    sha256: snapshot.sha256.clone(),
                },
                times: snapshot.taken_ms..=header.complete_ms,
                marks: Vec::new(),
                log_since_ms: i64::MAX,
            });
            chain.times = snapshot.taken_ms..=header.complete_ms.max(*chain.times.end());
            if cursor.log_since_ms != 0 {
                chain.log_since_ms = chain.log_since_ms.min(cursor.log_since_ms);
            }
            let tail = segment::id(cursor.tail.unwrap_or_default());
            match chain.marks.last_mut() {
                _ if self.is_outline => {}
                Some(mark) if mark.tail == tail && mark.complete_ms <= header.complete_ms + TOLERANCE_MS => {
                    mark.complete_ms = mark.complete_ms.max(header.complete_ms)
                }
                _ => chain.marks.push(Mark {
                    complete_ms: header.complete_ms,
                    index: cursor.index,
                    term: cursor.term,
                    tail,
                    written_ms,
                }),
            }
        }
    }

    /// Ends each chain where its successor starts, so that a time depends on one snapshot of the group, not on either of two.
    fn finish(&mut self) {
        let mut successor = None;
        for chain in self.chains.values_mut().rev() {
            chain.marks.sort_by_key(|mark| mark.complete_ms);
            let (mut start, end) = chain.times.clone().into_inner();
            // After a setback, release 0.4.0 keeps a snapshot that is dated in the future.
            if self.may_have_unrecorded_setback
                && let Some(first) =
                    chain.marks.first().filter(|mark| mark.complete_ms + TOLERANCE_MS < start)
            {
                start = first.complete_ms;
                chain.times = start..=end;
            }
            let identity = (chain.snapshot.group, chain.snapshot.slots);
            if let Some((next, next_start, next_end)) = successor.replace((identity, start, end))
                && next == identity
                && next_end >= end
            {
                chain.times = start..=end.min(next_start - 1);
            }
        }
    }

    /// Returns the runs from a chain's snapshot up to a mark, newest first, as far as they are not in `known` segments.
    pub(super) fn runs(&self, chain: &Chain, mark: Mark, known: &HashSet<Id>) -> Result<Vec<Run>, Fault> {
        let mut runs = Vec::new();
        let Mark { mut index, mut tail, .. } = mark;
        while index > chain.snapshot.index && !known.contains(&tail) {
            let Some(run) = self.runs.get(&(chain.snapshot.group, tail)).filter(|run| run.after < index)
            else {
                return Err(self
                    .faults
                    .get(&tail)
                    .cloned()
                    .unwrap_or_else(|| segment::fault(tail, "is missing")));
            };
            index = run.after;
            tail = run.previous;
            runs.push(*run);
        }
        Ok(runs)
    }

    /// Returns the last time up to which a chain's log is intact, and the fault that ends it early.
    pub(super) fn intact_until(&self, chain: &Chain) -> (i64, Option<Fault>) {
        let mut known = HashSet::new();
        let mut until = i64::MIN;
        for mark in &chain.marks {
            match self.runs(chain, *mark, &known) {
                Ok(runs) => known.extend(runs.iter().map(|run| run.location.segment)),
                Err(fault) => return (until, Some(fault)),
            }
            until = mark.complete_ms.min(*chain.times.end());
        }
        (until, None)
    }
}
