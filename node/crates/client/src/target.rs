//! The Raft group whose leader receives a request.

use crate::map::Map;
use banyan_model::{
    path::Slot,
    placement::{Extent, Shard},
};

/// The destination of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum QuestionTarget {
    /// The leader of the shard that owns this slot.
    Slot(Slot),
    /// The leader of this shard, provided that it still has these slots.
    Shard(Extent),
    /// The leader of the key group.
    Keys,
}

impl QuestionTarget {
    /// Returns the last slot for a query to a whole shard, and 0 for other requests.
    pub(crate) fn last_slot(self) -> u64 {
        match self {
            QuestionTarget::Shard(extent) => extent.last.0,
            QuestionTarget::Slot(_) | QuestionTarget::Keys => 0,
        }
    }

    pub(crate) fn shard(self, map: &Map) -> Option<&Shard> {
        match self {
            QuestionTarget::Slot(slot) => map.shards.shard_of(slot),
            QuestionTarget::Shard(extent) => {
                map.shards.shard_of(extent.last).filter(|shard| shard.extent() == extent)
            }
            QuestionTarget::Keys => map.keys.as_ref(),
        }
    }
}
