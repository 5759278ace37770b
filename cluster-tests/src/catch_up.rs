//! Measures how a restarted node catches up: the time that it takes, and whether it uses the log or a snapshot.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::process::POLL;

/// Measurements of a catch-up.
#[derive(Clone, Copy, Debug)]
pub struct CatchUp {
    /// Time from the call until the node has applied everything that was committed at the call.
    pub took: Duration,
    /// Number of snapshots that the node has installed since its start.
    pub snapshots_installed: u64,
    /// Number of entries committed at the call, over all groups.
    pub committed: u64,
}

/// Returns the committed index of each group, as known to the nodes other than `away`.
///
/// # Panics
/// None of those nodes responds within 20 s.
pub async fn committed(cluster: &Cluster, away: usize) -> BTreeMap<u64, u64> {
    let until = Instant::now() + Duration::from_secs(20);
    loop {
        let mut committed: BTreeMap<u64, u64> = BTreeMap::new();
        for index in (0..cluster.len()).filter(|&index| index != away) {
            let Ok(status) = cluster.status(index).await else { continue };
            for group in status.groups {
                let newest = committed.entry(group.group).or_default();
                *newest = (*newest).max(group.committed_index);
            }
        }
        if !committed.is_empty() {
            return committed;
        }
        assert!(Instant::now() < until, "no node reported its groups within 20 s");
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until `node`, which has just been restarted, has applied everything that the others have committed.
///
/// # Errors
/// The node is still behind after `within`. The error lists each group with its applied and required index.
pub async fn wait(cluster: &Cluster, node: usize, within: Duration) -> Result<CatchUp, String> {
    let start = Instant::now();
    let targets = committed(cluster, node).await;
    loop {
        let mut missing = Vec::new();
        let mut snapshots_installed = 0;
        match cluster.status(node).await {
            Ok(status) => {
                let groups: BTreeMap<u64, _> =
                    status.groups.iter().map(|group| (group.group, group)).collect();
                for (group, target) in &targets {
                    let applied = groups.get(group).map_or(0, |status| status.applied_index);
                    snapshots_installed += groups.get(group).map_or(0, |status| status.snapshots_installed);
                    if applied < *target {
                        missing.push(format!("group {group}: {applied} of {target}"));
                    }
                }
            }
            Err(error) => missing.push(error.to_string()),
        }
        if missing.is_empty() {
            let committed = targets.values().sum();
            return Ok(CatchUp { took: start.elapsed(), snapshots_installed, committed });
        }
        if start.elapsed() > within {
            return Err(missing.join(", "));
        }
        tokio::time::sleep(POLL).await;
    }
}
