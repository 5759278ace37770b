//! Keeps the node's time confirmed, by comparing its clock with those of a few other members (docs/decisions/0113).

use crate::{
    clock::{self, lone::LoneClock, vote},
    directory::Directory,
    subtree::Shards,
};
use banyan_client::{Tls, internal::RemoteClock};
use banyan_model::placement::NodeId;
use banyan_program::internal::{ClockReading, ComparisonSchedule};
use banyan_raft::Groups;
use futures_util::future::join_all;
use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// Number of members that a node queries. Five clocks outvote two wrong ones.
const WITNESSES_MAX: usize = 4;
/// Interval between comparisons until the first confirmation.
const STARTUP_INTERVAL: Duration = Duration::from_millis(50);
/// Interval at which a gateway checks whether its shard is ahead.
const REPAIR_INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn keep_confirmed(
    directory: Directory,
    groups: Arc<Groups>,
    tls: Option<Tls>,
) -> Infallible {
    let mut schedule = ComparisonSchedule::default();
    let mut lone = LoneClock::new(ClockReading::system(), Instant::now());
    let mut remotes: BTreeMap<String, RemoteClock> = BTreeMap::new();
    loop {
        let addresses = witnesses(&directory.peers().borrow(), directory.node(), |node| groups.is_up(node));
        remotes.retain(|address, _| addresses.contains(address));
        for address in addresses {
            remotes.entry(address).or_default();
        }
        if is_alone(&directory) {
            let now = Instant::now();
            let system = ClockReading::system();
            let current = ClockReading::confirmed().unwrap_or(system);
            if lone.accepts(system, current, clock::is_witnessed(), now) {
                clock::confirm_alone(system, lone.is_starting(now));
            }
        } else {
            compare(&mut remotes, tls.as_ref()).await;
        }
        if clock::is_confirmed() {
            schedule.wait().await;
        } else {
            sleep(STARTUP_INTERVAL).await;
        }
    }
}

/// Without a majority, the last confirmed time continues.
async fn compare(remotes: &mut BTreeMap<String, RemoteClock>, tls: Option<&Tls>) {
    let mut requests = Vec::new();
    for (address, remote) in remotes {
        requests.push(remote.read(banyan_client::connect(address, tls)));
    }
    let responses = join_all(requests).await;
    let own = ClockReading::system();
    // Release 0.1.0 does not report its clock, and cannot contradict this one.
    let others = responses.iter().flatten().map(|clocks| clocks.system.unwrap_or(own));
    let clocks: Vec<ClockReading> = [own].into_iter().chain(others).collect();
    let mut time = vote::majority(&clocks);
    if !clock::is_confirmed() {
        let inherited = responses.iter().flatten().find_map(|clocks| clocks.confirmed);
        time = time.or(inherited).or_else(|| vote::compromise(clocks));
    }
    if let Some(time) = time {
        clock::confirm(time);
    }
}

fn is_alone(directory: &Directory) -> bool {
    let view = directory.views().borrow().clone();
    view.is_some_and(|view| {
        view.map.members.keys().all(|node| *node == directory.node() || directory.is_removed(*node))
    })
}

/// Returns the addresses of the connected members that follow this one, so that all members get equally many requests.
fn witnesses(peers: &BTreeMap<NodeId, String>, me: NodeId, is_up: impl Fn(NodeId) -> bool) -> Vec<String> {
    let connected = peers.range(me..).chain(peers.range(..me)).filter(|(node, _)| is_up(**node));
    connected.take(WITNESSES_MAX).map(|(_, address)| address.clone()).collect()
}

/// Repairs the shard of a gateway, which `banyan ctl` cannot reach, once the NSCL has confirmed the time.
pub(super) async fn repair_gateway(shards: Shards) -> Infallible {
    // The first pass completes a repair that a restart has interrupted.
    let mut is_complete = false;
    loop {
        sleep(REPAIR_INTERVAL).await;
        let all = shards.all();
        let is_ahead = all.iter().any(|shard| shard.time_ahead_ms() > clock::SUSPECT_MS.unsigned_abs());
        if !clock::is_witnessed() || is_complete && !is_ahead {
            continue;
        }
        is_complete = true;
        for shard in all {
            if let Err(error) = shard.repair_time().await {
                is_complete = false;
                tracing::debug!(%error, "cannot repair the shard's time, will retry");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_queries_the_next_connected_members_for_the_time() {
        let peers = [1, 2, 3, 4, 6, 7].map(|node| (NodeId(node), node.to_string())).into();
        assert_eq!(witnesses(&peers, NodeId(5), |node| node != NodeId(1)), ["6", "7", "2", "3"]);
    }
}
