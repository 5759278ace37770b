//! The metadata leader's placement loop: in each round it queries every member for the state of its replicas, and
//! commits in one entry which moves have completed and which ones start.
//!
//! The loop only observes, plans and proposes; the affected nodes execute the changes (`super::reconcile`,
//! [`super::shards`]). All durable state is in the cluster metadata, so the next leader can resume.
//!
//! Invariants: a shard counts as moved only when its leader reports the new members and the change is committed; a node
//! that lost a replica gets one of the same shard again only after it has removed the old one.

use super::{
    ClockOffsets, Directory, DirectoryError, Neighbours, Placement, View, clocks::ahead_of_mine,
    features::PendingFeatures, founding::propose, leave::GONE_AFTER, merge::is_merging, names, split,
};
use crate::clock;
use banyan_model::placement::{self, MoveLimits, NodeEligibility, NodeId, Shard, ShardId, ShardLeader};
use banyan_proto::{
    release::Feature,
    v1::{self, directory_command::Kind},
};
use banyan_raft::Group;
use banyan_raft::internal::failed_command;
use banyan_storage::GroupId;
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    error::Error,
    pin::pin,
    sync::atomic::Ordering,
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};

#[cfg(test)]
mod tests;

/// Interval between rounds while a shard is moving.
const PERIOD: Duration = Duration::from_secs(1);
/// Interval at other times, unless the metadata changes.
const IDLE_PERIOD: Duration = Duration::from_secs(5);
/// Maximum number of members queried concurrently.
const CONCURRENT_QUERIES_MAX: usize = 16;
/// Time after which a pending query stops counting toward `CONCURRENT_QUERIES_MAX`. If each query kept its permit until
/// the timeout, querying all members would take a minute while a zone of 300 nodes is unresponsive.
const SLOW_AFTER: Duration = Duration::from_millis(50);
/// Maximum number of shards placed by one entry, which keeps it below a MiB.
const PLACED_MAX: usize = 2_048;
/// Number of voters in the metadata group, if there are enough members.
const VOTERS: usize = 3;

/// The members' responses in the last round.
#[derive(Default)]
struct MemberReports {
    /// The replicas of each member, by group.
    answers: BTreeMap<NodeId, BTreeMap<u64, v1::ReplicaReport>>,
    /// Members that should not lead.
    unwell: BTreeSet<NodeId>,
    /// Time of each member's last response, or the time when this node started querying it.
    last: BTreeMap<NodeId, Instant>,
    wanted: split::SplitPlanner,
    /// Features that may be enabled soon.
    pending_features: PendingFeatures,
}

impl Directory {
    /// Places shards whenever this node is the metadata leader.
    pub(super) async fn place_shards<N: Neighbours>(
        &self,
        group: &Group,
        neighbours: &N,
    ) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        let mut leadership = group.leadership();
        let mut reports = MemberReports::default();
        loop {
            if !leadership.borrow_and_update().ready {
                reports = MemberReports::default();
                self.compare_clocks(&ClockOffsets::new());
                leadership.changed().await.map_err(|_| DirectoryError::Stopped)?;
                continue;
            }
            self.begin_to_lead(leadership.borrow().term);
            let view = views.borrow_and_update().clone();
            let is_busy = view.as_ref().is_some_and(|view| view.is_changing());
            if let Some(view) = view {
                self.poll_members(&view, neighbours, &mut reports).await;
                if let Err(error) = self.place(group, &mut reports).await {
                    tracing::debug!(error = &error as &dyn Error, "failed to propose shard placements");
                }
                if let Err(error) = self.remove_departed(group, |node| reports.is_away(node)).await {
                    tracing::debug!(error = &error as &dyn Error, "failed to remove departed members");
                }
                if let Err(error) = self
                    .enable_features(group, reports.have_all_links(&view), &mut reports.pending_features)
                    .await
                {
                    tracing::debug!(error = &error as &dyn Error, "failed to propose enabling features");
                }
                self.reconcile_metadata_group(&view, &self.directory_voters(group, &view, &reports)).await;
            }
            tokio::time::sleep(PERIOD).await;
            if !is_busy {
                tokio::select! {
                    changed = views.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
                    () = tokio::time::sleep(IDLE_PERIOD - PERIOD) => {}
                }
            }
        }
    }

    /// Queries all members once.
    async fn poll_members<N: Neighbours>(&self, view: &View, neighbours: &N, reports: &mut MemberReports) {
        let me = self.node();
        let others = view.map.members.iter().filter(|(node, _)| **node != me);
        let places = &Semaphore::new(CONCURRENT_QUERIES_MAX);
        let questions: FuturesUnordered<_> = others
            .map(|(node, member)| async move {
                let place = places.acquire().await;
                let asked_at = clock::system();
                let mut question = pin!(neighbours.replicas(&member.address));
                let early = timeout(SLOW_AFTER, &mut question).await;
                drop(place);
                let response = match early {
                    Ok(response) => response,
                    Err(_) => question.await,
                };
                (*node, response.map(|reply| (reply, asked_at, clock::system())))
            })
            .collect();
        let responses: Vec<_> = questions.collect().await;
        let now = Instant::now();
        reports.last.retain(|node, _| view.map.members.contains_key(node));
        for node in view.map.members.keys() {
            reports.last.entry(*node).or_insert(now);
        }
        reports.answers.clear();
        reports.unwell.clear();
        let mut clocks = ClockOffsets::from([(me, 0)]);
        let mine = (self.reply(), clock::system(), clock::system());
        for (node, response) in responses.into_iter().chain([(me, Ok(mine))]) {
            match response {
                // A replacement node may have the address of a lost one; its response does not count for the lost node.
                Ok((reply, ..)) if reply.node != 0 && reply.node != node.0 => {}
                Ok((reply, asked_at, answered)) => {
                    // Older releases do not report their clock.
                    if reply.clock_ms != 0 && node != me {
                        clocks.insert(node, ahead_of_mine(asked_at, reply.clock_ms, answered));
                    }
                    let replicas = reply.replicas.into_iter().map(|report| (report.group, report));
                    reports.answers.insert(node, replicas.collect());
                    if reply.unwell {
                        reports.unwell.insert(node);
                    }
                }
                Err(error) => tracing::debug!(error = &error as &dyn Error, "member did not respond"),
            }
        }
        reports.last.extend(reports.answers.keys().map(|node| (*node, now)));
        self.compare_clocks(&clocks);
    }

    /// Proposes the changes of one round: splits that are ready, completed and new moves, and new splits.
    async fn place(
        &self,
        group: &Group,
        reports: &mut MemberReports,
    ) -> Result<(), banyan_raft::ProposeError> {
        let views = self.views();
        let Some(view) = views.borrow().clone() else { return Ok(()) };
        // A member with an older release would stop at a placement command that it does not know.
        if !view.knows(Feature::Placement) {
            return Ok(());
        }
        let splits = reports.ready(&view);
        for split in &splits {
            tracing::info!(shard = split.shard, new = split.child, at = split.at, "splitting a shard");
            propose(group, Kind::Part(*split)).await?;
        }
        if let Some(last) = splits.last() {
            // Propose the last split again as a no-op: the next entry tells the other replicas that the first one is
            // committed.
            propose(group, Kind::Part(*last)).await?;
        }
        for placements in self.placements(&view, reports) {
            // A shard that was changed by another proposal stays as it is until the next round.
            propose(group, placements).await?;
        }
        let view = views.borrow().clone();
        match view {
            Some(view) => self.want_split(group, &view, reports).await,
            None => Ok(()),
        }
    }

    /// Returns the commands that record completed moves and start planned ones.
    fn placements(&self, view: &View, reports: &MemberReports) -> Vec<Kind> {
        let leaders = reports.leaders();
        let arrived = |shard: &Shard| {
            let leader = leaders.get(&shard.id.0).map(|(_, report)| *report);
            reports.arrived(shard, leader).unwrap_or_else(|| shard.clone())
        };
        let leader = |shard: &Shard| {
            if !shard.moving && reports.holds_merge(&view.state.merges, shard.id) {
                return None;
            }
            let (node, report) = leaders.get(&shard.id.0)?;
            let is_recipient = |node: &NodeId| shard.moving && !report.voters.contains(&node.0);
            let recipients = shard.replicas.iter().copied().filter(is_recipient).collect();
            Some(ShardLeader { node: *node, recipients })
        };
        let shards = view.placed().map(arrived).collect();
        let planned = placement::plan(shards, &self.standing(view, reports), self.limits(view), leader);
        let changes = view.placed().zip(&planned).filter(|(from, to)| from != to);
        let changes: Vec<v1::PlaceShard> = changes
            .map(|(from, to)| {
                tracing::info!(
                    shard = to.id.0,
                    replicas = names(to.replicas.iter().copied()),
                    leaving = names(to.leaving.iter().copied()),
                    moving = to.moving,
                    "changing a shard's placement"
                );
                v1::PlaceShard { from: Some(from.into()), to: Some(to.into()) }
            })
            .collect();
        if view.knows(Feature::BulkPlacement) {
            let place = |shards: &[v1::PlaceShard]| v1::PlaceShards { shards: shards.to_vec() };
            changes.chunks(PLACED_MAX).map(place).map(Kind::PlaceMany).collect()
        } else {
            changes.into_iter().map(Kind::Place).collect()
        }
    }

    /// Plans the splits of shards that are too large or too busy.
    async fn want_split(
        &self,
        group: &Group,
        view: &View,
        reports: &mut MemberReports,
    ) -> Result<(), banyan_raft::ProposeError> {
        if !view.knows(Feature::Split) {
            return Ok(());
        }
        let MemberReports { answers, wanted, .. } = reports;
        let reports = answers.values().flat_map(BTreeMap::values).filter(|report| report.leads);
        let placement = &self.inner.config.placement;
        let shards = &view.map.shards.shards;
        // The new shard starts from data of the old one, which every node with a replica must have.
        let are_up = |shard: &Shard| {
            shard.replicas.iter().all(|node| answers.contains_key(node))
                && !is_merging(&view.state.merges, shard.id)
        };
        let together = view.knows(Feature::BulkPlacement);
        let mut splits = wanted.next(placement, shards, reports, std::time::Instant::now(), are_up, together);
        for (split, child) in splits.iter_mut().zip(split::next_number(&view.state, shards)..) {
            split.child = child;
            tracing::info!(
                shard = split.shard,
                new = split.child,
                "planning a split: the shard exceeds its size or write limit"
            );
        }
        match splits.first() {
            None => Ok(()),
            Some(_) if together => {
                propose(group, Kind::PlanSplits(v1::PlannedSplits { splits })).await.map(drop)
            }
            Some(split) => propose(group, Kind::PlanSplit(*split)).await.map(drop),
        }
    }

    fn limits(&self, view: &View) -> MoveLimits {
        let factor = view.state.settings.as_ref().map_or(1, |settings| settings.replication_factor.max(1));
        let Placement { moves_per_node_max, moves_max, .. } = self.inner.config.placement;
        MoveLimits { factor: usize::try_from(factor).unwrap_or(usize::MAX), moves_per_node_max, moves_max }
    }

    fn standing(&self, view: &View, reports: &MemberReports) -> BTreeMap<NodeId, NodeEligibility> {
        let gone_after = self.inner.config.placement.node_gone_after;
        let standing = |(node, member): (&NodeId, &banyan_client::Member)| {
            let drains = view.state.draining.contains(&node.0);
            let responses = reports.answers.contains_key(node);
            let is_there =
                responses || reports.last.get(node).is_some_and(|last| last.elapsed() < gone_after);
            let zone = member.zone.clone();
            let leads = !reports.unwell.contains(node);
            (
                *node,
                NodeEligibility {
                    zone,
                    takes: responses && !drains && leads,
                    keeps: is_there && !drains,
                    leads,
                },
            )
        };
        view.map.members.iter().map(standing).collect()
    }

    /// Returns the desired voters of the metadata group: the current voters that are staying, plus others up to three.
    fn directory_voters(&self, group: &Group, view: &View, reports: &MemberReports) -> BTreeSet<NodeId> {
        let standing = self.standing(view, reports);
        let status = group.status();
        let stays = |node: &NodeId| standing.get(node).is_some_and(|node| node.keeps);
        let mut voters: BTreeSet<NodeId> = status.voters.iter().copied().filter(stays).collect();
        let mut others: Vec<(&NodeId, &NodeEligibility)> =
            standing.iter().filter(|(node, standing)| standing.takes && !voters.contains(node)).collect();
        while voters.len() < VOTERS
            && let Some(at) = (0..others.len()).min_by_key(|at| {
                let zone = &others[*at].1.zone;
                let shared = voters.iter().filter(|voter| {
                    !zone.is_empty() && standing.get(voter).is_some_and(|other| other.zone == *zone)
                });
                (shared.count(), others[*at].0)
            })
        {
            voters.insert(*others.swap_remove(at).0);
        }
        // Never replace the last voter: the metadata group would be left without voters.
        if voters.is_empty() { status.voters } else { voters }
    }

    /// Returns this node's response to the metadata leader's poll.
    pub fn reply(&self) -> v1::ReplicasReply {
        v1::ReplicasReply { replicas: self.replicas(), ..self.reply_without_replicas() }
    }

    pub(crate) fn reply_without_replicas(&self) -> v1::ReplicasReply {
        v1::ReplicasReply {
            unwell: self.inner.unwell.load(Ordering::Relaxed),
            node: self.node().0,
            // 0 would mean that the release reports no clock.
            clock_ms: clock::system().0.max(1),
            confirmed_ms: if clock::is_confirmed() { clock::now().0 } else { 0 },
            ..Default::default()
        }
    }

    /// Returns the state of this node's replicas, including those that are not stopped or removed yet.
    pub fn replicas(&self) -> Vec<v1::ReplicaReport> {
        let mut reports: BTreeMap<u64, v1::ReplicaReport> = self
            .inner
            .store
            .groups()
            .into_iter()
            .map(|GroupId(group)| (group, v1::ReplicaReport { group, ..Default::default() }))
            .collect();
        for (group, report) in &mut reports {
            let Some(running) = self.inner.groups.get(GroupId(*group)) else { continue };
            let status = running.status();
            // A leader without a quorum can change nothing, and would block the moves of other shards.
            let leads = running.leadership().borrow().ready && status.leader == Some(self.node());
            let split::Report { ready, size, writes } =
                if leads { self.split_report(*group) } else { split::Report::default() };
            *report = v1::ReplicaReport {
                applied_index: running.applied().map_or(0, |(_, index)| index),
                failed: failed_command(&running),
                failure: status.stopped.unwrap_or_default(),
                group: *group,
                term: status.term,
                leads,
                voters: status.voters.into_iter().map(|node| node.0).collect(),
                settled: status.settled,
                members_at: status.members_at,
                size,
                writes,
                ready,
                has_links: self.inner.links_entered.lock().contains(&ShardId(*group)),
                closed_since: self.inner.closed.lock().get(&ShardId(*group)).copied().unwrap_or_default(),
            };
        }
        reports.into_values().collect()
    }
}

impl MemberReports {
    /// Returns true if all shard leaders have added their SCLs to the index of SCLs by `link`.
    fn have_all_links(&self, view: &View) -> bool {
        let entered: BTreeSet<u64> = self
            .answers
            .values()
            .flat_map(BTreeMap::values)
            .filter(|report| report.leads && report.has_links)
            .map(|report| report.group)
            .collect();
        view.map.shards.shards.iter().all(|shard| entered.contains(&shard.id.0))
    }

    /// Returns true if a shard must not move because it takes part in a merge that has not yet finished on all
    /// responding members.
    fn holds_merge(&self, merges: &[v1::Merge], shard: ShardId) -> bool {
        let has_leftovers = |merge: &v1::Merge, node: &u64| {
            self.answers.get(&NodeId(*node)).is_some_and(|replicas| replicas.contains_key(&merge.shard))
        };
        merges
            .iter()
            .filter(|merge| [merge.shard, merge.into].contains(&shard.0))
            .any(|merge| merge.nodes.is_empty() || merge.nodes.iter().any(|node| has_leftovers(merge, node)))
    }

    /// Returns the planned splits whose data is completely copied.
    fn ready(&self, view: &View) -> Vec<v1::PlannedSplit> {
        let leaders = self.leaders();
        let ready = |shard: &Shard| {
            let planned = shard.split?;
            let ready = leaders.get(&shard.id.0)?.1.ready?;
            let is_inside = shard.first.0 < ready.at && ready.at <= shard.last.0;
            (is_inside && ready.shard == shard.id.0 && ready.child == planned.child.0).then_some(ready)
        };
        view.map.shards.shards.iter().filter_map(ready).collect()
    }

    /// Returns the leader of each group, with its report. A shard without a leader may not be initialized yet, and
    /// would never be if it were moved: see `start` in [`super::shards`].
    fn leaders(&self) -> BTreeMap<u64, (NodeId, &v1::ReplicaReport)> {
        let mut leaders = BTreeMap::<u64, (NodeId, &v1::ReplicaReport)>::new();
        for (node, replicas) in &self.answers {
            for report in replicas.values().filter(|report| report.leads) {
                let leader = leaders.entry(report.group).or_insert((*node, report));
                if leader.1.term < report.term {
                    *leader = (*node, report);
                }
            }
        }
        leaders
    }

    /// Returns true if a member has been unresponsive for so long that its machine counts as gone.
    fn is_away(&self, node: NodeId) -> bool {
        let is_late = |last: &Instant| last.elapsed() >= GONE_AFTER;
        !self.answers.contains_key(&node) && self.last.get(&node).is_some_and(is_late)
    }

    /// Returns the shard's updated entry if its move has completed or former replicas have been deleted, and `None`
    /// otherwise. `leader` is the shard leader's report.
    fn arrived(&self, shard: &Shard, leader: Option<&v1::ReplicaReport>) -> Option<Shard> {
        if shard.moving {
            let leader = leader?;
            let members: BTreeSet<u64> = shard.replicas.iter().map(|node| node.0).collect();
            let is_so = leader.settled && leader.voters.iter().copied().collect::<BTreeSet<_>>() == members;
            return is_so.then(|| shard.arrived(leader.members_at));
        }
        // A node that is no longer a member cannot return, and no node connects to it.
        let has_something = |node: &NodeId| match self.answers.get(node) {
            Some(replicas) => replicas.contains_key(&shard.id.0),
            None => self.last.contains_key(node),
        };
        let former: Vec<NodeId> = shard.former.iter().copied().filter(has_something).collect();
        (former != shard.former).then(|| Shard { former, ..shard.clone() })
    }
}
