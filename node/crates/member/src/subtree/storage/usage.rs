//! Measures what subtrees store: their records, their undelivered notifications, and their instances.
//!
//! Instances are counted from their containers' totals, so the cost depends only on the number of other records.

use crate::subtree::{
    ShardError, ShardHandle, Shards,
    handle::Inner,
    state::view::{View, ViewError},
};
use banyan_model::{
    Path, TreeView,
    key::{Key, Range, Space},
    path::{ROOT_COLLECTIONS, Slot},
    record::Record,
};
use banyan_proto::v1;
use std::ops::ControlFlow;
use tokio::task::yield_now;

/// The size that an instance counts in addition to its content.
pub(super) const INSTANCE_BYTES: u64 = 128;
/// Limits of one step, during which no entry is applied.
const STEP_RECORDS: usize = 256;
const STEP_BYTES: usize = 1 << 20;
/// Maximum number of subtrees in a response.
const LISTED_MAX: usize = 10_000;

/// A measurement of one subtree.
pub(super) struct Measurement {
    pub(super) bytes: u64,
    instances: u64,
    unread: Vec<Range>,
}

impl Measurement {
    pub(super) fn new(slot: Slot) -> Measurement {
        let outbox = [Range::outboxes().from.as_slice(), &slot.0.to_be_bytes()].concat();
        // A path follows the slot, and UTF-8 never contains this byte.
        let end = [outbox.as_slice(), &[u8::MAX]].concat();
        let mut unread = vec![Range { space: Space::Shard, from: outbox, to: end }];
        let [_, _, instances, ids, late, ..] = Range::subtree(&Path::scl_base()).map(|range| range.from[0]);
        let mut skipped_kinds = [instances, ids, late, u8::MAX];
        skipped_kinds.sort_unstable();
        let mut next = 0;
        for kind in skipped_kinds {
            unread.push(Range { space: Space::Slot(slot), from: vec![next], to: vec![kind] });
            next = kind.saturating_add(1);
        }
        Measurement { bytes: 0, instances: 0, unread }
    }

    /// Reads a limited number of records. Returns true if the measurement is complete.
    pub(super) fn step(&mut self, view: &View<'_>) -> Result<bool, ViewError> {
        let mut records = 0;
        let mut bytes_read = 0;
        while let Some(range) = self.unread.pop() {
            let mut rest = None;
            view.scan_sized(&range, false, &mut |key, record, bytes| {
                self.bytes += (key.len() + bytes) as u64;
                if let Record::Instances(state) = record {
                    self.bytes += state.bytes + state.count * INSTANCE_BYTES;
                    self.instances += state.count;
                }
                records += 1;
                bytes_read += bytes;
                if records < STEP_RECORDS && bytes_read < STEP_BYTES {
                    return ControlFlow::Continue(());
                }
                rest = Some([key, &[0]].concat());
                ControlFlow::Break(())
            })?;
            if let Some(from) = rest {
                self.unread.push(Range { from, ..range });
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Takes the remaining steps as the shard's leader, without waking the shard.
    pub(super) async fn finish(mut self, shard: &Inner) -> Result<Measurement, ShardError> {
        loop {
            yield_now().await;
            if shard.report(|view| self.step(view))? {
                return Ok(self);
            }
        }
    }
}

impl Shards {
    /// Measures the shards that this node leads. The receiver reports shards that are in no node's response.
    pub(crate) async fn usage(&self, listed_max: usize) -> v1::UsageResponse {
        let listed_max = listed_max.min(LISTED_MAX);
        let mut response = v1::UsageResponse::default();
        for shard in self.all() {
            match shard.usage(&mut response.largest, listed_max).await {
                Ok(total) => response.shards.push(total),
                Err(error) => {
                    tracing::debug!(shard = shard.id().0, %error, "skipped a shard while measuring usage")
                }
            }
        }
        response
    }
}

impl ShardHandle {
    async fn usage(
        &self,
        largest: &mut Vec<v1::SubtreeUsage>,
        listed_max: usize,
    ) -> Result<v1::ShardUsage, ShardError> {
        let shard = &*self.inner;
        let quota_bytes = shard.limits.subtree_bytes_max.get().copied().unwrap_or_default();
        let mut total = v1::ShardUsage { shard: self.id().0, subtrees: 0, bytes: 0 };
        for collection in ROOT_COLLECTIONS {
            let mut after = None;
            while let Some(name) = shard.report(|view| next_member(view, collection, after.as_deref()))? {
                let root = Path::scl_base().child(collection).child(&name);
                let Measurement { bytes, instances, .. } =
                    Measurement::new(root.slot()).finish(shard).await?;
                total.subtrees += 1;
                total.bytes += bytes;
                let rank = largest.partition_point(|other| other.bytes >= bytes);
                largest.insert(
                    rank,
                    v1::SubtreeUsage { path: shard.scl.address(&root), bytes, instances, quota_bytes },
                );
                largest.truncate(listed_max);
                after = Some(name);
            }
        }
        Ok(total)
    }
}

/// Returns the next name in a root collection, including the members that only oneM2M shows.
fn next_member(view: &View<'_>, collection: &str, after: Option<&str>) -> Result<Option<String>, ViewError> {
    let mut name = None;
    view.scan(&Range::listed(collection, after), false, &mut |key, _| {
        name = Some(Key::name(key).map(str::to_owned).ok_or_else(|| view.corrupt(key)));
        ControlFlow::Break(())
    })?;
    name.transpose()
}
