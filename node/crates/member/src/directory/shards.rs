//! Starts the replicas of shards and of the key group that the map assigns to this node, and removes replicas that are
//! no longer assigned to it.

use super::{Directory, DirectoryError, GROUP, KEYS_GROUP, Shards, View, founding::propose, split};
use banyan_model::{
    path::Slot,
    placement::{NodeId, Shard, ShardId, SplitHistory},
};
use banyan_proto::{
    release::Feature,
    v1::{self, directory_command::Kind},
};
use banyan_raft::{Group, internal::reject_commands};
use banyan_storage::GroupId;
use futures_util::{
    FutureExt, StreamExt, TryStreamExt,
    future::{Fuse, FusedFuture},
    stream,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    pin::pin,
    sync::Arc,
    time::Duration,
};

/// Maximum number of replicas that open their logs concurrently.
const STARTING_MAX: usize = 4;
/// Delay before a failed proposal is retried.
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// Returns the initial entry of the key group.
pub(super) fn keys_group<'a>(replicas: impl Iterator<Item = &'a NodeId>) -> v1::ShardInfo {
    let replicas = replicas.map(|node| node.0).collect();
    v1::ShardInfo { shard: KEYS_GROUP, replicas, ..Default::default() }
}

/// Returns the key group of a new cluster. It continues the round-robin placement of the shards, because the planner would
/// otherwise transfer a leadership as soon as the cluster is ready.
pub(super) fn keys_group_after(shards: &[Shard], nodes: &[NodeId], factor: usize) -> v1::ShardInfo {
    keys_group(nodes.iter().cycle().skip(shards.len()).take(factor.min(nodes.len())))
}

impl Directory {
    /// Starts newly assigned replicas and removes unassigned ones whenever the map changes.
    pub(super) async fn start_shards<S: Shards>(&self, shards: &S) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        let mut parted = shards.parted();
        let mut started: BTreeSet<ShardId> = BTreeSet::new();
        // Removals run one at a time in the background: a large one takes minutes.
        let mut removal = pin!(Fuse::terminated());
        loop {
            parted.borrow_and_update();
            let view = views.borrow_and_update().clone();
            let mut looks_again = false;
            if let Some(view) = view {
                self.stop_for_rejections(shards, &view, &mut started).await?;
                let me = self.node();
                let mut new = Vec::new();
                let waiting: Vec<&Shard> =
                    view.placed().filter(|shard| shard.is_on(me) && !started.contains(&shard.id)).collect();
                // In a large cluster, most changes assign nothing to this node.
                let predecessors =
                    if waiting.is_empty() { Predecessors::default() } else { Predecessors::of(&view) };
                for shard in waiting {
                    if self.overlaps_leftovers(shard, &view)? {
                        // The replica has to wait. The map changes when the merged shard's leftovers have been removed,
                        // which wakes this loop.
                    } else if self.awaits_predecessor_start(shard, &predecessors, &started) {
                        looks_again = true;
                    } else if shard.parent.is_none()
                        || !shards.is_awaited(shard)
                            && !self.awaits_predecessor_removal(shard, &predecessors, view.state.epoch)?
                    {
                        new.push(shard);
                    }
                }
                // If no replica starts now, another pass would change nothing; the waiting replicas are checked again
                // when a signal wakes the loop.
                looks_again &= !new.is_empty();
                let starting: Vec<_> =
                    new.iter().map(|shard| self.start(shards, shard, &view, &predecessors)).collect();
                stream::iter(starting).buffer_unordered(STARTING_MAX).try_collect::<()>().await?;
                started.extend(new.iter().map(|shard| shard.id));
                let merged = self.stop_merged(shards, &view, &mut started).await;
                if removal.is_terminated()
                    && let Some(merged) = merged
                {
                    removal.set(self.remove(shards, merged, view.clone()).fuse());
                }
                if removal.is_terminated() {
                    for shard in view.placed().filter(|shard| shard.former.contains(&me)) {
                        if self.may_forget(shard.id, view.state.epoch)? {
                            removal.set(self.remove(shards, shard.id, view.clone()).fuse());
                            break;
                        }
                    }
                }
            }
            if looks_again {
                continue;
            }
            tokio::select! {
                changed = views.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
                changed = parted.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
                removed = &mut removal => {
                    started.remove(&removed?);
                }
            }
        }
    }

    async fn remove<S: Shards>(
        &self,
        shards: &S,
        id: ShardId,
        view: Arc<View>,
    ) -> Result<ShardId, DirectoryError> {
        match view.placed().find(|shard| shard.id == id) {
            Some(shard) => {
                self.forget(shards, shard, &view, &SplitHistory::of(&view.map.shards.shards)).await?
            }
            None => self.remove_merged(shards, &view, id).await?,
        }
        Ok(id)
    }

    /// Returns true if another shard, which held slots of this one before a split, has not been completely removed from
    /// this node.
    fn awaits_predecessor_removal(
        &self,
        shard: &Shard,
        predecessors: &Predecessors<'_>,
        epoch: u64,
    ) -> Result<bool, DirectoryError> {
        for other in predecessors.of_shard(shard) {
            if other.former.contains(&self.node()) && self.may_forget(other.id, epoch)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns true if another replica on this node may still hold slots of this shard, but has not started and
    /// therefore cannot report that.
    fn awaits_predecessor_start(
        &self,
        shard: &Shard,
        predecessors: &Predecessors<'_>,
        started: &BTreeSet<ShardId>,
    ) -> bool {
        predecessors.of_shard(shard).any(|other| other.is_on(self.node()) && !started.contains(&other.id))
    }

    async fn start<S: Shards>(
        &self,
        shards: &S,
        shard: &Shard,
        view: &View,
        predecessors: &Predecessors<'_>,
    ) -> Result<(), DirectoryError> {
        let id = shard.id.0;
        // A shard created by a split starts from the data that the old shard's replica left on this node, or empty.
        let was_founded = shard.changes == 0 && shard.parent.is_none();
        if shard.parent.is_some() && self.inner.groups.adopt(GroupId(id)).await? {
            tracing::info!(shard = id, "replica starts from the local data of the shard it was split from");
        }
        if self.replica_record(shard.id)? == ReplicaRecord::Leaving {
            // The process exited during the removal, and a partial replica is useless.
            self.forget(shards, shard, view, &predecessors.history).await?;
        }
        if !was_founded
            && self.replica_record(shard.id)? == ReplicaRecord::Unknown
            && !self.inner.store.groups().contains(&GroupId(id))
        {
            let since = ReplicaRecord::Since { epoch: view.state.epoch, members_at: shard.members_at };
            self.keep(shard.id, since).await?;
        }
        if let ReplicaRecord::Since { members_at, .. } = self.replica_record(shard.id)? {
            self.inner.groups.votes_from(GroupId(id), members_at);
        }
        reject_commands(&self.inner.groups, GroupId(id), &view.state.rejected);
        if let Some(first) = shard.replicas.first() {
            self.inner.groups.leads_first(GroupId(id), *first);
        }
        let started = match id {
            KEYS_GROUP => shards.start_keys(shard).await,
            _ => shards.start(&self.as_stored(shard, view, &predecessors.history)?, view).await,
        };
        let group = started.map_err(|source| DirectoryError::Shard { shard: id, source })?;
        if shard.is_unborn()
            && let Some(parent) = shard.parent
            && self.led(parent.0).is_some()
        {
            crate::task::spawn(split::lead_first(group.clone()));
        }
        // A group whose replicas have changed gets its membership from its leader. If this node initialized it on its
        // own, there would be two groups.
        if !was_founded {
            return Ok(());
        }
        // No effect on an existing replica, or on one that has already heard from the others: both have their members.
        let voters = shard.replicas.iter().copied().collect();
        group.found(voters).await.map_err(|source| DirectoryError::Found { group: id, source })
    }

    /// Returns true if the stored replica of a shard may be deleted, as the metadata of this epoch demands. That
    /// metadata may be older than the replica: after a restart, a node has only the metadata that was on disk.
    fn may_forget(&self, shard: ShardId, epoch: u64) -> Result<bool, DirectoryError> {
        Ok(match self.replica_record(shard)? {
            ReplicaRecord::Leaving => true,
            ReplicaRecord::Since { epoch: since, .. } => epoch > since,
            // The replica dates from cluster initialization, or is completely removed.
            ReplicaRecord::Unknown => self.inner.store.groups().contains(&GroupId(shard.0)),
        })
    }

    /// Returns `shard` with the slot range that this node's stored replica may hold. The range ignores splits and
    /// merges, which the replica's log may not have reached.
    fn as_stored(&self, shard: &Shard, view: &View, history: &SplitHistory) -> Result<Shard, DirectoryError> {
        if !self.inner.groups.has_state(GroupId(shard.id.0))? {
            return Ok(shard.clone());
        }
        let founded = history.as_founded(shard);
        let merge = self.merges_here(view).find(|merge| merge.into == shard.id.0);
        let last = merge.map_or(founded.last, |merge| founded.last.min(Slot(merge.first_slot - 1)));
        Ok(Shard { last, ..founded })
    }

    async fn forget<S: Shards>(
        &self,
        shards: &S,
        shard: &Shard,
        view: &View,
        history: &SplitHistory,
    ) -> Result<(), DirectoryError> {
        // After a crash, the metadata on disk must not be older than the removal that it demanded.
        self.make_durable(GROUP).await?;
        self.keep(shard.id, ReplicaRecord::Leaving).await?;
        let ranges = shards.stop(&self.as_stored(shard, view, history)?).await;
        self.inner.groups.forget(GroupId(shard.id.0), ranges).await?;
        self.keep(shard.id, ReplicaRecord::Unknown).await?;
        tracing::info!(shard = shard.id.0, "removed a replica");
        Ok(())
    }

    /// Waits until everything that any group has committed is on disk.
    pub(super) async fn make_durable(&self, group: u64) -> Result<(), DirectoryError> {
        let state = self.inner.store.state(GroupId(group));
        let durable = tokio::task::spawn_blocking(move || state.make_durable()).await;
        // The closure cannot panic and is not cancelled; if the runtime is shutting down, so is this node.
        Ok(durable.map_err(|_| DirectoryError::Stopped)??)
    }

    fn replica_record(&self, shard: ShardId) -> Result<ReplicaRecord, DirectoryError> {
        record_from_bytes(self.inner.store.meta(&record_key(shard)).as_deref())
    }

    async fn keep(&self, shard: ShardId, record: ReplicaRecord) -> Result<(), DirectoryError> {
        let store = self.inner.store.clone();
        let key = record_key(shard);
        let value = record_to_bytes(record);
        let result = tokio::task::spawn_blocking(move || store.put_meta(&key, value.into())).await;
        // The closure cannot panic and is not cancelled; if the runtime is shutting down, so is this node.
        Ok(result.map_err(|_| DirectoryError::Stopped)??)
    }

    /// Initializes the key group in a cluster that predates that feature, once every member supports it. After that,
    /// the future never completes.
    pub(super) async fn found_keys(&self, group: &Group) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        let mut leadership = group.leadership();
        loop {
            let lacks = views.borrow_and_update().as_ref().and_then(|view| lacking(view));
            if let Some(factor) = lacks
                && leadership.borrow_and_update().ready
            {
                let voters: Vec<NodeId> = group.status().voters.into_iter().collect();
                let keys = keys_group(voters.iter().take(factor));
                if let Err(error) = propose(group, Kind::FoundKeys(keys)).await {
                    tracing::debug!(
                        error = &error as &dyn std::error::Error,
                        "failed to propose the key group"
                    );
                }
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
            if views.borrow().as_ref().is_some_and(|view| view.map.keys.is_some()) {
                return std::future::pending().await;
            }
            tokio::select! {
                changed = views.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
                changed = leadership.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
            }
        }
    }
}

/// The shards that owned other shards' slots before a split.
#[derive(Default)]
struct Predecessors<'a> {
    history: SplitHistory,
    shards: BTreeMap<ShardId, &'a Shard>,
}

impl Predecessors<'_> {
    fn of(view: &View) -> Predecessors<'_> {
        let shards = &view.map.shards.shards;
        Predecessors {
            history: SplitHistory::of(shards),
            shards: shards.iter().map(|shard| (shard.id, shard)).collect(),
        }
    }

    fn of_shard(&self, shard: &Shard) -> impl Iterator<Item = &Shard> {
        self.history.ancestors(shard.id).filter_map(|other| self.shards.get(&other).copied())
    }
}

/// Returns the number of replicas for a missing key group, once every member supports the command: an older release
/// would stop at it.
fn lacking(view: &View) -> Option<usize> {
    let ready = view.map.keys.is_none() && view.knows(Feature::KeysGroup);
    let factor = view.state.settings.as_ref().map_or(1, |settings| settings.replication_factor.max(1));
    ready.then_some(usize::try_from(factor).unwrap_or(usize::MAX))
}

/// This node's record of its replica of a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReplicaRecord {
    /// No record: there is no replica, or it dates from cluster initialization.
    Unknown,
    /// The replica was created at this metadata epoch, and votes from this log index on.
    Since { epoch: u64, members_at: u64 },
    /// The replica is being removed.
    Leaving,
}

fn record_to_bytes(record: ReplicaRecord) -> Vec<u8> {
    match record {
        ReplicaRecord::Unknown => Vec::new(),
        ReplicaRecord::Since { epoch, members_at } => [epoch, members_at].map(u64::to_be_bytes).concat(),
        ReplicaRecord::Leaving => vec![0],
    }
}

/// Parses the record. An unreadable record is an error, and never permits a removal.
fn record_from_bytes(stored: Option<&[u8]>) -> Result<ReplicaRecord, DirectoryError> {
    let number = |bytes: &[u8]| bytes.try_into().ok().map(u64::from_be_bytes);
    let record = match stored {
        None | Some([]) => Some(ReplicaRecord::Unknown),
        Some([0]) => Some(ReplicaRecord::Leaving),
        Some(numbers) => numbers
            .split_at_checked(8)
            .and_then(|(epoch, members_at)| Some((number(epoch)?, number(members_at)?)))
            .map(|(epoch, members_at)| ReplicaRecord::Since { epoch, members_at }),
    };
    record.ok_or_else(|| DirectoryError::Stored {
        what: "replica record",
        why: format!("{stored:02x?} is not a valid record"),
    })
}

fn record_key(ShardId(shard): ShardId) -> String {
    format!("directory/replica/{shard:016x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_cluster_has_its_preferred_leaders_spread_evenly() {
        for (node_count, shard_count) in [(1, 4), (3, 1), (3, 4), (3, 16), (5, 3), (5, 16)] {
            let nodes: Vec<NodeId> = (1..=node_count).map(NodeId).collect();
            let mut groups = banyan_model::placement::ShardMap::found(shard_count, &nodes, 3).shards;
            let keys = Shard::from(&keys_group_after(&groups, &nodes, 3));
            assert_eq!(keys.replicas.len(), nodes.len().min(3));
            groups.push(keys);
            for node in &nodes {
                let led = groups.iter().filter(|group| group.replicas[0] == *node).count();
                let even = groups.len() / nodes.len()..=groups.len().div_ceil(nodes.len());
                assert!(even.contains(&led), "{led} of {shard_count} shards on one of {node_count} nodes");
            }
        }
    }

    #[test]
    fn an_unreadable_replica_record_is_an_error() {
        let kept = [
            ReplicaRecord::Unknown,
            ReplicaRecord::Leaving,
            ReplicaRecord::Since { epoch: 7, members_at: u64::MAX },
        ];
        for kept in kept {
            assert_eq!(record_from_bytes(Some(&record_to_bytes(kept))).expect("as it was written"), kept);
        }
        assert_eq!(record_from_bytes(None).expect("nothing is known"), ReplicaRecord::Unknown);
        for damaged in [&[1][..], &[0; 15], &[0; 17], &[0; 2]] {
            assert!(
                matches!(record_from_bytes(Some(damaged)), Err(DirectoryError::Stored { .. })),
                "{damaged:?}"
            );
        }
    }
}
