//! Reads an archive back while the cluster writes to it, and finds the latest time that can be restored (docs/decisions/0133).
//!
//! The monitor watches only the objects that this time needs. It reads each of them once, and afterward compares their listing
//! with what it has read. It keeps no index of the runs, so a lost segment counts against every chain whose log is older.
//!
//! Invariant: a reported time needs no object that is known to be missing or damaged.

mod segments;
mod snapshots;

use super::{
    Archive, ArchiveError,
    catalog::Chain,
    spans::{cover, spans},
};
use crate::{Fault, Part};
use segments::Segments;
use snapshots::Snapshots;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::RangeInclusive,
    time::Duration,
};

/// Number of earlier results to which a check can fall back.
const EARLIER_MAX: usize = 64;

/// The state of the checks of one archive.
pub struct Monitor {
    archive: Archive,
    segments: Segments,
    snapshots: Snapshots,
    /// The last times that were restorable, the oldest first, and the snapshots that they all start from.
    earlier: VecDeque<Point>,
    base: Vec<Part>,
}

/// The result of a check.
#[derive(Debug, Default)]
pub struct Findings {
    /// The latest time that is known to be restorable.
    pub until_ms: Option<i64>,
    /// The missing and damaged objects that the newest times need.
    pub faults: Vec<Fault>,
    /// The time of the newest segment among them.
    pub fault_ms: Option<i64>,
    /// The groups that need a new snapshot, each with the time of its current one.
    pub broken: BTreeMap<u64, i64>,
    /// The latest time that the archive has of each group.
    pub shipped_ms: BTreeMap<u64, i64>,
}

/// A time that the headers cover, and the dates of the segments that a restore to it may need.
struct Point {
    until_ms: i64,
    segments: RangeInclusive<i64>,
}

/// The chains that are watched.
#[derive(Default)]
struct Selection {
    /// The latest time that all groups have, and its snapshots.
    point: Option<(Point, Vec<Part>)>,
    /// The newest chain of each current group: its snapshot, its times, and the start of its log.
    newest: Vec<(Part, RangeInclusive<i64>, i64)>,
    /// The date of the oldest segment that any of them needs.
    since_ms: i64,
}

impl Monitor {
    /// Creates a monitor, without accessing the archive. Of objects that are much older than `now_ms`, it checks only the
    /// headers and sizes, because the previous monitor has read them.
    pub fn new(archive: Archive, now_ms: i64) -> Monitor {
        let segments = Segments::new(now_ms);
        let snapshots = Snapshots::new(segments.start_ms());
        Monitor { archive, segments, snapshots, earlier: VecDeque::new(), base: Vec::new() }
    }

    /// Reads what is new. `groups` are those that the cluster has now. After `reading_time`, further new snapshots are left to
    /// the next check. The future may be dropped at any time.
    ///
    /// # Errors
    /// The store has failed, or the archive is from a newer release.
    pub async fn check(
        &mut self,
        groups: &BTreeSet<u64>,
        now_ms: i64,
        reading_time: Duration,
    ) -> Result<Findings, ArchiveError> {
        let superseded = self.archive.setbacks().await?.superseded();
        if !self.segments.has_setbacks(&superseded) {
            *self = Monitor::new(self.archive.clone(), now_ms);
            self.segments.set_setbacks(superseded);
        }
        self.segments.read_new(&self.archive).await?;
        let selection = self.select(groups);
        self.segments.read_back_to(&self.archive, selection.since_ms).await?;
        let parts = selection.point.iter().flat_map(|(_, parts)| parts);
        let needed: Vec<&Part> = parts.chain(selection.newest.iter().map(|(part, ..)| part)).collect();
        let watched = needed.iter().copied().chain(&self.base).collect();
        let damaged = self.snapshots.check(&self.archive, watched, reading_time).await?;
        // Read last, because a node may have pruned the archive meanwhile.
        let horizon = self.archive.horizon().await?;

        let mut findings = self.findings(&selection, &needed, &damaged);
        let is_intact = |point: &Point, parts: &[Part]| {
            point.until_ms >= horizon
                && self.segments.faults().all(|(time, _)| !point.segments.contains(&time))
                && parts.iter().all(|part| !damaged.contains_key(&part.file))
        };
        match selection.point.filter(|(point, parts)| is_intact(point, parts)) {
            Some((point, parts)) => {
                findings.until_ms = Some(point.until_ms);
                self.remember(point, parts);
            }
            None => {
                let earlier = self.earlier.iter().rfind(|point| is_intact(point, &self.base));
                findings.until_ms = earlier.map(|point| point.until_ms);
            }
        }
        let oldest = self.earlier.iter().map(|point| *point.segments.start());
        self.segments.forget_before(oldest.fold(selection.since_ms, i64::min));
        Ok(findings)
    }

    /// Selects the chains to watch, and forgets the others.
    fn select(&mut self, groups: &BTreeSet<u64>) -> Selection {
        let chains = &self.segments.catalog.chains;
        let key = |chain: &Chain| (chain.snapshot.group, *chain.times.start(), chain.snapshot.index);
        let mut selection = Selection { since_ms: self.segments.recent_ms(), ..Selection::default() };
        let mut kept = BTreeSet::new();
        for group in groups {
            let own = chains.range((*group, i64::MIN, 0)..=(*group, i64::MAX, u64::MAX));
            let Some((_, chain)) = own.max_by_key(|(_, chain)| *chain.times.end()) else { continue };
            selection.newest.push((chain.snapshot.clone(), chain.times.clone(), chain.log_since_ms));
            selection.since_ms = selection.since_ms.min(chain.log_since_ms);
            kept.insert(key(chain));
        }
        if let Some(until_ms) = spans(chains.values(), None, 0).last().map(|span| *span.end())
            && let Some(covering) = cover(
                &chains.values().filter(|chain| chain.times.contains(&until_ms)).collect::<Vec<_>>(),
                None,
            )
        {
            let needed = self.segments.needed_at(until_ms);
            let since_ms = covering.iter().map(|chain| chain.log_since_ms).fold(*needed.start(), i64::min);
            let parts = covering.iter().map(|chain| chain.snapshot.clone()).collect();
            selection.point = Some((Point { until_ms, segments: since_ms..=*needed.end() }, parts));
            selection.since_ms = selection.since_ms.min(since_ms);
            kept.extend(covering.into_iter().map(key));
        }
        self.segments.catalog.chains.retain(|key, _| kept.contains(key));
        selection
    }

    fn findings(
        &self,
        selection: &Selection,
        needed: &[&Part],
        damaged: &BTreeMap<String, Fault>,
    ) -> Findings {
        let point_since_ms =
            selection.point.as_ref().map_or(selection.since_ms, |(point, _)| *point.segments.start());
        let since_ms = selection.newest.iter().map(|(.., since_ms)| *since_ms).fold(point_since_ms, i64::min);
        let lost = || self.segments.faults().filter(|(time, _)| *time >= since_ms);
        let mut findings = Findings { fault_ms: lost().map(|(time, _)| time).max(), ..Findings::default() };
        let files: BTreeSet<&String> = needed.iter().map(|part| &part.file).collect();
        let snapshots = files.into_iter().filter_map(|file| damaged.get(file));
        findings.faults = lost().map(|(_, fault)| fault).chain(snapshots).cloned().collect();
        for (part, times, log_since_ms) in &selection.newest {
            findings.shipped_ms.insert(part.group, *times.end());
            if damaged.contains_key(&part.file) || findings.fault_ms >= Some(*log_since_ms) {
                findings.broken.insert(part.group, *times.start());
            }
        }
        findings
    }

    fn remember(&mut self, point: Point, parts: Vec<Part>) {
        if self.base != parts {
            self.base = parts;
            self.earlier.clear();
        }
        if self.earlier.len() == EARLIER_MAX {
            self.earlier.pop_front();
        }
        self.earlier.push_back(point);
    }
}
