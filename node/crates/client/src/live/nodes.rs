//! The connections to all nodes, and the edges that can be reached through them.

use super::LiveError;
use crate::{Client, Map};
use banyan_model::placement::NodeId;
use banyan_proto::v1::{self, live_clients_client::LiveClientsClient, live_reply, live_request};
use futures_util::future::join_all;
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::timeout;
use tonic::{Code, Response, Status, transport::Channel};

/// Timeout for a connection and its first response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for a later call. It includes the node's timeouts for the audit log and for an edge.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type Service = LiveClientsClient<Channel>;

pub(super) struct Nodes {
    pub(super) map: Arc<Map>,
    /// The nodes that have responded, with their addresses.
    services: Vec<(String, Service)>,
    /// A sentence for each of the others.
    pub(super) unresponsive: Vec<String>,
    pub(super) edges: BTreeMap<u64, Edge>,
}

#[derive(Default)]
pub(super) struct Edge {
    pub(super) name: String,
    /// A node to which the edge has a stream.
    relay: Option<Service>,
}

impl Nodes {
    pub(super) async fn connect(client: &Client) -> Result<Nodes, LiveError> {
        let map = client.state().map();
        let map = map.ok_or_else(|| LiveError::Unavailable("the cluster is not known yet".to_owned()))?;
        let responses = join_all(map.members.keys().map(|node| connect(client, *node))).await;
        let mut nodes = Nodes {
            map: Arc::clone(&map),
            services: Vec::new(),
            unresponsive: Vec::new(),
            edges: BTreeMap::new(),
        };
        for (member, response) in map.members.values().zip(responses) {
            match response {
                Ok((service, edges)) => {
                    for v1::LiveEdge { id, name } in edges {
                        let edge = nodes.edges.entry(id).or_default();
                        if !name.is_empty() {
                            *edge = Edge { name, relay: Some(service.clone()) };
                        }
                    }
                    nodes.services.push((member.address.clone(), service));
                }
                Err(status) => nodes.unresponsive.push(node_failure(&member.address, &status)),
            }
        }
        if nodes.services.is_empty() {
            return Err(LiveError::Unavailable(nodes.unresponsive.join("; ")));
        }
        Ok(nodes)
    }

    /// Returns an edge's reply, or a sentence that names the edge and the failure.
    pub(super) async fn ask_edge(
        &self,
        id: u64,
        request: live_request::Kind,
    ) -> Result<live_reply::Kind, String> {
        let Some(mut relay) = self.edges.get(&id).and_then(|edge| edge.relay.clone()) else {
            return Err(self.edge_failure(id, "it has just failed, or runs release 0.4.0 or earlier"));
        };
        let request = v1::LiveRequest { edge: id, number: 0, kind: Some(request) };
        match within(CALL_TIMEOUT, relay.relay(request)).await.map(|reply| reply.into_inner().kind) {
            Ok(Some(live_reply::Kind::Rejected(why))) => Err(self.edge_failure(id, &why)),
            Ok(Some(reply)) => Ok(reply),
            Ok(None) => Err(self.unexpected(id)),
            Err(status) => Err(self.edge_failure(id, status.message())),
        }
    }

    pub(super) fn unexpected(&self, edge: u64) -> String {
        self.edge_failure(edge, "unexpected response")
    }

    pub(super) fn edge_failure(&self, id: u64, why: &str) -> String {
        match self.edges.get(&id).filter(|edge| !edge.name.is_empty()) {
            Some(edge) => format!("edge {} ({id:016x}): {why}", edge.name),
            None => format!("edge {id:016x}: {why}"),
        }
    }

    /// Queries every node about the shards that it leads. Adds the nodes and shards that are missing to `unresponsive`.
    pub(super) async fn ask_leaders<T, A: Future<Output = Result<Response<T>, Status>>>(
        &self,
        query: impl Fn(Service) -> A,
        shards: impl Fn(&T) -> &[u64],
        unresponsive: &mut Vec<String>,
    ) -> Vec<T> {
        let responses =
            join_all(self.services.iter().map(|(_, service)| within(CALL_TIMEOUT, query(service.clone()))))
                .await;
        let mut pages = Vec::new();
        for ((address, _), response) in self.services.iter().zip(responses) {
            match response {
                Ok(page) => pages.push(page.into_inner()),
                Err(status) => unresponsive.push(node_failure(address, &status)),
            }
        }
        let covered: HashSet<u64> = pages.iter().flat_map(&shards).copied().collect();
        let mut missing = self.map.shards.shards.iter().filter(|shard| !covered.contains(&shard.id.0));
        if let Some(first) = missing.next() {
            unresponsive.push(match missing.count() {
                0 => format!("shard {}: no leader has responded", first.id.0),
                others => format!("shard {} and {others} more: no leader has responded", first.id.0),
            });
        }
        unresponsive.sort();
        unresponsive.dedup();
        pages
    }
}

async fn connect(client: &Client, node: NodeId) -> Result<(Service, Vec<v1::LiveEdge>), Status> {
    within(CONNECT_TIMEOUT, async {
        let channel = client.connect(node).await.map_err(|error| Status::unavailable(error.to_string()))?;
        let mut service = LiveClientsClient::new(channel);
        let edges = service.edges(v1::LiveEdgesRequest {}).await?.into_inner().edges;
        Ok((service, edges))
    })
    .await
}

async fn within<T>(limit: Duration, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    timeout(limit, call)
        .await
        .unwrap_or_else(|_| Err(Status::unavailable("timed out waiting for a response")))
}

fn node_failure(address: &str, status: &Status) -> String {
    let why = if status.code() == Code::Unimplemented {
        "it runs release 0.4.0 or earlier"
    } else {
        status.message()
    };
    format!("node {address}: {why}")
}
