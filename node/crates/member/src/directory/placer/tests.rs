//! The cost of a round with 1,000 nodes and 100,000 shards, in numbers that do not depend on the machine.

#![allow(clippy::unwrap_used)]

use super::*;
use crate::directory::{Config, FoundingSettings, NeighbourError};
use banyan_model::placement::ShardMap;
use banyan_raft::{Groups, Links};
use banyan_storage::Store;
use prost::Message;
use std::sync::atomic::AtomicUsize;

const NODES: u64 = 1_000;
const SHARDS: u64 = 100_000;
/// The metadata leader, which has just joined.
const ME: u64 = NODES + 1;

/// Members whose replicas match the metadata.
struct Members {
    replies: BTreeMap<String, v1::ReplicasReply>,
    questions: AtomicUsize,
}

impl Members {
    fn new(state: &v1::DirectoryState) -> Members {
        let mut replies: BTreeMap<String, v1::ReplicasReply> = BTreeMap::new();
        for shard in &state.shards {
            for node in &shard.replicas {
                let report = v1::ReplicaReport {
                    group: shard.shard,
                    leads: *node == shard.replicas[0],
                    voters: shard.replicas.clone(),
                    settled: true,
                    ..Default::default()
                };
                let reply = replies.entry(address(*node)).or_default();
                reply.node = *node;
                reply.replicas.push(report);
            }
        }
        Members { replies, questions: AtomicUsize::new(0) }
    }
}

fn address(node: u64) -> String {
    format!("node-{node}:7000")
}

fn not_asked<T>(address: &str) -> Result<T, NeighbourError> {
    Err(NeighbourError { address: address.to_owned(), why: "a round does not ask this".to_owned() })
}

impl Neighbours for Members {
    async fn replicas(&self, address: &str) -> Result<v1::ReplicasReply, NeighbourError> {
        self.questions.fetch_add(1, Ordering::Relaxed);
        Ok(self.replies[address].clone())
    }

    async fn identify(&self, address: &str, _: v1::NodeInfo) -> Result<v1::NodeInfo, NeighbourError> {
        not_asked(address)
    }

    async fn join(&self, address: &str, _: v1::NodeInfo) -> Result<v1::JoinReply, NeighbourError> {
        not_asked(address)
    }

    async fn survey(&self, address: &str) -> Result<v1::NodeSurvey, NeighbourError> {
        not_asked(address)
    }

    async fn state(&self, address: &str) -> Result<v1::DirectoryState, NeighbourError> {
        not_asked(address)
    }

    async fn emptied(
        &self,
        address: &str,
        _: v1::EmptiedQuestion,
    ) -> Result<v1::EmptiedAnswer, NeighbourError> {
        not_asked(address)
    }

    async fn resolve(&self, name: &str) -> Result<Vec<String>, NeighbourError> {
        not_asked(name)
    }
}

/// Returns the metadata of a cluster with these features enabled, in which every fifth node is being drained.
fn state(features: &[Feature]) -> v1::DirectoryState {
    let nodes: Vec<NodeId> = (1..=NODES).map(NodeId).collect();
    let member = |node| v1::NodeInfo { node, address: address(node), ..Default::default() };
    v1::DirectoryState {
        epoch: 1,
        members: (1..=ME).map(member).collect(),
        shards: ShardMap::found(SHARDS, &nodes, 3).shards.iter().map(Into::into).collect(),
        settings: Some(v1::Settings { replication_factor: 3, ..Default::default() }),
        draining: (1..=NODES).filter(|node| node % 5 == 0).collect(),
        features: features.iter().copied().map(Into::into).collect(),
        ..Default::default()
    }
}

async fn directory(store: &Store) -> Directory {
    let config = Config {
        address: address(ME),
        zone: String::new(),
        founders: Vec::new(),
        join: vec![address(1)],
        restore: None,
        founding: FoundingSettings::default(),
        placement: Placement::default(),
    };
    let raft = banyan_raft::Config::default();
    let links = Links::new(raft.link_queue_bytes_max);
    let groups = Groups::new(NodeId(ME), store.clone(), links, raft);
    Directory::open(config, NodeId(ME), store.clone(), groups).await.unwrap()
}

#[tokio::test]
async fn a_round_queries_each_node_once_and_places_thousands_of_shards_in_few_entries() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("data"), banyan_storage::Config::default()).unwrap();
    let directory = directory(&store).await;
    let state = state(&[Feature::Placement, Feature::BulkPlacement]);
    let bytes = state.encoded_len() as u64;
    assert!(bytes <= 60 * SHARDS, "the metadata has {bytes} bytes");

    let members = Members::new(&state);
    let view = View::try_from(state).unwrap();
    let mut reports = MemberReports::default();
    directory.poll_members(&view, &members, &mut reports).await;
    assert_eq!(members.questions.into_inner() as u64, NODES);

    let mut moves = 0;
    let entries = directory.placements(&view, &reports);
    for entry in &entries {
        let Kind::PlaceMany(places) = entry else { panic!("{entry:?}") };
        let bytes = places.encoded_len();
        assert!(bytes <= 1 << 19, "an entry has {bytes} bytes");
        moves += places.shards.iter().filter(|place| place.to.as_ref().unwrap().moving).count();
    }
    assert_eq!((moves, entries.len()), (4_800, 17));

    // Until every member supports bulk placement, each shard has its own entry.
    let older = vec![Feature::Placement.into()];
    let view = View { state: v1::DirectoryState { features: older, ..view.state }, ..view };
    let entries = directory.placements(&view, &reports);
    assert!(entries.len() > moves && entries.iter().all(|entry| matches!(entry, Kind::Place(_))));
}
