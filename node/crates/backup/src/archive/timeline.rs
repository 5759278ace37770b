//! Lists an archive's segments, and decides which of them have valid dates (docs/decisions/0127).

use super::{
    Archive, ArchiveError, LOG,
    segment::{self, CHECKPOINT_MS, Id},
    setback::Superseded,
};
use std::collections::BTreeSet;

/// The segments of an archive, as seen from one side of each setback of the cluster's time.
#[derive(Debug)]
pub(super) struct Timeline {
    pub(super) listed: BTreeSet<Id>,
    /// These segments have entries of the log, but their dates mean nothing here.
    superseded: Superseded,
}

impl Archive {
    /// Returns the current timeline. A listing can miss a segment that is stored meanwhile and yet include its successor, so the
    /// second of two listings counts, up to the end of the first.
    pub(super) async fn timeline(&self) -> Result<Timeline, ArchiveError> {
        let first = Timeline { listed: self.segments().await?, superseded: self.superseded().await? };
        let last = first.last();
        let mut listed = self.segments().await?;
        listed.retain(|id| Some(*id) <= last || !first.is_dated(*id));
        Ok(Timeline { listed, ..first })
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

    /// Returns the newest segment with a valid date.
    pub(super) fn last(&self) -> Option<Id> {
        self.listed.iter().copied().rfind(|id| self.is_dated(*id))
    }

    /// Returns the timeline on which the cluster last ran at a time. A clock that was behind and then jumped forward has
    /// skipped the dates that it superseded, so these keep their first meaning.
    pub(super) fn at(self, time: i64) -> Timeline {
        let around = |is_dated: bool| {
            let is_selected = |id: &&Id| self.is_dated(**id) == is_dated;
            let previous = self.listed.range(..=(time, u64::MAX)).rfind(is_selected)?;
            let next = self.listed.range((time, 0)..).find(is_selected)?;
            Some((next.0 - previous.0, *next))
        };
        match around(false) {
            Some((gap, next)) if around(true).is_none_or(|(current, _)| current > gap + CHECKPOINT_MS) => {
                self.before(self.written_by(next))
            }
            _ => self,
        }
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
        Timeline { listed: self.listed.clone(), superseded }
    }
}
