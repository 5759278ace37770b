//! Counts the allocations for reading the metadata of a cluster with 1,000 nodes and 100,000 shards, and for planning
//! its placement.

use allocation_counter::measure;
use banyan_client::Map;
use banyan_model::placement::{MoveLimits, NodeEligibility, NodeId, Shard, ShardLeader, ShardMap, plan};
use banyan_proto::v1;

const NODES: u64 = 1_000;
const SHARDS: u64 = 100_000;

/// Allocation limit for each step: slightly more than one allocation per shard.
const DIRECTORY_MAX: [(&str, u64); 2] = [("read", 100_500), ("plan", 126_000)];

#[test]
fn cluster_metadata_needs_few_allocations_per_shard() {
    let nodes: Vec<NodeId> = (1..=NODES).map(NodeId).collect();
    let shards = ShardMap::found(SHARDS, &nodes, 3).shards;
    let state = v1::DirectoryState {
        members: nodes.iter().map(|node| v1::NodeInfo { node: node.0, ..Default::default() }).collect(),
        shards: shards.iter().map(Into::into).collect(),
        settings: Some(v1::Settings::default()),
        ..Default::default()
    };
    let read = measure(|| assert!(Map::try_from(&state).is_ok()));

    let eligibility = |node: &NodeId| {
        let zone = format!("zone-{}", node.0 % 3);
        (*node, NodeEligibility { zone, takes: true, keeps: true, leads: true })
    };
    let nodes = nodes.iter().map(eligibility).collect();
    let limits = MoveLimits { factor: 3, moves_per_node_max: 8, moves_max: usize::MAX };
    let leader = |shard: &Shard| Some(ShardLeader { node: shard.replicas[0], recipients: Vec::new() });
    let mut shards = Some(shards);
    let plan = measure(|| {
        assert_eq!(plan(shards.take().unwrap_or_default(), &nodes, limits, leader).len(), 100_000)
    });

    for ((step, max), counted) in DIRECTORY_MAX.into_iter().zip([read, plan]) {
        println!("{step}: {} allocations", counted.count_total);
        assert!(
            counted.count_total <= max,
            "{step}: {} allocations, the limit is {max}",
            counted.count_total
        );
    }
}
