//! The cluster metadata, and the map derived from it.

use banyan_client::Map;
use banyan_model::{
    Scl,
    placement::{NodeId, Shard},
};
use banyan_proto::{convert::ConversionError, v1};

/// The cluster metadata at one epoch.
#[derive(Debug, Clone, PartialEq)]
pub struct View {
    /// The state as stored and sent.
    pub state: v1::DirectoryState,
    /// The parsed state: members, shards, and the SCL's names.
    pub map: Map,
}

impl View {
    /// Returns the SCL's names with only its initial authorities, which are the same on every node.
    pub(crate) fn initial_scl(&self) -> Scl {
        let authorities = self.state.settings.iter().flat_map(|settings| settings.authorities.clone());
        Scl { authorities: authorities.collect(), ..self.map.scl.clone() }
    }

    /// Returns all groups whose replicas are placed on nodes: the shards and the key group.
    pub fn placed(&self) -> impl Iterator<Item = &Shard> {
        self.map.shards.shards.iter().chain(&self.map.keys)
    }

    /// Returns the shards, and the key group, of which a node may have a replica.
    pub(super) fn placed_on(&self, node: NodeId) -> impl Iterator<Item = &Shard> {
        self.placed().filter(move |shard| shard.is_on(node) || shard.former.contains(&node))
    }

    /// Returns true while a shard is being moved, split or merged, or a member is being drained.
    pub fn is_changing(&self) -> bool {
        let is_changing = |shard: &Shard| shard.moving || !shard.former.is_empty() || shard.split.is_some();
        !self.state.draining.is_empty() || !self.state.merges.is_empty() || self.placed().any(is_changing)
    }
}

impl TryFrom<v1::DirectoryState> for View {
    type Error = ConversionError;

    fn try_from(state: v1::DirectoryState) -> Result<View, ConversionError> {
        let map = Map::try_from(&state)?;
        Ok(View { state, map })
    }
}
