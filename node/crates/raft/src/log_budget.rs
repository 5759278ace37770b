//! Limits the memory of the log engine's index, which has a position for every retained entry of every group
//! (docs/decisions/0122).
//!
//! Within the limit, each group retains what its settings say. Above it, logs that exceed an equal share are halved.

use std::collections::BTreeMap;

use banyan_storage::GroupId;
use openraft::async_runtime::WatchReceiver;
use rand::seq::SliceRandom;

use crate::{Group, Groups};

/// The size of raft-engine's position of an entry, in a queue that may be half empty.
const ENTRY_BYTES: u64 = 96;
/// Number of logs that are shortened at once. Each occupies a thread until the state is durable.
const SHORTENED_MAX: usize = 8;

/// Sets the limit. Entries that a responsive member or the continuous backup still needs may exceed it.
pub fn limit_log_index(groups: &Groups, bytes_max: u64) {
    *groups.log_entries_max.lock() = Some(bytes_max / ENTRY_BYTES);
}

/// Returns the estimated memory of the index.
pub fn log_index_bytes(groups: &Groups) -> u64 {
    groups.running().iter().map(length).sum::<u64>() * ENTRY_BYTES
}

/// Returns the groups whose logs are to be shortened now, and the number of entries that each retains.
pub(crate) fn shortened_logs(groups: &Groups, running: &[Group]) -> BTreeMap<GroupId, u64> {
    let entries_max = *groups.log_entries_max.lock();
    let lengths = running.iter().map(|group| (group.id(), length(group)));
    entries_max.map(|entries_max| choose(lengths.collect(), entries_max)).unwrap_or_default()
}

fn choose(mut lengths: Vec<(GroupId, u64)>, entries_max: u64) -> BTreeMap<GroupId, u64> {
    if lengths.iter().map(|(_, length)| length).sum::<u64>() <= entries_max {
        return BTreeMap::new();
    }
    let share = entries_max / lengths.len() as u64;
    lengths.retain(|(_, length)| *length > share);
    // The longest logs may be those that cannot be shortened.
    lengths.shuffle(&mut rand::rng());
    lengths.into_iter().take(SHORTENED_MAX).map(|(group, length)| (group, length / 2)).collect()
}

fn length(group: &Group) -> u64 {
    let metrics = group.inner.raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics.last_log_index.unwrap_or_default().saturating_sub(metrics.purged.map_or(0, |id| id.index))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_group_can_use_what_the_others_leave() {
        let lengths = |busy| vec![(GroupId(1), 10), (GroupId(2), busy), (GroupId(3), 100)];
        assert_eq!(choose(lengths(190), 300), BTreeMap::new());
        assert_eq!(choose(lengths(200), 300), BTreeMap::from([(GroupId(2), 100)]));
    }
}
