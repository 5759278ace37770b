//! The order in which a discovery with pages and a query of many containers visit the tree: by slot, by path, and then by the
//! sequence numbers of a container's instances.

use crate::{Path, path::Slot};

/// The position at which a search continues.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Position {
    /// All lower slots are done.
    pub slot: Slot,
    /// The last resource of this slot that is done.
    pub after: Option<Path>,
    /// The next instance of that resource; 0 if its instances are done too.
    pub sequence: u64,
}

impl Position {
    /// Returns the position before the first resource of a slot.
    pub fn start(slot: Slot) -> Position {
        Position { slot, after: None, sequence: 0 }
    }

    /// Returns the position after a resource and before its instance `sequence`, or after all its instances if that is 0.
    pub fn after(resource: Path, sequence: u64) -> Position {
        Position { slot: resource.slot(), after: Some(resource), sequence }
    }

    /// Returns the text that a client gets for the position after a match.
    pub fn cursor(&self) -> Option<String> {
        self.after.as_ref().map(|after| format!("{}{after}", self.sequence))
    }

    /// Reverses [`Position::cursor`].
    pub fn parse(cursor: &str) -> Option<Position> {
        let (sequence, path) = cursor.split_once('/').unwrap_or((cursor, ""));
        Some(Position::after(Path::parse(path)?, sequence.parse().ok()?))
    }
}
