//! The Raft group whose leader receives a request.

use crate::map::Map;
use banyan_model::{
    path::Slot,
    placement::{Extent, Shard},
};

/// The destination of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RequestTarget {
    /// The leader of the shard that owns this slot.
    Slot(Slot),
    /// The leader of this shard, provided that it still has these slots.
    Shard(Extent),
    /// The leader of the key group.
    Keys,
}

impl RequestTarget {
    /// Returns the last slot for a query to a whole shard, and 0 for other requests.
    pub(crate) fn last_slot(self) -> u64 {
        match self {
            RequestTarget::Shard(extent) => extent.last.0,
            RequestTarget::Slot(_) | RequestTarget::Keys => 0,
        }
    }

    pub(crate) fn shard(self, map: &Map) -> Option<&Shard> {
        match self {
            RequestTarget::Slot(slot) => map.shards.shard_of(slot),
            RequestTarget::Shard(extent) => {
                map.shards.shard_of(extent.last).filter(|shard| shard.extent() == extent)
            }
            RequestTarget::Keys => map.keys.as_ref(),
        }
    }
}
