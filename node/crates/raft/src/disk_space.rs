//! Full disks: the level of a group's disks, and log compaction when space is tight.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use banyan_storage::GroupId;
use banyan_storage::internal::{DiskGauge, DiskLevel};
use openraft::async_runtime::WatchReceiver;

use crate::{Group, Groups, Links};

/// Time that the other members get to receive an entry before a node that is short of space purges it.
const PURGE_DELAY: Duration = Duration::from_secs(5);

/// Returns the best level that the disks of a quorum of the group's voters have. A minority of full disks is a failure
/// that the group tolerates.
pub fn quorum_disk_level(groups: &Groups, group: &Group) -> DiskLevel {
    let links = &groups.links;
    if links.are_disks_available() {
        return DiskLevel::Available;
    }
    let members = group.inner.raft.metrics().borrow_watched().membership_config.clone();
    let level = |voter| {
        if voter == group.inner.shared.node {
            Some(links.disk_level())
        } else {
            Some(links.get(voter)?.disk_level())
        }
    };
    of_quorum(members.membership().voter_ids().map(level).collect())
}

/// `None` is a voter that is down. Without a quorum, the fullest of the remaining disks decides.
fn of_quorum(voters: Vec<Option<DiskLevel>>) -> DiskLevel {
    let mut levels: Vec<DiskLevel> = voters.iter().copied().flatten().collect();
    levels.sort_unstable();
    levels.get(voters.len() / 2).or(levels.last()).copied().unwrap_or(DiskLevel::Available)
}

/// Exchanges disk levels with the peers while any disk is full, because sleeping groups may send no frames.
pub fn exchange_disk_levels(groups: &Groups) {
    if !groups.links.are_disks_available() {
        groups.links.ping_all();
    }
}

/// Records the last entries that the continuous backup has stored. Later ones stay within the logs' usual limits even if
/// space is tight.
pub fn record_shipped(groups: &Groups, shipped: BTreeMap<GroupId, u64>) {
    *groups.shipped.lock() = shipped;
}

/// While space is tight, purges the entries that groups retain only as a precaution.
///
/// A full disk has no room for a snapshot, so nothing is purged that a member may lack. A follower does not know what the
/// others have, and relies on their links having been up for [`PURGE_DELAY`].
pub(crate) async fn purge_while_tight(groups: Weak<Groups>, disk: DiskGauge) {
    let mut candidates = BTreeMap::new();
    loop {
        tokio::time::sleep(PURGE_DELAY).await;
        let Some(groups) = groups.upgrade() else { return };
        let earlier = std::mem::take(&mut candidates);
        if !disk.is_tight() {
            continue;
        }
        for group in groups.running() {
            let Some(now) = Candidate::of(&group, &groups.links) else { continue };
            let trigger = group.inner.raft.trigger();
            // The triggers fail only if the replica has stopped, and then the log stays as it is.
            if now.durable < now.replicated {
                let _ = trigger.snapshot().await;
            }
            if let Some(Candidate { replicated, links, .. }) = earlier.get(&group.id())
                && *links == now.links
            {
                let shipped = groups.shipped.lock().get(&group.id()).copied();
                let shipped = shipped.filter(|shipped| *shipped >= now.purged);
                let up_to = now.durable.min(*replicated).min(shipped.unwrap_or(u64::MAX));
                if up_to > now.purged {
                    let _ = trigger.purge_log(up_to).await;
                    group.inner.shared.surplus.fetch_max(up_to, Ordering::Relaxed);
                }
            }
            candidates.insert(group.id(), now);
        }
    }
}

/// The log indexes of a group whose members are all connected.
struct Candidate {
    /// The last applied entry that no member is known to lack.
    replicated: u64,
    durable: u64,
    purged: u64,
    /// The IDs of the links to the other members.
    links: Vec<u64>,
}

impl Candidate {
    fn of(group: &Group, links: &Links) -> Option<Candidate> {
        let metrics = group.inner.raft.metrics().borrow_watched().clone();
        let index = |id: Option<crate::types::LogId>| id.map_or(0, |id| id.index);
        let members = metrics.membership_config.membership();
        let peers = members.nodes().map(|(node, _)| *node).filter(|node| *node != group.inner.shared.node);
        let links = peers.map(|peer| Some(links.get(peer)?.id)).collect::<Option<_>>()?;
        let matched = metrics.replication.iter().flatten().map(|(_, matched)| index(*matched));
        let replicated = matched.fold(index(metrics.last_applied), u64::min);
        Some(Candidate { replicated, durable: index(metrics.snapshot), purged: index(metrics.purged), links })
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskLevel::*, of_quorum};

    #[test]
    fn a_group_is_full_unless_a_quorum_is_up_and_has_space() {
        for (voters, expected) in [
            (vec![Some(Reserve)], Reserve),
            (vec![Some(Available), Some(Reserve)], Reserve),
            (vec![Some(Available), Some(Exhausted), Some(Available)], Available),
            (vec![Some(Available), Some(Exhausted), Some(Reserve)], Reserve),
            (vec![Some(Available), None, Some(Exhausted)], Exhausted),
            (vec![Some(Available), None, None], Available),
        ] {
            assert_eq!(of_quorum(voters.clone()), expected, "{voters:?}");
        }
    }
}
