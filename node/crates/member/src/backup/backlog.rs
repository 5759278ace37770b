//! Keeps unshipped entries in the logs of all replicas, as long as there is room for them.

use super::{Backups, Config};
use banyan_raft::internal::record_shipped;
use banyan_storage::GroupId;
use std::{collections::BTreeMap, sync::atomic::Ordering};

/// Free space above the node's reserve, below which no entries are kept. The log needs time to return its space.
const HEADROOM_BYTES: u64 = 256 << 20;

impl Backups {
    /// Runs forever, and never waits for the store.
    pub(super) async fn limit_backlog(&self, config: &Config) {
        loop {
            tokio::time::sleep(config.tick()).await;
            self.hold_backlog(config);
            self.measure_lag();
        }
    }

    /// Holds the smallest backlogs that fit, so that few groups need a new snapshot.
    pub(super) fn hold_backlog(&self, config: &Config) {
        let groups = &self.node.groups;
        let backlog = |(group, cursor): (&u64, &banyan_proto::v1::ShippingCursor)| {
            let bytes = groups.get(*group).map_or(0, |group| group.log_bytes_after(cursor.index));
            (bytes, GroupId(*group), cursor.index)
        };
        let mut backlogs: Vec<_> = self.state.lock().cursors.iter().map(backlog).collect();
        backlogs.sort_unstable();
        record_shipped(groups, backlogs.iter().map(|(_, group, index)| (*group, *index)).collect());
        let has_room = self.node.store.room().has(HEADROOM_BYTES);
        let mut total = 0;
        let mut held = BTreeMap::new();
        for (bytes, group, index) in backlogs {
            total += bytes;
            if has_room && total <= config.backlog_bytes_max {
                held.insert(group, index);
            }
        }
        groups.hold_logs(held);
        self.counters.backlog_bytes.store(total, Ordering::Relaxed);
    }
}
