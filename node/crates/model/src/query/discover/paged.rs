//! Discovery in an order that a client can resume.
//!
//! A [`Position`] in that order stays valid when shards are split or merged, so no resource is found twice or skipped.

use super::{Candidate, Search, Stage, Step, Viewer, viewer::Skipped};
use crate::{
    Path, Scl, TreeView,
    access::GoverningRight,
    index::Term,
    key::Range,
    path::Slot,
    query::{Position, fleet::indexed},
    tree::Tree,
};

/// Maximum number of index entries, and of instances, that one step examines.
const VISITS_MAX: usize = 256;

/// The result of one step.
#[derive(Default)]
#[non_exhaustive]
pub struct PagedStep {
    /// The matches in order, each with the position after it.
    pub matches: Vec<(Candidate, Position)>,
    /// The position of the next step; `None` if the slots are done.
    pub next: Option<Position>,
}

struct Walk<'a, V: TreeView> {
    step: Step<'a, V>,
    matches: Vec<(Candidate, Position)>,
}

/// Examines some resources from a position on and up to the slot `last`. `is_hidden` is as for
/// [`discover_visible`](super::discover_visible).
///
/// # Errors
/// This replica cannot read its own state.
pub fn discover_paged<V: TreeView>(
    view: &V,
    scl: &Scl,
    search: &Search,
    (from, last): (&Position, Slot),
    mut is_hidden: &mut dyn FnMut(&GoverningRight) -> Result<bool, V::Error>,
) -> Result<PagedStep, V::Error> {
    discover_paged_as(view, scl, search, (from, last), &mut is_hidden)
}

/// Like [`discover_paged`], but also skips the ranges that are hidden from the viewer.
///
/// # Errors
/// This replica cannot read its own state.
pub fn discover_paged_as<V: TreeView>(
    view: &V,
    scl: &Scl,
    search: &Search,
    (from, last): (&Position, Slot),
    viewer: &mut dyn Viewer<V::Error>,
) -> Result<PagedStep, V::Error> {
    let step = Step::new(Tree::new(view, scl), search, viewer, VISITS_MAX);
    let mut walk = Walk { step, matches: Vec::new() };
    let next = walk.advance(&search.stages(), from, last)?;
    Ok(PagedStep { matches: walk.matches, next })
}

impl<V: TreeView> Walk<'_, V> {
    fn advance(
        &mut self,
        stages: &[Stage<'_>],
        from: &Position,
        last: Slot,
    ) -> Result<Option<Position>, V::Error> {
        let reads_containers = stages.iter().any(|stage| !matches!(stage, Stage::Index(_)));
        if let Some(container) = from.after.as_ref().filter(|_| from.sequence > 0 && reads_containers)
            && let Some(next) = self.instances(container, from.sequence)?
        {
            return Ok(Some(next));
        }
        let mut entries = Vec::new();
        let mut ends = Vec::new();
        for stage in stages {
            let (paths, paused_at) = self.entries(stage, from, last)?;
            entries.extend(paths.into_iter().map(|path| (path, stage)));
            ends.extend(paused_at.filter(|path| path.slot() <= last));
        }
        // The sort is stable, so a container comes before its instances.
        entries.sort_by(|(one, _), (other, _)| rank(one).cmp(&rank(other)));
        // A stage may have unread entries after each of these.
        ends.extend(entries.get(VISITS_MAX - 1).map(|(path, _)| path.clone()));
        let end = ends.into_iter().min_by(|one, other| rank(one).cmp(&rank(other)));
        entries.retain(|(path, _)| end.as_ref().is_none_or(|end| rank(path) <= rank(end)));
        for (path, stage) in entries {
            match stage {
                Stage::Index(Term::InstanceSearchString(_)) => self.step.check_instance(&path)?,
                Stage::Index(_) => self.step.check_resource(&path)?,
                Stage::Instances(_) | Stage::InstancesOf(_) => {
                    if let Some(next) = self.instances(&path, 1)? {
                        return Ok(Some(next));
                    }
                }
            }
            self.step.sequences.clear();
            self.matches.extend(self.step.candidates.pop().map(|found| (found, Position::after(path, 1))));
        }
        Ok(end.map(|end| Position::after(end, 0)))
    }

    /// Returns the first paths of a stage after a position, or else the path up to which all are hidden.
    fn entries(
        &mut self,
        stage: &Stage<'_>,
        from: &Position,
        last: Slot,
    ) -> Result<(Vec<Path>, Option<Path>), V::Error> {
        let term = match stage {
            Stage::Index(term) => *term,
            Stage::InstancesOf(of) => Term::Type(*of),
            Stage::Instances(container) => {
                let is_ahead = (from.slot..=last).contains(&container.slot())
                    && from.after.as_ref().is_none_or(|after| rank(after) < rank(container));
                return Ok((is_ahead.then(|| container.clone()).into_iter().collect(), None));
            }
        };
        let after = match self.step.skip_hidden(term, Some(from.clone()), VISITS_MAX)?.0 {
            Skipped::To(after) => after,
            Skipped::Paused(path) => return Ok((Vec::new(), Some(path))),
            Skipped::All => return Ok((Vec::new(), None)),
        };
        let range = Range::index(term, &self.step.search.prefix, after.as_deref());
        Ok((indexed(self.step.tree.view, &range.within_slots(term, from.slot, last), VISITS_MAX)?, None))
    }

    /// Examines a container's instances from a sequence number on. Returns the position of the rest.
    fn instances(&mut self, container: &Path, sequence: u64) -> Result<Option<Position>, V::Error> {
        let position = |sequence| Position::after(container.clone(), sequence);
        let next = self.step.instances(container, sequence)?;
        let positions = self.step.sequences.drain(..).map(|sequence| position(sequence + 1));
        self.matches.extend(self.step.candidates.drain(..).zip(positions));
        Ok(next.map(position))
    }
}

fn rank(path: &Path) -> (Slot, &[String]) {
    (path.slot(), path.segments())
}
