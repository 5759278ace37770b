//! Tracks the members while a plan is built: their replica and leader counts, the copies (transfers of a shard's state
//! to a new replica) that they send and receive, and the members of each zone that can receive another copy.

use super::{NodeEligibility, ShardLeader};
use crate::placement::{NodeId, Shard};
use std::collections::{BTreeMap, BTreeSet};

/// Zone index for members whose zone is unknown. Such members never count as sharing a zone.
const UNKNOWN: usize = 0;

pub(super) struct Members {
    members: BTreeMap<NodeId, Member>,
    zones: Vec<Zone>,
    /// Maximum number of copies that a member receives concurrently. The same limit applies to sending.
    copies_max: usize,
}

struct Member {
    takes: bool,
    keeps: bool,
    may_lead: bool,
    zone: usize,
    /// Number of replicas on the member.
    replicas: usize,
    /// Number of shards for which the member is the preferred leader.
    leads: usize,
    receives: usize,
    sends: usize,
}

#[derive(Default)]
struct Zone {
    /// Members that are eligible for new replicas.
    takers: Vec<NodeId>,
    /// The eligible members that can receive a copy now, sorted by replica count.
    free: BTreeSet<(usize, NodeId)>,
}

impl Members {
    pub(super) fn new(
        nodes: &BTreeMap<NodeId, NodeEligibility>,
        shards: &[Shard],
        leaders: &[Option<ShardLeader>],
        copies_max: usize,
    ) -> Members {
        let mut positions = BTreeMap::from([("", UNKNOWN)]);
        let mut members = BTreeMap::new();
        for (id, node) in nodes {
            let next = positions.len();
            let member = Member {
                takes: node.takes,
                keeps: node.keeps,
                may_lead: node.keeps && node.leads,
                zone: *positions.entry(&node.zone).or_insert(next),
                replicas: 0,
                leads: 0,
                receives: 0,
                sends: 0,
            };
            members.insert(*id, member);
        }
        let zones = positions.iter().map(|_| Zone::default()).collect();
        let mut counted = Members { members, zones, copies_max };
        for (shard, leader) in shards.iter().zip(leaders) {
            counted.count(shard, leader.as_ref());
        }
        for (id, member) in counted.members.iter().filter(|(_, member)| member.takes) {
            let zone = &mut counted.zones[member.zone];
            zone.takers.push(*id);
            if member.receives < copies_max {
                zone.free.insert((member.replicas, *id));
            }
        }
        counted
    }

    fn count(&mut self, shard: &Shard, leader: Option<&ShardLeader>) {
        for (at, node) in shard.replicas.iter().enumerate() {
            if let Some(member) = self.members.get_mut(node) {
                member.replicas += 1;
                member.leads += usize::from(at == 0);
            }
        }
        let Some(leader) = leader.filter(|_| shard.moving) else { return };
        if let Some(member) = self.members.get_mut(&leader.node) {
            member.sends += 1;
        }
        for node in &leader.recipients {
            if let Some(member) = self.members.get_mut(node) {
                member.receives += 1;
            }
        }
    }

    /// Records a shard's change from `last` to `next`. `sender` sends the state to a new replica.
    pub(super) fn change(&mut self, last: &Shard, next: &Shard, sender: NodeId) {
        for node in last.replicas.iter().filter(|node| !next.replicas.contains(node)) {
            self.update(*node, |member| member.replicas -= 1);
        }
        for node in next.replicas.iter().filter(|node| !last.replicas.contains(node)) {
            // A member that has not removed its replica yet needs no copy.
            let copies = usize::from(!last.leaving.contains(node));
            self.update(*node, |member| {
                member.replicas += 1;
                member.receives += copies;
            });
            self.update(sender, |member| member.sends += copies);
        }
        let leads = |shard: &Shard| shard.replicas.first().copied();
        if leads(last) != leads(next) {
            leads(last).into_iter().for_each(|node| self.update(node, |member| member.leads -= 1));
            leads(next).into_iter().for_each(|node| self.update(node, |member| member.leads += 1));
        }
    }

    fn update(&mut self, node: NodeId, change: impl FnOnce(&mut Member)) {
        let Some(member) = self.members.get_mut(&node) else { return };
        let free = &mut self.zones[member.zone].free;
        free.remove(&(member.replicas, node));
        change(member);
        if member.takes && member.receives < self.copies_max {
            free.insert((member.replicas, node));
        }
    }

    /// Returns the number of members that may keep replicas.
    pub(super) fn keepers(&self) -> usize {
        self.members.values().filter(|member| member.keeps).count()
    }

    pub(super) fn takes(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.takes)
    }

    pub(super) fn keeps(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.keeps)
    }

    pub(super) fn may_lead(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.may_lead)
    }

    /// Returns true if a member may send one more copy now.
    pub(super) fn may_send(&self, node: NodeId) -> bool {
        self.members.get(&node).is_none_or(|member| member.sends < self.copies_max)
    }

    pub(super) fn replicas(&self, node: NodeId) -> usize {
        self.members.get(&node).map_or(0, |member| member.replicas)
    }

    pub(super) fn leads(&self, node: NodeId) -> usize {
        self.members.get(&node).map_or(0, |member| member.leads)
    }

    /// Returns the lowest replica count among the members that can receive a copy now.
    pub(super) fn fewest_replicas(&self) -> Option<usize> {
        self.zones.iter().filter_map(|zone| zone.free.first()).map(|(replicas, _)| *replicas).min()
    }

    /// Returns true if two replicas of a shard share a zone.
    pub(super) fn is_crowded(&self, shard: &Shard) -> bool {
        let zones = self.other_zones(shard, None);
        zones.iter().enumerate().any(|(at, zone)| count(&zones[..at], *zone) > 0)
    }

    /// Counts the other replicas in the zone of `to`, if the replica at `from` moved there.
    pub(super) fn conflicts(&self, shard: &Shard, from: NodeId, to: NodeId) -> usize {
        self.zone(to).map_or(0, |zone| count(&self.other_zones(shard, Some(from)), zone))
    }

    /// Chooses the member for a new replica that replaces the one at `from`. Prefers the zones with the fewest other
    /// replicas of the shard, then a member that still has a replica of the shard, then the lowest replica count.
    /// Returns `None` until a member of the best zones can receive a copy, so that the replica does not have to move
    /// again.
    pub(super) fn candidate(&self, shard: &Shard, from: Option<NodeId>) -> Option<NodeId> {
        let others = self.other_zones(shard, from);
        let is_open = |(_, zone): &(usize, &Zone)| zone.takers.iter().any(|node| may_get(shard, *node));
        let open = self.zones.iter().enumerate().filter(is_open);
        let fewest = open.map(|(zone, _)| count(&others, zone)).min()?;
        let returns = |node: &NodeId| {
            self.takes(*node)
                && may_get(shard, *node)
                && self.zone(*node).is_some_and(|zone| count(&others, zone) == fewest)
        };
        let back = shard.leaving.iter().copied().filter(returns);
        let back = back.min_by_key(|node| (self.replicas(*node), *node));
        back.or_else(|| self.least_loaded(shard, &others, fewest).map(|(_, node)| node))
    }

    /// Returns the replica count and id of the least loaded member that can receive a copy now and can replace `from`
    /// without putting more replicas into one zone.
    pub(super) fn rebalance_target(&self, shard: &Shard, from: NodeId) -> Option<(usize, NodeId)> {
        self.least_loaded(shard, &self.other_zones(shard, Some(from)), self.conflicts(shard, from, from))
    }

    /// Returns the least loaded member that can receive a copy now, in the zones that have at most `conflicts_max` of
    /// the shard's other replicas.
    fn least_loaded(&self, shard: &Shard, others: &[usize], conflicts_max: usize) -> Option<(usize, NodeId)> {
        let zones = self.zones.iter().enumerate().filter(|(zone, _)| count(others, *zone) <= conflicts_max);
        let free = zones.filter_map(|(_, zone)| zone.free.iter().find(|(_, node)| may_get(shard, *node)));
        free.min().copied()
    }

    /// Returns the zones of all replicas except the one at `from`.
    fn other_zones(&self, shard: &Shard, from: Option<NodeId>) -> Vec<usize> {
        let others = shard.replicas.iter().filter(|node| Some(**node) != from);
        others.filter_map(|node| self.zone(*node)).collect()
    }

    fn zone(&self, node: NodeId) -> Option<usize> {
        self.members.get(&node).map(|member| member.zone)
    }
}

fn may_get(shard: &Shard, node: NodeId) -> bool {
    !shard.replicas.contains(&node) && !shard.former.contains(&node)
}

/// Counts the replicas in a zone.
fn count(zones: &[usize], zone: usize) -> usize {
    if zone == UNKNOWN { 0 } else { zones.iter().filter(|other| **other == zone).count() }
}
