//! The history of the splits that produced a shard map.
//!
//! The cluster metadata can have thousands of shards and is read often, so this table is built once per metadata
//! version. Comparing all pairs of shards would take minutes.

use super::{Shard, ShardId};
use crate::path::Slot;
use std::collections::{BTreeMap, BTreeSet};

/// Records the parent of each shard, and which shards are being split.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SplitHistory {
    /// The parent of each shard that was created by a split.
    parents: BTreeMap<ShardId, ShardId>,
    /// The original last slot of each shard that has since been split.
    founded_last: BTreeMap<ShardId, Slot>,
    /// Shards that are being split.
    splitting: BTreeSet<ShardId>,
    /// Child shards that have not yet been seen with a leader, by parent.
    unborn: BTreeMap<ShardId, ShardId>,
}

impl SplitHistory {
    /// Builds the history from the shards of a map.
    pub fn of(shards: &[Shard]) -> SplitHistory {
        let mut history = SplitHistory::default();
        for shard in shards {
            if shard.split.is_some() {
                history.splitting.insert(shard.id);
            }
            let Some(parent) = shard.parent else { continue };
            history.parents.insert(shard.id, parent);
            if shard.is_unborn() {
                history.splitting.extend([shard.id, parent]);
                history.unborn.insert(parent, shard.id);
            }
        }
        for shard in shards.iter().filter(|shard| shard.parent.is_some()) {
            // A child gets the upper end of its parent's slot range at the time of the split.
            for ancestor in history.ancestors(shard.id).collect::<Vec<_>>() {
                let last = history.founded_last.entry(ancestor).or_insert(shard.last);
                *last = shard.last.max(*last);
            }
        }
        history
    }

    /// Returns the previous owners of a shard's slots, most recent first.
    pub fn ancestors(&self, shard: ShardId) -> impl Iterator<Item = ShardId> {
        // A child always has a higher id than its parent. Checking this prevents cycles even if the metadata is
        // corrupt.
        let parent = |child: &ShardId| self.parents.get(child).copied().filter(|parent| parent < child);
        std::iter::successors(parent(&shard), parent)
    }

    /// Returns the shard with its original slot range, including slots that were later split off.
    pub fn as_founded(&self, shard: &Shard) -> Shard {
        let last = self.founded_last.get(&shard.id).copied().unwrap_or(shard.last);
        Shard { last: last.max(shard.last), ..shard.clone() }
    }

    /// Returns true if the shard is the parent or child of an unfinished split, in which case its replicas must not
    /// move.
    pub fn is_splitting(&self, shard: ShardId) -> bool {
        self.splitting.contains(&shard)
    }

    /// Returns the shard's child, if the child has not yet been seen with a leader.
    pub fn unborn_child(&self, shard: ShardId) -> Option<ShardId> {
        self.unborn.get(&shard).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::{NodeId, PlannedSplit, ShardMap, is_split};

    /// Shard 1 was split into 1, 3 and 4, and shard 3 into 3 and 5, which has no leader yet. A split of shard 2 is
    /// planned.
    fn split_often() -> ShardMap {
        let shard = |id, first, last, parent: Option<u64>| Shard {
            parent: parent.map(ShardId),
            ..Shard::founded(ShardId(id), Slot(first), Slot(last), vec![NodeId(1)])
        };
        let unborn = Shard { moving: true, ..shard(5, 70, 99, Some(3)) };
        let planned = Some(PlannedSplit { child: ShardId(6), at: None });
        let shards = vec![
            shard(1, 0, 29, None),
            shard(4, 30, 49, Some(1)),
            shard(3, 50, 69, Some(1)),
            unborn,
            Shard { split: planned, ..shard(2, 100, u64::MAX, None) },
        ];
        ShardMap { epoch: 1, shards }
    }

    #[test]
    fn the_history_reports_previous_owners_and_unfinished_splits() {
        let map = split_often();
        let history = SplitHistory::of(&map.shards);
        let ancestors = |id| history.ancestors(ShardId(id)).map(|shard| shard.0).collect::<Vec<_>>();
        assert_eq!([1, 2, 3, 4, 5].map(ancestors), [vec![], vec![], vec![1], vec![1], vec![3, 1]]);
        let founded = |at: usize| history.as_founded(&map.shards[at]).last.0;
        assert_eq!([0, 1, 2, 3, 4].map(founded), [99, 49, 99, 99, u64::MAX]);
        let splitting = [1, 2, 3, 4, 5].map(|id| history.is_splitting(ShardId(id)));
        assert_eq!(splitting, [false, true, true, false, true]);
        assert_eq!(
            (history.unborn_child(ShardId(3)), history.unborn_child(ShardId(1))),
            (Some(ShardId(5)), None)
        );
    }

    #[test]
    fn the_history_agrees_with_a_pairwise_comparison() {
        let map = split_often();
        let history = SplitHistory::of(&map.shards);
        for shard in &map.shards {
            assert_eq!(history.as_founded(shard), map.as_founded(shard));
            assert_eq!(history.is_splitting(shard.id), is_split(&map.shards, shard), "{shard:?}");
            let had: BTreeSet<ShardId> = map.with_slots_of(shard).map(|other| other.id).collect();
            assert_eq!(history.ancestors(shard.id).collect::<BTreeSet<_>>(), had, "{shard:?}");
        }
    }

    #[test]
    fn corrupt_metadata_does_not_cause_a_cycle() {
        let shard = |id, parent| Shard {
            parent: Some(ShardId(parent)),
            ..Shard::founded(ShardId(id), Slot(0), Slot(9), vec![NodeId(1)])
        };
        let history = SplitHistory::of(&[shard(1, 2), shard(2, 1), shard(3, 3)]);
        assert_eq!(history.ancestors(ShardId(2)).count(), 1);
        assert_eq!(history.ancestors(ShardId(3)).count(), 0);
    }
}
