//! Shard merges: of two shards with adjacent slot ranges, the upper one is merged into the lower one. The data in the
//! slots does not move; only the upper shard's *own records*, which belong to no slot, are copied.
//!
//! | step | actor | action |
//! | --- | --- | --- |
//! | 1 | metadata leader | commits the plan, and moves the upper shard to the nodes of the lower one |
//! | 2 | upper shard's leader | logs that the shard is closed; every node reports when that is on disk |
//! | 3 | metadata leader | gives the slots to the lower shard (`merge`), or cancels (`cancel_merge`) |
//! | 4 | lower shard's leader | takes over the upper shard's own records in small steps, and the slots in the last step |
//! | 5 | each node | removes the upper shard's remaining data |
//!
//! All durable state is in the logs and the cluster metadata, so the next leader can resume. From step 2 until the end
//! of step 4, requests for the slots wait.
//!
//! Invariants: neither shard moves while the upper shard is closed; after step 3 the upper shard is never reopened; a
//! node keeps its closed replica until its replica of the lower shard has everything on disk.

use super::{Directory, DirectoryError, Neighbours, View, founding::propose};
use banyan_model::placement::{NodeId, Shard, ShardId, is_split};
use banyan_proto::v1::{self, directory_command::Kind};
use banyan_raft::Group;
use futures_util::{StreamExt, stream};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    error::Error,
    time::Duration,
};
use tokio::time::{Instant, sleep};

mod leftovers;
mod steps;

#[cfg(test)]
mod tests;

/// Interval between rounds, and the shorter interval while requests wait for a merge.
const PERIOD: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time after which a stalled merge is canceled, so that the upper shard serves requests again.
const CANCEL_AFTER: Duration = Duration::from_secs(10);
/// Maximum number of members queried concurrently.
const CONCURRENT_QUERIES_MAX: usize = 16;

/// The replicas of some members, by group. Members that did not respond are absent.
pub(super) type Reports = BTreeMap<NodeId, BTreeMap<u64, v1::ReplicaReport>>;

/// Returns true if a shard is the source or the target of a merge.
pub(super) fn is_merging(merges: &[v1::Merge], shard: ShardId) -> bool {
    merges.iter().any(|merge| [merge.shard, merge.into].contains(&shard.0))
}

/// Returns the merge of a shard into the one below it.
///
/// # Errors
/// The reason why the merge is not possible now, with the remedy.
pub(super) fn planned(state: &v1::DirectoryState, shards: &[Shard], shard: u64) -> Result<v1::Merge, String> {
    let at = shards.iter().position(|one| one.id.0 == shard);
    let at = at.ok_or_else(|| format!("shard {shard} does not exist"))?;
    let (lower, upper) = match (&shards[..at], &shards[at..]) {
        ([.., lower], [upper, ..]) => (lower, upper),
        (_, [_, next, ..]) => {
            let next = next.id.0;
            return Err(format!(
                "shard {shard} has the lowest slots, so there is no shard to merge it into: merge shard {next} instead"
            ));
        }
        _ => return Err(format!("shard {shard} is the only shard and cannot be merged")),
    };
    for one in [lower, upper] {
        let id = one.id.0;
        if is_merging(&state.merges, one.id) {
            return Err(format!("shard {id} is being merged: wait until the merge has finished"));
        }
        if is_split(shards, one) {
            return Err(format!("shard {id} is being split: wait until the split has finished"));
        }
        if one.moving || !one.leaving.is_empty() {
            return Err(format!("shard {id} is moving: wait until the move has finished"));
        }
    }
    Ok(v1::Merge {
        shard,
        into: lower.id.0,
        since: state.epoch + 1,
        first_slot: upper.first.0,
        last_slot: upper.last.0,
        nodes: Vec::new(),
    })
}

/// Returns the metadata with a planned merge, if the merge is still possible.
pub(super) fn plan(mut state: v1::DirectoryState, wanted: &v1::Merge) -> v1::DirectoryState {
    let shards: Vec<Shard> = state.shards.iter().map(Shard::from).collect();
    if let Ok(merge) = planned(&state, &shards, wanted.shard)
        && merge.into == wanted.into
    {
        state.merges.push(merge);
        state.epoch += 1;
    }
    state
}

/// Returns the upper and the lower shard of a planned merge if both are on the same nodes and neither is moving.
fn settled<'a>(shards: &'a [Shard], merge: &v1::Merge) -> Option<(&'a Shard, &'a Shard)> {
    let at = shards.iter().position(|shard| shard.id.0 == merge.shard)?;
    let upper = &shards[at];
    let lower = shards[..at].last().filter(|lower| lower.id.0 == merge.into)?;
    let is_still = |shard: &Shard| !shard.moving && shard.leaving.is_empty() && shard.former.is_empty();
    let nodes = |shard: &Shard| shard.replicas.iter().copied().collect::<BTreeSet<NodeId>>();
    (is_still(upper) && is_still(lower) && nodes(upper) == nodes(lower)).then_some((upper, lower))
}

/// Returns the metadata after the lower shard has received the slots.
pub(super) fn merge(mut state: v1::DirectoryState, merge: &v1::Merge) -> v1::DirectoryState {
    let shards: Vec<Shard> = state.shards.iter().map(Shard::from).collect();
    let is_planned = |one: &&mut v1::Merge| is_same(one, merge) && one.nodes.is_empty();
    let Some(merge) = state.merges.iter_mut().find(is_planned) else { return state };
    let Some((upper, lower)) = settled(&shards, merge) else { return state };
    merge.nodes = upper.replicas.iter().map(|node| node.0).collect();
    state.merged_max = state.merged_max.max(upper.id.0);
    state.shards.retain(|shard| shard.shard != upper.id.0);
    for shard in &mut state.shards {
        if shard.shard == lower.id.0 {
            shard.last_slot = upper.last.0;
        }
        // Shards that were split from the upper shard inherit its parent, whose lagging replicas may still hold their
        // slots.
        if let (true, Some(parent)) = (shard.parent == upper.id.0, upper.parent) {
            shard.parent = parent.0;
        }
    }
    state.epoch += 1;
    state
}

/// Returns the metadata after a merge has finished on all nodes except those in `merge.nodes`.
pub(super) fn end(mut state: v1::DirectoryState, merge: &v1::Merge) -> v1::DirectoryState {
    let Some(at) = state.merges.iter().position(|one| is_same(one, merge) && !one.nodes.is_empty()) else {
        return state;
    };
    let nodes = &mut state.merges[at].nodes;
    let before = nodes.len();
    nodes.retain(|node| merge.nodes.contains(node));
    state.epoch += u64::from(nodes.len() < before);
    if nodes.is_empty() {
        state.merges.remove(at);
    }
    state
}

/// Returns the metadata without a planned merge. A merge that has already taken place is not undone.
pub(super) fn cancel(mut state: v1::DirectoryState, merge: &v1::Merge) -> v1::DirectoryState {
    let before = state.merges.len();
    state.merges.retain(|one| !is_same(one, merge) || !one.nodes.is_empty());
    state.epoch += u64::from(state.merges.len() < before);
    state
}

fn is_same(one: &v1::Merge, other: &v1::Merge) -> bool {
    (one.shard, one.since) == (other.shard, other.since)
}

/// Returns the merges that remain after members were permanently lost. Merges that were only planned are canceled.
pub(super) fn without(merges: Vec<v1::Merge>, lost_nodes: &BTreeSet<NodeId>) -> Vec<v1::Merge> {
    let left = merges.into_iter().map(|mut merge| {
        merge.nodes.retain(|node| !lost_nodes.contains(&NodeId(*node)));
        merge
    });
    left.filter(|merge| !merge.nodes.is_empty()).collect()
}

impl Directory {
    /// Coordinates merges whenever this node is the metadata leader.
    pub(super) async fn lead_merges<N: Neighbours>(
        &self,
        group: &Group,
        neighbours: &N,
    ) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        let mut leadership = group.leadership();
        // Start of each merge's timeout.
        let mut waits = BTreeMap::<u64, Instant>::new();
        loop {
            let view = views.borrow_and_update().clone().filter(|view| !view.state.merges.is_empty());
            let leads = leadership.borrow_and_update().ready;
            let Some(view) = view.filter(|_| leads) else {
                waits.clear();
                tokio::select! {
                    changed = views.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
                    changed = leadership.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
                }
                continue;
            };
            let shards = &view.map.shards.shards;
            let mut pause = PERIOD;
            for merge in &view.state.merges {
                let nodes = concerned(shards, merge);
                let reports = self.reports_of(&view, neighbours, &nodes).await;
                let is_moving = |shard: &Shard| {
                    [merge.shard, merge.into].contains(&shard.id.0)
                        && (shard.moving || !shard.former.is_empty())
                };
                if settled(shards, merge).is_some() {
                    pause = POLL_INTERVAL;
                } else if reports.len() == nodes.len() && shards.iter().any(is_moving) {
                    waits.remove(&merge.since);
                }
                let since = *waits.entry(merge.since).or_insert_with(Instant::now);
                let is_overdue = since.elapsed() > CANCEL_AFTER;
                let Some(command) = next_command(&view, merge, &reports, is_overdue) else { continue };
                if let Err(error) = propose(group, command).await {
                    tracing::debug!(
                        error = &error as &dyn Error,
                        "failed to propose a merge step; will retry"
                    );
                }
            }
            sleep(pause).await;
        }
    }

    /// Queries these members for their replicas.
    pub(super) async fn reports_of<N: Neighbours>(
        &self,
        view: &View,
        neighbours: &N,
        nodes: &BTreeSet<NodeId>,
    ) -> Reports {
        let ask = |node: NodeId| async move {
            if node == self.node() {
                return Some((node, self.replicas()));
            }
            let member = view.map.members.get(&node)?;
            match neighbours.replicas(&member.address).await {
                // A replacement node may have the address of a lost one.
                Ok(reply) if reply.node == node.0 => Some((node, reply.replicas)),
                Ok(_) => None,
                Err(error) => {
                    tracing::debug!(error = &error as &dyn Error, "member did not respond");
                    None
                }
            }
        };
        let responses = stream::iter(nodes.iter().copied().map(ask)).buffer_unordered(CONCURRENT_QUERIES_MAX);
        let by_group = |replicas: Vec<v1::ReplicaReport>| {
            replicas.into_iter().map(|report| (report.group, report)).collect()
        };
        responses
            .filter_map(|response| async move { response.map(|(node, replicas)| (node, by_group(replicas))) })
            .collect()
            .await
    }
}

/// Returns the nodes that a merge has to wait for.
fn concerned(shards: &[Shard], merge: &v1::Merge) -> BTreeSet<NodeId> {
    if !merge.nodes.is_empty() {
        return merge.nodes.iter().copied().map(NodeId).collect();
    }
    let merging = shards.iter().filter(|shard| [merge.shard, merge.into].contains(&shard.id.0));
    merging.flat_map(|shard| &shard.replicas).copied().collect()
}

/// Returns the next command of a merge, if the merge can proceed.
fn next_command(view: &View, merge: &v1::Merge, reports: &Reports, is_overdue: bool) -> Option<Kind> {
    let replica = |node: &u64| reports.get(&NodeId(*node)).map(|replicas| replicas.get(&merge.shard));
    if !merge.nodes.is_empty() {
        let is_member = |node: &&u64| view.map.members.contains_key(&NodeId(**node));
        let is_left = |node: &&u64| is_member(node) && !matches!(replica(node), Some(None));
        let nodes: Vec<u64> = merge.nodes.iter().filter(is_left).copied().collect();
        return (nodes != merge.nodes).then(|| {
            tracing::info!(
                shard = merge.shard,
                into = merge.into,
                left = nodes.len(),
                "nodes removed their replicas of a merged shard"
            );
            Kind::EndMerge(v1::Merge { nodes, ..merge.clone() })
        });
    }
    let shards = &view.map.shards.shards;
    let of = |id: u64| shards.iter().find(|shard| shard.id.0 == id);
    let (Some(upper), Some(lower), false) = (of(merge.shard), of(merge.into), is_overdue) else {
        tracing::warn!(
            shard = merge.shard,
            into = merge.into,
            "canceling a shard merge: a replica is unreachable or lagging"
        );
        return Some(Kind::CancelMerge(merge.clone()));
    };
    if settled(shards, merge).is_some() {
        let is_closed = |node: &NodeId| {
            replica(&node.0).flatten().is_some_and(|report| report.closed_since == merge.since)
        };
        return upper.replicas.iter().all(is_closed).then(|| {
            tracing::info!(shard = merge.shard, into = merge.into, "merging shards");
            Kind::Merge(merge.clone())
        });
    }
    let stands = |shard: &Shard| !shard.moving && shard.former.is_empty();
    let is_elsewhere = upper.replicas.iter().any(|node| !lower.replicas.contains(node))
        || upper.replicas.len() != lower.replicas.len();
    (stands(upper) && stands(lower) && is_elsewhere).then(|| {
        let next = upper.placed(lower.replicas.clone());
        Kind::Place(v1::PlaceShard { from: Some(upper.into()), to: Some((&next).into()) })
    })
}
