//! Tracks whether a group has a leader that can serve.
//!
//! openraft reports the last elected leader until another is elected. Without a quorum that never happens: Pre-Vote
//! keeps followers from becoming candidates, and a leader that has lost its followers remains leader. So a leader
//! counts only while there is contact: a quorum responds to this leader, or this follower hears from it. A sleeping
//! group sends nothing, so the links are used instead in both cases; the check wakes no replica.

use std::collections::BTreeSet;

use banyan_model::placement::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant, RaftMetrics};

use crate::group::{Group, Inner};
use crate::types::Types;

impl Group {
    /// Returns the leader if, as far as this replica knows, it can serve. A lost leader is still reported for three
    /// election timeouts, during which a new leader is usually elected.
    pub fn leader(&self) -> Option<NodeId> {
        if self.inner.shared.stopped().is_some() {
            return None;
        }
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        self.serving_leader(&metrics)
    }

    pub(crate) fn serving_leader(&self, metrics: &RaftMetrics<Types>) -> Option<NodeId> {
        metrics.current_leader.filter(|_| self.has_leader_contact(metrics))
    }

    /// Returns true if there was recent leader contact. During an election there is no leader, but the last contact
    /// still counts, so that a normal election goes unnoticed.
    pub(crate) fn has_leader_contact(&self, metrics: &RaftMetrics<Types>) -> bool {
        let Inner { shared, hibernation, config, .. } = &*self.inner;
        let within = config.leaderless_after();
        let is_me = metrics.current_leader == Some(shared.node);
        let members = metrics.membership_config.membership();
        if members.voter_ids().eq([shared.node]) {
            return is_me && metrics.replication.is_some();
        }
        if hibernation.monitored_peers().is_none() {
            let acked = metrics.last_quorum_acked.as_ref().filter(|_| is_me);
            return acked.is_some_and(|at| at.elapsed() < within)
                || shared.leader_seen().is_some_and(|at| at.elapsed() < within);
        }
        let is_heard = |node: &NodeId| {
            let link = hibernation.links.get(*node);
            *node == shared.node || link.is_some_and(|link| link.heard().elapsed() < within)
        };
        let has_majority = |voters: &BTreeSet<NodeId>| {
            voters.iter().filter(|voter| is_heard(voter)).count() * 2 > voters.len()
        };
        if is_me {
            members.get_joint_config().iter().all(has_majority)
        } else {
            metrics.current_leader.as_ref().is_some_and(is_heard)
        }
    }
}
