//! The shard map in the cluster metadata.

use super::ConversionError;
use crate::v1;
use banyan_model::{
    path::Slot,
    placement::{MergeStepKind, NodeId, PlannedSplit, Shard, ShardId, ShardMap},
};

impl From<&Shard> for v1::ShardInfo {
    fn from(shard: &Shard) -> v1::ShardInfo {
        v1::ShardInfo {
            shard: shard.id.0,
            first_slot: shard.first.0,
            last_slot: shard.last.0,
            replicas: numbers(&shard.replicas),
            moving: shard.moving,
            leaving: numbers(&shard.leaving),
            former: numbers(&shard.former),
            changes: shard.changes,
            members_at: shard.members_at,
            pinned: shard.pinned,
            parent: shard.parent.map_or(0, |parent| parent.0),
            split: shard.split.map(|split| v1::PlannedSplit {
                shard: shard.id.0,
                at: split.at.map_or(0, |at| at.0),
                child: split.child.0,
            }),
        }
    }
}

impl From<&v1::ShardInfo> for Shard {
    fn from(shard: &v1::ShardInfo) -> Shard {
        Shard {
            id: ShardId(shard.shard),
            first: Slot(shard.first_slot),
            last: Slot(shard.last_slot),
            replicas: nodes(&shard.replicas),
            moving: shard.moving,
            leaving: nodes(&shard.leaving),
            former: nodes(&shard.former),
            changes: shard.changes,
            members_at: shard.members_at,
            pinned: shard.pinned,
            parent: (shard.parent != 0).then_some(ShardId(shard.parent)),
            split: shard.split.map(|split| PlannedSplit {
                child: ShardId(split.child),
                at: (split.at != 0).then_some(Slot(split.at)),
            }),
        }
    }
}

impl From<MergeStepKind> for v1::merge_step::Kind {
    fn from(kind: MergeStepKind) -> v1::merge_step::Kind {
        match kind {
            MergeStepKind::Close => v1::merge_step::Kind::Close(true),
            MergeStepKind::Reopen => v1::merge_step::Kind::Reopen(true),
            MergeStepKind::Take(shard) => v1::merge_step::Kind::Take(shard.0),
        }
    }
}

fn numbers(nodes: &[NodeId]) -> Vec<u64> {
    nodes.iter().map(|node| node.0).collect()
}

fn nodes(numbers: &[u64]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

impl TryFrom<&v1::DirectoryState> for ShardMap {
    type Error = ConversionError;

    /// Reads the map, which must cover every slot exactly once.
    fn try_from(state: &v1::DirectoryState) -> Result<ShardMap, ConversionError> {
        let shards: Vec<Shard> = state.shards.iter().map(Into::into).collect();
        let mut next = Some(0);
        for shard in &shards {
            if next != Some(shard.first.0) || shard.last < shard.first {
                return Err(ConversionError::Limit("shard map"));
            }
            next = shard.last.0.checked_add(1);
        }
        if next.is_some() {
            return Err(ConversionError::Limit("shard map"));
        }
        Ok(ShardMap { epoch: state.epoch, shards })
    }
}
