//! Cluster bootstrap: a node initializes a cluster with the other initial members, joins one, or resumes its stored
//! membership.
//!
//! The initial members contact each other until all have responded. Each then knows the same set of initial members,
//! derives the same cluster number from it, and stores that number before it starts group 0 with all initial members as
//! voters. The first leader proposes the initial state, which is the same on all of them. Every step may be repeated
//! after a crash.
//!
//! All nodes may have the same settings: a node that is not listed in `initial_members` joins through `join`, and so
//! does an initial member that finds an existing cluster, at another initial member or through `join`. Without `join`,
//! such an initial member is rejected.
//!
//! **Why there are never two clusters.** A cluster does nothing before a quorum of its initial members has stored its
//! number, and a node stores only one number in its lifetime. If a second cluster becomes active, the two quorums
//! therefore share an address at which an initial member of the first cluster lost its disk and its replacement
//! initialized the second. The replacement does so only after every listed address has responded since its start and
//! reported either no cluster or the same one. So the entire first quorum has lost its disks, and the first cluster
//! survives at most in members that joined later. Those members are contacted through `join` before anything is
//! initialized. The node waits for an address in `join` that does not respond, or a name that does not resolve, because
//! the other node may have been started at the same time; after [`JOIN_WAIT_MAX`] it counts as absent. If all other
//! members are down while every initial member starts with an empty disk, that cannot be distinguished from a first
//! start.
//!
//! The worst outcome is a stall: an initial member that loses its disk during initialization leaves the others with a
//! cluster number that can no longer reach a quorum. They log this, and an operator has to delete their data.

use super::{
    Config, Directory, DirectoryError, GROUP, NeighbourError, Neighbours, features::common,
    meta_group::CHANGED,
};
use crate::clock;
use banyan_client::cluster::number;
use banyan_model::placement::{NodeId, ShardMap};
use banyan_proto::v1;
use banyan_raft::Group;
use banyan_storage::Store;
use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    error::Error,
    time::Duration,
};
use tokio::{sync::oneshot, time::Instant};
use xxhash_rust::xxh3::xxh3_64;

/// Storage key of the members with which this node initialized the cluster (an encoded `DirectoryState`); written
/// before group 0 starts.
const FOUNDED: &str = "directory/founded";
/// Storage key of the members that this node knew when it joined.
const JOINED: &str = "directory/joined";

const RETRY_DELAY: Duration = Duration::from_millis(300);
/// Number of rounds without a response after which a warning is logged.
const ROUNDS_TO_WARN: u32 = 10;
/// Time that initial members wait for an address or name in `join` that does not respond or resolve.
pub(super) const JOIN_WAIT_MAX: Duration = Duration::from_secs(10);

/// Number and initial members of a cluster.
type Founders = (u64, BTreeMap<NodeId, v1::NodeInfo>);

/// How a node without a cluster obtains one.
enum ClusterChoice {
    /// Initialize the cluster with this number and these initial members.
    Found(u64, BTreeMap<NodeId, v1::NodeInfo>),
    /// Join the cluster with this state, which has admitted the node.
    Join(Box<v1::DirectoryState>),
}

/// Nodes that responded in one round, by address.
struct ReachableNodes {
    founders: Vec<(String, v1::NodeInfo)>,
    members: Vec<(String, v1::NodeInfo)>,
    /// True if an address in `join` did not respond, or a name did not resolve.
    is_anybody_silent: bool,
}

/// Reason why the cluster could not be initialized or joined. Each one requires action by an operator.
#[derive(Debug, thiserror::Error)]
pub enum FoundingError {
    /// The settings specify neither initial members nor members to join.
    #[error("this node has no cluster yet: set `initial_members` to initialize one, or `join` to join one")]
    NoCluster,
    /// Another initial member has a different member list or different settings.
    #[error(
        "the initial member at {address} has different `initial_members`, initial cluster settings or backup: use the same on all initial members"
    )]
    Differs {
        /// Address of the other initial member.
        address: String,
    },
    /// Another initial member belongs to a cluster that this node does not belong to.
    #[error(
        "the initial member at {address} belongs to cluster {cluster:016x}, but this node does not: \
         if this node's data was lost, set `join` too"
    )]
    OtherCluster {
        /// Address of the other initial member.
        address: String,
        /// Number of its cluster.
        cluster: u64,
    },
    /// Two listed addresses belong to the same node, or two nodes have the same data.
    #[error(
        "{address} and {other} are the same node {node:016x}: the node is listed twice, or its data directory was copied"
    )]
    SameNode {
        /// An address.
        address: String,
        /// The other address.
        other: String,
        /// The node.
        node: u64,
    },
    /// The cluster rejected this node.
    #[error("{address} rejected this node: {why}")]
    Refused {
        /// Address of the member that rejected the node.
        address: String,
        /// The reason.
        why: String,
    },
}

/// Returns the cluster number (0: none) and the members known when this node initialized or joined the cluster.
pub(super) fn stored(store: &Store) -> Result<(u64, BTreeMap<NodeId, String>), DirectoryError> {
    let state = stored_state(store)?.unwrap_or_default();
    Ok((state.cluster, addresses(&state)))
}

/// Returns the state that this node stored when it initialized or joined its cluster.
pub(super) fn stored_state(store: &Store) -> Result<Option<v1::DirectoryState>, DirectoryError> {
    store.meta(FOUNDED).or_else(|| store.meta(JOINED)).map(decode).transpose()
}

/// Returns true if this node joined its cluster instead of initializing it.
pub(super) fn has_joined(store: &Store) -> bool {
    store.meta(JOINED).is_some()
}

fn decode(bytes: Bytes) -> Result<v1::DirectoryState, DirectoryError> {
    v1::DirectoryState::decode(bytes)
        .map_err(|error| DirectoryError::Stored { what: "list of members", why: error.to_string() })
}

fn addresses(state: &v1::DirectoryState) -> BTreeMap<NodeId, String> {
    state.members.iter().map(|member| (NodeId(member.node), member.address.clone())).collect()
}

/// Returns a digest of the settings that must be the same on every initial member; 0 for any other node.
fn digest(config: &Config, restored: Option<&v1::Restored>) -> u64 {
    if !config.founds() {
        return 0;
    }
    let mut founders = config.founders.clone();
    founders.sort_unstable();
    let founding = &config.founding;
    let settings = v1::DirectoryState {
        members: founders.into_iter().map(|address| v1::NodeInfo { address, ..Default::default() }).collect(),
        settings: Some(settings(config, 0)),
        // The message is only hashed, so an unrelated numeric field can carry the number of shards.
        epoch: founding.shards,
        // The members may have mounted the archive at different paths.
        restored: restored.map(|restored| v1::Restored { archive: String::new(), ..restored.clone() }),
        ..Default::default()
    };
    xxh3_64(&settings.encode_to_vec()).max(1)
}

fn settings(config: &Config, founded_at_ms: i64) -> v1::Settings {
    let founding = &config.founding;
    v1::Settings {
        scl_id: founding.scl_id.clone(),
        scl_base: founding.scl_base.clone(),
        authorities: founding.authorities.clone(),
        replication_factor: founding.replication_factor,
        founded_at_ms,
    }
}

/// Resolves the names in `join`. Returns their addresses, including this node's own, and whether every name resolved.
pub(super) async fn resolved<N: Neighbours>(config: &Config, neighbours: &N) -> (BTreeSet<String>, bool) {
    let responses = join_all(config.join.iter().map(|name| neighbours.resolve(name))).await;
    let mut addresses = BTreeSet::new();
    let mut have_all = true;
    for found in responses {
        match found {
            Ok(found) => {
                have_all &= !found.is_empty();
                addresses.extend(found);
            }
            Err(error) => {
                have_all = false;
                tracing::debug!(error = &error as &dyn Error, "cannot resolve a name in `join` yet");
            }
        }
    }
    (addresses, have_all)
}

impl Directory {
    /// Waits until this node has a cluster. Returns the initial members if this node is one of them.
    pub(super) async fn enter<N: Neighbours>(
        &self,
        neighbours: &N,
    ) -> Result<BTreeMap<NodeId, v1::NodeInfo>, DirectoryError> {
        let store = &self.inner.store;
        if let Some(bytes) = store.meta(FOUNDED) {
            self.check_backup().await?;
            return Ok(decode(bytes)?
                .members
                .into_iter()
                .map(|member| (NodeId(member.node), member))
                .collect());
        }
        if has_joined(store) {
            return Ok(BTreeMap::new());
        }
        let (cluster, founders) = match self.found_or_join(neighbours).await? {
            ClusterChoice::Found(cluster, founders) => (cluster, founders),
            ClusterChoice::Join(state) => {
                tracing::info!(
                    cluster = number(state.cluster),
                    members = state.members.len(),
                    "joined a cluster"
                );
                self.remember(JOINED, *state).await?;
                return Ok(BTreeMap::new());
            }
        };
        let founders: BTreeMap<NodeId, v1::NodeInfo> =
            founders.into_iter().map(|(node, info)| (node, v1::NodeInfo { cluster, ..info })).collect();
        let members: Vec<v1::NodeInfo> = founders.values().cloned().collect();
        // For a restored cluster, store the full state: the backup may be gone when it is proposed.
        let state = self.restored_state(cluster, members.clone()).unwrap_or_else(|| v1::DirectoryState {
            cluster,
            members,
            ..Default::default()
        });
        self.remember(FOUNDED, state).await?;
        tracing::info!(cluster = number(cluster), founders = founders.len(), "initializing a new cluster");
        Ok(founders)
    }

    /// Returns the digest of the settings that must be the same on every initial member.
    pub(super) fn founding_digest(&self) -> u64 {
        digest(&self.inner.config, self.inner.restore.from.as_ref())
    }

    /// Contacts initial members and other members until this node can initialize or join a cluster.
    async fn found_or_join<N: Neighbours>(&self, neighbours: &N) -> Result<ClusterChoice, DirectoryError> {
        let config = &self.inner.config;
        let founds = config.founds();
        let joins = !config.join.is_empty();
        if !founds && !joins {
            // Checked only here: a node that has a cluster may have a new address.
            return Err(if config.founders.is_empty() {
                FoundingError::NoCluster.into()
            } else {
                DirectoryError::Config {
                    setting: "initial_members",
                    why: "must contain this node's own address, spelled identically, unless `join` is set"
                        .to_owned(),
                }
            });
        }
        let start = Instant::now();
        let mut is_backup_checked = false;
        // The latest response of each initial member.
        let mut infos: BTreeMap<String, v1::NodeInfo> =
            BTreeMap::from([(config.address.clone(), self.info())]);
        for round in 1_u32.. {
            let is_late = round.is_multiple_of(ROUNDS_TO_WARN);
            let ReachableNodes { founders, members, is_anybody_silent } =
                self.contact_nodes(neighbours, is_late).await;
            for (address, info) in founders {
                if founds && info.founding != self.founding_digest() {
                    match info.cluster {
                        0 => return Err(FoundingError::Differs { address }.into()),
                        // A node that has a cluster no longer needs its initial settings, and may run with different
                        // ones.
                        cluster if !joins => {
                            return Err(FoundingError::OtherCluster { address, cluster }.into());
                        }
                        _ => {}
                    }
                }
                // Use the listed address: all initial members were given it, and it has reached the node.
                infos.insert(address.clone(), v1::NodeInfo { address, ..info });
            }
            let members_known = infos.iter().map(|(address, info)| (address.clone(), info.cluster));
            let members_known =
                members_known.chain(members.into_iter().map(|(address, info)| (address, info.cluster)));
            let mut clusters: BTreeMap<String, u64> =
                members_known.filter(|(_, cluster)| *cluster != 0).collect();
            let is_complete = founds && infos.len() == config.founders.len();
            let founding = is_complete.then(|| self.founding(&infos)).transpose()?;
            if let Some((cluster, _)) = &founding {
                // Another initial member of the same cluster may be ahead of this node.
                clusters.retain(|_, other| other != cluster);
            }
            if joins {
                if let Some(state) = self.join_any(neighbours, clusters.keys(), is_late).await? {
                    return Ok(ClusterChoice::Join(Box::new(state)));
                }
            } else if founding.is_some()
                && let Some((address, cluster)) = clusters.pop_first()
            {
                return Err(FoundingError::OtherCluster { address, cluster }.into());
            }
            if founds && clusters.is_empty() && !is_backup_checked {
                // A backup is only needed if there is no cluster. Reading it takes long, so contact all nodes again
                // afterwards.
                self.check_backup().await?;
                is_backup_checked = true;
                continue;
            }
            if let Some((cluster, founders)) = founding
                && clusters.is_empty()
            {
                // An initial member that has already stored the cluster number has already waited for the `join`
                // addresses.
                let is_begun = founders.values().any(|founder| founder.cluster == cluster);
                if is_begun || !is_anybody_silent || start.elapsed() >= JOIN_WAIT_MAX {
                    return Ok(ClusterChoice::Found(cluster, founders));
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Err(FoundingError::NoCluster.into())
    }

    /// Contacts the other initial members, and every address that `join` resolves to, once.
    async fn contact_nodes<N: Neighbours>(&self, neighbours: &N, is_late: bool) -> ReachableNodes {
        let config = &self.inner.config;
        let others = config.founders.iter().filter(|founder| **founder != config.address).cloned();
        let (founders, (members, have_all)) =
            futures_util::join!(self.identify_all(neighbours, others), async {
                let (addresses, have_all) = resolved(config, neighbours).await;
                (self.identify_all(neighbours, addresses).await, have_all)
            });
        let is_anybody_silent = !have_all || members.iter().any(|(_, said)| said.is_err());
        let answers = |said: Vec<(String, Result<v1::NodeInfo, NeighbourError>)>| {
            let response = |(address, said): (String, Result<v1::NodeInfo, NeighbourError>)| match said {
                Ok(info) => Some((address, info)),
                Err(error) => {
                    if is_late {
                        tracing::warn!(
                            error = &error as &dyn Error,
                            "waiting for an initial member or a node in `join` to respond"
                        );
                    }
                    None
                }
            };
            said.into_iter().filter_map(response).collect()
        };
        ReachableNodes { founders: answers(founders), members: answers(members), is_anybody_silent }
    }

    /// Contacts these addresses concurrently.
    async fn identify_all<N: Neighbours>(
        &self,
        neighbours: &N,
        addresses: impl IntoIterator<Item = String>,
    ) -> Vec<(String, Result<v1::NodeInfo, NeighbourError>)> {
        let ask = |address: String| async move {
            let response = neighbours.identify(&address, self.info()).await;
            (address, response)
        };
        join_all(addresses.into_iter().map(ask)).await
    }

    /// Asks members of a running cluster to admit this node. Returns `None` if no member can do so now.
    async fn join_any<N: Neighbours>(
        &self,
        neighbours: &N,
        addresses: impl Iterator<Item = &String>,
        is_late: bool,
    ) -> Result<Option<v1::DirectoryState>, FoundingError> {
        for address in addresses {
            match self.join_at(neighbours, address).await {
                Ok(joined) => return joined.map(Some),
                Err(error) if is_late => {
                    tracing::warn!(error = &error as &dyn Error, "cannot join the cluster yet");
                }
                Err(_) => {}
            }
        }
        Ok(None)
    }

    /// Returns the cluster that these initial members form, with its number.
    fn founding(&self, met: &BTreeMap<String, v1::NodeInfo>) -> Result<Founders, FoundingError> {
        let mut founders: BTreeMap<NodeId, v1::NodeInfo> = BTreeMap::new();
        for (address, info) in met {
            if let Some(other) = founders.insert(NodeId(info.node), info.clone()) {
                let address = address.clone();
                let other = other.address;
                return Err(FoundingError::SameNode { address, other, node: info.node });
            }
        }
        let ids: Vec<u8> = founders.keys().flat_map(|node| node.0.to_be_bytes()).collect();
        let cluster = xxh3_64(&[ids.as_slice(), &self.founding_digest().to_be_bytes()].concat()).max(1);
        Ok((cluster, founders))
    }

    /// Makes one attempt to join through `address`. The inner error is final.
    async fn join_at<N: Neighbours>(
        &self,
        neighbours: &N,
        address: &str,
    ) -> Result<Result<v1::DirectoryState, FoundingError>, NeighbourError> {
        let state = neighbours.state(address).await?;
        let mut at = address.to_owned();
        // The first member may redirect to the leader.
        for _ in 0..2 {
            let me = v1::NodeInfo { cluster: state.cluster, ..self.info() };
            let reply = neighbours.join(&at, me).await?;
            if reply.accepted {
                return Ok(Ok(state));
            }
            if reply.r#final {
                return Ok(Err(FoundingError::Refused { address: at, why: reply.why }));
            }
            if reply.leader_address.is_empty() {
                return Err(NeighbourError { address: at, why: reply.why });
            }
            at = reply.leader_address;
        }
        Err(NeighbourError {
            address: at,
            why: "the leader of the metadata group has just changed".to_owned(),
        })
    }

    /// Stores the state of the cluster, which commits this node to it.
    async fn remember(&self, key: &'static str, members: v1::DirectoryState) -> Result<(), DirectoryError> {
        let store = self.inner.store.clone();
        let bytes = Bytes::from(members.encode_to_vec());
        let result = tokio::task::spawn_blocking(move || store.put_meta(key, bytes)).await;
        // The closure cannot panic and is not cancelled; if the runtime is shutting down, so is this node.
        result.map_err(|_| DirectoryError::Stopped)??;
        self.inner.book.send_replace(addresses(&members));
        self.inner.cluster.send_replace(members.cluster);
        self.inner.publish_peers();
        Ok(())
    }

    /// Proposes the initial state whenever this node leads, until there is a state. After that, the future never
    /// completes.
    pub(super) async fn propose_founding(
        &self,
        group: &Group,
        founders: BTreeMap<NodeId, v1::NodeInfo>,
    ) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        let mut leadership = group.leadership();
        while views.borrow_and_update().is_none() && !founders.is_empty() {
            if leadership.borrow_and_update().ready {
                if founders.len() > 1 && !clock::is_confirmed() {
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
                let command = v1::directory_command::Kind::Found(self.founding_state(&founders)?);
                if let Err(error) = propose(group, command).await {
                    tracing::debug!(
                        error = &error as &dyn std::error::Error,
                        "failed to propose the initial cluster state"
                    );
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                continue;
            }
            tokio::select! {
                _ = views.changed() => {}
                changed = leadership.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
            }
        }
        std::future::pending().await
    }

    fn founding_state(
        &self,
        founders: &BTreeMap<NodeId, v1::NodeInfo>,
    ) -> Result<v1::DirectoryState, DirectoryError> {
        let config = &self.inner.config;
        if let Some(restored) = stored_state(&self.inner.store)?.filter(|known| known.restored.is_some()) {
            return Ok(restored);
        }
        let nodes: Vec<NodeId> = founders.keys().copied().collect();
        let factor = usize::try_from(config.founding.replication_factor).unwrap_or(usize::MAX);
        let map = ShardMap::found(config.founding.shards, &nodes, factor);
        Ok(v1::DirectoryState {
            cluster: self.cluster(),
            epoch: map.epoch,
            members: founders.values().cloned().collect(),
            shards: map.shards.iter().map(Into::into).collect(),
            keys: Some(super::shards::keys_group_after(&map.shards, &nodes, factor)),
            settings: Some(settings(config, clock::now().0)),
            features: common(&founders.values().cloned().collect::<Vec<_>>()),
            ..Default::default()
        })
    }
}

/// Proposes a command to group 0 and waits until it is applied. Returns whether it changed the metadata; a command has
/// no effect if a conflicting change was committed first.
pub(super) async fn propose(
    group: &Group,
    kind: v1::directory_command::Kind,
) -> Result<bool, banyan_raft::ProposeError> {
    debug_assert_eq!(group.id().0, GROUP);
    let (sender, receiver) = oneshot::channel();
    let command = v1::DirectoryCommand { kind: Some(kind) }.encode_to_vec();
    group.propose(command.into(), move |result| {
        // The receiver is gone when the node is stopping.
        let _ = sender.send(result);
    });
    let response = receiver.await.unwrap_or(Err(banyan_raft::ProposeError::Unknown))?;
    Ok(response == CHANGED)
}
