//! The cluster map: members, shards and the SCL's names. The client fetches it from any responsive node.

use crate::{Tls, TransportError, connect, failover::History};
use banyan_model::{
    Scl,
    placement::{NodeId, Shard, ShardMap},
};
use banyan_program::exit_reason::sentence;
use banyan_proto::{
    convert::ConversionError,
    directory,
    v1::{self, directory_client::DirectoryClient},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::watch;

/// The cluster's state according to the metadata group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Map {
    /// The cluster id.
    pub cluster: u64,
    /// The shards, with their slots and replicas.
    pub shards: ShardMap,
    /// The key group, which owns no slots. `None` if the cluster has none yet.
    pub keys: Option<Shard>,
    /// All members.
    pub members: BTreeMap<NodeId, Member>,
    /// Names of the SCL.
    pub scl: Scl,
    /// The features that the cluster has enabled.
    pub features: Vec<v1::Feature>,
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// `host:port` of the member's gRPC server.
    pub address: String,
    /// The member's failure zone.
    pub zone: String,
    /// The member's release.
    pub version: String,
}

impl TryFrom<&v1::DirectoryState> for Map {
    type Error = ConversionError;

    fn try_from(state: &v1::DirectoryState) -> Result<Map, ConversionError> {
        let member = |info: &v1::NodeInfo| {
            let member = Member {
                address: info.address.clone(),
                zone: info.zone.clone(),
                version: info.version.clone(),
            };
            (NodeId(info.node), member)
        };
        let settings = state.settings.as_ref().ok_or(ConversionError::Missing("settings"))?;
        Ok(Map {
            cluster: state.cluster,
            shards: state.try_into()?,
            keys: state.keys.as_ref().map(Into::into),
            members: state.members.iter().map(member).collect(),
            scl: Scl {
                id: settings.scl_id.clone(),
                base: settings.scl_base.clone(),
                authorities: settings.authorities.clone(),
                founded_at: banyan_model::Timestamp(settings.founded_at_ms),
            },
            features: state.features.clone(),
        })
    }
}

/// Timeout for the first map, after which the client tries another node. A node that has not joined a cluster has no
/// map.
const FIRST_MAP_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between two rounds over all known nodes.
const ROUND_DELAY: Duration = Duration::from_millis(200);
/// Maximum number of nodes whose failures are reported.
const FAILURES_SHOWN: usize = 3;

/// Follows the cluster metadata on any node, forever. Calls `publish` with each newer map, and `fail` with the errors
/// after each round over all nodes.
pub(crate) async fn follow(
    seeds: Vec<String>,
    tls: Option<Tls>,
    publish: impl Fn(Map, History),
    fail: impl Fn(String),
    map: watch::Receiver<Option<Arc<Map>>>,
) {
    let mut received = directory::Received::default();
    loop {
        let mut addresses = seeds.clone();
        if let Some(map) = &*map.borrow() {
            let members = map.members.values().map(|member| &member.address);
            addresses.extend(members.filter(|address| !seeds.contains(address)).cloned());
        }
        // A random start spreads the clients over the nodes.
        let first = rand::random_range(0..addresses.len().max(1));
        addresses.rotate_left(first);
        let mut failures = BTreeMap::new();
        for address in addresses {
            if let Err(error) = follow_one(&address, tls.as_ref(), &publish, &map, &mut received).await {
                failures.insert(address.clone(), sentence(&error));
                tracing::debug!(
                    node = address,
                    error = &error as &dyn std::error::Error,
                    "failed to follow the cluster map on a node"
                );
            }
        }
        fail(summary(failures));
        tokio::time::sleep(ROUND_DELAY).await;
    }
}

/// Formats the errors of the first few nodes, sorted by address.
fn summary(failures: BTreeMap<String, String>) -> String {
    let more = failures.len().saturating_sub(FAILURES_SHOWN);
    let first = failures.into_iter().take(FAILURES_SHOWN);
    let mut text = first.map(|(address, why)| format!("{address}: {why}")).collect::<Vec<_>>().join("; ");
    if more > 0 {
        text.push_str(&format!("; {more} more"));
    }
    text
}

#[derive(Debug, thiserror::Error)]
enum FollowError {
    #[error("node is unreachable")]
    Transport(#[from] TransportError),
    #[error("stream closed by the node: {0}")]
    Status(String),
    #[error("timed out waiting for the cluster map; the cluster is not initialized yet")]
    NoMap,
    #[error("failed to decode the cluster map")]
    Malformed(#[from] ConversionError),
    #[error("node belongs to cluster {theirs:016x}, expected {ours:016x}")]
    OtherCluster { ours: u64, theirs: u64 },
}

impl From<tonic::Status> for FollowError {
    fn from(status: tonic::Status) -> FollowError {
        FollowError::Status(format!("{}: {}", status.code(), status.message()))
    }
}

/// Follows the cluster metadata on one node. `received` holds the state that other nodes have already sent.
async fn follow_one(
    address: &str,
    tls: Option<&Tls>,
    publish: &impl Fn(Map, History),
    map: &watch::Receiver<Option<Arc<Map>>>,
    received: &mut directory::Received,
) -> Result<(), FollowError> {
    let current = || map.borrow().as_ref().map(|map| (map.cluster, map.shards.epoch));
    let channel = connect(address, tls).await?;
    let request = v1::WatchRequest { after_epoch: received.epoch(), takes_changes: true };
    let opening = tokio::time::timeout(FIRST_MAP_TIMEOUT, async {
        let mut states = DirectoryClient::new(channel).watch(request).await?.into_inner();
        // A client that already has a map need not wait for one.
        let first = if current().is_none() { states.message().await? } else { None };
        Ok::<_, tonic::Status>((states, first))
    });
    let (mut states, mut next) = opening.await.map_err(|_| FollowError::NoMap)??;
    loop {
        if let Some(message) = next {
            if let Some((ours, _)) = current()
                && ours != message.cluster
            {
                return Err(FollowError::OtherCluster { ours, theirs: message.cluster });
            }
            let newer = received.add(message)?.filter(|state| {
                // Another node may be behind.
                current().is_none_or(|(_, epoch)| epoch < state.epoch)
            });
            let history = |state: &v1::DirectoryState| History {
                cluster: state.cluster,
                mode: state.mode(),
                restored: state.restored.clone(),
            };
            match newer.map(|state| (Map::try_from(state), history(state))) {
                None => {}
                Some((Ok(newer), history)) => publish(newer, history),
                Some((Err(unreadable), _)) => {
                    *received = directory::Received::default();
                    return Err(unreadable.into());
                }
            }
        } else if current().is_none() {
            return Err(FollowError::NoMap);
        }
        next = states.message().await?;
        if next.is_none() {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_that_reaches_no_node_reports_why() {
        // The port is free again, so the connection is refused.
        let port = std::net::TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
        let address = port.expect("the loopback has ports").to_string();
        let client = crate::Client::new(crate::Config { nodes: vec![address.clone()], ..Default::default() });
        let client = client.expect("valid settings");
        let mut failure = client.failure();
        let why = tokio::time::timeout(Duration::from_secs(20), failure.wait_for(|why| !why.is_empty()));
        let why = why.await.expect("the first round is short").expect("the client lives").clone();
        assert!(why.starts_with(&address) && why.contains("refused"), "{why}");
    }

    #[test]
    fn a_summary_names_a_few_nodes() {
        let failures = |count: usize| (1..=count).map(|n| (format!("n{n}"), "refused".to_owned())).collect();
        assert_eq!(summary(failures(1)), "n1: refused");
        assert_eq!(summary(failures(5)), "n1: refused; n2: refused; n3: refused; 2 more");
    }
}
