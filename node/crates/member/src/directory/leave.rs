//! Members that leave permanently and may return as new nodes, as in a StatefulSet that is scaled down and up.
//!
//! One entry marks all leaving members, so that none of them receives replicas from another, and they are drained. The
//! metadata leader removes a marked member from the list once it has no replicas left and has not responded for a
//! while, which means that its machine was removed.
//!
//! If such a node returns with its old data directory, it deletes the contents and joins as a new node
//! ([`was_emptied`]). Before data is deleted, the following must be certain:
//!
//! - No other node needs the data. Only `remove` in the metadata log adds a node to `emptied`, and it has no effect
//!   while a shard still depends on the node: each group has removed the node through a committed membership change, so
//!   the other members have everything that it acknowledged. The node must not be a voter of the metadata group either.
//! - The node was not declared lost. A node that was lost together with a quorum ([`super::recovery`]) may hold data
//!   that exists nowhere else: it exits, and its data directory is left untouched.
//! - All members agree. After a recovery, two copies of the metadata may have diverged, so all nodes that respond must
//!   report the same.
//! - The decision is final. A removed node is never admitted again under its old ID, and it has not started anything
//!   yet.

use super::{
    ChangeRefused, Config, Directory, DirectoryError, Neighbours, View,
    founding::{propose, resolved, stored},
};
use banyan_model::placement::NodeId;
use banyan_proto::v1::{self, directory_command::Kind, place_question};
use banyan_raft::{Group, GroupStatus, ProposeError};
use banyan_storage::Store;
use futures_util::future::join_all;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, sleep};

/// Time without a response after which a member that is marked as leaving counts as gone. A process that restarts
/// within this time is still marked.
pub(super) const GONE_AFTER: Duration = Duration::from_secs(10);
/// Time that a starting node waits for all responding members to agree that it has left.
const AGREE_WITHIN: Duration = Duration::from_secs(5);
/// Delay before the members are queried again.
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// Returns true if the node that owns this store has left its cluster gracefully and can start again as a new node.
/// Returns false if that is not certain, if the node has no cluster, or if it has no `join` setting.
///
/// # Errors
/// [`DirectoryError::Stored`].
pub async fn was_emptied<N: Neighbours>(
    config: &Config,
    node: NodeId,
    store: &Store,
    neighbours: &N,
) -> Result<bool, DirectoryError> {
    let (cluster, _) = stored(store)?;
    if cluster == 0 || config.join.is_empty() {
        return Ok(false);
    }
    let question = v1::EmptiedQuestion { cluster, node: node.0 };
    let until = Instant::now() + AGREE_WITHIN;
    loop {
        let (mut addresses, _) = resolved(config, neighbours).await;
        addresses.extend(config.founders.iter().cloned());
        let responses = join_all(addresses.iter().map(|address| neighbours.emptied(address, question))).await;
        // A member that does not respond is down or still starting. If none responds, this node starts anyway and
        // learns later that it was removed.
        let answered = responses.into_iter().filter_map(|response| match response {
            Ok(response) => Some(response),
            Err(error) => {
                tracing::debug!(error = &error as &dyn std::error::Error, "member did not respond");
                None
            }
        });
        let responses: Vec<v1::EmptiedAnswer> =
            answered.filter(|response| response.cluster == cluster).collect();
        if responses.iter().all(|response| !response.emptied) {
            return Ok(false);
        }
        if responses.iter().all(|response| response.emptied && !response.unsettled) {
            return Ok(true);
        }
        if Instant::now() >= until {
            return Ok(false);
        }
        sleep(RETRY_DELAY).await;
    }
}

impl Directory {
    /// Responds to a node that asks whether it has left gracefully.
    pub fn emptied(&self, question: v1::EmptiedQuestion) -> v1::EmptiedAnswer {
        let v1::EmptiedQuestion { cluster, node } = question;
        let is_emptied = |view: &View| view.state.emptied.contains(&node);
        let emptied = cluster == self.cluster()
            && !self.inner.given_up.borrow().contains(&node)
            && self.views().borrow().as_deref().is_some_and(is_emptied);
        let unsettled = emptied && self.group().is_none_or(|group| votes(&group.status(), NodeId(node)));
        v1::EmptiedAnswer { cluster: self.cluster(), emptied, unsettled }
    }

    /// Marks members as leaving and returns how many replicas they still have. The request is idempotent.
    ///
    /// # Errors
    /// [`ChangeRefused`]; then nothing has changed.
    pub async fn leave(&self, members: v1::LeaveMembers) -> Result<usize, ChangeRefused> {
        let nodes = members.nodes.clone();
        self.change(v1::PlaceQuestion { kind: Some(place_question::Kind::Leave(members)) }).await?;
        let (Some(group), Some(view)) = (self.group(), self.views().borrow().clone()) else {
            return Err(ChangeRefused::NotLeader { leader: None });
        };
        let status = group.status();
        // Include former replicas that are not deleted yet. They would disappear with the machine anyway, but waiting
        // for their deletion leaves less to delete if the node returns.
        let has = |node: &u64| {
            let node = NodeId(*node);
            let replicas = view.placed().filter(|shard| shard.is_on(node) || shard.former.contains(&node));
            replicas.count() + usize::from(votes(&status, node))
        };
        Ok(nodes.iter().map(has).sum())
    }

    /// Removes members that have left from the member list. `is_away` returns whether a member's machine is gone.
    pub(super) async fn remove_departed(
        &self,
        group: &Group,
        is_away: impl Fn(NodeId) -> bool,
    ) -> Result<(), ProposeError> {
        let Some(view) = self.views().borrow().clone() else { return Ok(()) };
        let status = group.status();
        for node in view.state.leaving.iter().copied().map(NodeId) {
            let is_needed = view.placed().any(|shard| shard.is_on(node)) || votes(&status, node);
            if !is_needed && is_away(node) {
                tracing::info!(node = node.0, "removing a member that has left the cluster");
                propose(group, Kind::Remove(v1::RemoveMember { node: node.0 })).await?;
            }
        }
        Ok(())
    }
}

/// Returns true if a node votes in a group, or may have voted before a change that is not committed yet.
fn votes(status: &GroupStatus, node: NodeId) -> bool {
    !status.settled || status.voters.contains(&node)
}

/// Returns the state with these members marked as leaving.
pub(super) fn mark(mut state: v1::DirectoryState, nodes: &[u64]) -> v1::DirectoryState {
    let is_new = |node: &&u64| {
        !state.leaving.contains(node) && state.members.iter().any(|member| member.node == **node)
    };
    let new: BTreeSet<u64> = nodes.iter().filter(is_new).copied().collect();
    if !new.is_empty() {
        state.draining.retain(|node| !new.contains(node));
        state.draining.extend(&new);
        state.leaving.extend(&new);
        state.epoch += 1;
    }
    state
}
