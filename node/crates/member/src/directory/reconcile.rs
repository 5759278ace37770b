//! Reconciliation of the groups that this node leads: changes their membership to match the cluster metadata, and
//! transfers leadership to the preferred replica.
//!
//! The metadata specifies where a shard should be; only the shard leader can move it there. The leader compares desired
//! and actual membership and takes the next step: add learners, wait until they have caught up, and promote them in
//! place of the leaving members. No state is kept between rounds, so a new leader resumes where the previous one
//! stopped.
//!
//! The leader also records the enabled features in each group's log, ahead of the first entry that depends on them.
//!
//! Invariants: membership changes only toward the state in the metadata; a voter is removed only when all future voters
//! have all but a few log entries; leadership is transferred only to a voter that responds and has nearly caught up.

use super::{Directory, DirectoryError, GROUP, View, names};
use banyan_model::placement::{NodeId, Shard, ShardId};
use banyan_proto::{
    release::{LaterFeature, has},
    v1,
};
use banyan_raft::{ChangeError, Group, GroupStatus};
use banyan_storage::GroupId;
use banyan_storage::internal as storage;
use futures_util::{StreamExt, stream};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    error::Error,
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// Interval between rounds while the metadata does not change.
const PERIOD: Duration = Duration::from_millis(500);
/// Maximum number of groups reconciled concurrently.
const CONCURRENT_GROUPS_MAX: usize = 64;
/// Timeout for a membership change, which commits in milliseconds unless the other members are unreachable.
const CHANGE_MAX: Duration = Duration::from_secs(5);
/// A learner that lags by fewer entries has caught up: the missing entries are in flight.
const BEHIND_MAX: u64 = 500;
/// Time that a group may be without a leader while its leadership is transferred.
const HAND_OVER_MAX: Duration = Duration::from_millis(400);

/// The shards that this node leads, each with its preferred leader and the time of the transfer to it.
#[derive(Default)]
struct LeadershipTransfers {
    shards: BTreeMap<ShardId, (PreferredLeader, Option<Instant>)>,
}

/// The preferred leader, and whether an operator chose it.
type PreferredLeader = (NodeId, bool);

impl Directory {
    /// Reconciles the groups that this node leads, in an endless loop.
    pub(super) async fn reconcile_groups(&self) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        let mut transfers = LeadershipTransfers::default();
        loop {
            let view = views.borrow_and_update().clone();
            let used = view.as_ref().map_or(&[][..], |view| &view.state.features);
            self.enable_storage_forms(used).await?;
            // All shards of the cluster are scanned only when the metadata changes.
            let local: Vec<&Shard> = view.iter().flat_map(|view| view.placed_on(self.node())).collect();
            loop {
                self.reconcile_all(&local, used, &mut transfers).await;
                if let Ok(changed) = timeout(PERIOD, views.changed()).await {
                    break changed.map_err(|_| DirectoryError::Stopped)?;
                }
            }
        }
    }

    /// Lets the store write the forms that the cluster's features allow.
    pub(super) async fn enable_storage_forms(&self, used: &[v1::Feature]) -> Result<(), DirectoryError> {
        let store = self.inner.store.clone();
        if LaterFeature::CompactStorage.is_in(used) {
            store.enable_compression();
        }
        if LaterFeature::CompactRecords.is_in(used) && !storage::state_status(&store).has_runs {
            let enabling = tokio::task::spawn_blocking(move || storage::enable_compact_records(&store));
            enabling.await.map_err(|_| DirectoryError::Stopped)??;
        }
        Ok(())
    }

    async fn reconcile_all(
        &self,
        local: &[&Shard],
        used: &[v1::Feature],
        transfers: &mut LeadershipTransfers,
    ) {
        let led_shards: Vec<(&Shard, Group)> =
            local.iter().filter_map(|shard| Some((*shard, self.led(shard.id.0)?))).collect();
        let now = Instant::now();
        let is_up = |node: NodeId| self.inner.groups.is_up(node);
        let wait = self.inner.config.placement.leader_return;
        let due = transfers.due(led_shards.iter().map(|(shard, _)| *shard), self.node(), is_up, wait, now);
        let tended = led_shards
            .iter()
            .map(|(shard, group)| self.reconcile_group(shard, group, due.contains(&shard.id), used));
        stream::iter(tended).for_each_concurrent(CONCURRENT_GROUPS_MAX, |tended| tended).await;
    }

    /// Returns the group if this node leads it and has applied everything that was ever acknowledged.
    pub(super) fn led(&self, group: u64) -> Option<Group> {
        self.inner.groups.get(GroupId(group)).filter(|group| group.leadership().borrow().ready)
    }

    async fn reconcile_group(&self, shard: &Shard, group: &Group, due: bool, used: &[v1::Feature]) {
        let features = group.features();
        if used.iter().any(|feature| !has(&features, &feature.name)) {
            match timeout(CHANGE_MAX, group.enable(used.to_vec())).await {
                Ok(Ok(())) => {
                    tracing::debug!(group = group.id().0, "recorded the enabled features in the group's log")
                }
                // There is a new leader, or no quorum: the next round sees the result.
                Ok(Err(error)) => {
                    tracing::debug!(
                        group = group.id().0,
                        error = &error as &dyn Error,
                        "failed to record the enabled features in the group's log"
                    );
                }
                Err(_) => tracing::debug!(
                    group = group.id().0,
                    "timed out recording the enabled features in the group's log"
                ),
            }
        }
        let status = group.status();
        let members: BTreeSet<NodeId> = shard.replicas.iter().copied().collect();
        let to = shard.replicas.first().copied().filter(|_| due);
        if self.change_membership_with_timeout(group, &status, &members, &members).await
            && let Some(to) = to.filter(|to| self.can_lead(&status, *to))
        {
            let is_transferred = self.inner.groups.hand_over(group.id(), to, HAND_OVER_MAX).await;
            tracing::info!(
                group = group.id().0,
                to = to.0,
                gone = is_transferred,
                "attempted a leadership transfer to the preferred replica"
            );
        }
    }

    /// Runs [`Directory::change_membership`] with a timeout; the next round resumes. Returns true if the membership is
    /// already as desired.
    async fn change_membership_with_timeout(
        &self,
        group: &Group,
        status: &GroupStatus,
        voters: &BTreeSet<NodeId>,
        members: &BTreeSet<NodeId>,
    ) -> bool {
        match timeout(CHANGE_MAX, self.change_membership(group, status, voters, members)).await {
            Ok(Ok(are_right)) => return are_right,
            // Another change is in progress, or there is a new leader: the next round sees the result.
            Ok(Err(ChangeError::InProgress | ChangeError::NotLeader { .. } | ChangeError::Stopped)) => {}
            Ok(Err(error)) => {
                tracing::warn!(
                    group = group.id().0,
                    error = &error as &dyn Error,
                    "group membership change failed"
                );
            }
            Err(_) => tracing::warn!(group = group.id().0, "group membership change timed out"),
        }
        false
    }

    /// Takes the next step to make `voters` the voters and the rest of `members` the learners. Returns true if they
    /// already are.
    async fn change_membership(
        &self,
        group: &Group,
        status: &GroupStatus,
        voters: &BTreeSet<NodeId>,
        members: &BTreeSet<NodeId>,
    ) -> Result<bool, ChangeError> {
        let me = self.node();
        let missing = missing_in(status, members.iter().copied());
        // The initial entry is still in the log, so a learner would receive the log from its start instead of a
        // snapshot.
        if !missing.is_empty() && status.purged_index.is_none() {
            return Ok(false);
        }
        if !missing.is_empty() {
            for node in &missing {
                tracing::info!(group = group.id().0, node = node.0, "adding a learner to the group");
            }
            return group.add_learners(missing).await.map(|()| false);
        }
        if voters.is_empty() {
            return Ok(false);
        }
        if status.voters == *voters && status.settled {
            let idle: BTreeSet<NodeId> = status.learners.difference(members).copied().collect();
            if idle.is_empty() {
                return Ok(true);
            }
            tracing::info!(
                group = group.id().0,
                nodes = names(idle.iter().copied()),
                "removing learners from the group"
            );
            return group.remove_learners(idle).await.map(|()| false);
        }
        let has_log = |node: &NodeId| {
            status.voters.contains(node) || status.answering.contains(node) && is_caught_up(status, *node)
        };
        if !voters.iter().all(has_log) {
            return Ok(false);
        }
        if voters.contains(&me) {
            tracing::info!(
                group = group.id().0,
                voters = names(voters.iter().copied()),
                "changing the group's voters"
            );
            return group.change_voters(voters.clone()).await.map(|()| false);
        }
        // This node is not among the new voters, so it transfers leadership, and the next leader removes it.
        match voters.iter().find(|node| self.can_lead(status, **node)) {
            Some(heir) => {
                let is_transferred = self.inner.groups.hand_over(group.id(), *heir, HAND_OVER_MAX).await;
                tracing::info!(
                    group = group.id().0,
                    to = heir.0,
                    gone = is_transferred,
                    "attempted a leadership transfer before leaving the group"
                );
                Ok(false)
            }
            None => {
                let with_me = voters.iter().copied().chain([me]).collect();
                group.change_voters(with_me).await.map(|()| false)
            }
        }
    }

    /// Returns true if a voter could become the leader now.
    fn can_lead(&self, status: &GroupStatus, node: NodeId) -> bool {
        node != self.node()
            && status.voters.contains(&node)
            && self.inner.groups.is_up(node)
            && status.answering.contains(&node)
            && is_caught_up(status, node)
    }

    /// Changes the metadata group's own membership to match the member list: all members, some of them as voters.
    pub(super) async fn reconcile_metadata_group(&self, view: &View, voters: &BTreeSet<NodeId>) {
        let Some(group) = self.led(GROUP) else { return };
        // New members are being admitted: the next round sees the result.
        let Ok(_turn) = self.inner.changing_members.try_acquire() else { return };
        let members: BTreeSet<NodeId> = view.map.members.keys().copied().collect();
        self.change_membership_with_timeout(&group, &group.status(), voters, &members).await;
    }
}

/// Returns the given nodes that are neither voters nor learners of a group.
pub(super) fn missing_in(status: &GroupStatus, nodes: impl Iterator<Item = NodeId>) -> BTreeSet<NodeId> {
    nodes.filter(|node| !status.voters.contains(node) && !status.learners.contains(node)).collect()
}

/// Returns true if a member has all but the newest entries.
fn is_caught_up(status: &GroupStatus, node: NodeId) -> bool {
    let last = status.last_index.unwrap_or_default();
    status.matched.get(&node).is_some_and(|matched| matched + BEHIND_MAX >= last)
}

impl LeadershipTransfers {
    /// Returns the shards whose leadership should be transferred to their first replica now. That replica must have
    /// been up for a while, because a node that has just returned may fail again. If the preferred leader has changed
    /// in the metadata, the transfer is immediate.
    fn due<'a>(
        &mut self,
        led_shards: impl Iterator<Item = &'a Shard>,
        me: NodeId,
        is_up: impl Fn(NodeId) -> bool,
        wait: Duration,
        now: Instant,
    ) -> BTreeSet<ShardId> {
        // If automatic transfers are disabled, only those that an operator requested remain.
        let due_at = |pinned: bool| if wait.is_zero() { pinned.then_some(now) } else { Some(now + wait) };
        let mut transfers = BTreeMap::new();
        for shard in led_shards {
            let Some(first) = shard.replicas.first().copied() else { continue };
            let goal = (first, shard.pinned);
            let due = due_at(shard.pinned);
            let at = match self.shards.get(&shard.id) {
                _ if first != me && !is_up(first) => due,
                None => due,
                Some((known, _)) if *known != goal => Some(now),
                Some((_, at)) => *at,
            };
            transfers.insert(shard.id, (goal, at));
        }
        self.shards = transfers;
        let is_due = |((first, _), at): &(PreferredLeader, Option<Instant>)| {
            *first != me && at.is_some_and(|at| at <= now)
        };
        self.shards.iter().filter(|(_, lent)| is_due(lent)).map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::path::Slot;

    const ME: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);
    const WAIT: Duration = Duration::from_secs(10);

    fn shard(first: NodeId) -> Shard {
        let last = if first == ME { OTHER } else { ME };
        Shard::founded(ShardId(7), Slot(0), Slot(u64::MAX), vec![first, last])
    }

    #[test]
    fn leadership_returns_once_the_preferred_replica_has_been_up_long_enough() {
        let mut lent = LeadershipTransfers::default();
        let begin = Instant::now();
        let mut look = |up: bool, after: u64| {
            let now = begin + Duration::from_secs(after);
            !lent.due([&shard(OTHER)].into_iter(), ME, |_| up, WAIT, now).is_empty()
        };
        let seen = [(false, 0), (true, 1), (true, 9), (false, 9), (true, 10), (true, 18), (true, 19)];
        let due: Vec<bool> = seen.into_iter().map(|(up, after)| look(up, after)).collect();
        assert_eq!(
            due,
            [false, false, false, false, false, false, true],
            "ten seconds after it was last down"
        );
    }

    #[test]
    fn leadership_is_transferred_immediately_when_the_preferred_replica_changes() {
        for wait in [WAIT, Duration::ZERO] {
            let mut lent = LeadershipTransfers::default();
            let now = Instant::now();
            let mut look = |first| !lent.due([&shard(first)].into_iter(), ME, |_| true, wait, now).is_empty();
            assert_eq!([ME, OTHER, OTHER, ME].map(&mut look), [false, true, true, false], "{wait:?}");
        }
    }

    #[test]
    fn pinning_the_already_preferred_replica_transfers_leadership_immediately() {
        for wait in [WAIT, Duration::ZERO] {
            let mut lent = LeadershipTransfers::default();
            let now = Instant::now();
            let mut look = |pinned| {
                let shard = Shard { pinned, ..shard(OTHER) };
                !lent.due([&shard].into_iter(), ME, |_| true, wait, now).is_empty()
            };
            assert_eq!([false, false, true, true].map(&mut look), [false, false, true, true], "{wait:?}");
        }
    }

    #[test]
    fn a_zero_delay_disables_automatic_leadership_return() {
        let mut lent = LeadershipTransfers::default();
        let begin = Instant::now();
        for after in [0, 1, 1_000] {
            let now = begin + Duration::from_secs(after);
            assert_eq!(
                lent.due([&shard(OTHER)].into_iter(), ME, |_| true, Duration::ZERO, now),
                BTreeSet::new()
            );
        }
    }
}
