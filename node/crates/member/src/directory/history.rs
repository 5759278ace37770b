//! Recent metadata changes, for clients that know an earlier state.

use banyan_proto::v1::DirectoryState;
use std::{collections::VecDeque, sync::Arc};

/// Maximum total number of members and shards in the stored changes: about a megabyte.
const ITEMS_MAX: usize = 20_000;

/// Consecutive metadata changes.
#[derive(Debug, Default)]
pub(super) struct History {
    changes: VecDeque<Arc<DirectoryState>>,
    items: usize,
}

impl History {
    /// Appends a change, and evicts the oldest ones if the history is full.
    pub(super) fn add(&mut self, change: DirectoryState) {
        self.items += items(&change);
        self.changes.push_back(Arc::new(change));
        while self.items > ITEMS_MAX
            && let Some(oldest) = self.changes.pop_front()
        {
            self.items -= items(&oldest);
        }
    }

    /// Returns the change that follows `epoch`, or `None` if the epoch is too old or has no successor yet.
    pub(super) fn after(&self, epoch: u64) -> Option<Arc<DirectoryState>> {
        let at = self.changes.binary_search_by_key(&epoch, |change| change.changed_since).ok()?;
        self.changes.get(at).cloned()
    }
}

/// Returns the size of a change, which is at least 1.
fn items(change: &DirectoryState) -> usize {
    1 + change.members.len() + change.shards.len() + change.gone_members.len() + change.gone_shards.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_proto::v1::ShardInfo;

    #[test]
    fn the_latest_changes_are_kept() {
        let change = |changed_since: u64, shards: usize| DirectoryState {
            changed_since,
            epoch: changed_since + 2,
            shards: vec![ShardInfo::default(); shards],
            ..Default::default()
        };
        let mut history = History::default();
        for epoch in (0..20).step_by(2) {
            history.add(change(epoch, ITEMS_MAX / 4));
        }
        let known: Vec<u64> = (0..20).filter(|epoch| history.after(*epoch).is_some()).collect();
        assert_eq!(known, [14, 16, 18]);
        assert_eq!(history.after(16).map(|change| change.epoch), Some(18));
        // A client that needs this oversized change requests the full state instead.
        history.add(change(20, ITEMS_MAX));
        assert!(history.after(20).is_none());
        history.add(change(22, 1));
        assert!(history.after(22).is_some());
    }
}
