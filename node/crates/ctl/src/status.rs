//! `banyan ctl status`: the whole cluster as its members report it.

use crate::{table, top::span};
use banyan_proto::v1::{GroupStatus, NodeStatus};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

pub(crate) use banyan_client::cluster::{Cluster, Group, KEYS, Member, Replica, named, number, standing};

/// Maximum number of table rows without `--all`.
pub(crate) const ROWS_MAX: usize = 100;
/// Maximum number of members named per kind of problem; the rest are counted.
const NAMED_MAX: usize = 10;

/// The JSON output, with what the released [`Cluster`] cannot hold.
#[derive(serde::Serialize)]
pub(crate) struct Report<'a> {
    #[serde(flatten)]
    pub(crate) cluster: &'a Cluster,
    pub(crate) shards_ahead_ms: &'a BTreeMap<u64, u64>,
    #[serde(flatten)]
    pub(crate) failover: &'a banyan_client::internal::FailoverStatus,
}

/// Formats the cluster as tables, after the lines of `summary`. A table with more than `rows_max` rows starts with the rows that
/// need attention.
pub(crate) fn shown(of: &Cluster, summary: &str, rows_max: usize) -> String {
    let Some(cluster) = &of.cluster else {
        return "cluster   not initialized, or not joined yet\n".to_owned();
    };
    let mut text = format!("cluster   {cluster}, epoch {}, SCL {} at {}\n", of.epoch, of.scl_id, of.scl_base);
    if let Some(restored) = &of.restored_from {
        text.push_str(&format!("restored  from a backup of cluster {restored}\n"));
    }
    text.push_str(summary);
    text.push_str(&attention(of));
    let is_well = |member: &Member| member.answers && member.not_ready.is_none() && member.state == "member";
    let header = ["MEMBER", "ADDRESS", "ZONE", "RELEASE", "STATE", "REPLICAS", "LEADS", "DISK"];
    text.push_str(&first_rows(&header, &of.members, is_well, member_row, rows_max));
    let is_well = |group: &Group| matches!(group.state, "awake" | "asleep");
    let header = ["GROUP", "STATE", "LEADER", "TERM", "COMMITTED", "REPLICAS", "LAG"];
    text.push_str(&first_rows(&header, &of.groups, is_well, group_row, rows_max));
    text
}

/// Returns a table of all items or, if there are more than `rows_max`, of the first ones, with unhealthy items first.
fn first_rows<T>(
    header: &[&str],
    items: &[T],
    is_well: impl Fn(&T) -> bool,
    row: impl Fn(&T) -> Vec<String>,
    rows_max: usize,
) -> String {
    if items.len() <= rows_max {
        return table::table(header, items.iter().map(row).collect());
    }
    let (well, unwell): (Vec<&T>, Vec<&T>) = items.iter().partition(|item| is_well(item));
    let rows = unwell.iter().chain(&well).take(rows_max).map(|item| row(item)).collect();
    let more = items.len() - rows_max;
    let unwell = unwell.len().saturating_sub(rows_max);
    format!(
        "{}... {more} more, {unwell} of which need attention; --all lists them\n",
        table::table(header, rows)
    )
}

fn member_row(member: &Member) -> Vec<String> {
    let replicas = match member.leaving {
        0 => member.replicas.to_string(),
        leaving => format!("{} and {leaving} leaving", member.replicas),
    };
    vec![
        member.node.clone(),
        member.address.clone(),
        table::or_dash(&member.zone),
        member.release.clone(),
        match (member.answers, &member.not_ready) {
            (false, _) => format!("{}, silent", member.state),
            (true, Some(_)) => format!("{}, not ready", member.state),
            (true, None) => member.state.to_owned(),
        },
        replicas,
        member.leads.to_string(),
        member.disk_bytes.map_or("-".to_owned(), table::bytes),
    ]
}

fn group_row(group: &Group) -> Vec<String> {
    let lag = group.replicas.iter().filter_map(|replica| replica.lag).max();
    let reported = group.replicas.iter().filter(|replica| replica.role.is_some()).count();
    vec![
        group.name.clone(),
        group.state.to_owned(),
        group.leader_address.clone().unwrap_or_else(|| "-".to_owned()),
        group.term.to_string(),
        group.committed_index.to_string(),
        format!("{reported} of {}", group.replicas.len()),
        lag.map_or("-".to_owned(), |lag| lag.to_string()),
    ]
}

/// Returns a line for each problem that needs attention.
pub(crate) fn attention(of: &Cluster) -> String {
    let mut text = String::new();
    let moving = of.groups.iter().filter(|group| group.state == "moving").count();
    let leaderless = of.groups.iter().filter(|group| group.state == "leaderless").count();
    let silent = of.members.iter().filter(|member| !member.answers).count();
    if moving + leaderless + silent > 0 {
        text.push_str(&format!(
            "attention silent members: {silent}, groups without a leader: {leaderless}, moving: {moving}\n"
        ));
    }
    let awaited = awaited(of);
    if !awaited.is_empty() {
        let (first, others) = awaited.split_at(awaited.len().min(NAMED_MAX));
        let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        text.push_str(&format!(
            "attention groups without a leader are waiting for these members: {}{others}\n",
            first.join(", ")
        ));
    }
    let not_ready = of.members.iter().filter_map(|member| {
        Some(format!("{} is not ready: {}", member.address, member.not_ready.as_ref()?))
    });
    text + &first_problems(clock_problems(of), "more clocks are wrong")
        + &first_problems(not_ready, "more members are not ready")
}

/// Returns one line for each of the first problems of a kind, and one line that counts the rest.
pub(crate) fn first_problems(mut problems: impl Iterator<Item = String>, others: &str) -> String {
    let mut lines: Vec<String> = problems.by_ref().take(NAMED_MAX).collect();
    match problems.count() {
        0 => {}
        count => lines.push(format!("{count} {others}; -o json lists them")),
    }
    lines.iter().flat_map(|line| ["attention ", line, "\n"]).collect()
}

/// Returns the addresses of the unresponsive members that host replicas of leaderless groups.
fn awaited(of: &Cluster) -> Vec<&str> {
    let leaderless = of.groups.iter().filter(|group| group.state == "leaderless");
    let replicas = leaderless.flat_map(|group| &group.replicas);
    let missing: BTreeSet<&str> = replicas.map(|replica| replica.node.as_str()).collect();
    let silent = of.members.iter().filter(|member| !member.answers);
    silent.filter(|member| missing.contains(&*member.node)).map(|member| &*member.address).collect()
}

/// Returns the members with a skewed clock, and how many milliseconds each clock is ahead.
fn wrong_clocks(of: &Cluster) -> impl Iterator<Item = (&Member, i64)> {
    of.members.iter().filter_map(|member| Some((member, member.clock_offset_ms?)))
}

/// Returns a message for each member with a skewed clock.
pub(crate) fn clock_problems(of: &Cluster) -> impl Iterator<Item = String> {
    wrong_clocks(of).map(|(member, offset_ms)| {
        let (by, way) = clock_difference(offset_ms);
        format!("the clock of {} is {by} {way} the others", member.address)
    })
}

/// Formats a clock offset as an amount and a direction: `24h`, `ahead of`.
fn clock_difference(offset_ms: i64) -> (String, &'static str) {
    let way = if offset_ms > 0 { "ahead of" } else { "behind" };
    // Round, because an offset of one day is measured as a few milliseconds less.
    (span(Duration::from_secs((offset_ms.unsigned_abs() + 500) / 1_000)), way)
}

/// Returns the addresses of unresponsive members that are not leaving.
pub(crate) fn silent(of: &Cluster) -> Vec<String> {
    let silent = of.members.iter().filter(|member| !member.answers && member.state != "leaving");
    silent.map(|member| member.address.clone()).collect()
}

/// Returns one node's own state, its groups and its storage as JSON.
pub(crate) fn here(status: &NodeStatus) -> serde_json::Value {
    let node = status.node.clone().unwrap_or_default();
    let group = |group: &GroupStatus| {
        serde_json::json!({
            "group": group.group,
            "name": named(group.group),
            "role": group.role,
            "asleep": group.asleep,
            "leader": (group.leader != 0).then(|| number(group.leader)),
            "term": group.term,
            "applied_index": group.applied_index,
            "committed_index": group.committed_index,
            "last_index": group.last_log_index,
            "purged_index": group.purged_index,
            "snapshots_installed": group.snapshots_installed,
        })
    };
    let storage = status.storage.as_ref().map(|storage| {
        serde_json::json!({
            "disk_bytes": storage.disk_bytes,
            "overlay_bytes": storage.overlay_bytes,
            "appended_entries": storage.appended_entries,
            "syncs": storage.syncs,
        })
    });
    serde_json::json!({
        "node": number(node.node),
        "address": node.address,
        "zone": node.zone,
        "release": node.version,
        "cluster": status.directory.as_ref().map(|directory| number(directory.cluster)),
        "groups": status.groups.iter().map(group).collect::<Vec<_>>(),
        "storage": storage,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_proto::v1::{ClockOffset, DirectoryState, NodeInfo, ProcessStatus, ShardInfo};

    fn info(node: u64) -> NodeInfo {
        NodeInfo {
            node,
            address: format!("n{node}:7000"),
            version: "0.1.0".to_owned(),
            ..NodeInfo::default()
        }
    }

    fn on(group: u64, role: &str, term: u64, applied: u64) -> GroupStatus {
        GroupStatus {
            group,
            role: role.to_owned(),
            term,
            applied_index: applied,
            committed_index: applied,
            ..GroupStatus::default()
        }
    }

    /// Three members, of which the third is unresponsive. The second has just lost the leadership of shard 1 and does
    /// not know it yet.
    fn cluster() -> Cluster {
        let shard =
            |shard, moving| ShardInfo { shard, replicas: vec![1, 2, 3], moving, ..ShardInfo::default() };
        let state = DirectoryState {
            cluster: 9,
            epoch: 4,
            members: vec![info(1), info(2), info(3)],
            shards: vec![shard(1, false), shard(2, true), shard(3, false)],
            draining: vec![3],
            ..DirectoryState::default()
        };
        let said = |node, groups| NodeStatus { node: Some(info(node)), groups, ..NodeStatus::default() };
        let first = vec![
            on(0, "Leader", 1, 9),
            on(1, "Leader", 5, 100),
            on(2, "Leader", 2, 7),
            on(3, "Follower", 2, 3),
        ];
        let second = vec![on(1, "Leader", 4, 90), on(2, "Follower", 2, 7), on(3, "Follower", 2, 3)];
        let process = ProcessStatus { not_ready: "the disk is nearly full".to_owned(), ..Default::default() };
        let second = NodeStatus { process: Some(process), ..said(2, second) };
        let clocks = vec![ClockOffset { node: 2, offset_ms: -86_400_000 }];
        Cluster::of(Some(state), &[NodeStatus { clocks, ..said(1, first) }, second])
    }

    #[test]
    fn the_status_combines_the_newest_reports_of_all_members() {
        let shown = shown(&cluster(), "", ROWS_MAX);
        for line in [
            "attention silent members: 1, groups without a leader: 1, moving: 1",
            "attention groups without a leader are waiting for these members: n3:7000",
            "attention the clock of n2:7000 is 1d behind the others",
            "attention n2:7000 is not ready: the disk is nearly full",
            "0000000000000001  n1:7000  -     0.1.0    member             3         3      -",
            "0000000000000002  n2:7000  -     0.1.0    member, not ready  3         0      -",
            "0000000000000003  n3:7000  -     0.1.0    draining, silent   3         0      -",
            "shard 1    awake       n1:7000  5     100        2 of 3    10",
            "shard 2    moving      n1:7000  2     7          2 of 3    0",
            "shard 3    leaderless  -        0     0          2 of 3    -",
        ] {
            assert!(shown.lines().any(|seen| seen == line), "{line:?} is not in\n{shown}");
        }
    }

    #[test]
    fn a_long_table_starts_with_the_rows_that_need_attention() {
        let shown = shown(&cluster(), "", 2);
        let first_words = |line: &str| line.split("  ").next().unwrap_or_default().to_owned();
        let lines: Vec<String> =
            shown.lines().skip_while(|line| !line.starts_with("MEMBER")).map(first_words).collect();
        let expected = [
            "MEMBER",
            "0000000000000002",
            "0000000000000003",
            "... 1 more, 0 of which need attention; --all lists them",
            "",
            "GROUP",
            "shard 2",
            "shard 3",
            "... 2 more, 0 of which need attention; --all lists them",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn only_the_first_members_with_a_problem_are_named() {
        let state =
            DirectoryState { cluster: 9, members: (1..=1_000).map(info).collect(), ..Default::default() };
        let process = Some(ProcessStatus { not_ready: "stopping".to_owned(), ..Default::default() });
        let status =
            |node| NodeStatus { node: Some(info(node)), process: process.clone(), ..Default::default() };
        let text = attention(&Cluster::of(Some(state), &(1..=1_000).map(status).collect::<Vec<_>>()));
        assert_eq!(text.matches("is not ready: stopping").count(), NAMED_MAX);
        assert!(text.ends_with("attention 990 more members are not ready; -o json lists them\n"), "{text}");
    }

    #[test]
    fn unresponsive_members_are_named() {
        assert_eq!(silent(&cluster()), ["n3:7000"]);
    }

    #[test]
    fn json_output_has_the_same_content() {
        let json = serde_json::to_value(cluster()).expect("a document");
        assert_eq!(json["cluster"], "0000000000000009");
        assert_eq!(json["groups"][1]["leader_address"], "n1:7000");
        assert_eq!(json["groups"][1]["replicas"][1]["lag"], 10);
        assert_eq!(json["groups"][1]["replicas"][2]["role"], serde_json::Value::Null);
        assert_eq!(json["groups"][3]["state"], "leaderless");
        assert_eq!(json["members"][1]["not_ready"], "the disk is nearly full");
        assert_eq!(json["members"][1]["clock_offset_ms"], -86_400_000);
        assert_eq!(json["members"][2]["answers"], false);
    }

    #[test]
    fn a_node_without_a_cluster_is_reported_as_not_initialized() {
        let none = Cluster::of(None, &[]);
        assert!(shown(&none, "", ROWS_MAX).starts_with("cluster   not initialized"));
        assert_eq!(serde_json::to_value(none).expect("a document")["cluster"], serde_json::Value::Null);
    }
}
