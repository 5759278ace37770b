//! The node's cursors, which it exchanges with the other replicas of its groups and keeps across restarts.
//!
//! A cursor is only a hint. An outdated one makes a leader ship some entries again, and a lost one costs a snapshot.

use super::{Backups, Cause};
use crate::clock;
use banyan_model::placement::{NodeId, Shard};
use banyan_proto::v1::{self, ShippingCursor, backup_client::BackupClient};
use banyan_storage::Fatal;
use futures_util::future::join_all;
use prost::Message;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::timeout;

/// Storage key of the cursors.
const CURSORS: &str = "backup/cursors";
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct State {
    pub(super) cursors: BTreeMap<u64, ShippingCursor>,
    /// Snapshots that are stored, but that no cursor refers to yet.
    pub(super) uploaded: BTreeMap<u64, UploadedSnapshot>,
    /// Groups whose leaders lack entries that this node may have.
    pub(super) requested: BTreeSet<u64>,
    /// True if the last upload of a segment has succeeded.
    pub(super) is_store_available: bool,
}

pub(super) struct UploadedSnapshot {
    pub(super) generation: i64,
    /// The time and the cursor's `log_bytes` before the snapshot was taken.
    pub(super) begun_ms: i64,
    pub(super) log_bytes: u64,
    pub(super) snapshot: v1::ArchivedSnapshot,
}

impl Backups {
    /// Responds to another replica.
    pub(crate) fn cursors(&self, request: v1::CursorsRequest) -> v1::ShippingCursors {
        let archive = self.archive_name();
        let mut state = self.state.lock();
        let State { cursors, requested, .. } = &mut *state;
        requested.extend(request.lacking.iter().filter(|group| cursors.contains_key(group)));
        let cursors = request.groups.iter().filter_map(|group| cursors.get(group)).cloned().collect();
        v1::ShippingCursors { archive, cursors, clock_ms: clock::system().0 }
    }

    /// Fetches the cursors of the other replicas, and forgets the groups that have left this node.
    pub(super) async fn exchange_cursors(&self, lacking: Vec<u64>) {
        let directory = &self.node.directory;
        let Some(view) = directory.views().borrow().clone() else { return };
        let mut shared = shared_groups(&view.placed().collect::<Vec<_>>(), directory.node());
        let own: BTreeSet<u64> = shared.remove(&directory.node()).into_iter().flatten().collect();
        self.state.lock().cursors.retain(|group, _| own.contains(group));
        shared.retain(|node, _| self.node.groups.is_up(*node));
        let requests = shared.into_iter().map(|(node, groups)| {
            let request = v1::CursorsRequest { groups, lacking: lacking.clone() };
            async move {
                let response = timeout(PEER_TIMEOUT, self.cursors_of(node, request)).await;
                match response.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                    Ok(cursors) => self.merge(cursors),
                    Err(error) => {
                        tracing::debug!(%node, error, "failed to fetch the backup cursors of a node")
                    }
                }
            }
        });
        join_all(requests).await;
    }

    async fn cursors_of(
        &self,
        node: NodeId,
        request: v1::CursorsRequest,
    ) -> Result<v1::ShippingCursors, Cause> {
        let channel =
            banyan_client::connect(&self.node.directory.address_of(node), self.node.tls.as_ref()).await?;
        Ok(BackupClient::new(channel).cursors(request).await?.into_inner())
    }

    fn merge(&self, other: v1::ShippingCursors) {
        if other.archive != self.archive_name() {
            return;
        }
        let rank = |cursor: &ShippingCursor| {
            let snapshot = cursor.snapshot.as_ref().map(|snapshot| snapshot.taken_ms);
            (cursor.generation, snapshot, cursor.index, cursor.complete_ms)
        };
        let cursors = &mut self.state.lock().cursors;
        for cursor in other.cursors {
            if cursors.get(&cursor.group).is_none_or(|known| rank(known) < rank(&cursor)) {
                cursors.insert(cursor.group, cursor);
            }
        }
    }

    pub(super) fn load_cursors(&self) {
        match v1::ShippingCursors::decode(self.node.store.meta(CURSORS).unwrap_or_default()) {
            Ok(stored) => self.merge(stored),
            Err(error) => {
                tracing::warn!(%error, "cannot read the backup cursors; new snapshots may be needed")
            }
        }
    }

    /// Stores the cursors, unless only their times have changed. Blocks.
    pub(super) fn store_cursors(&self) -> Result<(), Fatal> {
        let timeless = |cursor: &ShippingCursor| ShippingCursor { complete_ms: 0, ..cursor.clone() };
        let cursors = self.state.lock().cursors.values().map(timeless).collect();
        let bytes =
            v1::ShippingCursors { archive: self.archive_name(), cursors, clock_ms: 0 }.encode_to_vec();
        if self.node.store.meta(CURSORS).is_some_and(|stored| stored == bytes) {
            return Ok(());
        }
        self.node.store.put_meta(CURSORS, bytes.into())
    }

    fn archive_name(&self) -> String {
        self.archive().map(|archive| archive.place().to_string()).unwrap_or_default()
    }
}

/// Returns the groups of `node`, listed under each node that has a replica of them.
fn shared_groups(placed: &[&Shard], node: NodeId) -> BTreeMap<NodeId, Vec<u64>> {
    let mut shared: BTreeMap<NodeId, Vec<u64>> = BTreeMap::new();
    for shard in placed.iter().filter(|shard| shard.is_on(node)) {
        for replica in shard.replicas.iter().chain(&shard.leaving) {
            shared.entry(*replica).or_default().push(shard.id.0);
        }
    }
    shared
}
