//! The number of a group.

use std::fmt;

/// The number of a Raft group. The log, the state and the links know a group by it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u64);

impl From<u64> for GroupId {
    fn from(id: u64) -> GroupId {
        GroupId(id)
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
