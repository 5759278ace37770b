//! Plans the next replica moves: as many shards concurrently as the limits allow, and one replica per shard.
//!
//! Problems are fixed in order of urgency: preferred leaders on draining or lost nodes; replicas on such nodes, or too
//! few replicas; two replicas in one zone; uneven leader counts; uneven replica counts.
//!
//! The cost of a plan is proportional to the number of shards, not the number of changes. The nodes of each zone are
//! kept sorted by replica count, so a change examines each zone but only a few of its nodes.
//!
//! Invariants: a move keeps the shard's replica count, because a new replica replaces an old one. The planner does not
//! start a change for a shard that is moving, unless a replica must leave its node; for a shard that is being split,
//! because its replicas hold the new shard's initial data; or for a shard without a leader, because only the leader can
//! change the membership. Each change improves the placement in the order above, so planning converges.

use super::{NodeId, Shard, SplitHistory};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

mod members;

#[cfg(test)]
mod tests;

use members::Members;

/// A cluster member, as seen by the planner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeEligibility {
    /// The node's failure zone; empty if unknown.
    pub zone: String,
    /// True if the node can receive replicas: it is responsive and not draining.
    pub takes: bool,
    /// True if the node can keep its replicas: it is not draining and has not been unreachable for too long.
    pub keeps: bool,
    /// True if the node can lead shards: its disk is healthy. Leading also requires `keeps`.
    pub leads: bool,
}

/// The limits of a plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MoveLimits {
    /// The replication factor: the number of replicas per shard, if there are enough nodes.
    pub factor: usize,
    /// Maximum number of replicas that a node receives concurrently. The same limit applies to sending.
    pub moves_per_node_max: usize,
    /// Maximum number of shards that move concurrently in the cluster.
    pub moves_max: usize,
}

/// The leader of a shard, which sends the state to new replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardLeader {
    /// The leader's node.
    pub node: NodeId,
    /// Nodes that are still receiving their replica.
    pub recipients: Vec<NodeId>,
}

/// Returns all shards, in the same order, with their next placement. The shards are unchanged if the placement is good
/// or no move is currently possible. `leader` returns a shard's leader, if it has one.
pub fn plan(
    shards: Vec<Shard>,
    nodes: &BTreeMap<NodeId, NodeEligibility>,
    limits: MoveLimits,
    leader: impl Fn(&Shard) -> Option<ShardLeader>,
) -> Vec<Shard> {
    let mut plan = Plan::new(shards, nodes, limits, leader);
    plan.evacuate_leaders();
    plan.repair();
    plan.spread_zones();
    plan.balance_leaders();
    plan.balance_replicas();
    plan.shards
}

struct Plan {
    shards: Vec<Shard>,
    /// The leader node of each shard. A shard without a leader cannot be changed.
    leaders: Vec<Option<NodeId>>,
    members: Members,
    history: SplitHistory,
    factor: usize,
    /// Number of moves that can still be started.
    moves_left: usize,
}

impl Plan {
    fn new(
        shards: Vec<Shard>,
        nodes: &BTreeMap<NodeId, NodeEligibility>,
        limits: MoveLimits,
        leader: impl Fn(&Shard) -> Option<ShardLeader>,
    ) -> Plan {
        let leaders: Vec<Option<ShardLeader>> = shards.iter().map(leader).collect();
        let is_moving = |(shard, leader): &(&Shard, &Option<ShardLeader>)| shard.moving && leader.is_some();
        let moving = shards.iter().zip(&leaders).filter(is_moving).count();
        Plan {
            members: Members::new(nodes, &shards, &leaders, limits.moves_per_node_max),
            history: SplitHistory::of(&shards),
            factor: limits.factor,
            moves_left: limits.moves_max.saturating_sub(moving),
            leaders: leaders.into_iter().map(|leader| leader.map(|leader| leader.node)).collect(),
            shards,
        }
    }

    /// Transfers leadership away from nodes that cannot keep their replicas, before those replicas move. Also transfers
    /// it away from nodes that should not lead, if another replica can.
    fn evacuate_leaders(&mut self) {
        for at in 0..self.shards.len() {
            let members = &self.members;
            let replicas = &self.shards[at].replicas;
            let Some(first) = replicas.first().copied() else { continue };
            if members.may_lead(first) {
                continue;
            }
            let stay = replicas.iter().copied().filter(|node| members.keeps(*node));
            let to = stay.min_by_key(|node| (!members.may_lead(*node), members.leads(*node), *node));
            if let Some(to) = to.filter(|to| members.may_lead(*to) || !members.keeps(first)) {
                self.change(at, |shard| shard.led_by(to));
            }
        }
    }

    /// Replaces replicas on nodes that cannot keep them, and adds missing replicas.
    fn repair(&mut self) {
        let replicas_wanted = self.members.keepers().min(self.factor);
        for at in 0..self.shards.len() {
            let shard = &self.shards[at];
            let is_open = shard.moving && !self.history.is_splitting(shard.id) || self.can_start_move(at);
            // If no replica is left, no node can send the state to a new replica.
            if !is_open || shard.replicas.is_empty() {
                continue;
            }
            let bad = shard.replicas.iter().copied().find(|node| !self.members.keeps(*node));
            let is_missing = !shard.moving && shard.replicas.len() < replicas_wanted;
            if (bad.is_some() || is_missing)
                && let Some(to) = self.members.candidate(shard, bad)
            {
                self.change(at, |shard| match bad {
                    Some(bad) => replace(shard, bad, to),
                    None => shard.placed([shard.replicas.as_slice(), &[to]].concat()),
                });
            }
        }
    }

    /// Moves one of two replicas that share a zone to a zone with fewer replicas of the shard.
    fn spread_zones(&mut self) {
        for at in 0..self.shards.len() {
            if !self.members.is_crowded(&self.shards[at]) || !self.can_start_move(at) {
                continue;
            }
            let members = &self.members;
            let shard = &self.shards[at];
            let conflicts = |from, to| members.conflicts(shard, from, to);
            let crowded = shard.replicas.iter().copied().filter(|node| conflicts(*node, *node) > 0);
            // The preferred leader stays if possible.
            let from =
                crowded.max_by_key(|node| (shard.replicas[0] != *node, members.replicas(*node), *node));
            if let Some(from) = from
                && let Some(to) = members.candidate(shard, Some(from))
                && conflicts(from, to) < conflicts(from, from)
            {
                self.change(at, |shard| replace(shard, from, to));
            }
        }
    }

    /// Moves replicas away from nodes that have at least two more than another node, starting with the most loaded
    /// node.
    fn balance_replicas(&mut self) {
        let mut shards = self.shards_by_node();
        let mut nodes: BTreeSet<(Reverse<usize>, NodeId)> =
            shards.keys().map(|node| (Reverse(self.members.replicas(*node)), *node)).collect();
        while let Some((Reverse(replicas), from)) = nodes.pop_first()
            && self.members.fewest_replicas().is_some_and(|fewest| replicas >= fewest + 2)
        {
            while let Some(at) = shards.get_mut(&from).and_then(Vec::pop) {
                if self.can_start_move(at)
                    && let Some((fewer, to)) = self.members.rebalance_target(&self.shards[at], from)
                    && replicas >= fewer + 2
                {
                    self.change(at, |shard| replace(shard, from, to));
                    nodes.insert((Reverse(replicas - 1), from));
                    break;
                }
            }
        }
    }

    /// Returns the shards that can move away from each node. Callers pop from the end, so shards for which the node is
    /// not the preferred leader move first.
    fn shards_by_node(&self) -> BTreeMap<NodeId, Vec<usize>> {
        let mut shards = BTreeMap::<NodeId, Vec<usize>>::new();
        for leads in [true, false] {
            for at in (0..self.shards.len()).rev().filter(|at| self.can_start_move(*at)) {
                let replicas = &self.shards[at].replicas;
                let nodes = replicas.iter().filter(|node| (replicas[0] == **node) == leads);
                for node in nodes.filter(|node| self.members.keeps(**node)) {
                    shards.entry(*node).or_default().push(at);
                }
            }
        }
        shards
    }

    /// Changes a shard's preferred leader if that node leads at least two more shards than the node of another replica.
    fn balance_leaders(&mut self) {
        for at in 0..self.shards.len() {
            let members = &self.members;
            let shard = &self.shards[at];
            let Some(first) = shard.replicas.first().copied() else { continue };
            if shard.pinned || !self.is_stable(at) {
                continue;
            }
            let others = shard.replicas.iter().copied();
            let others = others.filter(|node| members.takes(*node) && members.may_lead(*node));
            let to = others.min_by_key(|node| (members.leads(*node), *node));
            if let Some(to) = to.filter(|to| members.leads(first) >= members.leads(*to) + 2) {
                self.change(at, |shard| shard.led_by(to));
                // Leave the next move to the new leader, because the current leader has more replicas to send.
                self.leaders[at] = None;
            }
        }
    }

    /// Returns true if the shard has a leader and is neither moving nor being split.
    fn is_stable(&self, at: usize) -> bool {
        let shard = &self.shards[at];
        self.leaders[at].is_some() && !shard.moving && !self.history.is_splitting(shard.id)
    }

    /// Returns true if a move of the shard can start now.
    fn can_start_move(&self, at: usize) -> bool {
        let may_send = |leader| self.members.may_send(leader);
        self.moves_left > 0 && self.is_stable(at) && self.leaders[at].is_some_and(may_send)
    }

    /// Applies a change to a shard if it has a leader to execute the change.
    fn change(&mut self, at: usize, next: impl FnOnce(&Shard) -> Shard) {
        let Some(leader) = self.leaders[at] else { return };
        let last = &self.shards[at];
        let next = next(last);
        self.members.change(last, &next, leader);
        self.moves_left -= usize::from(next.moving && !last.moving);
        self.shards[at] = next;
    }
}

/// Returns the shard with `to` in place of `from`.
fn replace(shard: &Shard, from: NodeId, to: NodeId) -> Shard {
    shard.placed(shard.replicas.iter().map(|node| if *node == from { to } else { *node }).collect())
}
