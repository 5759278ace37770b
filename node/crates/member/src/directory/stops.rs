//! Shutdown coordination. If many nodes are told to stop at the same time, as when an upgrade replaces several of them,
//! only those whose shards keep a quorum may stop. The others keep serving until the stopped nodes are back.
//!
//! The metadata leader grants the permission and tracks the grants in memory. A new leader knows of no grants, and
//! could briefly count on nodes that are stopping but still connected, so it responds only after [`SETTLED_AFTER`].

use super::{Directory, NeighbourError, Neighbours, View};
use banyan_model::placement::NodeId;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Time for which a new metadata leader grants no permission.
const SETTLED_AFTER: Duration = Duration::from_secs(2);
/// Time after its last request for which a node counts as wanting to stop.
const ASKED_WITHIN: Duration = Duration::from_secs(5);

/// The metadata leader's record of stopping nodes.
#[derive(Debug, Default)]
pub(super) struct Stops {
    /// The term in which this node leads, and when its leadership started.
    term: Option<(u64, Instant)>,
    /// Nodes that may stop, each with the id of its connection (see `Groups::link`). A node has returned once that id
    /// has changed.
    allowed: BTreeMap<NodeId, Option<u64>>,
    /// Time of each node's last request.
    asked: BTreeMap<NodeId, Instant>,
}

impl Stops {
    /// Records that this node is the metadata leader in this term.
    fn lead(&mut self, term: u64, now: Instant) {
        if self.term.is_none_or(|(known, _)| known != term) {
            *self = Stops { term: Some((term, now)), ..Stops::default() };
        }
    }

    /// Returns true if a node may stop now. `voters` are the metadata group's voters. `link` returns the id of the
    /// connection to a node, or `None` if the node is unreachable.
    fn allow(
        &mut self,
        view: &View,
        voters: &[NodeId],
        node: NodeId,
        link: impl Fn(NodeId) -> Option<u64>,
        now: Instant,
    ) -> bool {
        self.asked.insert(node, now);
        self.asked.retain(|_, at| now.duration_since(*at) < ASKED_WITHIN);
        self.allowed.retain(|other, known| link(*other).is_none() || link(*other) == *known);
        let stays = |other: &NodeId| link(*other).is_some() && !self.allowed.contains_key(other);
        let groups = view.placed().map(|shard| shard.replicas.as_slice()).chain([voters]);
        let keeps_majority = groups.filter(|replicas| replicas.contains(&node)).all(|replicas| {
            let others = replicas.iter().filter(|other| **other != node && stays(other)).count();
            others > replicas.len() / 2
        });
        // No node has to keep serving if the whole cluster is stopping.
        let are_all_to_stop =
            view.map.members.keys().all(|member| self.asked.contains_key(member) || !stays(member));
        let is_allowed = keeps_majority || are_all_to_stop;
        if is_allowed {
            self.allowed.insert(node, link(node));
        }
        is_allowed
    }
}

impl Directory {
    /// Returns true if this node can stop without a shard losing its quorum.
    ///
    /// # Errors
    /// The metadata group has no responsive leader.
    pub async fn may_stop<N: Neighbours>(&self, neighbours: &N) -> Result<bool, NeighbourError> {
        let me = self.node();
        let nobody =
            || NeighbourError { address: "the metadata group".to_owned(), why: "no leader".to_owned() };
        let leader = self.group().and_then(|group| group.leader()).ok_or_else(nobody)?;
        if leader == me {
            return self.allow_stop(me).ok_or_else(nobody);
        }
        neighbours.may_stop(&self.address_of(leader), me).await
    }

    /// Decides whether a node may stop. Returns `None` if this node is not the metadata leader, or has only just become
    /// it.
    pub fn allow_stop(&self, node: NodeId) -> Option<bool> {
        let now = Instant::now();
        let group = self.group()?;
        let view = self.views().borrow().clone()?;
        let leadership = *group.leadership().borrow();
        let voters: Vec<NodeId> = group.status().voters.into_iter().collect();
        let mut stops = self.inner.stops.lock();
        if !leadership.ready {
            return None;
        }
        stops.lead(leadership.term, now);
        // A single-node cluster does not need to wait.
        let is_settled = stops.term.is_some_and(|(_, since)| now.duration_since(since) >= SETTLED_AFTER);
        if !is_settled && view.map.members.len() > 1 {
            return None;
        }
        let link = |other| if other == self.node() { Some(0) } else { self.inner.groups.link(other) };
        Some(stops.allow(&view, &voters, node, link, now))
    }

    /// Records when this node became the metadata leader.
    pub(super) fn begin_to_lead(&self, term: u64) {
        self.inner.stops.lock().lead(term, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::placement::ShardMap;
    use banyan_proto::v1;

    fn view(nodes: u64, shards: u64) -> View {
        let nodes: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
        let map = ShardMap::found(shards, &nodes, 3);
        let state = v1::DirectoryState {
            members: nodes.iter().map(|node| v1::NodeInfo { node: node.0, ..Default::default() }).collect(),
            shards: map.shards.iter().map(Into::into).collect(),
            settings: Some(v1::Settings::default()),
            ..Default::default()
        };
        View::try_from(state).expect("a sound state")
    }

    #[test]
    fn a_node_may_stop_only_if_its_shards_keep_a_quorum() {
        // Shard 1 is on nodes 1 to 3, shard 2 on 2 to 4, and so on.
        let view = view(9, 9);
        let mut stops = Stops::default();
        let now = Instant::now();
        let mut links: BTreeMap<NodeId, u64> = (1..=9).map(|node| (NodeId(node), node)).collect();
        let mut may = |links: &BTreeMap<NodeId, u64>, node| {
            stops.allow(&view, &[], NodeId(node), |node| links.get(&node).copied(), now)
        };
        assert_eq!((1..=8).filter(|node| may(&links, *node)).collect::<Vec<_>>(), [1, 4, 7]);
        // Node 1 disconnects and then reconnects.
        links.remove(&NodeId(1));
        assert!(!may(&links, 2));
        links.insert(NodeId(1), 10);
        assert!(!may(&links, 2), "node 4 is stopping");
        assert!(may(&links, 4), "it asks again");
    }

    #[test]
    fn no_node_waits_if_all_are_stopping() {
        let view = view(3, 1);
        let mut stops = Stops::default();
        let now = Instant::now();
        let mut may = |node, at| stops.allow(&view, &[], NodeId(node), |node| Some(node.0), now + at);
        let later = ASKED_WITHIN * 2;
        assert_eq!([may(1, Duration::ZERO), may(2, Duration::ZERO)], [true, false]);
        assert_eq!([may(3, later), may(2, later)], [false, true]);
    }
}
