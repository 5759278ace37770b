//! The cost of placing many shards on many nodes: leader lookups per plan, and rounds until an expanded cluster is
//! balanced.

use banyan_model::placement::{MoveLimits, NodeEligibility, NodeId, Shard, ShardLeader, ShardMap, plan};
use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
};

const LIMITS: MoveLimits = MoveLimits { factor: 3, moves_per_node_max: 8, moves_max: usize::MAX };

/// A cluster whose moves take one round.
struct Cluster {
    shards: Vec<Shard>,
    nodes: BTreeMap<NodeId, NodeEligibility>,
}

impl Cluster {
    /// Initializes a cluster and then adds the remaining nodes. Each node is in one of three zones.
    fn grown(founders: u64, nodes: u64, shards: u64) -> Cluster {
        let founders: Vec<NodeId> = (1..=founders).map(NodeId).collect();
        let eligibility = |node: u64| {
            let zone = format!("zone-{}", node % 3);
            (NodeId(node), NodeEligibility { zone, takes: true, keeps: true, leads: true })
        };
        let nodes = (1..=nodes).map(eligibility).collect();
        Cluster { shards: ShardMap::found(shards, &founders, 3).shards, nodes }
    }

    /// Runs the planner once. Returns the number of leader lookups and the number of moves started.
    fn plan(&mut self) -> (usize, usize) {
        let questions = Cell::new(0);
        let planned = plan(self.shards.clone(), &self.nodes, LIMITS, |shard| {
            questions.set(questions.get() + 1);
            Some(ShardLeader { node: shard.replicas[0], recipients: Vec::new() })
        });
        let mut received = BTreeMap::<NodeId, usize>::new();
        let mut sent = BTreeMap::<NodeId, usize>::new();
        for (last, next) in self.shards.iter().zip(&planned).filter(|(_, next)| next.moving) {
            let new: Vec<NodeId> =
                next.replicas.iter().copied().filter(|node| !last.replicas.contains(node)).collect();
            assert_eq!(new.len(), 1, "one replica at a time: {last:?} to {next:?}");
            *received.entry(new[0]).or_default() += 1;
            *sent.entry(last.replicas[0]).or_default() += 1;
        }
        let most = received.values().chain(sent.values()).max().copied().unwrap_or_default();
        assert!(most <= LIMITS.moves_per_node_max, "{most} copies at one node");
        self.shards = planned;
        (questions.get(), received.values().sum())
    }

    /// Completes all moves, and lets the nodes delete the replicas that they lost in the previous round.
    fn arrive(&mut self) {
        for shard in &mut self.shards {
            shard.former.clear();
            if shard.moving {
                *shard = shard.arrived(0);
            }
        }
    }

    fn replicas(&self) -> BTreeSet<usize> {
        let mut count: BTreeMap<NodeId, usize> = self.nodes.keys().map(|node| (*node, 0)).collect();
        for node in self.shards.iter().flat_map(|shard| &shard.replicas) {
            *count.entry(*node).or_default() += 1;
        }
        count.into_values().collect()
    }
}

#[test]
fn a_plan_looks_up_each_leader_once_regardless_of_the_number_of_moves() {
    let mut cluster = Cluster::grown(3, 1_000, 100_000);
    let (questions, moves) = cluster.plan();
    assert_eq!((questions, moves), (100_000, 24), "each initial member sends eight replicas");
    // The cluster starts at its full size, and a fifth of the nodes are drained.
    let mut cluster = Cluster::grown(1_000, 1_000, 100_000);
    for (_, node) in cluster.nodes.iter_mut().filter(|(node, _)| node.0 % 5 == 0) {
        (node.takes, node.keeps) = (false, false);
    }
    let (questions, moves) = cluster.plan();
    assert_eq!(questions, 100_000);
    assert_eq!(moves, 4_800, "three of five nodes lead such shards, and send eight each");
}

#[test]
fn a_cluster_grows_in_few_rounds() {
    for (nodes, shards, rounds_max) in
        [(24, 1_000, 39), (300, 10_000, 415)].into_iter().take(banyan_testkit::form::size(1, 2))
    {
        let mut cluster = Cluster::grown(3, nodes, shards);
        let mut rounds = 0;
        let mut moves = 0;
        loop {
            let before = cluster.shards.clone();
            moves += cluster.plan().1;
            if cluster.shards == before {
                break;
            }
            cluster.arrive();
            rounds += 1;
            assert!(rounds <= rounds_max, "{nodes} nodes: {moves} moves are not enough");
        }
        let replicas = cluster.replicas();
        println!("3 to {nodes} nodes: {rounds} rounds, {moves} moves, {replicas:?} replicas");
        assert!(replicas.len() <= 2, "{nodes} nodes have {replicas:?} replicas");
    }
}
