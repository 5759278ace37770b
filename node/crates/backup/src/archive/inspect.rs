//! Verifies an archive: reads every object, and computes the times that can be restored.

use super::{
    Archive, ArchiveError, SNAPSHOTS,
    catalog::Catalog,
    segment::Depth,
    spans::{spans, without},
    unrecorded,
};
use crate::{Fault, Part, verify};
use banyan_model::Timestamp;
use std::{collections::BTreeMap, ops::RangeInclusive};

/// The result of verifying an archive.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Inspection {
    /// The times that can be restored despite the faults, in ascending order.
    pub spans: Vec<RangeInclusive<Timestamp>>,
    /// The objects that are missing or damaged.
    pub faults: Vec<Fault>,
}

impl Archive {
    /// Reads the whole archive. Calls `progress` with the number of objects that remain.
    ///
    /// # Errors
    /// The store has failed, or the archive is from a newer release.
    pub async fn verify(&self, progress: impl FnMut(usize)) -> Result<Inspection, ArchiveError> {
        self.inspect(None, Depth::Whole, progress).await
    }

    pub(super) async fn inspect(
        &self,
        slot: Option<u64>,
        depth: Depth,
        mut progress: impl FnMut(usize),
    ) -> Result<Inspection, ArchiveError> {
        let timeline = self.timeline().await?;
        let mut remaining = timeline.listed.len() + self.list(SNAPSHOTS).await?.len();
        let mut advance = || {
            remaining = remaining.saturating_sub(1);
            progress(remaining);
        };
        let mut catalog = Catalog::default().read(self, &timeline, 0..=i64::MAX, depth, &mut advance).await?;
        // Each fault with the last time that it affects.
        let mut faults: Vec<_> =
            catalog.faults.iter().map(|(id, fault)| (timeline.written_by(*id), fault.clone())).collect();
        let mut rejected = catalog.overtaken_periods();
        if let Some(end) = rejected.last().map(|period| *period.end()) {
            faults.extend(catalog.overtaken(end, &[]).map(|last_ms| (end, unrecorded::fault(end, last_ms))));
        }
        rejected.extend(timeline.ambiguous_periods());
        let mut chains = std::mem::take(&mut catalog.chains);
        for chain in chains.values_mut() {
            let (mut until, fault) = catalog.intact_until(chain);
            faults.extend(fault.map(|fault| (*chain.times.end(), fault)));
            if depth == Depth::Whole
                && let Some(fault) = self.check_snapshot(&chain.snapshot).await
            {
                faults.push((*chain.times.end(), fault));
                until = i64::MIN;
            }
            chain.times = *chain.times.start()..=until;
            advance();
        }
        // Read last, because a node may have pruned the archive meanwhile.
        let horizon = self.horizon().await?;
        let relevant = faults.into_iter().filter(|(until, _)| *until >= horizon);
        let faults: BTreeMap<_, _> = relevant.map(|(_, fault)| (fault.file.clone(), fault)).collect();
        let spans = without(spans(chains.values(), slot, horizon), rejected).into_iter();
        Ok(Inspection {
            spans: spans.map(|span| Timestamp(*span.start())..=Timestamp(*span.end())).collect(),
            faults: faults.into_values().collect(),
        })
    }

    pub(super) async fn check_snapshot(&self, part: &Part) -> Option<Fault> {
        let why = verify::check(&self.place.child(SNAPSHOTS), part, |_| Ok(())).await?;
        Some(Fault { file: format!("{SNAPSHOTS}/{}", part.file), why })
    }

    /// Returns the error for a time that cannot be restored, with the nearest times that can.
    pub(super) async fn unrestorable(
        &self,
        slot: Option<u64>,
        time: Option<i64>,
        faults: Vec<Fault>,
    ) -> ArchiveError {
        let depth = if faults.is_empty() { Depth::Header } else { Depth::Whole };
        let inspection = match self.inspect(slot, depth, |_| {}).await {
            Ok(inspection) => inspection,
            Err(error) => return error,
        };
        let time = time.map(Timestamp);
        let mut parts = vec![match time {
            Some(time) => format!("{} cannot be restored to {time}", self.place),
            None => format!("{} cannot be restored to its end", self.place),
        }];
        parts.extend(
            (if faults.is_empty() { inspection.faults } else { faults }).iter().map(Fault::to_string),
        );
        let count = inspection.spans.partition_point(|span| time.is_none_or(|time| *span.start() <= time));
        let (earlier, later) = inspection.spans.split_at(count);
        parts.extend(
            earlier
                .last()
                .map(|span| format!("the latest earlier time that can be restored is {}", span.end())),
        );
        parts.extend(
            later.first().map(|span| format!("the next time that can be restored is {}", span.start())),
        );
        if inspection.spans.is_empty() {
            parts.push("no time can be restored, so use another backup".to_owned());
        }
        ArchiveError::Rejected(parts.join("; "))
    }
}
