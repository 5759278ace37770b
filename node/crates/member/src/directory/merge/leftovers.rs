//! Leftovers of a merged shard on this node: its own records (those that belong to no slot), its log, and the records
//! in its slots if the target shard has moved elsewhere.

use crate::directory::{Directory, DirectoryError, GROUP, Shards, View};
use banyan_model::{
    path::Slot,
    placement::{Shard, ShardId},
};
use banyan_proto::v1;
use banyan_storage::GroupId;
use std::collections::BTreeSet;

/// The parts of a merged shard that may be removed.
enum Leftovers {
    /// Everything, because no replica on this node owns the slots.
    All,
    /// Only the shard's own records.
    OwnRecords,
}

impl Directory {
    /// Returns the merges of which this node has leftovers.
    pub(in crate::directory) fn merges_here<'a>(
        &self,
        view: &'a View,
    ) -> impl Iterator<Item = &'a v1::Merge> + use<'a> {
        let me = self.node().0;
        view.state.merges.iter().filter(move |merge| merge.nodes.contains(&me))
    }

    /// Stops the replicas of merged shards, and returns one whose leftovers may be removed.
    pub(in crate::directory) async fn stop_merged<S: Shards>(
        &self,
        shards: &S,
        view: &View,
        started: &mut BTreeSet<ShardId>,
    ) -> Option<ShardId> {
        let mut removable = None;
        for merge in self.merges_here(view) {
            if started.remove(&ShardId(merge.shard)) {
                shards.stop(&shard_of(merge)).await;
                self.inner.groups.stop(GroupId(merge.shard)).await;
            }
            if self.leftovers(shards, view, merge).is_some() {
                removable = Some(ShardId(merge.shard));
            }
        }
        removable
    }

    /// Returns the removable parts of a merged shard, or `None` while the target shard may still need them.
    fn leftovers<S: Shards>(&self, shards: &S, view: &View, merge: &v1::Merge) -> Option<Leftovers> {
        let into = ShardId(merge.into);
        if shards.merge_progress(into).taken_since >= merge.since {
            return Some(Leftovers::OwnRecords);
        }
        let is_here = view.placed().any(|shard| shard.id == into && shard.is_on(self.node()))
            || self.inner.groups.get(GroupId(merge.into)).is_some();
        (!is_here).then_some(Leftovers::All)
    }

    /// Removes the leftovers of a merged shard.
    pub(in crate::directory) async fn remove_merged<S: Shards>(
        &self,
        shards: &S,
        view: &View,
        shard: ShardId,
    ) -> Result<(), DirectoryError> {
        let Some(merge) = self.merges_here(view).find(|merge| merge.shard == shard.0) else { return Ok(()) };
        let Some(leftovers) = self.leftovers(shards, view, merge) else { return Ok(()) };
        // After a crash, the metadata and the target shard on disk must not be older than this removal.
        self.make_durable(GROUP).await?;
        let mut ranges = shards.stop(&shard_of(merge)).await;
        if matches!(leftovers, Leftovers::OwnRecords) {
            ranges = shards.own_records(shard);
        }
        self.inner.groups.forget(GroupId(shard.0), ranges).await?;
        self.inner.closed.lock().remove(&shard);
        tracing::info!(shard = shard.0, into = merge.into, "removed the remaining data of a merged shard");
        Ok(())
    }

    /// Returns true if a new replica must wait because this node has leftovers in its slots.
    pub(in crate::directory) fn overlaps_leftovers(
        &self,
        shard: &Shard,
        view: &View,
    ) -> Result<bool, DirectoryError> {
        let is_below =
            |merge: &v1::Merge| merge.first_slot <= shard.last.0 && shard.first.0 <= merge.last_slot;
        Ok(self.merges_here(view).any(is_below) && !self.inner.groups.has_state(GroupId(shard.id.0))?)
    }
}

fn shard_of(merge: &v1::Merge) -> Shard {
    Shard::founded(ShardId(merge.shard), Slot(merge.first_slot), Slot(merge.last_slot), Vec::new())
}
