//! Admission of members, and updates of their entries: a node reports a changed address, zone or release.

use super::{Directory, DirectoryError, FoundingError, Neighbours, founding::propose, reconcile::missing_in};
use banyan_model::placement::NodeId;
use banyan_proto::{release::Release, v1};
use banyan_raft::{ChangeError, Group};
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::{convert::Infallible, time::Duration};
use tokio::time::{Instant, timeout};
use v1::directory_command::Kind;

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time without a leader after which this node suspects that there is one that does not communicate with it.
const LEADERLESS: Duration = Duration::from_secs(5);
/// Timeout for a starting node's check of whether it is still a member.
const MEMBERSHIP_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of unresponsive peers that a running node queries about its membership in one round; the others are
/// queried in later rounds. Otherwise every node would query every node of a failed zone.
const CONCURRENT_QUERIES_MAX: usize = 8;

impl Directory {
    /// Returns the address of the leader, if it is another node.
    pub(super) fn address_of_other(&self, leader: Option<NodeId>) -> Option<String> {
        let other = leader.filter(|leader| *leader != self.node())?;
        self.peers().borrow().get(&other).cloned()
    }

    /// Handles a node's request to join or to update its entry. Only the leader of group 0 admits nodes; every other
    /// member returns the leader's address.
    pub async fn admit(&self, node: v1::NodeInfo) -> v1::JoinReply {
        let cluster = self.cluster();
        let refuse = |why: &str, leader_address| v1::JoinReply {
            accepted: false,
            why: why.to_owned(),
            leader_address,
            cluster,
            r#final: false,
        };
        if node.cluster != cluster {
            return refuse("the node belongs to another cluster", String::new());
        }
        // Checked first, even if group 0 is not running here yet: a removed node must learn of its removal before it
        // can form a quorum with other removed nodes.
        if self.is_removed(NodeId(node.node)) {
            let why = "the node was removed from the cluster; empty its data directory to join as a new node";
            return v1::JoinReply { r#final: true, ..refuse(why, String::new()) };
        }
        let used = self.views().borrow().as_ref().map(|view| view.state.features.clone()).unwrap_or_default();
        if let Err(outdated) = Release::from(&node).check(&used) {
            return v1::JoinReply { r#final: true, ..refuse(&outdated.to_string(), String::new()) };
        }
        let Some(group) = self.group() else { return refuse("not ready", String::new()) };
        let leadership = *group.leadership().borrow();
        if !leadership.ready {
            let address = self.address_of_other(leadership.leader);
            return refuse("not the leader", address.unwrap_or_default());
        }
        let id = NodeId(node.node);
        if let Err(error) = propose(group, Kind::UpsertMember(node)).await {
            return refuse(&error.to_string(), String::new());
        }
        if let Err(error) = self.add_learner(group, id).await {
            return refuse(&error.to_string(), String::new());
        }
        v1::JoinReply { accepted: true, cluster, ..Default::default() }
    }

    /// Makes a member a learner of group 0, in one batch with all other pending members: each membership change is an
    /// entry that lists all members and is sent to all of them.
    async fn add_learner(&self, group: &Group, node: NodeId) -> Result<(), ChangeError> {
        let is_missing = || !missing_in(&group.status(), [node].into_iter()).is_empty();
        if !is_missing() {
            return Ok(());
        }
        let _turn = self.inner.changing_members.acquire().await.expect("the semaphore is never closed");
        let view = self.views().borrow().clone();
        let members = view.iter().flat_map(|view| view.map.members.keys().copied());
        let missing = missing_in(&group.status(), members.chain([node]));
        if missing.contains(&node) { group.add_learners(missing).await } else { Ok(()) }
    }

    /// Asks the leader to update this node's entry in the metadata whenever it is outdated.
    pub(super) async fn keep_registered<N: Neighbours>(
        &self,
        group: &Group,
        neighbours: &N,
    ) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        let mut last_try = None;
        // The peer that was queried last. Each node starts at a different position.
        let mut last_asked = self.node();
        loop {
            // A removed node keeps the last leader that it heard of. That leader may also have been declared lost, and
            // nodes that did so do not connect to it.
            let is_reachable = |leader: NodeId| leader == self.node() || self.inner.groups.is_up(leader);
            let silent = self.silent_peers();
            if group.leader().is_some_and(is_reachable) && silent.is_empty() {
                last_try = None;
            } else if last_try.get_or_insert_with(Instant::now).elapsed() >= LEADERLESS {
                let asked = next_after(silent, last_asked);
                last_asked = asked.last().copied().unwrap_or(last_asked);
                self.check_membership(neighbours, &asked).await?;
                last_try = Some(Instant::now());
            }
            let is_registered = views.borrow_and_update().as_ref().map(|view| self.is_known(&view.state));
            if is_registered == Some(false) {
                self.register(group, neighbours).await?;
                tokio::time::sleep(RETRY_DELAY).await;
            } else {
                tokio::select! {
                    changed = views.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
                    () = tokio::time::sleep(LEADERLESS) => {}
                }
            }
        }
    }

    /// Returns the peers without a connection, in order.
    fn silent_peers(&self) -> Vec<NodeId> {
        self.inner.peers.borrow().keys().copied().filter(|node| !self.inner.groups.is_up(*node)).collect()
    }

    /// Asks the reachable nodes whether this node is still a member, before it takes part in any group. Otherwise it
    /// could form a quorum with other lost nodes and acknowledge writes that the rest of the cluster never sees.
    pub(super) async fn check_membership_at_start<N: Neighbours>(
        &self,
        neighbours: &N,
    ) -> Result<(), DirectoryError> {
        match timeout(MEMBERSHIP_CHECK_TIMEOUT, self.check_membership(neighbours, &self.silent_peers())).await
        {
            Ok(checked) => checked,
            // A machine that is down does not respond, and must not prevent the others from starting.
            Err(_) => Ok(()),
        }
    }

    /// Asks the nodes that do not connect to this one whether it was removed: a node that was removed while it was
    /// unreachable is not notified.
    async fn check_membership<N: Neighbours>(
        &self,
        neighbours: &N,
        nodes: &[NodeId],
    ) -> Result<(), DirectoryError> {
        let addresses: Vec<String> =
            nodes.iter().filter_map(|node| self.inner.peers.borrow().get(node).cloned()).collect();
        let mut responses: FuturesUnordered<_> = addresses
            .into_iter()
            .map(|address| async move { (neighbours.join(&address, self.info()).await, address) })
            .collect();
        while let Some((reply, address)) = responses.next().await {
            match reply {
                Ok(reply) if reply.r#final => {
                    return Err(FoundingError::Refused { address, why: reply.why }.into());
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(error = &error as &dyn std::error::Error, "member did not respond");
                }
            }
        }
        Ok(())
    }

    fn is_known(&self, state: &v1::DirectoryState) -> bool {
        let me = self.info();
        let same = |known: &v1::NodeInfo| {
            known.address == me.address
                && known.zone == me.zone
                && known.version == me.version
                && known.features == me.features
        };
        state.members.iter().find(|member| member.node == me.node).is_some_and(same)
    }

    async fn register<N: Neighbours>(&self, group: &Group, neighbours: &N) -> Result<(), DirectoryError> {
        let (reply, address) = match group.leader() {
            Some(leader) if leader == self.node() => (self.admit(self.info()).await, self.info().address),
            Some(leader) => {
                let Some(address) = self.peers().borrow().get(&leader).cloned() else {
                    return Ok(());
                };
                match neighbours.join(&address, self.info()).await {
                    Ok(reply) => (reply, address),
                    Err(error) => {
                        tracing::warn!(
                            error = &error as &dyn std::error::Error,
                            "cannot update this node's member entry yet"
                        );
                        return Ok(());
                    }
                }
            }
            None => return Ok(()),
        };
        if reply.r#final {
            return Err(FoundingError::Refused { address, why: reply.why }.into());
        }
        if !reply.accepted {
            tracing::warn!(why = reply.why, "cannot update this node's member entry yet");
        }
        Ok(())
    }
}

/// Returns the next peers to query: those after `last`, wrapping around.
fn next_after(mut silent: Vec<NodeId>, last: NodeId) -> Vec<NodeId> {
    let next = silent.partition_point(|node| *node <= last);
    silent.rotate_left(next);
    silent.truncate(CONCURRENT_QUERIES_MAX);
    silent
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unresponsive_peers_are_queried_round_robin() {
        let asked = |count: u64, last: u64| {
            let asked = next_after((1..=count).map(NodeId).collect(), NodeId(last));
            asked.into_iter().map(|node| node.0).collect::<Vec<_>>()
        };
        assert_eq!(asked(3, 2), [3, 1, 2], "a small cluster is queried in one round");
        assert_eq!(asked(12, 0), [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(asked(12, 8), [9, 10, 11, 12, 1, 2, 3, 4]);
        assert_eq!(asked(12, 99), asked(12, 0));
    }
}
