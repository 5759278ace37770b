//! Groups whose replicas all fail at the same log entry, and the rejection of that entry (docs/decisions/0136).
//!
//! Invariant: an entry is rejected only if no replica has applied it, so it was never acknowledged or archived.

use super::{ChangeRefused, Directory, DirectoryError, GROUP, Neighbours, Shards, View, founding::propose};
use banyan_model::placement::{NodeId, Shard, ShardId};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, LoggedCommand, directory_command::Kind},
};
use banyan_raft::internal::skips;
use banyan_storage::GroupId;
use std::collections::{BTreeMap, BTreeSet};

/// Number of rejections that the metadata keeps. Older ones have long been purged from the logs.
const REJECTED_MAX: usize = 1_000;

/// A group that cannot apply its next entry.
#[derive(Debug, PartialEq)]
pub(crate) struct Halt {
    pub(crate) command: LoggedCommand,
    /// The first of the nodes whose replicas have applied everything before the entry.
    pub(crate) node: NodeId,
    failure: String,
}

impl Directory {
    /// Asks all replicas of a group whether it has halted. The error gives the remedy.
    pub(crate) async fn halt<N: Neighbours>(&self, neighbours: &N, group: u64) -> Result<Halt, String> {
        let view = self.views().borrow().clone().ok_or("this node has no cluster metadata yet")?;
        let shard = view.placed().find(|shard| shard.id.0 == group);
        let shard = shard
            .ok_or_else(|| format!("shard {group} does not exist; `banyan ctl status` lists the shards"))?;
        let nodes: BTreeSet<NodeId> = shard.replicas.iter().chain(&shard.leaving).copied().collect();
        let mut all = self.reports_of(&view, neighbours, &nodes).await;
        let mut reports = BTreeMap::new();
        for node in nodes {
            // A replica that has not started may have applied the entry.
            let report = all.remove(&node).map(|mut groups| groups.remove(&group));
            match report.filter(|report| report.as_ref().is_none_or(|report| report.term > 0)) {
                Some(report) => reports.extend(report.map(|report| (node, report))),
                None => return Err(format!("the replica on {node} does not respond; start that node first")),
            }
        }
        find_halt(group, &reports)
    }

    /// Makes every replica skip the entry at which a group has halted, and returns why it had failed. Returns `None` if the
    /// entry was rejected before.
    pub(crate) async fn reject_entry<N: Neighbours>(
        &self,
        neighbours: &N,
        request: v1::RejectEntryRequest,
    ) -> Result<Option<String>, ChangeRefused> {
        let (leader, view) =
            self.group().zip(self.view_as_leader()).ok_or(ChangeRefused::NotLeader { leader: None })?;
        if !LaterFeature::RejectedEntries.is_in(&view.state.features) {
            let why = "the feature `rejected-entries` is not enabled: run `banyan ctl feature enable rejected-entries` once \
                       every member supports it";
            return Err(ChangeRefused::Refused(why.to_owned()));
        }
        let v1::RejectEntryRequest { group, index, dry_run } = request;
        let is_known = view.state.rejected.iter().any(|known| (known.group, known.index) == (group, index));
        let halt = match self.halt(neighbours, group).await {
            Ok(halt) if halt.command.index == index && !view.state.rejected.contains(&halt.command) => halt,
            _ if is_known => return Ok(None),
            Ok(halt) => {
                let why = format!("shard {group} has stopped at another entry: {}", halt.failure);
                return Err(ChangeRefused::Refused(why));
            }
            Err(why) => return Err(ChangeRefused::Refused(why)),
        };
        if !dry_run {
            propose(leader, Kind::Reject(halt.command)).await.map_err(ChangeRefused::Unknown)?;
            tracing::warn!(group, index, failure = halt.failure, "an operator has rejected a log entry");
        }
        Ok(Some(halt.failure))
    }

    /// Stops the replicas that have started without one of their rejections, so that they are started again with it.
    pub(super) async fn stop_for_rejections<S: Shards>(
        &self,
        shards: &S,
        view: &View,
        started: &mut BTreeSet<ShardId>,
    ) -> Result<(), DirectoryError> {
        for command in &view.state.rejected {
            let id = GroupId(command.group);
            let is_its = |shard: &&Shard| shard.id.0 == command.group && shard.is_on(self.node());
            if self.inner.groups.get(id).is_some_and(|group| !skips(&group, command))
                && let Some(shard) = view.placed().find(is_its)
                && started.remove(&shard.id)
            {
                // After a crash, a corrected release must not apply what the other replicas have skipped.
                self.make_durable(GROUP).await?;
                shards.stop(shard).await;
                self.inner.groups.stop(id).await;
            }
        }
        Ok(())
    }
}

/// Applies a rejection.
pub(super) fn add(mut state: v1::DirectoryState, command: LoggedCommand) -> v1::DirectoryState {
    if !state.rejected.contains(&command) {
        state.rejected.push(command);
        state.rejected.drain(..state.rejected.len().saturating_sub(REJECTED_MAX));
        state.epoch += 1;
    }
    state
}

/// A group has halted if no replica has passed the entry, and too few voters still run to commit anything. Those may never
/// learn that the entry is committed.
fn find_halt(group: u64, reports: &BTreeMap<NodeId, v1::ReplicaReport>) -> Result<Halt, String> {
    let failed = reports.iter().filter_map(|(node, report)| Some((*node, report.failed?, report)));
    let Some((node, command, report)) =
        failed.min_by_key(|(node, command, _)| (u64::MAX - command.index, *node))
    else {
        return Err(format!("no replica of shard {group} has stopped at an entry"));
    };
    let index = command.index;
    if let Some((other, _)) = reports.iter().find(|(_, other)| other.applied_index >= index) {
        return Err(format!(
            "the replica on {other} has applied entry {index}; replace the node {node} instead"
        ));
    }
    let has_stopped =
        |voter: &&u64| reports.get(&NodeId(**voter)).is_some_and(|other| !other.failure.is_empty());
    if 2 * report.voters.iter().filter(has_stopped).count() < report.voters.len() {
        return Err(format!(
            "most replicas of shard {group} still run; wait until they have reached entry {index}"
        ));
    }
    Ok(Halt { command, node, failure: report.failure.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each replica has its applied index, and the entry at which it has failed.
    fn halt(replicas: [(u64, Option<u64>); 3]) -> Result<(u64, u64), String> {
        let report = |(applied_index, failed): (u64, Option<u64>)| v1::ReplicaReport {
            applied_index,
            voters: vec![1, 2, 3],
            failed: failed.map(|index| LoggedCommand { group: 4, index, checksum: 1 }),
            failure: failed.map(|_| "panicked".to_owned()).unwrap_or_default(),
            ..Default::default()
        };
        let reports = (1..).map(NodeId).zip(replicas.map(report)).collect();
        find_halt(4, &reports).map(|halt| (halt.node.0, halt.command.index))
    }

    #[test]
    fn a_group_has_halted_only_if_no_replica_has_applied_the_entry_or_can_apply_it() {
        assert_eq!(halt([(5, None), (8, Some(9)), (8, Some(9))]), Ok((2, 9)));
        assert_eq!(halt([(5, Some(6)), (7, None), (8, Some(9))]), Ok((3, 9)));
        for (replicas, why) in [
            ([(8, None), (8, None), (8, None)], "no replica"),
            ([(8, Some(9)), (8, None), (8, None)], "still run"),
            ([(8, Some(9)), (8, Some(9)), (9, None)], "has applied entry 9"),
        ] {
            assert!(halt(replicas).unwrap_err().contains(why), "{replicas:?}");
        }
    }
}
