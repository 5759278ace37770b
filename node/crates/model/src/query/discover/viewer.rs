//! How a search leaves out what its client may not see.

use super::Step;
use crate::{
    Path, TreeView,
    access::GoverningRight,
    index::Term,
    key::{Key, Range},
    path::Slot,
    query::{Position, reader_range::RangeKind},
};

/// Knows what the client of a search may not see.
pub trait Viewer<E> {
    /// Returns true if the client may not see the resources that a right governs.
    ///
    /// # Errors
    /// The state cannot be read.
    fn is_hidden(&mut self, governing: &GoverningRight) -> Result<bool, E>;

    /// Returns a range after `from`, or after the start of the shard, in which the client may see nothing of this kind.
    ///
    /// # Errors
    /// The state cannot be read.
    fn hidden_range(&mut self, _kind: RangeKind, _from: Option<&Position>) -> Result<Option<HiddenRange>, E> {
        Ok(None)
    }

    /// Notes that the search has read a resource to check its permission.
    fn count_examined(&mut self) {}
}

impl<E, F: FnMut(&GoverningRight) -> Result<bool, E>> Viewer<E> for F {
    fn is_hidden(&mut self, governing: &GoverningRight) -> Result<bool, E> {
        self(governing)
    }
}

/// Resources that a search can skip.
pub struct HiddenRange {
    /// The position after them; `None` if they include the highest slot.
    pub end: Option<Position>,
    /// The number of resources that were read to find the range.
    pub visits: usize,
}

/// Where a scan of the index continues.
pub(super) enum Skipped {
    /// After this key, or at the start.
    To(Option<Vec<u8>>),
    /// After this path, but in the next step.
    Paused(Path),
    /// Nowhere.
    All,
}

impl<V: TreeView> Step<'_, V> {
    /// Skips the hidden entries of a term from a position on, at the cost of about `visits` entries at most.
    pub(super) fn skip_hidden(
        &mut self,
        term: Term<'_>,
        mut from: Option<Position>,
        mut visits: usize,
    ) -> Result<(Skipped, usize), V::Error> {
        let prefix = &self.search.prefix;
        let kind = if let Term::Type(of) = term { RangeKind::of(of) } else { None };
        // Within a subtree, a range is worth reading only once the search has filled a step there.
        let is_searched = |from: &Option<Position>| {
            let after = from.as_ref().and_then(|from| from.after.as_ref());
            prefix.holds_subtrees() || after.is_some_and(|after| after.is_below_or_at(prefix))
        };
        while let Some(kind) = kind.filter(|_| is_searched(&from))
            && let Some(range) = self.viewer.hidden_range(kind, from.as_ref())?
        {
            visits = visits.saturating_sub(range.visits.max(1));
            match range.end {
                None => return Ok((Skipped::All, visits)),
                Some(Position { after: Some(path), .. }) if visits == 0 => {
                    return Ok((Skipped::Paused(path), 0));
                }
                end => from = end,
            }
        }
        let key = |from: Position| match from.after {
            Some(after) => Key::index(term, &after).bytes,
            None => {
                Range::index(term, &Path::scl_base(), None).within_slots(term, from.slot, Slot(u64::MAX)).from
            }
        };
        Ok((Skipped::To(from.map(key)), visits))
    }
}

#[cfg(test)]
mod tests;
