//! Finds who may have access to consecutive resources, so that a search can skip them together (docs/decisions/0142).

use super::{
    Position,
    fleet::{Scope, next_paths},
};
use crate::{
    Path, ResourceType, TreeView, access::readers::Readers, admit, index::Term, path::Slot, tombstone,
    tree::Tree,
};

/// The resources that a range consists of. A large fleet has many of both kinds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RangeKind {
    /// Applications.
    Applications,
    /// Containers of both types, and the tombstones of deleted ones.
    Containers,
}

impl RangeKind {
    pub(super) fn of(resource_type: ResourceType) -> Option<RangeKind> {
        match resource_type {
            ResourceType::Application => Some(RangeKind::Applications),
            ResourceType::Container | ResourceType::LocationContainer => Some(RangeKind::Containers),
            _ => None,
        }
    }

    /// Returns some paths after `from` and up to the slot `last`. Also returns the position of the rest, if there may be any.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn step<V: TreeView>(
        self,
        view: &V,
        from: &Position,
        last: Slot,
    ) -> Result<(Vec<Path>, Option<Position>), V::Error> {
        let terms: &[Term<'_>] = match self {
            RangeKind::Applications => &[Term::Type(ResourceType::Application)],
            RangeKind::Containers => &[
                Term::Type(ResourceType::Container),
                Term::Type(ResourceType::LocationContainer),
                tombstone::TERM,
            ],
        };
        next_paths(view, terms.iter().copied(), &Path::scl_base(), from, last)
    }

    /// Returns the possible readers of paths from [`RangeKind::step`].
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn readers<V: TreeView>(self, tree: &Tree<'_, V>, paths: &[Path]) -> Result<Readers, V::Error> {
        let everything = Scope::new(vec![Path::scl_base()], None, Vec::new());
        let mut readers = Readers::default();
        for path in paths {
            if tree.resource(path)?.is_some() {
                readers.add(tree.scl, admit::governing(tree, path)?);
            }
            if self == RangeKind::Containers
                && let Some((_, governing)) = everything.tombstone(tree, path)?
            {
                readers.add(tree.scl, governing);
            }
        }
        Ok(readers)
    }
}
