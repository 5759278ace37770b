//! Recovery from a permanent loss of quorum: the missing members are declared lost, and each affected group continues
//! with the survivor that has the newest log.
//!
//! Each surviving node stores the list of lost members itself, because the metadata group may be among the affected
//! groups. From then on, the node neither connects to them nor admits them. If they return, they could form the old
//! quorum only among themselves; but each of them checks its membership with the others before it takes part in
//! anything, and then exits. The metadata leader removes them from the member list and from every shard as soon as
//! there is a leader. The only remaining step is the one that would have needed a quorum: `Group::become_sole_member`.
//!
//! Invariants: a member with a working connection is never declared lost; a group continues with a single replica only
//! if all remaining members respond, have declared the same members lost, and have no newer log. The last condition is
//! checked here for a clear error message, and enforced by the votes themselves.

use super::{Directory, DirectoryError, GROUP, Neighbours, View, founding::propose, names};
use banyan_model::placement::{NodeId, Shard};
use banyan_proto::{
    release::Feature,
    v1::{self, directory_command::Kind},
};
use banyan_raft::{Group, SurvivorError, SurvivorState};
use banyan_storage::{Fatal, GroupId, Store};
use futures_util::future::join_all;
use prost::Message;
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};

/// Storage key of the members that this node has declared lost.
const GIVEN_UP: &str = "directory/given_up";
/// Delay before a failed proposal is retried.
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// Timeout for the votes: a survivor that has just started, or has just heard from a leader, does not vote yet.
const VOTE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the election: a single-member group elects its leader at the next tick.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Reason why members cannot be declared lost, or why a group cannot continue with a single replica.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The operation is not allowed; the text gives the reason or the remedy.
    #[error("{0}")]
    Refused(String),
    /// The replica could not continue alone.
    #[error(transparent)]
    Alone(#[from] SurvivorError),
    /// Storage failed.
    #[error("storage failed")]
    Storage(#[from] Fatal),
}

fn refused(why: impl Into<String>) -> RecoveryError {
    RecoveryError::Refused(why.into())
}

/// Returns the stored list of members that this node has declared lost.
pub(super) fn given_up(store: &Store) -> Result<BTreeSet<u64>, DirectoryError> {
    let Some(bytes) = store.meta(GIVEN_UP) else { return Ok(BTreeSet::new()) };
    let stored = v1::GiveUpMembers::decode(bytes);
    let stored = stored
        .map_err(|error| DirectoryError::Stored { what: "list of lost members", why: error.to_string() })?;
    Ok(stored.nodes.into_iter().collect())
}

impl Directory {
    /// Returns the state of this node's replica in each of its groups.
    pub async fn survey(&self) -> v1::NodeSurvey {
        let mut replicas = Vec::new();
        for group in self.inner.store.groups() {
            let Some(running) = self.inner.groups.get(group) else { continue };
            // A stopped replica cannot help.
            let Ok(standing) = running.standing().await else { continue };
            replicas.push(v1::ReplicaSurvey {
                group: group.0,
                last_term: standing.last.0,
                last_index: standing.last.1,
                committed_index: standing.committed_index,
                told_committed_index: standing.told_committed_index,
                partial: standing.is_partial,
                leads: running.serves_reads().is_ok(),
                voters: standing.voters.into_iter().map(node_set).collect(),
            });
        }
        v1::NodeSurvey {
            node: Some(self.info()),
            directory: self.views().borrow().as_ref().map(|view| view.state.clone()),
            given_up: self.inner.given_up.borrow().iter().copied().collect(),
            replicas,
        }
    }

    /// Declares members lost: from now on this node does not communicate with them. The request is idempotent.
    ///
    /// # Errors
    /// [`RecoveryError`]; then nothing has changed.
    pub async fn give_up(&self, request: v1::GiveUpRequest) -> Result<(), RecoveryError> {
        let inner = &self.inner;
        // One request at a time, because the whole list is written.
        let _only = inner.recovering.lock().await;
        self.check_cluster(request.cluster)?;
        let before = inner.given_up.borrow().clone();
        let new: BTreeSet<u64> = request
            .nodes
            .into_iter()
            .filter(|node| !before.contains(node) && !self.is_removed_in_metadata(*node))
            .collect();
        let Some(view) = self.views().borrow().clone() else {
            return Err(refused("this node has no cluster metadata yet"));
        };
        for node in &new {
            if *node == self.node().0 {
                return Err(refused("this node is not lost: it is responding"));
            }
            if !view.map.members.contains_key(&NodeId(*node)) {
                return Err(refused(format!("node {node:016x} does not exist in this cluster")));
            }
        }
        if new.is_empty() {
            return Ok(());
        }
        let nobody_is_there = || match new.iter().find(|node| inner.groups.is_up(NodeId(**node))) {
            Some(node) => Err(refused(format!("node {node:016x} is not lost: it is still connected"))),
            None => Ok(()),
        };
        if request.only_ask {
            return nobody_is_there();
        }
        // Stop admitting these members first, then check that none of them is connected.
        inner.given_up.send_replace(before.union(&new).copied().collect());
        let result = match nobody_is_there() {
            Ok(()) => self.write_given_up().await.map_err(RecoveryError::from),
            refused => refused,
        };
        if result.is_err() {
            inner.given_up.send_replace(before);
        } else {
            tracing::warn!(
                nodes = names(new.iter().copied().map(NodeId)),
                "declared members permanently lost"
            );
        }
        inner.publish_peers();
        result
    }

    async fn write_given_up(&self) -> Result<(), Fatal> {
        let nodes = self.inner.given_up.borrow().iter().copied().collect();
        let store = self.inner.store.clone();
        let bytes = v1::GiveUpMembers { nodes }.encode_to_vec();
        let result = tokio::task::spawn_blocking(move || store.put_meta(GIVEN_UP, bytes.into())).await;
        match result {
            Ok(result) => result,
            // The closure cannot panic; the runtime is shutting down, and the node with it.
            Err(_) => std::future::pending().await,
        }
    }

    fn check_cluster(&self, cluster: u64) -> Result<(), RecoveryError> {
        if self.cluster() == cluster {
            Ok(())
        } else {
            Err(refused(format!("this node belongs to cluster {:016x}, not {cluster:016x}", self.cluster())))
        }
    }

    /// Returns true if a node has been removed from the member list.
    fn is_removed_in_metadata(&self, node: u64) -> bool {
        self.views().borrow().as_ref().is_some_and(|view| view.state.removed.contains(&node))
    }

    /// Returns all nodes that may not return.
    fn gone_members(&self, view: &View) -> BTreeSet<NodeId> {
        self.inner.given_up.borrow().iter().chain(&view.state.removed).copied().map(NodeId).collect()
    }

    /// Makes this node's replica the only member of its group, and waits until it leads. Returns the index of the entry
    /// that records it.
    ///
    /// # Errors
    /// [`RecoveryError`].
    pub async fn go_on_alone<N: Neighbours>(
        &self,
        neighbours: &N,
        request: v1::GoOnRequest,
    ) -> Result<u64, RecoveryError> {
        let _only = self.inner.recovering.lock().await;
        self.check_cluster(request.cluster)?;
        let group = self.inner.groups.get(GroupId(request.group));
        let (Some(group), Some(view)) = (group, self.views().borrow().clone()) else {
            return Err(refused(format!("this node has no replica of group {}", request.group)));
        };
        let gone_nodes = self.gone_members(&view);
        let mine = group.standing().await?;
        if mine.has_majority_without(&gone_nodes) {
            return Err(SurvivorError::HasMajority.into());
        }
        let others = self.others(&view, request.group, &gone_nodes)?;
        let voters = survivors(neighbours, &others, (self.node(), &group, &mine), &gone_nodes).await?;
        let until = Instant::now() + VOTE_TIMEOUT;
        let index = loop {
            match group.become_sole_member(&gone_nodes, &voters).await {
                Err(SurvivorError::Refused { .. }) if Instant::now() < until => sleep(RETRY_DELAY).await,
                outcome => break outcome?,
            }
        };
        tracing::warn!(group = request.group, index, "group continues with this replica as its only member");
        let mut leadership = group.leadership();
        let leads = leadership.wait_for(|leadership| leadership.ready);
        match timeout(ELECTION_TIMEOUT, leads).await {
            Ok(Ok(_)) => Ok(index),
            Ok(Err(_)) => Err(SurvivorError::Stopped.into()),
            Err(_) => {
                Err(refused("the replica is now its group's only member, but has not become leader yet"))
            }
        }
    }

    /// Returns the other nodes that may have a replica of a group and were not declared lost, with their addresses.
    fn others(
        &self,
        view: &View,
        group: u64,
        gone_nodes: &BTreeSet<NodeId>,
    ) -> Result<BTreeMap<NodeId, String>, RecoveryError> {
        let me = self.node();
        let is_on: Box<dyn Fn(NodeId) -> bool> = if group == GROUP {
            Box::new(|_| true)
        } else {
            // Once the removal of the lost members is applied here, the local metadata includes every completed shard
            // move.
            if let Some(node) =
                self.inner.given_up.borrow().iter().find(|node| !self.is_removed_in_metadata(**node))
            {
                return Err(refused(format!(
                    "node {node:016x} has not been removed from the member list yet: recover the metadata group first"
                )));
            }
            let shard: Option<Shard> = view.placed().find(|shard| shard.id.0 == group).cloned();
            match shard.filter(|shard| shard.is_on(me)) {
                Some(shard) => Box::new(move |node| shard.is_on(node)),
                None => return Err(refused(format!("this node is no longer a member of group {group}"))),
            }
        };
        let members = view.map.members.iter();
        let others = members.filter(|(node, _)| **node != me && !gone_nodes.contains(node) && is_on(**node));
        Ok(others.map(|(node, member)| (*node, member.address.clone())).collect())
    }

    /// Removes lost members from the member list whenever this node is the metadata leader.
    pub(super) async fn remove_given_up(&self, group: &Group) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        let mut leadership = group.leadership();
        let mut given_up = self.inner.given_up.subscribe();
        loop {
            let view = views.borrow_and_update().clone();
            let nodes: Vec<u64> = given_up.borrow_and_update().iter().copied().collect();
            let is_due = |view: &View| nodes.iter().any(|node| !view.state.removed.contains(node));
            if leadership.borrow_and_update().ready
                && let Some(view) = view.filter(|view| is_due(view) && view.can_give_up(&nodes))
            {
                let command = Kind::GiveUp(v1::GiveUpMembers { nodes });
                match propose(group, command).await {
                    Ok(_) => {
                        tracing::info!(epoch = view.state.epoch, "removed lost members from the member list")
                    }
                    Err(error) => tracing::debug!(%error, "failed to remove lost members; will retry"),
                }
                sleep(RETRY_DELAY).await;
                continue;
            }
            tokio::select! {
                changed = views.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
                changed = leadership.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
                changed = given_up.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
            }
        }
    }
}

impl View {
    /// Returns true if all remaining members support the command that removes lost members; an older release would stop
    /// at it.
    fn can_give_up(&self, nodes: &[u64]) -> bool {
        let mut members_left = self.state.members.iter().filter(|member| !nodes.contains(&member.node));
        members_left.all(|member| Feature::Placement.is_in(&member.features))
    }
}

/// Queries all remaining members. Returns the members whose votes are needed: those with a complete replica.
async fn survivors<N: Neighbours>(
    neighbours: &N,
    others: &BTreeMap<NodeId, String>,
    (me, group, mine): (NodeId, &Group, &SurvivorState),
    gone_nodes: &BTreeSet<NodeId>,
) -> Result<BTreeSet<NodeId>, RecoveryError> {
    // If one of the lost members returns, no survivor may vote with it.
    let shut_out: BTreeSet<NodeId> =
        mine.voters.iter().flatten().copied().filter(|node| gone_nodes.contains(node)).collect();
    let surveys =
        others.iter().map(|(node, address)| async move { (*node, neighbours.survey(address).await) });
    let mut voters = BTreeSet::new();
    for (node, survey) in join_all(surveys).await {
        let survey = survey.map_err(|error| {
            refused(format!("node {node} does not respond and has not been declared lost: {error}"))
        })?;
        if survey.node.as_ref().is_none_or(|info| info.node != node.0) {
            return Err(refused(format!("a different node responds at the address of node {node}")));
        }
        let off = survey.directory.as_ref().map(|state| state.removed.as_slice()).unwrap_or_default();
        if let Some(missing) =
            shut_out.iter().find(|node| !survey.given_up.contains(&node.0) && !off.contains(&node.0))
        {
            return Err(refused(format!("node {node} has not declared node {missing} lost")));
        }
        let Some(replica) = survey.replicas.iter().find(|replica| replica.group == group.id().0) else {
            continue;
        };
        if replica.leads {
            return Err(refused(format!("node {node} leads group {}", group.id())));
        }
        if replica.partial {
            continue;
        }
        let last = (replica.last_term, replica.last_index);
        if last > mine.last {
            return Err(refused(format!(
                "node {node} has a newer log: it ends with entry {} of term {}, this node's with entry {} of term {}",
                last.1, last.0, mine.last.1, mine.last.0
            )));
        }
        // Without this tie-breaker, two replicas that try concurrently would reject each other forever.
        if last == mine.last && node < me {
            return Err(refused(format!(
                "node {node} has the same log and a lower ID: the group must continue on that node"
            )));
        }
        voters.insert(node);
    }
    Ok(voters)
}

fn node_set(nodes: BTreeSet<NodeId>) -> v1::NodeSet {
    v1::NodeSet { nodes: nodes.into_iter().map(|node| node.0).collect() }
}
