//! A snapshot of the cluster's state, combined from the status responses of its members.
//!
//! A group's leader reports the term and the committed index, and each replica reports its own progress. Members that
//! do not respond are shown as unresponsive, and their data is missing.

use banyan_proto::v1::{DirectoryState, GroupStatus, NodeInfo, NodeStatus, ShardInfo, StatusRequest};
use serde::Serialize;
use std::collections::HashMap;

/// The id of the key group.
pub const KEYS: u64 = 1 << 32;

/// State of a cluster; its JSON form is the output of `banyan ctl status -o json`.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct Cluster {
    /// `None` if the node does not know the cluster yet.
    pub cluster: Option<String>,
    pub epoch: u64,
    pub scl_id: String,
    pub scl_base: String,
    /// The id of the cluster from whose backup this cluster was restored.
    pub restored_from: Option<String>,
    pub members: Vec<Member>,
    pub groups: Vec<Group>,
}

/// A node of the cluster.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct Member {
    pub node: String,
    pub address: String,
    pub zone: String,
    pub release: String,
    /// `member`, `draining` or `leaving`.
    pub state: &'static str,
    /// True if the node responded.
    pub answers: bool,
    /// Why the node is not ready; `None` if it is ready or did not respond.
    pub not_ready: Option<String>,
    pub replicas: usize,
    /// Number of replicas that are moving to other members.
    pub leaving: usize,
    pub leads: usize,
    /// `None` if the node did not respond.
    pub disk_bytes: Option<u64>,
    /// Free space on the node's file system; `None` if unknown.
    pub free_bytes: Option<u64>,
    /// Offset of the node's clock from most other members in milliseconds, negative if it is behind. `None` if the
    /// clock is correct or no member compares clocks.
    pub clock_offset_ms: Option<i64>,
}

/// A Raft group: a shard, the metadata group or the key group.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct Group {
    pub group: u64,
    pub name: String,
    /// `None` if no responding member leads the group.
    pub leader: Option<String>,
    pub leader_address: Option<String>,
    pub term: u64,
    pub committed_index: u64,
    /// `awake`, `asleep`, `moving`, `splitting` or `leaderless`.
    pub state: &'static str,
    /// The slot range of a shard. The metadata group and the key group have none.
    pub first_slot: Option<String>,
    pub last_slot: Option<String>,
    pub replicas: Vec<Replica>,
}

/// Replica of a group on one node.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct Replica {
    pub node: String,
    /// Leader, Follower, Candidate or Learner; `None` if its node does not report it.
    pub role: Option<String>,
    pub applied_index: Option<u64>,
    /// Number of committed entries that the replica has not applied yet. This is approximate, because the leader and
    /// the replica report at slightly different times.
    pub lag: Option<u64>,
    /// True if the replica is moving to another member.
    pub leaving: bool,
}

impl Cluster {
    /// Combines the cluster metadata with the members' status responses.
    pub fn of(state: Option<DirectoryState>, responses: &[NodeStatus]) -> Cluster {
        let Some(state) = state else {
            return Cluster {
                cluster: None,
                epoch: 0,
                scl_id: String::new(),
                scl_base: String::new(),
                restored_from: None,
                members: Vec::new(),
                groups: Vec::new(),
            };
        };
        let settings = state.settings.clone().unwrap_or_default();
        let reports = Reports::of(responses);
        let groups = groups(&state, &reports);
        let loads = loads(&state, &groups);
        Cluster {
            cluster: Some(number(state.cluster)),
            epoch: state.epoch,
            scl_id: settings.scl_id,
            scl_base: settings.scl_base,
            restored_from: state.restored.as_ref().map(|restored| number(restored.cluster)),
            members: state.members.iter().map(|info| member(info, &state, &loads, &reports)).collect(),
            groups,
        }
    }
}

/// Formats a cluster id or node id for display.
pub fn number(of: u64) -> String {
    format!("{of:016x}")
}

/// Returns the display name of the metadata group, the key group or a shard.
pub fn named(group: u64) -> String {
    match group {
        0 => "directory".to_owned(),
        KEYS => format!("keys ({KEYS})"),
        shard => format!("shard {shard}"),
    }
}

fn shards(state: &DirectoryState) -> impl Iterator<Item = &ShardInfo> {
    state.shards.iter().chain(&state.keys)
}

/// Returns the state of a member: `member`, `draining` or `leaving`.
pub fn standing(node: u64, state: &DirectoryState) -> &'static str {
    match (state.leaving.contains(&node), state.draining.contains(&node)) {
        (true, _) => "leaving",
        (false, true) => "draining",
        (false, false) => "member",
    }
}

/// The members' reports, indexed by node and by group.
struct Reports<'a> {
    nodes: HashMap<u64, &'a NodeStatus>,
    /// Keyed by group and node.
    replicas: HashMap<(u64, u64), &'a GroupStatus>,
    leaders: HashMap<u64, (&'a GroupStatus, &'a NodeInfo)>,
}

impl<'a> Reports<'a> {
    fn of(responses: &'a [NodeStatus]) -> Reports<'a> {
        let mut reports =
            Reports { nodes: HashMap::new(), replicas: HashMap::new(), leaders: leaders(responses) };
        for status in responses {
            let Some(node) = &status.node else { continue };
            reports.nodes.insert(node.node, status);
            for group in &status.groups {
                reports.replicas.insert((group.group, node.node), group);
            }
        }
        reports
    }
}

/// Number of replicas that a member hosts, is moving away, and leads.
#[derive(Clone, Copy, Default)]
struct Load {
    replicas: usize,
    leaving: usize,
    leads: usize,
}

/// Returns the load of each member, keyed by node id.
fn loads(state: &DirectoryState, groups: &[Group]) -> HashMap<String, Load> {
    let mut loads: HashMap<String, Load> = HashMap::new();
    for shard in shards(state) {
        shard.replicas.iter().for_each(|node| loads.entry(number(*node)).or_default().replicas += 1);
        shard.leaving.iter().for_each(|node| loads.entry(number(*node)).or_default().leaving += 1);
    }
    for leader in groups.iter().filter_map(|group| group.leader.as_ref()) {
        loads.entry(leader.clone()).or_default().leads += 1;
    }
    loads
}

fn member(
    info: &NodeInfo,
    state: &DirectoryState,
    loads: &HashMap<String, Load>,
    reports: &Reports<'_>,
) -> Member {
    let status = reports.nodes.get(&info.node);
    let storage = status.and_then(|status| status.storage.as_ref());
    let node = number(info.node);
    let Load { replicas, leaving, leads } = loads.get(&node).copied().unwrap_or_default();
    Member {
        address: info.address.clone(),
        zone: info.zone.clone(),
        release: info.version.clone(),
        state: standing(info.node, state),
        answers: status.is_some(),
        not_ready: status
            .and_then(|status| status.process.as_ref())
            .map(|process| process.not_ready.clone())
            .filter(|why| !why.is_empty()),
        replicas,
        leaving,
        leads,
        disk_bytes: storage.map(|storage| storage.disk_bytes),
        free_bytes: storage.map(|storage| storage.free_bytes).filter(|free| *free > 0),
        clock_offset_ms: clock_offset(info.node, reports),
        node,
    }
}

/// Returns a member's clock offset as reported by the metadata group's leader.
fn clock_offset(node: u64, reports: &Reports<'_>) -> Option<i64> {
    let (_, directory_leader) = reports.leaders.get(&0)?;
    let clocks = &reports.nodes.get(&directory_leader.node)?.clocks;
    clocks.iter().find(|clock| clock.node == node).map(|clock| clock.offset_ms)
}

fn groups(state: &DirectoryState, reports: &Reports<'_>) -> Vec<Group> {
    // Only the metadata group's own replicas report its voters.
    let voters = reports.nodes.keys().filter_map(|node| reports.replicas.get(&(0, *node)));
    let voters = voters.max_by_key(|group| (group.term, group.applied_index));
    let directory = voters.map(|group| group.voters.clone()).unwrap_or_default();
    let directory = group(0, &directory, None, reports);
    let shards = shards(state).map(|shard| {
        let all: Vec<u64> = shard.replicas.iter().chain(&shard.leaving).copied().collect();
        group(shard.shard, &all, Some(shard), reports)
    });
    [directory].into_iter().chain(shards).collect()
}

fn group(id: u64, nodes: &[u64], shard: Option<&ShardInfo>, reports: &Reports<'_>) -> Group {
    let slot = |of: fn(&ShardInfo) -> u64| shard.filter(|_| id != KEYS).map(|shard| number(of(shard)));
    let leader = reports.leaders.get(&id);
    let committed = leader.map_or(0, |(led, _)| led.committed_index);
    let replica = |node: &u64| {
        let status = reports.replicas.get(&(id, *node));
        Replica {
            node: number(*node),
            role: status.map(|status| status.role.clone()),
            applied_index: status.map(|status| status.applied_index),
            lag: leader.and(status).map(|status| committed.saturating_sub(status.applied_index)),
            leaving: shard.is_some_and(|shard| shard.leaving.contains(node)),
        }
    };
    Group {
        group: id,
        name: named(id),
        leader: leader.map(|(_, node)| number(node.node)),
        leader_address: leader.map(|(_, node)| node.address.clone()),
        term: leader.map_or(0, |(led, _)| led.term),
        committed_index: committed,
        state: match leader {
            None => "leaderless",
            Some(_) if shard.is_some_and(|shard| shard.split.is_some()) => "splitting",
            Some(_) if shard.is_some_and(|shard| shard.moving) => "moving",
            Some((led, _)) if led.asleep => "asleep",
            Some(_) => "awake",
        },
        first_slot: slot(|shard| shard.first_slot),
        last_slot: slot(|shard| shard.last_slot),
        replicas: nodes.iter().map(replica).collect(),
    }
}

/// Returns a status request that omits the cluster metadata from the response if `known` is still current.
pub fn status_after(known: Option<&DirectoryState>) -> StatusRequest {
    known.map_or_else(StatusRequest::default, |known| StatusRequest {
        cluster: known.cluster,
        after_epoch: known.epoch,
    })
}

/// Returns the latest cluster metadata that any member reported.
pub fn directory(responses: &[NodeStatus]) -> Option<DirectoryState> {
    let directories = responses.iter().filter_map(|member| member.directory.as_ref());
    directories.max_by_key(|directory| directory.epoch).cloned()
}

/// Returns the node that claims to lead a group in the highest term, and its status for that group.
pub fn leader(responses: &[NodeStatus], group: u64) -> Option<(&GroupStatus, &NodeInfo)> {
    leaders(responses).remove(&group)
}

/// Like `leader`, for all groups, keyed by group id.
pub fn leaders<'a>(
    responses: impl IntoIterator<Item = &'a NodeStatus>,
) -> HashMap<u64, (&'a GroupStatus, &'a NodeInfo)> {
    let mut leaders: HashMap<u64, (&GroupStatus, &NodeInfo)> = HashMap::new();
    for status in responses {
        let Some(node) = &status.node else { continue };
        for group in status.groups.iter().filter(|group| group.role == "Leader") {
            if leaders.get(&group.group).is_none_or(|(other, _)| other.term <= group.term) {
                leaders.insert(group.group, (group, node));
            }
        }
    }
    leaders
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Would take hours if every node were searched for every shard.
    #[test]
    fn a_thousand_nodes_are_combined() {
        let shards: Vec<ShardInfo> = (1..=30_000)
            .map(|shard| ShardInfo {
                shard,
                replicas: (0..3).map(|replica| (shard + replica) % 1_000 + 1).collect(),
                ..Default::default()
            })
            .collect();
        let responses: Vec<NodeStatus> = (1..=1_000)
            .map(|node| NodeStatus {
                node: Some(NodeInfo { node, ..Default::default() }),
                groups: shards
                    .iter()
                    .filter(|shard| shard.replicas.contains(&node))
                    .map(|shard| GroupStatus {
                        group: shard.shard,
                        role: if shard.replicas[0] == node { "Leader" } else { "Follower" }.to_owned(),
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            })
            .collect();
        let members = responses.iter().filter_map(|status| status.node.clone()).collect();
        let state = DirectoryState { members, shards, ..Default::default() };
        let cluster = Cluster::of(Some(state), &responses);
        assert!(cluster.members.iter().all(|member| (member.replicas, member.leads) == (90, 30)));
        assert!(cluster.groups[1..].iter().all(|group| group.state == "awake"));
    }
}
