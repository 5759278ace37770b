//! Recovery from the permanent loss of members that takes away the majority of a group: the lost members are given up,
//! and each such group continues with the survivor that has the newest log.
//!
//! Each surviving node stores the list of given-up members itself, because the directory may be among the lost groups.
//! From then on it neither connects to them nor admits them. If they return, they could form the old majority only
//! among themselves; but each of them asks the others before it takes part in anything, and then exits. The directory's
//! leader removes them from the member list and from every shard as soon as there is a leader. The only step left is
//! the one that would have needed a majority: `Group::go_on_alone`.
//!
//! Invariants: a member with a working connection is never given up; a group continues alone only if all members that
//! were not given up answer, have given up the same members, and have no newer log. The last condition is checked here
//! for a clear error message, and enforced by the votes themselves.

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

/// Key under which a node stores the members that it has given up.
const GIVEN_UP: &str = "directory/given_up";
/// Pause before a failed proposal is repeated.
const PAUSE: Duration = Duration::from_millis(300);
/// Time limit for the votes: a survivor that has just started, or has just heard from a leader, does not vote yet.
const VOTES_WITHIN: Duration = Duration::from_secs(5);
/// Time limit for the election: a group of one member elects it at the next tick.
const LEADS_WITHIN: Duration = Duration::from_secs(10);

/// Reason why members are not given up, or why a group does not continue alone.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// It is not allowed; the text says what to do instead.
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

/// Returns the stored list of members that this node has given up.
pub(super) fn given_up(store: &Store) -> Result<BTreeSet<u64>, DirectoryError> {
    let Some(bytes) = store.meta(GIVEN_UP) else { return Ok(BTreeSet::new()) };
    let stored = v1::GiveUpMembers::decode(bytes);
    let stored = stored.map_err(|error| DirectoryError::Stored {
        what: "list of members that were given up",
        why: error.to_string(),
    })?;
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

    /// Gives up members: from now on this node does not communicate with them. Repeating the request changes nothing.
    ///
    /// # Errors
    /// [`RecoveryError`]; then nothing has changed.
    pub async fn give_up(&self, request: v1::GiveUpRequest) -> Result<(), RecoveryError> {
        let inner = &self.inner;
        // One request at a time, because the whole list is written.
        let _only = inner.recovering.lock().await;
        self.check_cluster(request.cluster)?;
        let before = inner.given_up.borrow().clone();
        let new: BTreeSet<u64> =
            request.nodes.into_iter().filter(|node| !before.contains(node) && !self.is_off(*node)).collect();
        let Some(view) = self.views().borrow().clone() else {
            return Err(refused("this node has no directory yet"));
        };
        for node in &new {
            if *node == self.node().0 {
                return Err(refused("this node is not lost: it answers"));
            }
            if !view.map.members.contains_key(&NodeId(*node)) {
                return Err(refused(format!("there is no node {node:016x} in this cluster")));
            }
        }
        if new.is_empty() {
            return Ok(());
        }
        let nobody_is_there = || match new.iter().find(|node| inner.groups.is_up(NodeId(**node))) {
            Some(node) => Err(refused(format!("node {node:016x} is not lost: there is a link to it"))),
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
            tracing::warn!(nodes = names(new.iter().copied().map(NodeId)), "members are given up for good");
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
            Err(refused(format!("this node belongs to cluster {:016x}", self.cluster())))
        }
    }

    /// Returns true if the directory has removed a node from the list.
    fn is_off(&self, node: u64) -> bool {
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
        let until = Instant::now() + VOTES_WITHIN;
        let index = loop {
            match group.become_sole_member(&gone_nodes, &voters).await {
                Err(SurvivorError::Refused { .. }) if Instant::now() < until => sleep(PAUSE).await,
                outcome => break outcome?,
            }
        };
        tracing::warn!(group = request.group, index, "a group goes on with this replica alone");
        let mut leadership = group.leadership();
        let leads = leadership.wait_for(|leadership| leadership.ready);
        match timeout(LEADS_WITHIN, leads).await {
            Ok(Ok(_)) => Ok(index),
            Ok(Err(_)) => Err(SurvivorError::Stopped.into()),
            Err(_) => Err(refused("the replica is its group's only member now, but does not lead yet")),
        }
    }

    /// Returns the other nodes that may have a replica of a group and were not given up, with their addresses.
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
            // After that, this node knows every move that was ever completed.
            if let Some(node) = self.inner.given_up.borrow().iter().find(|node| !self.is_off(**node)) {
                return Err(refused(format!(
                    "the directory has not taken node {node:016x} off its list yet: it comes first"
                )));
            }
            let shard: Option<Shard> = view.placed().find(|shard| shard.id.0 == group).cloned();
            match shard.filter(|shard| shard.is_on(me)) {
                Some(shard) => Box::new(move |node| shard.is_on(node)),
                None => return Err(refused(format!("this node was let go of by group {group}"))),
            }
        };
        let members = view.map.members.iter();
        let others = members.filter(|(node, _)| **node != me && !gone_nodes.contains(node) && is_on(**node));
        Ok(others.map(|(node, member)| (*node, member.address.clone())).collect())
    }

    /// Has the directory remove given-up members from its list, whenever this node leads it.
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
                    Ok(_) => tracing::info!(epoch = view.state.epoch, "lost members are off the list"),
                    Err(error) => tracing::debug!(%error, "lost members are not off the list yet"),
                }
                sleep(PAUSE).await;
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
    /// Returns true if all remaining members know the command: an older release would stop at it.
    fn can_give_up(&self, nodes: &[u64]) -> bool {
        let mut members_left = self.state.members.iter().filter(|member| !nodes.contains(&member.node));
        members_left.all(|member| Feature::Placement.is_in(&member.features))
    }
}

/// Asks all remaining members. Returns those whose votes are needed, which are the ones with a complete replica.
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
            refused(format!("node {node} is neither given up nor does it answer: {error}"))
        })?;
        if survey.node.as_ref().is_none_or(|info| info.node != node.0) {
            return Err(refused(format!("another node answers at the address of node {node}")));
        }
        let off = survey.directory.as_ref().map(|state| state.removed.as_slice()).unwrap_or_default();
        if let Some(missing) =
            shut_out.iter().find(|node| !survey.given_up.contains(&node.0) && !off.contains(&node.0))
        {
            return Err(refused(format!("node {node} has not given up node {missing}")));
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
                "node {node} has a newer log: entry {} of term {}, here it ends with {} of term {}",
                last.1, last.0, mine.last.1, mine.last.0
            )));
        }
        // Without this rule two replicas that try at the same time would refuse each other forever.
        if last == mine.last && node < me {
            return Err(refused(format!("node {node} has the same log, and a lower number: it goes on")));
        }
        voters.insert(node);
    }
    Ok(voters)
}

fn node_set(nodes: BTreeSet<NodeId>) -> v1::NodeSet {
    v1::NodeSet { nodes: nodes.into_iter().map(|node| node.0).collect() }
}
