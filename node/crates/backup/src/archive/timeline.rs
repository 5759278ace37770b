//! Lists an archive's segments, and decides which of them have valid dates (docs/decisions/0127).

use super::{
    Archive, ArchiveError, BEFORE_SETBACK, LOG,
    segment::{self, CHECKPOINT_MS, Id},
    setback::{Setbacks, Superseded},
    spans::{Spans, merged},
};
use banyan_model::Timestamp;
use std::collections::BTreeSet;

/// The delay of a segment from which the cluster is not assumed to have been running.
pub(super) const PAUSE_MS: i64 = 120_000;

/// The segments of an archive, as seen from one side of each setback of the cluster's time.
#[derive(Debug)]
pub(super) struct Timeline {
    pub(super) listed: BTreeSet<Id>,
    pub(super) setbacks: Setbacks,
    /// These segments have entries of the log, but their dates mean nothing here.
    superseded: Superseded,
}

impl Archive {
    /// Returns the selected timeline. A listing can miss a segment that is stored meanwhile and yet include its successor, so the
    /// second of two listings counts, up to the end of the first. The records are read last, because they precede their segments.
    pub(super) async fn timeline(&self) -> Result<Timeline, ArchiveError> {
        let first = self.segments().await?;
        let mut listed = self.segments().await?;
        let setbacks = self.setbacks().await?;
        let first = Timeline { listed: first, superseded: setbacks.superseded(), setbacks };
        let last = first.last();
        listed.retain(|id| Some(*id) <= last || !first.is_dated(*id));
        let current = Timeline { listed, ..first };
        let Some(setback_ms) = self.setback_ms else { return Ok(current) };
        if current.superseded.values().any(|time| *time == setback_ms) {
            return Ok(current.before(setback_ms));
        }
        let why =
            format!("{} has no setback at {setback_ms}; omit the last part of the location", self.place);
        Err(ArchiveError::Rejected(why))
    }

    /// Rejects a time that may mean a state on either side of a setback. Only the operator knows which clock was right.
    pub(super) fn reject_ambiguous(&self, timeline: &Timeline, time: i64) -> Result<(), ArchiveError> {
        let Some(setback_ms) = timeline.setback_after(time) else { return Ok(()) };
        let previous = timeline.listed.range(..(time, 0)).rfind(|id| timeline.is_dated(**id));
        Err(ArchiveError::Rejected(format!(
            "{} is ambiguous: the archive has this time only from before the cluster's time was set back to {}. To include \
             the writes since then, name a time up to {}. To omit them, use the location {}",
            Timestamp(time),
            Timestamp(setback_ms),
            Timestamp(previous.map_or(setback_ms, |id| id.0)),
            self.place.name(&format!("{BEFORE_SETBACK}{setback_ms}")),
        )))
    }

    async fn segments(&self) -> Result<BTreeSet<Id>, ArchiveError> {
        Ok(self.list(LOG).await?.iter().filter_map(|name| segment::parse_name(name)).collect())
    }
}

impl Timeline {
    /// Returns true if the times in a segment are valid.
    pub(super) fn is_dated(&self, id: Id) -> bool {
        !self.superseded.contains_key(&id)
    }

    /// Returns a time by which a segment was written.
    pub(super) fn written_by(&self, id: Id) -> i64 {
        self.superseded.get(&id).copied().unwrap_or(id.0)
    }

    /// Returns true if a setback that affects the state at a time would have a record.
    pub(super) fn is_checked_at(&self, time: i64) -> bool {
        let next = self.listed.range((time, 0)..).find(|id| self.is_dated(**id));
        next.is_some_and(|next| self.setbacks.are_recorded_at(*next))
    }

    /// Returns the newest segment with a valid date.
    pub(super) fn last(&self) -> Option<Id> {
        self.listed.iter().copied().rfind(|id| self.is_dated(*id))
    }

    /// Returns the length of the pause between the selected segments around a time, and the segment that ends it.
    fn pause_at(&self, time: i64, is_selected: impl Fn(Id) -> bool) -> Option<(i64, Id)> {
        let previous = self.listed.range(..=(time, u64::MAX)).rfind(|id| is_selected(**id))?;
        let next = self.listed.range((time, 0)..).find(|id| is_selected(**id))?;
        Some((next.0 - previous.0, *next))
    }

    /// Returns a setback before which the cluster ran at a time that it has skipped or not reached since.
    fn setback_after(&self, time: i64) -> Option<i64> {
        let (earlier, next) = self.pause_at(time, |id| self.written_by(id) < time.min(id.0))?;
        let current = self.pause_at(time, |id| self.is_dated(id));
        current.is_none_or(|(current, _)| current > earlier + PAUSE_MS).then(|| self.written_by(next))
    }

    /// Returns the [ambiguous](Archive::reject_ambiguous) times between the segments with valid dates.
    pub(super) fn ambiguous_periods(&self) -> Spans {
        let dated = || self.listed.iter().filter(|id| self.is_dated(**id)).map(|id| id.0);
        let mut periods = Spans::new();
        for (from, until) in dated().zip(dated().skip(1)).filter(|(from, until)| until - from > PAUSE_MS) {
            let earlier = self.superseded.iter().filter(|(id, setback_ms)| **setback_ms < until.min(id.0));
            let mut dates = earlier.map(|(id, _)| id.0).peekable();
            while let Some(date) = dates.next() {
                let next = dates.peek().copied().filter(|next| until - from > next - date + PAUSE_MS);
                let period = date.max(from + 1)..=next.unwrap_or(date).min(until - 1);
                periods.extend(Some(period).filter(|period| !period.is_empty()));
            }
        }
        merged(periods)
    }

    /// Returns the earlier timelines that have superseded segments in a period.
    pub(super) fn earlier(&self, since_ms: i64, until_ms: i64) -> impl Iterator<Item = Timeline> {
        let within = self.superseded.iter().filter(|(id, _)| (since_ms..=until_ms).contains(&id.0));
        let setbacks: BTreeSet<i64> = within.map(|(_, setback_ms)| *setback_ms).collect();
        setbacks.into_iter().map(|setback_ms| self.before(setback_ms))
    }

    /// Returns the timeline that a setback has ended. Several nodes may have recorded it at slightly different times.
    fn before(&self, setback_ms: i64) -> Timeline {
        let (own, mut superseded): (Superseded, Superseded) =
            self.superseded.iter().partition(|(_, time)| (**time - setback_ms).abs() <= CHECKPOINT_MS);
        let start = own.into_values().fold(setback_ms, i64::min);
        let later = self.listed.range((start, 0)..).filter(|id| self.is_dated(**id));
        superseded.extend(later.map(|id| (*id, id.0)));
        Timeline { listed: self.listed.clone(), setbacks: self.setbacks.clone(), superseded }
    }
}
