//! The shard map: the slots that each shard owns and the nodes that hold its replicas. The metadata group stores the
//! map.

pub use crate::renamed::placement::*;

mod plan;
mod share;
mod split_history;

pub use crate::path::ShardId;
pub use plan::{MoveLimits, NodeEligibility, ShardLeader, plan};
pub use share::SlotHistogram;
pub use split_history::SplitHistory;

use crate::path::Slot;
use std::{collections::BTreeSet, fmt};

/// The id of a cluster member. It is random, stored with the member's data, and never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeId(pub u64);

impl From<u64> for NodeId {
    fn from(id: u64) -> NodeId {
        NodeId(id)
    }
}

impl fmt::Display for NodeId {
    /// Writes 16 hexadecimal digits, the format used by commands, the console and logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A shard, which owns the slots `first..=last`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct Shard {
    pub id: ShardId,
    pub first: Slot,
    pub last: Slot,
    /// The nodes that should have a voting replica. The first is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// True while the group's membership is being changed to match `replicas`.
    pub moving: bool,
    /// Nodes whose replica is being removed. They stay in this list until the Raft group has removed them.
    pub leaving: Vec<NodeId>,
    /// Nodes that the Raft group has removed but that have not yet deleted their data. Until then, they cannot get a
    /// new replica of this shard.
    pub former: Vec<NodeId>,
    /// Number of times that the set of nodes in `replicas` has changed since the shard was created.
    pub changes: u64,
    /// Log index of the last membership change of the group.
    pub members_at: u64,
    /// True if an operator chose the leader. The pin lasts as long as that replica remains the preferred leader.
    pub pinned: bool,
    /// The shard that owned these slots before a split; `None` for an initial shard.
    pub parent: Option<ShardId>,
    /// The planned split, if the shard is preparing to transfer some of its slots to a new shard.
    pub split: Option<PlannedSplit>,
}

/// A planned split. The new shard gets the slots starting at `at`; if `at` is `None`, the parent's leader chooses the
/// slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct PlannedSplit {
    pub child: ShardId,
    pub at: Option<Slot>,
}

impl Shard {
    /// Creates an initial shard of a new cluster.
    pub fn founded(id: ShardId, first: Slot, last: Slot, replicas: Vec<NodeId>) -> Shard {
        Shard {
            id,
            first,
            last,
            replicas,
            moving: false,
            leaving: Vec::new(),
            former: Vec::new(),
            changes: 0,
            members_at: 0,
            pinned: false,
            parent: None,
            split: None,
        }
    }

    /// Returns true if the shard was created by a split and has not yet been seen with a leader.
    pub fn is_unborn(&self) -> bool {
        self.parent.is_some() && self.moving && self.changes == 0
    }

    /// Returns the shard's id and last slot, which callers send when they query the whole shard.
    pub fn extent(&self) -> Extent {
        Extent { id: self.id, last: self.last }
    }

    /// Returns true if the node has a replica, including one that is being removed.
    pub fn is_on(&self, node: NodeId) -> bool {
        self.replicas.contains(&node) || self.leaving.contains(&node)
    }

    /// Returns the shard with a new replica list. Nodes that are not in the new list move to `leaving`; a leaving node
    /// can be chosen again.
    #[must_use]
    pub fn placed(&self, replicas: Vec<NodeId>) -> Shard {
        let had = self.leaving.iter().chain(&self.replicas).copied();
        let leaving: Vec<NodeId> = had.filter(|node| !replicas.contains(node)).collect();
        let is_same =
            self.replicas.len() == replicas.len() && replicas.iter().all(|node| self.replicas.contains(node));
        let (moving, changes) = if is_same { (self.moving, self.changes) } else { (true, self.changes + 1) };
        let pinned = self.pinned && self.replicas.first() == replicas.first();
        Shard { replicas, moving, leaving, changes, pinned, ..self.clone() }
    }

    /// Returns the shard with `node` as its preferred leader, if the node has a replica.
    #[must_use]
    pub fn led_by(&self, node: NodeId) -> Shard {
        let mut replicas = self.replicas.clone();
        if let Some(at) = replicas.iter().position(|replica| *replica == node) {
            replicas.swap(0, at);
        }
        self.placed(replicas)
    }

    /// Returns the shard without the replicas of permanently lost members. If only leaving replicas remain, they become
    /// regular replicas again. If no replica remains, the shard is not marked as moving.
    #[must_use]
    pub fn without(&self, lost: &BTreeSet<NodeId>) -> Shard {
        let remaining =
            |nodes: &[NodeId]| nodes.iter().copied().filter(|node| !lost.contains(node)).collect();
        let (mut replicas, mut leaving): (Vec<NodeId>, Vec<NodeId>) =
            (remaining(&self.replicas), remaining(&self.leaving));
        if replicas.is_empty() {
            replicas = std::mem::take(&mut leaving);
        }
        let former = remaining(&self.former);
        if replicas == self.replicas && leaving == self.leaving {
            return Shard { former, ..self.clone() };
        }
        let pinned = self.pinned && self.replicas.first() == replicas.first();
        // A child shard that has not started yet is created from the surviving replicas of its parent.
        let moving = !replicas.is_empty();
        let changes = self.changes + u64::from(!self.is_unborn());
        Shard { replicas, leaving, former, moving, changes, pinned, ..self.clone() }
    }

    /// Returns the shard after the group's membership has come to match `replicas` at log index `members_at`.
    #[must_use]
    pub fn arrived(&self, members_at: u64) -> Shard {
        let mut former = self.former.clone();
        former.extend(&self.leaving);
        Shard { moving: false, leaving: Vec::new(), former, members_at, ..self.clone() }
    }
}

/// A shard's slot range as known to the caller of a whole-shard query. If the shard has lost slots since then, its
/// response is incomplete and must not be used.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[allow(missing_docs)]
pub struct Extent {
    pub id: ShardId,
    pub last: Slot,
}

/// The next step for the leader of a shard that is being split.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SplitStep {
    /// Reports the progress without changing anything.
    Look,
    /// Copies a batch of the records that the new shard needs.
    Prepare(PlannedSplit),
    /// Transfers the slots to a new shard with these members.
    Part(PlannedSplit, Vec<NodeId>),
    /// Removes a batch of the records that moved to the new shard, once that shard has a leader.
    CleanUp(ShardId),
}

/// The progress of a split, as reported by the parent shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SplitProgress {
    /// Some records still have to be copied.
    Copying,
    /// The new shard is ready to take over, starting at this slot.
    Ready(Slot),
    /// The slots belong to the new shard.
    Parted(ShardId),
    /// The new shard is running, and its records are being removed from the parent.
    Removing(ShardId),
    /// There is no split in progress.
    Done,
}

/// A step of a merge that the metadata group planned at epoch `since`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct MergeStep {
    pub since: u64,
    pub kind: MergeStepKind,
}

/// The action of a shard in a merge step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MergeStepKind {
    /// Stops serving requests, because the shard is being merged into the preceding shard.
    Close,
    /// Resumes serving requests, because the merge was aborted.
    Reopen,
    /// Imports a batch of records from this closed shard. The last batch also transfers the slots.
    Take(ShardId),
}

/// A replica's progress in merges. Each merge is identified by the metadata epoch at which it was planned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MergeProgress {
    /// The merge for which the shard is closed.
    pub closed_since: Option<u64>,
    /// The last merge in which the shard gained slots, or 0 if there was none.
    pub taken_since: u64,
}

/// Returns true if the shard is the parent or child of an unfinished split, in which case its replicas must not move.
/// Use [`SplitHistory`] to query many shards.
pub fn is_split(shards: &[Shard], shard: &Shard) -> bool {
    let is_child = |other: &Shard| other.is_unborn() && other.parent == Some(shard.id);
    shard.split.is_some() || shard.is_unborn() || shards.iter().any(is_child)
}

/// All shards in slot order. Together they cover every slot exactly once.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub struct ShardMap {
    pub epoch: u64,
    pub shards: Vec<Shard>,
}

impl ShardMap {
    /// Divides the slots evenly into `count` shards, each with replicas on `factor` nodes, assigned round-robin.
    pub fn found(count: u64, nodes: &[NodeId], factor: usize) -> ShardMap {
        let width = u64::MAX / count.max(1);
        let shards = (0..count)
            .map(|i| {
                let first = Slot(if i == 0 { 0 } else { i * width + 1 });
                let last = Slot(if i + 1 == count { u64::MAX } else { (i + 1) * width });
                let replicas = (0..factor.min(nodes.len()))
                    .map(|r| nodes[(usize::try_from(i).unwrap_or(0) + r) % nodes.len()]);
                Shard::founded(ShardId(i + 1), first, last, replicas.collect())
            })
            .collect();
        ShardMap { epoch: 1, shards }
    }

    /// Returns the shard with its original slot range, including slots that were later split off. Use [`SplitHistory`]
    /// to query many shards.
    pub fn as_founded(&self, shard: &Shard) -> Shard {
        let children = self.shards.iter().filter(|child| child.parent == Some(shard.id));
        // A child gets the upper end of its parent's slot range at the time of the split.
        let last = children.map(|child| self.as_founded(child).last).max();
        Shard { last: last.unwrap_or(shard.last).max(shard.last), ..shard.clone() }
    }

    /// Returns the other shards that have ever owned slots of `shard`. Unlike [`SplitHistory`], this compares every
    /// pair of shards.
    pub fn with_slots_of<'a>(&'a self, shard: &'a Shard) -> impl Iterator<Item = &'a Shard> {
        self.shards.iter().filter(|other| {
            let had = self.as_founded(other);
            other.id != shard.id && had.first <= shard.last && shard.first <= had.last
        })
    }

    /// Returns the extents of all shards, for queries over all of them.
    pub fn extents(&self) -> Vec<Extent> {
        self.shards.iter().map(Shard::extent).collect()
    }

    /// Returns the shard that owns a slot.
    pub fn shard_of(&self, slot: Slot) -> Option<&Shard> {
        let at = self.shards.partition_point(|s| s.last < slot);
        self.shards.get(at).filter(|s| s.first <= slot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: &[u64]) -> Vec<NodeId> {
        numbers.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn a_shard_keeps_only_the_replicas_of_surviving_nodes() {
        // (replicas, leaving, former) before, lost nodes, (replicas, leaving, former) after, `moving`.
        type Left<'a> = (&'a [u64], &'a [u64], &'a [u64]);
        let cases: [(Left<'_>, &[u64], Left<'_>, bool); 6] = [
            ((&[1, 2, 3], &[], &[]), &[4], (&[1, 2, 3], &[], &[]), false),
            ((&[1, 2, 3], &[], &[4]), &[4], (&[1, 2, 3], &[], &[]), false),
            ((&[1, 2, 3], &[], &[]), &[1, 3], (&[2], &[], &[]), true),
            ((&[1, 2, 4], &[3], &[]), &[1, 2], (&[4], &[3], &[]), true),
            ((&[1, 2, 4], &[3], &[]), &[1, 2, 4], (&[3], &[], &[]), true),
            ((&[1, 2, 3], &[], &[]), &[1, 2, 3], (&[], &[], &[]), false),
        ];
        for ((replicas, leaving, former), lost, left, moves) in cases {
            let shard = Shard::founded(ShardId(1), Slot(0), Slot(u64::MAX), nodes(replicas));
            let shard = Shard { leaving: nodes(leaving), former: nodes(former), ..shard };
            let after = shard.without(&nodes(lost).into_iter().collect());
            let lists = [&after.replicas, &after.leaving, &after.former];
            assert_eq!(lists, [&nodes(left.0), &nodes(left.1), &nodes(left.2)], "{shard:?} without {lost:?}");
            assert_eq!(after.moving, moves, "{shard:?} without {lost:?}");
        }
    }

    #[test]
    fn an_unstarted_child_shard_stays_unstarted_when_nodes_are_lost() {
        let shard = Shard::founded(ShardId(2), Slot(9), Slot(u64::MAX), nodes(&[1, 2, 3]));
        let unborn = Shard { parent: Some(ShardId(1)), moving: true, ..shard };
        assert!(unborn.is_unborn());
        assert!(unborn.without(&nodes(&[1, 2]).into_iter().collect()).is_unborn());
    }
}
