//! The cluster's state at one moment: a few summary lines, and a table for each view.

mod deliveries;
mod moves;
mod nodes;
mod shards;

use super::{
    answers::{ClusterResponses, MemberResponses, of},
    table::{Table, figure, span},
};
use crate::status::{Cluster, Group, clock_problems};
use banyan_client::cluster;
use banyan_model::Timestamp;
use banyan_proto::v1::{GroupStatus, NodeInfo, NodeStatus};
use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    time::Instant,
};

/// Maximum number of names in a problem line; more are only counted.
const NAMED_MAX: usize = 3;

pub(super) struct Snapshot {
    /// Name of the cluster, and the time.
    pub(super) title: String,
    pub(super) totals: String,
    /// Problems that need attention, most severe first.
    pub(super) troubles: Vec<String>,
    /// Tables in the order of [`View`].
    pub(super) tables: [Table; 4],
}

/// A table of the snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum View {
    #[default]
    Nodes,
    Shards,
    Moves,
    Deliveries,
}

impl View {
    pub(super) const ALL: [View; 4] = [View::Nodes, View::Shards, View::Moves, View::Deliveries];

    pub(super) fn name(self) -> &'static str {
        match self {
            View::Nodes => "nodes",
            View::Shards => "shards",
            View::Moves => "moves",
            View::Deliveries => "deliveries",
        }
    }
}

/// The data from which the tables are built.
struct SnapshotSource<'a> {
    answers: &'a ClusterResponses,
    now: Instant,
    cluster: Cluster,
    /// Responses of the responsive members.
    statuses: Vec<NodeStatus>,
    names: BTreeMap<u64, String>,
    /// The leader of each group: the replica that reports leadership in the highest term.
    leaders: HashMap<u64, (&'a MemberResponses, &'a GroupStatus)>,
    /// The replica of each group with the newest term.
    newest: HashMap<u64, &'a GroupStatus>,
}

impl Snapshot {
    /// Builds a snapshot; `now` and `clock` are the same moment.
    pub(super) fn of(answers: &ClusterResponses, now: Instant, clock: Timestamp) -> Snapshot {
        let statuses: Vec<NodeStatus> = answers.voices().map(|voice| voice.status().clone()).collect();
        let cluster = Cluster::of(answers.directory().cloned(), &statuses);
        let voices: HashMap<u64, &MemberResponses> =
            answers.voices().filter_map(|voice| Some((voice.status().node.as_ref()?.node, voice))).collect();
        let leaders = cluster::leaders(answers.voices().map(MemberResponses::status)).into_iter();
        let leaders =
            leaders.map(|(group, (replica, node))| (group, (voices[&node.node], replica))).collect();
        let mut newest: HashMap<u64, &GroupStatus> = HashMap::new();
        for replica in answers.voices().flat_map(|voice| &voice.status().groups) {
            if newest.get(&replica.group).is_none_or(|known| known.term <= replica.term) {
                newest.insert(replica.group, replica);
            }
        }
        let names = names(answers.members());
        let look = SnapshotSource { answers, now, cluster, statuses, names, leaders, newest };
        Snapshot {
            title: match &look.cluster.cluster {
                Some(_) => format!("{} at {}  {clock}", look.cluster.scl_id, look.cluster.scl_base),
                None => clock.to_string(),
            },
            totals: look.totals(),
            troubles: look.troubles(),
            tables: [
                nodes::table(&look),
                shards::table(&look),
                moves::table(&look),
                deliveries::table(&look),
            ],
        }
    }

    /// Returns the snapshot as JSON; numeric columns become JSON numbers.
    pub(super) fn json(&self) -> serde_json::Value {
        let tables = View::ALL.map(|view| (view.name().to_owned(), self.table(view).json()));
        let rest = [("troubles".to_owned(), self.troubles.clone().into())];
        tables.into_iter().chain(rest).collect()
    }

    pub(super) fn table(&self, view: View) -> &Table {
        &self.tables[view as usize]
    }
}

impl SnapshotSource<'_> {
    /// Returns the replica that reports itself as the group's leader.
    fn leader(&self, group: u64) -> Option<(&MemberResponses, &GroupStatus)> {
        self.leaders.get(&group).copied()
    }

    /// Returns the leader that the group's replicas name, for when the leader itself does not respond.
    fn unseen_leader(&self, group: u64) -> Option<u64> {
        self.newest.get(&group).map(|replica| replica.leader).filter(|leader| *leader != 0)
    }

    fn is_leaderless(&self, group: &Group) -> bool {
        group.leader.is_none() && self.unseen_leader(group.group).is_none()
    }

    fn name(&self, node: u64) -> String {
        self.names.get(&node).cloned().unwrap_or_else(|| format!("{node:016x}"))
    }

    fn named(&self, nodes: &[u64]) -> String {
        nodes.iter().map(|node| self.name(*node)).collect::<Vec<_>>().join(" ")
    }

    fn totals(&self) -> String {
        if self.cluster.cluster.is_none() {
            return format!(
                "polling {}",
                self.answers.addresses_to_poll().into_iter().collect::<Vec<_>>().join(", ")
            );
        }
        let Cluster { members, groups, .. } = &self.cluster;
        let leaders = || groups.iter().filter_map(|group| Some((group.group, self.leader(group.group)?)));
        let sum = |figure: fn(&GroupStatus) -> u64| -> Option<f64> {
            leaders()
                .filter_map(|(group, (voice, _))| voice.rate(of(group, figure)))
                .reduce(|all, one| all + one)
        };
        let entries = sum(|group| group.applied_index);
        let writes = sum(|group| group.writes);
        let took_us = sum(|group| group.writes_us);
        let write_ms =
            writes.filter(|writes| *writes > 0.0).zip(took_us).map(|(writes, us)| us / writes / 1_000.0);
        format!(
            "{} nodes  {} groups, {} asleep  {} entries/s  {} ms/write  {} queued",
            members.len(),
            groups.len(),
            leaders().filter(|(_, (_, led))| led.asleep).count(),
            figure(entries).text,
            figure(write_ms).text,
            leaders().map(|(_, (_, led))| led.proposals_in_flight).sum::<u64>(),
        )
    }

    fn troubles(&self) -> Vec<String> {
        if self.cluster.cluster.is_none() {
            let failures = self.answers.failures().map(str::to_owned);
            let unfounded = self.statuses.iter().filter_map(|node| node.node.as_ref());
            let unfounded = unfounded.map(|node| format!("{} has not joined a cluster yet", node.address));
            return failures.chain(unfounded).collect();
        }
        if self.statuses.is_empty() {
            return vec!["no member responds; showing the last known state".to_owned()];
        }
        let leaderless = self.cluster.groups.iter().filter(|group| self.is_leaderless(group));
        let leaderless: Vec<String> = leaderless.map(|group| shards::name(group.group)).collect();
        let silent = self.answers.members().iter().filter(|member| self.answers.failure(member).is_some());
        let silent = silent.map(|member| match self.answers.silence(member.node, self.now) {
            Some(silence) => format!("{} has not responded for {}", self.name(member.node), span(silence)),
            None => format!("{} does not respond", self.name(member.node)),
        });
        let not_ready = self.statuses.iter().filter_map(|status| {
            let why = status.process.as_ref().map(|process| process.not_ready.as_str())?;
            let node = status.node.as_ref()?.node;
            (!why.is_empty()).then(|| format!("{} is not ready: {why}", self.name(node)))
        });
        let leaderless = match leaderless.len() {
            0 => None,
            1..=NAMED_MAX => Some(format!("no leader: {}", leaderless.join(", "))),
            count => Some(format!("{count} groups have no leader")),
        };
        leaderless.into_iter().chain(silent).chain(not_ready).chain(clock_problems(&self.cluster)).collect()
    }
}

/// Returns short member names: the address without the port and domain if all members share them, plus the first digits
/// of the member ID if a lost member has the same address.
fn names(members: &[NodeInfo]) -> BTreeMap<u64, String> {
    fn split(member: &NodeInfo) -> (&str, &str) {
        let address = &member.address;
        let cut = match address.parse::<SocketAddr>() {
            Ok(_) => address.rfind(':'),
            Err(_) => address.find(['.', ':']),
        };
        address.split_at(cut.unwrap_or(address.len()))
    }
    let is_short = members.windows(2).all(|pair| split(&pair[0]).1 == split(&pair[1]).1);
    let mut users: HashMap<&str, usize> = HashMap::new();
    members.iter().for_each(|member| *users.entry(&member.address).or_default() += 1);
    let name = |member: &NodeInfo| {
        let name = if is_short { split(member).0 } else { &member.address };
        let is_shared = users[member.address.as_str()] > 1;
        if is_shared { format!("{name} {:04x}", member.node >> 48) } else { name.to_owned() }
    };
    members.iter().map(|member| (member.node, name(member))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suffix_common_to_all_addresses_is_omitted() {
        for (addresses, expected) in [
            ("n-0.peers:7000 n-1.peers:7000", "n-0 n-1"),
            ("n-0.peers:7000 n-1.peers:7001", "n-0.peers:7000 n-1.peers:7001"),
            ("10.0.0.1:7000 10.0.1.1:7000", "10.0.0.1 10.0.1.1"),
            ("127.0.0.1:7000 127.0.0.1:7001", "127.0.0.1:7000 127.0.0.1:7001"),
            ("n-0:7000 n-1:7000 n-1:7000", "n-0 n-1 0002 n-1 0003"),
        ] {
            let members = addresses.split(' ').zip(1..).map(|(address, node)| NodeInfo {
                node: node << 48,
                address: address.to_owned(),
                ..NodeInfo::default()
            });
            let names = names(&members.collect::<Vec<_>>()).into_values().collect::<Vec<_>>().join(" ");
            assert_eq!(names, expected);
        }
    }
}
