//! Merge steps on the shards that this node leads: the upper shard is closed, and the lower shard takes over its
//! records and slots.

use super::{PERIOD, POLL_INTERVAL, settled};
use crate::directory::{Directory, DirectoryError, Shards, View};
use banyan_model::placement::{MergeStep, MergeStepKind, ShardId};
use banyan_proto::{release::Feature, v1};
use banyan_storage::GroupId;
use futures_util::future::join_all;
use std::{
    convert::Infallible,
    error::Error,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// Maximum delay between two steps. The shard gets at least as much time for requests as the last step took, up to this
/// limit.
const STEP_DELAY_MAX: Duration = Duration::from_millis(20);

type Failure = Box<dyn Error + Send + Sync>;

impl Directory {
    /// Executes the merges of shards with replicas on this node.
    pub(in crate::directory) async fn merge_shards<S: Shards>(
        &self,
        shards: &S,
    ) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        loop {
            let view = views.borrow_and_update().clone();
            let merges =
                view.iter().flat_map(|view| view.state.merges.iter().map(move |merge| (view, merge)));
            let steps = merges.map(|(view, merge)| async move {
                let step = match merge.nodes.as_slice() {
                    [] => self.close(shards, view, merge).await,
                    _ => self.take(shards, merge).await.map(|()| false),
                };
                step.unwrap_or_else(|error| {
                    let error = &*error as &dyn Error;
                    tracing::debug!(shard = merge.shard, error, "merge step failed; will retry");
                    true
                })
            });
            let is_waiting = join_all(steps).await.contains(&true);
            tokio::select! {
                changed = views.changed() => changed.map_err(|_| DirectoryError::Stopped)?,
                () = sleep(if is_waiting { POLL_INTERVAL } else { PERIOD }) => {}
            }
        }
    }

    /// Closes the upper shard of a merge, and records when that is on this node's disk. Returns true if the merge is
    /// waiting for this step.
    async fn close<S: Shards>(&self, shards: &S, view: &View, merge: &v1::Merge) -> Result<bool, Failure> {
        let settled = settled(&view.map.shards.shards, merge);
        if settled.is_none_or(|(upper, _)| !upper.replicas.contains(&self.node())) {
            return Ok(false);
        }
        let id = ShardId(merge.shard);
        let is_closed = || shards.merge_progress(id).closed_since == Some(merge.since);
        let lower = self.inner.groups.get(GroupId(merge.into));
        // Both shards' logs must enable the merge feature before they may contain merge entries.
        if let Some(group) = self.led(merge.shard)
            && group.uses(Feature::Merge)
            && lower.is_some_and(|lower| lower.uses(Feature::Merge))
        {
            group.wake().await;
            // Closing blocks requests, so wait until the followers have caught up. If the shard is already closed,
            // repeating the entry tells the followers that the first one is committed.
            if is_closed() || self.all_caught_up(&group.status()) {
                shards.merge(id, MergeStep { since: merge.since, kind: MergeStepKind::Close }).await?;
            }
        }
        if is_closed() && self.inner.closed.lock().get(&id) != Some(&merge.since) {
            let store = self.inner.store.state(GroupId(merge.shard));
            tokio::task::spawn_blocking(move || store.make_durable()).await??;
            self.inner.closed.lock().insert(id, merge.since);
        }
        Ok(true)
    }

    /// Makes the lower shard take over the upper shard, if this node leads the lower shard.
    async fn take<S: Shards>(&self, shards: &S, merge: &v1::Merge) -> Result<(), Failure> {
        let into = ShardId(merge.into);
        let step = MergeStep { since: merge.since, kind: MergeStepKind::Take(ShardId(merge.shard)) };
        let begin = Instant::now();
        let mut steps = 0;
        while self.led(merge.into).is_some() && shards.merge_progress(into).taken_since < merge.since {
            let start = Instant::now();
            shards.merge(into, step).await?;
            steps += 1;
            sleep(start.elapsed().min(STEP_DELAY_MAX)).await;
        }
        if steps > 0 {
            let took = begin.elapsed();
            tracing::info!(
                shard = merge.into,
                from = merge.shard,
                steps,
                ?took,
                "shard took over the records and slots of a merged shard"
            );
        }
        Ok(())
    }

    /// Reopens a shard that this node leads, if it was closed for a merge that was canceled.
    pub(in crate::directory) async fn reopen<S: Shards>(
        &self,
        shards: &S,
        view: &View,
        shard: ShardId,
    ) -> Result<(), Failure> {
        let Some(since) = shards.merge_progress(shard).closed_since else { return Ok(()) };
        // Metadata from before the epoch `since` does not contain the merge yet, so it does not indicate a
        // cancellation.
        let is_over = view.state.epoch >= since
            && !view.state.merges.iter().any(|merge| (merge.shard, merge.since) == (shard.0, since));
        if is_over {
            tracing::info!(shard = shard.0, "reopening the shard: its merge was canceled");
            shards.merge(shard, MergeStep { since, kind: MergeStepKind::Reopen }).await?;
        }
        Ok(())
    }
}
